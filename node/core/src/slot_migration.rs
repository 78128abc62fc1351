//! The entries of `CLUSTER GETSLOTMIGRATIONS`. The data plane produces those for exports, and the
//! control plane those for imports.

use shoal_config::{Config, options};
use shoal_resp::ReplyWriter;
use shoal_slots::{NodeId, SlotSet, UnixMillis};

/// Returns the maximum number of finished migrations to keep.
pub(crate) fn ended_max(config: &Config) -> usize {
    config.read(options::CLUSTER_SLOT_MIGRATION_LOG_MAX_LEN)
}

/// Removes finished migrations, oldest first, until at most `max` entries remain. Never removes a
/// running migration.
pub(crate) fn limit_entries(entries: &mut Vec<&SlotMigration>, max: usize) {
    while entries.len() > max {
        // Entries are listed newest first. Search in reverse, so that a tie selects the oldest.
        let ended = entries
            .iter()
            .enumerate()
            .rev()
            .filter(|(_, it)| it.has_ended());
        let Some((oldest, _)) = ended.min_by_key(|(_, it)| it.updated.0) else {
            return;
        };
        entries.remove(oldest);
    }
}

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
    fn has_ended(&self) -> bool {
        matches!(self.state, "success" | "failed" | "cancelled")
    }

    /// Writes this migration as one entry of the `CLUSTER GETSLOTMIGRATIONS` reply, in the format
    /// of Valkey 9.
    pub(crate) fn write(&self, out: &mut ReplyWriter<'_>) {
        let operation: &[u8] = if self.exports { b"EXPORT" } else { b"IMPORT" };
        out.map(11);
        text(out, b"name", self.name.as_bytes());
        text(out, b"operation", operation);
        text(out, b"slot_ranges", ranges(&self.slots).as_bytes());
        text(out, b"target_node", self.target.as_bytes());
        text(out, b"source_node", self.source.as_bytes());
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
