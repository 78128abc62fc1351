//! The directory that a backup is being written to.

use std::cell::RefCell;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use shoal_platform::error_text;

use super::manifest::{FILE_NAME, Manifest, PARTIAL_FILE_NAME};

/// A directory that is locked against concurrent backups.
pub(super) struct Destination {
    dir: PathBuf,
    _lock: File,
    /// Whether the directory is deleted if the backup fails, because no later run would reuse it.
    is_temporary: bool,
    created: RefCell<Vec<PathBuf>>,
}

impl Destination {
    /// Creates `dir` and locks it. With `is_unique`, it must not exist yet.
    pub(super) fn open(dir: &Path, is_unique: bool) -> Result<Self, String> {
        let create = |dir, recursive| {
            DirBuilder::new()
                .recursive(recursive)
                .mode(0o700)
                .create(dir)
        };
        let created = match dir.parent().filter(|_| is_unique) {
            Some(parent) => create(parent, true).and_then(|()| create(dir, false)),
            None => create(dir, true),
        };
        let lock = created.and_then(|()| File::open(dir));
        let lock = lock.map_err(|error| format!("{}: {}", dir.display(), error_text(&error)))?;
        // Proceed on a file system without locks.
        if let Err(TryLockError::WouldBlock) = lock.try_lock() {
            return Err(format!("Another backup is writing to {}", dir.display()));
        }
        check_unused(dir)?;
        Ok(Self {
            dir: dir.to_owned(),
            _lock: lock,
            is_temporary: is_unique,
            created: RefCell::default(),
        })
    }

    /// Creates a file that only its owner can read. A file of an interrupted run is replaced, not
    /// reused, because it may have another mode or be a link.
    pub(super) fn create(&self, name: &str) -> Result<File, String> {
        let path = self.dir.join(name);
        let _ = fs::remove_file(&path);
        let file = File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&path);
        self.created.borrow_mut().push(path);
        file.map_err(|error| self.describe(name, &error))
    }

    /// Returns the message for a failure to write the file `name`.
    pub(super) fn describe(&self, name: &str, error: &io::Error) -> String {
        let (path, reason) = (self.dir.join(name), error_text(error));
        format!(
            "Cannot write {}: {reason}. The backup is incomplete",
            path.display()
        )
    }

    /// Writes the manifest, which marks the backup as complete.
    pub(super) fn complete(mut self, manifest: &Manifest) -> Result<(), String> {
        let names = [FILE_NAME, PARTIAL_FILE_NAME].map(|name| self.dir.join(name));
        // After a failure, the manifest must be deleted before the files that it lists.
        self.created.get_mut().extend(names);
        let written = manifest.write(&self.dir);
        written.map_err(|error| self.describe(FILE_NAME, &error))?;
        self.is_temporary = false;
        Ok(())
    }
}

impl Drop for Destination {
    fn drop(&mut self) {
        if self.is_temporary {
            for path in self.created.get_mut().iter().rev() {
                let _ = fs::remove_file(path);
            }
            let _ = fs::remove_dir(&self.dir);
        }
    }
}

pub(super) fn check_unused(dir: &Path) -> Result<(), String> {
    match dir.join(FILE_NAME).exists() {
        true => Err(format!(
            "{} already holds a backup. Choose another directory",
            dir.display()
        )),
        false => Ok(()),
    }
}
