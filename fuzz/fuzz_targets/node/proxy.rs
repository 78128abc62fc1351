//! Fuzzes the proxy with clients' commands, faults of its nodes, split reads and time.
//!
//! Each command carries a unique token, which the scripted nodes return. The properties are:
//!
//! - A client gets one reply per command, in order, and never the token of another command.
//! - No write executes twice. An acknowledged write has executed, and a failed one has not.
//! - A client's acknowledged commands for one key have executed in order.
//! - Once the faults end, every client that is still open gets all its replies.
//! - Memory is bounded, and each connection gets exactly one `Close`.
//!
//! After arbitrary bytes from a node or a client, only the last property applies.
//!
//! The first byte of the input selects the options in [`Run::new`]. The rest is a script, in which
//! `c` is a client, `k` a key and `n` a node:
//!
//! | Step | Effect |
//! | --- | --- |
//! | `Ack` to `Zck` | The client sends an entry of [`COMMANDS`]. |
//! | `wck`, `yck` | The client sends a write, or a transaction, with large arguments. |
//! | `fnpf` | The node's next command with prefix `p` of [`PREFIXES`] gets fault `f`. |
//! | `mkn` | The key's slot moves to the node. |
//! | `zns` | The node is up, frozen, stalled or down. |
//! | `kn`, `pn` | The node restarts, or is replaced. |
//! | `ur`, `o` | Blocked commands get reply `r`. Messages and invalidations are pushed. |
//! | `xc`, `ec` | The client disconnects, or ends its input. A new client takes its number. |
//! | `lc` | The client stops or resumes reading. |
//! | `sd`, `r` | Reads have size `d` of [`SIZES`]. Each connection is read and written once. |
//! | `td` | `d` × `d` × 30 milliseconds pass. |
//! | `qqq` | The proxy shuts down. |
//! | `gnd`, `bcd` | The node or the client sends the next `d` + 1 bytes, if the options allow it. |
#![no_main]

#[allow(dead_code, unused_imports, reason = "the proxy's tests use the rest")]
#[path = "../../../node/proxy/tests/proxy/harness/mod.rs"]
mod harness;
#[path = "../shared/script.rs"]
mod script;

use std::collections::{BTreeMap, VecDeque};

use harness::{Cluster, Driver, Fault, State, encode};
use libfuzzer_sys::fuzz_target;
use script::Script;
use shoal_proxy::{ConnectionId, Order};

const KEYS: [&str; 3] = ["a", "b", "c"];
const SIZES: [usize; 4] = [usize::MAX, 1, 7, 40];
const NODES_MAX: usize = 6;
/// The usual memory limit, and one under which large arguments and replies exceed the proxy's fixed
/// thresholds of up to 1 MiB.
const MEMORY_LIMITS: [usize; 2] = [512 << 10, 32 << 20];

/// The pipelines of the letters `A` to `Z`. `@` stands for the key, and `#` for a token.
const COMMANDS: [&str; 26] = [
    "LPUSH @ #",
    "HGET @ #",
    "LPUSH @ #; LPUSH @ #; HGET @ #",
    "HGET @ #; HGET @ #; LPUSH @ #",
    "LPUSH a #; HGET b #; LPUSH c #; HGET a #; LPUSH b #",
    "EVAL w 1 @ #",
    "EVAL_RO r 1 @ #; LPUSH @ #",
    "MULTI; LPUSH @ #; HGET @ #; EXEC",
    "WATCH @",
    "WATCH @; MULTI; LPUSH @ #; EXEC",
    "MGET {a}# {b}# {c}#",
    "MSET a 1 b 2; DEL b c",
    "BLPOP @ 1",
    "ECHO #; NOSUCH; CLIENT ID",
    "DBSIZE",
    "FLUSHALL",
    "LPUSH @ #; WAIT 1 100",
    "SUBSCRIBE news",
    "UNSUBSCRIBE news; SUNSUBSCRIBE @",
    "SSUBSCRIBE @",
    "HELLO 3; CLIENT TRACKING ON",
    "HELLO 3; CLIENT TRACKING ON BCAST; CLIENT TRACKING OFF",
    "AUTH alice 1",
    "AUTH alice 2; READONLY",
    "RESET",
    "MULTI; LPUSH @ #; DISCARD; UNWATCH; INFO",
];

