//! The store that a backup is being written to.

use std::cell::RefCell;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use shoal_platform::error_text;

use super::manifest::{FILE_NAME, Manifest, RECEIPT_NAME};
use crate::store::{Store, Upload};

/// A store that is protected against concurrent backups.
pub(super) struct Destination {
    store: Store,
    _lock: Option<File>,
    /// The start of each file's name. S3 has no locks, so each run uses names of its own there.
    tag: String,
    /// Whether the files are deleted if the backup fails, because no later run would replace them.
    is_temporary: bool,
    created: RefCell<Vec<String>>,
}

impl Destination {
    /// Prepares `store` for writing. With `is_unique`, a directory must not exist yet.
    pub(super) fn open(store: &Store, is_unique: bool) -> Result<Self, String> {
        let (lock, tag) = match store.path() {
            Some(dir) => (Some(create_and_lock(dir, is_unique)?), String::new()),
            None => {
                let number = getrandom::u32().map_err(|error| error.to_string())?;
                (None, format!("{number:08x}-"))
            }
        };
        check_unused(store)?;
        store.sweep();
        Ok(Self {
            store: store.clone(),
            _lock: lock,
            is_temporary: is_unique || !tag.is_empty(),
            tag,
            created: RefCell::default(),
        })
    }

    /// Starts to write a file. Also returns its name in the store.
    pub(super) fn create(&self, name: &str) -> Result<(String, Upload), String> {
        let name = format!("{}{name}", self.tag);
        let upload = (self.store.upload(&name)).map_err(|error| self.describe(&name, &error))?;
        self.created.borrow_mut().push(name.clone());
        Ok((name, upload))
    }

    /// Returns the message for a failure to write the file `name`.
    pub(super) fn describe(&self, name: &str, error: &io::Error) -> String {
        let reason = self.store.describe(name, error);
        format!("Cannot write {reason}. The backup is incomplete")
    }

    /// Writes the manifest, which marks the backup as complete.
    pub(super) fn complete(mut self, manifest: &Manifest) -> Result<(), String> {
        let written = manifest.write(&self.store);
        match &written {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => check_unused(&self.store)?,
            // The manifest must be deleted before the files that it lists.
            Err(_) if self.store.path().is_some() => self.created.get_mut().push(FILE_NAME.into()),
            // A failed request to S3 may still take effect, and the files are then needed.
            _ => self.is_temporary = false,
        }
        written.map_err(|error| self.describe(FILE_NAME, &error))?;
        manifest.write_receipt(&self.store).map_err(|error| {
            let reason = self.store.describe(RECEIPT_NAME, &error);
            format!("Cannot write {reason}. The backup can be restored, but not fully verified")
        })
    }
}

impl Drop for Destination {
    fn drop(&mut self) {
        if self.is_temporary {
            let mut names = self.created.get_mut().iter().rev();
            let _ = names.try_for_each(|name| self.store.delete(name));
            let _ = self.store.path().map(fs::remove_dir);
        }
    }
}

fn create_and_lock(dir: &Path, is_unique: bool) -> Result<File, String> {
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
    match lock.try_lock() {
        Err(TryLockError::WouldBlock) => {
            Err(format!("Another backup is writing to {}", dir.display()))
        }
        _ => Ok(lock),
    }
}

pub(super) fn check_unused(store: &Store) -> Result<(), String> {
    match store.get(FILE_NAME, 1) {
        Ok(_) => Err(format!(
            "{store} already holds a backup. Choose another directory"
        )),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(format!("{store}: {}", error_text(&error))),
    }
}
