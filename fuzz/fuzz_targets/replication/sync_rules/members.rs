//! Replicas leave and join the set, and commits are made and announced, exactly when the rules
//! require it.

use shoal_slots::{Incarnation, Instant, ReplOffset};

use super::basics::{around, later, ms, node};
use super::draw::Draw;
use super::leader::{Leader, TIMEOUT, identity, members, shard};

pub fn check(draw: &mut Draw) {
    check_timeout(draw);
    check_lost_link(draw);
    check_removal_order(draw);
    check_join(draw);
    check_new_incarnation(draw);
    check_first_set(draw);
    check_announcements(draw);
}

fn near(draw: &mut Draw, at: Instant) -> Instant {
    Instant::from_micros(around(draw, at.as_micros()))
}

/// The last replica stops acknowledging.
fn check_timeout(draw: &mut Draw) {
    let last = 1 + draw.below(3);
    let (min_replicas, offset) = (draw.below(last + 1), around(draw, 15));
    let mut leader = Leader::new(last, min_replicas);
    assert_eq!(leader.set().poll_timeout(), None);
    (leader.now, leader.end) = (leader.now + ms(1000), 20);
    let (start, mut deadline) = (leader.now, leader.now + TIMEOUT);
    leader.advance();
    leader.now += ms(100);
    (1..last).for_each(|number| leader.acknowledge(number, 20));
    // Partial progress does not extend the deadline, and an older acknowledgment has no effect.
    [offset, 11]
        .into_iter()
        .for_each(|it| leader.acknowledge(last, it));
    if draw.flag() {
        let (from, to) = (draw.pick(&[Instant::ORIGIN, start + ms(30)]), leader.now);
        leader.set().excuse(from..to);
        deadline += if from < start { ms(100) } else { ms(70) };
    }
    assert_eq!(
        (leader.advance(), leader.set().poll_timeout()),
        (None, Some(deadline))
    );

    leader.now = near(draw, deadline);
    let (is_late, is_spare) = (leader.now >= deadline, last > min_replicas);
    assert_eq!(
        leader.advance(),
        (is_late && is_spare).then(|| members(0..last))
    );
    assert_eq!(
        leader.set().responsive_replicas(),
        last - usize::from(is_late)
    );
    assert_eq!(leader.set().lacks_replicas(), is_late && !is_spare);
    // Commits wait for the replica until its removal is committed, and for the primary's own disk.
    assert_eq!(
        (leader.advance(), leader.set().committed().0),
        (None, offset)
    );
    if is_late && is_spare {
        leader.change(|it| it.members = members(0..last));
        let (now, stored) = (leader.now, ReplOffset(around(draw, 19)));
        leader.set().advance(now, ReplOffset(20), stored, TIMEOUT);
        assert_eq!(leader.set().committed(), stored);
    }
}

/// Replica 2 loses a connection while the shard is idle.
fn check_lost_link(draw: &mut Draw) {
    let mut leader = Leader::new(2, 1);
    let (mut next, suspect, reconnects) = (identity(2), draw.pick(&[1, 2, 9]), draw.flag());
    (next.incarnation, next.is_eligible) = (Incarnation(draw.pick(&[2, 2, 7])), !draw.one_in(3));
    leader.now += ms(1000);
    if reconnects {
        leader.connect(next);
    }
    leader.disconnect(2);
    leader.set().set_suspects(|it| *it == node(suspect));
    let is_removed = if reconnects {
        next != identity(2)
    } else {
        suspect == 2
    };
    assert_eq!(leader.advance(), is_removed.then(|| members(0..2)));
    assert_eq!(leader.set().poll_timeout(), Some(leader.now + TIMEOUT));
}

/// Two replicas are unwanted, but only one can be spared. A disconnected one goes first, then one
/// that has timed out, and then the one with less data.
fn check_removal_order(draw: &mut Draw) {
    let (mut leader, mut states) = (
        Leader::new(2, 1),
        [(false, 11), (false, 12), (true, 13), (true, 14), (true, 20)],
    );
    leader.end = 20;
    leader.advance();
    leader.now += TIMEOUT;
    draw.shuffle(&mut states);
    let swaps_offsets = states[0].0 != states[1].0;
    for (number, (is_connected, offset)) in (1..).zip(&states[..2]) {
        leader.acknowledge(
            number,
            if swaps_offsets && !is_connected {
                19
            } else {
                *offset
            },
        );
        if !is_connected {
            leader.disconnect(number);
        } else if *offset == 20 {
            let mut ineligible = identity(number);
            ineligible.is_eligible = false;
            leader.connect(ineligible);
        }
    }
    let kept = if states[0] < states[1] { 2 } else { 1 };
    assert_eq!(leader.advance(), Some(members([0, kept])));
}

