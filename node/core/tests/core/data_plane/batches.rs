//! Optimizations of command execution must not change any reply. These tests compare reading ahead
//! in a pipeline, executing the input of several clients in one batch, and executing inline on an
//! I/O thread with executing one request at a time.

use std::collections::BTreeSet;

use proptest::prelude::*;
use shoal_core::{ClientId, ClientInput, DataPlane, PreparedInputs};
use shoal_resp::RequestBatch;

use crate::support::{Rig, encode, encode_args, whole_cluster};

/// Ordinary commands first, then commands that change the state of the connection or server.
const PIECES: [&str; 44] = [
    "SET a 1",
    "SET b x",
    "SET {a}c y",
    "GET a",
    "GET b",
    "INCR a",
    "INCR b",
    "MGET a {a}c",
    "MSET a 5 {a}c 6",
    "MGET a b",
    "DEL a",
    "HSET h f v",
    "GET h",
    "RPUSH l 1 2",
    "DEL l",
    "BLPOP l 0.01",
    "MULTI",
    "EXEC",
    "GET",
    "GET a b",
    "NOSUCH x",
    "PING",
    "AUTH secret",
    "AUTH wrong",
    "HELLO 3",
    "HELLO 2",
    "HELLO 3 AUTH default secret",
    "CLIENT REPLY OFF",
    "CLIENT REPLY ON",
    "CLIENT REPLY SKIP",
    "SELECT 1",
    "SELECT 0",
    "READONLY",
    "READWRITE",
    "ASKING",
    "RESET",
    "WAIT 1 1000",
    "CONFIG SET requirepass other",
    "BLMOVE l m LEFT LEFT 0.5",
    "BLPOP m l 1.5",
    "WATCH a b",
    "UNWATCH",
    "DISCARD",
    "QUIT",
];
const RAW: [&[u8]; 6] = [
    b"PING\r\n",
    b"*0\r\n",
    b"\r\n",
    b"GET \"a\"\r\n",
    b"*11\r\n$4\r\nMGET\r\n$1\r\na\r\n$1\r\na\r\n$1\r\na\r\n$1\r\na\r\n$1\r\na\r\n$1\r\na\r\n$1\r\na\r\n$1\r\na\r\n$1\r\na\r\n$1\r\na\r\n",
    b"*1\r\n$x\r\n",
];

fn piece() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        // Favor the first 22 commands, which never close the connection or change its settings, so
        // that few pipelines end early.
        6 => (0..22usize).prop_map(|n| encode(PIECES[n])),
        3 => (22..PIECES.len()).prop_map(|n| encode(PIECES[n])),
        1 => (0..RAW.len()).prop_map(|n| RAW[n].to_vec()),
    ]
}

fn may_block(piece: &[u8]) -> bool {
    let names = ["BLPOP", "BLMOVE", "WAIT"];
    names.iter().any(|name| {
        piece
            .windows(name.len())
            .any(|part| part == name.as_bytes())
    })
}

fn pipeline() -> impl Strategy<Value = Vec<Vec<u8>>> {
    prop::collection::vec(piece(), 0..100)
}

/// Creates a server, optionally with a password (`locked`) and in cluster mode.
fn rig(locked: bool, clustered: bool) -> Rig {
    let text = if locked { "requirepass secret" } else { "" };
    if clustered {
        Rig::cluster(whole_cluster(), text)
    } else {
        Rig::standalone(text)
    }
}

fn outcome(rig: &mut Rig, client: ClientId) -> (String, bool) {
    (rig.read(client), rig.closed.contains(&client))
}

/// Sends each element of `reads` as one input from a single client. Returns the replies and whether
/// the client was disconnected. Replies are read only at the end, because unread output counts
/// toward the limit of an unauthenticated client.
fn run<'a>(mut rig: Rig, reads: impl IntoIterator<Item = &'a [u8]>) -> (String, bool) {
    let client = rig.client();
    for bytes in reads {
        rig.write(client, bytes);
        rig.drain();
    }
    rig.advance_ms(2000);
    outcome(&mut rig, client)
}

