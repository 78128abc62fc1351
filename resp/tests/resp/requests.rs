//! Tests of valid and invalid requests, each split at every byte. The expected error messages were
//! captured from Redis 7.0.15.

use proptest::prelude::*;
use shoal_resp::{
    Args, Limits, Progress, RequestError, RequestParser, is_cross_protocol, write_args,
};

#[derive(Clone, Debug, Default, PartialEq)]
struct Parsed {
    requests: Vec<Vec<Vec<u8>>>,
    skipped: usize,
    error: Option<RequestError>,
}

/// Parses `input` as if it arrived in several reads, split at the offsets in `ends`. Consumed bytes
/// are removed from the start of the buffer, as on a real connection.
fn parse(limits: Limits, input: &[u8], ends: impl IntoIterator<Item = usize>) -> Parsed {
    let (mut parser, mut parsed, mut buffer) =
        (RequestParser::new(limits), Parsed::default(), Vec::new());
    let mut read = 0;
    for end in ends.into_iter().chain([input.len()]) {
        buffer.extend_from_slice(&input[read..end]);
        read = end;
        loop {
            match parser.parse(&buffer) {
                Ok(Progress::Request { consumed }) => {
                    parsed
                        .requests
                        .push(parser.args(&buffer).iter().map(<[u8]>::to_vec).collect());
                    buffer.drain(..consumed);
                }
                Ok(Progress::Skipped { consumed }) => {
                    parsed.skipped += 1;
                    buffer.drain(..consumed);
                }
                Ok(Progress::Incomplete) => break,
                Err(error) => {
                    parsed.error = Some(error);
                    return parsed;
                }
            }
        }
    }
    parsed
}

/// Parses `input` whole, byte by byte, and split in two at many offsets. The results must agree.
fn parse_all_ways(limits: Limits, input: &[u8]) -> Parsed {
    let whole = parse(limits, input, []);
    assert_eq!(
        whole,
        parse(limits, input, 0..input.len()),
        "byte by byte: {}",
        input.escape_ascii()
    );
    for cut in 0..input.len().min(300) {
        assert_eq!(
            whole,
            parse(limits, input, [cut]),
            "cut at {cut}: {}",
            input.escape_ascii()
        );
    }
    whole
}

fn to_args(requests: &[&[&str]]) -> Vec<Vec<Vec<u8>>> {
    requests
        .iter()
        .map(|args| args.iter().map(|arg| arg.as_bytes().to_vec()).collect())
        .collect()
}

fn assert_requests(input: &[u8], requests: &[&[&str]]) {
    let parsed = parse_all_ways(Limits::default(), input);
    assert_eq!(
        (parsed.requests, parsed.error),
        (to_args(requests), None),
        "{}",
        input.escape_ascii()
    );
}

/// Asserts that parsing `input` with `limits` fails with the protocol error `text`.
fn assert_error_with(limits: Limits, input: &[u8], text: &str) {
    let parsed = parse_all_ways(limits, input);
    let error = parsed
        .error
        .unwrap_or_else(|| panic!("accepted: {}", input.escape_ascii()));
    assert_eq!(
        error.to_string(),
        format!("Protocol error: {text}"),
        "{}",
        input.escape_ascii()
    );
}

/// Like [`assert_error_with`], with the default limits.
fn assert_error(input: impl AsRef<[u8]>, text: &str) {
    assert_error_with(Limits::default(), input.as_ref(), text);
}

#[test]
fn multibulk_and_inline_requests_can_be_pipelined() {
    assert_requests(b"*1\r\n$4\r\nPING\r\n", &[&["PING"]]);
    assert_requests(
        b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$0\r\n\r\n*2\r\n$3\r\nGET\r\n$1\r\nk\r\nPING\r\nGET  k \n",
        &[&["SET", "k", ""], &["GET", "k"], &["PING"], &["GET", "k"]],
    );
    let long = "x".repeat(12345);
    let input = format!("*2\r\n$4\r\nECHO\r\n$12345\r\n{long}\r\n*1\r\n$4\r\nPING\r\n");
    assert_requests(input.as_bytes(), &[&["ECHO", &long], &["PING"]]);
}

