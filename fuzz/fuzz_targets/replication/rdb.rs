//! Fuzzes RDB files and DUMP payloads. The result must not depend on the read size, and memory use
//! must be proportional to the input. Values must round-trip in every RDB version that the writer
//! supports.
//!
//! The high three bits of the first byte select the RDB version of a generated header or footer.
//! The low two bits select how the rest of the input is used:
//!
//! - 0: as a whole RDB file.
//! - 1: as the body of an RDB file, after a generated header.
//! - 2: as the body of a DUMP payload, before a generated footer.
//! - 3: as a whole DUMP payload.
//!
//! Each input also seeds a generated file or payload, whose content must be read exactly.
#![no_main]

#[path = "../shared/draw.rs"]
mod draw;
#[path = "generated/encodings.rs"]
mod encodings;
#[path = "generated/rdb.rs"]
mod generated;
#[path = "generated/rdb_output.rs"]
mod rdb_output;
#[path = "generated/rdb_value.rs"]
mod rdb_value;

use libfuzzer_sys::fuzz_target;
use shoal_rdb::{
    Attributes, Header, Item, Limits, RdbError, Reader, Value, Writer, WriterConfig, dump,
};

/// The versions of generated headers and footers.
const READ_VERSIONS: [u16; 8] = [11, 9, 10, 12, 13, 80, 81, 17];
const WRITTEN_VERSIONS: [u16; 4] = [10, 11, 12, 80];
/// The RDB opcode of a hash template, which defines field names that later hashes share.
const TEMPLATE: u8 = 0xf2;

type Items = (Vec<Item>, Result<(), RdbError>, u64);

/// Parses `stream` in reads of `piece` bytes. Returns the items, the result and the final offset.
fn items(stream: &[u8], piece: usize) -> Items {
    items_of(reader(limits()), stream, piece)
}

fn reader(limits: Limits) -> Reader {
    let mut reader = Reader::new(limits);
    reader.keep_module_values();
    reader
}

fn limits() -> Limits {
    // Skip checksum verification, because nearly every generated input has a wrong checksum.
    Limits {
        verify_checksum: false,
        string_len_max: 1 << 20,
    }
}

fn items_of(mut reader: Reader, stream: &[u8], piece: usize) -> Items {
    let mut items = Vec::new();
    for piece in stream.chunks(piece.max(1)) {
        reader.feed(piece);
        assert!(
            reader.buffered() <= stream.len(),
            "the reader buffers no more than its input"
        );
        loop {
            match reader.next() {
                Ok(Some(item)) => items.push(item),
                Ok(None) => break,
                Err(error) => {
                    assert_eq!(reader.next(), Err(error), "errors are final");
                    return (items, Err(error), 0);
                }
            }
        }
    }
    (items, reader.finish(), reader.offset())
}

/// Returns the approximate decoded size of a value in bytes.
fn decoded_size(value: &Value) -> usize {
    let texts = |texts: Option<Vec<_>>| {
        texts
            .into_iter()
            .flatten()
            .map(|text: bytes::Bytes| text.len())
            .sum::<usize>()
    };
    match value {
        Value::String(text) => text.len(),
        Value::StreamNodes(nodes) => nodes.iter().map(|(_, node)| node.len()).sum(),
        Value::Stream(stream) => {
            let pending = stream.groups.iter().map(|group| group.pending.len());
            stream
                .nodes
                .iter()
                .map(|(_, node)| node.len())
                .sum::<usize>()
                + pending.sum::<usize>()
        }
        other => {
            let zset = other
                .zset_members()
                .into_iter()
                .flatten()
                .map(|(member, _)| member.len());
            let hash = other
                .hash_pairs()
                .into_iter()
                .flatten()
                .map(|(f, v)| f.len() + v.len());
            texts(other.list_elements())
                + texts(other.set_members())
                + zset.sum::<usize>()
                + hash.sum::<usize>()
        }
    }
}

/// Returns the key entries, merging values that were read in several parts.
fn entries(items: &[Item]) -> Vec<Item> {
    let mut entries: Vec<Item> = Vec::new();
    for item in items {
        match item {
            Item::Entry { .. } => entries.push(item.clone()),
            Item::More { key, value: part } => {
                let Some(Item::Entry {
                    key: last, value, ..
                }) = entries.last_mut()
                else {
                    panic!("a continuation without a preceding entry");
                };
                assert_eq!(last, key);
                *value = value.clone().joined(part.clone());
            }
            _ => {}
        }
    }
    entries
}

