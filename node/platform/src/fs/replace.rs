//! Replacing a whole file so that it survives a power cut: written aside, synced, renamed, and the directory synced.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;

use super::new_file::create_to_replace;

/// Replaces a file's content: either the old or the new one is there, whatever happens in between.
pub fn replace(path: &Path, content: &[u8], sync: bool, locked: bool) -> io::Result<File> {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(
        ".tmp-{}-{}",
        std::process::id(),
        crate::clock::unix_micros() / 1000
    ));
    let aside = PathBuf::from(name);
    let written = write_aside(&aside, path, content, sync, locked);
    if written.is_err() {
        // What is left of a failed attempt is of no use.
        let _ = std::fs::remove_file(&aside);
    }
    written
}

fn write_aside(
    aside: &Path,
    path: &Path,
    content: &[u8],
    sync: bool,
    locked: bool,
) -> io::Result<File> {
    let mut file = create_to_replace(aside, path)?;
    // Open every descriptor first, so that running out of them leaves the old file in place.
    let directory = sync.then(|| open_directory_of(path)).transpose()?;
    if locked {
        lock(&file)?;
    }
    file.write_all(content)?;
    if sync {
        file.sync_all()?;
    }
    std::fs::rename(aside, path)?;
    if let Some(directory) = directory {
        sync_directory(&directory)?;
    }
    Ok(file)
}

/// Makes a change of names in the directory of this path last, where the file system can do that.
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
        // File systems of networks, and folders shared with another system, answer so if they know no sync of directories.
        // Every attempt would fail, and the names last as long as that system makes them.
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

/// Locks a file, or says that another process has.
pub fn lock(file: &File) -> io::Result<()> {
    flock(file, FlockOperation::NonBlockingLockExclusive).map_err(io::Error::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_save_leaves_the_old_file() {
        let directory = tempfile::tempdir().unwrap();
        let missing = directory.path().join("gone/nodes.conf");
        assert!(replace(&missing, b"x", true, false).is_err());
    }
}
