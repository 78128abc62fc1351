//! A client continues after a crash only if nobody could tell, and is closed otherwise.

use core::time::Duration;

use shoal_sim::{Loss, Options, World};

use super::{CLOSED, Client, SYNCHRONOUS, begin_failover, cluster, roles, text, wait_for};

#[test]
fn crash_repeats_reads_and_closes_the_clients_that_may_have_missed_something() {
    let mut world = cluster(1, "");
    let (hosts, world) = (roles(&world), &mut world);
    let setup = ["SELECT 1", "SET a 1", "WAIT 2 0", "SCRIPT LOAD return(7)"];
    let [mut idle, mut reader, mut writer] =
        [(); 3].map(|()| Client::prepare(world, hosts[1], &setup));
    let mut subscriber = Client::prepare(world, hosts[2], &["SUBSCRIBE news"]);
    let mut tracker = Client::prepare(world, hosts[2], &["HELLO 3", "CLIENT TRACKING ON"]);
    let redirect = format!(
        "CLIENT TRACKING ON REDIRECT {}",
        tracker.ask(world, "CLIENT ID")
    );
    let mut redirecting = Client::prepare(world, hosts[1], &[&redirect]);
    let sha = idle.ask(world, setup[3]);
    world.suspend_process(hosts[0]);
    reader.send(world, "GET a");
    writer.send(world, "INCR a");
    world.run_for(Duration::from_millis(50)).unwrap();
    world.crash(hosts[0], Loss::Nothing);
    assert_eq!([writer.next(world), subscriber.next(world)], [CLOSED; 2]);
    assert_eq!(redirecting.next(world), CLOSED);
    idle.expect(
        world,
        &[("INCR b", "1"), (&format!("EVALSHA {sha} 0"), "7")],
    );
    assert_eq!(reader.next(world), "1");
    assert_eq!(tracker.next(world), "invalidate (nil)");
}

#[test]
fn wait_counts_no_replica_for_a_write_that_the_successor_lacks() {
    let mut world = cluster(2, "");
    let (hosts, world) = (roles(&world), &mut world);
    let mut safe = Client::prepare(world, hosts[1], &["SET safe 1", "WAIT 2 0"]);
    hosts[1..]
        .iter()
        .for_each(|it| world.suspend_replication(*it));
    hosts[1..]
        .iter()
        .for_each(|it| world.reset_replication_link(*it).unwrap());
    world.run_for(Duration::from_millis(20)).unwrap();
    let mut lost = Client::prepare(world, hosts[1], &["SET lost 1"]);
    world.crash(hosts[0], Loss::Nothing);
    hosts[1..]
        .iter()
        .for_each(|it| world.resume_replication(*it).unwrap());
    safe.expect(world, &[("WAIT 1 0", "1"), ("EXISTS lost", "0")]);
    Client::prepare(
        world,
        hosts[2],
        &[&format!("SET later {}", "x".repeat(999)), "WAIT 1 0"],
    );
    lost.expect(world, &[("SET next 1", "OK"), ("WAIT 1 0", "0")]);
    lost.expect(world, &[("WAIT 1 100", "0"), ("WAITAOF 1 0 3000", "0 0")]);
    lost.expect(world, &[("SET last 1", "OK"), ("WAIT 1 0", "1")]);
}

#[test]
fn node_that_leaves_the_cluster_closes_its_clients_without_waiting_for_a_primary() {
    let mut world = cluster(4, "");
    let (hosts, world) = (roles(&world), &mut world);
    let mut client = Client::prepare(world, hosts[2], &["PING"]);
    assert_eq!(text(world, hosts[2], &["CLUSTER", "RESET"]), "OK");
    let start = world.elapsed();
    assert_eq!(client.next(world), CLOSED);
    assert!(world.elapsed() - start < Options::default().node_timeout);
}

