//! Replays a command-format snapshot on Redis, which must then have the same dataset digest and
//! expiry times as the keyspace.

use rand_core::SeedableRng;
use rand_pcg::Pcg64Mcg;
use shoal_keyspace::{CommandWriter, SnapshotWriter};
use shoal_slots::UnixMillis;
use shoal_testkit::differential::{Redis, unix_millis};

use crate::common::{Node, hex, snapshot, split};
use crate::compare::node as node_for;
use crate::payloads::{FAMILY, commands};

/// Returns a node with values of every type and size in two databases.
fn filled() -> Node {
    let mut node = node_for(FAMILY);
    let mut rng = Pcg64Mcg::seed_from_u64(5);
    for round in 0..300 {
        node.db = round % 2;
        let key = format!("key{round}");
        for command in commands(&mut rng, round / 2, &key) {
            let command: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
            let reply = node.run(&command, unix_millis());
            assert_ne!(reply[0], b'-', "{}", reply.escape_ascii());
        }
        if round % 3 == 0 {
            node.send(
                &format!("PEXPIREAT {key} 41024448{round:05}"),
                unix_millis(),
            );
        }
    }
    node.send("XGROUP CREATE nothing g $ MKSTREAM", unix_millis());
    node
}

#[test]
#[ignore = "needs redis-server"]
fn dataset_written_as_commands_recreates_the_same_data_when_replayed_on_redis() {
    let mut redis = Redis::start(FAMILY.options);
    let mut node = filled();
    let writer = SnapshotWriter::Commands(CommandWriter::new());
    let commands = snapshot(&mut node.keyspace, writer, UnixMillis(unix_millis()));
    let errors = redis.feed(&commands, split(&commands).len());
    assert!(errors.is_empty(), "{errors:?}");
    let want = redis.call(&[b"DEBUG", b"DIGEST"]);
    let got = format!("+{}\r\n", hex(node.keyspace.digest()));
    assert_eq!(String::from_utf8_lossy(&want), got);
    // Commands cannot recreate a pending entry whose stream entry was deleted, so the replay loses
    // those. Therefore compare Redis with a keyspace that replayed the same commands, not with the
    // original.
    let mut replayed = node_for(FAMILY);
    replayed.replay(&commands, unix_millis());
    assert_eq!(replayed.keyspace.digest(), node.keyspace.digest());
    for round in 0..300 {
        replayed.db = round % 2;
        let (db, key) = (replayed.db.to_string(), format!("key{round}"));
        redis.call(&[b"SELECT", db.as_bytes()]);
        for query in ["TYPE", "PEXPIRETIME", "XPENDING"] {
            let tokens = format!("{query} {key}");
            let mut tokens: Vec<&[u8]> = tokens.split(' ').map(str::as_bytes).collect();
            if query == "XPENDING" {
                tokens.push(b"g");
            }
            let (want, got) = (redis.call(&tokens), replayed.run(&tokens, unix_millis()));
            let shown = |reply: &[u8]| reply.escape_ascii().to_string();
            assert_eq!(shown(&want), shown(&got), "{tokens:?}");
        }
    }
}
