//! Failure detection: setting and clearing PFAIL and FAIL.

use std::collections::BTreeSet;
use std::time::Duration;

use shoal_gossip::Event;
use shoal_gossip::wire::Dialect;
use shoal_simnet::Faults;
use shoal_slots::{Epoch, Instant};

use crate::common::{Cluster, T, config, lossy};

#[test]
fn isolated_node_is_flagged_fail_by_all_others() {
    for seed in 0..200 {
        let mut cluster = Cluster::of_primaries(seed, 5, lossy(5));
        cluster.isolate(0);
        cluster.run_for(5 * T / 2);
        for n in 1..5 {
            assert!(
                cluster.sees_fail(n, 0),
                "node {n}, seed {seed}\n{}",
                cluster.dump_nodes()
            );
            for other in 1..5 {
                assert!(
                    !cluster.sees_fail(n, other),
                    "{n} flagged {other} FAIL, seed {seed}"
                );
            }
        }
        assert!(
            !cluster.nodes[0].has_flagged_fail(),
            "an isolated node must not flag any node FAIL"
        );
    }
}

#[test]
fn further_pings_do_not_delay_the_detection_of_a_failure() {
    let mut cluster = Cluster::of_primaries(1, 3, Faults::default());
    let id = cluster.id(0);
    cluster.isolate(0);
    for _ in 0..20 {
        for n in [1, 2] {
            cluster.call(n, |gossip, now| gossip.ping(now, id));
        }
        cluster.run_for(T / 8);
    }
    assert!(cluster.sees_fail(1, 0), "{}", cluster.dump_nodes());
}

#[test]
fn five_percent_packet_loss_causes_no_false_failures() {
    for seed in 0..20 {
        let mut cluster = Cluster::of_primaries(seed, 6, lossy(5));
        cluster.run_for(Duration::from_secs(120));
        for node in &cluster.nodes {
            assert!(!node.has_flagged_fail(), "seed {seed}");
        }
    }
}

/// This is the behavior with the default configuration.
#[test]
fn killed_node_is_flagged_fail_only_after_the_node_timeout_has_passed() {
    let mut cluster = Cluster::of_primaries(5, 4, Faults::default());
    cluster.kill(0);
    let took = cluster.run_until("failed", |c| (1..4).all(|n| c.sees_fail(n, 0)));
    assert!(took > T && took < 2 * T, "{took:?}");
}

#[test]
fn node_refusing_connections_is_flagged_fail_after_cluster_refused_timeout() {
    let timeout = Duration::from_millis(300);
    for seed in 0..20 {
        let mut cluster = Cluster::of_primaries(seed, 4, Faults::default());
        cluster.configure_all(|config| config.refused_timeout = Some(timeout));
        cluster.kill(0);
        let took = cluster.run_until("failed", |c| (1..4).all(|n| c.sees_fail(n, 0)));
        assert!(
            took >= timeout && took < timeout + Duration::from_millis(300),
            "{took:?}, seed {seed}"
        );
    }
}

#[test]
fn node_that_restarts_within_cluster_refused_timeout_is_not_flagged_fail() {
    for seed in 0..20 {
        let mut cluster = Cluster::of_primaries(seed, 4, lossy(5));
        cluster.configure_all(|config| config.refused_timeout = Some(Duration::from_millis(300)));
        // The node restarts within the refused timeout, so it must not be flagged.
        cluster.kill(0);
        cluster.run_for(Duration::from_millis(150));
        cluster.restart(0);
        cluster.run_for(Duration::from_secs(20));
        for (n, node) in cluster.nodes.iter().enumerate() {
            assert!(!node.has_flagged_fail(), "node {n}, seed {seed}");
        }
    }
}

#[test]
fn fail_flag_reaches_primaries_and_replicas_immediately() {
    for seed in 0..20 {
        let mut cluster = Cluster::with_replicas(seed, 3, Faults::default());
        cluster.isolate(1);
        cluster.run_until("failed somewhere", |c| {
            (0..6).any(|n| n != 1 && c.sees_fail(n, 1))
        });
        cluster.run_for(Duration::from_millis(5));
        for n in [0, 2, 3, 4, 5] {
            assert!(cluster.sees_fail(n, 1), "node {n}, seed {seed}");
        }
    }
}

