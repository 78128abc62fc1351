//! Fuzzes the cluster bus parser with each protocol variant: Redis 7.0, 7.2 and 8, and Valkey 8
//! and 9.
//!
//! A parsed message must round-trip, and the copying and zero-copy parsers must agree. Framing must
//! not depend on the read size.
//!
//! Each input also seeds a generated message, which must be parsed and encoded exactly.
#![no_main]

#[path = "../shared/draw.rs"]
mod draw;
#[path = "generated/bus_packet.rs"]
mod generated;

use bytes::{Bytes, BytesMut};
use libfuzzer_sys::fuzz_target;
use shoal_gossip::wire::{Body, Dialect, Framer, Message, PacketError};

const DIALECTS: [Dialect; 5] = [
    Dialect::Redis70,
    Dialect::Redis72,
    Dialect::Redis8,
    Dialect::Valkey8,
    Dialect::Valkey9,
];

/// The length of the prefix that holds a message's signature, length and type.
const FRAMED_PREFIX_LEN: usize = 16;

/// Sets a message's count of malformed gossip entries to zero. The parser drops those entries, so
/// the count would differ after a round trip.
fn without_count(mut message: Message) -> Message {
    if let Message::Full(packet) = &mut message
        && let Body::Ping(heartbeat) | Body::Pong(heartbeat) | Body::Meet(heartbeat) =
            &mut packet.body
    {
        heartbeat.malformed = 0;
    }
    message
}

/// Frames `data` in reads whose length `read_len` derives from the number of buffered bytes.
/// Returns the messages and the leftover length or error.
fn split_messages(
    mut data: &[u8],
    read_len: impl Fn(usize) -> usize,
    dialect: Dialect,
) -> (Vec<Bytes>, Result<usize, PacketError>) {
    let framer = Framer::with_max(dialect, 1 << 16);
    let mut input = BytesMut::with_capacity(data.len());
    let mut messages = Vec::new();
    while !data.is_empty() {
        let (bytes, rest) = data.split_at(read_len(input.len()).min(data.len()));
        input.extend_from_slice(bytes);
        data = rest;
        loop {
            match framer.next(&mut input) {
                Ok(Some(message)) => messages.push(message),
                Ok(None) => break,
                Err(error) => return (messages, Err(error)),
            }
        }
    }
    (messages, Ok(input.len()))
}

fuzz_target!(|data: &[u8]| {
    generated::check(&mut draw::Draw::new(data));
    let shared = Bytes::copy_from_slice(data);
    // Split each message at every byte of the prefix that the framer interprets. The rest of a
    // message is only counted, so longer reads suffice there. Their length varies with the input.
    let read_len = |buffered| match buffered {
        ..FRAMED_PREFIX_LEN => 1,
        _ => 200 + data.len() % 251,
    };
    for dialect in DIALECTS {
        let parsed = Message::parse(data, dialect);
        assert_eq!(parsed, Message::parse_shared(&shared, dialect));
        if let Ok(message) = parsed {
            let again = Message::parse(&message.encode(), dialect);
            assert_eq!(again, Ok(without_count(message)));
        }
        assert_eq!(
            split_messages(data, |_| data.len(), dialect),
            split_messages(data, read_len, dialect)
        );
    }
});
