//! Validates JSON text and converts it to canonical text.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::hash::BuildHasher;

use foldhash::fast::FixedState;
use smallvec::SmallVec;

use super::number::Number;
use super::{scan, string};
use crate::limits::Source;

/// A value in canonical text.
#[derive(Debug)]
pub(crate) struct Canonical<'a> {
    /// Borrows the input if that was canonical.
    pub(crate) text: Cow<'a, [u8]>,
    /// The deepest nesting of containers in the input, or 0 for a scalar.
    pub(crate) depth: usize,
}

/// Parses one value. The error is the message of Redis, which has no error code.
///
/// Valkey accepts strings that are not UTF-8, and numbers slightly above the range of `f64`. With
/// [`Source::Replay`], the former keep their bytes, and the latter become the largest `f64`.
pub(crate) fn parse(input: &[u8], source: Source) -> Result<Canonical<'_>, String> {
    if source == Source::Client && str::from_utf8(input).is_err() {
        return Err("Couldn't parse as UTF-8 string".to_owned());
    }
    let mut parser = Parser {
        input,
        source,
        out: Vec::new(),
        copied: 0,
        depth: 0,
        name_hashes: SmallVec::new(),
    };
    let end = parser.value(0, 0).and_then(|end| match parser.token(end) {
        (end, None) => Ok(end),
        (at, Some(_)) => Err(Fault("trailing characters", at)),
    });
    let end = end.map_err(|fault| fault.describe(input))?;
    let text = if parser.copied == 0 {
        Cow::Borrowed(input)
    } else {
        parser.replace(end, end);
        Cow::Owned(parser.out)
    };
    let depth = parser.depth;
    Ok(Canonical { text, depth })
}

/// The output is `out` followed by the input from `copied`, so canonical input is never copied.
/// Each method takes the offset at which to start, and returns the offset after what it has parsed.
struct Parser<'a> {
    input: &'a [u8],
    source: Source,
    out: Vec<u8>,
    copied: usize,
    depth: usize,
    /// The hashes of the member names of all open objects.
    name_hashes: SmallVec<u64, 32>,
}

