//! Fuzzes the values of `JSON.SET`, as JSON, with `FPHA` and as BSON. A refused value changes
//! nothing. An accepted value survives DUMP and RESTORE, and its plain and indented texts parse to
//! the same document.
#![no_main]

#[path = "../shared/json_store.rs"]
mod json_store;

use json_store::JsonStore;
use libfuzzer_sys::fuzz_target;
use shoal_keyspace::Frame;

const OPTIONS: [&[&[u8]]; 4] = [
    &[],
    &[b"FPHA", b"FP16"],
    &[b"FPHA", b"BF16"],
    &[b"FORMAT", b"BSON"],
];

fuzz_target!(|value: &[u8]| {
    for options in OPTIONS {
        let mut store = JsonStore::new();
        if store
            .call("JSON.SET", &[&[b"$", value], options].concat())
            .is_err()
        {
            assert_eq!(store.text(), None);
            continue;
        }
        store.check_round_trip();
        let text = store.text().unwrap();
        let whitespace: [&[u8]; 6] = [b"INDENT", b"\t", b"NEWLINE", b"\r\n", b"SPACE", b" "];
        let Ok(Frame::Bulk(indented)) = store.call("JSON.GET", &whitespace) else {
            panic!("the document cannot be indented");
        };
        for input in [&text[..], &indented] {
            store.call("JSON.SET", &[b"$", input]).unwrap();
            assert_eq!(store.text().unwrap(), text);
        }
    }
});
