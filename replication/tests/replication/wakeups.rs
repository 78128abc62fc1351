//! An election never returns a deadline in the past, which would make its driver busy-loop.

use std::time::Duration;

use shoal_replication::{
    Election, ElectionContext, ElectionError, ElectionStatus, PrimaryLink, Timing,
};
use shoal_slots::{Epoch, Instant, NodeId, Now, ReplOffset};

const NODE_TIMEOUT: Duration = Duration::from_millis(2000);

fn at(millis: u64) -> Now {
    Now {
        instant: Instant::from_micros(millis * 1000),
        unix_micros: millis * 1000,
    }
}

/// Returns the state of a replica whose primary failed at one second, with a quorum of two.
fn context(current_epoch: Epoch) -> ElectionContext {
    let primary = NodeId::parse(&[b'1'; 40]).unwrap();
    ElectionContext {
        myself: NodeId::parse(&[b'2'; 40]).unwrap(),
        primary: Some(primary),
        failed_since: Some(at(1000).instant),
        primary_failed: true,
        primary_has_slots: true,
        no_failover: false,
        manual: false,
        current_epoch,
        quorum: 2,
        offset: ReplOffset(1),
        link: PrimaryLink::Down {
            since: at(1000).instant,
        },
        siblings: Vec::new(),
        failed_primaries: vec![primary],
    }
}

/// Fires the election's timers until `end`, and returns the number of wakeups.
fn sleep_until(end: Now, mut now: Now, election: &mut Election, context: &ElectionContext) -> u32 {
    let mut woken = 0;
    while let Some(due) = election.poll_timeout().filter(|due| *due <= end.instant) {
        assert!(due > now.instant, "woken again at {:?}", now.instant);
        now = at((due - Instant::ORIGIN).as_micros().div_ceil(1000) as u64);
        election.handle_timeout(now, context);
        woken += 1;
    }
    woken
}

#[test]
fn election_that_receives_no_votes_does_not_busy_loop() {
    let context = context(Epoch(7));
    let mut election = Election::new(Timing::shoal(NODE_TIMEOUT), 1);
    election.primary_failed(at(1000), &context);
    // In 100 s, the replica makes about ten election attempts and repeats each vote request a few
    // times. Far more wakeups would indicate a busy loop.
    let woken = sleep_until(at(100_000), at(1000), &mut election, &context);
    assert!((20..200).contains(&woken), "{woken}");
}

#[test]
fn election_does_not_busy_loop_after_the_process_was_suspended() {
    let context = context(Epoch(7));
    let mut election = Election::new(Timing::redis(NODE_TIMEOUT), 1);
    election.primary_failed(at(1000), &context);
    assert!(matches!(
        election.status(at(1000)),
        ElectionStatus::Scheduled { .. }
    ));
    // Simulate a paused process that resumes after the election attempt has timed out, but before
    // the next attempt is due.
    let late = at(7000);
    election.handle_timeout(late, &context);
    assert!(sleep_until(at(30_000), late, &mut election, &context) > 0);
}

#[test]
fn election_does_not_busy_loop_when_the_epoch_cannot_be_incremented() {
    let context = context(Epoch(u64::MAX));
    let mut election = Election::new(Timing::shoal(NODE_TIMEOUT), 1);
    election.primary_failed(at(1000), &context);
    assert!(sleep_until(at(30_000), at(1000), &mut election, &context) > 0);
    assert_eq!(election.last_refusal(), Some(ElectionError::EpochExhausted));
}
