//! Client connections to the nodes of a world.

use core::net::SocketAddr;

use shoal_core::shoal_relay::Departure;
use shoal_core::{ClientId, DataPlane, PeerInfo, Rejected};
use shoal_resp::write_command;
use shoal_simnet::HostId;
use shoal_slots::Now;

use super::World;

/// A client connection to one node, opened by [`World::connect`].
///
/// The client runs on the node's machine: its bytes arrive at once, regardless of the state of the
/// network. The handle is valid only in the world that returned it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Connection {
    host: HostId,
    number: u64,
}

impl World {
    /// Opens a client connection. Returns `None` if the node is down or rejects the client.
    ///
    /// ```
    /// use shoal_simworld::{Options, World};
    ///
    /// let mut world = World::new(7, Options::default());
    /// world.form_cluster(3)?;
    /// let host = world.owner_of(b"jobs").unwrap();
    /// let (worker, producer) = (world.connect(host).unwrap(), world.connect(host).unwrap());
    ///
    /// assert_eq!(world.request(worker, &["BLPOP", "jobs", "0"]), b"");
    /// assert_eq!(world.request(producer, &[&b"RPUSH"[..], b"jobs", b"\xff"]), b":1\r\n");
    /// assert_eq!(world.receive(worker), b"*2\r\n$4\r\njobs\r\n$1\r\n\xff\r\n");
    /// # Ok::<(), shoal_simworld::SimError>(())
    /// ```
    pub fn connect(&mut self, host: HostId) -> Option<Connection> {
        self.open(host, |data, now| data.connect(now, PeerInfo::default()))?
            .ok()
    }

    /// Opens a connection for a client with the address `peer`, which `CLIENT LIST` shows.
    ///
    /// Returns `None` if the node is down, and the node's error reply if it rejects the client.
    pub fn connect_from(
        &mut self,
        host: HostId,
        peer: SocketAddr,
    ) -> Option<Result<Connection, Rejected>> {
        let peer = self.peer_info(peer, host, self.addresses.client_port(host));
        self.open(host, |data, now| data.connect(now, peer))
    }

    /// Like [`Self::connect_from`], for a client of `sentinel-port`.
    pub fn connect_sentinel_from(
        &mut self,
        host: HostId,
        peer: SocketAddr,
    ) -> Option<Result<Connection, Rejected>> {
        let peer = self.peer_info(peer, host, self.data(host)?.config().sentinel_port());
        self.open(host, |data, now| data.connect_sentinel(now, peer))
    }

    /// Like [`Self::connect_from`], for a client of `proxy-port`. Also returns `None` if the node leaves
    /// new clients to its proxy, or its data plane is suspended.
    pub fn connect_proxy_port(
        &mut self,
        host: HostId,
        peer: SocketAddr,
    ) -> Option<Result<Connection, Rejected>> {
        let data = self.data(host).filter(|it| it.serves_proxy_port())?;
        let port = data
            .config()
            .read(shoal_core::shoal_config::options::PROXY_PORT);
        if port == 0 || self.node(host)?.is_data_suspended() {
            return None;
        }
        let peer = self.peer_info(peer, host, port);
        let opened = self.open(host, |data, now| {
            data.connect_proxy_port(now, peer, Vec::new())
        });
        self.with(host, |node, world| node.flush(world));
        opened
    }

    /// Returns the state of a client of `proxy-port` that the node has given to its proxy, once.
    /// Earlier output remains readable.
    pub fn take_departure(&mut self, connection: Connection) -> Option<Departure> {
        self.with(connection.host, |node, _| {
            node.take_departure(connection.number)
        })?
    }

    /// Closes the clients of `proxy-port` as a node does before its shutdown.
    pub fn dismiss_proxy_port(&mut self, host: HostId) {
        self.with(host, |node, world| {
            let is_running = !node.is_data_suspended();
            if let Some(process) = node.process.as_mut().filter(|_| is_running) {
                process.data.dismiss_proxy_port(world.now);
                node.flush(world);
            }
        });
    }

