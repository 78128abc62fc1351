//! Groups the members of a cluster by shard.

use core::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::layout::{Layout, Member};

/// The data nodes of a [`Layout`].
pub(crate) struct Roles<'a> {
    /// The shards that own slots.
    pub(crate) shards: Vec<Shard<'a>>,
    /// The empty primaries that are available, each with its replicas, the largest group first.
    pub(crate) groups: Vec<Shard<'a>>,
    /// The running replicas whose primary is in neither list.
    pub(crate) orphans: Vec<&'a Member>,
    /// The empty replacements of failed members, each with the index of its future shard.
    pub(crate) replacements: Vec<(&'a Member, usize)>,
}

/// A primary and its replicas, in any state.
#[derive(Clone)]
pub(crate) struct Shard<'a> {
    pub(crate) primary: &'a Member,
    pub(crate) replicas: Vec<&'a Member>,
}

impl<'a> Roles<'a> {
    pub(crate) fn of(layout: &'a Layout) -> Self {
        let mut replicas = BTreeMap::<_, Vec<_>>::new();
        for member in &layout.members {
            if let Some(primary) = member.primary {
                replicas.entry(primary).or_default().push(member);
            }
        }
        let mut shard = |primary: &'a Member| Shard {
            primary,
            replicas: replicas.remove(&primary.id).unwrap_or_default(),
        };
        let owners = layout.members.iter().filter(|it| it.slots > 0);
        let shards = Vec::from_iter(owners.map(&mut shard));
        let is_available = |it: &&Member| {
            it.serves() && it.slots == 0 && !(it.is_arbiter || it.is_draining || it.has_keys)
        };
        let mut groups = Vec::from_iter(layout.up().filter(is_available).map(&mut shard));
        groups.sort_by_cached_key(|it| Reverse(it.staying().count()));
        let mut replacements = Vec::new();
        for old in &layout.members {
            let primary = old.primary.unwrap_or(old.id);
            if let Some(replacement) = layout.replacement_of(old)
                && let Some(index) = shards.iter().position(|it| it.primary.id == primary)
                && let Some(at) = (groups.iter()).position(|it| it.primary.id == replacement.id)
                && groups[at].is_single()
            {
                replacements.push((groups.remove(at).primary, index));
            }
        }
        let orphans = replicas.into_values().flatten();
        Self {
            shards,
            groups,
            orphans: orphans.filter(|it| it.is_up()).collect(),
            replacements,
        }
    }
}

impl<'a> Shard<'a> {
    pub(crate) fn members(&self) -> impl Iterator<Item = &'a Member> + Clone {
        self.replicas.iter().copied().chain([self.primary])
    }

    /// Returns the members that count toward the target, even if they are still synchronizing.
    pub(crate) fn staying(&self) -> impl Iterator<Item = &'a Member> + Clone {
        let counts = |it: &&Member| it.is_fit_replica() || it.slots > 0;
        (self.members().filter(counts)).filter(|it| it.is_up() && !it.is_draining)
    }

    /// Returns `true` if the primary has no running replica.
    pub(crate) fn is_single(&self) -> bool {
        !self.replicas.iter().any(|it| it.is_up())
    }

    /// Returns the number of staying members in the failure domain of `node`.
    pub(crate) fn neighbors(&self, node: &Member) -> usize {
        self.staying().filter(|it| it.domain == node.domain).count()
    }

    /// Returns the number of failure domains that have a staying member.
    pub(crate) fn domains(&self) -> usize {
        BTreeSet::from_iter(self.staying().map(|it| &it.domain)).len()
    }

    /// Returns the amount of data that all members can receive, in bytes.
    pub(crate) fn room(&self) -> u64 {
        let rooms = self.members().map(|it| it.memory.room());
        rooms.min().unwrap_or(u64::MAX)
    }

    /// Returns the number of synchronized copies beyond `copies`.
    pub(crate) fn surplus(&self, copies: usize) -> usize {
        let synced = self.staying().filter(|it| it.is_copy());
        synced.count().saturating_sub(copies)
    }

    /// Returns the replicas of which any one can leave, because `copies` others remain.
    pub(crate) fn spares(&self, copies: usize) -> impl Iterator<Item = &'a Member> {
        let has_surplus = self.surplus(copies) > 0;
        (self.staying()).filter(move |it| has_surplus && it.primary.is_some() && it.is_copy())
    }

    /// Returns `true` if the shard needs `node` to have its `copies` in different domains.
    pub(crate) fn needs_domain_of(&self, node: &Member, copies: usize) -> bool {
        self.neighbors(node) == 1 && self.domains() <= copies
    }

    /// Returns `true` if `node` would add a domain that the shard needs for its `copies`.
    pub(crate) fn lacks_domain_of(&self, node: &Member, copies: usize) -> bool {
        self.neighbors(node) == 0 && self.domains() < copies
    }
}
