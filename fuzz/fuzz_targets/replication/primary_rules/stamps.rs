//! The replication IDs of cluster nodes reveal where and when their histories began, and the marks
//! of a rename or a failover preserve that.

use std::cmp::Ordering;

use shoal_replication::{Primary, PrimaryConfig};
use shoal_slots::{Epoch, Now, ReplId, ShardId};

use super::basics::{node, replid};
use super::draw::Draw;

#[derive(Clone, Copy)]
struct Origin {
    node: usize,
    shard: u8,
    epoch: u64,
    millis: u64,
}

/// Returns a primary that has just generated an ID, and the origin of that ID.
fn primary(draw: &mut Draw) -> (Primary, Origin) {
    let mut primary = Primary::new(PrimaryConfig::new(), draw.word());
    let (number, shard) = (draw.below(2), draw.one_in(4).into());
    let (epoch, millis) = (
        draw.pick(&[1, 1, 2, 0xff_ffff, 1 << 24]),
        draw.pick(&[5, 6, 1 << 43]),
    );
    // A clock that is set back has no effect.
    for unix_micros in [millis * 1000 + 999, 0] {
        primary.set_origin(
            node(number),
            Now {
                unix_micros,
                ..Now::default()
            },
        );
    }
    primary.set_shard(ShardId::parse(&[b'a' + shard; 40]).unwrap(), Epoch(epoch));
    primary.restamp();
    let origin = Origin {
        node: number,
        shard,
        epoch: epoch.min(0xff_ffff),
        millis: millis + 1,
    };
    assert_eq!(
        Primary::history_start(primary.replid()),
        Some((origin.epoch, origin.millis))
    );
    assert_eq!(primary.replid2(), ReplId::NONE);
    (primary, origin)
}

pub fn check(draw: &mut Draw) {
    let ((mut ours, own), (theirs, other)) = (primary(draw), primary(draw));
    let (own_id, id) = (ours.replid(), theirs.replid());
    let (same_node, same_shard) = (own.node == other.node, own.shard == other.shard);
    assert_eq!(ours.generated_at(id), same_node.then_some(other.millis));
    assert_eq!(
        ours.is_of_current_epoch(id),
        same_node && own.epoch == other.epoch
    );
    assert_eq!(ours.is_of_other_shard(id), !same_shard);
    assert_eq!(Primary::are_of_different_nodes(id, own_id), !same_node);
    let order = match same_node {
        true => Some((other.epoch, other.millis).cmp(&(own.epoch, own.millis))),
        false => Some(other.epoch.cmp(&own.epoch)).filter(|it| it.is_ne()),
    };
    let order = order.filter(|_| same_shard);
    assert_eq!(Primary::compare_histories(id, own_id), order);
    assert_eq!(
        ours.descends_from(id, Some(own_id)),
        order.map_or(same_node, |it| it != Ordering::Less)
    );
    assert_eq!(ours.descends_from(id, None), same_node);

    let foreign =
        ReplId::parse(format!("{:.10}f{:.29}", replid(draw).as_str(), draw.id()).as_bytes())
            .unwrap();
    assert_eq!(
        (
            Primary::history_start(foreign),
            Primary::compare_histories(foreign, id)
        ),
        (None, None)
    );
    assert!(!ours.is_of_other_shard(foreign) && !Primary::are_of_different_nodes(foreign, id));

    let history = theirs.history();
    ours.adopt_renamed(history);
    let renamed = ours.replid();
    assert!(renamed != id && ours.replid2() == id && ours.offset() == history.offset);
    assert_eq!(
        Primary::compare_histories(renamed, id),
        Some(Ordering::Equal)
    );
    let is_following = draw.one_in(3);
    if is_following {
        ours.become_replica();
    }
    ours.restamp();
    let is_kept = is_following || same_node && same_shard;
    assert_eq!(
        (ours.replid() == renamed, ours.replid2()),
        (is_kept, if is_kept { id } else { renamed })
    );

    let previous = ours.replid();
    ours.become_successor(Now::default());
    assert!(
        Primary::is_successor(ours.replid(), previous)
            && !Primary::is_successor(ours.replid(), foreign)
    );
    assert_eq!((ours.replid2(), ours.is_following()), (previous, false));
    assert_eq!(
        ours.generated_at(ours.replid()),
        Some(own.millis + 1 + u64::from(!is_kept))
    );
}
