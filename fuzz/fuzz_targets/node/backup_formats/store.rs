//! An in-memory replacement for the `Store` of `shoal-tools`, which the manifest's files import.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, Cursor, ErrorKind, Read};
use std::rc::Rc;

#[derive(Clone, Default)]
pub(crate) struct Store(Rc<RefCell<BTreeMap<String, Vec<u8>>>>);

impl Store {
    /// Creates or replaces an object.
    pub(crate) fn put(&self, name: &str, bytes: &[u8]) {
        self.0.borrow_mut().insert(name.into(), bytes.into());
    }

    pub(crate) fn put_new(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        if self.0.borrow().contains_key(name) {
            return Err(ErrorKind::AlreadyExists.into());
        }
        self.put(name, bytes);
        Ok(())
    }

    pub(crate) fn get(&self, name: &str, _len_max: u64) -> io::Result<Vec<u8>> {
        let object = self.0.borrow().get(name).cloned();
        object.ok_or_else(|| ErrorKind::NotFound.into())
    }

    pub(crate) fn read(&self, name: &str) -> io::Result<Box<dyn Read + Send + Sync>> {
        Ok(Box::new(Cursor::new(self.get(name, u64::MAX)?)))
    }

    pub(crate) fn delete(&self, name: &str) -> io::Result<()> {
        self.0.borrow_mut().remove(name);
        Ok(())
    }

    pub(crate) fn list(&self, _prefix: &str, _after: &str, max: usize) -> io::Result<Vec<String>> {
        Ok(self.0.borrow().keys().take(max).cloned().collect())
    }

    pub(crate) fn join(&self, name: &str) -> String {
        name.into()
    }

    pub(crate) fn describe(&self, name: &str, error: &io::Error) -> String {
        format!("{name}: {error}")
    }
}

impl fmt::Display for Store {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("memory")
    }
}
