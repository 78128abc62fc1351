//! A store with one Bloom filter, and the checks that both Bloom filter targets apply to it.

use shoal_bloom::BLOOM;
use shoal_keyspace::extension::Extensions;
use shoal_keyspace::{Bytes, CallError, Frame, KeyspaceConfig, Store, UnixMillis};

/// A few bytes can legitimately describe a filter of 499 MiB. Copying one would stall the fuzzer.
const CHECKED_BYTES_MAX: usize = 1 << 20;

/// A store whose key `k` is the filter under test.
pub struct Subject(pub Store);

impl Subject {
    pub fn new() -> Self {
        let extensions = Extensions::new([&BLOOM]).expect("the names are unique");
        let config = KeyspaceConfig::standalone(1).with_extensions(extensions);
        Self(Store::with_config(config, 1))
    }

    pub fn call(&mut self, args: &[&[u8]]) -> Result<Frame, CallError> {
        self.0.call(UnixMillis(0), args)
    }

    /// Returns the DUMP payload of `key`, or `None` if the key is missing or the store is large.
    fn dump(&mut self, key: &[u8]) -> Option<Bytes> {
        if self.0.memory_used() > 2 * CHECKED_BYTES_MAX {
            return None;
        }
        match self.call(&[b"DUMP", key]) {
            Ok(Frame::Bulk(payload)) => Some(payload),
            _ => None,
        }
    }

    /// Runs a write, checks that an error changes nothing, and returns whether it succeeded.
    pub fn write(&mut self, args: &[&[u8]]) -> bool {
        let before = (self.0.keyspace().total_keys(), self.dump(b"k"));
        let is_ok = self.call(args).is_ok();
        if !is_ok {
            assert_eq!((self.0.keyspace().total_keys(), self.dump(b"k")), before);
        }
        is_ok
    }

    /// Adds an item, and checks that the filter has it if and only if the command succeeded.
    pub fn add(&mut self, item: &[u8]) {
        let is_ok = self.write(&[b"BF.ADD", b"k", item]);
        let found = self.call(&[b"BF.EXISTS", b"k", item]);
        assert_eq!(found, Ok(Frame::Boolean(is_ok)));
    }

    /// Checks that the filter can be described, and that a payload and chunks both copy it exactly.
    pub fn check_round_trips(&mut self) {
        let is_small = self.0.memory_used() < CHECKED_BYTES_MAX / 2;
        let Some(payload) = self.dump(b"k").filter(|_| is_small) else {
            return;
        };
        self.call(&[b"BF.INFO", b"k"]).expect("k is a filter");
        self.call(&[b"BF.DEBUG", b"k"]).expect("k is a filter");

        let restored = self.call(&[b"RESTORE", b"copy", b"0", &payload]);
        restored.expect("a DUMP payload loads");
        assert_eq!(self.dump(b"copy").as_ref(), Some(&payload));
        self.call(&[b"DEL", b"copy"]).expect("DEL cannot fail");

        let mut iterator = String::from("0");
        while let Ok(Frame::Array(reply)) = self.call(&[b"BF.SCANDUMP", b"k", iterator.as_bytes()])
            && let [Frame::Integer(next @ 1..), Frame::Bulk(chunk)] = &reply[..]
        {
            iterator = next.to_string();
            let loaded = self.call(&[b"BF.LOADCHUNK", b"copy", iterator.as_bytes(), chunk]);
            loaded.expect("a chunk loads");
        }
        assert_eq!(self.dump(b"copy").as_ref(), Some(&payload));
        self.call(&[b"DEL", b"copy"]).expect("DEL cannot fail");
    }
}
