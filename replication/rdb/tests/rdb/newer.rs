//! Tests of RDB versions after 11. Supported types must be read, and unsupported ones rejected with
//! the name of their key. The files in `tests/newer` were captured from real servers.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use serde_json::Value as Json;
use shoal_rdb::stream_node::StreamNodeRef;
use shoal_rdb::{
    Family, Header, Item, Limits, RdbErrorKind, Reader, Value, dump, listpack::Listpack,
};
use shoal_testkit::{REDIS_8_8, Server};

use crate::common::server::saved;

const SERVERS: [&str; 3] = ["redis-8.2.3", "redis-8.6.3", "valkey-9.1.2"];

fn capture(name: &str) -> (Vec<u8>, BTreeMap<String, Json>) {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/newer");
    let json = std::fs::read_to_string(directory.join(format!("{name}.json"))).unwrap();
    let file = std::fs::read(directory.join(format!("{name}.rdb"))).unwrap();
    (file, serde_json::from_str(&json).unwrap())
}

/// Converts bytes to a string with one character per byte.
fn text(bytes: &[u8]) -> String {
    bytes.iter().map(|&byte| char::from(byte)).collect()
}

/// Returns one vector of strings for each element of a value, such as `[field, value]` for a hash.
/// The result is sorted unless the value is a list.
fn rows_of(value: &Value) -> Vec<Vec<String>> {
    let texts = |items: Vec<bytes::Bytes>| items.iter().map(|item| vec![text(item)]).collect();
    if let Some(elements) = value.list_elements() {
        return texts(elements);
    }
    let mut rows: Vec<Vec<String>> = if let Some(members) = value.set_members() {
        texts(members)
    } else if let Some(pairs) = value.hash_pairs() {
        pairs.iter().map(|(f, v)| vec![text(f), text(v)]).collect()
    } else if let Some(members) = value.zset_members() {
        let row = |(member, score): &(bytes::Bytes, f64)| vec![text(member), score.to_string()];
        members.iter().map(row).collect()
    } else {
        match value {
            Value::String(bytes) => vec![vec![text(bytes)]],
            Value::Stream(stream) => {
                let nodes = stream.nodes.iter();
                let entries = nodes.flat_map(|(id, node)| {
                    let node = StreamNodeRef::parse(*id, node).unwrap();
                    node.entries().collect::<Vec<_>>()
                });
                let row = |entry: shoal_rdb::stream_node::StreamEntry<'_>| {
                    let mut row = vec![format!("{}-{}", entry.id.ms, entry.id.seq)];
                    row.extend(entry.flat_map(|(f, v)| [text(&f.to_vec()), text(&v.to_vec())]));
                    row
                };
                entries.map(row).collect()
            }
            other => panic!("{other:?}"),
        }
    };
    rows.sort();
    rows
}

/// Converts a captured JSON value to the same form as `rows_of`.
fn rows_in(json: &Json) -> Vec<Vec<String>> {
    let word = |json: &Json| match json {
        Json::String(text) => text.clone(),
        long => {
            let length = usize::try_from(long["length"].as_u64().unwrap()).unwrap();
            long["repeat"].as_str().unwrap().repeat(length)
        }
    };
    let kind = json["type"].as_str().unwrap();
    let mut rows: Vec<Vec<String>> = match &json["value"] {
        Json::Object(pairs) => pairs
            .iter()
            .map(|(f, v)| vec![f.clone(), word(v)])
            .collect(),
        Json::Array(items) => {
            let row = |item: &Json| match item {
                Json::Array(words) if kind == "stream" => {
                    let fields = words[1].as_array().unwrap().iter();
                    [word(&words[0])]
                        .into_iter()
                        .chain(fields.map(word))
                        .collect()
                }
                Json::Array(words) => words.iter().map(word).collect(),
                one => vec![word(one)],
            };
            items.iter().map(row).collect()
        }
        one => vec![vec![word(one)]],
    };
    if kind != "list" {
        rows.sort();
    }
    rows
}

