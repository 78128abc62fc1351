//! Scripts and functions: replies, propagation to replicas, and busy scripts.

use serde_json::Value;
use shoal_core::{ClientId, ToControl, ToData};

use crate::support::{Rig, assert_contains, encode_args, latin1, whole_cluster};

const XREAD_BLOCK: &str = "return redis.call('xread','block',0,'streams','st','$')";

fn call(rig: &mut Rig, client: ClientId, args: &[&str]) -> String {
    rig.send(client, &encode_args(args.iter().copied().map(latin1)))
}

fn with_replica() -> (Rig, ClientId, ClientId) {
    let mut rig = Rig::standalone("repl-diskless-sync no");
    let (client, replica) = (rig.client(), rig.replica());
    rig.run_pending();
    rig.read(replica);
    (rig, client, replica)
}

/// Consumes the replica's pending stream and returns its arguments, separated by spaces.
fn stream(rig: &mut Rig, replica: ClientId) -> String {
    let bytes = rig.read(replica);
    let args = bytes
        .split("\r\n")
        .filter(|line| !line.starts_with(['*', '$']));
    args.collect::<Vec<_>>().join(" ").trim().to_owned()
}

#[test]
fn script_replies_match_replies_recorded_from_redis() {
    let text = include_str!("../../data/scripts-7.2.6.json");
    let captured: Vec<Value> = serde_json::from_str(text).expect("the capture is JSON");
    for (version, field) in [("2", "resp2"), ("3", "resp3")] {
        // Redis 7.2 has `getfenv` and `setfenv`.
        let (mut rig, [client]) = Rig::standalone("lua-enable-insecure-api yes").with_clients();
        call(&mut rig, client, &["HELLO", version]);
        for entry in &captured {
            let script = entry["script"].as_str().expect("a script");
            let args = ["EVAL", script, "2", "k1", "k2", "a1", "7"];
            rig.write(client, &encode_args(args.map(latin1)));
            let reply: String = rig
                .read_bytes(client)
                .iter()
                .map(|byte| char::from(*byte))
                .collect();
            // The captured Redis 7.2.6 returns errors for these scripts. Shoal runs them, as Redis
            // 8.8 and Valkey 9.1 do.
            let expected = match (script, version) {
                ("return type(os)", _) => Some("$5\r\ntable\r\n"),
                (XREAD_BLOCK, "2") => Some("$-1\r\n"),
                (XREAD_BLOCK, _) => Some("_\r\n"),
                _ => entry[field].as_str(),
            };
            // Leave out the function that `cjson` has gained since the capture.
            let reply = match reply.split_once("$26\r\ndecode_array_with_array_mt\r\n") {
                Some((before, after)) => before.replacen("*14", "*13", 1) + after,
                None => reply,
            };
            assert_eq!(Some(&*reply), expected, "RESP{version}: {script}");
        }
    }
}

#[test]
fn script_effects_propagate_atomically() {
    let (mut rig, client, replica) = with_replica();
    for (script, propagated) in [
        ("return redis.call('get', 'a')", ""),
        ("return redis.call('set', 'a', 1)", "SELECT 0 set a 1"),
        (
            "redis.call('incr', 'a') redis.call('set', 'b', 2)",
            "MULTI incr a set b 2 EXEC",
        ),
        ("redis.call('set', 'c', 3) error('no way back')", "set c 3"),
        (
            "redis.set_repl(redis.REPL_NONE) redis.call('set', 'd', 4)",
            "",
        ),
        (
            "redis.set_repl(redis.REPL_AOF) redis.call('set', 'e', 5) redis.set_repl(redis.REPL_ALL) redis.call('set', \
             'f', 6)",
            "MULTI set f 6 EXEC",
        ),
        ("redis.call('del', 'nokey')", ""),
    ] {
        call(&mut rig, client, &["EVAL", script, "0"]);
        assert_eq!(stream(&mut rig, replica), propagated, "{script}");
    }
    rig.multi(client, &["SET x 1"]);
    call(
        &mut rig,
        client,
        &["EVAL", "redis.call('set', 'y', 2)", "0"],
    );
    rig.ask(client, "EXEC");
    assert_eq!(stream(&mut rig, replica), "MULTI SET x 1 set y 2 EXEC");
}

