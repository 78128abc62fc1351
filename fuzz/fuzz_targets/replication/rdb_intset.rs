//! Fuzzes the intset parser, which must accept only strictly increasing integers.
//!
//! Each input also seeds a generated intset, whose members must be parsed exactly.
#![no_main]

#[path = "../shared/draw.rs"]
mod draw;
#[path = "generated/encodings.rs"]
mod encodings;
#[path = "generated/intset.rs"]
mod generated;

use libfuzzer_sys::fuzz_target;
use shoal_rdb::intset::IntsetRef;

fuzz_target!(|data: &[u8]| {
    generated::check(&mut draw::Draw::new(data));
    let Some((&width, numbers)) = data.split_first() else {
        return;
    };
    check(numbers);
    // Retry with a valid header, so that only the order of the integers can be invalid.
    let width = 2 << (width % 3);
    let numbers = &numbers[..numbers.len() / width * width];
    let count = u32::try_from(numbers.len() / width).unwrap();
    let header = [(width as u32).to_le_bytes(), count.to_le_bytes()].concat();
    check(&[&header, numbers].concat());
});

fn check(bytes: &[u8]) {
    let Ok(set) = IntsetRef::parse(bytes) else {
        return;
    };
    let members: Vec<i64> = set.iter().collect();
    assert_eq!(
        (members.len(), members.is_empty()),
        (set.len(), set.is_empty())
    );
    assert!(members.is_sorted_by(|a, b| a < b));
    let width = u32::from_le_bytes(bytes[..4].try_into().unwrap()) as usize;
    assert_eq!(bytes.len(), 8 + width * members.len());
    let again: Vec<u8> = members
        .iter()
        .flat_map(|n| n.to_le_bytes().into_iter().take(width))
        .collect();
    assert_eq!(&bytes[8..], again);
}
