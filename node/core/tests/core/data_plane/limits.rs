//! Limits on client input and output.

use shoal_core::PeerInfo;

use crate::support::{Rig, assert_contains, encode};

const LOCKED: &str = "requirepass secret";

#[test]
fn large_argument_count_or_length_is_a_protocol_error_before_auth() {
    for (bytes, error) in [
        (
            &b"*11\r\n"[..],
            "-ERR Protocol error: unauthenticated multibulk length\r\n",
        ),
        (
            b"*1\r\n$16385\r\n",
            "-ERR Protocol error: unauthenticated bulk length\r\n",
        ),
    ] {
        let (mut rig, [client]) = Rig::standalone(LOCKED).with_clients();
        assert_eq!(rig.send(client, bytes), error);
        assert!(rig.closed.contains(&client));

        let authenticated = rig.client();
        rig.expect(authenticated, "AUTH secret", "+OK\r\n");
        assert_eq!(
            rig.send(authenticated, bytes),
            "",
            "after AUTH the header is valid and starts an incomplete request"
        );
        assert!(!rig.closed.contains(&authenticated));
    }
}

#[test]
fn oversized_input_before_auth_disconnects_client() {
    let (mut rig, [client]) = Rig::standalone(LOCKED).with_clients();
    rig.send(client, b"*10\r\n$4\r\nECHO\r\n");
    // One request before `AUTH` (at most ten arguments of 16384 bytes) cannot reach the 1 MiB input
    // limit, but the input pipelined after it can.
    rig.ask(client, "AUTH wrong");
    let junk = vec![b'x'; 64 * 1024];
    for _ in 0..40 {
        rig.send(client, &junk);
    }
    assert!(rig.closed.contains(&client));
}

#[test]
fn argument_limit_for_unauthenticated_clients_ends_right_after_a_pipelined_auth() {
    let (mut rig, [client]) = Rig::standalone(LOCKED).with_clients();
    let keys = ["x"; 20].join(" ");
    let pipeline = [encode("AUTH secret"), encode(&format!("DEL {keys}"))].concat();
    assert_eq!(rig.send(client, &pipeline), "+OK\r\n:0\r\n");
}

#[test]
fn unauthenticated_client_with_unread_errors_is_disconnected() {
    let (mut rig, [client]) = Rig::standalone(LOCKED).with_clients();
    let pipeline = b"GET x\r\n".repeat(1000);
    // The client never reads, and its `NOAUTH` errors must not exhaust memory.
    rig.write(client, &pipeline);
    rig.drain();
    assert!(rig.closed.contains(&client));
    rig.expect_output(client, "");
    assert!(rig.logged("closed for overcoming of output buffer limits"));
}

#[test]
fn pipeline_stops_executing_soon_after_client_exceeds_output_buffer_limit() {
    let mut rig = Rig::standalone("client-output-buffer-limit normal 100000 0 0");
    let client = rig.client();
    let command = format!("SET big {}", "x".repeat(10_000));
    rig.expect(client, &command, "+OK\r\n");
    let get = b"*2\r\n$3\r\nGET\r\n$3\r\nbig\r\n";
    rig.write(client, &get.repeat(10_000));
    rig.drain();
    assert!(rig.closed.contains(&client));
    assert!(rig.logged("closed for overcoming of output buffer limits"));
    // Only the first few pipelined requests were executed before the output limit stopped the
    // client.
    assert!(rig.plane.keyspace().stats().hits < 100);
}

/// Checking the limit only after each batch would let a few large replies exhaust memory.
#[test]
fn pipeline_stops_executing_as_soon_as_its_replies_exceed_a_client_memory_limit() {
    let limits = [
        "client-output-buffer-limit normal 1000000 0 0",
        "maxmemory-clients 1000000",
    ];
    for limit in limits {
        let (mut rig, [client]) = Rig::standalone(limit).with_clients();
        rig.ask(client, &format!("SET big {}", "x".repeat(400_000)));
        let get = encode("GET big");
        rig.write(client, &get.repeat(60));
        rig.drain();
        assert!(rig.closed.contains(&client), "{limit}");
        let hits = rig.plane.keyspace().stats().hits;
        assert!(hits <= 3, "{hits} replies with {limit}");
    }
}

