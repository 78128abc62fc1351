//! Records in temporary storage.

use bytes::Bytes;

use crate::command::number;
use crate::error::Result;
use crate::format::{Record, open, seal};
use crate::io::{Io, Job};
use crate::piece::split;
use crate::store::Store;

/// A sequence of records, of which only the last chunk is in memory.
pub(crate) struct Spool {
    store: Store,
    id: u64,
    chunk_len: usize,
    stored: usize,
    /// The read of the chunk with this number.
    read_ahead: Option<(usize, Job<Result<Bytes>>)>,
    /// Append records here, and call [`Self::spill`] regularly.
    pub(crate) tail: Vec<u8>,
}

impl Spool {
    /// The name for errors in the records of a spool.
    pub(crate) const NAME: &str = "in temporary storage";

    pub(crate) fn new(io: &Io, chunk_len: usize) -> Self {
        Self {
            store: Store::scratch(io),
            id: io.random(),
            chunk_len,
            stored: 0,
            read_ahead: None,
            tail: Vec::new(),
        }
    }

    /// Appends the record of a key, in pieces if it is whole and large.
    pub(super) async fn push_key(&mut self, record: Record<'_>, piece_len: usize) -> Result<()> {
        let Some(pieces) = split(record.arg(3), piece_len) else {
            record.write(&mut self.tail);
            return Ok(());
        };
        let expiry = number(record.args, 2).filter(|it| *it > 0);
        for piece in pieces {
            Record::write_key(record.db, record.arg(1), expiry, &piece?, &mut self.tail);
            self.spill().await?;
        }
        Ok(())
    }

    /// Stores the tail if it is long enough.
    pub(crate) async fn spill(&mut self) -> Result<()> {
        if self.tail.len() > self.chunk_len {
            let name = self.name(self.stored);
            let data = seal(&name, &core::mem::take(&mut self.tail));
            self.store.clone().put(name, data).await?;
            self.stored += 1;
        }
        Ok(())
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.stored == 0 && self.tail.is_empty()
    }

    pub(crate) const fn chunks(&self) -> usize {
        self.stored + 1
    }

    pub(crate) async fn read(&mut self, chunk: usize) -> Result<Vec<u8>> {
        if chunk == self.stored {
            return Ok(self.tail.clone());
        }
        let ahead = self.read_ahead.take().filter(|it| it.0 == chunk);
        let start = |chunk| (chunk, Job::start(self.store.clone().get(self.name(chunk))));
        let (_, read) = ahead.unwrap_or_else(|| start(chunk));
        self.read_ahead = (chunk + 1 < self.stored).then(|| start(chunk + 1));
        open(&self.name(chunk), &read.join().await?)
    }

    pub(crate) async fn delete(self) -> Result<()> {
        for chunk in 0..self.stored {
            self.store.clone().delete(self.name(chunk)).await?;
        }
        Ok(())
    }

    fn name(&self, chunk: usize) -> String {
        format!("{:016x}-{chunk}", self.id)
    }
}