/// Reads a file in chunks of `chunk_len` bytes. Returns its entries, and any error with its key.
fn read(
    file: &[u8],
    chunk_len: usize,
) -> (BTreeMap<String, Value>, Option<(RdbErrorKind, String)>) {
    let (mut reader, mut entries) = (Reader::new(Limits::default()), BTreeMap::new());
    for chunk in file.chunks(chunk_len) {
        reader.feed(chunk);
        loop {
            match reader.next() {
                Ok(None) => break,
                Ok(Some(Item::Entry { key, value, .. })) => {
                    entries.insert(text(&key), value);
                }
                Ok(Some(_)) => {}
                Err(error) => {
                    let key = reader.refused_key().map(|key| text(key));
                    return (entries, Some((error.kind, key.unwrap_or_default())));
                }
            }
        }
    }
    reader.finish().unwrap();
    (entries, None)
}

#[test]
fn common_data_types_in_redis_8_and_valkey_9_files_are_read() {
    let files = SERVERS.map(|server| format!("{server}-plain"));
    for name in files
        .iter()
        .map(String::as_str)
        .chain(["redis-8.6.3-stream-idmp"])
    {
        let (file, expected) = capture(name);
        for chunk_len in [1, 7, usize::MAX] {
            let (entries, error) = read(&file, chunk_len);
            assert_eq!(error, None, "{name}");
            assert!(entries.keys().eq(expected.keys()), "{name}");
            for (key, value) in &entries {
                assert_eq!(rows_of(value), rows_in(&expected[key]), "{name} {key}");
            }
        }
    }
}

/// Returns the expiry time of each field that has one.
fn times_of(value: &Value) -> BTreeMap<String, i64> {
    let fields = value.fields_with_ttls().unwrap_or_default().into_iter();
    fields
        .filter_map(|entry| Some((text(&entry.field), entry.expire_at?)))
        .collect()
}

fn times_in(json: &Json) -> BTreeMap<String, i64> {
    let times = json["field_expiry_ms"].as_object().into_iter().flatten();
    times
        .filter_map(|(field, time)| Some((field.clone(), time.as_i64()?)))
        .collect()
}

#[test]
fn hash_field_ttls_are_read() {
    for server in SERVERS {
        let (file, expected) = capture(&format!("{server}-hash-field-expiry"));
        for chunk_len in [1, usize::MAX] {
            let (entries, error) = read(&file, chunk_len);
            assert_eq!(error, None, "{server}");
            assert!(entries.keys().eq(expected.keys()), "{server}");
            for (key, value) in &entries {
                assert_eq!(rows_of(value), rows_in(&expected[key]), "{server} {key}");
                assert_eq!(times_of(value), times_in(&expected[key]), "{server} {key}");
                let timed = matches!(value, Value::TimedHash(_));
                assert_eq!(timed, !times_of(value).is_empty(), "{server} {key}");
            }
        }
    }
}

#[test]
fn field_ttls_are_written_in_redis_or_valkey_encoding() {
    let (file, _) = capture("valkey-9.1.2-hash-field-expiry");
    let (entries, _) = read(&file, usize::MAX);
    for value in entries.values().filter(|value| !times_of(value).is_empty()) {
        for (version, kind) in [(12, 24), (80, 22)] {
            let payload = dump::write(version, true, |writer| writer.value(value));
            assert_eq!(payload[0], kind);
            assert_eq!(dump::read(&payload, &Limits::default()).as_ref(), Ok(value));
            let older = dump::for_version(&payload, 11).unwrap_err();
            assert_eq!(
                older,
                dump::DumpError::BadFormat(RdbErrorKind::FieldExpires)
            );
        }
    }
}

#[test]
fn invalid_field_expiry_times_are_rejected() {
    let kind = |magic: &str, value: &[u8]| {
        let file = [magic.as_bytes(), b"\xfe\0", value].concat();
        read(&file, usize::MAX).1.map(|(kind, _)| kind)
    };
    let valkey = |time: i64| {
        let value = [b"\x16\x01k\x01\x01f\x01v".as_slice(), &time.to_le_bytes()].concat();
        kind("VALKEY080", &value)
    };
    assert_eq!(valkey(-2), Some(RdbErrorKind::BadFieldTime));
    let redis = |base: i64| {
        let value = [b"\x18\x01k", &base.to_le_bytes()[..], b"\x01\x05\x01f\x01v"].concat();
        kind("REDIS0012", &value)
    };
    for base in [i64::MAX, i64::MIN] {
        assert_eq!(redis(base), Some(RdbErrorKind::BadFieldTime));
    }
}

