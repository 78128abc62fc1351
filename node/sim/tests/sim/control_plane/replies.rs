//! Replies and errors of `CLUSTER` subcommands, compared with captures from Redis 7.2.6.

use serde_json::Value;
use shoal_core::ToControl;
use shoal_sim::{Connection, HostId, World};

use crate::support::*;

const REPLIES: &str = include_str!("../../data/cluster-7.2.6.json");
const ERRORS: &str = include_str!("../../data/errors-7.2.6.json");

fn captured(json: &str) -> Vec<Value> {
    serde_json::from_str(&relocate(json)).expect("JSON")
}

/// Replaces the address of captured node `n`, 127.0.0.1:2120`n`, with that of the simulated one.
fn relocate(json: &str) -> String {
    let (loopback, bulk) = (r"$9\r\n127.0.0.1", |host| format!(r"$8\r\n{host}"));
    let mut json = json.to_owned();
    for host @ HostId(n) in [A, B, C, D] {
        let port = format!(r"\r\n:2120{n}");
        json = json
            .replace(
                &format!("127.0.0.1:2120{n}@3120{n}"),
                &format!("{host}:7000@17000"),
            )
            .replace(&format!("{loopback}{port}"), &(bulk(host) + &port));
    }
    // The remaining addresses list the port before the IP address. Use each port to identify the
    // node whose IP address follows.
    let mut parts = json.split(r"\r\n:2120");
    let head = parts.next().unwrap_or_default().to_owned();
    parts.fold(head, |json, part| {
        let (n, rest) = part.split_at(1);
        json + r"\r\n:7000" + &rest.replace(loopback, &bulk(HostId(n.parse().unwrap())))
    })
}

fn words(entry: &Value) -> String {
    let words = entry["cmd"].as_array().expect("words").iter();
    let words: Vec<&str> = words.filter_map(Value::as_str).collect();
    words.join(" ")
}

fn text<'v>(entry: &'v Value, field: &str) -> &'v str {
    entry[field].as_str().expect("text")
}

fn client(world: &mut World, n: HostId, resp3: bool) -> Connection {
    let client = world.client(n);
    if resp3 {
        world.ask(client, "HELLO 3");
    }
    client
}

/// Normalizes a reply by masking times, offsets and buffer sizes, and sorting node lines.
fn normalize(reply: &str) -> String {
    let mut lines: Vec<String> = reply.split("\r\n").map(normalize_line).collect();
    let offsets = |line: &str| {
        matches!(
            line,
            "replication-offset" | "create-time" | "send-buffer-allocated" | "send-buffer-used"
        )
    };
    for n in 1..lines.len() {
        if offsets(&lines[n - 1]) && lines[n].starts_with(':') {
            lines[n] = ":<n>".into();
        }
    }
    lines.join("\r\n")
}

/// Normalizes one RESP line. The node lines within a `CLUSTER NODES` bulk string are sorted.
fn normalize_line(line: &str) -> String {
    let counter = |(name, value): (&str, &str)| {
        let volatile = name.starts_with("cluster_stats") && value.parse::<u64>().is_ok();
        volatile.then(|| format!("{name}:<n>"))
    };
    if let Some(counter) = line.split_once(':').and_then(counter) {
        return counter;
    }
    if !line.contains(" connected") {
        return line.to_owned();
    }
    let mut nodes: Vec<String> = line.lines().map(node_line).collect();
    nodes.sort();
    nodes.join("\n")
}

/// Masks the ping and pong times in a line of `CLUSTER NODES`.
fn node_line(line: &str) -> String {
    let mut fields: Vec<&str> = line.split(' ').collect();
    for field in fields.iter_mut().skip(4).take(2) {
        *field = "<t>";
    }
    fields.join(" ")
}

/// Strips the header of a bulk or verbatim string, whose length depends on times and counters.
fn without_length(reply: &str) -> &str {
    match reply.split_once("\r\n") {
        Some((length, rest)) if length.starts_with(['$', '=']) => {
            rest.strip_prefix("txt:").unwrap_or(rest)
        }
        _ => reply,
    }
}