#[test]
fn recovered_primary_stays_flagged_fail_for_two_node_timeouts_but_replica_does_not() {
    let mut cluster = Cluster::with_replicas(3, 3, Faults::default());
    for (n, least) in [(0, 2 * T), (4, Duration::ZERO)] {
        cluster.isolate(n);
        cluster.run_until("failed", |c| c.sees_fail(1, n));
        let failed_at = cluster.now;
        cluster.heal();
        cluster.run_until("recovered", |c| c.all(|c, m| !c.sees_fail(m, n)));
        let took = cluster.now - failed_at;
        assert!(took >= least && took < least + 2 * T, "node {n}: {took:?}");
    }
    cluster.run_until("ok", Cluster::is_ok);
}

#[test]
fn primary_of_a_single_shard_cluster_flags_a_dead_node_as_fail_on_its_own() {
    let mut cluster = Cluster::of_primaries(1, 1, Faults::default());
    let replica = cluster.join(config());
    cluster.kill(replica);
    cluster.run_until("failed", |c| c.sees_fail(0, replica));
}

#[test]
fn failure_reports_are_counted_and_expire() {
    let mut cluster = Cluster::of_primaries(1, 5, Faults::default());
    let victim = cluster.id(0);
    // Two of five voters suspect the node, which produces reports but no quorum.
    for n in [1, 2] {
        cluster.separate(0, n);
    }
    cluster.run_for(3 * T);
    let count =
        |c: &mut Cluster| c.command(4, |g, now| g.count_failure_reports(now, victim.as_str()));
    assert_eq!(count(&mut cluster), 2);
    assert!(!cluster.sees_fail(4, 0));
    cluster.heal();
    cluster.run_for(3 * T);
    assert_eq!(count(&mut cluster), 0);
}

/// Compares the median and worst time until all nodes flag an isolated node FAIL, over 20 seeds,
/// with the milliseconds recorded in `time_to_fail.txt`. Users would notice a change in these
/// times, so review any difference before updating the file.
#[test]
#[ignore = "slow"]
fn time_to_detect_a_failed_node_matches_the_expected_time_for_each_cluster_size() {
    let mut table = String::new();
    for size in [3, 5, 10] {
        for loss in [0, 5, 20] {
            let mut times: Vec<u128> = (0..20).map(|seed| time_to_fail(seed, size, loss)).collect();
            times.sort_unstable();
            table += &format!(
                "{size:>2} nodes {loss:>2}% loss: {:>4} {:>4}\n",
                times[10], times[19]
            );
        }
    }
    let golden = include_str!("../data/time_to_fail.txt");
    assert_eq!(table, golden, "measured:\n{table}");
}

fn time_to_fail(seed: u64, size: u32, loss: u8) -> u128 {
    let mut cluster = Cluster::of_primaries(seed, size, lossy(loss));
    cluster.run_for(Duration::from_millis(seed * 37 % 1000));
    cluster.isolate(0);
    let took = cluster.run_until("failed", |c| (1..size as usize).all(|n| c.sees_fail(n, 0)));
    took.as_millis()
}

/// Returns the times later than `after` at which node `n` dialed node `to`.
fn dial_times(cluster: &Cluster, n: usize, to: usize, after: Instant) -> Vec<Instant> {
    let wanted = cluster.nodes[to].host.to_string();
    let events = cluster.nodes[n].events.iter();
    events
        .filter(|(at, event)| {
            *at > after && matches!(event, Event::Connect { ip, .. } if *ip == wanted)
        })
        .map(|(at, _)| *at)
        .collect()
}

#[test]
fn dead_node_is_redialed_with_backoff_and_jitter() {
    let mut cluster = Cluster::of_primaries(9, 5, Faults::default());
    cluster.kill(0);
    let start = cluster.now;
    cluster.run_for(10 * T);
    let times: Vec<_> = (1..5).map(|n| dial_times(&cluster, n, 0, start)).collect();
    for times in &times {
        // The reconnect delay levels off between an eighth and a quarter of the node timeout, so
        // ten node timeouts contain about 40 to 80 attempts.
        assert!((40..=90).contains(&times.len()), "{times:?}");
    }
    assert!(times.windows(2).all(|pair| pair[0] != pair[1]));
    cluster.restart(0);
    let took = cluster.run_until("connected", |c| c.all(|c, n| n == 0 || c.knows_all(n)));
    assert!(took < Duration::from_millis(400), "{took:?}");
}

