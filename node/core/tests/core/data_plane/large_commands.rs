//! `maxmemory-rss`: commands, transactions and scripts that need more memory than their request.

use shoal_core::{ClientId, MemoryDisk};

use super::budget::{Process, measured};
use crate::support::net::Net;
use crate::support::{Rig, assert_contains, bulk, encode, encode_args};

pub(super) const MB: usize = 1 << 20;
pub(super) const STORE: &str = "maxmemory-rss 20mb\n";
pub(super) const CACHE: &str = "maxmemory-rss 20mb\nmaxmemory-policy allkeys-lru\n";
pub(super) const DATA_LIMIT: usize = 12 * MB;
pub(super) const OK: &str = "+OK\r\n";
pub(super) const NO_ROOM: &str = "OOM The command needs more memory than 'maxmemory-rss' leaves";

pub(super) struct Node {
    pub(super) rig: Rig,
    pub(super) client: ClientId,
}

impl Node {
    pub(super) fn new(text: &str) -> Self {
        let (mut rig, [client]) = Rig::boot(text, MemoryDisk::default()).with_clients();
        rig.advance_ms(200);
        Self { rig, client }
    }

    /// Returns a node just below its data limit, whose first keys `script` has created.
    pub(super) fn full(text: &str, script: &str) -> Self {
        let mut node = Self::new(&format!("{text}maxmemory-rss 0\n"));
        assert_eq!(node.eval(script), "$-1\r\n");
        while node.data() < DATA_LIMIT - 50_000 {
            node.ask(&format!("SETRANGE key:{} 10000 v", node.data()));
        }
        assert_eq!(node.ask("CONFIG SET maxmemory-rss 20mb"), OK);
        node.rig.advance_ms(200);
        node
    }

    /// Like [`Self::full`], for a process whose overhead leaves it 5% of the budget as headroom.
    fn crowded(text: &str, script: &str) -> Self {
        let mut node = Self::full(text, script);
        Process::install(&mut node.rig, 93);
        node
    }

    pub(super) fn data(&self) -> usize {
        self.rig.plane.keyspace().memory_used()
    }

    pub(super) fn stat(&mut self, name: &str) -> usize {
        self.rig.stat(self.client, name) as usize
    }

    /// Sends a request, and lets time pass until it has a reply.
    pub(super) fn send(&mut self, request: &[u8]) -> String {
        let mut reply = self.rig.send(self.client, request);
        for _ in 0..1000 {
            if !reply.is_empty() {
                break;
            }
            self.rig.advance_ms(10);
            reply = self.rig.read(self.client);
        }
        reply
    }

    pub(super) fn ask(&mut self, command: &str) -> String {
        self.send(&encode(command))
    }

    pub(super) fn eval(&mut self, script: &str) -> String {
        self.send(&encode_args(["EVAL", script, "0"]))
    }
}

#[test]
fn value_that_cannot_fit_is_refused_before_any_eviction() {
    for text in [STORE, CACHE] {
        let mut node = Node::full(text, "redis.call('set', 'old', 'v')");
        let before = node.data();
        for key in ["old", "new"] {
            for command in [
                "SETBIT _ 160000000 1",
                "SETRANGE _ 10000000 v",
                "BITFIELD _ SET u8 #20000000 1",
            ] {
                let command = command.replace('_', key);
                assert_contains(&node.ask(&command), NO_ROOM);
                let call = format!("redis.call('{}')", command.replace(' ', "', '"));
                assert_contains(&node.eval(&call), NO_ROOM);
                node.rig.multi(node.client, &[&command]);
                assert_contains(&node.ask("EXEC"), NO_ROOM);
            }
        }
        node.rig.advance_ms(500);
        assert_eq!(node.data(), before);
        assert_eq!(node.ask("CONFIG SET maxmemory-rss 0"), OK);
        assert_eq!(node.ask("SETBIT new 160000000 1"), ":0\r\n");
    }
}