#[test]
fn unsupported_type_error_names_the_type_and_its_key() {
    for (magic, kind, text) in [
        ("REDIS0014", 28, "Redis 8 array"),
        ("VALKEY081", 23, "Valkey path hash"),
    ] {
        let file = [magic.as_bytes(), b"\xfe\0", &[kind], b"\x03key\x01x"].concat();
        for chunk_len in [1, usize::MAX] {
            let (_, error) = read(&file, chunk_len);
            let (error, key) = error.unwrap();
            assert!(error.to_string().ends_with(text), "{error}");
            assert!(error.is_unsupported() && key == "key", "{magic}");
        }
    }
}

#[test]
fn unknown_type_or_opcode_is_reported_without_further_input() {
    // As a key, these operands would be longer than the file.
    let operands: [&[u8]; 2] = [b"", b"\x7f\xff\xff\0\0\0\0\0\0\0\0"];
    for (magic, code) in [("REDIS0011", 107), ("REDIS0012", 107), ("VALKEY080", 25)] {
        for (operands, skips) in operands
            .into_iter()
            .flat_map(|bytes| [(bytes, false), (bytes, true)])
        {
            let mut reader = Reader::new(Limits::default());
            if skips {
                reader.skip_unsupported();
            }
            reader.feed(&[magic.as_bytes(), &[code], operands].concat());
            let error = reader.next().unwrap_err();
            assert_eq!(
                error.to_string(),
                format!("at offset 9: unknown opcode or value type {code}")
            );
            assert_eq!((reader.finish(), reader.refused_key()), (Err(error), None));
        }
    }
}

#[test]
fn partial_rdb_header_is_rejected_only_if_it_cannot_become_a_valid_one() {
    for (start, family, version) in [
        ("REDIS0011", Family::Redis, 11),
        ("REDIS0017", Family::Redis, 17),
        ("VALKEY080", Family::Valkey, 80),
    ] {
        for len in 0..Header::LEN {
            assert_eq!(Header::read(&start.as_bytes()[..len]), Ok(None));
        }
        let header = Header { family, version };
        assert_eq!(Header::read(start.as_bytes()), Ok(Some(header)));
    }
    assert!(Header::read(b"REV").is_err());
}

#[test]
fn error_in_rdb_header_does_not_depend_on_the_length_of_the_input() {
    for (start, kind) in [
        (b"VCS\x01\x01\0\0\0\0", RdbErrorKind::Compressed),
        (b"VCX\x01\x01\0\0\0\0", RdbErrorKind::BadSignature),
        (b"VALKEX080", RdbErrorKind::BadSignature),
        (b"REDIS00x1", RdbErrorKind::BadSignature),
    ] {
        let error = Header::read(start).unwrap_err();
        assert_eq!(error.kind, kind);
        for len in 0..Header::LEN {
            let result = Header::read(&start[..len]);
            assert!(result == Ok(None) || result == Err(error), "{result:?}");
        }
    }
}

/// Builds an RDB file from a header and body, with a zero checksum.
fn file(magic: &str, parts: &[&[u8]]) -> Vec<u8> {
    [magic.as_bytes(), &parts.concat(), b"\xff", &[0; 8]].concat()
}

fn listpack(elements: &[&[u8]]) -> Vec<u8> {
    let mut list = Listpack::new();
    for element in elements {
        list.push(element).unwrap();
    }
    let bytes = list.into_bytes();
    [&[u8::try_from(bytes.len()).unwrap()], &bytes[..]].concat()
}

const FIELD_TIME: i64 = 4_102_444_800_001;

/// Returns the type byte and the value of both encodings of a Redis 7.4 release candidate, for a
/// hash in which `a` expires at [`FIELD_TIME`] and `b` never does.
fn release_candidate_hashes() -> [(u8, Vec<u8>); 2] {
    let (number, digits) = (FIELD_TIME.to_be_bytes(), FIELD_TIME.to_string());
    [
        (
            22,
            [b"\x02\x81", &number[..], b"\x01a\x01x\0\x01b\x01y"].concat(),
        ),
        (
            23,
            listpack(&[b"a", b"x", digits.as_bytes(), b"b", b"y", b"0"]),
        ),
    ]
}

