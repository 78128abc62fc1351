//! `sync-read-lease`: reads that do not wait, and successors that do.

use core::time::Duration;

use shoal_core::{ClientInput, PeerInfo, ToData};

use super::*;

/// Half of the node timeout.
const LEASE: &str = "sync-read-lease 1000\nsync-replica-timeout 300\n";
/// A lease that outlasts the detection of a failure.
const LONG_LEASE: &str = "sync-read-lease 6000\nsync-replica-timeout 300\n";

/// Returns [`shard`] with the keys `a` and `b` in different slots. The promises that the replicas made
/// when they learned of the lease have ended.
fn leased(conf: &str) -> World {
    let mut world = shard(conf);
    ok(&mut world, A, "SET a 1");
    ok(&mut world, A, "SET b 1");
    world.advance_ms(6000);
    world
}

/// Returns the replies that arrive without advancing time.
fn immediate(world: &mut World, host: HostId, commands: &[&str]) -> String {
    let client = world.client(host);
    commands.iter().map(|it| world.ask(client, it)).collect()
}

/// Returns the time until one of `hosts` acknowledges a write.
fn time_to_write(world: &mut World, hosts: &[HostId]) -> Duration {
    let (start, mut clients) = (world.elapsed(), Vec::new());
    until(world, |world| {
        clients.extend(hosts.iter().map(|host| world.client(*host)));
        let new = &clients[clients.len() - hosts.len()..];
        new.iter().for_each(|it| world.send(*it, b"SET a 2\r\n"));
        clients.iter().any(|it| world.read(*it) == OK)
    });
    world.elapsed() - start
}

/// Waits until one of `hosts` is promoted, and returns it.
fn await_promotion(world: &mut World, hosts: [HostId; 2]) -> HostId {
    let find = |world: &mut World| {
        let leads =
            |host: &HostId| matches!(&*field(world, *host, "sync_state"), "ok" | "starting");
        hosts.into_iter().find(leads)
    };
    until(world, |world| find(world).is_some());
    find(world).unwrap()
}

#[test]
fn read_waits_only_if_it_can_see_an_uncommitted_write() {
    let mut world = leased(LEASE);
    world.suspend_data_plane(B);
    let writer = world.client(A);
    assert_eq!(world.ask(writer, "SET a 2"), "");
    let script = "EVAL return(redis.call('GET',ARGV[1])) 0";
    let (clean, dirty) = (format!("{script} b"), format!("{script} a"));
    let unaffected: [&[&str]; 5] = [
        &["GET b"],
        &["MGET b {b}x"],
        &[&clean],
        &["MULTI", "GET b", "EXEC"],
        &["WATCH b", "MULTI", "GET b", "EXEC"],
    ];
    for commands in unaffected {
        let replies = immediate(&mut world, A, commands);
        assert!(replies.contains(&bulk("1")), "{commands:?}: {replies}");
    }
    let affected: [(&[&str], &str); 7] = [
        (&["GET a"], ""),
        (&["EXISTS {a}x a"], ""),
        (&["DBSIZE"], ""),
        (&[&dirty], ""),
        (&["MULTI", "DBSIZE", "EXEC"], "+OK\r\n+QUEUED\r\n"),
        (&["MULTI", "PUBLISH c m", "EXEC"], "+OK\r\n+QUEUED\r\n"),
        (&["WATCH a", "MULTI", "EXEC"], "+OK\r\n+OK\r\n"),
    ];
    for (commands, replies) in affected {
        assert_eq!(immediate(&mut world, A, commands), replies, "{commands:?}");
    }
    assert_eq!(world.ask(writer, "GET b"), "");
    resume(&mut world, B);
    assert_eq!(world.read(writer), format!("{OK}{}", bulk("1")));
    assert_eq!(immediate(&mut world, A, &["GET a"]), bulk("2"));
    assert_eq!(immediate(&mut world, A, &["DBSIZE"]), ":2\r\n");
}

#[test]
fn exec_aborted_by_an_uncommitted_write_waits_for_it() {
    let mut world = leased(LEASE);
    let watcher = world.client(A);
    assert_eq!(world.ask(watcher, "WATCH a"), OK);
    assert_eq!(world.ask(watcher, "MULTI"), OK);
    world.suspend_data_plane(B);
    assert_eq!(immediate(&mut world, A, &["SET a 2"]), "");
    assert_eq!(world.ask(watcher, "EXEC"), "");
    assert_waits_for(&mut world, B, watcher, "*-1\r\n");
}