#[test]
fn write_that_can_fit_waits_for_eviction_and_runs_once() {
    let mut node = Node::full(CACHE, "");
    let other = node.rig.client();
    node.rig
        .expect(node.client, "BITFIELD large INCRBY u8 #6000000 1", "");
    node.rig.expect(other, "SET a 1", OK);
    assert_eq!(node.ask("STRLEN large"), "*1\r\n:1\r\n:6000001\r\n");
    assert!(node.data() < DATA_LIMIT + 3 * MB / 2, "{}", node.data());
    node.rig.advance_ms(1000);
    assert!(node.data().abs_diff(DATA_LIMIT) < MB, "{}", node.data());
    assert_eq!(node.stat("total_error_replies"), 0);
}

#[test]
fn write_that_is_woken_early_does_not_evict_twice() {
    let mut node = Node::full(CACHE, "");
    let other = node.rig.client();
    node.rig.expect(node.client, "SETRANGE large 5000000 v", "");
    for _ in 0..100 {
        node.rig
            .ask_all(other, &["CLIENT PAUSE 1 WRITE", "CLIENT UNPAUSE"]);
        node.rig.advance_ms(1);
    }
    node.rig.advance_ms(1000);
    node.rig.expect_output(node.client, ":5000001\r\n");
    assert!(node.data().abs_diff(DATA_LIMIT) < MB, "{}", node.data());
}

#[test]
fn wait_fails_if_no_key_can_be_evicted() {
    let mut node = Node::full("maxmemory-policy volatile-lru\n", "");
    assert_contains(&node.ask("SETRANGE large 6000000 v"), NO_ROOM);
    node.rig.advance_ms(200);
    assert_eq!(node.ask("SET a 1"), OK);
}

#[test]
fn growing_string_leaves_other_keys_in_a_cache() {
    let mut node = Node::new(CACHE);
    let append = format!("APPEND log {}", "v".repeat(100_000));
    let last = (0..130).map(|_| node.ask(&append)).reduce(|_, last| last);
    assert_contains(&last.unwrap(), NO_ROOM);
    assert_eq!(node.stat("evicted_keys"), 0);
}

const VALUES: &str = "redis.call('setrange', 'text', 2e6, 'v') for i = 1, 4e4 do \
    redis.call('sadd', 'a', 'm' .. i) redis.call('sadd', 'b', 'm' .. i + 39990) \
    redis.call('geoadd', 'z', i / 1e5, 0, 'm' .. i) end redis.call('rpush', 'l', 'ext')";

#[test]
fn large_results_fail_on_a_full_node_and_small_ones_of_the_same_keys_succeed() {
    let mut node = Node::crowded(STORE, VALUES);
    let before = node.data();
    for command in [
        "COPY text to",
        "DUMP text",
        "BITOP NOT to text",
        "LCS text to",
        "SUNIONSTORE to a b",
        "SINTERSTORE to a a",
        "SDIFFSTORE to a b",
        "ZUNION 2 a z",
        "ZINTERSTORE to 2 a z",
        "ZDIFF 2 z b",
        "ZRANGESTORE to z 0 -1",
        "SORT a ALPHA",
        "SORT l ALPHA BY t*",
        "SORT l ALPHA GET t* STORE to",
        "GEOSEARCHSTORE to z FROMLONLAT 0 0 BYRADIUS 100 km",
    ] {
        assert!(node.ask(command).contains(NO_ROOM), "{command}");
    }
    assert_eq!(node.data(), before);
    for (command, start) in [
        ("COPY text a", ":0\r"),
        ("SINTERSTORE to a b", ":10\r"),
        ("ZINTER 2 z b", "*10\r"),
        ("ZDIFF 2 z a", "*0\r"),
        ("ZRANGESTORE to z 0 9", ":10\r"),
        ("SORT z BY nosort LIMIT 0 10", "*10\r"),
        ("SUNION a missing b", "*79990\r"),
        ("SDIFF a missing b", "*39990\r"),
    ] {
        assert!(node.ask(command).starts_with(start), "{command}");
    }
}

