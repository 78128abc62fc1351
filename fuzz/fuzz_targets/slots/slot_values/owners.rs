//! Compares a `SlotTable` and a `SlotMap` with a `BTreeMap` of owners.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use shoal_slots::topology::parse_nodes;
use shoal_slots::{Address, NodeIndex, Patch, Slot, SlotMap, SlotSet, SlotTable};

use super::draw::Draw;
use super::{WINDOW, range, slot, slots, window_start};

/// Returns the ranges of consecutive slots with the same owner.
fn runs<T: Copy + Eq>(owners: &BTreeMap<Slot, T>) -> Vec<(RangeInclusive<Slot>, T)> {
    let entries = Vec::from_iter(owners);
    let runs = entries.chunk_by(|a, b| a.0.get() + 1 == b.0.get() && a.1 == b.1);
    runs.map(|run| (*run[0].0..=*run[run.len() - 1].0, *run[0].1))
        .collect()
}

fn set<T>(model: &mut BTreeMap<Slot, T>, slot: Slot, value: Option<T>) {
    model.remove(&slot);
    model.extend(value.map(|value| (slot, value)));
}

pub fn check_table(draw: &mut Draw) {
    let (start, mut table) = (window_start(draw), SlotTable::default());
    let [mut owners, mut migrating, mut importing] = [(); 3].map(|()| BTreeMap::new());
    let nodes = [0, 1, 65534].map(|index| NodeIndex::new(index).unwrap());
    for _ in 0..10 {
        let (range, node) = (range(draw, start), draw.pick(&nodes));
        let (one, maybe) = (slot(start + draw.below(3) as u16), draw.maybe(|_| node));
        match draw.below(8) {
            0 => {
                table.set_owner(one, maybe);
                set(&mut owners, one, maybe);
            }
            1 => {
                table.set_migrating(one, maybe);
                set(&mut migrating, one, maybe);
            }
            2 => {
                table.set_importing(one, maybe);
                set(&mut importing, one, maybe);
            }
            3 => {
                (migrating, importing) = (importing, BTreeMap::from([(one, node)]));
                table.set_migration_states(migrating.clone(), importing.clone());
            }
            4 => {
                let first = draw.up_to(3, |draw| draw.maybe(|_| node));
                table.set_owners(first.clone());
                (0..)
                    .zip(first)
                    .for_each(|(number, node)| set(&mut owners, slot(number), node));
            }
            _ => {
                match draw.flag() {
                    true => table.assign_range(slots(&range), node),
                    false => table.assign(&SlotSet::from_iter([slots(&range)]), node),
                }
                owners.extend(range.map(|number| (slot(number), node)));
            }
        }
    }
    assert_eq!(Vec::from_iter(table.ranges()), runs(&owners));
    assert_eq!(table.assigned(), owners.len());
    assert!(table.migrations().eq(migrating) && table.imports().eq(importing));
    let node = draw.pick(&nodes);
    owners.retain(|_, owner| *owner == node);
    assert_eq!(table.slots_of(node), owners.into_keys().collect());
}

pub fn check_map(draw: &mut Draw) {
    let start = window_start(draw) + WINDOW - 4;
    // The nodes of a shard are ports, and the first is the primary.
    let mut shards = vec![vec![1, 2, 3], vec![4, 5]];
    let mut owners = BTreeMap::from([0, 1, 2].map(|it| (slot(start + it), usize::from(it / 2))));
    let line = |port: u16, rest: String| format!("{port:040} h:{port} {rest}\n");
    let replica = |port, of: u16| line(port, format!("slave {of:040} 0 0 0 connected"));
    let text = [
        line(1, format!("master - 0 0 0 connected {start}-{}", start + 1)),
        line(4, format!("master - 0 0 0 connected {}", start + 2)),
        replica(2, 1),
        replica(3, 1),
        replica(5, 4),
    ];
    let mut map = SlotMap::from_topology(&parse_nodes(&text.concat()).unwrap(), "", false);
    let address = |port: &u16| Address::new("h", *port);
    for _ in 0..12 {
        let (moved, port) = (slot(start + draw.below(4) as u16), 1 + draw.below(7) as u16);
        let current = owners.get(&moved).copied();
        let member =
            current.and_then(|it| Some((it, shards[it].iter().position(|it| *it == port)?)));
        let known = Vec::from_iter(owners.values().copied().filter(|it| shards[*it][0] == port));
        // A promotion can give two shards the same primary, and the choice between them is open.
        if draw.one_in(5) || known.iter().any(|it| *it != known[0]) {
            map.forget(moved);
            owners.remove(&moved);
        } else {
            let expected = match (member, known.first()) {
                (Some((_, 0)), _) => Patch::Unchanged,
                (Some((shard, position)), _) => {
                    shards[shard].swap(0, position);
                    Patch::Promoted
                }
                (None, Some(shard)) => {
                    owners.insert(moved, *shard);
                    Patch::SlotMoved
                }
                (None, None) => {
                    owners.insert(moved, shards.len());
                    shards.push(vec![port]);
                    Patch::NewNode
                }
            };
            assert_eq!(map.patch(moved, address(&port)), expected);
        }
        for slot in (start..start + 4).map(slot) {
            let nodes = owners.get(&slot).map_or(&[][..], |it| &shards[*it]);
            let found = map.primary(slot).into_iter().chain(map.replicas(slot));
            assert!(found.cloned().eq(nodes.iter().map(address)));
        }
        let primaries = owners.values().map(|it| shards[*it][0]);
        assert_eq!(
            BTreeSet::from_iter(map.primaries().map(|it| it.port)),
            primaries.collect()
        );
    }
    let expected = runs(&owners)
        .into_iter()
        .map(|(range, it)| (range, shards[it][0]));
    assert!(
        map.ranges()
            .map(|(range, it)| (range, it.port))
            .eq(expected)
    );
    assert_eq!(map.covered(), owners.len());
}
