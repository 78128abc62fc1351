//! `maxmemory-rss`: a script or transaction either finishes, or is refused before it changes data.

use super::budget::{Process, measured};
use super::large_commands::{CACHE, DATA_LIMIT, MB, NO_ROOM, Node, OK, STORE};
use crate::support::net::Net;
use crate::support::{assert_contains, encode_args};

const EXCEEDED: &str = "may exceed maxmemory-rss to finish";
const LUA_ERROR: &str = "not enough memory";
/// Lua code that needs more than the whole budget, with its error before a write.
const DEMANDS: [(&str, &str); 6] = [
    ("local t = {} for i = 1, 3e5 do t[i] = {i} end", LUA_ERROR),
    ("local s = ('v'):rep(25e6)", LUA_ERROR),
    (
        "local s, t = ('v'):rep(1e6), {} for i = 1, 25 do t[i] = s end cjson.encode(t)",
        LUA_ERROR,
    ),
    ("redis.call('setrange', 'large', 25e6, 'v')", NO_ROOM),
    (
        "redis.call('srandmember', 'set', -3e4)",
        "OOM The reply is too large",
    ),
    ("redis.call('bitop', 'not', 'large', 'text')", NO_ROOM),
];
const KEYS: &str =
    "redis.call('sadd', 'set', ('v'):rep(1e3)) redis.call('setrange', 'text', 105e5, 'v')";

#[test]
fn script_moves_a_queue_that_is_larger_than_the_free_memory() {
    for text in [STORE, CACHE] {
        let jobs = "for i = 1, 1e4 do redis.call('rpush', 'a', ('v'):rep(1e3)) end";
        let mut node = Node::full(&format!("{text}appendonly yes\n"), jobs);
        node.ask("TOUCH a");
        let script = "for i = 1, 1e4 do redis.call('rpush', 'b', redis.call('lpop', 'a')) end \
            return redis.call('llen', 'b')";
        assert_eq!(node.eval(script), ":10000\r\n");
    }
}

#[test]
fn script_is_refused_before_its_first_change_but_not_after_it() {
    for text in [STORE, CACHE] {
        for (demand, error) in DEMANDS {
            let mut node = Node::full(text, KEYS);
            // A write that changes nothing leaves the script free to fail.
            let script =
                |first| format!("redis.call({first}) {demand} return redis.call('incr', 'n')");
            assert_contains(&node.eval(&script("'del', 'none'")), error);
            assert_eq!(node.ask("EXISTS n large"), ":0\r\n");
            assert!(!node.rig.logged(EXCEEDED));
            assert_eq!(node.eval(&script("'incr', 'n'")), ":2\r\n", "{demand}");
        }
    }
}

#[test]
fn script_after_one_that_has_exceeded_the_budget_is_limited_again() {
    let mut node = Node::full(STORE, "");
    let demand = "return #('v'):rep(25e6) + redis.call('setrange', 'large', 25e6, 'v')";
    let script = format!("redis.call('incr', 'n') {demand}");
    assert_eq!(node.eval(&script), ":50000001\r\n");
    assert!(node.rig.logged(EXCEEDED));
    node.ask("DEL large");
    assert_contains(&node.eval(demand), LUA_ERROR);
    assert_contains(&node.ask("SETRANGE large 25000000 v"), NO_ROOM);
}

#[test]
fn transaction_is_refused_before_its_first_change_but_not_after_it() {
    for (demand, error) in DEMANDS {
        let mut node = Node::full(STORE, KEYS);
        let eval = encode_args([
            "EVAL",
            &format!("{demand} return redis.call('incr', 'n')"),
            "0",
        ]);
        let incr = encode_args(["INCR", "n"]);
        let mut run = |commands: [&[u8]; 2]| {
            node.ask("MULTI");
            for command in commands {
                assert_eq!(node.send(command), "+QUEUED\r\n");
            }
            let mut reply = node.ask("EXEC");
            node.rig.advance_ms(1000);
            reply += &node.rig.read(node.client);
            reply + &node.ask("GET n")
        };
        let refused = run([&eval, &incr]);
        assert_contains(&refused, error);
        assert!(refused.ends_with("no room\r\n$-1\r\n"), "{refused}");
        assert_eq!(run([&incr, &eval]), "*2\r\n:1\r\n:2\r\n$1\r\n2\r\n");
    }
}

