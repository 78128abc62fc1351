//! Failover during a key-by-key migration. `SETSLOT` is replicated before it takes effect, so a
//! promoted replica can continue the migration.

use shoal_sim::{HostId, World};

use crate::support::*;

/// `la2` is in slot 0, which moves from node A to node B. Nodes D and E are their replicas.
const SOURCE: HostId = A;
const TARGET: HostId = B;
const KEYS: usize = 6;

fn run(world: &mut World, n: HostId, command: &str) {
    let client = world.client(n);
    let reply = world.ask_and_advance(client, command, 3000);
    assert_eq!(reply, OK, "{command} at node {n}");
}

/// Starts a key-by-key migration of slot 0, and moves half of its keys.
fn begin(world: &mut World) {
    let client = world.client(SOURCE);
    for n in 0..KEYS {
        world.ask(client, &format!("SET {{la2}}{n} {n}"));
    }
    let importing = format!("CLUSTER SETSLOT 0 IMPORTING {}", id(SOURCE));
    run(world, TARGET, &importing);
    let migrating = format!("CLUSTER SETSLOT 0 MIGRATING {}", id(TARGET));
    run(world, SOURCE, &migrating);
    move_keys(world, SOURCE, TARGET, 0..KEYS / 2);
}

fn move_keys(world: &mut World, from: HostId, to: HostId, keys: core::ops::Range<usize>) {
    let names: Vec<String> = keys.map(|n| format!("{{la2}}{n}")).collect();
    let names = names.join(" ");
    // The two spaces produce the empty key argument that `MIGRATE ... KEYS` requires.
    run(
        world,
        from,
        &format!("MIGRATE {to} 7000  0 5000 KEYS {names}"),
    );
}

/// Sends a command, follows redirections, and returns the final reply.
fn find(world: &mut World, mut n: HostId, command: &str) -> String {
    let mut asking = false;
    for _ in 0..5 {
        let client = world.client(n);
        if asking {
            world.ask(client, "ASKING");
        }
        let reply = world.ask(client, command);
        let (word, rest) = reply.split_once(' ').unwrap_or((&reply, ""));
        if word != "-MOVED" && word != "-ASK" {
            return reply;
        }
        asking = word == "-ASK";
        let ip = rest.split([' ', ':']).nth(1);
        n = ip.and_then(HostId::from_ip).expect("an address");
    }
    "too many redirections".into()
}

fn assert_all_keys_reachable(world: &mut World, from: HostId) {
    for n in 0..KEYS {
        let reply = find(world, from, &format!("GET {{la2}}{n}"));
        assert_eq!(reply, format!("$1\r\n{n}\r\n"), "from node {from}");
    }
}

fn open_slots(world: &mut World, n: HostId) -> String {
    let nodes = world.cmd(n, "CLUSTER NODES");
    let words = nodes.split_whitespace();
    let open_slots: Vec<&str> = words.filter(|word| word.starts_with('[')).collect();
    open_slots.join(" ")
}

#[test]
fn setslot_reaches_replicas_before_taking_effect() {
    let mut world = cluster(&[A, B]);
    let client = world.client(TARGET);
    let command = format!("CLUSTER SETSLOT 0 IMPORTING {}", id(SOURCE));
    assert_eq!(world.ask(client, &command), "");
    let importing = format!("[0-<-{}]", id(SOURCE));
    let mut known_first = false;
    for _ in 0..100 {
        let (theirs, ours) = (open_slots(&mut world, E), open_slots(&mut world, TARGET));
        known_first |= theirs == importing && ours.is_empty();
        assert!(ours.is_empty() || theirs == importing);
        world.advance_ms(1);
    }
    assert!(known_first);
    assert_eq!(world.read(client), OK);
    assert_eq!(open_slots(&mut world, TARGET), importing);
    run(&mut world, TARGET, "CLUSTER SETSLOT 0 STABLE");
    assert_eq!(open_slots(&mut world, E), "");
    // A refused command is not replicated.
    let refused = world.cmd(TARGET, "CLUSTER SETSLOT 6000 IMPORTING x");
    assert!(refused.starts_with("-ERR I'm already"), "{refused}");
    assert!(!world.logged(E, "CRITICAL"));
}

