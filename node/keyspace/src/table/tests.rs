//! Compares tables with a reference map while they grow and shrink.

use std::collections::{BTreeMap, BTreeSet};

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;

use super::*;
use crate::entry::{PackKind, Payload, View};

fn key(n: u64) -> Vec<u8> {
    format!("key:{n}").into_bytes()
}

fn insert(table: &mut Table, hasher: &KeyHasher, n: u64) {
    let key = key(n);
    let expiry = n.is_multiple_of(5).then_some(n as i64);
    table.insert(
        hasher.hash(&key),
        Entry::new(&key, Payload::Int(n as i64), expiry),
        hasher,
    );
}

fn scan_all(table: &Table) -> BTreeMap<Vec<u8>, usize> {
    let (mut seen, mut position) = (BTreeMap::new(), 0);
    while position < END {
        let next = table.scan(position, &mut |entry| {
            *seen.entry(entry.key().to_vec()).or_default() += 1
        });
        assert!(next > position);
        position = next;
    }
    seen
}

/// Checks that a filtered scan returns each matching entry exactly once. With a TTL filter and `n`
/// matching entries, the scan must also finish within `n + 1` steps.
fn check_scan_filtered(table: &Table) {
    for filter in [KeyFilter::All, KeyFilter::Expiring, KeyFilter::FieldTtls] {
        let (mut seen, mut position, mut steps) = (Vec::new(), 0, 0);
        while position < END {
            let next = table.scan_filtered(position, filter, &mut |entry| seen.push(entry.key()));
            assert!(next > position);
            (position, steps) = (next, steps + 1);
        }
        let expected = table.iter().filter(|entry| filter.includes(entry));
        let mut expected: Vec<_> = expected.map(Entry::key).collect();
        expected.sort_unstable();
        seen.sort_unstable();
        assert_eq!(seen, expected, "{filter:?}");
        assert_eq!(seen.len(), table.count(filter), "{filter:?}");
        assert!(
            filter == KeyFilter::All || steps <= seen.len() + 1,
            "{steps}"
        );
    }
}

#[test]
fn scan_finds_every_entry_that_has_a_ttl_after_the_table_is_edited_or_resized() {
    let size = if cfg!(miri) { 600 } else { 30_000 };
    for presized in [0, size] {
        let (hasher, mut table) = (KeyHasher::new(11), Table::default());
        table.reserve(presized as usize);
        let edit = |table: &mut Table, n: u64, change: &dyn Fn(&mut Entry)| {
            let position = table.find(hasher.hash(&key(n)), &key(n)).expect("present");
            table.edit(position, change);
        };
        for n in 0..size {
            let entry = Entry::new(&key(n), Payload::Int(0), (n % 1000 == 0).then_some(1));
            table.insert(hasher.hash(&key(n)), entry, &hasher);
            match n % 3000 {
                1 => edit(&mut table, n, &|entry| entry.set_expiry(Some(1))),
                2 => edit(&mut table, n, &|entry| {
                    drop(entry.replace(Payload::Packed(PackKind::TimedHash, &[]), None));
                }),
                500 => check_scan_filtered(&table),
                _ => {}
            }
        }
        for n in (0..size).step_by(2000) {
            edit(&mut table, n, &|entry| entry.set_expiry(None));
        }
        check_scan_filtered(&table);
        // Remove the entries with TTLs last, so that they are still present when segments merge.
        let (volatile, plain): (Vec<u64>, Vec<u64>) = (0..size).partition(|n| n % 1000 < 3);
        for (removed, n) in plain.into_iter().chain(volatile).enumerate() {
            assert!(table.remove(hasher.hash(&key(n)), &key(n)).is_some());
            if removed % 2000 == 0 || table.len() < 100 {
                check_scan_filtered(&table);
            }
        }
    }
}

fn check(table: &Table, hasher: &KeyHasher, model: &BTreeSet<u64>) {
    assert_eq!(table.len(), model.len());
    assert_eq!(
        table.expiring(),
        model.iter().filter(|n| n.is_multiple_of(5)).count()
    );
    for &n in model {
        let key = key(n);
        let entry = table.get(hasher.hash(&key), &key).expect("present");
        assert!(matches!(entry.view(), View::Int(value) if value == n as i64));
    }
    let seen = scan_all(table);
    assert!(seen.len() == model.len() && seen.values().all(|&times| times == 1));
    assert_eq!(table.iter().count(), model.len());
    check_scan_filtered(table);
    let entries: usize = table.iter().map(Entry::memory).sum();
    assert_eq!(table.entry_bytes(), entries);
    let cells: usize = core::iter::once(table.single.bytes())
        .chain(
            table
                .leaves
                .iter()
                .flat_map(|leaves| leaves.as_slice().iter().map(|leaf| leaf.segment.bytes())),
        )
        .sum();
    assert!(table.bytes() >= cells && table.bytes() < cells + 64 * (table.len() + 1));
}

