//! The state of the model, which drives the state machines in the same way as a node does.

use std::rc::Rc;
use std::time::Duration;

use shoal_migration::{
    Bytes, Export, ExportEvent, Import, ImportEvent, Instant, Message, MigrationConfig, NodeId,
    Now, Plan, SourceStatus,
};
use shoal_resp::{Limits, RequestParser};

use super::Node::{Replica, Source, Target};
use super::cluster::{Cluster, NODE_TIMEOUT, NODES};
use super::host::{Entry, Health, Host, Value, id, slots};
use super::network::Pipe;
use super::{Action, Fault, Node};

const TICK: Duration = Duration::from_millis(200);
/// The longest outage or stall, in ticks. It outlasts a grant and the subsequent wait for a fence.
const OUTAGE_MAX: u8 = 3 * NODE_TIMEOUT;
/// The number of ticks by which each fault may delay the end of the migration.
const RECOVERY_MAX: u8 = OUTAGE_MAX + 4 * NODE_TIMEOUT;

/// A violated invariant.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Violation {
    /// Two nodes accept writes to the slot.
    TwoWriters,
    /// The node that serves the slot lacks an acknowledged write.
    LostWrite,
    /// The node that serves the slot has a key that a client has deleted.
    DeletedKeyReturned,
    /// The source deleted data that the target's replica does not have.
    DeletedTooEarly,
    /// A journal record, or a key outside the owner's shard, remains at the end.
    CopyRemains,
    /// Writes do not resume in time. Without a fault, they must resume before any timer expires.
    WritesStayPaused,
}

/// The target's progress on the latest `ImportEvent`.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
enum Task {
    Replicate,
    Claim(Instant),
    ReportClaim(bool),
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct World {
    ticks: u8,
    cluster: Cluster,
    export: Option<Rc<Export>>,
    has_sent_key: bool,
    must_fence: bool,
    import: Option<Import>,
    task: Option<Task>,
    to_source: Pipe,
    to_target: Pipe,
    /// The number of ticks for which the connection has been stalled.
    stall: Option<u8>,
    writes_left: u8,
    faults_left: Vec<Fault>,
    /// The time by which the migration must have ended, in ticks.
    ticks_max: u8,
}

impl World {
    pub(super) fn new(faults: &[Fault], writes: u8) -> Self {
        let plan = Plan::new(id(), NodeId::ZERO, NodeId::ZERO, slots());
        let mut export = Export::new(Now::default(), plan, config());
        export.handle_connected(None, None);
        let mut world = Self {
            ticks: 0,
            cluster: Cluster::new(),
            export: Some(Rc::new(export)),
            has_sent_key: false,
            must_fence: false,
            import: None,
            task: None,
            to_source: Pipe::default(),
            to_target: Pipe::default(),
            stall: None,
            writes_left: writes,
            faults_left: faults.to_vec(),
            ticks_max: 0,
        };
        world.drive_export(|_, _| {});
        world
    }

    /// Checks the invariants.
    pub(super) fn check(&self) -> Result<(), Violation> {
        let mut writers = NODES.into_iter().filter(|node| self.accepts_writes(*node));
        let writer = writers.next();
        let is_wrong =
            writer.is_some_and(|node| self.cluster[node].data.value != self.cluster.expected);
        let is_final = !self.needs_time() && self.is_quiescent();
        let has_copy = |node| {
            let data = &self.cluster[node].data;
            data.has_record() || (data.value.is_some() && !self.cluster.owns_slot(node))
        };
        Err(if writers.next().is_some() {
            Violation::TwoWriters
        } else if is_wrong && self.cluster.expected.is_some() {
            Violation::LostWrite
        } else if is_wrong {
            Violation::DeletedKeyReturned
        } else if self.cluster.deleted_too_early {
            Violation::DeletedTooEarly
        } else if self.ticks > self.ticks_max || (is_final && writer.is_none()) {
            Violation::WritesStayPaused
        } else if is_final && NODES.into_iter().any(has_copy) {
            Violation::CopyRemains
        } else {
            return Ok(());
        })
    }

