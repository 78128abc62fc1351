//! Compares a `SlotSet` with a `BTreeSet`.

use std::collections::BTreeSet;

use shoal_slots::{ParseSlotsError, SLOT_BYTES, Slot, SlotSet};

use super::draw::Draw;
use super::{range, slot, slots, window_start};

pub fn check(draw: &mut Draw) {
    let start = window_start(draw);
    let ((one, left), (other, right)) = (generate(draw, start), generate(draw, start));
    compare(&one.union(&other), &(&left | &right));
    compare(&one.intersection(&other), &(&left & &right));
    compare(&one.difference(&other), &(&left - &right));
    assert_eq!(one.intersects(&other), !left.is_disjoint(&right));
    assert_eq!(one.is_subset(&other), left.is_subset(&right));

    let rest = SlotSet::full().difference(&one);
    assert_eq!(
        (rest.len(), rest.is_full()),
        (16384 - left.len(), left.is_empty())
    );
    assert_eq!(rest.ranges().collect::<SlotSet>(), rest);

    let (text, error) = draw.pick(&[
        ("16384", ParseSlotsError::OutOfRange),
        ("0-65536", ParseSlotsError::OutOfRange),
        ("2-1", ParseSlotsError::Backwards),
        ("+1", ParseSlotsError::NotANumber),
        ("1-", ParseSlotsError::NotANumber),
        ("1-2-3", ParseSlotsError::NotANumber),
    ]);
    assert_eq!(format!("{one} {text}").parse::<SlotSet>(), Err(error));
    let number = draw.short();
    let expected = (number < 16384).then_some(number);
    assert_eq!(Slot::try_from(number).ok().map(Slot::get), expected);
    assert_eq!(number.to_string().parse().ok().map(Slot::get), expected);
}

fn generate(draw: &mut Draw, start: u16) -> (SlotSet, BTreeSet<u16>) {
    let (mut set, mut model) = (SlotSet::default(), BTreeSet::new());
    for _ in 0..draw.below(6) {
        let range = range(draw, start);
        let number = *range.start();
        match draw.below(3) {
            0 => assert_eq!(set.insert(slot(number)), model.insert(number)),
            1 => assert_eq!(set.remove(slot(number)), model.remove(&number)),
            _ => {
                set.insert_range(slots(&range));
                model.extend(range.clone());
            }
        }
        assert_eq!(
            set.contains(slot(*range.end())),
            model.contains(range.end())
        );
    }
    compare(&set, &model);
    (set, model)
}

fn compare(set: &SlotSet, model: &BTreeSet<u16>) {
    let numbers = Vec::from_iter(model.iter().copied());
    let mut bitmap = [0; SLOT_BYTES];
    for &number in &numbers {
        bitmap[usize::from(number / 8)] += 1 << (number % 8);
    }
    assert!(
        *set.as_bytes() == bitmap && *set == SlotSet::from_bytes(bitmap),
        "{set:?}"
    );
    assert!(set.into_iter().map(Slot::get).eq(numbers.iter().copied()));
    assert_eq!(*set, numbers.iter().copied().map(slot).collect());
    assert_eq!((set.len(), set.is_empty()), (model.len(), model.is_empty()));
    assert_eq!(set.first().map(Slot::get), numbers.first().copied());

    let runs = numbers.chunk_by(|a, b| a + 1 == *b).map(|run| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    });
    let runs = Vec::from_iter(runs);
    assert_eq!(set.to_string(), runs.join(" "));
    assert_eq!(runs.join(", ").parse().as_ref(), Ok(set));
}
