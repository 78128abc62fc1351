//! An atomic slot migration, and the steps at which a fault can interrupt it.

use shoal_resp::Frame;
use shoal_simnet::HostId;
use shoal_simworld::World;
use shoal_slots::Slot;

#[derive(Clone, Debug)]
pub(super) struct Migration {
    pub(super) source: HostId,
    pub(super) target: HostId,
    pub(super) slots: Vec<Slot>,
}

/// The progress of a migration, derived from the states of both nodes.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Step {
    Connecting,
    Snapshotting,
    /// The snapshot is sent, and the source still accepts writes.
    Streaming,
    Paused,
    /// The target has requested the takeover.
    Requested,
    /// The grant is on its way to the target.
    Granted,
    /// The target is saving its claim to nodes.conf.
    TakingOver,
    /// The target owns the slots, and the source has not learned of that.
    Unconfirmed,
    /// The source or one of its replicas still has keys of the slots.
    Deleting,
    Finished,
}

impl Step {
    /// The steps that a run aims at. A delayed fault can also hit [`Self::Finished`].
    pub(super) const TARGETED: [Self; 9] = [
        Self::Connecting,
        Self::Snapshotting,
        Self::Streaming,
        Self::Paused,
        Self::Requested,
        Self::Granted,
        Self::TakingOver,
        Self::Unconfirmed,
        Self::Deleting,
    ];
}

impl Migration {
    /// Returns the current step, or `None` if a node withholds its state.
    pub(super) fn step(&self, world: &mut World) -> Option<Step> {
        let source = newest_state(world, self.source);
        let target = newest_state(world, self.target);
        Some(match (source.as_str(), target.as_str()) {
            ("", _) | ("failover-granted", "") => return None,
            ("connecting" | "reading-establish-response" | "waiting-to-snapshot", _) => {
                Step::Connecting
            }
            ("snapshotting", _) => Step::Snapshotting,
            ("replicating" | "waiting-to-pause", _) => Step::Streaming,
            ("failover-paused", "failover-requested") => Step::Requested,
            ("failover-paused", _) => Step::Paused,
            ("failover-granted", "failover-granted") => Step::TakingOver,
            ("failover-granted", "success") => Step::Unconfirmed,
            ("failover-granted", _) => Step::Granted,
            ("success", _) if self.source_shard_has_keys(world) => Step::Deleting,
            _ => Step::Finished,
        })
    }

    fn source_shard_has_keys(&self, world: &World) -> bool {
        let replicas = world.replicas().filter(|it| it.1 == self.source);
        let hosts = replicas.map(|(replica, _)| replica).chain([self.source]);
        let mut keyspaces = hosts.filter_map(|host| Some(world.data(host)?.keyspace()));
        let slots = &self.slots;
        keyspaces.any(|keyspace| slots.iter().any(|it| keyspace.count_keys_in_slot(*it) > 0))
    }
}

/// Returns the state of each row of a node's `CLUSTER GETSLOTMIGRATIONS`, newest first.
///
/// Returns `None` if the reply is not immediate. With `appendfsync always`, a node withholds
/// replies while its AOF is being synced.
pub(super) fn states(world: &mut World, host: HostId) -> Option<Vec<String>> {
    let replies = world.send_commands(host, &[&["CLUSTER", "GETSLOTMIGRATIONS"]]);
    let state = |row: &Frame| {
        let mut fields = row.as_pairs()?;
        let (_, state) = fields.find(|(name, _)| name.as_bytes() == Some(b"state"))?;
        Some(String::from_utf8_lossy(state.as_bytes()?).into_owned())
    };
    let rows = replies.first().and_then(Frame::as_items)?;
    rows.iter().map(state).collect()
}

/// Returns the state of a node's newest migration, or an empty string if it is unknown.
pub(super) fn newest_state(world: &mut World, host: HostId) -> String {
    let mut states = states(world, host).into_iter().flatten();
    states.next().unwrap_or_default()
}

pub(super) fn is_final(state: &str) -> bool {
    matches!(state, "success" | "failed" | "cancelled")
}