/// An error message and the offset of the offending byte.
struct Fault(&'static str, usize);

const EOF_IN_VALUE: &str = "EOF while parsing a value";
const EOF_IN_STRING: &str = "EOF while parsing a string";
const EOF_IN_ARRAY: &str = "EOF while parsing a list";
const EOF_IN_OBJECT: &str = "EOF while parsing an object";

impl Parser<'_> {
    #[inline(always)]
    fn value(&mut self, at: usize, depth: usize) -> Result<usize, Fault> {
        match self.token(at) {
            (at, Some(b'"')) => self.string(at),
            (at, Some(b'0'..=b'9' | b'-')) => self.number(at),
            (at, Some(b'{')) => self.object(at, depth + 1),
            (at, Some(b'[')) => self.array(at, depth + 1),
            (at, Some(b't')) => self.literal(at, b"true"),
            (at, Some(b'f')) => self.literal(at, b"false"),
            (at, Some(b'n')) => self.literal(at, b"null"),
            (at, Some(_)) => Err(Fault("expected value", at)),
            (at, None) => Err(Fault(EOF_IN_VALUE, at)),
        }
    }

    fn array(&mut self, at: usize, depth: usize) -> Result<usize, Fault> {
        self.enter(at, depth)?;
        let mut at = match self.token(at + 1) {
            (at, Some(b']')) => return Ok(at + 1),
            (at, Some(_)) => at,
            (at, None) => return Err(Fault(EOF_IN_ARRAY, at)),
        };
        loop {
            at = self.value(at, depth)?;
            at = match self.token(at) {
                (at, Some(b',')) => self.after_comma(at, b']')?,
                (at, Some(b']')) => return Ok(at + 1),
                (at, Some(_)) => return Err(Fault("expected `,` or `]`", at)),
                (at, None) => return Err(Fault(EOF_IN_ARRAY, at)),
            };
        }
    }

    fn object(&mut self, at: usize, depth: usize) -> Result<usize, Fault> {
        self.enter(at, depth)?;
        let (out_start, first_hash) = (self.out_offset(at), self.name_hashes.len());
        let mut at = match self.token(at + 1) {
            (at, Some(b'}')) => return Ok(at + 1),
            (at, Some(_)) => at,
            (at, None) => return Err(Fault(EOF_IN_OBJECT, at)),
        };
        let end = loop {
            at = self.name(at)?;
            at = match self.token(at) {
                (at, Some(b':')) => self.value(at + 1, depth)?,
                (at, Some(_)) => return Err(Fault("expected `:`", at)),
                (at, None) => return Err(Fault(EOF_IN_OBJECT, at)),
            };
            at = match self.token(at) {
                (at, Some(b',')) => self.after_comma(at, b'}')?,
                (at, Some(b'}')) => break at + 1,
                (at, Some(_)) => return Err(Fault("expected `,` or `}`", at)),
                (at, None) => return Err(Fault(EOF_IN_OBJECT, at)),
            };
        };
        if has_duplicates(&mut self.name_hashes[first_hash..]) {
            self.replace(end, end);
            let object = self.out.split_off(out_start);
            write_distinct_members(&object, &mut self.out);
        }
        self.name_hashes.truncate(first_hash);
        Ok(end)
    }

    #[inline]
    fn enter(&mut self, at: usize, depth: usize) -> Result<(), Fault> {
        self.depth = self.depth.max(depth);
        if depth > self.source.max_depth() {
            return Err(Fault("recursion limit exceeded", at));
        }
        Ok(())
    }

    /// Returns the offset of the item after a comma.
    #[inline(always)]
    fn after_comma(&mut self, comma: usize, closer: u8) -> Result<usize, Fault> {
        match self.token(comma + 1) {
            (at, Some(byte)) if byte == closer => Err(Fault("trailing comma", at)),
            (at, Some(_)) => Ok(at),
            (at, None) => Err(Fault(EOF_IN_VALUE, at)),
        }
    }

    #[inline]
    fn name(&mut self, at: usize) -> Result<usize, Fault> {
        if self.input[at] != b'"' {
            return Err(Fault("key must be a string", at));
        }
        let out_start = self.out_offset(at);
        let end = self.string(at)?;
        let name = if self.copied <= at {
            &self.input[at..end]
        } else {
            self.replace(end, end);
            &self.out[out_start..]
        };
        self.name_hashes.push(FixedState::default().hash_one(name));
        Ok(end)
    }

    #[inline(always)]
    fn string(&mut self, quote: usize) -> Result<usize, Fault> {
        const CONTROL: &str = r"control character (\u0000-\u001F) found while parsing a string";
        let mut at = quote + 1;
        loop {
            at = scan::plain_end(self.input, at);
            match self.input.get(at) {
                Some(b'"') => return Ok(at + 1),
                Some(b'\\') => at = self.escape(at)?,
                Some(_) => return Err(Fault(CONTROL, at)),
                None => return Err(Fault(EOF_IN_STRING, at)),
            }
        }
    }

    fn escape(&mut self, at: usize) -> Result<usize, Fault> {
        let (character, end) = match self.input.get(at + 1) {
            Some(b'"' | b'\\' | b'b' | b'f' | b'n' | b'r' | b't') => return Ok(at + 2),
            Some(b'/') => ('/', at + 2),
            Some(b'u') => self.code_point(at + 2)?,
            Some(_) => return Err(Fault("invalid escape", at + 1)),
            None => return Err(Fault(EOF_IN_STRING, at + 1)),
        };
        let mut bytes = [0; 4];
        let bytes = character.encode_utf8(&mut bytes).as_bytes();
        string::escape(bytes, self.replace(at, end));
        Ok(end)
    }

    /// Parses the digits of a `\u` escape, and the second escape of a surrogate pair.
    fn code_point(&self, at: usize) -> Result<(char, usize), Fault> {
        let (mut code, mut end) = (self.hex(at)?, at + 4);
        if (0xd800..0xdc00).contains(&code) {
            for expected in *br"\u" {
                match self.input.get(end) {
                    Some(&byte) if byte == expected => end += 1,
                    Some(_) => return Err(Fault("unexpected end of hex escape", end)),
                    None => return Err(Fault(EOF_IN_STRING, end)),
                }
            }
            let low = self.hex(end)?;
            end += 4;
            if (0xdc00..0xe000).contains(&low) {
                code = 0x10000 + ((code & 0x3ff) << 10 | low & 0x3ff);
            }
        }
        let lone = Fault("lone leading surrogate in hex escape", end - 1);
        Ok((char::from_u32(code).ok_or(lone)?, end))
    }

    fn hex(&self, at: usize) -> Result<u32, Fault> {
        let digits = self.input.get(at..at + 4);
        (digits.ok_or(Fault(EOF_IN_STRING, at + 4))?.iter())
            .try_fold(0, |code, &digit| {
                Some(code << 4 | char::from(digit).to_digit(16)?)
            })
            .ok_or(Fault("invalid escape", at + 3))
    }

    #[inline]
    fn number(&mut self, start: usize) -> Result<usize, Fault> {
        let input = self.input;
        let first = start + usize::from(input[start] == b'-');
        let point = self.digits(first)?;
        let is_below_one = input[first] == b'0';
        if is_below_one && point > first + 1 {
            return Err(Fault("invalid number", first + 1));
        }
        let mut end = point;
        if input.get(end) == Some(&b'.') {
            end = self.digits(end + 1)?;
        }
        if matches!(input.get(end), Some(b'e' | b'E')) {
            let sign = matches!(input.get(end + 1), Some(b'+' | b'-'));
            end = self.digits(end + 1 + usize::from(sign))?;
        } else if end == point {
            let is_negative_zero = is_below_one && first > start;
            if (end - first <= 18 && !is_negative_zero) || is_64_bits(&input[start..end]) {
                return Ok(end);
            }
        } else {
            // Distinct decimals of up to 15 digits are distinct floats, so such a decimal is its
            // own shortest form. Canonical text has an exponent below 0.00001.
            let has_trailing_zero = input[end - 1] == b'0' && end > point + 2;
            let is_tiny = is_below_one && input[point..end].starts_with(b".00000");
            if end - first <= 16 && !has_trailing_zero && !is_tiny {
                return Ok(end);
            }
        }
        self.float(start, end)
    }

    fn float(&mut self, start: usize, end: usize) -> Result<usize, Fault> {
        let text = &self.input[start..end];
        let float = str::from_utf8(text).ok().and_then(|text| text.parse().ok());
        let float: f64 = float.ok_or(Fault("invalid number", start))?;
        if float.is_infinite() && self.source == Source::Client {
            return Err(Fault("number out of range", end - 1));
        }
        Number::Float(float.clamp(f64::MIN, f64::MAX)).with_text(|canonical| {
            if canonical != text {
                self.replace(start, end).extend_from_slice(canonical);
            }
        });
        Ok(end)
    }

    /// Parses one or more digits.
    #[inline(always)]
    fn digits(&self, start: usize) -> Result<usize, Fault> {
        let mut at = start;
        while self.input.get(at).is_some_and(u8::is_ascii_digit) {
            at += 1;
        }
        if at > start {
            Ok(at)
        } else if at < self.input.len() {
            Err(Fault("invalid number", at))
        } else {
            Err(Fault(EOF_IN_VALUE, at))
        }
    }

    #[inline]
    fn literal(&self, start: usize, literal: &[u8]) -> Result<usize, Fault> {
        for (at, expected) in (start..).zip(literal) {
            match self.input.get(at) {
                Some(byte) if byte == expected => {}
                Some(_) => return Err(Fault("expected ident", at)),
                None => return Err(Fault(EOF_IN_VALUE, at)),
            }
        }
        Ok(start + literal.len())
    }

    /// Drops whitespace, and returns the next byte with its offset.
    #[inline(always)]
    fn token(&mut self, at: usize) -> (usize, Option<u8>) {
        match self.input.get(at) {
            Some(..=b' ') => self.drop_whitespace(at),
            byte => (at, byte.copied()),
        }
    }

    fn drop_whitespace(&mut self, start: usize) -> (usize, Option<u8>) {
        let mut end = start;
        while matches!(self.input.get(end), Some(b' ' | b'\n' | b'\r' | b'\t')) {
            end += 1;
        }
        self.replace(start, end);
        (end, self.input.get(end).copied())
    }

    /// Omits `start..end` of the input, and returns the buffer to append a replacement to.
    fn replace(&mut self, start: usize, end: usize) -> &mut Vec<u8> {
        if self.copied == 0 {
            self.out.reserve(self.input.len());
        }
        self.out.extend_from_slice(&self.input[self.copied..start]);
        self.copied = end;
        &mut self.out
    }

    fn out_offset(&self, at: usize) -> usize {
        self.out.len() + at - self.copied
    }
}

