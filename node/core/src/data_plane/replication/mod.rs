//! Replication as the data plane joins it: the role of this node, the link to its primary, its own replicas, and what enters
//! the stream.
//!
//! The protocol is in `shoal_replication`: `Replica` follows a primary, `Primary` serves replicas. What they decide is carried
//! out here, by a method for each of their events: commands are applied to the keyspace, snapshots are loaded and sent, and
//! bytes of our primary's stream are handed to sub-replicas.

pub(crate) mod apply;
pub(crate) mod handover;
pub(crate) mod migration;
pub(crate) mod primary_link;
pub(crate) mod slot_changes;
pub(crate) mod stream;
pub(crate) mod unapplied;
pub(crate) mod waits;

use bytes::Bytes;
use shoal_keyspace::command::{CommandSpec, Handler, lookup};
use shoal_keyspace::{Effects, Propagation};
use shoal_replication::{
    CloseReason, DisconnectReason, History, PrimaryEventHandler, Received, ReplicaConfig,
    ReplicaEventHandler, ReplicaInfo, ReplicaKey, ReplicaStage,
};
use shoal_resp::{Args, Version};
use shoal_slots::{Instant, ReplId, ReplOffset};

use super::clients::blocking::ROLE_CHANGED;
use super::clients::line::client_line;
use super::event::LogLevel;
use super::execution::Request;
use super::execution::slow_path::SlowPath;
use super::persistence::loading::RdbLoader;
use super::{ClientId, DataEvent, DataPlane, PrimaryLinkInput, settings};
use crate::cluster_request::{self, ClusterCall, ClusterRequest};
use crate::messages::{Ticket, ToControl};
use handover::Target;
use primary_link::PrimaryLink;
use slot_changes::{SlotChanges, open_slots, setslot};
use stream::{Listeners, Stream};
use unapplied::Consequence;

/// The name under which the replication machine knows a session.
pub(crate) const fn key_of(client: ClientId) -> ReplicaKey {
    ReplicaKey(client.to_u64())
}

/// The session of that name.
pub(crate) const fn client_of(key: ReplicaKey) -> ClientId {
    ClientId::from_u64(key.0)
}

/// The role.
impl DataPlane {
    /// Whether this node follows a primary.
    pub(crate) const fn is_replica(&self) -> bool {
        self.upstream.is_some()
    }

    /// Follows this primary from now on.
    pub(crate) fn follow(&mut self, host: &str, port: u16) {
        let old = self.upstream.as_ref();
        if old.is_some_and(|old| old.is_at(host, port)) {
            return;
        }
        let fresh_until = old.and_then(|old| old.fresh_until(self.outbox.now));
        self.lost_data.end(&mut self.primary, &mut self.outbox);
        let old = self.leave_primary();
        let history = match &old {
            // Our own history: a primary that once copied from us may let us go on where we are.
            None => Some(self.primary.history()),
            Some(old) => old.history(),
        };
        if old.is_none() {
            if !self.handover.is_offered() {
                self.unblock_everybody(&format!("REDIRECT {host}:{port}"));
            }
            self.migrations.abandon(ROLE_CHANGED, &mut self.outbox);
            self.primary.become_replica();
            self.outbox.log(LogLevel::Notice, "Before turning into a replica, using my own master parameters to synthesize a cached master: I may be able to synchronize with the new master with just a partial transfer.");
            self.outbox
                .push(DataEvent::RoleChanged { is_replica: true });
        }
        self.config
            .set_primary(Some((host.as_bytes(), port)).filter(|_| !self.settings.cluster_enabled));
        let mut link = self.new_upstream(host, port, history);
        if let Some(old) = &old {
            // A stream that is continued in the middle does not say again which database it is about.
            link.link.select_db(old.stream_db());
        }
        if let Some(until) = fresh_until {
            link.link.set_down_since(until);
        }
        if self.handover.is_offered() {
            link.link.hand_over();
        }
        self.upstream = Some(Box::new(link));
        self.end_pause_of_demoted();
        // While this node starts, what there is to go on from is known when the file is loaded.
        if !self.loading.is_starting() {
            self.serve_link();
        }
        self.report_replication();
    }

