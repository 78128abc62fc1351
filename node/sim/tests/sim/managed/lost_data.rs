//! A primary restarts without its data, while the only node that still has it is down.

use core::time::Duration;

use shoal_sim::{HostId, World};

use super::autopilot::pass;
use super::broken_machine::{increment, recommended};
use super::{text, wait_for};
use crate::support::WorldExt;

/// Longer than the wait of a cache, and than the grace period of the autopilot below.
const OUTAGE: Duration = Duration::from_secs(100);

/// Returns a cluster whose counter is 2, its primary, and the intact replica, which is down. The two
/// running nodes have restarted without the files for which `is_lost` holds.
fn after_loss(lines: &str, is_lost: fn(&str) -> bool) -> (World, HostId, HostId) {
    let lines = format!("cluster-autopilot-grace 20\n{lines}");
    let (mut world, [primary, emptied, intact]) = recommended(&lines);
    // The snapshot of the replica is newer than that of the primary, but also outdated.
    assert_eq!(text(&mut world, primary, &["SAVE"]), "OK");
    assert_eq!(increment(&mut world), Some(1));
    assert_eq!(text(&mut world, emptied, &["SAVE"]), "OK");
    assert_eq!(increment(&mut world), Some(2));
    pass(&mut world, Duration::from_secs(2));
    for host in [intact, emptied, primary] {
        world.kill(host);
    }
    for host in [primary, emptied] {
        world.lose_files(host, is_lost);
    }
    world.restart_all(&[primary, emptied]);
    pass(&mut world, OUTAGE);
    (world, primary, intact)
}

fn is_data(path: &str) -> bool {
    !path.starts_with("nodes.conf")
}

fn is_aof(path: &str) -> bool {
    path.contains("appendonly")
}

fn next_count(world: &mut World) -> Option<u64> {
    (0..100).find_map(|_| increment(world))
}

#[test]
fn shard_with_an_aof_waits_for_the_node_that_has_its_data() {
    for is_lost in [is_data, is_aof] {
        let (mut world, primary, intact) = after_loss("", is_lost);
        assert_eq!(increment(&mut world), None, "{}", world.log());
        // The files that the primary has written meanwhile prove nothing.
        world.reboot(primary);
        pass(&mut world, OUTAGE);
        assert_eq!(increment(&mut world), None, "{}", world.log());
        assert!(world.log().to_string().contains("shoal failover --unclean"));
        world.restart(intact).unwrap();
        assert_eq!(next_count(&mut world), Some(3), "{}", world.log());
    }
}

#[test]
fn unclean_failover_ends_the_wait_and_the_late_node_sets_its_data_aside() {
    for (is_lost, count) in [is_data, is_aof].into_iter().zip([1, 2]) {
        let (mut world, primary, intact) = after_loss("", is_lost);
        let reply = text(&mut world, primary, &["CLUSTER", "FAILOVER", "UNCLEAN"]);
        assert_eq!(reply, "OK");
        assert_eq!(next_count(&mut world), Some(count), "{}", world.log());
        world.restart(intact).unwrap();
        wait_for(&mut world, "a set-aside file", |world| {
            !crate::set_aside::files(world, intact).is_empty()
        });
    }
}

#[test]
fn cache_returns_without_its_data() {
    for lines in ["appendonly no\n", "cluster-lost-data-patience 60\n"] {
        let (mut world, ..) = after_loss(lines, is_data);
        assert_eq!(increment(&mut world), Some(1), "{}", world.log());
    }
}
