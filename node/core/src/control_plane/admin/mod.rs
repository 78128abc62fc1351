//! The `CLUSTER` subcommands that need cluster state.
//!
//! A client receives its reply only when its change is saved and in effect. To ensure this, the
//! reply waits until nodes.conf is saved (see `barrier.rs`), and the data plane receives the
//! updated nodes and slot map before the reply.

mod help;
mod info;
mod topology;
mod voters;

pub(super) use voters::health as voter_health;

use std::error::Error;
use std::fmt::Display;
use std::net::IpAddr;

use bytes::Bytes;
use shoal_coordinator::{Command, Input, Reply, RequestError, RequestId, Submitted};
use shoal_gossip::{Gossip, SetSlot, SetSlotError};
use shoal_replication::ManualKind;
use shoal_resp::{ReplyWriter, Version};
use shoal_slots::{NodeId, Slot};

use super::event::Generation;
use super::lookup::{PendingMeet, is_hostname};
use super::waiters::Waiter;
use super::{ControlEvent, ControlPlane, Lookup};
use crate::cluster_request::{self, ClusterCall, ClusterRequest};
use crate::data_plane::LogLevel;
use crate::messages::{Ticket, ToData};
use topology::Topology;

/// The error reply of a rejected command.
#[derive(Debug)]
pub(super) struct CommandError(pub(super) String);

impl CommandError {
    fn new(text: impl Display) -> Self {
        Self(format!("ERR {text}"))
    }
}

/// Converts an error of a lower-level crate, whose `Display` output is already the text that the
/// client should receive. An error that a retry may cure gets the prefix `TRYAGAIN`.
impl<E: Error + 'static> From<E> for CommandError {
    fn from(error: E) -> Self {
        match (&error as &dyn Error).downcast_ref::<RequestError>() {
            Some(error) if error.is_temporary() => Self(format!("TRYAGAIN {error}")),
            _ => Self::new(error),
        }
    }
}

type CommandResult = Result<(), CommandError>;

impl ControlPlane {
    /// Executes a `CLUSTER` subcommand and queues its reply, unless the reply has to wait for a
    /// hostname lookup, for replicas or for the voters.
    pub(super) fn handle_call(&mut self, call: &ClusterCall) {
        self.handle_status(call.replication);
        let mut reply = Vec::new();
        let mut writer = ReplyWriter::new(&mut reply, call.version);
        if let Err(CommandError(text)) = self.dispatch(call, &mut writer) {
            reply.clear();
            ReplyWriter::new(&mut reply, call.version).error(&text);
        }
        // Queue the messages that the command produced, such as a new cluster view, so that they
        // precede its reply.
        self.finish_call();
        if reply.is_empty() {
            return;
        }
        let ticket = call.ticket;
        self.send_to_data(ToData::AdminReply { ticket, reply });
    }

    /// Executes `CLUSTER REPLICATE NO ONE`, which has no effect on a primary.
    pub(super) fn detach_from_primary(&mut self, ticket: Ticket) {
        if self.gossip().myself().is_replica() && self.coordinator.may_receive_slots() {
            return self.reply(ticket, Err(RequestError::Busy.into()));
        }
        if self.coordinator.detach_from_primary(self.now) {
            let shard = self.gossip().my_shard();
            self.notice(format!(
                "Stopped replicating. This node is now an empty primary in the new shard {shard}"
            ));
        }
        // Queue the command's effects before its reply.
        self.finish_call();
        self.reply(ticket, Ok(()));
    }

    /// Queues `OK` or an error, which are the same in both protocol versions.
    pub(super) fn reply(&mut self, ticket: Ticket, result: CommandResult) {
        let mut reply = Vec::new();
        let mut writer = ReplyWriter::new(&mut reply, Version::Resp2);
        match result {
            Ok(()) => writer.ok(),
            Err(CommandError(text)) => writer.error(&text),
        }
        self.send_to_data(ToData::AdminReply { ticket, reply });
    }

