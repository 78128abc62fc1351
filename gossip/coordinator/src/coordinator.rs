//! Routing of inputs and events between membership and the failover state machines.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::string::String;
use core::mem::discriminant;

use bytes::Bytes;
use shoal_gossip::nodes_conf::NodesConfText;
use shoal_gossip::wire::{Dialect, PacketError, SentinelStatus};
use shoal_gossip::{Bump, EventHandler, Gossip, LinkId, Peer, UnresolvedAddress, VoteRequest};
use shoal_record::Key;
use shoal_replication::{
    Election, ElectionError, ElectionHandler, ElectionStatus, ManualEnd, ManualFailover,
    ManualHandler, ManualKind, Migration, PrimaryLink, VoteError, Voter, VoterAction,
};
use shoal_slots::{ClusterState, Epoch, Instant, NodeId, Now, ReplOffset, Role, SlotSet};

use crate::failover_context;
use crate::input::{Command, CommandError, DataStatus, Input, Options, Reply};
use crate::member_event::MemberEvent;
use crate::output::{Notice, Output};
use crate::pause_notice::PauseNotice;
use crate::slot_report::SlotReport;
use crate::voters::Voters;

/// One node's cluster membership and failover logic, combined into a single state machine. See the
/// crate documentation for how to drive it.
///
/// ```
/// use core::time::Duration;
/// use shoal_coordinator::{Command, Coordinator, Gossip, GossipConfig, Now, Options};
/// use shoal_coordinator::{Output, Slot, Timing};
///
/// let now = Now::default();
/// let gossip = Gossip::new(GossipConfig::new(7000, 17000), 1, now);
/// let options = Options::new(Timing::redis(Duration::from_secs(15)));
/// let mut node = Coordinator::new(gossip, options, 1, now);
/// node.execute(now, Command::AddSlots(&[Slot::of_key(b"foo")])).unwrap();
/// assert!(std::iter::from_fn(|| node.poll_output()).any(|it| it == Output::View));
/// ```
#[derive(Clone, Debug)]
pub struct Coordinator {
    pub(crate) gossip: Gossip,
    pub(crate) election: Election,
    pub(crate) voter: Voter,
    pub(crate) manual: ManualFailover,
    migration: Migration,
    /// The state of voter mode, or `None` if the driver does not support it.
    pub(crate) voters: Option<Box<Voters>>,
    /// Whether the cluster had voters when the outputs were last drained.
    had_voters: bool,
    /// Whether the shard was vacant when the outputs were last drained.
    was_vacant: bool,
    /// The result of [`Self::awaits_confirmation`] when the outputs were last drained.
    was_unconfirmed: bool,
    /// The time at which this replica next announces the failure of its primary, while it waits for
    /// a better replica.
    announce_at: Option<Instant>,
    /// Whether the sync set ruled out this node's promotion at the last check.
    is_outside_sync_set: bool,
    /// The last [`Input::DataLost`].
    has_lost_data: bool,
    /// Whether the last manual failover was requested with `TAKEOVER`.
    is_takeover: bool,
    /// Whether a manual failover has ended, and [`Output::ResumeWrites`] waits for its revocation.
    awaits_revocation: bool,
    /// Whether a replica has requested votes since this primary paused its writes for it.
    has_candidate: bool,
    pause_notice: PauseNotice,
    /// The primary for which this replica holds an MFSTART until it can be sent, as after a freeze.
    pub(crate) unsent_mfstart: Option<NodeId>,
    /// The last argument of [`Self::refuse_failover`].
    refuses_failover: bool,
    /// The primary whose snapshot this replica has loaded since its last [`DataStatus`].
    copied_from: Option<NodeId>,
    pub(crate) options: Options,
    data: DataStatus,
    /// When the data plane (the part of the node that executes client commands) last reported that
    /// it is responsive.
    data_alive_at: Instant,
    loading: bool,
    slot_report: SlotReport,
    /// The primary that the last [`Output::Replicate`] told the driver to replicate from. `None`
    /// while this node is a primary.
    replicated: Option<ReplicationSource>,
    /// Whether the nodes or slot owners have changed since this replica last checked if it should
    /// migrate to an orphaned primary.
    view_changed: bool,
    outputs: VecDeque<Output>,
    /// The membership changes that the driver has not polled, or `None` if they are not recorded.
    member_events: Option<VecDeque<MemberEvent>>,
    pub(crate) now: Now,
}

/// A primary's ID and client address.
#[derive(Clone, Debug, Eq, PartialEq)]
struct ReplicationSource {
    primary: NodeId,
    host: String,
    port: u16,
}

impl Coordinator {
    /// Creates a coordinator around `gossip`, which is either new or restored from nodes.conf. The
    /// same seed and inputs produce the same outputs.
    #[must_use]
    pub fn new(gossip: Gossip, options: Options, seed: u64, now: Now) -> Self {
        let timing = options.timing;
        Self {
            election: Election::new(timing, seed),
            voter: Voter::new(timing, gossip.last_vote_epoch()),
            manual: ManualFailover::new(timing),
            migration: Migration::new(timing),
            gossip,
            voters: None,
            had_voters: false,
            was_vacant: false,
            was_unconfirmed: false,
            announce_at: None,
            is_outside_sync_set: false,
            has_lost_data: false,
            is_takeover: false,
            awaits_revocation: false,
            has_candidate: false,
            pause_notice: PauseNotice::default(),
            unsent_mfstart: None,
            refuses_failover: false,
            copied_from: None,
            options,
            data: DataStatus {
                primary: None,
                offset: ReplOffset(0),
                link: PrimaryLink::Never,
            },
            data_alive_at: now.instant,
            loading: false,
            slot_report: SlotReport::default(),
            replicated: None,
            view_changed: true,
            outputs: VecDeque::new(),
            member_events: None,
            now,
        }
    }

