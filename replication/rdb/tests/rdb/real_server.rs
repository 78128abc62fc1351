//! Tests that a real redis-server accepts this crate's files and payloads, and the reverse.

use crate::common::entries;
use crate::common::server::{restore, saved, start, start_empty};
use shoal_rdb::listpack::Listpack;
use shoal_rdb::{Attributes, Item, Value, Writer, WriterConfig, dump};

fn texts() -> Vec<Vec<u8>> {
    let mut texts: Vec<Vec<u8>> = (0..30)
        .map(|bits| (1_i64 << (2 * bits)).to_string().into_bytes())
        .collect();
    texts.extend((0..30).map(|bits| (-(1_i64 << (2 * bits))).to_string().into_bytes()));
    texts.extend(
        [0, 1, 63, 64, 100, 127, 4095, 4096, 16_383, 16_384, 70_000].map(|len| vec![b'x'; len]),
    );
    texts.extend(
        [20_usize, 21, 300, 5000].map(|len| (0..len).map(|n| (n * n / 7 % 256) as u8).collect()),
    );
    texts
}

fn sample(config: WriterConfig) -> Vec<u8> {
    let mut writer = Writer::new(config);
    writer.aux(b"redis-ver", b"7.2.4");
    writer.aux(b"shoal", b"unknown names are ignored");
    writer.select_db(0);
    writer.resize_db(texts().len() as u64 * 3, texts().len() as u64);
    for (number, text) in texts().iter().enumerate() {
        let expiring = Attributes {
            expire_at: Some(4_102_444_800_000 + number as i64),
            ..Attributes::default()
        };
        writer.string(&expiring, format!("string:{number}").as_bytes(), text);
        // Exceeds the default listpack value limit, so the hash stays a hash table.
        let long = vec![b'l'; 100];
        writer.hash(
            &Attributes::default(),
            format!("hash:{number}").as_bytes(),
            [(&b"f"[..], &text[..]), (&long, b"v")],
        );
        if text.len() <= 64 {
            let mut list = Listpack::new();
            list.push(text).unwrap();
            list.push(b"v").unwrap();
            let key = format!("small:{number}");
            writer.hash_listpack(&Attributes::default(), key.as_bytes(), list.as_bytes());
        }
    }
    writer.finish()
}

#[test]
#[ignore = "needs redis-server"]
fn redis_loads_rdb_written_by_shoal_and_saves_the_same_data() {
    for (compress, checksum) in [(true, true), (false, true), (true, false)] {
        let file = sample(WriterConfig {
            version: 10,
            compress,
            checksum,
        });
        let (server, mut client) = start(&file);
        assert_eq!(client.text(&["DBSIZE"]), entries(&file).len().to_string());
        assert_eq!(client.text(&["OBJECT", "ENCODING", "small:0"]), "listpack");
        assert_eq!(client.text(&["PEXPIRETIME", "string:3"]), "4102444800003");
        // The saved file must have the same content, though hash table fields may be reordered.
        let key = |item: &Item| match item {
            Item::Entry {
                key,
                value: Value::Hash(pairs),
                attributes,
            } => {
                let mut pairs = pairs.clone();
                pairs.sort();
                (key.clone(), Value::Hash(pairs), *attributes)
            }
            Item::Entry {
                key,
                value,
                attributes,
            } => (key.clone(), value.clone(), *attributes),
            other => panic!("{other:?}"),
        };
        let (ours, theirs) = (entries(&file), entries(&saved(&server)));
        assert_eq!(ours.len(), theirs.len());
        let sorted = |items: &[Item]| {
            let mut keys: Vec<_> = items.iter().map(key).collect();
            keys.sort_by(|a, b| a.0.cmp(&b.0));
            keys
        };
        assert_eq!(sorted(&ours), sorted(&theirs));
    }
}

#[test]
#[ignore = "needs redis-server"]
fn redis_restore_accepts_dump_payloads_written_by_shoal() {
    let (server, mut client) = start_empty();
    for (number, text) in texts().iter().enumerate() {
        let key = format!("string:{number}");
        let payload = dump::string(text, 10, true);
        assert_eq!(restore(&mut client, &key, &payload), "OK", "{key}");
    }
    let pair: (&[u8], &[u8]) = (b"field", b"17");
    assert_eq!(
        restore(&mut client, "hash", &dump::hash([pair], 10, true)),
        "OK"
    );
    assert_eq!(client.text(&["HGET", "hash", "field"]), "17");
    for entry in entries(&saved(&server)) {
        let Item::Entry { key, value, .. } = entry else {
            continue;
        };
        match value {
            Value::String(value) => {
                let number: usize = std::str::from_utf8(&key[7..]).unwrap().parse().unwrap();
                assert_eq!(value, texts()[number], "{key:?}");
            }
            other => assert_eq!(
                other.hash_pairs(),
                Some(vec![("field".into(), "17".into())])
            ),
        }
    }
    let refused = restore(&mut client, "newer", &dump::string(b"v", 11, true));
    assert_eq!(
        refused, "-ERR DUMP payload version or checksum are wrong",
        "Redis 7.0 must reject a version 11 payload"
    );
}