#[test]
fn table_matches_model_through_growth_and_shrinking() {
    let sizes: &[u64] = if cfg!(miri) {
        &[300]
    } else {
        &[3, 9, 60, 300, 5_000, 40_000]
    };
    for &size in sizes {
        let (hasher, mut rng) = (KeyHasher::new(size), Pcg64Mcg::seed_from_u64(size));
        let (mut table, mut model) = (Table::default(), BTreeSet::new());
        for target in [size, size / 10, size, 0] {
            while model.len() as u64 != target {
                let n = rng.next_u64() % (size * 2);
                let key = key(n);
                let hash = hasher.hash(&key);
                if (model.len() as u64) < target && model.insert(n) {
                    insert(&mut table, &hasher, n);
                } else if (model.len() as u64) > target && model.remove(&n) {
                    assert_eq!(table.remove(hash, &key).expect("present").key(), key);
                }
                assert_eq!(table.find(hash, &key).is_some(), model.contains(&n));
            }
            check(&table, &hasher, &model);
        }
        assert!(table.bytes() < 64, "an empty table must release its memory");
    }
}

#[test]
fn repeated_insert_and_remove_at_constant_size_loses_no_entries() {
    let (hasher, mut table) = (KeyHasher::new(7), Table::default());
    let mut model = BTreeSet::new();
    let window = if cfg!(miri) { 100 } else { 230 };
    for n in 0..window * 20 {
        insert(&mut table, &hasher, n);
        model.insert(n);
        if n >= window {
            let gone = key(n - window);
            assert!(table.remove(hasher.hash(&gone), &gone).is_some());
            model.remove(&(n - window));
        }
    }
    check(&table, &hasher, &model);
}

/// The `SCAN` guarantee: an entry that is present throughout the scan is returned.
#[test]
fn scan_during_resizing_returns_all_entries_present_throughout() {
    for seed in 0..if cfg!(miri) { 1 } else { 20 } {
        let (hasher, mut rng) = (KeyHasher::new(seed), Pcg64Mcg::seed_from_u64(seed));
        let mut table = Table::default();
        let stays = 0..200u64;
        stays.clone().for_each(|n| insert(&mut table, &hasher, n));
        let (mut next, mut extra, mut seen, mut position) =
            (1000u64, Vec::new(), BTreeSet::new(), 0);
        let mut growing = seed.is_multiple_of(2);
        while position < END {
            position = table.scan(position, &mut |entry| {
                seen.insert(entry.key().to_vec());
            });
            for _ in 0..rng.next_u64() % 60 {
                if growing {
                    insert(&mut table, &hasher, next);
                    extra.push(next);
                    next += 1;
                } else if let Some(n) = extra.pop() {
                    assert!(table.remove(hasher.hash(&key(n)), &key(n)).is_some());
                }
            }
            growing ^= rng.next_u64().is_multiple_of(50);
        }
        for n in stays {
            assert!(seen.contains(&key(n)), "seed {seed} lost {n}");
        }
    }
}

/// Returns the chi-squared statistic of 100 draws per entry against a uniform distribution.
fn chi_squared(table: &Table, rng: &mut Pcg64Mcg) -> f64 {
    let mut counts: BTreeMap<_, f64> = table.iter().map(|e| (e.key().to_vec(), 0.0)).collect();
    for _ in 0..100 * table.len() {
        let drawn = table.random(rng).expect("not empty");
        *counts.get_mut(drawn.key()).expect("an entry") += 1.0;
    }
    counts.values().map(|n| (n - 100.0).powi(2) / 100.0).sum()
}

#[test]
fn random_entry_is_uniformly_distributed() {
    let (hasher, mut rng, mut table) = (
        KeyHasher::new(1),
        Pcg64Mcg::seed_from_u64(1),
        Table::default(),
    );
    assert!(table.random(&mut rng).is_none());
    // Accept a chi-squared statistic within four standard deviations of its mean. For uniform
    // draws, the mean is `len` and the standard deviation is √(2 len).
    let plausible = |table: &Table, sum: f64| {
        let len = table.len() as f64;
        (sum - len).abs() < 4.0 * (2.0 * len).sqrt()
    };
    let steps: &[u64] = if cfg!(miri) {
        &[3]
    } else {
        &[3, 100, 1000, 6000]
    };
    for &len in steps {
        (table.len() as u64..len).for_each(|n| insert(&mut table, &hasher, n));
        let sum = chi_squared(&table, &mut rng);
        assert!(plausible(&table, sum), "{sum} with {len}");
    }
    // Remove most of the entries whose hash starts with a 0 bit, so that the segments differ widely
    // in size.
    for n in (0..6000).filter(|n| n % 60 != 0) {
        let key = key(n);
        let hash = hasher.hash(&key);
        if hash >> 63 == 0 {
            table.remove(hash, &key);
        }
    }
    let sum = chi_squared(&table, &mut rng);
    assert!(plausible(&table, sum), "{sum} after removals");
}