    /// Returns the membership state.
    #[must_use]
    pub const fn gossip(&self) -> &Gossip {
        &self.gossip
    }

    /// Returns the nodes.conf contents to write for [`Output::Save`]. See [`Gossip::text_to_save`].
    #[must_use]
    pub fn text_to_save(&mut self, dialect: Dialect) -> String {
        self.gossip.text_to_save(dialect)
    }

    /// Like [`Self::text_to_save`], but returns nodes.conf as shared chunks instead of copying it
    /// into one string. See [`Gossip::parts_to_save`].
    #[must_use]
    pub fn parts_to_save(&mut self, dialect: Dialect) -> NodesConfText {
        self.gossip.parts_to_save(dialect)
    }

    /// Returns the most recent reason why this replica could not start or win an election.
    #[must_use]
    pub const fn last_refusal(&self) -> Option<ElectionError> {
        if self.is_outside_sync_set {
            return Some(ElectionError::NotInSyncSet);
        }
        self.election.last_refusal()
    }

    /// Handles an input. Drain [`Self::poll_output`] afterwards.
    ///
    /// # Errors
    /// Returns a [`PacketError`] for a malformed [`Input::Packet`]. If the error is fatal, close
    /// the connection and report [`LinkChange::Closed`](shoal_gossip::LinkChange::Closed).
    /// Otherwise the packet was skipped.
    pub fn handle(&mut self, now: Now, input: Input<'_>) -> Result<(), PacketError> {
        self.now = now;
        // A process that was suspended can get other inputs before its timeout. Its primary may have
        // resumed writes by then, so those inputs must not complete a manual failover.
        if self.manual.is_active() && self.gossip.my_role() == Role::Replica {
            self.manual.handle_timeout(now);
        }
        self.pause_notice.in_packet = None;
        match input {
            Input::Packet { link, packet } => return self.gossip.handle_packet(now, link, packet),
            Input::Link { link, change } => self.gossip.handle_link(now, link, change),
            Input::LookedUp { place, ips } => self.gossip.handle_dns_result(now, place, ips),
            Input::Timeout => self.handle_timeout(),
            Input::Options(membership, options) => self.set_options(*membership, options),
            Input::Data(status) => self.handle_data_status(status),
            Input::DataTurned(at) => self.data_alive_at = self.data_alive_at.max(at),
            Input::Loading => {
                self.loading = true;
                self.slot_report.begin();
                self.mute_if_stuck();
            }
            Input::Loaded(slots) => self.handle_loaded(slots),
            Input::DataLost(lost) => {
                self.has_lost_data = lost;
                self.update_forced_down();
                self.adopt_loaded_slots();
            }
            Input::WritesPaused(offset) => {
                self.gossip.set_offset(offset);
                self.manual.paused_at(now, offset);
            }
            Input::PrimaryEnds => self.take_over_on_shutdown(),
            Input::PrimarySetsSlot { slot, action } => {
                self.gossip.apply_replicated_set_slot(now, slot, action);
            }
            Input::Copied => {
                self.copied_from = self.data.primary;
                self.gossip.clear_open_slots(now);
            }
            Input::Publish {
                channel,
                message,
                shard,
            } => self.gossip.publish(now, channel, message, shard),
        }
        Ok(())
    }

    /// Executes an administrative command. Drain [`Self::poll_output`] before replying to the
    /// client. After [`Self::support_voters`], call [`Self::submit`] instead.
    ///
    /// # Errors
    /// Returns a [`CommandError`] and leaves the state unchanged.
    pub fn execute(&mut self, now: Now, command: Command<'_>) -> Result<Reply, CommandError> {
        self.now = now;
        match command {
            Command::Meet {
                host,
                port,
                bus_port,
            } => self.gossip.meet(now, host, port, bus_port)?,
            Command::Forget(node) => self.gossip.forget(now, node)?,
            Command::Replicate { node, has_keys } => {
                self.gossip.replicate(now, node, has_keys)?;
                self.manual.end(ManualEnd::Aborted);
            }
            Command::Reset { hard, has_keys } => {
                self.gossip.reset(now, hard, has_keys)?;
                self.slot_report.unadopted = None;
                self.election.reset();
                self.manual.end(ManualEnd::Aborted);
                if hard {
                    self.voter.reset();
                }
                if let Some(voters) = &mut self.voters {
                    voters.reset(now, &mut self.gossip);
                }
            }
            Command::Failover(mut kind) => {
                let is_takeover = kind == ManualKind::Takeover;
                if is_takeover && self.has_voters() {
                    kind = ManualKind::Force;
                }
                let context = failover_context::manual(&self.gossip);
                self.manual.request(now, kind, &context)?;
                self.is_takeover = is_takeover;
                self.notify(Notice::ManualAccepted(kind));
            }
            Command::SetConfigEpoch(epoch) => self.gossip.set_config_epoch(now, epoch)?,
            Command::BumpEpoch => return Ok(Reply::Epoch(self.gossip.bump_epoch())),
            Command::AddSlots(slots) => self.gossip.add_slots(now, slots)?,
            Command::DelSlots(slots) => self.gossip.del_slots(now, slots)?,
            Command::FlushSlots { keys } => self.gossip.flush_slots(now, keys)?,
            Command::SetSlot { slot, action } => self.gossip.set_slot(now, slot, action)?,
            Command::BeginImport { slots, source } => {
                self.gossip.begin_import(now, slots, &source)?;
            }
            Command::EndImport(slots) => self.gossip.abort_import(now, slots),
            Command::TakeImport { slots, source } => {
                let epoch = self.gossip.commit_import(now, slots, &source)?;
                return Ok(Reply::Epoch(Bump::Bumped(epoch)));
            }
            Command::DropPackets(kind) => self.gossip.drop_packets(kind),
            Command::CutLinks { node, direction } => self.gossip.cut_links(now, node, direction)?,
        }
        Ok(Reply::Done)
    }

