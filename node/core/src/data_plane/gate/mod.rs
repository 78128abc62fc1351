//! The gate: keeps the data, the role and the routing fixed during work that spans several calls.
//!
//! An *operation* is a script or a transaction. Most run within one call into the data plane. One
//! that needs another time slice, or a reply from the control plane or the driver, is *suspended*,
//! and closes the gate until it ends. A reload (`DEBUG RELOAD`, `DEBUG LOADAOF`) closes it too.
//!
//! | Source of changes | While the gate is closed |
//! | --- | --- |
//! | Control messages, the link to the primary, disk results, follow-ups | Queued here, unless [`Gate::admits`] lists them |
//! | Client commands | Postponed or refused by [`Gate::check_command`] |
//! | Timers | Only those that `workflows/cron.rs` marks as `Always` run, or as `ForLoads` during a reload |
//! | Blocked clients and migrations | Not advanced |
//!
//! To the rest of the cluster, a closed gate therefore looks like a slow data thread, which every
//! protocol tolerates. `execution/operation.rs` suspends and ends operations, and
//! `workflows/gate.rs` applies the queued inputs.

mod input;

use std::collections::VecDeque;

use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, attributes};
use shoal_slots::{Instant, ReplOffset};

use super::base::{ClientId, DiskPurpose, Followup, OwnedRequest, SlowPath};
use super::clients::transactions::Transaction;
use super::clients::{Clients, Flags};
use crate::messages::{Ticket, ToData};
use crate::topology::{NewRole, Topology};
use input::LinkEvent;

pub(crate) use input::Input;

/// The queued bytes from the primary at which the driver is asked to stop reading.
const LINK_BYTES_MAX: usize = 16 << 20;
/// The number of queued inputs at which a slow script is given up. Slot maps and bytes from the
/// primary are merged in the queue, so ordinary traffic does not reach this.
const QUEUE_LEN_MAX: usize = 100_000;

/// The work that holds the gate closed, and the inputs that wait for it.
#[derive(Debug, Default)]
pub(crate) struct Gate {
    operation: Option<Operation>,
    /// The request that is answered when the running reload ends.
    reload: Option<Ticket>,
    /// Whether an operation or a reload has just ended. The gate stays closed until the queued inputs
    /// are applied, so that nothing overtakes them.
    is_opening: bool,
    /// The time at which the gate closed.
    closed_at: Option<Instant>,
    /// The client whose operation has just ended.
    last_client: Option<ClientId>,
    queue: VecDeque<Input>,
    link_bytes: usize,
    /// The last role change in `queue`.
    next_role: Option<NewRole>,
}

/// A script or transaction that has been suspended at least once.
#[derive(Debug)]
struct Operation {
    /// The client's session lasts until the operation ends, even if its connection does not.
    client: ClientId,
    /// The state of the node when the operation was first suspended.
    conditions: SlowPath,
    /// Whether a part of the operation is running now.
    is_running: bool,
    /// The request whose answer resumes the operation.
    awaited: Option<Ticket>,
    transaction: Option<RunningTransaction>,
}

/// The handling of a command that cannot pass the gate.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Busy {
    /// Postpone the command.
    Hold,
    /// Reject the command with this error.
    Refuse(&'static str),
}

impl Gate {
    #[inline]
    pub(crate) const fn is_closed(&self) -> bool {
        self.holds_loads() || self.reload.is_some()
    }

    /// Returns whether the gate is closed, and admits the command because it serves to inspect or end
    /// a long script. No commit can happen meanwhile, so its reply must not wait for one.
    pub(crate) fn passes_while_busy(&self, spec: &CommandSpec) -> bool {
        self.is_closed() && spec.flags.contains(CommandFlags::ALLOW_BUSY)
    }

    /// Returns whether loading must wait too, which is the case unless only a reload holds the gate.
    #[inline]
    pub(crate) const fn holds_loads(&self) -> bool {
        self.operation.is_some() || self.is_opening
    }

    pub(crate) const fn is_opening(&self) -> bool {
        self.is_opening
    }

    /// Returns whether an operation is waiting for a later call.
    pub(crate) fn has_waiting_operation(&self) -> bool {
        self.operation.as_ref().is_some_and(|it| !it.is_running)
    }

    /// Returns the state of the node that the open operation must keep seeing.
    pub(crate) fn conditions(&self) -> Option<SlowPath> {
        self.operation.as_ref().map(|it| it.conditions)
    }