    /// Parses and executes a deprecated [`AdminRequest`](crate::AdminRequest).
    #[expect(deprecated, reason = "kept for compatibility")]
    pub(super) fn handle_admin_request(&mut self, request: crate::AdminRequest) {
        let (ticket, version) = (request.ticket, request.version);
        match request.read() {
            Ok(call) => self.handle_call(&call),
            Err(text) => {
                let mut reply = Vec::new();
                ReplyWriter::new(&mut reply, version).error(&text);
                self.send_to_data(ToData::AdminReply { ticket, reply });
            }
        }
    }

    fn dispatch(&mut self, call: &ClusterCall, out: &mut ReplyWriter<'_>) -> CommandResult {
        let (ticket, keys) = (call.ticket, call.keys);
        let has_keys = keys > 0;
        match &call.request {
            ClusterRequest::AddSlots(slots) => {
                return self.change_slots(ticket, Command::AddSlots(slots), out);
            }
            ClusterRequest::DelSlots(slots) => {
                return self.change_slots(ticket, Command::DelSlots(slots), out);
            }
            ClusterRequest::FlushSlots => {
                return self.change_slots(ticket, Command::FlushSlots { keys }, out);
            }
            ClusterRequest::SetSlot {
                args,
                keys_here,
                replicas_know,
            } => {
                match self.set_slot(call.ticket, args, *keys_here, *replicas_know)? {
                    SetSlotOutcome::Applied => out.ok(),
                    SetSlotOutcome::Deferred => {}
                }
                return Ok(());
            }
            // The source reports the reply to the operator, unless it contains the command's name.
            ClusterRequest::BeginImport { source, .. } => {
                return Err(CommandError::new(format!(
                    "The source runs an earlier Shoal release, whose migration protocol is no \
                     longer supported. Upgrade node {source}, or move the slots with redis-cli \
                     --cluster reshard"
                )));
            }
            ClusterRequest::KeepImport(_) | ClusterRequest::CommitImport(_) => {
                return Err(CommandError::new("No such slot migration"));
            }
            ClusterRequest::GetSlotMigrations(migrations) => {
                out.array(migrations.len());
                for migration in migrations {
                    migration.write(&[], out);
                }
                return Ok(());
            }
            ClusterRequest::Meet {
                host,
                port,
                bus_port,
            } => {
                let (port, bus_port) = (*port, *bus_port);
                if is_hostname(host) {
                    // The reply is deferred until the hostname is resolved.
                    let lookup = Lookup::for_client(call, host, port, bus_port);
                    self.events.push_back(ControlEvent::LookUp(lookup));
                    return Ok(());
                }
                self.execute(Command::Meet {
                    host,
                    port,
                    bus_port,
                })?;
            }
            ClusterRequest::Forget(node) => self.execute(Command::Forget(node))?,
            ClusterRequest::Replicate(node) => {
                self.execute(Command::Replicate { node, has_keys })?
            }
            ClusterRequest::Reset { hard } => {
                let hard = *hard;
                self.execute(Command::Reset { hard, has_keys })?;
                if hard {
                    let id = self.my_id();
                    self.notice(format!("Node hard reset, now I'm {id}"));
                }
            }
            // The voters would replace this node as soon as it is promoted.
            ClusterRequest::Failover(ManualKind::Plain)
                if self.coordinator.is_quarantined() && !self.gossip().myself().is_primary() =>
            {
                return Err(CommandError::new(
                    "This replica is quarantined. Use another one, or CLUSTER FAILOVER FORCE",
                ));
            }
            ClusterRequest::Failover(kind) => self.execute(Command::Failover(*kind))?,
            ClusterRequest::SetConfigEpoch(epoch) => {
                self.execute(Command::SetConfigEpoch(*epoch))?
            }
            ClusterRequest::BumpEpoch => {
                if let Submitted::Done(Reply::Epoch(bump)) =
                    self.coordinator.submit(self.now, Command::BumpEpoch)?
                {
                    out.simple(&bump.to_string());
                }
                return Ok(());
            }
            // The client receives its `OK` only after nodes.conf is saved. If saving fails, an
            // error replaces the `OK`.
            ClusterRequest::SaveConfig => self
                .barrier
                .request_save_for_client(call.ticket, call.version),
            ClusterRequest::CountFailureReports(node) => {
                let count = self.coordinator.count_failure_reports(self.now, node)?;
                out.integer(i64::try_from(count).unwrap_or(i64::MAX));
                return Ok(());
            }
            ClusterRequest::MyId => {
                out.bulk(self.gossip().my_id().as_bytes());
                return Ok(());
            }
            ClusterRequest::MyShardId => {
                out.bulk(self.gossip().my_shard().as_bytes());
                return Ok(());
            }
            ClusterRequest::Nodes => return self.topology(call).write_nodes(out),
            ClusterRequest::Replicas(node) => return self.topology(call).write_replicas(node, out),
            ClusterRequest::Info => {
                let managed = self.management.as_ref().map(|it| it.info_lines());
                let managed = managed.unwrap_or_default();
                return info::write_info(&self.coordinator, self.state(), &managed, out);
            }
            ClusterRequest::Slots => return self.topology(call).write_slots(out),
            ClusterRequest::Shards => return self.topology(call).write_shards(out),
            ClusterRequest::Links => return info::write_links(self.gossip(), out),
            ClusterRequest::Events { since } => {
                self.history.write_reply(*since, out);
                return Ok(());
            }
            ClusterRequest::Help => return help::write_reply(out),
            ClusterRequest::DropPackets(kind) => self.execute(Command::DropPackets(*kind))?,
            ClusterRequest::CutLinks { direction, node } => self.execute(Command::CutLinks {
                node,
                direction: *direction,
            })?,
        }
        out.ok();
        Ok(())
    }