    fn peer_info(&self, peer: SocketAddr, host: HostId, port: u16) -> PeerInfo {
        PeerInfo {
            addr: peer.to_string(),
            local_addr: format!("{}:{port}", self.addresses.ip(host)),
            ..PeerInfo::default()
        }
    }

    /// Opens a connection that needs no password, has all permissions and is exempt from
    /// `maxclients`. Returns `None` if the node is down or in protected mode.
    pub fn connect_internal(&mut self, host: HostId) -> Option<Connection> {
        self.open(host, |data, now| {
            data.connect_internal(now, PeerInfo::default())
        })?
        .ok()
    }

    /// Opens a connection to `sentinel-port`. Returns `None` if the node is down, has no such port
    /// or rejects the client.
    pub fn connect_sentinel(&mut self, host: HostId) -> Option<Connection> {
        self.open(host, |data, now| {
            data.connect_sentinel(now, PeerInfo::default())
        })?
        .ok()
    }

    fn open(
        &mut self,
        host: HostId,
        connect: impl FnOnce(&mut DataPlane, Now) -> Result<ClientId, Rejected>,
    ) -> Option<Result<Connection, Rejected>> {
        self.with(host, |node, world| {
            let client = connect(&mut node.process.as_mut()?.data, world.now);
            let number = client.map(|client| node.add_local_client(client));
            Some(number.map(|number| Connection { host, number }))
        })?
    }

    /// Returns `false` once either side has closed the connection or the node has exited.
    #[must_use]
    pub fn is_connected(&self, connection: Connection) -> bool {
        self.client_id(connection).is_some()
    }

    /// Returns the ID that the node has for an open connection.
    #[doc(hidden)]
    pub fn client_id(&self, connection: Connection) -> Option<ClientId> {
        self.node(connection.host)?.client_id(connection.number)
    }

    pub(super) fn is_input_paused(&self, connection: Connection) -> bool {
        let node = self.node(connection.host);
        node.is_some_and(|node| node.is_input_paused(connection.number))
    }

    /// Sends raw bytes, which need not end at a command boundary. A closed connection drops them.
    pub fn send(&mut self, connection: Connection, bytes: &[u8]) {
        let Connection { host, number } = connection;
        self.with(host, |node, world| node.send(world, number, bytes));
    }

    /// Returns the bytes that have arrived since the last call, without advancing time.
    ///
    /// Output from before the node closed the connection or exited remains readable.
    pub fn receive(&mut self, connection: Connection) -> Vec<u8> {
        let output = self.with(connection.host, |node, world| {
            node.receive(world, connection.number)
        });
        output.unwrap_or_default()
    }

    /// Closes the connection and discards its unread output.
    pub fn disconnect(&mut self, connection: Connection) {
        let Connection { host, number } = connection;
        self.with(host, |node, world| node.disconnect(world, number));
    }

    /// Sends one command and returns the bytes that have arrived, without advancing time.
    ///
    /// The node's pending disk operations complete at once, unless its disk is suspended. A command
    /// that blocks or waits for another node has no reply yet: run the world, then call
    /// [`Self::receive`].
    pub fn request(&mut self, connection: Connection, args: &[impl AsRef<[u8]>]) -> Vec<u8> {
        self.send(connection, &encode(args));
        self.with(connection.host, |node, world| node.flush_disk(world));
        self.receive(connection)
    }

    /// Opens a connection, sends one command with [`Self::request`], and closes the connection. A
    /// reply that does not arrive immediately is lost.
    ///
    /// Returns `None` if the node is down or rejects the client.
    pub fn command(&mut self, host: HostId, words: &[&str]) -> Option<Vec<u8>> {
        let connection = self.connect(host)?;
        let reply = self.request(connection, words);
        self.disconnect(connection);
        Some(reply)
    }
}

pub(super) fn encode(args: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let args: Vec<&[u8]> = args.iter().map(AsRef::as_ref).collect();
    let mut bytes = Vec::new();
    write_command(&mut bytes, &args);
    bytes
}