/// Prepares the inputs as an I/O thread does, and then calls `execute`.
fn with_prepared<R>(
    plane: &mut DataPlane,
    prepared: &mut PreparedInputs,
    (buffer, inputs): (&[u8], &[ClientInput]),
    execute: impl FnOnce(&mut DataPlane) -> R,
) -> R {
    prepared.prepare(buffer, inputs);
    while prepared.wants_addresses() {
        plane.find_addresses(prepared);
        prepared.prefetch();
    }
    plane.with_prepared(buffer, prepared, execute)
}

/// Like `run`, but executes each read inline on another thread. The calling thread acts as the data
/// thread and finishes any deferred work.
fn run_inline<'a>(mut rig: Rig, reads: impl IntoIterator<Item = &'a [u8]>) -> (String, bool) {
    let client = rig.client();
    let prepared = &mut PreparedInputs::default();
    for bytes in reads {
        let (now, range) = (rig.now, 0..bytes.len());
        let inputs = &[ClientInput { client, range }];
        let plane = &mut rig.plane;
        if !plane.can_execute_inline() {
            let execute = |plane: &mut DataPlane| plane.handle_inputs(now, bytes, inputs);
            with_prepared(plane, prepared, (bytes, inputs), execute);
        } else {
            let execute = |plane: &mut DataPlane| plane.handle_inputs_inline(now, bytes, inputs);
            let execute_inline = || with_prepared(plane, prepared, (bytes, inputs), execute);
            let has_deferred_work = std::thread::scope(|scope| {
                scope
                    .spawn(execute_inline)
                    .join()
                    .expect("inline execution should not panic")
            });
            if has_deferred_work {
                rig.plane.catch_up(now);
            }
        }
        rig.drain();
    }
    rig.advance_ms(2000);
    outcome(&mut rig, client)
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn pipeline_replies_match_sequential_execution(
        pieces in pipeline(),
        locked in any::<bool>(),
        clustered in any::<bool>(),
    ) {
        let expected = run(rig(locked, clustered), pieces.iter().map(Vec::as_slice));
        prop_assert_eq!(run(rig(locked, clustered), [&pieces.concat()[..]]), expected);
    }

    #[test]
    fn commands_on_io_thread_get_same_replies_as_on_data_thread(
        reads in prop::collection::vec(prop::collection::vec(piece(), 1..6), 0..20),
        locked in any::<bool>(),
        clustered in any::<bool>(),
    ) {
        let reads: Vec<Vec<u8>> = reads.iter().map(|pieces| pieces.concat()).collect();
        let expected = run(rig(locked, clustered), reads.iter().map(Vec::as_slice));
        let answers = run_inline(rig(locked, clustered), reads.iter().map(Vec::as_slice));
        prop_assert_eq!(answers, expected);
    }

    #[test]
    fn multi_client_batch_replies_match_sequential_execution(
        requests in prop::collection::vec((0..5usize, prop::collection::vec(piece(), 1..4), 0..6usize), 1..90),
        is_prepared in any::<bool>(),
        locked in any::<bool>(),
        clustered in any::<bool>(),
    ) {
        let (mut together, mut apart) = (rig(locked, clustered), rig(locked, clustered));
        let clients: Vec<_> = (0..5).map(|_| (together.client(), apart.client())).collect();
        let (mut buffer, mut inputs) = (Vec::new(), Vec::new());
        let mut blocked = BTreeSet::new();
        for (sender, mut pieces, cut) in requests {
            // In a batch, an unblocked client resumes after all other inputs; with separate calls,
            // it resumes earlier. Both orders are valid, so send nothing after a blocking command.
            if blocked.contains(&sender) {
                continue;
            }
            if let Some(position) = pieces.iter().position(|piece| may_block(piece)) {
                pieces.truncate(position + 1);
                blocked.insert(sender);
            }
            // Truncate some inputs, so that the client's next input starts mid-request.
            let mut bytes = pieces.concat();
            bytes.truncate(bytes.len().saturating_sub(cut));
            let start = buffer.len();
            buffer.extend_from_slice(&bytes);
            inputs.push(ClientInput { client: clients[sender].0, range: start..buffer.len() });
            apart.write(clients[sender].1, &bytes);
        }
        let (now, prepared) = (together.now, &mut PreparedInputs::default());
        if is_prepared {
            // The first use only learns the settings.
            together.plane.with_prepared(&[], prepared, |_| ());
        }
        let execute = |plane: &mut DataPlane| plane.handle_inputs(now, &buffer, &inputs);
        with_prepared(&mut together.plane, prepared, (&buffer, &inputs), execute);
        for rig in [&mut together, &mut apart] {
            rig.drain();
            rig.advance_ms(2000);
        }
        for (here, there) in clients {
            let expected = outcome(&mut apart, there);
            prop_assert_eq!(outcome(&mut together, here), expected);
        }
    }
}