/// The starts of the commands that can meet a fault.
const PREFIXES: [&str; 10] = [
    "LPUSH", "HGET", "EVAL", "EXEC", "M", "A", "BLPOP", "WATCH", "S", "CLUSTER",
];

struct Command {
    /// The index in [`Run::clients`].
    client: usize,
    text: String,
    reply: Option<String>,
}

struct Client {
    id: ConnectionId,
    /// The tokens of the commands without a reply.
    unanswered: VecDeque<usize>,
}

struct Run {
    net: Driver,
    clients: Vec<Client>,
    /// The clients that the script can name, as indexes in `clients`.
    current: [usize; 3],
    /// All commands, by their tokens.
    commands: Vec<Command>,
    size: usize,
    memory_max: usize,
    /// The length of a large argument or reply.
    large_len: usize,
    allows_garbage: bool,
    has_garbage: bool,
}

impl Run {
    fn new(options: u8) -> Self {
        let [knows_ordered, is_strict, allows_garbage, is_unsharded] =
            [1, 2, 4, 8].map(|bit| options & bit != 0);
        let memory_max = MEMORY_LIMITS[usize::from(matches!(options, b'@'..=b'O'))];
        let mut cluster = Cluster::new(3, knows_ordered);
        cluster.passwords.insert("alice", "1");
        if is_unsharded && knows_ordered {
            cluster.unsharded = "0";
        }
        let net = Driver::new(cluster, |config| {
            config.max_memory = memory_max;
            config.max_streamed_request = 2 * memory_max;
            if is_strict {
                config.order = Order::Strict;
            }
        });
        let mut run = Self {
            net,
            clients: Vec::new(),
            current: [0; 3],
            commands: Vec::new(),
            size: usize::MAX,
            memory_max,
            large_len: (memory_max / 3).min(1100 << 10),
            allows_garbage,
            has_garbage: false,
        };
        run.current = [(); 3].map(|()| run.connect());
        run
    }

    fn connect(&mut self) -> usize {
        let (id, unanswered) = (self.net.connect(), VecDeque::new());
        self.clients.push(Client { id, unanswered });
        self.clients.len() - 1
    }

    fn step(&mut self, letter: u8, script: &mut Script<'_>) -> bool {
        let nodes = self.net.cluster.nodes.len();
        match letter {
            b'A'..=b'Z' => {
                let (client, key) = (self.current[script.index(3)], KEYS[script.index(3)]);
                self.send(
                    client,
                    &COMMANDS[usize::from(letter - b'A')].replace('@', key),
                );
            }
            b'w' | b'y' => {
                let (client, key) = (self.current[script.index(3)], KEYS[script.index(3)]);
                let pipeline = match letter {
                    b'w' => "LPUSH @ ~ #; HGET @ #",
                    _ => "MULTI; LPUSH @ #; LPUSH @ ~ #; LPUSH @ ~ #; EXEC",
                };
                self.send(client, &pipeline.replace('@', key));
            }
            b'f' => self.prepare_fault(script),
            b'm' => (self.net.cluster).assign(KEYS[script.index(3)], script.index(nodes)),
            b'z' => {
                let states = [State::Up, State::Frozen, State::Stalled, State::Down];
                let node = &mut self.net.cluster.nodes[script.index(nodes)];
                node.state = states.get(script.digit()).copied().unwrap_or(State::Up);
            }
            b'k' => self.net.restart(script.index(nodes)),
            b'p' if nodes < NODES_MAX => self.net.cluster.replace(script.index(nodes)),
            b'u' => self.unblock(["*-1\r\n", "-UNBLOCKED force unblock\r\n"][script.index(2)]),
            b'o' => self.push(),
            b'x' | b'e' => {
                let number = script.index(3);
                let id = self.clients[self.current[number]].id;
                self.net.peer(id).unsent.clear();
                match letter {
                    b'x' => self.net.disconnect(id),
                    _ => self.net.proxy.handle_end_of_input(self.net.now, id),
                }
                self.net.poll();
                self.current[number] = self.connect();
            }
            b'l' => {
                let id = self.clients[self.current[script.index(3)]].id;
                self.net.peer(id).read_size ^= usize::MAX;
            }
            b's' => self.size = SIZES[script.index(SIZES.len())],
            b'r' => _ = self.net.round(self.size.min(1 << 16)),
            b't' => self.net.advance(script.digit().pow(2) as u64 * 30),
            b'q' if [script.byte(), script.byte()] == [b'q' - b'0'; 2] => {
                self.net.proxy.shut_down(self.net.now);
            }
            b'g' | b'b' if self.allows_garbage => self.send_garbage(letter == b'g', script),
            _ => return false,
        }
        self.net.poll();
        true
    }