    /// Implements `CLUSTER REPLICATE NO ONE`, which also cancels any failover that this replica has
    /// started. Returns `false` if this node is already a primary. Drain [`Self::poll_output`]
    /// before replying to the client.
    pub fn detach_from_primary(&mut self, now: Now) -> bool {
        self.now = now;
        self.gossip.detach_from_primary(now)
    }

    /// Declares that the keys of the next [`Input::Loaded`] may be an outdated copy of another node's
    /// data. If this node owns no slots, it then neither takes nor imports any.
    pub const fn distrust_loaded_keys(&mut self) {
        self.slot_report.is_distrusted = true;
    }

    /// Makes this and every later [`Input::Loaded`] drop the keys in the slots of other shards,
    /// instead of marking those slots as importing. The driver must set the keys aside, because
    /// they may be the only copies.
    #[doc(hidden)]
    pub const fn drop_foreign_keys(&mut self) {
        self.slot_report.drops_foreign_keys = true;
    }

    /// Records that `target` has agreed to import `slots`: [`Gossip::expect_claim`].
    pub fn expect_claim(&mut self, target: &NodeId, slots: &SlotSet) {
        self.gossip.expect_claim(target, slots);
    }

    /// Sets whether this replica never counts as caught up in a manual failover, because its data
    /// may differ from the primary's at the same offset. Forced and automatic failovers still work.
    #[doc(hidden)]
    pub const fn refuse_failover(&mut self, refuses: bool) {
        self.refuses_failover = refuses;
    }

    /// Treats a member that cannot serve as failing: [`Gossip::set_quarantined`].
    ///
    /// The nodes of its shard do the same once a majority of the voters have quarantined the member.
    /// An asynchronous primary then serves no keys, so that the failover loses no write.
    pub const fn set_quarantined(&mut self, node: Option<NodeId>) {
        self.gossip.set_quarantined(node);
        if let Some(voters) = &mut self.voters {
            voters.set_quarantined(node);
        }
    }

    /// Returns whether a majority of the voters have quarantined this node.
    #[must_use]
    pub fn is_quarantined(&self) -> bool {
        (self.voters()).is_some_and(|voters| voters.is_quarantined(self.gossip.my_id()))
    }

    /// Makes the cluster state `fail` until the voters have confirmed that this node still owns its
    /// slots. Call this if the node may have been replaced without noticing it, as after a freeze of
    /// its process. A restored node does so by itself. This has an effect only in voter mode.
    pub fn require_confirmation(&mut self, now: Now) {
        self.now = now;
        if let Some(voters) = &mut self.voters {
            voters.require_confirmation(now.instant);
        }
    }

    /// Returns whether this primary serves no keys until the voters confirm it or replace it. Valid
    /// once all outputs are drained.
    #[must_use]
    pub fn awaits_confirmation(&self) -> bool {
        self.gossip.my_role() == Role::Primary
            && self.gossip.slot_count_of(&self.gossip.my_id()) > 0
            && self.voters().is_some_and(Voters::awaits_confirmation)
    }

    /// Takes a configEpoch above an unseen slot claim: [`Gossip::outbid_unseen_claim`].
    pub fn outbid_unseen_claim(&mut self, now: Now) -> Option<Epoch> {
        self.now = now;
        self.gossip.outbid_unseen_claim(now)
    }

    /// Implements `CLUSTER COUNT-FAILURE-REPORTS`, and removes expired reports.
    ///
    /// # Errors
    /// Returns [`CommandError::UnknownNode`] if `node` is not in the node table.
    pub fn count_failure_reports(&mut self, now: Now, node: &str) -> Result<usize, CommandError> {
        Ok(self.gossip.count_failure_reports(now, node)?)
    }

    /// Sets the cluster bus counters to zero: [`Gossip::reset_stats`].
    pub fn reset_stats(&mut self) {
        self.gossip.reset_stats();
    }

    /// Sends a PING to a node if the outbound link to it is connected: [`Gossip::ping`].
    pub fn ping(&mut self, now: Now, node: NodeId) {
        self.now = now;
        self.gossip.ping(now, node);
    }

    /// Announces this node's state for Sentinel clients: [`Gossip::set_sentinel_status`].
    pub fn set_sentinel_status(&mut self, now: Now, status: SentinelStatus) {
        self.now = now;
        self.gossip.set_sentinel_status(now, status);
    }

    /// Returns the next action for the driver. The order matters; see [`Output::Save`].
    #[must_use]
    pub fn poll_output(&mut self) -> Option<Output> {
        loop {
            if let Some(output) = self.outputs.pop_front() {
                return Some(output);
            }
            match self.gossip.poll_output() {
                Some(shoal_gossip::Output::Transmit(transmit)) => {
                    return Some(Output::Transmit(transmit));
                }
                Some(shoal_gossip::Output::Event(event)) => event.dispatch(&mut Handler(self)),
                None => {
                    // If this node has just been demoted, start replicating before any failover
                    // action runs. An action may resume paused writes, and this node must already
                    // be a replica by then so that it does not accept them.
                    self.follow_primary();
                    if self.outputs.is_empty()
                        && !self.dispatch_action()
                        && !self.advance_voters()
                        && !self.resume_if_revoked()
                    {
                        self.check_invariants();
                        return None;
                    }
                }
            }
        }
    }

    /// Starts recording membership changes. The driver must then drain
    /// [`Self::poll_member_event`] each time that it has drained [`Self::poll_output`].
    pub fn watch_members(&mut self) {
        self.member_events.get_or_insert_default();
    }