#[test]
fn saved_nodes_conf_shows_peer_as_disconnected_only_while_it_is_down() {
    let mut cluster = Cluster::of_primaries(9, 3, Faults::default());
    let disconnected = |cluster: &mut Cluster| {
        let text = cluster.nodes[1].gossip.text_to_save(Dialect::Redis72);
        text.matches(" disconnected").count()
    };
    assert_eq!(disconnected(&mut cluster), 0);
    cluster.kill(0);
    cluster.run_until("closed", |c| c.peer(1, 0).outbound.is_none());
    assert_eq!(disconnected(&mut cluster), 1);
    cluster.restart(0);
    cluster.run_for(T);
    assert_eq!(disconnected(&mut cluster), 0);
}

/// If a promoted replica kept its old FAIL flag, its own replicas would start an election
/// immediately, and its peers would report the cluster as down.
#[test]
fn failed_replica_loses_fail_flag_when_promoted() {
    for seed in 0..20 {
        let mut cluster = Cluster::with_replicas(seed, 3, Faults::default());
        cluster.isolate(3);
        cluster.run_until("replica flagged FAIL", |cluster| {
            cluster.all(|cluster, n| n == 3 || cluster.sees_fail(n, 3))
        });
        cluster.heal();
        cluster.call(3, |g, now| g.promote_self(now, Epoch(50)));
        let (elected, mut informed) = (cluster.id(3), BTreeSet::new());
        cluster.run_until("promotion known to all nodes", |cluster| {
            for n in [0, 1, 2, 4, 5] {
                let node = cluster.gossip(n).node(&elected).unwrap();
                if node.is_primary() && informed.insert(n) {
                    assert!(!node.is_failed(), "node {n}, seed {seed}");
                }
            }
            informed.len() == 5
        });
    }
}

#[test]
fn watching_nodes_share_their_pings_and_hear_from_each_other_within_350_ms() {
    let mut cluster = Cluster::with_replicas(1, 1, Faults::default());
    for n in 0..2 {
        let voters = shoal_gossip::Authority::Record(vec![cluster.id(0), cluster.id(1)]);
        cluster.call(n, |g, now| g.set_authority(now, voters));
    }
    cluster.configure_all(|config| config.node_timeout = 100 * T);
    cluster.run_for(2 * T);
    cluster.record(1);
    let end = cluster.clock().instant + Duration::from_secs(6);
    while cluster.step(end) {
        for (n, other) in [(0, 1), (1, 0)] {
            let heard = cluster.peer(n, other).data_received.unwrap();
            assert!(cluster.clock().instant.since(heard) <= Duration::from_millis(350));
        }
    }
    // The replica gets only the answers to its own pings.
    let packets = cluster.recorded().len();
    assert!((19..=21).contains(&packets), "{packets}");
}

#[test]
fn flagged_voter_of_another_shard_is_pinged_although_it_keeps_sending() {
    let mut cluster = Cluster::with_replicas(1, 1, Faults::default());
    let spare = cluster.add_node(config());
    cluster.meet(spare, 0);
    cluster.run_until("joined", |c| c.all(|c, n| c.knows_all(n)));
    let voters = Vec::from_iter((0..3).map(|n| cluster.id(n)));
    for n in 0..3 {
        let authority = shoal_gossip::Authority::Record(voters.clone());
        cluster.call(n, |gossip, now| gossip.set_authority(now, authority));
    }
    cluster.configure_all(|config| config.node_timeout = 100 * T);
    cluster.call(0, |gossip, _| gossip.set_quarantined(Some(voters[spare])));
    cluster.run_until("flagged", |c| !c.peer(0, spare).is_alive());
    cluster.run_for(2 * T);

    cluster.call(0, |gossip, _| gossip.set_quarantined(None));
    cluster.run_for(Duration::from_millis(500));
    assert!(cluster.peer(0, spare).is_alive());
}