#[test]
fn function_load_propagates_but_script_load_does_not() {
    let (mut rig, client, replica) = with_replica();
    let library =
        "#!lua name=lib\nredis.register_function('f', function(keys, argv) return argv[1] end)";
    call(&mut rig, client, &["SCRIPT", "LOAD", "return 1"]);
    assert_eq!(stream(&mut rig, replica), "");
    assert_eq!(
        call(&mut rig, client, &["FUNCTION", "LOAD", library]),
        "$3\r\nlib\r\n"
    );
    assert!(stream(&mut rig, replica).contains("FUNCTION LOAD #!lua name=lib"));
    assert_eq!(
        call(&mut rig, client, &["FCALL", "F", "0", "x"]),
        "$1\r\nx\r\n"
    );
    rig.write(client, &encode_args(["FUNCTION", "DUMP"]));
    let dump = rig.read_bytes(client);
    let start = dump
        .iter()
        .position(|byte| *byte == b'\n')
        .expect("a length")
        + 1;
    rig.expect(client, "FUNCTION FLUSH", "+OK\r\n");
    assert_eq!(
        rig.call(
            client,
            &[b"FUNCTION", b"RESTORE", &dump[start..dump.len() - 2]]
        ),
        "+OK\r\n"
    );
    assert_eq!(
        call(&mut rig, client, &["FCALL", "f", "0", "y"]),
        "$1\r\ny\r\n"
    );
    rig.expect(client, "FUNCTION DELETE lib", "+OK\r\n");
    assert_eq!(
        call(&mut rig, client, &["FCALL", "f", "0"]),
        "-ERR Function not found\r\n"
    );
}

#[test]
fn library_code_cannot_access_globals_at_load_time() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    let mut load = |line: &str| {
        let library = format!("#!lua name=lib\n{line}");
        call(&mut rig, client, &["FUNCTION", "LOAD", &library])
    };
    // A Redis replica would reject a function library that reads these globals while it loads, so a
    // Shoal primary must reject it too.
    for name in ["math", "pairs", "cjson", "getmetatable", "_G", "KEYS"] {
        assert_eq!(
            load(&format!("local x = {name}")),
            format!(
                "-ERR Error registering functions: ERR user_function:2: Script attempted to access nonexistent global \
                 variable '{name}'\r\n"
            )
        );
    }
    assert_eq!(
        load("x = 1"),
        "-ERR Error registering functions: ERR user_function:2: Attempt to modify a readonly table\r\n"
    );
    let late = "redis.register_function('f', function() return type(math) .. type(redis.call) .. _G._VERSION end)";
    assert_eq!(load(late), "$3\r\nlib\r\n");
    assert_eq!(
        call(&mut rig, client, &["FCALL", "f", "0"]),
        "$20\r\ntablefunctionLua 5.1\r\n"
    );
}

#[test]
fn slow_script_causes_busy_errors_until_script_kill() {
    let (mut rig, [client, other]) = Rig::standalone("busy-reply-threshold 100").with_clients();
    assert_eq!(
        call(&mut rig, client, &["EVAL", "while true do end", "0"]),
        ""
    );
    // Other clients wait until `busy-reply-threshold` is reached.
    rig.expect(other, "PING", "");
    rig.advance_ms(99);
    rig.expect_output(other, "");
    rig.advance_ms(2);
    let busy = "-BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.\r\n";
    rig.expect_output(other, busy);
    rig.expect(other, "SET a 1", busy);
    rig.expect(other, "FUNCTION KILL", busy);
    rig.expect(other, "SCRIPT KILL", "+OK\r\n");
    rig.advance_ms(2);
    assert!(
        rig.read(client)
            .starts_with("-ERR Script killed by user with SCRIPT KILL... script: ")
    );
    rig.expect(other, "PING", "+PONG\r\n");
    let expected = "-NOTBUSY No scripts in execution right now.\r\n";
    rig.expect(other, "SCRIPT KILL", expected);
}

