//! Deprecated items, kept so that existing programs compile.

use shoal_slots::{Epoch, NodeId, Now, ReplId};

use crate::{
    Election, ElectionContext, ManualFailover, Migration, PauseContext, PauseError, Primary,
    Replica, ReplicaKey, VoteError, VoteRequest, Voter, VoterContext,
};

#[doc(hidden)]
#[deprecated = "renamed to `ElectionError`"]
pub use crate::ElectionError as ElectionRefusal;

#[doc(hidden)]
#[deprecated = "renamed to `ManualFailoverError`"]
pub use crate::ManualFailoverError as ManualRefusal;

#[doc(hidden)]
#[deprecated = "renamed to `PauseError`"]
pub use crate::PauseError as PauseRefusal;

#[doc(hidden)]
#[deprecated = "renamed to `PsyncOutcome`"]
pub use crate::PsyncOutcome as PsyncAnswer;

#[doc(hidden)]
#[deprecated = "renamed to `PsyncError`"]
pub use crate::PsyncError as PsyncRefusal;

#[doc(hidden)]
#[deprecated = "renamed to `SnapshotFraming`"]
pub use crate::SnapshotFraming as SnapshotForm;

#[doc(hidden)]
#[deprecated = "renamed to `RdbFlavor`"]
pub use crate::RdbFlavor as SnapshotReader;

#[doc(hidden)]
#[deprecated = "renamed to `VoteError`"]
pub use crate::VoteError as VoteRefusal;

#[doc(hidden)]
#[deprecated = "renamed to `ElectionContext`"]
pub type ElectionFacts = ElectionContext;

#[doc(hidden)]
#[deprecated = "renamed to `ManualFailoverContext`"]
pub type ManualFacts = crate::ManualFailoverContext;

#[doc(hidden)]
#[deprecated = "renamed to `MigrationContext`"]
pub type MigrationFacts = crate::MigrationContext;

#[doc(hidden)]
#[deprecated = "renamed to `PauseContext`"]
pub type PauseFacts = PauseContext;

#[doc(hidden)]
#[deprecated = "renamed to `PrimaryState`"]
pub type PrimaryFacts = crate::PrimaryState;

#[doc(hidden)]
#[deprecated = "renamed to `ReplicaHealth`"]
pub type ReplicaFacts = crate::ReplicaHealth;

#[doc(hidden)]
#[deprecated = "renamed to `VoterContext`"]
pub type VoterFacts = VoterContext;

impl Election {
    #[doc(hidden)]
    #[deprecated = "renamed to `competing_request_received`"]
    pub fn rival_asked(&mut self, epoch: Epoch) {
        self.competing_request_received(epoch);
    }
}

impl ElectionContext {
    #[doc(hidden)]
    #[deprecated = "renamed to `siblings_reported_offsets`"]
    #[must_use]
    pub fn rivals_have_spoken(&self) -> bool {
        self.siblings_reported_offsets()
    }
}

impl ManualFailover {
    #[doc(hidden)]
    #[deprecated = "renamed to `mfstart_received`"]
    pub fn start_received(
        &mut self,
        now: Now,
        from: NodeId,
        context: &PauseContext,
    ) -> Result<(), PauseError> {
        self.mfstart_received(now, from, context)
    }
}

impl Migration {
    #[doc(hidden)]
    #[deprecated = "renamed to `has_orphans`"]
    #[must_use]
    pub fn sees_orphans(&self) -> bool {
        self.has_orphans()
    }
}

impl Primary {
    #[doc(hidden)]
    #[deprecated = "renamed to `has_backlog`"]
    #[must_use]
    pub const fn is_listening(&self) -> bool {
        self.has_backlog()
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `switch_replid`"]
    pub fn rename_history(&mut self, replid: ReplId) {
        self.switch_replid(replid);
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `adopt_without_replid`"]
    pub fn adopt_unnamed(&mut self) {
        self.adopt_without_replid();
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `feed_without_select`"]
    pub fn feed_frame(&mut self, command: &[u8]) {
        self.feed_without_select(command);
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `announced_port_and_id`"]
    #[must_use]
    pub fn introduction(&self, key: ReplicaKey) -> (u16, Option<NodeId>) {
        self.announced_port_and_id(key)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `should_pause_writers`"]
    pub fn holds_writers(&mut self, now: Now) -> bool {
        self.should_pause_writers(now)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `can_resume_writers`"]
    #[must_use]
    pub fn may_release_writers(&self, now: Now) -> bool {
        self.can_resume_writers(now)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `set_has_field_ttls`"]
    pub fn set_timed_fields(&mut self, has_field_ttls: bool) {
        self.set_has_field_ttls(has_field_ttls);
    }
}

impl Replica {
    #[doc(hidden)]
    #[deprecated = "renamed to `command_failed`"]
    pub fn refuse(&mut self, now: Now) {
        self.command_failed(now);
    }
}

impl Voter {
    #[doc(hidden)]
    #[deprecated = "renamed to `handle_request`"]
    pub fn consider(
        &mut self,
        now: Now,
        request: &VoteRequest,
        context: &VoterContext,
    ) -> Result<(), VoteError> {
        self.handle_request(now, request, context)
    }
}
