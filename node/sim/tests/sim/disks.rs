//! Disks that lose what was not synced, and clients who remember what they were told.

use shoal_sim::{DiskDay, Fsync, Sabotage};

use crate::seeds::{caught, live, live_through};

/// How many days are tried without being asked for more.
const DAYS: u64 = 100;

#[test]
fn even_days_lose_nothing_that_was_promised() {
    let sum = live(0, DAYS, |seed| DiskDay::from_seed(seed).run());
    assert!(sum.acknowledged > 100 * sum.days, "they write: {sum:?}");
}

#[test]
fn odd_days_lose_nothing_that_was_promised() {
    live(1, DAYS, |seed| DiskDay::from_seed(seed).run());
}

/// Days beyond the usual ones that once went wrong.
const REMEMBERED: [u64; 1] = [562];

#[test]
fn days_that_once_went_wrong_go_well() {
    live_through(REMEMBERED, |seed| DiskDay::from_seed(seed).run());
}

/// What the checks say when a rule is broken.
fn complaint(fsync: Fsync, sabotage: Sabotage) -> String {
    let text = caught(100, |seed| {
        let mut day = DiskDay::from_seed(seed).sabotaged(sabotage);
        day.promise(fsync);
        day.run()
    });
    text.expect("it is noticed")
}

#[test]
fn a_disk_that_lies_about_syncs_is_caught() {
    for fsync in [Fsync::Always, Fsync::Everysec] {
        let text = complaint(fsync, Sabotage::LieAboutSyncs);
        assert!(text.contains("Allowed"), "{fsync:?}: {text}");
    }
}

#[test]
fn half_a_transaction_is_caught() {
    let text = complaint(Fsync::Everysec, Sabotage::LogWithoutTransactions);
    assert!(text.contains("half a write"), "{text}");
}

#[test]
fn the_same_day_is_the_same_twice() {
    let day = DiskDay::from_seed(5);
    assert_eq!(day.run().log, day.run().log);
}