    /// Returns whether the work that holds the gate may write. An operation that began during a write
    /// pause cannot.
    pub(crate) fn may_change_data(&self) -> bool {
        let may_write = |it: SlowPath| !it.contains(SlowPath::PAUSED);
        self.is_reloading() || self.conditions().is_some_and(may_write)
    }

    /// Returns whether the rest of the suspended transaction may write.
    pub(crate) fn has_queued_writes(&self) -> bool {
        let running =
            (self.operation.as_ref()).and_then(|operation| operation.transaction.as_ref());
        running.is_some_and(|running| {
            (running.transaction.commands()).any(OwnedRequest::may_change_data)
        })
    }

    /// Returns whether the cluster has made this node a replica while the gate was closed.
    pub(crate) const fn holds_demotion(&self) -> bool {
        matches!(self.next_role, Some(NewRole::ReplicaOf { .. }))
    }

    pub(crate) fn awaits(&self, ticket: Ticket) -> bool {
        self.operation
            .as_ref()
            .is_some_and(|it| it.awaited == Some(ticket))
    }

    /// Closes the gate for the operation of `client`, which waits for a later call.
    pub(crate) fn suspend(
        &mut self,
        client: ClientId,
        awaited: Option<Ticket>,
        conditions: SlowPath,
        now: Instant,
    ) {
        self.closed_at.get_or_insert(now);
        let operation = self.operation.get_or_insert(Operation {
            client,
            conditions,
            is_running: false,
            awaited,
            transaction: None,
        });
        (operation.is_running, operation.awaited) = (false, awaited);
    }

    /// Ends the operation and starts to open the gate, unless it has been suspended again.
    pub(crate) fn finish_operation(&mut self) {
        if let Some(ended) = self.operation.take_if(|it| it.is_running) {
            (self.is_opening, self.last_client) = (true, Some(ended.client));
        }
    }

    /// Removes and returns the rest of the operation's transaction.
    pub(crate) fn take_transaction(&mut self) -> Option<(ClientId, RunningTransaction)> {
        let operation = self.operation.as_mut()?;
        Some((operation.client, operation.transaction.take()?))
    }

    /// Drops the rest of the operation's transaction, and returns the operation's client.
    pub(crate) fn abandon_operation(&mut self) -> Option<ClientId> {
        self.take_transaction();
        self.operation.as_ref().map(|it| it.client)
    }

    /// Records that the next part of the suspended operation is running.
    pub(crate) const fn resume(&mut self) {
        if let Some(operation) = &mut self.operation {
            (operation.is_running, operation.awaited) = (true, None);
        }
    }

    /// Stores the rest of the transaction whose current command is suspended.
    pub(crate) fn keep(&mut self, transaction: RunningTransaction) {
        if let Some(operation) = &mut self.operation {
            operation.transaction = Some(transaction);
        }
    }

    pub(crate) const fn is_reloading(&self) -> bool {
        self.reload.is_some()
    }

    /// Closes the gate until the request `ticket` is answered.
    pub(crate) fn begin_reload(&mut self, ticket: Ticket, now: Instant) {
        self.closed_at.get_or_insert(now);
        self.reload = Some(ticket);
    }

    /// Ends the reload if it was requested with `ticket`.
    pub(crate) fn note_answered(&mut self, ticket: Ticket) {
        self.is_opening |= self.reload.take_if(|it| *it == ticket).is_some();
    }

    /// Returns the handling of a client's command while the gate is closed, or `None` if it may
    /// proceed to the other checks. `busy_text` is the error of a script that has become slow, and
    /// `is_overdue` is set once a script can be killed.
    pub(crate) fn check_command(
        &self,
        spec: &CommandSpec,
        caller: Flags,
        busy_text: Option<&'static str>,
        is_overdue: bool,
        is_loading: bool,
    ) -> Option<Busy> {
        let needs_data = !spec.flags.contains(CommandFlags::LOADING);
        if is_loading && needs_data {
            // The command gets a `LOADING` error, which takes precedence over `BUSY`.
            return None;
        }
        if !self.holds_loads() {
            return (needs_data || Transaction::is_exec(spec)).then_some(Busy::Hold);
        }
        let is_harmless = spec.flags.contains(CommandFlags::ALLOW_BUSY);
        match busy_text {
            // A postponed acknowledgment would make a healthy replica time out.
            _ if is_harmless && caller.contains(Flags::REPLICA) => None,
            _ if is_harmless && is_overdue => None,
            // A proxy probes with `CLIENT ORDERED`, and closes its clients if it gets no reply.
            _ if attributes(spec).contains(Attributes::NOT_SKIPPED) => None,
            Some(text) => Some(Busy::Refuse(text)),
            None => Some(Busy::Hold),
        }
    }

