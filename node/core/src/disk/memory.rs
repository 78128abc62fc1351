//! An in-memory disk for tests and simulations, with injectable errors and crashes.
//!
//! The model assumes the worst about durability. Written bytes survive a crash only if they were
//! synced. A new file disappears in a crash unless it has been synced at least once, or a later
//! rename has synced its directory.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{DiskDone, DiskError, DiskErrorKind, DiskOperation, FileKey};

/// Identifies a file's content independently of its name.
type Inode = u64;

#[derive(Clone, Debug, Default)]
struct Content {
    bytes: Vec<u8>,
    /// The number of leading bytes that survive a crash.
    synced: usize,
}

/// An in-memory file system that executes [`DiskOperation`]s and can simulate power loss.
#[derive(Clone, Debug, Default)]
pub struct MemoryDisk {
    names: BTreeMap<String, Inode>,
    /// The directory entries that are durable, and so survive a crash.
    synced_names: BTreeMap<String, Inode>,
    contents: BTreeMap<Inode, Content>,
    open: BTreeMap<FileKey, (Inode, String)>,
    next_inode: Inode,
    failure: Option<(u64, DiskError)>,
    ignores_syncs: bool,
}

type Outcome = Result<DiskDone, DiskError>;

impl MemoryDisk {
    /// Executes an operation.
    ///
    /// # Errors
    /// Fails if the file does not exist or is not open, or as set by [`Self::fail_after`].
    pub fn execute(&mut self, operation: DiskOperation) -> Outcome {
        if let Some((left, error)) = &mut self.failure {
            if *left == 0 {
                let error = error.clone();
                self.failure = None;
                return Err(error);
            }
            *left -= 1;
        }
        self.apply(operation)
    }

    /// Makes one operation fail with `error`, after `operations` others have been executed.
    pub fn fail_after(&mut self, operations: u64, error: DiskError) {
        self.failure = Some((operations, error));
    }

    /// Makes every later fsync report success without making anything durable. Use this to check
    /// that a test detects data loss.
    pub const fn ignore_syncs(&mut self) {
        self.ignores_syncs = true;
    }

    /// Simulates power loss: discards unsynced data and closes all files.
    pub fn crash(&mut self) {
        self.crash_keeping(|_| 0);
    }

    /// Like [`Self::crash`], but simulates torn writes. For each file, `kept` receives the number
    /// of unsynced bytes and returns how many of them survive.
    pub fn crash_keeping(&mut self, mut kept: impl FnMut(usize) -> usize) {
        self.open.clear();
        self.names.clone_from(&self.synced_names);
        for content in self.contents.values_mut() {
            let unsynced = content.bytes.len().saturating_sub(content.synced);
            let kept = kept(unsynced).min(unsynced);
            content.bytes.truncate(content.synced + kept);
            content.synced = content.bytes.len();
        }
        self.free_unlinked();
    }

    /// Simulates a process exit: closes all files and keeps all written data.
    pub fn close_all(&mut self) {
        self.open.clear();
        self.free_unlinked();
    }

    /// Returns the current contents of a file, or `None` if it does not exist.
    #[must_use]
    pub fn file(&self, path: &str) -> Option<&[u8]> {
        let inode = self.names.get(path)?;
        self.contents
            .get(inode)
            .map(|content| content.bytes.as_slice())
    }

    /// Returns what [`Self::crash`] would leave of a file, or `None` if it would not exist.
    #[must_use]
    pub fn durable_file(&self, path: &str) -> Option<&[u8]> {
        let content = self.contents.get(self.synced_names.get(path)?)?;
        content.bytes.get(..content.synced)
    }

    /// Creates or replaces a file, as if it had been written and synced.
    pub fn put(&mut self, path: &str, bytes: &[u8]) {
        let inode = self.create(path);
        if let Some(content) = self.contents.get_mut(&inode) {
            content.bytes = bytes.to_vec();
            content.synced = bytes.len();
        }
        self.synced_names.insert(path.to_owned(), inode);
    }

