//! A connection that follows one slot from node to node.

use core::cell::RefCell;
use core::time::Duration;
use std::rc::Rc;

use bytes::BytesMut;
use shoal_core::ClientId;
use shoal_resp::{Decoder, Frame, Limits};
use shoal_simnet::HostId;
use shoal_simworld::{Connection, Draw, SimError, World};
use shoal_slots::{Instant, Slot};

use super::{Args, decode, encode, split};
use crate::harness::cluster::Cluster;
use crate::harness::layout::Place;
use crate::harness::losses::Period;
use crate::proxy::Pipe;

const REPLY_TIMEOUT: Duration = Duration::from_millis(1500);
const RECONNECT_DELAY: Duration = Duration::from_millis(60);

/// The starts of the errors which depend on the state of a node, and mean that the command has had
/// no effect.
const REFUSALS: [&str; 15] = [
    "MOVED ",
    "TRYAGAIN ",
    "CLUSTERDOWN ",
    "MASTERDOWN ",
    "LOADING ",
    "BUSY ",
    "READONLY ",
    "MISCONF ",
    "NOSYNCREPLICAS ",
    "UNBLOCKED ",
    "EXECABORT Transaction discarded because of: ",
    "ERR Script killed ",
    "ERR Can not execute the command on a stale replica",
    "ERR Script attempted to execute a write command while the cluster is down",
    "ERR Script attempted to execute a command while the cluster is down",
];

pub(super) fn is_refusal(reply: &Frame) -> bool {
    let error = reply.as_error().unwrap_or_default();
    REFUSALS.iter().any(|it| error.starts_with(it.as_bytes()))
}

pub(super) fn is_out_of_memory(reply: &Frame) -> bool {
    let error = reply.as_error().unwrap_or_default();
    error.starts_with(b"OOM ")
}

/// The result of [`Client::poll`].
pub(super) enum Progress {
    Waiting,
    /// The client can make its next call.
    Ready,
    /// The replies to all commands of the call.
    Replied(Vec<Frame>),
    /// The node has refused the call, and the client has disconnected.
    Refused,
}

pub(super) struct Client {
    /// The slot of the keys while their database is sharded.
    pub(super) hashed: Slot,
    pub(super) reads_replicas: bool,
    /// The index of the proxy that the next connection goes to, instead of a node.
    pub(super) proxy: Option<usize>,
    /// The database that the next connection selects.
    pub(super) db: u32,
    /// The node of the current or last connection.
    pub(super) host: HostId,
    /// The longest pause between two calls, in milliseconds.
    think_millis: u32,
    link: Option<Link>,
    /// The last session that still had to run a call when this client closed it.
    abandoned: Option<(HostId, ClientId)>,
    /// The end of the current pause, or the timeout of the current call.
    due: Instant,
    /// The time at which the last commands were sent.
    sent: Duration,
    /// Whether a full node has refused the last call.
    pub(super) is_out_of_memory: bool,
}

enum Peer {
    Node(Connection),
    Proxy(Rc<RefCell<Pipe>>),
}

struct Link {
    peer: Peer,
    input: BytesMut,
    decoder: Decoder,
    replies: Vec<Frame>,
    /// The number of commands in the current call.
    awaited: usize,
    /// The number of calls, of which the first is the handshake.
    calls: u32,
}

impl Client {
    pub(super) fn new(tag: &str, think_millis: u32) -> Self {
        Self {
            hashed: Slot::of_key(tag.as_bytes()),
            reads_replicas: false,
            proxy: None,
            db: 0,
            host: HostId(0),
            think_millis,
            link: None,
            abandoned: None,
            due: Instant::ORIGIN,
            sent: Duration::ZERO,
            is_out_of_memory: false,
        }
    }

    pub(super) const fn place(&self) -> Place {
        Place {
            db: self.db as usize,
            hashed: self.hashed,
        }
    }

