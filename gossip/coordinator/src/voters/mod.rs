//! Voter mode: runs the agreement on the cluster record over the cluster bus, and applies committed
//! records to the membership state.

mod commands;
mod confirmation;
mod founding;
mod goal;
mod missed_commits;
mod newest_copy;
mod proposer;
mod register_commands;
mod request;
mod reset;
mod retry_timer;
#[cfg(test)]
mod search;
mod sync;
mod sync_commands;
#[cfg(test)]
mod tests;
mod verdicts;
mod voter_changes;
mod writer;

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_gossip::nodes_conf::{RecordVarError, parse_record_state};
use shoal_gossip::{Authority, Gossip, Peer, SlotOwner};
use shoal_record::{Agreement, DecodeError, Message, Output, Phase, Record, State, Status, Token};
use shoal_slots::{Instant, NodeId, Now, SlotSet, SyncMode, SyncOptions};

use confirmation::{Confirmation, Startup};
use goal::Goal;
use missed_commits::MissedCommits;
pub use newest_copy::LocalCopy;
use newest_copy::NewestCopy;
use proposer::{Context, Proposer};
pub use request::{RequestError, RequestId, Submitted, VoterEvent};
pub(crate) use sync::SyncTracker;
pub use sync::SyncView;
pub use sync_commands::ClusterOption;
use verdicts::Verdicts;
use writer::Writer;

