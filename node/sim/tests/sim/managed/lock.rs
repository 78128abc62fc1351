//! The topology lock, as `CLUSTER LOCK` offers it.

use core::time::Duration;

use shoal_sim::{Connection, HostId, Loss, World};

use super::{ask_on, cluster, field, text, text_on};

/// A command that changes nothing, but that the lock applies to.
const CHANGE: [&str; 4] = ["CLUSTER", "SETSLOT", "0", "STABLE"];
const SECOND: Duration = Duration::from_secs(1);

/// Sends `ACQUIRE` on a new connection, and returns that with the reply.
fn acquire(world: &mut World, host: HostId, holder: &str) -> (Connection, String) {
    let connection = world.connect(host).expect("the node is running");
    let reply = text_on(world, connection, &["CLUSTER", "LOCK", "ACQUIRE", holder]);
    (connection, reply)
}

/// Like [`acquire`], and asserts that the reply is a token.
#[track_caller]
fn hold(world: &mut World, host: HostId, holder: &str) -> (Connection, String) {
    let (connection, token) = acquire(world, host, holder);
    assert!(token.parse::<u64>().is_ok(), "{token}");
    (connection, token)
}

/// Returns a new connection that has used `token` successfully.
#[track_caller]
fn user(world: &mut World, host: HostId, token: &str) -> Connection {
    let connection = world.connect(host).expect("the node is running");
    assert_eq!(use_token(world, connection, token), "OK");
    connection
}

fn use_token(world: &mut World, connection: Connection, token: &str) -> String {
    text_on(world, connection, &["CLUSTER", "LOCK", "USE", token])
}

#[track_caller]
fn await_holder(world: &mut World, host: HostId, holder: Option<&str>) {
    for _ in 0..300 {
        if field(world, host, "cluster_lock_holder").as_deref() == holder {
            return;
        }
        world.run_for(SECOND / 10).expect("no invariant is broken");
    }
    panic!("the holder is not {holder:?}\n{}", world.log());
}

#[track_caller]
fn assert_starts(reply: &str, prefix: &str) {
    assert!(reply.starts_with(prefix), "{reply}");
}

#[test]
fn lock_has_one_holder_until_its_release_or_the_end_of_its_connection() {
    let mut world = cluster(1, 3, 1, "timeout 1");
    let (world, hosts) = (&mut world, [0, 1, 2].map(HostId));
    let (first, old) = hold(world, hosts[0], "shoal rebalance");
    world.run_for(3 * SECOND).unwrap();
    for host in hosts {
        await_holder(world, host, Some("shoal rebalance"));
        let (other, reply) = acquire(world, host, "other");
        assert_starts(&reply, "-LOCKED The topology lock is held by 'shoal rebal");
        let reply = text_on(world, other, &["CLUSTER", "LOCK", "RELEASE"]);
        assert_starts(&reply, "-STALELOCK");
    }
    assert_eq!(text_on(world, first, &["CLUSTER", "LOCK", "RELEASE"]), "OK");
    let (second, new) = hold(world, hosts[1], "second");
    assert!(new.parse::<u64>().unwrap() > old.parse().unwrap());
    world.disconnect(second);
    await_holder(world, hosts[1], None);
    await_holder(world, hosts[2], None);
}

#[test]
fn tool_takes_the_lock_from_the_autopilot_whose_changes_are_then_refused() {
    let mut world = cluster(2, 3, 1, "");
    let (world, hosts) = (&mut world, [0, 1, 2].map(HostId));
    let (_, old) = hold(world, hosts[1], "autopilot");
    assert_starts(&acquire(world, hosts[2], "autopilot").1, "-LOCKED");
    let [direct, queued, postponed] = [(); 3].map(|()| user(world, hosts[0], &old));
    assert_eq!(text_on(world, direct, &CHANGE), "OK");
    assert_eq!(text_on(world, queued, &["MULTI"]), "OK");
    assert_eq!(text_on(world, queued, &CHANGE), "QUEUED");
    let pause = ["CLIENT", "PAUSE", "60000", "WRITE"];
    assert_eq!(text(world, hosts[0], &pause), "OK");
    let target = hosts[1].to_string();
    let migrate = ["MIGRATE", &target, "7000", "key", "0", "1000"];
    assert!(world.request(postponed, &migrate).is_empty());

    let (_, new) = hold(world, hosts[2], "tool");
    let current = user(world, hosts[0], &new);
    assert_starts(&text_on(world, direct, &CHANGE), "-STALELOCK");
    assert_eq!(text(world, hosts[0], &["CLIENT", "UNPAUSE"]), "OK");
    world.run_for(SECOND / 10).unwrap();
    assert!(world.receive(postponed).starts_with(b"-STALELOCK"));
    let replies = ask_on(world, queued, &["EXEC"]).unwrap();
    let error = replies.as_items().unwrap()[0].as_error().unwrap();
    assert!(error.starts_with(b"STALELOCK"));
    assert_eq!(text_on(world, current, &CHANGE), "OK");
    for host in hosts {
        await_holder(world, host, Some("tool"));
        assert_starts(&acquire(world, host, "autopilot").1, "-LOCKED");
    }
}

