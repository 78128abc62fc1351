//! A large `DUMP` payload in temporary storage.

use core::fmt;

use bytes::Bytes;
use shoal_rdb::Item;

use super::sampler::payload_of;
use crate::connection::Connection;
use crate::error::Error;
use crate::io::Io;
use crate::link::LinkError;
use crate::piece::{FileItem, FileReader, PIECE_LEN};
use crate::store::Store;

/// The length of a payload's version and checksum.
const FOOTER_LEN: usize = 10;
/// The first RDB version with Valkey's header.
const VALKEY_VERSION_MIN: u16 = 80;
const CHUNK_LEN: usize = 1 << 20;
/// The end of an RDB file. A checksum of zero is not verified.
const END: &[u8] = b"\xff\0\0\0\0\0\0\0\0";

/// A payload, whose chunks are deleted when it is dropped.
pub(super) struct Spooled {
    io: Io,
    /// The names of the chunks between the value's type and the footer.
    chunks: Vec<String>,
    value_type: u8,
    version: u16,
    pub(super) len: usize,
    pub(super) expires: Option<i64>,
}

impl Spooled {
    /// Reads a bulk string of `len` bytes, whose header has been read. Returns `None` if it cannot
    /// be stored.
    pub(super) async fn read(link: &mut Connection, len: usize) -> Result<Option<Self>, LinkError> {
        let too_short = || LinkError::Unreachable("unexpected reply to DUMP".into());
        let mut left = len.checked_sub(1 + FOOTER_LEN).ok_or_else(too_short)?;
        let mut spooled = Self {
            io: link.io.clone(),
            chunks: Vec::new(),
            value_type: link.read_exact(1).await?[0],
            version: 0,
            len,
            expires: None,
        };
        let mut is_stored = true;
        while left > 0 {
            let chunk = link.read_exact(left.min(CHUNK_LEN)).await?;
            left -= chunk.len();
            if is_stored {
                let name = format!("{:016x}", link.io.random());
                spooled.chunks.push(name.clone());
                is_stored = Store::scratch(&link.io).put(name, chunk).await.is_ok();
            }
        }
        let footer = link.read_exact(FOOTER_LEN + b"\r\n".len()).await?;
        spooled.version = u16::from_le_bytes([footer[0], footer[1]]);
        Ok(is_stored.then_some(spooled))
    }

    /// Returns the pieces of the value, or one payload if it cannot be split.
    pub(super) fn pieces(&self) -> Pieces<'_> {
        Pieces {
            io: &self.io,
            chunks: &self.chunks,
            decoder: Decoder::new(self.value_type, self.version),
        }
    }
}

impl Drop for Spooled {
    fn drop(&mut self) {
        let store = Store::scratch(&self.io);
        self.chunks.drain(..).for_each(|name| store.discard(name));
    }
}

impl fmt::Debug for Spooled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Spooled").finish_non_exhaustive()
    }
}

pub(super) struct Pieces<'a> {
    io: &'a Io,
    /// The unread chunks.
    chunks: &'a [String],
    decoder: Decoder,
}

impl Pieces<'_> {
    /// Returns the next piece, or the reason why the value cannot be copied.
    pub(super) async fn next(&mut self) -> Result<Option<Result<Bytes, String>>, Error> {
        loop {
            let piece = self.decoder.poll(self.io.unix().0).transpose();
            if piece.is_some() || self.decoder.has_ended {
                return Ok(piece);
            }
            match self.chunks.split_off_first() {
                Some(name) => {
                    let chunk = Store::scratch(self.io).get(name.clone()).await?;
                    self.decoder.reader.feed(&chunk);
                }
                None => self.decoder.end(),
            }
        }
    }
}

/// Reads a payload as the only key of an RDB file, because only a file can be decoded in steps.
struct Decoder {
    reader: FileReader,
    has_ended: bool,
}

impl Decoder {
    fn new(value_type: u8, version: u16) -> Self {
        let header = match version {
            VALKEY_VERSION_MIN.. => format!("VALKEY{version:03}"),
            _ => format!("REDIS{version:04}"),
        };
        let mut reader = FileReader::new(PIECE_LEN);
        reader.feed(&[header.as_bytes(), &[value_type], b"\x01k"].concat());
        Self {
            reader,
            has_ended: false,
        }
    }

    fn end(&mut self) {
        self.reader.feed(END);
        self.has_ended = true;
    }

    /// Returns the next piece, or `None` if more input is needed or the value has ended.
    fn poll(&mut self, now: i64) -> Result<Option<Bytes>, String> {
        while let Some(item) = self.reader.poll().map_err(|error| error.to_string())? {
            match item {
                FileItem::Piece(_, piece) => return Ok(Some(piece.into())),
                FileItem::Whole(_, value) => return payload_of(&value, now).map(Some),
                FileItem::Other(Item::LeftOut { why, .. }) => return Err(why.to_string()),
                FileItem::Other(_) => {}
            }
        }
        if self.has_ended {
            self.reader.finish().map_err(|error| error.to_string())?;
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use shoal_rdb::Value;

    use super::*;
    use crate::import::write_payload;
    use crate::piece::pieces_of;

    fn decode(payload: &[u8], version: u16) -> Result<Vec<Bytes>, String> {
        let mut decoder = Decoder::new(payload[0], version);
        let mut chunks = payload[1..payload.len() - FOOTER_LEN].chunks(CHUNK_LEN);
        let mut pieces = Vec::new();
        while !decoder.has_ended {
            match chunks.next() {
                Some(chunk) => decoder.reader.feed(chunk),
                None => decoder.end(),
            }
            while let Some(piece) = decoder.poll(0)? {
                pieces.push(piece);
            }
        }
        Ok(pieces)
    }

    #[test]
    fn stored_payload_has_the_same_pieces_as_one_in_memory() {
        let set = Value::Set((0..25).map(|byte| vec![byte; 100_000].into()).collect());
        for version in [10, 12, 80] {
            let mut payload = write_payload(&set, version, 0);
            let expected = pieces_of(&payload, PIECE_LEN).unwrap().map(Result::unwrap);
            assert!(decode(&payload, version).unwrap().into_iter().eq(expected));
            payload.drain(1000..2_000_000);
            assert!(decode(&payload, version).is_err());
        }
    }
}