#[test]
fn setslot_fails_if_replica_does_not_acknowledge() {
    let mut world = cluster(&[A, B]);
    world.suspend_data_plane(D);
    let command = format!("CLUSTER SETSLOT 0 MIGRATING {} TIMEOUT 300", id(TARGET));
    let client = world.client(SOURCE);
    assert_eq!(world.ask(client, &command), "");
    world.advance_ms(200);
    assert_eq!(world.read(client), "");
    world.advance_ms(200);
    let reply = world.read(client);
    assert!(reply.starts_with("-NOREPLICAS "), "{reply}");
    assert_eq!(open_slots(&mut world, SOURCE), "");
}

/// One replica applies `SETSLOT` and the other hangs, so the command fails on the primary. The
/// replica that applied it must undo the change, or it would act on it after a promotion.
#[test]
fn failed_setslot_is_reverted_on_replicas() {
    let mut world = cluster_with(&[B, B], "cluster-allow-replica-migration no\n");
    run(
        &mut world,
        TARGET,
        &format!("CLUSTER SETSLOT 0 IMPORTING {}", id(SOURCE)),
    );
    world.suspend_data_plane(E);
    let client = world.client(TARGET);
    for words in [format!("NODE {}", id(TARGET)), "STABLE".into()] {
        let command = format!("CLUSTER SETSLOT 0 {words} TIMEOUT 300");
        world.ask(client, &command);
        world.advance_ms(500);
        let reply = world.read(client);
        assert!(reply.starts_with("-NOREPLICAS "), "{reply}");
    }
    let importing = format!("[0-<-{}]", id(SOURCE));
    assert_eq!(open_slots(&mut world, D), importing);
    world.kill(TARGET);
    world.advance_ms(8000);
    assert_eq!(open_slots(&mut world, D), importing);
    let client = world.client(SOURCE);
    assert_eq!(world.ask(client, "SET {la2} here"), OK);
}

/// A replica acknowledges `SETSLOT` before its control plane applies the command, so the cluster
/// bus can announce the slot's new owner first.
#[test]
fn replicas_close_slot_if_new_owner_is_announced_before_they_apply_setslot() {
    for has_voters in [false, true] {
        let mut world = cluster(&[A, B]);
        if has_voters {
            world.add_voters(&[A, B, C]).unwrap();
        }
        for replica in [D, E] {
            world.suspend_control_inbox(replica);
        }
        for (n, action, node) in [
            (TARGET, "IMPORTING", SOURCE),
            (SOURCE, "MIGRATING", TARGET),
            (TARGET, "NODE", TARGET),
            (SOURCE, "NODE", TARGET),
        ] {
            let command = format!("CLUSTER SETSLOT 0 {action} {}", id(node));
            run(&mut world, n, &command);
        }
        for replica in [D, E] {
            assert_eq!(owner_of_slot_0(&world, replica), id(TARGET));
            world.resume_control_inbox(replica).unwrap();
        }
        world.advance_ms(100);
        let open = [D, E].map(|replica| open_slots(&mut world, replica));
        assert_eq!(open, ["", ""], "voters: {has_voters}");
    }
}

/// The source crashes before it learns of the new owner, so it never replicates `SETSLOT NODE`.
#[test]
fn promotion_closes_slot_if_source_crashes_before_it_ends_the_migration() {
    let mut world = cluster(&[A]);
    world.suspend_control_inbox(D);
    begin(&mut world);
    move_keys(&mut world, SOURCE, TARGET, KEYS / 2..KEYS);
    world.kill(SOURCE);
    let node = format!("CLUSTER SETSLOT 0 NODE {}", id(TARGET));
    assert_eq!(world.cmd(TARGET, &node), OK);
    world.wait_for(1000, |world| owner_of_slot_0(world, D) == id(TARGET));
    world.resume_control_inbox(D).unwrap();
    assert_eq!(open_slots(&mut world, D), format!("[0->-{}]", id(TARGET)));
    world.advance_ms(8000);
    assert!(world.is_primary(D));
    assert_eq!(open_slots(&mut world, D), "");
    assert_all_keys_reachable(&mut world, D);
}