    /// Returns the next membership change since [`Self::watch_members`] was called.
    #[must_use]
    pub fn poll_member_event(&mut self) -> Option<MemberEvent> {
        self.member_events.as_mut()?.pop_front()
    }

    /// Returns the deadline for the next [`Input::Timeout`]. Valid once all outputs are drained.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let election = self.election.poll_timeout();
        let timeouts = [
            self.gossip.poll_timeout(),
            self.manual.poll_timeout(),
            self.voters()
                .and_then(|voters| voters.poll_timeout(self.now.instant)),
            // The election runs neither without a known primary nor on a stuck node, so nothing
            // would advance its timer.
            election.filter(|_| self.gossip.my_primary().is_some() && !self.is_stuck()),
        ];
        timeouts.into_iter().flatten().min()
    }

    fn notify(&mut self, notice: Notice) {
        self.outputs.push_back(Output::Notice(notice));
    }

    fn record(&mut self, event: MemberEvent) {
        if let Some(events) = &mut self.member_events {
            events.push_back(event);
        }
    }

    fn set_options(&mut self, membership: shoal_gossip::Config, options: Options) {
        *self.gossip.config_mut() = membership;
        self.gossip.options_changed(self.now);
        self.options = options;
        self.election.set_timing(options.timing);
        self.voter.set_timing(options.timing);
        self.manual.set_timing(options.timing);
        self.migration.set_timing(options.timing);
    }

    fn handle_timeout(&mut self) {
        self.mute_if_stuck();
        self.gossip.handle_timeout(self.now);
        self.manual.handle_timeout(self.now);
        self.poll_election();
        self.migrate_if_due();
    }

    /// Reports `cluster_state:fail` on a primary that has no data, or no right to serve it.
    fn update_forced_down(&mut self) {
        let has_resigned = self.is_shard_vacant() && self.gossip.my_role() == Role::Primary;
        self.gossip
            .set_forced_down(self.has_lost_data || has_resigned || self.was_unconfirmed);
    }

    fn mute_if_stuck(&mut self) {
        self.gossip.set_silent(self.is_stuck());
    }

    /// Returns `true` if this node cannot execute client commands, because its data plane is
    /// unresponsive or is still loading the dataset. Such a node sends nothing on the cluster bus,
    /// so it neither votes nor runs for election.
    fn is_stuck(&self) -> bool {
        let mut timeout = self.gossip.config().node_timeout;
        if self.manual.awaits_pause() {
            // A manual failover is waiting for this primary to pause writes. Detect an unresponsive
            // data plane sooner in that case.
            timeout /= 4;
        }
        // The data plane reports that it is responsive once per `data_turn`. Wait for at least
        // three such intervals, so that a very short node timeout does not make a healthy data
        // plane appear stuck.
        let timeout = timeout.max(3 * self.options.data_turn);
        self.loading || self.now.instant - self.data_alive_at > timeout
    }

    fn handle_data_status(&mut self, status: DataStatus) {
        self.data = status;
        // After moving to another shard, this replica holds the old shard's data until it has
        // synced with its new primary. Check which primary `status` describes, because just after
        // the move it may still be the old one.
        let is_current = status.primary.is_some() && status.primary == self.gossip.myself().primary;
        let is_copy = self.copied_from.take() == status.primary;
        let has_synced = match status.link {
            PrimaryLink::Up { .. } => true,
            // The link never comes up if the primary fails while its snapshot is being loaded.
            PrimaryLink::Down { .. } => is_copy,
            PrimaryLink::Never | PrimaryLink::Unknown => false,
        };
        if is_current && has_synced {
            self.gossip.clear_foreign_data();
        }
        self.gossip.set_offset(self.offset());
        self.report_progress();
        self.poll_election();
    }

    /// Returns the replication offset to announce. This is zero if this replica has moved to
    /// another shard and still holds the old shard's data.
    fn offset(&self) -> ReplOffset {
        if self.gossip.has_foreign_data() {
            ReplOffset(0)
        } else {
            self.data.offset
        }
    }

    /// Passes this replica's replication offset to the manual failover state machine, which waits
    /// for the replica to catch up with its primary.
    ///
    /// Does nothing if the replica has never synced. Such a replica has none of the data, but would
    /// appear caught up if both offsets are zero.
    fn report_progress(&mut self) {
        if !matches!(self.data.link, PrimaryLink::Never) && !self.refuses_failover {
            self.manual.processed(self.data.offset);
        }
    }

    /// Lets a manual failover wait for the offset at which the primary has paused its writes.
    fn await_paused_offset(&mut self, offset: ReplOffset) {
        let Some(primary) = self.gossip.my_primary().map(|primary| primary.id) else {
            return;
        };
        self.manual.primary_paused(primary, offset);
        self.report_progress();
        if !self.manual.may_start() {
            self.outputs.push_back(Output::AwaitOffset(offset));
        }
    }

    /// Emits [`Output::Replicate`] if the primary or its address changed and the address is known.
    fn follow_primary(&mut self) {
        if self.gossip.my_role() == Role::Primary {
            return;
        }
        let Some(primary) = self.gossip.my_primary() else {
            return;
        };
        let tls_cluster = self.gossip.config().tls_cluster;
        let port = if self.options.tls_replication {
            primary.tls_port(tls_cluster)
        } else {
            primary.plain_port(tls_cluster)
        };
        let host = &primary.address.ip;
        if host.is_empty() || port == 0 {
            return;
        }
        let is_wanted =
            |it: &ReplicationSource| (it.primary, &it.host, it.port) == (primary.id, host, port);
        if !self.replicated.as_ref().is_some_and(is_wanted) {
            let wanted = ReplicationSource {
                primary: primary.id,
                host: host.clone(),
                port,
            };
            let ReplicationSource {
                primary,
                host,
                port,
            } = wanted.clone();
            self.outputs.push_back(Output::Replicate {
                primary,
                host,
                port,
            });
            self.replicated = Some(wanted);
        }
    }

    /// Emits [`Output::StopReplicating`] if this node was replicating.
    ///
    /// A node must not be replicating while client writes are routed to it, or the clients get
    /// READONLY errors. On promotion, this output must therefore precede the routing table update
    /// ([`Output::View`]). On demotion, the routing table is updated before replication starts.
    fn stop_replicating(&mut self) {
        if self.replicated.take().is_some() {
            self.outputs.push_back(Output::StopReplicating);
        }
    }

    /// Executes one pending failover action. Returns `false` if there is none.
    fn dispatch_action(&mut self) -> bool {
        if let Some(action) = self.manual.poll_action() {
            action.dispatch(&mut Handler(self));
        } else if let Some(to) = self.unsent_mfstart.take_if(|to| self.gossip.can_send(to)) {
            self.gossip.send_mfstart(to);
        } else if let Some(action) = self.voter.poll_action() {
            match action {
                // The voter state machine waits until its vote is reported as saved. Report that
                // immediately. This is safe because `send_vote` queues an fsync of nodes.conf ahead
                // of the vote packet.
                VoterAction::Persist { epoch } => self.voter.persisted(epoch),
                VoterAction::SendVote { to, epoch } => {
                    self.notify(Notice::Voted { to, epoch });
                    self.gossip.send_vote(self.now, to);
                }
            }
        } else if let Some(action) = self.election.poll_action() {
            action.dispatch(&mut Handler(self));
        } else {
            return false;
        }
        true
    }

    /// Performs the pending work of voter mode. Returns `false` if that produced no output.
    fn advance_voters(&mut self) -> bool {
        let (paused_in, is_stuck) = (self.pause_notice.version(), self.is_stuck());
        let Some(voters) = &mut self.voters else {
            return false;
        };
        let is_promoted = voters.advance(self.now, &mut self.gossip, paused_in, is_stuck);
        let is_unconfirmed = self.awaits_confirmation();
        if core::mem::replace(&mut self.was_unconfirmed, is_unconfirmed) != is_unconfirmed {
            self.update_forced_down();
        }
        if is_promoted {
            let epoch = self.gossip.config_epoch();
            self.notify(Notice::Elected { epoch });
            self.finish_promotion(epoch);
        }
        // An election cannot continue across a change of the mode.
        let has_voters = self.has_voters();
        if core::mem::replace(&mut self.had_voters, has_voters) != has_voters {
            self.election.reset();
            self.poll_election();
            return true;
        }
        let is_vacant = self.is_shard_vacant();
        if core::mem::replace(&mut self.was_vacant, is_vacant) != is_vacant {
            self.update_forced_down();
            self.poll_election();
            return true;
        }
        self.gossip.has_output() || !self.outputs.is_empty()
    }

    /// Resumes writes once no replica can complete the manual failover that has paused them. Returns
    /// `false` if that produced no output.
    fn resume_if_revoked(&mut self) -> bool {
        if !self.awaits_revocation || self.voters().is_some_and(Voters::is_revoking_failover) {
            return false;
        }
        self.awaits_revocation = false;
        self.outputs.push_back(Output::ResumeWrites);
        true
    }

    /// Withdraws from the election in voter mode unless this replica can win it. Returns whether it
    /// can.
    ///
    /// A proposal stays valid until it is cancelled, unlike a vote request. Starting over also lets
    /// the best replica propose first when a majority returns.
    fn may_propose_promotion(&mut self) -> bool {
        let eligible = self
            .election_context()
            .eligible(self.now, &self.options.timing);
        let is_possible = self.gossip.reaches_majority() && !self.is_stuck();
        if let Some(voters) = self
            .voters
            .as_mut()
            .filter(|_| eligible.is_err() || !is_possible)
        {
            voters.withdraw_promotion();
            if !is_possible || self.election.status(self.now) != ElectionStatus::Idle {
                self.election.reset();
            }
        }
        is_possible
    }

    /// Ends a planned failover whose primary has failed since its pause, so that it does not hold back
    /// the ordinary election.
    fn abort_outdated_failover(&mut self) {
        let (Some(paused_in), Some(primary)) =
            (self.pause_notice.version(), self.gossip.my_primary())
        else {
            return;
        };
        let (primary, has_failed) = (primary.id, primary.is_failed() || self.is_shard_vacant());
        if let Some(voters) = self.voters.as_mut().filter(|_| has_failed)
            && let Some(record) = voters.agreement().record()
            && record.version_of(Key::Shard(primary)) > paused_in
        {
            voters.withdraw_promotion();
            self.manual.end(ManualEnd::Aborted);
        }
    }

    pub(crate) fn poll_election(&mut self) {
        self.is_outside_sync_set = self.sync().is_some_and(|it| it.excludes(&self.gossip));
        if self.gossip.my_primary().is_none() {
            return;
        }
        self.abort_outdated_failover();
        if self.has_voters() && !self.may_propose_promotion() || self.is_stuck() {
            return;
        }
        let before = self.election.last_refusal();
        let mut context = self.election_context();
        if context.primary_failed {
            // When several primaries fail together, their replicas stagger their elections so that
            // they do not compete for votes. Count PFAIL primaries too, because they are about to
            // be flagged FAIL.
            context
                .failed_primaries
                .extend(self.gossip.suspected_or_failed_voters());
        }
        self.election.handle_timeout(self.now, &context);
        self.repeat_failure();
        let refusal = self
            .election
            .last_refusal()
            .filter(|_| context.primary_failed);
        // Compare only the kinds, because the age of outdated data changes every second.
        let is_new =
            |now: &ElectionError| before.as_ref().map(discriminant) != Some(discriminant(now));
        if let Some(refusal) = refusal.filter(is_new) {
            self.notify(Notice::CannotStand(self.last_refusal().unwrap_or(refusal)));
        }
    }

    /// Announces the failure of the primary again while a better replica has yet to take over. That
    /// replica may have missed the FAIL message, as in a restart, and would then detect the failure
    /// only after this one has won.
    fn repeat_failure(&mut self) {
        let (now, status) = (self.now.instant, self.election.status(self.now));
        let is_waiting = matches!(status, ElectionStatus::Scheduled { rank: 1.., .. });
        let Some(primary) = self.gossip.myself().primary.filter(|_| is_waiting) else {
            self.announce_at = None;
            return;
        };
        let next = now + self.options.timing.rank_step / 5;
        if self.options.timing.early_start.is_some() && *self.announce_at.get_or_insert(next) <= now
        {
            self.announce_at = Some(next);
            Handler(self).announce_failure(primary);
        }
    }

    fn propose_promotion(&mut self, epoch: Epoch) {
        if let (Some(voters), Some(primary)) = (&mut self.voters, self.gossip.myself().primary)
            && voters.propose_promotion(primary)
        {
            self.notify(Notice::VotesRequested { epoch });
        }
    }

    fn election_context(&self) -> shoal_replication::ElectionContext {
        let manual = self.manual.may_start();
        let gossip = &self.gossip;
        let mut context = failover_context::election(gossip, self.data.link, self.offset(), manual);
        // As without voters, `TAKEOVER` can replace a lost primary with a replica that never synced.
        if manual && self.is_takeover && context.primary_failed {
            context.link = PrimaryLink::Up {
                last_io: self.now.instant,
            };
        }
        if let Some(sync) = self.sync() {
            failover_context::restrict_to_sync_set(&mut context, self.now.instant, gossip, sync);
        }
        // A quarantined primary still runs. It needs time to stop its writes, and to send the last.
        // If it has just restarted, this replica must also connect to it again.
        let (now, timeout) = (self.now.instant, gossip.config().node_timeout);
        let confirmed_at = gossip.my_primary().and_then(|primary| primary.confirmed_at);
        let is_reconnecting = !matches!(self.data.link, PrimaryLink::Up { .. })
            && confirmed_at.is_some_and(|at| now.since(at) < timeout);
        let delay = timeout / if is_reconnecting { 2 } else { 10 };
        let has_just_failed = |since| now.since(since) < delay;
        if let Some((voters, primary)) = self.voters().zip(context.primary)
            && context.failed_since.is_some_and(has_just_failed)
            && voters.is_giving_way(primary)
        {
            context.primary_failed = false;
        }
        context
    }

    /// Runs replica migration, which may move this replica to an orphaned primary (one without
    /// working replicas). While no primary is orphaned, the check runs only after the nodes or
    /// slots have changed.
    fn migrate_if_due(&mut self) {
        let changed = core::mem::take(&mut self.view_changed);
        if self.gossip.my_role() == Role::Primary || !(changed || self.migration.has_orphans()) {
            return;
        }
        let members = self.sync().and_then(|sync| sync.members());
        let is_member = members.is_some_and(|it| it.contains_key(&self.gossip.my_id()));
        if is_member || self.may_receive_slots() {
            self.view_changed = true;
            return;
        }
        // A primary's last working replica never migrates. In that case, skip the search for
        // orphaned primaries, which scans all shards.
        if self.gossip.siblings().all(Peer::is_failed) {
            self.migration = Migration::new(self.options.timing);
            return;
        }
        let barrier = self.options.migration_barrier;
        let context = failover_context::migration(&self.gossip, self.data.link, barrier);
        if let Some(to) = self.migration.target(self.now, &context) {
            self.notify(Notice::Migrates { to });
            self.gossip.become_replica_of(self.now, to);
        }
    }

    /// Handles the driver's report of the slots that have keys.
    fn handle_loaded(&mut self, loaded: &SlotSet) {
        // With voters, a primary awaits its confirmation instead.
        if core::mem::take(&mut self.loading) && !self.has_voters() {
            self.gossip.restart_writable_delay(self.now);
        }
        self.mute_if_stuck();
        let owned = self.gossip.slots_of(&self.gossip.my_id());
        let may_adopt = !(self.slot_report.is_distrusted && owned.is_empty());
        let mut lost = self.slot_report.finish().difference(&owned);
        if let Some(voters) = self.voters().filter(|_| may_adopt) {
            lost.union_with(&voters.moved_slots(self.foreign_slots(loaded)));
        }
        let (outdated, current) = (loaded.intersection(&lost), loaded.difference(&lost));
        if may_adopt || self.slot_report.drops_foreign_keys && self.has_voters() {
            let unadopted = self.slot_report.unadopted.get_or_insert_default();
            unadopted.union_with(&current);
            self.adopt_loaded_slots();
        }
        // The earlier `DropSlots` has missed the keys that were loaded after it.
        if !outdated.is_empty() && self.gossip.my_role() == Role::Primary {
            self.outputs
                .push_back(Output::DropSlots(Box::new(outdated)));
        }
    }

    /// Makes the loaded keys reachable, unless a replica's newer data may yet replace them. That
    /// replica would inherit the importing state of slots in which it has no keys.
    fn adopt_loaded_slots(&mut self) {
        let is_final = !self.has_lost_data;
        let Some(mut slots) = self.slot_report.unadopted.take_if(|_| is_final) else {
            return;
        };
        if self.slot_report.drops_foreign_keys && self.gossip.my_role() == Role::Primary {
            let foreign = self.foreign_slots(&slots);
            slots.subtract(&foreign);
            if !foreign.is_empty() {
                self.outputs.push_back(Output::DropSlots(Box::new(foreign)));
            }
        }
        self.gossip.adopt_loaded_slots(self.now, &slots);
    }

    /// Returns those of `slots` that another node owns, and that this node does not import.
    fn foreign_slots(&self, slots: &SlotSet) -> SlotSet {
        let me = self.gossip.my_id();
        let is_foreign = |slot: &_| self.gossip.slot_owner(*slot).is_some_and(|it| it != me);
        let open: SlotSet = self.gossip.importing().map(|(slot, _)| slot).collect();
        slots.difference(&open).iter().filter(is_foreign).collect()
    }

    fn take_over(&mut self, epoch: Epoch) {
        debug_assert!(
            !self.has_voters(),
            "with voters, a promotion outside the record would give the shard two primaries"
        );
        self.gossip.promote_self(self.now, epoch);
        self.finish_promotion(epoch);
    }

    fn finish_promotion(&mut self, epoch: Epoch) {
        self.notify(Notice::TookOver { epoch });
        self.outputs.push_back(Output::NameSlots);
        self.slot_report.begin();
        self.election.reset();
        self.manual.end(ManualEnd::Done);
    }

    /// Starts a forced failover because the primary is shutting down and asked this replica to take
    /// over. That request was the last command in the replication stream, so no writes are lost.
    fn take_over_on_shutdown(&mut self) {
        let context = failover_context::manual(&self.gossip);
        let accepted = self.manual.request(self.now, ManualKind::Force, &context);
        self.notify(match accepted {
            Ok(()) => Notice::InheritanceAccepted,
            Err(why) => Notice::InheritanceRefused(why),
        });
    }

    /// In debug builds, panics if the state machines contradict each other. They agree only once
    /// all outputs are drained.
    fn check_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        // nodes.conf must have the last vote, or a restart would allow another in its epoch.
        assert!(self.voter.last_vote_epoch() <= self.gossip.last_vote_epoch());
        // A full resync from its former primary would replace the data of a promoted node.
        assert!(self.gossip.my_role() == Role::Replica || self.replicated.is_none());
        // The PAUSED flag declares the offset final, which holds only during a manual failover.
        let is_pausing = self.manual.awaits_pause() || self.manual.paused_offset().is_some();
        assert!(is_pausing || !self.gossip.is_paused());
        // The primary's pause in one manual failover proves nothing for the next.
        assert!(self.manual.is_active() || self.pause_notice.version().is_none());
        if let Some(voters) = &self.voters {
            // A bound node that followed gossip could give a slot a second owner.
            assert_eq!(self.has_voters(), voters.agreement().is_bound());
        }
    }
}