#[test]
fn read_of_a_full_node_may_use_the_headroom() {
    let mut node = Node::full(STORE, VALUES);
    assert!(node.ask("ZUNION 2 a z").starts_with("*40000\r"));
}

#[test]
fn read_evicts_no_key_for_its_result() {
    let mut node = Node::crowded(CACHE, VALUES);
    assert_contains(&node.ask("ZUNION 2 a z"), NO_ROOM);
    assert_eq!(node.stat("evicted_keys"), 0);
}

#[test]
fn restore_is_admitted_by_the_size_of_the_decoded_value() {
    for script in [
        "redis.call('setrange', 'k', 3e6, 'v')",
        "for i = 1, 3000 do redis.call('hset', 'k', i, ('v'):rep(1000)) end",
    ] {
        let mut source = Node::new("");
        source.eval(script);
        source.rig.write(source.client, &encode("DUMP k"));
        source.rig.advance_ms(100);
        let reply = source.rig.read_bytes(source.client);
        assert!(reply.len() < 200_000);
        let request = [b"*4\r\n$7\r\nRESTORE\r\n$1\r\nk\r\n$1\r\n0\r\n", &reply[..]].concat();
        assert_contains(&Node::full(STORE, "").send(&request), NO_ROOM);
        assert_eq!(Node::full(CACHE, "").send(&request), OK);
    }
}

#[test]
fn replica_applies_what_it_has_no_room_for_but_limits_its_own_scripts() {
    let mut net = Net::replicated("");
    net.expect(1, "CONFIG SET maxmemory-rss 4mb", OK);
    assert_contains(
        &net.ask(1, "EVAL return#string.rep('x',3e7) 0"),
        "not enough memory",
    );
    net.expect(0, "SETRANGE a 9999999 v", ":10000000\r\n");
    net.expect(0, "COPY a b", ":1\r\n");
    net.advance_ms(4000);
    net.expect(1, "STRLEN b", ":10000000\r\n");
}

#[test]
fn transaction_without_room_for_its_copies_has_no_effect() {
    for (resident, reply, len) in [(93, NO_ROOM, ":0\r\n"), (80, "*70\r\n", ":70\r\n")] {
        let mut node = Node::full(&format!("{STORE}appendonly yes\n"), "");
        Process::install(&mut node.rig, resident);
        let push = format!("RPUSH list {}", "v".repeat(10_000));
        node.rig.multi(node.client, &[push.as_str(); 70]);
        assert_contains(&node.ask("EXEC"), reply);
        assert_eq!(node.ask("LLEN list"), len);
    }
}

#[test]
fn transaction_with_a_large_result_waits_or_has_no_effect() {
    for (text, reply, kept) in [
        (CACHE, "*3\r\n:1\r\n:40000\r\n:1", "to"),
        (STORE, "-EXECABORT", "z"),
    ] {
        let mut node = Node::full(text, VALUES);
        node.rig.advance_ms(5000);
        node.rig
            .multi(node.client, &["INCR runs", "ZUNIONSTORE to 1 z", "DEL z"]);
        assert_contains(&node.ask("EXEC"), reply);
        assert!(node.data() < DATA_LIMIT + MB);
        assert_eq!(node.ask(&format!("ZCARD {kept}")), ":40000\r\n");
        assert_eq!(node.ask("EXISTS runs"), node.ask("EXISTS to"));
    }
}

#[test]
fn script_without_room_stops_the_later_writes_of_its_transaction() {
    let mut node = Node::full(STORE, VALUES);
    let commands = ["EVAL redis.call('copy','text','to') 0", "DEL text"];
    node.rig.multi(node.client, &commands);
    assert_contains(&node.ask("EXEC"), NO_ROOM);
    assert_eq!(node.ask("EXISTS text"), ":1\r\n");
}

#[test]
fn half_closed_client_waits_for_room() {
    let Node { mut rig, client } = Node::full(CACHE, "");
    let requests = [encode("SETRANGE large 6000000 v"), encode("DEL none")];
    assert_eq!(rig.send(client, &requests.concat()), "");
    rig.plane.handle_end_of_input(rig.now, client);
    rig.advance_ms(3000);
    assert_eq!(rig.read(client), ":6000001\r\n:0\r\n");
}

