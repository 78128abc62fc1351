//! Detects when a restarted node again has every write that it had acknowledged before.
//!
//! Its files can lack such writes, and a partial resync does not state where the backlog ends. Any
//! offset that the primary has announced on the cluster bus since the restart is an upper bound.

use shoal_gossip::Gossip;
use shoal_slots::{NodeId, ReplOffset};

use crate::messages::{PrimaryLinkStatus, ReplicationStatus};

/// The progress of this process toward its primary's offset.
#[derive(Debug, Default)]
pub(super) struct CatchUp {
    /// The primary, and the lowest offset that it has announced.
    target: Option<(NodeId, ReplOffset)>,
    is_done: bool,
}

impl CatchUp {
    /// Returns `true` once, for the first `status` that has reached the target.
    pub(super) fn handle_status(&mut self, status: &ReplicationStatus, gossip: &Gossip) -> bool {
        let primary = gossip.my_primary().filter(|it| it.repl_offset_at.is_some());
        let Some(primary) = primary.filter(|it| !self.is_done && status.primary == Some(it.id))
        else {
            return false;
        };
        // Without a link, the two offsets may belong to different histories.
        if !matches!(status.link, PrimaryLinkStatus::Up { .. }) {
            return false;
        }
        let earlier = self.target.filter(|(id, _)| *id == primary.id);
        let target = earlier.map_or(primary.repl_offset, |it| it.1.min(primary.repl_offset));
        self.target = Some((primary.id, target));
        self.is_done = status.offset >= target;
        self.is_done
    }
}