/// Implements the callback traits of the membership and failover state machines for a
/// [`Coordinator`]. A separate type keeps those trait methods out of the public API.
struct Handler<'a>(&'a mut Coordinator);

impl EventHandler for Handler<'_> {
    fn connect(&mut self, link: LinkId, ip: String, port: u16) {
        self.0.outputs.push_back(Output::Connect { link, ip, port });
    }

    fn close(&mut self, link: LinkId) {
        self.0.outputs.push_back(Output::Close { link });
    }

    fn look_up(&mut self, target: UnresolvedAddress) {
        self.0.outputs.push_back(Output::LookUp(target));
    }

    fn config_changed(&mut self, fsync: bool) {
        self.0.outputs.push_back(Output::Save { fsync });
    }

    fn view_changed(&mut self) {
        self.0.view_changed = true;
        if self.0.gossip.my_role() == Role::Primary {
            self.0.stop_replicating();
        }
        self.0.outputs.push_back(Output::View);
    }

    fn state_changed(&mut self, state: ClusterState) {
        self.0.notify(Notice::StateChanged(state));
    }

    fn node_failed(&mut self, node: NodeId) {
        self.0.notify(Notice::NodeFailed(node));
        self.0.record(MemberEvent::Failed(node));
        self.0.poll_election();
    }

    fn node_recovered(&mut self, node: NodeId) {
        self.0.notify(Notice::NodeRecovered(node));
        self.0.record(MemberEvent::Recovered(node));
    }

    fn role_changed(&mut self, node: NodeId) {
        self.0.record(MemberEvent::RoleChanged(node));
    }

    fn node_added(&mut self, node: NodeId) {
        self.0.record(MemberEvent::Added(node));
    }

    fn node_removed(&mut self, node: NodeId) {
        self.0.record(MemberEvent::Removed(node));
        if let Some(voters) = &mut self.0.voters {
            voters.forget(&node);
        }
    }

    fn record_message(&mut self, from: NodeId, message: Bytes) {
        if let Some(voters) = &mut self.0.voters {
            voters.handle_message(self.0.now.instant, &self.0.gossip, from, &message);
        }
    }

    fn record_status(&mut self, from: NodeId, status: Option<Bytes>) {
        let node = &mut *self.0;
        let voters = node.voters.as_mut();
        let version = voters.and_then(|it| it.handle_heartbeat(from, status.as_deref()));
        if let Some((offset, version)) = node.pause_notice.in_packet.take().zip(version) {
            // A forced failover does not depend on the pause.
            let is_forced = node.manual.may_start() && node.pause_notice.version().is_none();
            if node.manual.is_active() && !is_forced {
                node.pause_notice.record(offset, version);
            }
            node.await_paused_offset(offset);
        }
    }

    // `follow_primary` reads the address from the node table after every input.
    fn primary_address_changed(&mut self) {}

    fn slots_lost(&mut self, slots: Box<SlotSet>) {
        self.0.slot_report.handle_lost(&slots);
        self.0.outputs.push_back(Output::DropSlots(slots));
    }

    fn become_replica_of(&mut self, primary: NodeId) {
        self.0.slot_report.unadopted = None;
        self.0.notify(Notice::BecameReplica { primary });
        self.0.election.reset();
        self.0.manual.end(ManualEnd::Done);
    }

    fn become_primary(&mut self) {
        self.0.election.reset();
        self.0.manual.end(ManualEnd::Aborted);
        self.0.stop_replicating();
        self.0.outputs.push_back(Output::DropAll);
    }

    fn vote_requested(&mut self, request: &VoteRequest) {
        let node = &mut *self.0;
        node.election
            .competing_request_received(request.current_epoch);
        node.has_candidate |= node.gossip.is_paused()
            && failover_context::pause(&node.gossip, &request.from).from_my_replica;
        if node.is_stuck() {
            return;
        }
        let context = failover_context::vote(&node.gossip, request);
        let asked = shoal_replication::VoteRequest {
            from: request.from,
            current_epoch: request.current_epoch,
            config_epoch: request.config_epoch,
            force: request.force,
        };
        // Log a denied vote, unless this node simply has no vote because it is not a primary with
        // slots. That case is normal, because vote requests are broadcast to all nodes.
        let considered = node.voter.handle_request(node.now, &asked, &context);
        let refusal = considered.err();
        if let Some(why) = refusal.filter(|why| *why != VoteError::NotVoting) {
            let to = request.from;
            node.notify(Notice::VoteDenied { to, why });
        }
    }

    fn vote_received(&mut self, from: NodeId, epoch: Epoch) {
        let node = &mut *self.0;
        let voting = node.gossip.is_voter(&from);
        let context = node.election_context();
        node.election
            .vote_received(node.now, from, voting, epoch, &context);
    }

    fn manual_failover_requested(&mut self, from: NodeId) {
        let node = &mut *self.0;
        let context = failover_context::pause(&node.gossip, &from);
        let accepted = node.manual.mfstart_received(node.now, from, &context);
        node.notify(match accepted {
            Ok(()) => Notice::ManualRequested { by: from },
            Err(why) => Notice::ManualIgnored { by: from, why },
        });
    }

    fn primary_paused(&mut self, offset: ReplOffset) {
        match self.0.has_voters() {
            true => self.0.pause_notice.in_packet = Some(offset),
            false => self.0.await_paused_offset(offset),
        }
    }

    fn published(&mut self, channel: Bytes, message: Bytes, shard: bool) {
        self.0.outputs.push_back(Output::Deliver {
            channel,
            message,
            shard,
        });
    }

    fn own_id_seen(&mut self, ip: String) {
        self.0.notify(Notice::OwnIdSeen { ip });
    }

    fn notice(&mut self, notice: shoal_gossip::Notice) {
        self.0.notify(Notice::Membership(notice));
    }
}

