//! Stream IDs: parsing, formatting, successors and predecessors.

pub(crate) use shoal_rdb::StreamId;

/// The lowest ID, which no entry can have.
pub(crate) const MIN: StreamId = StreamId { ms: 0, seq: 0 };
pub(crate) const MAX: StreamId = StreamId {
    ms: u64::MAX,
    seq: u64::MAX,
};

/// Returns the successor of `id`, or `None` for [`MAX`].
pub(crate) const fn next(id: StreamId) -> Option<StreamId> {
    match (id.seq.checked_add(1), id.ms.checked_add(1)) {
        (Some(seq), _) => Some(StreamId { ms: id.ms, seq }),
        (None, Some(ms)) => Some(StreamId { ms, seq: 0 }),
        (None, None) => None,
    }
}

/// Returns the predecessor of `id`, or `None` for [`MIN`].
pub(crate) const fn previous(id: StreamId) -> Option<StreamId> {
    match (id.seq.checked_sub(1), id.ms.checked_sub(1)) {
        (Some(seq), _) => Some(StreamId { ms: id.ms, seq }),
        (None, Some(ms)) => Some(StreamId { ms, seq: u64::MAX }),
        (None, None) => None,
    }
}

/// A parsed stream ID. Its sequence number may be omitted (`ms`) or a wildcard (`ms-*`).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Parsed {
    pub(crate) ms: u64,
    pub(crate) seq: Seq,
}

/// The sequence number part of an ID.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Seq {
    Given(u64),
    Missing,
    /// `*`: the next available sequence number.
    Next,
}

impl Parsed {
    /// Converts to a complete ID, using `missing` as the sequence number if none was given. Returns
    /// `None` for an ID of the form `ms-*`.
    pub(crate) const fn or_seq(self, missing: u64) -> Option<StreamId> {
        let seq = match self.seq {
            Seq::Given(seq) => seq,
            Seq::Missing => missing,
            Seq::Next => return None,
        };
        Some(StreamId { ms: self.ms, seq })
    }
}

/// Parses a stream ID of the form `ms`, `ms-seq` or `ms-*`.
pub(crate) fn parse(text: &[u8]) -> Option<Parsed> {
    /// Maximum length of an ID in bytes. Longer input is rejected even if it is a valid ID that is
    /// padded with leading zeros.
    const LEN_MAX: usize = 127;
    if text.len() > LEN_MAX {
        return None;
    }
    let text = until_nul(text);
    let dash = text.iter().position(|&byte| byte == b'-');
    let (ms, seq) = match dash.and_then(|at| text.split_at_checked(at)) {
        None => (text, Seq::Missing),
        Some((ms, [_, b'*'])) => (ms, Seq::Next),
        Some((ms, rest)) => (ms, Seq::Given(unsigned(rest.get(1..)?)?)),
    };
    let ms = unsigned(ms)?;
    Some(Parsed { ms, seq })
}

/// Truncates `text` at the first NUL, because Redis parses and compares IDs as C strings.
pub(crate) fn until_nul(text: &[u8]) -> &[u8] {
    text.split(|&byte| byte == 0).next().unwrap_or_default()
}

/// Parses an unsigned integer as Redis does.
fn unsigned(text: &[u8]) -> Option<u64> {
    match text {
        [b'1'..=b'9', ..] => digits(text),
        _ => unsigned_as_in_c(text),
    }
}

fn digits(text: &[u8]) -> Option<u64> {
    if text.is_empty() {
        return None;
    }
    text.iter().try_fold(0_u64, |value, &byte| {
        let digit = byte.is_ascii_digit().then(|| u64::from(byte - b'0'))?;
        value.checked_mul(10)?.checked_add(digit)
    })
}