    /// Returns whether `input` may be applied although the gate is closed. Any input that is not
    /// listed here waits, so a new kind is safe by default.
    pub(crate) fn admits(&self, input: &Input, clients: &Clients, is_resyncing: bool) -> bool {
        match input {
            Input::Control(
                ToData::Published { .. }
                | ToData::BusBuffers(_)
                | ToData::BusDrained
                | ToData::Frozen(_)
                | ToData::Quarantined(_)
                | ToData::MessageLost { .. }
                | ToData::Sentinel(_)
                | ToData::Manager(_),
            ) => true,
            // A reply must not overtake the change that it reports. Operations and monitoring send
            // only queries.
            Input::Control(ToData::AdminReply { ticket, .. }) => {
                let client = clients.waiting().client_for(*ticket);
                let monitoring = Flags::INTERNAL | Flags::SENTINEL;
                self.awaits(*ticket)
                    || client.is_some_and(|it| clients.flags_of(it).intersects(monitoring))
                    || !self.queue.iter().any(|it| matches!(it, Input::Control(_)))
            }
            Input::Control(_) | Input::PrimaryLink { .. } => false,
            Input::Closed(client) => self
                .operation
                .as_ref()
                .is_none_or(|it| it.client != *client),
            Input::Disk(purpose, _) => match purpose {
                DiskPurpose::Cleanup
                | DiskPurpose::Aof(_)
                | DiskPurpose::Incarnation(_)
                | DiskPurpose::Spool { .. }
                | DiskPurpose::Transfer { .. } => true,
                // The file of a full resync replaces the dataset once it is written.
                DiskPurpose::Snapshot { .. } if !is_resyncing => true,
                DiskPurpose::Acl { ticket, .. } if self.awaits(*ticket) => true,
                _ => !self.holds_loads(),
            },
            Input::Followup(followup) => match followup {
                Followup::Answer { .. }
                | Followup::CloseAfterReply(_)
                | Followup::ReleaseHeld
                | Followup::HoldWrites(_)
                | Followup::PauseForDisk(_)
                | Followup::BeginRewriteSnapshot
                | Followup::DropRewriteSnapshot
                | Followup::FinalSnapshotEnded { .. }
                | Followup::ContinueShutdown => true,
                Followup::ReloadSnapshot(..)
                | Followup::ReloadAof
                | Followup::LoadAofFile { .. }
                | Followup::AofReloaded { .. } => !self.holds_loads(),
                _ => false,
            },
        }
    }

    pub(crate) fn enqueue(&mut self, input: Input) {
        match &input {
            Input::Control(message) => {
                let role = Topology::of(message).and_then(|it| it.role);
                self.next_role = role.or(self.next_role.take());
            }
            Input::PrimaryLink {
                event: LinkEvent::Bytes(bytes),
                ..
            } => self.link_bytes += bytes.len(),
            _ => {}
        }
        if !self
            .queue
            .back_mut()
            .is_some_and(|last| last.absorb(&input))
        {
            self.queue.push_back(input);
        }
    }

    /// Returns whether the driver should stop reading from the primary.
    pub(crate) const fn is_link_full(&self) -> bool {
        self.link_bytes >= LINK_BYTES_MAX
    }

    pub(crate) fn is_full(&self) -> bool {
        self.queue.len() >= QUEUE_LEN_MAX
    }

    pub(crate) const fn next_role(&self) -> Option<&NewRole> {
        self.next_role.as_ref()
    }

    /// Returns the client whose operation has just ended, once.
    pub(crate) const fn take_last_client(&mut self) -> Option<ClientId> {
        self.last_client.take()
    }

    /// Completes the opening. Returns the inputs that have waited, and the time of closing.
    pub(crate) fn open(&mut self) -> (VecDeque<Input>, Option<Instant>) {
        (self.is_opening, self.link_bytes, self.next_role) = (false, 0, None);
        (core::mem::take(&mut self.queue), self.closed_at.take())
    }
}

/// A transaction after `EXEC`, or the part of one since it was last split.
#[derive(Debug)]
pub(crate) struct RunningTransaction {
    pub(crate) transaction: Box<Transaction>,
    /// The replication offset before the first command.
    pub(crate) offset: ReplOffset,
    /// The time that all commands see, so that no key expires between two of them.
    pub(crate) unix_micros: u64,
    pub(crate) began_as_primary: bool,
    pub(crate) is_split: bool,
}