#[test]
fn failed_use_sets_the_token_until_use_0_or_reset() {
    let mut world = cluster(3, 3, 1, "");
    let (world, host) = (&mut world, HostId(0));
    let connection = world.connect(host).unwrap();
    for clear in [&["CLUSTER", "LOCK", "USE", "0"][..], &["RESET"]] {
        assert_starts(&use_token(world, connection, "1000000"), "-NOLOCK");
        assert_starts(&text_on(world, connection, &CHANGE), "-NOLOCK");
        assert!(!text_on(world, connection, clear).starts_with('-'));
        assert_eq!(text_on(world, connection, &CHANGE), "OK");
    }
    assert_starts(&use_token(world, connection, "-1"), "-ERR value is not");
    for holder in ["", "a\nb", &"a".repeat(201)] {
        assert_starts(&acquire(world, host, holder).1, "-ERR The holder must");
    }
    let reply = text(world, host, &["CLUSTER", "LOCK", "USE"]);
    assert_eq!(reply, "-ERR syntax error");
}

#[test]
fn use_waits_until_the_lock_has_reached_the_disk() {
    let mut world = cluster(8, 4, 1, "");
    let (world, slow) = (&mut world, HostId(3));
    world.suspend_disk(slow);
    let (_, token) = hold(world, HostId(0), "tool");
    let connection = world.connect(slow).unwrap();
    let mut reply = world.request(connection, &["CLUSTER", "LOCK", "USE", &token]);
    world.run_for(SECOND / 2).unwrap();
    reply.extend(world.receive(connection));
    assert_eq!(reply, b"");
    world.resume_disk(slow).unwrap();
    world.run_for(SECOND / 2).unwrap();
    assert_eq!(world.receive(connection), b"+OK\r\n");
}

#[test]
fn changes_without_a_token_are_counted_and_never_refused() {
    let mut world = cluster(4, 3, 1, "");
    let (world, hosts) = (&mut world, [0, 1, 2].map(HostId));
    let counts = |world: &mut World| {
        let count = |host| field(world, host, "cluster_manual_changes").unwrap();
        hosts.map(count).map(|it| it.parse::<u64>().unwrap())
    };
    let (_, token) = hold(world, hosts[0], "tool");
    let (before, holder) = (counts(world), user(world, hosts[0], &token));
    assert_eq!(text_on(world, holder, &CHANGE), "OK");
    let meet = ["CLUSTER", "MEET", &hosts[1].to_string(), "7000"];
    assert_eq!(text(world, hosts[0], &meet), "OK");
    assert_eq!(counts(world), before);
    assert_eq!(text(world, hosts[0], &CHANGE), "OK");
    assert_starts(&text(world, hosts[0], &["CLUSTER", "FORGET", "x"]), "-ERR");
    assert_eq!(counts(world), [before[0] + 2, before[1], before[2]]);
}

#[test]
fn lock_ends_when_its_node_restarts_fails_or_is_reset() {
    let mut world = cluster(5, 5, 1, "");
    let (world, hosts) = (&mut world, [0, 1, 2, 3, 4].map(HostId));
    hold(world, hosts[3], "first");
    await_holder(world, hosts[0], Some("first"));
    world.crash(hosts[3], Loss::Nothing);
    world.restart(hosts[3]).unwrap();
    world.run_for(3 * SECOND).unwrap();
    await_holder(world, hosts[3], None);

    hold(world, hosts[4], "second");
    await_holder(world, hosts[0], Some("second"));
    assert_eq!(text(world, hosts[4], &["CLUSTER", "RESET"]), "OK");
    hold(world, hosts[1], "autopilot");

    await_holder(world, hosts[2], Some("autopilot"));
    world.crash(hosts[1], Loss::Nothing);
    assert_starts(&acquire(world, hosts[2], "autopilot").1, "-LOCKED");
    await_holder(world, hosts[2], None);
    hold(world, hosts[2], "autopilot");
}

#[test]
fn grant_for_a_client_that_has_left_is_cleared() {
    let mut world = cluster(6, 3, 1, "");
    let (world, host) = (&mut world, HostId(1));
    let before = hold(world, host, "autopilot").1.parse::<u64>().unwrap();
    let connection = world.connect(host).unwrap();
    let reply = world.request(connection, &["CLUSTER", "LOCK", "ACQUIRE"]);
    assert!(reply.is_empty());
    world.disconnect(connection);
    await_holder(world, host, None);
    let after = hold(world, host, "next").1.parse::<u64>().unwrap();
    assert!(after >= before + 3, "the grant was written, and removed");
}

#[test]
fn acquire_without_a_majority_fails_with_nolock() {
    let mut world = cluster(7, 3, 1, "");
    world.crash(HostId(1), Loss::Nothing);
    world.crash(HostId(2), Loss::Nothing);
    // The first attempt precedes the detection of the failures.
    let tool = world.connect(HostId(0)).unwrap();
    for _ in 0..2 {
        let reply = text_on(&mut world, tool, &["CLUSTER", "LOCK", "ACQUIRE", "tool"]);
        assert_starts(&reply, "-NOLOCK");
    }
    world.restart(HostId(1)).unwrap();
    world.run_for(5 * SECOND).unwrap();
    await_holder(&mut world, HostId(0), None);
    hold(&mut world, HostId(0), "tool");
}
