//! A node that refuses writes still does its ordinary work.

use shoal_core::{ClientId, ClientInput, PreparedInputs};

use super::budget::fill;
use crate::support::{Rig, assert_contains, encode, encode_args, half_a_cluster};

const BUDGET: &str = "maxmemory-rss 20mb\n";
const OK: &str = "+OK\r\n";
const OOM: &str = "-OOM command not allowed when used memory > 'maxmemory'.\r\n";
const MIB: usize = 1 << 20;

/// Returns a node that has run `commands`, and was then filled.
fn full(text: &str, commands: &[&str]) -> (Rig, ClientId) {
    let (mut rig, [client]) = Rig::standalone(text).with_clients();
    rig.ask_all(client, commands);
    assert!(fill(&mut rig, client, 1400) < 1400);
    (rig, client)
}

/// Sends `input` in pieces of `len` bytes, checks that it is not buffered, and returns the replies.
fn stream(rig: &mut Rig, client: ClientId, input: &[u8], len: usize) -> String {
    let probe = rig.client();
    let mut replies = String::new();
    for (index, piece) in input.chunks(len).enumerate() {
        replies += &rig.send(client, piece);
        if index % 16 == 3 {
            assert!(rig.stat(probe, "mem_pool_input") < 40_000);
        }
    }
    replies
}

#[test]
fn large_writes_are_refused_in_order_without_being_buffered() {
    let (mut rig, client) = full(BUDGET, &[]);
    // The value looks like commands, none of which may run.
    let value = String::from_utf8(encode("FLUSHALL").repeat(MIB / 18)).unwrap();
    let requests = [
        encode_args(["SET", "a", &value]),
        encode_args(["MSET", "a", &value, "b", &value]),
        encode_args([
            "EVAL",
            "return redis.call('set', 'a', ARGV[1])",
            "0",
            &value,
        ]),
        encode(&format!("RPUSH a{}", " element".repeat(100_000))),
    ];
    for len in [997, 1 << 16] {
        let input = requests.join(&encode("EXISTS a key:1")[..]);
        let replies = stream(&mut rig, client, &input, len);
        assert_eq!(replies, [OOM; 4].join(":1\r\n"));
    }
}

#[test]
fn refused_write_may_arrive_byte_by_byte() {
    let (mut rig, client) = full(BUDGET, &[]);
    let request = encode_args(["HSET", "a", "f", &"v".repeat(17_000), "", "x"]);
    let input = [request, encode("PING")].concat();
    let replies = String::from_iter(input.chunks(1).map(|byte| rig.send(client, byte)));
    assert_eq!(replies, format!("{OOM}+PONG\r\n"));
}

#[test]
fn refused_write_fails_although_memory_is_freed_before_its_end() {
    let (mut rig, client) = full(BUDGET, &[]);
    let (other, request) = (rig.client(), encode_args(["SET", "a", &"v".repeat(MIB)]));
    rig.send(client, &request[..100]);
    rig.expect(other, "FLUSHALL SYNC", OK);
    assert_eq!(rig.send(client, &request[100..]), OOM);
    rig.expect(client, "EXISTS a", ":0\r\n");
    rig.expect(client, "SET a 1", OK);
}

#[test]
fn refused_write_aborts_its_transaction() {
    let (mut rig, client) = full(BUDGET, &[]);
    let write = encode_args(["SET", "a", &"v".repeat(MIB)]);
    let input = [encode("MULTI"), write, encode("EXEC")].concat();
    let aborted = "-EXECABORT Transaction discarded because of previous errors.\r\n";
    let replies = stream(&mut rig, client, &input, 1 << 14);
    assert_eq!(replies, [OK, OOM, aborted].concat());
}

#[test]
fn refused_write_is_still_checked_for_permissions() {
    let (mut rig, client) = full(BUDGET, &["ACL SETUSER app on nopass +mset ~app:*"]);
    rig.expect(client, "AUTH app any", OK);
    let (value, long_key) = ("v".repeat(MIB), format!("app:{}", "k".repeat(20_000)));
    for (args, error) in [
        (&["SET", "app:1", &value][..], "-NOPERM"),
        (&["MSET", "app:1", &value, "other", &value], "-NOPERM"),
        (&["MSET", "app:1", &value, "app:2", &value], OOM),
        (&["MSET", &long_key, &value], OOM),
    ] {
        let reply = stream(&mut rig, client, &encode_args(args), 1 << 14);
        assert!(reply.starts_with(error), "{reply}");
    }
}

#[test]
fn protocol_error_in_a_refused_write_closes_its_client() {
    let (mut rig, _) = full(BUDGET, &[]);
    let request = encode_args(["MSET", "a", &"v".repeat(MIB), "b", ""]);
    for end in ["$-1\r\n", "PING\r\n", &"$1".repeat(40)] {
        let client = rig.client();
        let input = [&request[..request.len() - 6], end.as_bytes()].concat();
        assert_contains(&stream(&mut rig, client, &input, 1 << 14), "Protocol error");
        assert!(rig.closed.contains(&client));
    }
}

