//! Crash-safe file replacement: write a temporary file, sync it, rename it, sync the directory.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;

use super::new_file::{PUBLIC_FILE_MODE, create, create_with_mode};

/// Atomically replaces the content of a file, and returns the new file, which only its owner can
/// access.
///
/// With `sync`, the change is durable on return. With `locked`, the new file is locked with
/// [`lock`] before it is renamed to `path`.
pub fn replace(path: &Path, content: &[u8], sync: bool, locked: bool) -> io::Result<File> {
    with_temp_path(path, |temp_path| {
        let file = create(temp_path)?;
        write_and_rename(file, temp_path, path, content, sync, locked)
    })
}

/// Atomically and durably replaces a file with one that only its owner can access.
pub fn replace_secret(path: &Path, content: &[u8]) -> io::Result<()> {
    replace(path, content, true, false).map(drop)
}

/// Atomically replaces a file with one that all users can read, unless the umask forbids it.
pub fn replace_public(path: &Path, content: &[u8]) -> io::Result<()> {
    let replaced = with_temp_path(path, |temp_path| {
        let file = create_with_mode(temp_path, PUBLIC_FILE_MODE)?;
        write_and_rename(file, temp_path, path, content, false, false)
    });
    replaced.map(drop)
}

/// Durably shortens the file at `path` to `len` bytes. Other names of the file keep all its content.
pub fn truncate(path: &Path, len: u64) -> io::Result<()> {
    copy_if_shared(path, len)?;
    let file = File::options().write(true).open(path)?;
    file.set_len(len)?;
    file.sync_all()
}

/// Replaces a symbolic link, or a file that has several names, with a copy. Call this before
/// changing a file in place, because its other name may be a backup.
pub fn unshare(path: &Path) -> io::Result<()> {
    copy_if_shared(path, u64::MAX)
}

/// Like [`unshare`], but copies at most `len` bytes.
fn copy_if_shared(path: &Path, len: u64) -> io::Result<()> {
    let old = path.metadata()?;
    if !old.is_file() || old.nlink() <= 1 && !path.is_symlink() {
        return Ok(());
    }
    let replaced = with_temp_path(path, |temp_path| {
        let file = create(temp_path)?;
        // If root runs a repair, the node must still be able to open the copy. Other users may
        // not change the owner.
        let _ = fchown(&file, Some(old.uid()), Some(old.gid()));
        let content = File::open(path)?.take(len);
        write_and_rename(file, temp_path, path, content, true, false)
    });
    replaced.map(drop)
}

/// Calls `write` with a temporary path next to `path`, and removes that file if `write` fails.
fn with_temp_path(path: &Path, write: impl FnOnce(&Path) -> io::Result<File>) -> io::Result<File> {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(
        ".tmp-{}-{}",
        std::process::id(),
        crate::clock::unix_micros() / 1000
    ));
    let temp_path = PathBuf::from(name);
    let written = write(&temp_path);
    if written.is_err() {
        let _ = std::fs::remove_file(&temp_path);
    }
    written
}

fn write_and_rename(
    mut file: File,
    temp_path: &Path,
    path: &Path,
    mut content: impl Read,
    sync: bool,
    locked: bool,
) -> io::Result<File> {
    // Open the directory before the rename, so that running out of file descriptors leaves the old
    // file in place.
    let directory = sync.then(|| open_directory_of(path)).transpose()?;
    if locked {
        lock(&file)?;
    }
    io::copy(&mut content, &mut file)?;
    if sync {
        file.sync_all()?;
    }
    std::fs::rename(temp_path, path)?;
    if let Some(directory) = directory {
        sync_directory(&directory)?;
    }
    Ok(file)
}

/// Syncs the directory that contains `path`, so that renames in it are durable. Succeeds without
/// effect if the file system cannot sync directories.
pub fn sync_directory_of(path: &Path) -> io::Result<()> {
    sync_directory(&open_directory_of(path)?)
}

fn open_directory_of(path: &Path) -> io::Result<File> {
    let directory = path
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty())
        .unwrap_or(Path::new("."));
    File::open(directory)
}

fn sync_directory(directory: &File) -> io::Result<()> {
    match directory.sync_all() {
        // Network file systems and shared folders return `EINVAL` or `EBADF` if they cannot sync
        // directories. A retry would fail too, so treat this as success and rely on the file system
        // to make the rename durable.
        Err(error)
            if matches!(
                Errno::from_io_error(&error),
                Some(Errno::INVAL | Errno::BADF)
            ) =>
        {
            Ok(())
        }
        result => result,
    }
}

/// Takes an exclusive `flock` on a file. Fails without blocking if another process holds a lock.
pub fn lock(file: &File) -> io::Result<()> {
    flock(file, FlockOperation::NonBlockingLockExclusive).map_err(io::Error::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replace_in_missing_directory_fails() {
        let directory = tempfile::tempdir().unwrap();
        let missing = directory.path().join("gone/nodes.conf");
        assert!(replace(&missing, b"x", true, false).is_err());
    }
}
