//! Generates strings together with a listpack, and compares both the parser and the encoder.

use shoal_rdb::listpack::{Listpack, ListpackRef};

use super::draw::Draw;
use super::encodings::{element, listpack, listpack_forms, listpack_of};

pub fn check(draw: &mut Draw) {
    let len = draw.size(130);
    let mut texts = draw.list(len, |draw| {
        element(draw, if len < 6 { 20_000 } else { 300 })
    });
    if len == 2 && draw.one_in(16) {
        // With its header of 5 bytes, this element is next to a back length of four bytes.
        texts[0] = vec![b'x'; 2_097_145 + draw.below(3)];
    }
    let mut bytes = listpack(draw, &texts);
    let list = ListpackRef::parse(&bytes).unwrap();
    assert_eq!(
        Vec::from_iter(list.iter().map(|element| element.to_vec())),
        texts
    );
    super::check_parse(&bytes);

    let mut written = Listpack::new();
    for text in &texts {
        written.push(text).unwrap();
    }
    let mut entries: Vec<_> = texts
        .iter()
        .map(|text| listpack_forms(text).remove(0))
        .collect();
    assert_eq!(written.as_bytes(), listpack_of(&entries, len as u16));

    match draw.below(5) {
        0 => bytes[draw.below(4)] ^= 1 << draw.below(8),
        1 => bytes = listpack_of(&entries, len as u16 ^ 1 << draw.below(16)),
        2 => {
            entries.insert(draw.below(len + 1), vec![0xf5 + draw.below(11) as u8]);
            bytes = listpack_of(&entries, len as u16 + 1);
        }
        3 if len > 0 => {
            // The last byte of an entry is part of its back length.
            let end = listpack_of(&entries[..=draw.below(len)], 0).len() - 2;
            bytes = listpack_of(&entries, len as u16);
            bytes[end] ^= 1 << draw.below(7);
        }
        _ => *bytes.last_mut().unwrap() = draw.number(254) as u8,
    }
    assert!(ListpackRef::parse(&bytes).is_err(), "{bytes:?}");
}
