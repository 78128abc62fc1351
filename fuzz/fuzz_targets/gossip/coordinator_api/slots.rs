//! The commands that move slots and nodes, and the keys that a node must then drop.

use shoal_coordinator::{Command, CommandError, Input, Output, RequestError};
use shoal_gossip::{FlushSlotsError, ImportError, SetSlot, SlotsError};
use shoal_slots::{ClusterState, ReplOffset};

use super::SIZE;
use super::cluster::{Cluster, slot, slot_set};
use super::draw::Draw;
use super::members::id;

fn refusal(error: impl Into<CommandError>) -> Result<(), RequestError> {
    Err(error.into().into())
}

/// Moves a slot atomically.
pub fn import(
    cluster: &mut Cluster,
    number: usize,
    from: usize,
    to: usize,
) -> Result<(), RequestError> {
    let (slots, source) = (&slot_set([number]), id(from));
    cluster.submit(to, Command::BeginImport { slots, source })?;
    cluster.submit(to, Command::TakeImport { slots, source })
}

/// Each command has the same result with and without voters, and every node learns of it.
pub fn commands(cluster: &mut Cluster, draw: &mut Draw) {
    // Each primary keeps its first slot, and so its role.
    const NUMBERS: [usize; 5] = [1, 5, 9, 12, 13];
    for _ in 0..6 {
        let (node, number) = (draw.below(4), draw.pick(&NUMBERS));
        let (owner, list) = (cluster.owner(number), [slot(number); 2]);
        let list = &list[..draw.pick(&[1, 1, 1, 2])];
        let (result, expected, next) = match (draw.below(6), owner) {
            (0 | 1, _) => {
                let expected = match owner {
                    Some(_) => refusal(SlotsError::Busy(list[0])),
                    None if list.len() > 1 => refusal(SlotsError::Repeated(list[0])),
                    None if node == 3 => refusal(SlotsError::OnReplica),
                    None => Ok(()),
                };
                (
                    cluster.submit(node, Command::AddSlots(list)),
                    expected,
                    Some(node),
                )
            }
            // Without voters, the command changes only the node's own table.
            (2, _) if cluster.has_voters() => {
                let expected = match owner {
                    None => refusal(SlotsError::Unassigned(list[0])),
                    Some(_) if list.len() > 1 => refusal(SlotsError::Repeated(list[0])),
                    Some(_) => Ok(()),
                };
                (
                    cluster.submit(node, Command::DelSlots(list)),
                    expected,
                    None,
                )
            }
            (3, _) if node < 3 && owner != Some(node) => {
                let (slot, to) = (list[0], id(node));
                let action = SetSlot::Node {
                    id: to.as_str(),
                    keys_here: 0,
                };
                (
                    cluster.submit(node, Command::SetSlot { slot, action }),
                    Ok(()),
                    Some(node),
                )
            }
            (_, Some(from)) => {
                let expected = match node {
                    3 => refusal(ImportError::OnReplica),
                    _ if node == from => refusal(ImportError::UnknownSource(id(from))),
                    _ => Ok(()),
                };
                (import(cluster, number, from, node), expected, Some(node))
            }
            _ => (
                cluster.submit(node, Command::FlushSlots { keys: 1 }),
                refusal(FlushSlotsError::NotEmpty),
                None,
            ),
        };
        assert_eq!(result, expected);
        cluster.run(if cluster.has_voters() { 0 } else { 7 });
        let next = if result.is_ok() { next } else { owner };
        assert_eq!(cluster.owner(number), next);
        for node in 0..SIZE {
            let has_lost = owner == Some(node) && next.is_some_and(|it| it != node);
            assert_eq!(
                cluster.take(node, &Output::DropSlots(slot_set([number]).into())),
                has_lost
            );
        }
    }

    let (is_sharded, has_voters) = (draw.flag(), cluster.has_voters());
    let (channel, message) = ("channel".into(), "message".into());
    cluster.handle(
        0,
        Input::Publish {
            channel,
            message,
            shard: is_sharded,
        },
    );
    cluster.deliver_all();
    let delivery = Output::Deliver {
        channel: "channel".into(),
        message: "message".into(),
        shard: is_sharded,
    };
    assert_eq!(
        [1, 3].map(|it| cluster.take(it, &delivery)),
        [!is_sharded, true]
    );
    assert_eq!(
        cluster.submit(1, Command::BumpEpoch).err(),
        has_voters.then_some(RequestError::EpochIsAssigned)
    );
    assert_eq!(cluster.submit(1, Command::FlushSlots { keys: 0 }), Ok(()));
    assert_eq!(cluster.gossip(1).slot_count_of(&id(1)), 0);
}

