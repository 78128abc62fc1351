//! The state that the scripted nodes share, and the faults that a test has prepared.

use std::collections::{BTreeMap, BTreeSet};

use shoal_proxy::Address;
use shoal_proxy::shoal_slots::{SLOT_COUNT, Slot};
use shoal_resp::{ReplyWriter, Version};

const FIRST_PORT: u16 = 7000;

/// A deviation from the usual handling of a command.
#[derive(Clone, Debug)]
pub(crate) enum Fault {
    /// Answers with this error, without executing the command.
    Reject(String),
    /// Executes the command, and answers with these bytes.
    Reply(&'static str),
    /// Executes the command, sends these bytes, and closes the connection.
    Crash(&'static str),
    /// Executes the command, and generates a string of this length as the reply.
    Large(usize),
}

impl Fault {
    pub(crate) fn reject(error: &str) -> Self {
        Self::Reject(error.to_owned())
    }

    /// Returns a redirection, `MOVED` or `ASK`, of the slot of `key`.
    pub(crate) fn redirect(code: &str, key: &str, node: usize) -> Self {
        Self::Reject(redirection(code, key, node))
    }
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) enum State {
    #[default]
    Up,
    /// Receives requests, but does not handle them.
    Frozen,
    /// Receives nothing.
    Stalled,
    /// Closes all connections, and refuses new ones.
    Down,
}

#[derive(Default)]
pub(crate) struct Node {
    pub(crate) state: State,
    /// Whether `CLUSTER SHARDS` lists the node as failed.
    pub(crate) has_failed: bool,
    /// The node in whose shard `CLUSTER SHARDS` lists this one, as a second primary.
    successor: Option<usize>,
    replica_of: Option<usize>,
    /// Whether `default` needs no password, whatever [`Cluster::passwords`] contains.
    pub(crate) is_open: bool,
    /// The number of restarts, which is the run ID.
    pub(crate) restarts: usize,
    /// Further lines of `CLUSTER INFO`.
    pub(crate) info: &'static str,
    /// The reply to `CLUSTER SHARDS`, if the node no longer learns of changes.
    pub(super) stale_shards: Option<Vec<u8>>,
    /// The start of a command, its fault, and whether the fault repeats.
    pub(crate) faults: Vec<(String, Fault, bool)>,
}

impl Node {
    /// Applies `fault` to the next command that starts with `prefix`.
    pub(crate) fn once(&mut self, prefix: &str, fault: Fault) {
        self.faults.push((prefix.to_owned(), fault, false));
    }

    /// Applies `fault` to every command that starts with `prefix`.
    pub(crate) fn always(&mut self, prefix: &str, fault: Fault) {
        self.faults.push((prefix.to_owned(), fault, true));
    }

    pub(super) fn take_fault(&mut self, command: &str) -> Option<Fault> {
        let index = (self.faults.iter()).position(|it| command.starts_with(&it.0))?;
        Some(match self.faults[index].2 {
            true => self.faults[index].1.clone(),
            false => self.faults.remove(index).1,
        })
    }
}

pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    pub(crate) knows_ordered: bool,
    pub(crate) is_synchronous: bool,
    /// The unsharded databases in `CLUSTER INFO`. The nodes still check the slots of the keys' names.
    pub(crate) unsharded: &'static str,
    /// The password of each user. Without an entry, `default` needs none.
    pub(crate) passwords: BTreeMap<&'static str, &'static str>,
    /// The user as which the proxy's TLS certificate logs in each new link.
    pub(crate) certificate_user: Option<&'static str>,
    /// Every request that a node has handled, as `node: command`.
    pub(crate) received: Vec<String>,
    /// The executed commands that are not about the connection, as `node: command`. A user other
    /// than `default` is named, as in `1: alice: GET b`.
    pub(crate) executed: Vec<String>,
    /// The last client ID that a node has given out.
    pub(super) last_id: i64,
    /// The IDs of the blocked connections, each with whether another one has ended its wait.
    pub(super) waits: BTreeMap<i64, bool>,
    /// The owner of each range of slots, by its first slot.
    owners: BTreeMap<u16, usize>,
}

impl Cluster {
    /// Divides the slots among `shards` primaries, and gives the keys `a`, `b` and `c` to the first
    /// three.
    pub(crate) fn new(shards: usize, knows_ordered: bool) -> Self {
        let first_slot = |node| (node * usize::from(SLOT_COUNT) / shards) as u16;
        let mut cluster = Self {
            nodes: (0..shards).map(|_| Node::default()).collect(),
            knows_ordered,
            is_synchronous: false,
            unsharded: "",
            passwords: BTreeMap::new(),
            certificate_user: None,
            received: Vec::new(),
            executed: Vec::new(),
            last_id: 0,
            waits: BTreeMap::new(),
            owners: (0..shards).map(|node| (first_slot(node), node)).collect(),
        };
        for (node, key) in ["a", "b", "c"].into_iter().enumerate() {
            cluster.assign(key, node % shards);
        }
        cluster
    }

