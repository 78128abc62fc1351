//! Slots on the move between whole nodes when a primary fails in the middle: its replicas were told before it acted, so
//! whoever takes over goes on where it was.

use shoal_sim::{HostId, World};

use crate::support::*;

/// `la2` is in slot 0, which moves from node A to node B. Nodes D and E are their replicas.
const SOURCE: HostId = A;
const TARGET: HostId = B;
const KEYS: usize = 6;

fn run(world: &mut World, n: HostId, command: &str) {
    let client = world.client(n);
    let mut reply = world.ask(client, command);
    world.advance_ms(3000);
    reply += &world.read(client);
    assert_eq!(reply, OK, "{command} at node {n}");
}

/// The slot is open, and half of its keys are at the other end.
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
    // The word between the two blanks is empty.
    run(
        world,
        from,
        &format!("MIGRATE {to} 7000  0 5000 KEYS {names}"),
    );
}

/// The answer after all redirections.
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
    "redirected for ever".into()
}

fn assert_all_is_there(world: &mut World, from: HostId) {
    for n in 0..KEYS {
        let reply = find(world, from, &format!("GET {{la2}}{n}"));
        assert_eq!(reply, format!("$1\r\n{n}\r\n"), "from node {from}");
    }
}

fn marks(world: &mut World, n: HostId) -> String {
    let nodes = world.cmd(n, "CLUSTER NODES");
    let words = nodes.split_whitespace();
    let marks: Vec<&str> = words.filter(|word| word.starts_with('[')).collect();
    marks.join(" ")
}

#[test]
fn replicas_know_before_it_takes_effect() {
    let mut world = cluster(&[A, B]);
    let client = world.client(TARGET);
    let command = format!("CLUSTER SETSLOT 0 IMPORTING {}", id(SOURCE));
    assert_eq!(world.ask(client, &command), "");
    let mark = format!("[0-<-{}]", id(SOURCE));
    let mut known_first = false;
    for _ in 0..100 {
        let (theirs, ours) = (marks(&mut world, E), marks(&mut world, TARGET));
        known_first |= theirs == mark && ours.is_empty();
        assert!(ours.is_empty() || theirs == mark);
        world.advance_ms(1);
    }
    assert!(known_first);
    assert_eq!(world.read(client), OK);
    assert_eq!(marks(&mut world, TARGET), mark);
    run(&mut world, TARGET, "CLUSTER SETSLOT 0 STABLE");
    assert_eq!(marks(&mut world, E), "");
    // What is refused is told nobody.
    let refused = world.cmd(TARGET, "CLUSTER SETSLOT 6000 IMPORTING x");
    assert!(refused.starts_with("-ERR I'm already"), "{refused}");
    assert!(!world.logged(E, "CRITICAL"));
}

#[test]
fn a_replica_that_does_not_answer_keeps_it_from_happening() {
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
    assert_eq!(marks(&mut world, SOURCE), "");
}

/// One replica knows and the other does not answer: the one that knows must not act upon it when it takes over.
#[test]
fn replicas_forget_what_did_not_happen() {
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
    let mark = format!("[0-<-{}]", id(SOURCE));
    assert_eq!(marks(&mut world, D), mark);
    world.kill(TARGET);
    world.advance_ms(8000);
    assert_eq!(marks(&mut world, D), mark);
    let client = world.client(SOURCE);
    assert_eq!(world.ask(client, "SET {la2} here"), OK);
}

#[test]
fn the_sources_heir_goes_on_giving() {
    let mut world = cluster_with(&[A, B], "cluster-allow-replica-migration no\n");
    begin(&mut world);
    world.kill(SOURCE);
    let heir = D;
    world.advance_ms(8000);
    assert_eq!(marks(&mut world, heir), format!("[0->-{}]", id(TARGET)));
    let source = format!("[0-<-{}]", id(heir));
    assert_eq!(
        marks(&mut world, TARGET),
        source,
        "it comes from the heir now"
    );
    assert_all_is_there(&mut world, C);
    move_keys(&mut world, heir, TARGET, KEYS / 2..KEYS);
    let node = format!("CLUSTER SETSLOT 0 NODE {}", id(TARGET));
    run(&mut world, TARGET, &node);
    world.advance_ms(3000);
    // Nobody told the heir: it has seen that the slot is where it was to go.
    assert_eq!(marks(&mut world, heir), "");
    assert_all_is_there(&mut world, C);
}

