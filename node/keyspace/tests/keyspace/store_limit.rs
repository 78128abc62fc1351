//! The memory limit of the embedded store.

use shoal_keyspace::EvictionPolicy::{
    self, AllKeysLfu, AllKeysLru, AllKeysRandom, NoEviction, VolatileLfu, VolatileLru,
    VolatileRandom, VolatileTtl,
};
use shoal_keyspace::{CallError, Frame, KeyspaceConfig, Store, UnixMillis};

use crate::store::{LATER, NOW, add_large_set, call};

const LIMIT: usize = 30_000;
const OOM: &str = "OOM command not allowed when used memory > 'maxmemory'.";

fn limited(policy: EvictionPolicy) -> Store {
    let mut store = Store::new(1);
    store.set_memory_limit(NOW, Some(LIMIT), policy);
    store
}

/// Sets a key that takes about 1/200 of [`LIMIT`].
fn set(store: &mut Store, now: UnixMillis, key: &str, options: &str) -> Result<Frame, CallError> {
    call(
        store,
        now,
        &format!("SET {key} {}{options}", "x".repeat(120)),
    )
}

fn fill(store: &mut Store, now: UnixMillis, prefix: &str, keys: usize, options: &str) {
    for n in 0..keys {
        set(store, now, &format!("{prefix}{n}"), options).unwrap();
    }
}

fn fill_until_refused(store: &mut Store, options: &str) {
    let error = (0..1000).find_map(|n| set(store, NOW, &format!("k{n}"), options).err());
    assert_eq!(error, Some(CallError::Reply(OOM.into())));
}

/// Counts the keys among the first 50 with `prefix` that still exist.
fn survivors(store: &Store, prefix: &str) -> usize {
    let exists = |n: &usize| {
        store
            .keyspace()
            .contains(0, format!("{prefix}{n}").as_bytes(), NOW)
    };
    (0..50).filter(exists).count()
}

#[test]
fn allkeys_policy_keeps_usage_just_within_limit_after_every_call() {
    for policy in [AllKeysLru, AllKeysLfu, AllKeysRandom] {
        let mut store = limited(policy);
        for n in 0..600 {
            call(&mut store, NOW, &format!("SELECT {}", n % 3)).unwrap();
            set(&mut store, NOW, &format!("k{n}"), "").unwrap();
            assert!(store.memory_used() <= LIMIT, "{policy:?}");
        }
        assert!(store.memory_used() > LIMIT * 9 / 10, "{policy:?}");
        let keyspace = store.keyspace();
        assert_eq!(keyspace.total_keys() as u64 + keyspace.stats().evicted, 600);
    }
}

#[test]
fn volatile_policy_evicts_only_keys_with_ttl_and_then_refuses() {
    for policy in [VolatileLru, VolatileLfu, VolatileRandom, VolatileTtl] {
        let mut store = limited(policy);
        fill(&mut store, NOW, "lasting", 50, "");
        fill(&mut store, NOW, "volatile", 400, " EX 100");
        assert!(store.memory_used() <= LIMIT, "{policy:?}");
        fill_until_refused(&mut store, "");
        assert_eq!(store.keyspace().expiring(0), 0, "{policy:?}");
        assert_eq!(survivors(&store, "lasting"), 50, "{policy:?}");
    }
}

/// The policy is set only after the keys were written, so their clocks must be converted for LFU.
#[test]
fn ordered_policy_evicts_cold_keys_before_hot_keys() {
    for policy in [
        AllKeysLru,
        AllKeysLfu,
        VolatileLru,
        VolatileLfu,
        VolatileTtl,
    ] {
        let mut store = Store::new(1);
        fill(&mut store, NOW, "hot", 50, " EX 2000");
        fill(&mut store, NOW, "cold", 350, " EX 1000");
        store.set_memory_limit(NOW, None, policy);
        for n in 0..50 {
            call(&mut store, LATER, &format!("GET hot{n}")).unwrap();
        }
        store.set_memory_limit(LATER, Some(LIMIT), policy);
        assert!(store.memory_used() <= LIMIT, "{policy:?}");
        assert_eq!(survivors(&store, "hot"), 50, "{policy:?}");
    }
}

#[test]
fn change_to_lfu_gives_existing_keys_the_initial_frequency() {
    let mut store = Store::new(1);
    set(&mut store, NOW, "k", "").unwrap();
    store.set_memory_limit(NOW, None, AllKeysLfu);
    assert_eq!(
        call(&mut store, NOW, "OBJECT FREQ k"),
        Ok(Frame::Integer(5))
    );
}

#[test]
fn noeviction_when_full_refuses_growth_but_allows_reads_and_deletions() {
    let mut store = limited(NoEviction);
    fill_until_refused(&mut store, "");
    let digest = store.keyspace().digest();
    for line in ["APPEND k0 v", "HSET h f v", "COPY k0 copy", "INCR n"] {
        assert_eq!(
            call(&mut store, NOW, line),
            Err(CallError::Reply(OOM.into()))
        );
    }
    assert_eq!(store.keyspace().digest(), digest);
    assert_eq!(call(&mut store, NOW, "STRLEN k0"), Ok(Frame::Integer(120)));
    assert_eq!(
        call(&mut store, NOW, "DEL k0 k1 k2 k3 k4"),
        Ok(Frame::Integer(5))
    );
    set(&mut store, NOW, "new", "").unwrap();
}

