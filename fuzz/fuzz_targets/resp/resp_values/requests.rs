//! Arguments, batches, and the queries and errors of the request parser.

use std::ops::Bound;

use shoal_resp::{
    ArgRange, Args, Bytes, Limits, Progress, RequestBatch, RequestParser, is_cross_protocol,
    split_args,
};

use super::draw::Draw;
use super::multibulk::multibulk;

pub fn check(draw: &mut Draw) {
    let mut words = draw.up_to(4, |draw| draw.text("abc", 12).into_bytes());
    let name = draw.pick(&["GET", "POST", "post", "Host:", "HOST", "POSTS"]);
    words.insert(0, name.into());
    let slices = Vec::from_iter(words.iter().map(Vec::as_slice));
    let is_http = ["POST", "post", "Host:"].contains(&name);
    assert_eq!(is_cross_protocol(Args::from_slices(&slices)), is_http);
    check_parser(draw, &words, &slices);
    check_batch(draw, &words);
    check_errors(draw);
    if draw.one_in(16) {
        check_after_large_request(draw, &words);
    }
}

/// The parser frees the buffers of a request with over 4096 arguments or unquoted bytes.
fn check_after_large_request(draw: &mut Draw, words: &[Vec<u8>]) {
    let len = 4095 + draw.below(3);
    let (arguments, text) = (vec![b"a".to_vec(); len], vec![b'b'; len]);
    let large = draw.pick(&[
        (multibulk(&arguments), arguments),
        ([b"'", &text[..], b"'\n"].concat(), vec![text]),
    ]);
    let small = (multibulk(words), words.to_vec());
    let mut parser = RequestParser::new(Limits::default());
    for (input, expected) in [&large, &small, &large] {
        let (cut, consumed) = (draw.below(input.len()), input.len());
        assert_eq!(parser.parse(&input[..cut]), Ok(Progress::Incomplete));
        assert_eq!(parser.parse(input), Ok(Progress::Request { consumed }));
        assert!(parser.args(input).iter().eq(expected));
    }
}

fn check_parser(draw: &mut Draw, words: &[Vec<u8>], slices: &[&[u8]]) {
    let (mut parser, shared) = (
        RequestParser::new(Limits::default()),
        Vec::from_iter(words.iter().cloned().map(Bytes::from)),
    );
    for syntax in draw.list(3, |draw| draw.below(3)) {
        let input = match syntax {
            0 => multibulk(words),
            1 => [&words.join(&b' ')[..], b"\r\n"].concat(),
            _ => [b"\"", &words.join(&b"\" \""[..])[..], b"\"\n"].concat(),
        };
        let cut = 1 + draw.below(input.len() - 1);
        if draw.flag() {
            assert_eq!(parser.parse(&input[..cut]), Ok(Progress::Incomplete));
            if syntax == 0 {
                check_progress(&parser, &input, cut);
            }
            let mut batch = RequestBatch::default();
            parser.parse_ahead(&input, &mut batch);
            assert!(batch.is_empty());
            parser.release();
        }
        let consumed = input.len();
        assert_eq!(parser.parse(&input), Ok(Progress::Request { consumed }));
        assert_eq!(
            (parser.is_inline(), parser.ranges().is_some()),
            (syntax > 0, syntax < 2)
        );
        assert_eq!((parser.bytes_parsed(), parser.bytes_wanted(0)), (0, None));
        assert!(syntax == 0 || split_args(&input).as_deref() == Some(words));
        let sources = [
            parser.args(&input),
            Args::from_slices(slices),
            Args::from_bytes(&shared),
        ];
        let args = draw.pick(&sources);
        assert!(args == sources[0] && args != sources[1].slice(1..));
        check_args(draw, args, slices);
    }
    assert_eq!(split_args(b"a 'b"), None);
    assert_eq!(
        Args::from_ranges(b"ab", &[ArgRange { start: 1, end: 3 }]).get(0),
        None
    );
}

/// Checks the queries of a parser that has seen `cut` bytes of a request with one line per word.
fn check_progress(parser: &RequestParser, input: &[u8], cut: usize) {
    let ends = Vec::from_iter((1..=input.len()).filter(|end| input[end - 1] == b'\n'));
    let lines = ends.iter().filter(|end| **end <= cut).count();
    assert_eq!(
        parser.bytes_parsed(),
        lines.checked_sub(1).map_or(0, |it| ends[it])
    );
    let is_in_payload = lines > 0 && lines.is_multiple_of(2);
    assert_eq!(
        parser.bytes_wanted(cut),
        is_in_payload.then(|| ends[lines] - cut)
    );
}

