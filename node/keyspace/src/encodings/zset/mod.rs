//! The in-memory encodings of sorted sets.
//!
//! A small sorted set is a [`Pack`] (a compact form of listpack) of members and scores in ascending
//! order. A large one is a [`ZsetTree`], which replaces the skiplist of Redis.

mod data_type;
mod range;
mod score;
mod small;
mod transfer;
mod tree;
mod view;

pub(crate) use range::{LexRange, Range, ScoreRange, ranks};
pub(crate) use tree::{END, Full, ZsetTree};
pub(crate) use view::{ZsetRef, ZsetWalk};

use shoal_rdb::listpack::Element;

use super::collection::Collection;
use super::context::EditContext;
use super::data_type::DataType as _;
use super::pack::{Pack, PackRef};
use crate::entry::{Entry, PackKind, View};
use crate::hashing::KeyHasher;
use crate::value::Value;

/// A member and its score.
pub(crate) type Scored<'a> = (Element<'a>, f64);

/// Sorts members into the order of a sorted set. Input that consists of few sorted runs is fastest.
pub(crate) fn sort(members: &mut [Scored<'_>]) {
    members.sort_by(|&a, &b| small::compare(a, b));
}

#[derive(Clone, Debug)]
pub(crate) enum Zset {
    /// The listpack encoding, for a sorted set with few, short members.
    Pack(Pack),
    /// A B+-tree with a hash index, for a sorted set that has exceeded the listpack limits.
    Tree(Box<ZsetTree>),
}

impl Default for Zset {
    fn default() -> Self {
        Self::Pack(Pack::default())
    }
}

impl Collection for Zset {
    type View<'a> = ZsetRef<'a>;

    #[inline]
    fn view(entry: &Entry) -> Option<ZsetRef<'_>> {
        match entry.view() {
            View::Packed(PackKind::Zset, bytes) => Some(ZsetRef::Pack(PackRef::new(bytes))),
            View::Boxed(Value::Zset(value)) => Some(value.as_ref()),
            _ => None,
        }
    }

    fn of(value: &mut Value) -> Option<&mut Self> {
        match value {
            Value::Zset(value) => Some(value),
            _ => None,
        }
    }

    fn into_value(self) -> Value {
        Value::Zset(self)
    }
}

