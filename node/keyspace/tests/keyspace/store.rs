//! The embedded store: calls, background work and snapshots.

use shoal_keyspace::command::{Handler, commands};
use shoal_keyspace::{CallError, Frame, KeyspaceConfig, LoadError, Store, UnixMillis};
use shoal_rdb::{Attributes, Family, Writer, WriterConfig};

pub(crate) const NOW: UnixMillis = UnixMillis(1_700_000_000_000);
pub(crate) const LATER: UnixMillis = UnixMillis(NOW.0 + 11_000);

pub(crate) fn call(store: &mut Store, now: UnixMillis, line: &str) -> Result<Frame, CallError> {
    store.call(now, &line.split(' ').collect::<Vec<_>>())
}

pub(crate) fn store_with(lines: &[&str]) -> Store {
    let mut store = Store::new(1);
    for line in lines {
        call(&mut store, NOW, line).unwrap();
    }
    store
}

pub(crate) fn add_large_set(store: &mut Store, key: &str) {
    let members = (0..20_000).map(|n| format!(" member{n}"));
    let line = format!("SADD {key}{}", members.collect::<String>());
    call(store, NOW, &line).unwrap();
}

#[test]
fn call_with_binary_arguments_returns_them_unchanged() {
    let mut store = Store::new(1);
    let (key, value) = (&b"\xff\r\n"[..], &b"\x00\r\n\xfe"[..]);
    store.call(NOW, &[&b"SET"[..], key, value]).unwrap();
    assert_eq!(store.call(NOW, &[&b"GET"[..], key]), Ok(Frame::bulk(value)));
}

#[test]
fn call_returns_resp3_types() {
    let mut store = store_with(&["HSET h f v", "ZADD z 1.5 m"]);
    let hash = call(&mut store, NOW, "HGETALL h");
    assert!(matches!(hash, Ok(Frame::Map(_))), "{hash:?}");
    assert_eq!(call(&mut store, NOW, "ZSCORE z m"), Ok(Frame::Double(1.5)));
}

#[test]
fn invalid_call_returns_the_error_reply_of_redis() {
    let mut store = store_with(&["SET k v"]);
    for (line, start) in [
        ("LPUSH k v", "WRONGTYPE Operation against a key"),
        ("GET", "ERR wrong number of arguments for 'get' command"),
        ("NOSUCH", "ERR unknown command 'NOSUCH'"),
        ("SELECT 16", "ERR DB index is out of range"),
        ("SELECT -1", "ERR DB index is out of range"),
        ("SELECT one", "ERR value is not an integer"),
    ] {
        let error = call(&mut store, NOW, line).unwrap_err();
        assert!(matches!(error, CallError::Reply(_)), "{line}: {error:?}");
        assert!(error.to_string().starts_with(start), "{line}: {error}");
    }
    assert!(store.call(NOW, &[""; 0]).is_err());
    assert_eq!(call(&mut store, NOW, "GET k"), Ok(Frame::bulk("v")));
}

#[test]
fn every_command_without_keyspace_handler_except_select_needs_a_server() {
    let mut store = Store::new(1);
    let all = commands().flat_map(|spec| spec.subcommands.iter().chain([spec]));
    for spec in all.filter(|spec| spec.subcommands.is_empty()) {
        let mut args: Vec<&str> = spec.name.split('|').collect();
        args.resize(usize::from(spec.arity.unsigned_abs()), "1");
        let embedded = matches!(spec.handler, Handler::Keyspace(_)) || spec.name == "select";
        let refused = store.call(NOW, &args) == Err(CallError::NeedsServer(spec.name));
        assert_eq!(refused, !embedded, "{args:?}");
    }
}

#[test]
fn blocking_command_without_data_replies_null() {
    let reply = call(&mut Store::new(1), NOW, "BLPOP queue 0");
    assert!(reply.unwrap().is_null());
}

#[test]
fn select_applies_to_later_calls() {
    let mut store = store_with(&["SET k zero", "SELECT 3", "SET k three"]);
    assert_eq!(call(&mut store, NOW, "GET k"), Ok(Frame::bulk("three")));
    call(&mut store, NOW, "SELECT 0").unwrap();
    assert_eq!(call(&mut store, NOW, "GET k"), Ok(Frame::bulk("zero")));
}

fn store_with_expiring_data() -> Store {
    let mut store = Store::new(1);
    for n in 0..2000 {
        call(&mut store, NOW, &format!("SET key{n} v EX 10")).unwrap();
        let line = format!("HSETEX hash{n} EX 10 FIELDS 1 f v");
        call(&mut store, NOW, &line).unwrap();
    }
    store
}

