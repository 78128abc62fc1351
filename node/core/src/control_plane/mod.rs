//! The control plane: membership, failure detection, elections, slot ownership and nodes.conf.
//!
//! The [`Coordinator`] makes the decisions. This module executes `CLUSTER` commands, and delays the
//! coordinator's output until the changes to nodes.conf that it depends on are saved. The control
//! plane runs on its own thread, so that a slow command cannot make a healthy node appear to have
//! failed.
//!
//! After each call, the driver must drain all `poll_*` methods. It must perform each
//! [`ControlEvent::Save`] in order and confirm it with [`ControlPlane::saved`]. Outputs that depend
//! on the save, such as votes, epochs and command replies, are withheld until then.

mod admin;
mod barrier;
mod bus_drain;
mod catch_up;
mod event;
mod history;
mod imports;
mod lookup;
mod management;
pub(crate) mod options;
mod primary_probe;
mod replicated_migrations;
mod save_retry;
mod sentinel;
mod shard;
mod views;
mod waiters;

use std::collections::VecDeque;
use std::fmt::Write;
use std::net::IpAddr;
use std::sync::Arc;

use shoal_config::Config;
use shoal_coordinator::{
    Command, Coordinator, DataStatus, Input, Notice, Output, RestoreRecordError, SyncView,
};
use shoal_gossip::nodes_conf::{NodesConf, NodesConfError};
use shoal_gossip::wire::PacketError;
use shoal_gossip::{Gossip, LinkChange, LinkId, RestoreError, Transmit};
use shoal_replication::{ElectionError, ManualKind, PrimaryLink};
use shoal_settings::managed_options::{UNEXPANDED, unexpanded_secrets};
use shoal_slots::{ClusterAuth, ClusterState, Instant, NodeId, Now, SlotSet};

use crate::data_plane::LogLevel;
use crate::messages::{
    HEARTBEAT_INTERVAL_MAX, PrimaryLinkStatus, ReplicationStatus, Ticket, ToControl, ToData,
};
use barrier::Barrier;
use bus_drain::BusDrain;
pub use event::{ControlEvent, ControlEventHandler, Decision, Generation, Save};
use history::EventHistory;
pub use lookup::Lookup;
use primary_probe::{PrimaryProbe, Progress};
use replicated_migrations::ReplicatedMigrations;
use save_retry::{SUSPENDED, SaveRetry};
use sentinel::SentinelAgent;
use shard::ShardReporter;

/// Initial capacity for a log line, in bytes. Few lines are longer.
const USUAL_LINE_LEN: usize = 192;

