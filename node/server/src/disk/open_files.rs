//! Execution of the data plane's file operations.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Seek, SeekFrom, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use shoal_core::{DiskDone, DiskError, DiskErrorKind, DiskOperation, FileKey};
use shoal_platform::error_text;
use shoal_platform::fs::{FILE_MODE, create, make_directories, sync_directory_of, truncate};

use crate::context::lock;

/// The table of open files, shared by all disk threads.
#[derive(Clone, Debug, Default)]
pub(super) struct OpenFiles(Arc<Mutex<BTreeMap<FileKey, Arc<File>>>>);

impl OpenFiles {
    /// Executes a file operation.
    ///
    /// `file` is the open file that the operation applies to. It is `None` if that file was not
    /// open when the operation was submitted, or if the operation needs no open file.
    pub(super) fn execute(
        &self,
        operation: DiskOperation,
        file: Option<Arc<File>>,
    ) -> Result<DiskDone, DiskError> {
        let done = match operation.open_file() {
            Some(key) => self.execute_on_open_file(operation, key, file),
            None => self.execute_by_path(operation),
        };
        done.map_err(|error| DiskError {
            kind: kind_of(&error),
            text: error_text(&error),
        })
    }

    pub(super) fn get(&self, file: FileKey) -> Option<Arc<File>> {
        lock(&self.0).get(&file).cloned()
    }

    fn execute_on_open_file(
        &self,
        operation: DiskOperation,
        key: FileKey,
        file: Option<Arc<File>>,
    ) -> io::Result<DiskDone> {
        // If the file was not open when this operation was submitted, look it up again, because a
        // queued open operation may have completed since.
        let file = file.or_else(|| self.get(key));
        let file = file.ok_or_else(|| io::Error::from(ErrorKind::NotFound));
        match operation {
            DiskOperation::Write { bytes, .. } => (&*file?).write_all(&bytes)?,
            DiskOperation::Sync { .. } => file?.sync_data()?,
            DiskOperation::SetLen { len, .. } => {
                let file = file?;
                file.set_len(len)?;
                // Move the write position to the new end of the file, so that the next write does
                // not leave a hole.
                (&*file).seek(SeekFrom::End(0))?;
            }
            DiskOperation::ReadAt { offset, len, .. } => return read(file?.as_ref(), offset, len),
            DiskOperation::Close { .. } => drop(lock(&self.0).remove(&key)),
            other => return unknown(&other),
        }
        Ok(DiskDone::Done)
    }

    fn execute_by_path(&self, operation: DiskOperation) -> io::Result<DiskDone> {
        let mut options = OpenOptions::new();
        options.mode(FILE_MODE);
        match operation {
            DiskOperation::Create { file, path } => {
                let made = create(Path::new(&path))?;
                lock(&self.0).insert(file, Arc::new(made));
                Ok(DiskDone::Done)
            }
            DiskOperation::OpenAppend { file, path } => {
                self.open(file, options.append(true).create(true), &path)
            }
            DiskOperation::OpenRead { file, path } => self.open(file, options.read(true), &path),
            other => execute_without_opening(other),
        }
    }

    fn open(&self, file: FileKey, options: &OpenOptions, path: &str) -> io::Result<DiskDone> {
        let opened = options.open(path)?;
        let len = opened.metadata()?.len();
        lock(&self.0).insert(file, Arc::new(opened));
        Ok(DiskDone::Opened { len })
    }
}