/// The time after which a command fails, and after which any member aborts the enabling of a record.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The reason why the cluster record in nodes.conf cannot be read.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreRecordError {
    /// The variable is not hexadecimal, or does not match its checksum.
    #[error(transparent)]
    Text(#[from] RecordVarError),
    /// The variable's bytes are invalid.
    #[error("the variable clusterRecord is invalid: {0}")]
    Bytes(#[from] DecodeError),
}

/// A node's state in voter mode. See [`Coordinator::voters`](crate::Coordinator::voters).
#[derive(Clone, Debug)]
pub struct Voters {
    agreement: Agreement,
    /// The last committed record that this node has applied or restored.
    applied: Option<Arc<Record>>,
    proposer: Proposer,
    writer: Writer,
    sync: SyncTracker,
    confirmation: Confirmation,
    startup: Startup,
    verdicts: Verdicts,
    newest_copy: NewestCopy,
    missed_commits: MissedCommits,
    /// Whether the driver supports synchronous replication.
    supports_sync: bool,
    rng: Pcg64Mcg,
    /// When to abort the record that is being enabled.
    abort_at: Option<Instant>,
    /// The result of [`Cluster::reaches_majority`](shoal_gossip::Cluster::reaches_majority) in the
    /// last call.
    had_majority: bool,
    is_promotion_inherited: bool,
    /// The slots that this node's shard has owned in earlier versions of the record, since startup.
    former_slots: SlotSet,
    events: VecDeque<VoterEvent>,
}

impl Voters {
    /// Returns this node's part in the agreement, which has the committed record.
    #[must_use]
    pub const fn agreement(&self) -> &Agreement {
        &self.agreement
    }

    /// Returns whether a voter is known to have lost or abandoned its state, and so cannot vote.
    #[must_use]
    pub fn has_lost_state(&self, voter: &NodeId) -> bool {
        voter_changes::has_lost_state(&self.agreement, voter)
    }

    pub(crate) fn restore(
        now: Now,
        gossip: &mut Gossip,
        nodes_conf: Option<&str>,
        seed: u64,
    ) -> Result<Self, RestoreRecordError> {
        let mut rng = Pcg64Mcg::seed_from_u64(seed);
        let stored = parse_record_state(nodes_conf.unwrap_or_default())?;
        let state = match &stored {
            Some(bytes) => State::decode(bytes)?,
            None => State::new(Token(rng.next_u64())),
        };
        gossip.support_record(stored.map(Into::into));
        let agreement = Agreement::new(gossip.my_id(), state);
        let mut voters = Self {
            sync: SyncTracker::new(&agreement),
            confirmation: Confirmation::Done,
            startup: Startup::default(),
            verdicts: Verdicts::default(),
            supports_sync: false,
            newest_copy: NewestCopy::default(),
            missed_commits: MissedCommits::default(),
            applied: agreement.record().cloned(),
            agreement,
            proposer: Proposer::default(),
            writer: Writer::default(),
            rng,
            abort_at: None,
            had_majority: true,
            is_promotion_inherited: false,
            former_slots: SlotSet::new(),
            events: VecDeque::new(),
        };
        voters.update_gossip(now, gossip);
        voters.sync.update(now.instant, gossip, &voters.agreement);
        // A synchronous primary needs a new promotion instead.
        if voters.sync.members().is_none() {
            voters.require_confirmation(now.instant + confirmation::START_DELAY);
        }
        Ok(voters)
    }

    /// Discards the record and the token after `CLUSTER RESET`.
    pub(crate) fn reset(&mut self, now: Now, gossip: &mut Gossip) {
        let state = State::new(Token(self.rng.next_u64()));
        self.agreement = Agreement::new(gossip.my_id(), state);
        self.former_slots = SlotSet::new();
        gossip.set_record_state(None);
        self.update_gossip(now, gossip);
    }

    pub(crate) fn poll_event(&mut self) -> Option<VoterEvent> {
        self.events.pop_front()
    }

    pub(crate) fn poll_timeout(&self, now: Instant) -> Option<Instant> {
        let abort_at = self.abort_at.filter(|at| *at > now);
        self.proposer
            .poll_timeout(now)
            .into_iter()
            .chain(abort_at)
            .chain(self.writer.poll_timeout())
            .chain(self.newest_copy.poll_timeout())
            .chain(self.missed_commits.poll_timeout())
            .min()
    }

    /// Handles a message from a member. A malformed message is ignored, and so is a request that
    /// conflicts with a member's lack of support for registers or read leases.
    pub(crate) fn handle_message(
        &mut self,
        now: Instant,
        gossip: &Gossip,
        from: NodeId,
        message: &[u8],
    ) {
        self.newest_copy.handle_message(now, from, message);
        self.verdicts.handle_message(now, from, message);
        if let Ok(message) = Message::decode(message)
            && self.is_compatible(gossip, from, &message)
            && !is_disruptive(gossip, from, &message)
        {
            self.verdicts.handle_contact(from);
            self.missed_commits
                .handle_message(&mut self.agreement, from, &message);
            if matches!(message, Message::Status(_)) {
                self.proposer.handle_status(from);
                self.writer.handle_status(from);
            }
            let accept = |record: &Record| founding::accepts(gossip, record);
            self.agreement.handle_message(from, message, accept);
        }
    }

    /// Returns `false` for a request whose result a member could not decode.
    fn is_compatible(&self, gossip: &Gossip, from: NodeId, message: &Message) -> bool {
        self.agreement.record().is_none_or(|record| match message {
            // The writer has checked this too, but a member may have joined since.
            Message::Write(_) => founding::check_register_support(gossip, record).is_ok(),
            // The proposer would never learn that it has received slots.
            Message::Propose(..) => {
                founding::supports_registers_of(gossip, record, from)
                    && founding::supports_leases_of(gossip, record, from)
            }
            _ => true,
        })
    }

    /// Handles the status in a heartbeat, and returns the version of the sender's record.
    pub(crate) fn handle_heartbeat(&mut self, from: NodeId, status: Option<&[u8]>) -> Option<u64> {
        self.verdicts.handle_contact(from);
        let status = status.map(Status::decode).transpose().ok()?;
        self.agreement.handle_heartbeat(from, status);
        let version = status?.position?.version;
        if (self.agreement.record()).is_some_and(|record| record.stamp().version >= version) {
            self.startup.note_not_ahead(from);
        }
        Some(version)
    }

    pub(crate) fn forget(&mut self, node: &NodeId) {
        self.startup.forget(node);
        self.agreement.forget(node);
    }

    /// Proposes that this replica replaces `primary`. Returns `false` if it already does.
    pub(crate) fn propose_promotion(&mut self, primary: NodeId) -> bool {
        self.proposer.push_front(Goal::Promote(primary))
    }

    pub(crate) fn withdraw_promotion(&mut self) {
        self.proposer.withdraw_promotion();
    }

    /// Invalidates every promotion that a replica of this primary has proposed so far.
    pub(crate) fn revoke_failover(&mut self) {
        self.proposer.set_fence(self.rng.next_u64());
    }

    /// Returns whether the voters have yet to decide on the last [`Self::revoke_failover`].
    pub(crate) fn is_revoking_failover(&self) -> bool {
        self.proposer.has_own_fence()
    }

    pub(crate) const fn require_confirmation(&mut self, now: Instant) {
        self.confirmation = Confirmation::Required { since: now };
    }

    pub(crate) fn awaits_confirmation(&self) -> bool {
        self.confirmation != Confirmation::Done
    }

    pub(crate) const fn set_quarantined(&mut self, node: Option<NodeId>) {
        self.verdicts.own = node;
    }

    pub(crate) fn is_quarantined(&self, node: NodeId) -> bool {
        self.verdicts.is_quarantined(node)
    }

    /// Returns whether an earlier process of this node has won its last promotion. That process may
    /// have served writes that this one has not loaded.
    #[must_use]
    pub const fn is_promotion_inherited(&self) -> bool {
        self.is_promotion_inherited
    }

    /// Returns whether `primary` is about to stop its writes, because voters have quarantined it.
    pub(crate) fn is_giving_way(&self, primary: NodeId) -> bool {
        !self.is_synchronous() && self.verdicts.names(primary)
    }

    fn is_synchronous(&self) -> bool {
        (self.sync.view()).is_some_and(|view| view.options.mode == SyncMode::Yes)
    }

    /// Returns whether this node leaves the election to its replicas, because the voters have just
    /// quarantined it. Writes that it accepted meanwhile could be lost, unless they are synchronous.
    fn gives_way(&self, now: Instant, gossip: &Gossip) -> bool {
        !self.is_synchronous() && self.verdicts.expects_election(now, gossip)
    }

    /// Proposes the fence that confirms this primary, once that has a chance. `is_stuck` states that
    /// the node sends nothing.
    fn advance_confirmation(&mut self, now: Instant, gossip: &Gossip, is_stuck: bool) {
        let record = self
            .agreement
            .record()
            .filter(|_| self.agreement.is_bound());
        let owns_slots = record.is_some_and(|record| record.shards().contains_key(&gossip.my_id()));
        self.confirmation = match self.confirmation {
            _ if owns_slots && self.gives_way(now, gossip) => Confirmation::Required { since: now },
            Confirmation::Required { .. } if !owns_slots && !self.may_receive_slots() => {
                Confirmation::Done
            }
            Confirmation::Required { .. } if record.is_none() => Confirmation::Done,
            Confirmation::Required { since }
                if owns_slots
                    && !is_stuck
                    && self.startup.is_informed(gossip)
                    && confirmation::has_heard_majority(gossip, since) =>
            {
                self.revoke_failover();
                Confirmation::Fencing
            }
            unchanged => unchanged,
        };
    }

    /// Returns whether a proposal of this node may still give it slots. Until that is decided, the
    /// node must keep its data.
    pub(crate) fn may_receive_slots(&self) -> bool {
        self.agreement.undecided().is_some() || self.proposer.has_goal(Goal::is_promotion)
    }

    pub(crate) fn may_have_missed_slots(&self) -> bool {
        self.missed_commits.is_searching(&self.agreement)
    }

    /// Returns the `foreign` slots whose keys are left over from a move to another shard.
    ///
    /// Without synchronous replication, keys in a slot that this shard never owned may come from an
    /// abandoned key-by-key import, and be the only copy.
    pub(crate) fn moved_slots(&self, foreign: SlotSet) -> SlotSet {
        match self.sync.view() {
            Some(view) if view.shard.is_some() => foreign,
            Some(_) => foreign.intersection(&self.former_slots),
            None => SlotSet::new(),
        }
    }

    /// Performs all pending work. Returns `true` if a committed record has promoted this node.
    ///
    /// `paused_in` is the [`Context::paused_in`] of a planned failover, and `is_stuck` states that the
    /// node sends nothing.
    pub(crate) fn advance(
        &mut self,
        now: Now,
        gossip: &mut Gossip,
        paused_in: Option<u64>,
        is_stuck: bool,
    ) -> bool {
        let mut is_promoted = false;
        // The next promotion can be an election without voters.
        self.is_promotion_inherited &= gossip.myself().primary.is_none();
        let is_unconfirmed = self.awaits_confirmation();
        self.verdicts.advance(now.instant, gossip, is_unconfirmed);
        let has_majority = gossip.reaches_majority();
        if core::mem::replace(&mut self.had_majority, has_majority) != has_majority {
            self.proposer.reset_backoff();
        }
        let mut has_advanced = false;
        loop {
            while let Some(output) = self.agreement.poll_output() {
                if self.perform(now, gossip, output) {
                    is_promoted = true;
                    self.is_promotion_inherited = !self.sync.has_sought_promotion;
                }
                has_advanced = false;
            }
            self.sync.update(now.instant, gossip, &self.agreement);
            if core::mem::replace(&mut has_advanced, true) {
                return is_promoted;
            }
            if self.abort_at.is_some_and(|at| at <= now.instant) {
                self.proposer.push_front(Goal::Abort);
            }
            let promotion = self.newest_copy.advance(now.instant, gossip, &self.sync);
            if self.proposer.set_newest_promotion(promotion) {
                self.events.push_back(VoterEvent::NewestCopyChosen);
            }
            self.missed_commits
                .advance(now, gossip, &mut self.agreement);
            self.advance_confirmation(now.instant, gossip, is_stuck);
            self.sync.has_sought_promotion |=
                self.proposer.has_goal(Goal::starts_epoch) && self.startup.is_informed(gossip);
            let mut cx = Context {
                may_have_missed_commit: self.may_have_missed_slots()
                    && self.agreement.has_abandoned_proposal(),
                paused_in,
                now: now.instant,
                gossip,
                agreement: &mut self.agreement,
                sync: &self.sync,
                rng: &mut self.rng,
                events: &mut self.events,
            };
            self.proposer.advance(&mut cx);
            let must_yield = self.proposer.has_goal(Goal::precedes_writes);
            self.writer.advance(&mut cx, must_yield);
            if self.confirmation == Confirmation::Fencing && !self.is_revoking_failover() {
                self.confirmation = Confirmation::Done;
            }
        }
    }

    /// Performs an action of the agreement. Returns `true` if it promotes this node.
    fn perform(&mut self, now: Now, gossip: &mut Gossip, output: Output) -> bool {
        match output {
            Output::Save => gossip.set_record_state(Some(self.agreement.state().encode())),
            Output::Send(to, message) => gossip.send_record_message(&to, message.encode()),
            Output::Broadcast(message) => {
                let (me, message) = (gossip.my_id(), message.encode());
                let others = founding::members(gossip).map(|peer| peer.id);
                for to in others.filter(|id| *id != me).collect::<Vec<_>>() {
                    gossip.send_record_message(&to, message.clone());
                }
            }
            Output::Committed(record) => {
                let is_promoted = self.apply(now, gossip, &record);
                self.confirm_fenced(now, gossip, record);
                return is_promoted;
            }
        }
        false
    }

    /// Ends the suspicion of each primary that `record` confirms, and this replica's election
    /// against it. A quarantine is no suspicion, and the primary gives way to it.
    fn confirm_fenced(&mut self, now: Now, gossip: &mut Gossip, record: Arc<Record>) {
        let Some(old) = self.applied.replace(Arc::clone(&record)) else {
            return;
        };
        for primary in confirmation::fenced(&old, &record) {
            let is_failed = gossip.node(&primary).is_some_and(Peer::is_failed);
            if is_failed && self.verdicts.is_quarantined(primary) {
                continue;
            }
            if is_failed && gossip.myself().primary == Some(primary) {
                self.proposer.withdraw_promotion();
            }
            gossip.confirm(now, &primary);
        }
    }

    fn apply(&mut self, now: Now, gossip: &mut Gossip, record: &Record) -> bool {
        if self.agreement.undecided().is_none() {
            self.proposer.reset_backoff();
        }
        self.writer.handle_commit(record, &mut self.events);
        // A disabled record has the final owners, which a lagging node must still apply.
        let has_owners = match record.phase() {
            Phase::Enabled => self.agreement.is_bound(),
            Phase::Disabled => *gossip.authority() != Authority::Gossip,
            _ => false,
        };
        if record.phase() == Phase::Enabled && !has_owners {
            self.events.push_back(VoterEvent::RecordRefused);
        }
        if has_owners && *gossip.authority() == Authority::Gossip {
            gossip.forget_database_layout();
        }
        self.update_gossip(now, gossip);
        self.startup.request_heartbeats(now, gossip);
        let primary = gossip.myself().primary.unwrap_or(gossip.my_id());
        self.former_slots.union_with(&gossip.slots_of(&primary));
        let owners = record.shards().iter();
        let owners = owners.map(|(id, it)| SlotOwner::new(*id, it.id, it.epoch, &it.slots));
        has_owners && gossip.apply_owners(now, &owners.collect::<Vec<_>>())
    }

    /// Passes the status and the voters of the committed record to the membership state.
    fn update_gossip(&mut self, now: Now, gossip: &mut Gossip) {
        let status = self.agreement.status();
        gossip.set_record_status(status.is_active.then(|| status.encode()));
        let record = self.agreement.record();
        gossip.support_registers(record.is_some_and(|record| record.uses_registers()));
        gossip.support_read_leases(record.is_some_and(|record| record.uses_leases()));
        // The layout must precede the slot owners of the same record, because it places the keys.
        let bound = record.filter(|it| status.is_bound && it.phase() == Phase::Enabled);
        let value = bound.and_then(|it| it.register("databases").value);
        let layout = value.and_then(|it| str::from_utf8(&it).ok()?.parse().ok());
        gossip.set_committed_database_layout(layout);
        if self.supports_sync {
            let options = record.map(|record| record.sync_options());
            gossip.support_sync_replication(options.is_some_and(|it| it != SyncOptions::default()));
        }
        let is_enabling = record.is_some_and(|record| record.phase() == Phase::Enabling);
        self.abort_at = is_enabling.then(|| self.abort_at.unwrap_or(now.instant + REQUEST_TIMEOUT));
        let authority = match record.filter(|_| status.is_bound) {
            None => Authority::Gossip,
            Some(_) if is_enabling => Authority::Frozen,
            Some(record) => Authority::Record(record.voters().keys().copied().collect()),
        };
        if *gossip.authority() != authority {
            gossip.set_authority(now, authority);
            self.events.push_back(VoterEvent::AuthorityChanged);
        }
    }
}

/// Returns whether `message` is a rejection by a voter that is flagged FAIL.
///
/// A voter in a crash loop begins a new term with each process. Its rejection needs no fsync, and so
/// would end every election of the others before their votes arrive.
fn is_disruptive(gossip: &Gossip, from: NodeId, message: &Message) -> bool {
    matches!(message, Message::Reject { .. }) && gossip.node(&from).is_some_and(Peer::is_failed)
}
