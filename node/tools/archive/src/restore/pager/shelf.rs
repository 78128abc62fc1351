//! Immutable pages in temporary storage.

use core::cell::RefCell;
use std::rc::Rc;

use bytes::Bytes;

use crate::error::Result;
use crate::format::{open, seal};
use crate::io::Io;
use crate::store::Store;

pub(super) struct Shelf {
    io: Io,
    /// The usual size of a page in bytes.
    pub(super) page_len: usize,
    /// The names of the pages that have been dropped, but not deleted.
    garbage: Rc<RefCell<Vec<String>>>,
}

pub(super) struct Page {
    name: String,
    garbage: Rc<RefCell<Vec<String>>>,
}

impl Shelf {
    pub(super) fn new(io: &Io, page_len: usize) -> Self {
        let (io, garbage) = (io.clone(), Rc::default());
        Self {
            io,
            page_len,
            garbage,
        }
    }

    pub(super) async fn put(&self, content: &[u8]) -> Result<Rc<Page>> {
        self.sweep().await?;
        let name = format!("{:016x}", self.io.random());
        let data = seal(&name, content);
        Store::scratch(&self.io).put(name.clone(), data).await?;
        let garbage = self.garbage.clone();
        Ok(Rc::new(Page { name, garbage }))
    }

    pub(super) async fn get(&self, page: &Page) -> Result<Bytes> {
        let data = Store::scratch(&self.io).get(page.name.clone()).await?;
        open(&page.name, &data).map(Bytes::from)
    }

    /// Deletes the pages that have been dropped.
    pub(super) async fn sweep(&self) -> Result<()> {
        for name in self.garbage.take() {
            Store::scratch(&self.io).delete(name).await?;
        }
        Ok(())
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        let name = core::mem::take(&mut self.name);
        self.garbage.borrow_mut().push(name);
    }
}