#[test]
fn random_distinct_returns_no_duplicates() {
    let (hasher, mut rng, mut table) = (
        KeyHasher::new(1),
        Pcg64Mcg::seed_from_u64(2),
        Table::default(),
    );
    (0..600).for_each(|n| insert(&mut table, &hasher, n));
    for count in [0, 1, 5, 199, 200, 201, 599, 600, 1000] {
        let mut seen = BTreeSet::new();
        table.random_distinct(count, &mut rng, |entry| {
            assert!(seen.insert(entry.key().to_vec()));
        });
        assert_eq!(seen.len(), count.min(600));
    }
}

#[test]
fn large_table_can_be_freed_a_few_entries_at_a_time() {
    let (hasher, mut table) = (KeyHasher::new(1), Table::default());
    (0..3000).for_each(|n| insert(&mut table, &hasher, n));
    let (mut steps, mut freed) = (0, 0);
    while table.free_some(100, |entry| {
        drop(entry);
        freed += 1;
        1
    }) == 0
    {
        steps += 1;
    }
    assert_eq!(freed, 3000);
    assert!(steps > 3000 / (MAX_ENTRIES + 100));
    assert!(table.is_empty());
}

#[test]
fn resumed_scan_returns_no_entry_from_before_its_cursor() {
    let hasher = KeyHasher::new(3);
    let mut table = Table::default();
    (0..200).for_each(|n| insert(&mut table, &hasher, n));
    let position = |entry: &Entry| position_of(hasher.hash(entry.key()));
    for entry in table.iter() {
        // A scan that starts at the entry's position must return the entry. A scan that starts one
        // position later must not. The stored hash bits are too coarse to distinguish these two
        // cursors. Real scans meet such cursors after segments have merged.
        for start in [position(entry), position(entry) + 1] {
            let mut found_entry = false;
            table.scan_once(start, &hasher, &mut |found| {
                assert!(position(found) >= start);
                found_entry |= found.key() == entry.key();
            });
            assert_eq!(found_entry, start == position(entry));
        }
    }
}

#[test]
fn presized_table_holds_all_entries_even_if_size_hint_is_wrong() {
    let hasher = KeyHasher::new(5);
    let most = if cfg!(miri) { 600 } else { 20_000 };
    for (expected, inserted) in [(10, 300), (most, most), (most, 50), (usize::MAX, most)] {
        let mut table = Table::default();
        table.reserve(expected);
        let empty = table.bytes();
        assert!(
            empty < 1 << 20,
            "{empty} bytes for a size hint of {expected}"
        );
        let mut model = BTreeSet::new();
        for n in 0..inserted as u64 {
            insert(&mut table, &hasher, n);
            model.insert(n);
        }
        assert_eq!(scan_all(&table).len(), model.len());
        assert!(table.random(&mut Pcg64Mcg::seed_from_u64(1)).is_some());
        for n in 0..inserted as u64 {
            let key = key(n);
            assert!(table.remove(hasher.hash(&key), &key).is_some());
        }
        assert!(table.is_empty());
    }
}

/// `Keyspace::delete_from_slot` relies on this to restart its scan on every call.
#[test]
fn table_emptied_from_the_front_finds_first_entry_in_few_steps() {
    let (mut table, hasher) = (Table::default(), KeyHasher::new(1));
    (0..200_000).for_each(|n| insert(&mut table, &hasher, n));
    while !table.is_empty() {
        let (mut position, mut steps, mut keys) = (0, 0, Vec::new());
        while keys.is_empty() {
            position = table.scan_filtered(position, KeyFilter::All, &mut |entry| {
                keys.push(entry.key().to_vec());
            });
            steps += 1;
        }
        // One step per level of the directory, and one per cell group of the first used segment.
        assert!(steps <= 11 + 32, "{steps} steps with {} keys", table.len());
        let segments = table.leaves.as_ref().map_or(1, |leaves| leaves.count());
        assert!(segments <= 12 + table.len() / 64, "{segments} segments");
        for key in keys {
            assert!(table.remove(hasher.hash(&key), &key).is_some());
        }
    }
    assert_eq!(table.bytes(), 0);
}
