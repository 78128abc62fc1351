//! Sorted sets as a [`DataType`]. RDB stores a sorted set as a listpack or as members with scores.

use shoal_rdb::listpack::{Element, ListpackRef};
use shoal_rdb::{CollectionWriter, Value as RdbValue, ValueWriter};
use shoal_resp::push_shortest_double;

use super::{Zset, ZsetRef, ZsetTree, sort};
use crate::blocking::Awaited;
use crate::defrag::{Mover, ValueCursor};
use crate::digest::Digest;
use crate::encodings::collection::Collection as _;
use crate::encodings::commands::{Commands, ITEMS_MAX};
use crate::encodings::context::EditContext;
use crate::encodings::data_type::DataType;
use crate::encodings::pack::Pack;
use crate::encodings::parts::{LargeValue, PartCursor, Parts};
use crate::entry::{Entry, PackKind};
use crate::lazy_free::LazyFreeQueue;
use crate::options::Options;

/// Number of members that are serialized per step.
const MEMBERS: usize = 16;

impl DataType for Zset {
    const NAME: &str = "zset";
    const NUMBER: u32 = 3;
    const AWAITED: Option<Awaited> = Some(Awaited::Zset);
    const CHUNKED: bool = true;

    type Cursor = super::transfer::Cursor;

    fn encoding(&self, _: &Options) -> &'static str {
        "skiplist"
    }

    fn is_empty(&self) -> bool {
        match self {
            Self::Pack(pack) => pack.is_empty(),
            Self::Tree(tree) => tree.len() == 0,
        }
    }

    fn heap_bytes(&self) -> usize {
        match self {
            Self::Pack(pack) => pack.heap_bytes(),
            Self::Tree(tree) => size_of::<ZsetTree>() + tree.heap_bytes(),
        }
    }

    fn defragment(&mut self, at: &mut ValueCursor, mover: &mut Mover<'_>) -> bool {
        match self {
            Self::Pack(pack) => pack.defragment(mover),
            Self::Tree(tree) => {
                mover.boxed(tree);
                return tree.defragment(at, mover);
            }
        }
        true
    }

    fn load(&mut self, part: RdbValue, context: EditContext<'_>) -> bool {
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

    fn save(entry: &Entry, out: ValueWriter<'_>) {
        match Self::view(entry) {
            Some(ZsetRef::Pack(pack)) => out.zset_listpack(&pack.to_listpack()),
            Some(ZsetRef::Tree(tree)) => tree.save_all(out),
            None => {}
        }
    }

    fn write_commands(entry: &Entry, out: &mut Commands<'_>) {
        if let Some(zset) = Self::view(entry) {
            out.plan(b"ZADD", 2 * zset.len(), 2 * ITEMS_MAX);
            zset.iter()
                .for_each(|(member, score)| out.scored(score, member));
        }
    }

    fn digest(entry: &Entry, options: &Options, digest: &mut Digest) {
        for (member, score) in Self::view(entry).into_iter().flat_map(|zset| zset.iter()) {
            digest.xor_pair(member, |pair| pair.mix(&score_text(score, options)));
        }
    }

    fn packed(&self) -> Option<(PackKind, &[u8])> {
        match self {
            Self::Pack(pack) => Some((PackKind::Zset, pack.as_bytes())),
            Self::Tree(_) => None,
        }
    }

    fn into_buffer(self) -> Vec<u8> {
        match self {
            Self::Pack(pack) => pack.into_bytes(),
            Self::Tree(_) => Vec::new(),
        }
    }

    fn in_parts(&self) -> Option<&dyn LargeValue> {
        match self {
            Self::Tree(tree) => Some(&**tree),
            Self::Pack(_) => None,
        }
    }

    fn is_large(&self) -> bool {
        matches!(self, Self::Tree(tree) if tree.len() > 64)
    }

    fn free_lazily(self, bytes: usize, queue: &mut LazyFreeQueue) {
        if let Self::Tree(tree) = self {
            queue.enqueue_if_large(*tree, bytes);
        }
    }

    fn prefetch(&self, element: u64, step: usize) -> bool {
        matches!(self, Self::Tree(tree) if tree.prefetch(element, step))
    }
}

/// Members are written in descending order. The cursor is the number of members already written.
impl Parts for ZsetTree {
    const COMMAND: &[u8] = b"ZADD";

    type Part<'a> = (&'a [u8], f64);

    fn part_count(&self) -> usize {
        self.len()
    }

    fn step<'a>(&'a self, at: PartCursor, emit: impl FnMut(Self::Part<'a>)) -> Option<PartCursor> {
        let left = self.len().saturating_sub(at as usize);
        let members = self.walk(left.wrapping_sub(1), true);
        members.take(MEMBERS.min(left)).for_each(emit);
        (left > MEMBERS).then_some(at + MEMBERS as PartCursor)
    }

    fn header<'w>(&self, count: usize, out: ValueWriter<'w>) -> CollectionWriter<'w> {
        out.zset(count)
    }

    fn save_part(&self, (member, score): Self::Part<'_>, out: &mut CollectionWriter<'_>) {
        out.scored(member, score);
    }

    fn plan(&self, out: &mut Commands<'_>) {
        out.plan(Self::COMMAND, 2 * self.len(), 2 * ITEMS_MAX);
    }

    fn write_part((member, score): Self::Part<'_>, out: &mut Commands<'_>) {
        out.scored(score, Element::Str(member));
    }
}

/// Formats a score as the emulated Redis version does: with 17 digits for Redis 7.0, and in the
/// shortest form otherwise.
fn score_text(score: f64, options: &Options) -> Vec<u8> {
    if options.encodings_of_7_0 && score.is_finite() {
        return shoal_resp::seventeen_digits(score);
    }
    let mut text = Vec::with_capacity(24);
    push_shortest_double(&mut text, score);
    text
}