#[test]
fn requests_captured_from_real_replicas_parse_and_round_trip() {
    let captures: [&[u8]; 3] = [
        include_bytes!("../captures/redis-7.0.15.replica"),
        include_bytes!("../captures/redis-7.2.6.replica"),
        include_bytes!("../captures/valkey-8.0.1.replica"),
    ];
    for capture in captures {
        let parsed = parse_all_ways(Limits::default(), capture);
        assert_eq!(parsed.error, None);
        assert!(parsed.requests.len() > 50);
        assert!(parsed.requests.iter().any(|request| request[0] == b"PSYNC"));
        let mut written = Vec::new();
        for request in &parsed.requests {
            let slices: Vec<&[u8]> = request.iter().map(Vec::as_slice).collect();
            write_args(&mut written, Args::from_slices(&slices));
        }
        assert_eq!(
            parse(Limits::default(), &written, []).requests,
            parsed.requests
        );
    }
}

#[test]
fn unauthenticated_request_is_limited_to_10_arguments_of_16384_bytes() {
    let limits = Limits::unauthenticated();
    assert_error_with(limits, b"*11\r\n", "unauthenticated multibulk length");
    assert_error_with(limits, b"*10\r\n$16385\r\n", "unauthenticated bulk length");
    assert_error_with(limits, b"*2147483648\r\n", "invalid multibulk length");
    assert_error_with(limits, b"*1\r\n$600000000\r\n", "invalid bulk length");
    let mut allowed = b"*2\r\n$4\r\nAUTH\r\n$16384\r\n".to_vec();
    allowed.extend_from_slice(&[b'p'; 16384]);
    allowed.extend_from_slice(b"\r\n");
    assert_eq!(parse(limits, &allowed, []).requests.len(), 1);
    // The limit of 10 arguments for unauthenticated clients does not apply to inline requests.
    // Those are limited by their line length instead.
    assert_eq!(
        parse(limits, b"a a a a a a a a a a a a\r\n", []).requests[0].len(),
        12
    );

    let mut parser = RequestParser::new(limits);
    *parser.limits_mut() = Limits::default();
    assert_eq!(parser.parse(b"*11\r\n"), Ok(Progress::Incomplete));
}

#[test]
fn request_over_the_query_buffer_limit_is_rejected_without_sending_an_error_reply() {
    let mut limits = Limits::default();
    limits.query_buffer_max = 64;
    let parsed = parse_all_ways(
        limits,
        b"*2\r\n$4\r\nECHO\r\n$60\r\nxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx",
    );
    assert_eq!(parsed.error, None);
    let input = format!("*2\r\n$4\r\nECHO\r\n$60\r\n{}\r\n", "x".repeat(60));
    let parsed = parse_all_ways(limits, input.as_bytes());
    assert_eq!(parsed.error, Some(RequestError::QueryBufferTooLong));
    let mut reply = Vec::new();
    RequestError::QueryBufferTooLong.write_reply(&mut reply);
    assert!(reply.is_empty());
}

#[test]
fn empty_requests_are_skipped_without_affecting_later_ones() {
    let input = b"*0\r\n\r\n*-1\r\nPING\r\n  \r\n*1\r\n$4\r\nPING\r\n\n*-5\r\n*1\r\n$4\r\nQUIT\r\n";
    let parsed = parse_all_ways(Limits::default(), input);
    assert_eq!(parsed.requests, to_args(&[&["PING"], &["PING"], &["QUIT"]]));
    assert_eq!((parsed.skipped, parsed.error), (6, None));
}