impl Fault {
    fn describe(&self, input: &[u8]) -> String {
        let read = &input[..input.len().min(self.1 + 1)];
        let line = 1 + memchr::memchr_iter(b'\n', read).count();
        let column = read.len() - memchr::memrchr(b'\n', read).map_or(0, |at| at + 1);
        format!("{} at line {line} column {column}", self.0)
    }
}

/// Returns whether an integer fits into an `i64` or a `u64`. `-0` is a float.
fn is_64_bits(integer: &[u8]) -> bool {
    let integer = str::from_utf8(integer).unwrap_or_default();
    integer.parse::<u64>().is_ok() || integer.parse().is_ok_and(|signed: i64| signed != 0)
}

#[inline]
fn has_duplicates(hashes: &mut [u64]) -> bool {
    if hashes.len() <= 16 {
        return (1..hashes.len()).any(|at| hashes[..at].contains(&hashes[at]));
    }
    hashes.sort_unstable();
    hashes.windows(2).any(|pair| pair[0] == pair[1])
}

/// Appends a nonempty object. A repeated name keeps its first position and its last value.
fn write_distinct_members(object: &[u8], out: &mut Vec<u8>) {
    let mut members = Vec::new();
    let mut positions = BTreeMap::new();
    let mut start = 1;
    while start < object.len() {
        let member = &object[start..scan::item_end(object, start)];
        let name = &member[..scan::string_end(member, 0)];
        let position = *positions.entry(name).or_insert(members.len());
        match members.get_mut(position) {
            Some(earlier) => *earlier = member,
            None => members.push(member),
        }
        start += member.len() + 1;
    }
    out.push(b'{');
    out.extend(members.join(&b','));
    out.push(b'}');
}
