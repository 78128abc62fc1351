//! A string of which only the recent changes are in memory.

use std::collections::BTreeMap;
use std::rc::Rc;

use shoal_resp::Args;

use super::shelf::{Page, Shelf};
use crate::command::number;
use crate::error::Result;
use crate::piece::{Cutter, Elements};

/// The size of the pending changes at which they are stored, in pages.
const PENDING_MAX: usize = 16;

#[derive(Clone, Default)]
pub(super) struct Text {
    len: usize,
    /// The pages by their number. Missing bytes are zeros.
    pages: BTreeMap<usize, Rc<Page>>,
    patches: BTreeMap<usize, Vec<Patch>>,
    patches_len: usize,
    drained: usize,
}

#[derive(Clone)]
struct Patch {
    offset: usize,
    /// The bits of each byte to overwrite.
    mask: u8,
    bytes: Box<[u8]>,
}

impl Text {
    pub(super) async fn receive(&mut self, body: &[u8], shelf: &Shelf) -> Result<()> {
        for element in Elements(body) {
            self.write(self.len, u8::MAX, element.name, shelf).await?;
        }
        self.flush(shelf).await
    }

    /// Moves the next page to `cutter`. Returns `false` at the end.
    pub(super) async fn drain(&mut self, cutter: &mut Cutter, shelf: &Shelf) -> Result<bool> {
        cutter.add_text(&self.take(self.drained, shelf).await?);
        self.drained += 1;
        Ok(self.drained * shelf.page_len < self.len)
    }

    /// Executes a command, or returns `false` if it needs the whole value.
    pub(super) async fn apply(
        &mut self,
        name: &str,
        args: Args<'_>,
        shelf: &Shelf,
    ) -> Result<bool> {
        let last = args.last().unwrap_or_default();
        match (name, number::<u32>(args, 2).map(|it| it as usize)) {
            ("append", _) => self.write(self.len, u8::MAX, last, shelf).await?,
            ("setrange", Some(offset)) => self.write(offset, u8::MAX, last, shelf).await?,
            ("setbit", Some(bit)) => {
                let byte = if last == b"1" { u8::MAX } else { 0 };
                self.write(bit / 8, 0x80 >> (bit % 8), &[byte], shelf)
                    .await?;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    async fn write(
        &mut self,
        mut at: usize,
        mask: u8,
        mut rest: &[u8],
        shelf: &Shelf,
    ) -> Result<()> {
        while !rest.is_empty() {
            let (page, offset) = (at / shelf.page_len, at % shelf.page_len);
            let len = rest.len().min(shelf.page_len - offset);
            let bytes = rest[..len].into();
            self.patches.entry(page).or_default().push(Patch {
                offset,
                mask,
                bytes,
            });
            (at, rest) = (at + len, &rest[len..]);
            self.len = self.len.max(at);
            self.patches_len += len + size_of::<Patch>();
            if self.patches_len > PENDING_MAX * shelf.page_len {
                self.flush(shelf).await?;
            }
        }
        Ok(())
    }

    async fn flush(&mut self, shelf: &Shelf) -> Result<()> {
        while let Some(&page) = self.patches.keys().next() {
            let text = self.take(page, shelf).await?;
            self.pages.insert(page, shelf.put(&text).await?);
        }
        self.patches_len = 0;
        Ok(())
    }

    /// Removes a page, and returns its current content.
    async fn take(&mut self, page: usize, shelf: &Shelf) -> Result<Vec<u8>> {
        let mut text = match self.pages.remove(&page) {
            Some(stored) => shelf.get(&stored).await?.into(),
            None => Vec::new(),
        };
        text.resize(shelf.page_len.min(self.len - page * shelf.page_len), 0);
        for patch in self.patches.remove(&page).unwrap_or_default() {
            for (old, new) in text[patch.offset..].iter_mut().zip(&patch.bytes) {
                *old = (*old & !patch.mask) | (new & patch.mask);
            }
        }
        Ok(text)
    }
}
