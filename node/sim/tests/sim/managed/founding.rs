//! Founding, joining and the first layout.

use core::time::Duration;
use std::collections::BTreeSet;

use shoal_acl::{NodeClaim, NodeLogin};
use shoal_sim::{HostId, Loss, World};

use super::{
    SECRET, await_founded, cluster, field, founded, options, text, text_on, unfounded, wait_for,
};

const NO_DELAY: &str = "repl-diskless-sync-delay 0\n";

fn run_secs(world: &mut World, seconds: u64) {
    world.run_for(Duration::from_secs(seconds)).unwrap();
}

fn start(world: &mut World, hosts: &[HostId]) {
    hosts.iter().for_each(|it| world.restart(*it).unwrap());
}

/// Sends a command as `shoal-node`, which a node serves even while it refuses clients.
fn as_node(world: &mut World, host: HostId, args: &[&str]) -> String {
    let connection = world.connect(host).unwrap();
    let password = NodeLogin::new(SECRET.as_bytes()).sign(NodeClaim::Password(None));
    text_on(world, connection, &["AUTH", NodeLogin::USER, &password]);
    let reply = text_on(world, connection, args);
    world.disconnect(connection);
    reply
}

fn await_field(world: &mut World, host: HostId, name: &str, part: &str) {
    wait_for(world, part, |world| {
        field(world, host, name).is_some_and(|it| it.contains(part))
    });
}

/// Waits for an obstacle, and checks that it lasts, and is logged once.
#[track_caller]
fn expect_obstacle(world: &mut World, host: HostId, part: &str) {
    world.enable_traces();
    await_field(world, host, "cluster_membership_detail", part);
    run_secs(world, 12);
    let detail = field(world, host, "cluster_membership_detail").unwrap_or_default();
    assert!(detail.contains(part), "{detail}");
    let log = &world.trace(host).unwrap().log;
    assert_eq!(
        log.iter().filter(|it| it.contains(part)).count(),
        1,
        "{log:#?}"
    );
}

fn known_nodes(world: &World, host: HostId) -> usize {
    world.gossip(host).unwrap().nodes().len()
}

/// Waits until `host` serves clients as a member that `witness` knows.
fn await_joined(world: &mut World, host: HostId, witness: HostId) {
    wait_for(world, "the node to join", |world| {
        let id = world.id_of(host).unwrap();
        world.gossip(witness).unwrap().node(&id).is_some()
            && field(world, host, "cluster_membership").is_some_and(|it| it == "member")
            && field(world, host, "cluster_refusing_clients").is_none()
    });
    common_id(world, &[host, witness]);
}

/// Returns the cluster ID, which all `hosts` must have.
fn common_id(world: &mut World, hosts: &[HostId]) -> String {
    let ids = BTreeSet::from_iter(hosts.iter().map(|it| field(world, *it, "cluster_id")));
    assert_eq!(ids.len(), 1, "{ids:?}");
    ids.into_iter().flatten().next().expect("a cluster ID")
}

/// Returns the number of nodes in each shard, in ascending order.
fn shard_sizes(world: &World, host: HostId) -> Vec<usize> {
    let gossip = world.gossip(host).expect("a running node");
    let owners = gossip.nodes().filter(|it| gossip.slot_count_of(&it.id) > 0);
    let replicas = |id| gossip.nodes().filter(|it| it.primary == Some(id)).count();
    let mut sizes = Vec::from_iter(owners.map(|it| replicas(it.id) + 1));
    sizes.sort_unstable();
    sizes
}

#[test]
fn six_fresh_nodes_form_three_shards_with_the_founders_as_voters() {
    let mut world = founded(1, 6, 6, NO_DELAY);
    assert!(world.elapsed().as_secs() < 3, "{:?}", world.elapsed());
    let hosts = world.hosts();
    common_id(&mut world, &hosts);
    assert_eq!(shard_sizes(&world, hosts[5]), [2, 2, 2]);
    let voters = text(&mut world, hosts[5], &["CLUSTER", "VOTERS"]);
    for (index, host) in hosts.iter().enumerate() {
        let id = world.id_of(*host).unwrap();
        let gossip = world.gossip(hosts[5]).unwrap();
        assert_eq!(
            gossip.authority().voters().unwrap().contains(&id),
            index < 3,
            "{voters}"
        );
    }
    let owner = world.owner_of(b"key").unwrap();
    assert_eq!(text(&mut world, owner, &["SET", "key", "1"]), "OK");
}

