//! Malformed extensions. Each must be rejected with the right error, or tolerated.

use bytes::Bytes;
use shoal_gossip::wire::{Dialect, Extension, HEADER_LEN, IpText, Name, Packet, PacketError};

use shoal_slots::ShardId;

use crate::crafted::*;

fn extensions(bytes: &[u8], dialect: Dialect) -> Vec<Extension> {
    let packet = Packet::parse(bytes, dialect).unwrap();
    packet.body.heartbeat().unwrap().extensions.clone()
}

/// Like [`extensions`], and asserts that the packet is encoded as the same bytes again.
#[track_caller]
fn round_trip(bytes: &[u8], dialect: Dialect) -> Vec<Extension> {
    assert_eq!(Packet::parse(bytes, dialect).unwrap().encode(), bytes);
    extensions(bytes, dialect)
}

#[test]
fn invalid_extension_length_is_rejected() {
    let lengths = [
        0x4000_0008,
        0x0001_0008,
        0xffff_0008,
        0x0001_0000,
        0,
        1,
        7,
        9,
        15,
        0xffff_ffff,
        0xffff_fff8,
    ];
    for length in lengths {
        let mut raw = extension(99, &[0; 8]);
        set32(&mut raw, 0, length);
        assert_eq!(
            refused(&ping_with_raw_extension(&raw)),
            PacketError::ExtensionLength {
                at: HEADER_LEN,
                length
            },
            "{length:#x}"
        );
    }
    for length in [24, 65528] {
        let mut raw = extension(99, &[0; 8]);
        set32(&mut raw, 0, length);
        let expected = PacketError::ExtensionBeyondEnd {
            at: HEADER_LEN,
            length,
            left: 16,
        };
        assert_eq!(refused(&ping_with_raw_extension(&raw)), expected);
    }
    // The packet ends seven bytes into an extension header.
    let mut short = ping_with_raw_extension(&extension(99, &[])[..7]);
    fix_length(&mut short);
    assert_eq!(
        refused(&short),
        PacketError::ExtensionBeyondEnd {
            at: HEADER_LEN,
            length: 8,
            left: 7
        }
    );
}

/// A node whose name contains a control character must still be able to join.
#[test]
fn extension_with_invalid_data_parses_as_unknown_and_packet_is_accepted() {
    let (shard, human) = (extension(3, &[b'5'; 40]), b"Z\x1brich\0\0");
    let long = [&[b'a'; 65519][..], b"\0"].concat();
    let bad: [(u16, &[u8]); 14] = [
        (1, human),
        (1, b"node\tone\0\0\0\0\0\0\0\0"),
        (0, b"abcdefgh"),
        (1, &[b'a'; 65520]),
        (4, b"\xff\xfe\0\0\0\0\0\0"),
        (5, b"a\nb\0\0\0\0\0"),
        (0, &long),
        (0, b"a b\0\0\0\0\0"),
        (0, b"a,b\0\0\0\0\0"),
        (2, &[b'a'; 40]),
        (2, &[b'!'; 48]),
        (3, &[b'5'; 48]),
        (3, &[b'!'; 40]),
        (0, b""),
    ];
    for (kind, data) in bad {
        let raw = [extension(kind, data), shard.clone()].concat();
        let mut bytes = ping_with_raw_extension(&raw);
        set16(&mut bytes, 2214, 2);
        let extensions = round_trip(&bytes, Dialect::Valkey8);
        let unknown = Extension::Unknown {
            kind,
            data: Bytes::copy_from_slice(data),
        };
        let shard = Extension::ShardId(ShardId::parse(&[b'5'; 40]).unwrap());
        assert_eq!(extensions, [unknown, shard], "type {kind}");
    }
}

#[test]
fn nodename_in_latin_1_is_parsed_and_encoded_unchanged() {
    let bytes = ping_with_raw_extension(&extension(1, b"Z\xfcrich\0\0"));
    let name = Name::human(&shoal_gossip::raw_text::from_bytes(b"Z\xfcrich")).unwrap();
    let extensions = round_trip(&bytes, Dialect::Valkey8);
    assert_eq!(extensions, [Extension::HumanNodename(name)]);
}

