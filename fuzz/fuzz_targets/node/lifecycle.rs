//! Fuzzes the lifecycle operations with arbitrary cluster layouts and failing requests.
//!
//! The first line of the input is a letter for the goal and a digit for the node that it names. Each
//! further line describes a node, as `FLAGS PRIMARY SLOTS...`, where `PRIMARY` is a digit or `-`. The
//! nodes are numbered from 0, and the operation reaches the cluster through node 0. Nodes 8 and 9 are
//! new, unless the input has that many lines. In `SLOTS`, `@` stands for the ID of node 1. After a
//! `#`, each byte decides the fate of one request. `CLUSTER SHARDS` lists the failed nodes in the shard
//! of node 1.
//!
//! The cluster never changes, so most operations must give up.
#![no_main]

use std::time::Duration;

use libfuzzer_sys::fuzz_target;
use shoal_lifecycle::{
    Action, Address, Blueprint, Config, Force, Frame, Goal, Instant, Measure, NodeRef, Operation,
    Request, Response, Shards, Step,
};

const NODES_MAX: usize = 10;
const BASE_PORT: u16 = 7000;
/// The time within which an operation must end, given timeouts of 300 ms.
const DURATION_MAX: Duration = Duration::from_secs(60);
/// The number of actions after which an input is abandoned, because it moves many slots key by key.
const ACTIONS_MAX: usize = 2000;

fuzz_target!(|data: &[u8]| {
    let text = String::from_utf8_lossy(data);
    let (layout, fates) = text.split_once('#').unwrap_or((&text, ""));
    let (mut lines, mut fates) = (layout.lines(), fates.bytes());
    let Some(goal) = lines.next().and_then(goal) else {
        return;
    };
    let nodes = Vec::from_iter(lines.take(NODES_MAX));
    let mut config = Config::default();
    config.timeout = Duration::from_millis(300);
    config.transfer_timeout = config.timeout;
    let mut operation = Operation::new(address(0), goal, config);
    let (mut now, mut is_confirmed) = (Instant::ORIGIN, false);
    for _ in 0..ACTIONS_MAX {
        match operation.poll(now) {
            Action::Send(requests) => {
                assert!(is_confirmed || requests.iter().all(is_survey));
                let responses = requests.iter().map(|it| respond(&nodes, it, fates.next()));
                operation.handle_responses(responses.collect());
            }
            Action::Sleep(until) => now = until,
            Action::Confirm(plan) => {
                plan.steps.iter().for_each(check);
                is_confirmed = true;
            }
            Action::Begin(step) => check(&step),
            Action::Finished(_) => return,
            _ => {}
        }
        assert!(now.since(Instant::ORIGIN) < DURATION_MAX);
    }
});

fn check(step: &Step) {
    match step {
        Step::Reset(node) | Step::Forget(node) => assert_ne!(node.id.as_str(), id(0), "{step}"),
        Step::Replicate { replica, primary } => assert_ne!(replica.id, primary.id),
        _ => {}
    }
}

fn id(node: usize) -> String {
    node.to_string().repeat(40)
}

fn address(node: u16) -> Address {
    Address::new("10.0.0.1", BASE_PORT + node)
}

fn goal(line: &str) -> Option<Goal> {
    let (letter, node) = line.split_at_checked(1)?;
    let (member, new) = (
        NodeRef::Address(address(node.parse::<u8>().ok()?.into())),
        address(8),
    );
    Some(match letter {
        "s" => Goal::AddShard {
            primary: new,
            replicas: vec![address(9)],
        },
        "a" => Goal::AddReplica { new, of: None },
        "o" => Goal::AddReplica {
            new,
            of: Some(member),
        },
        "c" => {
            let mut blueprint = Blueprint::default();
            blueprint.nodes = vec![member.address()?, new, address(9)];
            Goal::Create(blueprint)
        }
        "b" => Goal::Rebalance(Measure::Slots),
        "k" => Goal::Rebalance(Measure::Keys),
        "d" => Goal::RemoveShard(member),
        "p" => Goal::Promote(member),
        "x" => Goal::RemoveReplica(member),
        "m" | "t" => Goal::Failover {
            shards: Shards::From(member),
            force: match letter {
                "m" => Force::None,
                _ => Force::ResetVoters,
            },
            unclean: false,
        },
        "r" | "f" => Goal::Replace {
            old: member,
            new,
            force: letter == "f",
        },
        _ => return None,
    })
}

fn contains(request: &Request, word: &str) -> bool {
    String::from_utf8_lossy(request.bytes()).contains(word)
}

/// Returns `true` if `request` is one of those that read the state of the cluster.
fn is_survey(request: &Request) -> bool {
    let subcommands = ["NODES", "SHARDS", "INFO", "KEYSINSLOT", "LIST"];
    subcommands.iter().any(|word| contains(request, word))
}

fn respond(nodes: &[&str], request: &Request, fate: Option<u8>) -> Response {
    let me = usize::from(request.address().port.wrapping_sub(BASE_PORT));
    let is_down = nodes.get(me).is_some_and(|line| line.contains("fail"));
    let mut replies = match fate {
        _ if is_down || me >= NODES_MAX => return Err("connection refused".into()),
        Some(b'x') => return Err("connection closed".into()),
        Some(b'e') => return Ok(vec![Frame::error("ERR no"); request.command_count()]),
        _ if contains(request, "SHARDS") => vec![shards(nodes)],
        _ if !contains(request, "NODES") => Vec::new(),
        // The node looks as it does after a reset.
        Some(b'r') => vec![view(&[], me)],
        _ => vec![
            view(nodes, me),
            Frame::bulk("cluster_state:ok"),
            Frame::bulk("master_link_status:up"),
        ],
    };
    replies.resize(request.command_count(), Frame::array([]));
    Ok(replies)
}

/// Returns a reply to `CLUSTER SHARDS` with one shard: node 1 and the failed nodes.
fn shards(nodes: &[&str]) -> Frame {
    let members = (0..nodes.len()).filter(|&node| node == 1 || nodes[node].contains("fail"));
    let members = members.map(|node| Frame::array([Frame::bulk("id"), Frame::bulk(id(node))]));
    Frame::array([Frame::array([Frame::bulk("nodes"), Frame::array(members)])])
}

/// Returns the reply of node `me` to `CLUSTER NODES`.
fn view(nodes: &[&str], me: usize) -> Frame {
    let line = |(node, line): (usize, &str)| {
        let mut fields = line.splitn(3, ' ');
        let mut field = || fields.next().unwrap_or_default();
        let (flags, primary, slots) = (field(), field().parse().map_or("-".into(), id), field());
        let (id, port) = (id(node), usize::from(BASE_PORT) + node);
        let myself = if node == me { "myself," } else { "" };
        let slots = slots.replace('@', &self::id(1));
        format!("{id} 10.0.0.1:{port}@1{port} {myself}{flags} {primary} 0 0 1 connected {slots}\n")
    };
    match me < nodes.len() {
        true => Frame::bulk(String::from_iter(
            nodes.iter().copied().enumerate().map(line),
        )),
        false => Frame::bulk(line((me, "master -"))),
    }
}