#[test]
fn store_full_of_expired_keys_accepts_writes() {
    let mut store = limited(NoEviction);
    fill_until_refused(&mut store, " EX 10");
    set(&mut store, LATER, "new", "").unwrap();
}

#[test]
fn removing_the_limit_ends_refusals() {
    let mut store = limited(NoEviction);
    fill_until_refused(&mut store, "");
    store.set_memory_limit(NOW, None, NoEviction);
    fill(&mut store, NOW, "more", 50, "");
}

#[test]
fn limit_below_empty_usage_evicts_everything_and_refuses() {
    let mut store = Store::with_config(KeyspaceConfig::cluster(), 1);
    fill(&mut store, NOW, "k", 50, "");
    store.set_memory_limit(NOW, Some(0), AllKeysLru);
    assert_eq!(store.keyspace().total_keys(), 0);
    assert_eq!(
        set(&mut store, NOW, "k", ""),
        Err(CallError::Reply(OOM.into()))
    );
}

#[test]
fn key_larger_than_limit_is_evicted_instead_of_the_others() {
    let mut store = limited(AllKeysLru);
    fill(&mut store, NOW, "k", 50, "");
    call(&mut store, LATER, &format!("SETRANGE huge {LIMIT} v")).unwrap();
    assert_eq!(
        (store.keyspace().total_keys(), survivors(&store, "k")),
        (50, 50)
    );
}

#[test]
fn key_larger_than_limit_stays_if_policy_does_not_cover_it() {
    for policy in [NoEviction, VolatileLru] {
        let mut store = limited(policy);
        call(&mut store, NOW, &format!("SETRANGE huge {LIMIT} v")).unwrap();
        assert!(store.keyspace().contains(0, b"huge", NOW), "{policy:?}");
    }
}

#[test]
fn deleted_value_is_freed_before_keys_are_evicted() {
    let mut store = Store::new(1);
    fill(&mut store, NOW, "k", 50, "");
    add_large_set(&mut store, "large");
    call(&mut store, NOW, "UNLINK large").unwrap();
    assert!(store.memory_used() > LIMIT);
    store.set_memory_limit(NOW, Some(LIMIT), AllKeysLru);
    assert!(store.memory_used() <= LIMIT);
    assert_eq!(survivors(&store, "k"), 50);
}

#[test]
fn eviction_depends_only_on_the_seed() {
    for policy in [AllKeysLru, AllKeysLfu, AllKeysRandom] {
        let digests = [1, 1, 2].map(|seed| {
            let mut store = Store::new(seed);
            store.set_memory_limit(NOW, Some(LIMIT), policy);
            fill(&mut store, NOW, "k", 300, "");
            store.keyspace().digest()
        });
        assert!(
            digests[0] == digests[1] && digests[0] != digests[2],
            "{policy:?}"
        );
    }
}

#[test]
fn load_over_limit_evicts_by_policy_and_keeps_the_limit() {
    let mut source = Store::new(1);
    fill(&mut source, NOW, "lasting", 50, "");
    fill(&mut source, NOW, "volatile", 400, " EX 100");
    let mut store = limited(VolatileLfu);
    store.load_rdb(NOW, &source.to_rdb(NOW)).unwrap();
    assert!((LIMIT * 9 / 10..=LIMIT).contains(&store.memory_used()));
    fill(&mut store, NOW, "more", 50, " EX 100");
    assert!(store.memory_used() <= LIMIT);
    assert_eq!(survivors(&store, "lasting"), 50);
}

#[test]
fn load_of_key_larger_than_limit_keeps_the_other_keys() {
    let mut source = Store::new(1);
    fill(&mut source, NOW, "k", 50, "");
    add_large_set(&mut source, "large");
    let mut store = limited(AllKeysRandom);
    store.load_rdb(NOW, &source.to_rdb(NOW)).unwrap();
    assert_eq!(
        (store.keyspace().total_keys(), survivors(&store, "k")),
        (50, 50)
    );
}

#[test]
fn load_of_full_store_with_noeviction_keeps_every_key() {
    let mut source = Store::new(1);
    fill(&mut source, NOW, "k", 400, "");
    let mut store = limited(NoEviction);
    store.load_rdb(NOW, &source.to_rdb(NOW)).unwrap();
    assert_eq!(store.keyspace().digest(), source.keyspace().digest());
    assert_eq!(
        set(&mut store, NOW, "k", ""),
        Err(CallError::Reply(OOM.into()))
    );
}

/// The hash table of the original keys is larger than the new limit, so it must shrink too.
#[test]
fn much_lower_limit_keeps_as_many_keys_as_fit() {
    let (mut store, mut fresh) = (Store::new(1), limited(AllKeysRandom));
    for n in 0..8000 {
        call(&mut store, NOW, &format!("SET k{n} v")).unwrap();
    }
    assert!(store.keyspace().table_memory(0) > LIMIT);
    store.set_memory_limit(NOW, Some(LIMIT), AllKeysRandom);
    fresh.load_rdb(NOW, &store.to_rdb(NOW)).unwrap();
    let usage = [&store, &fresh].map(Store::memory_used);
    assert!(usage[0] <= LIMIT && usage[1] > LIMIT / 2, "{usage:?}");
}