#[test]
fn hash_field_ttls_of_redis_7_4_release_candidates_are_read() {
    for (kind, bytes) in release_candidate_hashes() {
        let payload = dump::append_footer([&[kind], &bytes[..]].concat(), 12);
        let value = dump::read(&payload, &Limits::default()).unwrap();
        assert_eq!(rows_of(&value), [["a", "x"], ["b", "y"]]);
        assert_eq!(times_of(&value), [("a".into(), FIELD_TIME)].into());
        for chunk_len in [1, usize::MAX] {
            let found = read(&file("REDIS0012", &[&[kind], b"\x01h", &bytes]), chunk_len);
            assert_eq!(found, ([("h".into(), value.clone())].into(), None));
        }
    }
}

#[test]
#[ignore = "needs Redis 8.8"]
fn hash_field_ttls_of_release_candidates_have_the_same_meaning_in_redis_8() {
    for (kind, bytes) in release_candidate_hashes() {
        let file = file("REDIS0012", &[&[kind], b"\x01h", &bytes]);
        let mut server = Server::launch(Command::new(REDIS_8_8.require()), &[("dump.rdb", &file)]);
        server.wait_until_ready();
        let (resaved, _) = read(&saved(&server), usize::MAX);
        let (original, _) = read(&file, usize::MAX);
        assert_eq!(rows_of(&resaved["h"]), rows_of(&original["h"]));
        assert_eq!(times_of(&resaved["h"]), times_of(&original["h"]));
    }
}

/// The RDB format calls such a list a template.
#[test]
fn hash_whose_field_names_are_stored_separately_in_the_rdb_file_loads_correctly() {
    let unpacked: &[u8] = b"\x20\x03row\x07\x01x\xc0\x05";
    let packed = [b"\x1e\x06packed", &listpack(&[b"7", b"x", b"5"])[..]].concat();
    let names = b"\xf2\x07\x02\x01a\x02bb\xfe\x00";
    let expected = [["a", "x"], ["bb", "5"]].map(|pair| pair.map(str::to_owned).to_vec());
    for chunk_len in [1, usize::MAX] {
        let (entries, error) = read(&file("REDIS0015", &[names, unpacked, &packed]), chunk_len);
        assert_eq!((entries.len(), error), (2, None));
        for value in entries.values() {
            assert_eq!(rows_of(value), expected);
        }
        let (_, error) = read(&file("REDIS0015", &[unpacked]), chunk_len);
        assert_eq!(error.unwrap().0, RdbErrorKind::UnknownTemplate(7));
    }
    // A DUMP payload has no templates, so the field names directly precede the values. The checksum
    // is zero, as in transfers between Redis servers.
    let names = listpack(&[b"a", b"bb"]);
    let values = listpack(&[b"7", b"x", b"5"]);
    for body in [
        [&b"\x1f\x01\x02\x01a\x02bb\x01x\xc0\x05"[..]].concat(),
        [&b"\x1d\x00"[..], &names, &values].concat(),
    ] {
        let payload = [&body[..], b"\x0f\0", &[0; 8]].concat();
        let value = dump::read(&payload, &Limits::default()).unwrap();
        assert_eq!(rows_of(&value), expected);
    }
}

/// Covers module metadata, pending entries released with XNACK, and slot imports.
#[test]
fn rdb_files_with_extra_records_from_newer_redis_and_valkey_versions_still_load() {
    let stream: &[u8] = b"\x1b\x01s\0\0\0\0\0\0\0\0\0\x01\x01g\0\0\0\0\0\0\x40\x64\x40\x64\0\0\0";
    let metadata: &[u8] = b"\xf3\x01abcd\x02\x05\x05\x02xy\x00";
    let string: &[u8] = b"\0\x01k\x01v";
    for chunk_len in [1, usize::MAX] {
        let parts = [b"\xfe\0\xf4\x01\x01\0", metadata, string, b"\xf1", stream];
        let (entries, error) = read(&file("REDIS0017", &parts), chunk_len);
        assert_eq!(error, None);
        assert!(entries.keys().eq(["k", "s"]));
    }
    // A pending stream entry that was released with XNACK belongs to no consumer. The reader must
    // create a consumer named XNACK to own it.
    let mut released = b"\x1b\x01s\0\0\0\0\0\0\0\0\0\x01\x01g\0\0\0\x01".to_vec();
    let id: &[u8] = b"\0\0\0\0\0\0\0\x05\0\0\0\0\0\0\0\x01";
    for part in [id, &[0; 8], b"\x01\0\x01", id, b"\0\0\0\0\0"] {
        released.extend_from_slice(part);
    }
    let (entries, error) = read(&file("REDIS0014", &[&released]), 1);
    assert_eq!(error, None);
    let Some(Value::Stream(stream)) = entries.get("s") else {
        panic!("{entries:?}");
    };
    let [consumer] = &stream.groups[0].consumers[..] else {
        panic!("{stream:?}");
    };
    assert_eq!(
        (&consumer.name[..], consumer.pending.len()),
        (&b"XNACK"[..], 1)
    );
    // Valkey's record of a slot import in progress yields no item.
    let import: &[u8] = b"\xf3\x04name\x02\x01\x02\x40\x64\x40\x65";
    let (entries, error) = read(&file("VALKEY080", &[import, string]), 1);
    assert_eq!(error, None);
    assert!(entries.keys().eq(["k"]));
}

