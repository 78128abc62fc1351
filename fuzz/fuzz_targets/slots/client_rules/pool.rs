//! The reservation, reuse and closing of connections.

use std::collections::BTreeSet;
use std::time::Duration;

use shoal_client::{Cause, Config, ConnectionId, Destination, Error, Request};

use super::draw::Draw;
use super::model::{Driver, Fault, address, request};
use super::{Rule, SECOND, TICK};

pub const RULES: &[Rule] = &[
    watch_reserves_connection,
    limit_closes_longest_idle_connection,
    old_connection_drains,
    script_kill_has_short_handshake,
];

fn watch(driver: &mut Driver, key: &str) -> Option<ConnectionId> {
    let id = driver.submit(Request::watch(Destination::key(key), &[key, "other"]));
    let is_ok = driver.finish(id).0.is_ok_and(|it| it.as_error().is_none());
    let connection = driver.replies[&id].0.connection;
    assert_eq!(
        connection,
        is_ok.then(|| driver.link(&format!("WATCH {key} other")))
    );
    connection
}

fn watch_reserves_connection(draw: &mut Draw, config: &mut Config) {
    config.read_from_replicas = draw.flag();
    let mut driver = Driver::start(draw, config);
    driver.refuse("WATCH", "NOPERM denied");
    assert_eq!(watch(&mut driver, "{a}1"), None);
    let (spare, is_migrating) = (driver.link("WATCH"), draw.flag());
    if is_migrating {
        driver.cluster.migration = Some((5, BTreeSet::from(["{a}1".into()])));
    }
    let link = watch(&mut driver, "{a}1").unwrap();
    assert_eq!(link == spare, !is_migrating);
    assert_ne!(watch(&mut driver, "{a}1"), Some(link));

    let pop = Request::new(Destination::connection(link), &["BLPOP", "{a}1"]);
    driver.run(pop.blocking(SECOND));
    driver.wait(SECOND * 100);
    let write = || Request::transaction(Destination::connection(link), [["SET", "{a}1"]]);
    assert_eq!(driver.run(write()), if is_migrating { 5 } else { 0 });
    assert_eq!(driver.link("SET"), link);
    driver.refuse("SET", "LOADING now");
    assert!(matches!(
        driver.call(write()),
        Err(Error::NotApplied(Cause::Rejected(..)))
    ));

    driver.forget();
    driver.client.release(driver.now, link);
    driver.client.release(driver.now, link);
    driver.settle();
    assert_eq!(
        (driver.commands(""), driver.link("")),
        (vec!["UNWATCH".into()], link)
    );
    assert_ne!(watch(&mut driver, "{b}1"), Some(link));
    match draw.below(3) {
        0 => {
            driver.wait(SECOND * 61);
            assert_eq!(driver.links[&link].closed, Some((SECOND * 60, None)));
        }
        1 => {
            driver.client.reconnect();
            assert_ne!(watch(&mut driver, "{a}1"), Some(link));
        }
        _ => assert_eq!(watch(&mut driver, "{a}1"), Some(link)),
    }
}

fn limit_closes_longest_idle_connection(draw: &mut Draw, config: &mut Config) {
    config.max_connections = 2 + draw.below(3);
    let mut driver = Driver::start(draw, config);
    let mut links = draw.list(config.max_connections, |_| {
        watch(&mut driver, "{a}1").unwrap()
    });
    assert_eq!(driver.open_links(), links);
    let result = driver.call(request("BLPOP {a}1").blocking(SECOND));
    assert_eq!(
        result,
        Err(Error::NotApplied(Cause::Limit("max_connections")))
    );
    assert_eq!(watch(&mut driver, "{b}1").is_some(), config.limits_per_node);
    draw.shuffle(&mut links);
    for link in &links {
        driver.client.release(driver.now, *link);
        driver.wait(TICK);
    }
    let write = request("SET {b}1");
    driver.run(draw.pick(&[
        write.clone(),
        write.clone().reserving(),
        write.confirmed(1, SECOND),
    ]));
    let closed = links.iter().filter(|id| driver.links[id].closed.is_some());
    assert!(closed.eq(&links[..1]));

    let busy = driver.submit(Request::new(Destination::connection(links[1]), &["GET"]));
    let needed = *links.last().unwrap();
    driver.client.close_idle(|id| id == needed);
    driver.position(busy);
    let open = links.iter().filter(|id| driver.links[id].closed.is_none());
    assert_eq!(
        BTreeSet::from_iter(open),
        BTreeSet::from([&links[1], &needed])
    );
}

fn old_connection_drains(draw: &mut Draw, config: &mut Config) {
    config.max_connection_age =
        draw.maybe(|draw| Duration::from_millis(draw.pick(&[0, 999, 2500])));
    let age = config.max_connection_age.unwrap_or_default().max(SECOND);
    let mut driver = Driver::start(draw, config);
    let (is_confirmed, is_busy) = (draw.flag(), draw.flag());
    let send = |driver: &mut Driver, label| {
        let write = Request::new(Destination::node(address(5)), &["SET", label]);
        driver.submit(if is_confirmed {
            write.confirmed(1, SECOND)
        } else {
            write
        });
        driver.settle();
        driver.link(label)
    };
    if is_busy {
        driver.fault("first", Fault::Hang);
    }
    let old = send(&mut driver, "first");
    driver.wait(age - TICK);
    assert_eq!(send(&mut driver, "second"), old);
    driver.wait(TICK);
    if config.max_connection_age.is_none() {
        driver.client.reconnect();
    }
    let new = send(&mut driver, "third");
    assert_ne!(new, old);
    driver.wait(TICK);
    driver.resume();
    driver.wait(TICK);
    assert_eq!(
        driver.links[&old].closed,
        Some((age + TICK * is_busy.into(), None))
    );
    assert_eq!(send(&mut driver, "fourth"), new);
    assert_eq!(driver.executions("SET"), 4);
}

fn script_kill_has_short_handshake(draw: &mut Draw, config: &mut Config) {
    config.read_from_replicas = draw.flag();
    let mut driver = Driver::start(draw, config);
    let command = draw.pick(&["SCRIPT KILL", "function kill", "SCRIPT FLUSH"]);
    let is_kill = command != "SCRIPT FLUSH";
    if is_kill {
        let expected = &mut driver.config;
        (expected.database, expected.read_from_replicas) = (0, false);
        expected.announce_cluster_capability = false;
    }
    driver.run(request(command).blocking(SECOND));
    driver.wait(TICK);
    assert_eq!(
        driver.links[&driver.link(command)].closed.is_some(),
        is_kill
    );
}
