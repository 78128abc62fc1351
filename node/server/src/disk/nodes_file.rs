//! Locking and saving of nodes.conf. The lock keeps two nodes from using the same file, which would
//! give them the same node ID.
//!
//! Each save replaces the file by renaming a new one. Redis locks only the original file, so its
//! lock no longer protects the path after the first save. Shoal locks each new file before the
//! rename.

use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use shoal_config::read_text;
use shoal_gossip::raw_text;
use shoal_platform::fs::{FILE_MODE, lock, replace};

use super::Reserve;
use super::spares::Spares;
use crate::working_dir::resolve;
use crate::{StartError, StartErrorKind, context};

/// Interval between attempts to lock a file that another process holds.
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// An open nodes.conf, locked until this value is dropped.
#[derive(Debug)]
pub(crate) struct NodesFile {
    /// The configured path. It is resolved against the working directory at each save, so after
    /// `CONFIG SET dir` the file is written to the new directory, as in Redis.
    path: PathBuf,
    /// The current file, kept open because closing it would release the `flock`.
    locked: File,
    /// Two spare file descriptors. If the process runs out of descriptors, a save closes these so
    /// that it can open the new nodes.conf and its directory. They are reserved because a node that
    /// cannot save nodes.conf has to exit.
    reserve: Option<(UnixStream, UnixStream)>,
}

impl NodesFile {
    /// Opens or creates the file and locks it, waiting up to `timeout` for another process to exit.
    /// Also returns the contents, or `None` if the file did not exist.
    pub(crate) fn open(
        path: &str,
        timeout: Duration,
    ) -> Result<(Self, Option<String>), StartError> {
        let existed = resolve(path).exists();
        let mut file = Self::lock(path, timeout)?;
        let mut bytes = Vec::new();
        let text = file.read_to_end(&mut bytes).and_then(|_| {
            read_text(&bytes)
                .inspect_err(|_| context::current().lifetime.note_damage())
                .map_err(io::Error::other)
        });
        let action = format!("Loading the cluster node config from {path}");
        let text = text.map_err(|error| failed(action, error))?;
        let text = raw_text::from_bytes(&text).into_owned();
        Ok((
            Self {
                path: path.into(),
                locked: file,
                reserve: UnixStream::pair().ok(),
            },
            (existed || !text.is_empty()).then_some(text),
        ))
    }

    /// Opens or creates the file and locks it, like [`Self::open`], but does not read it.
    pub(crate) fn lock(path: &str, timeout: Duration) -> Result<File, StartError> {
        let mut locked = open_locked(path)?;
        let mut waited = Duration::ZERO;
        while locked.is_none() && waited < timeout {
            if waited.is_zero() {
                crate::log::notice(&format!(
                    "{path} is locked by another process: waiting up to {} s for it to exit.",
                    timeout.as_secs()
                ));
            }
            std::thread::sleep(LOCK_RETRY_INTERVAL);
            waited += LOCK_RETRY_INTERVAL;
            locked = open_locked(path)?;
        }
        locked.ok_or_else(|| {
            StartErrorKind::NodesFile.error(format!(
                "Sorry, the cluster configuration file {path} is already used by a different Redis Cluster node. \
                 Please make sure that different nodes use different cluster configuration files."
            ))
        })
    }

    /// Durably replaces nodes.conf with `text`, and returns the replaced file if it is still open.
    ///
    /// The caller should close the returned file on another thread. Closing it frees its disk
    /// blocks, which can be slow.
    pub(crate) fn save(&mut self, text: &str) -> io::Result<Option<File>> {
        let text = &*raw_text::to_bytes(text);
        Reserve::beside(&resolve(&self.path)).save_nodes_conf(text.len(), |was_full| {
            Ok(self.replace(text)?.filter(|_| !was_full))
        })
    }