#[test]
fn cluster_that_an_operator_has_created_gets_an_id_from_its_voters() {
    let mut world = cluster(2, 4, 2, "");
    let hosts = world.hosts();
    wait_for(&mut world, "the cluster ID", |world| {
        (hosts.iter()).all(|it| field(world, *it, "cluster_id").is_some())
    });
    common_id(&mut world, &hosts);
    assert_eq!(
        field(&mut world, hosts[3], "cluster_membership_detail"),
        None
    );
}

#[test]
#[ignore = "slow"]
fn first_layout_follows_the_options() {
    for (nodes, line, sizes) in [
        (3, "", &[3][..]),
        (7, "", &[2, 2, 3]),
        (3, "cluster-autopilot-replicas 0", &[1, 1, 1]),
        (3, "cluster-autopilot-replicas 5", &[3]),
        (6, "cluster-autopilot-shards 2", &[3, 3]),
        (4, "cluster-autopilot-shards 9", &[2, 2]),
        (4, "sentinel-port 26379", &[4]),
        (4, "cluster-allow-cross-slot-keys yes", &[4]),
    ] {
        let world = founded(3, nodes, nodes as usize, &format!("{NO_DELAY}{line}"));
        assert_eq!(
            shard_sizes(&world, HostId(0)),
            sizes,
            "{nodes} nodes with {line}"
        );
    }
}

#[test]
fn first_layout_spreads_each_shard_over_the_zones_and_omits_an_arbiter() {
    let mut world = unfounded(4, 7, 7, NO_DELAY);
    let hosts = world.hosts();
    let zones = ["a", "a", "a", "b", "b", "c", "c"];
    for (host, zone) in hosts.iter().zip(zones) {
        world.append_conf(*host, &format!("availability-zone {zone}\n"));
    }
    world.append_conf(hosts[0], "cluster-arbiter yes\n");
    start(&mut world, &hosts);
    await_founded(&mut world);
    assert_eq!(shard_sizes(&world, hosts[0]), [2, 2, 2]);
    let shards = hosts.iter().zip(zones).map(|(host, zone)| {
        let me = world.gossip(*host).unwrap().myself();
        (me.primary.unwrap_or(me.id), zone)
    });
    assert_eq!(BTreeSet::from_iter(shards).len(), 7);
}

#[test]
fn synchronous_replication_is_on_before_the_first_slot_is_served() {
    let mut world = unfounded(5, 6, 6, &format!("{NO_DELAY}sync-replication yes"));
    let hosts = world.hosts();
    start(&mut world, &hosts);
    let has_slots = |world: &World| world.gossip(hosts[0]).unwrap().size() > 0;
    world.run_until(Duration::from_secs(30), has_slots).unwrap();
    let mode = as_node(&mut world, hosts[0], &["CONFIG", "GET", "sync-replication"]);
    assert!(mode.contains("yes"), "{mode}");
    await_founded(&mut world);
    assert_eq!(shard_sizes(&world, hosts[0]), [3, 3]);
    let owner = world.owner_of(b"key").unwrap();
    wait_for(&mut world, "a write", |it| {
        text(it, owner, &["SET", "key", "1"]) == "OK"
    });
    assert_eq!(world.replication_info(owner, "sync_state").unwrap(), "ok");
}

#[test]
fn silent_seed_delays_founding_and_clients_are_refused_meanwhile() {
    let mut world = unfounded(6, 4, 4, NO_DELAY);
    let hosts = world.hosts();
    start(&mut world, &hosts[..3]);
    expect_obstacle(
        &mut world,
        hosts[0],
        "nodes (10.0.0.4:7000) does not answer",
    );
    for host in &hosts[..3] {
        assert_eq!(field(&mut world, *host, "cluster_id"), None);
        assert!(text(&mut world, *host, &["PING"]).starts_with("-LOADING"));
    }
    run_secs(&mut world, 60);
    start(&mut world, &hosts[3..]);
    await_founded(&mut world);
    assert_eq!(shard_sizes(&world, hosts[0]), [2, 2]);
}

/// Founds a cluster, and calls `interrupt` at one of `moments`, in milliseconds, in each run.
fn interrupt_founding(moments: impl IntoIterator<Item = u64>, interrupt: impl Fn(&mut World, u64)) {
    for (seed, millis) in (0..).zip(moments) {
        let mut world = unfounded(seed, 5, 5, NO_DELAY);
        let hosts = world.hosts();
        start(&mut world, &hosts);
        world.run_for(Duration::from_millis(millis)).unwrap();
        interrupt(&mut world, seed);
        await_founded(&mut world);
        let running = Vec::from_iter(hosts.into_iter().filter(|it| world.is_running(*it)));
        common_id(&mut world, &running);
        let shards = shard_sizes(&world, running[0]).len();
        assert_eq!(shards, 2, "seed {seed}");
    }
}

