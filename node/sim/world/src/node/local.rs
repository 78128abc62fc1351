//! Clients that run on a node's own machine and bypass the simulated network.

use std::collections::BTreeMap;

use shoal_core::shoal_relay::Departure;
use shoal_core::{ClientId, DataPlane, Now};

use super::{Node, NodeContext};

/// The size of one read on a node with a budget, which must be able to stop within a request.
const READ_LEN: usize = 16 * 1024;

/// The local clients of one machine, by connection number. They outlive the process.
#[derive(Default)]
pub(super) struct LocalClients {
    clients: BTreeMap<u64, LocalClient>,
    opened: u64,
    /// The clients that have disconnected from a suspended data plane.
    departed: Vec<ClientId>,
}

#[derive(Default)]
struct LocalClient {
    /// The client's ID in the data plane. `None` once the node has closed the connection or exited.
    id: Option<ClientId>,
    /// Input that the data plane has not read yet.
    input: Vec<u8>,
    is_paused: bool,
    output: Vec<u8>,
    /// Set once the node has given the client to its proxy.
    departure: Option<Departure>,
}

impl LocalClient {
    const fn is_readable(&self) -> bool {
        self.id.is_some() && !self.is_paused && !self.input.is_empty()
    }

    fn collect_output(&mut self, data: &mut DataPlane) {
        let Some(id) = self.id else { return };
        while let part @ [_, ..] = data.output(id) {
            let len = part.len();
            self.output.extend_from_slice(part);
            data.output_written(id, len);
        }
    }
}

impl LocalClients {
    /// Stops or resumes reading from a client. Returns whether it now has input to read.
    pub(super) fn pause(&mut self, id: ClientId, paused: bool) -> bool {
        let client = self.clients.values_mut().find(|it| it.id == Some(id));
        client.is_some_and(|client| {
            client.is_paused = paused;
            client.is_readable()
        })
    }

    /// Takes a client of `proxy-port` out of the data plane. Returns `false` if it must be closed.
    pub(super) fn move_to_proxy(&mut self, data: &mut DataPlane, now: Now, id: ClientId) -> bool {
        let Some(client) = self.clients.values_mut().find(|it| it.id == Some(id)) else {
            return false;
        };
        client.departure = data.take_moved_client(now, id);
        if let Some(departure) = &mut client.departure {
            departure.input.append(&mut client.input);
            client.id = None;
        }
        client.departure.is_some()
    }

    /// Closes the node's end of each connection for which `selected` returns `true`. The client can
    /// still read the replies that were produced before, unless the node has discarded them.
    pub(super) fn close(&mut self, data: &mut DataPlane, selected: impl Fn(ClientId) -> bool) {
        self.departed.retain(|id| !selected(*id));
        for client in self.clients.values_mut() {
            if let Some(id) = client.id.filter(|id| selected(*id)) {
                if !data.should_discard_output(id) {
                    client.collect_output(data);
                }
                client.id = None;
            }
        }
    }
}

impl Node {
    /// Registers a client that the data plane has accepted, and returns its connection number.
    pub(crate) fn add_local_client(&mut self, id: ClientId) -> u64 {
        let client = LocalClient {
            id: Some(id),
            ..LocalClient::default()
        };
        self.local.opened += 1;
        self.local.clients.insert(self.local.opened, client);
        self.local.opened
    }

    /// Returns the ID of a client that is still connected.
    pub(crate) fn client_id(&self, number: u64) -> Option<ClientId> {
        self.local.clients.get(&number)?.id
    }

    pub(crate) fn take_departure(&mut self, number: u64) -> Option<Departure> {
        self.local.clients.get_mut(&number)?.departure.take()
    }

    pub(crate) fn is_data_suspended(&self) -> bool {
        self.process.as_ref().is_some_and(|it| it.is_data_suspended)
    }

    pub(crate) fn is_input_paused(&self, number: u64) -> bool {
        let client = self.local.clients.get(&number);
        client.is_some_and(|client| client.is_paused)
    }

    pub(crate) fn send(&mut self, world: &mut NodeContext<'_>, number: u64, bytes: &[u8]) {
        if let Some(client) = self.local.clients.get_mut(&number)
            && client.id.is_some()
        {
            client.input.extend_from_slice(bytes);
            self.read_local_input(world);
        }
    }

    /// Passes the input of the clients that are not paused to the data plane, unless it is suspended.
    pub(crate) fn read_local_input(&mut self, world: &mut NodeContext<'_>) {
        let max = self.container_memory.map_or(usize::MAX, |_| READ_LEN);
        while let Some(process) = self.process.as_mut().filter(|it| !it.is_data_suspended) {
            for id in self.local.departed.drain(..) {
                process.data.handle_closed(world.now, id);
            }
            for client in self.local.clients.values_mut() {
                if let Some(id) = client.id.filter(|_| client.is_readable()) {
                    let input = client.input.drain(..client.input.len().min(max));
                    process.data.handle_input(world.now, id, input.as_slice());
                }
            }
            self.flush(world);
            if !self.local.clients.values().any(LocalClient::is_readable) {
                return;
            }
        }
    }

    pub(crate) fn receive(&mut self, world: &mut NodeContext<'_>, number: u64) -> Vec<u8> {
        let Some(client) = self.local.clients.get_mut(&number) else {
            return Vec::new();
        };
        if let Some(process) = &mut self.process {
            client.collect_output(&mut process.data);
        }
        let output = core::mem::take(&mut client.output);
        if !output.is_empty() {
            // Requests may have waited for the memory of this output.
            self.flush(world);
        }
        output
    }

    pub(crate) fn disconnect(&mut self, world: &mut NodeContext<'_>, number: u64) {
        let id = self.local.clients.remove(&number).and_then(|it| it.id);
        if let (Some(id), Some(process)) = (id, &mut self.process) {
            // Any call would let the data plane's timers run.
            if process.is_data_suspended {
                return self.local.departed.push(id);
            }
            process.data.handle_closed(world.now, id);
            self.flush(world);
        }
    }
}