    pub(crate) fn address(node: usize) -> Address {
        Address::new("127.0.0.1", FIRST_PORT + node as u16)
    }

    pub(super) fn node_at(&self, address: &Address) -> Option<usize> {
        (0..self.nodes.len()).find(|node| Self::address(*node) == *address)
    }

    pub(crate) fn owner(&self, key: &str) -> usize {
        self.owner_of_slot(Slot::of_key(key.as_bytes()).get())
    }

    fn owner_of_slot(&self, slot: u16) -> usize {
        *self.owners.range(..=slot).next_back().unwrap().1
    }

    pub(super) fn slot_count(&self, node: usize) -> usize {
        let slots = 0..SLOT_COUNT;
        slots
            .filter(|slot| self.owner_of_slot(*slot) == node)
            .count()
    }

    /// Makes a node keep its present view, and report that it reaches no majority.
    pub(crate) fn cut_off(&mut self, node: usize) {
        let mut shards = Vec::new();
        self.write_shards(&mut shards);
        self.nodes[node].stale_shards = Some(shards);
        self.nodes[node].info = "cluster_state:fail\r\n";
    }

    /// Moves the slot of `key`.
    pub(crate) fn assign(&mut self, key: &str, node: usize) {
        let slot = Slot::of_key(key.as_bytes()).get();
        if slot + 1 < SLOT_COUNT {
            self.owners.insert(slot + 1, self.owner_of_slot(slot + 1));
        }
        self.owners.insert(slot, node);
    }

    /// Adds a replica of `primary`.
    pub(crate) fn add_replica(&mut self, primary: usize) {
        self.nodes.push(Node {
            replica_of: Some(primary),
            ..Node::default()
        });
    }

    /// Marks a node as failed, and gives its slots to a new node.
    pub(crate) fn replace(&mut self, node: usize) {
        self.nodes[node].has_failed = true;
        self.give_slots_to_new_node(node);
    }

    /// Gives a node's slots to a new node of its shard, while it still appears to be a primary.
    pub(crate) fn hand_over(&mut self, node: usize) {
        self.nodes[node].successor = Some(self.nodes.len());
        self.give_slots_to_new_node(node);
    }

    fn give_slots_to_new_node(&mut self, node: usize) {
        for owner in self.owners.values_mut().filter(|it| **it == node) {
            *owner = self.nodes.len();
        }
        self.nodes.push(Node::default());
    }

    /// Returns the number of received requests that contain `text`.
    pub(crate) fn count_received(&self, text: &str) -> usize {
        self.received.iter().filter(|it| it.contains(text)).count()
    }

    pub(super) fn write_shards(&self, out: &mut Vec<u8>) {
        let bounds = BTreeSet::from_iter(self.owners.keys().copied().chain([SLOT_COUNT]));
        let ranges = Vec::from_iter(self.owners.iter().zip(bounds.into_iter().skip(1)));
        let mut out = ReplyWriter::new(out, Version::Resp2);
        let leader = |it: &usize| self.nodes[*it].successor.or(self.nodes[*it].replica_of);
        let shards = (0..self.nodes.len()).filter(|it| leader(it).is_none());
        out.array(shards.clone().count());
        for index in shards {
            let own = ranges.iter().filter(|((_, owner), _)| **owner == index);
            out.array(4);
            out.bulk(b"slots");
            out.array(own.clone().count() * 2);
            for ((first, _), end) in own {
                out.integer((**first).into());
                out.integer((end - 1).into());
            }
            out.bulk(b"nodes");
            let others = (0..self.nodes.len()).filter(|it| leader(it) == Some(index));
            out.array(1 + others.clone().count());
            for member in [index].into_iter().chain(others) {
                self.write_node(member, &mut out);
            }
        }
    }

    fn write_node(&self, index: usize, out: &mut ReplyWriter<'_>) {
        out.array(10);
        let (id, address) = (format!("{index:040}"), Self::address(index));
        let health = if self.nodes[index].has_failed {
            "fail"
        } else {
            "online"
        };
        let role = self.nodes[index].replica_of.map_or("master", |_| "replica");
        let fields = ["id", &id, "endpoint", &address.host, "role", role];
        for word in fields.into_iter().chain(["health", health, "port"]) {
            out.bulk(word.as_bytes());
        }
        out.integer(address.port.into());
    }
}

pub(super) fn redirection(code: &str, key: &str, node: usize) -> String {
    let slot = Slot::of_key(key.as_bytes()).get();
    format!("{code} {slot} {}", Cluster::address(node))
}