fn lose_power(world: &mut World, seed: u64) {
    let hosts = match seed % 2 {
        0 => world.hosts(),
        _ => vec![HostId(seed as u32 / 2 % 3)],
    };
    hosts.iter().for_each(|it| world.crash(*it, Loss::Torn));
    start(world, &hosts);
}

#[test]
fn founding_resumes_after_a_power_failure() {
    interrupt_founding([308, 450], lose_power);
}

#[test]
#[ignore = "slow"]
fn founding_resumes_after_a_power_failure_at_any_point() {
    interrupt_founding(
        (0..800).step_by(22).skip(8).take(16).chain([1000, 1400]),
        lose_power,
    );
}

#[test]
#[ignore = "slow"]
fn another_voter_completes_the_layout_that_a_failed_voter_has_begun() {
    for seed in 0..4 {
        let mut world = unfounded(seed, 7, 7, NO_DELAY);
        let hosts = world.hosts();
        start(&mut world, &hosts);
        let has_begun = |world: &World| {
            let mut nodes = hosts.iter().map(|it| world.gossip(*it).unwrap());
            nodes.any(|it| {
                if seed % 2 == 0 {
                    it.myself().is_replica()
                } else {
                    it.size() > 0
                }
            })
        };
        world.run_until(Duration::from_secs(30), has_begun).unwrap();
        let leader = *hosts[..3]
            .iter()
            .min_by_key(|it| world.id_of(**it))
            .unwrap();
        world.crash(leader, Loss::Nothing);
        let witness = hosts[6];
        wait_for(&mut world, "the layout", |world| {
            world.is_healthy() && field(world, witness, "cluster_membership_detail").is_none()
        });
    }
}

#[test]
fn cofounder_that_is_wiped_while_founding_is_replaced() {
    let mut world = unfounded(7, 3, 3, NO_DELAY);
    let hosts = world.hosts();
    start(&mut world, &hosts);
    let has_met = |world: &World| known_nodes(world, hosts[2]) > 1;
    world.run_until(Duration::from_secs(30), has_met).unwrap();
    world.crash(hosts[2], Loss::Nothing);
    world.replace_disk(hosts[2], None);
    start(&mut world, &hosts);
    await_founded(&mut world);
    assert_eq!(known_nodes(&world, hosts[0]), 3);
}

#[test]
fn founders_need_a_hard_reset_if_the_first_is_wiped_while_founding() {
    let mut world = unfounded(8, 3, 3, NO_DELAY);
    let hosts = world.hosts();
    start(&mut world, &hosts);
    await_field(&mut world, hosts[1], "cluster_membership", "founding");
    world.crash(hosts[0], Loss::Nothing);
    world.replace_disk(hosts[0], None);
    start(&mut world, &hosts);
    expect_obstacle(&mut world, hosts[1], "the first founder has lost its files");
    assert_eq!(field(&mut world, hosts[0], "cluster_id"), None);
    for host in &hosts[1..] {
        assert_eq!(
            as_node(&mut world, *host, &["CLUSTER", "RESET", "HARD"]),
            "OK"
        );
    }
    await_founded(&mut world);
}

#[test]
fn founders_that_lose_nodes_conf_found_no_second_cluster() {
    let mut world = founded(9, 3, 3, NO_DELAY);
    let hosts = world.hosts();
    let id = common_id(&mut world, &hosts);
    for host in &hosts {
        world.crash(*host, Loss::Nothing);
        world.remove_nodes_conf(*host);
    }
    start(&mut world, &hosts);
    expect_obstacle(
        &mut world,
        hosts[0],
        "no seed is a member of this node's cluster",
    );
    assert_eq!(common_id(&mut world, &hosts), id);
    assert_eq!(known_nodes(&world, hosts[0]), 1);
}

#[test]
fn damaged_cluster_id_file_prevents_the_start_without_seeds() {
    let mut world = founded(10, 3, 3, NO_DELAY);
    world.crash(HostId(2), Loss::Nothing);
    world.truncate_file(HostId(2), "nodes.conf.cluster-id", 30);
    world.append_conf(HostId(2), "\ncluster-seeds \"\"\ncluster-founders \"\"\n");
    let error = world.restart(HostId(2)).unwrap_err().to_string();
    assert!(
        error.contains("nodes.conf.cluster-id: the file is damaged"),
        "{error}"
    );
    world.remove_file(HostId(2), "nodes.conf.cluster-id");
    start(&mut world, &[HostId(2)]);
    await_field(&mut world, HostId(2), "cluster_id", "");
    await_joined(&mut world, HostId(2), HostId(0));
}