#[test]
fn request_that_outgrows_a_nearly_full_node_is_refused_without_a_wait() {
    let (mut rig, client) = full(BUDGET, &[]);
    rig.expect(client, "DEL key:1 key:2 key:3", ":3\r\n");
    let request = encode_args(["SET", "a", &"v".repeat(8 * MIB)]);
    let parts = request.chunks(1 << 16);
    let replies = String::from_iter(parts.map(|part| rig.send(client, part)));
    assert_eq!(
        replies,
        "-OOM The request does not fit into 'maxmemory-rss'\r\n"
    );
    rig.expect(client, "SET a 1", OK);
}

#[test]
fn consumers_move_jobs_alone_in_transactions_and_in_scripts() {
    let (mut rig, client) = full(BUDGET, &["RPUSH jobs j j j j j j j j j j j j"]);
    for command in [
        "RPOPLPUSH jobs active",
        "BRPOPLPUSH jobs active 1",
        "LMOVE jobs active LEFT RIGHT",
        "BLMOVE jobs active LEFT RIGHT 1",
    ] {
        rig.expect(client, command, "$1\r\nj\r\n");
        rig.ask_all(client, &["MULTI", command, "LREM active 1 j"]);
        rig.expect(client, "EXEC", "*2\r\n$1\r\nj\r\n:1\r\n");
        let script = format!("EVAL return(redis.call(unpack(ARGV))) 0 {command}");
        rig.expect(client, &script, "$1\r\nj\r\n");
        rig.expect(client, "RPUSH jobs j", OOM);
    }
    rig.expect(client, "LLEN active", ":8\r\n");
}

#[test]
fn move_does_not_admit_the_other_writes_of_its_transaction() {
    let (mut rig, [client, other]) = Rig::standalone(BUDGET).with_clients();
    rig.ask_all(client, &["MULTI", "RPOPLPUSH jobs active", "SET a 1"]);
    fill(&mut rig, other, 1400);
    assert_contains(&rig.ask(client, "EXEC"), "because of: OOM");
}

#[test]
fn moves_to_new_keys_grow_the_dataset_only_by_a_part_of_the_pool() {
    for text in [BUDGET, "maxmemory-rss 20mb\nmaxmemory 6mb\n"] {
        let (mut rig, client) = full(text, &[&format!("RPUSH jobs{}", " j".repeat(5000))]);
        let before = rig.plane.keyspace().memory_used();
        let mut moves = (0..5000).map(|key| format!("RPOPLPUSH jobs {key:01000}"));
        assert!(moves.any(|command| rig.ask(client, &command) == OOM));
        assert!((MIB..3 * MIB / 2).contains(&(rig.plane.keyspace().memory_used() - before)));
    }
}

#[test]
fn node_without_a_budget_refuses_moves_as_redis_does() {
    let (mut rig, client) = full("maxmemory 6mb\n", &["RPUSH jobs j"]);
    rig.expect(client, "RPOPLPUSH jobs active", OOM);
    rig.expect(client, "MULTI", OK);
    rig.expect(client, "LPOP jobs", OOM);
}

#[test]
fn refused_write_or_script_for_another_node_is_redirected() {
    let (mut rig, [client]) = Rig::cluster(half_a_cluster(), BUDGET).with_clients();
    fill(&mut rig, client, 3000);
    // One copy of the value fits into the room of a command, but not all that a script needs.
    let value = "v".repeat(300_000);
    for (key, error) in [("a", "-MOVED 15495 "), ("b", OOM)] {
        for request in [
            encode_args(["SET", key, &value]),
            encode_args(["EVAL", "return 1", "1", key, &value]),
        ] {
            let reply = stream(&mut rig, client, &request, 1 << 14);
            assert!(reply.starts_with(error), "{reply}");
        }
    }
}

/// Passes `bytes` to the node as an I/O thread does, which parses them without the client's state.
fn send_from_io_thread(rig: &mut Rig, client: ClientId, bytes: &[u8]) -> String {
    let (now, range) = (rig.now, 0..bytes.len());
    let inputs = [ClientInput { client, range }];
    let mut prepared = PreparedInputs::default();
    prepared.prepare(bytes, &inputs);
    assert!(rig.plane.can_execute_inline());
    let has_deferred_work = rig.plane.with_prepared(bytes, &mut prepared, |plane| {
        plane.handle_inputs_inline(now, bytes, &inputs)
    });
    if has_deferred_work {
        rig.plane.catch_up(now);
    }
    rig.drain();
    rig.read(client)
}

#[test]
fn write_or_script_that_an_io_thread_reads_is_refused_without_being_buffered() {
    let (mut rig, client) = full(BUDGET, &[]);
    let probe = rig.client();
    // Each piece of the value looks like a pipeline, which must not run.
    let piece = encode("DEL key:1").repeat(700);
    let value = String::from_utf8(piece.repeat(18)).unwrap();
    for request in [
        encode_args(["SET", "a", &value]),
        encode_args(["EVAL", "return 1", "0", &value]),
    ] {
        let header = &request[..request.len() - value.len() - 2];
        for bytes in [header].into_iter().chain([&piece[..]; 18]) {
            assert_eq!(send_from_io_thread(&mut rig, client, bytes), "");
            assert!(rig.stat(probe, "mem_pool_input") < 40_000);
        }
        let end = [b"\r\n", &encode("EXISTS a key:1")[..]].concat();
        let replies = send_from_io_thread(&mut rig, client, &end);
        assert_eq!(replies, format!("{OOM}:1\r\n"));
    }
}