    fn replace(&mut self, text: &[u8]) -> io::Result<Option<File>> {
        let path = resolve(&self.path);
        let spares = Spares(&path);
        let replaced = replace(&path, text, true, true).or_else(|error| match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                spares.replace(text).map_err(|_| error)
            }
            _ => Err(error),
        });
        let old = match replaced {
            Err(error) if is_out_of_descriptors(&error) => {
                self.save_from_reserve(text)?;
                None
            }
            result => Some(std::mem::replace(&mut self.locked, result?)),
        };
        if let Some(old) = &old {
            // The next save may need this file as a spare before the caller has closed it.
            let _ = flock(old, FlockOperation::Unlock);
        }
        // A full disk keeps smaller spares.
        let _ = spares.grow(text.len());
        if self.reserve.is_none() {
            self.reserve = UnixStream::pair().ok();
        }
        Ok(old)
    }

    fn save_from_reserve(&mut self, text: &[u8]) -> io::Result<()> {
        self.reserve = None;
        match replace(&resolve(&self.path), text, true, true) {
            // Closing the spare descriptors did not help, because another thread took them first.
            // Overwrite the file in place, which needs no new descriptor.
            Err(error) if is_out_of_descriptors(&error) => self.overwrite(text),
            // Replacing `self.locked` closes the old nodes.conf. That frees a descriptor, which
            // `save` needs to refill `self.reserve`.
            result => result.map(|new| self.locked = new),
        }
    }

    /// Overwrites nodes.conf in place. This is the last resort when no file descriptor is
    /// available, because a power failure can leave the file half written.
    ///
    /// If `text` is shorter than the file, it is padded with empty lines. The file is therefore
    /// also valid between the write and the truncation.
    fn overwrite(&self, text: &[u8]) -> io::Result<()> {
        let old = self.locked.metadata()?;
        let is_spare = Spares(&resolve(&self.path)).contains(&old);
        if old.nlink() > 1 + u64::from(is_spare) {
            // The other name may be a backup.
            return Err(Errno::MFILE.into());
        }
        let old_len = usize::try_from(old.len()).map_err(io::Error::other)?;
        let mut padded = text.to_vec();
        padded.resize(old_len.max(text.len()), b'\n');
        self.locked.write_all_at(&padded, 0)?;
        self.locked.set_len(text.len() as u64)?;
        self.locked.sync_all()
    }
}

fn failed(action: String, error: io::Error) -> StartError {
    let message = format!("{action}: {error}");
    StartErrorKind::NodesFile.error(message).caused_by(error)
}

fn is_out_of_descriptors(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::MFILE | Errno::NFILE)
    )
}

/// Opens and locks the file at `path`. Returns `None` if another process holds the lock.
fn open_locked(path: &str) -> Result<Option<File>, StartError> {
    let opened = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(FILE_MODE)
        .open(resolve(path));
    let file = opened.map_err(|error| {
        failed(
            format!("Can't open {path} in order to acquire a lock"),
            error,
        )
    })?;
    match lock(&file) {
        // Check that the locked file is still the one at `path`. Between the open and the lock,
        // another process may have renamed its own locked nodes.conf to `path`.
        Ok(()) => Ok((!is_replaced(&file, path)).then_some(file)),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
        Err(error) => Err(failed(format!("Impossible to lock {path}"), error)),
    }
}

/// Returns whether `path` now names a different file than the open `file`.
///
/// The file counts as replaced only if it is a spare or its link count is zero, and `path` has a
/// different inode number. Both are checked because some file systems, such as a virtual machine's
/// shared folders, may report either value incorrectly.
fn is_replaced(file: &File, path: &str) -> bool {
    let (Ok(ours), Ok(named)) = (file.metadata(), resolve(path).metadata()) else {
        return true;
    };
    (ours.nlink() == 0 || Spares(&resolve(path)).contains(&ours))
        && (ours.dev(), ours.ino()) != (named.dev(), named.ino())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_conf_stays_locked_after_save() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory
            .path()
            .join("nodes.conf")
            .to_string_lossy()
            .into_owned();
        let (mut file, text) = NodesFile::open(&path, Duration::ZERO).unwrap();
        assert_eq!(text, None);
        file.save("vars currentEpoch 0 lastVoteEpoch 0\n").unwrap();
        let error = NodesFile::open(&path, Duration::ZERO).unwrap_err();
        assert!(error.to_string().contains("is already used"), "{error}");
        drop(file);
        let (_file, text) = NodesFile::open(&path, Duration::ZERO).unwrap();
        assert_eq!(
            text.as_deref(),
            Some("vars currentEpoch 0 lastVoteEpoch 0\n")
        );
        assert_eq!(
            std::fs::read_dir(directory.path()).unwrap().count(),
            4,
            "only the reserve and the spares may remain beside it"
        );
    }

    #[test]
    fn open_normalizes_encoding_and_line_endings() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("nodes.conf");
        let text = "vars currentEpoch 0 lastVoteEpoch 0\n";
        let utf16 = format!("\u{feff}{text}").encode_utf16().collect::<Vec<_>>();
        for saved in [
            format!("\u{feff}{text}").into_bytes(),
            text.replace('\n', "\r\n").into(),
            text.replace('\n', "\r").into(),
            utf16.into_iter().flat_map(u16::to_be_bytes).collect(),
        ] {
            std::fs::write(&path, saved).unwrap();
            let (_file, read) = NodesFile::open(path.to_str().unwrap(), Duration::ZERO).unwrap();
            assert_eq!(read.as_deref(), Some(text));
        }
    }
}
