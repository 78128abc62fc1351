//! The `CLUSTER` subcommands that need the membership. Each is answered after what it changed is on disk and in
//! force: the reply goes through the same barrier as everything else, behind the new view.

mod help;
mod info;
mod topology;

use std::fmt::Display;
use std::net::IpAddr;

use bytes::Bytes;
use shoal_coordinator::{Input, Order};
use shoal_gossip::{Gossip, SetSlot, SetSlotError};
use shoal_resp::ReplyWriter;
use shoal_slots::{NodeId, Slot};

use super::event::Generation;
use super::names::{Meeting, is_name};
use super::{ControlEvent, ControlPlane, Lookup};
use crate::cluster_request::{self, ClusterCall, ClusterRequest};
use crate::data_plane::LogLevel;
use crate::messages::{Ticket, ToData};
use topology::Topology;

/// Why a command is refused, as the client reads it.
#[derive(Debug)]
pub(super) struct Refusal(String);

impl Refusal {
    fn new(text: impl Display) -> Self {
        Self(format!("ERR {text}"))
    }
}

/// The errors of the crates below have the text that the client is to read.
impl<E: std::error::Error> From<E> for Refusal {
    fn from(error: E) -> Self {
        Self::new(error)
    }
}

type Answer = Result<(), Refusal>;

impl ControlPlane {
    /// Carries out a command and answers it, unless it has to come again.
    pub(super) fn take_call(&mut self, call: &ClusterCall) {
        self.take_status(call.replication);
        let mut reply = Vec::new();
        let mut writer = ReplyWriter::new(&mut reply, call.version);
        // A slot must not be reassigned while it still holds the copies of a dead import.
        self.tick_imports();
        if let Err(Refusal(text)) = self.dispatch(call, &mut writer) {
            reply.clear();
            ReplyWriter::new(&mut reply, call.version).error(&text);
        }
        // What the command changed goes first.
        self.settle();
        self.tick_imports();
        if reply.is_empty() {
            return;
        }
        let ticket = call.ticket;
        self.tell(ToData::AdminReply { ticket, reply });
    }

    /// The same for a command that comes in the words of its client.
    #[expect(deprecated, reason = "it still works")]
    pub(super) fn take_words(&mut self, request: crate::AdminRequest) {
        let (ticket, version) = (request.ticket, request.version);
        match request.read() {
            Ok(call) => self.take_call(&call),
            Err(text) => {
                let mut reply = Vec::new();
                ReplyWriter::new(&mut reply, version).error(&text);
                self.tell(ToData::AdminReply { ticket, reply });
            }
        }
    }

