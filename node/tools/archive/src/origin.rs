//! Decides whether a source has lost its data since a copy was made.
//!
//! Backups, imports, restores and standbys each collect the state of the primaries at two times, and
//! leave the verdict to [`Origin`].

use shoal_observer::Info;
use shoal_slots::Address;

use crate::lineage::{IMPORTED_EMPTY_START_FIELD, Lineage};

/// The primaries of a source at one time.
#[derive(Debug)]
pub struct Origin(Vec<Holder>);

/// A primary, and the data that it has reported.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Holder {
    /// An ID that changes if the data is replaced: a `run_id`, or a replication ID.
    pub id: String,
    /// The ID that `id` is known to continue.
    pub former_id: Option<String>,
    /// The address, if it identifies the primary after a restart.
    pub address: Option<Address>,
    /// The number of keys.
    pub keys: u64,
    /// The value of [`Lineage::EMPTY_START_FIELD`], or a later one that has come with imported slots.
    pub empty_start: Option<u64>,
}

/// The evidence of a loss.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Evidence {
    /// New primaries lack most keys of those that are gone.
    MissingKeys,
    /// A primary has recorded a start without its data.
    EmptyStart,
}

impl Holder {
    /// Returns a primary without a former ID and without an address.
    #[must_use]
    pub fn new(id: impl Into<String>, keys: u64, empty_start: Option<u64>) -> Self {
        Self {
            id: id.into(),
            keys,
            empty_start,
            ..Self::default()
        }
    }

    fn is_related(&self, old: &Self) -> bool {
        self.id == old.id || self.former_id.as_ref() == Some(&old.id)
    }
}

impl FromIterator<Holder> for Origin {
    fn from_iter<T: IntoIterator<Item = Holder>>(holders: T) -> Self {
        Self(holders.into_iter().collect())
    }
}

impl Origin {
    /// Describes the processes with these replies to `INFO`.
    pub fn of<'a>(infos: impl IntoIterator<Item = &'a Info>) -> Self {
        let process = |info: &Info| {
            let own_start = info.number(Lineage::EMPTY_START_FIELD);
            Some(Holder {
                id: info.get("run_id")?.to_owned(),
                keys: sum(info.databases(), |(_, keys)| keys),
                empty_start: own_start.max(info.number(IMPORTED_EMPTY_START_FIELD)),
                ..Holder::default()
            })
        };
        infos.into_iter().filter_map(process).collect()
    }

    /// Parses `origin`, followed by `<ID>=<keys>[@<empty start>]` for each process.
    pub fn parse(line: &str) -> Option<Self> {
        let process = |word: &str| {
            let (id, numbers) = word.rsplit_once('=')?;
            let mut numbers = numbers.split('@').map(str::parse);
            Some(Holder {
                id: id.to_owned(),
                keys: numbers.next()?.ok()?,
                empty_start: numbers.next().transpose().ok()?,
                ..Holder::default()
            })
        };
        let words = line.strip_prefix("origin ")?.split_whitespace();
        words.map(process).collect()
    }

    /// Returns the text that [`Self::parse`] reads.
    pub fn line(&self) -> String {
        let word = |holder: &Holder| match holder.empty_start {
            Some(time) => format!("{}={}@{time}", holder.id, holder.keys),
            None => format!("{}={}", holder.id, holder.keys),
        };
        let words = Vec::from_iter(self.0.iter().map(word));
        format!("origin {}", words.join(" "))
    }

    /// Returns whether the source, whose primaries are those of `now`, has lost the data of this time.
    pub fn is_lost(&self, now: &Self) -> bool {
        self.evidence_of_loss(now).is_some()
    }

    /// Returns whether all primaries of this time are among those of `now`.
    pub(crate) fn has_survived_in(&self, now: &Self) -> bool {
        self.0.iter().all(|holder| now.has_id(&holder.id))
    }

    /// Like [`Self::is_lost`], but returns the evidence.
    pub(crate) fn evidence_of_loss(&self, now: &Self) -> Option<Evidence> {
        if self.lacks_keys(now) || self.has_empty_successor(now) {
            return Some(Evidence::MissingKeys);
        }
        self.has_new_empty_start(now)
            .then_some(Evidence::EmptyStart)
    }

    fn has_new_empty_start(&self, now: &Self) -> bool {
        let known = Vec::from_iter(self.0.iter().map(|old| old.empty_start));
        let ended = self.0.iter().filter(|old| !now.has_successor_of(old));
        let copied = sum(ended, |old| old.keys);
        now.0.iter().any(|new| {
            let lineage = Lineage::of_new_history(&known, new.empty_start);
            lineage == Lineage::Lost && new.keys < lineage.keys_min(copied)
        })
    }

    /// Returns whether primaries are gone, and the others have not gained enough of their keys.
    fn lacks_keys(&self, now: &Self) -> bool {
        // A primary that has restarted with its data has another ID. The address then identifies it,
        // unless an ID identifies either side.
        let continues = |old: &Holder, new: &Holder| {
            new.is_related(old)
                || old.address.is_some()
                    && old.address == new.address
                    && !self.0.iter().any(|other| new.is_related(other))
                    && !now.has_successor_of(old)
                    && new.keys >= Lineage::Unrelated.keys_min(old.keys)
        };
        let is_gone = |old: &&Holder| !now.0.iter().any(|new| continues(old, new));
        let gone = sum(self.0.iter().filter(is_gone), |old| old.keys);
        let gained = sum(&now.0, |new| {
            let own = self.0.iter().find(|old| continues(old, new));
            new.keys.saturating_sub(own.map_or(0, |old| old.keys))
        });
        gained < Lineage::Unrelated.keys_min(gone)
    }

    /// Returns whether an empty primary has replaced one with keys. The gains of other shards, or a
    /// continued history, can hide that from [`Self::lacks_keys`].
    fn has_empty_successor(&self, now: &Self) -> bool {
        let replaced = self.0.iter().filter(|old| !now.has_id(&old.id));
        let successors = now.0.iter().filter(|new| !self.has_id(&new.id));
        let (empty, filled): (Vec<_>, Vec<_>) = successors.partition(|new| new.keys == 0);
        let needed = sum(replaced, |old| Lineage::Successor.keys_min(old.keys));
        !empty.is_empty() && (filled.len() as u64) < needed
    }

    fn has_id(&self, id: &str) -> bool {
        self.0.iter().any(|holder| holder.id == id)
    }

    fn has_successor_of(&self, old: &Holder) -> bool {
        self.0.iter().any(|new| new.is_related(old))
    }
}

