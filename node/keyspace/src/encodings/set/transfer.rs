//! The transfer of a set, in the scan order of its members.

use shoal_rdb::listpack::Element;
use shoal_resp::Args;

use super::{Set, SetRef};
use crate::encodings::commands::Commands;
use crate::encodings::transfer::{Source, TransferCursor, scan_table};
use crate::table::{END, position_of};

#[derive(Debug, Default)]
pub(crate) struct Cursor {
    /// The target has the members before this scan position.
    position: u64,
}

impl TransferCursor for Cursor {
    fn send_piece(&mut self, source: Source<'_>, end: usize, out: &mut Commands<'_>) -> bool {
        self.position = match source.view::<Set>() {
            Some(SetRef::Table(set)) => {
                scan_table(set.table(), self.position, source.hasher, |entry| {
                    out.element(Element::Str(entry.key()));
                    out.size() < end
                })
            }
            // An intset or a listpack has no scan order. Sending a member twice is harmless.
            Some(set) => {
                set.iter().for_each(|member| out.element(member));
                END
            }
            None => END,
        };
        out.variadic(b"SADD");
        self.position < END
    }

    /// Repeats `SADD` or `SREM` for the members before the cursor.
    fn patch(
        &mut self,
        name: &str,
        args: Args<'_>,
        source: Source<'_>,
        out: &mut Commands<'_>,
    ) -> Option<()> {
        let command = match name {
            "sadd" => b"SADD",
            "srem" => b"SREM",
            _ => return None,
        };
        for member in args.iter().skip(2) {
            if position_of(source.hasher.hash(member)) < self.position {
                out.element(Element::Str(member));
            }
        }
        out.variadic(command);
        Some(())
    }
}