    /// Returns the paths of all files, in sorted order.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.names.keys().map(String::as_str)
    }

    fn apply(&mut self, operation: DiskOperation) -> Outcome {
        match operation {
            DiskOperation::Create { file, path } => {
                let inode = self.create(&path);
                self.open.insert(file, (inode, path));
            }
            DiskOperation::OpenAppend { file, path } => return Ok(self.open_append(file, path)),
            DiskOperation::OpenRead { file, path } => {
                let inode = self.inode(&path)?;
                self.open.insert(file, (inode, path));
                return Ok(self.opened(inode));
            }
            DiskOperation::Write { file, bytes } => {
                self.opened_content(file)?.bytes.extend_from_slice(&bytes);
            }
            DiskOperation::Sync { file } => self.sync(file)?,
            DiskOperation::SetLen { file, len } => truncate(self.opened_content(file)?, len),
            DiskOperation::Close { file } => drop(self.open.remove(&file)),
            DiskOperation::ReadAt { file, offset, len } => {
                return Ok(read(self.opened_content(file)?, offset, len));
            }
            other => return self.apply_to_path(other),
        }
        Ok(DiskDone::Done)
    }

    fn apply_to_path(&mut self, operation: DiskOperation) -> Outcome {
        match operation {
            DiskOperation::Rename { from, to } => {
                let inode = self.inode(&from)?;
                self.names.remove(&from);
                self.names.insert(to, inode);
                self.synced_names.clone_from(&self.names);
            }
            DiskOperation::Remove { path } | DiskOperation::Discard { path } => {
                self.names.remove(&path);
            }
            DiskOperation::SyncDirectoryOf { .. } => self.synced_names.clone_from(&self.names),
            DiskOperation::Truncate { path, len } => {
                let inode = self.inode(&path)?;
                let content = self.contents.get_mut(&inode).ok_or_else(not_found)?;
                truncate(content, len);
                content.synced = content.bytes.len();
            }
            DiskOperation::Read { path, offset, len } => {
                let inode = self.inode(&path)?;
                return Ok(read(
                    self.contents.get(&inode).ok_or_else(not_found)?,
                    offset,
                    len,
                ));
            }
            DiskOperation::Length { path } => {
                let len = self.file(&path).ok_or_else(not_found)?.len() as u64;
                return Ok(DiskDone::Length { len });
            }
            DiskOperation::List { path } => {
                let prefix = match path.as_str() {
                    "" | "." => String::new(),
                    path => format!("{}/", path.strip_suffix('/').unwrap_or(path)),
                };
                let names = self.names().filter_map(|it| it.strip_prefix(&prefix));
                let names = Vec::from_iter(names.filter(|it| !it.contains('/')));
                let bytes = names.join("\0").into();
                return Ok(DiskDone::Read { bytes });
            }
            // Directories are not modeled, so creating one always succeeds.
            _ => {}
        }
        Ok(DiskDone::Done)
    }

    fn open_append(&mut self, file: FileKey, path: String) -> DiskDone {
        let inode = match self.names.get(&path) {
            Some(inode) => *inode,
            None => self.create(&path),
        };
        self.open.insert(file, (inode, path));
        self.opened(inode)
    }

    /// Creates an empty file.
    fn create(&mut self, path: &str) -> Inode {
        let inode = self.next_inode;
        self.next_inode += 1;
        self.contents.insert(inode, Content::default());
        self.names.insert(path.to_owned(), inode);
        inode
    }

    fn inode(&self, path: &str) -> Result<Inode, DiskError> {
        self.names.get(path).copied().ok_or_else(not_found)
    }

    fn opened(&self, inode: Inode) -> DiskDone {
        let content = self.contents.get(&inode);
        DiskDone::Opened {
            len: content.map_or(0, |content| content.bytes.len() as u64),
        }
    }

    fn opened_content(&mut self, file: FileKey) -> Result<&mut Content, DiskError> {
        let (inode, _) = self.open.get(&file).ok_or_else(not_found)?;
        self.contents.get_mut(inode).ok_or_else(not_found)
    }

    fn sync(&mut self, file: FileKey) -> Result<(), DiskError> {
        if self.ignores_syncs {
            return self.opened_content(file).map(drop);
        }
        let content = self.opened_content(file)?;
        content.synced = content.bytes.len();
        if let Some((inode, path)) = self.open.get(&file)
            && self.names.get(path) == Some(inode)
        {
            self.synced_names.insert(path.clone(), *inode);
        }
        Ok(())
    }

    /// Frees the contents of files that no longer have a name.
    fn free_unlinked(&mut self) {
        let named: Vec<Inode> = self
            .names
            .values()
            .chain(self.synced_names.values())
            .copied()
            .collect();
        self.contents.retain(|inode, _| named.contains(inode));
    }
}

