//! Two preallocated files that take turns as nodes.conf while the disk is full.
//!
//! Another program can take any space that the [reserve](super::Reserve) releases. A *spare* never
//! releases its space: a save overwrites it in place, pads it with empty lines, and renames a hard
//! link to it over nodes.conf.

use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use shoal_platform::fs::{FILE_MODE, lock, sync_directory_of};

/// The bytes of a spare in addition to twice the size of nodes.conf.
const BASE: usize = 64 * 1024;

/// The spares of the nodes.conf at this path.
pub(super) struct Spares<'a>(pub(super) &'a Path);

impl Spares<'_> {
    /// Creates or extends the spares for a nodes.conf of `len` bytes.
    pub(super) fn grow(&self, len: usize) -> io::Result<()> {
        for path in self.unused()? {
            if is_shared(&path) {
                fs::remove_file(&path)?;
            }
            let (file, size) = open(&path)?;
            let missing = (BASE + 2 * len).saturating_sub(size);
            file.write_all_at(&vec![b'\n'; missing], size as u64)?;
        }
        Ok(())
    }

    /// Atomically and durably replaces nodes.conf, and returns the new file with its lock.
    pub(super) fn replace(&self, text: &[u8]) -> io::Result<File> {
        let link = self.beside(".spare-link");
        let _ = fs::remove_file(&link);
        let path = self.unused()?.find(|path| !is_shared(path));
        let path = path.ok_or(ErrorKind::NotFound)?;
        let (file, size) = open(&path)?;
        lock(&file)?;
        // If the previous rename is not durable, a power failure makes this spare nodes.conf again.
        sync_directory_of(self.0)?;
        let mut padded = text.to_vec();
        padded.resize(size.max(text.len()), b'\n');
        file.write_all_at(&padded, 0)?;
        fs::hard_link(path, &link)?;
        file.sync_all()?;
        fs::rename(link, self.0)?;
        sync_directory_of(self.0)?;
        Ok(file)
    }

    pub(super) fn contains(&self, file: &Metadata) -> bool {
        self.paths().any(|path| names(&path, file))
    }

    /// Returns the paths of the spares that are not the current nodes.conf.
    fn unused(&self) -> io::Result<impl Iterator<Item = PathBuf>> {
        let current = self.0.metadata()?;
        Ok(self.paths().filter(move |path| !names(path, &current)))
    }

    fn paths(&self) -> impl Iterator<Item = PathBuf> {
        [self.beside(".spare-1"), self.beside(".spare-2")].into_iter()
    }

    fn beside(&self, suffix: &str) -> PathBuf {
        let mut name = self.0.as_os_str().to_owned();
        name.push(suffix);
        name.into()
    }
}

fn names(path: &Path, file: &Metadata) -> bool {
    path.metadata()
        .is_ok_and(|it| (it.dev(), it.ino()) == (file.dev(), file.ino()))
}

/// Returns whether an unused spare has another name, which may be a backup of nodes.conf.
fn is_shared(path: &Path) -> bool {
    path.metadata().is_ok_and(|spare| spare.nlink() > 1)
}

/// Opens or creates a spare, and returns it with its size.
fn open(path: &Path) -> io::Result<(File, usize)> {
    let file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .mode(FILE_MODE)
        .open(path)?;
    let size = usize::try_from(file.metadata()?.len()).map_err(io::Error::other)?;
    Ok((file, size))
}
