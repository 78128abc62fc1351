//! Disk space that is reserved for nodes.conf and the files of the manager.
//!
//! A change anywhere in the cluster can make every node save these files, and a node that cannot
//! save nodes.conf must exit. A file next to nodes.conf therefore holds some space, and shrinks when
//! a save finds the disk full.

use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use shoal_platform::fs::FILE_MODE;

use crate::context::lock;

/// The bytes that only nodes.conf may use, in addition to twice its size.
const NODES_CONF_BASE: u64 = 256 * 1024;
/// The bytes that any file may use, in addition to twice the size of the manager's largest file.
const BASE: u64 = 512 * 1024;
/// The bytes that a save may need beyond its contents, for partial blocks and the directory.
const SLACK: u64 = 16 * 1024;

/// Locked while the reserve changes its size.
static RESIZING: Mutex<()> = Mutex::new(());
/// Locked from the release of space until the reserve has taken it back. Writers of data files wait
/// only for this lock, because nodes.conf can be on another disk, which must not delay them.
static RELEASED: Mutex<()> = Mutex::new(());

/// The file that holds the reserved space.
#[derive(Clone, Debug)]
pub(crate) struct Reserve {
    nodes_conf: PathBuf,
}

impl Reserve {
    pub(crate) fn beside(nodes_conf: &Path) -> Self {
        let nodes_conf = nodes_conf.into();
        Self { nodes_conf }
    }

    /// Waits while a save uses released space. A retried AOF write would take that space for good.
    pub(super) fn wait_for_refill() {
        drop(lock(&RELEASED));
    }

    /// Calls `save`, which writes `len` bytes, and again with more free space while the disk is
    /// full. Space is released in small amounts, because another program can take it.
    ///
    /// `save` is told whether the disk was full. It must then free the replaced file at once, so
    /// that the reserve gets its space back.
    pub(super) fn save_nodes_conf<T>(
        &self,
        len: usize,
        save: impl FnMut(bool) -> io::Result<T>,
    ) -> io::Result<T> {
        self.save_above(0, NODES_CONF_BASE + BASE, len as u64, save)
    }

    /// Like [`Self::save_nodes_conf`], for a file of the manager. The node survives a failure of
    /// this save, which therefore leaves the space that nodes.conf needs.
    pub(crate) fn save<T>(
        &self,
        len: usize,
        save: impl FnMut(bool) -> io::Result<T>,
    ) -> io::Result<T> {
        let kept = NODES_CONF_BASE + 2 * self.nodes_conf.metadata().map_or(0, |it| it.len());
        self.save_above(kept, kept + BASE, len as u64, save)
    }

    /// Releases all but `kept` bytes if necessary, and then refills to `base` plus twice `len`.
    fn save_above<T>(
        &self,
        kept: u64,
        base: u64,
        len: u64,
        mut save: impl FnMut(bool) -> io::Result<T>,
    ) -> io::Result<T> {
        Self::wait_for_refill();
        let mut result = save(false);
        let _resizing = lock(&RESIZING);
        let _released = result.as_ref().is_err_and(is_full).then(|| lock(&RELEASED));
        while result.as_ref().is_err_and(is_full) && self.release(len + SLACK, kept).is_ok() {
            result = save(true);
        }
        // A disk that is still full keeps a smaller reserve.
        let _ = self.refill(base + 2 * len);
        result
    }

    fn release(&self, bytes: u64, kept: u64) -> io::Result<()> {
        let (file, len) = self.open()?;
        match len.saturating_sub(kept) {
            0 => Err(ErrorKind::StorageFull.into()),
            spare => file.set_len(len - bytes.min(spare)),
        }
    }

    fn refill(&self, target: u64) -> io::Result<()> {
        let (mut file, len) = self.open()?;
        // A compressing file system would not store zeros.
        let mut state = len;
        let mut next = |_| {
            state = state.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
            (state >> 56) as u8
        };
        file.write_all(&Vec::from_iter((len..target).map(&mut next)))
    }

    fn open(&self) -> io::Result<(File, u64)> {
        let mut path = self.nodes_conf.clone().into_os_string();
        path.push(".reserve");
        let mut options = OpenOptions::new();
        let file = options
            .append(true)
            .create(true)
            .mode(FILE_MODE)
            .open(path)?;
        let len = file.metadata()?.len();
        Ok((file, len))
    }
}

fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn save_on_a_full_disk_gets_space_in_steps_and_returns_it() {
        let directory = tempfile::tempdir().unwrap();
        let reserve = Reserve::beside(&directory.path().join("nodes.conf"));
        let len = || reserve.open().unwrap().1;
        reserve.save(100, |_| Ok(())).unwrap();
        let full = len();
        let needs = |bytes| {
            reserve.save(100, |_| match full - len() {
                released if released >= bytes => Ok(released),
                _ => Err(ErrorKind::StorageFull.into()),
            })
        };
        assert_eq!(needs(20_000).unwrap(), 2 * (100 + SLACK));
        assert!(needs(full + 1).is_err());
        assert_eq!(len(), full);
    }

    #[test]
    fn simultaneous_saves_fill_the_reserve_once() {
        for _ in 0..10 {
            let directory = tempfile::tempdir().unwrap();
            let reserve = Reserve::beside(&directory.path().join("nodes.conf"));
            let barrier = std::sync::Barrier::new(4);
            std::thread::scope(|scope| {
                for _ in 0..4 {
                    scope.spawn(|| reserve.save(0, |_| Ok(barrier.wait())).unwrap());
                }
            });
            assert_eq!(reserve.open().unwrap().1, NODES_CONF_BASE + BASE);
        }
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn stalled_refill_delays_no_other_writer_if_no_space_was_released() {
        use rustix::fs::{CWD, Mode, mkfifoat};

        let directory = tempfile::tempdir().unwrap();
        let reserve = Reserve::beside(&directory.path().join("nodes.conf"));
        // A write to this pipe blocks until its reader is closed.
        let pipe = directory.path().join("nodes.conf.reserve");
        mkfifoat(CWD, &pipe, Mode::RUSR | Mode::WUSR).unwrap();
        std::thread::scope(|scope| {
            scope.spawn(|| reserve.save(0, |_| Ok(())).unwrap());
            let _reader = File::open(&pipe).unwrap();
            let (finish, finished) = std::sync::mpsc::channel();
            scope.spawn(move || {
                Reserve::wait_for_refill();
                finish.send(())
            });
            let timeout = std::time::Duration::from_secs(20);
            finished.recv_timeout(timeout).unwrap();
        });
    }

    #[test]
    fn only_nodes_conf_gets_the_whole_reserve_and_other_writers_wait() {
        let directory = tempfile::tempdir().unwrap();
        let reserve = Reserve::beside(&directory.path().join("nodes.conf"));
        reserve.save(100, |_| Ok(())).unwrap();
        let needs_most = |was_full: bool| {
            assert!(!was_full || RELEASED.try_lock().is_err());
            let fits = reserve.open()?.1 < NODES_CONF_BASE;
            fits.then_some(()).ok_or(ErrorKind::StorageFull.into())
        };
        assert!(reserve.save(100, needs_most).is_err());
        reserve.save_nodes_conf(100, needs_most).unwrap();
    }
}
