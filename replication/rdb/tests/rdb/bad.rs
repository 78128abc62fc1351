//! Tests of corrupt and malicious RDB files and payloads. Row numbers refer to `fuzz/bad-input.md`.

use shoal_rdb::listpack::{Listpack, ListpackError, ListpackRef};
use shoal_rdb::lzf::LzfError;
use shoal_rdb::{
    Attributes, Checksum, Item, Limits, RdbError, RdbErrorKind, Reader, Value, Writer,
    WriterConfig, ZiplistError, ZipmapError, dump,
};

use crate::common::{listpack, read, reader_of};

fn items(stream: &[u8]) -> Result<Vec<Item>, RdbError> {
    let mut reader = reader_of(stream);
    let mut items = Vec::new();
    while let Some(item) = reader.next()? {
        items.push(item);
    }
    reader.finish().map(|()| items)
}

fn kind(stream: &[u8]) -> RdbErrorKind {
    items(stream).unwrap_err().kind
}

/// Returns a version 10 file with this body and no EOF marker.
fn with_body(body: &[u8]) -> Vec<u8> {
    [b"REDIS0010", body].concat()
}

/// Wraps `bytes`, a short compact encoding such as a ziplist, in a version 10 DUMP payload of type
/// `value_type`, and decodes that payload.
fn read_compact(value_type: u8, bytes: &[u8]) -> Result<Value, RdbErrorKind> {
    let head = [value_type, u8::try_from(bytes.len()).unwrap()];
    read(&dump::append_footer([&head, bytes].concat(), 10))
}

fn sample() -> Vec<u8> {
    let mut writer = Writer::new(WriterConfig::default());
    writer.aux(b"redis-ver", b"7.2.4");
    writer.select_db(3);
    writer.resize_db(4, 1);
    let attributes = Attributes {
        expire_at: Some(1 << 42),
        idle_secs: Some(70_000),
        freq: None,
    };
    writer.string(&attributes, b"number", b"-70000");
    writer.string(&Attributes::default(), b"long", &[b'x'; 300]);
    writer.hash(
        &Attributes::default(),
        b"hash",
        [(&b"f"[..], &b"v"[..]), (b"g", b"12")],
    );
    let mut list = Listpack::new();
    list.push(b"f").unwrap();
    list.push(&[b'y'; 100]).unwrap();
    writer.hash_listpack(
        &Attributes {
            freq: Some(9),
            ..Attributes::default()
        },
        b"small",
        list.as_bytes(),
    );
    writer.finish()
}

#[test]
fn rdb_truncated_at_any_byte_returns_unexpected_end_error() {
    let stream = sample();
    assert_eq!(items(&stream).unwrap().len(), 8);
    for len in 0..stream.len() {
        let error = items(&stream[..len]).unwrap_err();
        assert_eq!(
            error,
            RdbError {
                kind: RdbErrorKind::UnexpectedEnd,
                offset: len as u64
            },
            "{len}"
        );
    }
}

#[test]
fn rdb_with_any_bit_flipped_never_passes_checksum_verification() {
    let stream = sample();
    for bit in 0..stream.len() * 8 {
        let mut damaged = stream.clone();
        damaged[bit / 8] ^= 1 << (bit % 8);
        // The flipped bit must cause a parse error or a checksum error, or else change the header
        // to an RDB version without checksums.
        let fine =
            items(&damaged).is_ok_and(|items| items.last() == Some(&Item::Eof(Checksum::Verified)));
        assert!(!fine, "bit {bit}");
    }
}

#[test]
fn hash_payload_with_one_corrupted_byte_is_rejected_or_loads_as_a_valid_value() {
    let list = listpack(&[&b"field"[..], b"1", b"2", b"-4097", b"x", &[b'z'; 70]]);
    let payload = dump::hash_listpack(&list, 11, false);
    let body = dump::strip_footer(&payload).unwrap().to_vec();
    let mut refused = 0;
    for index in 0..body.len() {
        for change in 1..=255 {
            let mut damaged = body.clone();
            damaged[index] ^= change;
            // Recompute the checksum, so that only content validation can reject the payload.
            match dump::read(&dump::append_footer(damaged, 11), &Limits::default()) {
                Ok(value) => assert!(value.hash_pairs().is_none_or(|pairs| !pairs.is_empty())),
                Err(_) => refused += 1,
            }
        }
    }
    assert!(refused > body.len() * 50, "{refused}");
}

