//! `maxmemory-rss`: the memory that one command may use, and its wait for more.

use super::budget::{Process, data, measured};
use super::large_commands::{CACHE, NO_ROOM, Node, STORE};
use crate::support::{assert_contains, encode, encode_args};

#[test]
fn command_leaves_a_margin_for_an_old_measurement_and_for_untouched_pages() {
    // `DUMP` needs twice the size of its value.
    for (resident, other_keys, reply) in [(45, 0, "$"), (50, 0, "-OOM"), (10, 7_000_000, "-OOM")] {
        let mut node = Node::new(STORE);
        node.ask("SETRANGE text 4800000 v");
        node.ask(&format!("SETRANGE other {other_keys} v"));
        Process::install(&mut node.rig, resident);
        let dump = node.ask("DUMP text");
        assert!(dump.starts_with(reply), "{resident}%: {dump:.80}");
    }
}

#[test]
fn long_pop_waits_for_the_unread_replies_of_others() {
    let mut node = Node::new(STORE);
    let other = node.rig.client();
    let value = vec![b'v'; 1_500_000];
    for _ in 0..2 {
        node.rig.call(other, &[b"RPUSH", b"jobs", &value]);
    }
    let process = Process::install(&mut node.rig, 86);
    node.rig.write(other, &encode("LPOP jobs"));
    process.set(&mut node.rig, 86, 0);
    assert_eq!(node.rig.ask(node.client, "LPOP jobs").len(), 0);
    assert!(node.rig.read(other).len() > value.len());
    node.rig.advance_ms(300);
    assert!(node.rig.read(node.client).len() > value.len());
}

#[test]
fn exhausted_node_runs_a_small_script() {
    let (mut rig, client, process) = measured(STORE);
    process.set(&mut rig, 99, 0);
    let request = encode_args(["EVAL_RO", "return #ARGV[1]", "0", "four"]);
    assert_eq!(rig.send(client, &request), ":4\r\n");
}

#[test]
fn wait_for_memory_that_does_not_return_ends_with_an_error() {
    let mut node = Node::new(STORE);
    node.ask("SETRANGE text 2000000 v");
    Process::install(&mut node.rig, 97);
    assert_contains(&node.ask("DUMP text"), NO_ROOM);
}

#[test]
fn write_for_which_keys_were_evicted_awaits_a_long_defragmentation() {
    let (mut rig, client, process) = measured(CACHE);
    process.set(&mut rig, 90, 30);
    rig.expect(client, "SETRANGE large 5000000 v", "");
    for _ in 0..10 {
        rig.advance_ms(1000);
        rig.expect_output(client, "");
    }
    process.set(&mut rig, 50, 0);
    rig.advance_ms(100);
    rig.expect_output(client, ":5000001\r\n");
}

#[test]
fn relief_evicts_no_key_while_buffers_may_still_drain() {
    let (mut rig, client, process) = measured(CACHE);
    rig.ask(client, "CLIENT NO-EVICT ON");
    rig.ask(client, "SETRANGE text 1000000 v");
    rig.write(client, &encode("GETRANGE text 0 900000"));
    let before = data(&rig);
    process.set(&mut rig, 96, 0);
    rig.advance_ms(2500);
    assert_eq!(data(&rig), before);
    rig.advance_ms(2000);
    assert!(data(&rig) < before);
}

#[test]
fn room_that_is_granted_but_not_resident_does_not_enlarge_the_pool() {
    let (mut rig, client, process) = measured(CACHE);
    process.set(&mut rig, 90, 20);
    let before = rig.stat(client, "mem_pool_size");
    let sender = rig.client();
    let request = encode_args(["SET", "large", &"v".repeat(400_000)]);
    rig.write(sender, &request[..100]);
    process.set(&mut rig, 90, 20);
    assert!(rig.stat(client, "mem_pool_input") >= 400_000);
    assert!(rig.stat(client, "mem_pool_size") < before + 50_000);
}

#[test]
fn brief_exhaustion_closes_no_client_that_makes_progress() {
    let (mut rig, _, process) = measured(CACHE);
    let senders = [(); 4].map(|()| rig.client());
    let request = encode_args(["SET", "large", &"v".repeat(200_000)]);
    for sender in senders {
        rig.write(sender, &request[..150_000]);
    }
    process.set(&mut rig, 98, 0);
    assert!(rig.closed.is_empty());
    process.set(&mut rig, 100, 0);
    assert!(!rig.closed.is_empty());
}

#[test]
fn command_that_waits_for_memory_gets_busy_from_a_slow_script() {
    let mut node = Node::new(&format!("{STORE}busy-reply-threshold 100\n"));
    let other = node.rig.client();
    node.ask("SETRANGE text 2000000 v");
    Process::install(&mut node.rig, 97);
    node.rig.expect(node.client, "DUMP text", "");
    (node.rig).send(other, &encode_args(["EVAL_RO", "while true do end", "0"]));
    node.rig.advance_ms(200);
    assert_contains(&node.rig.read(node.client), "BUSY");
}

#[test]
fn claim_for_which_no_key_is_left_does_not_keep_other_writes_refused() {
    let policy = "maxmemory-policy volatile-lru\nmaxmemory-eviction-tenacity 0\n";
    let keys = "for i = 1, 800 do redis.call('setex', i, 999, ('v'):rep(1e4)) end";
    let mut node = Node::full(policy, keys);
    let other = node.rig.client();
    node.rig.expect(other, "SETRANGE large 5000000 v", "");
    node.eval("for i = 1, 800 do redis.call('persist', i) end");
    node.rig.advance_ms(300);
    assert_contains(&node.rig.read(other), "-OOM");
    assert_eq!(node.ask("SET small 1"), "+OK\r\n");
}

/// Returns a node whose list `k` gives a reply of 4 MB, and that measures `resident` percent.
fn with_long_list(resident: u64) -> Node {
    let mut node = Node::new(STORE);
    node.eval("for i = 1, 4e3 do redis.call('rpush', 'k', ('v'):rep(1e3)) end");
    Process::install(&mut node.rig, resident);
    node
}

#[test]
fn long_reply_leaves_room_for_a_copy_of_the_unread_ones() {
    let mut node = with_long_list(65);
    let reader = node.rig.client();
    node.ask("CLIENT NO-EVICT ON");
    node.rig.write(reader, &encode("LRANGE k 0 -1"));
    assert_eq!(node.rig.ask(node.client, "LRANGE k 0 -1").len(), 0);
    assert!(node.rig.read(reader).len() > 4_000_000);
    node.rig.advance_ms(300);
    assert!(node.rig.read(node.client).len() > 4_000_000);
}

#[test]
fn long_reply_for_a_proxy_must_fit_twice() {
    let mut node = with_long_list(70);
    assert!(node.ask("LRANGE k 0 -1").len() > 4_000_000);
    node.ask("CLIENT PROXY PRIVATE");
    let reply = node.ask("LRANGE k 0 -1");
    assert!(reply.starts_with("-OOM"), "{reply:.80}");
}