/// Node 2 catches up. Commits wait for it from when it is quick, and it is proposed once it has
/// everything from before that moment.
fn check_join(draw: &mut Draw) {
    let (mut leader, mut candidate) = (Leader::new(1, 1), identity(2));
    candidate.is_eligible = !draw.one_in(6);
    leader.connect(candidate);
    assert_eq!(leader.advance(), None);
    let (limit, offset) = (leader.now + TIMEOUT / 2, draw.pick(&[0, 9, 9, 9, 10]));
    leader.now = near(draw, limit);
    leader.acknowledge(2, offset);
    let is_awaited = candidate.is_eligible && (offset == 10 || offset > 0 && leader.now < limit);
    assert_eq!(
        leader.advance(),
        (is_awaited && offset == 10).then(|| members(0..3))
    );
    leader.end = 20;
    leader.acknowledge(1, 20);
    let has_left = draw.one_in(4);
    if has_left {
        leader.disconnect(2);
    }
    let blocks = is_awaited && (offset == 10 || !has_left);
    assert_eq!(
        (leader.advance(), leader.set().committed().0),
        (None, if blocks { 10 } else { 20 })
    );
    assert_eq!(leader.set().responsive_replicas(), 1);
    if blocks && offset < 10 {
        leader.acknowledge(2, 10);
        assert_eq!(leader.advance(), Some(members(0..3)));
    }
}

/// Two incarnations of node 2 are connected. The earlier one joins only if it proves to be alive.
fn check_new_incarnation(draw: &mut Draw) {
    let (mut leader, mut other, offset) = (Leader::new(1, 1), identity(2), draw.pick(&[10, 11]));
    other.incarnation = Incarnation(7);
    leader.connect(identity(2));
    leader.connect(other);
    let has_reconnected = draw.one_in(3);
    if has_reconnected {
        leader.connect(identity(2));
    }
    leader.end = offset;
    leader.acknowledge(2, offset);
    assert_eq!(
        leader.advance(),
        (offset > 10 || has_reconnected).then(|| members(0..3))
    );
}

/// A new primary registers a set only once it has enough replicas, and commits nothing before.
fn check_first_set(draw: &mut Draw) {
    let (mut leader, min_replicas, count) = (
        Leader::replica(shard(0, 2, 0)),
        draw.below(3),
        draw.below(3),
    );
    leader.change(|it| it.min_replicas = min_replicas);
    for number in 1..=count {
        leader.connect(identity(number));
        leader.acknowledge(number, 10);
    }
    assert_eq!(
        leader.advance(),
        (count >= min_replicas).then(|| members(0..=count))
    );
    let deadline = leader.now + TIMEOUT;
    assert_eq!(leader.set().poll_timeout(), Some(deadline));
    leader.now = near(draw, deadline);
    leader.advance();
    assert_eq!(leader.set().lacks_replicas(), leader.now >= deadline);
    assert!(!leader.set().is_complete() && leader.set().committed().0 == 0);
    if count >= min_replicas {
        leader.change(|it| it.members = members(0..=count));
        assert_eq!((leader.advance(), leader.set().committed().0), (None, 10));
        assert!(leader.set().is_complete() && !leader.set().lacks_replicas());
    }
}

/// A commit is announced after 3 ms, unless it covers only markers that all replicas have seen.
fn check_announcements(draw: &mut Draw) {
    let mut leader = Leader::new(1, 1);
    let due = leader.now + ms(3);
    leader.now = later(draw, leader.now, &[Some(due)]);
    leader.advance();
    assert_eq!(leader.set().announce_at(), Some(due));
    let start = draw.pick(&[10, 12]);
    leader
        .set()
        .marker_appended(ReplOffset(start)..ReplOffset(start + 1));
    leader.end = start + 1;
    leader.advance();
    assert_eq!(leader.set().announce_at(), None);
    let has_reconnected = draw.one_in(3);
    if has_reconnected {
        leader.connect(identity(1));
    }
    leader.acknowledge(1, start + 1);
    leader.advance();
    assert_eq!(
        leader.set().announce_at(),
        (start > 10 || has_reconnected).then(|| leader.now + ms(3))
    );
    assert_eq!(leader.set().barrier(ReplOffset(30)), ReplOffset(31));
    assert!(leader.set().needs_marker(ReplOffset(30)));
}
