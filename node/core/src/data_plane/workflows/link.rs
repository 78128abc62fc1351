//! The replica's side of replication: drives [`shoal_replication::Replica`] and applies its stream.

use bytes::Bytes;
use shoal_replication::{CommandContext, DisconnectReason, History, Received, ReplicaEventHandler};
use shoal_resp::Args;
use shoal_slots::{ReplId, ReplOffset};

use super::role::{complete_failover, mark_diverged};
use super::{comparison, follow_up};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{DataEvent, LogLevel, MemberLogin, PrimaryLinkInput};
use crate::data_plane::clients::pause::Slowdown;
use crate::data_plane::clients::pending::LARGE_ARGUMENT;
use crate::data_plane::dataset::dialect::{Dialect, is_ambiguous};
use crate::data_plane::execution::{Applied, apply_resolved, resolve_ahead, serve_ready};
use crate::data_plane::persistence::snapshots::CowLimiter;
use crate::data_plane::replication::StatusReporter;
use crate::data_plane::replication::unapplied::ErrorAction;
use crate::data_plane::resharding::slot_migration::SlotMigrator;
use crate::data_plane::services::{Propagator, budget, flow_control, resync};

/// The reason that is logged when a disconnection aborts a full resync.
pub(super) const CONNECTION_ENDED: &str = "the connection to the primary was closed";
/// The link buffers this many bytes only to complete a large command or transaction.
const LARGE_INPUT: usize = 2 * LARGE_ARGUMENT;

impl ReplicaEventHandler for DataPlane {
    fn connect(&mut self) {
        if let Some(upstream) = &mut self.replication.upstream {
            let expected = self.env.view.my_primary().map(|primary| primary.id);
            let declines = crate::sentinel::declines_failover(&self.env.config);
            upstream.link.announce_no_failover(declines);
            let is_foreign = self.replication.lineage.is_foreign;
            upstream.link.announce_foreign_data(is_foreign);
            upstream.link.announce_comparison();
            let is_empty = self.keyspace.total_keys() == 0;
            upstream.link.announce_no_keys(is_empty);
            upstream.link.announce_lost_aof(upstream.has_lost_aof);
            let (address, env) = ((upstream.host.as_str(), upstream.port), &mut self.env);
            let member = MemberLogin::at(address, &env.config, &env.view, &mut env.rng);
            upstream.connect(expected, member, &mut self.outbox);
        }
    }