/// Executes an operation that needs no open file.
fn execute_without_opening(operation: DiskOperation) -> io::Result<DiskDone> {
    match operation {
        DiskOperation::Rename { from, to } => {
            fs::rename(from, &to)?;
            sync_directory_of(Path::new(&to))?;
        }
        DiskOperation::Remove { path } => remove(&path)?,
        DiskOperation::SyncDirectoryOf { path } => sync_directory_of(Path::new(&path))?,
        DiskOperation::Discard { path } => {
            // Ignore a failure. Evicting in steps only avoids a long stall when the file is removed.
            #[cfg(target_os = "linux")]
            let _ = evict_in_steps(&path);
            remove(&path)?;
        }
        DiskOperation::MakeDirectory { path } => match make_directories(Path::new(&path), false) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
            Err(_) => {}
            Ok(()) => sync_directory_of(Path::new(&path))?,
        },
        DiskOperation::Truncate { path, len } => truncate(Path::new(&path), len)?,
        DiskOperation::Read { path, offset, len } => {
            return read(&File::open(path)?, offset, len);
        }
        DiskOperation::Length { path } => {
            let len = fs::metadata(path)?.len();
            return Ok(DiskDone::Length { len });
        }
        DiskOperation::List { path } => {
            let entries = fs::read_dir(if path.is_empty() { "." } else { &path })?;
            let names = entries.map(|it| Ok(it?.file_name().into_encoded_bytes()));
            let bytes = names.collect::<io::Result<Vec<_>>>()?.join(&0).into();
            return Ok(DiskDone::Read { bytes });
        }
        other => return unknown(&other),
    }
    Ok(DiskDone::Done)
}

fn unknown(operation: &DiskOperation) -> io::Result<DiskDone> {
    let text = format!("unknown operation: {operation:?}");
    Err(io::Error::new(ErrorKind::Unsupported, text))
}

fn remove(path: &str) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Evicts a file from the page cache 4 MiB at a time, in preparation for removing it. The kernel
/// does not yield the CPU while it frees a file's pages, so removing an AOF of several gigabytes at
/// once would stall other threads.
///
/// The content must stay intact, because a backup may be a link to the file, or may have it open.
#[cfg(target_os = "linux")]
fn evict_in_steps(path: &str) -> io::Result<()> {
    use rustix::fs::{Advice, fadvise};

    const STEP: usize = 4 * 1024 * 1024;
    let file = File::open(path)?;
    let step = std::num::NonZero::new(STEP as u64);
    for offset in (0..file.metadata()?.len()).step_by(STEP) {
        fadvise(&file, offset, step, Advice::DontNeed)?;
    }
    Ok(())
}

