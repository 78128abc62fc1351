//! Tests of commands added after Redis 7.2. Replies must match Redis 8.6.3, or Valkey 9.1.2 for
//! commands that only Valkey has. The commands must be propagated as older commands that Redis 7.2
//! supports, and must leave a replica with identical data.

use shoal_keyspace::{Keyspace, KeyspaceConfig, Propagation};
use shoal_resp::Version;

use crate::common::Node;

const NOW: i64 = 1_800_000_000_000;

/// Commands and options that a Redis 7.2 replica does not support.
const NEWER: [&str; 16] = [
    "MSETEX", "DELEX", "DELIFEQ", "INCREX", "XDELEX", "XACKDEL", "IFEQ", "IFNE", "IFDEQ", "IFDNE",
    "DELREF", "KEEPREF", "ACKED", "DIFF", "ANDOR", "ONE",
];

/// A RESP2 primary, a RESP3 primary, and a replica of the first.
struct Pair {
    nodes: [Node; 2],
    replica: Node,
}

impl Pair {
    fn new() -> Self {
        let node = |version| {
            let mut node = Node::new(Keyspace::new(KeyspaceConfig::standalone(1), 1));
            node.version = version;
            node
        };
        let mut replica = node(Version::Resp2);
        replica.from_primary = true;
        Self {
            nodes: [node(Version::Resp2), node(Version::Resp3)],
            replica,
        }
    }

    /// Executes a command on both primaries, checks its replication, and returns both replies.
    fn run(&mut self, command: &str) -> [String; 2] {
        let replies = self.nodes.each_mut().map(|node| node.send(command, NOW));
        let effects = &self.nodes[0].effects;
        let mut stream: Vec<Vec<Vec<u8>>> = Vec::new();
        for expired in &effects.expired {
            stream.push(vec![b"DEL".to_vec(), expired.key.clone()]);
        }
        if effects.dirty > 0 {
            match &effects.propagation {
                Propagation::Verbatim => {
                    let tokens = command.split(' ').map(|token| token.as_bytes().to_vec());
                    stream.push(tokens.collect());
                }
                Propagation::Nothing => {}
                Propagation::Instead(commands) => stream.extend(commands.iter().cloned()),
            }
        }
        for tokens in stream {
            let tokens: Vec<&[u8]> = tokens.iter().map(Vec::as_slice).collect();
            let is_newer = |token: &&[u8]| NEWER.iter().any(|newer| token == &newer.as_bytes());
            assert!(!tokens.iter().any(is_newer), "{command}: {tokens:?}");
            let reply = self.replica.run(&tokens, NOW);
            assert_ne!(reply.first(), Some(&b'-'), "{command}: {tokens:?}");
        }
        let digests = [&self.nodes[0], &self.replica].map(|node| node.keyspace.digest());
        assert_eq!(digests[0], digests[1], "{command}");
        replies
    }
}

