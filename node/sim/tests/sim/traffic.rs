//! Compares cluster bus traffic with the baseline in `traffic.txt`. Virtual time makes the results
//! identical on every machine, so review any difference as a behavior change before updating the
//! file.
//!
//! Large clusters are slow, so only the small ones run by default. To compare up to 300 nodes, run
//! `SHOAL_NODES=300 cargo test --release -p shoal-sim --test sim traffic:: -- --include-ignored`.

use core::time::Duration;

use shoal_sim::{HostId, Loss, Options, Traffic, World};

const GOLDEN: &str = include_str!("traffic.txt");

/// The largest cluster that is compared by default.
const NODES: u32 = 30;

/// Returns the length of both the warm-up and the measurement. It is shorter for slow, large
/// clusters.
const fn period(nodes: u32) -> Duration {
    Duration::from_secs(if nodes < 1000 { 20 } else { 5 })
}

/// `cluster-rosters` is enabled by default.
#[test]
fn cluster_bus_sends_the_expected_number_of_packets_and_bytes_per_second() {
    compare("rosters", "hz 1\n");
}

/// Runs with `cluster-rosters no`.
#[test]
#[ignore = "slow"]
fn redis_style_gossip_sends_the_expected_number_of_packets_and_bytes_per_second() {
    compare("redis", "hz 1\ncluster-rosters no\n");
}

/// Measures the traffic for each line of `traffic.txt` that has the heartbeat mode `mode`, and
/// compares it with the value in that line.
fn compare(mode: &str, conf: &str) {
    let most = std::env::var("SHOAL_NODES").map_or(Ok(NODES), |text| text.parse());
    let most: u32 = most.expect("SHOAL_NODES is a number");
    let (mut golden, mut measured) = (Vec::new(), Vec::new());
    for line in GOLDEN.lines().filter(|line| !line.starts_with('#')) {
        let mut words = line.split_whitespace();
        let nodes: u32 = words
            .next()
            .and_then(|word| word.parse().ok())
            .expect("nodes");
        if words.next() == Some(mode) && nodes <= most {
            golden.push(line.to_owned());
            measured.push(format!("{nodes:>6}  {mode:<7}{}", rates(nodes, conf)));
        }
    }
    assert!(!golden.is_empty(), "nothing is compared");
    assert!(golden == measured, "measured:\n{}", measured.join("\n"));
}

/// Formats packets and bytes per node per second, when idle and with every tenth node down.
fn rates(nodes: u32, conf: &str) -> String {
    let options = Options {
        nodes,
        // The nodes start with slots but without data. Set `cluster-lost-data-patience 0`, so that
        // the primaries do not treat this as data loss and wait for a replica to take over.
        // A comparison of the copies would draw other random delays for the bus.
        conf: format!("{conf}cluster-lost-data-patience 0\nrepl-compare-interval 0\n"),
        ..Options::default()
    };
    let shards = u16::try_from(nodes / 2).expect("a small number");
    let mut world = World::preconfigured(1, options, shards).expect("the nodes start");
    let minutes = Duration::from_secs(120);
    world
        .run_until(minutes, World::is_fully_healthy)
        .expect("the cluster becomes healthy");
    let idle = rate(&mut world, nodes, period(nodes));
    let down: Vec<HostId> = (0..nodes).step_by(10).map(HostId).collect();
    for host in &down {
        world.crash(*host, Loss::Nothing);
    }
    let running = nodes - u32::try_from(down.len()).expect("a small number");
    idle + &rate(&mut world, running, period(nodes))
}

fn rate(world: &mut World, nodes: u32, period: Duration) -> String {
    world.run_for(period).expect("no invariant is violated");
    let before = world.traffic();
    world.run_for(period).expect("no invariant is violated");
    let Traffic { packets, bytes, .. } = world.traffic().since(before);
    let all = u64::from(nodes) * period.as_secs();
    let tenths = packets * 10 / all;
    format!("  {:>6}.{} {:>8}", tenths / 10, tenths % 10, bytes / all)
}