#[test]
fn the_targets_heir_goes_on_taking() {
    let mut world = cluster_with(&[A, B], "cluster-allow-replica-migration no\n");
    begin(&mut world);
    world.kill(TARGET);
    let heir = E;
    world.advance_ms(8000);
    assert_eq!(marks(&mut world, heir), format!("[0-<-{}]", id(SOURCE)));
    assert_eq!(marks(&mut world, SOURCE), format!("[0->-{}]", id(heir)));
    assert_all_is_there(&mut world, C);
}

/// The target takes the slot and dies at any moment: every key is found afterwards, from everywhere.
#[test]
fn a_slot_that_is_taken_while_its_new_owner_dies_is_lost_by_nobody() {
    for moment in 0..12 {
        let mut world = cluster_with(&[A, B], "cluster-allow-replica-migration no\n");
        begin(&mut world);
        move_keys(&mut world, SOURCE, TARGET, KEYS / 2..KEYS);
        let client = world.client(TARGET);
        let node = format!("CLUSTER SETSLOT 0 NODE {}", id(TARGET));
        world.ask(client, &node);
        world.advance_ms(moment);
        world.kill(TARGET);
        world.advance_ms(12_000);
        for n in [A, C, E] {
            assert_all_is_there(&mut world, n);
        }
    }
}

#[test]
fn a_new_copy_brings_the_open_slots() {
    let mut world = cluster(&[A, B]);
    let importing = |slot: usize| format!("CLUSTER SETSLOT {slot} IMPORTING {}", id(SOURCE));
    run(&mut world, TARGET, &importing(0));
    world.kill(E);
    world.advance_ms(3000);
    run(&mut world, TARGET, "CLUSTER SETSLOT 0 STABLE");
    run(&mut world, TARGET, &importing(1));
    world.restart_empty(E);
    world.advance_ms(5000);
    assert_eq!(marks(&mut world, E), format!("[1-<-{}]", id(SOURCE)));
}

/// The replica hears of it from its primary before anybody claims the slot, so that the claim itself is no news.
#[test]
fn whoever_loses_the_last_slot_takes_his_replicas_along() {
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

/// An operator who marks many slots does not wait for the disk each time. Before a key leaves, or comes into being at the
/// other end, it has to know: else the owner would deny after a power failure that the key exists.
#[test]
fn the_first_key_that_leaves_waits_for_the_disk_and_not_the_mark() {
    let mut world = cluster(&[]);
    let client = world.client(SOURCE);
    world.ask(client, "SET {la2} here");
    world.clear_steps(SOURCE);
    for slot in 0..100 {
        let command = format!("CLUSTER SETSLOT {slot} MIGRATING {}", id(TARGET));
        assert_eq!(world.cmd(SOURCE, &command), OK);
    }
    assert_eq!(world.count_steps(SOURCE, "save with fsync"), 0);

    world.suspend_disk(SOURCE);
    assert_eq!(world.ask(client, "GET {la2}absent"), "");
    let other = world.client(SOURCE);
    // In a slot that stays.
    assert_eq!(world.ask(other, "GET bar"), "$-1\r\n");
    world.advance_ms(100);
    assert_eq!(world.read(client), "");
    world.resume_disk(SOURCE).unwrap();
    assert!(world.read(client).starts_with("-ASK 0 "));
    assert_eq!(world.ask(client, "GET {la2}"), "$4\r\nhere\r\n");
    assert_eq!(world.count_steps(SOURCE, "save with fsync"), 1);
}

#[test]
fn replicas_of_others_are_not_asked_about_a_slot() {
    let mut world = cluster(&[C]);
    world.suspend_data_plane(D);
    let command = format!("CLUSTER SETSLOT 0 NODE {}", id(TARGET));
    assert_eq!(world.cmd(C, &command), OK);
}

/// An operator tells every primary of every slot that has moved. Most have heard it from the new owner a moment before.
#[test]
fn a_bystander_saves_before_its_answer_only_what_is_news() {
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

    // The first of these brings a new epoch, which is synced.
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
    assert!(saves(&world) > before, "it is saved a little later");
}