#[test]
fn full_cache_makes_room_for_dump() {
    let mut node = Node::full(CACHE, VALUES);
    node.rig.advance_ms(5000);
    node.ask("TOUCH text");
    let reply = node.ask("DUMP text");
    assert!(reply.starts_with('$') && reply.len() > 1000, "{reply}");
}

#[test]
fn small_commands_of_one_transaction_share_its_room() {
    let mut node = Node::full(STORE, "");
    let commands = Vec::from_iter((0..500).map(|key| format!("SETRANGE {key} 50000 v")));
    node.rig.multi(
        node.client,
        &Vec::from_iter(commands.iter().map(String::as_str)),
    );
    assert_contains(&node.ask("EXEC"), NO_ROOM);
    assert!(node.data() < DATA_LIMIT + 2 * MB, "{}", node.data());
}

#[test]
fn scan_with_a_huge_count_returns_what_fits() {
    let mut node = Node::full(STORE, "for i = 1, 5e4 do redis.call('set', i, 1) end");
    let reply = node.ask("SCAN 0 COUNT 1000000");
    assert!(reply.starts_with("*2\r\n") && !reply.starts_with("*2\r\n$1\r\n0\r\n"));
}

#[test]
fn script_with_a_large_argument_waits_for_eviction() {
    let mut node = Node::full(&format!("{CACHE}appendonly yes\n"), "");
    let script = "return redis.call('set', 'large', ARGV[1])";
    assert_eq!(
        node.send(&encode_args(["EVAL", script, "0", &"v".repeat(700_000)])),
        OK
    );
}

#[test]
fn script_that_keeps_adding_data_is_refused_whole_while_consumers_drain_the_queue() {
    // A client that puts its values into the source has a new script for each call.
    for scripts in [1, usize::MAX] {
        let jobs = "for i = 1, 3000 do redis.call('rpush', 'jobs', i) redis.call('set', i, ('v'):rep(100)) end";
        let mut node = Node::full(STORE, jobs);
        let mut calls = 0;
        let mut produce = |node: &mut Node| {
            calls += 1;
            node.eval(&format!(
                "redis.call('del', 'none') local key = 'h' .. redis.call('incr', 'begun') \
                return redis.call('hset', key, 'f', ('v'):rep(2000)) -- {}",
                calls % scripts
            ))
        };
        let done = (0..1500).filter(|_| produce(&mut node) == ":1\r\n").count();
        assert_contains(&produce(&mut node), NO_ROOM);
        assert!(node.ask("GET begun").ends_with(&format!("\n{done}\r\n")));
        let take =
            "return redis.call('hset', 'active', redis.call('lpop', 'jobs'), ('v'):rep(500))";
        let finish = "local id = redis.call('hkeys', 'active')[1] redis.call('hdel', 'active', id) return redis.call('del', id)";
        for _ in 0..3000 {
            assert_eq!([node.eval(take), node.eval(finish)], [":1\r\n"; 2]);
            produce(&mut node);
        }
        assert!(node.data() < DATA_LIMIT + MB, "{}", node.data());
    }
}

fn long_source(number: usize) -> String {
    format!("return #'{number:04}{}'", "v".repeat(99_996))
}

#[test]
fn scripts_of_eval_are_evicted_instead_of_keys() {
    let mut node = Node::full(CACHE, "");
    for number in 0..100 {
        assert_eq!(node.eval(&long_source(number)), ":100000\r\n");
    }
    node.rig.advance_ms(2000);
    assert!(node.stat("evicted_scripts") > 80);
    assert!(node.stat("mem_pool_scripts") <= 2 * MB);
    assert_eq!(node.stat("evicted_keys"), 0);
}