fn truncate(content: &mut Content, len: u64) {
    let len = usize::try_from(len).unwrap_or(usize::MAX);
    content.bytes.truncate(len);
    content.synced = content.synced.min(content.bytes.len());
}

fn read(content: &Content, offset: u64, len: usize) -> DiskDone {
    let start = usize::try_from(offset).unwrap_or(usize::MAX);
    let rest = content.bytes.get(start..).unwrap_or_default();
    let part = rest.get(..len).unwrap_or(rest);
    DiskDone::Read {
        bytes: Bytes::copy_from_slice(part),
    }
}

fn not_found() -> DiskError {
    DiskError {
        kind: DiskErrorKind::NotFound,
        text: "No such file or directory".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(disk: &mut MemoryDisk, path: &str, text: &'static str, sync: bool) {
        let file = FileKey(1);
        let path = path.to_owned();
        disk.execute(DiskOperation::Create { file, path }).unwrap();
        let bytes = Bytes::from(text);
        disk.execute(DiskOperation::Write { file, bytes }).unwrap();
        if sync {
            disk.execute(DiskOperation::Sync { file }).unwrap();
        }
        disk.execute(DiskOperation::Close { file }).unwrap();
    }

    #[test]
    fn crash_discards_unsynced_files() {
        let mut disk = MemoryDisk::default();
        write(&mut disk, "synced", "kept", true);
        write(&mut disk, "cached", "lost", false);
        disk.crash();
        assert_eq!(disk.file("synced"), Some(&b"kept"[..]));
        assert_eq!(disk.file("cached"), None);
    }

    #[test]
    fn crash_can_keep_prefix_of_unsynced_bytes() {
        let mut disk = MemoryDisk::default();
        write(&mut disk, "log", "kept", true);
        let (file, path) = (FileKey(2), "log".to_owned());
        disk.execute(DiskOperation::OpenAppend { file, path })
            .unwrap();
        let bytes = Bytes::from("torn");
        disk.execute(DiskOperation::Write { file, bytes }).unwrap();
        disk.crash_keeping(|unsynced| unsynced / 2);
        assert_eq!(disk.file("log"), Some(&b"keptto"[..]));
        disk.crash();
        assert_eq!(
            disk.file("log"),
            Some(&b"keptto"[..]),
            "bytes that survived one crash must survive the next"
        );
    }

    #[test]
    fn crash_loses_synced_file_when_disk_ignores_fsync() {
        let mut disk = MemoryDisk::default();
        disk.ignore_syncs();
        write(&mut disk, "synced", "lost", true);
        disk.crash();
        assert_eq!(disk.file("synced"), None);
    }

    #[test]
    fn crash_after_renaming_unsynced_file_leaves_it_empty() {
        let mut disk = MemoryDisk::default();
        write(&mut disk, "temp", "lost", false);
        let (from, to) = ("temp".to_owned(), "file".to_owned());
        disk.execute(DiskOperation::Rename { from, to }).unwrap();
        disk.crash();
        assert_eq!(disk.file("file"), Some(&b""[..]));
    }

    #[test]
    fn injected_error_fails_exactly_one_operation() {
        let mut disk = MemoryDisk::default();
        let full = DiskError {
            kind: DiskErrorKind::Full,
            text: "No space left on device".to_owned(),
        };
        disk.fail_after(1, full.clone());
        let length = || DiskOperation::Length { path: "x".into() };
        assert_eq!(disk.execute(length()), Err(not_found()));
        assert_eq!(disk.execute(length()), Err(full));
        assert_eq!(disk.execute(length()), Err(not_found()));
    }
}
