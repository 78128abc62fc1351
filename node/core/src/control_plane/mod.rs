//! The control plane: membership, failure, elections, slot ownership, nodes.conf.
//!
//! The [`Coordinator`] decides; here its outputs wait for the disk ([`ControlEvent::Save`]), and `CLUSTER` commands are answered.
//! It runs on a thread of its own, so that a slow command never makes a healthy node look dead.
//!
//! The contract: *one call in, drain every poll, wait, repeat*. [`ControlEvent::Save`] has to be carried out
//! in order and confirmed by [`ControlPlane::saved`]; until then everything that must not be known before
//! it is on disk (a vote, an epoch, the answer to a command) is held back.

mod admin;
mod barrier;
mod event;
mod history;
mod imports;
mod names;
mod options;
mod primary_probe;
mod views;

use std::collections::VecDeque;
use std::fmt::Write;
use std::net::IpAddr;
use std::sync::Arc;

use shoal_config::Config;
use shoal_coordinator::{Coordinator, DataStatus, Input, Notice, Output};
use shoal_gossip::nodes_conf::{NodesConf, NodesConfError};
use shoal_gossip::wire::PacketError;
use shoal_gossip::{Gossip, LinkChange, LinkId, RestoreError, Transmit};
use shoal_replication::PrimaryLink;
use shoal_slots::{ClusterAuth, ClusterState, Instant, NodeId, Now, SlotSet};

use crate::data_plane::LogLevel;
use crate::messages::{PrimaryLinkStatus, ReplicationStatus, ToControl, ToData};
use barrier::Barrier;
pub use event::{ControlEvent, ControlEventHandler, Generation, Save};
use history::Chronicle;
pub use names::Lookup;
use primary_probe::{PrimaryProbe, Progress};

/// Few lines of the log are longer.
const USUAL_LINE_LEN: usize = 192;