#[test]
fn malformed_headers_return_redis_error_messages() {
    for count in [
        "x",
        "",
        "-0",
        "01",
        "+1",
        " 1",
        "1 ",
        "2147483648",
        "99999999999999999999",
        "1.0",
    ] {
        assert_error(format!("*{count}\r\n"), "invalid multibulk length");
    }
    assert_error(b"*1\r\nfoo\r\n", "expected '$', got 'f'");
    assert_error(b"*1\r\n\r\n", "expected '$', got ' '");
    assert_error(b"*1\r\n\n\r\n", "expected '$', got ' '");
    assert_error(b"*1\r\n*1\r\n", "expected '$', got '*'");
    let mut reply = Vec::new();
    let error = parse(Limits::default(), b"*1\r\n\xff\r\n", [])
        .error
        .unwrap();
    error.write_reply(&mut reply);
    assert_eq!(reply, b"-ERR Protocol error: expected '$', got '\xff'\r\n");
    reply.clear();
    RequestError::InvalidBulkLength.write_reply(&mut reply);
    assert_eq!(reply, b"-ERR Protocol error: invalid bulk length\r\n");
}

#[test]
fn out_of_range_bulk_lengths_are_rejected_without_overflow() {
    let lengths = [
        "2147483647",
        "9223372036854775807",
        "9223372036854775808",
        "18446744073709551615",
        "536870913",
    ];
    for length in lengths
        .into_iter()
        .chain(["-1", "-0", "+5", " 5", "05", "", "0x1", "00"])
    {
        assert_error(format!("*1\r\n${length}\r\n"), "invalid bulk length");
    }
    // `Limits::primary_link` allows bulk strings of up to `i64::MAX` bytes. The parser must accept
    // these lengths and wait for the payload without an arithmetic overflow.
    for length in ["536870912", "2147483647", "9223372036854775807"] {
        let input = format!("*1\r\n${length}\r\nabc\r\n");
        let parsed = parse_all_ways(Limits::primary_link(), input.as_bytes());
        assert_eq!(parsed, Parsed::default(), "{length}");
    }
}

#[test]
fn unterminated_lines_over_limit_are_rejected() {
    let long = [b'1'; 65537];
    let cases: [(&[u8], &str); 4] = [
        (b"*", "too big mbulk count string"),
        (b"*1\r\n$", "too big bulk count string"),
        (b"a", "too big inline request"),
        // As in Redis, the search for the end of a line stops at a NUL byte. This line therefore
        // never ends, and grows past the limit.
        (b"PING\0\r\n", "too big inline request"),
    ];
    for (start, text) in cases {
        let input = [start, &long[..]].concat();
        let parsed = parse(Limits::default(), &input, []);
        assert_eq!(
            parsed.error.unwrap().to_string(),
            format!("Protocol error: {text}")
        );
        assert_eq!(parsed, parse(Limits::default(), &input, 0..input.len()));
    }
    for start in [&b"*1\0\r\n"[..], b"PING\0\r\nPING\r\n", b"*1\r\n$4\0\r\n"] {
        assert_eq!(parse_all_ways(Limits::default(), start), Parsed::default());
    }
}

/// The parser accepts such requests if `check_line_ends` is off.
#[test]
fn request_with_other_bytes_in_place_of_crlf_is_rejected_by_default() {
    let hidden = b"*1\r\n$4\r\nPINGxx*1\r\n$4\r\nPING\r\n";
    assert_error(hidden, "invalid bulk length");
    assert_error(b"*1\rX$4\r\nPING\r\n", "invalid multibulk length");
    assert_error(b"*1\r\n$4\rYPING\r\n", "invalid bulk length");
    let mut limits = Limits::default();
    limits.check_line_ends = false;
    for lenient in [&hidden[..], b"*1\rX$4\rYPINGzz*1\r\n$4\r\nPING\r\n"] {
        let parsed = parse_all_ways(limits, lenient);
        assert_eq!(
            (parsed.requests, parsed.error),
            (to_args(&[&["PING"], &["PING"]]), None)
        );
    }
}