#[test]
fn commands_added_after_redis_7_2_match_recorded_replies() {
    let cases: Vec<Vec<String>> =
        serde_json::from_str(include_str!("../data/newer-commands.json")).unwrap();
    let mut pair = Pair::new();
    let mut wrong = Vec::new();
    for case in &cases {
        let [command, expected, ..] = &case[..] else {
            pair = Pair::new();
            continue;
        };
        let replies = pair.run(command);
        let in_resp3 = case.get(2).unwrap_or(expected);
        if replies != [expected.clone(), in_resp3.clone()] {
            wrong.push(format!("{command}: {replies:?} instead of {expected:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

fn replies(cases: &[(&str, &str)]) {
    let mut pair = Pair::new();
    for (command, expected) in cases {
        let [reply, _] = pair.run(command);
        assert_eq!(
            reply.replace("\r\n", " ").trim_end(),
            *expected,
            "{command}"
        );
    }
}

#[test]
fn increx_increments_a_number_within_the_given_bounds_and_updates_its_ttl() {
    replies(&[
        ("INCREX n", "*2 :1 :1"),
        ("INCREX n BYINT 5 UBOUND 10 EX 100", "*2 :6 :5"),
        ("PTTL n", ":100000"),
        ("INCREX n BYINT 5 UBOUND 10 PERSIST", "*2 :6 :0"),
        ("PTTL n", ":100000"),
        (
            "INCREX n BYINT 5 UBOUND 10 SATURATE EX 200 ENX",
            "*2 :10 :4",
        ),
        ("PTTL n", ":100000"),
        (
            "INCREX n BYINT -50 LBOUND -1 SATURATE PERSIST",
            "*2 :-1 :-11",
        ),
        ("PTTL n", ":-1"),
        (
            "INCREX n BYINT 9223372036854775807",
            "*2 :9223372036854775806 :9223372036854775807",
        ),
        ("INCREX n BYINT 2", "*2 :9223372036854775806 :0"),
        ("INCREX n BYINT 2 SATURATE", "*2 :9223372036854775807 :1"),
        ("INCREX n NX", "$-1"),
        ("INCREX nosuch XX", "$-1"),
        ("INCREX nosuch BYINT 2 UBOUND 1", "*2 :0 :0"),
        ("EXISTS nosuch", ":0"),
        ("INCREX f BYFLOAT 1.5 PX 1000", "*2 $3 1.5 $3 1.5"),
        ("INCREX f BYFLOAT 1.6 UBOUND 3 SATURATE", "*2 $1 3 $3 1.5"),
        ("INCREX f BYFLOAT 0.1 UBOUND 3", "*2 $1 3 $1 0"),
        ("INCREX f BYFLOAT -0.5 LBOUND 2.6", "*2 $1 3 $1 0"),
        (
            "INCREX f BYINT x",
            "-ERR value is not an integer or out of range",
        ),
        ("INCREX f BYFLOAT x", "-ERR value is not a valid float"),
        (
            "INCREX f EX 0",
            "-ERR invalid expire time in 'increx' command",
        ),
        ("INCREX f ENX", "-ERR ENX flag requires an expiration"),
        ("INCREX f ENX PERSIST", "-ERR syntax error"),
        ("INCREX f EX 1 PX 1", "-ERR syntax error"),
        ("INCREX f LBOUND", "-ERR syntax error"),
        ("INCREX f BYINT 1 BYFLOAT 1", "-ERR syntax error"),
    ]);
    let mut node = Pair::new();
    assert_eq!(
        node.run("INCREX f BYFLOAT 1.5")[1],
        "*2\r\n,1.5\r\n,1.5\r\n"
    );
}

#[test]
fn trimming_a_stream_skips_pending_entries_with_acked_and_removes_them_with_delref() {
    replies(&[
        ("XADD s 1-1 a 1", "$3 1-1"),
        ("XADD s 2-1 a 1", "$3 2-1"),
        ("XADD s 3-1 a 1", "$3 3-1"),
        ("XADD s 4-1 a 1", "$3 4-1"),
        ("XGROUP CREATE s g 0", "+OK"),
        ("XTRIM s MAXLEN 0 ACKED", ":0"),
        ("XGROUP SETID s g 4-1", "+OK"),
        ("XCLAIM s g c 0 1-1 FORCE JUSTID", "*1 $3 1-1"),
        ("XCLAIM s g c 0 4-1 FORCE JUSTID", "*1 $3 4-1"),
        // With ACKED, trimming skips 1-1, which is still pending, and deletes 2-1 instead.
        ("XTRIM s MAXLEN 3 ACKED", ":1"),
        ("XLEN s", ":3"),
        ("XTRIM s MINID 4 ACKED", ":1"),
        ("XADD s DELREF MAXLEN 2 5-1 a 1", "$3 5-1"),
        ("XPENDING s g", "*4 :1 $3 4-1 $3 4-1 *1 *2 $1 c $1 1"),
        ("XADD s ACKED MAXLEN 0 6-1 a 1", "$3 6-1"),
        ("XLEN s", ":3"),
        ("XTRIM s DELREF MAXLEN 0", ":3"),
        ("XPENDING s g", "*4 :0 $-1 $-1 *-1"),
        ("XTRIM s MAXLEN 2 DELREF KEEPREF", "-ERR syntax error"),
        (
            "XADD s ACKED DELREF 9-1 a 1",
            "-ERR Invalid stream ID specified as stream command argument",
        ),
    ]);
}

#[test]
fn argument_errors_of_commands_added_after_7_2_match_redis() {
    let count = "-ERR Number of IDs must be a positive integer";
    let numbers = "-ERR The `numids` parameter must match the number of arguments";
    replies(&[
        ("XADD s 1-1 a 1", "$3 1-1"),
        ("XDELEX s KEEPREF DELREF IDS 1 1-1", "-ERR syntax error"),
        ("XDELEX s FOO IDS 1 1-1", "-ERR syntax error"),
        ("XDELEX s IDS 1 1-1 2-1", "-ERR syntax error"),
        ("XDELEX s IDS x 1-1", count),
        ("XDELEX nosuch IDS 2 1-1", numbers),
        ("XDELEX nosuch IDS 1 x", "*1 :-1"),
        ("XACKDEL s nogroup IDS 1 x", "*1 :-1"),
        (
            "XDELEX s IDS 2 1-1 x",
            "-ERR Invalid stream ID specified as stream command argument",
        ),
        ("XDELEX s IDS 2 1-1 1-1 KEEPREF", "*2 :1 :-1"),
        (
            "BITOP DIFF d a",
            "-ERR BITOP DIFF must be called with at least two source keys.",
        ),
        ("BITOP ONE d a", ":0"),
        (
            "SCAN 0 NOVALUES",
            "-ERR NOVALUES option can only be used in HSCAN",
        ),
    ]);
}