fn check_args(draw: &mut Draw, args: Args<'_>, all: &[&[u8]]) {
    let [start, end] = [(); 2].map(|()| {
        let index = draw.pick(&[0, 1, 2, 3, 4, 5, usize::MAX]);
        draw.pick(&[
            Bound::Included(index),
            Bound::Excluded(index),
            Bound::Unbounded,
        ])
    });
    let kept = (0..all.len()).filter(|it| std::ops::RangeBounds::contains(&(start, end), it));
    let (args, expected) = (
        args.slice((start, end)),
        Vec::from_iter(kept.map(|it| all[it])),
    );
    assert_eq!(
        (args.len(), args.is_empty()),
        (expected.len(), expected.is_empty())
    );
    assert_eq!(
        (args.first(), args.last()),
        (expected.first().copied(), expected.last().copied())
    );
    assert_eq!(args.get(expected.len()), None);
    let (mut found, mut expected) = (args.into_iter(), expected.into_iter());
    for _ in 0..7 {
        assert_eq!(found.len(), expected.len());
        match draw.flag() {
            true => assert_eq!(found.next(), expected.next()),
            false => assert_eq!(found.next_back(), expected.next_back()),
        }
    }
}

fn check_batch(draw: &mut Draw, words: &[Vec<u8>]) {
    let (request, count) = (multibulk(words), draw.pick(&[1, 2, 3, 4, 5, 63, 64, 65]));
    let input = [
        &request.repeat(count),
        draw.pick(&["", "*0\r\n", "*2\r\n$1\r\na\r\n"]).as_bytes(),
    ]
    .concat();
    let (mut parser, mut batch) = (
        RequestParser::new(Limits::default()),
        RequestBatch::default(),
    );
    parser.parse_ahead(b"*1\r\n$1\r\na\r\n", &mut batch);
    let (limits, excess) = (parser.limits_mut(), draw.below(2));
    match draw.below(3) {
        0 => limits.query_buffer_max = request.len() - excess,
        1 => limits.multibulk_len_max = (words.len() - excess) as u64,
        _ => limits.bulk_len_max = (words.iter().map(Vec::len).max().unwrap() - excess) as u64,
    }
    parser.parse_ahead(&input, &mut batch);
    let len = if excess == 0 { count.min(64) } else { 0 };
    assert_eq!(
        (batch.len(), batch.is_empty(), batch.is_full()),
        (len, len == 0, len == 64)
    );
    let kept = draw.below(len + 2);
    batch.truncate(kept);
    assert_eq!(batch.iter(&input).count(), kept.min(len));
    assert!(
        batch
            .iter(&input)
            .all(|it| it.bytes == request && it.args.iter().eq(words))
    );
}

fn check_errors(draw: &mut Draw) {
    let (input, message) = draw.pick(&[
        ("*x\r\n", "invalid multibulk length"),
        ("*21\r\n", "invalid multibulk length"),
        ("*20\r\n", "unauthenticated multibulk length"),
        ("*12345678", "too big mbulk count string"),
        ("*1\r\n$12345678", "too big bulk count string"),
        ("*1\r\n:1\r\n", "expected '$', got ':'"),
        ("*1\r\n\r\n", "expected '$', got ' '"),
        ("*1\r\n\n\r\n", "expected '$', got ' '"),
        ("*1\r\n$20001\r\n", "invalid bulk length"),
        ("*1\r\n$20000\r\n", "unauthenticated bulk length"),
        ("123456789", "too big inline request"),
        ("a\0\n456789", "too big inline request"),
        ("'a\n", "unbalanced quotes in request"),
        ("*1\r\n$20\r\n12345678", "query buffer limit exceeded"),
    ]);
    let mut limits = Limits::unauthenticated();
    (limits.multibulk_len_max, limits.bulk_len_max) = (20, 20_000);
    (limits.inline_len_max, limits.query_buffer_max) = (8, 16);
    let (error, mut reply) = (
        RequestParser::new(limits)
            .parse(input.as_bytes())
            .unwrap_err(),
        Vec::new(),
    );
    error.write_reply(&mut reply);
    assert_eq!(error.to_string(), format!("Protocol error: {message}"));
    assert_eq!(error.is_silent(), message.starts_with("query"));
    assert_eq!(
        reply,
        if error.is_silent() {
            String::new()
        } else {
            format!("-ERR {error}\r\n")
        }
        .as_bytes()
    );

    let mut parser = RequestParser::new(limits);
    assert_eq!(
        parser.parse(b"*1\r\n$20\r\n1234567"),
        Ok(Progress::Incomplete)
    );
    limits.check_line_ends = false;
    let (mut parser, input) = (RequestParser::new(limits), b"*1\r_$1\r_a__");
    assert_eq!(parser.parse(input), Ok(Progress::Request { consumed: 11 }));
    assert_eq!(parser.args(input).first(), Some(&b"a"[..]));

    let sizes = |it: Limits| (it.bulk_len_max, it.query_buffer_max, it.unauthenticated);
    assert_eq!(sizes(Limits::default()), (512 << 20, 1 << 30, false));
    assert_eq!(sizes(Limits::unauthenticated()), (512 << 20, 1 << 20, true));
    assert_eq!(
        sizes(Limits::primary_link()),
        (i64::MAX as u64, usize::MAX, false)
    );
    let it = Limits::default();
    assert_eq!(
        (it.inline_len_max, it.line_len_max, it.depth_max),
        (64 << 10, 1 << 20, 1024)
    );
}