#[test]
fn wiped_first_founder_joins_at_its_old_address() {
    let mut world = founded(11, 4, 4, NO_DELAY);
    world.crash(HostId(0), Loss::Nothing);
    world.replace_disk(HostId(0), None);
    start(&mut world, &[HostId(0)]);
    await_joined(&mut world, HostId(0), HostId(3));
}

#[test]
fn lost_meet_is_repeated() {
    let mut world = founded(12, 4, 3, &format!("{NO_DELAY}enable-debug-command yes"));
    let hosts = world.hosts();
    let drop_packets = |world: &mut World, kind| {
        for host in &hosts[..3] {
            assert_eq!(
                text(world, *host, &["DEBUG", "DROP-CLUSTER-PACKET-FILTER", kind]),
                "OK"
            );
        }
    };
    drop_packets(&mut world, "2");
    start(&mut world, &hosts);
    expect_obstacle(
        &mut world,
        hosts[3],
        "waiting for the others on the cluster bus",
    );
    assert_eq!(
        field(&mut world, hosts[3], "cluster_membership").unwrap(),
        "joining"
    );
    assert!(text(&mut world, hosts[3], &["PING"]).starts_with("-LOADING"));
    drop_packets(&mut world, "-1");
    await_joined(&mut world, hosts[3], hosts[0]);
}

#[test]
fn node_that_has_crashed_in_its_handshake_joins() {
    let (host, member) = (HostId(3), HostId(0));
    let has_met = |world: &World| {
        world
            .nodes_conf(host)
            .is_some_and(|it| it.contains("10.0.0.1:"))
    };
    // The member may finish its half of the handshake before the host has saved its own.
    let crash_in_handshake = |seed| {
        let mut world = founded(seed, 4, 3, NO_DELAY);
        start(&mut world, &[host]);
        world.run_until(Duration::from_secs(30), has_met).unwrap();
        let id = world.id_of(host).unwrap();
        world.crash(host, Loss::Nothing);
        run_secs(&mut world, 4);
        let is_unknown = world.gossip(member).unwrap().node(&id).is_none();
        is_unknown.then_some(world)
    };
    let mut world = (0..40).find_map(crash_in_handshake).unwrap();
    start(&mut world, &[host]);
    await_joined(&mut world, host, member);
}

#[test]
fn node_joins_without_asking_all_of_200_seeds() {
    let mut world = founded(13, 200, 3, NO_DELAY);
    let hosts = world.hosts();
    world.set_dns("nodes", &hosts);
    // A search of all seeds would then take 25 seconds.
    world
        .network_mut()
        .isolate(hosts[3], hosts[4..].iter().copied());
    let started = world.elapsed();
    start(&mut world, &hosts[3..4]);
    await_joined(&mut world, hosts[3], hosts[0]);
    let elapsed = world.elapsed() - started;
    assert!(elapsed < Duration::from_secs(6), "{elapsed:?}");
}

#[test]
fn node_with_another_secret_or_name_is_refused_and_changes_nothing() {
    for (line, reason) in [
        (
            "cluster-auth-secret fedcba9876543210fedcba9876543210\n",
            "different cluster-auth-secret",
        ),
        ("cluster-name invoices\n", "different cluster-name"),
    ] {
        let mut world = founded(14, 4, 3, NO_DELAY);
        let before = world.nodes_conf(HostId(0)).map(|it| it.lines().count());
        world.append_conf(HostId(3), line);
        start(&mut world, &[HostId(3)]);
        expect_obstacle(&mut world, HostId(3), reason);
        assert_eq!(
            world.nodes_conf(HostId(0)).map(|it| it.lines().count()),
            before
        );
        assert_eq!(
            (known_nodes(&world, HostId(3)), world.files(HostId(3))),
            (1, vec![])
        );
    }
}

/// Returns two clusters with one name and one secret, on the machines 0 to 2 and 3 to 5.
fn two_clusters() -> World {
    let mut world = founded(15, 7, 3, NO_DELAY);
    let hosts = world.hosts();
    world.set_dns("others", &hosts[3..6]);
    for host in &hosts[3..6] {
        // Arbiters serve no slots, for which the simulator allows only one cluster.
        world.append_conf(*host, "cluster-arbiter yes\n");
        world.append_conf(
            *host,
            "cluster-seeds others\ncluster-founders node-3 node-4 node-5\n",
        );
    }
    start(&mut world, &hosts[3..6]);
    await_field(&mut world, hosts[5], "cluster_membership", "member");
    world
}

