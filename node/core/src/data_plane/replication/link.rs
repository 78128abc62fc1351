//! The replica's side of replication: drives [`shoal_replication::Replica`] and applies its stream.

use bytes::Bytes;
use shoal_replication::{DisconnectReason, History, Received, ReplicaEventHandler};
use shoal_resp::Args;
use shoal_slots::{ReplId, ReplOffset, Slot};

use super::slot_migration::SlotMigrator;
use super::unapplied::ErrorAction;
use super::{Propagator, StatusReporter};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{DataEvent, LogLevel, PrimaryLinkInput};
use crate::data_plane::persistence::loading::FullResync;
use crate::data_plane::persistence::snapshots::CowLimiter;

/// The reason that is logged when a disconnection aborts a full resync.
pub(super) const CONNECTION_ENDED: &str = "the connection to the primary was closed";

impl DataPlane {
    pub(crate) fn apply_link_input(&mut self, input: PrimaryLinkInput<'_>) {
        let Some(upstream) = &mut self.upstream else {
            return;
        };
        if let PrimaryLinkInput::Bytes(bytes) = input {
            self.stats.repl_input += bytes.len() as u64;
        }
        upstream.handle_input(input, &mut self.outbox);
        self.serve_link();
    }

    /// Closes the connection to the primary, if there is one. The link then reconnects.
    pub(crate) fn close_primary_link(&mut self) {
        // While the dataset is being loaded at startup, there is no connection to close yet.
        if let Some(upstream) = &mut self.upstream
            && !self.loading.is_starting()
        {
            self.outbox.push(DataEvent::ClosePrimaryLink);
            upstream.handle_input(PrimaryLinkInput::Closed, &mut self.outbox);
            self.serve_link();
        }
    }

    /// Handles the pending events of the link to the primary and applies the received commands,
    /// until neither is left.
    pub(crate) fn serve_link(&mut self) {
        let Some(was_up) = self.upstream.as_ref().map(|link| link.is_up()) else {
            return;
        };
        while self.poll_link_events() | self.apply_stream() {}
        let Some(upstream) = &mut self.upstream else {
            return;
        };
        upstream.pace(&mut self.outbox);
        if upstream.needs_client_id() {
            upstream.set_client_id(self.clients.new_client_number(), self.outbox.now);
        }
        if was_up != upstream.is_up() || upstream.reached_awaited_offset() {
            StatusReporter::of(self).report();
        }
        self.follow_up();
    }

