//! The time and the source of each refresh of the slot map.

use std::collections::BTreeSet;
use std::time::Duration;

use shoal_client::{Cause, Config, Event, Frame, NodeState};

use super::draw::Draw;
use super::model::{Driver, Fault, Health, address, request, slot_of};
use super::{Rule, SECOND, TICK};

pub const RULES: &[Rule] = &[
    seeds_are_tried_in_order,
    refreshes_are_spaced_and_rotate,
    unusable_map_is_skipped,
    new_primaries_are_checked,
    old_map_is_refreshed_on_demand,
];

fn seeds_are_tried_in_order(draw: &mut Draw, config: &mut Config) {
    let mut seeds = [0, 1, 2, 3, 4, 5];
    draw.shuffle(&mut seeds);
    config.seed_node = address(seeds[0]);
    config.extra_seed_nodes = vec![address(seeds[1]), address(seeds[2])];
    let mut driver = Driver::new(draw, config);
    let (failed, health) = (
        draw.below(4),
        draw.pick(&[Health::Down, Health::Unreachable]),
    );
    let health = if failed == 3 { Health::Down } else { health };
    seeds[..failed]
        .iter()
        .for_each(|node| driver.cluster.health[*node] = health);
    let end = config.late_after
        * if health == Health::Down {
            0
        } else {
            failed as u32
        };
    driver.wait(end);
    if failed < 3 {
        assert_eq!(driver.refreshes[0], Event::Refreshed);
        let query = &driver.sent("CLUSTER")[0];
        assert_eq!((query.node, query.at), (seeds[failed], end));
        return;
    }
    let cause = Cause::Disconnected(address(seeds[2]), "reset".into());
    assert_eq!(driver.refreshes, [Event::RefreshFailed(cause)]);
    // Without a map, a request goes to the seed that failed first.
    driver.cluster.health[seeds[0]] = Health::Up;
    driver.cluster.health[0] = Health::Up;
    assert_eq!(driver.run(request("SET {a}1")), 0);
    assert_eq!(driver.nodes("{a}1")[0], seeds[0]);
}

fn refreshes_are_spaced_and_rotate(draw: &mut Draw, config: &mut Config) {
    config.extra_seed_nodes.extend(draw.maybe(|_| address(5)));
    let mut driver = Driver::start(draw, config);
    let count = 5 + config.extra_seed_nodes.len() as u32;
    driver.client.refresh(driver.now);
    assert!(driver.client.is_refreshing());
    for _ in 1..count {
        driver.client.refresh(driver.now);
        driver.wait(config.min_refresh_interval);
        assert!(!driver.client.is_refreshing());
    }
    driver.wait(SECOND * 30);
    let expected = (0..count).map(|index| config.min_refresh_interval * index);
    assert_eq!(driver.times("CLUSTER"), Vec::from_iter(expected));
    assert_eq!(
        BTreeSet::from_iter(driver.nodes("CLUSTER")).len(),
        count as usize
    );
}

fn unusable_map_is_skipped(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    let (before, failed) = (driver.client.slot_map().clone(), 1 + draw.below(5));
    let all_empty = draw.one_in(3);
    for _ in 0..failed {
        let reply = draw.pick(&[Frame::error("ERR no"), Frame::array([]), Frame::Integer(1)]);
        let fault = draw.pick(&[Fault::Reply(reply), Fault::Close]);
        driver.fault(
            "CLUSTER",
            if all_empty {
                Fault::Reply(Frame::array([]))
            } else {
                fault
            },
        );
    }
    driver.client.refresh(driver.now);
    driver.settle();
    let asked = driver.nodes("CLUSTER");
    assert_eq!(BTreeSet::from_iter(&asked).len(), (failed + 1).min(5));
    assert_eq!(driver.refreshes.len(), 1);
    assert_eq!(driver.refreshes == [Event::Refreshed], failed < 5);
    assert!(*driver.client.slot_map() == before);

    // The next refresh avoids the failed nodes, and prefers the one that failed first.
    driver.forget();
    driver.client.refresh(driver.now);
    driver.wait(config.min_refresh_interval);
    let next = driver.nodes("CLUSTER")[0];
    assert!(if failed == 5 {
        next == asked[0]
    } else {
        !asked[..failed].contains(&next)
    });
}

fn new_primaries_are_checked(draw: &mut Draw, config: &mut Config) {
    let mut driver = Driver::start(draw, config);
    let (mut claimed, has_new_primary) = (driver.cluster.clone(), !draw.one_in(4));
    claimed.owners = if has_new_primary {
        [5, 1, 1, 1]
    } else {
        [1, 0, 1, 1]
    };
    driver.fault("CLUSTER SLOTS", Fault::Reply(claimed.map()));
    let (is_down, epoch) = (draw.flag(), draw.number(u64::MAX));
    let state = if is_down { "fail" } else { "ok" };
    let info = Frame::from(format!(
        "cluster_state:{state}\r\ncluster_my_epoch:{epoch}\r\n"
    ));
    let parsed = NodeState::parse(&info);
    assert_eq!((parsed.is_down, parsed.epoch), (is_down, Some(epoch)));
    let check = match draw.flag() {
        true => Fault::Reply(info),
        false if is_down => Fault::Close,
        false => Fault::Reply(Frame::error("NOPERM denied")),
    };
    driver.fault("CLUSTER INFO", check);
    let others = draw.maybe(|draw| draw.pick(&[Fault::Close, Fault::Hang]));
    for fault in others.iter().cycle().take(4) {
        driver.fault("CLUSTER SLOTS", fault.clone());
    }
    driver.client.refresh(driver.now);
    let is_owner_uncertain = has_new_primary && is_down;
    if is_owner_uncertain && matches!(others, Some(Fault::Hang)) {
        driver.wait(config.late_after * 4 - TICK);
        assert_eq!(driver.refreshes, []);
    }
    driver.wait(TICK);
    assert_eq!(driver.refreshes, [Event::Refreshed]);
    let checked = has_new_primary.then(|| driver.nodes("CLUSTER SLOTS")[0]);
    assert_eq!(driver.nodes("CLUSTER INFO"), Vec::from_iter(checked));
    let owner = if is_owner_uncertain && others.is_none() {
        0
    } else {
        claimed.owners[0]
    };
    assert_eq!(
        driver.client.slot_map().primary(slot_of("{a}")),
        Some(&address(owner))
    );
}

fn old_map_is_refreshed_on_demand(draw: &mut Draw, config: &mut Config) {
    config.read_from_replicas = draw.flag();
    let mut driver = Driver::start(draw, config);
    let (old_at, is_old) = (SECOND * 10 - config.min_refresh_interval, draw.flag());
    let command = draw.pick(&["TIME", "GET {a}1", "BLPOP {a}1"]);
    if command.starts_with("BLPOP") {
        driver.fault(command, Fault::Hang);
        driver.submit(request(command).blocking(Duration::MAX));
        driver.wait(SECOND * 25);
        assert_eq!(driver.times("CLUSTER"), [old_at, old_at + SECOND * 10]);
        return;
    }
    driver.wait(old_at - TICK * (!is_old).into());
    let node = driver.run(request(command).read_only());
    driver.wait(TICK);
    let needs_map = command == "TIME" || config.read_from_replicas;
    assert_eq!(driver.refreshes.len(), usize::from(is_old && needs_map));
    assert!(command != "TIME" || !driver.nodes("CLUSTER").contains(&node));
}
