//! Fuzzes the text of `DatabaseSet` and `DatabaseLayout`, which must round-trip.
//!
//! Each input also seeds a generated layout. Its text, its members and the slots of its keys must
//! match those of a set of numbers.
#![no_main]

#[path = "../shared/draw.rs"]
mod draw;

use std::collections::BTreeSet;

use draw::Draw;
use libfuzzer_sys::fuzz_target;
use shoal_slots::{DatabaseLayout, DatabaseSet, Slot};

fuzz_target!(|data: &[u8]| {
    check_layout(&mut Draw::new(data));
    let text = str::from_utf8(data).unwrap_or_default();
    if let Ok(layout) = text.parse::<DatabaseLayout>() {
        assert_eq!(layout.to_string().parse(), Ok(layout));
    }
    if let Ok(set) = text.parse::<DatabaseSet>() {
        assert_eq!(set.to_string().parse(), Ok(set));
    }
});

fn check_layout(draw: &mut Draw) {
    let (version, is_chosen) = (draw.number(u64::MAX), draw.flag());
    let (unsharded, closed) = (generate(draw), generate(draw));
    let chosen = if is_chosen { &unsharded.1 } else { "-" };
    let text = format!("{version}/{chosen}/{}", closed.1);
    let layout: DatabaseLayout = text.parse().unwrap();
    assert_eq!((layout.version, layout.is_chosen), (version, is_chosen));
    assert!(
        layout
            .unsharded
            .iter()
            .eq(unsharded.0.iter().copied().filter(|_| is_chosen))
    );
    assert!(layout.closed.iter().eq(closed.0.iter().copied()));
    assert_eq!(
        layout.is_used(),
        (is_chosen && !unsharded.0.is_empty()) || !closed.0.is_empty()
    );
    assert_eq!(layout.to_string(), text);

    let [one, other] = [&unsharded.0, &closed.0].map(|it| DatabaseSet::from_iter(it.clone()));
    assert!(
        one.symmetric_difference(&other)
            .iter()
            .eq(&unsharded.0 ^ &closed.0)
    );

    let bad = draw.pick(&["256", "0-256", "2-1", "1-", "-1", "x", "1-2-3", "1/2"]);
    for damaged in [
        format!("{text},{bad}"),
        format!("{version}/{bad}/"),
        format!("{version}/{chosen}"),
        format!("-1/{chosen}/"),
    ] {
        assert!(damaged.parse::<DatabaseLayout>().is_err(), "{damaged}");
    }
}

/// Checks one set. Returns its members and its canonical text.
fn generate(draw: &mut Draw) -> (BTreeSet<usize>, String) {
    let (mut members, mut text) = (BTreeSet::new(), String::new());
    for _ in 0..draw.below(4) {
        let first = draw.number(255) as usize;
        let last = (first + draw.size(255)).min(255) - draw.below(2).min(first);
        let last = last.max(first);
        members.extend(first..=last);
        text += &format!("{first}-{last}{}", draw.pick(&[",", " ", ", "]));
    }
    let set: DatabaseSet = text.parse().unwrap();
    assert_eq!(set, members.iter().copied().chain([256, 1000]).collect());
    assert_eq!(set.is_empty(), members.is_empty());

    let numbers = Vec::from_iter(members.iter().copied());
    let ranges = numbers.chunk_by(|a, b| a + 1 == *b).map(|run| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    });
    let canonical = Vec::from_iter(ranges).join(",");
    assert_eq!(set.to_string(), canonical);
    let info = format!("cluster_state:ok\r\ncluster_unsharded_databases:{canonical}\r\nx:1\r\n");
    assert_eq!(DatabaseSet::from_cluster_info(&info), set);
    assert!(DatabaseSet::from_cluster_info("cluster_size:1\r\n").is_empty());

    let key = draw.bytes(20);
    for db in draw.list(8, |draw| draw.number(512) as usize) {
        // Each bit of the number, from the lowest, selects a half of the remaining slots.
        let slot = (0..8)
            .map(|bit| (db as u16 >> bit & 1) * (8192 >> bit))
            .sum::<u16>()
            + 32;
        let unsharded = Slot::new(slot).filter(|_| members.contains(&db));
        assert_eq!(
            Slot::of_database(db),
            Slot::new(slot).filter(|_| (1..256).contains(&db))
        );
        assert_eq!(
            (set.contains(db), set.slot_of(db)),
            (unsharded.is_some(), unsharded)
        );
        assert_eq!(
            set.slot_of_key(db, &key),
            unsharded.unwrap_or(Slot::of_key(&key))
        );
    }
    (members, canonical)
}
