//! Generates a pipeline of multibulk and inline requests, and compares the parsed arguments.

use shoal_resp::{Args, Limits, RequestBatch, RequestParser, write_args};

use super::draw::Draw;
use super::inline::quote;
use super::multibulk::multibulk;
use super::{Parsed, serve};

const DAMAGED: &[&str] = &[
    "*\r\n",
    "*x\r\n",
    "*01\r\n",
    "*+1\r\n",
    "*1\rx",
    "*2147483648\r\n",
    "*1\r\n:1\r\na\r\n",
    "*1\r\n$\r\n",
    "*1\r\n$-1\r\n",
    "*1\r\n$01\r\na\r\n",
    "*1\r\n$1\rxa\r\n",
    "*1\r\n$1\r\nab\r\n",
    "*1\r\n$1\r\na\rx",
    "*1\r\n$1\r\nax\n",
    "*1\r\n$10\rx0123456789\r\n",
    "*1\r\n$536870913\r\n",
    "*1\r\n$18446744073709551617\r\na\r\n",
    "a \"b\r\n",
    "a 'b\r\n",
    "a \"b\"c\r\n",
    "a 'b'c\r\n",
    "a \"b\\\"\r\n",
];

pub fn check(draw: &mut Draw) {
    let (mut expected, mut input) = (Parsed::default(), Vec::new());
    let is_multibulk_only = draw.flag();
    for _ in 0..=draw.below(4) {
        let len = draw.size(101).max(1);
        let request = draw.list(len, |draw| draw.bytes(if len < 4 { 2000 } else { 20 }));
        if is_multibulk_only || draw.flag() {
            input.extend(multibulk(&request));
        } else {
            input.extend(draw.pick(&["", " ", "\t"]).bytes());
            for (index, argument) in request.iter().enumerate() {
                if index > 0 {
                    input.extend(draw.pick(&[" ", "  ", "\t", " \x0b\x0c"]).bytes());
                }
                input.extend(quote(draw, argument));
            }
            input.extend(draw.pick(&["\r\n", "\n", " \r\n"]).bytes());
        }
        if !is_multibulk_only && draw.one_in(4) {
            input.extend(draw.pick(&["*0\r\n", "*-1\r\n", "\r\n", " \n"]).bytes());
            expected.skipped += 1;
        }
        expected.requests.push(request);
    }
    let read = draw.read_size(input.len());
    assert_eq!(
        serve(Limits::default(), &input, read),
        expected,
        "{}",
        input.escape_ascii()
    );

    let mut batch = RequestBatch::default();
    RequestParser::new(Limits::default()).parse_ahead(&input, &mut batch);
    if is_multibulk_only {
        // A request with more than 64 arguments ends the batch.
        let short = expected.requests.iter().take_while(|it| it.len() <= 64);
        assert_eq!(batch.len(), short.count());
    }
    for (ahead, request) in batch.iter(&input).zip(&expected.requests) {
        assert!(ahead.args.iter().eq(request.iter().map(Vec::as_slice)));
    }

    let damaged = draw.pick(DAMAGED);
    input.extend(damaged.bytes());
    let parsed = serve(Limits::default(), &input, read);
    assert!(parsed.error.is_some(), "{damaged:?}");
    assert_eq!(parsed.requests, expected.requests);

    check_limits(draw, &expected.requests[0]);
}

/// Checks that each limit admits a request of exactly its size, and refuses a larger one.
fn check_limits(draw: &mut Draw, request: &[Vec<u8>]) {
    let mut input = multibulk(request);
    let (slices, mut written) = (
        Vec::from_iter(request.iter().map(Vec::as_slice)),
        Vec::new(),
    );
    write_args(&mut written, Args::from_slices(&slices));
    assert_eq!(written, input);

    let (mut limits, excess) = (Limits::default(), draw.below(2));
    let longest = request.iter().map(Vec::len).max().unwrap();
    match draw.below(6) {
        0 if longest > 0 => limits.bulk_len_max = (longest - excess) as u64,
        1 => limits.multibulk_len_max = (request.len() - excess) as u64,
        2 => {
            limits.inline_len_max = draw.size(300) + 1;
            input = [vec![b'a'; limits.inline_len_max + excess], vec![b'\n']].concat();
        }
        3 => {
            (limits, input) = (
                Limits::unauthenticated(),
                multibulk(&vec![vec![]; 10 + excess]),
            )
        }
        4 => {
            (limits, input) = (
                Limits::unauthenticated(),
                multibulk(&[vec![0; 16384 + excess]]),
            )
        }
        _ => limits.query_buffer_max = input.len() - excess,
    }
    let parsed = serve(limits, &input, draw.read_size(input.len()));
    assert_eq!(
        (parsed.requests.len(), parsed.error.is_some()),
        (1 - excess, excess == 1),
        "{limits:?}"
    );
}