#[test]
fn transaction_with_a_script_is_refused_whole_if_the_node_fills_before_exec() {
    for limit in ["maxmemory", "maxmemory-rss"] {
        let mut node = Node::new("");
        let other = node.rig.client();
        node.rig
            .ask_all(other, &["SET job 1", "SETRANGE text 15000000 v"]);
        let commands = ["EVAL redis.call('set','done',1) 0", "DEL job"];
        node.rig.multi(node.client, &commands);
        node.rig
            .expect(other, &format!("CONFIG SET {limit} 12mb"), OK);
        node.rig.advance_ms(200);
        assert_contains(
            &node.ask("EXEC"),
            "-EXECABORT Transaction discarded because of: OOM",
        );
        assert_eq!(node.ask("MGET job done"), "*2\r\n$1\r\n1\r\n$-1\r\n");
    }
}

#[test]
fn replica_gets_the_whole_of_a_script_that_exceeds_the_budget() {
    let mut net = Net::replicated("");
    net.expect(0, "CONFIG SET maxmemory-rss 4mb", OK);
    let script =
        "for\ti=1,500\tdo\tredis.call('rpush','k',('v'):rep(1e4))end".replace('\t', "--[[]]");
    net.expect(0, &format!("EVAL {script} 0"), "$-1\r\n");
    net.advance_ms(4000);
    net.expect(1, "LLEN k", ":500\r\n");
}

#[test]
fn different_scripts_that_each_add_much_data_stay_near_the_data_limit() {
    let mut node = Node::full(STORE, "redis.call('set', 'lock', 1)");
    for call in 0..100 {
        node.eval(&format!(
            "redis.call('expire', 'lock', 1e4 + {call}) redis.call('setrange', {call}, 2e5, 'v')"
        ));
    }
    assert!(node.data() < DATA_LIMIT + 2 * MB, "{}", node.data());
}

#[test]
fn scripts_wait_for_a_cache_whose_eviction_has_fallen_behind() {
    let mut node = Node::full(&format!("{CACHE}maxmemory-eviction-tenacity 0\n"), "");
    let script = "for i = 1, 50 do redis.call('setrange', ARGV[1] .. ':' .. i, 1e4, 'v') end";
    for call in 0..40 {
        node.send(&encode_args(["EVAL", script, "0", &call.to_string()]));
        assert!(node.data() < DATA_LIMIT + 2 * MB, "{}", node.data());
    }
}

const HASH: &str = "for i = 1, 2e3 do redis.call('hset', 'h', i, ('v'):rep(1e3) .. i) end";
const READ: &str = "return #redis.call('hgetall', 'h')";

#[test]
fn script_on_a_full_node_reads_more_than_the_pool_holds() {
    for text in [STORE, CACHE] {
        let mut node = Node::full(text, HASH);
        assert_eq!(node.eval(READ), ":4000\r\n");
        assert_eq!(node.stat("evicted_keys"), 0);
    }
}

#[test]
fn script_that_only_reads_runs_again_after_the_pressure() {
    let mut node = Node::full(STORE, HASH);
    let process = Process::install(&mut node.rig, 97);
    assert_eq!(
        node.rig
            .send(node.client, &encode_args(["EVAL_RO", READ, "0"])),
        ""
    );
    process.set(&mut node.rig, 60, 0);
    node.rig.advance_ms(300);
    node.rig.expect_output(node.client, ":4000\r\n");
    assert_eq!(node.stat("total_error_replies"), 0);
}