#[test]
fn script_kill_after_write_returns_unkillable() {
    let (mut rig, [client, other]) = Rig::standalone("busy-reply-threshold 10").with_clients();
    let script =
        "redis.call('set', 'a', 1) for _ = 1, 30000000 do end return redis.call('incr', 'a')";
    assert_eq!(call(&mut rig, client, &["EVAL", script, "0"]), "");
    rig.advance_ms(11);
    rig.expect_prefix(other, "SCRIPT KILL", "-UNKILLABLE ");
    // Other clients cannot read the value that the unfinished script has written.
    rig.expect_prefix(other, "GET a", "-BUSY ");
    rig.advance_ms(200);
    rig.expect_output(client, ":2\r\n");
    rig.expect(other, "GET a", "$1\r\n2\r\n");
}

/// The clock is frozen during a script for consistency, but some scripts poll `TIME` in a loop.
#[test]
#[ignore = "slow"]
fn time_command_in_a_script_returns_a_frozen_time_unless_the_script_is_slow() {
    let (mut rig, [client]) = Rig::standalone("busy-reply-threshold 10").with_clients();
    let now = "local function now() local t = redis.call('time') return t[1] * 1000000 + t[2] end ";
    let still = format!("{now} local start = now() for _ = 1, 1000 do end return now() - start");
    assert_eq!(call(&mut rig, client, &["EVAL", &still, "0"]), ":0\r\n");
    let waits = format!("{now} local start = now() while now() < start + 20000 do end return 1");
    assert_eq!(call(&mut rig, client, &["EVAL", &waits, "0"]), "");
    rig.advance_ms(19);
    rig.expect_output(client, "");
    rig.advance_ms(5);
    rig.expect_output(client, ":1\r\n");
}

/// Asserts that the control plane was sent `request`, and returns `reply` to the data plane.
fn answer_cluster(rig: &mut Rig, request: &str, reply: &str) {
    let forwarded = rig
        .messages()
        .into_iter()
        .find_map(|message| match message {
            ToControl::Cluster(call) => Some(call),
            _ => None,
        });
    let forwarded = forwarded.expect("a request to the control plane");
    assert_eq!(format!("{:?}", forwarded.request()), request);
    rig.control(ToData::AdminReply {
        ticket: forwarded.ticket(),
        reply: reply.into(),
    });
}

#[test]
fn other_clients_wait_while_a_script_runs_a_cluster_command() {
    let (mut rig, [client, other]) = Rig::cluster(whole_cluster(), "").with_clients();
    let script = "local id = redis.call('CLUSTER', 'MYID') redis.call('SET', KEYS[1], id)
        return {id, redis.pcall('CLUSTER', 'SLOTS')}";
    assert_eq!(call(&mut rig, client, &["EVAL", script, "1", "k"]), "");
    assert_eq!(
        rig.ask(other, "GET k"),
        "",
        "no other command may run during the script"
    );
    answer_cluster(&mut rig, "MyId", "$2\r\nme\r\n");
    rig.expect_output(client, "");
    answer_cluster(&mut rig, "Slots", "-ERR not now\r\n");
    rig.expect_output(client, "*2\r\n$2\r\nme\r\n-ERR not now\r\n");
    rig.expect_output(other, "$2\r\nme\r\n");
    rig.expect_contains(other, "INFO errorstats", "errorstat_ERR:count=1\r\n");
}

#[test]
fn transaction_waits_for_a_script_that_calls_cluster_info_before_it_continues() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    rig.ask(client, "MULTI");
    call(
        &mut rig,
        client,
        &["EVAL", "return redis.call('CLUSTER', 'INFO')", "0"],
    );
    rig.ask(client, "INCR k");
    assert!(!rig.ask(client, "EXEC").contains(":1"));
    answer_cluster(&mut rig, "Info", "$2\r\nup\r\n");
    assert!(rig.read(client).ends_with("$2\r\nup\r\n:1\r\n"));
}

#[test]
fn cluster_admin_commands_are_rejected_in_scripts() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    for command in ["'ADDSLOTS', 1", "'RESET'", "'FAILOVER'", "'MEET', 'a', 1"] {
        let script = format!("return redis.call('CLUSTER', {command})");
        let answer = call(&mut rig, client, &["EVAL", &script, "0"]);
        assert_contains(&answer, "not allowed from script");
    }
}