/// Normalizes `CLUSTER INFO`. Drops the per-type message counters, which appear only if nonzero,
/// and the node counts that only Valkey has.
fn normalize_info(reply: &str) -> Vec<String> {
    let optional = |line: &&str| {
        let counted = line.starts_with("cluster_stats_messages_");
        let sum = line.starts_with("cluster_stats_messages_sent:")
            || line.starts_with("cluster_stats_messages_received:");
        counted && !sum || line.contains("_nodes_pfail:") || line.contains("_nodes_fail:")
    };
    let lines = without_length(reply).split("\r\n");
    lines
        .filter(|line| !optional(line))
        .map(normalize_line)
        .collect()
}

fn assert_reply_matches(world: &mut World, n: HostId, entry: &Value, resp3: bool) {
    let command = words(entry);
    let expected = text(entry, if resp3 { "resp3" } else { "resp2" });
    let client = client(world, n, resp3);
    let reply = world.ask(client, &command);
    if command == "CLUSTER INFO" {
        assert_eq!(normalize_info(&reply), normalize_info(expected), "{entry}");
    } else if command == "CLUSTER NODES" {
        let form = |text: &str| text.chars().next();
        assert_eq!(form(&reply), form(expected), "the same type");
        let (reply, expected) = (without_length(&reply), without_length(expected));
        assert_eq!(
            normalize(reply),
            normalize(expected),
            "{command} of node {n}"
        );
    } else {
        let mut expected = normalize(expected);
        if command.contains("REPLICAS") || command.contains("SLAVES") {
            // The node line contains ping and pong times, whose digit counts differ from the
            // capture. Copy the actual bulk length into the expected reply.
            let line = reply.lines().nth(1).unwrap_or_default().to_owned();
            let old = expected.lines().nth(1).unwrap_or_default().to_owned();
            expected = expected.replacen(&old, &line, 1);
        }
        assert_eq!(
            normalize(&reply),
            expected,
            "{command} of node {n}, resp3 {resp3}"
        );
    }
}

fn entries(command: &str, note: &str) -> Vec<Value> {
    let all = captured(REPLIES).into_iter();
    let wanted: Vec<Value> = all
        .filter(|entry| words(entry).starts_with(command) && text(entry, "note") == note)
        .collect();
    assert!(!wanted.is_empty(), "{command} {note}");
    wanted
}

/// Splits a reply into its header and its shards or links, which are sorted for comparison.
fn sorted_blocks(reply: &str, separator: &str) -> Vec<String> {
    let reply = normalize(reply);
    let mut blocks: Vec<String> = reply.split(separator).map(str::to_owned).collect();
    blocks[1..].sort();
    blocks
}

fn assert_blocks_match(world: &mut World, n: HostId, entry: &Value, separators: [&str; 2]) {
    for (field, separator) in ["resp2", "resp3"].into_iter().zip(separators) {
        let client = client(world, n, field == "resp3");
        let reply = world.ask(client, &words(entry));
        assert_eq!(
            sorted_blocks(&reply, separator),
            sorted_blocks(text(entry, field), separator),
            "{entry}"
        );
    }
}

const SHARD: [&str; 2] = ["*4\r\n$5\r\nslots", "%2\r\n$5\r\nslots"];
const LINK: [&str; 2] = ["*12\r\n$9\r\ndirection", "%6\r\n$9\r\ndirection"];

/// Returns a cluster with the same topology as the captured Redis cluster, and a nonzero
/// replication offset.
fn cluster_after_writes(more: &str) -> World {
    let mut world = cluster_with(&[A], more);
    assert_eq!(world.cmd(A, "SET la2 1"), OK);
    assert_eq!(world.cmd(A, "DEL la2"), ":1\r\n");
    world.advance_ms(2000);
    world
}

#[test]
fn cluster_replies_match_redis() {
    let mut world = cluster_after_writes("");
    for command in [
        "CLUSTER INFO",
        "CLUSTER NODES",
        "CLUSTER SLOTS",
        "CLUSTER MYID",
        "CLUSTER MYSHARDID",
        "CLUSTER KEYSLOT",
        "CLUSTER COUNTKEYSINSLOT",
        "CLUSTER GETKEYSINSLOT",
        "CLUSTER REPLICAS",
        "CLUSTER SLAVES",
        "CLUSTER COUNT-FAILURE-REPORTS",
        "CLUSTER SAVECONFIG",
    ] {
        for entry in entries(command, "") {
            assert_reply_matches(&mut world, A, &entry, false);
            assert_reply_matches(&mut world, A, &entry, true);
        }
    }
}