#[test]
fn command_that_can_never_fit_does_not_wait_for_the_end_of_the_pressure() {
    let mut node = Node::full(STORE, "");
    Process::install(&mut node.rig, 96);
    let start = node.rig.now.instant;
    assert_contains(&node.ask("SETRANGE large 5000000 v"), NO_ROOM);
    assert_eq!(node.rig.now.instant.since(start).as_secs(), 0);
}

#[test]
fn script_without_room_to_store_its_argument_is_refused_before_it_starts() {
    let mut node = Node::new(STORE);
    Process::install(&mut node.rig, 93);
    let script = "redis.call('incr', 'n') return redis.call('set', 'k', ARGV[1])";
    let request = encode_args(["EVAL", script, "0", &"v".repeat(400_000)]);
    assert_contains(&node.send(&request), NO_ROOM);
    assert_eq!(node.ask("EXISTS n k"), ":0\r\n");
}

#[test]
fn node_defragments_before_a_script_exceeds_the_budget() {
    let (mut rig, client, process) = measured(STORE);
    process.set(&mut rig, 87, 30);
    let script = "redis.call('incr', 'n') return redis.call('setrange', 'k', 4e6, 'v')";
    assert_eq!(
        rig.send(client, &encode_args(["EVAL", script, "0"])),
        ":4000001\r\n"
    );
    assert!(rig.stat(client, "active_defrag_hits") >= 1000);
}

#[test]
fn refreshed_cache_of_pfcount_does_not_exempt_a_script_from_the_data_limit() {
    let mut node = Node::full(STORE, "redis.call('pfadd', 'h', 'a')");
    let script = "redis.call('pfcount', 'h') redis.call('del', 'h') \
        redis.call('setrange', ARGV[1], 5e4, 'v') redis.call('pfadd', 'h', 'a')";
    for call in 0..100 {
        node.send(&encode_args(["EVAL", script, "0", &call.to_string()]));
    }
    assert!(node.data() < DATA_LIMIT + 2 * MB, "{}", node.data());
}

#[test]
fn transaction_loads_all_its_sources_or_has_no_effect() {
    let mut node = Node::new(STORE);
    let mut loaded = 0;
    for call in 0..10 {
        node.rig.multi(node.client, &["INCR n"]);
        for name in ["a", "b"] {
            let source = format!("return '{name}{call}{}'", "v".repeat(100_000));
            node.send(&encode_args(["SCRIPT", "LOAD", &source]));
        }
        let reply = node.ask("EXEC");
        let is_whole = reply.starts_with("*3") && !reply.contains("OOM");
        assert!(is_whole || reply.starts_with("-EXECABORT"), "{reply}");
        loaded += usize::from(is_whole);
    }
    assert!((1..10).contains(&loaded), "{loaded}");
    assert_eq!(node.ask("INCRBY n 0"), format!(":{loaded}\r\n"));
}

#[test]
fn read_between_the_scripts_of_a_transaction_gets_its_reply() {
    let mut node = Node::full(STORE, "");
    let commands = [
        "EVAL redis.call('incr','n')redis.call('setrange','g',1e7,'x') 0",
        "GETRANGE g 0 -2",
        "EVAL redis.call('del','g') 0",
    ];
    node.rig.multi(node.client, &commands);
    let reply = node.ask("EXEC");
    assert!(reply.len() > 10_000_000, "{reply}");
}

#[test]
fn values_of_a_reply_may_take_all_the_room_of_a_script() {
    let fields = "for i = 1, 25e3 do redis.call('hset', 'h', 'f' .. i, 'v' .. i) end";
    let mut node = Node::full(STORE, fields);
    node.ask("SCRIPT FLUSH");
    // The values take about 3 MB of the 3.7 MB that the script may use.
    Process::install(&mut node.rig, 80);
    assert_eq!(node.eval(READ), ":50000\r\n");
}