#[test]
fn listpack_with_bad_size_count_or_back_length_is_rejected() {
    let good = listpack(&["ab", "7"]);
    assert_eq!(ListpackRef::parse(&good).unwrap().len(), 2);
    let with = |index: usize, byte: u8| {
        let mut bytes = good.clone();
        bytes[index] = byte;
        bytes
    };
    let end = good.len() - 1;
    for (bytes, error) in [
        (Vec::new(), ListpackError::WrongSize),
        (good[..6].to_vec(), ListpackError::WrongSize),
        (with(0, 12), ListpackError::WrongSize),
        (with(3, 0x80), ListpackError::WrongSize),
        (with(4, 3), ListpackError::WrongCount),
        (with(4, 1), ListpackError::WrongCount),
        (with(end, 0), ListpackError::NoEnd),
        (with(6, 0x84), ListpackError::BadBackLength(6)),
        (with(6, 0xbf), ListpackError::BadElement(6)),
        (with(6, 0xff), ListpackError::BadElement(6)),
        (with(9, 2), ListpackError::BadBackLength(6)),
    ] {
        assert_eq!(ListpackRef::parse(&bytes), Err(error), "{bytes:02x?}");
    }
    // A count of 65535 means unknown, and is accepted.
    let mut uncounted = good.clone();
    uncounted[4..6].copy_from_slice(&[0xff, 0xff]);
    assert_eq!(ListpackRef::parse(&uncounted).unwrap().len(), 2);
}

#[test]
fn ziplist_with_bad_tail_or_previous_length_is_rejected() {
    // Two entries, "f" and the integer 5.
    let good = [16, 0, 0, 0, 13, 0, 0, 0, 2, 0, 0, 1, b'f', 3, 0xf6, 0xff];
    let read = |bytes: &[u8]| read_compact(13, bytes);
    assert_eq!(read(&good), Ok(Value::Hash(vec![("f".into(), "5".into())])));
    let cases = [
        (0, 17, ZiplistError::WrongSize),
        (4, 12, ZiplistError::BadTail),
        (7, 0xff, ZiplistError::BadTail),
        (8, 3, ZiplistError::WrongCount),
        (10, 1, ZiplistError::BadPreviousLength(10)),
        (11, 0x3f, ZiplistError::BadEntry(10)),
        (11, 0x90, ZiplistError::BadEntry(10)),
        (13, 4, ZiplistError::BadPreviousLength(13)),
        (13, 0xff, ZiplistError::BadEntry(13)),
        (14, 0xff, ZiplistError::BadEntry(13)),
        (15, 0, ZiplistError::NoEnd),
    ];
    for (index, byte, error) in cases {
        let mut bytes = good;
        bytes[index] = byte;
        let expected = RdbErrorKind::Ziplist(error);
        assert_eq!(read(&bytes), Err(expected), "byte {index} = {byte:#x}");
    }
}

#[test]
fn zipmap_with_bad_length_is_rejected() {
    let good = b"\x01\x01f\x02\x01vw.\xff";
    let read = |bytes: &[u8]| read_compact(9, bytes);
    assert_eq!(read(good), Ok(Value::Hash(vec![("f".into(), "vw".into())])));
    let cases = [
        (0, 2, ZipmapError::WrongCount),
        (1, 0x50, ZipmapError::BadEntry(1)),
        (3, 0x50, ZipmapError::BadEntry(1)),
        (3, 0xfe, ZipmapError::BadEntry(1)),
        (4, 0x50, ZipmapError::BadEntry(1)),
        (8, 0, ZipmapError::BadEntry(8)),
        (1, 0xff, ZipmapError::WrongSize),
    ];
    for (index, byte, error) in cases {
        let mut bytes = *good;
        bytes[index] = byte;
        let expected = RdbErrorKind::Zipmap(error);
        assert_eq!(read(&bytes), Err(expected), "byte {index} = {byte:#x}");
    }
    assert!(read(&good[..8]).is_err());
}

