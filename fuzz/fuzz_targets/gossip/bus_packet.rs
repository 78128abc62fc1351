//! Fuzzes the cluster bus parser with each protocol variant: Redis 7.0, 7.2 and 8, and Valkey 8
//! and 9.
//!
//! A parsed message must round-trip, and the copying and zero-copy parsers must agree. Framing must
//! not depend on the read size.
#![no_main]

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

/// Frames `data` in reads of `piece` bytes. Returns the messages and the leftover length or error.
fn split_messages(
    data: &[u8],
    piece: usize,
    dialect: Dialect,
) -> (Vec<Bytes>, Result<usize, PacketError>) {
    let framer = Framer::with_max(dialect, 1 << 16);
    let mut input = BytesMut::new();
    let mut messages = Vec::new();
    for bytes in data.chunks(piece) {
        input.extend_from_slice(bytes);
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
    for dialect in DIALECTS {
        let parsed = Message::parse(data, dialect);
        assert_eq!(
            parsed,
            Message::parse_shared(&Bytes::copy_from_slice(data), dialect)
        );
        if let Ok(message) = parsed {
            let again = Message::parse(&message.encode(), dialect);
            assert_eq!(again, Ok(without_count(message)));
        }
        assert_eq!(
            split_messages(data, data.len().max(1), dialect),
            split_messages(data, 1, dialect)
        );
    }
});
