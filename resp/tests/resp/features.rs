//! Tests of the `serde` and `arbitrary` features.

use arbitrary::Unstructured;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::{from_str, from_value, json, to_string, to_value};
use shoal_resp::{BytesMut, Decoder, Frame, Limits, Version, encode};

#[test]
fn frame_serializes_as_a_flat_sequence() {
    let map = Frame::Map([("a".into(), Frame::NullArray)].into_iter().collect());
    let frame = Frame::array([map, 7.into()]);
    let text = r#"[{"Array":2},{"Map":1},{"Bulk":[97]},"NullArray",{"Integer":7}]"#;
    assert_eq!(to_string(&frame).unwrap(), text);
    assert_eq!(from_str::<Frame>(text).unwrap(), frame);
}

#[test]
fn deeply_nested_frame_round_trips_without_overflowing_the_stack() {
    let frame = (0..100_000).fold(Frame::Null, |inner, _| Frame::array([inner]));
    assert!(from_str::<Frame>(&to_string(&frame).unwrap()).unwrap() == frame);
}

#[test]
fn invalid_frame_is_rejected() {
    for tokens in [
        json!([]),
        json!(["Null", "Null"]),
        json!([{ "Simple": "OK\r\n+OK" }]),
        json!([{ "Error": "ERR\n" }]),
        json!([{ "BigNumber": "1x" }]),
        json!([{ "Map": 1 }, "Null"]),
        json!([{ "Map": usize::MAX / 2 + 1 }]),
        json!([{ "Array": usize::MAX }, "Null"]),
        json!([{ "Attributed": 0 }]),
    ] {
        assert!(from_value::<Frame>(tokens.clone()).is_err(), "{tokens}");
    }
}

fn resp3(frame: &Frame) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode(frame, Version::Resp3, &mut bytes);
    bytes
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 2000,
        rng_seed: RngSeed::Fixed(1),
        ..Default::default()
    })]

    #[test]
    fn arbitrary_frame_round_trips_through_resp3_and_serde(input: Vec<u8>) {
        let frame: Frame = Unstructured::new(&input).arbitrary().unwrap();
        let bytes = resp3(&frame);
        let decoded = Decoder::new(Limits::default()).decode(&mut BytesMut::from(&bytes[..]));
        prop_assert_eq!(resp3(&decoded.unwrap().unwrap()), bytes);

        let tokens = to_value(&frame).unwrap();
        // JSON has no infinity or NaN.
        prop_assume!(!tokens.to_string().contains(r#""Double":null"#));
        prop_assert_eq!(from_value::<Frame>(tokens).unwrap(), frame);
    }
}
