//! Passes evaluated keys to the writer.

use core::cell::Cell;
use std::rc::Rc;

use bytes::Bytes;
use shoal_resp::canonical_integer;

use super::spool::Spool;
use crate::error::{Error, Result};
use crate::format::Records;
use crate::io::Io;
use crate::piece::Piece;
use crate::writer::{Copied, Entry, Source, Writer};

/// The keys in a spool of `RESTORE` records.
pub(crate) struct Spooled {
    io: Io,
    spool: Spool,
    chunk: usize,
    read: u64,
    total: u64,
    is_proving: Rc<Cell<bool>>,
}

impl Spooled {
    /// `total` is the number of keys, for reports of the progress.
    pub(crate) fn new(io: &Io, spool: Spool, total: u64) -> Self {
        Self {
            io: io.clone(),
            spool,
            chunk: 0,
            read: 0,
            total,
            is_proving: Rc::default(),
        }
    }

    /// Passes the keys to [`Writer::copy`].
    pub(crate) async fn copy(
        &mut self,
        writer: &mut Writer,
        libraries: &[Bytes],
        replace: bool,
    ) -> Result<Copied> {
        self.is_proving = writer.is_proving.clone();
        writer.copy(self, libraries, replace).await
    }

    /// Returns the keys in one chunk of a spool.
    pub(crate) fn parse(chunk: &Bytes) -> Result<Vec<Entry>> {
        let (mut records, mut entries) = (Records::new(Spool::NAME, chunk), Vec::new());
        let damaged = || Error::Damaged("with a snapshot".into());
        while let Some(database) = records.next()?.map(|it| it.db) {
            let [_, name, expiry, payload, _] = records.args[..] else {
                return Err(damaged());
            };
            let expiry = canonical_integer(expiry).ok_or_else(damaged)?;
            entries.push(Entry {
                database,
                key: chunk.slice_ref(name),
                payload: chunk.slice_ref(payload),
                expires: (expiry != 0).then_some(expiry),
            });
        }
        Ok(entries)
    }
}

impl Source for Spooled {
    async fn next(&mut self) -> Result<Option<Vec<Entry>>> {
        let stage = match self.is_proving.get() {
            true => "Verifying keys",
            false => "Writing keys",
        };
        (self.io).progress(stage, self.read.min(self.total), self.total);
        if self.chunk == self.spool.chunks() {
            return Ok(None);
        }
        let entries = Self::parse(&self.spool.read(self.chunk).await?.into())?;
        self.chunk += 1;
        self.read += entries
            .iter()
            .filter(|it| Piece::ends_key(&it.payload))
            .count() as u64;
        Ok(Some(entries))
    }

    fn rewind(&mut self) {
        (self.chunk, self.read) = (0, 0);
    }
}
