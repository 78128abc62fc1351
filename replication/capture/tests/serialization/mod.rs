//! The feature `serde`. The files in `data/serialized` hold the changes of [`sample`], and must stay
//! readable. Those named `0788e80d` were written by that commit.

mod kinds;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::{from_str, from_value, json, to_string, to_value};
use shoal_capture::{Bytes, Change, Value};

use kinds::Content;

fn sample() -> Vec<Change> {
    let content = Content {
        name: "naïve".into(),
        data: "[1]".into(),
        score: 1.5,
        bits: 2.5_f64.to_bits(),
    };
    content.changes()
}

fn parse_lines(text: &str) -> Vec<Change> {
    text.lines().map(|line| from_str(line).unwrap()).collect()
}

#[test]
fn json_has_strings_and_scores_as_text() {
    let stored = include_str!("../data/serialized/text.jsonl");
    let written = Vec::from_iter(sample().iter().map(|change| to_string(change).unwrap()));
    assert_eq!(written, Vec::from_iter(stored.lines()));
    assert_eq!(parse_lines(stored), sample());

    let members = vec![
        ("a".into(), f64::INFINITY),
        (Bytes::from_static(b"\xff"), f64::NEG_INFINITY),
    ];
    assert_eq!(
        to_value(Value::SortedSet(members)).unwrap(),
        json!({"SortedSet": [["a", "inf"], [[255], "-inf"]]})
    );
}

#[test]
fn json_with_strings_and_scores_as_numbers_is_read() {
    let stored = include_str!("../data/serialized/0788e80d.jsonl");
    assert_eq!(parse_lines(stored), sample());
    assert_eq!(
        from_value::<Value>(json!({"SortedSet": [[[97], 2], [[98], -2]]})).unwrap(),
        Value::SortedSet(vec![("a".into(), 2.0), ("b".into(), -2.0)])
    );
}

#[test]
fn binary_format_is_unchanged() {
    let stored = include_bytes!("../data/serialized/0788e80d.postcard");
    assert_eq!(postcard::to_vec(&sample()).unwrap(), stored);
    assert_eq!(postcard::from_bytes::<Vec<Change>>(stored), Ok(sample()));
}

#[test]
fn invalid_score_string_or_module_value_is_rejected() {
    for value in [
        json!({"SortedSet": [["a", null]]}),
        json!({"SortedSet": [["a", "NaN"]]}),
        json!({"SortedSet": [["a", "one"]]}),
        json!({"String": [256]}),
        json!({"Module": {"name": "short", "version": 3, "content": []}}),
        json!({"Module": {"name": "ReJSON-RL", "version": 1024, "content": []}}),
        json!({"Module": {"name": "ReJSON-RL", "version": 3}}),
    ] {
        assert!(from_value::<Value>(value.clone()).is_err(), "{value}");
    }
}

fn string() -> impl Strategy<Value = Bytes> {
    let text = prop::collection::vec(any::<char>(), 0..12).prop_map(String::from_iter);
    prop_oneof![
        text.prop_map(Bytes::from),
        prop::collection::vec(any::<u8>(), 0..300).prop_map(Bytes::from),
    ]
}

fn content() -> impl Strategy<Value = Content> {
    use prop::num::f64::{ANY, INFINITE, NEGATIVE, NORMAL, POSITIVE, SUBNORMAL, ZERO};
    let score = POSITIVE | NEGATIVE | NORMAL | SUBNORMAL | ZERO | INFINITE;
    // With these bits set, both the float and the double are NaN or infinite.
    let not_finite = any::<u64>().prop_map(|bits| bits | 0x7ff0_0000_7f80_0000);
    let bits = prop_oneof![ANY.prop_map(f64::to_bits), not_finite];
    (string(), string(), score, bits).prop_map(|(name, data, score, bits)| Content {
        name,
        data,
        score,
        bits,
    })
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..Default::default()
    })]

    #[test]
    fn every_kind_of_change_round_trips_through_json(content in content()) {
        for change in [content.changes(), content.migrations()].concat() {
            let read: Change = from_str(&to_string(&change).unwrap()).unwrap();
            prop_assert_eq!(&read, &change);
            // Unlike `==`, the binary form distinguishes 0 from -0.
            prop_assert_eq!(postcard::to_vec(&read), postcard::to_vec(&change));
        }
    }
}
