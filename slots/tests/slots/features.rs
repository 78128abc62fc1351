//! Tests of the `serde` and `arbitrary` features.

use arbitrary::Unstructured;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::{from_str, from_value, json, to_value};
use shoal_slots::topology::{Shard, Topology, parse_nodes};
use shoal_slots::{
    Address, Epoch, NodeId, Redirect, ReplId, ReplOffset, Role, ShardId, Slot, SlotSet, UnixMillis,
};

const ID: &str = "8371b4fb1155b71f4a04d3e1bc3e18c4a990aeeb";

#[test]
fn serialized_forms_are_stable() {
    let expected = json!([12182, "0-5 9", ID, 3, { "host": "::1", "port": 7000 }]);
    let slots: SlotSet = "0-5 9".parse().unwrap();
    let id: NodeId = ID.parse().unwrap();
    let values = (
        Slot::of_key(b"foo"),
        slots,
        id,
        Epoch(3),
        Address::new("::1", 7000),
    );
    assert_eq!(to_value(&values).unwrap(), expected);
    assert_eq!(Some(values), from_value(expected).ok());
}

#[test]
fn topology_and_redirection_round_trip() {
    let line = format!("{ID} 10.0.0.1:7000@17000 myself,master - 0 0 1 connected 0-5460 7000\n");
    let topology: Topology = parse_nodes(&line).unwrap();
    let values = (topology, Redirect::parse(b"ASK 1 :7001").unwrap());
    assert_eq!(from_value(to_value(&values).unwrap()).ok(), Some(values));
}

#[test]
fn value_that_breaks_an_invariant_is_rejected() {
    assert!(from_str::<Slot>("16384").is_err());
    assert!(from_value::<SlotSet>(json!("0-16384")).is_err());
    assert!(from_value::<NodeId>(json!(ID.to_uppercase())).is_err());
    let shard = |end| json!({ "slots": [{ "start": 5, "end": end }], "replicas": [] });
    assert!(from_value::<Shard>(shard(5)).is_ok() && from_value::<Shard>(shard(4)).is_err());
    let ask = |port| {
        from_value::<Redirect>(json!({ "kind": "Ask", "slot": 1, "host": "Same", "port": port }))
    };
    assert!(ask(1).is_ok() && ask(0).is_err());
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

    #[test]
    fn arbitrary_values_round_trip(input: Vec<u8>) {
        type Values = (Slot, SlotSet, NodeId, ShardId, ReplId, Epoch, ReplOffset, UnixMillis, Role);
        let values: Values = Unstructured::new(&input).arbitrary().unwrap();
        prop_assert_eq!(from_value(to_value(&values).unwrap()).ok(), Some(values));
    }
}
