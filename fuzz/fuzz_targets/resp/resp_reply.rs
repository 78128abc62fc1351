//! Fuzzes the RESP reply decoder. Frames must round-trip and must not depend on the read size.
//!
//! Each input also seeds a generated frame, which must be decoded and encoded exactly.
#![no_main]

#[path = "../shared/draw.rs"]
mod draw;
#[path = "generated/reply.rs"]
mod generated;
#[cfg(not(test))]
#[path = "generated/peer.rs"]
mod peer;

use bytes::BytesMut;
use libfuzzer_sys::fuzz_target;
use shoal_resp::{DecodeError, Decoder, Frame, Limits, Version, encode};

/// The frames, any error, and whether a partial frame remains.
type Decoded = (Vec<Frame>, Option<DecodeError>, bool);

fn frames<'a>(reads: impl Iterator<Item = &'a [u8]>) -> Decoded {
    frames_within(Limits::default(), reads)
}

/// Decodes `reads` in order.
fn frames_within<'a>(limits: Limits, reads: impl Iterator<Item = &'a [u8]>) -> Decoded {
    let (mut decoder, mut buffer) = (Decoder::new(limits), BytesMut::new());
    let mut found = Vec::new();
    for read in reads {
        buffer.extend_from_slice(read);
        loop {
            match decoder.decode(&mut buffer) {
                Ok(Some(frame)) => found.push(frame),
                Ok(None) => break,
                Err(error) => return (found, Some(error), false),
            }
        }
    }
    let inside = decoder.is_inside_frame() || !buffer.is_empty();
    (found, None, inside)
}

/// Encodes and decodes `frame`. Returns the decoded frame and the encoded bytes.
fn round_trip(frame: &Frame, version: Version) -> (Frame, Vec<u8>) {
    let mut written = Vec::new();
    encode(frame, version, &mut written);
    let (mut found, error, inside) = frames(std::iter::once(&written[..]));
    assert_eq!((found.len(), error, inside), (1, None, false), "{frame:?}");
    (found.remove(0), written)
}

fuzz_target!(|data: &[u8]| {
    generated::check(&mut draw::Draw::new(data));
    let whole = frames(data.chunks(data.len().max(1)));
    assert_eq!(whole, frames(data.chunks(1)));
    assert_eq!(whole, frames(data.chunks(7)));
    for frame in &whole.0 {
        let (copy, written) = round_trip(frame, Version::Resp3);
        // Every frame must survive a RESP3 round trip, unless it contains a RESP2 null array. RESP3
        // has only one kind of null.
        if !format!("{frame:?}").contains("NullArray") {
            assert_eq!(&copy, frame);
        }
        assert_eq!(round_trip(&copy, Version::Resp3).1, written);
        assert_eq!(&frame.clone(), frame);
        // Encoding as RESP2 loses types, but a second round trip must change nothing.
        let (downgraded, written) = round_trip(frame, Version::Resp2);
        assert_eq!(
            round_trip(&downgraded, Version::Resp2),
            (downgraded, written)
        );
    }
});
