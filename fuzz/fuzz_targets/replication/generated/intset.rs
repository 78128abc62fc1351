//! Generates a set of integers together with an intset, and compares the parsed members.

use shoal_rdb::intset::IntsetRef;

use super::draw::Draw;
use super::encodings::{intset, intset_members};

pub fn check(draw: &mut Draw) {
    let mut members = intset_members(draw);
    let mut bytes = intset(draw, &members);
    let set = IntsetRef::parse(&bytes).unwrap();
    assert_eq!(
        (set.len(), &set.iter().collect()),
        (members.len(), &members)
    );

    let index = draw.number(members.len() as u64 - 1) as usize;
    match draw.below(5) {
        0 => bytes[draw.below(8)] ^= 1 << draw.below(8),
        1 => bytes.truncate(draw.number(bytes.len() as u64 - 1) as usize),
        2 => bytes.push(0),
        3 if index > 0 => {
            members.swap(index - 1, index);
            bytes = intset(draw, &members);
        }
        _ => {
            members.insert(index, members[index]);
            bytes = intset(draw, &members);
        }
    }
    assert!(IntsetRef::parse(&bytes).is_err(), "{bytes:?}");
}
