//! A primary that waits for a replica to take over neither reveals nor passes on its outdated data.

use shoal_core::ToControl;

use super::*;

#[test]
fn yielding_primary_refuses_data_commands_without_keys() {
    let mut world = cluster(4, RDB, false);
    write(&mut world, A, "b", "new", 1);
    world.reboot(A);
    world.advance_ms(100);
    for command in [
        "SCAN 0",
        "KEYS *",
        "DBSIZE",
        "RANDOMKEY",
        "FLUSHALL",
        "FUNCTION FLUSH",
        "FUNCTION LIST",
    ] {
        fails(&mut world, A, command, "CLUSTERDOWN");
    }
    assert_eq!(call(&mut world, A, "PING"), "+PONG\r\n");
    assert_eq!(assert_kept(&mut world, "b"), D);
}

#[test]
fn postponed_flush_of_a_yielding_primary_deletes_nothing() {
    let mut world = cluster(4, RDB, false);
    write(&mut world, A, "b", "old", 1);
    ok(&mut world, A, "SAVE");
    write(&mut world, A, "b", "new", 1);
    world.reboot(A);
    world.advance_ms(100);
    let client = world.client(A);
    let reply = world.ask_and_advance(client, "FLUSHALL", 10_000);
    assert!(reply.starts_with("-READONLY"), "{reply}");
    assert_eq!(assert_kept(&mut world, "b"), D);
}

#[test]
fn restarted_primary_can_be_flushed_and_reset_at_once() {
    for (conf, is_replaced) in [(AOF, true), (AOF, false), (NO_FILES, true)] {
        let mut world = cluster(4, conf, false);
        write(&mut world, A, "b", "old", 1);
        world.advance_ms(2000);
        match is_replaced {
            true => world.kill_and_await_promotion(A, D),
            false => [A, D].into_iter().for_each(|it| world.kill(it)),
        }
        world.isolate(A);
        world.restart(A).unwrap();
        world.advance_ms(100);
        fails(&mut world, A, "DBSIZE", "CLUSTERDOWN");
        let client = world.client(A);
        if world.ask(client, "FLUSHALL").is_empty() {
            world.network_mut().heal();
            world.advance_ms(30_000);
            assert_eq!(world.read(client) == OK, !is_replaced);
        }
        let reset = [
            "MULTI",
            "CLUSTER RESET HARD",
            "CLUSTER SET-CONFIG-EPOCH 1",
            "EXEC",
        ];
        assert_eq!(world.run(A, &reset), "*2\r\n+OK\r\n+OK\r\n", "{conf}");
        world.advance_ms(2000);
        assert_eq!(call(&mut world, A, "DBSIZE"), ":0\r\n");
    }
}

#[test]
fn yielding_primary_leaves_no_open_slot_on_its_successor() {
    for has_voters in [false, true] {
        let mut world = cluster(4, RDB, has_voters);
        write(&mut world, A, "b", "new", 1);
        ok(&mut world, A, "SAVE");
        let command = crate::support::migrate_slot(3300, &id(&world, B));
        ok(&mut world, A, &command);
        world.wait_for(20_000, |it| it.owner_of(b"b") == Some(B));
        world.advance_ms(1000);
        world.reboot(A);
        assert_eq!(assert_kept(&mut world, "b"), B);
        assert!(world.is_primary(D));
        for host in [A, D] {
            assert_eq!(world.view(host).importing().count(), 0);
        }
    }
}

/// The manager resets a forgotten primary, whose comparison with its replicas ends only later.
#[test]
fn primary_that_is_reset_while_it_waits_claims_no_slots_afterward() {
    let mut world = cluster(4, NO_FILES, false);
    let report = |world: &mut World, message| {
        world.with_planes(B, |control, _, now| control.handle_data(now, message));
    };
    let slots = world.view(B).slots_of(&world.view(B).my_id()).into();
    report(&mut world, ToControl::DataLost(true));
    report(&mut world, ToControl::Loaded { slots });
    ok(&mut world, B, "CLUSTER RESET HARD");
    report(&mut world, ToControl::DataLost(false));
    assert_eq!(world.view(B).slot_count_of(&world.view(B).my_id()), 0);
}
