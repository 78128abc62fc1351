//! The transfer of one value in pieces, while commands modify the value.
//!
//! Each type has a cursor that stays valid when the value changes, and all types keep the same
//! invariant: the target has exactly the part of the source's value that lies before the cursor. A
//! *piece* advances the cursor. A *patch* repeats the effect of a write on the part before the
//! cursor. The key's TTL follows the last piece.

use shoal_resp::Args;

use super::{hash, list, set, stream, string, zset};
use crate::encodings::collection::Collection;
use crate::entry::Entry;
use crate::export::backlog::lookup;
pub(crate) use crate::export::encoder::Output;
use crate::hashing::KeyHasher;
use crate::keyspace::Keyspace;
use crate::numbers::parse_int;
use crate::value::Kind;

/// The cursor of a value in transit.
#[derive(Debug)]
pub(crate) enum Transfer {
    String(string::transfer::Cursor),
    Hash(hash::transfer::Cursor),
    List(list::transfer::Cursor),
    Set(set::transfer::Cursor),
    Zset(zset::transfer::Cursor),
    Stream(stream::transfer::Cursor),
}

/// The current state of a key on the source.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Source<'a> {
    pub(super) key: &'a [u8],
    /// `None` if a command has removed the last element.
    pub(super) entry: Option<&'a Entry>,
    pub(super) hasher: &'a KeyHasher,
}

impl Transfer {
    pub(crate) fn new(entry: &Entry) -> Self {
        match entry.kind() {
            Kind::String => Self::String(string::transfer::Cursor::default()),
            Kind::Hash => Self::Hash(hash::transfer::Cursor::default()),
            Kind::List => Self::List(list::transfer::Cursor::default()),
            Kind::Set => Self::Set(set::transfer::Cursor::default()),
            Kind::Zset => Self::Zset(zset::transfer::Cursor::default()),
            Kind::Stream => Self::Stream(stream::transfer::Cursor::default()),
        }
    }

    /// Sends a key as a single piece.
    pub(crate) fn send_whole(entry: &Entry, hasher: &KeyHasher, out: &mut Output<'_>) {
        let source = Source {
            key: entry.key(),
            entry: Some(entry),
            hasher,
        };
        Self::new(entry).send_piece(source, usize::MAX, out);
    }

    /// Sends a piece of about `size` bytes. Returns `true` if more pieces remain.
    ///
    /// Patches are possible only after the first piece.
    pub(crate) fn send_piece(
        &mut self,
        source: Source<'_>,
        size: usize,
        out: &mut Output<'_>,
    ) -> bool {
        let Some(entry) = source.entry else {
            return false;
        };
        let end = out.size().saturating_add(size);
        let has_more = match self {
            Self::String(cursor) => cursor.send_piece(source, size, out),
            Self::Hash(cursor) => cursor.send_piece(source, end, out),
            Self::List(cursor) => cursor.send_piece(source, end, out),
            Self::Set(cursor) => cursor.send_piece(source, end, out),
            Self::Zset(cursor) => cursor.send_piece(source, end, out),
            Self::Stream(cursor) => cursor.send_piece(source, end, out),
        };
        if !has_more {
            out.expiry(entry);
        }
        has_more
    }

    /// Sends the patch for a command that has modified the value. `name` is the command's name in
    /// the command table. Returns `None` if no patch is possible, so that the key must be resent.
    pub(crate) fn patch(
        &mut self,
        name: &str,
        args: Args<'_>,
        source: Source<'_>,
        out: &mut Output<'_>,
    ) -> Option<()> {
        match self {
            _ if matches!(name, "pexpireat" | "persist") => Some(()),
            Self::String(cursor) => cursor.patch(name, args, source, out),
            Self::Hash(cursor) => cursor.patch(name, args, source, out),
            Self::List(cursor) => cursor.patch(name, args, source.key, out),
            Self::Set(cursor) => cursor.patch(name, args, source, out),
            Self::Zset(cursor) => cursor.patch(name, args, source, out),
            Self::Stream(cursor) => cursor.patch(name, args, source, out),
        }
    }
}

impl<'a> Source<'a> {
    pub(crate) fn of(keyspace: &'a Keyspace, db: usize, key: &'a [u8]) -> Self {
        Self {
            key,
            entry: lookup(keyspace, db, key),
            hasher: &keyspace.hasher,
        }
    }

    pub(super) fn view<C: Collection>(self) -> Option<C::View<'a>> {
        self.entry.and_then(C::view)
    }
}

pub(super) fn int_arg(args: Args<'_>, index: usize) -> Option<i64> {
    parse_int(args.get(index)?)
}

/// Returns the count of a pop command such as `LPOP` or `ZPOPMIN`, which defaults to 1.
pub(super) fn pop_count(args: Args<'_>) -> Option<usize> {
    usize::try_from(args.get(2).map_or(Some(1), parse_int)?).ok()
}