#[test]
fn cluster_replies_on_replica_match_redis() {
    let mut world = cluster_after_writes("");
    for command in ["CLUSTER INFO", "CLUSTER NODES", "CLUSTER SLOTS"] {
        for entry in entries(command, "seen by the replica") {
            assert_reply_matches(&mut world, D, &entry, false);
            assert_reply_matches(&mut world, D, &entry, true);
        }
    }
    for entry in entries("CLUSTER SHARDS", "seen by the replica") {
        assert_blocks_match(&mut world, D, &entry, SHARD);
    }
}

#[test]
fn cluster_shards_and_links_replies_match_redis() {
    let mut world = cluster_after_writes("");
    for entry in entries("CLUSTER SHARDS", "") {
        assert_blocks_match(&mut world, A, &entry, SHARD);
    }
    for entry in entries("CLUSTER LINKS", "") {
        assert_blocks_match(&mut world, A, &entry, LINK);
    }
}

/// `CLUSTER SHARDS` shows such a replica as loading.
#[test]
fn cluster_slots_omits_replica_whose_replication_offset_is_zero() {
    let mut world = cluster(&[A]);
    for n in [A, D] {
        for entry in entries("CLUSTER SLOTS", SLOTS_NOTE) {
            assert_reply_matches(&mut world, n, &entry, false);
            assert_reply_matches(&mut world, n, &entry, true);
        }
        for entry in entries("CLUSTER SHARDS", SHARDS_NOTE) {
            assert_blocks_match(&mut world, n, &entry, SHARD);
        }
    }
}

const SLOTS_NOTE: &str = "replica attached, replication offset still 0: it is left out";
const SHARDS_NOTE: &str = "replica attached, replication offset still 0: health loading";

#[test]
fn endpoints_follow_preferred_endpoint_type() {
    for kind in ["hostname", "unknown-endpoint"] {
        let note = format!("cluster-preferred-endpoint-type {kind}");
        let mut world = cluster_after_writes(&format!("{note}\n"));
        for entry in entries("CLUSTER SLOTS", &note) {
            assert_reply_matches(&mut world, A, &entry, false);
            assert_reply_matches(&mut world, A, &entry, true);
        }
        for entry in entries("CLUSTER SHARDS", &note) {
            assert_blocks_match(&mut world, A, &entry, SHARD);
        }
    }
}

#[test]
fn bumpepoch_reply_matches_redis() {
    let mut world = cluster(&[A]);
    for entry in entries("CLUSTER BUMPEPOCH", "") {
        assert_eq!(world.cmd(A, "CLUSTER BUMPEPOCH"), text(&entry, "resp2"));
        assert_eq!(world.cmd(A, "CLUSTER BUMPEPOCH"), text(&entry, "resp3"));
    }
}

fn help_topics(reply: &str) -> Vec<String> {
    let lines = reply.split("\r\n").skip(2);
    let usages = lines.filter(|line| line.starts_with('+') && !line.starts_with("+ "));
    usages
        .filter_map(|line| line.split(' ').next())
        .map(str::to_owned)
        .collect()
}

#[test]
fn help_lists_redis_subcommands_in_same_order() {
    let mut world = cluster(&[A]);
    for entry in entries("CLUSTER HELP", "") {
        let expected = text(&entry, "resp2");
        let reply = world.cmd(A, "CLUSTER HELP");
        assert_eq!(reply.lines().nth(1), expected.lines().nth(1));
        // Ignore the subcommands added by Valkey 8 and 9, which the Redis 7.2 capture lacks.
        let mut topics = help_topics(&reply);
        topics.retain(|topic| !topic.contains("SLOT") || help_topics(expected).contains(topic));
        topics.retain(|topic| !topic.ends_with("SLOTMIGRATIONS"));
        // `CLUSTER EVENTS` and the subcommands for voters are specific to Shoal.
        topics.retain(|topic| topic != "+EVENTS" && !topic.contains("VOTER"));
        topics.retain(|topic| !topic.starts_with("+CONFIG-"));
        // So are those of managed clusters.
        let managed = ["+AUTOPILOT", "+IDENTIFY", "+LOCK", "+MANAGER"];
        topics.retain(|topic| !managed.contains(&topic.as_str()));
        // Shoal lists `REPLICATE` twice, because `REPLICATE NO ONE` has its own entry.
        topics.dedup();
        assert_eq!(topics, help_topics(expected));
        let lines = reply.matches("\r\n+").count();
        assert!(reply.starts_with(&format!("*{lines}\r\n+")), "{reply}");
    }
}