#[test]
fn meet_between_clusters_with_one_name_and_secret_is_refused_and_changes_nothing() {
    let mut world = two_clusters();
    let hosts = world.hosts();
    run_secs(&mut world, 1);
    world.enable_traces();
    for (host, other) in [(hosts[0], hosts[3]), (hosts[4], hosts[1])] {
        let meet = ["CLUSTER", "MEET", &other.ip().to_string(), "7000"];
        assert_eq!(text(&mut world, host, &meet), "OK");
    }
    run_secs(&mut world, 3);
    assert!(hosts[..6].iter().all(|it| known_nodes(&world, *it) == 3));
    for index in [0, 4] {
        let log = &world.trace(hosts[index]).unwrap().log;
        assert!(log.iter().any(|it| it.contains("or cluster ID")), "{log:?}");
    }
}

#[test]
fn two_clusters_behind_the_seeds_stay_apart() {
    let mut world = two_clusters();
    let hosts = world.hosts();
    world.set_dns("nodes", &hosts);
    start(&mut world, &hosts[6..]);
    expect_obstacle(&mut world, hosts[6], "joins neither");
    assert_eq!(field(&mut world, hosts[6], "cluster_id"), None);

    world.crash(hosts[5], Loss::Nothing);
    world.remove_nodes_conf(hosts[5]);
    world.append_conf(
        hosts[5],
        "cluster-seeds node-0\ncluster-founders node-0 node-1 node-2\n",
    );
    start(&mut world, &hosts[5..6]);
    expect_obstacle(&mut world, hosts[5], "but the seeds lead to the cluster");
    assert_eq!(known_nodes(&world, hosts[0]), 3);
}

#[test]
fn node_without_founders_serves_once_the_seeds_show_no_cluster_and_joins_later() {
    let mut world = World::stopped(16, options(5, "cluster-seeds nodes"));
    let hosts = world.hosts();
    world.set_dns("nodes", &hosts);
    world.enable_traces();
    start(&mut world, &hosts[..4]);
    assert!(text(&mut world, hosts[0], &["PING"]).starts_with("-LOADING"));
    await_field(&mut world, hosts[0], "cluster_membership", "alone");
    start(&mut world, &hosts[4..]);
    let started = world.elapsed();
    await_field(&mut world, hosts[4], "cluster_membership", "alone");
    assert!(world.elapsed() - started < Duration::from_secs(1));

    assert_eq!(
        text(&mut world, hosts[4], &["CLUSTER", "ADDSLOTS", "1"]),
        "OK"
    );
    for host in &hosts[1..3] {
        let ip = host.ip().to_string();
        assert_eq!(
            text(&mut world, hosts[0], &["CLUSTER", "MEET", &ip, "7000"]),
            "OK"
        );
    }
    run_secs(&mut world, 3);
    let ids = [0, 1, 2].map(|it| world.id_of(hosts[it]).unwrap());
    let command = [
        "CLUSTER",
        "ADDVOTER",
        ids[0].as_str(),
        ids[1].as_str(),
        ids[2].as_str(),
    ];
    assert_eq!(text(&mut world, hosts[0], &command), "OK");
    await_joined(&mut world, hosts[3], hosts[0]);
    expect_obstacle(&mut world, hosts[4], "has keys or slots of its own");
    assert_eq!(known_nodes(&world, hosts[0]), 4);
    assert_eq!(world.gossip(hosts[0]).unwrap().size(), 0);
}

#[test]
fn new_voters_register_the_stored_id_after_resetvoters() {
    let mut world = founded(17, 4, 3, NO_DELAY);
    let hosts = world.hosts();
    let id = common_id(&mut world, &hosts[..3]);
    for host in &hosts[..3] {
        assert_eq!(text(&mut world, *host, &["CLUSTER", "RESETVOTERS"]), "OK");
    }
    run_secs(&mut world, 3);
    world.add_voters(&hosts[..3]).unwrap();
    start(&mut world, &hosts);
    await_joined(&mut world, hosts[3], hosts[0]);
    assert_eq!(common_id(&mut world, &hosts), id);
}

