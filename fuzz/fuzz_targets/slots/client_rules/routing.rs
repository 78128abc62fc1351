//! The node that gets a request, before and after a redirection.

use std::collections::BTreeSet;
use std::time::Duration;

use shoal_client::{Config, Destination, Frame, Request};

use super::draw::Draw;
use super::model::{Driver, Fault, Health, address, any_write, request, slot_of, transaction};
use super::{Rule, SECOND, TICK};

pub const RULES: &[Rule] = &[
    only_busy_connection_discredits_node,
    only_plain_reads_use_replicas,
    keyless_requests_use_responding_primary,
    moved_updates_map,
    ask_keeps_map,
    fourth_redirection_is_delayed,
    named_node_is_not_redirected,
    unsharded_database_has_one_slot,
];

fn only_plain_reads_use_replicas(draw: &mut Draw, config: &mut Config) {
    config.read_from_replicas = !draw.one_in(4);
    let mut driver = Driver::start(draw, config);
    let (key, primary, replicas) = draw.pick(&[("{a}1", 0, [2, 3]), ("{b}1", 1, [4, 4])]);
    let cursor = draw.maybe(|draw| draw.pick(&["SCAN", "HSCAN", "sscan", "ZSCAN", "CLUSTERSCAN"]));
    let command = format!("{} {key} subject", cursor.unwrap_or("GET"));
    let (other, publish) = (format!("GET {key}"), format!("SPUBLISH {key}"));
    let mut read = match draw.below(3) {
        0 => transaction(&[&publish, &command, &publish, &other]),
        _ => request(&command),
    };
    let [is_write, is_confirmed, follows_write] = [(); 3].map(|()| draw.one_in(4));
    if follows_write {
        driver.submit(any_write(draw, key));
    }
    if !is_write {
        read = read.read_only();
    }
    if is_confirmed {
        read = read.confirmed(1, SECOND);
    }
    let node = driver.run(read);
    let needs_primary = is_write || is_confirmed || follows_write || cursor.is_some();
    match config.read_from_replicas && !needs_primary {
        true => assert!(replicas.contains(&node)),
        false => assert_eq!(node, primary),
    }
    assert_eq!(driver.nodes("subject"), [node]);
    assert_eq!(
        driver.sent("WAIT").len(),
        usize::from(is_write && is_confirmed)
    );
    assert_eq!(driver.refreshes, []);
}

fn keyless_requests_use_responding_primary(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    let first = driver.run(request("TIME"));
    assert!(first < 2);
    driver.client.refresh(driver.now);
    driver.wait(config.min_refresh_interval);
    assert_eq!(*driver.client.keyless_node(), address(first));
    if draw.flag() {
        driver.cluster.health[first] = Health::Frozen;
        driver.submit(request("TIME"));
        driver.wait(config.late_after);
    } else {
        driver
            .client
            .avoid(driver.now, driver.link("TIME"), "unfit");
        driver.settle();
        assert_eq!(driver.refreshes.len(), 2);
    }
    driver.submit(request("DBSIZE"));
    driver.settle();
    assert_eq!(driver.nodes("DBSIZE"), [1 - first]);
}

fn moved_updates_map(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    let target = draw.pick(&[1, 2, 5]);
    driver.cluster.promote(target);
    driver.cluster.owners[0] = target;
    driver.fault("CLUSTER SLOTS", Fault::Hang);
    assert_eq!(driver.run(any_write(draw, "{a}1")), target);
    assert_eq!(driver.nodes("{a}1"), [0, target]);
    assert_eq!(driver.times("{a}1"), [Duration::ZERO; 2]);
    let owner = driver.client.slot_map().primary(slot_of("{a}"));
    assert_eq!(owner, Some(&address(target)));
    assert_eq!(driver.times("CLUSTER SLOTS"), [Duration::ZERO]);
    driver.resume();
    driver.run(any_write(draw, "{a}2"));
    assert_eq!(driver.nodes("{a}2"), [target]);
    assert_eq!(driver.nodes("ASKING"), [0_usize; 0]);
}

fn ask_keeps_map(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    let target = draw.pick(&[1, 5]);
    driver.cluster.migration = Some((target, BTreeSet::from(["{a}1".into()])));
    assert_eq!(driver.run(any_write(draw, "{a}1")), target);
    assert_eq!(driver.times("{a}1"), [Duration::ZERO; 2]);
    driver.run(any_write(draw, "{a}2"));
    assert_eq!(driver.nodes("{a}2"), [0]);
    assert_eq!(driver.nodes("ASKING"), [target]);
    assert_eq!(driver.refreshes, []);
}

fn fourth_redirection_is_delayed(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    let hops = 1 + draw.below(6);
    for code in draw.list(hops, |draw| draw.pick(&["MOVED", "ASK"])) {
        driver.refuse("{a}1", &format!("{code} {} {}", slot_of("{a}"), address(0)));
    }
    driver.run(any_write(draw, "{a}1"));
    let times = driver.times("{a}1");
    let delayed = times.windows(2).map(|pair| pair[1] >= pair[0] + TICK);
    assert!(delayed.eq((1..=hops).map(|hop| hop > 3)), "{times:?}");
    assert_eq!(driver.refreshes, []);
}

fn named_node_is_not_redirected(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    let (node, name) = (draw.pick(&[1, 5]), draw.pick(&["SET", "EVAL"]));
    let reply = driver.call(Request::new(
        Destination::node(address(node)),
        &[name, "{a}1"],
    ));
    let moved = format!("MOVED {} {}", slot_of("{a}"), address(0));
    assert_eq!(reply, Ok(Frame::error(&moved)));
    assert_eq!(driver.nodes("{a}1"), [node]);
    assert_eq!(driver.nodes("MULTI"), [0_usize; 0]);
}

fn unsharded_database_has_one_slot(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    for (is_unsharded, wrong, right) in [(true, 0, 1), (false, 1, 0)] {
        driver.cluster.is_unsharded = is_unsharded;
        driver.forget();
        driver.run(any_write(draw, "{a}1"));
        driver.run(any_write(draw, "{a}2"));
        assert_eq!(driver.nodes("{a}"), [wrong, right, right]);
    }
}

fn only_busy_connection_discredits_node(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    let (first, is_busy) = (driver.run(request("PUBLISH c")), draw.flag());
    assert_eq!(driver.nodes("HELLO"), [0_usize; 0]);
    if is_busy {
        driver.submit(request("TIME"));
    }
    driver.disconnect(driver.link("PUBLISH"));
    assert_eq!(*driver.client.keyless_node() == address(first), !is_busy);
}