    /// Our primary answers. If it was offered our role, it has that now, and no client waits here for writes any more.
    fn primary_has_role(&mut self) {
        if self.handover.is_offered()
            && let Some(upstream) = &self.upstream
        {
            let text = format!("REDIRECT {}:{}", upstream.host, upstream.port);
            self.unblock_everybody(&text);
        }
        self.handover.note_answer(true, &mut self.outbox);
    }

    pub(crate) fn new_upstream(
        &self,
        host: &str,
        port: u16,
        history: Option<History>,
    ) -> PrimaryLink {
        PrimaryLink::new(host, port, self.replica_config(), history, self.outbox.now)
    }

    /// What the link to a primary is told.
    pub(crate) fn replica_config(&self) -> ReplicaConfig {
        let mut config = settings::replica_config(&self.config);
        config.node_id = self.settings.cluster_enabled.then(|| self.view.me().id);
        config
    }

    /// Ends the link to our primary for good.
    fn leave_primary(&mut self) -> Option<Box<PrimaryLink>> {
        self.upstream.as_mut()?.link.stop();
        self.drain_link();
        self.abort_incoming();
        self.upstream.take()
    }

    /// Stops following: a primary of our own, with a history that continues the old one.
    pub(crate) fn become_primary(&mut self) {
        if self.leave_primary().is_none() {
            return;
        }
        self.outbox
            .push(DataEvent::RoleChanged { is_replica: false });
        self.config.set_primary(None);
        self.outbox.log(
            LogLevel::Notice,
            "Discarding previously cached master state.",
        );
        self.primary.become_primary(self.outbox.now);
        let (id, second) = (self.primary.replid(), self.primary.replid2());
        let offset = self.primary.offset();
        self.outbox.log(
            LogLevel::Notice,
            format!("Setting secondary replication ID to {second}, valid up to offset: {}. New replication ID is {id}", offset.0 + 1),
        );
        self.own_keys.clear();
        self.report_replication();
    }

    /// Goes on with `FAILOVER`, if a replica has everything or its time is over.
    pub(crate) fn look_at_handover(&mut self) {
        if !self.handover.is_waiting() {
            return;
        }
        let end = self.primary.offset();
        let synced = self
            .primary
            .replicas()
            .filter(|info| info.stage == ReplicaStage::Online && info.acked == end)
            .map(|info| Target {
                host: self.replica_address(&info),
                port: info.port,
            });
        self.handover.advance(synced.collect(), &mut self.outbox);
        self.follow_up();
    }

    /// When one of the timers of replication is due.
    pub(crate) fn replication_due(&self) -> Option<Instant> {
        let upstream = self
            .upstream
            .as_ref()
            .filter(|_| !self.loading.is_starting());
        let link = upstream.and_then(|upstream| upstream.poll_timeout());
        let timers = [self.primary.poll_timeout(), link];
        timers.into_iter().flatten().min()
    }

    /// The timers of both sides of replication.
    pub(crate) fn replication_timers(&mut self) {
        self.primary.handle_timeout(self.outbox.now);
        self.stream.note_growth();
        if self.loading.is_starting() {
            return;
        }
        if let Some(upstream) = &mut self.upstream {
            upstream.link.handle_timeout(self.outbox.now);
            self.serve_link();
        }
    }
}

/// The link to our primary.
impl DataPlane {
    /// Bytes, or news, of the link.
    pub(crate) fn take_link_input(&mut self, input: PrimaryLinkInput<'_>) {
        let Some(upstream) = &mut self.upstream else {
            return;
        };
        if let PrimaryLinkInput::Bytes(bytes) = input {
            self.stats.repl_input += bytes.len() as u64;
        }
        upstream.handle_input(input, &mut self.outbox);
        self.serve_link();
    }

