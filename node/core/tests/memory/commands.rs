//! One command, transaction or script on a full node stays within the budget.

use shoal_core::{ClientId, MemoryGauge, MemoryStats};

use crate::MIB;
use crate::allocator::{assert_growth_below, used};
use crate::support::{Rig, encode, encode_args};

const BUDGET: usize = 32 * MIB;
const DATA: usize = 19 * MIB;

/// Reports the heap, and this many bytes for the program.
pub(crate) struct Heap(pub(crate) usize);

impl MemoryGauge for Heap {
    fn resident(&mut self) -> u64 {
        (used() + self.0) as u64
    }

    fn release(&mut self) -> MemoryStats {
        let rss = self.resident();
        MemoryStats {
            rss,
            allocated: rss,
            active: rss,
            resident: rss,
        }
    }
}

struct Node {
    rig: Rig,
    client: ClientId,
    heap_max: usize,
}

impl Node {
    /// Returns a node with the keys that `script` creates, which uses `percent` of its budget.
    fn full(options: &str, script: &str, percent: usize) -> Self {
        let (rig, [client]) = Rig::standalone(options).with_clients();
        let mut node = Self {
            rig,
            client,
            heap_max: usize::MAX,
        };
        assert_eq!(node.send(&encode_args(["EVAL", script, "0"])), "$-1\r\n");
        while let size @ ..DATA = node.rig.plane.keyspace().memory_used() {
            node.ask(&format!("SETRANGE key:{size} 10000 v"));
        }
        let program = BUDGET / 100 * percent - used();
        node.rig.plane.set_memory_gauge(Box::new(Heap(program)));
        node.ask("CONFIG SET maxmemory-rss 32mb");
        node.heap_max = BUDGET - program;
        node
    }

    fn ask(&mut self, command: &str) -> String {
        self.send(&encode(command))
    }

    /// Returns the start of the reply.
    fn send(&mut self, request: &[u8]) -> String {
        let (rig, case) = (&mut self.rig, String::from_utf8_lossy(request));
        assert_growth_below(self.heap_max - used(), &case, || {
            rig.write(self.client, request);
            let mut steps = 0..1000;
            loop {
                if let Some(reply) = rig.plane.take_output(self.client, 4096) {
                    while rig.plane.take_output(self.client, 4096).is_some() {}
                    rig.drain();
                    return String::from_utf8_lossy(&reply[..reply.len().min(80)]).into();
                }
                rig.advance_ms(10);
                assert!(steps.next().is_some(), "no reply to {case}");
            }
        })
    }
}

#[test]
fn huge_counts_stay_within_the_budget() {
    for (add, commands) in [
        (
            "'rpush', 'k', s",
            &[
                "LPOP k _",
                "LMPOP 1 k RIGHT COUNT _",
                "SORT k BY no LIMIT 0 9000 GET # GET # GET # GET # GET # GET #",
            ][..],
        ),
        (
            "'sadd', 'k', s",
            &[
                "SSCAN k 0 COUNT _",
                "SUNION k k",
                "SRANDMEMBER k _",
                "SPOP k 70000",
            ],
        ),
        (
            "'zadd', 'k', i, s",
            &["ZSCAN k 0 COUNT _", "ZRANDMEMBER k 70000", "ZPOPMIN k _"],
        ),
        (
            "'hset', 'k', i, s",
            &["HSCAN k 0 COUNT _", "HRANDFIELD k _ WITHVALUES"],
        ),
        (
            "'xadd', 'k', i, 'f', s",
            &[
                "XGROUP CREATE k g 0",
                "XREADGROUP GROUP g c STREAMS k >",
                "XAUTOCLAIM k g d 0 0 COUNT _",
            ],
        ),
    ] {
        let script =
            format!("for i = 1, 8e4 do local s = ('v'):rep(100) .. i redis.call({add}) end");
        let mut node = Node::full("", &script, 86);
        for command in commands {
            let command = command.replace('_', "1000000");
            let reply = node.ask(&command);
            assert!(
                reply.starts_with('*') || !command.contains("SCAN"),
                "{reply}"
            );
            for queued in ["MULTI", "DEL none", &command, "EXEC"] {
                node.ask(queued);
            }
        }
        assert_eq!(node.ask("EXISTS k"), ":1\r\n");
    }
}

#[test]
fn reply_of_nearly_all_free_memory_needs_only_one_buffer() {
    let mut node = Node::full(
        "",
        "for i = 1, 9e3 do redis.call('rpush', 'k', ('v'):rep(1e3)) end",
        87,
    );
    assert!(node.ask("LRANGE k 0 1999").starts_with("*2000\r"));
    assert!(node.ask("LPOP k 3400").starts_with("*3400\r"));
}

#[test]
fn reply_under_pressure_takes_only_memory_that_is_free() {
    let mut node = Node::full(
        "",
        "for i = 1, 2e4 do redis.call('sadd', i % 2, ('v'):rep(100) .. i) end",
        99,
    );
    assert!(node.ask("SUNION 0 1").starts_with("-OOM"));
}

#[test]
fn large_results_of_scripts_and_transactions_displace_keys_of_a_cache() {
    let cache = || {
        let mut node = Node::full(
            "maxmemory-policy allkeys-lru\n",
            "redis.call('setrange', 'k', 3e6, 'v')",
            86,
        );
        node.rig.advance_ms(5000);
        node
    };
    for len in [10_000, 400_000] {
        let script = format!(
            "for i = 1, 8e6 / {len} do redis.call('set', i, ('v'):rep({len}) .. i) end return 1"
        );
        assert_eq!(cache().send(&encode_args(["EVAL", &script, "0"])), ":1\r\n");
    }
    // No forecast can know the size of `a`.
    for second in ["COPY k b", "COPY a b"] {
        let mut node = cache();
        let replies = ["MULTI", "BITOP NOT a k", second, "EXEC"].map(|it| node.ask(it));
        assert_eq!(replies[3], "*2\r\n:3000001\r\n:1\r\n");
    }
}

#[test]
fn snapshot_gives_way_before_a_script_stops_halfway() {
    let mut node = Node::full("maxmemory-policy allkeys-lru\nrdbcompression no\n", "", 86);
    node.rig.advance_ms(5000);
    node.rig.disk_stalls = true;
    node.ask("CONFIG SET rdb-key-save-delay 1000000");
    node.ask("BGSAVE");
    let script = "for i = 1, 800 do redis.call('set', i, ('v'):rep(1e4)) end return 1";
    assert_eq!(node.send(&encode_args(["EVAL", script, "0"])), ":1\r\n");
    assert!(node.rig.logged("Aborting the snapshot"));
}

#[test]
fn long_reply_keeps_no_more_of_the_headroom_than_it_needs() {
    let (mut rig, [client]) = Rig::standalone("maxmemory-rss 20mb\n").with_clients();
    let script = "for i = 1, 4e3 do redis.call('rpush', 'k', ('v'):rep(1e3)) end";
    rig.send(client, &encode_args(["EVAL", script, "0"]));
    let program = 10 * MIB - used();
    rig.plane.set_memory_gauge(Box::new(Heap(program)));
    rig.plane.set_memory_stats(Heap(program).release());
    let before = used();
    let commands = ["MULTI", "LRANGE k 0 -1", "PING", "EXEC"];
    rig.write(client, &commands.map(encode).concat());
    let held = used() - before;
    assert!((3 * MIB..5 * MIB).contains(&held), "{held}");
}