#[test]
fn reset_node_stays_out_until_it_restarts_and_then_joins_as_a_new_node() {
    let mut world = founded(18, 4, 4, &format!("{NO_DELAY}cluster-autopilot-shards 1"));
    let (host, old) = (HostId(3), world.id_of(HostId(3)).unwrap());
    assert_eq!(text(&mut world, host, &["CLUSTER", "RESET", "SOFT"]), "OK");
    assert!(world.forget_node(old).unwrap());
    run_secs(&mut world, 20);
    assert_eq!(
        field(&mut world, host, "cluster_membership").unwrap(),
        "out"
    );
    assert_eq!(text(&mut world, host, &["PING"]), "PONG");
    assert_eq!(known_nodes(&world, HostId(0)), 3);
    world.crash(host, Loss::Nothing);
    start(&mut world, &[host]);
    await_joined(&mut world, host, HostId(0));
    assert_ne!(world.id_of(host), Some(old));
}

/// Returns two shards with `lines`, and a primary that has a key on its disk, but no vote.
fn with_stored_key(seed: u64, lines: &str) -> (World, HostId, String) {
    let durable = "cluster-autopilot-shards 2\nappendonly yes\nappendfsync always";
    let mut world = founded(seed, 7, 7, &format!("{NO_DELAY}{durable}\n{lines}"));
    let host = HostId(6);
    assert_eq!(text(&mut world, host, &["CLUSTER", "FAILOVER"]), "OK");
    let mut keys = (0..20).map(|it| format!("key{it}"));
    run_secs(&mut world, 6);
    let key = keys
        .find(|it| world.owner_of(it.as_bytes()) == Some(host))
        .unwrap();
    assert_eq!(text(&mut world, host, &["SET", &key, "1"]), "OK");
    run_secs(&mut world, 1);
    (world, host, key)
}

/// Stops `host`, forgets it after the failover, and starts it again.
fn return_forgotten(world: &mut World, host: HostId, key: &str) {
    let old = world.id_of(host).unwrap();
    world.crash(host, Loss::Nothing);
    wait_for(world, "the failover", |world| {
        world.owner_of(key.as_bytes()).is_some_and(|it| it != host) && world.is_healthy()
    });
    wait_for(world, "the removal", |world| {
        world.forget_node(old).unwrap()
    });
    start(world, &[host]);
}

#[test]
#[ignore = "slow"]
fn forgotten_node_deletes_its_keys_and_joins_as_a_new_node() {
    for lines in [
        "cluster-autopilot yes",
        "cluster-autopilot yes\nsync-replication yes",
    ] {
        let (mut world, host, key) = with_stored_key(19, lines);
        let old = world.id_of(host);
        return_forgotten(&mut world, host, &key);
        wait_for(&mut world, "the reset", |world| world.id_of(host) != old);
        await_joined(&mut world, host, HostId(0));
        let owner = world.owner_of(key.as_bytes()).unwrap();
        assert_eq!(text(&mut world, owner, &["GET", &key]), "1");
    }
}

#[test]
#[ignore = "slow"]
fn forgotten_node_that_crashes_during_its_reset_joins_again() {
    let (mut world, host, key) = with_stored_key(19, "cluster-autopilot yes");
    let old = world.id_of(host).unwrap();
    return_forgotten(&mut world, host, &key);
    let deadline = world.elapsed() + Duration::from_secs(60);
    while world.id_of(host) == Some(old) && world.elapsed() < deadline {
        world.run_for(Duration::from_micros(100)).unwrap();
    }
    world.crash(host, Loss::Nothing);
    start(&mut world, &[host]);
    await_joined(&mut world, host, HostId(0));
    let is_saved = |(name, _): &(String, usize)| name.contains(old.as_str());
    assert!(world.files(host).iter().any(is_saved));
}

#[test]
#[ignore = "slow"]
fn forgotten_node_waits_for_the_slow_replies_of_members_that_it_suspects() {
    let lines =
        "cluster-autopilot yes\ncluster-autopilot-shards 1\nappendonly yes\nappendfsync always";
    let mut world = founded(29, 4, 4, &format!("{NO_DELAY}{lines}"));
    let (host, old) = (HostId(3), world.id_of(HostId(3)));
    let owner = world.owner_of(b"k").unwrap();
    assert_eq!(text(&mut world, owner, &["SET", "k", "1"]), "OK");
    run_secs(&mut world, 1);
    world.crash(host, Loss::Nothing);
    wait_for(&mut world, "the removal", |it| {
        it.forget_node(old.unwrap()).unwrap()
    });
    // The members refuse the node until it suspects them, and then accept it only as a client.
    let (port, bus_port) = (7000, 17000);
    let members = [0, 1, 2].map(HostId);
    for member in members {
        world.network_mut().unlisten(member, port);
        world.network_mut().unlisten(member, bus_port);
    }
    start(&mut world, &[host]);
    run_secs(&mut world, 20);
    assert_eq!(world.id_of(host), old);
    let faults = world.network_mut().faults_mut();
    faults.delay_min = Duration::from_millis(100);
    faults.delay_max = faults.delay_min;
    for member in members {
        world.network_mut().listen(member, port);
    }
    wait_for(&mut world, "the reset", |world| world.id_of(host) != old);
}