/// Recreates the state in which an error was captured, and returns the node to query.
fn prepare(world: &mut World, note: &str) -> HostId {
    match note {
        "node still holds a key of slot 0" | "node holds keys" | "master holding keys" => {
            // `la2` is in slot 0.
            assert_eq!(world.cmd(A, "SET la2 1"), OK);
            A
        }
        "on a replica" => D,
        _ => A,
    }
}

#[test]
fn cluster_errors_match_redis() {
    let mut wrong = Vec::new();
    for entry in captured(ERRORS) {
        let command = words(&entry);
        if !command.starts_with("CLUSTER") {
            continue;
        }
        for field in ["resp2", "resp3"] {
            let mut world = cluster(&[A]);
            let n = prepare(&mut world, text(&entry, "note"));
            let client = client(&mut world, n, field == "resp3");
            let reply = world.ask(client, &command);
            if reply != text(&entry, field) {
                wrong.push(format!("{command}: {reply:?}, captured {}", entry[field]));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn short_cluster_auth_secret_logs_warning() {
    let warned = |lines: &str, set: &str| {
        let mut world = cluster_with(&[], lines);
        if !set.is_empty() {
            world.trace_mut(A).unwrap().log.clear();
            assert_eq!(world.cmd(A, set), OK);
            world.advance_ms(10);
        }
        world.logged(A, "a cluster-auth secret is shorter than 16 bytes")
    };
    let asks = "cluster-auth prefer\ncluster-auth-secret ";
    let (long, short) = (format!("{asks}0123456789abcdef\n"), format!("{asks}x\n"));
    assert!(!warned("", "") && !warned(&long, "") && warned(&short, ""));
    assert!(warned(&long, "CONFIG SET cluster-auth-other-secret y"));
    assert!(!warned(
        &short,
        "CONFIG SET cluster-auth-secret 0123456789abcdef"
    ));
}

#[test]
fn scripts_get_same_cluster_replies_as_clients() {
    let mut world = cluster(&[A]);
    for command in ["SLOTS", "SHARDS", "NODES", "MYID", "REPLICAS", "LINKS"] {
        let me = world.cmd(A, "CLUSTER MYID")[5..45].to_owned();
        let (argument, words) = match command {
            "REPLICAS" => (format!("','{me}"), format!("{command} {me}")),
            _ => (String::new(), command.to_owned()),
        };
        let direct = world.cmd(A, &format!("CLUSTER {words}"));
        let script = format!("EVAL return(redis.call('CLUSTER','{command}{argument}')) 0");
        assert_eq!(normalize(&world.cmd(A, &script)), normalize(&direct));
        assert!(!direct.starts_with('-'), "{direct}");
    }
}

#[test]
fn node_logs_a_message_if_it_loads_keys_of_slots_that_it_does_not_own() {
    let found = |world: &mut World, n: HostId| {
        let slots = Box::new("5-6".parse().expect("slots"));
        let message = ToControl::Loaded { slots };
        world.with_planes(n, |control, _, now| control.handle_data(now, message));
        world.advance_ms(100);
        let mut line = world.trace(n).unwrap().log.iter();
        let line = line.find(|line| line.starts_with("Found keys in slots 5-6, which"));
        line.cloned().unwrap_or_default()
    };
    let mut whole = cluster(&[A]);
    assert_eq!(found(&mut whole, A), "", "the node owns these slots");
    assert!(found(&mut whole, B).contains("belong to other nodes"));
    assert!(found(&mut start(vec![None], ""), A).contains("belonged to no node"));
}
