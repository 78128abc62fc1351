//! A store in the file system. Each `/` in an object's name is a level of subdirectories.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use shoal_platform::fs::sync_directory_of;
use tempfile::NamedTempFile;

/// The start of a temporary file's name. Its writer holds a lock on the file.
pub(crate) const PARTIAL: &str = ".shoal-partial-";

/// A directory that is created on demand. Only their owner can access it and its new files.
#[derive(Clone)]
pub(crate) struct Directory(pub(crate) PathBuf);

impl Directory {
    pub(super) fn create(&self, name: &str) -> io::Result<NewFile> {
        let path = self.0.join(name);
        create_parents(&path)?;
        let file = NamedTempFile::with_prefix_in(PARTIAL, &self.0)?;
        // Proceed on a file system without locks.
        let _ = file.as_file().try_lock();
        Ok(NewFile { file, path })
    }

    pub(super) fn put_new(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let mut new = self.create(name)?;
        new.write(bytes)?;
        new.file.as_file().sync_all()?;
        let renamed = new.file.persist_noclobber(&new.path);
        // An existing file may come from an attempt that failed before this step.
        sync_directory_of(&new.path)?;
        renamed.map(drop).map_err(Into::into)
    }

    pub(super) fn list(&self, prefix: &str, after: &str, limit: usize) -> io::Result<Vec<String>> {
        // The names of directories end with `/`, so that they sort like the objects in them.
        let start = prefix.rfind('/').map_or("", |slash| &prefix[..=slash]);
        let (mut names, mut pending) = (Vec::new(), vec![start.to_owned()]);
        while let Some(name) = pending.pop().filter(|_| names.len() < limit) {
            if !name.is_empty() && !name.ends_with('/') {
                names.push(name);
                continue;
            }
            let entries = match self.0.join(&name).read_dir() {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                entries => entries?,
            };
            let first = pending.len();
            for entry in entries {
                let entry = entry?;
                let is_directory = entry.file_type()?.is_dir();
                let slash = if is_directory { "/" } else { "" };
                let child = format!("{name}{}{slash}", entry.file_name().display());
                let is_later = *child > *after || (is_directory && after.starts_with(&child));
                if is_later && child.starts_with(prefix) && !child.starts_with(PARTIAL) {
                    pending.push(child);
                }
            }
            pending[first..].sort_unstable_by(|a, b| b.cmp(a));
        }
        Ok(names)
    }

    /// Deletes a file, and the subdirectories that are then empty.
    pub(super) fn delete(&self, name: &str) -> io::Result<()> {
        let path = self.0.join(name);
        fs::remove_file(&path)?;
        // Callers delete an index before its data, and a power loss must not reverse that order.
        sync_directory_of(&path)?;
        for (slash, _) in name.rmatch_indices('/') {
            let _ = fs::remove_dir(self.0.join(&name[..slash]));
        }
        Ok(())
    }

    pub(super) fn sweep(&self) {
        for entry in self.0.read_dir().into_iter().flatten().flatten() {
            if entry.file_name().to_string_lossy().starts_with(PARTIAL)
                && File::open(entry.path()).is_ok_and(|file| file.try_lock().is_ok())
            {
                let _ = fs::remove_file(entry.path());
            }
        }
    }
}

/// A temporary file, and the path that it gets when it is complete.
pub(crate) struct NewFile {
    file: NamedTempFile,
    path: PathBuf,
}

impl NewFile {
    pub(super) fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.as_file_mut().write_all(bytes)
    }

    pub(super) fn replace(self) -> io::Result<()> {
        self.file.as_file().sync_all()?;
        self.file.persist(&self.path)?;
        sync_directory_of(&self.path)
    }
}

/// Durably creates the missing directories above `path`.
fn create_parents(path: &Path) -> io::Result<()> {
    let is_missing = |it: &&Path| !it.as_os_str().is_empty() && !it.exists();
    let missing = Vec::from_iter(path.ancestors().skip(1).take_while(is_missing));
    for dir in missing.into_iter().rev() {
        DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        sync_directory_of(dir)?;
    }
    Ok(())
}
