//! Arguments that span several reads, which a driver can append to the query buffer itself.

use shoal_core::ClientId;

use crate::support::{Rig, bulk, encode, encode_args};

const MIB: usize = 1 << 20;

fn value(len: usize) -> Vec<u8> {
    (0..len).map(|n| b'a' + (n % 23) as u8).collect()
}

/// Sends `input` in reads of at most `step` bytes, directly where possible. Returns the number of
/// bytes that were appended directly, and the address of the last such read with its input offset.
fn send(rig: &mut Rig, client: ClientId, input: &[u8], step: usize) -> (usize, (usize, usize)) {
    let (mut offset, mut direct, mut last) = (0, 0, (0, 0));
    while offset < input.len() {
        let part = &input[offset..input.len().min(offset + step)];
        let appended = rig.plane.receive_argument(client, |room| {
            last = (room.chunk_mut().as_mut_ptr().addr(), offset);
            room.put_slice(&part[..part.len().min(room.remaining_mut())]);
        });
        rig.write(client, if appended.is_some() { &[] } else { part });
        direct += appended.unwrap_or(0);
        offset += appended.unwrap_or(part.len());
    }
    (direct, last)
}

#[test]
fn large_string_is_sent_from_the_memory_into_which_it_was_read() {
    for len in [MIB / 8 + 1, MIB - 3, 2 * MIB] {
        let (mut rig, [client]) = Rig::standalone("").with_clients();
        let value = value(len);
        let request = encode_args([&b"SET"[..], b"k", &value, b"EX", b"100"]);
        let (_, (address, offset)) = send(&mut rig, client, &request, 50_000);
        rig.expect_output(client, "+OK\r\n");
        rig.write(client, &encode("GET k"));
        let first = std::iter::once(rig.plane.output(client));
        let mut pieces = first.chain(rig.plane.later_output(client));
        let stored = pieces
            .find(|piece| *piece == value)
            .expect("a shared value");
        let header = format!("*5\r\n$3\r\nSET\r\n$1\r\nk\r\n${len}\r\n").len();
        assert_eq!(stored.as_ptr().addr() + offset - header, address);
    }
}

#[test]
fn pipeline_with_direct_reads_has_the_same_replies_and_input_count() {
    let (long, large) = (value(MIB), value(MIB + 70_000));
    let input = [
        encode_args([&b"MSET"[..], b"a", &large, b"b", &large, b"c", &long]),
        encode_args([&b"RPUSH"[..], b"list", &long, b"x", &long]),
        encode("MGET a b c"),
        encode("LRANGE list 0 -1"),
    ]
    .concat();
    let (mut plain, [client]) = Rig::standalone("").with_clients();
    plain.write(client, &input);
    let expected = plain.read_bytes(client);
    let counted = plain.stat(client, "total_net_input_bytes");
    for step in [1000, 16_384, 65_536] {
        let (mut rig, [client]) = Rig::standalone("").with_clients();
        let (direct, _) = send(&mut rig, client, &input, step);
        assert!(direct >= input.len() - 6 * step, "{direct}");
        assert!(rig.read_bytes(client) == expected, "{step}");
        assert_eq!(rig.stat(client, "total_net_input_bytes"), counted);
    }
}

#[test]
fn short_argument_is_not_read_directly() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    let request = encode_args([&b"SET"[..], b"k", &value(100_000)]);
    assert_eq!(send(&mut rig, client, &request, 1000).0, 0);
    rig.expect_output(client, "+OK\r\n");
}

#[test]
fn argument_of_128_kib_is_read_directly_and_stored_with_its_options() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    let value = value(128 * 1024);
    let request = encode_args([&b"SET"[..], b"k", &value, b"EX", b"100"]);
    assert!(send(&mut rig, client, &request, 65_536).0 > 65_536);
    rig.expect_output(client, "+OK\r\n");
    rig.expect(client, "TTL k", ":100\r\n");
    assert!(rig.ask(client, "GET k") == bulk(String::from_utf8_lossy(&value)));
}

