//! The transfer of one value in pieces, while commands modify the value.
//!
//! Each type has a cursor that stays valid when the value changes, and all types keep the same
//! invariant: the target has exactly the part of the source's value that lies before the cursor. A
//! *piece* advances the cursor. A *patch* repeats the effect of a write on the part before the
//! cursor. The key's TTL follows the last piece.

use shoal_resp::Args;

use super::collection::Collection;
use super::commands::Commands;
use crate::entry::Entry;
use crate::hashing::KeyHasher;
use crate::numbers::parse_int;
use crate::table::{END, Table};
use crate::value::Transfer;

/// Number of scan steps by which prefetching runs ahead.
const PREFETCHED_STEPS: usize = 2;

/// The position of a transfer within a value of one type.
pub(crate) trait TransferCursor {
    /// Sends commands until the output has `end` bytes. Returns `true` if more remain.
    fn send_piece(&mut self, source: Source<'_>, end: usize, out: &mut Commands<'_>) -> bool;

    /// Sends the patch for a command that has modified the value. `name` is the command's name in
    /// the command table. Returns `None` if no patch is possible, so that the key must be resent.
    fn patch(
        &mut self,
        name: &str,
        args: Args<'_>,
        source: Source<'_>,
        out: &mut Commands<'_>,
    ) -> Option<()>;
}

impl Transfer {
    /// Sends a piece of about `size` bytes. Returns `true` if more pieces remain.
    ///
    /// Patches are possible only after the first piece.
    pub(crate) fn send_piece(
        &mut self,
        source: Source<'_>,
        size: usize,
        out: &mut Commands<'_>,
    ) -> bool {
        let Some(entry) = source.entry else {
            return false;
        };
        let end = out.size().saturating_add(size);
        let has_more = self.cursor().send_piece(source, end, out);
        if !has_more {
            out.expiry(entry);
        }
        has_more
    }

    /// Calls [`TransferCursor::patch`], unless the command has changed only the key's TTL.
    pub(crate) fn patch(
        &mut self,
        name: &str,
        args: Args<'_>,
        source: Source<'_>,
        out: &mut Commands<'_>,
    ) -> Option<()> {
        if matches!(name, "pexpireat" | "persist") {
            return Some(());
        }
        self.cursor().patch(name, args, source, out)
    }
}

/// The current state of a key on the source.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Source<'a> {
    /// `None` if a command has removed the last element.
    pub(crate) entry: Option<&'a Entry>,
    pub(crate) hasher: &'a KeyHasher,
}

impl<'a> Source<'a> {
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

/// Visits the entries of `table` from `position` on, and returns the next position.
///
/// The scan stops after the step (about eight entries) in which `visit` returns `false`. Tables
/// shrink as entries are removed, so a scan never passes many empty buckets in a row.
#[inline]
pub(crate) fn scan_table<'t>(
    table: &'t Table,
    mut position: u64,
    hasher: &KeyHasher,
    mut visit: impl FnMut(&'t Entry) -> bool,
) -> u64 {
    let prefetch = |from| table.scan(from, &mut Entry::prefetch);
    let mut prefetched = (0..PREFETCHED_STEPS).fold(position, |from, _| prefetch(from));
    let mut proceed = true;
    while proceed && position < END {
        prefetched = prefetch(prefetched);
        position = table.scan_once(position, hasher, &mut |entry| proceed &= visit(entry));
    }
    position
}