#[test]
fn expired_keys_and_fields_are_deleted_by_unrelated_calls() {
    let mut store = store_with_expiring_data();
    assert_eq!(store.keyspace().total_keys(), 4000);
    for _ in 0..4000 {
        call(&mut store, LATER, "GET other").unwrap();
    }
    assert_eq!(store.keyspace().total_keys(), 0);
}

#[test]
fn maintain_in_idle_store_reclaims_expired_and_deleted_data() {
    let mut store = store_with_expiring_data();
    add_large_set(&mut store, "large");
    call(&mut store, NOW, "UNLINK large").unwrap();
    assert!(!store.keyspace().lazy_free_queue().is_empty());
    while store.maintain(LATER) {}
    assert_eq!(store.keyspace().total_keys(), 0);
    assert!(store.keyspace().lazy_free_queue().is_empty());
}

#[test]
fn repeated_large_deletions_do_not_accumulate_unfreed_memory() {
    let mut store = Store::new(1);
    add_large_set(&mut store, "large");
    let size = store.keyspace().memory_used() as u64;
    for _ in 0..10 {
        call(&mut store, NOW, "COPY large copy").unwrap();
        call(&mut store, NOW, "UNLINK copy").unwrap();
        assert!(store.keyspace().lazy_free_queue().pending_bytes() < 2 * size);
    }
}

#[test]
fn snapshot_round_trip_preserves_every_type_database_and_ttl() {
    let mut store = store_with(&[
        "SET string v EX 100",
        "SET expiring v EX 10",
        "RPUSH list a b",
        "ZADD zset 1.5 m",
        "XADD stream 1-1 f v",
        "HSET hash f v lasting v",
        "HEXPIRE hash 100 FIELDS 1 f",
        "SELECT 3",
        "SET elsewhere v",
        "SELECT 0",
    ]);
    add_large_set(&mut store, "set");
    let mut copy = store_with(&["SET replaced v"]);
    copy.load_rdb(LATER, &store.to_rdb(NOW)).unwrap();
    assert_eq!(copy.keyspace().total_keys(), 7);
    for line in [
        "PTTL string",
        "LRANGE list 0 -1",
        "ZSCORE zset m",
        "XRANGE stream - +",
        "HPTTL hash FIELDS 2 f lasting",
        "SCARD set",
        "SELECT 3",
        "GET elsewhere",
    ] {
        let expected = call(&mut store, LATER, line).unwrap();
        assert_eq!(call(&mut copy, LATER, line), Ok(expected), "{line}");
    }
}

#[test]
fn snapshot_version_depends_on_field_ttls_and_family() {
    for (family, header) in [
        (Family::Redis, b"REDIS0012"),
        (Family::Valkey, b"VALKEY080"),
    ] {
        let mut config = KeyspaceConfig::standalone(1);
        config.options.family = family;
        let mut store = Store::with_config(config, 1);
        call(&mut store, NOW, "HSET h f v").unwrap();
        assert!(store.to_rdb(NOW).starts_with(b"REDIS0010"));
        call(&mut store, NOW, "HEXPIRE h 100 FIELDS 1 f").unwrap();
        let rdb = store.to_rdb(NOW);
        assert!(rdb.starts_with(header));
        assert_eq!(store.load_rdb(NOW, &rdb), Ok(()));
        assert!(store.keyspace().has_field_ttls());
    }
}

#[test]
fn load_of_invalid_file_fails_and_keeps_the_data() {
    let file = |db, keys: &[&[u8]]| {
        let mut writer = Writer::new(WriterConfig::default());
        writer.select_db(db);
        for key in keys {
            writer.string(&Attributes::default(), key, b"new");
        }
        writer.finish()
    };
    let mut store = store_with(&["SET k old"]);
    let valid = file(0, &[b"k"]);
    for len in 0..valid.len() {
        let result = store.load_rdb(NOW, &valid[..len]);
        assert!(matches!(result, Err(LoadError::Format(_))), "{len}");
    }
    let result = store.load_rdb(NOW, &file(16, &[b"k"]));
    assert_eq!(result, Err(LoadError::Database(16)));
    let result = store.load_rdb(NOW, &file(0, &[b"k", b"k"]));
    assert!(matches!(result, Err(LoadError::Key { db: 0, .. })));
    assert_eq!(call(&mut store, NOW, "GET k"), Ok(Frame::bulk("old")));
}
