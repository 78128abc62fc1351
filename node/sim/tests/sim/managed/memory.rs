//! The autopilot makes no shard evict or refuse data that fitted before.

use core::time::Duration;

use shoal_observer::Info;
use shoal_sim::{HostId, World};
use shoal_slots::Slot;

use super::autopilot::*;
use super::{ask_on, text};

const MB: u64 = 1 << 20;
const VALUE_LEN: usize = 20_000;

/// Returns an idle cluster of `shards` shards of `size` nodes with 4 MiB each. Enough machines for
/// another shard are stopped.
fn limited(shards: u32, size: u32, policy: &str) -> World {
    let lines = format!(
        "cluster-autopilot-replicas {}\nmaxmemory 4mb\nmaxmemory-policy {policy}\n\
         repl-backlog-size 16kb\nsave \"\"",
        size - 1
    );
    piloted((shards + 1) * size, (shards * size) as usize, &lines)
}

fn number(world: &mut World, host: HostId, field: &str) -> u64 {
    let connection = world.connect(host).unwrap();
    let info = Info::from(&ask_on(world, connection, &["INFO"]).unwrap());
    world.disconnect(connection);
    info.number(field).unwrap()
}

fn set_limit(world: &mut World, host: HostId, bytes: u64) {
    let command = ["CONFIG", "SET", "maxmemory", &bytes.to_string()];
    assert_eq!(text(world, host, &command), "OK");
}

fn primaries(world: &World) -> Vec<HostId> {
    shards(world).iter().map(|it| it[0]).collect()
}

/// Returns a hash tag for each of the slots of `primary` that has one here, the highest slot first.
fn tags(world: &World, primary: HostId) -> Vec<String> {
    let tags = (0..2000).map(|it| format!("{{{it}}}"));
    let mut tags = Vec::from_iter(tags.filter(|it| world.owner_of(it.as_bytes()) == Some(primary)));
    tags.sort_by_key(|it| core::cmp::Reverse(Slot::of_key(it.as_bytes())));
    tags
}

fn write(world: &mut World, key: &str, len: usize) -> String {
    let owner = world.owner_of(key.as_bytes()).unwrap();
    text(world, owner, &["SET", key, &"v".repeat(len)])
}

/// Fills `primary` to `percent` of 4 MiB, with keys in its highest `count` tags, or else in all.
fn fill(world: &mut World, primary: HostId, percent: u64, count: Option<usize>) {
    let mut tags = tags(world, primary);
    tags.truncate(count.unwrap_or(usize::MAX));
    let missing = (4 * MB * percent / 100).saturating_sub(number(world, primary, "used_memory"));
    let keys = missing as usize / (VALUE_LEN + 500);
    for key in 0..keys {
        let tag = &tags[key * tags.len() / keys];
        assert_eq!(write(world, &format!("{tag}{key}"), VALUE_LEN), "OK");
    }
}

fn evicted(world: &mut World) -> u64 {
    let hosts = members(world).into_iter();
    hosts.map(|it| number(world, it, "evicted_keys")).sum()
}

fn slot_counts(world: &World) -> Vec<usize> {
    world.hosts().iter().map(|it| slots(world, *it)).collect()
}

fn is_even(world: &World, shards: usize) -> bool {
    let is_near = |it: &HostId| slots(world, *it).abs_diff(16384 / shards) <= 1638 / shards;
    primaries(world).into_iter().filter(is_near).count() == shards
}

/// Asserts that no key was evicted, and that each member has headroom for the data of its shard.
fn assert_headroom(world: &mut World) {
    assert_eq!(evicted(world), 0);
    for host in members(world) {
        let [used, limit] = ["used_memory", "maxmemory"].map(|it| number(world, host, it));
        assert!(used <= limit * 93 / 100, "{host:?} uses {used} of {limit}");
    }
}

#[test]
#[ignore = "slow"]
fn new_shard_gets_only_the_hash_tags_that_fit_into_its_smallest_node() {
    for replica_limit in [4 * MB, 2 * MB] {
        let mut world = limited(2, 2, "allkeys-lru");
        for primary in primaries(&world) {
            fill(&mut world, primary, 70, Some(3));
        }
        let lines = format!("\nmaxmemory {replica_limit}\ncluster-replica-no-failover yes\n");
        world.append_conf(HostId(5), &lines);
        start(&mut world, 4..6);
        await_target(&mut world, |it| is_even(it, 3));
        assert_headroom(&mut world);
        assert!(number(&mut world, HostId(4), "used_memory") > MB / 2);
    }
}

