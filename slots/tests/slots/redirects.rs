//! Replays client sessions captured from real servers in 40 scenarios, and checks that `route`
//! produces the same routing errors byte for byte. `setup_of` must describe the cluster state of
//! every captured scenario.

use std::collections::BTreeSet;

use serde_json::Value;
use shoal_slots::{
    ClusterState, ClusterView, CommandKind, NodeId, NodeIndex, Role, Route, RouteOptions,
    RouteRequest, Slot, SlotSet, ViewNode, route, route_blocked,
};

const REDIS_70: &str = include_str!("../data/redirects/redis-7.0.15.json");
const REDIS_72: &str = include_str!("../data/redirects/redis-7.2.6.json");
const VALKEY_80: &str = include_str!("../data/redirects/valkey-8.0.1.json");

/// A node of the cluster on which the sessions were captured. That cluster has the primaries A, B
/// and C on consecutive ports, and D is a replica of A.
#[derive(Clone, Copy)]
enum Node {
    A,
    B,
    D,
}

/// The cluster state at the start of a captured session.
struct Setup {
    me: Node,
    owner_of_slot_0: Option<usize>,
    /// The keys that exist on the local node.
    keys: &'static [&'static str],
    migrating: bool,
    importing: bool,
    state: ClusterState,
    options: RouteOptions,
    unassigned: Option<&'static str>,
}

fn setup(me: Node) -> Setup {
    Setup {
        me,
        owner_of_slot_0: None,
        keys: &["{06S}0", "{06S}1", "{06S}2", "{06S}3", "{06S}5"],
        migrating: false,
        importing: false,
        state: ClusterState::Ok,
        options: RouteOptions::default(),
        unassigned: None,
    }
}

fn setup_of(situation: &str, is_valkey: bool) -> Setup {
    let down = |options| Setup {
        state: ClusterState::Fail,
        options,
        ..setup(Node::A)
    };
    let reads = RouteOptions {
        allow_reads_when_down: true,
        ..RouteOptions::default()
    };
    let no_pubsub = RouteOptions {
        allow_pubsubshard_when_down: false,
        ..RouteOptions::default()
    };
    match situation {
        "slot of another master"
        | "keys in different slots"
        | "no key"
        | "script with keys"
        | "transaction touching a foreign slot"
        | "transaction in one local slot"
        | "transaction, keys of two slots of this node"
        | "WATCH of a foreign key"
        | "pubsub"
        | "full coverage not required, failed master's slot" => setup(Node::A),
        "replica, no READONLY"
        | "replica, READONLY"
        | "replica, READONLY, transaction with a write"
        | "sharded pubsub on the replica" => setup(Node::D),
        // A Valkey replica knows that its primary is migrating a slot, but a Redis replica does
        // not.
        "replica of the migrating source, READONLY" => Setup {
            migrating: is_valkey,
            ..setup(Node::D)
        },
        "SSUBSCRIBE while migrating" | "MIGRATE errors" | "MIGRATE ok" => Setup {
            migrating: true,
            ..setup(Node::A)
        },
        "SETSLOT NODE on the target" => Setup {
            owner_of_slot_0: Some(1),
            ..setup(Node::B)
        },
        "SETSLOT NODE on the source" | "SETSLOT NODE on the source after the keys moved" => Setup {
            owner_of_slot_0: Some(1),
            ..setup(Node::A)
        },
        "cluster down (require-full-coverage yes)" => down(RouteOptions::default()),
        "cluster down, cluster-allow-reads-when-down yes"
        | "cluster down, reads allowed, script" => down(reads),
        "cluster down, cluster-allow-pubsubshard-when-down no" => down(no_pubsub),
        "full coverage not required, unassigned slot" => Setup {
            unassigned: Some("foo"),
            ..setup(Node::A)
        },
        "importing target: ASKING with several keys" | "importing target: ASKING before MULTI" => {
            Setup {
                importing: true,
                keys: &["{06S}4"],
                ..setup(Node::B)
            }
        }
        other if other.starts_with("migrating source: ") => Setup {
            migrating: true,
            ..setup(Node::A)
        },
        other if other.starts_with("importing target: ") => Setup {
            importing: true,
            keys: &[],
            ..setup(Node::B)
        },
        other => panic!("unknown situation {other}"),
    }
}

