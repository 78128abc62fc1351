//! The codec for a server.

mod tools;

use std::io::{self, ErrorKind};

use futures_util::{SinkExt, StreamExt};
use shoal_codec::bytes::{Bytes, BytesMut};
use shoal_codec::shoal_resp::RequestError;
use shoal_codec::tokio_util::codec::{Decoder, FramedRead, FramedWrite};
use shoal_codec::{Frame, Limits, RequestCodec, Version};

async fn read_all(input: &[u8], limits: Limits) -> Vec<io::Result<Vec<Bytes>>> {
    FramedRead::new(input, RequestCodec::new(limits))
        .collect()
        .await
}

fn cause(error: &io::Error) -> Option<RequestError> {
    error.get_ref()?.downcast_ref().copied()
}

#[test]
fn arrays_and_inline_commands_are_decoded_however_they_are_split() {
    let input = b"*3\r\n$3\r\nSET\r\n$0\r\n\r\n$4\r\na\r\nb\r\n\r\n*0\r\n*-1\r\nPING\n \
        GET  k\r\nSET \"a b\\x21\" ''\r\n\r\n";
    let expected: [&[&str]; 4] = [
        &["SET", "", "a\r\nb"],
        &["PING"],
        &["GET", "k"],
        &["SET", "a b!", ""],
    ];
    for read_len in 1..=input.len() {
        let mut codec = RequestCodec::default();
        let mut buffer = BytesMut::new();
        let mut requests = Vec::new();
        for read in input.chunks(read_len) {
            buffer.extend_from_slice(read);
            requests.extend(std::iter::from_fn(|| codec.decode(&mut buffer).unwrap()));
        }
        assert_eq!(requests, expected, "{read_len}");
        assert_eq!(codec.decode_eof(&mut buffer).unwrap(), None);
    }
}

#[test]
fn arguments_share_the_read_buffer() {
    let mut buffer = BytesMut::from("*1\r\n$4\r\nPING\r\n");
    let address = buffer[8..].as_ptr();
    let request = RequestCodec::default()
        .decode(&mut buffer)
        .unwrap()
        .unwrap();
    assert_eq!(request[0].as_ptr(), address);
}

#[tokio::test]
async fn connection_that_ends_inside_a_request_is_an_error() {
    for input in ["PING", "*1\r\n", "*1\r\n$4\r\nPI"] {
        let results = read_all(input.as_bytes(), Limits::default()).await;
        let kinds = Vec::from_iter(results.into_iter().map(|result| result.unwrap_err().kind()));
        assert_eq!(kinds, [ErrorKind::UnexpectedEof], "{input}");
    }
}

#[tokio::test]
async fn invalid_or_oversized_request_fails_after_the_earlier_ones() {
    let mut limits = Limits::unauthenticated();
    (limits.inline_len_max, limits.query_buffer_max) = (8, 20);
    for (input, expected) in [
        ("*1\r\n:1\r\n", RequestError::ExpectedBulk { got: b':' }),
        ("GET 'k\r\n", RequestError::UnbalancedQuotes),
        ("GET long-key", RequestError::TooBigInline),
        ("*11\r\n", RequestError::UnauthenticatedMultibulkLength),
        (
            "*1\r\n$99\r\nxxxxxxxxxxxxxxxx",
            RequestError::QueryBufferTooLong,
        ),
    ] {
        let results = read_all(format!("PING\r\n{input}").as_bytes(), limits).await;
        let [first, second] = results.try_into().unwrap();
        assert_eq!(first.unwrap(), ["PING"]);
        let error = second.unwrap_err();
        assert_eq!(
            (error.kind(), cause(&error)),
            (ErrorKind::InvalidData, Some(expected))
        );
        assert_eq!(error.to_string(), expected.to_string());
    }
}

#[test]
fn no_request_is_decoded_after_an_error_or_an_http_request() {
    for start in [
        "*01\r\n",
        "*11\r\n",
        "POST / HTTP/1.1\r\n",
        "Host: localhost\r\n",
    ] {
        let mut codec = RequestCodec::new(Limits::unauthenticated());
        let mut buffer = BytesMut::from(start);
        for _ in 0..12 {
            let error = codec.decode(&mut buffer).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidData, "{start}");
            codec.set_limits(Limits::default());
            buffer.extend_from_slice(b"$4\r\nPING\r\n");
        }
    }
}

#[tokio::test]
async fn new_limits_apply_to_the_next_request_of_a_pipeline() {
    let input = format!("AUTH secret\r\n*11\r\n{}", "$1\r\nx\r\n".repeat(11));
    let codec = RequestCodec::new(Limits::unauthenticated());
    let mut requests = FramedRead::new(input.as_bytes(), codec);
    assert_eq!(requests.next().await.unwrap().unwrap(), ["AUTH", "secret"]);
    requests.decoder_mut().set_limits(Limits::default());
    assert_eq!(requests.next().await.unwrap().unwrap(), ["x"; 11]);
}

#[tokio::test]
async fn replies_follow_the_protocol_version() {
    let mut replies = FramedWrite::new(Vec::new(), RequestCodec::default());
    replies.send(Frame::Null).await.unwrap();
    replies.encoder_mut().set_version(Version::Resp3);
    replies.send(Frame::Null).await.unwrap();
    assert_eq!(replies.get_ref(), b"$-1\r\n_\r\n");
}

#[test]
fn debug_output_omits_a_quoted_password() {
    let mut codec = RequestCodec::default();
    codec
        .decode(&mut BytesMut::from("AUTH 'secret'\r\n"))
        .unwrap();
    assert_eq!(
        format!("{codec:?}"),
        format!("{:?}", RequestCodec::default())
    );
}
