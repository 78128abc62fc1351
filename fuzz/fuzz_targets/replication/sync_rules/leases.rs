//! A read lease lasts for 90% of its length on both clocks, and a successor waits for the whole
//! length after the last acknowledgment that it may have sent.

use shoal_slots::{Instant, Now, ReplOffset};

use super::basics::{around, at, ms, node};
use super::draw::Draw;
use super::leader::{Leader, members, shard};

pub fn check(draw: &mut Draw) {
    check_lease(draw);
    check_promise(draw);
}

fn check_lease(draw: &mut Draw) {
    let (mut leader, length) = (Leader::new(1, 1), ms(draw.pick(&[0, 10, 400, 2000])));
    leader.change(|it| (it.read_lease, it.longest_lease) = (length, length));
    let (start, has_leases) = (leader.now, !length.is_zero());
    assert_eq!(
        leader.set().renew_lease_at(),
        has_leases.then_some(Instant::ORIGIN)
    );
    // The lease counts from the oldest marker that is not yet committed.
    leader.set().request_lease(at(start), ReplOffset(12));
    leader
        .set()
        .request_lease(at(start + ms(1)), ReplOffset(13));
    let offset = around(draw, 12);
    (leader.now, leader.end) = (start + ms(2), 13);
    leader.acknowledge(1, offset);
    assert_eq!(leader.advance(), None);
    let is_granted = has_leases && offset >= 12;
    assert_eq!(
        leader.set().renew_lease_at(),
        is_granted.then(|| start + ms(3).max(length / 4))
    );

    let held = start.as_micros()..(start + length * 9 / 10).as_micros();
    let [monotonic, wall] = [(); 2]
        .map(|()| draw.pick(&[held.start, held.end]))
        .map(|it| around(draw, it));
    let now = Now {
        instant: Instant::from_micros(monotonic),
        unix_micros: wall,
    };
    assert_eq!(
        leader.set().has_lease(now),
        is_granted && monotonic < held.end && held.contains(&wall)
    );

    if draw.flag() {
        assert_eq!(leader.set().release_lease(), has_leases);
    } else {
        // A proposal of the same members confirms that the primary uses the shorter lease.
        leader.change(|it| it.read_lease = ms(0));
        assert_eq!(leader.advance(), has_leases.then(|| members(0..2)));
    }
    leader.acknowledge(1, 13);
    leader.advance();
    assert!(!leader.set().has_lease(at(start)));
}

fn check_promise(draw: &mut Draw) {
    let (mut before, length) = (shard(1, 1, draw.pick(&[3, 3, 3, 0])), ms(400));
    (before.read_lease, before.longest_lease) = (ms(100), length);
    let mut leader = Leader::replica(before);
    // The time of the last acknowledgment, and the offset that the driver has reported.
    let (mut since, mut reported) = (Some(leader.now), None);
    for _ in 0..draw.below(4) {
        leader.now += ms(50);
        let (offset, is_released) = (draw.pick(&[5, 6]), draw.one_in(3));
        if draw.one_in(5) {
            leader.node.finish_resync();
            reported = None;
            continue;
        }
        leader
            .node
            .handle_stream(leader.now, ReplOffset(offset), is_released);
        if reported.replace(offset) != Some(offset) {
            since = (!is_released).then_some(leader.now);
        }
    }
    leader.now += ms(draw.pick(&[1, 350, 400]));
    since = if reported.is_some() {
        since
    } else {
        Some(leader.now)
    };
    leader.change(|it| (it.primary, it.epoch.0) = (node(0), 2));
    let has_members = !leader.node.shard().members.is_empty();
    let end = since
        .map(|it| it + length)
        .filter(|it| has_members && *it > leader.now);
    assert_eq!(leader.set().awaits_predecessor(), end.is_some());
    assert_eq!(leader.set().release_lease(), end.is_none());
    let Some(end) = end else { return };

    assert_eq!(
        (leader.advance(), leader.set().poll_timeout()),
        (None, Some(end))
    );
    // The wait also ends once the earlier primary follows this one.
    let follows = draw.one_in(3);
    leader.acknowledge(2, 10);
    leader.acknowledge(1, if follows { 10 } else { 0 });
    leader.now = Instant::from_micros(around(draw, end.as_micros()));
    assert_eq!(leader.advance().is_some(), leader.now >= end);
    assert_eq!(
        leader.set().awaits_predecessor(),
        leader.now < end && !follows
    );
}