#[test]
#[ignore = "slow"]
fn forgotten_voter_joins_again_after_the_other_voters_were_replaced() {
    let lines = "cluster-autopilot yes\ncluster-autopilot-shards 1\ncluster-autopilot-grace 2";
    for replaced in [2, 3] {
        let mut world = founded(23, 6, 6, &format!("{NO_DELAY}{lines}"));
        let (hosts, old) = (world.hosts(), world.id_of(HostId(0)));
        for host in &hosts[..replaced] {
            let id = world.id_of(*host).unwrap();
            world.crash(*host, Loss::Nothing);
            wait_for(&mut world, "the removal", |world| {
                let mut views = hosts.iter().filter_map(|it| world.gossip(*it));
                views.all(|it| it.node(&id).is_none())
            });
        }
        start(&mut world, &hosts[..1]);
        wait_for(&mut world, "the reset", |it| it.id_of(hosts[0]) != old);
        await_joined(&mut world, hosts[0], hosts[5]);
    }
}

#[test]
#[ignore = "slow"]
fn forgotten_node_keeps_its_keys_without_the_autopilot() {
    let (mut world, host, key) = with_stored_key(20, "");
    return_forgotten(&mut world, host, &key);
    expect_obstacle(&mut world, host, "cluster-autopilot is off");
    assert_eq!(
        field(&mut world, host, "cluster_membership").unwrap(),
        "out"
    );
    assert_eq!(as_node(&mut world, host, &["DBSIZE"]), "1");
}

#[test]
#[ignore = "slow"]
fn forgotten_node_saves_the_keys_of_slots_that_were_given_away_empty() {
    let (mut world, host, key) = with_stored_key(21, "cluster-autopilot yes");
    let gossip = world.gossip(host).unwrap();
    let (shard, slots) = (gossip.my_shard(), gossip.slots_of(&gossip.my_id()));
    let is_lost = |it: &HostId| world.gossip(*it).unwrap().my_shard() == shard;
    let (lost, kept): (Vec<_>, Vec<_>) = world.hosts().into_iter().partition(is_lost);
    let is_primary = |it: &&HostId| world.gossip(**it).unwrap().myself().is_primary();
    let owner = *kept.iter().find(is_primary).unwrap();
    let ids = Vec::from_iter(lost.iter().filter_map(|it| world.id_of(*it)));
    world.add_voters(&kept).unwrap();
    for id in &ids {
        text(&mut world, owner, &["CLUSTER", "DELVOTER", id.as_str()]);
    }
    lost.iter().for_each(|it| world.crash(*it, Loss::Nothing));
    run_secs(&mut world, 6);
    let range = slots.ranges().next().unwrap();
    let [first, last] = [range.start(), range.end()].map(ToString::to_string);
    for command in ["DELSLOTSRANGE", "ADDSLOTSRANGE"] {
        assert_eq!(
            text(&mut world, owner, &["CLUSTER", command, &first, &last]),
            "OK"
        );
    }
    for id in ids {
        wait_for(&mut world, "the removal", |world| {
            world.forget_node(id).unwrap()
        });
    }
    wait_for(&mut world, "a new key", |it| {
        text(it, owner, &["SET", &key, "2"]) == "OK"
    });
    start(&mut world, &[host]);
    let file = format!("forgotten-{}.rdb", world.id_of(host).unwrap());
    await_joined(&mut world, host, owner);
    assert_eq!(crate::set_aside::keys_in(&mut world, host, &file), 1);
}

