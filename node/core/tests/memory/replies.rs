//! A command whose reply is much larger than the stored data must stop building that reply at the
//! client's output buffer or memory limit.

use shoal_core::ClientId;

use crate::MIB;
use crate::allocator::assert_growth_below;
use crate::support::files::{ask, info};
use crate::support::{Rig, encode, encode_args};

const OUTPUT_LIMIT: &str = "client-output-buffer-limit normal 1000000 0 0";
const VALUE_LEN: usize = 100_000;
const GROWTH_MAX: usize = 12 * MIB;

fn server(options: &str) -> (Rig, ClientId) {
    let (mut rig, [client]) = Rig::standalone(options).with_clients();
    let value = "v".repeat(VALUE_LEN);
    for command in [
        format!("SET k {value}"),
        format!("HSET h f {value}"),
        format!("SADD s {value}"),
        format!("ZADD z 1 {value}"),
        format!("XADD x 1-1 f {value}"),
        "XGROUP CREATE x g 0".to_owned(),
        "XREADGROUP GROUP g c STREAMS x >".to_owned(),
        format!("RPUSH l{}", " k".repeat(3000)),
    ] {
        assert!(!rig.ask(client, &command).starts_with('-'));
    }
    (rig, client)
}

fn repeated_mget() -> String {
    format!("MGET{}", " k".repeat(300))
}

/// Returns commands whose complete replies have 15 MB or more.
fn amplifying_commands() -> Vec<String> {
    let times = |argument: &str| argument.repeat(300);
    vec![
        repeated_mget(),
        format!("HMGET h{}", times(" f")),
        format!("HGETEX h FIELDS 300{}", times(" f")),
        "SORT l BY nosort LIMIT 0 300 GET *".to_owned(),
        format!("SORT l BY nosort{}", " GET missing".repeat(1000)),
        format!("XREAD STREAMS{}{}", times(" x"), times(" 0")),
        format!("XREADGROUP GROUP g c STREAMS{}{}", times(" x"), times(" 0")),
        format!("XCLAIM x g c 0{}", times(" 1-1")),
        "SRANDMEMBER s -300".to_owned(),
        "HRANDFIELD h -300 WITHVALUES".to_owned(),
        "ZRANDMEMBER z -300".to_owned(),
        format!("COMMAND DOCS{}", " cluster".repeat(5000)),
    ]
}

fn eval(script: &str) -> Vec<u8> {
    encode_args(["EVAL", script, "0"])
}

/// Pipelines `request` and a `SET`. Asserts that the client is disconnected without a reply, that
/// the `SET` does not run, and that memory grows by less than `GROWTH_MAX`.
#[track_caller]
fn assert_disconnected(rig: &mut Rig, case: &str, request: &[u8]) {
    let client = rig.client();
    let request = [request, &encode("SET after 1")].concat();
    let reply = assert_growth_below(GROWTH_MAX, case, || {
        let reply = rig.send(client, &request);
        rig.advance_ms(100);
        reply + &rig.read(client)
    });
    assert!(rig.closed.contains(&client), "{case}");
    assert_eq!(reply.len(), 0, "{case}");
    rig.disconnect(client);
    let other = rig.client();
    assert_eq!(rig.ask(other, "EXISTS after"), ":0\r\n", "{case}");
}

#[test]
fn client_is_disconnected_before_a_reply_that_exceeds_its_memory_limit_is_built() {
    for (options, counter) in [
        (OUTPUT_LIMIT, "client_output_buffer_limit_disconnections"),
        ("maxmemory-clients 1mb", "evicted_clients"),
    ] {
        let (mut rig, _) = server(options);
        let commands = amplifying_commands();
        for command in &commands {
            assert_disconnected(&mut rig, &format!("{command:.30}"), &encode(command));
        }
        assert_eq!(info(&mut rig, counter), commands.len().to_string());
    }
}

#[test]
fn transaction_runs_all_commands_even_if_its_reply_exceeds_the_output_buffer_limit() {
    let (mut rig, client) = server(OUTPUT_LIMIT);
    let mget = repeated_mget();
    let request = ["MULTI", &mget, "INCR n", &mget, "INCR n", "EXEC"].map(encode);
    assert_disconnected(&mut rig, "EXEC", &request.concat());
    assert_eq!(rig.ask(client, "GET n"), "$1\r\n2\r\n");
}

#[test]
fn script_result_over_limit_disconnects_client_early() {
    let (mut rig, _) = server(OUTPUT_LIMIT);
    let repeat = "local v, t = redis.call('GET', 'k'), {} for i = 1, 300 do t[i] = v end return t";
    for script in [
        repeat,
        &format!("for i = 1, 3e6 do end {repeat}"),
        "local t = {} for i = 1, 21 do t = {t, t} end return t",
    ] {
        assert_disconnected(&mut rig, script, &eval(script));
    }
}

#[test]
fn redis_pcall_returns_an_error_if_the_reply_would_be_too_large() {
    let (mut rig, client) = server(OUTPUT_LIMIT);
    for command in amplifying_commands() {
        let case = format!("{command:.30}");
        let request = format!("EVAL return(redis.pcall(unpack(ARGV))) 0 {command}");
        let reply = assert_growth_below(GROWTH_MAX, &case, || ask(&mut rig, client, &request));
        let refused = reply.starts_with("-ERR The reply is too large");
        assert!(refused, "{case}: {reply:.80}");
    }
    assert!(rig.closed.is_empty());
}

#[test]
fn redis_call_in_script_can_return_more_than_the_client_output_buffer_limit() {
    let (mut rig, client) = server(OUTPUT_LIMIT);
    rig.ask(client, "SETRANGE large 2999999 v");
    let reply = rig.send(client, &eval("return #redis.call('MGET', 'large', 'k')[1]"));
    assert_eq!(reply, ":3000000\r\n");
}

#[test]
fn reply_skipped_by_client_reply_does_not_count_toward_output_buffer_limit() {
    let (mut rig, client) = server(OUTPUT_LIMIT);
    rig.ask(client, "CLIENT REPLY SKIP");
    let reply = assert_growth_below(GROWTH_MAX, "MGET", || rig.ask(client, &repeated_mget()));
    assert_eq!(reply, "");
    assert_eq!(rig.ask(client, "PING"), "+PONG\r\n");
}

/// `CLIENT NO-EVICT` lifts `maxmemory-clients`. Subscribers have their own output buffer limit.
#[test]
fn client_receives_a_large_reply_if_it_is_exempt_from_the_normal_memory_limits() {
    let subscriber = format!("{OUTPUT_LIMIT}\nclient-output-buffer-limit pubsub 8mb 0 0");
    for (options, exemption) in [
        ("maxmemory-clients 1mb", "CLIENT NO-EVICT ON"),
        (&subscriber, "SUBSCRIBE channel"),
    ] {
        let (mut rig, client) = server(options);
        rig.ask(client, "HELLO 3");
        rig.ask(client, exemption);
        let reply = rig.ask(client, &format!("MGET{}", " k".repeat(30)));
        assert_eq!(reply.matches("$100000\r\n").count(), 30, "{exemption}");
    }
}

#[test]
fn sort_does_not_copy_a_large_sort_key_that_all_elements_share() {
    let (mut rig, client) = server("");
    let sort = "SORT l BY * ALPHA LIMIT 0 1";
    let reply = assert_growth_below(MIB, sort, || rig.ask(client, sort));
    assert_eq!(reply, "*1\r\n$1\r\nk\r\n");
}
