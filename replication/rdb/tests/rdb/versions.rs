//! Tests that the reader accepts the writer's output for every requested version.

use shoal_rdb::{
    Attributes, Family, Header, Item, Limits, TimedField, Value, Writer, WriterConfig, dump,
};

use crate::common::{entries, listpack};

/// Requested versions, each with the version that a hash with field TTLs is written in.
const VERSIONS: [(u16, u16); 8] = [
    (0, 12),
    (9, 12),
    (10, 12),
    (11, 12),
    (12, 12),
    (50, 12),
    (80, 80),
    (u16::MAX, 80),
];

fn timed_hash() -> Value {
    Value::TimedHash(vec![TimedField {
        field: "f".into(),
        value: "v".into(),
        expire_at: Some(1),
    }])
}

fn writer(version: u16) -> Writer {
    Writer::new(WriterConfig {
        version,
        ..WriterConfig::default()
    })
}

fn write_timed_hash(writer: &mut Writer) {
    let attributes = Attributes::default();
    writer.entry(&attributes, b"h").value(&timed_hash());
}

#[track_caller]
fn assert_holds_timed_hash(file: &[u8], version: u16) {
    assert_eq!(Header::read(file).unwrap().unwrap().version, version);
    let expected = Item::Entry {
        key: "h".into(),
        value: timed_hash(),
        attributes: Attributes::default(),
    };
    assert_eq!(entries(file), [expected]);
}

#[test]
fn writer_with_field_ttls_raises_version() {
    for (requested, written) in VERSIONS {
        let mut writer = writer(requested);
        write_timed_hash(&mut writer);
        assert_eq!(writer.check_version(), Ok(()));
        assert_holds_timed_hash(&writer.finish(), written);
    }
}

#[test]
fn appended_field_ttls_raise_version() {
    let mut writer = writer(10);
    let mut aside = writer.aside();
    write_timed_hash(&mut aside);
    writer.append(aside);
    assert_holds_timed_hash(&writer.finish(), 12);
}

#[test]
fn field_ttls_allowed_before_streaming_raise_version() {
    let mut writer = writer(10);
    writer.allow_field_ttls().unwrap();
    let start = writer.take();
    write_timed_hash(&mut writer);
    assert_eq!(writer.check_version(), Ok(()));
    assert_holds_timed_hash(&[start, writer.finish()].concat(), 12);
}

#[test]
fn field_ttls_after_header_was_taken_are_reported_and_readable() {
    let mut writer = writer(10);
    let start = writer.take();
    assert!(writer.allow_field_ttls().is_err());
    assert_eq!(writer.check_version(), Ok(()));
    write_timed_hash(&mut writer);
    assert_eq!(writer.check_version().unwrap_err().version, 10);
    assert_holds_timed_hash(&[start, writer.finish()].concat(), 10);
}

#[test]
fn payload_of_any_known_version_is_readable() {
    for requested in [9, 10, 11, 12, 13, 80] {
        for value in [timed_hash(), Value::String("text".into())] {
            let payload = dump::write(requested, true, |writer| writer.value(&value));
            assert_eq!(dump::read(&payload, &Limits::default()), Ok(value));
        }
    }
}

#[test]
fn payload_with_field_ttls_converts_between_families() {
    let redis = dump::write(12, true, |writer| writer.value(&timed_hash()));
    let valkey = dump::for_version(&redis, 80).unwrap();
    assert_eq!(dump::family(&valkey), Some(Family::Valkey));
    assert_eq!(*dump::for_version(&valkey, 12).unwrap(), *redis);
}

#[test]
fn list_with_many_leading_empty_nodes_is_one_entry() {
    let mut writer = writer(10);
    let attributes = Attributes::default();
    let mut list = writer.entry(&attributes, b"list").list(2001);
    for _ in 0..2000 {
        list.listpack(&listpack::<&str>(&[]));
    }
    list.listpack(&listpack(&["a"]));
    let found = entries(&writer.finish());
    assert!(
        matches!(&found[..], [Item::Entry { value, .. }] if value.list_elements().unwrap() == ["a"])
    );
}
