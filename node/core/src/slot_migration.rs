//! The status of an atomic slot migration, as `CLUSTER GETSLOTMIGRATIONS` reports it.

use shoal_resp::ReplyWriter;
use shoal_slots::{NodeId, SlotSet, UnixMillis};

/// The status of an atomic slot migration.
#[derive(Clone, Debug)]
pub struct SlotMigration {
    /// The migration's name: 40 hex digits, the same on the source and the target.
    pub name: String,
    /// Whether this node is the source (`EXPORT`) rather than the target (`IMPORT`).
    pub exports: bool,
    /// The slots being migrated.
    pub slots: SlotSet,
    /// The node that exports the slots.
    pub source: NodeId,
    /// The node that imports the slots.
    pub target: NodeId,
    /// The start time.
    pub created: UnixMillis,
    /// The time of the last state change.
    pub updated: UnixMillis,
    /// When this node last received a message from the other node of the migration.
    pub heard: UnixMillis,
    /// The state, as Valkey names it. `success`, `failed` and `cancelled` are final.
    pub state: &'static str,
    /// The reason for a failure, or an empty string.
    pub message: String,
}

impl SlotMigration {
    /// Writes this migration as one entry of the `CLUSTER GETSLOTMIGRATIONS` reply, in the format
    /// of Valkey 9, followed by the `counters`.
    pub(crate) fn write(&self, counters: &[(&str, u64)], out: &mut ReplyWriter<'_>) {
        let operation: &[u8] = if self.exports { b"EXPORT" } else { b"IMPORT" };
        // The journal does not record the nodes of a migration.
        let has_nodes = self.source != NodeId::ZERO;
        out.map(if has_nodes { 11 } else { 9 } + counters.len());
        text(out, b"name", self.name.as_bytes());
        text(out, b"operation", operation);
        text(out, b"slot_ranges", ranges(&self.slots).as_bytes());
        if has_nodes {
            text(out, b"target_node", self.target.as_bytes());
            text(out, b"source_node", self.source.as_bytes());
        }
        for (name, at) in [
            (&b"create_time"[..], self.created),
            (b"last_update_time", self.updated),
            (b"last_ack_time", self.heard),
        ] {
            out.bulk(name);
            out.integer(at.0 / 1000);
        }
        text(out, b"state", self.state.as_bytes());
        text(out, b"message", self.message.as_bytes());
        // Valkey reports the copy-on-write memory of a forked child here. Shoal does not fork, so
        // the value is 0.
        out.bulk(b"cow_size");
        out.integer(0);
        for (name, value) in counters {
            out.bulk(name.as_bytes());
            out.integer(i64::try_from(*value).unwrap_or(i64::MAX));
        }
    }
}

fn text(out: &mut ReplyWriter<'_>, name: &[u8], value: &[u8]) {
    out.bulk(name);
    out.bulk(value);
}

/// Formats slots as `0-9 20-20`, where a single slot is also a range.
pub(crate) fn ranges(slots: &SlotSet) -> String {
    let range = |range: core::ops::RangeInclusive<shoal_slots::Slot>| {
        format!("{}-{}", range.start().get(), range.end().get())
    };
    slots.ranges().map(range).collect::<Vec<_>>().join(" ")
}