    /// Returns the actions that are possible in this state.
    pub(super) fn actions(&self) -> Vec<Action> {
        let mut actions: Vec<_> = self.pending().collect();
        let may_tick = self.needs_time() && !self.must_recover();
        actions.extend((may_tick && actions.is_empty()).then_some(Action::Tick));
        for node in NODES {
            if self.writes_left > 0 && self.accepts_writes(node) {
                actions.push(Action::Write(node));
            }
            actions.extend((!self.cluster[node].is_up()).then_some(Action::Recover(node)));
        }
        actions.extend(self.stall.map(|_| Action::Unstall));
        actions.extend(self.cluster.may_promote().then_some(Action::Promote));
        let is_possible = |fault: &&Fault| match **fault {
            Fault::Cancel | Fault::Fail(Source) => {
                self.export.is_some() && self.cluster[Source].is_running()
            }
            Fault::Fail(_) => self.import.is_some() && self.cluster[Target].is_running(),
            Fault::Disconnect | Fault::Reset(_) => self.is_migrating(),
            Fault::Stall => self.is_migrating() && self.stall.is_none(),
            Fault::Delay => may_tick,
            Fault::Isolate(node) | Fault::Suspend(node) => self.cluster[node].is_up(),
            Fault::Crash(node) => self.cluster[node].health != Health::Crashed,
            Fault::PowerLoss => self.cluster[Target].health != Health::Crashed,
        };
        let faults = self.faults_left.iter().filter(is_possible);
        actions.extend(faults.copied().map(Action::Fault));
        actions
    }

    /// Returns the steps that the nodes take on their own, in less than a tick.
    fn pending(&self) -> impl Iterator<Item = Action> {
        let [source, target, replica] = &self.cluster.hosts;
        let (export, import) = (self.export.as_deref(), self.import.as_ref());
        let is_connected = self.stall.is_none()
            && self
                .cluster
                .hosts
                .iter()
                .all(|it| it.health != Health::Isolated);
        let is_due = |timeout: Option<_>| timeout.is_some_and(|at| at <= self.now().instant);
        let on_source = [
            (is_connected && self.to_source.is_readable()).then_some(Action::Receive(Source)),
            (!self.has_sent_key && export.is_some_and(Export::wants_snapshot))
                .then_some(Action::Snapshot),
            is_due(export.and_then(Export::poll_timeout)).then_some(Action::Wake(Source)),
            self.must_fence.then_some(Action::Fence),
            (source.data.has_record() && export.is_none_or(|it| it.outcome().is_some()))
                .then_some(Action::CleanUp(Source)),
        ];
        let is_acknowledged = self.cluster.to_replica.is_empty() && !replica.is_primary;
        let on_target = [
            (is_connected && self.to_target.is_readable()).then_some(Action::Receive(Target)),
            is_due(import.and_then(Import::poll_timeout)).then_some(Action::Wake(Target)),
            self.task.and_then(|task| match task {
                Task::Replicate => is_acknowledged.then_some(Action::Replicated),
                Task::Claim(_) => Some(Action::Claim),
                Task::ReportClaim(_) => Some(Action::ReportClaim),
            }),
            (target.data.has_record() && import.is_none()).then_some(Action::CleanUp(Target)),
        ];
        let has_input = !self.cluster.to_replica.is_empty() && target.health != Health::Isolated;
        let on_replica = (has_input && replica.is_up()).then_some(Action::Receive(Replica));
        let gossip = NODES.map(|node| match self.cluster[node].view {
            view if view == self.cluster.majority || !self.cluster[node].is_up() => None,
            view if view.merge(self.cluster.majority) == self.cluster.majority => {
                Some(Action::Learn(node))
            }
            _ => Some(Action::Announce(node)),
        });
        (on_source.into_iter().filter(|_| source.is_running()))
            .chain(on_target.into_iter().filter(|_| target.is_running()))
            .chain([on_replica])
            .chain(gossip)
            .flatten()
    }