#[test]
fn loading_fails_at_the_limit_of_the_cache_even_on_an_empty_node() {
    let library = |number| {
        format!(
            "#!lua name=l{number}\nredis.register_function('f{number}', function() {} end)",
            long_source(number)
        )
    };
    for (command, source) in [
        ("SCRIPT", long_source as fn(usize) -> String),
        ("FUNCTION", library),
    ] {
        let mut node = Node::new(CACHE);
        let load =
            |node: &mut Node, number| node.send(&encode_args([command, "LOAD", &source(number)]));
        let loaded = (0..30)
            .filter(|it| load(&mut node, *it).starts_with('$'))
            .count();
        assert!((5..=10).contains(&loaded), "{loaded}");
        assert_contains(&load(&mut node, 30), "-OOM Scripts and functions");
        assert!(command == "FUNCTION" || load(&mut node, 0).starts_with('$'));
        assert_eq!(node.eval("return 1"), ":1\r\n");
        assert_eq!(node.ask(&format!("{command} FLUSH")), OK);
        assert!(load(&mut node, 30).starts_with('$'));
    }
}

#[test]
fn variables_of_a_library_cannot_grow_forever() {
    let mut node = Node::full(STORE, "");
    for write in ["", "redis.call('incr', 'runs')"] {
        let library = format!(
            "#!lua name=l\nlocal t = {{}} redis.register_function('f', function() {write} \
             t[#t + 1] = ('v'):rep(5e4) .. #t end)"
        );
        let load = encode_args(["FUNCTION", "LOAD", &library]);
        assert_eq!(node.send(&load), "$1\r\nl\r\n");
        (0..200).for_each(|_| drop(node.ask("FCALL f 0")));
        assert!(node.stat("used_memory_vm_functions") < 2 * MB, "{write}");
        assert_eq!(node.ask("FUNCTION FLUSH"), OK);
    }
}

#[test]
fn write_whose_reply_cannot_fit_removes_nothing() {
    for (create, commands) in [
        (
            "'rpush', 'k', s",
            &[
                "LPOP k",
                "RPOP k 9",
                "LMPOP 1 k LEFT",
                "BLPOP k 0",
                "BLMPOP 0 1 k RIGHT",
                "RPOPLPUSH k to",
            ][..],
        ),
        ("'sadd', 'k', s", &["SPOP k", "SPOP k 9"]),
        (
            "'zadd', 'k', 1, s",
            &["ZPOPMIN k 9", "ZMPOP 1 k MAX", "BZPOPMAX k 0"],
        ),
        (
            "'set', 'k', s",
            &["GETDEL k", "GETEX k PXAT 1", "GETSET k v"],
        ),
        (
            "'hset', 'k', 'f', s",
            &["HGETDEL k FIELDS 1 f", "HGETEX k PXAT 1 FIELDS 1 f"],
        ),
        (
            "'xadd', 'k', 1, 'f', s) redis.call('xgroup', 'create', 'k', 'g', 0",
            &[
                "XREADGROUP GROUP g c NOACK STREAMS k >",
                "XCLAIM k g c 0 1 FORCE",
            ],
        ),
    ] {
        let mut node = Node::full(
            STORE,
            &format!("local s = ('v'):rep(9e6) redis.call({create})"),
        );
        let changes = node.stat("rdb_changes_since_last_save");
        for command in commands {
            assert!(node.ask(command).contains(NO_ROOM), "{command}");
            let call = format!("redis.call('{}')", command.replace(' ', "', '"));
            assert_contains(&node.eval(&call), NO_ROOM);
            node.rig.multi(node.client, &["INCR runs", command]);
            assert!(node.ask("EXEC").starts_with("-EXECABORT"), "{command}");
        }
        assert_eq!(node.stat("rdb_changes_since_last_save"), changes);
    }
}

#[test]
fn long_replies_wait_for_the_end_of_the_pressure() {
    for command in [
        "LRANGE list 0 0",
        "LPOP list 4",
        "BLMPOP 0 1 list LEFT COUNT 4",
    ] {
        let (mut rig, client, process) = measured(STORE);
        for _ in 0..4 {
            rig.call(client, &[b"RPUSH", b"list", &vec![b'v'; 300_000]]);
        }
        process.set(&mut rig, 97, 0);
        assert!(rig.ask(client, command).is_empty(), "{command}");
        process.set(&mut rig, 70, 0);
        rig.advance_ms(300);
        assert!(rig.read(client).ends_with("v\r\n"), "{command}");
    }
}

