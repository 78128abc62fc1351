//! The transfer of a string, from its first byte to its last.

use core::ops::Range;

use shoal_resp::Args;

use crate::commands::is_word;
use crate::encodings::commands::Commands;
use crate::encodings::transfer::{Source, TransferCursor, int_arg};
use crate::numbers::parse_int;

#[derive(Debug, Default)]
pub(crate) struct Cursor {
    /// Number of bytes that the target has.
    sent: usize,
}

impl TransferCursor for Cursor {
    fn send_piece(&mut self, source: Source<'_>, end: usize, out: &mut Commands<'_>) -> bool {
        let mut digits = itoa::Buffer::new();
        let text = source.entry.and_then(|entry| entry.string(&mut digits));
        let text = text.unwrap_or_default();
        let size = end.saturating_sub(out.size());
        let end = self.sent.saturating_add(size).min(text.len());
        let name: &[u8] = if self.sent == 0 { b"SET" } else { b"APPEND" };
        out.command(&[name, out.key, text.get(self.sent..end).unwrap_or_default()]);
        self.sent = end;
        end < text.len()
    }

    fn patch(
        &mut self,
        name: &str,
        args: Args<'_>,
        source: Source<'_>,
        out: &mut Commands<'_>,
    ) -> Option<()> {
        let offset = || usize::try_from(int_arg(args, 2)?).ok();
        match name {
            "append" => Some(()),
            "setrange" => {
                let start = offset()?;
                self.send_range(start..start.checked_add(args.get(3)?.len())?, source, out)
            }
            "setbit" => {
                let start = offset()? / 8;
                self.send_range(start..start + 1, source, out)
            }
            "bitfield" => {
                for at in 2..args.len() {
                    let word = args.get(at)?;
                    if is_word(word, "SET") || is_word(word, "INCRBY") {
                        let range = bitfield_bytes(args.get(at + 1)?, args.get(at + 2)?)?;
                        self.send_range(range, source, out)?;
                    }
                }
                Some(())
            }
            _ => None,
        }
    }
}

impl Cursor {
    /// Sends the current bytes in the part of `range` that the target has.
    fn send_range(
        &self,
        range: Range<usize>,
        source: Source<'_>,
        out: &mut Commands<'_>,
    ) -> Option<()> {
        if range.start < self.sent {
            let (mut digits, mut offset) = (itoa::Buffer::new(), itoa::Buffer::new());
            let text = source.entry?.string(&mut digits)?;
            let bytes = text.get(range.start..range.end.min(self.sent))?;
            let offset = offset.format(range.start).as_bytes();
            out.command(&[b"SETRANGE", out.key, offset, bytes]);
        }
        Some(())
    }
}

/// Returns the bytes that a `BITFIELD` operation covers, given an encoding such as `u8` and an
/// offset such as `100` or `#2`.
fn bitfield_bytes(encoding: &[u8], offset: &[u8]) -> Option<Range<usize>> {
    let number = |text| usize::try_from(parse_int(text)?).ok();
    let width = number(encoding.get(1..)?)?;
    let first_bit = match offset {
        [b'#', index @ ..] => number(index)?.checked_mul(width)?,
        bit => number(bit)?,
    };
    Some(first_bit / 8..first_bit.checked_add(width)?.div_ceil(8))
}
