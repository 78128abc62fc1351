//! The file that holds the saved state of a process. All functions block.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{self, Path, PathBuf};

use crate::error::Error;

/// The size limit in bytes. The largest state has less than 32 KiB.
const MAX_LEN: u64 = 1 << 20;
/// The longest chain of symbolic links to the file.
const MAX_LINKS: usize = 40;

#[derive(Debug)]
pub(crate) struct StateFile {
    path: PathBuf,
    /// A separate file, because each save replaces the state file.
    _lock: File,
}

impl StateFile {
    pub(crate) fn lock(path: &Path) -> Result<Self, Error> {
        let failed = |error| Error::state_file(path, error);
        // The program may change its working directory later.
        let path = path::absolute(path).and_then(follow_links);
        let path = path.map_err(failed)?;
        let lock = File::create(path.with_added_extension("lock")).map_err(failed)?;
        match lock.try_lock() {
            Ok(()) => Ok(Self { path, _lock: lock }),
            Err(TryLockError::WouldBlock) => Err(Error::StateInUse(path)),
            Err(TryLockError::Error(error)) => Err(failed(error)),
        }
    }

    /// Returns the state, or `None` if the file does not exist.
    pub(crate) fn read(&self) -> io::Result<Option<Vec<u8>>> {
        let file = match File::open(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            result => result?,
        };
        let mut state = Vec::new();
        if file.take(MAX_LEN).read_to_end(&mut state)? as u64 == MAX_LEN {
            return Err(ErrorKind::FileTooLarge.into());
        }
        Ok(Some(state))
    }

    /// Replaces the state atomically and durably.
    pub(crate) fn write(&self, state: &[u8]) -> io::Result<()> {
        let temporary = self.path.with_added_extension("tmp");
        let mut file = File::create(&temporary)?;
        file.write_all(state)?;
        file.sync_all()?;
        fs::rename(temporary, &self.path)?;
        let directory = self.path.parent().ok_or(ErrorKind::InvalidFilename)?;
        File::open(directory)?.sync_all()
    }

    pub(crate) fn error(&self, error: io::Error) -> Error {
        Error::state_file(&self.path, error)
    }
}

/// Returns the target of `path`, which need not exist. A save would otherwise replace a link, and
/// leave an outdated state in its target.
fn follow_links(mut path: PathBuf) -> io::Result<PathBuf> {
    for _ in 0..=MAX_LINKS {
        if !path.is_symlink() {
            return Ok(path);
        }
        path.set_file_name(fs::read_link(&path)?);
    }
    Err(io::Error::other("too many levels of symbolic links"))
}