/// A script that calls `CLUSTER` waits for the control plane's reply, which a slow disk can delay.
/// `SCRIPT KILL` must work during that wait.
#[test]
fn script_waiting_for_reply_to_cluster_command_can_be_killed() {
    let mut rig = Rig::cluster(whole_cluster(), "busy-reply-threshold 100");
    let (client, other) = (rig.client(), rig.client());
    let script = "return redis.call('CLUSTER', 'NODES')";
    call(&mut rig, client, &["EVAL", script, "0"]);
    rig.advance_ms(200);
    rig.expect_prefix(other, "GET k", "-BUSY");
    rig.expect(other, "SCRIPT KILL", "+OK\r\n");
    rig.advance_ms(10);
    assert!(rig.read(client).contains("killed by user"));
    answer_cluster(&mut rig, "Nodes", "$1\r\nx\r\n");
    assert_eq!(
        (rig.read(client), rig.ask(other, "GET k")),
        (String::new(), "$-1\r\n".into())
    );
}

fn sha_of(script: &str) -> String {
    String::from_utf8_lossy(&shoal_script::sha1_hex(script.as_bytes())).into_owned()
}

#[test]
fn eval_beyond_500_scripts_evicts_least_recently_used() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    let script = |n: usize| format!("return({n})");
    call(&mut rig, client, &["SCRIPT", "LOAD", &script(0)]);
    for n in 0..=500 {
        call(&mut rig, client, &["EVAL", &script(n), "0"]);
    }
    // A script that does not compile evicts nothing.
    call(&mut rig, client, &["EVAL", "return(", "0"]);
    rig.expect_contains(client, "INFO", "evicted_scripts:0\r\n");
    call(&mut rig, client, &["SCRIPT", "LOAD", &script(1)]);
    call(&mut rig, client, &["EVALSHA", &sha_of(&script(2)), "0"]);
    call(&mut rig, client, &["EVAL", &script(3), "0"]);
    for n in 501..=503 {
        call(&mut rig, client, &["EVAL_RO", &script(n), "0"]);
    }
    for (n, kept) in [(4, 0), (5, 0), (0, 1), (1, 1), (2, 1), (3, 1), (6, 1)] {
        let reply = call(&mut rig, client, &["SCRIPT", "EXISTS", &sha_of(&script(n))]);
        assert_eq!(reply, format!("*1\r\n:{kept}\r\n"), "script {n}");
    }
    for n in 504..1100 {
        call(&mut rig, client, &["EVAL", &script(n), "0"]);
    }
    let mut evalsha = |n| call(&mut rig, client, &["EVALSHA", &sha_of(&script(n)), "0"]);
    assert_eq!([evalsha(0), evalsha(1)], [":0\r\n", ":1\r\n"]);
    assert!(evalsha(2).starts_with("-NOSCRIPT "));
    let info = rig.ask(client, "INFO");
    assert_contains(&info, "number_of_cached_scripts:502\r\n");
    assert_contains(&info, "evicted_scripts:598\r\n");
    rig.ask(client, "SCRIPT FLUSH");
    assert_eq!(call(&mut rig, client, &["EVAL", &script(2), "0"]), ":2\r\n");
    rig.expect_contains(client, "INFO", "evicted_scripts:598\r\n");
    rig.ask(client, "CONFIG RESETSTAT");
    rig.expect_contains(client, "INFO", "evicted_scripts:0\r\n");
}

/// Runs `body` as a script and as a function, and returns both replies.
fn eval_and_fcall(rig: &mut Rig, client: ClientId, body: &str) -> [String; 2] {
    let library = format!("#!lua name=l\nserver.register_function('f', function() {body} end)");
    let loaded = call(rig, client, &["FUNCTION", "LOAD", "REPLACE", &library]);
    assert_eq!(loaded, "$1\r\nl\r\n");
    [["EVAL", body, "0"], ["FCALL", "f", "0"]].map(|args| call(rig, client, &args))
}

#[test]
fn server_is_alias_of_redis_in_scripts_and_functions() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    let body = "return {server == redis, server.call('ping')}";
    let replies = eval_and_fcall(&mut rig, client, body);
    assert_eq!(replies, ["*2\r\n:1\r\n+PONG\r\n"; 2]);
}

