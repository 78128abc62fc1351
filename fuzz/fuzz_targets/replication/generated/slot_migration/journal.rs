//! The journal has exactly the unfinished migrations, and a plan names the right owner. The model
//! represents a set of the first four slots as a bit mask.

use shoal_migration::{
    ClusterView, Direction, Journal, Message, MessageError, MigrationId, Owner, Plan, Record, Slot,
    SlotSet,
};
use shoal_slots::ViewNode;

use super::basics::node;
use super::draw::Draw;

/// The name, the direction, the slots, and whether the node has all their data.
type Entry = (MigrationId, Direction, u8, bool);

fn set(mask: u8) -> SlotSet {
    (0..4)
        .filter(|bit| mask >> bit & 1 == 1)
        .filter_map(Slot::new)
        .collect()
}

fn is_same(record: &Record, (id, direction, mask, complete): Entry) -> bool {
    (record.id, record.direction, record.complete) == (id, direction, complete)
        && record.slots == set(mask)
}

pub fn check(draw: &mut Draw) {
    let (mut journal, mut model) = (Journal::default(), Vec::<Entry>::new());
    for _ in 0..draw.below(8) {
        let (id, mask) = (
            MigrationId::parse(node(draw.below(3)).as_bytes()).unwrap(),
            draw.below(16) as u8,
        );
        let (choice, slots, mut ended) = (draw.below(10), Box::new(set(mask)), None);
        let direction = if choice < 4 {
            Direction::Import
        } else {
            Direction::Export
        };
        let message = match choice {
            0..=3 => Message::Establish {
                id,
                source: node(0),
                slots,
            },
            4 | 5 => Message::ExportBegin { id, slots },
            6 => Message::Complete(id),
            7 => draw.pick(&[Message::Paused, Message::Confirm]),
            8 => Message::Finish {
                id,
                failure: draw.maybe(|_| "why".into()),
            },
            _ => Message::ExportEnd(id),
        };
        match choice {
            0..=5 if mask != 0 => {
                model
                    .iter_mut()
                    .filter(|it| it.1 == direction)
                    .for_each(|it| it.2 &= !mask);
                model.retain(|it| it.0 != id && it.2 != 0);
                model.push((id, direction, mask, direction == Direction::Export));
            }
            6 => model.iter_mut().for_each(|it| it.3 |= it.0 == id),
            7 => model
                .iter_mut()
                .for_each(|it| it.3 |= message == Message::Paused),
            8 | 9 => ended = model.extract_if(.., |it| it.0 == id).next(),
            _ => {}
        }
        let found = journal.apply(&message);
        assert_eq!(found.is_some(), ended.is_some());
        assert!(
            found
                .zip(ended)
                .is_none_or(|(record, entry)| is_same(&record, entry))
        );
    }
    assert_eq!(journal.records().len(), model.len());
    assert!(
        journal
            .records()
            .iter()
            .zip(&model)
            .all(|(record, entry)| is_same(record, *entry))
    );
    let owned = draw.below(16) as u8;
    let copies = model
        .iter()
        .map(|it| if it.3 { it.2 & !owned } else { it.2 });
    assert_eq!(
        journal.copies(&set(owned)),
        set(copies.fold(0, |all, it| all | it))
    );

    let (bytes, mut decoded) = (journal.encode(), Journal::default());
    assert_eq!((decoded.decode(&bytes), &decoded), (Ok(()), &journal));
    if let Some((_, cut)) = bytes.split_last() {
        assert_eq!(decoded.decode(cut), Err(MessageError::Syntax));
    }
    if draw.one_in(16) {
        check_owner(draw);
    }
}

fn check_owner(draw: &mut Draw) {
    let member = |number| ViewNode::new(node(number), "127.0.0.1", 7000);
    let mut builder = ClusterView::builder(member(0));
    let indices = [
        builder.myself(),
        builder.add(member(1)).unwrap(),
        builder.add(member(2)).unwrap(),
    ];
    // The plan has the first two slots. Node 3 is unknown, and its slots are unassigned.
    let owners = [(); 3].map(|()| draw.below(4));
    for (slot, index) in owners
        .into_iter()
        .enumerate()
        .filter_map(|(slot, it)| Some((slot, indices.get(it)?)))
    {
        builder.table_mut().assign(&set(1 << slot), *index);
    }
    let (view, id) = (
        builder.build(),
        MigrationId::parse(node(0).as_bytes()).unwrap(),
    );
    for (source, target) in [(0, 1), (1, 2), (2, 3), (3, 0)] {
        let count = |number| {
            owners[..2]
                .iter()
                .filter(|it| **it == number && number < 3)
                .count()
        };
        let expected = match (count(source), count(target)) {
            (2, _) => Owner::Source,
            (_, 2) => Owner::Target,
            (1, _) => Owner::Split,
            _ => Owner::Other,
        };
        assert_eq!(
            Plan::new(id, node(source), node(target), set(3)).owner(&view),
            expected
        );
    }
}