#[test]
fn notification_of_an_eviction_waits_even_if_a_confirmed_read_caused_it() {
    let mut world = leased(&format!("{LEASE}notify-keyspace-events Ee\n"));
    ok(&mut world, A, "SET a 1 EX 100");
    let reader = world.client(A);
    world.call(reader, "HELLO 3");
    world.call(reader, "SUBSCRIBE __keyevent@0__:evicted");
    world.suspend_data_plane(B);
    let limit = "CONFIG SET maxmemory-policy volatile-random maxmemory 1";
    assert_eq!(immediate(&mut world, A, &[limit]), OK);
    assert_eq!(world.ask(reader, "GET b"), "");
    resume(&mut world, B);
    let output = world.read(reader);
    assert!(output.ends_with(&(bulk("a") + &bulk("1"))), "{output}");
}

#[test]
fn command_on_an_io_thread_is_answered_if_a_failover_pauses_the_stream_next() {
    for (command, reply) in [("SET a 2\r\n", OK), ("GET a\r\n", NIL)] {
        let mut world = shard("");
        let client = world.with_planes(A, |_, data, now| {
            let peer = PeerInfo {
                unix: true,
                ..PeerInfo::default()
            };
            let (client, range) = (data.connect(now, peer).unwrap(), 0..command.len());
            assert!(data.can_execute_inline());
            data.handle_inputs_inline(now, command.as_bytes(), &[ClientInput { client, range }]);
            let until = now.instant + Duration::from_secs(10);
            data.handle_control(now, ToData::PauseWrites { until });
            client
        });
        world.advance_ms(50);
        let output = world.data(A).unwrap().output(client.unwrap());
        assert_eq!(String::from_utf8_lossy(output), reply);
    }
}

#[test]
fn flush_expiry_eviction_and_functions_count_as_uncommitted_writes() {
    for change in [
        "FLUSHALL",
        "FUNCTION FLUSH",
        "PEXPIRE b 100",
        "HPEXPIRE {b}h 100 FIELDS 1 f",
        "",
    ] {
        let mut world = leased(LEASE);
        call(&mut world, A, "HSET {b}h f 1");
        let is_delayed = change.contains("EXPIRE");
        if is_delayed {
            call(&mut world, A, change);
        }
        world.suspend_data_plane(B);
        if change.is_empty() {
            ok(
                &mut world,
                A,
                "CONFIG SET maxmemory-policy allkeys-random maxmemory 1",
            );
        } else if !is_delayed {
            assert_eq!(immediate(&mut world, A, &[change]), "");
        }
        world.advance_ms(250);
        assert_eq!(field(&mut world, A, "sync_lease_state"), "held");
        assert_eq!(immediate(&mut world, A, &["EXISTS b {b}h"]), "", "{change}");
    }
}

#[test]
fn idle_primary_keeps_its_lease_until_it_is_cut_off() {
    let mut world = leased(LEASE);
    assert_eq!(immediate(&mut world, A, &["GET a"]), bulk("1"));
    world.isolate(A);
    world.advance_ms(900);
    assert_eq!(field(&mut world, A, "sync_lease_state"), "none");
    assert!(!immediate(&mut world, A, &["GET a"]).starts_with('$'));
}

#[test]
fn lease_of_half_the_node_timeout_does_not_delay_a_failover() {
    let faults: [fn(&mut World); 2] = [|world| world.kill(A), |world| world.isolate(A)];
    for fault in faults {
        let mut world = leased(LEASE);
        fault(&mut world);
        let successor = await_promotion(&mut world, [B, C]);
        assert_ne!(
            field(&mut world, successor, "sync_lease_state"),
            "awaiting-predecessor"
        );
    }
}

#[test]
fn recommended_lease_does_not_delay_the_first_write_after_a_fault() {
    let faults: [fn(&mut World); 3] = [
        |world| world.kill(A),
        |world| world.isolate(A),
        |world| world.reboot(A),
    ];
    for (index, fault) in faults.into_iter().enumerate() {
        let [without, with] = [0, 1000].map(|lease| {
            let conf = format!("{ALWAYS}repl-diskless-sync-delay 0\nsync-read-lease {lease}\n");
            let mut world = leased(&conf);
            ok(&mut world, A, "SET a 1");
            fault(&mut world);
            time_to_write(&mut world, &[B, C])
        });
        let tick = Duration::from_millis(100);
        assert!(with <= without + tick, "{index}: {with:?}, {without:?}");
    }
}

