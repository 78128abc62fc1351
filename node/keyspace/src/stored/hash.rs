//! RDB loading and saving of hashes, as a listpack or as field-value pairs.

use shoal_rdb::listpack::ListpackRef;
use shoal_rdb::{Value as Stored, ValueWriter};

use super::{LargeValue, PREFETCHED, Storable};
use crate::encodings::collection::Collection as _;
use crate::encodings::hash::{Before, Hash, HashRef, Lifetime};
use crate::encodings::pack::Pack;
use crate::encodings::tools::Tools;

impl Storable for Hash {
    fn add(&mut self, part: Stored, tools: Tools<'_>) -> bool {
        match part {
            Stored::HashListpack(bytes) if self.is_empty() => {
                let Ok(list) = ListpackRef::parse(&bytes) else {
                    return false;
                };
                *self = Self::from_pack(Pack::from_listpack(list), tools);
                true
            }
            Stored::Hash(pairs) => pairs.chunks(PREFETCHED).all(|pairs| {
                if let Self::Table(hash) = self {
                    for (field, _) in pairs {
                        hash.table().prefetch_cells(tools.hasher.hash(field));
                    }
                }
                pairs
                    .iter()
                    .all(|(field, value)| self.set(field, value, tools))
            }),
            Stored::TimedHash(fields) => fields.iter().all(|timed| {
                let lifetime = timed.expire_at.map_or(Lifetime::Forever, Lifetime::Until);
                let before = self.put(&timed.field, &timed.value, lifetime, tools);
                before == Before::Missing
            }),
            _ => false,
        }
    }

    fn save(view: HashRef<'_>, out: ValueWriter<'_>) {
        match view {
            HashRef::Pack(pack) => out.hash_listpack(&pack.to_listpack()),
            HashRef::Timed(timed) => {
                let (mut a, mut b) = (itoa::Buffer::new(), itoa::Buffer::new());
                let mut writer = out.timed_hash(timed.len());
                for (name, field) in timed.fields() {
                    writer.timed(name.text(&mut a), field.value.text(&mut b), field.expire_at);
                }
            }
            HashRef::Table(table) => LargeValue::Hash(table.table()).save(out),
        }
    }
}