#[test]
fn extended_stream_is_kept_on_request_and_rewritten_unchanged() {
    let id = |ms: u8| [0, 0, 0, 0, 0, 0, 0, ms, 0, 0, 0, 0, 0, 0, 0, 0];
    // An empty stream, whose group has two pending entries that were released in descending order.
    let body = [
        &b"\x1b\0\0\0\0\0\0\0\0\0\x01\x01g\0\0\0\x02"[..],
        &id(1),
        &[0; 9],
        &id(2),
        &[0; 9],
        b"\0\x02",
        &id(2),
        &id(1),
        b"\x05\x06\x01\x01p\x01\x01i\x02\0\x07\x08",
    ];
    let payload = dump::append_footer(body.concat(), 14);
    let mut parts = dump::Parts::new(&payload, &Limits::default()).unwrap();
    parts.keep_extended_streams();
    let value = parts.next().unwrap().unwrap();
    assert_eq!(dump::write(10, false, |out| out.value(&value)), payload);
    let Value::ExtendedStream(whole) = value else {
        panic!("{value:?}");
    };
    assert!(whole.unowned[0].iter().map(|entry| entry.id.ms).eq([2, 1]));
    let state = &whole.idempotency;
    assert_eq!(
        (
            state.duration_secs,
            state.max_size,
            state.added,
            state.duplicates
        ),
        (5, 6, 7, 8)
    );
    let plain = whole.into_plain();
    assert!(
        plain.groups[0].consumers[0]
            .pending
            .iter()
            .map(|id| id.ms)
            .eq([1, 2])
    );
    assert_eq!(
        dump::read(&payload, &Limits::default()),
        Ok(Value::Stream(plain.into()))
    );
}

#[test]
fn reader_can_skip_keys_of_unsupported_types_and_read_the_remaining_keys() {
    let module = b"\x81\x48\x9e\0\0\0\0\0\0\x05\x02xy\x03abcd\x04abcdefgh\x01\x09\0";
    let values: [(&str, u8, &[u8]); 5] = [
        (
            "REDIS0014",
            28,
            b"\x03\x01\x09\0\0\x01a\x01\x0112345678\x02\x02abcdefgh",
        ),
        ("REDIS0017", 34, b"abcdefgh\x03xyz"),
        ("REDIS0017", 35, b"abcdefgh\x01\x07\x01m"),
        ("VALKEY081", 23, b"\x01\x04path\x01\x01f\x01v"),
        ("REDIS0011", 7, module),
    ];
    for (magic, kind, value) in values {
        let key: &[u8] = b"\x04lost";
        let file = file(
            magic,
            &[
                b"\xf7",
                module,
                b"\xfe\0",
                &[kind],
                key,
                value,
                b"\0\x01k\x01v",
            ],
        );
        for chunk_len in [1, usize::MAX] {
            let mut reader = Reader::new(Limits::default());
            reader.skip_unsupported();
            let (mut left_out, mut kept) = (Vec::new(), Vec::new());
            for chunk in file.chunks(chunk_len) {
                reader.feed(chunk);
                while let Some(item) = reader.next().unwrap() {
                    match item {
                        Item::LeftOut { key, why } => {
                            assert!(why.is_unsupported(), "{why}");
                            left_out.push(key.map(|key| text(&key)));
                        }
                        Item::Entry { key, .. } => kept.push(text(&key)),
                        _ => {}
                    }
                }
            }
            reader.finish().unwrap();
            assert_eq!(left_out, [None, Some("lost".to_owned())], "{magic} {kind}");
            assert_eq!(kept, ["k"]);
        }
    }
}
