//! Decides whether the source has lost its data between two backups, by the rule of imports.

use shoal_archive::{Holder, Origin};

use super::manifest::{KeyCount, Manifest, Shard};

/// Returns whether data that the source had at the start of `older` is lost at the end of `newer`.
/// A loss during a backup thus counts both before and after it, because it may or may not have the data.
pub(super) fn is_between(older: &Manifest, newer: &Manifest) -> bool {
    // A shard whose slots are unchanged is judged alone, so that the others cannot hide its loss.
    let (mut other_old, mut other_new) = (Vec::new(), Vec::from_iter(&newer.shards));
    for old in &older.shards {
        match other_new.iter().position(|new| new.slots == old.slots) {
            Some(index) if is_lost(older, &[old], &[other_new.swap_remove(index)]) => return true,
            Some(_) => {}
            None => other_old.push(old),
        }
    }
    is_lost(older, &other_old, &other_new)
}

/// Compares the shards `old`, which belong to `older`, with their successors.
fn is_lost(older: &Manifest, old: &[&Shard], new: &[&Shard]) -> bool {
    let old_holders = holders(old, |shard| &shard.before);
    let (Some(old_holders), Some(mut new_holders)) =
        (old_holders, holders(new, |shard| &shard.after))
    else {
        // A backup of an earlier release has only sizes, and no proof that the process is the same.
        return size("old", old).is_lost(&size("new", new));
    };
    // A migration may have brought the record of any shard, even if the slots have since returned.
    let counts = older
        .shards
        .iter()
        .filter_map(|shard| shard.before.as_ref());
    let known = Vec::from_iter(counts.filter_map(|count| count.empty_start_ms));
    for holder in &mut new_holders {
        holder.empty_start.take_if(|start| known.contains(start));
    }
    Origin::from_iter(old_holders).is_lost(&Origin::from_iter(new_holders))
}

fn holders(shards: &[&Shard], count: fn(&Shard) -> &Option<KeyCount>) -> Option<Vec<Holder>> {
    let counts = shards.iter().map(|shard| count(shard).clone());
    let holder = |count: KeyCount| Holder::new(count.holder, count.keys, count.empty_start_ms);
    counts.map(|count| count.map(holder)).collect()
}

fn size(holder: &str, shards: &[&Shard]) -> Origin {
    let bytes = shards.iter().map(|shard| shard.bytes);
    Origin::from_iter([Holder::new(
        holder,
        bytes.fold(0, u64::saturating_add),
        None,
    )])
}

#[cfg(test)]
mod tests {
    use super::super::manifest;
    use super::*;

    /// Returns a backup of shards with these slots, holders and keys. An empty holder stands for an
    /// earlier release.
    fn backup(shards: &[(&str, &str, u64)]) -> Manifest {
        let shards = shards.iter().map(|&(slots, holder, keys)| {
            let holder = Some(holder.to_owned()).filter(|holder| !holder.is_empty());
            let count = holder.map(|holder| KeyCount {
                holder,
                keys,
                empty_start_ms: None,
            });
            Shard {
                file: String::new(),
                slots: slots.into(),
                node: String::new(),
                bytes: 200 + 20 * keys,
                sha256: String::new(),
                before: count.clone(),
                after: count,
            }
        });
        let origin = manifest::Origin::Server(String::new());
        Manifest::new(String::new(), origin, shards.collect())
    }

    #[test]
    fn loss_of_one_shard_differs_from_deletions_failovers_and_resharding() {
        let older = backup(&[("0", "a", 100), ("1-2", "b", 100)]);
        let is_loss = |shards: &[_]| is_between(&older, &backup(shards));
        assert!(is_loss(&[("0", "a", 500), ("1-2", "c", 1)]));
        assert!(is_loss(&[("0", "c", 100), ("1-2", "d", 49)]));
        assert!(is_loss(&[("0-2", "a", 101)]));
        assert!(!is_loss(&[("0", "a", 1), ("1-2", "c", 50)]));
        assert!(!is_loss(&[("0-2", "a", 200)]));
        assert!(!is_loss(&[("0", "a", 100), ("1", "b", 40), ("2", "c", 60)]));
    }

    #[test]
    fn backup_during_a_loss_and_its_predecessor_both_precede_it() {
        let [before, mut during, after] =
            [("a", 100), ("a", 100), ("b", 1)].map(|(holder, keys)| backup(&[("0", holder, keys)]));
        during.shards[0].after = after.shards[0].before.clone();
        assert!(is_between(&before, &during) && is_between(&during, &after));
    }

    #[test]
    fn earlier_empty_start_of_another_shard_is_no_loss() {
        let with_starts = |holder, starts: [u64; 2]| {
            let mut backup = backup(&[("0", holder, 100), ("1", "b", 100)]);
            for (shard, start) in backup.shards.iter_mut().zip(starts) {
                for count in shard.before.iter_mut().chain(&mut shard.after) {
                    count.empty_start_ms = Some(start);
                }
            }
            backup
        };
        let older = with_starts("a", [0, 5]);
        assert!(!is_between(&older, &with_starts("c", [5, 5])));
        assert!(is_between(&older, &with_starts("c", [7, 5])));
    }

    #[test]
    fn backup_of_an_earlier_release_is_judged_by_its_size() {
        let older = backup(&[("0", "", 100)]);
        assert!(is_between(&older, &backup(&[("0", "a", 1)])));
        assert!(!is_between(&older, &backup(&[("0", "a", 90)])));
    }
}
