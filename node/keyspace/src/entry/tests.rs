//! Tests of every entry layout, and of the transitions between layouts.

use std::panic::{AssertUnwindSafe, catch_unwind};

use shoal_rdb::listpack::bare;

use super::*;
use crate::encodings::hash::Hash;
use crate::options::Options;

/// A sequence with the transitions between no expiry, one of six bytes, and a longer one.
const EXPIRIES: [Option<i64>; 10] = [
    Some(-1),
    Some((1 << 47) - 1),
    Some(1 << 47),
    Some(-(1 << 47)),
    None,
    Some(-(1 << 47) - 1),
    Some(i64::MAX),
    None,
    None,
    Some(1_700_000_000_000),
];

fn payloads() -> Vec<(&'static str, Vec<u8>)> {
    let sized = |len: usize| (0..len).map(|i| b'a' + (i % 26) as u8).collect::<Vec<_>>();
    [
        0,
        1,
        7,
        8,
        44,
        45,
        200,
        255,
        256,
        1000,
        INLINE_RAW_MAX + 1,
        INLINE_MAX,
        INLINE_MAX + 1,
    ]
    .map(|len| ("bytes", sized(len)))
    .into()
}

fn make(entry_key: &[u8], text: &[u8], expiry: Option<i64>) -> Entry {
    Entry::new(entry_key, Payload::Bytes(text), expiry)
}

fn text(entry: &Entry) -> Vec<u8> {
    let mut out = Vec::new();
    entry.view().append_text(&mut out);
    out
}

fn keys() -> [Vec<u8>; 6] {
    [0, 16, 255, 256, 65_535, 65_536].map(|len| vec![b'k'; len])
}

#[test]
fn entry_round_trips_key_value_and_metadata() {
    for key in keys() {
        for (_, value) in payloads() {
            for expiry in EXPIRIES {
                let mut entry = make(&key, &value, expiry);
                entry.set_tag(0xbeef);
                entry.set_clock(0x00ab_cdef);
                entry.set_mark(7);
                assert_eq!(
                    (entry.key(), text(&entry), entry.expiry()),
                    (&key[..], value.clone(), expiry)
                );
                assert_eq!(
                    (entry.tag(), entry.clock(), entry.mark()),
                    (0xbeef, 0x00ab_cdef, 7)
                );
            }
        }
    }
}

/// Covers every combination of old and new value size.
#[test]
fn replacing_the_value_of_an_entry_preserves_its_key_and_metadata() {
    for key in keys() {
        for (_, old) in payloads() {
            for (_, new) in payloads() {
                for (before, after) in [
                    (None, None),
                    (None, Some(5)),
                    (Some(5), None),
                    (Some(5), Some(6)),
                    (Some(5), Some(i64::MAX)),
                ] {
                    let mut entry = make(&key, &old, before);
                    entry.set_tag(0x1234);
                    entry.set_clock(99);
                    drop(entry.replace(Payload::Bytes(&new), after));
                    assert_eq!(
                        (entry.key(), text(&entry), entry.expiry()),
                        (&key[..], new.clone(), after)
                    );
                    assert_eq!((entry.tag(), entry.clock()), (0x1234, 99));
                    drop(entry.replace(Payload::Int(-5), before));
                    assert_eq!(
                        (entry.key(), text(&entry), entry.expiry()),
                        (&key[..], b"-5".to_vec(), before)
                    );
                }
            }
        }
    }
}

#[test]
fn changing_the_expiry_of_an_entry_preserves_its_key_and_value() {
    for key in keys() {
        for (_, value) in payloads() {
            let mut entry = make(&key, &value, None);
            entry.set_tag(77);
            for expiry in EXPIRIES {
                entry.set_expiry(expiry);
                assert_eq!(
                    (entry.key(), text(&entry), entry.expiry()),
                    (&key[..], value.clone(), expiry)
                );
                assert_eq!(entry.tag(), 77);
            }
        }
    }
}

#[test]
fn string_keeps_its_contents_and_ttl_as_it_grows_too_large_to_store_inline() {
    for key in keys() {
        let mut entry = Entry::new(&key, Payload::Int(12345), Some(9));
        let mut expected = b"12345".to_vec();
        for i in 0..400usize {
            let data = [b'x'; 7];
            let at = if i % 3 == 0 {
                expected.len() / 2
            } else {
                expected.len() + i % 5
            };
            let end = (at + data.len()).max(expected.len());
            expected.resize(end, 0);
            expected[at..at + data.len()].copy_from_slice(&data);
            entry.edit_string(end, at, &data);
            assert_eq!((text(&entry), entry.expiry()), (expected.clone(), Some(9)));
            assert_eq!(entry.encoding(&Options::default()), "raw");
        }
    }
}