/// Returns a library whose variable has two to the power of `bits` bytes.
fn library(name: &str, bits: u32) -> String {
    format!(
        "#!lua name={name}\nlocal s = 'v' for i = 1, {bits} do s = s .. s end s = s .. '{name}' \
        redis.register_function('{name}', function() return #s end)"
    )
}

#[test]
fn transaction_whose_libraries_do_not_fit_has_no_effect() {
    for (count, bits) in [(1, 23), (20, 18)] {
        let mut node = Node::new(STORE);
        node.rig.multi(node.client, &["SET a 1"]);
        for number in 0..count {
            let source = library(&format!("l{number}"), bits);
            node.send(&encode_args(["FUNCTION", "LOAD", &source]));
        }
        assert_contains(
            &node.ask("EXEC"),
            "EXECABORT Transaction discarded because of: OOM",
        );
        assert_eq!(node.ask("EXISTS a"), ":0\r\n");
        assert_eq!(node.ask("FUNCTION LIST"), "*0\r\n");
    }
}

#[test]
fn transaction_loads_a_library_that_fits_and_reports_an_invalid_one() {
    let mut node = Node::new(STORE);
    node.rig.multi(node.client, &["SET a 1"]);
    for source in [library("l", 18), "#!lua name=bad\n(".into()] {
        node.send(&encode_args(["FUNCTION", "LOAD", &source]));
    }
    assert_contains(
        &node.ask("EXEC"),
        "*3\r\n+OK\r\n$1\r\nl\r\n-ERR Error compiling",
    );
    assert_eq!(node.ask("FCALL l 0"), ":262145\r\n");
}

/// Sends a transaction of `removal` and a library that takes about half of the cache.
fn remove_and_load(node: &mut Node, removal: &str, name: &str) -> String {
    let source = format!(
        "#!lua name={name}\nlocal t = {{}} for i = 1, 16e3 do t[i] = {{i}} end \
        redis.register_function('{name}', function() return #t end)"
    );
    node.rig.multi(node.client, &[removal]);
    node.send(&encode_args(["FUNCTION", "LOAD", &source]));
    node.ask("EXEC")
}

#[test]
fn transaction_replaces_a_library_that_does_not_fit_twice() {
    let mut node = Node::new(STORE);
    for removal in ["FUNCTION FLUSH", "FUNCTION DELETE l", "FUNCTION FLUSH"] {
        let reply = remove_and_load(&mut node, removal, "l");
        assert_eq!(reply, "*2\r\n+OK\r\n$1\r\nl\r\n", "{removal}");
    }
    for other in ["SET a 1", "FUNCTION DELETE none"] {
        assert_contains(&remove_and_load(&mut node, other, "m"), "EXECABORT");
    }
}

#[test]
fn transaction_with_an_endless_library_has_no_effect() {
    let mut node = Node::new(STORE);
    node.rig.multi(node.client, &["SET a 1"]);
    node.send(&encode_args([
        "FUNCTION",
        "LOAD",
        "#!lua name=l\nwhile true do end",
    ]));
    assert_contains(
        &node.ask("EXEC"),
        "discarded because of: FUNCTION LOAD timeout",
    );
    assert_eq!(node.ask("EXISTS a"), ":0\r\n");
}

#[test]
fn admitted_source_is_loaded_although_a_function_has_filled_the_cache_since() {
    let mut node = Node::new(STORE);
    let library = "#!lua name=l\nlocal kept \
        redis.register_function('fill', function() kept = ('v'):rep(3e6) return 1 end)";
    node.send(&encode_args(["FUNCTION", "LOAD", library]));
    let commands = ["SET a 1", "FCALL fill 0", "SCRIPT LOAD return"];
    node.rig.multi(node.client, &commands);
    assert_contains(&node.ask("EXEC"), "*3\r\n+OK\r\n:1\r\n$40\r\n");
}