#[test]
fn inline_quotes_and_escapes_parse_as_in_redis() {
    let cases: [(&[u8], &[&str]); 14] = [
        (b"set a b", &["set", "a", "b"]),
        (b" \x0bset\ta ", &["set", "a"]),
        (b"echo a\x0bb", &["echo", "a\x0bb"]),
        (b"echo \"a b\"", &["echo", "a b"]),
        (
            b"echo \"\\x41\\n\\r\\t\\b\\a\\\\\\\"\\q\"",
            &["echo", "A\n\r\t\x08\x07\\\"q"],
        ),
        (b"echo \"\\x4\" \"\\xzz\"", &["echo", "x4", "xzz"]),
        (b"echo 'a\\'b\\n'", &["echo", "a'b\\n"]),
        (b"echo a\"b\" '' \"\"", &["echo", "ab", "", ""]),
        (b"ec\"ho\" 1", &["echo", "1"]),
        (b"echo \"a\"\x0b'b'", &["echo", "a", "b"]),
        (b"echo \"\\x00\\x01\"", &["echo", "\0\x01"]),
        (b"PING\r", &["PING"]),
        (b"\rPING", &["PING"]),
        (b"*x\"", &[]),
    ];
    for (line, expected) in cases.iter().take(13) {
        for end in [&b"\n"[..], b"\r\n"] {
            assert_requests(&[line, end].concat(), &[expected]);
        }
    }
    for line in [
        "set a \"b",
        "echo \"a\"b",
        "echo 'a'b",
        "echo 'a",
        "echo \"a\\",
        "echo \"a\\\"",
        "\"",
    ] {
        assert_error(format!("{line}\r\n"), "unbalanced quotes in request");
    }
}

#[test]
fn http_requests_are_detected() {
    let parsed = parse(
        Limits::default(),
        b"POST / HTTP/1.1\r\nHost: x\r\nhost:y\r\nGET /\r\n",
        [],
    );
    let crossing: Vec<bool> = parsed
        .requests
        .iter()
        .map(|request| is_cross_protocol(Args::from_slices(&[&request[0]])))
        .collect();
    assert_eq!(crossing, [true, true, false, false]);
    assert!(is_cross_protocol(Args::from_slices(&[b"post"])));
    assert!(!is_cross_protocol(Args::from_slices(&[])));
}

#[test]
fn parser_reports_where_arguments_are_and_how_many_more_bytes_it_needs() {
    let mut parser = RequestParser::new(Limits::default());
    let input = b"*2\r\n$4\r\nECHO\r\n$1000\r\nabc";
    assert_eq!(parser.parse(input), Ok(Progress::Incomplete));
    assert_eq!(parser.bytes_wanted(input.len()), Some(999));
    let input = b"PING 1\r\n";
    let mut parser = RequestParser::new(Limits::default());
    assert_eq!(parser.parse(input), Ok(Progress::Request { consumed: 8 }));
    assert!(parser.is_inline());
    assert_eq!(
        parser
            .ranges()
            .map(|ranges| (ranges[1].start, ranges[1].end)),
        Some((5, 6))
    );
    assert_eq!(parser.bytes_wanted(0), None);
    parser.release();
    assert_eq!(
        parser.parse(b"PING '1'\r\n"),
        Ok(Progress::Request { consumed: 10 })
    );
    assert_eq!(parser.ranges(), None);
}

fn any_request() -> impl Strategy<Value = Vec<Vec<u8>>> {
    prop::collection::vec(prop::collection::vec(any::<u8>(), 0..200), 1..12)
}

proptest! {
    /// The parser must keep its position while reads extend the buffer and requests are drained.
    #[test]
    fn pipelined_requests_parse_correctly_however_reads_split_them(
        requests in prop::collection::vec(any_request(), 0..8),
        mut ends in prop::collection::vec(any::<prop::sample::Index>(), 0..20),
    ) {
        let mut input = Vec::new();
        for request in &requests {
            let slices: Vec<&[u8]> = request.iter().map(Vec::as_slice).collect();
            write_args(&mut input, Args::from_slices(&slices));
        }
        let mut ends: Vec<usize> = ends.drain(..).map(|end| end.index(input.len() + 1)).collect();
        ends.sort_unstable();
        let parsed = parse(Limits::default(), &input, ends);
        prop_assert_eq!(parsed, Parsed { requests, skipped: 0, error: None });
    }

    #[test]
    fn arbitrary_bytes_parse_identically_with_any_split(
        input in "[*$\r\n\\-0123 \"'\\\\xPING\0]{0,60}",
    ) {
        parse_all_ways(Limits::default(), input.as_bytes());
        parse_all_ways(Limits::unauthenticated(), input.as_bytes());
    }
}