/// Parses an unsigned integer as leniently as C's `strtoull`. Leading whitespace, a sign and
/// leading zeros are accepted, and a negative value wraps around.
///
/// There is one exception, as in Redis: a plain negative integer such as `-3` is rejected. An
/// unusual spelling such as `-03` still wraps around.
fn unsigned_as_in_c(text: &[u8]) -> Option<u64> {
    if crate::numbers::parse_int(text).is_some_and(|number| number < 0) {
        return None;
    }
    // C's whitespace, unlike Rust's, includes the vertical tab.
    let blank = |byte: &u8| byte.is_ascii_whitespace() || *byte == 0x0b;
    let start = text.iter().position(|byte| !blank(byte))?;
    match text.get(start..)? {
        [b'-', rest @ ..] => digits(rest).map(u64::wrapping_neg),
        [b'+', rest @ ..] => digits(rest),
        rest => digits(rest),
    }
}

/// An ID formatted as `ms-seq`, without a heap allocation.
pub(crate) struct IdText {
    bytes: [u8; 41],
    len: usize,
}

impl IdText {
    pub(crate) fn new(id: StreamId) -> Self {
        let (mut ms, mut seq) = (itoa::Buffer::new(), itoa::Buffer::new());
        let mut text = Self {
            bytes: [0; 41],
            len: 0,
        };
        text.push(ms.format(id.ms).as_bytes());
        text.push(b"-");
        text.push(seq.format(id.seq).as_bytes());
        text
    }

    fn push(&mut self, part: &[u8]) {
        let end = self.len + part.len();
        if let Some(target) = self.bytes.get_mut(self.len..end) {
            target.copy_from_slice(part);
            self.len = end;
        }
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        self.bytes.get(..self.len).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn id(ms: u64, seq: u64) -> StreamId {
        StreamId { ms, seq }
    }

    /// The maximum ID has no next ID, and the minimum ID has no previous ID.
    #[test]
    fn incrementing_or_decrementing_a_stream_id_carries_over_into_its_milliseconds() {
        assert_eq!(next(id(1, 2)), Some(id(1, 3)));
        assert_eq!(next(id(1, u64::MAX)), Some(id(2, 0)));
        assert_eq!(next(MAX), None);
        assert_eq!(previous(id(1, 2)), Some(id(1, 1)));
        assert_eq!(previous(id(1, 0)), Some(id(0, u64::MAX)));
        assert_eq!(previous(MIN), None);
    }

    #[test]
    fn stream_id_parser_accepts_and_rejects_same_input_as_redis() {
        let parsed = |text: &str| parse(text.as_bytes()).and_then(|parsed| parsed.or_seq(7));
        for (text, expected) in [
            ("5", Some(id(5, 7))),
            ("5-3", Some(id(5, 3))),
            ("0-0", Some(MIN)),
            ("18446744073709551615-18446744073709551615", Some(MAX)),
            ("18446744073709551616-0", None),
            ("5-*", None),
            ("", None),
            ("-", None),
            ("5-", None),
            ("-5", None),
            ("a-1", None),
            ("1-a", None),
            ("1-2-3", None),
            // Redis falls back to `strtoull`, so it accepts some IDs with whitespace, signs or
            // leading zeros.
            (" 5-+03", Some(id(5, 3))),
            ("\x0b007-1", Some(id(7, 1))),
            ("5--3", None),
            ("5--03", Some(id(5, u64::MAX - 2))),
            ("5- -3", Some(id(5, u64::MAX - 2))),
            ("5-3\0junk", Some(id(5, 3))),
        ] {
            assert_eq!(parsed(text), expected, "{text:?}");
        }
        assert_eq!(parsed(&"0".repeat(128)), None);
        assert_eq!(parsed(&"0".repeat(127)), Some(id(0, 7)));
        assert_eq!(parse(b"5-*").map(|parsed| parsed.seq), Some(Seq::Next));
    }

    #[test]
    fn maximum_stream_id_is_formatted_without_truncation() {
        assert_eq!(
            IdText::new(MAX).as_bytes(),
            b"18446744073709551615-18446744073709551615"
        );
        assert_eq!(IdText::new(id(5, 0)).as_bytes(), b"5-0");
    }
}
