//! RDB loading and saving of sorted sets, as a listpack or as members with scores.

use shoal_rdb::listpack::{Element, ListpackRef};
use shoal_rdb::{Value as RdbValue, ValueWriter};

use crate::encodings::collection::Collection as _;
use crate::encodings::context::EditContext;
use crate::encodings::pack::Pack;
use crate::encodings::zset::{Zset, ZsetRef, sort};
use crate::rdb::{LargeValue, RdbCollection};

impl RdbCollection for Zset {
    fn add(&mut self, part: RdbValue, context: EditContext<'_>) -> bool {
        match part {
            RdbValue::ZsetListpack(bytes) if self.is_empty() => {
                let list = ListpackRef::parse(&bytes).ok();
                let pack = list.map(Pack::from_listpack);
                let Some(zset) = pack.and_then(|pack| Self::from_pack(pack, context)) else {
                    return false;
                };
                *self = zset;
                true
            }
            RdbValue::Zset(members)
                if self.is_empty() && members.len() > context.options.zset_max_listpack_entries =>
            {
                let mut sorted =
                    Vec::from_iter(members.iter().map(|it| (Element::Str(&it.0), it.1)));
                sort(&mut sorted);
                Self::from_sorted(&sorted, context)
                    .map(|zset| *self = zset)
                    .is_ok()
            }
            RdbValue::Zset(members) => {
                if members.len() > context.options.zset_max_listpack_entries {
                    self.prepare_for_insert(members.len(), 0, context);
                }
                members
                    .iter()
                    .all(|(member, score)| self.set(member, *score, context) == Ok(None))
            }
            _ => false,
        }
    }

    fn save(view: ZsetRef<'_>, out: ValueWriter<'_>) {
        match view {
            ZsetRef::Pack(pack) => out.zset_listpack(&pack.to_listpack()),
            ZsetRef::Tree(tree) => LargeValue::Zset(tree).save(out),
        }
    }
}