    /// Does what the link wants, until it wants nothing more.
    pub(crate) fn serve_link(&mut self) {
        let Some(was_up) = self.upstream.as_ref().map(|link| link.is_up()) else {
            return;
        };
        while self.drain_link() | self.apply_stream() {}
        let Some(upstream) = &mut self.upstream else {
            return;
        };
        upstream.pace(&mut self.outbox);
        if upstream.wants_number() {
            upstream.set_number(self.clients.draw_number(), self.outbox.now);
        }
        if was_up != upstream.is_up() || upstream.has_arrived() {
            self.report_replication();
        }
        self.follow_up();
    }

    /// Carries out events and sends what is to be sent. True if there was an event.
    fn drain_link(&mut self) -> bool {
        let mut any = false;
        while let Some(event) = self.upstream.as_mut().and_then(|link| link.poll_event()) {
            any = true;
            event.dispatch(self);
        }
        if let Some(upstream) = &mut self.upstream {
            upstream.send(&mut self.outbox);
        }
        any
    }

    /// Applies what the stream holds. True if there was anything.
    fn apply_stream(&mut self) -> bool {
        let mut any = false;
        let lent = self.upstream.as_mut().and_then(|link| link.lend_received());
        if let Some(mut received) = lent {
            any = self.apply_received(&mut received);
            if let Some(upstream) = &mut self.upstream {
                upstream.link.take_back(received);
            }
        }
        if let Some(upstream) = &mut self.upstream {
            while let Some(raw) = upstream.link.poll_stream() {
                self.primary.feed_stream(&raw);
                self.stream.note_growth();
            }
            upstream.send(&mut self.outbox);
        }
        any
    }

    fn apply_received(&mut self, received: &mut Received) -> bool {
        let (mut any, mut in_unit, mut last_offset) = (false, false, None);
        while !self.pause.for_client()
            && let Some(upstream) = &mut self.upstream
            && let Some(command) = received.next_command(&mut upstream.link, self.outbox.now)
        {
            // The offset does not move within a transaction.
            let offset = Some(upstream.offset());
            if core::mem::replace(&mut last_offset, offset) == offset && command.in_transaction {
                self.limit_snapshot_backlog();
            } else {
                self.throttle_for_snapshot();
                if self.pause.for_full_buffer() {
                    break;
                }
            }
            any = true;
            let (db, alone) = (command.db as usize, !command.in_transaction);
            if in_unit && alone {
                self.end_unit();
            } else if !in_unit && !alone {
                self.stream.begin_unit();
            }
            in_unit = !alone;
            let dirty = self.dirty;
            let counts = self.slot_stats.is_on();
            let began = counts.then(|| self.timing.read()).flatten();
            if let Err(error) = self.apply(db, command.args) {
                let name = command.args.first().unwrap_or_default().escape_ascii();
                let text = format!(
                    "== CRITICAL == This replica is sending an error to its master: '{error}' after processing the command '{name}'"
                );
                self.outbox.log(LogLevel::Warning, text);
                let settings = &self.settings;
                let is_changed_here = !settings.replica_read_only
                    || (settings.maxmemory > 0 && !settings.replica_ignore_maxmemory);
                match settings.on_error.on_replica(&error, is_changed_here) {
                    Consequence::GoOn => {}
                    Consequence::Panic => {
                        let reason = format!(
                            "This replica panicked sending an error to its master after processing the command '{name}'"
                        );
                        self.outbox.push(DataEvent::Crash { reason });
                    }
                    Consequence::Resync => {
                        let why = format!("The command '{name}' cannot be applied: {error}");
                        if let Some(upstream) = &mut self.upstream {
                            upstream.refuse(why, self.outbox.now);
                        }
                        break;
                    }
                }
            }
            if counts {
                self.count_applied(command.args, command.raw.len(), began);
            }
            if self.dirty > dirty && self.aof.is_fed() {
                let (stream, _, mut to) = self.listeners();
                stream.feed(command.db, command.raw, &mut to);
            }
            if let Some(upstream) = &mut self.upstream {
                received.applied(&mut upstream.link);
            }
            if alone && self.keyspace.is_attended() {
                self.serve_ready();
            }
        }
        if in_unit {
            self.end_unit();
        }
        any
    }
}

