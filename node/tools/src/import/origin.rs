//! Detects that a source has lost its data since an import or a backup. Performs no I/O.

use std::collections::BTreeMap;

use shoal_archive::Lineage;
use shoal_observer::Info;

/// The `run_id` of each process from which keys were copied, and its number of keys at that time.
pub(crate) struct Origin(BTreeMap<String, u64>);

impl FromIterator<(String, u64)> for Origin {
    fn from_iter<T: IntoIterator<Item = (String, u64)>>(processes: T) -> Self {
        Self(processes.into_iter().collect())
    }
}

impl Origin {
    /// Describes the primaries with these replies to `INFO`.
    pub(super) fn of<'a>(infos: impl IntoIterator<Item = &'a Info>) -> Self {
        let process = |info: &Info| {
            let keys = sum(info.databases(), |(_, keys)| keys);
            Some((info.get("run_id")?.to_owned(), keys))
        };
        Self(infos.into_iter().filter_map(process).collect())
    }

    pub(super) fn parse(line: &str) -> Option<Self> {
        let process = |word: &str| {
            let (id, keys) = word.rsplit_once('=')?;
            Some((id.to_owned(), keys.parse().ok()?))
        };
        let words = line.strip_prefix("origin ")?.split_whitespace();
        words.map(process).collect::<Option<_>>().map(Self)
    }

    pub(super) fn line(&self) -> String {
        let words = Vec::from_iter(self.0.iter().map(|(id, keys)| format!("{id}={keys}")));
        format!("origin {}", words.join(" "))
    }

    /// Returns whether processes are gone `now`, and either no others have gained half of their keys,
    /// or the successor of one is empty. The other shards can hide the former.
    pub(crate) fn is_lost(&self, now: &Self) -> bool {
        let gone = self.0.iter().filter(|(id, _)| !now.0.contains_key(*id));
        let gained = sum(&now.0, |(id, keys)| {
            keys.saturating_sub(self.0.get(id).copied().unwrap_or(0))
        });
        let successors = now.0.iter().filter(|(id, _)| !self.0.contains_key(*id));
        let (empty, filled): (Vec<_>, Vec<_>) = successors.partition(|(_, keys)| **keys == 0);
        let needed = gone.clone().filter(|(_, keys)| **keys > 0).count();
        gained < Lineage::Unrelated.keys_min(sum(gone, |(_, keys)| *keys))
            || (!empty.is_empty() && filled.len() < needed)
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
}
