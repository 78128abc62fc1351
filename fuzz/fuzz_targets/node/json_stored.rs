//! Fuzzes stored JSON documents of every encoding version. An accepted document uses memory
//! proportional to its payload, and survives DUMP and RESTORE.
//!
//! The first byte selects the version. In versions 3 and 4, the rest is the stored string. In the
//! others, it is a series of items: `s` with a length byte and a string, `d` with the eight bytes
//! of a double, `i` with a signed byte, or any other byte as an unsigned number.
#![no_main]

#[path = "../shared/json_store.rs"]
mod json_store;

use json_store::JsonStore;
use libfuzzer_sys::fuzz_target;
use shoal_keyspace::Frame;
use shoal_keyspace::extension::ModuleWriter;
use shoal_keyspace::shoal_rdb::{ModuleName, dump};

fn write_items(mut input: &[u8], out: &mut ModuleWriter<'_>) -> Option<()> {
    loop {
        match *input.split_off_first()? {
            b's' => {
                let len = usize::from(*input.split_off_first()?);
                out.string(input.split_off(..len)?);
            }
            b'd' => out.double(f64::from_le_bytes(*input.split_off(..8)?.first_chunk()?)),
            b'i' => out.signed(input.split_off_first()?.cast_signed().into()),
            number => out.unsigned(number.into()),
        }
    }
}

fuzz_target!(|input: &[u8]| {
    let Some((version, input)) = input.split_first() else {
        return;
    };
    let (name, version) = (ModuleName::new("ReJSON-RL").unwrap(), version % 6);
    let payload = dump::write(10, false, |value| {
        value.module(name, version.into(), |out| match version {
            3 | 4 => out.string(input),
            _ => write_items(input, out).unwrap_or_default(),
        });
    });
    let mut store = JsonStore::new();
    if store.call("RESTORE", &[b"0", &payload]).is_err() {
        assert_eq!(store.text(), None);
        return;
    }
    // In the worst case, each of 256 nested containers has an index.
    let limit = 256 * 200 + 64 * input.len() as i64;
    let memory = store.request(&[b"JSON.DEBUG", b"MEMORY", b"k"]);
    assert!(matches!(memory, Ok(Frame::Integer(bytes)) if bytes <= limit));
    store.check_round_trip();
});