/// The reason why a node cannot start from its nodes.conf.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The file cannot be parsed.
    #[error("{0}")]
    Unreadable(#[from] NodesConfError),
    /// The file parses, but the node's state cannot be restored from it.
    #[error("{0}")]
    Unusable(#[from] RestoreError),
    /// The cluster record in the file is damaged.
    #[error("{0}")]
    Record(#[from] RestoreRecordError),
    /// `cluster-arbiter` is set, but the file describes a node with data.
    #[error("cluster-arbiter is set, but this node owns slots or is a replica")]
    ArbiterWithData,
    /// The node is new, and a secret of the cluster bus has the form of a variable.
    #[error("{UNEXPANDED}")]
    UnexpandedSecret,
}

impl StartError {
    /// Returns whether nodes.conf is damaged, rather than unsuited to this build or its options.
    #[must_use]
    pub const fn is_damage(&self) -> bool {
        use shoal_coordinator::shoal_record::DecodeError;
        match self {
            Self::Record(error) => {
                !matches!(error, RestoreRecordError::Bytes(DecodeError::Format(_)))
            }
            _ => matches!(self, Self::Unreadable(_) | Self::Unusable(_)),
        }
    }
}

/// The sans-IO state machine for a node's cluster state. See the [module documentation](self).
///
/// ```
/// use shoal_core::{Config, ControlEvent, ControlPlane, Now};
///
/// // A node without nodes.conf generates an ID, and requests that the driver save it.
/// let mut plane = ControlPlane::new(Config::new(), None, 1, Now::default()).unwrap();
/// let mut events = std::iter::from_fn(|| plane.poll_event());
/// assert!(events.any(|event| matches!(event, ControlEvent::Save { .. })));
/// ```
#[derive(Debug)]
pub struct ControlPlane {
    config: Config,
    coordinator: Coordinator,
    /// The size of the bus buffers last reported to the data plane, in bytes.
    reported_buffers: u64,
    bus_drain: Option<BusDrain>,
    /// The number of online replicas that the data plane last reported.
    replicas_online: u32,
    catch_up: catch_up::CatchUp,
    /// Whether an earlier process has won the promotion that is about to take effect.
    is_promotion_inherited: bool,
    replicated_migrations: ReplicatedMigrations,
    primary_probe: PrimaryProbe<Ticket>,
    /// Delays the failover that the primary has requested in the replication stream. After a restart,
    /// that request can arrive before the cluster bus has connected, and MFSTART would be lost.
    failover_probe: PrimaryProbe<()>,
    barrier: Barrier,
    save_retry: SaveRetry,
    views: views::ViewPacer,
    history: EventHistory,
    waiters: waiters::Waiters,
    /// The state of synchronous replication last sent to the data plane.
    reported_sync: Option<SyncView>,
    reported_forgotten: bool,
    reported_foreign_data: bool,
    shard: ShardReporter,
    /// Present only if `sentinel-port` is set.
    sentinel: Option<Box<SentinelAgent>>,
    /// Present only if `cluster-managed` is set.
    management: Option<Box<management::Management>>,
    events: VecDeque<ControlEvent>,
    /// The time passed to the current call.
    now: Now,
}

impl ControlPlane {
    /// Creates the control plane from the contents of nodes.conf, or as a new node if there is no
    /// file.
    ///
    /// The file's bytes become text, and the text of a save becomes bytes, through
    /// [`raw_text`](shoal_gossip::raw_text).
    ///
    /// An empty file, as left by an interrupted first start, counts as missing. The same seed and
    /// inputs always produce the same outputs.
    ///
    /// # Errors
    /// Returns an error if nodes.conf is invalid. The node must not start in that case, because a
    /// new node ID would orphan its data.
    pub fn new(
        config: Config,
        nodes_conf: Option<&str>,
        seed: u64,
        now: Now,
    ) -> Result<Self, StartError> {
        let gossip_config = options::membership(&config);
        let text = nodes_conf.filter(|text| !text.is_empty());
        if text.is_none() && !unexpanded_secrets(&config).is_empty() {
            return Err(StartError::UnexpandedSecret);
        }
        let gossip = match text {
            None => {
                let mut gossip = Gossip::new(gossip_config, seed, now);
                gossip.set_database_layout(options::first_database_layout(&config));
                gossip
            }
            Some(text) => {
                let mut gossip =
                    Gossip::restore(gossip_config, NodesConf::parse(text)?, seed, now)?;
                gossip.restore_database_layout(text)?;
                gossip.restore_client_info(text);
                gossip
            }
        };
        let has_data = gossip.myself().is_replica() || gossip.slot_count_of(&gossip.my_id()) > 0;
        if gossip.config().arbiter && has_data {
            return Err(StartError::ArbiterWithData);
        }
        let options = options::coordinator(&config);
        let mut coordinator = Coordinator::new(gossip, options, seed.rotate_left(17), now);
        coordinator.support_voters(text, seed.rotate_left(41))?;
        coordinator.support_sync_replication(config.sync_options());
        let mut plane = Self {
            coordinator,
            reported_buffers: 0,
            bus_drain: None,
            sentinel: SentinelAgent::new(&config, now),
            management: (config.read(shoal_config::options::CLUSTER_MANAGED)).then(Box::default),
            config,
            replicas_online: 0,
            catch_up: catch_up::CatchUp::default(),
            is_promotion_inherited: false,
            replicated_migrations: ReplicatedMigrations::default(),
            primary_probe: PrimaryProbe::new(),
            failover_probe: PrimaryProbe::new(),
            barrier: Barrier::default(),
            save_retry: SaveRetry::default(),
            views: views::ViewPacer::default(),
            history: EventHistory::default(),
            waiters: waiters::Waiters::default(),
            reported_sync: None,
            reported_forgotten: false,
            reported_foreign_data: false,
            shard: ShardReporter::default(),
            events: VecDeque::new(),
            now,
        };
        plane.barrier.is_best_effort = options::saves_best_effort(&plane.config);
        let id = plane.my_id();
        if text.is_none() && nodes_conf.is_some() {
            let text = "nodes.conf is empty: starting as a new node";
            plane.log(LogLevel::Warning, text.into());
        }
        match text {
            None => plane.notice(format!("No cluster configuration found, I'm {id}")),
            Some(_) => plane.notice(format!("Node configuration loaded, I'm {id}")),
        }
        plane.warn_about_weak_secrets();
        plane.warn_about_invalid_zone();
        plane.warn_about_unused_sync_option();
        plane.warn_about_unused_databases();
        if plane.gossip().migrating().next().is_some() {
            // The slots' migrating state may not be durable, because the previous process may have
            // written nodes.conf without an fsync. This message makes the data plane request an
            // fsync before it moves any key of those slots.
            plane.barrier.send_to_data(ToData::MovesUnsaved);
        }
        plane.await_earlier_proposal();
        plane.finish_call();
        Ok(plane)
    }

    /// Returns this node's ID.
    #[must_use]
    pub fn my_id(&self) -> NodeId {
        self.gossip().my_id()
    }

    /// Returns the membership state, for inspection by simulators and metrics.
    #[must_use]
    pub const fn gossip(&self) -> &Gossip {
        self.coordinator.gossip()
    }

    /// Returns the state of voter mode, for inspection by simulators and metrics.
    #[must_use]
    pub fn voters(&self) -> Option<&shoal_coordinator::Voters> {
        self.coordinator.voters()
    }

    /// Returns the cluster state as this node sees it.
    #[must_use]
    pub fn state(&self) -> ClusterState {
        self.gossip().state()
    }

    /// Handles a complete packet received on `link`.
    ///
    /// # Errors
    /// Returns an error for an invalid packet. After a fatal error, the driver must close the link
    /// and report [`LinkChange::Closed`]. A non-fatal error only means that the packet was skipped.
    pub fn handle_packet(
        &mut self,
        now: Now,
        link: LinkId,
        packet: &[u8],
    ) -> Result<(), PacketError> {
        self.set_time(now);
        let result = self.coordinator.handle(now, Input::Packet { link, packet });
        self.finish_call();
        result
    }

    /// Handles a state change of a cluster bus link.
    pub fn handle_link(&mut self, now: Now, link: LinkId, change: LinkChange) {
        self.set_time(now);
        self.report(Input::Link { link, change });
        self.finish_call();
    }

    /// Handles a message from the data plane.
    pub fn handle_data(&mut self, now: Now, message: ToControl) {
        self.set_time(now);
        if self.save_retry.intercept(&message, &mut self.barrier) {
            return;
        }
        match message {
            ToControl::Replication(status) => self.handle_status(status),
            ToControl::Cluster(call) => self.handle_call(&call),
            #[expect(deprecated, reason = "kept for compatibility")]
            ToControl::Admin(request) => self.handle_admin_request(request),
            ToControl::PausedAt { offset } => self.report(Input::WritesPaused(offset)),
            ToControl::Inherit => self.report(Input::PrimaryEnds),
            ToControl::StartManualFailover => {
                if let Some(primary) = self.gossip().my_primary().map(|it| it.id) {
                    self.failover_probe.start((), primary);
                }
            }
            ToControl::Option { name, value } => self.set_option(name, &value),
            ToControl::ConfirmOptions { ticket, reply } => {
                self.send_to_data(ToData::AdminReply { ticket, reply });
            }
            ToControl::Publish {
                channel,
                message,
                shard,
            } => self.report(Input::Publish {
                channel,
                message,
                shard,
            }),
            ToControl::DrainBus(max) => self.bus_drain = Some(BusDrain::new(max, now.instant)),
            ToControl::Starting => self.report(Input::Loading),
            ToControl::DataLost(lost) => self.handle_data_lost(lost),
            ToControl::LoadedMemberData => self.coordinator.distrust_loaded_keys(),
            ToControl::Loaded { slots } => self.claim_loaded_slots(&slots),
            ToControl::SlotChange { args } => self.follow_set_slot(&args),
            ToControl::ToldInVain { args } => self.resend_slot_state(&args),
            ToControl::SaveMoves => {
                self.barrier.request_save(true);
                self.send_to_data(ToData::MovesSaved);
            }
            ToControl::TakeOverSlots { plan, deadline } => {
                self.take_over_slots(&plan, deadline, None)
            }
            ToControl::TakeOverSlotsSince {
                plan,
                deadline,
                record_version,
            } => self.take_over_slots(&plan, deadline, Some(record_version)),
            ToControl::Incarnation(incarnation) => {
                self.coordinator.set_incarnation(now, incarnation)
            }
            ToControl::LocalCopy(copy) => self.coordinator.set_local_copy(now, copy),
            ToControl::SyncRequest { revision, request } => {
                self.coordinator.handle_sync_request(now, revision, request)
            }
            ToControl::ExportAccepted(plan) => {
                self.coordinator.expect_claim(&plan.target, &plan.slots);
            }
            ToControl::FenceTarget(id) => self.fence_target(id),
            #[expect(deprecated, reason = "kept for compatibility")]
            ToControl::AbortImport { .. } | ToControl::ReplicaBusy => {}
            ToControl::Copied => self.report(Input::Copied),
            ToControl::Heartbeat => self.record_data_heartbeat(now.instant),
            ToControl::ConfirmPrimary { ticket, primary } => {
                self.primary_probe.start(ticket, primary);
            }
            ToControl::ConfirmFormerPrimary(ticket, primary) => {
                self.primary_probe.start_former(ticket, primary);
            }
            ToControl::DetachFromPrimary(ticket) => self.detach_from_primary(ticket),
            ToControl::Thawed { at, gap } => self.handle_data_thaw(at, gap),
            ToControl::Register(write) => self.write_register(&write),
            ToControl::ManagerInfo(text) => {
                if let Some(management) = &mut self.management {
                    management.info = text;
                }
            }
            ToControl::Quarantine(node) => self.coordinator.set_quarantined(node),
            ToControl::ManualChange => {
                if let Some(management) = &mut self.management {
                    management.manual_changes += 1;
                }
            }
            ToControl::ResetStats => self.coordinator.reset_stats(),
            ToControl::Voters {
                ticket,
                version,
                request,
            } => self.handle_voter_request(ticket, version, &request),
            ToControl::RefuseFailover(refuses) => self.coordinator.refuse_failover(refuses),
            ToControl::SentinelFailover {
                ticket,
                is_coordinated,
            } => self.request_sentinel_failover(ticket, is_coordinated),
        }
        self.finish_call();
    }

    /// Records the time of the data plane's last heartbeat. Drivers can call this instead of waking
    /// the control thread for each [`ToControl::Heartbeat`].
    pub fn record_data_heartbeat(&mut self, at: Instant) {
        // Without heartbeats, the coordinator of a suspended node stops producing packets.
        if self.save_retry.is_suspended() {
            return;
        }
        // `at` is the time of the heartbeat, not the current time, so do not store it in
        // `self.now`.
        self.report(Input::DataTurned(at));
        if let Some(management) = &mut self.management {
            management.heartbeat = Some(at);
        }
    }

    /// Handles the result of a [`ControlEvent::LookUp`]: the addresses, or an error message.
    pub fn handle_lookup_result(
        &mut self,
        now: Now,
        lookup: &Lookup,
        found: Result<&[IpAddr], &str>,
    ) {
        self.set_time(now);
        match &lookup.meet {
            Some(meet) => self.finish_meet(lookup.host(), meet, found),
            None => {
                let ips = found.unwrap_or_default();
                let place = &lookup.place;
                self.report(Input::LookedUp { place, ips });
            }
        }
        self.finish_call();
    }

    /// Handles the deadline from [`Self::poll_timeout`]. Early or repeated calls are harmless.
    pub fn handle_timeout(&mut self, now: Now) {
        self.set_time(now);
        self.report(Input::Timeout);
        self.test_disk_if_silent();
        if self
            .save_retry
            .handle_timeout(now.instant, &mut self.barrier)
        {
            self.log(LogLevel::Warning, SUSPENDED.into());
        }
        self.drain_bus();
        self.report_buffers();
        self.finish_call();
        if self.views.deadline().is_some_and(|due| due <= now.instant) {
            self.send_view();
            self.report_facts();
            self.barrier.finish_call();
        }
    }

    /// Confirms that a [`ControlEvent::Save`] has completed, including any requested fsync.
    pub fn saved(&mut self, now: Now, generation: Generation) {
        self.set_time(now);
        self.finish_save(generation);
        self.finish_call();
    }

    /// Reports that a [`ControlEvent::Save`] failed. This causes [`ControlEvent::Fatal`], unless
    /// only `CLUSTER SAVECONFIG` needed the save, or `cluster-config-save-behavior` is `best-effort`.
    pub fn save_failed(&mut self, now: Now, generation: Generation, reason: &str) {
        self.set_time(now);
        // Answering `CLUSTER SAVECONFIG` releases all earlier output, so no earlier change may be
        // unsaved.
        let is_answered = self.barrier.has_released_all_before(generation)
            && self.reply_to_failed_save(generation, reason);
        if SaveRetry::can_continue(&self.barrier) {
            self.save_retry.schedule(now.instant);
            if !is_answered
                && self
                    .save_retry
                    .handle_failure(generation, reason, &mut self.barrier)
            {
                self.log(LogLevel::Warning, SUSPENDED.into());
            }
        } else if !is_answered {
            self.events.push_back(ControlEvent::Fatal(format!(
                "Fatal: can't update cluster config file. {reason}"
            )));
        }
        self.finish_call();
    }

    /// Returns the time at which to call [`Self::handle_timeout`].
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let timeouts = [
            self.coordinator.poll_timeout(),
            self.views.deadline(),
            self.barrier.next_request(),
            self.save_retry.deadline(),
            self.bus_drain.as_ref().map(|it| it.due),
        ];
        timeouts.into_iter().flatten().min()
    }

    /// Returns the next cluster bus packet to send. Returns `None` if there is none, or if it must
    /// wait until nodes.conf is saved.
    #[must_use]
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        self.barrier.poll_transmit()
    }

    /// Returns the next message for the data plane. Returns `None` if there is none, or if it must
    /// wait until nodes.conf is saved.
    #[must_use]
    pub fn poll_to_data(&mut self) -> Option<ToData> {
        self.barrier.poll_to_data()
    }

    /// Returns whether [`Self::poll_to_data`] would return a message.
    #[must_use]
    pub fn has_message_for_data(&self) -> bool {
        self.barrier.has_message_for_data()
    }

    /// Returns the next action for the driver to perform.
    #[must_use]
    pub fn poll_event(&mut self) -> Option<ControlEvent> {
        let save = self.poll_save().map(ControlEvent::from);
        save.or_else(|| self.events.pop_front())
    }

    /// Returns the next request to save nodes.conf.
    ///
    /// [`Self::poll_event`] returns the same requests as [`ControlEvent::Save`]. This method is
    /// cheaper, because it does not concatenate the file's contents into one string.
    #[must_use]
    pub fn poll_save(&mut self) -> Option<Save> {
        let nodes = self.gossip().nodes().len();
        let generation = self.barrier.take_request(self.now.instant, nodes)?;
        // Generate the file's text only when the save starts, so that a burst of changes is
        // serialized once.
        let text = self.coordinator.parts_to_save(options::DIALECT);
        Some(Save {
            generation,
            text,
            fsync: true,
        })
    }

    fn set_time(&mut self, now: Now) {
        let before = core::mem::replace(&mut self.now, now).instant;
        self.report_lateness(before);
        if now.instant.since(before) > HEARTBEAT_INTERVAL_MAX {
            self.handle_thaw(before);
        }
    }

    /// Releases the output that waits for the save `generation`, and ends a suspension if possible.
    fn finish_save(&mut self, generation: Generation) {
        if self.save_retry.finish_save(generation, &mut self.barrier) {
            self.notice("This node is no longer suspended".into());
            self.require_confirmation_if_silent();
            // Replace the view with which the node was suspended.
            self.views
                .changed(self.now.instant, self.coordinator.gossip());
            self.send_view();
        }
    }

    fn request_sentinel_failover(&mut self, ticket: Ticket, is_coordinated: bool) {
        let (config, coordinator) = (&self.config, &mut self.coordinator);
        let selected = match &mut self.sentinel {
            Some(agent) => agent.request_failover(self.now, config, coordinator, is_coordinated),
            None => Err("ERR sentinel-port is not set".into()),
        };
        if let Ok(replica) = selected {
            self.notice(format!(
                "SENTINEL FAILOVER has selected the replica {replica}"
            ));
        }
        // Queue the command's effects before its reply.
        self.finish_call();
        self.reply(ticket, selected.map(drop).map_err(admin::CommandError));
    }

    fn handle_status(&mut self, status: ReplicationStatus) {
        if let Some(agent) = &mut self.sentinel {
            agent.replication = Some(status);
        }
        (self.primary_probe).handle_status(self.now, &status, self.coordinator.gossip());
        if (self.catch_up).handle_status(&status, self.coordinator.gossip()) {
            self.send_to_data(ToData::CaughtUp);
        }
        let before = core::mem::replace(&mut self.replicas_online, status.replicas_online);
        self.report(Input::Data(DataStatus {
            primary: status.primary,
            offset: status.offset,
            link: match status.link {
                PrimaryLinkStatus::Up { last_io } => PrimaryLink::Up { last_io },
                PrimaryLinkStatus::Down {
                    since: Some(since), ..
                } => PrimaryLink::Down { since },
                PrimaryLinkStatus::Down { has_data: true, .. } => PrimaryLink::Unknown,
                PrimaryLinkStatus::Down { .. } | PrimaryLinkStatus::None => PrimaryLink::Never,
            },
        }));
        if status.replicas_online > before {
            self.send_open_slots();
        }
    }

    /// Handles keys that were found in slots that this node does not own. `loaded` is the set of
    /// slots that have keys.
    ///
    /// An unassigned slot is claimed, and another node's slot is marked as importing. Both cases
    /// are logged, because an operator may have restored the wrong file. A managed node instead sets
    /// the keys of another node's slot aside.
    ///
    /// A node without slots does neither with the files of a cluster member. It has probably lost
    /// nodes.conf, and would become a second primary.
    fn claim_loaded_slots(&mut self, loaded: &SlotSet) {
        let me = self.gossip().my_id();
        let before = self.gossip().slots_of(&me);
        if self.config.sync_options().mode.is_on() {
            self.coordinator.distrust_loaded_keys();
        }
        // An open slot would stop the autopilot until an operator closes it.
        if self.management.is_some() {
            self.coordinator.drop_foreign_keys();
        }
        self.report(Input::Loaded(loaded));
        let ours = self.gossip().slots_of(&me);
        if ours.is_empty() && !loaded.is_empty() && self.gossip().nodes().len() == 1 {
            let text = "Not serving the loaded keys: this node may have lost its nodes.conf, and another \
                        node may own their slots. If that node serves the current data, run \
                        FLUSHALL on this one, and then `shoal replace`. Otherwise this may be the \
                        newest copy: run SAVE, and keep the file for `shoal import`. To start a new \
                        cluster with these keys, run CLUSTER ADDSLOTSRANGE 0 16383";
            self.log(LogLevel::Warning, text.into());
        }
        self.log_adopted_slots(&before, loaded);
    }

    /// Handles the start or the end of a restarted primary's wait for a replica with newer data. The
    /// work of [`Self::claim_loaded_slots`] takes effect only at the end.
    fn handle_data_lost(&mut self, is_lost: bool) {
        let before = self.gossip().slots_of(&self.gossip().my_id());
        let importing: SlotSet = self.gossip().importing().map(|(slot, _)| slot).collect();
        self.report(Input::DataLost(is_lost));
        self.log_adopted_slots(&before, &SlotSet::full().difference(&importing));
    }

    /// Logs the slots that this node owns beyond `before`, and those of `loaded` that it imports.
    fn log_adopted_slots(&mut self, before: &SlotSet, loaded: &SlotSet) {
        let ours = self.gossip().slots_of(&self.gossip().my_id());
        let taken = ours.difference(before);
        if !taken.is_empty() {
            self.notice(format!(
                "Found keys in slots {taken}, which belonged to no node. Assigning these slots to this node"
            ));
        }
        let importing = self.gossip().importing().map(|(slot, _)| slot);
        let foreign: SlotSet = importing.filter(|slot| loaded.contains(*slot)).collect();
        if !foreign.is_empty() && self.gossip().myself().is_primary() {
            let text = format!(
                "Found keys in slots {foreign}, which belong to other nodes. The slots are now marked as importing, and \
                 clients cannot see these keys. They may be the only copies, or outdated ones from before a \
                 migration. Run shoal doctor for the commands that move or delete them"
            );
            self.log(LogLevel::Warning, text);
        }
    }

    fn set_option(&mut self, name: &str, value: &str) {
        let value = shoal_gossip::raw_text::to_bytes(value);
        let context = shoal_config::SetContext {
            protected_allowed: true,
            loading: false,
        };
        if self
            .config
            .update(&[(name.as_bytes(), &*value)], context)
            .is_err()
        {
            return;
        }
        self.apply_options();
        if name.starts_with("cluster-auth") {
            self.warn_about_weak_secrets();
        }
        if name == "availability-zone" {
            self.warn_about_invalid_zone();
        }
    }

    /// Passes the current configuration to the coordinator.
    fn apply_options(&mut self) {
        self.barrier.is_best_effort = options::saves_best_effort(&self.config);
        let mut membership = options::membership(&self.config);
        membership.cluster_id = self.cluster_id().unwrap_or_default();
        let options = options::coordinator(&self.config);
        self.report(Input::Options(Box::new(membership), options));
    }

    /// Warns about a short `cluster-auth` secret, which could be brute-forced from the MAC of one
    /// captured packet.
    fn warn_about_weak_secrets(&mut self) {
        const SECRET_LEN_MIN: usize = 16;
        if !unexpanded_secrets(&self.config).is_empty() {
            let text = "WARNING: a cluster-auth secret has the form of a variable, but variables are not \
                        expanded. ANYONE CAN GUESS THIS SECRET, and then read all data. Rotate it now.";
            self.log(LogLevel::Warning, text.into());
        }
        let secrets = &self.gossip().config().auth.secrets;
        let enabled = self.gossip().config().auth.mode != ClusterAuth::Off;
        if enabled && secrets.iter().any(|secret| secret.len() < SECRET_LEN_MIN) {
            let text = "WARNING: a cluster-auth secret is shorter than 16 bytes, so it could be brute-forced from one \
                        captured packet. Generate a strong secret with `openssl rand -hex 32`.";
            self.log(LogLevel::Warning, text.into());
        }
    }

    fn warn_about_unused_sync_option(&mut self) {
        let advice = match self.coordinator.sync_view() {
            _ if !self.config.sync_options().mode.is_on() => return,
            None => "until the cluster has voters. Run CLUSTER ADDVOTER on this node",
            Some(view) if view.options.mode.is_on() => return,
            Some(_) => "because the cluster record overrides it. Run CLUSTER CONFIG-SET",
        };
        let text = format!("The option sync-replication has no effect {advice}");
        self.log(LogLevel::Warning, text);
    }

    fn warn_about_unused_databases(&mut self) {
        let wanted = (self.config).read(shoal_config::options::CLUSTER_UNSHARDED_DATABASES);
        let layout = self.gossip().database_layout();
        let reason = match layout.is_chosen {
            _ if wanted.is_empty() || wanted == layout.unsharded => return,
            true => "because the cluster's value overrides it. Run CLUSTER CONFIG-SET",
            false if self.management.is_none() => "without cluster-managed",
            false => return,
        };
        let text = format!("The option cluster-unsharded-databases has no effect {reason}");
        self.log(LogLevel::Warning, text);
    }

    fn warn_about_invalid_zone(&mut self) {
        if !self.gossip().config().client_info.has_valid_zone() {
            let text = "The availability-zone is not announced to the cluster, because nodes.conf cannot store it. \
                        Use at most 1024 letters, digits and the characters -_.:/";
            self.log(LogLevel::Warning, text.into());
        }
    }

    /// Passes an input other than a bus packet to the coordinator. This cannot fail, because the
    /// coordinator rejects only packets.
    fn report(&mut self, input: Input<'_>) {
        let taken = self.coordinator.handle(self.now, input);
        debug_assert!(taken.is_ok(), "{taken:?}");
    }

    /// Closes the stalled links for which publishers wait, and reports the end of the wait.
    fn drain_bus(&mut self) {
        let Some(mut drain) = self.bus_drain.take() else {
            return;
        };
        for stalled in drain.poll(self.gossip(), self.now) {
            let (link, node, change) = (stalled.link, stalled.node, LinkChange::Closed);
            let text = format!(
                "Closing the cluster bus link to node {node}: it does not read, and its send \
                 buffer does not fit into maxmemory-rss"
            );
            self.log(LogLevel::Warning, text);
            self.events.push_back(ControlEvent::Close { link });
            self.report(Input::Link { link, change });
        }
        match drain.is_done(self.gossip()) {
            true => self.barrier.overtake(ToData::BusDrained),
            false => self.bus_drain = Some(drain),
        }
    }

    /// Reports changes in the size of the bus buffers.
    fn report_buffers(&mut self) {
        if self.save_retry.is_suspended() {
            return;
        }
        let bytes = self.gossip().links_memory();
        if core::mem::replace(&mut self.reported_buffers, bytes) != bytes {
            self.barrier.send_to_data(ToData::BusBuffers(bytes));
        }
    }

    /// Processes the coordinator's output after an input. Also advances the [`PrimaryProbe`], with
    /// which a replica checks that its primary is still at the known address.
    fn finish_call(&mut self) {
        if let Progress::Confirmed(()) =
            self.failover_probe.advance(self.now, &mut self.coordinator)
            && let command = Command::Failover(ManualKind::Plain)
            && let Err(error) = self.coordinator.submit(self.now, command)
        {
            let text = format!("Cannot start the failover that the primary requested: {error}");
            self.log(LogLevel::Warning, text);
        }
        // Forward the coordinator's output before checking the primary's address. If that address
        // has changed, the data plane must receive the change before `PrimaryConfirmed`.
        self.drain_coordinator();
        if let Some(agent) = &mut self.sentinel {
            if let Some(text) = agent.advance(self.now, &self.config, &mut self.coordinator) {
                self.notice(text);
            }
            self.drain_coordinator();
        }
        if self.send_sync_view() {
            self.send_view();
        }
        self.handle_voter_events();
        self.report_quarantine();
        if self.config.sentinel_port() != 0
            && self.reported_forgotten != self.gossip().is_forgotten()
        {
            self.reported_forgotten = !self.reported_forgotten;
            self.send_to_data(ToData::Forgotten(self.reported_forgotten));
        }
        if let Some(agent) = &mut self.sentinel
            && !self.save_retry.is_suspended()
            && let Some(report) = agent.poll_report(self.now.instant, self.coordinator.gossip())
        {
            self.send_to_data(ToData::Sentinel(Box::new(report)));
        }
        match self.primary_probe.advance(self.now, &mut self.coordinator) {
            Progress::Idle => {}
            Progress::Pinged => self.drain_coordinator(),
            Progress::Confirmed(ticket) => self.send_to_data(ToData::PrimaryConfirmed(ticket)),
        }
        self.report_facts();
        let timeout = self.gossip().config().node_timeout;
        self.save_retry
            .watch(self.now.instant, timeout, &self.barrier);
        self.barrier.finish_call();
    }

    fn drain_coordinator(&mut self) {
        if self.reported_foreign_data != self.gossip().has_foreign_data() {
            self.reported_foreign_data = !self.reported_foreign_data;
            self.send_to_data(ToData::ForeignData(self.reported_foreign_data));
        }
        while let Some(output) = self.coordinator.poll_output() {
            match output {
                Output::Transmit(transmit) => self.barrier.transmit(transmit),
                Output::Connect { link, ip, port } => {
                    self.events
                        .push_back(ControlEvent::Connect { link, ip, port });
                }
                Output::Close { link } => self.events.push_back(ControlEvent::Close { link }),
                Output::LookUp(place) => {
                    let lookup = Lookup::background(place);
                    self.events.push_back(ControlEvent::LookUp(lookup));
                }
                Output::Save { fsync } => {
                    self.barrier.request_save(fsync);
                }
                Output::View => {
                    if self
                        .views
                        .changed(self.now.instant, self.coordinator.gossip())
                    {
                        self.send_view();
                    }
                }
                Output::Replicate {
                    primary,
                    host,
                    port,
                } => {
                    self.send_to_data(ToData::BecomeReplicaOf {
                        primary,
                        host,
                        port,
                    });
                    // The primary answers `PSYNC` only once it knows of this replica.
                    self.coordinator.ping(self.now, primary);
                }
                Output::StopReplicating if core::mem::take(&mut self.is_promotion_inherited) => {
                    self.send_to_data(ToData::InheritPromotion);
                }
                Output::StopReplicating => self.send_to_data(ToData::BecomePrimary),
                Output::DropAll => self.send_to_data(ToData::FlushAll),
                Output::DropSlots(slots) => self.handle_lost_slots(slots),
                Output::NameSlots => self.send_to_data(ToData::NameSlots),
                Output::PauseWrites { until } => self.send_to_data(ToData::PauseWrites { until }),
                Output::ResumeWrites => self.send_to_data(ToData::ResumeWrites),
                Output::AwaitOffset(offset) => self.send_to_data(ToData::AwaitOffset(offset)),
                Output::Deliver { .. } if self.save_retry.is_suspended() => {}
                Output::Deliver {
                    channel,
                    message,
                    shard,
                } => self.send_to_data(ToData::Published {
                    channel,
                    message,
                    shard,
                }),
                Output::Notice(notice) => {
                    self.history.record(self.now, &notice);
                    if matches!(notice, Notice::Elected { .. }) {
                        let voters = self.coordinator.voters();
                        self.is_promotion_inherited =
                            voters.is_some_and(|it| it.is_promotion_inherited());
                    }
                    // Preallocate the log line. A mass failure logs hundreds of lines, and each
                    // would otherwise be reallocated several times while it is formatted.
                    let mut text = String::with_capacity(USUAL_LINE_LEN);
                    let _ = write!(text, "{notice}");
                    if matches!(notice, Notice::CannotStand(ElectionError::NoFailover))
                        && crate::sentinel::has_priority_zero(&self.config)
                    {
                        text.push_str(" (implied by replica-priority 0)");
                    }
                    self.log(level(&notice), text);
                    self.events
                        .extend(Decision::of(&notice).map(ControlEvent::Decided));
                }
            }
        }
    }

    /// Deletes the keys of slots that other nodes have taken, and ends the migration of those slots
    /// on the replicas.
    fn handle_lost_slots(&mut self, slots: Box<SlotSet>) {
        let gossip = self.coordinator.gossip();
        let finished = self.replicated_migrations.finish(&slots, gossip);
        if !finished.is_empty() {
            self.send_to_data(ToData::OpenSlots(finished));
        }
        self.send_to_data(ToData::DropSlots(slots));
    }

    /// Sends a message to the data plane. If the cluster has changed, sends the new cluster view
    /// first.
    fn send_to_data(&mut self, message: ToData) {
        self.send_view();
        self.barrier.send_to_data(message);
    }

    /// Sends a new cluster view (a snapshot of the nodes and the slot map) to the data plane, if
    /// the cluster has changed since the last one.
    fn send_view(&mut self) {
        self.send_sync_view();
        let gossip = self.coordinator.gossip();
        let has_new_view = self.views.take(self.now.instant, gossip);
        self.shard.report(gossip, has_new_view, &mut self.barrier);
        if has_new_view {
            self.history.record_suspects(self.now, gossip);
            let view = Arc::new(gossip.view());
            if let Some(management) = &mut self.management {
                management.view = Some(Arc::clone(&view));
            }
            self.barrier.send_to_data(ToData::View(view));
        }
    }

    /// Sends the state of synchronous replication to the data plane, if it has changed. Returns
    /// `true` if the shard has a new primary or epoch, so that the slot map must follow at once.
    fn send_sync_view(&mut self) -> bool {
        let (old, new) = (self.reported_sync.as_ref(), self.coordinator.sync_view());
        let is_on = |view: Option<&SyncView>| view.is_some_and(|view| view.shard.is_some());
        let options = |view: Option<&SyncView>| view.map(|view| view.options);
        if old == new || !is_on(old) && !is_on(new) && options(old) == options(new) {
            return false;
        }
        let leader =
            |view: Option<&SyncView>| view?.shard.as_ref().map(|it| (it.primary, it.epoch));
        let has_new_leader = leader(old) != leader(new);
        if has_new_leader {
            self.views
                .changed(self.now.instant, self.coordinator.gossip());
        }
        // The data plane must not act on a record that a restart could forget. The coordinator
        // requests the same save, but possibly after the output that has led here.
        if is_on(new) && old.map(|it| it.record_version) != new.map(|it| it.record_version) {
            self.barrier.request_save(true);
        }
        self.reported_sync = new.cloned();
        let view = self.reported_sync.clone().map(Box::new);
        self.barrier.send_to_data(ToData::Sync(view));
        has_new_leader
    }

    fn notice(&mut self, text: String) {
        self.log(LogLevel::Notice, text);
    }

    fn log(&mut self, level: LogLevel, text: String) {
        self.events.push_back(ControlEvent::Log { level, text });
    }
}

