//! The codec in `Framed`, and with other buffers.

#![allow(clippy::unwrap_used, reason = "a test may fail")]

mod requests;

use std::io::{self, ErrorKind};

use futures_util::{SinkExt, StreamExt};
use shoal_codec::bytes::{BufMut, BytesMut};
use shoal_codec::shoal_resp::{self, DecodeError};
use shoal_codec::tokio_util::codec::{Decoder, FramedRead, FramedWrite};
use shoal_codec::{Frame, Limits, RespCodec, Version};

/// One frame of each type, in the encoding of RESP3.
const SAMPLES: [&str; 17] = [
    "+OK\r\n",
    "-ERR no\r\n",
    ":-7\r\n",
    "$0\r\n\r\n",
    "$5\r\nhello\r\n",
    "_\r\n",
    "#t\r\n",
    ",1.5\r\n",
    "(123456789012345678901234567890\r\n",
    "!3\r\nERR\r\n",
    "=6\r\ntxt:hi\r\n",
    "*0\r\n",
    "*4\r\n*2\r\n*0\r\n*1\r\n:1\r\n:2\r\n*1\r\n*1\r\n:3\r\n:4\r\n",
    "%2\r\n+a\r\n~1\r\n:1\r\n+b\r\n_\r\n",
    "~1\r\n:1\r\n",
    ">2\r\n+message\r\n$2\r\nhi\r\n",
    "|1\r\n+ttl\r\n:3\r\n*1\r\n:1\r\n",
];

fn parse(text: &str) -> Frame {
    let frame = RespCodec::default().decode(&mut BytesMut::from(text));
    frame.unwrap().unwrap()
}

/// Returns the samples, and frames on both sides of the encoder's thresholds.
fn frames() -> Vec<Frame> {
    let mut frames = SAMPLES.map(parse).to_vec();
    frames.extend([255, 256, 10_000].map(|len| Frame::bulk(vec![b'x'; len])));
    frames.push((0..2000).collect());
    frames.push(Frame::array(frames.clone()));
    frames
}

fn encoded(frame: &Frame, version: Version) -> Vec<u8> {
    let mut bytes = Vec::new();
    shoal_resp::encode(frame, version, &mut bytes);
    bytes
}

async fn read_all(input: &[u8], codec: RespCodec) -> Vec<io::Result<Frame>> {
    FramedRead::new(input, codec).collect().await
}

#[tokio::test]
async fn frames_survive_a_connection_that_splits_them() {
    for capacity in [1, 7, 4096] {
        let (near, far) = tokio::io::duplex(capacity);
        let send = async {
            let mut sink = FramedWrite::new(near, RespCodec::default());
            sink.encoder_mut().set_version(Version::Resp3);
            for frame in frames() {
                sink.feed(frame).await.unwrap();
            }
            sink.close().await.unwrap();
        };
        let stream = FramedRead::new(far, RespCodec::default()).map(Result::unwrap);
        let ((), received) = tokio::join!(send, stream.collect::<Vec<_>>());
        assert_eq!(received, frames());
    }
}

#[tokio::test]
async fn reply_cut_anywhere_is_an_unexpected_eof() {
    let streamed = ["$?\r\n;2\r\nhi\r\n;0\r\n", "*?\r\n:1\r\n.\r\n"];
    for sample in SAMPLES.into_iter().chain(streamed) {
        for len in 0..=sample.len() {
            let input = format!(":1\r\n{}", &sample[..len]);
            let results = read_all(input.as_bytes(), RespCodec::default()).await;
            let results = results.into_iter().map(|it| it.map_err(|it| it.kind()));
            let mut expected = vec![Ok(Frame::Integer(1))];
            if len == sample.len() {
                expected.push(Ok(parse(sample)));
            } else if len > 0 {
                expected.push(Err(ErrorKind::UnexpectedEof));
            }
            assert_eq!(results.collect::<Vec<_>>(), expected, "{input:?}");
        }
    }
}

#[tokio::test]
async fn invalid_or_excessive_input_ends_the_stream_with_its_cause() {
    let mut limits = Limits::default();
    limits.bulk_len_max = 4;
    for (input, cause) in [
        ("?\r\n:1\r\n", DecodeError::UnknownType(b'?')),
        ("$5\r\n", DecodeError::BulkTooLong { got: 5, max: 4 }),
    ] {
        let mut results = read_all(input.as_bytes(), RespCodec::new(limits)).await;
        assert_eq!(results.len(), 1);
        let error = results.remove(0).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidData);
        assert_eq!(error.downcast::<DecodeError>().unwrap(), cause);
    }
}

#[test]
fn encoding_into_a_split_buffer_matches_shoal_resp() {
    for version in [None, Some(Version::Resp3)] {
        let mut codec = RespCodec::default();
        version.inspect(|version| codec.set_version(*version));
        for frame in frames().iter().chain([&Frame::NullArray]) {
            let (mut start, mut end) = ([0; 3], Vec::new());
            let out = start.as_mut_slice().chain_mut(&mut end);
            codec.encode_into(frame, out).unwrap();
            let expected = encoded(frame, version.unwrap_or(Version::Resp2));
            assert_eq!([&start[..], &end].concat(), expected, "{frame:?}");
        }
    }
}

#[test]
fn full_buffer_is_an_error_that_does_not_affect_the_next_frame() {
    let mut codec = RespCodec::default();
    for frame in frames() {
        let expected = encoded(&frame, Version::Resp2);
        let mut out = vec![0; expected.len()];
        for len in [0, expected.len() / 2, expected.len() - 1] {
            let error = codec.encode_into(&frame, &mut out[..len]).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::WriteZero);
        }
        codec.encode_into(&frame, &mut out[..]).unwrap();
        assert_eq!(out, expected);
    }
}

#[test]
fn deep_nesting_is_encoded_without_recursion() {
    let nest = |inner, _| Frame::array([inner, Frame::Null]);
    let frame = (0..100_000).fold(Frame::Null, nest);
    let mut out = Vec::new();
    RespCodec::default().encode_into(&frame, &mut out).unwrap();
    assert!(out == encoded(&frame, Version::Resp2));
}

#[test]
fn debug_omits_a_partly_decoded_command() {
    let mut codec = RespCodec::default();
    let mut input = BytesMut::from("*3\r\n$4\r\nAUTH\r\n$6\r\nsecret\r\n");
    assert!(codec.decode(&mut input).unwrap().is_none());
    assert!(!format!("{codec:?}").contains("secret"));
}

#[test]
fn incomplete_frame_moves_to_the_front_of_an_unshared_buffer() {
    let (mut codec, mut input) = (RespCodec::default(), BytesMut::with_capacity(64));
    let front = input.as_ptr();
    input.extend_from_slice(b"$5\r\nfirst\r\n$6\r\nsec");
    let first = codec.decode(&mut input).unwrap();
    assert_eq!(codec.decode(&mut input).unwrap(), None);
    assert_eq!(first, Some(Frame::bulk("first")));

    drop(first);
    assert_eq!(codec.decode(&mut input).unwrap(), None);
    assert_eq!((input.as_ptr(), &input[..]), (front, &b"sec"[..]));
    input.extend_from_slice(b"ond\r\n");
    let second = codec.decode(&mut input).unwrap();
    assert_eq!(second, Some(Frame::bulk("second")));
}