#[test]
fn io_thread_leaves_flushall_and_all_later_commands_to_the_data_thread() {
    let (mut rig, [client]) = Rig::standalone("save 1 1").with_clients();
    let requests = ["SET a 1", "FLUSHALL", "EVAL return{1} 0", "GET a"].map(encode);
    for bytes in &requests {
        let input = ClientInput {
            client,
            range: 0..bytes.len(),
        };
        rig.plane.handle_inputs_inline(rig.now, bytes, &[input]);
    }
    rig.expect_output(client, "+OK\r\n");
    assert!(!rig.plane.can_execute_inline());
    rig.plane.catch_up(rig.now);
    rig.expect_output(client, "+OK\r\n*1\r\n:1\r\n$-1\r\n");
}

#[test]
fn rpush_on_an_io_thread_serves_a_blocked_client_before_the_next_command_runs() {
    let (mut rig, [worker, client]) = Rig::standalone("").with_clients();
    rig.block(worker, "BLPOP jobs 0");
    assert!(rig.plane.can_execute_inline());
    let requests = ["SET a 1", "RPUSH jobs x", "LLEN jobs"]
        .map(encode)
        .concat();
    let input = ClientInput {
        client,
        range: 0..requests.len(),
    };
    assert!(rig.plane.handle_inputs_inline(rig.now, &requests, &[input]));
    rig.expect_output(client, "+OK\r\n:1\r\n");
    rig.plane.catch_up(rig.now);
    rig.expect_output(client, ":0\r\n");
    rig.expect_output(worker, "*2\r\n$4\r\njobs\r\n$1\r\nx\r\n");
}

/// Covers input that an I/O thread defers to the data thread. An incomplete argument does count.
#[test]
fn long_pipeline_of_complete_commands_does_not_count_toward_maxmemory_clients() {
    for (rest, is_evicted) in [("", false), ("*2\r\n$4\r\nECHO\r\n$300000\r\n", true)] {
        let (mut rig, [client]) = Rig::standalone("maxmemory-clients 200000").with_clients();
        rig.expect(client, "CLIENT REPLY OFF", "");
        let requests = [encode("PING").repeat(20_000), rest.into()].concat();
        let input = ClientInput {
            client,
            range: 0..requests.len(),
        };
        assert!(rig.plane.handle_inputs_inline(rig.now, &requests, &[input]));
        rig.plane.catch_up(rig.now);
        rig.drain();
        assert_eq!(rig.closed.contains(&client), is_evicted, "{rest:?}");
    }
}

#[test]
fn commands_run_in_arrival_order_when_io_thread_hands_work_to_data_thread() {
    let execute_inline = |rig: &mut Rig, requests: &[(ClientId, &str)]| {
        let (mut buffer, mut inputs) = (Vec::new(), Vec::new());
        for &(client, text) in requests {
            let start = buffer.len();
            buffer.extend(encode(text));
            let range = start..buffer.len();
            inputs.push(ClientInput { client, range });
        }
        assert!(rig.plane.handle_inputs_inline(rig.now, &buffer, &inputs));
    };
    let (mut rig, [worker, one, other]) = Rig::standalone("").with_clients();
    rig.block(worker, "BLPOP jobs 0");
    execute_inline(&mut rig, &[(one, "RPUSH jobs x")]);
    // The I/O thread deferred serving the blocked client. Another client's `LPOP` reaches the data
    // thread first, but must not take the element.
    rig.expect(other, "LPOP jobs", "$-1\r\n");
    rig.expect_output(worker, "*2\r\n$4\r\njobs\r\n$1\r\nx\r\n");

    execute_inline(&mut rig, &[(one, "FLUSHALL"), (other, "SET a 1")]);
    rig.expect(worker, "EXISTS a", ":1\r\n");
}

