//! A migration from this node: feeds the keys of its slots to the protocol's state machine.

use core::time::Duration;

use shoal_keyspace::{ExportEncoding, Keyspace, SlotExporter};
use shoal_migration::{Export, Failure, MigrationConfig};
use shoal_slots::{ClusterState, ClusterView, Instant, NodeId, Now, Role};

use super::ExportRequest;
use super::status::{Entry, Progress};
use crate::data_plane::base::Outbox;
use crate::data_plane::persistence::snapshots::Pace;
use crate::data_plane::resharding::key_migration::{Credentials, KeyMigrations};
use crate::data_plane::resharding::link_login::LinkLogin;
use crate::link::{DataLinkId, LinkInput};
use crate::messages::Ticket;

/// The maximum time that `CLUSTER MIGRATESLOTS` waits for the target to accept or refuse the
/// migration. If the target has not answered by then, the command replies `OK`.
const ACCEPT_WAIT_MAX: Duration = Duration::from_secs(1);

/// A running export, or one that has ended but whose connection is still open.
#[derive(Debug)]
pub(super) struct ExportJob {
    pub(super) machine: Export,
    exporter: SlotExporter,
    /// The commands that clients' writes have produced during the current call.
    changes: Vec<u8>,
    /// The keys that this export has locked against writes.
    locked: Vec<Vec<u8>>,
    pace: Pace,
    pub(super) host: String,
    pub(super) port: u16,
    login: LinkLogin,
    /// `masteruser` and `masterauth`, for a connection that is not logged in as a node.
    credentials: Option<Credentials>,
    /// The target's replicas at the start, until [`Self::take_target_failover`] reports one.
    target_replicas: Vec<NodeId>,
    /// The connection to the target, once it has been requested.
    pub(super) link: Option<DataLinkId>,
    /// The `CLUSTER MIGRATESLOTS` command that waits for the target's answer, and its deadline.
    pub(super) requester: Option<(Ticket, Instant)>,
    /// The row in `CLUSTER GETSLOTMIGRATIONS`. It moves to the history when the export ends.
    pub(super) entry: Option<Entry>,
}

impl ExportJob {
    pub(super) fn new(
        now: Now,
        request: ExportRequest,
        config: MigrationConfig,
        credentials: Option<Credentials>,
        requester: Ticket,
        entry: Entry,
    ) -> Self {
        Self {
            exporter: SlotExporter::new(request.plan.slots.clone()),
            machine: Export::new(now, request.plan, config),
            changes: Vec::new(),
            locked: Vec::new(),
            pace: Pace::from(now.instant),
            host: request.host,
            port: request.port,
            target_replicas: request.target_replicas,
            login: LinkLogin::new(request.member),
            credentials,
            link: None,
            requester: Some((requester, now.instant + ACCEPT_WAIT_MAX)),
            entry: Some(entry),
        }
    }

    pub(super) fn is_running(&self) -> bool {
        self.machine.outcome().is_none()
    }

    pub(super) fn memory(&self) -> u64 {
        self.machine.bytes_unsent() + self.changes.capacity() as u64
    }

    pub(super) fn due(&self, key_delay: i64) -> Option<Instant> {
        let step = self.wants_step().then(|| self.pace.next(key_delay));
        let reply = self.requester.map(|(_, deadline)| deadline);
        let all = [self.machine.poll_timeout(), step, reply];
        all.into_iter().flatten().min()
    }

    fn wants_step(&self) -> bool {
        self.machine.wants_snapshot() && self.exporter.has_work()
    }

    pub(super) fn is_lagging(&self) -> bool {
        self.machine.is_lagging(self.changes.len() as u64)
    }

    pub(super) fn should_pause_writers(&mut self, now: Now) -> bool {
        (self.machine).should_pause_writers(now, self.changes.len() as u64)
    }

    pub(super) fn is_all_sent(&self) -> bool {
        !self.exporter.has_work()
    }

    /// Returns whether the granted takeover explains every slot that the source has lost.
    pub(super) fn may_have_handed_over(&self, view: &ClusterView) -> bool {
        let plan = self.machine.plan();
        let is_expected =
            |id| [plan.source, plan.target].contains(&id) || self.target_replicas.contains(&id);
        let owner = |slot| Some(view.node(view.table().owner(slot)?)?.id);
        self.machine.is_granted()
            && plan
                .slots
                .iter()
                .all(|it| owner(it).is_some_and(is_expected))
    }