/// Why a node cannot start from its nodes.conf.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The file is not one.
    #[error("{0}")]
    Unreadable(#[from] NodesConfError),
    /// It describes no node that could be this one.
    #[error("{0}")]
    Unusable(#[from] RestoreError),
}

/// One node's part in the cluster. See the module.
#[derive(Debug)]
pub struct ControlPlane {
    config: Config,
    coordinator: Coordinator,
    /// What the data plane knows of the links' output buffers.
    buffers_told: u64,
    imports: imports::Imports,
    /// How many replicas the data plane said to be online.
    replicas_online: u32,
    primary_probe: PrimaryProbe,
    barrier: Barrier,
    views: views::ViewPacer,
    chronicle: Chronicle,
    events: VecDeque<ControlEvent>,
    /// The time of the running call.
    now: Now,
}

impl ControlPlane {
    /// Starts a node: from the text of its nodes.conf, or as a new one if there is none (a file of no bytes is
    /// none: a first start that was interrupted leaves one). The same seed and inputs give the same outputs.
    ///
    /// # Errors
    /// [`StartError`] if there is a text that cannot be lived with. The node must not start then: with a new
    /// identity it would be another node, and its data would belong to none.
    pub fn new(
        config: Config,
        nodes_conf: Option<&str>,
        seed: u64,
        now: Now,
    ) -> Result<Self, StartError> {
        let gossip_config = options::membership(&config);
        let text = nodes_conf.filter(|text| !text.is_empty());
        let gossip = match text {
            None => Gossip::new(gossip_config, seed, now),
            Some(text) => Gossip::restore(gossip_config, NodesConf::parse(text)?, seed, now)?,
        };
        let options = options::coordinator(&config);
        let mut plane = Self {
            coordinator: Coordinator::new(gossip, options, seed.rotate_left(17), now),
            buffers_told: 0,
            imports: imports::Imports::default(),
            config,
            replicas_online: 0,
            primary_probe: PrimaryProbe::default(),
            barrier: Barrier::default(),
            views: views::ViewPacer::default(),
            chronicle: Chronicle::default(),
            events: VecDeque::new(),
            now,
        };
        let id = plane.my_id();
        if text.is_none() && nodes_conf.is_some() {
            let text = "nodes.conf is empty: starting as a new node";
            plane.log(LogLevel::Warning, text.into());
        }
        match text {
            None => plane.notice(format!("No cluster configuration found, I'm {id}")),
            Some(_) => plane.notice(format!("Node configuration loaded, I'm {id}")),
        }
        plane.warn_of_short_secrets();
        if plane.gossip().migrating().next().is_some() {
            // The process that wrote the file may have ended before a sync.
            plane.barrier.tell(ToData::MovesUnsaved);
        }
        plane.settle();
        Ok(plane)
    }

    /// This node's id.
    #[must_use]
    pub fn my_id(&self) -> NodeId {
        self.gossip().my_id()
    }

    /// Does nothing: all rules hold.
    #[deprecated = "rules cannot be switched off any more"]
    pub const fn set_rules(&mut self, _: shoal_slots::Rules) {}

    /// The membership, to look at (checkers of simulations, metrics).
    #[must_use]
    pub const fn gossip(&self) -> &Gossip {
        self.coordinator.gossip()
    }

    /// What the cluster state is, as this node sees it.
    #[must_use]
    pub fn state(&self) -> ClusterState {
        self.gossip().state()
    }

    /// A whole packet arrived on a link.
    ///
    /// # Errors
    /// [`PacketError`]: if it is fatal, close the connection and report [`LinkChange::Closed`]; otherwise the packet was
    /// skipped.
    pub fn handle_packet(
        &mut self,
        now: Now,
        link: LinkId,
        packet: &[u8],
    ) -> Result<(), PacketError> {
        self.now = now;
        let result = self.coordinator.handle(now, Input::Packet { link, packet });
        self.settle();
        result
    }

    /// Something happened to a connection of the bus.
    pub fn handle_link(&mut self, now: Now, link: LinkId, change: LinkChange) {
        self.now = now;
        self.report(Input::Link { link, change });
        self.settle();
    }

    /// The data plane says something.
    pub fn handle_data(&mut self, now: Now, message: ToControl) {
        self.now = now;
        match message {
            ToControl::Replication(status) => self.take_status(status),
            ToControl::Cluster(call) => self.take_call(&call),
            #[expect(deprecated, reason = "it still works")]
            ToControl::Admin(request) => self.take_words(request),
            ToControl::PausedAt { offset } => self.report(Input::WritesPaused(offset)),
            ToControl::Inherit => self.report(Input::PrimaryEnds),
            ToControl::Option { name, value } => self.set_option(name, &value),
            ToControl::Publish {
                channel,
                message,
                shard,
            } => self.report(Input::Publish {
                channel,
                message,
                shard,
            }),
            ToControl::Starting => self.report(Input::Loading),
            ToControl::DataLost(lost) => self.report(Input::DataLost(lost)),
            ToControl::Loaded { slots } => self.adopt_slots(&slots),
            ToControl::SlotChange { args } => self.follow_set_slot(&args),
            ToControl::ToldInVain { args } => self.tell_truth_about_slot(&args),
            ToControl::SaveMoves => {
                self.barrier.ask(true);
                self.tell(ToData::MovesSaved);
            }
            ToControl::AbortImport { name, reason } => self.undo_import(&name, &reason),
            ToControl::Copied => self.report(Input::Copied),
            ToControl::Heartbeat => self.report(Input::DataTurned(now.instant)),
            ToControl::ConfirmPrimary { ticket, primary } => {
                self.primary_probe.start(ticket, primary);
            }
        }
        self.settle();
    }

    /// As [`ToControl::Heartbeat`], for a shell that need not wake this plane to say when the loop of the data plane last turned.
    pub fn data_turned(&mut self, at: Instant) {
        // The time is that of the last call, so that nothing else changes.
        self.report(Input::DataTurned(at));
    }

    /// What came of [`ControlEvent::LookUp`]: addresses, or the reason why there are none.
    pub fn looked_up(&mut self, now: Now, lookup: &Lookup, found: Result<&[IpAddr], &str>) {
        self.now = now;
        match &lookup.meeting {
            Some(meeting) => self.meet_found(lookup.host(), meeting, found),
            None => {
                let ips = found.unwrap_or_default();
                let place = &lookup.place;
                self.report(Input::LookedUp { place, ips });
            }
        }
        self.settle();
    }

    /// The time of [`Self::poll_timeout`] has come. Early or repeated calls change nothing.
    pub fn handle_timeout(&mut self, now: Now) {
        self.now = now;
        self.report(Input::Timeout);
        self.tick_imports();
        self.report_buffers();
        self.settle();
        if self.views.deadline().is_some_and(|due| due <= now.instant) {
            self.tell_view();
        }
    }

    /// A [`ControlEvent::Save`] was carried out (with its fsync, if it asked for one).
    pub fn saved(&mut self, now: Now, generation: Generation) {
        self.now = now;
        self.barrier.saved(generation);
        self.settle();
    }

    /// A [`ControlEvent::Save`] failed. The node cannot promise anything any more and has to end, unless it was
    /// only `CLUSTER SAVECONFIG` that wanted it.
    pub fn save_failed(&mut self, now: Now, generation: Generation, reason: &str) {
        self.now = now;
        if !self.answer_failed_save(generation, reason) {
            self.events.push_back(ControlEvent::Fatal(format!(
                "Fatal: can't update cluster config file. {reason}"
            )));
        }
        self.settle();
    }

    /// When to call [`Self::handle_timeout`] next.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let timeouts = [
            self.coordinator.poll_timeout(),
            self.imports.deadline(),
            self.views.deadline(),
            self.barrier.next_request(),
        ];
        timeouts.into_iter().flatten().min()
    }

    /// The next packet to write. `None` also while a save is outstanding that has to come first.
    #[must_use]
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        self.barrier.poll_transmit()
    }

    /// The next message for the data plane. `None` also while a save is outstanding that has to come first.
    #[must_use]
    pub fn poll_to_data(&mut self) -> Option<ToData> {
        self.barrier.poll_to_data()
    }

    /// Whether [`Self::poll_to_data`] has something to say.
    #[must_use]
    pub fn has_news_for_data(&self) -> bool {
        self.barrier.has_news_for_data()
    }

    /// The next thing for the shell to do.
    #[must_use]
    pub fn poll_event(&mut self) -> Option<ControlEvent> {
        let save = self.poll_save().map(ControlEvent::from);
        save.or_else(|| self.events.pop_front())
    }

    /// Takes the save that is due, which [`Self::poll_event`] would else give as [`ControlEvent::Save`]. For a shell that does not
    /// need the text in one piece.
    #[must_use]
    pub fn poll_save(&mut self) -> Option<Save> {
        let nodes = self.gossip().nodes().len();
        let (generation, fsync) = self.barrier.take_request(self.now.instant, nodes)?;
        // The text is made here and not when the change happened, so that a burst of changes is one text.
        let text = self.coordinator.parts_to_save(options::DIALECT);
        Some(Save {
            generation,
            text,
            fsync,
        })
    }

    fn take_status(&mut self, status: ReplicationStatus) {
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
            self.tell_open_slots();
        }
    }

    /// There are keys in these slots. What that changes is said: an operator may have taken the wrong file.
    fn adopt_slots(&mut self, loaded: &SlotSet) {
        let me = self.gossip().my_id();
        let before = self.gossip().slots_of(&me);
        self.report(Input::Loaded(loaded));
        let ours = self.gossip().slots_of(&me);
        let taken = ours.difference(&before);
        if !taken.is_empty() {
            self.notice(format!(
                "There are keys of the slots {taken}, which belonged to no node: this node serves them from now on"
            ));
        }
        let foreign = loaded.difference(&ours);
        if !foreign.is_empty() && self.gossip().myself().is_primary() {
            let text = format!(
                "There are keys of the slots {foreign}, which belong to other nodes: they are marked as importing, and clients \
                 do not see these keys. redis-cli --cluster fix moves them to the owners"
            );
            self.log(LogLevel::Warning, text);
        }
    }

    fn set_option(&mut self, name: &str, value: &str) {
        let context = shoal_config::SetContext {
            protected_allowed: true,
            loading: false,
        };
        if self
            .config
            .update(&[(name.as_bytes(), value.as_bytes())], context)
            .is_err()
        {
            return;
        }
        self.apply_options();
        if name.starts_with("cluster-auth") {
            self.warn_of_short_secrets();
        }
    }

    /// What redis.conf says is in force.
    fn apply_options(&mut self) {
        let membership = options::membership(&self.config);
        let options = options::coordinator(&self.config);
        self.report(Input::Options(Box::new(membership), options));
    }

    /// Each packet is sealed with the secret, so that a machine which overhears one can try all secrets that are short.
    fn warn_of_short_secrets(&mut self) {
        const ENOUGH: usize = 16;
        let secrets = &self.gossip().config().auth.secrets;
        let asked = self.gossip().config().auth.mode != ClusterAuth::Off;
        if asked && secrets.iter().any(|secret| secret.len() < ENOUGH) {
            let text = "WARNING: a secret of cluster-auth has less than 16 bytes. A machine that overhears one packet can find \
                        it by trying. `openssl rand -hex 32` makes a good one.";
            self.log(LogLevel::Warning, text.into());
        }
    }

    /// Tells the coordinator something that is no packet, and therefore cannot be refused.
    fn report(&mut self, input: Input<'_>) {
        let taken = self.coordinator.handle(self.now, input);
        debug_assert!(taken.is_ok(), "{taken:?}");
    }

    /// For `INFO memory`.
    fn report_buffers(&mut self) {
        let bytes = self.gossip().links_memory();
        if core::mem::replace(&mut self.buffers_told, bytes) != bytes {
            self.barrier.tell(ToData::BusBuffers(bytes));
        }
    }

    /// Finishes a call: drains the coordinator and advances the probe of the primary.
    fn settle(&mut self) {
        // First, so that a change of the primary's address precedes the confirmation.
        self.drain_coordinator();
        match self.primary_probe.advance(self.now, &mut self.coordinator) {
            Progress::Idle => {}
            Progress::Pinged => self.drain_coordinator(),
            Progress::Confirmed(ticket) => self.tell(ToData::PrimaryConfirmed(ticket)),
        }
    }

    fn drain_coordinator(&mut self) {
        while let Some(output) = self.coordinator.poll_output() {
            match output {
                Output::Transmit(transmit) => self.barrier.transmit(transmit),
                Output::Connect { link, ip, port } => {
                    self.events
                        .push_back(ControlEvent::Connect { link, ip, port });
                }
                Output::Close { link } => self.events.push_back(ControlEvent::Close { link }),
                Output::LookUp(place) => {
                    let lookup = Lookup::searched(place);
                    self.events.push_back(ControlEvent::LookUp(lookup));
                }
                Output::Save { fsync } => {
                    self.barrier.ask(fsync);
                }
                Output::View => {
                    if self
                        .views
                        .changed(self.now.instant, self.coordinator.gossip())
                    {
                        self.tell_view();
                    }
                }
                Output::Replicate {
                    primary,
                    host,
                    port,
                } => self.tell(ToData::BecomeReplicaOf {
                    primary,
                    host,
                    port,
                }),
                Output::StopReplicating => self.tell(ToData::BecomePrimary),
                Output::DropAll => self.tell(ToData::FlushAll),
                Output::DropSlots(slots) => self.tell(ToData::DropSlots(slots)),
                Output::NameSlots => self.tell(ToData::NameSlots),
                Output::PauseWrites { until } => self.tell(ToData::PauseWrites { until }),
                Output::ResumeWrites => self.tell(ToData::ResumeWrites),
                Output::AwaitOffset(offset) => self.tell(ToData::AwaitOffset(offset)),
                Output::Deliver {
                    channel,
                    message,
                    shard,
                } => self.tell(ToData::Published {
                    channel,
                    message,
                    shard,
                }),
                Output::Notice(notice) => {
                    self.chronicle.note(self.now, &notice);
                    // Hundreds of nodes that fail are as many lines, each of which would grow five times.
                    let mut text = String::with_capacity(USUAL_LINE_LEN);
                    let _ = write!(text, "{notice}");
                    self.log(level(&notice), text);
                }
            }
        }
    }

    /// Tells the data plane something, behind the view that goes with it.
    fn tell(&mut self, message: ToData) {
        self.tell_view();
        self.barrier.tell(message);
    }

    /// Gives the data plane a new view, if the cluster has changed since the last one.
    fn tell_view(&mut self) {
        let gossip = self.coordinator.gossip();
        if self.views.take(self.now.instant, gossip) {
            self.chronicle.look(self.now, gossip);
            self.barrier.tell(ToData::View(Arc::new(gossip.view())));
        }
    }

    fn notice(&mut self, text: String) {
        self.log(LogLevel::Notice, text);
    }

    fn log(&mut self, level: LogLevel, text: String) {
        self.events.push_back(ControlEvent::Log { level, text });
    }
}

/// How much it matters to an operator.
fn level(notice: &Notice) -> LogLevel {
    use shoal_gossip::Notice as Membership;
    match notice {
        // A reshard moves one slot at a time, and would write a line for each on every node.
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
