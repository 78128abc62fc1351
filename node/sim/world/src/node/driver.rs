//! The simulated I/O layer, which performs the network and disk operations that a node's control
//! plane and data plane request.

use core::time::Duration;

use bytes::Bytes;
use shoal_acl::audit::{Event, Queue};
use shoal_core::management::ToManager;
use shoal_core::{
    AllocatorRequest, ClientId, ControlEventHandler, DataEventHandler, DataLinkId, Decision,
    DiskRequest, DriverOption, Generation, Lane, LazyFreeQueue, LinkInput, LogLevel, Lookup,
    PrimaryLinkInput, ShutdownRequest, Ticket, ToData,
};
use shoal_gossip::nodes_conf::NodesConfText;
use shoal_gossip::{LinkChange, LinkId, Transmit};
use shoal_simnet::{ConnId, HostId, Transport};

use super::config::SECRET;
use super::{LocalClients, NodeContext, Process};
use crate::bug::InjectedBug;
use crate::disk::Disk;
use crate::log::NodeEvent;
use crate::packed::pack;
use crate::trace::{Trace, TraceEvent};
use crate::wires::Wire;

/// The message type of a vote request, as encoded in the packet header.
const AUTH_REQUEST: &[u8] = &[0, 5];
/// The message type of a failover vote (`FAILOVER_AUTH_ACK`), as encoded in the packet header.
const AUTH_ACK: &[u8] = &[0, 6];

/// Performs the simulated I/O that a node's control plane and data plane request. It borrows the
/// running process and the resources of its machine.
pub(super) struct Driver<'a, 'w> {
    pub(super) host: HostId,
    pub(super) process: &'a mut Process,
    pub(super) disk: &'a mut Disk,
    pub(super) local: &'a mut LocalClients,
    pub(super) trace: &'a mut Trace,
    pub(super) world: &'a mut NodeContext<'w>,
}

impl Driver<'_, '_> {
    /// Handles the control plane's pending nodes.conf saves and events. Returns whether there were
    /// any.
    pub(super) fn serve_control(&mut self) -> bool {
        let mut busy = false;
        loop {
            if let Some(save) = self.process.control.poll_save() {
                self.write_nodes_conf(save.generation, save.text, save.fsync);
            } else if let Some(event) = self.process.control.poll_event() {
                event.dispatch(self);
            } else {
                return busy;
            }
            busy = true;
        }
    }

    /// Traces and counts a message to the data plane. A combined message appears as its parts.
    pub(super) fn record_to_data(&mut self, message: &ToData) {
        if let ToData::Topology(topology) = message {
            let parts = topology.clone().into_messages();
            return parts.for_each(|part| self.record_to_data(&part));
        }
        self.trace.record(|| TraceEvent::ToData(message.clone()));
        *self.world.views += u64::from(matches!(message, ToData::View(_)));
    }

    fn write_nodes_conf(&mut self, generation: Generation, text: NodesConfText, fsync: bool) {
        let now = self.world.now;
        if self.world.bug == InjectedBug::ForgetToWaitForTheDisk {
            self.process.control.saved(now, generation);
        }
        self.trace.record(|| TraceEvent::SaveStarted { fsync });
        let done = now.instant + self.world.disk_delay;
        self.disk.write(done, generation, text, fsync);
    }

    pub(super) fn transmit(&mut self, Transmit { link, packet }: Transmit) {
        self.trace.record(|| TraceEvent::Sent(packet.clone()));
        let Some(conn) = self.process.wires.link(link) else {
            return;
        };
        let now = self.world.true_now;
        match packet.get(12..14) {
            Some(AUTH_ACK) => {
                let to = self.world.network.peer(conn, self.host);
                self.world.sent_votes.push((to, packet.clone()));
                if let Some(to) = to {
                    let voted = || NodeEvent::Voted([self.host, to]);
                    self.world.log.emit(now, voted);
                }
            }
            // A candidate sends its vote request to many nodes at the same instant. Report the
            // election only for the first of those packets.
            Some(AUTH_REQUEST) if self.process.asked_votes != Some(now) => {
                self.process.asked_votes = Some(now);
                self.world.log.emit(now, || NodeEvent::Stands(self.host));
            }
            _ => {}
        }
        self.world.traffic.add(packet.len());
        if self.world.packs {
            self.send(conn, pack(packet))
        } else {
            self.send(conn, packet)
        }
    }

    pub(super) fn write_output(&mut self, client: ClientId) {
        // A client opened with `World::connect` has no network connection. It fetches its output
        // itself.
        let Some(conn) = self.process.wires.client(client) else {
            return;
        };
        loop {
            let bytes = Bytes::copy_from_slice(self.process.data.output(client));
            if bytes.is_empty() {
                return;
            }
            self.process.data.output_written(client, bytes.len());
            self.send(conn, bytes);
        }
    }

