//! Compares the decoder with that of the `redis-protocol` crate.

use redis_protocol::resp2::decode::decode;
use redis_protocol::resp2::types::OwnedFrame;
use shoal_resp::{Frame, Limits, SimpleStr};

/// Checks that both decoders return the same value for `encoded`, which is one RESP2 frame.
pub fn check(encoded: &[u8]) {
    // The other crate refuses an error that is not UTF-8.
    let Ok(Some((theirs, _))) = decode(encoded) else {
        return;
    };
    let (ours, ..) = super::frames_within(Limits::default(), std::iter::once(encoded));
    assert_eq!(ours, [convert(theirs)]);
}

fn convert(frame: OwnedFrame) -> Frame {
    match frame {
        OwnedFrame::SimpleString(text) => Frame::Simple(SimpleStr::new(text).unwrap()),
        OwnedFrame::Error(text) => Frame::Error(SimpleStr::new(text).unwrap()),
        OwnedFrame::Integer(number) => Frame::Integer(number),
        OwnedFrame::BulkString(payload) => Frame::bulk(payload),
        OwnedFrame::Array(items) => Frame::array(items.into_iter().map(convert)),
        OwnedFrame::Null => Frame::Null,
    }
}
