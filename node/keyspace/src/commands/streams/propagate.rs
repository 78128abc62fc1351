//! Propagation of consumer group changes to replicas and the AOF.
//!
//! Commands such as XREADGROUP and XAUTOCLAIM select the entries that they act on. Replicas receive
//! the resulting state instead of the original command, so that they cannot select different
//! entries.

use crate::ctx::Ctx;
use crate::effects::Propagation;
use crate::encodings::stream::id::IdText;
use crate::encodings::stream::{Pending, StreamId};

/// The stream key and group name used in propagated commands.
#[derive(Clone, Copy, Debug)]
pub(super) struct GroupName<'a> {
    pub(super) key: &'a [u8],
    pub(super) group: &'a [u8],
}

/// Prevents the command from being sent as is to replicas and the AOF. The caller must propagate
/// equivalent commands for any changes that it makes.
pub(super) fn suppress_verbatim(ctx: &mut Ctx<'_>) {
    if ctx.effects.propagation == Propagation::Verbatim {
        ctx.effects.propagation = Propagation::Nothing;
    }
}

/// Propagates an XCLAIM that recreates the owner, delivery time and delivery count of a pending
/// entry. `id` is the entry's ID, already formatted as text.
pub(super) fn propagate_claim(
    ctx: &mut Ctx<'_>,
    target: GroupName<'_>,
    consumer: &[u8],
    id: &[u8],
    pending: Pending,
    last_id: StreamId,
) {
    let (mut time, mut count) = (itoa::Buffer::new(), itoa::Buffer::new());
    ctx.effects.instead(&[
        b"XCLAIM",
        target.key,
        target.group,
        consumer,
        b"0",
        id,
        b"TIME",
        time.format(pending.time).as_bytes(),
        b"RETRYCOUNT",
        count.format(pending.count.cast_signed()).as_bytes(),
        b"FORCE",
        b"JUSTID",
        b"LASTID",
        IdText::new(last_id).as_bytes(),
    ]);
}

/// Propagates a group's last delivered ID and `entries-read` counter as an XGROUP SETID.
pub(super) fn propagate_position(
    ctx: &mut Ctx<'_>,
    target: GroupName<'_>,
    last_id: StreamId,
    entries_read: Option<u64>,
) {
    let read = entries_read.map_or(-1, u64::cast_signed);
    ctx.effects.instead(&[
        b"XGROUP",
        b"SETID",
        target.key,
        target.group,
        IdText::new(last_id).as_bytes(),
        b"ENTRIESREAD",
        itoa::Buffer::new().format(read).as_bytes(),
    ]);
}

pub(super) fn propagate_consumer(ctx: &mut Ctx<'_>, target: GroupName<'_>, consumer: &[u8]) {
    ctx.effects.instead(&[
        b"XGROUP",
        b"CREATECONSUMER",
        target.key,
        target.group,
        consumer,
    ]);
}
