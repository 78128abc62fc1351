//! Commands on lists.

mod blocking;
mod edit;
mod pop;
mod position;
mod push;
mod range;
mod transfer;

pub(crate) use blocking::{blmove, blmpop, blpop, brpop, brpoplpush};
pub(crate) use edit::{linsert, lrem, lset};
pub(crate) use pop::{lmpop, lpop, rpop};
pub(crate) use position::lpos;
pub(crate) use push::{lpush, lpushx, rpush, rpushx};
pub(crate) use range::{lindex, llen, lrange, ltrim};
pub(crate) use transfer::{lmove, rpoplpush};

use core::ops::Range;

use crate::commands::is_word;
use crate::ctx::Ctx;
use crate::encodings::collection::Collection;
use crate::encodings::list::{End, List, ListRef};
use crate::entry::Entry;
use crate::error_reply::ErrorReply;
use crate::events::EventClass;

fn list_of(entry: &Entry) -> Result<ListRef<'_>, ErrorReply> {
    List::view(entry).ok_or(ErrorReply::WrongType)
}

/// Parses LEFT or RIGHT.
fn end_arg(ctx: &Ctx<'_>, index: usize) -> Result<End, ErrorReply> {
    match ctx.arg(index) {
        word if is_word(word, "LEFT") => Ok(End::Left),
        word if is_word(word, "RIGHT") => Ok(End::Right),
        _ => Err(ErrorReply::Syntax),
    }
}

/// Converts inclusive `start` and `end` indices to a range clamped to a list of `len` elements.
/// Negative indices count from the tail.
pub(crate) fn span(start: i64, end: i64, len: usize) -> Range<usize> {
    let len_signed = i64::try_from(len).unwrap_or(i64::MAX);
    let absolute = |index: i64| if index < 0 { len_signed + index } else { index };
    let start = absolute(start).max(0);
    let stop = absolute(end).saturating_add(1).min(len_signed);
    if start < stop {
        start as usize..stop as usize
    } else {
        0..0
    }
}

/// Converts a list index, which counts from the tail if negative, to an offset from the head.
/// Returns `None` if a negative index is before the first element. The upper bound is not checked.
pub(crate) fn absolute(index: i64, len: usize) -> Option<usize> {
    match usize::try_from(index) {
        Ok(index) => Some(index),
        Err(_negative) => len.checked_sub(usize::try_from(index.unsigned_abs()).ok()?),
    }
}

impl End {
    /// Returns the name of the non-blocking command that is sent to replicas for a pop from this
    /// end.
    const fn pop_command(self) -> &'static [u8] {
        match self {
            Self::Left => b"LPOP",
            Self::Right => b"RPOP",
        }
    }

    const fn push_event(self) -> &'static str {
        match self {
            Self::Left => "lpush",
            Self::Right => "rpush",
        }
    }

    const fn pop_event(self) -> &'static str {
        match self {
            Self::Left => "lpop",
            Self::Right => "rpop",
        }
    }
}

fn record_popped(ctx: &mut Ctx<'_>, key: &[u8], end: End, count: usize, emptied: bool) {
    record_removed(ctx, key, end.pop_event(), count, emptied);
}

/// Records the removal of `count` elements: emits the keyspace notification `event`, followed by
/// `del` if the list became empty, and counts the changes for replication and persistence.
fn record_removed(ctx: &mut Ctx<'_>, key: &[u8], event: &'static str, count: usize, emptied: bool) {
    ctx.notify(EventClass::LIST, event, key);
    if emptied {
        ctx.notify(EventClass::GENERIC, "del", key);
    }
    ctx.effects.changed(count as u64);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn start_and_end_indexes_are_clamped_to_list_bounds() {
        for (start, end, expected) in [
            (0, -1, 0..5),
            (1, 3, 1..4),
            (-2, -1, 3..5),
            (-100, 100, 0..5),
            (3, 1, 0..0),
            (5, 9, 0..0),
            (0, -6, 0..0),
            (i64::MIN, i64::MAX, 0..5),
            (i64::MAX, i64::MIN, 0..0),
        ] {
            assert_eq!(span(start, end, 5), expected, "{start} {end}");
        }
        assert_eq!(span(0, -1, 0), 0..0);
    }

    #[test]
    fn negative_index_counts_from_tail() {
        for (index, expected) in [
            (0, Some(0)),
            (7, Some(7)),
            (-1, Some(4)),
            (-5, Some(0)),
            (-6, None),
            (i64::MIN, None),
        ] {
            assert_eq!(absolute(index, 5), expected, "{index}");
        }
    }
}