    /// Returns `true`, once, if a replica has replaced the target after the grant without
    /// inheriting the slots.
    ///
    /// That replica deletes the imported keys. The old target may have saved a claim that it never
    /// announced, and could return with that claim but with outdated data.
    pub(super) fn take_target_failover(&mut self, view: &ClusterView) -> bool {
        // A node in a minority may have missed the announcement of the claim.
        if !self.machine.is_granted() || view.state() != ClusterState::Ok {
            return false;
        }
        let has_slots = |id: &NodeId| {
            let found = view.find(id);
            found.is_some_and(|(node, _)| !view.table().slots_of(node).is_empty())
        };
        let is_promoted = |id: &NodeId| {
            let found = view.find(id);
            found.is_some_and(|(_, node)| node.role == Role::Primary) && has_slots(id)
        };
        let is_replaced =
            self.target_replicas.iter().any(is_promoted) && !has_slots(&self.machine.plan().target);
        if is_replaced {
            self.target_replicas.clear();
        }
        is_replaced
    }

    pub(super) fn handle_link(
        &mut self,
        link: DataLinkId,
        input: LinkInput<'_>,
        outbox: &mut Outbox,
    ) {
        let (now, Some(input)) = (outbox.now, self.login.filter(link, input, outbox)) else {
            return;
        };
        match input {
            LinkInput::Connected => {
                let is_needed = self.login.succeeded != Some(true);
                let credentials = self.credentials.as_ref().filter(|_| is_needed);
                let user = credentials.and_then(|it| it.user.as_deref());
                let password = credentials.map(|it| it.password.as_slice());
                self.machine.handle_connected(user, password);
            }
            LinkInput::Written(len) => self.machine.handle_written(len),
            LinkInput::Bytes(bytes) => self.machine.handle_bytes(now, bytes),
            LinkInput::Closed => self.machine.handle_closed(now),
        }
        if self.machine.has_extensions() {
            self.exporter.set_encoding(ExportEncoding::Compact);
        }
    }

    /// Collects the changes that `command` makes to the exported keys. Fails the export once they
    /// exceed `backlog_max` bytes, because a script or transaction cannot pause for the target.
    pub(super) fn record(
        &mut self,
        now: Now,
        keyspace: &Keyspace,
        db: usize,
        command: &[u8],
        backlog_max: Option<u64>,
    ) {
        if !self.machine.wants_changes() {
            return;
        }
        self.exporter
            .record(keyspace, db, command, &mut self.changes);
        let len = self.changes.len() as u64;
        if backlog_max.is_some_and(|max| len > max) {
            self.machine.fail(now, Failure::Backlog(len));
            self.changes = Vec::new();
        }
    }

    /// Sends the changes that [`Self::record`] has collected.
    pub(super) fn send_changes(&mut self, keyspace: &Keyspace) {
        if self.machine.wants_changes() {
            self.exporter.flush(keyspace, &mut self.changes);
        }
        if !self.changes.is_empty() {
            let changes = core::mem::take(&mut self.changes);
            self.machine.send_changes(changes.into());
        }
    }

    /// Serializes and sends about `step_len` bytes of keys, if the connection has room for them.
    /// `key_delay` is the value of `rdb-key-save-delay`.
    pub(super) fn send_keys(
        &mut self,
        now: Now,
        keyspace: &Keyspace,
        step_len: usize,
        key_delay: i64,
    ) {
        if !self.wants_step() || self.pace.next(key_delay) > now.instant {
            return;
        }
        self.send_changes(keyspace);
        let mut commands = Vec::new();
        if key_delay > 0 {
            let before = self.exporter.progress(keyspace).keys_done;
            self.exporter.advance(keyspace, 1, &mut commands);
            let done = self.exporter.progress(keyspace).keys_done;
            self.pace = Pace::from(now.instant);
            self.pace.spend(done.saturating_sub(before), key_delay);
        } else {
            commands.reserve(step_len + step_len / 2);
            self.exporter.advance(keyspace, step_len, &mut commands);
        }
        self.machine.send_snapshot(commands.into());
    }

    /// Locks the keys that the exporter must send without concurrent writes, and unlocks the rest.
    /// Returns `true` if that changed any lock.
    pub(super) fn update_locks(&mut self, migrations: &mut KeyMigrations) -> bool {
        let is_sending = self.machine.wants_changes();
        let wanted = || self.exporter.locked_keys().take_while(|_| is_sending);
        if wanted().eq(self.locked.iter().map(Vec::as_slice)) {
            return false;
        }
        let wanted: Vec<Vec<u8>> = wanted().map(<[u8]>::to_vec).collect();
        migrations.replace_locks(&self.locked, &wanted);
        self.locked = wanted;
        true
    }

    pub(super) fn progress(&self, keyspace: &Keyspace) -> Progress {
        let progress = self.exporter.progress(keyspace);
        let done = Progress {
            keys_done: progress.keys_done,
            bytes_done: self.machine.bytes_written(),
            ..Progress::default()
        };
        if !self.is_running() {
            return done;
        }
        Progress {
            keys_remaining: progress.keys_remaining,
            bytes_remaining: progress.bytes_remaining + self.machine.bytes_unsent(),
            bytes_unsent: self.machine.bytes_unsent(),
            ..done
        }
    }
}