impl ElectionHandler for Handler<'_> {
    fn announce_offset(&mut self) {
        self.0.notify(Notice::ElectionScheduled);
        self.0.gossip.broadcast_pong(self.0.now, true);
    }

    fn announce_failure(&mut self, primary: NodeId) {
        // A primary that has resigned is still running.
        if !self.0.is_shard_vacant() {
            self.0.gossip.announce_failure(self.0.now, primary);
        }
    }

    fn request_votes(&mut self, epoch: Epoch, force: bool) {
        if self.0.has_voters() {
            return self.0.propose_promotion(epoch);
        }
        let epoch = epoch.max(self.0.gossip.raise_current_epoch());
        self.0.notify(Notice::VotesRequested { epoch });
        let now = self.0.now;
        self.0.gossip.broadcast_vote_request(now, epoch, force);
    }

    fn repeat_request(&mut self, epoch: Epoch, force: bool) {
        if self.0.has_voters() {
            return self.0.propose_promotion(epoch);
        }
        let now = self.0.now;
        self.0.gossip.broadcast_vote_request(now, epoch, force);
    }

    fn won(&mut self, epoch: Epoch) {
        self.0.notify(Notice::Elected { epoch });
        self.0.take_over(epoch);
    }
}

impl ManualHandler for Handler<'_> {
    fn send_mfstart(&mut self, to: NodeId) {
        self.0.unsent_mfstart = Some(to);
    }

    fn start_election(&mut self) {
        self.0.poll_election();
    }

    fn take_over_without_votes(&mut self) {
        let (Bump::Bumped(epoch) | Bump::Still(epoch)) = self.0.gossip.bump_epoch();
        self.0.take_over(epoch);
    }

    fn pause_writes(&mut self, until: Instant) {
        self.0.awaits_revocation = false;
        self.0.outputs.push_back(Output::PauseWrites { until });
    }

    /// Starts pinging the replica that requested a manual failover. The pings carry this primary's
    /// final replication offset. `Gossip` repeats them on every tick, so only the first call has an
    /// effect.
    fn ping_replica(&mut self, _: NodeId) {
        if !self.0.gossip.is_paused() {
            self.0.gossip.set_paused(true);
        }
    }

    fn resume_writes(&mut self) {
        let node = &mut *self.0;
        // A replica that has seen the final offset may have proposed its promotion, and a proposal
        // has no time limit.
        let may_be_replaced = node.gossip.is_paused() && node.has_voters();
        if let Some(voters) = node.voters.as_mut().filter(|_| may_be_replaced) {
            voters.revoke_failover();
        }
        node.gossip.set_paused(false);
        // Without voters, nothing can revoke an election. The pause then lasts until its own, later
        // deadline, so that the result can arrive.
        if core::mem::take(&mut node.has_candidate) && node.gossip.my_role() == Role::Primary {
            return;
        }
        node.awaits_revocation = true;
        node.resume_if_revoked();
    }

    fn ended(&mut self, how: ManualEnd) {
        self.0.unsent_mfstart = None;
        self.0.pause_notice = PauseNotice::default();
        if how == ManualEnd::TimedOut {
            self.0.notify(Notice::ManualTimedOut);
            self.0.poll_election();
        }
    }
}
