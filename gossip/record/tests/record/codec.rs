//! The binary format.

use shoal_record::{Change, DecodeError, Epoch, InvalidRecord, Message, Phase, State};

use crate::network::{A, B, C, Network, id};

fn after_promotion() -> Network {
    let mut network = Network::enabled(3, &[A, B, C]);
    let (from, to) = (id(A), id(B));
    network.commit(B, C, Change::Promote { from, to });
    network
}

#[test]
fn messages_round_trip_and_truncated_ones_are_rejected() {
    for message in after_promotion().log {
        let bytes = message.encode();
        assert_eq!(Message::decode(&bytes), Ok(message));
        for len in 0..bytes.len() {
            assert_eq!(Message::decode(&bytes[..len]), Err(DecodeError::Truncated));
        }
    }
}

#[test]
fn later_format_is_reported() {
    assert_eq!(State::decode(&[5, 0]), Err(DecodeError::Format(5)));
}

#[test]
fn record_without_voters_is_rejected() {
    let network = after_promotion();
    let id = network.record(A).id();
    let record = shoal_record::Record::new(id, [].into(), [].into(), [].into());
    assert_eq!(record, Err(InvalidRecord::VoterCount));
}

/// Every later release must be able to read this file.
#[test]
fn state_in_format_1_is_readable() {
    let state = State::decode(include_bytes!("../data/state-1.bin")).unwrap();
    let node = shoal_record::Agreement::new(id(B), state);
    let record = node.record().unwrap();
    assert_eq!((record.phase(), record.voters().len()), (Phase::Enabled, 3));
    let shard = &record.shards()[&id(B)];
    assert!(node.is_bound() && shard.slots.is_full() && shard.epoch == Epoch(2));
}

/// Every later release must be able to read this file.
#[test]
fn state_with_a_read_lease_is_readable() {
    let bytes = include_bytes!("../data/state-4.bin");
    let state = State::decode(bytes).unwrap();
    assert_eq!(state.encode(), bytes[..]);
    let node = shoal_record::Agreement::new(id(B), state);
    let record = node.record().unwrap();
    let entry = record
        .shards()
        .values()
        .next()
        .unwrap()
        .sync
        .as_ref()
        .unwrap();
    assert_eq!(
        (record.sync_options().read_lease_ms, entry.longest_lease_ms),
        (1000, 1000)
    );
}