impl ReplicaEventHandler for DataPlane {
    fn connect(&mut self) {
        if let Some(upstream) = &mut self.upstream {
            let expected = self.view.my_primary().map(|primary| primary.id);
            upstream.connect(expected, &mut self.outbox);
        }
    }

    fn disconnect(&mut self, reason: DisconnectReason) {
        self.abort_incoming();
        if matches!(
            reason,
            DisconnectReason::Stream(_) | DisconnectReason::NotApplicable
        ) {
            // No replica may continue from here: this is not the data of that history any more.
            self.primary.adopt_unnamed();
        }
        if let Some(upstream) = &mut self.upstream {
            upstream.disconnect(&reason, &mut self.outbox);
        }
        if matches!(reason, DisconnectReason::HandOverRefused(_)) {
            self.handover.note_answer(false, &mut self.outbox);
        }
    }

    fn full_sync(&mut self, history: Option<History>) {
        let text = match history {
            Some(history) => format!(
                "Full resync from master: {}:{}",
                history.replid, history.offset
            ),
            None => "Full resync from master (SYNC)".to_owned(),
        };
        self.outbox.log(LogLevel::Notice, text);
        self.primary_has_role();
    }

    fn snapshot_start(&mut self, len: Option<u64>, history: Option<History>) {
        if let Some(upstream) = &mut self.upstream {
            upstream.snapshot_begins(self.outbox.now);
        }
        self.begin_incoming(len, history);
    }

    fn snapshot_bytes(&mut self, bytes: Bytes) {
        self.take_incoming(bytes);
    }

    fn snapshot_done(&mut self) {
        self.incoming_complete();
    }

    fn snapshot_aborted(&mut self) {
        self.abort_incoming();
    }

    fn partial_sync(&mut self, renamed: Option<ReplId>) {
        self.primary_has_role();
        if let Some(renamed) = renamed {
            let text = format!("Master replication ID changed to {renamed}");
            self.outbox.log(LogLevel::Notice, text);
            self.primary.rename_history(renamed);
        }
        for text in [
            "MASTER <-> REPLICA sync: Master accepted a Partial Resynchronization.",
            "Successful partial resynchronization with master.",
        ] {
            self.outbox.log(LogLevel::Notice, text);
        }
    }

    fn link_up(&mut self) {
        if let Some(upstream) = &mut self.upstream {
            upstream.note_up();
        }
    }
}

/// Our own replicas.
impl DataPlane {
    /// Carries out what the replication machine wants, and wakes replicas that have something to read.
    pub(crate) fn serve_replicas(&mut self) {
        while let Some(event) = self.primary.poll_event() {
            event.dispatch(self);
        }
        if self.stream.take_growth() {
            let writable: Vec<ReplicaKey> = self.primary.writable().collect();
            for key in writable {
                self.clients.announce(client_of(key), &mut self.outbox);
            }
        }
        // Writers wait for a replica that would otherwise be cut off (`repl-lag-patience`).
        let slow = self.primary.holds_writers(self.outbox.now);
        if slow != self.pause.for_replicas() {
            self.pause.by_replicas(slow);
            self.pause_changed();
        }
    }

    /// When writers go on because a replica has read enough.
    pub(crate) fn slow_replicas_due(&self) -> Option<Instant> {
        let release =
            self.pause.for_replicas() && self.primary.may_release_writers(self.outbox.now);
        release.then_some(self.outbox.now.instant)
    }