#[test]
fn transaction_over_output_limit_completes_and_disconnects_client() {
    let mut rig = Rig::standalone("client-output-buffer-limit normal 1000000 0 0");
    let (client, other) = (rig.client(), rig.client());
    rig.ask(client, &format!("SET big {}", "x".repeat(400_000)));
    rig.ask(client, "MULTI");
    for _ in 0..20 {
        rig.ask(client, "GET big");
    }
    rig.ask(client, "SET end 1");
    rig.write(client, &encode("EXEC"));
    rig.drain();
    assert!(rig.closed.contains(&client));
    assert_eq!(
        rig.read(client),
        "",
        "no later reply may be mistaken for the reply to EXEC"
    );
    rig.expect(other, "GET end", "$1\r\n1\r\n");
}

#[test]
fn srandmember_and_hrandfield_with_huge_negative_count_stop_at_output_buffer_limit() {
    for (add, draw) in [
        ("SADD c a b c", "SRANDMEMBER c -9000000000000000000"),
        ("HSET c f v", "HRANDFIELD c -4000000000000000000 WITHVALUES"),
    ] {
        let mut rig = Rig::standalone("client-output-buffer-limit normal 100000 0 0");
        let client = rig.client();
        rig.ask(client, add);
        rig.write(client, &encode(draw));
        rig.drain();
        assert!(rig.closed.contains(&client), "{draw}");
        assert!(rig.logged("closed for overcoming of output buffer limits"));
    }
}

#[test]
fn unauthenticated_client_gets_noauth_for_commands_and_wrongpass_for_bad_password() {
    let (mut rig, [client]) = Rig::standalone(LOCKED).with_clients();
    for (command, answer) in [
        ("GET x", "-NOAUTH Authentication required.\r\n"),
        (
            "NOSUCH",
            "-ERR unknown command 'NOSUCH', with args beginning with: \r\n",
        ),
        (
            "AUTH wrong",
            "-WRONGPASS invalid username-password pair or user is disabled.\r\n",
        ),
        (
            "AUTH bob secret",
            "-WRONGPASS invalid username-password pair or user is disabled.\r\n",
        ),
        (
            "HELLO 3",
            "-NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time\r\n",
        ),
        ("AUTH default secret", "+OK\r\n"),
        ("GET x", "$-1\r\n"),
        ("RESET", "+RESET\r\n"),
        ("GET x", "-NOAUTH Authentication required.\r\n"),
    ] {
        rig.expect(client, command, answer);
    }
    let info = {
        rig.ask(client, "AUTH secret");
        rig.ask(client, "INFO errorstats stats")
    };
    assert_contains(&info, "errorstat_NOAUTH:count=3\r\n");
    assert_contains(&info, "acl_access_denied_auth:2\r\n");
}

#[test]
fn auth_without_configured_password_returns_error() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    let expected = "-ERR AUTH <password> called without any password configured";
    rig.expect_prefix(client, "AUTH x", expected);
}

#[test]
fn authenticated_client_over_input_limit_is_disconnected() {
    let argument = [b"$65536\r\n".to_vec(), vec![b'x'; 65536], b"\r\n".to_vec()].concat();
    let large = [b"$2000000\r\n".to_vec(), vec![b'x'; 2_000_000]].concat();
    for (budget, sent, line) in [
        // Complete arguments count as client memory, and a partial one as query buffer.
        ("maxmemory-clients 1mb", &argument, "Evicting client"),
        ("client-query-buffer-limit 1mb", &large, "query buffer"),
    ] {
        let (mut rig, [client]) = Rig::standalone(budget).with_clients();
        rig.send(client, b"*1000000\r\n");
        for _ in 0..20 {
            for piece in sent.chunks(65_536) {
                rig.send(client, piece);
            }
        }
        assert!(rig.closed.contains(&client), "{budget}");
        assert!(rig.logged(line), "{budget}");
    }
}

