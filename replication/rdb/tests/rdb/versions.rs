//! Tests that the reader accepts the writer's output for every requested version.

use shoal_rdb::{
    Attributes, Family, FieldWithTtl, Header, Item, Limits, Value, Writer, WriterConfig, dump,
};

use crate::common::{entries, listpack};

/// Pairs of the RDB version passed to the writer, and the version that it must use instead when the
/// file contains a hash with field TTLs.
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

fn hash_with_ttls() -> Value {
    Value::TimedHash(vec![FieldWithTtl {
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

fn write_hash_with_ttls(writer: &mut Writer) {
    let attributes = Attributes::default();
    writer.entry(&attributes, b"h").value(&hash_with_ttls());
}

#[track_caller]
fn assert_contains_hash_with_ttls(file: &[u8], version: u16) {
    assert_eq!(Header::read(file).unwrap().unwrap().version, version);
    let expected = Item::Entry {
        key: "h".into(),
        value: hash_with_ttls(),
        attributes: Attributes::default(),
    };
    assert_eq!(entries(file), [expected]);
}

#[test]
fn writing_hash_with_field_ttls_raises_rdb_version_to_at_least_12() {
    for (requested, written) in VERSIONS {
        let mut writer = writer(requested);
        write_hash_with_ttls(&mut writer);
        assert_eq!(writer.check_version(), Ok(()));
        assert_contains_hash_with_ttls(&writer.finish(), written);
    }
}

#[test]
fn rdb_version_is_raised_to_12_when_an_appended_buffer_contains_hash_field_ttls() {
    let mut writer = writer(10);
    let mut side = writer.side_buffer();
    write_hash_with_ttls(&mut side);
    writer.append(side);
    assert_contains_hash_with_ttls(&writer.finish(), 12);
}

#[test]
fn enabling_hash_field_ttls_before_the_header_is_written_selects_rdb_version_12() {
    let mut writer = writer(10);
    writer.allow_field_ttls().unwrap();
    let start = writer.take();
    write_hash_with_ttls(&mut writer);
    assert_eq!(writer.check_version(), Ok(()));
    assert_contains_hash_with_ttls(&[start, writer.finish()].concat(), 12);
}

/// Shoal can still read the file.
#[test]
fn writer_reports_an_error_if_field_ttls_are_added_to_a_file_started_as_rdb_version_10() {
    let mut writer = writer(10);
    let start = writer.take();
    assert!(writer.allow_field_ttls().is_err());
    assert_eq!(writer.check_version(), Ok(()));
    write_hash_with_ttls(&mut writer);
    assert_eq!(writer.check_version().unwrap_err().version, 10);
    assert_contains_hash_with_ttls(&[start, writer.finish()].concat(), 10);
}

#[test]
fn payload_of_any_known_version_is_readable() {
    for requested in [9, 10, 11, 12, 13, 80] {
        for value in [hash_with_ttls(), Value::String("text".into())] {
            let payload = dump::write(requested, true, |writer| writer.value(&value));
            assert_eq!(dump::read(&payload, &Limits::default()), Ok(value));
        }
    }
}

#[test]
fn dump_payload_with_field_ttls_converts_between_redis_and_valkey_formats() {
    let redis = dump::write(12, true, |writer| writer.value(&hash_with_ttls()));
    let valkey = dump::for_version(&redis, 80).unwrap();
    assert_eq!(dump::family(&valkey), Some(Family::Valkey));
    assert_eq!(*dump::for_version(&valkey, 12).unwrap(), *redis);
}

#[test]
fn list_whose_first_2000_quicklist_nodes_are_empty_still_loads() {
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