#[test]
fn duplicate_fields_are_rejected_in_every_encoding() {
    let listpack = |texts: &[&[u8]]| read(&dump::hash_listpack(&listpack(texts), 10, true));
    let duplicate = Err(RdbErrorKind::DuplicateField);
    assert!(listpack(&[b"a", b"1", b"b", b"1"]).is_ok());
    assert_eq!(listpack(&[b"a", b"1", b"a", b"2"]), duplicate);
    assert_eq!(listpack(&[b"7", b"1", b"7", b"2"]), duplicate);
    assert_eq!(listpack(&[b"a", b"1", b"b"]), Err(RdbErrorKind::OddHash));
    // The same field, encoded once as an integer and once as a string.
    let mixed = [16, 14, 14, 0, 0, 0, 4, 0, 7, 1, 1, 1, 0x81, b'7', 2, 1];
    let mut body = mixed.to_vec();
    body.extend_from_slice(&[1, 0xff]);
    body[1] = u8::try_from(body.len() - 2).unwrap();
    body[2] = body[1];
    assert_eq!(read(&dump::append_footer(body, 10)), duplicate);

    let pair: (&[u8], &[u8]) = (b"a", b"1");
    assert_eq!(read(&dump::hash([pair, pair], 10, true)), duplicate);
    let ziplist = b"\x0d\x15\x15\0\0\0\x12\0\0\0\x04\0\0\x01f\x03\xf1\x02\x01f\x03\xf1\xff";
    assert_eq!(read(&dump::append_footer(ziplist.to_vec(), 10)), duplicate);
    let zipmap = b"\x09\x0c\x02\x01f\x01\0v\x01f\x01\0v\xff";
    assert_eq!(read(&dump::append_footer(zipmap.to_vec(), 10)), duplicate);
}

#[test]
fn invalid_or_excessive_lengths_are_rejected() {
    let string = |head: &[u8]| with_body(&[&[0, 1, b'k'], head].concat());
    let limit = 512 << 20;
    // For a length within the limit, the reader waits for the data without allocating.
    for head in [
        &b"\x3f"[..],
        b"\x7f\xff",
        b"\x80\x1f\xff\xff\xff",
        b"\x81\0\0\0\0\x1f\xff\xff\xff",
    ] {
        assert_eq!(kind(&string(head)), RdbErrorKind::UnexpectedEnd);
    }
    for (head, len) in [
        (&b"\x80\xff\xff\xff\xff"[..], 0xffff_ffff),
        (
            b"\x81\x7f\xff\xff\xff\xff\xff\xff\xff",
            i64::MAX.cast_unsigned(),
        ),
        (b"\x81\xff\xff\xff\xff\xff\xff\xff\xff", u64::MAX),
        (b"\x80\x20\0\0\x01", limit + 1),
    ] {
        assert_eq!(
            kind(&string(head)),
            RdbErrorKind::StringTooLong { len, max: limit }
        );
    }
    for byte in [0x82, 0x90, 0xbf] {
        assert_eq!(kind(&string(&[byte])), RdbErrorKind::BadLength(byte));
    }
    for code in 4..0x40 {
        assert_eq!(
            kind(&string(&[0xc0 | code])),
            RdbErrorKind::BadStringEncoding(code)
        );
    }
    // SELECTDB must be followed by a number, but 0xc0 starts an integer-encoded string.
    assert_eq!(
        kind(&with_body(b"\xfe\xc0\x01")),
        RdbErrorKind::BadLength(0xc0)
    );
    assert_eq!(
        kind(&with_body(b"\xfe\x80\xff\xff\xff\xff")),
        RdbErrorKind::BadDatabase(0xffff_ffff)
    );
}

