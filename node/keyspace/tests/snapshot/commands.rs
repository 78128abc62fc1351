//! Tests of snapshots that are written as commands, as in an AOF without an RDB preamble. Replaying
//! the commands must reproduce the dataset.

use shoal_keyspace::{CommandWriter, Keyspace, SnapshotWriter};

use crate::common::files::{NOW, files, keyspace, load};
use crate::common::{Node, hex, snapshot, split};

/// Returns a snapshot of the keyspace as RESP commands, the format of an AOF.
fn commands_of(keyspace: &mut Keyspace) -> Vec<u8> {
    let writer = SnapshotWriter::Commands(CommandWriter::new());
    snapshot(keyspace, writer, NOW)
}

#[test]
fn aof_rewrite_of_loaded_rdb_files_replays_to_same_data() {
    for (name, file) in files() {
        let mut original = keyspace();
        load(&mut original, &file);
        let commands = commands_of(&mut original);
        let mut node = Node::new(keyspace());
        node.replay(&commands, NOW.0);
        let mut replayed = node.keyspace;
        assert_eq!(hex(replayed.digest()), hex(original.digest()), "{name}");
        // Hash table order may differ, so compare only the lengths.
        assert_eq!(commands_of(&mut replayed).len(), commands.len(), "{name}");
    }
}

#[test]
fn aof_rewrite_writes_at_most_64_elements_per_command() {
    let mut node = Node::new(keyspace());
    for n in 0..130 {
        node.send(&format!("RPUSH list {n}"), NOW.0);
        node.send(&format!("HSET hash f{n} {n}"), NOW.0);
        node.send(&format!("ZADD zset {n} m{n}"), NOW.0);
    }
    node.send("PEXPIREAT list 9999999999999", NOW.0);
    let commands = split(&commands_of(&mut node.keyspace));
    let of = |name: &str| {
        let all = commands
            .iter()
            .filter(|tokens| tokens[0] == name.as_bytes());
        all.map(Vec::len).collect::<Vec<_>>()
    };
    assert_eq!(of("RPUSH"), [66, 66, 4]);
    assert_eq!(of("HMSET"), [130, 130, 6]);
    assert_eq!(of("ZADD"), [130, 130, 6]);
    let after_list = commands.iter().skip_while(|tokens| tokens[0] != b"RPUSH");
    let expiry: Vec<_> = after_list.skip(3).take(1).flatten().collect();
    assert_eq!(expiry, [&b"PEXPIREAT"[..], b"list", b"9999999999999"]);
}

#[test]
fn aof_rewrite_keeps_empty_stream_with_large_consumer_group() {
    let mut node = Node::new(keyspace());
    node.send("XGROUP CREATE stream group 0 MKSTREAM", NOW.0);
    // The consumers make the stream large enough to be written in parts.
    for n in 0..1000 {
        node.send(&format!("XGROUP CREATECONSUMER stream group {n}"), NOW.0);
    }
    let mut replayed = Node::new(keyspace());
    replayed.replay(&commands_of(&mut node.keyspace), NOW.0);
    let groups = "XINFO GROUPS stream";
    assert_eq!(replayed.send(groups, NOW.0), node.send(groups, NOW.0));
}

#[test]
fn aof_rewrite_keeps_pending_ids_of_deleted_entries_and_the_largest_counter() {
    let delete = ["XDEL s 1-0 3-0", "XTRIM s MAXLEN 0", "XTRIM s MAXLEN 1"];
    // With 5,000 entries, the stream is written in parts.
    for (len, delete) in [3, 5000]
        .into_iter()
        .flat_map(|len| delete.map(|it| (len, it)))
    {
        let mut node = Node::new(keyspace());
        for n in 1..len {
            node.send(&format!("XADD s {n} field value"), NOW.0);
        }
        node.send("XSETID s 5000 ENTRIESADDED 9223372036854775807", NOW.0);
        for command in [
            "XADD s 5001 f v",
            "XGROUP CREATE s g 0",
            "XGROUP CREATE s idle 0",
            "XREADGROUP GROUP g a COUNT 1 STREAMS s >",
            "XREADGROUP GROUP g b STREAMS s >",
            "XSETID s 9999",
            delete,
        ] {
            node.send(command, NOW.0);
        }
        let mut replayed = Node::new(keyspace());
        replayed.replay(&commands_of(&mut node.keyspace), NOW.0);
        for query in [
            "XPENDING s g - + 9999",
            "XPENDING s idle",
            "XRANGE s - +",
            "XREADGROUP GROUP g c STREAMS s >",
            "XADD s 9999-* f v",
        ] {
            assert_eq!(
                replayed.send(query, NOW.0),
                node.send(query, NOW.0),
                "{delete}: {query}"
            );
        }
    }
}