#[test]
fn command_may_exceed_query_buffer_limit_if_each_argument_is_below_it() {
    let (mut rig, [client]) = Rig::standalone("client-query-buffer-limit 1mb").with_clients();
    let long = "x".repeat(700_000);
    let request = encode(&format!("MSET a {long} b {long} c {long}"));
    let mut reply = String::new();
    for piece in request.chunks(100_000) {
        reply += &rig.send(client, piece);
    }
    assert_eq!(reply, "+OK\r\n");
    rig.expect(client, "STRLEN c", ":700000\r\n");
}

#[test]
fn query_buffer_overflow_sends_error_before_disconnect() {
    let (mut rig, [client]) = Rig::standalone("client-query-buffer-limit 1mb").with_clients();
    let mut reply = String::new();
    for piece in encode(&format!("SET a {}", "x".repeat(3_000_000))).chunks(100_000) {
        reply += &rig.send(client, piece);
    }
    assert_eq!(
        reply,
        "-ERR Protocol error: client-query-buffer-limit exceeded\r\n"
    );
    assert!(rig.closed.contains(&client));
}

#[test]
fn invalid_bulk_lengths_are_rejected() {
    for length in [
        "9223372036854775807",
        "9223372036854775808",
        "+5",
        "-0",
        " 5",
        "05",
        "-1",
        "x",
        "",
    ] {
        let (mut rig, [client]) = Rig::standalone("").with_clients();
        let answer = rig.send(client, format!("*1\r\n${length}\r\n").as_bytes());
        assert_eq!(
            answer, "-ERR Protocol error: invalid bulk length\r\n",
            "{length}"
        );
        assert!(rig.closed.contains(&client));
    }
}

#[test]
fn inline_request_checks_length_and_quotes() {
    for (bytes, answer) in [
        (
            b"SET \"k\r\n".to_vec(),
            "-ERR Protocol error: unbalanced quotes in request\r\n",
        ),
        (
            vec![b'x'; 65 * 1024],
            "-ERR Protocol error: too big inline request\r\n",
        ),
    ] {
        let (mut rig, [client]) = Rig::standalone("").with_clients();
        assert_eq!(rig.send(client, &bytes), answer);
        assert!(rig.closed.contains(&client));
    }
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    assert_eq!(
        rig.send(client, b"ECHO \"\\x41\\x00b\"\r\n"),
        "$3\r\nA\0b\r\n"
    );
}

#[test]
fn http_request_is_disconnected_before_later_commands_run() {
    for bytes in [
        &b"POST / HTTP/1.1\r\nSET k 1\r\n"[..],
        b"GET\r\nHost: example.org\r\nSET k 1\r\n",
    ] {
        let (mut rig, [client]) = Rig::standalone("").with_clients();
        rig.send(client, bytes);
        assert!(rig.closed.contains(&client));
        assert!(rig.logged("Possible SECURITY ATTACK detected."));
        let other = rig.client();
        assert_eq!(
            rig.ask(other, "EXISTS k"),
            ":0\r\n",
            "later commands must not run"
        );
    }
}

#[test]
fn protocol_errors_are_logged_at_most_once_per_second() {
    let mut rig = Rig::standalone("");
    for _ in 0..100 {
        let client = rig.client();
        rig.send(client, b"*x\r\n");
        assert!(rig.closed.contains(&client));
        rig.disconnect(client);
    }
    assert_eq!(rig.count_logged("Protocol error"), 1);
    assert_eq!(rig.plane.clients(), 0);
}