    /// Handles the pending events of the link to the primary and sends its output. Returns whether
    /// there was an event.
    pub(super) fn poll_link_events(&mut self) -> bool {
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

    /// Applies received commands and forwards them to sub-replicas. Returns `true` if any ran.
    fn apply_stream(&mut self) -> bool {
        if self.gate.is_closed() {
            return false;
        }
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

    /// Returns whether the next command or transaction from the primary must wait, because it would
    /// modify a large value that the running snapshot has not saved yet. `last_offset` is the
    /// replication offset at the previous command.
    #[inline]
    fn stream_waits_for_snapshot(
        &mut self,
        received: &mut Received,
        last_offset: Option<ReplOffset>,
    ) -> bool {
        let Some(upstream) = self
            .upstream
            .as_mut()
            .filter(|_| self.snapshots.is_writing())
        else {
            return false;
        };
        let has_command = received
            .next_command(&mut upstream.link, self.outbox.now)
            .is_some();
        // An unchanged offset means that a transaction has begun, and must not be interrupted.
        if !has_command || last_offset == Some(upstream.offset()) {
            return false;
        }
        let waits = |db: u32, args: Args<'_>| {
            let spec = self.names.resolve(args).ok()?;
            CowLimiter::of(self)
                .holds_command(db as usize, spec, args)
                .then_some(())
        };
        received.find_ahead(waits).is_some()
    }

    fn apply_received(&mut self, received: &mut Received) -> bool {
        let (mut any, mut in_unit, mut last_offset) = (false, false, None);
        while !self.pause.for_client()
            && !self.stream_waits_for_snapshot(received, last_offset)
            && let Some(upstream) = &mut self.upstream
            && let Some(command) = received.next_command(&mut upstream.link, self.outbox.now)
        {
            // Stop applying the replication stream if a running snapshot has buffered too much
            // data. Never stop in the middle of a transaction: there, enforce only the hard limit,
            // which aborts the snapshot instead.
            //
            // The replication offset does not advance within a transaction. An unchanged offset
            // therefore means that this command continues a transaction.
            let offset = Some(upstream.offset());
            if core::mem::replace(&mut last_offset, offset) == offset && command.in_transaction {
                CowLimiter::of(self).enforce_hard_limit();
            } else {
                self.throttle_for_snapshot();
                if self.pause.for_full_buffer() {
                    break;
                }
            }
            any = true;
            let (db, alone) = (command.db as usize, !command.in_transaction);
            if in_unit && alone {
                Propagator::of(self).end_unit();
            } else if !in_unit && !alone {
                self.stream.begin_unit();
            }
            in_unit = !alone;
            let dirty = self.dirty;
            let counts = self.slot_stats.is_on();
            let began = counts.then(|| self.timing.read()).flatten();
            if let Err(error) = self.apply(db, command.args) {
                let name = command.args.first().unwrap_or_default().escape_ascii();
                let shown = self.outbox.redaction.error(&error);
                let text = format!(
                    "== CRITICAL == This replica is sending an error to its master: '{shown}' after processing the command '{name}'"
                );
                self.outbox.log(LogLevel::Warning, text);
                let settings = &self.settings;
                let has_local_changes = !settings.replica_read_only
                    || (settings.maxmemory > 0 && !settings.replica_ignore_maxmemory);
                match settings.on_error.on_replica(&error, has_local_changes) {
                    ErrorAction::Resume if error.implies_replica_divergence(has_local_changes) => {
                        self.note_skipped_command();
                    }
                    ErrorAction::Resume => {}
                    ErrorAction::Panic => {
                        let reason = format!(
                            "This replica panicked sending an error to its master after processing the command '{name}'"
                        );
                        self.outbox.push(DataEvent::Crash { reason });
                    }
                    ErrorAction::Resync => {
                        let why = format!("The command '{name}' cannot be applied: {shown}");
                        if let Some(upstream) = &mut self.upstream {
                            upstream.refuse(why, self.outbox.now);
                        }
                        break;
                    }
                }
            }
            if counts && let Ok(spec) = self.names.resolve(command.args) {
                let slot = spec
                    .keys(command.args)
                    .next()
                    .map(|it| Slot::of_key(it.key));
                let (len, nanos) = (command.raw.len(), self.timing.since(began));
                self.slot_stats.count_applied(slot, len, nanos);
            }
            if self.dirty > dirty && self.aof.is_appending() {
                Propagator::of(self).raw(command.db, command.raw);
            }
            if let Some(upstream) = &mut self.upstream {
                received.applied(&mut upstream.link);
            }
            if alone && self.keyspace.has_interests() {
                self.serve_ready();
            }
        }
        if in_unit {
            Propagator::of(self).end_unit();
        }
        any
    }
}

impl ReplicaEventHandler for DataPlane {
    fn connect(&mut self) {
        if let Some(upstream) = &mut self.upstream {
            let expected = self.view.my_primary().map(|primary| primary.id);
            let declines = crate::sentinel::declines_failover(&self.config);
            upstream.link.announce_no_failover(declines);
            upstream.connect(expected, &mut self.outbox);
        }
    }

    fn disconnect(&mut self, reason: DisconnectReason) {
        FullResync::of(self).abort(CONNECTION_ENDED);
        if matches!(
            reason,
            DisconnectReason::Stream(_) | DisconnectReason::NotApplicable
        ) {
            self.mark_diverged("the replication stream cannot be applied");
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
        self.complete_failover();
    }

    fn snapshot_start(&mut self, len: Option<u64>, history: Option<History>) {
        if let Some(upstream) = &mut self.upstream {
            upstream.snapshot_begins(self.outbox.now);
        }
        FullResync::of(self).begin(len, history);
    }

    fn snapshot_bytes(&mut self, bytes: Bytes) {
        if let Some(payload) = self.upstream.as_mut().and_then(|it| it.incoming.as_mut()) {
            payload.push(bytes);
            FullResync::of(self).advance();
        }
    }

    fn snapshot_done(&mut self) {
        if let Some(payload) = self.upstream.as_mut().and_then(|it| it.incoming.as_mut()) {
            payload.end();
            FullResync::of(self).advance();
        }
    }

    fn snapshot_aborted(&mut self) {
        FullResync::of(self).abort(CONNECTION_ENDED);
    }

    fn partial_sync(&mut self, renamed: Option<ReplId>) {
        self.complete_failover();
        if let Some(renamed) = renamed {
            let text = format!("Master replication ID changed to {renamed}");
            self.outbox.log(LogLevel::Notice, text);
            // After a divergence, the forwarded stream has other offsets than the primary's.
            if !self.lineage.is_diverged() {
                self.primary.switch_replid(renamed);
            }
            SlotMigrator::of(self).handle_new_primary();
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