/// `SETSLOT NODE` that names the source ends the migration only if the slot is empty, and the
/// replicated command does not include the number of keys.
#[test]
fn replica_has_migrating_state_of_its_primary_after_source_assigns_slot_to_itself() {
    let migrating = format!("[0->-{}]", id(TARGET));
    for (write, expected) in [("SET {la2} here", &migrating[..]), ("SET bar here", "")] {
        let mut world = cluster(&[A]);
        run(&mut world, SOURCE, write);
        for (action, node) in [("MIGRATING", TARGET), ("NODE", SOURCE)] {
            let command = format!("CLUSTER SETSLOT 0 {action} {}", id(node));
            run(&mut world, SOURCE, &command);
        }
        let open = [SOURCE, D].map(|n| open_slots(&mut world, n));
        assert_eq!(open, [expected; 2]);
    }
}

#[test]
fn promoted_replica_of_source_continues_migrating() {
    let mut world = cluster_with(&[A, B], "cluster-allow-replica-migration no\n");
    begin(&mut world);
    world.kill(SOURCE);
    let promoted = D;
    world.advance_ms(8000);
    assert_eq!(
        open_slots(&mut world, promoted),
        format!("[0->-{}]", id(TARGET))
    );
    let source = format!("[0-<-{}]", id(promoted));
    assert_eq!(
        open_slots(&mut world, TARGET),
        source,
        "the target imports from the promoted replica"
    );
    assert_all_keys_reachable(&mut world, C);
    move_keys(&mut world, promoted, TARGET, KEYS / 2..KEYS);
    let node = format!("CLUSTER SETSLOT 0 NODE {}", id(TARGET));
    run(&mut world, TARGET, &node);
    world.advance_ms(3000);
    // The promoted replica received no `SETSLOT NODE`. It cleared its migrating state when the
    // target claimed the slot on the cluster bus.
    assert_eq!(open_slots(&mut world, promoted), "");
    assert_all_keys_reachable(&mut world, C);
}

#[test]
fn promoted_replica_of_target_continues_importing() {
    let mut world = cluster_with(&[A, B], "cluster-allow-replica-migration no\n");
    begin(&mut world);
    world.kill(TARGET);
    let promoted = E;
    world.advance_ms(8000);
    assert_eq!(
        open_slots(&mut world, promoted),
        format!("[0-<-{}]", id(SOURCE))
    );
    assert_eq!(
        open_slots(&mut world, SOURCE),
        format!("[0->-{}]", id(promoted))
    );
    assert_all_keys_reachable(&mut world, C);
}

/// The target crashes at various times after `SETSLOT NODE`. Every key must remain reachable.
#[test]
fn target_crash_during_setslot_node_loses_no_keys() {
    for delay_ms in 0..12 {
        let mut world = cluster_with(&[A, B], "cluster-allow-replica-migration no\n");
        begin(&mut world);
        move_keys(&mut world, SOURCE, TARGET, KEYS / 2..KEYS);
        let client = world.client(TARGET);
        let node = format!("CLUSTER SETSLOT 0 NODE {}", id(TARGET));
        world.ask(client, &node);
        world.advance_ms(delay_ms);
        world.kill(TARGET);
        world.advance_ms(12_000);
        for n in [A, C, E] {
            assert_all_keys_reachable(&mut world, n);
        }
    }
}

#[test]
fn full_resync_transfers_importing_state_to_replica() {
    let mut world = cluster(&[A, B]);
    let importing = |slot: usize| format!("CLUSTER SETSLOT {slot} IMPORTING {}", id(SOURCE));
    run(&mut world, TARGET, &importing(0));
    world.kill(E);
    world.advance_ms(3000);
    run(&mut world, TARGET, "CLUSTER SETSLOT 0 STABLE");
    run(&mut world, TARGET, &importing(1));
    world.restart_empty(E);
    world.advance_ms(5000);
    assert_eq!(open_slots(&mut world, E), format!("[1-<-{}]", id(SOURCE)));
}

