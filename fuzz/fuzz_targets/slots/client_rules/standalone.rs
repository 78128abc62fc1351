//! A server without cluster mode, whose name can move to another server.

use shoal_client::{Config, Frame, Version};

use super::draw::Draw;
use super::model::{Driver, Fault, address, request, slot_of, transaction};
use super::{Rule, TICK};

pub const RULES: &[Rule] = &[
    refused_script_replaces_connection,
    readonly_replaces_connection,
    publisher_checks_role,
];

fn start(draw: &mut Draw, config: &mut Config) -> Driver {
    (config.standalone, config.seed_node) = (true, address(0));
    config.read_from_replicas = draw.flag();
    let driver = Driver::start(draw, config);
    assert_eq!(
        driver.client.slot_map().primary(slot_of("any")),
        Some(&address(0))
    );
    driver
}

fn readonly_replaces_connection(draw: &mut Draw, config: &mut Config) {
    let mut driver = start(draw, config);
    // No other node could report a failover, so neither lateness nor age causes a refresh.
    driver.fault("TIME", Fault::Hang);
    driver.wait(config.late_after * 15);
    driver.submit(request("TIME"));
    driver.wait(config.late_after * 2);
    driver.resume();
    assert_eq!(driver.commands(""), ["TIME"]);

    driver.cluster.promote(2);
    let named = draw.pick(&[0, 2]);
    driver.cluster.standalone = Some(named);
    let reply = driver.call(request("SET {a}1")).unwrap();
    assert_eq!(reply.as_error().is_some(), named == 0);
    assert_eq!(driver.nodes("{a}1"), [0, named]);
    let is_old = draw.flag();
    driver.wait(config.min_refresh_interval - TICK * (!is_old).into());
    driver.call(request("SET {a}2")).unwrap();
    assert_eq!(
        driver.sent("{a}2").len(),
        1 + usize::from(is_old && named == 0)
    );
}

fn publisher_checks_role(draw: &mut Draw, config: &mut Config) {
    // In RESP3, the handshake would also report the role.
    config.protocol = Version::Resp2;
    let mut driver = start(draw, config);
    let publish = draw.pick(&[
        request("PUBLISH c"),
        request("spublish c"),
        transaction(&["GET k", "PUBLISH c"]),
    ]);
    let was_primary = !draw.one_in(4);
    if was_primary {
        driver.run(publish.clone());
        driver.wait(config.late_after);
    }
    driver.cluster.promote(2);
    for round in 0..10_u32 {
        driver.forget();
        driver.run(publish.clone());
        driver.run(request("GET k"));
        // The intervals between the searches for the new primary double.
        let has_moved = driver.link("GET") != driver.link("HELLO");
        assert_eq!(has_moved, was_primary && round.count_ones() < 2, "{round}");
        driver.wait(config.late_after - TICK);
        driver.run(publish.clone());
        assert_eq!(driver.sent("HELLO").len(), 1);
        driver.wait(TICK);
    }
    driver.forget();
    let link = *driver.open_links().last().unwrap();
    driver.client.check_role(driver.now, link);
    driver.settle();
    assert_eq!(driver.commands(""), ["HELLO"]);
}

fn refused_script_replaces_connection(draw: &mut Draw, config: &mut Config) {
    let mut driver = start(draw, config);
    let (error, is_demoted) = draw.pick(&[("READONLY no", true), ("ERR no", false)]);
    driver.cluster.script_result = Some(Frame::error(error));
    driver
        .call(draw.pick(&[request("EVAL source"), transaction(&["EVAL source"])]))
        .unwrap();
    driver.run(request("TIME"));
    assert_eq!(driver.link("TIME") != driver.link("EVAL"), is_demoted);
}
