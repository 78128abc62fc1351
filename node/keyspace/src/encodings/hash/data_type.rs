//! RDB loading and saving of hashes, as a listpack or as field-value pairs.

use shoal_rdb::listpack::ListpackRef;
use shoal_rdb::{Value as RdbValue, ValueWriter};

use crate::encodings::collection::Collection as _;
use crate::encodings::context::EditContext;
use crate::encodings::hash::{Hash, HashRef, PreviousState, TtlUpdate};
use crate::encodings::pack::Pack;
use crate::rdb::{LargeValue, PREFETCHED, RdbCollection};

impl RdbCollection for Hash {
    fn add(&mut self, part: RdbValue, context: EditContext<'_>) -> bool {
        match part {
            RdbValue::HashListpack(bytes) if self.is_empty() => {
                let Ok(list) = ListpackRef::parse(&bytes) else {
                    return false;
                };
                *self = Self::from_pack(Pack::from_listpack(list), context);
                true
            }
            RdbValue::Hash(pairs) => {
                self.reserve(pairs.len(), context);
                pairs.chunks(PREFETCHED).all(|pairs| {
                    if let Self::Table(hash) = self {
                        for (field, _) in pairs {
                            hash.table().prefetch_cells(context.hasher.hash(field));
                        }
                    }
                    pairs
                        .iter()
                        .all(|(field, value)| self.set(field, value, context))
                })
            }
            RdbValue::TimedHash(fields) => {
                self.reserve(fields.len(), context);
                fields.iter().all(|timed| {
                    let ttl = timed
                        .expire_at
                        .map_or(TtlUpdate::Remove, TtlUpdate::ExpireAt);
                    let before = self.put(&timed.field, &timed.value, ttl, context);
                    before == PreviousState::Missing
                })
            }
            _ => false,
        }
    }

    fn save(view: HashRef<'_>, out: ValueWriter<'_>) {
        match view {
            HashRef::Pack(pack) => out.hash_listpack(&pack.to_listpack()),
            HashRef::Timed(timed) => {
                let (mut a, mut b) = (itoa::Buffer::new(), itoa::Buffer::new());
                let mut writer = out.hash_with_ttls(timed.len());
                for (name, field) in timed.fields() {
                    writer.pair_with_ttl(
                        name.text(&mut a),
                        field.value.text(&mut b),
                        field.expire_at,
                    );
                }
            }
            HashRef::Table(table) => LargeValue::Hash(table.table()).save(out),
        }
    }
}
