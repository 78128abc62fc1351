//! Large values as sequences of bounded pieces.
//!
//! A piece takes the place of a `DUMP` payload, so a large key is a run of items with the same name.
//! A target builds the value under a temporary name, which the last piece renames.

mod cutter;
mod digest;
mod element;
mod file;
mod remote;
mod splitter;
mod stream;

use shoal_rdb::Crc64;
use shoal_resp::Args;
use shoal_slots::Slot;

use crate::format::Codec;
pub(crate) use cutter::Cutter;
pub use digest::Digest;
pub(crate) use element::{Element, Elements, Kind, pack};
pub use file::{FileItem, FileKey, FileReader};
pub use remote::{RangeError, RangeReader};
pub use splitter::{Splitter, pieces_of, split};
pub(crate) use stream::{aside_name, script_writes};

/// The default size of a piece in bytes. It is below the least `proto-max-bulk-len`.
pub const PIECE_LEN: usize = 1_000_000;
/// The start of the temporary names.
pub const STAGING_PREFIX: &str = "shoal:piece:";
/// The first byte of a piece, which is no RDB type.
const TAG: u8 = 0xff;

/// Some elements of a large value.
#[derive(Clone, Copy, Debug)]
pub struct Piece<'a> {
    /// The position among the pieces of the value, from 0.
    pub number: u64,
    /// Whether the piece completes the value. Only that piece has no elements.
    pub is_last: bool,
    pub(crate) kind: Kind,
    pub(crate) body: &'a [u8],
}

impl<'a> Piece<'a> {
    /// Returns `None` if `payload` is no piece.
    #[must_use]
    pub fn parse(payload: &'a [u8]) -> Option<Self> {
        let (&[TAG, kind], mut body) = payload.split_first_chunk()? else {
            return None;
        };
        Some(Self {
            number: u64::read(&mut body)?,
            is_last: body.is_empty(),
            kind: *Kind::ALL.get(usize::from(kind))?,
            body,
        })
    }

    /// Returns whether `payload` is a whole value or a first piece.
    #[must_use]
    pub fn begins_key(payload: &[u8]) -> bool {
        Piece::parse(payload).is_none_or(|it| it.number == 0)
    }

    /// Returns whether `payload` is a whole value or a last piece.
    #[must_use]
    pub fn ends_key(payload: &[u8]) -> bool {
        Piece::parse(payload).is_none_or(|it| it.is_last)
    }

    /// Passes the commands of one transaction to `emit`. They extend the value at `staging`, and one
    /// fails if that key has vanished. The last piece replaces `key`.
    ///
    /// Apply each piece exactly once, and the last one only if all others have succeeded.
    pub fn commands(
        &self,
        staging: &[u8],
        key: &[u8],
        expire_at: Option<i64>,
        emit: &mut dyn FnMut(Args<'_>),
    ) {
        let mut run = |args: &[&[u8]]| emit(Args::from_slices(args));
        if self.is_last {
            run(&[b"RENAME", staging, key]);
            if self.kind == Kind::Hash {
                run(&[b"HDEL", key, staging]);
            }
            if let Some(time) = expire_at {
                run(&[b"PEXPIREAT", key, time.to_string().as_bytes()]);
            }
        } else if self.number > 0 {
            run(&[b"RENAME", staging, staging]);
        } else {
            run(&[b"UNLINK", staging]);
            run(&[b"UNLINK", &aside_name(staging)]);
            // The extra field keeps the key alive if all fields so far have expired.
            if self.kind == Kind::Hash {
                run(&[b"HSET", staging, staging, b""]);
            }
        }
        self.kind.append(staging, self.body, &mut run);
    }

    fn encode(number: u64, kind: Kind, body: &[u8]) -> Vec<u8> {
        let mut payload = vec![TAG, kind as u8];
        number.write(&mut payload);
        payload.extend_from_slice(body);
        payload
    }
}

/// Returns the name, in the slot of `key`, under which the writer `owner` builds its value.
#[must_use]
pub fn staging_name(owner: u64, key: &[u8]) -> Vec<u8> {
    let (tag, id) = (Slot::of_key(key).tag(), owner ^ Crc64::of(key));
    let id = format!("{id:016x}");
    [STAGING_PREFIX.as_bytes(), b"{", &tag, b"}", id.as_bytes()].concat()
}
