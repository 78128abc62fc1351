//! Delivery of network events to a node.

use bytes::Bytes;
use shoal_core::{ClientId, ClientInput, LinkInput, PeerInfo, PrimaryLinkInput};
use shoal_gossip::LinkChange;
use shoal_simnet::{Arrival, ConnId, HostId};

use super::{BUS_PORT, Node, NodeContext};
use crate::packed::unpack;
use crate::wires::{Wire, Wires};

impl Node {
    /// Returns the network event if it can be delivered now. An event for a suspended data plane or
    /// replication link is queued instead, and `None` is returned. Cluster bus events are queued
    /// only if the whole process is suspended. The events of a paused connection are queued, too.
    pub(crate) fn admit(&mut self, arrival: Arrival<Bytes>) -> Option<Arrival<Bytes>> {
        let Some(process) = &mut self.process else {
            return Some(arrival);
        };
        let waits_for_plane = process.is_data_suspended
            && (process.is_suspended || !is_for_bus(&arrival, &process.wires));
        let waits_for_link =
            process.held_for_primary.is_some() && process.wires.primary() == Some(arrival.conn());
        let is_earlier = |it: &Arrival<Bytes>| it.conn() == arrival.conn();
        let is_paused = process.paused.contains(&arrival.conn())
            || process.resumed_at.is_some() && process.deferred.iter().any(is_earlier);
        if waits_for_plane || waits_for_link || is_paused {
            process.deferred.push(arrival);
            return None;
        }
        Some(arrival)
    }

    /// Returns the queued network events if the data plane has resumed reading from any connection.
    /// [`Self::admit`] queues those again that must still wait.
    pub(crate) fn take_resumed_input(&mut self) -> Option<Vec<Arrival<Bytes>>> {
        let process = self.process.as_mut()?;
        process.resumed_at.take()?;
        Some(core::mem::take(&mut process.deferred))
    }

    pub(crate) fn accepted(
        &mut self,
        world: &mut NodeContext<'_>,
        conn: ConnId,
        from: HostId,
        port: u16,
    ) {
        let Some(process) = &mut self.process else {
            return;
        };
        let (peer_ip, local_ip) = (world.addresses.ip(from), world.addresses.ip(self.host));
        if port == BUS_PORT {
            let link = process.wires.inbound();
            process.wires.add(conn, Wire::Bus(link));
            let change = LinkChange::Accepted {
                peer_ip: peer_ip.to_string(),
                local_ip: local_ip.to_string(),
            };
            process.control.handle_link(world.now, link, change);
            return self.flush_control(world);
        }
        let peer = PeerInfo {
            addr: format!("{peer_ip}:50000"),
            local_addr: format!("{local_ip}:{}", world.addresses.client_port(self.host)),
            ..PeerInfo::default()
        };
        match process.data.connect(world.now, peer) {
            Ok(client) => process.wires.add(conn, Wire::Client(client)),
            Err(_) => world.network.close(world.true_now, conn, self.host),
        }
        self.flush(world);
    }

    pub(crate) fn connected(&mut self, world: &mut NodeContext<'_>, conn: ConnId) {
        let Some(process) = &mut self.process else {
            return;
        };
        match process.wires.receive(conn) {
            Some(Wire::Bus(link)) => {
                let change = LinkChange::Connected {
                    local_ip: world.addresses.ip(self.host).to_string(),
                };
                process.control.handle_link(world.now, link, change);
                return self.flush_control(world);
            }
            Some(Wire::Primary) => process
                .data
                .handle_primary_link(world.now, PrimaryLinkInput::Connected),
            Some(Wire::Data(link)) => {
                process
                    .data
                    .handle_link(world.now, link, LinkInput::Connected);
            }
            Some(Wire::Manager(link)) => {
                process.tell_manager(world.now, link, LinkInput::Connected)
            }
            Some(Wire::Client(_)) | None => {}
        }
        self.flush(world);
    }

