//! Verifies a large value range by range.
//!
//! Each range is a sample with its own offset, so clients may keep writing to the value.

use bytes::Bytes;
use shoal_resp::Frame;

use super::key::Key;
use crate::piece::{PIECE_LEN, RangeReader};

/// A position in a value of the source.
pub(super) struct Ranges {
    pub(super) key: Key,
    reader: RangeReader,
    /// The unread part of a list's length at the start. A list can grow faster than it is read.
    left: i64,
}

/// A command for the target, and the source's reply to its equivalent.
#[derive(Debug)]
pub(super) struct Range {
    pub(super) args: Vec<Bytes>,
    expected: Vec<Bytes>,
}

impl Ranges {
    /// Starts a value with `len` elements, in replies of about `reply_len` bytes.
    pub(super) fn new(key: Key, len: i64, reply_len: usize) -> Self {
        let reader = RangeReader::new(key.name.clone(), reply_len, PIECE_LEN);
        Self {
            key,
            reader,
            left: len,
        }
    }

    /// Returns the next command for the source, or `None` at the end.
    pub(super) fn request(&self) -> Option<Vec<Bytes>> {
        self.reader
            .request()
            .filter(|it| it[0] != "LRANGE" || self.left > 0)
    }

    /// Handles the reply to [`Self::request`]. An error, such as `WRONGTYPE`, ends the value.
    pub(super) fn handle(&mut self, reply: &Frame) -> Option<Range> {
        let args = self.request()?;
        self.reader.handle(reply, 0).ok()?;
        while self.reader.pop().is_some() {}
        self.left -= reply.as_items().map_or(0, <[_]>::len) as i64;
        Range::of(args, reply)
    }
}

impl Range {
    fn of(mut args: Vec<Bytes>, reply: &Frame) -> Option<Self> {
        // The order of a scan differs between servers, so the target looks the members up.
        let (lookup, width) = match &args[0][..] {
            _ if reply.as_error().is_some() => return None,
            b"SSCAN" => ("SMISMEMBER", 1),
            b"HSCAN" => ("HMGET", 2),
            b"ZSCAN" => ("ZMSCORE", 2),
            // Only a target that has stored a field's TTL is sure to know the command.
            b"HPEXPIRETIME" if reply.as_items()?.iter().all(|it| it.as_integer() < Some(0)) => {
                return None;
            }
            b"TYPE" => return None,
            b"XINFO" if args[1] != "GROUPS" => return None,
            _ => {
                let expected = comparable(&args[0], reply);
                return Some(Self { args, expected });
            }
        };
        args.truncate(2);
        args[0] = lookup.into();
        let mut expected = Vec::new();
        for member in reply.as_items()?.get(1)?.as_items()?.chunks(width) {
            args.push(Bytes::copy_from_slice(member[0].as_bytes()?));
            expected.extend(comparable(
                &args[0],
                member.get(1).unwrap_or(&Frame::Integer(1)),
            ));
        }
        (!expected.is_empty()).then_some(Self { args, expected })
    }

    pub(super) fn key(&self) -> &Bytes {
        &self.args[1 + usize::from(self.args[0] == "XINFO")]
    }

    /// Returns the memory usage in bytes.
    pub(super) fn size(&self) -> usize {
        let all = self.args.iter().chain(&self.expected);
        all.map(|it| size_of::<Bytes>() + it.len()).sum()
    }

    /// Returns whether the target's reply equals the source's.
    pub(super) fn matches(&self, reply: &Frame) -> bool {
        let found = comparable(&self.args[0], reply);
        // The stream deletes an expired field only after the sample's offset.
        let has_expired = |it: &Bytes| self.args[0] == "HPEXPIRETIME" && it == "-2";
        found.len() == self.expected.len()
            && (self.expected.iter().zip(&found)).all(|it| it.0 == it.1 || has_expired(it.0))
    }
}

/// Returns the strings and numbers in a reply that do not depend on the server or the time. Omits
/// nulls.
fn comparable(command: &[u8], reply: &Frame) -> Vec<Bytes> {
    if let Some(items) = reply.as_items() {
        let is_record = items.first().is_some_and(|it| it.as_items().is_none());
        let is_compared = |at: &usize| match command {
            // The ID and the consumer.
            b"XPENDING" if is_record => *at < 2,
            // The name and the last delivered ID.
            b"XINFO" if is_record => [1, 7].contains(at),
            _ => true,
        };
        let compared = (0..items.len()).filter(is_compared);
        return compared
            .flat_map(|at| comparable(command, &items[at]))
            .collect();
    }
    Vec::from_iter(match reply {
        Frame::Integer(number) => Some(number.to_string().into()),
        Frame::Bulk(text) if command == b"ZMSCORE" => {
            let score = String::from_utf8_lossy(text).parse::<f64>().ok();
            // The addition removes the sign of a zero.
            score.map(|it| Bytes::copy_from_slice(&(it + 0.0).to_le_bytes()))
        }
        _ => reply.as_bytes().map(Bytes::copy_from_slice),
    })
}

#[cfg(test)]
mod tests {
    use super::super::key::tests::{args, key};
    use super::*;

    fn array(items: impl IntoIterator<Item = Frame>) -> Frame {
        Frame::Array(items.into_iter().collect())
    }

    fn words(text: &'static str) -> Frame {
        array(args(text).into_iter().map(Frame::Bulk))
    }

    #[test]
    fn range_differs_only_by_its_content() {
        let scan = |text| array([Frame::bulk("0"), words(text)]);
        let numbers = |all: [i64; 2]| array(all.map(Frame::Integer));
        let record = |text| array([words(text)]);
        for (request, source, same, other) in [
            ("LRANGE k 0 1", words("a b"), words("a b"), words("b a")),
            ("SSCAN k 0", scan("a b"), numbers([1, 1]), numbers([1, 0])),
            ("HSCAN k 0", scan("a 1"), words("1"), array([Frame::Null])),
            ("ZSCAN k 0", scan("a 1e+20"), words("1e20"), words("1e21")),
            (
                "HPEXPIRETIME k",
                numbers([5, -2]),
                numbers([5, 4]),
                numbers([-1, 4]),
            ),
            (
                "XPENDING k g",
                record("1-1 c 5"),
                record("1-1 c 9"),
                record("1-1 d 5"),
            ),
        ] {
            let range = Range::of(args(request), &source).unwrap();
            assert!(range.matches(&same) && !range.matches(&other), "{request}");
        }
    }

    #[test]
    fn growing_list_is_compared_up_to_its_first_length() {
        let mut ranges = Ranges::new(key(0, "k"), 3, 100);
        ranges.handle(&Frame::bulk("list"));
        assert_eq!((0..9).map_while(|_| ranges.handle(&words("a"))).count(), 3);
    }
}