#[test]
fn planned_failover_releases_the_lease() {
    for (host, command) in [(B, "CLUSTER FAILOVER"), (A, "SHUTDOWN FAILOVER")] {
        let mut world = leased(&format!("{LONG_LEASE}{ALWAYS}"));
        // As in a rolling restart.
        for replica in [B, C] {
            immediate(&mut world, replica, &["SHUTDOWN"]);
            until(&mut world, |world| !world.is_running(replica));
            world.restart(replica).unwrap();
            until(&mut world, |world| world.is_in_sync(replica));
            await_field(&mut world, replica, "sync_state", "member");
            // A manual failover also needs the cluster bus.
            world.advance_ms(500);
        }
        immediate(&mut world, host, &[command]);
        let time = time_to_write(&mut world, &[B, C]);
        assert!(time < Duration::from_secs(1), "{command}: {time:?}");
    }
}

#[test]
fn successor_waits_for_the_lease_even_after_a_restart_and_a_shorter_option() {
    for (restarts, shortens) in [(false, false), (true, false), (true, true)] {
        let mut world = leased(&format!("{LONG_LEASE}{ALWAYS}min-sync-replicas 0\n"));
        world.isolate(A);
        let start = world.elapsed();
        if shortens {
            ok(&mut world, B, "CLUSTER CONFIG-SET sync-read-lease 0");
        }
        if restarts {
            world.reboot(B);
            world.reboot(C);
        }
        let successor = await_promotion(&mut world, [B, C]);
        assert_eq!(
            field(&mut world, successor, "sync_lease_state"),
            "awaiting-predecessor"
        );
        until(&mut world, |world| {
            world.cmd(successor, "GET a").contains("read lease")
        });
        time_to_write(&mut world, &[successor]);
        // The last renewal can be a quarter of the lease old.
        assert!(world.elapsed() - start >= Duration::from_millis(4500));
        assert_eq!(field(&mut world, A, "sync_lease_state"), "none");
    }
}

#[test]
fn successor_gives_away_no_slot_while_its_predecessor_has_a_lease() {
    let mut world = plain_cluster(6, 2, LONG_LEASE);
    enable(&mut world, SyncMode::Yes);
    world.isolate(A);
    let successor = await_promotion(&mut world, [C, E]);
    let command = migrate_slot(3300, &id(&world, B));
    let operator = opted_out(&mut world, successor);
    assert_eq!(world.ask_and_advance(operator, &command, 100), OK);
    until(&mut world, |world| call(world, B, "SET b 2") == OK);
    assert_eq!(field(&mut world, A, "sync_lease_state"), "none");
}

#[test]
fn option_changes_only_cluster_wide_and_zero_restores_the_earlier_format() {
    let mut world = shard("");
    let format = |world: &World| {
        let conf = world.nodes_conf(B).unwrap();
        conf.split_once("clusterRecord ").unwrap().1[..2].to_owned()
    };
    fails(
        &mut world,
        A,
        "CONFIG SET sync-read-lease 5",
        "cluster-wide",
    );
    for value in ["-1", "60001", "1s"] {
        let command = format!("CLUSTER CONFIG-SET sync-read-lease {value}");
        fails(&mut world, A, &command, "between 0 and 60000");
    }
    ok(&mut world, C, "CLUSTER CONFIG-SET sync-read-lease 500");
    await_field(&mut world, A, "sync_lease_state", "held");
    assert!(call(&mut world, A, "CONFIG GET sync-read-lease").ends_with(&bulk("500")));
    until(&mut world, |world| format(world) == "04");
    ok(&mut world, C, "CLUSTER CONFIG-SET sync-read-lease 0");
    until(&mut world, |world| format(world) == "02");
    assert_eq!(immediate(&mut world, A, &["GET a"]), "");
}

#[test]
fn lease_outlasts_turning_the_mode_off_and_on() {
    let mut world = leased(LONG_LEASE);
    world.isolate(A);
    ok(&mut world, B, "CLUSTER CONFIG-SET sync-replication no");
    ok(&mut world, B, "CLUSTER FAILOVER FORCE");
    until(&mut world, |world| world.is_primary(B));
    ok(&mut world, B, "CLUSTER CONFIG-SET sync-replication yes");
    await_field(&mut world, B, "sync_state", "ok");
    assert_eq!(field(&mut world, A, "sync_lease_state"), "none");
}
