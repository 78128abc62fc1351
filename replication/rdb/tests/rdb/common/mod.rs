//! Shared helpers for building payloads, reading whole files and running a real server.
#![allow(dead_code)]

pub(crate) mod server;

use shoal_rdb::listpack::Listpack;
use shoal_rdb::{Item, Limits, RdbErrorKind, Reader, Value, dump};

/// Adds a valid footer to `body` and decodes the resulting payload.
pub(crate) fn read_body(body: &[u8]) -> Result<Value, RdbErrorKind> {
    read(&dump::append_footer(body.to_vec(), 11))
}

#[track_caller]
pub(crate) fn assert_rejected(body: &[u8], error: RdbErrorKind) {
    assert_eq!(read_body(body), Err(error));
}

/// Decodes a payload whose footer is known to be valid.
pub(crate) fn read(payload: &[u8]) -> Result<Value, RdbErrorKind> {
    match dump::read(payload, &Limits::default()) {
        Ok(value) => Ok(value),
        Err(dump::DumpError::BadFormat(kind)) => Err(kind),
        Err(dump::DumpError::VersionOrChecksum) => panic!("a valid footer was rejected"),
    }
}

/// Returns a DUMP payload without its footer: the type byte `kind`, then `bytes` as one RDB string.
pub(crate) fn blob(kind: u8, bytes: &[u8]) -> Vec<u8> {
    let mut body = vec![kind, 0x80];
    body.extend_from_slice(&u32::try_from(bytes.len()).unwrap().to_be_bytes());
    body.extend_from_slice(bytes);
    body
}

pub(crate) fn listpack<T: AsRef<[u8]>>(texts: &[T]) -> Vec<u8> {
    let mut list = Listpack::new();
    for text in texts {
        list.push(text.as_ref()).unwrap();
    }
    list.into_bytes()
}

pub(crate) fn intset(width: u32, numbers: &[i64]) -> Vec<u8> {
    let mut bytes = width.to_le_bytes().to_vec();
    bytes.extend_from_slice(&u32::try_from(numbers.len()).unwrap().to_le_bytes());
    for number in numbers {
        bytes.extend(number.to_le_bytes().iter().take(width as usize));
    }
    bytes
}

/// Returns a reader with the default limits that has received `bytes`.
pub(crate) fn reader_of(bytes: &[u8]) -> Reader {
    let mut reader = Reader::new(Limits::default());
    reader.feed(bytes);
    reader
}

/// Returns the keys of an RDB file as sorted `Item::Entry` items. The `Item::More` items of a large
/// value are merged into its entry.
pub(crate) fn entries(file: &[u8]) -> Vec<Item> {
    let mut reader = reader_of(file);
    let mut entries: Vec<Item> = Vec::new();
    while let Some(item) = reader.next().unwrap() {
        match item {
            Item::Entry { .. } => entries.push(item),
            Item::More { value: part, .. } => {
                if let Some(Item::Entry { value, .. }) = entries.last_mut() {
                    *value = value.clone().joined(part);
                }
            }
            _ => {}
        }
    }
    reader.finish().unwrap();
    entries.sort_by_key(|item| format!("{item:?}"));
    entries
}

/// Formats a value for comparison, regardless of its encoding. Omits the active times of stream
/// consumers, which RDB versions before 11 do not store.
pub(crate) fn content(value: &Value) -> String {
    let sorted = |mut texts: Vec<String>| {
        texts.sort();
        texts.join(" ")
    };
    if let Some(members) = value.set_members() {
        return sorted(members.iter().map(|m| format!("{m:?}")).collect());
    }
    if let Some(pairs) = value.hash_pairs() {
        return sorted(pairs.iter().map(|pair| format!("{pair:?}")).collect());
    }
    if let Some(members) = value.zset_members() {
        return sorted(members.iter().map(|pair| format!("{pair:?}")).collect());
    }
    let mut value = value.clone();
    if let Value::Stream(stream) = &mut value {
        for group in &mut stream.groups {
            for consumer in &mut group.consumers {
                consumer.active_time_ms = None;
            }
        }
    }
    format!("{value:?}")
}
