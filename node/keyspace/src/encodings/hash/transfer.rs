//! The transfer of a hash, in the scan order of its fields.

use shoal_rdb::listpack::Element;
use shoal_resp::Args;

use super::data_type::write_field;
use super::{Hash, HashRef, field_of};
use crate::encodings::commands::Commands;
use crate::encodings::transfer::{Source, TransferCursor, scan_table};
use crate::table::{END, position_of};

#[derive(Debug, Default)]
pub(crate) struct Cursor {
    /// The target has the fields before this scan position.
    position: u64,
}

impl TransferCursor for Cursor {
    fn send_piece(&mut self, source: Source<'_>, end: usize, out: &mut Commands<'_>) -> bool {
        self.position = match source.view::<Hash>() {
            Some(HashRef::Table(hash)) => {
                scan_table(hash.table(), self.position, source.hasher, |entry| {
                    if let Some(field) = field_of(entry) {
                        write_field(Element::Str(entry.key()), field, out);
                    }
                    out.size() < end
                })
            }
            // A listpack has no scan order. Sending a field twice is harmless.
            Some(hash) => {
                hash.for_each_field(|name, field| write_field(name, field, out));
                END
            }
            None => END,
        };
        out.variadic(b"HSET");
        self.position < END
    }

    /// Sends the current state of the fields that the command names.
    fn patch(
        &mut self,
        name: &str,
        args: Args<'_>,
        source: Source<'_>,
        out: &mut Commands<'_>,
    ) -> Option<()> {
        let (names, step) = match name {
            "hset" | "hmset" | "hsetnx" | "hincrby" => (args.slice(2..), 2),
            "hdel" => (args.slice(2..), 1),
            // HPERSIST key FIELDS count field...
            "hpersist" => (args.slice(4..), 1),
            // HPEXPIREAT key time FIELDS count field...
            "hpexpireat" => (args.slice(5..), 1),
            _ => return None,
        };
        let hash = source.view::<Hash>();
        for name in names.iter().step_by(step) {
            if position_of(source.hasher.hash(name)) >= self.position {
                continue;
            }
            match hash.and_then(|hash| hash.find(name, source.hasher)) {
                Some(field) => write_field(Element::Str(name), field, out),
                None => out.command(&[b"HDEL", out.key, name]),
            }
        }
        out.variadic(b"HSET");
        Some(())
    }
}