impl Zset {
    #[inline]
    pub(crate) const fn as_ref(&self) -> ZsetRef<'_> {
        match self {
            Self::Pack(pack) => ZsetRef::Pack(pack.as_ref()),
            Self::Tree(tree) => ZsetRef::Tree(tree),
        }
    }

    /// Prepares for a command that adds `count` members, including duplicates. Converts the sorted
    /// set from the listpack to the tree encoding in the cases in which Redis converts it to a
    /// skiplist up front.
    ///
    /// `first_len` is the length in bytes of the first new member. If the set is empty, this length
    /// is checked against `zset-max-listpack-value`.
    pub(crate) fn prepare_for_insert(
        &mut self,
        count: usize,
        first_len: usize,
        context: EditContext<'_>,
    ) {
        let options = context.options;
        let most = options.zset_max_listpack_entries;
        let too_many = if options.encodings_of_7_0 {
            most == 0
        } else {
            count > most
        };
        let too_long = self.is_empty() && first_len > options.zset_max_listpack_value;
        if too_many || too_long {
            self.convert_to_tree(context.hasher);
        }
    }

    /// Creates a sorted set from distinct members in ascending order. Uses the listpack encoding if
    /// they are within the `zset-max-listpack-*` limits. Beyond those limits, a repeated member is
    /// detected and reported as an error.
    pub(crate) fn from_sorted(
        sorted: &[Scored<'_>],
        context: EditContext<'_>,
    ) -> Result<Self, Full> {
        let (options, mut digits) = (context.options, itoa::Buffer::new());
        let fits =
            |it: &Scored<'_>| it.0.text(&mut digits).len() <= options.zset_max_listpack_value;
        if sorted.len() > options.zset_max_listpack_entries || !sorted.iter().all(fits) {
            let tree = ZsetTree::from_sorted(sorted, context.hasher).ok_or(Full)?;
            return Ok(Self::Tree(Box::new(tree)));
        }
        let mut pack = Pack::default();
        for &(member, score) in sorted {
            small::push(&mut pack, member.text(&mut digits), score, options);
        }
        Ok(Self::Pack(pack))
    }

    /// Creates the sorted set that results from adding `members` one by one. A member may be
    /// repeated only with the same score.
    pub(crate) fn from_members(
        mut members: Vec<Scored<'_>>,
        context: EditContext<'_>,
    ) -> Result<Self, Full> {
        // Redis starts with a listpack, which changes a score of -0 to 0 until it is converted.
        let depends_on_order =
            |it: &Scored<'_>| (it.1 == 0.0 && it.1.is_sign_negative()) || it.1.is_nan();
        if !members.iter().any(depends_on_order) {
            sort(&mut members);
            members.dedup_by(|a, b| small::compare(*a, *b).is_eq());
            return Self::from_sorted(&members, context);
        }
        let (mut zset, mut digits) = (Self::default(), itoa::Buffer::new());
        for (member, score) in members {
            zset.set(member.text(&mut digits), score, context)?;
        }
        Ok(zset)
    }

    /// Sets the score of a member, and returns its old score. `score` must not be NaN.
    pub(crate) fn set(
        &mut self,
        member: &[u8],
        score: f64,
        context: EditContext<'_>,
    ) -> Result<Option<f64>, Full> {
        if let Self::Pack(pack) = self {
            if let Some(old) = small::find(pack.as_ref(), member) {
                if old.score != score {
                    pack.remove(old.at, 2);
                    small::insert(pack, member, score, context.options);
                }
                return Ok(Some(old.score));
            }
            let options = context.options;
            if pack.len() / 2 < options.zset_max_listpack_entries
                && member.len() <= options.zset_max_listpack_value
                && pack.has_room_for(member.len())
            {
                small::insert(pack, member, score, options);
                return Ok(None);
            }
        }
        self.convert_to_tree(context.hasher);
        match self {
            Self::Tree(tree) => tree.set(member, score, context.hasher),
            Self::Pack(_) => Err(Full),
        }
    }

    fn convert_to_tree(&mut self, hasher: &KeyHasher) {
        if let Self::Pack(pack) = self {
            let mut tree = ZsetTree::default();
            let mut digits = itoa::Buffer::new();
            for (member, score) in small::pairs(pack.as_ref()) {
                // The `Full` error cannot occur, because a listpack-encoded set has far fewer
                // members than a tree can hold.
                let _: Result<_, Full> = tree.set(member.text(&mut digits), score, hasher);
            }
            *self = Self::Tree(Box::new(tree));
        }
    }

    /// Removes a member and returns its score.
    pub(crate) fn remove(&mut self, member: &[u8], hasher: &KeyHasher) -> Option<f64> {
        match self {
            Self::Pack(pack) => {
                let found = small::find(pack.as_ref(), member)?;
                pack.remove(found.at, 2);
                Some(found.score)
            }
            Self::Tree(tree) => tree.remove(member, hasher),
        }
    }

    /// Removes the members in a range of ranks, and returns their number.
    pub(crate) fn remove_ranks(
        &mut self,
        ranks: core::ops::Range<usize>,
        hasher: &KeyHasher,
    ) -> usize {
        match self {
            Self::Pack(pack) => {
                let at = pack.as_ref().position_of(ranks.start * 2);
                let before = pack.len();
                pack.remove(at, ranks.len() * 2);
                (before - pack.len()) / 2
            }
            Self::Tree(tree) => {
                let remove = |_: &usize| tree.remove_at(ranks.start, hasher);
                ranks.clone().take_while(remove).count()
            }
        }
    }

    /// Creates a sorted set from the listpack elements loaded from RDB, sorting the members if
    /// necessary. Returns `None` if a score is invalid or a member is duplicated.
    pub(crate) fn from_pack(pack: Pack, context: EditContext<'_>) -> Option<Self> {
        let pairs = small::checked_pairs(pack.as_ref())?;
        let most = context.options.zset_max_listpack_entries;
        if pairs.len() <= most
            && small::is_sorted(&pairs)
            && !small::has_duplicates(&pairs, context.hasher)
        {
            return Some(Self::Pack(pack));
        }
        let mut zset = Self::default();
        zset.prepare_for_insert(pairs.len(), 0, context);
        let mut digits = itoa::Buffer::new();
        for (member, score) in pairs {
            if zset.set(member.text(&mut digits), score, context) != Ok(None) {
                return None;
            }
        }
        Some(zset)
    }

    /// Like [`Self::from_pack`], for distinct members with valid scores in ascending order.
    pub(crate) fn from_validated(pack: Pack, context: EditContext<'_>) -> Option<Self> {
        if pack.len() / 2 <= context.options.zset_max_listpack_entries {
            return Some(Self::Pack(pack));
        }
        Self::from_pack(pack, context)
    }
}

#[cfg(test)]
mod tests;