#[test]
fn os_clock_in_a_lua_script_uses_the_clock_that_the_application_provides() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    let mut nanos = 0;
    rig.plane.set_stopwatch(Box::new(move || {
        nanos += 250_000;
        nanos
    }));
    let body = "local start, n = os.clock(), 1 \
                while os.clock() - start < 0.0009 do n = n + 1 end return n";
    assert_eq!(eval_and_fcall(&mut rig, client, body), [":4\r\n"; 2]);
}

/// The default applies unless `set_stopwatch` is called.
#[test]
fn lua_os_clock_advances_with_server_time_by_default() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    let script = "local start = os.clock() while os.clock() == start do end return 1";
    assert_eq!(call(&mut rig, client, &["EVAL", script, "0"]), "");
    rig.advance_ms(10);
    rig.expect_output(client, ":1\r\n");
}

#[test]
fn blocking_command_in_script_replies_without_blocking() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    rig.ask(client, "XADD s 1-1 f v");
    rig.ask(client, "XGROUP CREATE s g $");
    for (command, expected) in [
        ("XREAD BLOCK 0 STREAMS s $", "$-1\r\n"),
        ("XREAD BLOCK 0 STREAMS s 0", "*1\r\n*2\r\n$1\r\ns\r\n"),
        ("XREADGROUP GROUP g c BLOCK 0 STREAMS s >", "$-1\r\n"),
        ("WAITAOF 0 1 0", "*2\r\n:0\r\n:0\r\n"),
    ] {
        let body = format!("return redis.call('{}')", command.replace(' ', "','"));
        for reply in eval_and_fcall(&mut rig, client, &body) {
            assert!(reply.starts_with(expected), "{command}: {reply}");
        }
    }
    rig.ask(client, "CONFIG SET encoding-version 7.0");
    let reply = call(&mut rig, client, &["EVAL", XREAD_BLOCK, "0"]);
    assert_contains(&reply, "not allowed with BLOCK option");
}

#[test]
fn touch_in_script_or_transaction_resets_idle_time_despite_client_no_touch() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    rig.ask(client, "MSET script 1 transaction 1 read 1");
    rig.ask(client, "CLIENT NO-TOUCH ON");
    rig.advance_ms(5000);
    let body = "redis.call('TOUCH', 'script') redis.call('GET', 'read')";
    eval_and_fcall(&mut rig, client, body);
    rig.ask_all(client, &["MULTI", "TOUCH transaction", "GET read", "EXEC"]);
    for (key, idle) in [("script", 0), ("transaction", 0), ("read", 5)] {
        let expected = format!(":{idle}\r\n");
        rig.expect(client, &format!("OBJECT IDLETIME {key}"), &expected);
    }
}

/// Scripts cache the slot of the last key, which must not apply to a key that only resembles it.
#[test]
fn similar_keys_of_a_script_are_each_routed_to_their_own_slot() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    let long = format!("{}{{a}}", "x".repeat(300));
    let short = " a ab {a} {a}b {ab} {a {} {}a {}{a} b{a} {{a}} }{a}".split(' ');
    let keys = Vec::from_iter(short.chain([&*long]));
    let slot = |key: &str| shoal_slots::Slot::of_key(key.as_bytes());
    let set = "#!lua\nreturn redis.call('SET', ARGV[1], 'v')";
    for first in &keys {
        for second in &keys {
            let declared = call(&mut rig, client, &["EVAL", "return 1", "2", first, second]);
            let called = call(&mut rig, client, &["EVAL", set, "1", first, second]);
            if slot(first) == slot(second) {
                assert_eq!([declared, called], [":1\r\n", "+OK\r\n"]);
                assert_eq!(call(&mut rig, client, &["DEL", second]), ":1\r\n");
            } else {
                assert!(declared.starts_with("-CROSSSLOT"), "{first} {second}");
                assert!(called.contains("the same slot"), "{first} {second}");
            }
        }
    }
}

#[test]
fn eval_after_a_rejected_eval_runs_its_own_script() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    assert_eq!(call(&mut rig, client, &["EVAL", "return 1", "0"]), ":1\r\n");
    let rejected = call(&mut rig, client, &["EVAL", "return 1", "2", "a", "b"]);
    assert!(rejected.starts_with("-CROSSSLOT"), "{rejected}");
    assert_eq!(call(&mut rig, client, &["EVAL", "return 2", "0"]), ":2\r\n");
}