fn view_of(setup: &Setup) -> ClusterView {
    let node = |letter: u8| {
        let port = 21300 + u16::from(letter - b'a');
        ViewNode::new(NodeId::parse(&[letter; 40]).unwrap(), "127.0.0.1", port)
    };
    let order: &[u8] = match setup.me {
        Node::A => b"abcd",
        Node::B => b"bacd",
        Node::D => b"dabc",
    };
    let mut builder = ClusterView::builder(node(order[0]));
    for &letter in &order[1..] {
        builder.add(node(letter));
    }
    let index =
        |letter: u8| NodeIndex::new(order.iter().position(|&l| l == letter).unwrap()).unwrap();
    let replica = builder.node_mut(index(b'd')).unwrap();
    (replica.role, replica.primary) = (Role::Replica, Some(index(b'a')));
    let table = builder.table_mut();
    for (slots, letter) in [
        ("0-5460", b'a'),
        ("5461-10921", b'b'),
        ("10922-16383", b'c'),
    ] {
        table.assign(&slots.parse::<SlotSet>().unwrap(), index(letter));
    }
    let zero = Slot::new(0).unwrap();
    if let Some(owner) = setup.owner_of_slot_0 {
        table.set_owner(zero, Some(index(b'a' + u8::try_from(owner).unwrap())));
    }
    if let Some(key) = setup.unassigned {
        table.set_owner(Slot::of_key(key.as_bytes()), None);
    }
    table.set_migrating(zero, setup.migrating.then(|| index(b'b')));
    table.set_importing(zero, setup.importing.then(|| index(b'a')));
    builder.state(setup.state).options(setup.options);
    builder.build()
}

/// The properties of a command that affect routing.
#[derive(Clone, Debug, Default)]
struct Command {
    kind: CommandKind,
    keys: Vec<String>,
    is_migrate: bool,
    implies_asking: bool,
}

fn command_of(args: &[&str]) -> Command {
    use CommandKind::{Read, ShardPubSub, Write};
    let (kind, keys): (_, Vec<&str>) = match args[0] {
        "GET" | "MGET" | "EXISTS" | "WATCH" => (Read, args[1..].to_vec()),
        "SET" | "BLPOP" | "RESTORE-ASKING" => (Write, vec![args[1]]),
        "DEL" | "SUNIONSTORE" => (Write, args[1..].to_vec()),
        "MSET" => (Write, args[1..].iter().step_by(2).copied().collect()),
        "SPUBLISH" => (ShardPubSub, vec![args[1]]),
        "SSUBSCRIBE" => (ShardPubSub, args[1..].to_vec()),
        "EVAL" | "EVAL_RO" => (Read, eval_keys(args)),
        "MIGRATE" if args[3].is_empty() => (Write, args[7..].to_vec()),
        "MIGRATE" if args.contains(&"KEYS") => (Write, vec![]),
        "MIGRATE" => (Write, vec![args[3]]),
        _ => (Read, vec![]),
    };
    Command {
        kind,
        keys: keys.into_iter().map(str::to_owned).collect(),
        is_migrate: args[0] == "MIGRATE",
        implies_asking: args[0] == "RESTORE-ASKING",
    }
}

/// Returns the keys of an EVAL command line that was split at spaces. The script itself contains
/// spaces, so `numkeys` has no fixed position. It is the last token whose value equals the number
/// of tokens after it.
fn eval_keys<'a>(args: &[&'a str]) -> Vec<&'a str> {
    for count in 0..3 {
        let index = args.len() - count - 1;
        if args[index] == count.to_string() {
            return args[index + 1..].to_vec();
        }
    }
    panic!("no number of keys in {args:?}")
}

/// The server-side state of one captured connection.
struct Connection {
    view: ClusterView,
    keys: BTreeSet<String>,
    readonly: bool,
    asking: bool,
    queue: Option<Vec<Command>>,
    aborted: bool,
}

impl Connection {
    fn new(setup: &Setup) -> Self {
        Self {
            view: view_of(setup),
            keys: setup.keys.iter().map(|key| (*key).to_owned()).collect(),
            readonly: false,
            asking: false,
            queue: None,
            aborted: false,
        }
    }

    /// Processes one command line and returns its routing error, if any.
    fn execute(&mut self, line: &str, reply: &str) -> Option<String> {
        let args: Vec<&str> = line.split(' ').collect();
        match args[0] {
            "READONLY" => self.readonly = true,
            "READWRITE" => self.readonly = false,
            "ASKING" if self.queue.is_none() => self.asking = true,
            "MULTI" => self.queue = Some(Vec::new()),
            "EXEC" => return self.exec(),
            _ => return self.run(&args, reply),
        }
        None
    }

    fn run(&mut self, args: &[&str], reply: &str) -> Option<String> {
        let command = command_of(args);
        let error = self.route(&command);
        match &mut self.queue {
            Some(_) if error.is_some() => self.aborted = true,
            Some(queue) => queue.push(command),
            None => {
                self.asking = false;
                self.apply(args, reply, command);
            }
        }
        error
    }

    /// Updates the set of keys if the captured reply shows that the command succeeded.
    fn apply(&mut self, args: &[&str], reply: &str, command: Command) {
        if reply != "+OK\r\n" {
            return;
        }
        match args[0] {
            "SET" => self.keys.extend(command.keys),
            "MIGRATE" => self.keys.retain(|key| !command.keys.contains(key)),
            _ => {}
        }
    }