#[test]
fn corrupt_lzf_strings_are_rejected() {
    let lzf = |tail: &[u8]| kind(&with_body(&[&b"\0\x01k\xc3"[..], tail].concat()));
    for (tail, error) in [
        (&b"\x02\x7f\xff\0a"[..], LzfError::WrongLength),
        (b"\x02\x80\x1f\xff\xff\xff\0a", LzfError::WrongLength),
        (b"\x02\x00\0a", LzfError::WrongLength),
        (b"\x02\x03\x20\x00", LzfError::BadReference),
        (b"\x02\x04\x03a", LzfError::Truncated),
    ] {
        assert_eq!(lzf(tail), RdbErrorKind::Lzf(error), "{tail:02x?}");
    }
    let too_long = RdbErrorKind::StringTooLong {
        len: u64::MAX,
        max: 512 << 20,
    };
    assert_eq!(lzf(b"\x02\x81\xff\xff\xff\xff\xff\xff\xff\xff"), too_long);
    assert_eq!(lzf(b"\x81\xff\xff\xff\xff\xff\xff\xff\xff\x01"), too_long);
    assert_eq!(lzf(b"\xc0\x01"), RdbErrorKind::BadLength(0xc0));
}

#[test]
fn wrong_checksum_is_rejected_unless_zero_or_disabled() {
    let mut stream = sample();
    let last = stream.len() - 1;
    let right = stream[last - 7..].to_vec();
    stream[last] ^= 0xff;
    let error = items(&stream).unwrap_err();
    assert!(
        matches!(error.kind, RdbErrorKind::WrongChecksum { computed, .. } if computed.to_le_bytes() == right[..])
    );
    assert_eq!(error.offset, last as u64 - 7);
    // A checksum of zero means that none was written.
    stream[last - 7..].fill(0);
    assert_eq!(
        items(&stream).unwrap().last(),
        Some(&Item::Eof(Checksum::NotChecked))
    );
    // With verification disabled, a wrong checksum is ignored.
    stream[last] = 1;
    let mut reader = Reader::new(Limits {
        verify_checksum: false,
        ..Limits::default()
    });
    reader.feed(&stream);
    let mut last = None;
    while let Some(item) = reader.next().unwrap() {
        last = Some(item);
    }
    assert_eq!(last, Some(Item::Eof(Checksum::NotChecked)));
}

#[test]
fn bad_signature_or_version_is_rejected() {
    for (head, error) in [
        (&b"REDIS0000"[..], RdbErrorKind::BadVersion(0)),
        (b"REDIS0018", RdbErrorKind::BadVersion(18)),
        (b"REDIS0080", RdbErrorKind::BadVersion(80)),
        (b"REDIS9999", RdbErrorKind::BadVersion(9999)),
        (b"VALKEY011", RdbErrorKind::BadVersion(11)),
        (b"VALKEY082", RdbErrorKind::BadVersion(82)),
        (b"VALKEYX80", RdbErrorKind::BadSignature),
        (b"VALUE", RdbErrorKind::BadSignature),
        (b"REDISX011", RdbErrorKind::BadSignature),
        (b"REDIS-001", RdbErrorKind::BadSignature),
        (b"REDIX0011", RdbErrorKind::BadSignature),
        (b"*", RdbErrorKind::BadSignature),
        (b"", RdbErrorKind::UnexpectedEnd),
    ] {
        assert_eq!(kind(head), error);
    }
    for version in [0, 18, 79, 82, 65535] {
        let payload = dump::string(b"v", version, true);
        assert_eq!(
            dump::read(&payload, &Limits::default()),
            Err(dump::DumpError::VersionOrChecksum)
        );
    }
    for version in (1..=17).chain([80, 81]) {
        assert!(dump::read(&dump::string(b"v", version, true), &Limits::default()).is_ok());
    }
}

/// Unknown AUX fields are accepted.
#[test]
fn rdb_with_an_unknown_opcode_or_module_data_is_rejected() {
    // Type 27, the stream encoding of Redis 8.8, is accepted in every version.
    for code in (28..=0xf4).chain([26]) {
        assert_eq!(kind(&with_body(&[code])), RdbErrorKind::UnknownOpcode(code));
    }
    assert_eq!(kind(&with_body(&[8])), RdbErrorKind::UnknownOpcode(8));
    assert_eq!(kind(&with_body(&[0xf6])), RdbErrorKind::OldFunction);
    // The reader returns unknown AUX fields, and the caller ignores them.
    let aux = with_body(b"\xfa\x04what\x02is\xff\0\0\0\0\0\0\0\0");
    assert_eq!(
        items(&aux).unwrap()[0],
        Item::Aux {
            name: "what".into(),
            value: "is".into()
        }
    );
    // The module ID of "ReJSON-RL" version 3, used in both module AUX data and a module value.
    let id = b"ReJSON-RL".iter().fold(0_u64, |id, &c| {
        let index = match c {
            b'A'..=b'Z' => c - b'A',
            b'a'..=b'z' => c - b'a' + 26,
            _ => 62,
        };
        (id << 6) | u64::from(index)
    });
    let id = ((id << 10) | 3).to_be_bytes();
    for body in [
        [&b"\xf7\x81"[..], &id].concat(),
        [&b"\x07\x01k\x81"[..], &id].concat(),
    ] {
        let error = items(&with_body(&body)).unwrap_err();
        assert_eq!(
            error.to_string(),
            "at offset 9: data of module ReJSON-RL, which is not loaded"
        );
    }
}