#[test]
fn isolated_node_closes_its_clients_within_three_node_timeouts() {
    for place in 0..2 {
        let mut world = cluster(3, "");
        let (hosts, world) = (roles(&world), &mut world);
        let mut client = Client::prepare(world, hosts[place], &["PING"]);
        let others = Vec::from_iter(hosts.into_iter().filter(|it| *it != hosts[place]));
        world.network_mut().isolate(hosts[place], others);
        let start = world.elapsed();
        assert_eq!(client.next(world), CLOSED);
        assert!(world.elapsed() - start < 3 * Options::default().node_timeout);
        assert!(!world.data(hosts[place]).unwrap().serves_proxy_port());
        world.network_mut().heal();
        wait_for(world, "a host", |it| {
            it.data(hosts[place]).unwrap().serves_proxy_port()
        });
        Client::connect(world, hosts[place]).expect(world, &[("INCR a", "1")]);
    }
}

/// Returns the role that each data plane has.
fn describe_roles(world: &World) -> String {
    let planes = world.hosts().into_iter().filter_map(|it| world.data(it));
    format!("{:?}", Vec::from_iter(planes.map(|it| it.view().my_role())))
}

/// Crashes the node at `place` after the event number `step` of a handover. Returns `false` if the
/// handover has ended by then.
fn crash_at(place: usize, step: u32) -> bool {
    let mut world = cluster(4, SYNCHRONOUS);
    let (hosts, world) = (roles(&world), &mut world);
    let mut writers = hosts.map(|host| Client::prepare(world, host, &["PING"]));
    let mut subscribers = hosts.map(|host| Client::prepare(world, host, &["SUBSCRIBE news"]));
    let (before, deadline) = (describe_roles(world), world.now() + Duration::from_secs(60));
    begin_failover(world, hosts[1]);
    while describe_roles(world) == before {
        world.run_next_event(deadline).unwrap();
    }
    for (node, writer) in writers.iter().enumerate() {
        writer.send(
            world,
            &format!(
                "EVAL redis.call('PUBLISH','news',{node})return(redis.call('INCR','count{node}')) 0"
            ),
        );
    }
    let mut replies = [None, None, None];
    for _ in 0..step {
        world.run_next_event(deadline).unwrap();
        for (reply, writer) in replies.iter_mut().zip(&mut writers) {
            *reply = reply.take().or_else(|| writer.poll(world));
        }
    }
    if replies.iter().all(Option::is_some) {
        return false;
    }
    world.crash(hosts[place], Loss::Nothing);
    world.run_for(Duration::from_millis(300)).unwrap();
    world.restart(hosts[place]).unwrap();
    let replies = [0, 1, 2].map(|it| {
        replies[it]
            .take()
            .unwrap_or_else(|| writers[it].next(world))
    });
    super::settle(world);
    let primary = roles(world)[0];
    let counts = [0, 1, 2].map(|node| text(world, primary, &["GET", &format!("count{node}")]));
    let context = format!("node {place} at step {step}: {replies:?} {counts:?}");
    for (reply, count) in replies.iter().zip(&counts) {
        let is_unknown = reply == CLOSED && ["(nil)", "1"].contains(&&**count);
        let is_refused = reply.starts_with("-CLUSTERDOWN") && count == "(nil)";
        assert!(
            is_unknown || is_refused || (reply == "1" && count == "1"),
            "{context}"
        );
    }
    // A subscriber that is still connected has got the message of each write once.
    let expected = (0..3).filter(|node| counts[*node] == "1");
    let expected = Vec::from_iter(expected.map(|node| format!("message news {node}")));
    for subscriber in &mut subscribers {
        if world.is_connected(subscriber.connection) {
            let mut messages = Vec::from_iter(core::iter::from_fn(|| subscriber.poll(world)));
            messages.sort();
            assert_eq!(messages, expected, "{context}");
        }
    }
    true
}

#[test]
fn crash_of_any_node_during_a_handover_repeats_no_write_and_skips_no_message() {
    for place in 0..3 {
        let steps = (place as u32..)
            .step_by(23)
            .take_while(|step| crash_at(place, *step));
        assert!(steps.count() > 1);
    }
}

#[test]
#[ignore = "slow"]
fn crash_of_any_node_at_every_step_of_a_handover_repeats_no_write_and_skips_no_message() {
    for place in 0..3 {
        assert!((0..).take_while(|step| crash_at(place, *step)).count() > 20);
    }
}
