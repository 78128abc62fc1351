//! Replies that share the memory of a long stored string.

use shoal_core::ClientId;

use crate::support::{Rig, encode};

const LEN: usize = 40_000;

/// Returns a node in which the key `k` and the field `f` of `h` hold a long string, and that string
/// as a RESP reply.
fn rig_with_long_values(config: &str) -> (Rig, [ClientId; 2], String) {
    let (mut rig, clients) = Rig::standalone(config).with_clients();
    let value = String::from_iter(('a'..='z').cycle().take(LEN));
    rig.call(clients[0], &[b"SET", b"k", value.as_bytes()]);
    rig.call(clients[0], &[b"HSET", b"h", b"f", value.as_bytes()]);
    (rig, clients, format!("${LEN}\r\n{value}\r\n"))
}

fn pipeline(commands: &[&str]) -> Vec<u8> {
    commands
        .iter()
        .flat_map(|command| encode(command))
        .collect()
}

#[test]
fn long_value_is_sent_to_two_clients_from_the_same_memory() {
    for command in ["GET k", "HGET h f", "MGET none k"] {
        let (mut rig, clients, reply) = rig_with_long_values("");
        let addresses = clients.map(|client| {
            rig.write(client, &encode(command));
            let body = rig.plane.later_output(client).next().unwrap();
            assert_eq!(body.len(), LEN);
            body.as_ptr()
        });
        assert_eq!(addresses[0], addresses[1]);
        assert!(rig.read_bytes(clients[0]).ends_with(reply.as_bytes()));
    }
}

#[test]
fn unsent_long_reply_is_unaffected_by_later_writes() {
    let (mut rig, [client, _], reply) = rig_with_long_values("");
    let commands = [
        "GET k",
        "SETRANGE k 0 X",
        "GETRANGE k 0 1",
        "HGET h f",
        "DEL h",
    ];
    let expected = format!("{reply}:{LEN}\r\n$2\r\nXb\r\n{reply}:1\r\n");
    assert_eq!(rig.send(client, &pipeline(&commands)), expected);
}

#[test]
fn vectored_writes_of_any_length_send_every_byte_once() {
    for step in [1000, LEN + 9, 3 * LEN] {
        let (mut rig, [client, _], reply) = rig_with_long_values("");
        let mut sent = Vec::new();
        for _ in 0..3 {
            rig.write(client, &pipeline(&["PING", "GET k", "GET k", "STRLEN k"]));
            let mut output = rig.plane.output(client).to_vec();
            output.extend(rig.plane.later_output(client).flatten());
            sent.extend_from_slice(output.get(..step).unwrap_or(&output));
            rig.plane.output_written(client, step.min(output.len()));
        }
        sent.extend(rig.read_bytes(client));
        let expected = format!("+PONG\r\n{reply}{reply}:{LEN}\r\n").repeat(3);
        assert_eq!(sent, expected.as_bytes());
    }
}

#[test]
fn long_value_is_returned_in_a_transaction_and_a_script_and_can_be_skipped() {
    let (mut rig, [client, _], reply) = rig_with_long_values("");
    let commands = [
        "GET k",
        "MULTI",
        "GET k",
        "EXEC",
        "EVAL return(redis.call('GET','k')) 0",
        "CLIENT REPLY SKIP",
        "GET k",
    ];
    let expected = format!("{reply}+OK\r\n+QUEUED\r\n*1\r\n{reply}{reply}");
    assert_eq!(rig.send(client, &pipeline(&commands)), expected);
}

#[test]
fn unread_long_replies_count_toward_the_output_limit() {
    let (mut rig, [client, _], _) =
        rig_with_long_values("client-output-buffer-limit normal 100000 0 0");
    assert_eq!(rig.send(client, &pipeline(&["GET k"; 3])), "");
    assert!(rig.logged("closed for overcoming of output buffer limits"));
}

#[test]
fn mget_after_a_partial_write_sends_every_byte_once() {
    // With the longer value, the output buffer is too large to be copied.
    for len in [5, 10_000] {
        let (mut rig, [client, _], long) = rig_with_long_values("");
        let value = "s".repeat(len);
        rig.call(client, &[b"SET", b"s", value.as_bytes()]);
        let short = format!("${len}\r\n{value}\r\n");
        let reply = format!("*6\r\n{long}{long}{short}$-1\r\n{long}{short}+PONG\r\n");
        let (input, expected) = (pipeline(&["MGET k k s h k s", "PING"]), reply.repeat(2));
        let framing = reply
            .bytes()
            .enumerate()
            .filter(|it| !it.1.is_ascii_lowercase());
        for written in framing.map(|it| it.0 + 1).chain([LEN / 2]) {
            rig.write(client, &input);
            rig.plane.output_written(client, written);
            assert!(rig.send(client, &input) == expected[written..], "{written}");
        }
    }
}