/// Reads `len` bytes at `offset`, or fewer at the end of the file.
fn read(file: &File, offset: u64, len: usize) -> io::Result<DiskDone> {
    let (metadata, mut size) = (file.metadata()?, len as u64);
    if metadata.is_file() {
        size = size.min(metadata.len().saturating_sub(offset));
    }
    let mut bytes = vec![0; size as usize];
    let mut filled = 0;
    while let Some(room) = bytes.get_mut(filled..).filter(|room| !room.is_empty()) {
        match file.read_at(room, offset.saturating_add(filled as u64)) {
            Ok(0) => break,
            Ok(n) => filled += n,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    bytes.truncate(filled);
    Ok(DiskDone::Read {
        bytes: Bytes::from(bytes),
    })
}

fn kind_of(error: &io::Error) -> DiskErrorKind {
    match error.kind() {
        ErrorKind::NotFound => DiskErrorKind::NotFound,
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => DiskErrorKind::Full,
        _ => DiskErrorKind::Other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn in_directory(test: impl FnOnce(&OpenFiles, &dyn Fn(&str) -> String)) {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name).to_string_lossy().into_owned();
        test(&OpenFiles::default(), &path);
    }

    fn execute(files: &OpenFiles, operation: DiskOperation) -> Result<DiskDone, DiskError> {
        files.execute(operation, None)
    }

    fn write(files: &OpenFiles, file: FileKey, text: &'static str) {
        let bytes = Bytes::from(text);
        let done = execute(files, DiskOperation::Write { file, bytes });
        assert_eq!(done, Ok(DiskDone::Done));
    }

    #[test]
    fn open_reader_keeps_old_file_after_rename() {
        in_directory(|files, path_of| {
            let (old, new, reader) = (FileKey(1), FileKey(2), FileKey(3));
            for (file, name, text) in [(old, "a", "old"), (new, "b", "newer")] {
                let path = path_of(name);
                let made = execute(files, DiskOperation::Create { file, path });
                assert_eq!(made, Ok(DiskDone::Done));
                write(files, file, text);
            }
            let (file, path) = (reader, path_of("a"));
            let opened = execute(files, DiskOperation::OpenRead { file, path });
            assert_eq!(opened, Ok(DiskDone::Opened { len: 3 }));
            let (from, to) = (path_of("b"), path_of("a"));
            let renamed = execute(files, DiskOperation::Rename { from, to });
            assert_eq!(renamed, Ok(DiskDone::Done));
            let (offset, len) = (1, 10);
            let read = execute(files, DiskOperation::ReadAt { file, offset, len });
            let bytes = Bytes::from("ld");
            assert_eq!(read, Ok(DiskDone::Read { bytes }));
            let (path, offset, len) = (path_of("a"), 0, 10);
            let read = execute(files, DiskOperation::Read { path, offset, len });
            let bytes = Bytes::from("newer");
            assert_eq!(read, Ok(DiskDone::Read { bytes }));
        });
    }

    #[test]
    fn open_append_returns_file_length() {
        in_directory(|files, path| {
            let open = |file| DiskOperation::OpenAppend {
                file,
                path: path("log"),
            };
            let opened = execute(files, open(FileKey(1)));
            assert_eq!(opened, Ok(DiskDone::Opened { len: 0 }));
            write(files, FileKey(1), "12345");
            let file = FileKey(1);
            for operation in [
                DiskOperation::Sync { file },
                DiskOperation::SetLen { file, len: 4 },
                DiskOperation::Close { file },
            ] {
                assert_eq!(execute(files, operation), Ok(DiskDone::Done));
            }
            let opened = execute(files, open(FileKey(2)));
            assert_eq!(opened, Ok(DiskDone::Opened { len: 4 }));
        });
    }

    #[test]
    fn write_after_truncation_continues_at_new_end() {
        in_directory(|files, path| {
            let (file, path) = (FileKey(1), path("log"));
            let create = DiskOperation::Create {
                file,
                path: path.clone(),
            };
            assert_eq!(execute(files, create), Ok(DiskDone::Done));
            write(files, file, "1234");
            let cut = execute(files, DiskOperation::SetLen { file, len: 2 });
            assert_eq!(cut, Ok(DiskDone::Done));
            write(files, file, "5");
            assert_eq!(fs::read(path).unwrap(), b"125");
        });
    }

    #[test]
    fn write_submitted_before_close_succeeds_even_if_executed_after_it() {
        in_directory(|files, path| {
            let (file, path) = (FileKey(1), path("log"));
            let open = DiskOperation::OpenAppend {
                file,
                path: path.clone(),
            };
            assert_eq!(execute(files, open), Ok(DiskDone::Opened { len: 0 }));
            let known = files.get(file);
            let close = DiskOperation::Close { file };
            assert_eq!(execute(files, close), Ok(DiskDone::Done));
            let bytes = Bytes::from("late");
            let late = files.execute(DiskOperation::Write { file, bytes }, known);
            assert_eq!(late, Ok(DiskDone::Done));
            assert_eq!(fs::read(path).unwrap(), b"late");
            let error = execute(files, DiskOperation::Sync { file }).unwrap_err();
            assert_eq!(error.kind, DiskErrorKind::NotFound);
        });
    }

    #[test]
    fn discard_operation_removes_large_file() {
        in_directory(|files, path| {
            let path = path("log");
            File::create(&path).unwrap().set_len(10_000_001).unwrap();
            let discard = DiskOperation::Discard { path: path.clone() };
            assert_eq!(execute(files, discard), Ok(DiskDone::Done));
            assert!(!Path::new(&path).exists());
        });
    }

    #[test]
    fn deleting_a_missing_file_succeeds_but_querying_its_length_fails() {
        in_directory(|files, path| {
            let missing = execute(files, DiskOperation::Length { path: path("x") });
            let error = missing.unwrap_err();
            assert_eq!(error.kind, DiskErrorKind::NotFound);
            assert_eq!(error.text, "No such file or directory");
            for path in [path("x"), path("y")] {
                let removed = execute(files, DiskOperation::Remove { path: path.clone() });
                assert_eq!(removed, Ok(DiskDone::Done));
                let discarded = execute(files, DiskOperation::Discard { path });
                assert_eq!(discarded, Ok(DiskDone::Done));
            }
        });
    }
}