#[test]
fn direct_reads_stop_at_the_query_buffer_limit() {
    let options = "client-query-buffer-limit 1mb";
    let (mut rig, [client, other]) = Rig::standalone(options).with_clients();
    let request = encode_args([&b"SET"[..], b"k", &value(2 * MIB)]);
    let (direct, _) = send(&mut rig, client, &request, 65_536);
    assert!(direct <= MIB, "{direct}");
    let disconnections = "client_query_buffer_limit_disconnections";
    assert_eq!(rig.stat(other, disconnections), 1);
    rig.expect(other, "EXISTS k", ":0\r\n");
}

#[test]
fn pipeline_has_the_same_replies_wherever_it_is_split() {
    let (a, b) = (value(300), value(700));
    let input = [
        encode_args([&b"SET"[..], b"a", &a, b"EX", b"100"]),
        encode_args([&b"MSET"[..], b"b", &a, b"c", &b]),
        b"MGET a 'b' c\r\n\r\n".to_vec(),
        encode("BLPOP list 0"),
        encode_args([&b"APPEND"[..], b"a", &a]),
        encode("DEL a b c"),
    ]
    .concat();
    let (mut rig, [client, other]) = Rig::standalone("").with_clients();
    let mut run = |parts: &[&[u8]]| {
        for part in parts {
            rig.write(client, part);
        }
        rig.expect(other, "STRLEN a", ":300\r\n");
        rig.expect(other, "RPUSH list x", ":1\r\n");
        rig.read_bytes(client)
    };
    let expected = run(&[&input]);
    assert!(expected.ends_with(b"x\r\n:600\r\n:3\r\n"));
    for at in 1..input.len() {
        let (head, tail) = input.split_at(at);
        assert!(run(&[head, tail]) == expected, "split at {at}");
        assert!(
            run(&Vec::from_iter(input.chunks(at))) == expected,
            "reads of {at}"
        );
    }
}

#[test]
fn nothing_runs_after_an_error_or_quit_wherever_the_input_is_split() {
    let (mut rig, [other]) = Rig::standalone("").with_clients();
    for (end, reply) in [("*1\r\n$x\r\n", "-ERR Protocol error"), ("QUIT\r\n", "+OK")] {
        let set = encode_args([&b"SET"[..], b"a", &value(300)]);
        let input = [&set, end.as_bytes(), &encode("DEL a").repeat(30)].concat();
        for at in 1..set.len() + end.len() {
            let client;
            (rig, [client]) = rig.with_clients();
            rig.write(client, &input[..at]);
            let replies = rig.send(client, &input[at..]);
            assert!(replies.starts_with(&format!("+OK\r\n{reply}")), "{at}");
            rig.expect(other, "DEL a", ":1\r\n");
        }
    }
}

#[test]
fn medium_arguments_survive_a_transaction_and_a_pause() {
    let (a, b) = (value(140_000), value(300_000));
    let input = [
        encode_args([&b"MSET"[..], b"a", &a, b"b", &b, b"c", b"1"]),
        encode("MULTI"),
        encode_args([&b"HSET"[..], b"h", &b, &a]),
        encode("EXEC"),
        encode_args([&b"HGET"[..], b"h", &b]),
        encode("MGET a b c"),
    ]
    .concat();
    let (mut plain, [client]) = Rig::standalone("").with_clients();
    let expected = plain.send(client, &input);
    // The first read ends at each byte around the start of the first value.
    for (first, pause) in (15..40).flat_map(|first| [(first, false), (first, true)]) {
        let (mut rig, [client, other]) = Rig::standalone("").with_clients();
        if pause {
            rig.expect(other, "CLIENT PAUSE 100000 WRITE", "+OK\r\n");
        }
        rig.write(client, &input[..first]);
        assert!(send(&mut rig, client, &input[first..], first * 1000).0 > 0);
        rig.expect(other, "CLIENT UNPAUSE", "+OK\r\n");
        assert!(rig.read_bytes(client) == expected.as_bytes(), "{first}");
    }
}