fn packed(texts: &[Vec<u8>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    texts.iter().for_each(|text| bare::encode(text, &mut bytes));
    bytes
}

#[test]
fn small_hash_is_edited_in_place_unless_the_edit_exceeds_the_size_limit() {
    for key in keys() {
        for expiry in [None, Some(7)] {
            let mut texts = vec![b"first".to_vec()];
            let bytes = packed(&texts);
            let mut entry = Entry::new(&key, Payload::Packed(PackKind::Hash, &bytes), expiry);
            entry.set_tag(0x4321);
            entry.set_clock(12);
            for round in 0..400usize {
                let text = vec![b'a' + (round % 26) as u8; round * 7 % 90];
                let at = round * 5 % texts.len();
                let mut changed = texts.clone();
                let done = if round % 3 == 0 {
                    changed.push(text.clone());
                    entry.append_elements([&text])
                } else {
                    changed[at].clone_from(&text);
                    entry.replace_element(packed(&texts[..at]).len(), &text)
                };
                assert_eq!(done, packed(&changed).len() <= PACK_MAX);
                if done {
                    texts = changed;
                }
                let expected = packed(&texts);
                assert!(
                    matches!(entry.view(), View::Packed(PackKind::Hash, bytes) if bytes == expected)
                );
                assert_eq!((entry.key(), entry.expiry()), (&key[..], expiry));
                assert_eq!((entry.tag(), entry.clock()), (0x4321, 12));
            }
            assert!(texts.len() > 10);
        }
    }
}

#[test]
fn encoding_names_match_redis() {
    for (payload, name) in [
        (Payload::Int(1), "int"),
        (Payload::Bytes(&[b'x'; 44]), "embstr"),
        (Payload::Bytes(&[b'x'; 45]), "raw"),
        (Payload::Raw(b"x"), "raw"),
        (Payload::Bytes(&[b'x'; 9999]), "raw"),
        (
            Payload::Boxed(Box::new(Value::Hash(Hash::default()))),
            "listpack",
        ),
    ] {
        assert_eq!(
            Entry::new(b"k", payload, None).encoding(&Options::default()),
            name
        );
    }
}

#[test]
fn heap_allocated_value_is_preserved_when_its_key_is_copied_or_renamed() {
    let boxed = || Payload::Boxed(Box::new(Value::String(vec![b'v'; 2000].into())));
    let mut entry = Entry::new(b"key", boxed(), None);
    entry.set_expiry(Some(1));
    let copy = entry.copied(b"copy");
    let mut renamed = entry.rekeyed(&[b'r'; 300]);
    assert_eq!(
        (renamed.key(), renamed.expiry()),
        (&[b'r'; 300][..], Some(1))
    );
    assert_eq!(text(&renamed), text(&copy));
    let old = renamed.replace(boxed(), None);
    assert!(matches!(old.as_deref(), Some(Value::String(text)) if text.len() == 2000));
    let taken = renamed.take_boxed();
    assert!(taken.is_some() && renamed.take_boxed().is_none());
}

/// Checks the size of an entry's own allocation. The hash table's overhead per key is not included.
#[test]
fn string_entry_takes_little_more_than_its_key_and_value() {
    assert_eq!(make(&[b'k'; 16], &[b'v'; 16], None).memory(), 40);
    let text = vec![b'v'; 64 << 10];
    for len in (10..2000).chain((2000..=text.len()).step_by(61)) {
        let mut entry = make(&[b'k'; 20], &text[..len * 3 / 2 % text.len()], None);
        entry.replace(Payload::Bytes(&text[..len]), Some(1));
        assert!(entry.memory() <= (20 + len) * 103 / 100 + 24, "{len}");
    }
}

#[test]
fn block_holds_a_copy_of_any_length() {
    for len in 0..=9 {
        let text = &b"123456789"[..len];
        assert_eq!(Block::copy_of(text).as_ref(), text);
    }
}

#[test]
fn value_that_is_truncated_and_then_extended_is_padded_with_zeros() {
    let mut entry = make(b"key", b"abcd", Some(1));
    assert_eq!(entry.resize_value(1), b"a");
    assert_eq!(entry.resize_value(3), b"a\0\0");
}

#[test]
fn invalid_in_place_edit_panics_before_it_modifies_the_entry() {
    let boxed = Payload::Boxed(Box::new(Value::Hash(Hash::default())));
    let full = || Payload::Bytes(b"1234567");
    let cases: [(_, fn(&mut Entry)); 7] = [
        (boxed, |entry| entry.edit_string(8, 0, b"x")),
        (Payload::Int(1), |entry| _ = entry.resize_value(0)),
        (full(), |entry| _ = entry.resize_value(8)),
        (full(), |entry| _ = entry.resize_value(usize::MAX)),
        (full(), |entry| entry.edit_string(7, 6, b"xy")),
        (full(), |entry| entry.overwrite(Payload::Int(1), None)),
        (full(), |entry| entry.write_expiry(Some(1))),
    ];
    for (case, (payload, edit)) in cases.into_iter().enumerate() {
        let mut entry = Entry::new(b"k", payload, None);
        let before = format!("{entry:?}");
        let result = catch_unwind(AssertUnwindSafe(|| edit(&mut entry)));
        assert!(result.is_err(), "case {case}");
        assert_eq!(format!("{entry:?}"), before, "case {case}");
    }
}