    pub(super) fn apply(&mut self, action: Action) {
        match action {
            Action::Write(node) => self.write(node),
            Action::Snapshot => {
                self.has_sent_key = true;
                let command = encode(self.cluster.expected);
                self.drive_export(|export, _| export.send_snapshot(command));
            }
            Action::Receive(Source) => match self.to_source.receive() {
                Some(bytes) => self.drive_export(|export, now| export.handle_bytes(now, &bytes)),
                None => self.drive_export(Export::handle_closed),
            },
            Action::Receive(Target) => match self.to_target.receive() {
                Some(bytes) => self.execute_on_target(&bytes),
                None => self.drive_import(|import, _| import.handle_closed()),
            },
            Action::Receive(Replica) => {
                let entry = self.cluster.to_replica.pop_front().unwrap();
                self.cluster[Replica].data.apply(&entry);
            }
            Action::Wake(Source) => self.drive_export(|_, _| {}),
            Action::Wake(_) => self.drive_import(|_, _| {}),
            Action::Replicated => {
                self.task = None;
                self.cluster.synced = self.cluster[Target].data.clone();
                self.drive_import(Import::handle_replicated);
            }
            Action::Claim => {
                let is_valid =
                    matches!(self.task, Some(Task::Claim(at)) if self.now().instant < at);
                self.task = Some(Task::ReportClaim(is_valid));
                if is_valid {
                    self.cluster[Target].view.bump(1, Some(Target));
                }
            }
            Action::ReportClaim => {
                let has_claimed = self.task.take() == Some(Task::ReportClaim(true));
                let result = has_claimed.then_some(()).ok_or("too late".into());
                let owner = self.cluster[Target].view.plan_owner();
                self.drive_import(|import, now| {
                    import.handle_takeover(now, result);
                    import.handle_owner(owner);
                });
            }
            Action::Fence => {
                self.must_fence = false;
                let claimant = self.cluster.owns_slot(Source).then_some(Source);
                self.cluster[Source].view.bump(2, claimant);
                self.drive_export(Export::handle_fenced);
            }
            Action::CleanUp(node) => self.cluster.clean_up(node),
            Action::Announce(node) => {
                self.cluster.majority = self.cluster.majority.merge(self.cluster[node].view);
                self.cluster[node].silence = 0;
            }
            Action::Learn(node) => self.learn(node),
            Action::Promote => self.cluster.promote(),
            Action::Recover(node) => self.cluster.recover(node),
            Action::Unstall => self.stall = None,
            Action::Tick => self.tick(),
            Action::Fault(fault) => self.inject(fault),
        }
        if !self.is_migrating() {
            // Nothing refers to the clock or the connection any more, so equal states can merge.
            (self.ticks, self.stall, self.has_sent_key) = (0, None, true);
            for host in &mut self.cluster.hosts {
                host.silence = host.silence.min(NODE_TIMEOUT);
            }
        }
    }

    fn inject(&mut self, fault: Fault) {
        let index = self.faults_left.iter().position(|it| *it == fault);
        self.faults_left.remove(index.unwrap());
        self.ticks_max += RECOVERY_MAX;
        match fault {
            Fault::Cancel => self.drive_export(Export::cancel),
            Fault::Fail(Source) => self.drive_export(|it, now| it.fail(now, "local".into())),
            Fault::Fail(_) => self.drive_import(|import, _| import.fail("local".into())),
            Fault::Disconnect | Fault::Reset(_) => {
                self.to_source.cut(fault != Fault::Reset(Target));
                self.to_target.cut(fault != Fault::Reset(Source));
            }
            Fault::Stall => self.stall = Some(0),
            Fault::Delay => self.tick(),
            Fault::Isolate(node) => self.cluster[node].health = Health::Isolated,
            Fault::Suspend(node) => self.cluster[node].health = Health::Suspended,
            Fault::Crash(node) => self.crash(node),
            Fault::PowerLoss => {
                self.crash(Target);
                self.cluster[Target].data = self.cluster.synced.clone();
            }
        }
    }

    fn tick(&mut self) {
        self.cluster.tick(self.is_quiescent());
        self.ticks += 1;
        self.stall = self.stall.map(|ticks| ticks + 1);
        if self.cluster[Source].is_running() {
            self.drive_export(|_, _| {});
        }
        if self.cluster[Target].is_running() {
            self.drive_import(|_, _| {});
        }
    }

    fn write(&mut self, node: Node) {
        self.writes_left -= 1;
        let value = (self.writes_left > 0).then_some(self.writes_left);
        self.cluster.write(node, value);
        if node == Source && self.has_sent_key {
            self.drive_export(|export, _| export.send_changes(encode(value)));
        }
    }

    fn learn(&mut self, node: Node) {
        self.cluster.learn(node);
        let owner = self.cluster[node].view.plan_owner();
        match node {
            Source => self.drive_export(|export, now| export.handle_owner(now, owner)),
            Target if !self.cluster[Target].is_primary => self.drop_import(),
            Target => self.drive_import(|import, _| import.handle_owner(owner)),
            Replica => {}
        }
    }

    fn crash(&mut self, node: Node) {
        self.cluster.crash(node);
        if node == Source {
            self.must_fence = false;
            self.drop_export();
        } else {
            self.drop_import();
        }
    }