fn sum<T>(items: impl IntoIterator<Item = T>, count: impl Fn(T) -> u64) -> u64 {
    items.into_iter().map(count).fold(0, u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_is_lost_only_if_another_process_lacks_most_keys() {
        let of = |id, keys| Origin::of([&Info::new(format!("run_id:{id}\r\ndb0:keys={keys}"))]);
        let before = Origin::parse(&of("a", 100).line()).unwrap();
        assert!(before.is_lost(&of("b", 1)));
        assert!(!before.is_lost(&of("a", 1)) && !before.is_lost(&of("b", 50)));
    }

    #[test]
    fn loss_of_one_shard_differs_from_its_failover_or_removal() {
        let of = |text| Origin::parse(&format!("origin {text}")).unwrap();
        let before = of("a=100 b=100 c=100");
        assert!(before.is_lost(&of("a=105 b=105 d=5")));
        assert!(before.is_lost(&of("a=150 b=150 d=0")));
        assert!(before.is_lost(&of("a=100 e=100 d=0")));
        assert!(!before.is_lost(&of("a=100 b=100 c=100 d=0")));
        assert!(!before.is_lost(&of("a=0 b=100 d=90")));
        assert!(!before.is_lost(&of("a=150 b=150")));
    }

    #[test]
    fn new_empty_start_is_a_loss_however_many_keys_follow() {
        let of = |text| Origin::parse(&format!("origin {text}")).unwrap();
        let before = Origin::parse(&of("a=100@0 b=100@5").line()).unwrap();
        assert!(before.is_lost(&of("c=900@7 b=100@5")));
        assert!(before.is_lost(&of("a=100@0 c=900@7")));
        // Failovers, also to a node that records nothing, and an added shard.
        assert!(!before.is_lost(&of("c=100@0 d=100@5")));
        assert!(!before.is_lost(&of("a=100@0 d=100")));
        assert!(!before.is_lost(&of("a=50@0 b=100@5 c=50@0")));
        assert!(!of("a=100").is_lost(&of("b=100@5")));
        assert!(!of("a=0@5").is_lost(&of("b=1@7")));
    }
}