    /// A replica sent a command that was answered: nothing but the stream may come to it.
    pub(crate) fn refuse_replica(&mut self, client: ClientId, start: usize) {
        let Some(session) = self.clients.get(client) else {
            return;
        };
        let name = session.last_command.map_or("", |spec| spec.name);
        let reply = session.output.get(start..).unwrap_or_default();
        let mut lines = Vec::new();
        if let Some(error) = reply.strip_prefix(b"-") {
            let error = error.trim_ascii_end().escape_ascii().to_string();
            let error = error.replace("\\'", "'");
            lines.push(format!(
                "== CRITICAL == This master is sending an error to its replica: '{error}' after processing the \
                 command '{name}'"
            ));
        }
        let who = client_line(session, self.outbox.now.instant, 0);
        lines.push(format!(
            "Replica generated a reply to command '{name}', disconnecting it: {who}"
        ));
        for text in lines {
            self.outbox.log(LogLevel::Warning, text);
        }
        self.clients.close_now(client, &mut self.outbox);
    }

    /// A replica's connection ended.
    pub(crate) fn replica_gone(&mut self, client: ClientId, number: u64) {
        self.primary.detach(self.outbox.now, key_of(client));
        let text = format!("Connection with replica client id #{number} lost.");
        self.outbox.log(LogLevel::Notice, text);
        self.report_replication();
    }

    /// How a replica is called in the log: its address and announced port.
    pub(crate) fn replica_name(&self, client: ClientId) -> String {
        let info = self
            .primary
            .replicas()
            .find(|info| info.key == key_of(client));
        let peer = self
            .clients
            .get(client)
            .map(|session| session.about.peer.ip().to_owned())
            .unwrap_or_default();
        match info {
            Some(info) => format!("{}:{}", info.ip.unwrap_or(&peer), info.port),
            None => peer,
        }
    }

    /// How many replicas are online and acknowledged recently.
    pub(crate) fn good_replicas(&self) -> usize {
        self.primary
            .count_good(self.outbox.now, self.settings.min_replicas_lag)
    }

    /// What a replica announced as its address, or where its connection comes from.
    pub(crate) fn replica_address(&self, info: &ReplicaInfo<'_>) -> String {
        let peer = || {
            self.clients
                .get(client_of(info.key))
                .map(|session| session.about.peer.ip().to_owned())
        };
        info.ip.map(str::to_owned).or_else(peer).unwrap_or_default()
    }
}

impl PrimaryEventHandler for DataPlane {
    fn close(&mut self, replica: ReplicaKey, reason: CloseReason) {
        let client = client_of(replica);
        let name = self.replica_name(client);
        let text = match reason {
            CloseReason::Timeout => Some(format!(
                "Disconnecting timedout replica (streaming sync): {name}"
            )),
            CloseReason::PayloadTimeout => Some(format!(
                "Disconnecting timedout replica (full sync): {name}"
            )),
            CloseReason::LagLimit { lag } => Some(format!(
                "Client {name} closed for overcoming of output buffer limits: it was {lag} bytes behind."
            )),
            CloseReason::SnapshotFailed => Some(format!(
                "Closing replica {name}: the snapshot could not be made."
            )),
            CloseReason::NeedsUpgrade => Some(format!(
                "Closing replica {name}: fields of hashes have got times to live, which its version cannot hold."
            )),
            _ => None,
        };
        if let Some(text) = text {
            self.outbox.log(LogLevel::Warning, text);
        }
        // A receiver of a snapshot only must get its last bytes; the others must not get half a command.
        if reason == CloseReason::SnapshotOnly {
            self.clients.close_after_reply(client);
        } else {
            self.clients.close_now(client, &mut self.outbox);
        }
        self.primary.detach(self.outbox.now, replica);
    }

    fn online(&mut self, replica: ReplicaKey) {
        let name = self.replica_name(client_of(replica));
        let text = format!("Synchronization with replica {name} succeeded");
        self.outbox.log(LogLevel::Notice, text);
        self.clients.announce(client_of(replica), &mut self.outbox);
        self.report_replication();
    }

    fn snapshot_wanted(&mut self) {
        self.begin_sync_if_wanted();
    }

    fn snapshot_abandoned(&mut self) {
        self.sync_abandoned();
    }

    fn history_dropped(&mut self) {}

    fn output(&mut self, replica: ReplicaKey) {
        self.clients.announce(client_of(replica), &mut self.outbox);
    }
}

