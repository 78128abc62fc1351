//! A large `DUMP` payload in a temporary file.

use std::fs::File;
use std::io::{self, Cursor, Read, Seek, SeekFrom};

use bytes::Bytes;

use super::sampler::payload_of;
use crate::import::rdb_items::{self, Items};

/// The length of a payload's version and checksum.
const FOOTER_LEN: i64 = 10;
/// The first RDB version with Valkey's header.
const VALKEY_VERSION_MIN: u16 = 80;

#[derive(Debug)]
pub(super) struct Spooled {
    pub(super) file: File,
    pub(super) len: usize,
    pub(super) expires: Option<i64>,
}

impl Spooled {
    /// Returns the pieces of the value, or one payload if it cannot be split.
    pub(super) fn pieces(&self) -> io::Result<impl Iterator<Item = Result<Bytes, String>> + use<>> {
        pieces(self.file.try_clone()?)
    }
}

/// Reads `payload` as the only key of an RDB file, because only a file can be decoded in steps.
fn pieces(
    mut payload: impl Read + Seek + Send + Sync + 'static,
) -> io::Result<impl Iterator<Item = Result<Bytes, String>>> {
    let (mut version, mut value_type) = ([0; 2], [0]);
    let end = payload.seek(SeekFrom::End(-FOOTER_LEN))?;
    payload.read_exact(&mut version)?;
    payload.rewind()?;
    payload.read_exact(&mut value_type)?;
    let header = match u16::from_le_bytes(version) {
        version @ VALKEY_VERSION_MIN.. => format!("VALKEY{version:03}"),
        version => format!("REDIS{version:04}"),
    };
    let start = Cursor::new([header.as_bytes(), &value_type, b"\x01k"].concat());
    let body = payload.take(end.saturating_sub(1));
    // A checksum of zero is not verified.
    let mut items = Items::new(Box::new(
        start.chain(body).chain(&b"\xff\0\0\0\0\0\0\0\0"[..]),
    ));
    Ok(std::iter::from_fn(move || {
        Some(match items.next() {
            Ok(Some((_, rdb_items::Content::Piece(piece)))) => Ok(piece.into()),
            Ok(Some((_, rdb_items::Content::Whole(value)))) => payload_of(&value),
            Ok(None) => Err(items.unsupported.pop()?.reason),
            Err(why) => Err(why),
        })
    }))
}

#[cfg(test)]
mod tests {
    use shoal_archive::piece::{PIECE_LEN, pieces_of};
    use shoal_rdb::Value;

    use super::*;
    use shoal_archive::import::write_payload;

    #[test]
    fn stored_payload_has_the_same_pieces_as_one_in_memory() {
        let set = Value::Set((0..25).map(|it| vec![it; 100_000].into()).collect());
        for version in [10, 12, 80] {
            let mut payload = write_payload(&set, version, 0);
            let expected = pieces_of(&payload, PIECE_LEN).unwrap().map(Result::unwrap);
            let found = pieces(Cursor::new(payload.clone())).unwrap();
            assert!(found.map(Result::unwrap).eq(expected));
            payload.drain(1000..2_000_000);
            assert!(pieces(Cursor::new(payload)).unwrap().any(|it| it.is_err()));
        }
    }
}