#[test]
#[ignore = "slow"]
fn node_that_is_forgotten_while_it_runs_joins_later_than_one_that_was_cut_off() {
    let lines = format!("{NO_DELAY}cluster-autopilot yes\ncluster-autopilot-shards 1");
    let mut world = founded(22, 5, 5, &lines);
    let hosts = world.hosts();
    run_secs(&mut world, 10);
    let [removed, cut_off] = [3, 4].map(|it| world.id_of(hosts[it]).unwrap());
    world
        .network_mut()
        .isolate(hosts[4], hosts[..4].iter().copied());
    run_secs(&mut world, 6);
    let operator = super::login::log_in(&mut world, hosts[4], super::SECRET);
    world.request(operator, &["CLUSTER", "FORGET", removed.as_str()]);
    for id in [removed, cut_off] {
        assert!(world.forget_node(id).unwrap());
    }
    world.network_mut().heal();
    await_field(
        &mut world,
        hosts[3],
        "cluster_membership_detail",
        "while it was running",
    );
    await_joined(&mut world, hosts[4], hosts[0]);
    assert_eq!(world.id_of(hosts[3]), Some(removed));
    assert_ne!(world.id_of(hosts[4]), Some(cut_off));
    await_joined(&mut world, hosts[3], hosts[0]);
    assert_ne!(world.id_of(hosts[3]), Some(removed));
}

#[test]
#[ignore = "slow"]
fn node_that_is_forgotten_while_it_runs_joins_once_the_cluster_has_the_autopilot() {
    let mut world = founded(22, 4, 4, &format!("{NO_DELAY}cluster-autopilot-shards 1"));
    let (member, host) = (HostId(0), HostId(3));
    run_secs(&mut world, 10);
    let removed = world.id_of(host).unwrap();
    assert!(world.forget_node(removed).unwrap());
    await_field(
        &mut world,
        host,
        "cluster_membership_detail",
        "stays out until it restarts",
    );
    let enable = ["CLUSTER", "CONFIG-SET", "cluster-autopilot", "yes"];
    assert_eq!(text(&mut world, member, &enable), "OK");
    wait_for(&mut world, "the reset", |it| {
        it.id_of(host) != Some(removed)
    });
    await_joined(&mut world, host, member);
}

#[test]
#[ignore = "slow"]
fn node_with_keys_but_no_cluster_files_accepts_no_revoked_password() {
    let (mut world, host, _) = with_stored_key(23, "user app on >revoked +@all ~*");
    assert_eq!(text(&mut world, host, &["ACL", "DELUSER", "app"]), "1");
    for lines in ["", "\ncluster-founders \"\"\n"] {
        world.crash(host, Loss::Nothing);
        world.lose_files(host, |path| path.contains("nodes.conf"));
        world.append_conf(host, lines);
        start(&mut world, &[host]);
        for _ in 0..60 {
            let reply = text(&mut world, host, &["AUTH", "app", "revoked"]);
            assert!(reply.starts_with("-LOADING"), "{reply}");
            world.run_for(Duration::from_millis(100)).unwrap();
        }
        await_field(&mut world, host, "cluster_refusing_clients", "has keys");
        assert_eq!(as_node(&mut world, host, &["DBSIZE"]), "1");
    }
}

#[test]
fn seed_name_without_a_dns_reply_does_not_prevent_a_join() {
    let mut world = founded(1, 4, 3, "");
    world.append_conf(HostId(3), "\ncluster-seeds db.unanswered nodes\n");
    start(&mut world, &[HostId(3)]);
    await_joined(&mut world, HostId(3), HostId(0));
}

#[test]
fn founder_recognizes_itself_at_the_address_from_debians_hosts_file() {
    let mut world = unfounded(1, 3, 3, "");
    let hosts = world.hosts();
    for host in &hosts {
        let line = "\ncluster-founders node-0 node-1 node-2\n";
        world.append_conf(
            *host,
            &line.replace(&format!("node-{}", host.0), "127.0.1.1"),
        );
    }
    start(&mut world, &hosts);
    await_founded(&mut world);
}

#[test]
fn arbiter_without_the_libraries_does_not_delay_the_first_document() {
    for arbiter in 0..3 {
        let mut world = World::stopped(1, options(3, ""));
        let hosts = world.hosts();
        world.append_conf(hosts[arbiter], "\ncluster-arbiter yes\n");
        start(&mut world, &hosts);
        run_secs(&mut world, 1);
        let code = "#!lua name=lib\nredis.register_function('one', function() return 1 end)";
        for host in hosts.iter().filter(|it| **it != hosts[arbiter]) {
            assert_eq!(
                as_node(&mut world, *host, &["FUNCTION", "LOAD", code]),
                "lib"
            );
            let ip = hosts[arbiter].to_string();
            as_node(&mut world, *host, &["CLUSTER", "MEET", &ip, "7000"]);
        }
        run_secs(&mut world, 5);
        world.add_voters(&hosts).unwrap();
        let witness = hosts[(arbiter + 1) % 3];
        await_field(&mut world, witness, "cluster_libraries_version", "1");
        assert!(as_node(&mut world, witness, &["FUNCTION", "LIST"]).contains("one"));
    }
}