/// Keys and slots that leave this node.
impl DataPlane {
    /// After anything that happened to keys and slots on their way: what is due is done. Keys that went over are deleted
    /// here, unless the stream has to stand still.
    pub(crate) fn advance_migrations(&mut self) {
        while !self.pause.is_active()
            && let Some(arrived) = self.migrations.next_arrived()
        {
            let mut words: Vec<&[u8]> = vec![b"DEL"];
            words.extend(arrived.keys.iter().map(Vec::as_slice));
            let request = Request {
                args: Args::from_slices(&words),
                raw: None,
            };
            if let Some(spec) = lookup(b"DEL")
                && let Handler::Keyspace(run) = spec.handler
            {
                self.run_unanswered(arrived.client, arrived.db, spec, run, request);
            }
        }
        let may_pause = !self.scripts.is_suspended();
        self.migrations
            .advance(&self.keyspace, may_pause, &mut self.outbox);
        self.follow_up();
    }

    /// Whether there are replicas, and all of them want to know of slots on the move.
    pub(crate) fn replicas_want_slots(&self) -> bool {
        // The stream stands still while a replica takes over from us.
        let stands_still = self.is_replica() || self.pause.for_failover();
        !stands_still && SlotChanges::concern(&self.primary)
    }

    /// The membership agrees to a `CLUSTER SETSLOT`: replicas are told, and the command waits.
    pub(crate) fn tell_slot_change(&mut self, ticket: Ticket, args: Vec<Bytes>) {
        // Meanwhile they may have gone, or one of them takes over.
        if !self.replicas_want_slots() {
            return self.ask_again(ticket, args);
        }
        self.propagate_to_replicas(0, &setslot(&args));
        let now = self.outbox.now.instant;
        self.slot_changes.wait(ticket, args, &mut self.primary, now);
        self.look_at_slot_changes();
    }

    /// Which slots are on the move, for replicas that do not know.
    pub(crate) fn tell_open_slots(&mut self, open: &[Vec<Bytes>]) {
        if self.replicas_want_slots() {
            for words in open {
                self.propagate_to_replicas(0, &setslot(words));
            }
        }
    }

    /// Commands that all replicas know go on; those that took too long end here.
    pub(crate) fn look_at_slot_changes(&mut self) {
        let is_replica = self.is_replica();
        while let Some((ticket, args)) =
            self.slot_changes
                .next_known(&self.primary, is_replica, &mut self.outbox)
        {
            self.ask_again(ticket, args);
        }
    }

    /// The replicas know: the membership carries it out.
    fn ask_again(&mut self, ticket: Ticket, args: Vec<Bytes>) {
        let request = ClusterRequest::SetSlot {
            keys_here: self.keys_of_slot_change(&args),
            replicas_know: true,
            args,
        };
        self.outbox.tell_control(ToControl::Cluster(ClusterCall {
            ticket,
            request,
            // Neither `OK` nor an error depends on how the client is connected.
            version: Version::default(),
            tls: false,
            outside: false,
            keys: self.keyspace.total_keys() as u64,
            replication: self.replication_status(),
        }));
    }

    /// How many keys are in the slot that `CLUSTER SETSLOT` names, if it names one.
    pub(crate) fn keys_of_slot_change(&self, args: &[Bytes]) -> u64 {
        let slot = cluster_request::slot(args.first().map(|slot| &slot[..]));
        slot.map_or(0, |slot| self.keyspace.count_keys_in_slot(slot) as u64)
    }

    /// The data is a new copy of our primary's. Valkey says in it which slots are on the move; others say so afterwards.
    pub(crate) fn forget_primarys_open_slots(&mut self, loader: &mut RdbLoader) {
        if self.settings.cluster_enabled {
            self.outbox.tell_control(ToControl::Copied);
            for args in open_slots(&core::mem::take(&mut loader.about.open_slots)) {
                self.outbox.tell_control(ToControl::SlotChange { args });
            }
        }
    }
}