    /// Sends a pipeline, in which `~` stands for a large argument.
    fn send(&mut self, client: usize, pipeline: &str) {
        let mut bytes = Vec::new();
        for template in pipeline.split("; ") {
            let token = self.commands.len();
            let (text, reply) = (template.replace('#', &format!("#{token}#")), None);
            bytes.extend(match text.contains('~') {
                true => encode(&text.replace('~', &"v".repeat(self.large_len))),
                false => encode(&text),
            });
            self.clients[client].unanswered.push_back(token);
            self.commands.push(Command {
                client,
                text,
                reply,
            });
        }
        let unsent = &mut self.net.peer(self.clients[client].id).unsent;
        if pipeline.contains('~') || !unsent.is_empty() {
            return unsent.extend_from_slice(&bytes);
        }
        for chunk in bytes.chunks(self.size) {
            self.net.send_bytes(self.clients[client].id, chunk);
        }
    }

    fn prepare_fault(&mut self, script: &mut Script<'_>) {
        let cluster = &mut self.net.cluster;
        let node = script.index(cluster.nodes.len());
        let prefix = PREFIXES[script.digit()];
        let (key, other) = (KEYS[node % 3], (node + 1) % cluster.nodes.len());
        let (prefix, fault) = match script.digit() {
            0 => (prefix, Fault::redirect("MOVED", key, other)),
            1 | 2 => (prefix, Fault::redirect("ASK", key, other)),
            3 => (prefix, Fault::reject("NOPERM")),
            4 => (prefix, Fault::Crash("")),
            5 => (prefix, Fault::Crash("$9\r\nxx")),
            6 => ("CLIENT ORDERED", Fault::Crash("")),
            7 => ("HGET", Fault::Large(self.large_len)),
            8 if node.is_multiple_of(2) => ("EVAL", Fault::Reply("-SKIPPED own\r\n")),
            8 => ("EVAL", Fault::Reply("-LOADING own\r\n")),
            _ => (prefix, Fault::reject("CLUSTERDOWN now")),
        };
        cluster.nodes[node].once(prefix, fault);
    }

    fn unblock(&mut self, reply: &str) {
        self.net.links.values_mut().for_each(|it| it.unblock(reply));
    }

    fn push(&mut self) {
        let links = self.net.links.values_mut();
        for link in links.filter(|it| it.is_between_replies()) {
            if link.is_subscribed {
                link.push(&["message", "news", "hello"]);
            } else if link.is_tracking {
                link.push(&["invalidate", "a"]);
            }
        }
    }

    fn send_garbage(&mut self, is_from_node: bool, script: &mut Script<'_>) {
        let (number, len) = (script.digit(), script.digit() + 1);
        let bytes = Vec::from_iter((0..len).map(|_| script.byte().wrapping_add(b'0')));
        self.has_garbage = true;
        if is_from_node {
            let links = self.net.links.values_mut();
            for link in links.filter(|it| it.node % 3 == number % 3) {
                link.output.extend(&bytes);
            }
        } else {
            let id = self.clients[self.current[number % 3]].id;
            self.net.send_bytes(id, &bytes);
        }
    }