    fn topology(&self, call: &ClusterCall) -> Topology<'_> {
        Topology::new(self.gossip(), &self.config, call)
    }

    /// Executes a command that changes no slot's owner, and so never waits for the voters.
    fn execute(&mut self, command: Command<'_>) -> CommandResult {
        self.submit(command).map(drop)
    }

    /// Executes a command, or returns the request that the voters must commit first.
    fn submit(&mut self, command: Command<'_>) -> Result<Option<RequestId>, CommandError> {
        let saves = self.barrier.request_count();
        let submitted = self.coordinator.submit(self.now, command)?;
        // An acknowledged change must survive a crash. The migrating state matters only once a key
        // has moved, so the data plane requests that save.
        let is_saved_later = matches!(
            command,
            Command::SetSlot {
                action: SetSlot::Migrating(_),
                ..
            }
        );
        if !is_saved_later {
            self.drain_coordinator();
            if self.barrier.request_count() != saves {
                self.barrier.request_save(true);
            }
        }
        Ok(match submitted {
            Submitted::Done(_) => None,
            Submitted::Pending(request) => Some(request),
        })
    }

    fn change_slots(
        &mut self,
        ticket: Ticket,
        command: Command<'_>,
        out: &mut ReplyWriter<'_>,
    ) -> CommandResult {
        match self.submit(command)? {
            Some(request) => self.waiters.insert(request, Waiter::Client(ticket)),
            None => out.ok(),
        }
        Ok(())
    }

    /// Executes `CLUSTER SETSLOT`. If replicas must receive the change first, asks the data plane
    /// to replicate it and then resubmit the command.
    fn set_slot(
        &mut self,
        ticket: Ticket,
        args: &[Bytes],
        keys_here: u64,
        replicas_know: bool,
    ) -> Result<SetSlotOutcome, CommandError> {
        // On a replica, return the error that SETSLOT is only for primaries, even if the arguments
        // are invalid. `redis-cli --cluster` ignores this error, but would fail on any other.
        if self.gossip().myself().is_replica() {
            return Err(SetSlotError::OnReplica.into());
        }
        let id = String::from_utf8_lossy(args.get(2).map_or(&[], |id| id));
        let (slot, action) = parse_set_slot(args, &id, keys_here)?;
        let is_between_other_nodes = self.is_between_other_nodes(slot, &action);
        let owner = self.gossip().slot_owner(slot);
        let was_migrating = self.is_migrating(slot);
        if is_between_other_nodes
            && !was_migrating
            && owner.is_some_and(|owner| owner.as_str() == id)
        {
            self.execute(Command::SetSlot { slot, action })?;
            return Ok(SetSlotOutcome::Applied);
        }
        if replicas_know || is_between_other_nodes {
            let starts_migrating = matches!(action, SetSlot::Migrating(_));
            let submitted = self.submit(Command::SetSlot { slot, action });
            if let Some(request) = submitted.inspect_err(|_| self.resend_slot_state(args))? {
                self.waiters.insert(request, Waiter::Client(ticket));
                return Ok(SetSlotOutcome::Deferred);
            }
            if starts_migrating {
                self.send_to_data(ToData::MovesUnsaved);
            }
            let is_migrating = self.is_migrating(slot);
            self.replicated_migrations.set(slot, is_migrating);
            // Assigning a slot to this node ends its migration only if the slot has no keys. The
            // replicated command does not include that information.
            if was_migrating && !is_migrating && id == self.my_id().as_str() {
                self.resend_slot_state(args);
            }
            return Ok(SetSlotOutcome::Applied);
        }
        self.coordinator.may_set_slot(slot, action)?;
        let args = args.to_vec();
        self.send_to_data(ToData::TellSlotChange { ticket, args });
        Ok(SetSlotOutcome::Deferred)
    }

    fn is_migrating(&self, slot: Slot) -> bool {
        self.gossip().migrating().any(|(other, _)| other == slot)
    }

    /// Returns whether this `CLUSTER SETSLOT` moves a slot between two other nodes. Tools send such
    /// commands to every primary. They need not be forwarded to this node's replicas.
    fn is_between_other_nodes(&self, slot: Slot, action: &SetSlot<'_>) -> bool {
        let me = self.gossip().my_id();
        let SetSlot::Node { id, .. } = action else {
            return false;
        };
        *id != me.as_str()
            && self.gossip().slot_owner(slot) != Some(me)
            && !self.gossip().importing().any(|(other, _)| other == slot)
    }

    /// Applies a `CLUSTER SETSLOT` that this replica's primary is about to execute.
    pub(super) fn follow_set_slot(&mut self, args: &[Bytes]) {
        let id = String::from_utf8_lossy(args.get(2).map_or(&[], |id| id));
        if let Ok((slot, action)) = parse_set_slot(args, &id, 0) {
            self.report(Input::PrimarySetsSlot { slot, action });
        }
    }

    /// Sends the migrating and importing state of all slots to the replicas. A full resync does not
    /// transfer that state.
    pub(super) fn send_open_slots(&mut self) {
        for (slot, _) in self.coordinator.gossip().migrating() {
            self.replicated_migrations.set(slot, true);
        }
        let open = open_slots(self.gossip());
        if !open.is_empty() {
            self.send_to_data(ToData::OpenSlots(open));
        }
    }

    /// Sends the replicas the actual migrating or importing state of the slot in a
    /// `CLUSTER SETSLOT` that failed or had a different effect on this node.
    ///
    /// Replicas receive the command before this node executes it, so they may have applied it. A
    /// promoted replica would then keep the wrong state.
    pub(super) fn resend_slot_state(&mut self, args: &[Bytes]) {
        let Some(slot) = args.first() else { return };
        let mut commands = vec![vec![slot.clone(), Bytes::from_static(b"STABLE")]];
        let open = open_slots(self.gossip()).into_iter();
        commands.extend(open.filter(|args| args.first() == Some(slot)));
        self.send_to_data(ToData::OpenSlots(commands));
    }

    /// Completes a `CLUSTER MEET` after its hostname lookup. Starts a handshake with every address
    /// that was found, and replies to the client.
    pub(super) fn finish_meet(
        &mut self,
        host: &str,
        meet: &PendingMeet,
        found: Result<&[IpAddr], &str>,
    ) {
        let port = meet.port;
        let met = match found {
            Err(reason) => {
                let text = format!("CLUSTER MEET could not resolve the hostname {host}: {reason}");
                self.log(LogLevel::Warning, text);
                Err(format!("Invalid node address specified: {host}:{port}"))
            }
            Ok(ips) => ips.iter().try_for_each(|ip| {
                let command = Command::Meet {
                    host: &ip.to_string(),
                    port,
                    bus_port: meet.bus_port,
                };
                let met = self.coordinator.execute(self.now, command);
                met.map(drop).map_err(|error| error.to_string())
            }),
        };
        // Queue the messages that `CLUSTER MEET` produced, such as a new cluster view, so that they
        // precede its reply.
        self.finish_call();
        self.reply(meet.ticket, met.map_err(CommandError::new));
    }

    /// Handles a failed save of nodes.conf by sending an error to the clients that requested it
    /// with `CLUSTER SAVECONFIG`.
    ///
    /// Returns `false` and does nothing if the save included a change of the cluster state. The
    /// caller must then stop the node.
    pub(super) fn reply_to_failed_save(&mut self, generation: Generation, reason: &str) -> bool {
        let clients = self.barrier.take_clients(generation);
        for (_, ticket, version) in &clients {
            let mut reply = Vec::new();
            let text = format!("ERR error saving the cluster node config: {reason}");
            ReplyWriter::new(&mut reply, *version).error(&text);
            self.barrier.replace_reply(*ticket, &reply);
        }
        if !clients.is_empty() {
            // The node keeps running, so treat the failed save as finished. This releases the
            // packets and replies that were waiting for it.
            self.finish_save(generation);
        }
        !clients.is_empty()
    }
}

