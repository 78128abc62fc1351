//! Generates a frame together with one of its encodings, and compares the decoded frame.

use shoal_resp::{Attributed, BigNumber, Frame, Limits, SimpleStr, Version, encode};

use super::draw::Draw;
use super::frames_within;

/// Frames that the decoder must refuse wherever a frame can start.
const DAMAGED: &[&str] = &[
    "?\r\n",
    "+a\n",
    "+a\rb\r\n",
    ":\r\n",
    ":-\r\n",
    ":1a\r\n",
    ": 1\r\n",
    ":1\rx",
    ":9223372036854775808\r\n",
    ":-9223372036854775809\r\n",
    "$-2\r\n",
    "$01\r\na\r\n",
    "$+1\r\na\r\n",
    "$1\r\nab\r\n",
    "$1\r\na\rx",
    "$1\r\nax\n",
    "$10\rx0123456789\r\n",
    "$100\rx",
    "$18446744073709551617\r\na\r\n",
    "*-2\r\n",
    "*-0\r\n",
    "%-1\r\n",
    "~-1\r\n",
    "!-1\r\n",
    ">?\r\n",
    "_x\r\n",
    "#\r\n",
    "#T\r\n",
    "#tt\r\n",
    ",\r\n",
    ",1x\r\n",
    ",1e999\r\n",
    "(\r\n",
    "(-\r\n",
    "(1.5\r\n",
    "=3\r\ntxt\r\n",
    "=4\r\ntxt;\r\n",
    "$?\r\n:1\r\n",
    "$?\r\n;-1\r\n",
    "%?\r\n:1\r\n.\r\n",
    "*1\r\n.\r\n",
    "*?\r\n.x\r\n",
];

pub fn check(draw: &mut Draw) {
    let mut encoder = Encoder {
        is_canonical: draw.flag(),
        draw,
        out: Vec::new(),
        resp2: Vec::new(),
        starts: Vec::new(),
        bulk_len: 0,
        elements: 0,
        depth: 0,
    };
    let frame = encoder.frame(0);
    let Encoder {
        draw,
        out,
        resp2,
        starts,
        ..
    } = encoder;
    let read = draw.read_size(out.len());
    let decode = |bytes: &[u8], limits| frames_within(limits, bytes.chunks(read));

    // The frame must fit the tightest limits, and must exceed each of them if it is lowered.
    let mut limits = Limits::default();
    limits.bulk_len_max = encoder.bulk_len as u64;
    limits.multibulk_len_max = encoder.elements as u64;
    limits.depth_max = encoder.depth;
    let twice = (vec![frame.clone(), frame.clone()], None, false);
    assert_eq!(
        decode(&out.repeat(2), limits),
        twice,
        "{}",
        out.escape_ascii()
    );
    let mut lower = limits;
    match draw.below(3) {
        0 => lower.bulk_len_max = limits.bulk_len_max.saturating_sub(1),
        1 => lower.multibulk_len_max = limits.multibulk_len_max.saturating_sub(1),
        _ => lower.depth_max = limits.depth_max.saturating_sub(1),
    }
    assert_eq!(
        decode(&out, lower).1.is_some(),
        lower != limits,
        "{frame:?} {lower:?}"
    );

    let cut = 1 + draw.number(out.len() as u64 - 2) as usize;
    assert_eq!(decode(&out[..cut], limits), (Vec::new(), None, true));
    let damaged = [&out[..draw.pick(&starts)], draw.pick(DAMAGED).as_bytes()].concat();
    let (found, error, _) = decode(&damaged, Limits::default());
    assert!(
        found.is_empty() && error.is_some(),
        "{}",
        damaged.escape_ascii()
    );

    if encoder.is_canonical {
        for (version, expected) in [(Version::Resp3, &out), (Version::Resp2, &resp2)] {
            let mut written = Vec::new();
            encode(&frame, version, &mut written);
            assert!(
                written == *expected,
                "{frame:?} is {}",
                written.escape_ascii()
            );
        }
        #[cfg(not(test))]
        super::peer::check(&resp2);
    }
}

struct Encoder<'a> {
    draw: &'a mut Draw,
    /// Whether to use only the forms that `encode` writes.
    is_canonical: bool,
    out: Vec<u8>,
    /// The canonical encoding for a RESP2 client.
    resp2: Vec<u8>,
    /// The offset of each frame in `out`.
    starts: Vec<usize>,
    /// The greatest string length, element count and depth so far.
    bulk_len: usize,
    elements: usize,
    depth: usize,
}

fn line(kind: char, text: impl std::fmt::Display) -> Vec<u8> {
    format!("{kind}{text}\r\n").into_bytes()
}

fn sized(kind: char, payload: &[u8]) -> Vec<u8> {
    [&line(kind, payload.len()), payload, b"\r\n"].concat()
}