    /// Ends all faults, and waits for the replies to all commands.
    fn heal(&mut self) {
        for node in &mut self.net.cluster.nodes {
            (node.state, node.faults) = (State::Up, Vec::new());
        }
        for client in &self.clients {
            self.net.peer(client.id).read_size = usize::MAX;
        }
        for _ in 0..500 {
            self.unblock("*-1\r\n");
            self.net.advance(100);
            self.match_replies();
            let is_waiting = |it: &Client| !it.unanswered.is_empty() && self.net.is_open(it.id);
            if !self.clients.iter().any(is_waiting) {
                return;
            }
        }
        panic!("a client is still waiting");
    }

    fn match_replies(&mut self) {
        for (index, client) in self.clients.iter_mut().enumerate() {
            for reply in self.net.take_replies(client.id) {
                if reply.starts_with("[message ") || reply.starts_with("[invalidate ") {
                    continue;
                }
                let Some(token) = client.unanswered.pop_front() else {
                    assert_eq!(reply, "-OOM", "reply without a command");
                    continue;
                };
                let text = &self.commands[token].text;
                for found in tokens(&reply) {
                    let is_queued = text == "EXEC" && self.commands[found].client == index;
                    assert!(found == token || is_queued, "{text} got {reply}");
                }
                let is_generic = reply.starts_with(['-', 'x']) || reply == "QUEUED";
                let lacks_token = text.contains('#') && !reply.contains('#');
                assert!(is_generic || !lacks_token, "{text} got {reply}");
                self.commands[token].reply = Some(reply);
            }
        }
    }

    fn check_executions(&self) {
        let mut positions: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for (position, entry) in self.net.cluster.executed.iter().enumerate() {
            if let Some(token) = tokens(entry).next() {
                positions.entry(token).or_default().push(position);
            }
        }
        let mut latest = BTreeMap::new();
        for (
            token,
            Command {
                client,
                text,
                reply,
            },
        ) in self.commands.iter().enumerate()
        {
            let executions = positions.get(&token).map_or(&[][..], |it| it);
            let reply = reply.as_deref().unwrap_or_default();
            let is_push = text.starts_with("LPUSH");
            if is_push || text.starts_with("EVAL w") {
                assert!(executions.len() <= 1, "{text} was repeated");
            }
            if is_push && reply.starts_with('-') {
                assert!(executions.is_empty(), "{text} executed despite {reply}");
            }
            if text == "EXEC" && reply.starts_with('-') {
                let is_queued = |it: &usize| self.commands[*it].text != "MULTI";
                let has_run = |it: usize| {
                    self.commands[it].text.starts_with("LPUSH") && positions.contains_key(&it)
                };
                assert!(
                    !(0..token).rev().take_while(is_queued).any(has_run),
                    "EXEC ran despite {reply}"
                );
            }
            let key = text.split(' ').find(|word| KEYS.contains(word));
            if reply.starts_with('#') && key.is_some() {
                let position = executions.last().expect("a reply has no execution");
                let previous = latest.insert((client, key), position);
                assert!(previous < Some(position), "{text} overtook another command");
            }
        }
    }

    fn check_cleanup(&mut self) {
        for client in &self.clients {
            self.net.peer(client.id).discards = true;
            self.net.peer(client.id).unsent.clear();
            self.net.disconnect(client.id);
        }
        for node in &mut self.net.cluster.nodes {
            node.state = State::Up;
        }
        self.net.advance(20_000);
        assert!(self.clients.iter().all(|it| !self.net.is_open(it.id)));
        assert!(
            self.net.links.len() <= 1,
            "only topology queries need a link"
        );
        let stats = self.net.proxy.stats();
        assert_eq!((stats.clients, stats.links), (0, 0));
        assert!(
            stats.memory <= self.memory_max as u64 / 8,
            "only scripts remain"
        );
        assert!(self.net.peak_memory <= self.memory_max as u64);
    }
}

/// Returns the numbers between pairs of `#`.
fn tokens(text: &str) -> impl Iterator<Item = usize> {
    let numbers = text.split('#').skip(1).step_by(2);
    numbers.filter_map(|it| it.parse().ok())
}

fuzz_target!(|input: &[u8]| {
    let Some((options, steps)) = input.split_first() else {
        return;
    };
    let mut run = Run::new(*options);
    Script::run(steps, |letter, script| run.step(letter, script));
    if !run.has_garbage {
        run.heal();
        run.check_executions();
    }
    run.check_cleanup();
});