    pub(super) fn send(&mut self, conn: ConnId, bytes: Bytes) {
        self.world.log.digest_output(&bytes);
        let now = self.world.true_now;
        self.world.network.send(now, conn, self.host, bytes);
    }

    pub(super) fn dial(&mut self, to: HostId, port: u16, transport: Transport, wire: Wire) {
        let now = self.world.true_now;
        let network = &mut self.world.network;
        let conn = network.dial(now, self.host, to, port, transport);
        self.process.wires.add(conn, wire);
    }

    pub(super) fn disconnect(&mut self, conn: Option<ConnId>) {
        if let Some(conn) = conn {
            self.process.wires.remove(conn);
            self.pause(conn, false);
            let now = self.world.true_now;
            self.world.network.close(now, conn, self.host);
        }
    }

    fn pause(&mut self, conn: ConnId, paused: bool) {
        if paused {
            self.process.paused.insert(conn);
        } else if self.process.paused.remove(&conn) {
            self.process.resumed_at = Some(self.world.now.instant);
        }
    }

    pub(super) fn write_log(&mut self, level: LogLevel, text: &str) {
        if self.trace.is_enabled {
            self.trace.log.push(text.to_owned());
        }
        if level >= LogLevel::Notice {
            let now = self.world.true_now;
            self.world.log.add(now, self.host, format_args!("{text}"));
        }
    }

    fn die(&mut self, reason: String) {
        let now = self.world.true_now;
        let line = format_args!("fatal: {reason}");
        self.world.log.add(now, self.host, line);
        self.process.died = Some(reason);
        self.process.has_died_of_disk = self.disk.is_faulty()
            || self.disk.capacity.is_some()
            || self.process.disk_failed_at == Some(self.world.now.instant);
    }
}

impl DataEventHandler for Driver<'_, '_> {
    /// Stops the node if an event has the secret of the cluster, or a user's password rule.
    fn audit(&mut self, event: Event) {
        let (mut queue, now) = (Queue::new("node"), self.world.now.unix());
        queue.push(now, event);
        let line = queue.take(now);
        if line.contains(SECRET) || line.contains(r#"setuser","result":"ok","names":[">"#) {
            self.die(format!("the audit log has a secret: {line}"));
        }
    }

    fn output(&mut self, client: ClientId) {
        self.write_output(client);
    }

    fn close(&mut self, client: ClientId) {
        self.write_output(client);
        self.local.close(&mut self.process.data, |id| id == client);
        self.close_manager_client(client);
        self.disconnect(self.process.wires.client(client));
        self.process.data.handle_closed(self.world.now, client);
    }

    fn move_to_proxy(&mut self, client: ClientId) {
        if !(self.local).move_to_proxy(&mut self.process.data, self.world.now, client) {
            DataEventHandler::close(self, client);
        }
    }

    fn connect_primary(&mut self, host: String, port: u16) {
        self.close_primary_link();
        match self.world.addresses.resolve_client(&host, port) {
            Some((to, port)) => self.dial(to, port, Transport::Stream, Wire::Primary),
            None => self
                .process
                .data
                .handle_primary_link(self.world.now, PrimaryLinkInput::Closed),
        }
    }

    fn write_primary_link(&mut self, bytes: Bytes) {
        if let Some(conn) = self.process.wires.primary() {
            self.world.log.digest(&bytes);
            let bytes = match self.world.bug {
                InjectedBug::ConfirmTooMuch => inflate_ack(bytes),
                _ => bytes,
            };
            if let Some(held) = &mut self.process.held_for_primary {
                return held.push((conn, bytes));
            }
            let now = self.world.true_now;
            self.world.network.send(now, conn, self.host, bytes);
        }
    }

    fn close_primary_link(&mut self) {
        self.disconnect(self.process.wires.primary());
    }

    fn connect_link(&mut self, link: DataLinkId, host: String, port: u16) {
        match self.world.addresses.resolve_client(&host, port) {
            Some((to, port)) => self.dial(to, port, Transport::Stream, Wire::Data(link)),
            None => self
                .process
                .data
                .handle_link(self.world.now, link, LinkInput::Closed),
        }
    }

    fn write_link(&mut self, link: DataLinkId, bytes: Bytes) {
        if let Some(conn) = self.process.wires.data(link) {
            let written = LinkInput::Written(bytes.len());
            self.send(conn, bytes);
            self.process.data.handle_link(self.world.now, link, written);
        }
    }