/// What enters the stream.
impl DataPlane {
    /// After a command of a client that changed something or found expired keys, or while a client wants to
    /// know of changes.
    pub(crate) fn repeat_effects(
        &mut self,
        client: ClientId,
        db: usize,
        spec: &CommandSpec,
        request: Request<'_>,
    ) {
        let changed = self.effects.dirty > 0;
        self.dirty += self.effects.dirty;
        self.watch_memory();
        if changed && self.slow_path.contains(SlowPath::REPLICA) {
            self.own_keys
                .remember(db, spec, request.args, &self.keyspace);
        }
        if self.effects.flushed_all {
            self.save_flushed();
            // Snapshots for replicas may have begun.
            self.update_slow_path();
        }
        if self.effects.enabled && (changed || !self.effects.expired.is_empty()) {
            let (stream, effects, mut to) = self.listeners();
            stream.repeat(effects, db, spec, request, &mut to);
            if !self.stream.is_open() {
                self.note_offset(client);
            }
        }
        if self.keyspace.is_attended() {
            self.settle_touched(changed, Some(client));
        }
        if let Some(damage) = self.effects.damaged.take() {
            let text = format!("Internal error in RDB reading -> {damage}");
            self.outbox.log(LogLevel::Verbose, text);
        }
        self.effects.clear();
    }

    /// After expiry or eviction, which no client caused.
    pub(crate) fn propagate_effects_of_nobody(&mut self) {
        if !self.effects.events.is_empty() {
            let events = core::mem::take(&mut self.effects.events);
            self.publish_events(&events);
        }
        self.dirty += self.effects.expired.len() as u64;
        if self.effects.enabled {
            let (stream, effects, mut to) = self.listeners();
            stream.repeat_expired(effects, &mut to);
        }
        if self.keyspace.is_attended() {
            self.settle_touched(true, None);
        }
        self.effects.clear();
    }

    /// After fields of hashes expired in a database: the commands that say so, too.
    pub(crate) fn propagate_changes_of_nobody(&mut self, db: usize) {
        self.dirty += self.effects.dirty;
        if let Propagation::Instead(commands) = core::mem::take(&mut self.effects.propagation) {
            for words in &commands {
                let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
                self.propagate_plain(db, &words);
            }
        }
        self.propagate_effects_of_nobody();
    }

    /// The stream, what the last command did, and where that goes.
    #[inline]
    fn listeners(&mut self) -> (&mut Stream, &Effects, Listeners<'_>) {
        let slot_stats = self.settings.slot_stats;
        let to = Listeners {
            primary: &mut self.primary,
            aof: &mut self.aof,
            slot_stats: slot_stats.then_some(&mut self.slot_stats),
            options: self.keyspace.options(),
            now: self.outbox.now.unix(),
        };
        (&mut self.stream, &self.effects, to)
    }

    /// What was begun with `Stream::begin_unit` is complete.
    pub(crate) fn end_unit(&mut self) {
        let (stream, _, mut to) = self.listeners();
        stream.end_unit(&mut to);
    }

    /// A command of our own making.
    pub(crate) fn propagate_plain(&mut self, db: usize, words: &[&[u8]]) {
        if self.is_recorded() {
            let (stream, _, mut to) = self.listeners();
            stream.feed_words(db, words, &mut to);
        }
    }

    /// A command that is no change of the data: the log does without it. Never within a unit of several.
    pub(crate) fn propagate_to_replicas(&mut self, db: usize, words: &[&[u8]]) {
        if self.primary.is_listening() {
            self.stream.feed_replicas(db, words, &mut self.primary);
        }
    }

    /// `WAIT` and `WAITAOF` wait for what this client caused.
    pub(crate) fn note_offset(&mut self, client: ClientId) {
        let (offset, position) = (self.primary.offset(), self.aof.position());
        if let Some(session) = self.clients.get_mut(client) {
            session.write_offset = offset;
            session.write_position = position;
        }
    }

    /// How far the stream has come: what we produced, or what of our primary's we applied.
    pub(crate) fn offset(&self) -> ReplOffset {
        match &self.upstream {
            Some(upstream) => upstream.offset(),
            None => self.primary.offset(),
        }
    }
}