/// Returns the level at which a cluster event is written to the server log.
fn level(notice: &Notice) -> LogLevel {
    use shoal_gossip::Notice as Membership;
    match notice {
        // These events are too frequent for the default log level. For example, resharding moves
        // one slot at a time, and every node would log each move.
        Notice::Membership(
            Membership::HandshakeTimedOut { .. }
            | Membership::Reported { .. }
            | Membership::SlotsTaken { count: 1, .. },
        ) => LogLevel::Verbose,
        Notice::Membership(
            Membership::EpochCollision { .. }
            | Membership::EpochImplausible { .. }
            | Membership::WrongId { .. }
            | Membership::ReachedMyself { .. }
            | Membership::KeptOut { .. }
            | Membership::Unproven { .. }
            | Membership::LacksVoterMode { .. }
            | Membership::LacksUnshardedDatabases { .. }
            | Membership::Forgotten
            | Membership::TableFull
            | Membership::SendBufferExceeded { .. },
        )
        | Notice::OwnIdSeen { .. }
        | Notice::CannotStand(_)
        | Notice::VoteDenied { .. }
        | Notice::InheritanceRefused(_)
        | Notice::ManualIgnored { .. }
        | Notice::ManualTimedOut => LogLevel::Warning,
        _ => LogLevel::Notice,
    }
}
