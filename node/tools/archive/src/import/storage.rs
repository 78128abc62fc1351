//! The files in which an import keeps its state between runs.

use core::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::BytesMut;

/// The state file of an import, and its neighbors. Each is named by a `suffix` to the path of the
/// state file. A call returns when its effect would outlast the process, and an error names the
/// file.
pub trait Storage {
    /// Returns the name of a file for messages.
    fn path(&self, suffix: &str) -> String;

    /// Returns some bytes from `offset` on, or none at the end. Returns `None` for a missing file.
    fn read(&self, suffix: &str, offset: u64) -> Result<Option<Vec<u8>>, String>;

    /// Creates or overwrites a file.
    fn create(&self, suffix: &str, content: &[u8]) -> Result<(), String>;

    /// Appends to a file.
    fn append(&self, suffix: &str, content: &[u8]) -> Result<(), String>;

    /// Syncs the file `from`, and then replaces the file `to` with it atomically.
    fn rename(&self, from: &str, to: &str) -> Result<(), String>;
}

/// A [`Storage`] in memory, for tests.
#[derive(Debug, Default)]
pub struct MemoryStorage(RefCell<BTreeMap<String, Vec<u8>>>);

impl Storage for MemoryStorage {
    fn path(&self, suffix: &str) -> String {
        format!("state{suffix}")
    }

    fn read(&self, suffix: &str, offset: u64) -> Result<Option<Vec<u8>>, String> {
        // Short reads end within lines.
        let part = |file: &Vec<u8>| {
            file.iter()
                .skip(offset as usize)
                .take(50)
                .copied()
                .collect()
        };
        Ok(self.0.borrow().get(suffix).map(part))
    }

    fn create(&self, suffix: &str, content: &[u8]) -> Result<(), String> {
        self.0.borrow_mut().insert(suffix.into(), content.into());
        Ok(())
    }

    fn append(&self, suffix: &str, content: &[u8]) -> Result<(), String> {
        let mut files = self.0.borrow_mut();
        let file = files.get_mut(suffix).ok_or_else(|| missing(self, suffix))?;
        file.extend_from_slice(content);
        Ok(())
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), String> {
        let content = self.0.borrow_mut().remove(from);
        self.create(to, &content.ok_or_else(|| missing(self, from))?)
    }
}

/// An iterator over the lines of a file.
pub(super) struct Lines {
    storage: Rc<dyn Storage>,
    suffix: &'static str,
    /// The offset of the next read, or `None` after the last one.
    offset: Option<u64>,
    buffer: BytesMut,
}

impl Lines {
    /// Returns `None` if the file does not exist.
    pub(super) fn open(
        storage: &Rc<dyn Storage>,
        suffix: &'static str,
    ) -> Result<Option<Self>, String> {
        Ok(storage.read(suffix, 0)?.map(|bytes| Self {
            storage: storage.clone(),
            suffix,
            offset: Some(bytes.len() as u64),
            buffer: bytes[..].into(),
        }))
    }

    fn next_line(&mut self) -> Result<Option<BytesMut>, String> {
        let mut searched = 0;
        loop {
            if let Some(at) = self.buffer[searched..]
                .iter()
                .position(|byte| *byte == b'\n')
            {
                let mut line = self.buffer.split_to(searched + at + 1);
                line.truncate(searched + at);
                return Ok(Some(line));
            }
            searched = self.buffer.len();
            let Some(offset) = self.offset.take() else {
                return Ok((searched > 0).then(|| self.buffer.split()));
            };
            let bytes = self.storage.read(self.suffix, offset)?;
            let bytes = bytes.ok_or_else(|| missing(&*self.storage, self.suffix))?;
            self.offset = (!bytes.is_empty()).then_some(offset + bytes.len() as u64);
            self.buffer.extend_from_slice(&bytes);
        }
    }
}

impl Iterator for Lines {
    type Item = Result<String, String>;

    fn next(&mut self) -> Option<Self::Item> {
        let line = self.next_line().transpose()?;
        Some(line.map(|line| String::from_utf8_lossy(&line).into_owned()))
    }
}

/// Returns the error for a file that has disappeared.
pub(super) fn missing(storage: &dyn Storage, suffix: &str) -> String {
    format!("{}: the file no longer exists", storage.path(suffix))
}
