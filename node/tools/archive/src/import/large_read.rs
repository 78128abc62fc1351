//! Reads a key of a live source without `DUMP`.

use bytes::Bytes;
use shoal_resp::{Args, Frame, write_args};

use super::entry::{Entry, expires_in};
use super::scan::Budget;
use crate::connection::Connection;
use crate::io::Io;
use crate::link::LinkError;
use crate::piece::{PIECE_LEN, Piece, RangeReader};

pub(super) struct LargeRead {
    /// The key, with the last piece as its payload.
    entry: Entry,
    reader: RangeReader,
}

pub(super) enum Next {
    Piece(Entry),
    /// The key no longer exists, so its pieces must not be completed.
    Gone,
    /// Only `DUMP` can read this key. No piece has been returned.
    NeedsDump(Bytes),
}

impl LargeRead {
    pub(super) fn new(database: u32, key: Bytes, budget: Budget) -> Self {
        Self {
            reader: RangeReader::new(key.clone(), budget.range_len(), PIECE_LEN),
            entry: Entry {
                database,
                key,
                payload: Bytes::new(),
                expires: None,
            },
        }
    }

    pub(super) async fn next(&mut self, link: &mut Connection, io: &Io) -> Result<Next, LinkError> {
        let is_first = self.entry.payload.is_empty();
        self.entry.payload = loop {
            if let Some(piece) = self.reader.pop() {
                break piece.into();
            }
            let Some(request) = self.reader.request() else {
                return Ok(Next::Gone);
            };
            let reply = call(link, &request).await?;
            let result = self.reader.handle(&reply, io.unix().0);
            if is_first && (result.is_err() || self.reader.is_lossy()) {
                return Ok(Next::NeedsDump(self.entry.key.clone()));
            }
            result.map_err(|error| LinkError::Refused(error.to_string()))?;
        };
        if is_first || Piece::ends_key(&self.entry.payload) {
            let reply = call(link, &["PTTL".into(), self.entry.key.clone()]).await?;
            LinkError::check(&reply)?;
            match reply.as_integer() {
                Some(-2) => return Ok(Next::Gone),
                millis => self.entry.expires = millis.and_then(|ttl| expires_in(ttl, io.unix().0)),
            }
        }
        Ok(Next::Piece(self.entry.clone()))
    }
}

async fn call(link: &mut Connection, args: &[Bytes]) -> Result<Frame, LinkError> {
    let mut request = Vec::new();
    write_args(&mut request, Args::from_bytes(args));
    Ok(link
        .exchange(&request, 1)
        .await?
        .pop()
        .unwrap_or(Frame::Null))
}