    fn execute_on_target(&mut self, bytes: &[u8]) {
        if let [b'=', value @ ..] = bytes {
            if self.import.as_ref().is_some_and(Import::accepts_data) {
                self.cluster
                    .append(Target, Entry::Copy(value.first().copied()));
            }
            return;
        }
        let mut parser = RequestParser::new(Limits::default());
        parser.parse(bytes).unwrap();
        match Message::parse(parser.args(bytes)).unwrap() {
            message @ Message::Establish { .. } => {
                self.cluster.journal(Target, message);
                self.import = Some(Import::new(self.now(), config()));
                self.to_source.send(Bytes::from_static(b"+OK\r\n"));
            }
            message => self.drive_import(|import, now| import.handle_message(now, &message)),
        }
    }

    /// Passes one input to the export, and performs the resulting actions.
    fn drive_export(&mut self, input: impl FnOnce(&mut Export, Now)) {
        let (now, mut status) = (self.now(), SourceStatus::default());
        status.all_sent = self.has_sent_key;
        status.may_pause = true;
        status.cluster_ok = self.cluster[Source].cluster_ok;
        let Some(export) = self.export.as_mut().map(Rc::make_mut) else {
            return;
        };
        input(export, now);
        export.advance(now, status);
        while let Some(bytes) = export.poll_transmit() {
            export.handle_written(bytes.len());
            // Keepalives only postpone the idle timeout, and would multiply the states.
            if !(export.has_extensions() && bytes.ends_with(b"ACK\r\n")) {
                self.to_target.send(bytes);
            }
        }
        while let Some(event) = export.poll_event() {
            self.must_fence |= event == ExportEvent::Fence;
        }
        if export.is_finished() {
            self.drop_export();
        }
    }

    /// Passes one input to the import, and performs the resulting actions.
    fn drive_import(&mut self, input: impl FnOnce(&mut Import, Now)) {
        let now = self.now();
        if let Some(import) = &mut self.import {
            input(import, now);
            import.advance(now, true);
        }
        while let Some(event) = self.import.as_mut().and_then(Import::poll_event) {
            match event {
                ImportEvent::Send(Message::Ack) => {}
                ImportEvent::Send(message) => {
                    let mut bytes = Vec::new();
                    message.encode(&mut bytes);
                    self.to_source.send(bytes.into());
                }
                ImportEvent::Replicate { complete } => {
                    self.task = Some(Task::Replicate);
                    if complete {
                        self.cluster.journal(Target, Message::Complete(id()));
                    }
                }
                ImportEvent::TakeOver { deadline } => self.task = Some(Task::Claim(deadline)),
                _ => self.drop_import(),
            }
        }
    }

    fn drop_export(&mut self) {
        self.export = None;
        self.to_source.cut(false);
        self.to_target.close();
    }

    fn drop_import(&mut self) {
        (self.import, self.task) = (None, None);
        self.to_target.cut(false);
        self.to_source.close();
    }

    fn accepts_writes(&self, node: Node) -> bool {
        let host = &self.cluster[node];
        let is_paused = match node {
            Source => self.export.as_deref().is_some_and(Export::pauses_writes),
            Target => self.import.as_ref().is_some_and(Import::pauses_writes),
            Replica => false,
        };
        let is_serving = host.is_running() && host.is_primary && host.cluster_ok;
        is_serving && host.view.owner == node && !is_paused && !host.data.is_copy(true)
    }

    fn is_migrating(&self) -> bool {
        self.export.is_some() || self.import.is_some() || self.to_target.is_readable()
    }

    fn is_quiescent(&self) -> bool {
        self.pending().next().is_none()
    }

    fn needs_time(&self) -> bool {
        let is_healthy = |host: &Host| host.is_up() && host.cluster_ok && host.silence == 0;
        self.is_migrating() || !self.cluster.hosts.iter().all(is_healthy)
    }

    fn must_recover(&self) -> bool {
        let is_overdue = |host: &Host| !host.is_up() && host.silence >= OUTAGE_MAX;
        self.stall >= Some(OUTAGE_MAX) || self.cluster.hosts.iter().any(is_overdue)
    }

    fn now(&self) -> Now {
        Now {
            instant: Instant::ORIGIN + TICK * self.ticks.into(),
            unix_micros: 0,
        }
    }
}

fn config() -> MigrationConfig {
    let mut config = MigrationConfig::default();
    config.node_timeout = TICK * NODE_TIMEOUT.into();
    config.pause_timeout = config.node_timeout;
    config.idle_timeout = 2 * config.node_timeout;
    config
}

/// Encodes a data command. The machines treat data as opaque bytes.
fn encode(value: Value) -> Bytes {
    std::iter::once(b'=').chain(value).collect()
}
