//! What nodes say to each other on the bus, as a committed table. Virtual time makes it the same on every machine, so a change of
//! it is a change of behaviour: look at it, then bless it.
//!
//! Large clusters take long, so only their beginning is compared unless somebody asks for more:
//! `SHOAL_NODES=300 cargo test --release -p shoal-sim --test sim traffic::` compares the rows of up to 300 nodes.

use core::time::Duration;

use shoal_sim::{HostId, Loss, Options, Traffic, World};

const GOLDEN: &str = include_str!("traffic.txt");

/// How many nodes a cluster has at most that is compared without being asked for.
const NODES: u32 = 30;

/// How long nodes get used to what has happened, and then how long they are listened to. A second of a thousand
/// nodes takes long, so they get fewer.
const fn period(nodes: u32) -> Duration {
    Duration::from_secs(if nodes < 1000 { 20 } else { 5 })
}

#[test]
fn nodes_with_rosters_say_as_much_as_ever() {
    compare("rosters", "hz 1\n");
}

#[test]
fn nodes_with_the_rule_of_redis_say_as_much_as_ever() {
    compare("redis", "hz 1\ncluster-rosters no\n");
}

/// Measures the rows of a rule anew.
fn compare(rule: &str, conf: &str) {
    let most = std::env::var("SHOAL_NODES").map_or(Ok(NODES), |text| text.parse());
    let most: u32 = most.expect("SHOAL_NODES is a number");
    let (mut golden, mut measured) = (Vec::new(), Vec::new());
    for line in GOLDEN.lines().filter(|line| !line.starts_with('#')) {
        let mut words = line.split_whitespace();
        let nodes: u32 = words
            .next()
            .and_then(|word| word.parse().ok())
            .expect("nodes");
        if words.next() == Some(rule) && nodes <= most {
            golden.push(line.to_owned());
            measured.push(format!("{nodes:>6}  {rule:<7}{}", rates(nodes, conf)));
        }
    }
    assert!(!golden.is_empty(), "nothing is compared");
    assert!(golden == measured, "measured:\n{}", measured.join("\n"));
}

/// What a node says in a second: while nothing happens, and while every tenth node is down.
fn rates(nodes: u32, conf: &str) -> String {
    let options = Options {
        nodes,
        // Founded nodes have no data because there is none.
        conf: format!("{conf}cluster-lost-data-patience 0\n"),
        ..Options::default()
    };
    let shards = u16::try_from(nodes / 2).expect("a small number");
    let mut world = World::founded(1, options, shards).expect("it starts");
    let minutes = Duration::from_secs(120);
    world.run_until(minutes, World::is_well).expect("all agree");
    let idle = rate(&mut world, nodes, period(nodes));
    let down: Vec<HostId> = (0..nodes).step_by(10).map(HostId).collect();
    for host in &down {
        world.crash(*host, Loss::Nothing);
    }
    let running = nodes - u32::try_from(down.len()).expect("a small number");
    idle + &rate(&mut world, running, period(nodes))
}

fn rate(world: &mut World, nodes: u32, period: Duration) -> String {
    world.run_for(period).expect("every rule holds");
    let before = world.traffic();
    world.run_for(period).expect("every rule holds");
    let Traffic { packets, bytes, .. } = world.traffic().since(before);
    let all = u64::from(nodes) * period.as_secs();
    let tenths = packets * 10 / all;
    format!("  {:>6}.{} {:>8}", tenths / 10, tenths % 10, bytes / all)
}