/// Asserts that `copy` is `value` after a round trip through `version`.
fn assert_same(copy: &Value, value: &Value, version: u16) {
    // For set listpacks and streams in RDB version 10, compare only the contents. That version
    // stores neither set listpacks nor the active times of stream consumers.
    if version == 10 && matches!(value, Value::SetListpack(_) | Value::Stream(_)) {
        assert!(copy.has_same_content(value), "{copy:?} is not {value:?}");
    } else {
        assert_eq!(copy, value);
    }
}

/// Writes the entries of a complete file in `version` and reads them back.
fn assert_round_trips(entries: &[Item], version: u16) {
    let mut writer = Writer::new(WriterConfig {
        version,
        ..WriterConfig::default()
    });
    let mut expected_version = version;
    for (key, attributes, value) in entries.iter().filter_map(parts) {
        writer.entry(attributes, key).value(value);
        if matches!(value, Value::TimedHash(_)) {
            expected_version = version.max(12);
        }
    }
    assert_eq!(writer.check_version(), Ok(()));
    let file = writer.finish();
    let header = Header::read(&file).ok().flatten();
    assert_eq!(header.map(|header| header.version), Some(expected_version));
    // Read back with the default limits. Converting a value from an old encoding can produce a
    // string longer than the limit used for the fuzz input.
    let (found, result, _) = items_of(reader(Limits::default()), &file, 4096);
    assert_eq!(result, Ok(()));
    let found = self::entries(&found);
    assert_eq!(found.len(), entries.len());
    let copies = found.iter().filter_map(parts);
    for (copy, entry) in copies.zip(entries.iter().filter_map(parts)) {
        assert_eq!((copy.0, copy.1), (entry.0, entry.1));
        assert_same(copy.2, entry.2, version);
    }
}

fn parts(item: &Item) -> Option<(&[u8], &Attributes, &Value)> {
    match item {
        Item::Entry {
            key,
            value,
            attributes,
        } => Some((key, attributes, value)),
        _ => None,
    }
}

fn with_header(version: u16, body: &[u8]) -> Vec<u8> {
    [&rdb_output::header(version), body].concat()
}

fn stream(data: &[u8], piece: usize) {
    let whole = items(data, data.len());
    assert_eq!(whole, items(data, 1));
    assert_eq!(whole, items(data, piece));
    // LZF expands at most 88-fold, and formatting integers as text adds a small factor.
    let values = whole.0.iter().filter_map(|item| match item {
        Item::Entry { value, .. } | Item::More { value, .. } => Some(decoded_size(value)),
        _ => None,
    });
    let total: usize = values.sum();
    // Scale the size bound by the number of items if the input may contain a hash template. A
    // template stores field names once, but every hash that uses it decodes to its own copy.
    let repeats = if data.contains(&TEMPLATE) {
        whole.0.len().max(1)
    } else {
        1
    };
    assert!(
        total <= data.len() * 88 * 3 * repeats,
        "{total} bytes out of {}",
        data.len()
    );
    if whole.1.is_ok() {
        let entries = entries(&whole.0);
        for version in WRITTEN_VERSIONS {
            assert_round_trips(&entries, version);
        }
    }
}

/// Reads an RDB file of a newer version, skipping unsupported items. Asserts that the result does
/// not depend on the read size.
fn check_newer_version(data: &[u8], piece: usize) {
    let read = |piece| {
        let mut reader = Reader::new(limits());
        reader.skip_unsupported();
        items_of(reader, data, piece)
    };
    let whole = read(data.len());
    assert_eq!(whole, read(1));
    assert_eq!(whole, read(piece));
}

fn payload(body: &[u8], version: u16) {
    let limits = Limits {
        string_len_max: 1 << 20,
        ..Limits::default()
    };
    let Ok(value) = dump::read(&dump::append_footer(body.to_vec(), version), &limits) else {
        return;
    };
    assert!(decoded_size(&value) <= body.len() * 88 * 3);
    for version in WRITTEN_VERSIONS {
        let copy = dump::write(version, true, |writer| writer.value(&value));
        let copy = dump::read(&copy, &Limits::default()).expect("a written payload is readable");
        assert_same(&copy, &value, version);
    }
}

fuzz_target!(|data: &[u8]| {
    generated::check(&mut draw::Draw::new(data));
    let Some((&choice, input)) = data.split_first() else {
        return;
    };
    let piece = usize::from(choice >> 2) + 2;
    let version = READ_VERSIONS[usize::from(choice >> 5)];
    match choice & 3 {
        0 => stream(input, piece),
        1 if choice > 0xf0 => {
            check_newer_version(&with_header(17, input), piece);
            check_newer_version(&with_header(81, input), piece);
        }
        1 => stream(&with_header(version, input), piece),
        2 => payload(input, version),
        _ => {
            let _ = dump::read(input, &Limits::default());
        }
    }
});