impl Encoder<'_> {
    fn varies(&mut self) -> bool {
        !self.is_canonical && self.draw.flag()
    }

    fn frame(&mut self, depth: usize) -> Frame {
        self.starts.push(self.out.len());
        if depth < 4 && self.draw.one_in(2 + depth * 2) {
            return self.aggregate(depth);
        }
        let (frame, out, resp2) = self.scalar();
        self.resp2.extend(resp2.as_ref().unwrap_or(&out));
        self.out.extend(out);
        frame
    }

    /// Returns a frame, its encoding, and its RESP2 encoding if that differs.
    fn scalar(&mut self) -> (Frame, Vec<u8>, Option<Vec<u8>>) {
        match self.draw.below(10) {
            kind @ 0..=1 => {
                let mut text = self.draw.bytes(300);
                text.retain(|byte| !b"\r\n".contains(byte));
                let text = self.draw.pick(&[&text[..], &text, b"OK", b"OKAY"]).to_vec();
                let out = [&[b"+-"[kind]], &text[..], b"\r\n"].concat();
                let text = SimpleStr::new(text).unwrap();
                ([Frame::Simple, Frame::Error][kind](text), out, None)
            }
            2 => {
                let number = self.draw.signed();
                let text = if self.varies() {
                    format!("{number:+04}")
                } else {
                    number.to_string()
                };
                (Frame::Integer(number), line(':', text), None)
            }
            3 => {
                let payload = self.draw.bytes(20_000);
                self.bulk_len = self.bulk_len.max(payload.len());
                let mut out = sized('$', &payload);
                if self.varies() {
                    out = line('$', '?');
                    for chunk in payload.chunks(self.draw.read_size(payload.len())) {
                        out.extend(sized(';', chunk));
                    }
                    out.extend(line(';', 0));
                }
                (Frame::bulk(payload), out, None)
            }
            4 if self.varies() => (Frame::NullArray, line('*', -1), None),
            4 if self.varies() => (Frame::Null, line('$', -1), None),
            4 => (Frame::Null, line('_', ""), Some(line('$', -1))),
            5 => {
                let (value, letter) = self.draw.pick(&[(true, 't'), (false, 'f')]);
                (
                    Frame::Boolean(value),
                    line('#', letter),
                    Some(line(':', u8::from(value))),
                )
            }
            6 => {
                let (value, text) = self.double();
                (
                    Frame::Double(value),
                    line(',', &text),
                    Some(sized('$', text.as_bytes())),
                )
            }
            7 => {
                let text = self.draw.pick(&["", "-"]).to_owned() + &self.draw.text("1908", 50);
                let (out, resp2) = (line('(', &text), sized('$', text.as_bytes()));
                (
                    Frame::BigNumber(BigNumber::new(text).unwrap()),
                    out,
                    Some(resp2),
                )
            }
            8 => {
                let text = self.draw.text("ERa \r\n", 300);
                self.bulk_len = self.bulk_len.max(text.len());
                let out = sized('!', text.as_bytes());
                let resp2 = line('-', text.replace(['\r', '\n'], " "));
                (Frame::BulkError(text.into()), out, Some(resp2))
            }
            _ => {
                let (format, text) = (*self.draw.pick(&[b"txt", b"mkd"]), self.draw.bytes(300));
                self.bulk_len = self.bulk_len.max(text.len() + 4);
                let out = sized('=', &[&format[..], b":", &text].concat());
                let resp2 = sized('$', &text);
                (
                    Frame::Verbatim {
                        format,
                        text: text.into(),
                    },
                    out,
                    Some(resp2),
                )
            }
        }
    }

    fn double(&mut self) -> (f64, String) {
        if self.is_canonical {
            // These numbers have the same text in Rust and in Redis.
            let value = f64::from(self.draw.signed() as i32) / 4.0;
            let value = self
                .draw
                .pick(&[value, value, f64::INFINITY, f64::NEG_INFINITY]);
            return (value, value.to_string());
        }
        if self.draw.one_in(8) {
            return (
                f64::NAN,
                self.draw.pick(&["nan", "-nan", "NAN", "nan(ind)"]).into(),
            );
        }
        let value = self.draw.double();
        let forms = [
            format!("{value}"),
            format!("{value:e}"),
            format!("{value:.17E}"),
        ];
        (value, self.draw.pick(&forms))
    }

    fn aggregate(&mut self, depth: usize) -> Frame {
        let kind = self.draw.pick(&['*', '*', '~', '>', '%', '|']);
        let len = if depth == 0 {
            self.draw.size(101)
        } else {
            self.draw.below(3)
        };
        let count = if "%|".contains(kind) { len * 2 } else { len };
        let is_streamed = "*~%".contains(kind) && self.varies();
        self.elements = self.elements.max(len);
        if len > 0 || is_streamed || kind == '|' {
            self.depth = self.depth.max(depth + 1);
        }
        self.out.extend(if is_streamed {
            line(kind, '?')
        } else {
            line(kind, len)
        });
        let resp2_start = self.resp2.len();
        self.resp2.extend(line('*', count));
        let items: Vec<_> = (0..count).map(|_| self.frame(depth + 1)).collect();
        if is_streamed {
            self.out.extend(line('.', ""));
        }
        let pairs = items
            .chunks(2)
            .map(|pair| (pair[0].clone(), pair[1].clone()));
        match kind {
            '*' => Frame::Array(items.into()),
            '~' => Frame::Set(items.into()),
            '>' => Frame::Push(items.into()),
            '%' => Frame::Map(pairs.collect()),
            _ => {
                self.resp2.truncate(resp2_start);
                Frame::Attributed(Attributed::new(pairs.collect(), self.frame(depth + 1)))
            }
        }
    }
}