/// The replica learns the slot's new owner from the replicated `SETSLOT`, so the owner's later
/// claim on the cluster bus is no change for it. It must still switch to the new owner.
#[test]
fn primary_that_loses_its_last_slot_and_its_replica_both_replicate_the_new_owner() {
    let mut world = cluster(&[A]);
    for (n, command) in [
        (SOURCE, "CLUSTER DELSLOTSRANGE 1 5460"),
        (TARGET, "CLUSTER DELSLOTSRANGE 1 5460"),
        (TARGET, "CLUSTER ADDSLOTSRANGE 1 5460"),
    ] {
        run(&mut world, n, command);
    }
    let node = format!("CLUSTER SETSLOT 0 NODE {}", id(TARGET));
    let client = world.client(SOURCE);
    world.ask(client, &node);
    world.wait_for(3000, |world| {
        world.follows(SOURCE, TARGET) && world.follows(D, TARGET)
    });
}

/// `SETSLOT MIGRATING` replies before nodes.conf is saved. The migrating state must be durable
/// before the first `ASK`, however. Otherwise a key could be created on the target, and after a
/// power failure the source would report that key as missing.
#[test]
fn first_ask_redirect_waits_until_migrating_state_is_fsynced_to_nodes_conf() {
    let mut world = cluster(&[]);
    let client = world.client(SOURCE);
    world.ask(client, "SET {la2} here");
    world.clear_steps(SOURCE);
    for slot in 0..100 {
        let command = format!("CLUSTER SETSLOT {slot} MIGRATING {}", id(TARGET));
        assert_eq!(world.cmd(SOURCE, &command), OK);
    }
    assert!(world.count_steps(SOURCE, "save with fsync") <= 1);
    world.clear_steps(SOURCE);

    world.suspend_disk(SOURCE);
    assert_eq!(world.ask(client, "GET {la2}absent"), "");
    let other = world.client(SOURCE);
    // This key is in a slot that is not migrating.
    assert_eq!(world.ask(other, "GET bar"), "$-1\r\n");
    world.advance_ms(100);
    assert_eq!(world.read(client), "");
    world.resume_disk(SOURCE).unwrap();
    assert!(world.read(client).starts_with("-ASK 0 "));
    assert_eq!(world.ask(client, "GET {la2}"), "$4\r\nhere\r\n");
    assert_eq!(world.count_steps(SOURCE, "save with fsync"), 1);
}

#[test]
fn setslot_does_not_wait_for_replicas_on_a_node_that_is_neither_source_nor_target() {
    let mut world = cluster(&[C]);
    world.suspend_data_plane(D);
    let command = format!("CLUSTER SETSLOT 0 NODE {}", id(TARGET));
    assert_eq!(world.cmd(C, &command), OK);
}

/// Resharding tools send `SETSLOT NODE` to every primary. Most primaries already know the new owner
/// from the cluster bus, and need not save nodes.conf before they reply.
#[test]
fn setslot_node_replies_without_saving_nodes_conf_if_the_slot_owner_is_unchanged() {
    const BYSTANDER: HostId = C;
    let saves = |world: &World| {
        world.count_steps(BYSTANDER, "save") + world.count_steps(BYSTANDER, "save with fsync")
    };
    let give = |slot: usize| format!("CLUSTER SETSLOT {slot} NODE {}", id(TARGET));
    let mut world = cluster(&[]);
    world.clear_steps(BYSTANDER);
    for slot in 0..20 {
        assert_eq!(world.cmd(BYSTANDER, &give(slot)), OK);
    }
    assert_eq!(saves(&world), 20);

    // The first assignment bumps the epoch, which requires a sync.
    world.cmd(TARGET, &give(20));
    world.advance_ms(1);
    world.clear_steps(BYSTANDER);
    for slot in 21..40 {
        assert_eq!(world.cmd(TARGET, &give(slot)), OK);
        world.advance_ms(1);
        assert_eq!(world.cmd(BYSTANDER, &give(slot)), OK);
    }
    assert!(saves(&world) < 3, "{}", saves(&world));
    let before = saves(&world);
    world.advance_ms(200);
    assert!(saves(&world) > before, "nodes.conf is saved after a delay");
}
