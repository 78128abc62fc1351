//! Data that a reply shows as expired is gone from every member, whatever its clock says.

use super::*;

const LEASE: &str = "sync-read-lease 1000\n";
const HASH_TABLE: &str = "hash-max-listpack-entries 0\n";

/// Returns a shard without active expiry, in which the list `{a}l` names the hash `{a}h`.
fn shard_without_active_expiry(conf: &str) -> World {
    let mut world = shard(&format!("enable-debug-command yes\n{conf}"));
    ok(&mut world, A, "DEBUG SET-ACTIVE-EXPIRE 0");
    call(&mut world, A, "RPUSH {a}l h");
    world.advance_ms(2000);
    world
}

/// Makes `f` the only field of `{a}h`, and lets it expire.
fn expire_field(world: &mut World) {
    call(world, A, "HSETEX {a}h PX 100 FIELDS 1 f value");
    world.advance_ms(150);
    assert_eq!(keys_of_members(world), [2; 3]);
}

fn keys_of_members(world: &World) -> [usize; 3] {
    [A, B, C].map(|host| world.data(host).unwrap().keyspace().total_keys())
}

#[test]
fn field_that_a_reply_shows_as_expired_is_deleted_on_every_member() {
    for conf in ["", HASH_TABLE, LEASE, &format!("{HASH_TABLE}{LEASE}")] {
        let mut world = shard_without_active_expiry(conf);
        for command in [
            "HGET {a}h f",
            "HMGET {a}h g f f",
            "HEXISTS {a}h f",
            "HSTRLEN {a}h f",
            "HGETALL {a}h",
            "HKEYS {a}h",
            "HVALS {a}h",
            "HSCAN {a}h 0",
            "HRANDFIELD {a}h",
            "HRANDFIELD {a}h 1",
            "HRANDFIELD {a}h -1",
            "HTTL {a}h FIELDS 1 f",
            "HDEL {a}h f",
            "HGETDEL {a}h FIELDS 1 f",
            "HGETEX {a}h PERSIST FIELDS 1 f",
            "HPERSIST {a}h FIELDS 1 f",
            "HEXPIRE {a}h 100 FIELDS 1 f",
            "HSETEX {a}h FXX FIELDS 1 f new",
            "SORT_RO {a}l ALPHA GET {a}*->f",
            "SORT {a}l BY {a}*->f",
            "EVAL_RO return(redis.call('HGET',KEYS[1],'f')) 1 {a}h",
        ] {
            expire_field(&mut world);
            let client = world.client(A);
            let reply = world.call(client, command);
            assert!(!reply.starts_with('-'), "{command}: {reply}");
            assert!(!reply.contains("value"), "{command}: {reply}");
            assert_eq!(keys_of_members(&world), [1; 3], "{conf}{command}");
        }
    }
}

#[test]
fn write_that_replaces_an_expired_field_keeps_the_new_value() {
    for conf in ["", HASH_TABLE] {
        let mut world = shard_without_active_expiry(conf);
        for command in ["HSETNX {a}h f 1", "HINCRBY {a}h f 1", "HSET {a}h f 1"] {
            expire_field(&mut world);
            assert_eq!(call(&mut world, A, command), ":1\r\n");
            assert_eq!(call(&mut world, A, "HGET {a}h f"), bulk("1"));
            assert_eq!(world.digest_of(B), world.digest_of(A));
        }
    }
}

#[test]
fn key_listing_omits_an_expired_key_only_if_every_member_has_deleted_it() {
    let mut world = shard_without_active_expiry(LEASE);
    ok(&mut world, A, "SET {a}key 1 PX 100");
    world.advance_ms(150);
    let client = world.client(A);
    let page = world.call(client, "CLUSTERSCAN 0-{a}-0 MATCH {a}k*");
    assert!(page.contains("{a}key"), "{page}");
    assert_eq!(world.call(client, "KEYS {a}k*"), "*0\r\n");
    assert_eq!(keys_of_members(&world), [1; 3]);
}

#[test]
fn read_of_expired_data_that_it_does_not_name_waits_for_the_end_of_a_write_pause() {
    let (key, field) = ("SET {a}h 1 PX 100", "HSETEX {a}h PX 100 FIELDS 1 f 1");
    let mut world = shard_without_active_expiry("");
    for (write, read) in [
        (key, "KEYS *"),
        (key, "SORT_RO {a}l ALPHA GET {a}*"),
        (key, "EVAL_RO return(redis.call('GET','{a}h')) 0"),
        (field, "SORT_RO {a}l ALPHA GET {a}*->f"),
    ] {
        call(&mut world, A, write);
        ok(&mut world, A, "CLIENT PAUSE 600 WRITE");
        world.advance_ms(150);
        let client = held(&mut world, A, read);
        until(&mut world, |world| !world.read(client).is_empty());
        assert_eq!(keys_of_members(&world), [1; 3], "{read}");
    }
}
