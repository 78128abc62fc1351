//! A store with the extension, and builders for headers and payloads.

use std::ops::Range;

use shoal_bloom::BLOOM;
use shoal_keyspace::extension::Extensions;
use shoal_keyspace::shoal_rdb::{ModuleName, dump};
use shoal_keyspace::{Bytes, Frame, KeyspaceConfig, Store, UnixMillis};

pub(crate) const NOW: UnixMillis = UnixMillis(1_700_000_000_000);

pub(crate) fn config() -> KeyspaceConfig {
    KeyspaceConfig::standalone(1).with_extensions(Extensions::new([&BLOOM]).unwrap())
}

/// Returns the words `item:N` for each N in `range`.
pub(crate) fn items(range: Range<u32>) -> String {
    let items: Vec<_> = range.map(|n| format!("item:{n}")).collect();
    items.join(" ")
}

pub(crate) struct Db(pub(crate) Store);

impl Db {
    pub(crate) fn new() -> Self {
        Self(Store::with_config(config(), 1))
    }

    pub(crate) fn from_rdb(rdb: &[u8]) -> Self {
        let mut db = Self::new();
        db.0.load_rdb(NOW, rdb).unwrap();
        db
    }

    /// Runs the words of `line`, and panics on an error.
    pub(crate) fn frame(&mut self, line: &str) -> Frame {
        let words: Vec<_> = line.split(' ').collect();
        self.0.call(NOW, &words).unwrap()
    }

    /// Runs the words of `line`, and returns the reply or the error as text.
    pub(crate) fn run(&mut self, line: &str) -> String {
        self.run_args(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>())
    }

    /// Like [`Self::run`], with `data` as the last argument.
    pub(crate) fn run_with(&mut self, line: &str, data: &[u8]) -> String {
        let words = line.split(' ').map(str::as_bytes);
        self.run_args(&words.chain([data]).collect::<Vec<_>>())
    }

    fn run_args(&mut self, args: &[&[u8]]) -> String {
        let reply = self.0.call(NOW, args);
        reply.map_or_else(|error| error.to_string(), |frame| text(&frame))
    }

    pub(crate) fn dump(&mut self, key: &str) -> Bytes {
        match self.frame(&format!("DUMP {key}")) {
            Frame::Bulk(payload) => payload,
            other => panic!("DUMP {key} returned {other:?}"),
        }
    }

    /// Returns each iterator and chunk of `BF.SCANDUMP`.
    pub(crate) fn chunks(&mut self, key: &str) -> Vec<(i64, Bytes)> {
        let (mut chunks, mut iterator) = (Vec::new(), 0);
        while let Frame::Array(reply) = self.frame(&format!("BF.SCANDUMP {key} {iterator}"))
            && let [Frame::Integer(next @ 1..), Frame::Bulk(chunk)] = &reply[..]
        {
            iterator = *next;
            chunks.push((iterator, chunk.clone()));
        }
        chunks
    }

    pub(crate) fn load_chunks(&mut self, key: &str, chunks: &[(i64, Bytes)]) {
        for (iterator, chunk) in chunks {
            let reply = self.run_with(&format!("BF.LOADCHUNK {key} {iterator}"), chunk);
            assert_eq!(reply, "OK");
        }
    }

    /// Checks that a payload, chunks and a snapshot each copy the filter at `key` exactly.
    pub(crate) fn assert_round_trips(&mut self, key: &str) {
        let (payload, mut copies) = (self.dump(key), Self::new());
        assert_eq!(copies.run_with("RESTORE restored 0", &payload), "OK");
        assert_eq!(copies.dump("restored"), payload);
        copies.load_chunks("loaded", &self.chunks(key));
        assert_eq!(copies.dump("loaded"), payload);
        assert_eq!(Self::from_rdb(&self.0.to_rdb(NOW)).dump(key), payload);
    }
}

fn text(frame: &Frame) -> String {
    let join = |parts: Vec<String>| parts.join(", ");
    match frame {
        Frame::Boolean(value) => value.to_string(),
        Frame::Integer(value) => value.to_string(),
        Frame::Null => "null".into(),
        Frame::Bulk(bytes) => bytes.escape_ascii().to_string(),
        Frame::Simple(line) | Frame::Error(line) => line.as_bytes().escape_ascii().to_string(),
        Frame::Array(items) => format!("[{}]", join(items.iter().map(text).collect())),
        Frame::Map(pairs) => {
            let pairs = pairs
                .iter()
                .map(|(k, v)| format!("{}: {}", text(k), text(v)));
            join(pairs.collect())
        }
        other => panic!("unexpected reply {other:?}"),
    }
}

/// The fields of a filter with `count` equal sub-filters. The default is valid.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fields {
    pub(crate) total_items: u64,
    pub(crate) count: u32,
    pub(crate) options: u32,
    pub(crate) expansion: u32,
    pub(crate) bytes: u64,
    pub(crate) bits: u64,
    pub(crate) items: u64,
    pub(crate) error_rate: f64,
    pub(crate) bits_per_item: f64,
    pub(crate) hashes: u32,
    pub(crate) capacity: u64,
    pub(crate) exponent: u8,
}

impl Default for Fields {
    fn default() -> Self {
        Self {
            total_items: 0,
            count: 1,
            options: 5,
            expansion: 2,
            bytes: 8,
            bits: 64,
            items: 0,
            error_rate: 0.01,
            bits_per_item: 9.6,
            hashes: 7,
            capacity: 1,
            exponent: 0,
        }
    }
}

impl Fields {
    pub(crate) fn with(change: impl FnOnce(&mut Self)) -> Self {
        let mut fields = Self::default();
        change(&mut fields);
        fields
    }

    /// Returns the first chunk for `BF.LOADCHUNK`.
    pub(crate) fn header(&self) -> Vec<u8> {
        let mut out = self.total_items.to_le_bytes().to_vec();
        let filter = [self.count, self.options, self.expansion];
        out.extend(filter.into_iter().flat_map(u32::to_le_bytes));
        for _ in 0..self.count {
            let sizes = [self.bytes, self.bits, self.items];
            out.extend(sizes.into_iter().flat_map(u64::to_le_bytes));
            out.extend(self.error_rate.to_le_bytes());
            out.extend(self.bits_per_item.to_le_bytes());
            out.extend(self.hashes.to_le_bytes());
            out.extend(self.capacity.to_le_bytes());
            out.push(self.exponent);
        }
        out
    }

    /// Returns a DUMP payload with the layout of version 4 that claims to have `version`. Its bit
    /// arrays are cut off at 1 KiB.
    pub(crate) fn payload(&self, version: u16) -> Vec<u8> {
        dump::write(11, false, |out| {
            out.module(ModuleName::new("MBbloom--").unwrap(), version, |out| {
                out.unsigned(self.total_items);
                for number in [self.count, self.options, self.expansion] {
                    out.unsigned(number.into());
                }
                for _ in 0..self.count {
                    out.unsigned(self.capacity);
                    out.double(self.error_rate);
                    out.unsigned(self.hashes.into());
                    out.double(self.bits_per_item);
                    out.unsigned(self.bits);
                    out.unsigned(self.exponent.into());
                    out.string(&vec![0; self.bytes.min(1024) as usize]);
                    out.unsigned(self.items);
                }
            });
        })
    }
}