/// An arbiter takes no slots, and neither is nor has a replica.
pub fn arbiter(cluster: &mut Cluster, draw: &mut Draw) {
    let arbiter = draw.pick(&[1, 2, 4]);
    cluster.configure(arbiter, |config, _| config.arbiter = true);
    cluster.run(7);
    let (me, other, slots, free) = (id(1), id(2), &slot_set([8]), [slot(12)]);
    let set = |number, action| Command::SetSlot {
        slot: slot(number),
        action,
    };
    let (node, command, involved) = draw.pick(&[
        (1, Command::AddSlots(&free), &[1][..]),
        (
            1,
            Command::BeginImport {
                slots,
                source: other,
            },
            &[1],
        ),
        (1, set(8, SetSlot::Importing(other.as_str())), &[1]),
        (1, set(4, SetSlot::Migrating(other.as_str())), &[2]),
        (1, set(4, SetSlot::Stable), &[]),
        (
            1,
            set(
                8,
                SetSlot::Node {
                    id: me.as_str(),
                    keys_here: 0,
                },
            ),
            &[1],
        ),
        (
            1,
            set(
                4,
                SetSlot::Node {
                    id: other.as_str(),
                    keys_here: 0,
                },
            ),
            &[2],
        ),
        (
            4,
            Command::Replicate {
                node: other.as_str(),
                has_keys: false,
            },
            &[2, 4],
        ),
    ]);
    let expected = involved
        .contains(&arbiter)
        .then_some(RequestError::IsArbiter(id(arbiter)));
    if let Command::SetSlot { slot, action } = command {
        assert_eq!(
            cluster.nodes[node]
                .coordinator
                .may_set_slot(slot, action)
                .err(),
            expected
        );
    }
    assert_eq!(cluster.submit(node, command).err(), expected);
}

/// A replica that leaves its cluster or its shard drops its keys. In another shard, it announces no
/// offset until it has synced.
pub fn leave(cluster: &mut Cluster, draw: &mut Draw) {
    let (kind, target) = (draw.below(4), id(1));
    let action = SetSlot::Migrating(target.as_str());
    cluster.handle(
        4,
        Input::PrimarySetsSlot {
            slot: slot(0),
            action,
        },
    );
    assert!(cluster.gossip(4).migrating().eq([(slot(0), target)]));
    match kind {
        0 => assert!(cluster.call(4, |it, now| it.detach_from_primary(now))),
        1 => cluster
            .submit(
                4,
                Command::Reset {
                    hard: false,
                    has_keys: true,
                },
            )
            .unwrap(),
        2 => cluster.handle(4, Input::Copied),
        _ => {
            cluster.nodes[4].is_link_down = true;
            cluster
                .submit(
                    4,
                    Command::Replicate {
                        node: target.as_str(),
                        has_keys: true,
                    },
                )
                .unwrap();
            for offset in [0, 10] {
                cluster.run(1);
                assert_eq!(cluster.gossip(4).myself().repl_offset, ReplOffset(offset));
                cluster.nodes[4].is_link_down = false;
            }
        }
    }
    assert_eq!(cluster.take(4, &Output::DropAll), kind < 2);
    assert_eq!(cluster.gossip(4).migrating().count(), 0);
    let has_record = cluster.nodes[4]
        .coordinator
        .voters()
        .unwrap()
        .agreement()
        .is_bound();
    assert_eq!(has_record, cluster.has_voters() && kind != 1);
}

/// Loaded keys stay reachable, unless their slot was lost meanwhile, or the data may be replaced.
pub fn load(cluster: &mut Cluster, draw: &mut Draw) {
    let (is_lost, has_moved, is_distrusted) = (draw.flag(), draw.flag(), draw.flag());
    cluster.handle(1, Input::Loading);
    cluster.handle(1, Input::DataLost(is_lost));
    assert_eq!(cluster.gossip(1).state() == ClusterState::Fail, is_lost);
    let dropped = Output::DropSlots(slot_set([5]).into());
    if has_moved {
        import(cluster, 5, 1, 2).unwrap();
        assert!(cluster.take(1, &dropped));
    }
    if is_distrusted {
        cluster.nodes[1].coordinator.distrust_loaded_keys();
    }
    cluster.handle(1, Input::Loaded(&slot_set([4, 5, 8, 12])));
    assert_eq!(cluster.take(1, &dropped), has_moved);
    for is_adopted in [!is_lost, true] {
        let gossip = cluster.gossip(1);
        assert!(
            gossip
                .importing()
                .eq(is_adopted.then_some((slot(8), id(2))))
        );
        assert_eq!(
            gossip.slot_owner(slot(12)).is_some(),
            is_adopted && !cluster.has_voters()
        );
        cluster.handle(1, Input::DataLost(false));
    }

    // A primary without slots adopts nothing from a copy that may be outdated.
    cluster.call(4, |it, now| it.detach_from_primary(now));
    if is_distrusted {
        cluster.nodes[4].coordinator.distrust_loaded_keys();
    }
    cluster.handle(4, Input::Loaded(&slot_set([8])));
    assert_eq!(
        cluster.gossip(4).importing().count(),
        usize::from(!is_distrusted)
    );
}