    fn close_link(&mut self, link: DataLinkId) {
        self.disconnect(self.process.wires.data(link));
    }

    fn disk(&mut self, request: DiskRequest) {
        let (now, delay) = (self.world.now, self.world.disk_delay);
        if request.lane == Lane::Now {
            let answer = self.disk.do_now(delay, request);
            self.process.data.handle_disk_result(now, answer);
        } else {
            self.disk.submit(now.instant, delay, request);
        }
    }

    fn options_changed(&mut self, ticket: Ticket, _: Vec<DriverOption>) {
        let now = self.world.now;
        self.process.data.options_applied(now, ticket, Ok(()));
    }

    fn manager(&mut self, message: ToManager) {
        if let Some(thread) = &mut self.process.manager {
            thread.manager.handle_node(self.world.now.instant, message);
        }
    }

    fn shutdown(&mut self, _: ShutdownRequest) {
        self.process.ended = true;
    }

    fn stall(&mut self, duration: Duration) {
        self.process.stalled_until = self.world.now.instant + duration;
    }

    fn fatal(&mut self, reason: String) {
        self.die(reason);
    }

    fn log(&mut self, level: LogLevel, text: String) {
        self.write_log(level, &text);
    }

    fn pause_input(&mut self, client: ClientId, paused: bool) {
        if let Some(conn) = self.process.wires.client(client) {
            self.pause(conn, paused);
        } else if self.local.pause(client, paused) {
            self.process.resumed_at = Some(self.world.now.instant);
        }
    }

    fn pause_primary_link(&mut self, paused: bool) {
        if let Some(conn) = self.process.wires.primary() {
            self.pause(conn, paused);
        }
    }

    // The simulated network does not merge packets.
    fn merge_writes(&mut self, _: ClientId) {}

    // These events need no action: simulated ports are open from the start, and there is no service
    // manager such as systemd to notify.
    fn serve(&mut self) {}
    fn role_changed(&mut self, _: bool) {}

    // Dropping the `LazyFreeQueue` frees its values immediately.
    fn free(&mut self, _: LazyFreeQueue) {}

    // A simulated node has no configuration file, so no client waits for the result.
    fn rewrite_config(&mut self, _: Ticket) {}

    fn allocator(&mut self, ticket: Ticket, _: AllocatorRequest) {
        let (now, data) = (self.world.now, &mut self.process.data);
        data.handle_allocator_result(now, ticket, Err("a simulated node has no allocator".into()));
    }

    fn crash(&mut self, reason: String) {
        self.die(reason);
    }

    // The node stays down until `World::restart`.
    fn start_again(&mut self, _: Duration) {
        self.process.ended = true;
    }
}

impl ControlEventHandler for Driver<'_, '_> {
    fn connect(&mut self, link: LinkId, ip: String, port: u16) {
        match self.world.addresses.resolve_bus(&ip, port) {
            Some((to, port)) => {
                self.world.traffic.dials += 1;
                self.dial(to, port, Transport::Messages, Wire::Bus(link));
            }
            None => {
                let failed = LinkChange::ConnectFailed;
                self.process
                    .control
                    .handle_link(self.world.now, link, failed);
            }
        }
    }

    fn close(&mut self, link: LinkId) {
        self.disconnect(self.process.wires.link(link));
    }

    fn save(&mut self, generation: Generation, text: String, fsync: bool) {
        self.write_nodes_conf(generation, text.into(), fsync);
    }

    fn log(&mut self, level: LogLevel, text: String) {
        self.write_log(level, &text);
    }

    fn fatal(&mut self, reason: String) {
        self.die(reason);
    }

    fn decided(&mut self, decision: Decision) {
        let event = || NodeEvent::Decided(self.host, decision);
        self.world.log.emit(self.world.true_now, event);
    }

    fn look_up(&mut self, lookup: Lookup) {
        let (now, control) = (self.world.now, &mut self.process.control);
        let ips = self.world.look_up(lookup.host());
        let found = (!ips.is_empty()).then_some(&ips[..]);
        control.handle_lookup_result(now, &lookup, found.ok_or("unknown host"));
    }
}

/// The start of `REPLCONF ACK`, up to the offset.
const ACK: &[u8] = b"*3\r\n$8\r\nREPLCONF\r\n$3\r\nACK\r\n";

/// Injects a deliberate bug: replaces the offset in a `REPLCONF ACK` with a huge value, so that the
/// replica acknowledges data that it has not received.
fn inflate_ack(bytes: Bytes) -> Bytes {
    if bytes.starts_with(ACK) {
        [ACK, b"$12\r\n999999999999\r\n"].concat().into()
    } else {
        bytes
    }
}
