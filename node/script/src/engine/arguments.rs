//! Conversion of the arguments of `redis.call` to a command.

use shoal_resp::{ArgRange, Args, ReplyWriter, Version, push_double};

use crate::engine::memory::is_oversized;
use crate::engine::stack::Item;

/// Largest magnitude that is formatted as a plain integer. Larger numbers may get an exponent.
const INTEGER_MAX: f64 = (1_u64 << 62) as f64;

/// Maximum buffer capacity that is retained between commands.
const RETAINED_CAPACITY: usize = 64 * 1024;

/// A reusable buffer that holds a script's command, encoded in RESP as a client would send it.
#[derive(Debug, Default)]
pub(crate) struct Request {
    encoded: Vec<u8>,
    ranges: Vec<ArgRange>,
}

impl Request {
    /// Encodes the arguments of `redis.call` as a RESP command, replacing the previous content of
    /// the buffer. Returns `false` if an argument is neither a string nor a number, or if the command
    /// [is oversized](is_oversized).
    pub(crate) fn fill<'a>(&mut self, values: impl ExactSizeIterator<Item = Item<'a>>) -> bool {
        self.clear();
        ReplyWriter::new(&mut self.encoded, Version::Resp2).array(values.len());
        for value in values {
            match value {
                _ if is_oversized(self.encoded.len()) => return false,
                Item::Text(text) => self.push(text),
                Item::Number(number)
                    if number.abs() <= INTEGER_MAX && number as i64 as f64 == number =>
                {
                    self.push(itoa::Buffer::new().format(number as i64).as_bytes());
                }
                Item::Number(number) => {
                    let mut text = Vec::with_capacity(64);
                    push_number(&mut text, number);
                    self.push(&text);
                }
                _ => return false,
            }
        }
        true
    }

    /// Empties the buffer, and frees it if it is large.
    #[inline]
    pub(crate) fn clear(&mut self) {
        self.encoded.clear();
        self.encoded.shrink_to(RETAINED_CAPACITY);
        self.ranges.clear();
        self.ranges.shrink_to(RETAINED_CAPACITY);
    }

    fn push(&mut self, argument: &[u8]) {
        ReplyWriter::new(&mut self.encoded, Version::Resp2).bulk(argument);
        let end = self.encoded.len() - "\r\n".len();
        let start = end - argument.len();
        self.ranges.push(ArgRange { start, end });
    }

    pub(crate) fn args(&self) -> Args<'_> {
        Args::from_ranges(&self.encoded, &self.ranges)
    }

    pub(crate) fn encoded(&self) -> &[u8] {
        &self.encoded
    }
}

/// Formats a number that is fractional, not finite or greater in magnitude than `INTEGER_MAX`.
fn push_number(out: &mut Vec<u8>, number: f64) {
    // Preserve the sign of NaN.
    if number.is_nan() && number.is_sign_negative() {
        out.push(b'-');
    }
    push_double(out, number);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redis_call_encodes_string_and_number_arguments_as_resp() {
        let values = [
            Item::Text(b"set"),
            Item::Number(3.0),
            Item::Number(-0.0),
            Item::Number(1.5),
            Item::Number(1e18),
            Item::Number(-7.0),
        ];
        let mut request = Request::default();
        assert!(request.fill(values.into_iter()));
        let words: Vec<&[u8]> = request.args().iter().collect();
        let wanted: [&[u8]; 6] = [b"set", b"3", b"0", b"1.5", b"1000000000000000000", b"-7"];
        assert_eq!(words, wanted);
        assert_eq!(
            request.encoded(),
            b"*6\r\n$3\r\nset\r\n$1\r\n3\r\n$1\r\n0\r\n$3\r\n1.5\r\n$19\r\n1000000000000000000\r\n$2\r\n-7\r\n"
        );
    }

    #[test]
    fn redis_call_rejects_nil_boolean_and_userdata_arguments() {
        let mut request = Request::default();
        for value in [Item::Nil, Item::Boolean(true), Item::LightUserData(0)] {
            assert!(!request.fill([value].into_iter()));
        }
    }
}
