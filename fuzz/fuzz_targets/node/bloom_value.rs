//! Fuzzes the stored form of a Bloom filter. An accepted filter must use memory proportional to its
//! payload, find the items that are added to it, and round-trip before and after it grows.
//!
//! The input is a DUMP payload without its footer.
#![no_main]

#[path = "../shared/bloom.rs"]
mod bloom;

use libfuzzer_sys::fuzz_target;
use shoal_keyspace::Frame;
use shoal_keyspace::shoal_rdb::dump;

fuzz_target!(|body: &[u8]| {
    let mut subject = bloom::Subject::new();
    let payload = dump::append_footer(body.to_vec(), 11);
    // A payload can also hold a built-in type, which `rdb_restore` covers.
    if !subject.write(&[b"RESTORE", b"k", b"0", &payload])
        || !matches!(subject.call(&[b"BF.INFO", b"k"]), Ok(Frame::Map(_)))
    {
        return;
    }
    // LZF expands data at most 88-fold.
    assert!(subject.0.memory_used() <= 88 * body.len() + (1 << 16));
    subject.check_round_trips();
    for item in 0..32 {
        subject.add(&[item]);
    }
    subject.check_round_trips();
});