#[test]
fn hostname_and_nodename_extensions_end_at_first_nul() {
    let bytes = ping_with_raw_extension(&extension(0, b"ab\0cd\0\0\0"));
    let expected = [Extension::Hostname(Name::host("ab").unwrap())];
    assert_eq!(extensions(&bytes, Dialect::Redis70), expected);
    let empty = ping_with_raw_extension(&extension(1, &[0; 8]));
    let expected = [Extension::HumanNodename(Name::default())];
    assert_eq!(extensions(&empty, Dialect::Redis72), expected);
}

#[test]
fn hostname_with_separator_or_non_ascii_is_rejected() {
    for evil in ["a b", "a,b", "a@b", "a=b", "\u{e4}"] {
        assert_eq!(Name::host(evil), None);
        assert_eq!(IpText::new(evil), None);
    }
}

#[test]
fn unknown_extension_without_data_round_trips() {
    let unknown = ping_with_raw_extension(&extension(77, &[]));
    let expected = [Extension::Unknown {
        kind: 77,
        data: Bytes::new(),
    }];
    assert_eq!(round_trip(&unknown, Dialect::Valkey8), expected);
}

#[test]
fn extensions_without_ext_data_flag_are_rejected() {
    let mut bytes = ping_with_raw_extension(&extension(77, &[]));
    bytes[2253] = 0;
    assert_eq!(
        refused(&bytes),
        PacketError::UnflaggedExtensions { count: 1 }
    );
    // A nonzero extension count without the EXT_DATA flag is rejected, even if the packet's length
    // is right for a packet without extensions.
    let mut bytes = ping(Vec::new(), Vec::new());
    bytes[2253] = 0;
    assert!(Packet::parse(&bytes, Dialect::Redis70).is_ok());
    set16(&mut bytes, 2214, 3);
    assert_eq!(
        refused(&bytes),
        PacketError::UnflaggedExtensions { count: 3 }
    );
}

#[test]
fn packet_that_lists_its_sender_or_a_duplicate_id_as_a_forgotten_node_round_trips() {
    let forgotten = |node| Extension::ForgottenNode {
        node,
        ttl_secs: u64::MAX,
    };
    // The parser accepts FORGOTTEN_NODE extensions that name the sender or repeat an ID. Ignoring
    // those is left to the state machine.
    let bytes = ping(
        Vec::new(),
        vec![forgotten(id('a')), forgotten(id('b')), forgotten(id('b'))],
    );
    assert_eq!(round_trip(&bytes, Dialect::Redis72).len(), 3);
}

#[test]
fn malformed_id_in_gossip_entry_or_extension_does_not_reject_packet() {
    let bytes = ping_with_raw_extension(&extension(2, &[b'!'; 48]));
    assert!(matches!(
        round_trip(&bytes, Dialect::Redis72)[..],
        [Extension::Unknown { kind: 2, .. }]
    ));

    let mut bytes = ping(vec![entry('b'), entry('c'), entry('d')], Vec::new());
    bytes[HEADER_LEN] = b'!';
    bytes[HEADER_LEN + 104 + 48] = b' ';
    let packet = Packet::parse(&bytes, Dialect::Redis72).unwrap();
    let heartbeat = packet.body.heartbeat().unwrap();
    assert_eq!(
        (heartbeat.malformed, &heartbeat.gossip[..]),
        (2, &[entry('d')][..])
    );
}

#[test]
fn extension_type_4_parses_as_internal_secret_only_in_redis_8_protocol() {
    let bytes = ping_with_raw_extension(&extension(4, &[0xee; 40]));
    let secret = Extension::InternalSecret([0xee; 40]);
    assert_eq!(extensions(&bytes, Dialect::Redis8), [secret]);
    for dialect in [Dialect::Redis72, Dialect::Valkey8] {
        let parsed = extensions(&bytes, dialect);
        assert!(matches!(parsed[..], [Extension::Unknown { kind: 4, .. }]));
    }
}