    /// Connects if necessary, and collects the replies to the current call. A call whose connection
    /// closes or times out has no result.
    pub(super) fn poll(
        &mut self,
        cluster: &mut Cluster,
        draw: &mut Draw,
    ) -> Result<Progress, SimError> {
        let now = cluster.world.now();
        let Some(link) = &mut self.link else {
            if now >= self.due {
                self.connect(cluster, draw);
            }
            return Ok(Progress::Waiting);
        };
        if link.awaited == 0 && now < self.due {
            return Ok(Progress::Waiting);
        }
        let world = &mut cluster.world;
        let (received, is_open) = match &link.peer {
            Peer::Node(it) => (world.receive(*it), world.is_connected(*it)),
            Peer::Proxy(pipe) => {
                let mut pipe = pipe.borrow_mut();
                (core::mem::take(&mut pipe.replies), !pipe.is_closed)
            }
        };
        link.input.extend_from_slice(&received);
        while let Some(frame) = decode(&mut link.decoder, &mut link.input)? {
            link.replies.push(frame);
        }
        if link.awaited > 0 && link.replies.len() >= link.awaited {
            let count = core::mem::take(&mut link.awaited);
            let replies: Vec<Frame> = link.replies.drain(..count).collect();
            self.is_out_of_memory =
                cluster.memory.may_overflow && replies.iter().any(is_out_of_memory);
            if self.is_out_of_memory || replies.iter().any(is_refusal) {
                let progress = match link.calls {
                    1 => Progress::Waiting,
                    _ => Progress::Refused,
                };
                self.disconnect(world);
                return Ok(progress);
            }
            if link.calls > 1 {
                // A run that lasts long mostly waits, so its cost should not grow with its length.
                let think = self.think_millis * (1 + world.elapsed().as_secs() as u32 / 15);
                self.due = now + Duration::from_millis(draw.below(think + 1).into());
                return Ok(Progress::Replied(replies));
            }
            let is_accepted = replies.iter().all(|it| it.as_error().is_none());
            let host = self.host;
            ensure!(is_accepted, "{host} fails the handshake: {replies:?}");
            self.due = now;
        }
        if !is_open || link.awaited > 0 && now >= self.due {
            self.disconnect(world);
        } else if link.awaited == 0 {
            return Ok(Progress::Ready);
        }
        Ok(Progress::Waiting)
    }