#[test]
fn consumer_drains_a_large_stream_in_batches_that_fit() {
    let entries = "for i = 1, 9e3 do redis.call('xadd', 'k', i, 'f', ('v'):rep(1e3)) end redis.call('xgroup', 'create', 'k', 'g', 0)";
    let mut node = Node::crowded(STORE, entries);
    let mut count = |command| node.ask(command).matches("\nf\r").count();
    let batches = [(); 40].map(|()| count("XREADGROUP GROUP g c STREAMS k >"));
    assert!(batches[0] < 2000 && batches.iter().sum::<usize>() == 9000);
    for command in [
        "XREADGROUP GROUP g c STREAMS k 0",
        "XREADGROUP GROUP g c CLAIM 0 STREAMS k >",
        "XAUTOCLAIM k g d 0 0 COUNT 9000",
    ] {
        assert!((100..2000).contains(&count(command)), "{command}");
    }
}

#[test]
fn forecast_changes_nothing_whatever_the_keys_hold() {
    let commands = "SETBIT _ 0 1,SETRANGE _ 0 x,BITFIELD _ SET u8 0 1,COPY _ to REPLACE,SORT _ STORE to,\
        BITOP NOT to _,GETDEL _,GETEX _ EX 9,GETSET _ x,HGETDEL _ FIELDS 1 1,HGETEX _ EX 9 FIELDS 1 1,\
        LPOP _,RPOP _ 2,LMPOP 1 _ LEFT,BLPOP _ 0,BRPOP _ 0,BLMPOP 0 1 _ LEFT,LMOVE _ new LEFT LEFT,\
        BLMOVE _ new LEFT LEFT 0,RPOPLPUSH _ _,BRPOPLPUSH _ new 0,SPOP _,SPOP _ 2,SUNIONSTORE to _,\
        SINTERSTORE to _,SDIFFSTORE to _,ZPOPMIN _,ZPOPMAX _ 2,ZMPOP 1 _ MIN,BZPOPMIN _ 0,BZPOPMAX _ 0,\
        BZMPOP 0 1 _ MIN,ZUNIONSTORE to 1 _,ZINTERSTORE to 1 _,ZDIFFSTORE to 1 _,ZRANGESTORE to _ 0 -1,\
        GEOSEARCHSTORE to _ FROMLONLAT 0 0 BYRADIUS 1 m,GEORADIUS _ 0 0 1 m STORE to,\
        GEORADIUSBYMEMBER _ 1 1 m STORE to,XREADGROUP GROUP g c STREAMS _ >,\
        XREADGROUP GROUP g c STREAMS _ 0,XCLAIM _ g c 0 1 FORCE,XAUTOCLAIM _ g c 0 0,GET _";
    let mut node = Node::new(STORE);
    node.rig.ask_all(
        node.client,
        &[
            "MSET to 1 t 1",
            "RPUSH l 1",
            "SADD s 1",
            "ZADD z 1 1",
            "HSET h 1 1",
            "XADD x 1 1 1",
            "XGROUP CREATE x g 0",
        ],
    );
    let state = |node: &mut Node| {
        (
            node.rig.plane.keyspace().digest(),
            node.data(),
            node.stat("keyspace_hits"),
        )
    };
    let before = state(&mut node);
    for command in commands.split(',') {
        for key in ["t", "l", "s", "z", "h", "x", "missing"] {
            node.rig.multi(
                node.client,
                &[&command.replace('_', key), "SETBIT huge 800000000 1"],
            );
            assert_contains(&node.ask("EXEC"), NO_ROOM);
            assert_eq!(state(&mut node), before, "{command} {key}");
        }
    }
}