/// Returns the `CLUSTER SETSLOT` arguments for each migrating or importing slot.
fn open_slots(gossip: &Gossip) -> Vec<Vec<Bytes>> {
    let args = |slot: Slot, word: &'static [u8], id: NodeId| {
        let (slot, id) = (slot.to_string(), id.as_bytes().to_vec());
        vec![Bytes::from(slot), Bytes::from_static(word), Bytes::from(id)]
    };
    let migrating = gossip.migrating();
    let migrating = migrating.map(|(slot, id)| args(slot, b"MIGRATING", id));
    let importing = gossip.importing();
    let importing = importing.map(|(slot, id)| args(slot, b"IMPORTING", id));
    migrating.chain(importing).collect()
}

/// The outcome of a valid `CLUSTER SETSLOT`.
enum SetSlotOutcome {
    /// The command was executed.
    Applied,
    /// The `CLUSTER SETSLOT` was not executed yet. Either the voters must commit it, or the data
    /// plane must replicate it and then submit it again.
    Deferred,
}

/// Parses the arguments of `CLUSTER SETSLOT`. `id` is the node ID argument (`args[2]`) as a string.
/// Ignores Valkey's `TIMEOUT ms`, which the data plane handles.
fn parse_set_slot<'a>(
    args: &[Bytes],
    id: &'a str,
    keys_here: u64,
) -> Result<(Slot, SetSlot<'a>), CommandError> {
    let slot = cluster_request::slot(args.first().map(|slot| &slot[..])).map_err(CommandError)?;
    let is = |index: usize, word: &[u8]| {
        args.get(index)
            .is_some_and(|argument| argument.eq_ignore_ascii_case(word))
    };
    let count = match args.len().checked_sub(2) {
        Some(before) if is(before, b"timeout") => before,
        _ => args.len(),
    };
    let action = match count {
        2 if is(1, b"stable") => SetSlot::Stable,
        3 if is(1, b"migrating") => SetSlot::Migrating(id),
        3 if is(1, b"importing") => SetSlot::Importing(id),
        3 if is(1, b"node") => SetSlot::Node { id, keys_here },
        _ => {
            return Err(CommandError::new(
                "Invalid CLUSTER SETSLOT action or number of arguments. Try CLUSTER HELP",
            ));
        }
    };
    Ok((slot, action))
}
