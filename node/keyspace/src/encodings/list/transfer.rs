//! The transfer of a list, from its head to its tail.

use core::ops::{ControlFlow, Range};

use shoal_rdb::listpack::Element;
use shoal_resp::Args;

use super::{Direction, List};
use crate::commands::lists::{absolute, span};
use crate::encodings::commands::Commands;
use crate::encodings::transfer::{Source, TransferCursor, int_arg, pop_count};

#[derive(Debug, Default)]
pub(crate) struct Cursor {
    /// Number of elements that the target has.
    sent: usize,
    /// The length of the source's list after the last recorded command.
    len: usize,
}

impl TransferCursor for Cursor {
    fn send_piece(&mut self, source: Source<'_>, end: usize, out: &mut Commands<'_>) -> bool {
        let Some(list) = source.view::<List>().filter(|list| self.sent < list.len()) else {
            return false;
        };
        self.len = list.len();
        list.try_for_each(self.sent, Direction::Forward, |element| {
            out.element(element);
            self.sent += 1;
            if out.size() < end {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        });
        out.variadic(b"RPUSH");
        self.sent < self.len
    }

    /// Repeats a command that addresses elements by position. `LINSERT` and `LREM` have no patch,
    /// because their arguments do not reveal on which side of the cursor they acted.
    fn patch(
        &mut self,
        name: &str,
        args: Args<'_>,
        _: Source<'_>,
        out: &mut Commands<'_>,
    ) -> Option<()> {
        let elements = args.slice(2..);
        match name {
            "rpush" | "rpushx" => self.len += elements.len(),
            "lpush" | "lpushx" => {
                elements
                    .iter()
                    .for_each(|element| out.element(Element::Str(element)));
                out.variadic(b"LPUSH");
                self.sent += elements.len();
                self.len += elements.len();
            }
            "lpop" => self.keep(pop_count(args)?.min(self.len)..self.len, out),
            "rpop" => self.keep(0..self.len.saturating_sub(pop_count(args)?), out),
            "ltrim" => self.keep(span(int_arg(args, 2)?, int_arg(args, 3)?, self.len), out),
            "lset" => {
                let index = absolute(int_arg(args, 2)?, self.len)?;
                if index < self.sent {
                    let mut digits = itoa::Buffer::new();
                    out.command(&[
                        b"LSET",
                        out.key,
                        digits.format(index).as_bytes(),
                        args.get(3)?,
                    ]);
                }
            }
            _ => return None,
        }
        Some(())
    }
}

impl Cursor {
    /// Removes the elements whose indexes are outside of `range`.
    fn keep(&mut self, range: Range<usize>, out: &mut Commands<'_>) {
        let kept = range.start..range.end.min(self.sent);
        if kept.is_empty() && self.sent > 0 {
            out.command(&[b"UNLINK", out.key]);
        } else if kept.len() < self.sent {
            let (mut first, mut last) = (itoa::Buffer::new(), itoa::Buffer::new());
            let (first, last) = (first.format(kept.start), last.format(kept.end - 1));
            out.command(&[b"LTRIM", out.key, first.as_bytes(), last.as_bytes()]);
        }
        self.sent = kept.len();
        self.len = range.len();
    }
}