#[test]
fn protocol_error_does_not_affect_next_client() {
    let mut rig = Rig::standalone("");
    for bytes in [
        &b"*2\r\n$3\r\nGET\r\n$x\r\n"[..],
        b"*x\r\n",
        b"*3\r\n$3\r\nSETxx",
        b"SET 'k\r\n",
    ] {
        let bad = rig.client();
        rig.send(bad, bytes);
        assert!(rig.closed.contains(&bad), "{}", bytes.escape_ascii());
        let good = rig.client();
        assert_eq!(
            rig.send(good, b"*2\r\n$4\r\nECHO\r\n$2\r\nhi\r\nPING\r\n"),
            "$2\r\nhi\r\n+PONG\r\n"
        );
    }
}

#[test]
fn protected_mode_and_maxclients_reject_connections() {
    let mut rig = Rig::standalone("maxclients 2");
    let remote = PeerInfo {
        addr: "192.0.2.1:1000".into(),
        ..PeerInfo::default()
    };
    let rejected = rig.plane.connect(rig.now, remote).expect_err("protected");
    assert!(rejected.reply.starts_with(b"-DENIED "));
    let (_first, second) = (rig.client(), rig.client());
    let third = PeerInfo {
        addr: "127.0.0.1:3".into(),
        ..PeerInfo::default()
    };
    let rejected = rig.plane.connect(rig.now, third).expect_err("full");
    assert_eq!(rejected.reply, b"-ERR max number of clients reached\r\n");
    rig.expect_contains(second, "INFO stats", "rejected_connections:2\r\n");
}

#[test]
fn client_over_output_buffer_limit_is_disconnected() {
    let mut rig = Rig::standalone("client-output-buffer-limit normal 100kb 0 0");
    let client = rig.client();
    let value = "v".repeat(50 * 1024);
    rig.ask(client, &format!("SET k {value}"));
    rig.write(client, &encode("GET k").repeat(3));
    rig.advance_ms(1100);
    assert!(rig.closed.contains(&client));
}

#[test]
fn large_arguments_received_in_pieces_are_stored_intact_even_during_client_pause() {
    let values = ["a", "bc", "def"].map(|text| text.repeat(1_300_000));
    let [a, b, c] = &values;
    let commands = [
        "PING",
        &format!("MSET a {a} short 1 b {b} c {c}"),
        "GET short",
    ];
    let input = commands.map(encode).concat();
    for (piece, paused) in [
        (4_099, false),
        (16_384, true),
        (700_001, false),
        (1_400_000, true),
    ] {
        let (mut rig, [writer, operator]) = Rig::standalone("").with_clients();
        if paused {
            rig.ask(operator, "CLIENT PAUSE 1000 WRITE");
        }
        let replies: String = input.chunks(piece).map(|it| rig.send(writer, it)).collect();
        rig.ask(operator, "CLIENT UNPAUSE");
        assert_eq!(replies + &rig.read(writer), "+PONG\r\n+OK\r\n$1\r\n1\r\n");
        for (key, value) in ["a", "b", "c"].iter().zip(&values) {
            let wanted = format!("${}\r\n{value}\r\n", value.len());
            assert!(
                rig.ask(writer, &format!("GET {key}")) == wanted,
                "{key} by {piece}"
            );
        }
    }
}

#[test]
fn other_clients_are_not_evicted_when_one_client_exceeds_its_output_buffer_limit() {
    let limits = "maxmemory-clients 3mb\nclient-output-buffer-limit normal 500000 0 0";
    let (mut rig, [greedy, large]) = Rig::standalone(limits).with_clients();
    rig.ask(greedy, "SETRANGE big 600000 x");
    let begun = format!("*1\r\n$2800000\r\n{}", "v".repeat(2_800_000));
    rig.send(large, begun.as_bytes());
    rig.expect(greedy, "GET big", "");
    assert!(rig.closed.contains(&greedy) && !rig.closed.contains(&large));
}
