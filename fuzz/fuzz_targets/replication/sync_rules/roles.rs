//! A node leads, asks to be elected again, resigns, or takes a new incarnation exactly when the
//! state of its shard and of its data requires it.

use shoal_replication::{SyncIdentity, SyncRequest};
use shoal_slots::{Epoch, Incarnation, ShardId};

use super::basics::{around, node};
use super::draw::Draw;
use super::leader::{Leader, identity, shard};

pub fn check(draw: &mut Draw) {
    check_start(draw);
    check_end(draw);
    check_resync(draw);
}

fn check_start(draw: &mut Draw) {
    let Leader {
        node: mut sync,
        now,
        ..
    } = Leader::replica(shard(1, 1, 2));
    let (is_named, is_new_epoch, has_set) = (!draw.one_in(6), draw.flag(), !draw.one_in(3));
    let mut next = shard(
        usize::from(!is_named),
        1 + u64::from(is_new_epoch),
        if has_set { 2 } else { 0 },
    );
    (next.is_vacant, next.has_earlier_proposal) = (draw.one_in(6), draw.flag());
    let (is_ready, is_resyncing) = (!draw.one_in(6), draw.one_in(4));
    if is_resyncing {
        sync.begin_resync();
    }
    sync.handle_shard(now, next.clone());
    // A request is returned once for each revision.
    for is_repeat in [false, true, false] {
        sync.advance(now, is_ready);
        let (is_primary, mine) = (is_named && is_ready, Incarnation(0));
        let has_data = !(is_primary && is_resyncing);
        assert_eq!(
            (sync.incarnation() == mine, sync.is_member()),
            (has_data, has_data && has_set)
        );
        assert_eq!(sync.electable().is_some(), is_primary || !is_resyncing);
        let may_act = is_primary && !next.is_vacant;
        let leads = may_act
            && if has_set {
                has_data && is_new_epoch
            } else {
                !next.has_earlier_proposal
            };
        let request = if has_data {
            SyncRequest::Reelect(mine)
        } else {
            SyncRequest::Resign
        };
        let request =
            (may_act && has_set && !leads && !is_repeat).then_some((next.revision, request));
        assert_eq!(
            (sync.set().is_some(), sync.poll_request()),
            (leads, request)
        );
        let mut replica = identity(1);
        replica.epoch = Epoch(around(draw, next.epoch.0));
        assert_eq!(
            sync.may_feed(&replica),
            leads && replica.epoch == next.epoch
        );
        if is_repeat {
            next.revision += 1;
            sync.handle_shard(now, next.clone());
        }
    }
}

/// A primary that has stopped leading never leads again in the same epoch.
fn check_end(draw: &mut Draw) {
    let (mut leader, cause) = (Leader::new(1, 1), draw.below(7));
    let mut next = leader.node.shard().clone();
    match cause {
        0 => next.epoch.0 += 1,
        1 => next.primary = node(1),
        2 => next.is_vacant = true,
        3 => leader.node.advance(leader.now, false),
        4 => next.id = ShardId::parse(&[b'2'; 40]).unwrap(),
        5 => leader.node.renew(),
        _ => next.min_replicas = 0,
    }
    leader.node.handle_shard(leader.now, next);
    assert_eq!(leader.node.set().is_some(), cause == 6);
    assert_eq!(leader.node.is_member(), !(4..=5).contains(&cause));
    leader.change(|it| (it.primary, it.is_vacant) = (node(0), false));
    assert_eq!(leader.node.set().is_some(), cause == 0 || cause == 6);
}

/// A full resync keeps the incarnation unless the shard has no slots. A new incarnation is unused.
fn check_resync(draw: &mut Draw) {
    let (epoch, restored, is_eligible) = (draw.pick(&[0, 1]), Incarnation(u64::MAX), draw.flag());
    let mut sync = Leader::replica(shard(1, epoch, 2)).node;
    sync.restore(restored);
    assert_eq!(
        sync.identity(is_eligible),
        SyncIdentity::new(node(0), restored, Epoch(epoch), is_eligible)
    );
    sync.begin_resync();
    assert_eq!(sync.electable(), None);
    sync.finish_resync();
    let kept = sync.electable().unwrap();
    assert_eq!(kept == restored, epoch > 0);
    sync.renew();
    assert!(
        kept != Incarnation(0) && ![Incarnation(0), restored, kept].contains(&sync.incarnation())
    );
}