    pub(crate) fn delivered(&mut self, world: &mut NodeContext<'_>, conn: ConnId, payload: &[u8]) {
        let Some(process) = &mut self.process else {
            return;
        };
        match process.wires.receive(conn) {
            Some(Wire::Bus(link)) => {
                // Large simulations compress packets in flight, so decompress this one if
                // necessary. The prefetch step has usually done that already, but it skips packets
                // whose connection was not yet accepted.
                let unpacked = unpack(payload);
                let payload = unpacked.as_deref().unwrap_or(payload);
                let fatal = process
                    .control
                    .handle_packet(world.now, link, payload)
                    .is_err_and(|error| error.is_fatal());
                if fatal {
                    process.wires.remove(conn);
                    world.network.close(world.true_now, conn, self.host);
                    process
                        .control
                        .handle_link(world.now, link, LinkChange::Closed);
                }
                return self.flush_control(world);
            }
            Some(Wire::Primary) => {
                if contains(payload, b"+FULLRESYNC ") {
                    self.changed = world.true_now;
                    self.full_resyncs += 1;
                    world.log.add(
                        world.true_now,
                        self.host,
                        format_args!("full resync started"),
                    );
                }
                process
                    .data
                    .handle_primary_link(world.now, PrimaryLinkInput::Bytes(payload));
            }
            Some(Wire::Data(link)) => {
                process
                    .data
                    .handle_link(world.now, link, LinkInput::Bytes(payload));
            }
            Some(Wire::Manager(link)) => {
                process.tell_manager(world.now, link, LinkInput::Bytes(payload))
            }
            Some(Wire::Client(client))
                if process.has_io_threads && process.data.can_execute_inline() =>
            {
                return self.execute_inline(world, client, payload);
            }
            Some(Wire::Client(client)) => {
                process.data.handle_input(world.now, client, payload);
                // Process the events that the input caused, such as synchronous AOF writes, before
                // sending the reply.
                self.flush(world);
                // Send the reply explicitly, because the data plane emits no output event for the
                // client whose input it has just handled.
                if let Some(mut driver) = self.driver(world) {
                    driver.write_output(client);
                }
            }
            None => {}
        }
        self.flush(world);
    }

    /// Executes a client's commands as an I/O thread would, without involving the data thread. Any
    /// follow-up work runs when the simulated data thread wakes up, after `wake_delay`.
    fn execute_inline(&mut self, world: &mut NodeContext<'_>, client: ClientId, payload: &[u8]) {
        let wake_at = world.now.instant + self.wake_delay;
        let Some(mut driver) = self.driver(world) else {
            return;
        };
        let (now, range) = (driver.world.now, 0..payload.len());
        let inputs = [ClientInput { client, range }];
        let data = &mut driver.process.data;
        let mut is_deferred = data.handle_inputs_inline(now, payload, &inputs);
        if data.may_reply_inline() {
            driver.write_output(client);
        }
        is_deferred |= driver.process.data.announce_output(client);
        if is_deferred {
            driver.process.catch_up_at.get_or_insert(wake_at);
        }
        if wake_at == now.instant {
            self.flush(world);
        }
    }

    pub(crate) fn closed(&mut self, world: &mut NodeContext<'_>, conn: ConnId, refused: bool) {
        let Some(process) = &mut self.process else {
            return;
        };
        match process.wires.remove(conn) {
            Some(Wire::Bus(link)) => {
                let change = if refused {
                    LinkChange::ConnectFailed
                } else {
                    LinkChange::Closed
                };
                process.control.handle_link(world.now, link, change);
                return self.flush_control(world);
            }
            Some(Wire::Primary) => process
                .data
                .handle_primary_link(world.now, PrimaryLinkInput::Closed),
            Some(Wire::Data(link)) => {
                process.data.handle_link(world.now, link, LinkInput::Closed);
            }
            Some(Wire::Manager(link)) => process.tell_manager(world.now, link, LinkInput::Closed),
            Some(Wire::Client(client)) => process.data.handle_closed(world.now, client),
            None => {}
        }
        self.flush(world);
    }
}

fn is_for_bus(arrival: &Arrival<Bytes>, wires: &Wires) -> bool {
    matches!(arrival, Arrival::Accepted { port: BUS_PORT, .. })
        || matches!(wires.get(arrival.conn()), Some(Wire::Bus(_)))
}

fn contains(bytes: &[u8], needle: &[u8]) -> bool {
    // The search for one byte is much faster, and rules out most of a replication stream.
    bytes.contains(&needle[0]) && bytes.windows(needle.len()).any(|part| part == needle)
}
