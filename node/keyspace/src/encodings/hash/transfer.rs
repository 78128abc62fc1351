//! The transfer of a hash, in the scan order of its fields.

use shoal_rdb::listpack::Element;
use shoal_resp::{Args, write_command};

use crate::encodings::hash::{Field, Hash, HashRef, field_of};
use crate::encodings::transfer::{Output, Source};
use crate::export::scan::scan_table;
use crate::table::{END, position_of};

#[derive(Debug, Default)]
pub(crate) struct Cursor {
    /// The target has the fields before this scan position.
    position: u64,
}

impl Cursor {
    /// Sends fields until the output has `end` bytes. Returns `true` if more remain.
    pub(crate) fn send_piece(
        &mut self,
        source: Source<'_>,
        end: usize,
        out: &mut Output<'_>,
    ) -> bool {
        self.position = match source.view::<Hash>() {
            Some(HashRef::Table(hash)) => {
                scan_table(hash.table(), self.position, source.hasher, |entry| {
                    if let Some(field) = field_of(entry) {
                        add_field(source.key, Element::Str(entry.key()), field, out);
                    }
                    out.size() < end
                })
            }
            // A listpack has no scan order. Sending a field twice is harmless.
            Some(hash) => {
                hash.for_each_field(|name, field| add_field(source.key, name, field, out));
                END
            }
            None => END,
        };
        out.variadic(b"HSET", source.key);
        self.position < END
    }

    /// Sends the current state of the fields that the command names.
    pub(crate) fn patch(
        &self,
        name: &str,
        args: Args<'_>,
        source: Source<'_>,
        out: &mut Output<'_>,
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
                Some(field) => add_field(source.key, Element::Str(name), field, out),
                None => out.command(&[b"HDEL", source.key, name]),
            }
        }
        out.variadic(b"HSET", source.key);
        Some(())
    }
}

/// Adds a field to the next `HSET`. Its TTL follows that command, because `HSET` removes TTLs.
#[inline]
fn add_field(key: &[u8], name: Element<'_>, field: Field<'_>, out: &mut Output<'_>) {
    out.arguments.element(name);
    out.arguments.element(field.value);
    if let Some(at) = field.expire_at {
        let (mut time, mut digits) = (itoa::Buffer::new(), itoa::Buffer::new());
        let (time, name) = (time.format(at).as_bytes(), name.text(&mut digits));
        write_command(
            out.trailer,
            &[b"HPEXPIREAT", key, time, b"FIELDS", b"1", name],
        );
    }
}
