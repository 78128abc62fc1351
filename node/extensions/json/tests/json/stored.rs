//! Snapshots and `DUMP` payloads. `tests/data/README.md` describes the files.

use shoal_keyspace::extension::ModuleWriter;
use shoal_keyspace::shoal_rdb::{ModuleName, dump};

use crate::harness::{Client, NOW};

const DOCUMENT: &str = include_str!("../data/document.json");

fn payload(version: u16, save: impl FnOnce(&mut ModuleWriter<'_>)) -> Vec<u8> {
    let name = ModuleName::new("ReJSON-RL").unwrap();
    dump::write(10, false, |value| value.module(name, version, save))
}

/// Returns the restored document, or the error.
fn restored(payload: &[u8]) -> String {
    let mut client = Client::new();
    match client.restore(payload) {
        reply if reply == "OK" => client.document(),
        error => error,
    }
}

#[test]
fn payloads_and_snapshots_of_both_families_load() {
    let files: [(&[u8], &[u8]); 2] = [
        (
            include_bytes!("../data/redis.dump"),
            include_bytes!("../data/redis.rdb"),
        ),
        (
            include_bytes!("../data/valkey.dump"),
            include_bytes!("../data/valkey.rdb"),
        ),
    ];
    for (payload, snapshot) in files {
        assert_eq!(restored(payload), DOCUMENT.trim_end());
        let mut client = Client::new();
        client.0.load_rdb(NOW, snapshot).unwrap();
        assert_eq!(client.document(), DOCUMENT.trim_end());
    }
}

#[test]
fn typed_arrays_load_as_redis_prints_them() {
    let mut client = Client::new();
    client
        .0
        .load_rdb(NOW, include_bytes!("../data/redis.rdb"))
        .unwrap();
    assert_eq!(client.line("JSON.GET FP16"), "[1.123,-0.3333,1000.5,6e-8]");
    assert_eq!(client.line("JSON.GET BF16"), "[1.125,-0.334,1000.0,6e-8]");
    assert_eq!(
        client.line("JSON.GET FP32"),
        "[1.1234568,-0.33333,1000.7,6e-8]"
    );
    assert_eq!(
        client.line("JSON.GET FP64"),
        "[1.123456789,-0.33333,1000.7,6e-8]"
    );
}

#[test]
fn document_is_saved_as_text_in_version_3() {
    let saved = Client::with("[ 1 ]").dump();
    let expected = payload(3, |out| out.string(b"[1]"));
    assert_eq!(dump::strip_footer(&saved), dump::strip_footer(&expected));
}

#[test]
fn versions_0_and_2_load() {
    let tagged = payload(0, |out| {
        [0x20, 1, 0x80]
            .into_iter()
            .for_each(|number| out.unsigned(number));
        out.string(b"a\"");
        [0x40, 5, 0x01, 0x02]
            .into_iter()
            .for_each(|number| out.unsigned(number));
        out.string(b"x");
        out.unsigned(0x04);
        out.double(1.0);
        out.unsigned(0x08);
        out.signed(-7);
        out.unsigned(0x10);
        out.string(b"1");
    });
    assert_eq!(restored(&tagged), r#"{"a\"":[null,"x",1.0,-7,true]}"#);
    for has_index in [false, true] {
        let text = payload(2, |out| {
            out.string(b"[1]");
            out.unsigned(has_index.into());
            if has_index {
                out.string(b"index");
                out.string(b"$.a");
            }
        });
        assert_eq!(restored(&text), "[1]");
    }
}

#[test]
fn float_that_json_lacks_loads_as_null() {
    let cbor = b"\x82\xf9\x7e\x00\xd8\x54\x42\x00\x7c";
    assert_eq!(
        restored(&payload(4, |out| out.string(cbor))),
        "[null,[null]]"
    );
}

#[test]
fn invalid_payloads_are_refused() {
    let (deep_cbor, deep_text) = ([0x81; 100_000], [b'['; 100_000]);
    let strings: [(u16, &[u8]); 8] = [
        (1, b"1"),
        (5, b"1"),
        (3, b"[1"),
        (3, &deep_text),
        (4, &deep_cbor),
        (4, b"\x9b\xff\xff\xff\xff\xff\xff\xff\xff"),
        (4, b"\xd8\x55\x41\x00"),
        (4, b"\x01\x01"),
    ];
    let mut payloads = strings
        .map(|(version, bytes)| payload(version, |out| out.string(bytes)))
        .to_vec();
    payloads.push(payload(0, |out| {
        (0..100_000).for_each(|_| out.unsigned(0x40))
    }));
    for payload in payloads {
        assert!(restored(&payload).starts_with("-ERR"));
    }
}
