//! The effect of a migration on the source's clients, and the ACL rights of its connection.

use shoal_sim::Connection;

use super::*;

#[test]
fn migration_invalidates_client_side_caches_on_source() {
    let mut world = filled(&[SOURCE], "");
    world.advance_ms(10);
    let clients = [SOURCE, D].map(|n| {
        let client = world.client(n);
        for command in ["HELLO 3", "READONLY", "CLIENT TRACKING ON"] {
            world.ask(client, command);
        }
        assert_eq!(world.ask(client, "GET {a}:0"), "$7\r\nvalue-0\r\n");
        client
    });
    hold_after_grant(&mut world);
    assert_eq!(clients.map(|client| world.read(client)), ["", ""]);
    allow_takeover(&mut world);
    assert_succeeds(&mut world);
    let invalidation = ">2\r\n$10\r\ninvalidate\r\n*1\r\n$5\r\n{a}:0\r\n";
    assert_eq!(clients.map(|client| world.read(client)), [invalidation; 2]);
}

/// Returns a `READONLY` connection to the source's replica, which from now on gets no new slot map.
fn reader_with_outdated_view(world: &mut World) -> Connection {
    world.advance_ms(10);
    let reader = world.client(D);
    assert_eq!(world.ask(reader, "READONLY"), OK);
    world.suspend_disk(D);
    assert_eq!(world.cmd(D, "CLUSTER SAVECONFIG"), "");
    reader
}

fn set_slot(world: &mut World, host: HostId, action: &str, node: HostId) {
    let command = format!("CLUSTER SETSLOT {SLOT} {action} {}", id(node));
    assert_eq!(world.run(host, &[&command]), OK);
}

fn migrate_back(world: &mut World) {
    let command = migrate_slot(SLOT, id(SOURCE));
    assert_eq!(world.run(TARGET, &[&command]), OK);
    world.advance_ms(200);
    assert!(owner_is(world, SOURCE));
}

#[test]
fn replica_with_outdated_view_redirects_reads_of_moved_keys() {
    let moves: [fn(&mut World); 3] = [
        |world| assert_eq!(begin(world), OK),
        |world| {
            set_slot(world, TARGET, "IMPORTING", SOURCE);
            set_slot(world, TARGET, "NODE", TARGET);
        },
        |world| {
            set_slot(world, TARGET, "IMPORTING", SOURCE);
            set_slot(world, SOURCE, "MIGRATING", TARGET);
            let command = format!("MIGRATE {TARGET} 7000 {{a}}:0 0 1000");
            assert_eq!(world.run(SOURCE, &[&command]), OK);
        },
    ];
    for move_key in moves {
        let mut world = filled(&[SOURCE], "");
        let reader = reader_with_outdated_view(&mut world);
        move_key(&mut world);
        world.advance_ms(200);
        for read in ["GET {a}:0", "MGET {a}:1 {a}:0"] {
            assert_eq!(
                world.ask(reader, read),
                format!("-MOVED {SLOT} {SOURCE}:7000\r\n")
            );
        }
        assert_eq!(world.ask(reader, "EXISTS foo"), NONE, "another slot");
        world.resume_disk(D).unwrap();
        world.advance_ms(50);
        let reply = world.ask(reader, "GET {a}:0");
        assert!(reply.ends_with(&format!("{TARGET}:7000\r\n")), "{reply}");
    }
}

#[test]
fn replica_with_outdated_view_serves_a_slot_that_has_returned() {
    let mut world = filled(&[SOURCE], "");
    let reader = reader_with_outdated_view(&mut world);
    assert_eq!(begin(&mut world), OK);
    world.advance_ms(200);
    migrate_back(&mut world);
    assert_eq!(world.ask(reader, "EXISTS {a}:0 {a}:missing"), ":1\r\n");
}

const ABORTED: &str = "*-1\r\n";
const EXECUTED: &str = "*1\r\n+OK\r\n";

/// Returns a connection to the source that watches `key`, and has queued a write to another slot.
fn watcher(world: &mut World, key: &str) -> Connection {
    let client = world.client(SOURCE);
    assert_eq!(world.ask(client, &format!("WATCH {key}")), OK);
    assert_eq!(world.ask(client, "MULTI"), OK);
    assert_eq!(world.ask(client, "SET foo 1"), "+QUEUED\r\n");
    client
}

#[test]
fn watch_of_missing_key_aborts_once_its_slot_has_left() {
    let mut world = filled(&[], "");
    let [early, late, other] =
        ["{a}:new", "{a}:new", "{foo}:new"].map(|key| watcher(&mut world, key));
    assert_eq!(begin(&mut world), OK);
    assert_succeeds(&mut world);
    assert_eq!(world.cmd(TARGET, "SET {a}:new 1"), OK);
    assert_eq!(world.ask(early, "EXEC"), ABORTED);
    assert_eq!(world.cmd(TARGET, "DEL {a}:new"), ":1\r\n");
    migrate_back(&mut world);
    assert_eq!(world.ask(late, "EXEC"), ABORTED);
    assert_eq!(world.ask(other, "EXEC"), EXECUTED);
}