    /// Connects to any node that serves the slot according to its own view, however outdated.
    fn connect_to_node(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Option<Connection> {
        let slot = cluster.slot_of(self.place());
        let world = &mut cluster.world;
        let mut hosts = world.hosts();
        hosts.retain(|host| {
            world.gossip(*host).is_some_and(|gossip| {
                let (me, owner) = (gossip.myself(), gossip.slot_owner(slot));
                match self.reads_replicas {
                    true => owner.is_some() && owner == me.primary,
                    false => owner == Some(me.id),
                }
            })
        });
        // Without synchronous replication, reads on a former primary can be stale, which would look
        // like a lost write.
        let is_contested = cluster
            .losses
            .may_have_undone(self.place(), [world.elapsed(); 2]);
        if !is_contested && !cluster.setup.is_synchronous() && !self.reads_replicas {
            hosts.retain(|host| world.id_of(*host) == world.newest_owner(slot));
        }
        if hosts.is_empty() {
            return None;
        }
        self.host = draw.pick(&hosts);
        world.connect(self.host)
    }

    fn connect(&mut self, cluster: &mut Cluster, draw: &mut Draw) {
        self.due = cluster.world.now() + RECONNECT_DELAY;
        let peer = match self.proxy.map(|index| &mut cluster.proxies[index]) {
            Some(proxy) => {
                self.host = proxy.host;
                proxy.connect().map(Peer::Proxy)
            }
            None => self.connect_to_node(cluster, draw).map(Peer::Node),
        };
        // `MONITOR` shows a whole command in one line.
        let mut limits = Limits::default();
        limits.line_len_max = 8 << 20;
        self.link = peer.map(|peer| Link {
            peer,
            input: BytesMut::new(),
            decoder: Decoder::new(limits),
            replies: Vec::new(),
            awaited: 0,
            calls: 0,
        });
        let mode = match self.reads_replicas {
            true => "READONLY",
            false => "READWRITE",
        };
        self.call(
            &mut cluster.world,
            &[split(mode), split(&format!("SELECT {}", self.db))],
        );
    }

    /// Returns whether nothing but the handshake was sent on the connection.
    pub(super) fn is_new(&self) -> bool {
        self.link.as_ref().is_none_or(|link| link.calls == 1)
    }

    /// Sends commands whose replies [`Self::poll`] returns.
    pub(super) fn call(&mut self, world: &mut World, commands: &[Args]) {
        self.send(world, commands);
        if let Some(link) = &mut self.link {
            link.awaited = commands.len();
            self.due = world.now() + REPLY_TIMEOUT;
        }
    }

    /// Sends commands whose replies [`Self::take_frames`] returns.
    pub(super) fn send(&mut self, world: &mut World, commands: &[Args]) {
        if let Some(link) = &mut self.link {
            link.calls += 1;
            self.sent = world.elapsed();
            match &link.peer {
                Peer::Node(connection) => world.send(*connection, &encode(commands)),
                Peer::Proxy(pipe) => pipe.borrow_mut().requests.extend(encode(commands)),
            }
        }
    }

    /// Returns the frames that have arrived outside of a call.
    pub(super) fn take_frames(&mut self) -> Vec<Frame> {
        let link = self.link.as_mut();
        link.map(|it| core::mem::take(&mut it.replies))
            .unwrap_or_default()
    }

    /// Returns the period in which the last call has executed, given that its reply has arrived.
    pub(super) fn period(&self, world: &World) -> Period {
        [self.sent, world.elapsed()]
    }

    /// Returns whether the client is connected, and neither waits for a reply nor pauses.
    pub(super) fn is_ready(&self, world: &World) -> bool {
        self.link.as_ref().is_some_and(|it| it.awaited == 0) && self.due <= world.now()
    }

    /// Ends the pause before the next call.
    pub(super) fn skip_pause(&mut self) {
        if self.link.as_ref().is_some_and(|it| it.awaited == 0) {
            self.due = Instant::ORIGIN;
        }
    }

    /// Returns whether a snapshot or a migration is copying the keys of the slot.
    pub(super) fn is_being_copied(&self, cluster: &Cluster) -> bool {
        let keyspace = |host| cluster.world.data(host).map(|it| it.keyspace());
        let mut all = cluster.world.running_hosts().filter_map(keyspace);
        keyspace(self.host).is_some_and(|it| it.snapshot_progress().is_some())
            || all.any(|it| it.hidden_slots().contains(cluster.slot_of(self.place())))
    }

    /// Makes no pauses while the keys are being copied, because writes then take their rarest paths.
    pub(super) fn hurry_during_copy(&mut self, cluster: &Cluster) {
        if self.is_being_copied(cluster) {
            self.skip_pause();
        }
    }

    /// Sets the time after which the current call is abandoned, or else the next one is made.
    pub(super) fn set_timer(&mut self, world: &World, millis: u32) {
        self.due = world.now() + Duration::from_millis(millis.into());
    }

    /// Returns whether the current node has yet to run a call whose connection this client has closed.
    pub(super) fn has_abandoned_call(&self, world: &World) -> bool {
        self.abandoned
            .is_some_and(|it| it.0 == self.host && is_delayed(world, it))
    }

    pub(super) fn disconnect(&mut self, world: &mut World) {
        match self.link.take().map(|it| it.peer) {
            Some(Peer::Node(connection)) => {
                let session = world.client_id(connection).map(|id| (self.host, id));
                world.disconnect(connection);
                self.abandoned = session
                    .filter(|it| is_delayed(world, *it))
                    .or(self.abandoned);
            }
            Some(Peer::Proxy(pipe)) => pipe.borrow_mut().is_closed = true,
            None => {}
        }
        self.due = world.now() + RECONNECT_DELAY;
    }
}

fn is_delayed(world: &World, (host, id): (HostId, ClientId)) -> bool {
    world
        .data(host)
        .is_some_and(|it| it.has_delayed_requests(id))
}