/// Before `AUTH`, the command would exceed the argument limit for unauthenticated clients.
#[test]
fn command_with_many_arguments_is_accepted_when_pipelined_right_after_auth() {
    let (mut rig, [client]) = Rig::standalone("requirepass secret").with_clients();
    let long = format!("MGET{}", " a".repeat(20));
    let pipeline = [encode("PING"), encode("AUTH secret"), encode(&long)].concat();
    let answer = rig.send(client, &pipeline);
    assert!(
        answer.starts_with("-NOAUTH Authentication required.\r\n+OK\r\n*20\r\n"),
        "{answer}"
    );
}

#[test]
fn command_with_many_arguments_is_rejected_once_reset_has_logged_the_client_out() {
    let (mut rig, [client]) = Rig::standalone("requirepass secret").with_clients();
    rig.ask(client, "AUTH secret");
    let long = format!("MGET{}", " a".repeat(20));
    let pipeline = [encode("RESET"), encode(&long), encode("PING")].concat();
    assert_eq!(
        rig.send(client, &pipeline),
        "+RESET\r\n-ERR Protocol error: unauthenticated multibulk length\r\n"
    );
    assert!(rig.closed.contains(&client));
}

#[test]
fn protocol_error_in_pipeline_executes_only_preceding_commands() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    let front = [encode("SET a 1"), encode("GET a")].concat();
    let pipeline = [front, b"*1\r\n$x\r\n".to_vec(), encode("SET a 2")].concat();
    assert_eq!(
        rig.send(client, &pipeline),
        "+OK\r\n$1\r\n1\r\n-ERR Protocol error: invalid bulk length\r\n"
    );
    let other = rig.client();
    rig.expect(other, "GET a", "$1\r\n1\r\n");
}

#[test]
fn input_that_was_prepared_for_other_settings_is_parsed_again() {
    let long = format!("SET long {}", "x".repeat(1_050_000));
    let buffer = ["SET a 1", "GET a", &long].map(encode).concat();
    let options = "commandlog-request-larger-than -1";
    for (seed, limit, last) in [(2, "512mb", "+OK"), (1, "1mb", "-ERR Protocol error")] {
        let mut prepared = PreparedInputs::default();
        Rig::seeded(options, 1)
            .plane
            .with_prepared(&[], &mut prepared, |_| ());
        let rig = Rig::seeded(&format!("{options}\nproto-max-bulk-len {limit}"), seed);
        let (mut rig, [client, other]) = rig.with_clients();
        let (now, range) = (rig.now, 0..buffer.len());
        let inputs = &[ClientInput { client, range }];
        let execute = |plane: &mut DataPlane| plane.handle_inputs(now, &buffer, inputs);
        with_prepared(&mut rig.plane, &mut prepared, (&buffer, inputs), execute);
        let replies = rig.read(client);
        assert!(
            replies.starts_with(&format!("+OK\r\n$1\r\n1\r\n{last}")),
            "{replies}"
        );
        rig.expect(other, "GET a", "$1\r\n1\r\n");
    }
}

/// The I/O thread mistakes the value for a full batch, and so also prepares the request after it.
#[test]
fn read_that_starts_inside_a_value_of_requests_does_not_affect_later_input() {
    let tail = encode("GET a").repeat(RequestBatch::CAPACITY);
    let set = encode_args([&b"SET"[..], b"a", &tail[..tail.len() - 2]]);
    let head = &set[..set.len() - tail.len()];
    let next = [tail, encode(&format!("SET b {}", "x".repeat(400)))].concat();
    let (replies, _) = run_inline(rig(false, false), [head, &next, &encode("STRLEN b")]);
    assert_eq!(replies, "+OK\r\n+OK\r\n:400\r\n");
}