#[test]
fn exec_waits_while_the_target_may_own_a_watched_key() {
    let mut world = filled(&[], "");
    hold_after_grant(&mut world);
    let client = watcher(&mut world, "{a}:0");
    assert_eq!(world.ask(client, "EXEC"), "");
    allow_takeover(&mut world);
    assert_succeeds(&mut world);
    assert_eq!(world.read(client), ABORTED);
}

#[test]
fn migrating_state_aborts_only_watches_of_missing_keys() {
    let mut world = filled(&[], "");
    let clients = ["{a}:new", "{a}:0"].map(|key| watcher(&mut world, key));
    set_slot(&mut world, SOURCE, "MIGRATING", TARGET);
    assert_eq!(
        clients.map(|it| world.call(it, "EXEC")),
        [ABORTED, EXECUTED]
    );
}

#[test]
fn cached_misses_are_invalidated_when_their_slot_leaves() {
    for is_atomic in [true, false] {
        let mut world = filled(&[SOURCE], "");
        let clients = [(SOURCE, "ON"), (D, "ON"), (SOURCE, "ON BCAST")].map(|(host, mode)| {
            let (client, tracking) = (world.client(host), format!("CLIENT TRACKING {mode}"));
            for command in ["HELLO 3", "READONLY", &tracking, "GET {a}:new", "GET foo"] {
                world.ask(client, command);
            }
            client
        });
        if is_atomic {
            assert_eq!(begin(&mut world), OK);
        } else {
            set_slot(&mut world, SOURCE, "MIGRATING", TARGET);
        }
        world.advance_ms(200);
        let key = ">2\r\n$10\r\ninvalidate\r\n*1\r\n$7\r\n{a}:new\r\n";
        let all = ">2\r\n$10\r\ninvalidate\r\n_\r\n";
        assert_eq!(clients.map(|client| world.read(client)), [key, key, all]);
    }
}

#[test]
fn blocked_and_paused_clients_are_redirected_after_takeover() {
    let mut world = filled(&[], "");
    let [popper, reader, writer] = [(); 3].map(|()| world.client(SOURCE));
    assert_eq!(world.ask(popper, "BLPOP {a}:list 0"), "");
    assert_eq!(world.ask(reader, "XREAD BLOCK 0 STREAMS {a}:stream $"), "");
    hold_after_grant(&mut world);
    assert_eq!(world.ask(writer, "LPUSH {a}:list x"), "");
    assert_eq!(world.cmd(SOURCE, "GET {a}:0"), "$7\r\nvalue-0\r\n");
    assert_eq!(world.cmd(SOURCE, "SET foo x"), OK, "another slot");
    allow_takeover(&mut world);
    assert_succeeds(&mut world);
    for client in [popper, reader, writer] {
        let moved = format!("-MOVED {SLOT} {TARGET}:7000\r\n");
        assert_eq!(world.read(client), moved);
    }
    assert_eq!(world.cmd(TARGET, "EXISTS {a}:list"), NONE);
}

/// Returns a cluster whose source authenticates to the target as a user with `rights`.
fn cluster_with_user(rights: &str) -> World {
    let mut world = filled(&[], "cluster-databases 2\n");
    let user = format!("ACL SETUSER mover on >secret {rights}");
    assert_eq!(world.run(TARGET, &[&user]), OK);
    assert_eq!(
        world.run(TARGET, &["ACL SETUSER default -cluster|syncslots"]),
        OK
    );
    let credentials = "CONFIG SET masteruser mover masterauth secret";
    assert_eq!(world.run(SOURCE, &[credentials]), OK);
    world
}

#[test]
fn migration_needs_only_syncslots_select_and_write_rights() {
    let mut world = cluster_with_user("-@all +cluster|syncslots +select +@write ~*");
    let stream = ["SELECT 1", "XADD {a}:s 1-1 f v", "XGROUP CREATE {a}:s g 0"];
    assert_eq!(world.run(SOURCE, &stream), OK);
    hold_before_pause(&mut world);
    let transaction = ["MULTI", "INCR {a}:n", "EXPIRE {a}:n 1000", "EXEC"];
    assert_eq!(world.run(SOURCE, &transaction), "*2\r\n:1\r\n:1\r\n");
    allow_pause(&mut world);
    assert_succeeds(&mut world);
    assert_eq!(world.run(TARGET, &["SELECT 1", "XLEN {a}:s"]), ":1\r\n");
    assert_eq!(world.cmd(TARGET, "GET {a}:n"), "$1\r\n1\r\n");
}

#[test]
fn migration_denied_by_acl_fails_and_names_the_command() {
    let mut world = cluster_with_user("-@all +select +@write ~*");
    let reply = begin(&mut world);
    assert!(reply.contains("'cluster|syncslots' command"), "{reply}");

    let mut world = cluster_with_user("-@all +cluster|syncslots +select +@write -lpush ~*");
    hold_before_pause(&mut world);
    assert_eq!(world.cmd(SOURCE, "LPUSH {a}:list x"), ":1\r\n");
    world.advance_ms(20);
    assert_failed(&mut world, SOURCE, "LPUSH on key '{a}:list' failed: NOPERM");
    assert_has_all_keys(&mut world, SOURCE);
    assert_clean(&mut world, TARGET);
}