#[test]
fn empty_hash_is_skipped_in_rdb_file_and_rejected_in_dump_payload() {
    let stream = with_body(
        b"\x04\x01a\x00\x10\x01b\x07\x07\0\0\0\0\0\xff\0\x01c\xc0\x05\xff\0\0\0\0\0\0\0\0",
    );
    let mut reader = reader_of(&stream);
    for empty in ["a", "b"] {
        assert!(matches!(reader.next(), Ok(Some(Item::Empty { key })) if key == empty));
    }
    assert!(matches!(reader.next(), Ok(Some(Item::Entry { key, .. })) if key == "c"));
    assert_eq!(reader.skipped_empty(), 2);
    let refused = Err(RdbErrorKind::EmptyAggregate);
    assert_eq!(read(&dump::hash([], 10, true)), refused);
    assert_eq!(
        read(&dump::hash_listpack(Listpack::new().as_bytes(), 10, true)),
        refused
    );
}

#[test]
fn trailing_bytes_are_rejected_after_a_dump_payload_but_allowed_after_an_rdb_file() {
    let mut body = dump::strip_footer(&dump::string(b"v", 10, true))
        .unwrap()
        .to_vec();
    body.push(0);
    let refused = Err(RdbErrorKind::TrailingBytes);
    assert_eq!(read(&dump::append_footer(body, 10)), refused);

    let mut reader = reader_of(&sample());
    reader.feed(b"*1\r\n$4\r\nPING\r\n");
    while let Some(_item) = reader.next().unwrap() {}
    assert!(reader.is_done());
    assert_eq!(reader.rest(), "*1\r\n$4\r\nPING\r\n");
    assert_eq!(reader.offset(), sample().len() as u64);
}

/// Also checks the error messages for invalid DUMP payloads, which match Redis.
#[test]
fn reader_keeps_returning_the_same_error_after_an_unsupported_rdb_version() {
    let mut reader = reader_of(b"REDIS0018");
    let error = reader.next().unwrap_err();
    reader.feed(&sample());
    assert_eq!(reader.next(), Err(error));
    assert_eq!(
        error.to_string(),
        "at offset 5: can't handle RDB format version 18"
    );
    assert_eq!(
        reader.buffered(),
        0,
        "input must be discarded after an error"
    );
    assert_eq!(
        dump::DumpError::VersionOrChecksum.to_string(),
        "DUMP payload version or checksum are wrong"
    );
    assert_eq!(
        dump::DumpError::BadFormat(RdbErrorKind::OddHash).to_string(),
        "Bad data format"
    );
}

#[test]
fn rdb_with_two_corruptions_reports_the_first_however_the_input_is_split() {
    // A hash with an invalid LZF back-reference, followed by an invalid string encoding.
    let stream = with_body(b"\x04\x01h\x02\x01f\xc3\x02\x03\x20\x00\xe0");
    let expected = items(&stream).unwrap_err();
    assert_eq!(expected.kind, RdbErrorKind::Lzf(LzfError::BadReference));
    for chunk_len in 1..stream.len() {
        let mut reader = Reader::new(Limits::default());
        let error = stream.chunks(chunk_len).find_map(|chunk| {
            reader.feed(chunk);
            std::iter::from_fn(|| reader.next().transpose()).find_map(Result::err)
        });
        assert_eq!(error, Some(expected), "chunks of {chunk_len}");
    }
}
