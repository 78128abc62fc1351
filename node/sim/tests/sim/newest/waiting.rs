//! A primary that waits for a replica to take over neither reveals nor passes on its outdated data.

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
