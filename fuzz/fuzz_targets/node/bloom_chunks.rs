//! Fuzzes BF.LOADCHUNK, mixed with BF.ADD. A command that fails must change nothing, an added item
//! must be found, and the resulting filter must round-trip even if it is only partly loaded.
//!
//! Each step of the input is a command byte (even for BF.LOADCHUNK), an iterator of eight bytes, a
//! length of two bytes and that many bytes of data. The numbers are little-endian.
#![no_main]

#[path = "../shared/bloom.rs"]
mod bloom;

use libfuzzer_sys::fuzz_target;

const STEPS_MAX: usize = 64;

fn next_step<'a>(input: &mut &'a [u8]) -> Option<(u8, i64, &'a [u8])> {
    let (command, rest) = input.split_first()?;
    let (iterator, rest) = rest.split_first_chunk()?;
    let (len, rest) = rest.split_first_chunk()?;
    let (data, rest) = rest.split_at(rest.len().min(u16::from_le_bytes(*len).into()));
    *input = rest;
    Some((*command, i64::from_le_bytes(*iterator), data))
}

fuzz_target!(|data: &[u8]| {
    let (mut subject, mut input) = (bloom::Subject::new(), data);
    for (command, iterator, data) in std::iter::from_fn(|| next_step(&mut input)).take(STEPS_MAX) {
        if command.is_multiple_of(2) {
            subject.write(&[b"BF.LOADCHUNK", b"k", iterator.to_string().as_bytes(), data]);
        } else {
            subject.add(data);
        }
        assert!(subject.0.memory_used() < 500 << 20);
    }
    subject.check_round_trips();
});