    fn exec(&mut self) -> Option<String> {
        let queue = self.queue.take().unwrap_or_default();
        if std::mem::take(&mut self.aborted) {
            return Some("EXECABORT Transaction discarded because of previous errors.".to_owned());
        }
        let mut all = Command::default();
        for command in queue {
            if command.kind == CommandKind::Write {
                all.kind = CommandKind::Write;
            }
            all.keys.extend(command.keys);
        }
        let error = self.route(&all);
        self.asking = false;
        error
    }

    fn route(&self, command: &Command) -> Option<String> {
        let request = RouteRequest {
            kind: command.kind,
            readonly_client: self.readonly,
            asking: self.asking || command.implies_asking,
            is_migrate: command.is_migrate,
        };
        let keys = command.keys.iter().map(String::as_bytes);
        let present = |key: &[u8]| self.keys.iter().any(|known| known.as_bytes() == key);
        let decision = route(&self.view, &request, keys, present);
        decision.error_text(self.view.options().endpoint, false)
    }
}

fn replay(file: &str, is_valkey: bool) {
    let situations: Value = serde_json::from_str(file).unwrap();
    let situations = situations.as_array().unwrap();
    assert_eq!(situations.len(), 40);
    for entry in situations {
        let situation = entry["situation"].as_str().unwrap();
        if situation.starts_with("client blocked in BLPOP") {
            continue; // Covered by `blocked_client_is_redirected_when_slot_moves`.
        }
        let mut connection = Connection::new(&setup_of(situation, is_valkey));
        for exchange in entry["dialogue"].as_array().unwrap() {
            let (line, reply) = (exchange[0].as_str().unwrap(), exchange[1].as_str().unwrap());
            let actual = connection
                .execute(line, reply)
                .map(|text| format!("-{text}\r\n"));
            let about_routing = [
                "-MOVED",
                "-ASK",
                "-TRYAGAIN",
                "-CROSSSLOT",
                "-CLUSTERDOWN",
                "-EXECABORT",
            ];
            let expected = about_routing
                .iter()
                .any(|code| reply.starts_with(code))
                .then(|| reply.to_owned());
            assert_eq!(actual, expected, "{situation}: {line}");
        }
    }
}

#[test]
fn routing_matches_redis_7_0_captures() {
    replay(REDIS_70, false);
}

#[test]
fn routing_matches_redis_7_2_captures() {
    replay(REDIS_72, false);
}

#[test]
fn routing_matches_valkey_8_0_captures() {
    replay(VALKEY_80, true);
}

#[test]
fn blocked_client_is_redirected_when_slot_moves() {
    let slot = Slot::of_key(b"{t2}list");
    let request = RouteRequest::of(CommandKind::Write);
    let stays = view_of(&setup(Node::A));
    assert_eq!(route_blocked(&stays, &request, slot), None);

    let moved = ViewNode::new(NodeId::parse(&[b'b'; 40]).unwrap(), "127.0.0.1", 21301);
    let mut builder = ClusterView::builder(stays.me().clone());
    let other = builder.add(moved).unwrap();
    builder.table_mut().set_owner(slot, Some(other));
    builder.state(ClusterState::Ok);
    let view = builder.build();
    let error = route_blocked(&view, &request, slot)
        .and_then(|r| r.error_text(view.options().endpoint, false));
    assert_eq!(error.as_deref(), Some("MOVED 4748 127.0.0.1:21301"));

    let down = view_of(&Setup {
        state: ClusterState::Fail,
        ..setup(Node::A)
    });
    let error = route_blocked(&down, &request, slot)
        .and_then(|r| r.error_text(view.options().endpoint, false));
    assert_eq!(error.as_deref(), Some("CLUSTERDOWN The cluster is down"));
    assert!(matches!(
        route(&down, &request, std::iter::empty(), |_| true),
        Route::Local
    ));
}

#[test]
fn route_to_node_without_address_returns_clusterdown() {
    let id = |letter| NodeId::parse(&[letter; 40]).unwrap();
    let (moved, migrating) = (Slot::of_key(b"moved"), Slot::of_key(b"migrating"));
    let mut builder = ClusterView::builder(ViewNode::new(id(b'a'), "127.0.0.1", 7000));
    let (myself, lost) = (
        builder.myself(),
        builder.add(ViewNode::new(id(b'b'), "", 0)).unwrap(),
    );
    let table = builder.table_mut();
    table.assign_range(moved..=moved, lost);
    table.assign_range(migrating..=migrating, myself);
    table.set_migration_states([(migrating, lost)], []);
    builder.state(ClusterState::Ok);
    let (view, request) = (builder.build(), RouteRequest::default());
    let down = Route::Down(shoal_slots::DownReason::SlotUnbound);
    for key in [&b"moved"[..], b"migrating"] {
        assert_eq!(route(&view, &request, [key].into_iter(), |_| false), down);
    }
    assert_eq!(route_blocked(&view, &request, moved), Some(down));
}