    fn dispatch(&mut self, call: &ClusterCall, out: &mut ReplyWriter<'_>) -> Answer {
        let has_keys = call.keys > 0;
        match &call.request {
            ClusterRequest::AddSlots(slots) => self.execute(Order::AddSlots(slots))?,
            ClusterRequest::DelSlots(slots) => self.execute(Order::DelSlots(slots))?,
            ClusterRequest::FlushSlots => self.execute(Order::FlushSlots { keys: call.keys })?,
            ClusterRequest::SetSlot {
                args,
                keys_here,
                replicas_know,
            } => {
                match self.set_slot(call.ticket, args, *keys_here, *replicas_know)? {
                    Done::Now => out.ok(),
                    Done::Later => {}
                    Done::Before => {
                        self.tell_view();
                        self.barrier.confirm(call.ticket);
                    }
                }
                return Ok(());
            }
            ClusterRequest::BeginImport {
                name,
                source,
                slots,
            } => self.begin_import(name.clone(), *source, (**slots).clone())?,
            ClusterRequest::KeepImport(name) => self.hear_import(name)?,
            ClusterRequest::CommitImport(name) => self.commit_import(name)?,
            ClusterRequest::GetSlotMigrations(exports) => {
                let rows: Vec<_> = exports.iter().chain(self.imports.rows()).collect();
                out.array(rows.len());
                for row in rows {
                    row.write(out);
                }
                return Ok(());
            }
            ClusterRequest::Meet {
                host,
                port,
                bus_port,
            } => {
                let (port, bus_port) = (*port, *bus_port);
                if is_name(host) {
                    // It has to be looked up first, and the client waits.
                    let lookup = Lookup::for_client(call, host, port, bus_port);
                    self.events.push_back(ControlEvent::LookUp(lookup));
                    return Ok(());
                }
                self.execute(Order::Meet {
                    host,
                    port,
                    bus_port,
                })?;
            }
            ClusterRequest::Forget(node) => self.execute(Order::Forget(node))?,
            ClusterRequest::Replicate(node) => self.execute(Order::Replicate { node, has_keys })?,
            ClusterRequest::Reset { hard } => {
                let hard = *hard;
                self.execute(Order::Reset { hard, has_keys })?;
                if hard {
                    let id = self.my_id();
                    self.notice(format!("Node hard reset, now I'm {id}"));
                }
            }
            ClusterRequest::Failover(kind) => self.execute(Order::Failover(*kind))?,
            ClusterRequest::SetConfigEpoch(epoch) => self.execute(Order::SetConfigEpoch(*epoch))?,
            ClusterRequest::BumpEpoch => {
                if let shoal_coordinator::Answer::Epoch(bump) =
                    self.coordinator.execute(self.now, Order::BumpEpoch)?
                {
                    out.simple(&bump.to_string());
                }
                return Ok(());
            }
            // The answer waits for the save, and a failure is the answer.
            ClusterRequest::SaveConfig => self.barrier.ask_for(call.ticket, call.version),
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
                return info::write_info(self.gossip(), self.coordinator.last_refusal(), out);
            }
            ClusterRequest::Slots => return self.topology(call).write_slots(out),
            ClusterRequest::Shards => return self.topology(call).write_shards(out),
            ClusterRequest::Links => return info::write_links(self.gossip(), out),
            ClusterRequest::Events { since } => {
                self.chronicle.show(*since, out);
                return Ok(());
            }
            ClusterRequest::Help => return help::show(out),
            ClusterRequest::DropPackets(kind) => self.execute(Order::DropPackets(*kind))?,
            ClusterRequest::CutLinks { direction, node } => self.execute(Order::CutLinks {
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

    /// Has the coordinator carry out what an operator orders.
    fn execute(&mut self, order: Order<'_>) -> Answer {
        self.coordinator.execute(self.now, order)?;
        Ok(())
    }

    /// `CLUSTER SETSLOT`. If there are replicas that have to know first, the data plane tells them, and asks again when they do.
    fn set_slot(
        &mut self,
        ticket: Ticket,
        args: &[Bytes],
        keys_here: u64,
        replicas_know: bool,
    ) -> Result<Done, Refusal> {
        // Before the arguments are looked at, as redis-cli --cluster expects: it tolerates this error.
        if self.gossip().myself().is_replica() {
            return Err(SetSlotError::OnReplica.into());
        }
        let id = String::from_utf8_lossy(args.get(2).map_or(&[], |id| id));
        let (slot, action) = set_slot_words(args, &id, keys_here)?;
        if self.imports.contains(slot) {
            if replicas_know {
                self.tell_truth_about_slot(args);
            }
            return Err(Refusal::new("Slot import in progress."));
        }
        let is_elsewhere = self.is_elsewhere(slot, &action);
        let owner = self.gossip().slot_owner(slot);
        let is_marked = self.gossip().migrating().any(|(other, _)| other == slot);
        if is_elsewhere && !is_marked && owner.is_some_and(|owner| owner.as_str() == id) {
            self.execute(Order::SetSlot { slot, action })?;
            return Ok(Done::Before);
        }
        if replicas_know || is_elsewhere {
            let leaves = matches!(action, SetSlot::Migrating(_));
            if let Err(refusal) = self.execute(Order::SetSlot { slot, action }) {
                self.tell_truth_about_slot(args);
                return Err(refusal);
            }
            if leaves {
                self.tell(ToData::MovesUnsaved);
            }
            return Ok(Done::Now);
        }
        self.gossip().may_set_slot(slot, action)?;
        let args = args.to_vec();
        self.tell(ToData::TellSlotChange { ticket, args });
        Ok(Done::Later)
    }

    /// Whether a slot goes from one node to another, and neither is this one: that is no news for its heirs. An operator
    /// tells every primary of every slot that has moved.
    fn is_elsewhere(&self, slot: Slot, action: &SetSlot<'_>) -> bool {
        let me = self.gossip().my_id();
        let SetSlot::Node { id, .. } = action else {
            return false;
        };
        *id != me.as_str()
            && self.gossip().slot_owner(slot) != Some(me)
            && !self.gossip().importing().any(|(other, _)| other == slot)
    }

    /// A `CLUSTER SETSLOT` that our primary is about to carry out.
    pub(super) fn follow_set_slot(&mut self, args: &[Bytes]) {
        let id = String::from_utf8_lossy(args.get(2).map_or(&[], |id| id));
        if let Ok((slot, action)) = set_slot_words(args, &id, 0) {
            self.report(Input::PrimarySetsSlot { slot, action });
        }
    }

    /// Replicas that have just copied our data do not know which slots are on the move.
    pub(super) fn tell_open_slots(&mut self) {
        let open = open_slots(self.gossip());
        if !open.is_empty() {
            self.tell(ToData::OpenSlots(open));
        }
    }

    /// Replicas may have heard of a change that did not happen: one that takes over must not act upon it.
    pub(super) fn tell_truth_about_slot(&mut self, args: &[Bytes]) {
        let Some(slot) = args.first() else { return };
        let mut truth = vec![vec![slot.clone(), Bytes::from_static(b"STABLE")]];
        let marks = open_slots(self.gossip()).into_iter();
        truth.extend(marks.filter(|words| words.first() == Some(slot)));
        self.tell(ToData::OpenSlots(truth));
    }

    /// A name may stand for several nodes, and all are wanted.
    pub(super) fn meet_found(
        &mut self,
        host: &str,
        meeting: &Meeting,
        found: Result<&[IpAddr], &str>,
    ) {
        let port = meeting.port;
        let met = match found {
            Err(reason) => {
                let text = format!("The host {host} of CLUSTER MEET was not found: {reason}");
                self.log(LogLevel::Warning, text);
                Err(format!("Invalid node address specified: {host}:{port}"))
            }
            Ok(ips) => ips.iter().try_for_each(|ip| {
                let order = Order::Meet {
                    host: &ip.to_string(),
                    port,
                    bus_port: meeting.bus_port,
                };
                let met = self.coordinator.execute(self.now, order);
                met.map(drop).map_err(|refusal| refusal.to_string())
            }),
        };
        // What has changed goes first.
        self.settle();
        let mut reply = Vec::new();
        let mut writer = ReplyWriter::new(&mut reply, meeting.version);
        match met {
            Ok(()) => writer.ok(),
            Err(reason) => writer.error(&format!("ERR {reason}")),
        }
        let ticket = meeting.ticket;
        self.tell(ToData::AdminReply { ticket, reply });
    }

    /// Whether a failed save was wanted by `CLUSTER SAVECONFIG` only; its client is told then.
    pub(super) fn answer_failed_save(&mut self, generation: Generation, reason: &str) -> bool {
        let askers = self.barrier.take_askers(generation);
        for (_, ticket, version) in &askers {
            let mut reply = Vec::new();
            let text = format!("ERR error saving the cluster node config: {reason}");
            ReplyWriter::new(&mut reply, *version).error(&text);
            self.barrier.change_answer(*ticket, &reply);
        }
        if !askers.is_empty() {
            // Nothing waits for it any more.
            self.barrier.saved(generation);
        }
        !askers.is_empty()
    }
}

/// What `CLUSTER SETSLOT` would say of each slot on the move.
fn open_slots(gossip: &Gossip) -> Vec<Vec<Bytes>> {
    let words = |slot: Slot, word: &'static [u8], id: NodeId| {
        let (slot, id) = (slot.to_string(), id.as_bytes().to_vec());
        vec![Bytes::from(slot), Bytes::from_static(word), Bytes::from(id)]
    };
    let migrating = gossip.migrating();
    let migrating = migrating.map(|(slot, id)| words(slot, b"MIGRATING", id));
    let importing = gossip.importing();
    let importing = importing.map(|(slot, id)| words(slot, b"IMPORTING", id));
    migrating.chain(importing).collect()
}

/// Whether a command is answered.
enum Done {
    /// The bus has told the same already.
    Before,
    Now,
    Later,
}

/// What follows `CLUSTER SETSLOT`; `id` is its third word. What Valkey adds (`TIMEOUT ms`) is no matter of the membership.
fn set_slot_words<'a>(
    args: &[Bytes],
    id: &'a str,
    keys_here: u64,
) -> Result<(Slot, SetSlot<'a>), Refusal> {
    let slot = cluster_request::slot(args.first().map(|slot| &slot[..])).map_err(Refusal)?;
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
            return Err(Refusal::new(
                "Invalid CLUSTER SETSLOT action or number of arguments. Try CLUSTER HELP",
            ));
        }
    };
    Ok((slot, action))
}