#[test]
#[ignore = "slow"]
fn import_that_does_not_fit_fails_instead_of_evicting_keys() {
    let mut world = limited(3, 1, "allkeys-lru");
    let [source, target, _] = primaries(&world)[..] else {
        panic!("the cluster has three shards");
    };
    fill(&mut world, target, 60, None);
    let tag = tags(&world, source).remove(0);
    for key in 0..10 {
        write(&mut world, &format!("{tag}{key}"), 250_000);
    }
    let (slot, id) = (Slot::of_key(tag.as_bytes()).to_string(), id(&world, target));
    let command = [
        "CLUSTER",
        "MIGRATESLOTS",
        "SLOTSRANGE",
        &slot,
        &slot,
        "NODE",
    ];
    text(&mut world, source, &[&command[..], &[id.as_str()]].concat());
    pass(&mut world, Duration::from_secs(2));
    let rows = text(&mut world, source, &["CLUSTER", "GETSLOTMIGRATIONS"]);
    assert!(rows.contains("failed") && rows.contains("OOM"), "{rows}");
    assert_headroom(&mut world);

    fill(&mut world, target, 120, Some(1));
    assert!(evicted(&mut world) > 0, "clients still cause evictions");
}

#[test]
fn drain_promotes_only_a_replica_that_can_hold_the_data() {
    for small in [1, 2] {
        let lines = "cluster-autopilot-shards 1\nmaxmemory 4mb\nmaxmemory-policy allkeys-lru";
        let mut world = piloted(4, 4, lines);
        let shard = shards(&world).remove(0);
        set_limit(&mut world, shard[small], MB);
        set_limit(&mut world, shard[3], MB);
        fill(&mut world, shard[0], 50, None);
        drain(&mut world, shard[0]);
        // The old primary stays, because it is the only other node that could take over.
        await_detail(&mut world, "instead of 1", |it| primaries(it) != [shard[0]]);
        assert_eq!(primaries(&world), [shard[3 - small]]);
        assert_eq!(evicted(&mut world), 0);
    }
}

#[test]
fn shrink_that_does_not_fit_moves_nothing_until_the_limit_is_raised() {
    let mut world = limited(3, 1, "noeviction");
    for primary in primaries(&world) {
        fill(&mut world, primary, 64, None);
    }
    let before = slot_counts(&world);
    share(&mut world, "cluster-autopilot-shards", "2");
    await_detail(&mut world, "with 10% to spare", |_| true);
    assert_eq!(slot_counts(&world), before);
    share(&mut world, "maxmemory", "8mb");
    await_detail(&mut world, "", |it| slot_counts(it) != before);
}

#[test]
#[ignore = "slow"]
fn shrink_moves_nothing_until_a_shard_has_room_for_the_largest_hash_tag() {
    let mut world = limited(3, 1, "noeviction");
    for primary in primaries(&world) {
        fill(&mut world, primary, 58, Some(1));
    }
    let before = slot_counts(&world);
    share(&mut world, "cluster-autopilot-shards", "2");
    await_detail(&mut world, "none has room for slot", |_| true);
    assert_eq!(slot_counts(&world), before);

    let large = primaries(&world)
        .into_iter()
        .max_by_key(|it| slots(&world, *it));
    set_limit(&mut world, large.unwrap(), 6 * MB);
    await_target(&mut world, |it| is_even(it, 2));
    assert_headroom(&mut world);
}

/// Returns three shards that have evicted keys.
fn full_cache() -> World {
    let mut world = limited(3, 1, "allkeys-lru");
    for primary in primaries(&world) {
        fill(&mut world, primary, 110, None);
    }
    world
}

#[test]
#[ignore = "slow"]
fn full_cache_grows_without_evictions() {
    let mut world = full_cache();
    start(&mut world, [3]);
    await_detail(&mut world, "at its target", |it| is_even(it, 4));
    assert_eq!(number(&mut world, HostId(3), "evicted_keys"), 0);
}

#[test]
#[ignore = "slow"]
fn cache_that_clients_keep_full_grows() {
    let mut world = full_cache();
    start(&mut world, [3]);
    await_detail(&mut world, "", |it| slots(it, HostId(3)) > 0);
    share(&mut world, "cluster-autopilot", "no");
    pass(&mut world, Duration::from_secs(1));
    assert!(slots(&world, HostId(3)) < 2000);
    fill(&mut world, HostId(3), 110, None);
    share(&mut world, "cluster-autopilot", "yes");
    for key in 0..3000 {
        if is_even(&world, 4) {
            return;
        }
        write(&mut world, &format!("new:{key}"), VALUE_LEN);
        pass(&mut world, Duration::from_millis(20));
    }
    panic!("the slots stay uneven: {:?}", slot_counts(&world));
}
