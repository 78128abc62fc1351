//! Tests that look-ahead parsing finds the same requests as sequential parsing, for any input.

use proptest::prelude::*;
use shoal_resp::{Limits, Progress, RequestBatch, RequestError, RequestParser};

type Parsed = Result<Vec<Vec<u8>>, RequestError>;

/// Parses without look-ahead. Returns the results and the number of bytes consumed.
fn one_by_one(limits: Limits, input: &[u8]) -> (Vec<Parsed>, usize) {
    let (mut parser, mut results, mut done) = (RequestParser::new(limits), Vec::new(), 0);
    loop {
        let rest = &input[done..];
        match parser.parse(rest) {
            Ok(Progress::Request { consumed }) => {
                results.push(Ok(parser.args(rest).iter().map(<[u8]>::to_vec).collect()));
                done += consumed;
            }
            Ok(Progress::Skipped { consumed }) => done += consumed,
            Ok(Progress::Incomplete) => return (results, done),
            Err(error) => {
                results.push(Err(error));
                return (results, done);
            }
        }
    }
}

/// Parses with `parse_ahead`, and with plain `parse` for each request that `parse_ahead` stops at.
/// Returns the results and the number of bytes consumed.
fn in_batches(limits: Limits, input: &[u8]) -> (Vec<Parsed>, usize) {
    let (mut parser, mut batch) = (RequestParser::new(limits), RequestBatch::default());
    let (mut results, mut done) = (Vec::new(), 0);
    loop {
        let rest = &input[done..];
        parser.parse_ahead(rest, &mut batch);
        assert_eq!(batch.iter(rest).count(), batch.len());
        assert!(batch.len() <= RequestBatch::CAPACITY);
        for request in batch.iter(rest) {
            results.push(Ok(request.args.iter().map(<[u8]>::to_vec).collect()));
            assert!(input[done..].starts_with(request.bytes));
            done += request.bytes.len();
        }
        let rest = &input[done..];
        match parser.parse(rest) {
            Ok(Progress::Request { consumed }) => {
                results.push(Ok(parser.args(rest).iter().map(<[u8]>::to_vec).collect()));
                done += consumed;
            }
            Ok(Progress::Skipped { consumed }) => done += consumed,
            Ok(Progress::Incomplete) => return (results, done),
            Err(error) => {
                results.push(Err(error));
                return (results, done);
            }
        }
    }
}

fn pieces() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        8 => prop::collection::vec(prop::collection::vec(any::<u8>(), 0..20), 1..4).prop_map(encode),
        1 => (1usize..120).prop_map(|count| encode(vec![b"x".to_vec(); count])),
        1 => Just(encode(vec![b"SET".to_vec(), vec![b'v'; 20_000]])),
        1 => Just(b"PING inline\r\n".to_vec()),
        1 => Just(b"*0\r\n".to_vec()),
        1 => Just(b"\r\n".to_vec()),
        1 => Just(b"*2\r\n$3\r\nGET\r\n$4\r\nab\r\n".to_vec()),
        1 => Just(b"*1\r\n:3\r\n".to_vec()),
    ]
}

fn encode(args: Vec<Vec<u8>>) -> Vec<u8> {
    let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
    let mut out = Vec::new();
    shoal_resp::write_command(&mut out, &args);
    out
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn batched_parsing_matches_sequential_parsing(
        pieces in prop::collection::vec(pieces(), 0..150),
        cut in 0usize..30,
        unauthenticated in any::<bool>(),
        query_buffer_max in prop_oneof![Just(50usize), Just(1 << 30)],
    ) {
        let mut input = pieces.concat();
        input.truncate(input.len().saturating_sub(cut));
        let mut limits = if unauthenticated { Limits::unauthenticated() } else { Limits::default() };
        limits.query_buffer_max = query_buffer_max;
        // `cut` may have truncated the last request. Both ways of parsing must agree on that input
        // too.
        prop_assert_eq!(in_batches(limits, &input), one_by_one(limits, &input));
    }
}

#[test]
fn batch_parsing_returns_nothing_while_a_request_is_partially_parsed() {
    let mut parser = RequestParser::new(Limits::default());
    let mut batch = RequestBatch::default();
    let request = b"*2\r\n$4\r\nECHO\r\n$1\r\nx\r\n";
    assert_eq!(parser.parse(&request[..9]), Ok(Progress::Incomplete));
    parser.parse_ahead(request, &mut batch);
    assert!(batch.is_empty());
    let consumed = request.len();
    assert_eq!(parser.parse(request), Ok(Progress::Request { consumed }));
    parser.parse_ahead(request, &mut batch);
    assert_eq!(batch.len(), 1);
}

#[test]
fn batch_parsing_of_a_long_pipeline_stops_when_the_batch_is_full() {
    let parser = RequestParser::new(Limits::default());
    let mut batch = RequestBatch::default();
    let input = b"*1\r\n$4\r\nPING\r\n".repeat(RequestBatch::CAPACITY + 1);
    parser.parse_ahead(&input, &mut batch);
    assert!(batch.is_full() && batch.len() == RequestBatch::CAPACITY);
}