#[test]
fn forecast_follows_a_renamed_key_and_admits_small_parts_of_it() {
    let mut node = Node::full(
        STORE,
        "for i = 1, 9e3 do redis.call('rpush', 'k', ('v'):rep(1e3)) end",
    );
    for (read, start) in [
        ("LRANGE tmp 0 -1", "-EXECABORT"),
        ("LRANGE tmp 0 2999", "*3\r\n+OK\r\n*3000\r"),
    ] {
        node.rig
            .multi(node.client, &["RENAME k tmp", read, "DEL tmp"]);
        assert!(node.ask("EXEC").starts_with(start), "{read}");
    }
}

#[test]
fn script_on_a_full_cache_evicts_only_keys_that_it_has_not_used() {
    for policy in ["allkeys-lfu", "allkeys-random"] {
        let mut net = Net::replicated("");
        net.expect(
            0,
            &format!("CONFIG SET maxmemory-rss 20mb maxmemory-policy {policy}"),
            OK,
        );
        for key in 0..1050 {
            net.ask(0, &format!("SETRANGE {key} 10000 v"));
        }
        let script = "local\tfunction\tcount(p)local\tn=0;for\ti=1,100\tdo\tn=n+redis.call('exists',p..i)end;return(n)end;\
            local\tn,s=count(''),('v'):rep(1e4);for\ti=1,400\tdo\tredis.call('set','new'..i,s)end;\
            return{n-count(''),count('new')}".replace('\t', "--[[]]");
        net.expect(0, &format!("EVAL {script} 0"), "*2\r\n:0\r\n:100\r\n");
        assert_ne!(net.info(0, "evicted_keys"), "0");
        net.advance_ms(1000);
        assert_eq!(net.ask(0, "DBSIZE"), net.ask(1, "DBSIZE"));
    }
}

#[test]
fn script_that_keeps_adding_data_is_refused_when_overhead_fills_the_budget() {
    for resident in [97, 99] {
        let (mut rig, client, process) = measured(STORE);
        process.set(&mut rig, resident, 0);
        rig.advance_ms(10_000);
        let mut node = Node { rig, client };
        let script = "redis.call('del', 'none') return redis.call('rpush', 'k', ('v'):rep(2000))";
        let done = (0..200)
            .filter(|_| node.eval(script).starts_with(':'))
            .count();
        assert!(done < 100, "{done}");
    }
}

const ALWAYS: &str = "appendonly yes\nappendfsync always\n";
const STRINGS: &str = "local s = ('v'):rep(3e6) redis.call('mset', 'set', s, 'edited', s, 'n', 1) \
    redis.call('append', 'edited', '') redis.call('hset', 'hash', 'f', s)";

#[test]
fn full_node_returns_strings_that_exceed_its_pool() {
    let value = bulk("v".repeat(3_000_000));
    for text in ["", ALWAYS] {
        let mut node = Node::full(text, STRINGS);
        for (commands, replies) in [
            ("GET set,GET edited,HGET hash f", "___"),
            ("MGET set n edited,PING", "*3\r\n_$1\r\n1\r\n_+PONG\r\n"),
            (
                "MULTI,GET set,MGET edited,EXEC,GET set",
                "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n_*1\r\n__",
            ),
        ] {
            let request = Vec::from_iter(commands.split(',').flat_map(encode));
            let mut output = node.send(&request);
            for _ in 0..5 {
                node.rig.advance_ms(50);
                output += &node.rig.read(node.client);
            }
            assert_eq!(output.replace(&value, "_"), replies, "{text}");
        }
    }
}

#[test]
fn string_that_is_sent_without_a_copy_waits_for_the_fsync() {
    let Node { mut rig, client } = Node::full(ALWAYS, STRINGS);
    let writer = rig.client();
    rig.disk_stalls = true;
    rig.expect(writer, "RENAME set new", "");
    assert!(rig.ask(client, "GET new").is_empty());
    rig.resume_disk();
    let mut output = Vec::new();
    while let Some(bytes) = rig.plane.take_output(client, 1 + output.len()) {
        output.extend_from_slice(&bytes);
    }
    assert!(output == bulk("v".repeat(3_000_000)).as_bytes());
}
