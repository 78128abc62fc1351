//! A driver can append large arguments to the query buffer itself.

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
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    let value = value(2 * MIB);
    let request = encode_args([&b"SET"[..], b"k", &value, b"EX", b"100"]);
    let (_, (address, offset)) = send(&mut rig, client, &request, 50_000);
    rig.expect_output(client, "+OK\r\n");
    rig.write(client, &encode("GET k"));
    let first = std::iter::once(rig.plane.output(client));
    let mut pieces = first.chain(rig.plane.later_output(client));
    let stored = pieces
        .find(|piece| *piece == value)
        .expect("a shared value");
    let header = b"*5\r\n$3\r\nSET\r\n$1\r\nk\r\n$2097152\r\n".len();
    assert_eq!(stored.as_ptr().addr() + offset - header, address);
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
