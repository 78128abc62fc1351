//! The transfer of a set, in the scan order of its members.

use shoal_resp::Args;

use crate::encodings::set::{Set, SetRef};
use crate::encodings::transfer::{Output, Source};
use crate::export::scan::scan_table;
use crate::table::{END, position_of};

#[derive(Debug, Default)]
pub(crate) struct Cursor {
    /// The target has the members before this scan position.
    position: u64,
}

impl Cursor {
    /// Sends members until the output has `end` bytes. Returns `true` if more remain.
    pub(crate) fn send_piece(
        &mut self,
        source: Source<'_>,
        end: usize,
        out: &mut Output<'_>,
    ) -> bool {
        self.position = match source.view::<Set>() {
            Some(SetRef::Table(set)) => {
                scan_table(set.table(), self.position, source.hasher, |entry| {
                    out.arguments.bulk(entry.key());
                    out.size() < end
                })
            }
            // An intset or a listpack has no scan order. Sending a member twice is harmless.
            Some(set) => {
                set.iter().for_each(|member| out.arguments.element(member));
                END
            }
            None => END,
        };
        out.variadic(b"SADD", source.key);
        self.position < END
    }

    /// Repeats `SADD` or `SREM` for the members before the cursor.
    pub(crate) fn patch(
        &self,
        name: &str,
        args: Args<'_>,
        source: Source<'_>,
        out: &mut Output<'_>,
    ) -> Option<()> {
        let command = match name {
            "sadd" => b"SADD",
            "srem" => b"SREM",
            _ => return None,
        };
        for member in args.iter().skip(2) {
            if position_of(source.hasher.hash(member)) < self.position {
                out.arguments.bulk(member);
            }
        }
        out.variadic(command, source.key);
        Some(())
    }
}