    fn disconnect(&mut self, reason: DisconnectReason) {
        resync::abort(self, CONNECTION_ENDED);
        if matches!(
            reason,
            DisconnectReason::Stream(_) | DisconnectReason::NotApplicable
        ) {
            mark_diverged(self, "the replication stream cannot be applied");
        }
        if let Some(upstream) = &mut self.replication.upstream {
            upstream.disconnect(&reason, &mut self.outbox);
        }
        if matches!(reason, DisconnectReason::HandOverRefused(_)) {
            let handover = &mut self.replication.handover;
            handover.note_answer(false, &mut self.outbox);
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
        complete_failover(self);
    }

    fn snapshot_start(&mut self, len: Option<u64>, history: Option<History>) {
        if let Some(upstream) = &mut self.replication.upstream {
            upstream.snapshot_begins(self.outbox.now);
        }
        resync::begin(self, len, history);
    }

    fn snapshot_bytes(&mut self, bytes: Bytes) {
        if let Some(payload) = self.replication.incoming() {
            payload.push(bytes);
            resync::advance(self);
        }
    }

    fn snapshot_done(&mut self) {
        if let Some(payload) = self.replication.incoming() {
            payload.end();
            resync::advance(self);
        }
    }

    fn snapshot_aborted(&mut self) {
        resync::abort(self, CONNECTION_ENDED);
    }

    fn partial_sync(&mut self, renamed: Option<ReplId>) {
        complete_failover(self);
        if let Some(renamed) = renamed {
            let text = format!("Master replication ID changed to {renamed}");
            self.outbox.log(LogLevel::Notice, text);
            let old = self.replication.primary.replid();
            (self.replication.lineage.dialect).handle_new_replid(renamed, old);
            // After a divergence, the forwarded stream has other offsets than the primary's.
            if !self.replication.lineage.is_diverged() {
                self.replication.primary.switch_replid(renamed);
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
        if let Some(upstream) = &mut self.replication.upstream {
            upstream.note_up();
        }
        // The control plane must learn of a complete copy, even if the primary dies right away.
        StatusReporter::of(self).report();
    }
}

pub(crate) fn apply_link_input(plane: &mut DataPlane, input: PrimaryLinkInput<'_>) {
    if matches!(input, PrimaryLinkInput::Closed) {
        apply_delayed(plane);
    }
    let Some(upstream) = &mut plane.replication.upstream else {
        return;
    };
    if let PrimaryLinkInput::Bytes(bytes) = input {
        plane.telemetry.stats.repl_input += bytes.len() as u64;
    }
    upstream.handle_input(input, &mut plane.outbox);
    serve_link(plane);
}

/// Closes the connection to the primary, if there is one. The link then reconnects.
pub(crate) fn close_primary_link(plane: &mut DataPlane) {
    // While the dataset is being loaded at startup, there is no connection to close yet.
    if let Some(upstream) = &mut plane.replication.upstream
        && !plane.persistence.loading.is_starting()
    {
        plane.outbox.push(DataEvent::ClosePrimaryLink);
        upstream.handle_input(PrimaryLinkInput::Closed, &mut plane.outbox);
        serve_link(plane);
    }
}

/// Applies the commands that wait for memory, because a closed link discards them. They may be the
/// last writes of a primary that has failed. They can outlast their pause, until the next timer.
pub(crate) fn apply_delayed(plane: &mut DataPlane) {
    // A client's transaction would send the commands to the replicas a second time, as its own.
    if !plane.replication.stream.is_open() {
        apply_stream(plane, true);
    }
}

/// Handles the pending events of the link to the primary and applies the received commands,
/// until neither is left.
pub(super) fn serve_link(plane: &mut DataPlane) {
    let Some(was_up) = plane.replication.upstream.as_ref().map(|link| link.is_up()) else {
        return;
    };
    while poll_link_events(plane) | apply_stream(plane, false) {}
    let waits = input_waits_for_memory(plane);
    let Some(upstream) = &mut plane.replication.upstream else {
        return;
    };
    match waits {
        true => upstream.pause(&mut plane.outbox),
        false => upstream.pace(&mut plane.outbox),
    }
    if upstream.needs_client_id() {
        upstream.set_client_id(plane.clients.new_client_number(), plane.outbox.now);
    }
    if was_up != upstream.is_up() || upstream.reached_awaited_offset() {
        StatusReporter::of(plane).report();
    }
    follow_up(plane);
}

/// Returns whether this replica is receiving a large write, or delays the stream until it has room.
pub(super) fn is_busy(plane: &DataPlane) -> bool {
    let Some(upstream) = plane.replication.upstream.as_ref().filter(|it| it.is_up()) else {
        return false;
    };
    let (unapplied, pause) = (
        upstream.received_offset().0 - upstream.offset().0,
        &plane.pause,
    );
    let waits = pause.for_full_buffer() || plane.persistence.snapshots.delays_writes();
    (waits || unapplied >= LARGE_ARGUMENT as u64) && !pause.for_disk() && !pause.for_client()
}

/// Returns whether the rest of a large command or transaction must not be read yet.
fn input_waits_for_memory(plane: &mut DataPlane) -> bool {
    let upstream = plane.replication.upstream.as_ref();
    let unapplied = upstream.map_or(0, |it| it.received_offset().0 - it.offset().0);
    if unapplied < LARGE_INPUT as u64 || plane.gate.is_closed() {
        return false;
    }
    budget::check_budget(plane, false);
    flow_control::throttle_writers(plane);
    plane.pause.slowdown() == Some(Slowdown::Memory)
}

/// Handles the pending events of the link to the primary and sends its output. Returns whether
/// there was an event.
pub(super) fn poll_link_events(plane: &mut DataPlane) -> bool {
    let mut any = false;
    while let Some(event) = plane
        .replication
        .upstream
        .as_mut()
        .and_then(|link| link.poll_event())
    {
        any = true;
        event.dispatch(plane);
    }
    if let Some(upstream) = &mut plane.replication.upstream {
        upstream.send(&mut plane.outbox);
    }
    any
}

/// Applies received commands and forwards them to sub-replicas. Returns `true` if any ran.
/// If the link `is_ending`, the commands do not wait for memory.
fn apply_stream(plane: &mut DataPlane, is_ending: bool) -> bool {
    if plane.gate.is_closed() {
        return false;
    }
    let mut any = false;
    while let Some(upstream) = &mut plane.replication.upstream
        && let Some(mut received) = upstream.lend_received()
    {
        any |= apply_received(plane, &mut received, is_ending);
        if let Some(upstream) = &mut plane.replication.upstream {
            upstream.link.take_back(received);
        }
        forward_stream(plane);
        if !comparison::handle_message(plane) {
            break;
        }
        any = true;
    }
    forward_stream(plane);
    any
}

/// Forwards the applied commands to sub-replicas, and sends the link's output.
fn forward_stream(plane: &mut DataPlane) {
    if let Some(upstream) = &mut plane.replication.upstream {
        while let Some(part) = upstream.link.poll_stream_part() {
            let primary = &mut plane.replication.primary;
            if part.is_shareable {
                primary.feed_stream_shared(&part.bytes);
            } else {
                // The backlog is trimmed after each chunk, and so never holds all of a large command.
                for chunk in part.bytes.chunks(LARGE_ARGUMENT) {
                    primary.feed_stream(chunk);
                }
            }
            plane.replication.stream.note_growth();
        }
        upstream.send(&mut plane.outbox);
    }
}

/// Returns whether the next command or transaction from the primary must wait, because it would
/// modify a large value that the running snapshot has not saved yet. `last_offset` is the
/// replication offset at the previous command.
#[inline]
fn stream_waits_for_snapshot(
    plane: &mut DataPlane,
    received: &mut Received,
    last_offset: Option<ReplOffset>,
    is_ending: bool,
) -> bool {
    let Some(upstream) = plane
        .replication
        .upstream
        .as_mut()
        .filter(|_| plane.persistence.snapshots.is_writing())
    else {
        return false;
    };
    let in_transaction = received
        .next_command(&mut upstream.link, plane.outbox.now)
        .map(|it| it.in_transaction);
    // An unchanged offset means that a transaction has begun, and must not be interrupted.
    if in_transaction.is_none() || last_offset == Some(upstream.offset()) {
        return false;
    }
    // A consumer gets no snapshot before its commit, whose marker may follow this transaction.
    let (replication, snapshots) = (&plane.replication, &plane.persistence.snapshots);
    if in_transaction == Some(true)
        && !is_ending
        && (replication.sync.is_none() || snapshots.has_delivered(&replication.primary))
        && CowLimiter::of(plane).holds_unit(None)
    {
        return true;
    }
    let waits = |db: u32, args: Args<'_>| {
        let spec = plane.env.names.resolve(args).ok()?;
        CowLimiter::of(plane)
            .holds_command(db as usize, spec, args)
            .then_some(())
    };
    received.find_ahead(waits).is_some()
}

/// Records that the write `args` from Valkey may have another result on this replica.
#[cold]
fn distrust_data(plane: &mut DataPlane, args: Args<'_>) {
    let dialect = &mut plane.replication.lineage.dialect;
    if core::mem::replace(dialect, Dialect::Mixed) != Dialect::Mixed {
        let name = args.first().unwrap_or_default().escape_ascii();
        let text = format!(
            "Data may differ from that in Valkey, which has its own rules for '{name}'. This replica \
             refuses a planned failover until its next full resync. Move the data with shoal \
             import --follow"
        );
        plane.outbox.log(LogLevel::Warning, text);
        // This must precede the report of the offset at which a manual failover may proceed.
        (plane.replication).report_refusal(&plane.env.settings, &mut plane.outbox);
    }
}

fn apply_received(plane: &mut DataPlane, received: &mut Received, is_ending: bool) -> bool {
    let (mut any, mut in_unit, mut last_offset) = (false, false, None);
    let follows_valkey = plane.replication.follows_valkey();
    let mut last_part = None;
    plane.executor.lookahead.clear();
    while !plane.pause.for_client()
        && !stream_waits_for_snapshot(plane, received, last_offset, is_ending)
        && let Some(upstream) = &mut plane.replication.upstream
        && let Some(context) = received.next_in_context(&mut upstream.link, plane.outbox.now)
    {
        let CommandContext {
            command,
            input,
            part,
            ..
        } = context;
        // The lookahead identifies a command by its distance to the end of `input`.
        let part_address = part.map(|part| part.as_ptr());
        if core::mem::replace(&mut last_part, part_address) != part_address {
            plane.executor.lookahead.clear();
        }
        // Stop applying the replication stream if memory is short, or a running snapshot has
        // buffered too much data. Never stop in the middle of a transaction: there, enforce only the
        // hard limit, which aborts the snapshot instead.
        //
        // The replication offset does not advance within a transaction. An unchanged offset
        // therefore means that this command continues a transaction.
        let upstream_offset = upstream.offset();
        let offset = Some(upstream_offset);
        if core::mem::replace(&mut last_offset, offset) == offset && command.in_transaction {
            CowLimiter::of(plane).enforce_hard_limit();
        } else {
            let len = match context.remaining_len >= LARGE_INPUT {
                true => context.remaining_len,
                false => command.raw.len(),
            };
            if len >= LARGE_ARGUMENT {
                // The AOF shares the parts of a long transaction, and copies everything else.
                let copies =
                    1 + usize::from(plane.persistence.aof.is_appending() && part.is_none());
                budget::expect_replicated(plane, upstream_offset, len * copies);
            }
            budget::check_budget_after_write(plane, command.db as usize);
            flow_control::throttle_writers(plane);
            if plane.pause.for_snapshot() || (plane.pause.for_full_buffer() && !is_ending) {
                break;
            }
        }
        // Only its handler knows that a short command has a large effect, so it is first tried with
        // little room. A transaction cannot wait halfway.
        let has_waited = plane.dataset.budget.expects(upstream_offset);
        plane.dataset.budget.end_expectation();
        let room = match has_waited || command.in_transaction {
            true => usize::MAX,
            false => plane.dataset.budget.replicated_room(),
        };
        any = true;
        let (db, alone) = (command.db as usize, !command.in_transaction);
        if in_unit && alone {
            Propagator::of(plane).end_unit();
        } else if !in_unit && !alone {
            plane.replication.stream.begin_unit();
        }
        in_unit = !alone;
        let ambiguity = follows_valkey.then(|| is_ambiguous(command.args, &plane.keyspace, db));
        let ambiguity = ambiguity.flatten();
        if ambiguity == Some(true) {
            distrust_data(plane, command.args);
        }
        let dirty = plane.persistence.dirty;
        let counts = plane.telemetry.slot_stats.is_on();
        let began = counts.then(|| plane.telemetry.timing.read()).flatten();
        let resolved = resolve_ahead(plane, db, input);
        let result = match apply_resolved(plane, db, command.args, resolved, room) {
            Applied::Done(result) => result,
            Applied::Needs(bytes) => {
                plane.executor.lookahead.clear();
                budget::expect_replicated(plane, upstream_offset, bytes);
                continue;
            }
        };
        if let Err(error) = result {
            let name = command.args.first().unwrap_or_default().escape_ascii();
            let shown = plane.outbox.redaction.error(&error);
            let text = format!(
                "== CRITICAL == This replica is sending an error to its master: '{shown}' after processing the command '{name}'"
            );
            plane.outbox.log(LogLevel::Warning, text);
            let is_dialect_error = ambiguity.is_some();
            if is_dialect_error {
                distrust_data(plane, command.args);
            }
            let settings = &plane.env.settings;
            let has_local_changes = settings.replica_changes_data();
            match settings.on_error.on_replica(&error, has_local_changes) {
                ErrorAction::Resume if error.implies_replica_divergence(has_local_changes) => {
                    plane.replication.note_skipped_command(
                        &mut plane.persistence.aof,
                        &mut plane.clients,
                        &mut plane.outbox,
                    );
                }
                ErrorAction::Resume => {}
                ErrorAction::Panic => {
                    let reason = format!(
                        "This replica panicked sending an error to its master after processing the command '{name}'"
                    );
                    plane.outbox.push(DataEvent::Crash { reason });
                }
                // The application may repeat the command after every full resync.
                ErrorAction::Resync if is_dialect_error => {}
                ErrorAction::Resync => {
                    let why = format!("The command '{name}' cannot be applied: {shown}");
                    if let Some(upstream) = &mut plane.replication.upstream {
                        upstream.refuse(why, plane.outbox.now);
                    }
                    break;
                }
            }
        }
        if counts && let Ok(spec) = plane.env.names.resolve(command.args) {
            let unsharded = plane.keyspace.unsharded_databases();
            let slot = spec
                .keys(command.args)
                .next()
                .map(|it| unsharded.slot_of_key(command.db as usize, it.key));
            let (len, nanos) = (command.raw.len(), plane.telemetry.timing.since(began));
            plane.telemetry.slot_stats.count_applied(slot, len, nanos);
        }
        if plane.persistence.dirty > dirty && plane.persistence.aof.is_appending() {
            if let Some(part) = part.filter(|_| plane.replication.stream.is_open()) {
                let start = part.len() - input.len();
                let range = start..start + command.raw.len();
                (plane.replication.stream).feed_shared(command.db, part, range);
            } else {
                Propagator::of(plane).raw(command.db, command.raw);
            }
        }
        if let Some(upstream) = &mut plane.replication.upstream {
            received.applied(&mut upstream.link);
        }
        if alone && plane.keyspace.has_interests() {
            serve_ready(plane);
        }
    }
    if in_unit {
        Propagator::of(plane).end_unit();
    }
    any
}
