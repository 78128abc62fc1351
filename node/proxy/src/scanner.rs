//! Finds the end of a reply without decoding it.

/// The bytes from a node are not RESP.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct BadReply;

/// A resumable search for the end of one reply. It keeps no bytes, and needs no stack, because it
/// only counts the values that are still missing.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Scanner {
    /// The number of incomplete values, or 0 between two replies.
    missing: u64,
    stage: Stage,
}

#[derive(Clone, Copy, Debug, Default)]
enum Stage {
    /// Before the type byte of a value.
    #[default]
    Type,
    /// In the length of a string or an aggregate of the type `kind`.
    Length { kind: u8, length: u64 },
    /// In a value that ends with its line.
    Line,
    /// In a string, with this number of bytes left, including CRLF.
    Payload(u64),
}

/// A length that no reply reaches, and at which no count overflows.
const LENGTH_MAX: u64 = 1 << 48;

impl Scanner {
    /// Returns whether the next byte starts a reply.
    #[inline]
    pub(crate) const fn is_between_replies(&self) -> bool {
        self.missing == 0
    }

    /// Continues the search. Returns the offset just past the reply, or `None` if all of `input`
    /// belongs to a reply that is still incomplete.
    #[inline]
    pub(crate) fn scan(&mut self, input: &[u8]) -> Result<Option<usize>, BadReply> {
        if self.is_between_replies()
            && let Some(len) = scalar_len(input)
        {
            return Ok(Some(len));
        }
        self.resume(input)
    }

    fn resume(&mut self, input: &[u8]) -> Result<Option<usize>, BadReply> {
        let mut at = 0;
        while let Some(&byte) = input.get(at) {
            let is_complete = match self.stage {
                Stage::Type => {
                    at += 1;
                    self.missing = self.missing.max(1);
                    self.stage = match byte {
                        b'+' | b'-' | b':' | b'_' | b',' | b'#' | b'(' => Stage::Line,
                        b'$' | b'=' | b'!' | b'*' | b'~' | b'>' | b'%' | b'|' => Stage::Length {
                            kind: byte,
                            length: 0,
                        },
                        _ => return Err(BadReply),
                    };
                    false
                }
                Stage::Line => {
                    let end = input.iter().skip(at).position(|byte| *byte == b'\n');
                    at = end.map_or(input.len(), |end| at + end + 1);
                    end.is_some()
                }
                Stage::Length { kind, length } => {
                    at += 1;
                    self.read_length(kind, length, byte)?
                }
                Stage::Payload(left) => {
                    let taken = left.min((input.len() - at) as u64);
                    at += taken as usize;
                    self.stage = Stage::Payload(left - taken);
                    taken == left
                }
            };
            if is_complete {
                self.stage = Stage::Type;
                self.missing -= 1;
                if self.missing == 0 {
                    return Ok(Some(at));
                }
            }
        }
        Ok(None)
    }

    /// Reads one byte of a header. Returns whether it ends the value itself, without its children.
    #[inline]
    fn read_length(&mut self, kind: u8, length: u64, byte: u8) -> Result<bool, BadReply> {
        match byte {
            b'0'..=b'9' if length < LENGTH_MAX => {
                let length = length * 10 + u64::from(byte - b'0');
                self.stage = Stage::Length { kind, length };
            }
            b'\r' => {}
            // A null of RESP2.
            b'-' if length == 0 => self.stage = Stage::Line,
            b'\n' if matches!(kind, b'$' | b'=' | b'!') => self.stage = Stage::Payload(length + 2),
            b'\n' => {
                let children = match kind {
                    b'%' => length * 2,
                    // Attributes are followed by the value that they describe.
                    b'|' => length * 2 + 1,
                    _ => length,
                };
                self.missing = self.missing.checked_add(children).ok_or(BadReply)?;
                return Ok(true);
            }
            _ => return Err(BadReply),
        }
        Ok(false)
    }
}

/// Returns the length of the status, integer or bulk string at the start of `input`, if it is
/// complete. Most replies are of these types.
#[inline]
fn scalar_len(input: &[u8]) -> Option<usize> {
    match input {
        [b'+' | b':', ..] => Some(input.iter().position(|byte| *byte == b'\n')? + 1),
        [b'$', ..] => {
            let (mut at, mut length) = (1, 0);
            while at < 8 && input.get(at)?.is_ascii_digit() {
                (at, length) = (at + 1, length * 10 + usize::from(input[at] - b'0'));
            }
            let end = at + length + 4;
            input.get(at..end)?.starts_with(b"\r\n").then_some(end)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn end_of_a_reply_is_found_wherever_the_input_is_split() {
        for reply in [
            "+OK\r\n",
            "-ERR a\r\n",
            "$0\r\n\r\n",
            "$-1\r\n",
            "$12\r\n*2\r\n\r\n$1\r\n:5\r\n",
            "*0\r\n",
            "*-1\r\n",
            "*3\r\n*0\r\n*1\r\n$-1\r\n:1\r\n",
            "%1\r\n+a\r\n~2\r\n_\r\n#t\r\n",
            "|1\r\n+a\r\n,1.5\r\n=5\r\ntxt:a\r\n",
            ">2\r\n!1\r\nx\r\n(1\r\n",
        ] {
            let input = [reply, "+NEXT\r\n"].concat().into_bytes();
            for split in 0..reply.len() {
                let mut scanner = Scanner::default();
                assert_eq!(scanner.scan(&input[..split]), Ok(None), "{reply:?}");
                assert_eq!(scanner.is_between_replies(), split == 0);
                let end = scanner.scan(&input[split..]);
                assert_eq!(end, Ok(Some(reply.len() - split)), "{reply:?}");
                assert!(scanner.is_between_replies());
            }
        }
    }

    #[test]
    fn unknown_type_and_malformed_length_are_errors() {
        for input in ["HTTP/1.1", "$?\r\n", "*1x\r\n", "$99999999999999999999\r\n"] {
            assert_eq!(Scanner::default().scan(input.as_bytes()), Err(BadReply));
        }
    }
}
