//! Slots on the move between whole nodes when a primary fails in the middle: its replicas were told before it acted, so
//! whoever takes over goes on where it was.

use crate::support;

use support::town::{IDS, Step, Town, town, town_with};

/// `la2` is in slot 0, which moves from node 0 to node 1. Nodes 3 and 4 are their replicas.
const SOURCE: usize = 0;
const TARGET: usize = 1;
const KEYS: usize = 6;

fn run(town: &mut Town, n: usize, command: &str) {
    let client = town.client(n);
    let mut reply = town.ask(n, client, command);
    let done = town.until(3000, |_| false);
    assert!(done.is_none());
    reply += &town.read(n, client);
    assert_eq!(reply, "+OK\r\n", "{command} at node {n}");
}

/// The slot is open, and half of its keys are at the other end.
fn begin(town: &mut Town) {
    let client = town.client(SOURCE);
    for n in 0..KEYS {
        town.ask(SOURCE, client, &format!("SET {{la2}}{n} {n}"));
    }
    let importing = format!("CLUSTER SETSLOT 0 IMPORTING {}", IDS[SOURCE]);
    run(town, TARGET, &importing);
    let migrating = format!("CLUSTER SETSLOT 0 MIGRATING {}", IDS[TARGET]);
    run(town, SOURCE, &migrating);
    move_keys(town, SOURCE, TARGET, 0..KEYS / 2);
}

fn move_keys(town: &mut Town, from: usize, to: usize, keys: core::ops::Range<usize>) {
    let port = 21200 + to;
    let names: Vec<String> = keys.map(|n| format!("{{la2}}{n}")).collect();
    let names = names.join(" ");
    // The word between the two blanks is empty.
    run(
        town,
        from,
        &format!("MIGRATE 127.0.0.1 {port}  0 5000 KEYS {names}"),
    );
}

/// The answer after all redirections.
fn find(town: &mut Town, mut n: usize, command: &str) -> String {
    let mut asking = false;
    for _ in 0..5 {
        let client = town.client(n);
        if asking {
            town.ask(n, client, "ASKING");
        }
        let reply = town.ask(n, client, command);
        let (word, rest) = reply.split_once(' ').unwrap_or((&reply, ""));
        if word != "-MOVED" && word != "-ASK" {
            return reply;
        }
        asking = word == "-ASK";
        let port = rest.trim().rsplit(':').next().expect("an address");
        n = port.parse::<usize>().expect("a port") - 21200;
    }
    "redirected for ever".into()
}

fn assert_all_is_there(town: &mut Town, from: usize) {
    for n in 0..KEYS {
        let reply = find(town, from, &format!("GET {{la2}}{n}"));
        assert_eq!(reply, format!("$1\r\n{n}\r\n"), "from node {from}");
    }
}

fn marks(town: &mut Town, n: usize) -> String {
    let nodes = town.command(n, "CLUSTER NODES");
    let words = nodes.split_whitespace();
    let marks: Vec<&str> = words.filter(|word| word.starts_with('[')).collect();
    marks.join(" ")
}

#[test]
fn replicas_know_before_it_takes_effect() {
    let mut town = town(&[0, 1]);
    let client = town.client(TARGET);
    let command = format!("CLUSTER SETSLOT 0 IMPORTING {}", IDS[SOURCE]);
    assert_eq!(town.ask(TARGET, client, &command), "");
    let mark = format!("[0-<-{}]", IDS[SOURCE]);
    let mut known_first = false;
    for _ in 0..100 {
        let (theirs, ours) = (marks(&mut town, 4), marks(&mut town, TARGET));
        known_first |= theirs == mark && ours.is_empty();
        assert!(ours.is_empty() || theirs == mark);
        town.advance_ms(1);
    }
    assert!(known_first);
    assert_eq!(town.read(TARGET, client), "+OK\r\n");
    assert_eq!(marks(&mut town, TARGET), mark);
    run(&mut town, TARGET, "CLUSTER SETSLOT 0 STABLE");
    assert_eq!(marks(&mut town, 4), "");
    // What is refused is told nobody.
    let refused = town.command(TARGET, "CLUSTER SETSLOT 6000 IMPORTING x");
    assert!(refused.starts_with("-ERR I'm already"), "{refused}");
    assert!(!town.members[4].logged("CRITICAL"));
}

#[test]
fn a_replica_that_does_not_answer_keeps_it_from_happening() {
    let mut town = town(&[0, 1]);
    town.members[3].stuck = true;
    let command = format!("CLUSTER SETSLOT 0 MIGRATING {} TIMEOUT 300", IDS[TARGET]);
    let client = town.client(SOURCE);
    assert_eq!(town.ask(SOURCE, client, &command), "");
    town.advance_ms(200);
    assert_eq!(town.read(SOURCE, client), "");
    town.advance_ms(200);
    let reply = town.read(SOURCE, client);
    assert!(reply.starts_with("-NOREPLICAS "), "{reply}");
    assert_eq!(marks(&mut town, SOURCE), "");
}

/// One replica knows and the other does not answer: the one that knows must not act upon it when it takes over.
#[test]
fn replicas_forget_what_did_not_happen() {
    let mut town = town_with(&[1, 1], "cluster-allow-replica-migration no\n");
    run(
        &mut town,
        TARGET,
        &format!("CLUSTER SETSLOT 0 IMPORTING {}", IDS[SOURCE]),
    );
    town.members[4].stuck = true;
    let client = town.client(TARGET);
    for words in [format!("NODE {}", IDS[TARGET]), "STABLE".into()] {
        let command = format!("CLUSTER SETSLOT 0 {words} TIMEOUT 300");
        town.ask(TARGET, client, &command);
        town.advance_ms(500);
        let reply = town.read(TARGET, client);
        assert!(reply.starts_with("-NOREPLICAS "), "{reply}");
    }
    let mark = format!("[0-<-{}]", IDS[SOURCE]);
    assert_eq!(marks(&mut town, 3), mark);
    town.crash(TARGET);
    town.advance_ms(8000);
    assert_eq!(marks(&mut town, 3), mark);
    let client = town.client(SOURCE);
    assert_eq!(town.ask(SOURCE, client, "SET {la2} here"), "+OK\r\n");
}

#[test]
fn the_sources_heir_goes_on_giving() {
    let mut town = town_with(&[0, 1], "cluster-allow-replica-migration no\n");
    begin(&mut town);
    town.crash(SOURCE);
    let heir = 3;
    town.advance_ms(8000);
    assert_eq!(marks(&mut town, heir), format!("[0->-{}]", IDS[TARGET]));
    let source = format!("[0-<-{}]", IDS[heir]);
    assert_eq!(
        marks(&mut town, TARGET),
        source,
        "it comes from the heir now"
    );
    assert_all_is_there(&mut town, 2);
    move_keys(&mut town, heir, TARGET, KEYS / 2..KEYS);
    let node = format!("CLUSTER SETSLOT 0 NODE {}", IDS[TARGET]);
    run(&mut town, TARGET, &node);
    town.advance_ms(3000);
    // Nobody told the heir: it has seen that the slot is where it was to go.
    assert_eq!(marks(&mut town, heir), "");
    assert_all_is_there(&mut town, 2);
}

#[test]
fn the_targets_heir_goes_on_taking() {
    let mut town = town_with(&[0, 1], "cluster-allow-replica-migration no\n");
    begin(&mut town);
    town.crash(TARGET);
    let heir = 4;
    town.advance_ms(8000);
    assert_eq!(marks(&mut town, heir), format!("[0-<-{}]", IDS[SOURCE]));
    assert_eq!(marks(&mut town, SOURCE), format!("[0->-{}]", IDS[heir]));
    assert_all_is_there(&mut town, 2);
}

/// The target takes the slot and dies at any moment: every key is found afterwards, from everywhere.
#[test]
fn a_slot_that_is_taken_while_its_new_owner_dies_is_lost_by_nobody() {
    for moment in 0..12 {
        let mut town = town_with(&[0, 1], "cluster-allow-replica-migration no\n");
        begin(&mut town);
        move_keys(&mut town, SOURCE, TARGET, KEYS / 2..KEYS);
        let client = town.client(TARGET);
        let node = format!("CLUSTER SETSLOT 0 NODE {}", IDS[TARGET]);
        town.ask(TARGET, client, &node);
        town.advance_ms(moment);
        town.crash(TARGET);
        town.advance_ms(12_000);
        for n in [0, 2, 4] {
            assert_all_is_there(&mut town, n);
        }
    }
}

#[test]
fn a_new_copy_brings_the_open_slots() {
    let mut town = town(&[0, 1]);
    let importing = |slot: usize| format!("CLUSTER SETSLOT {slot} IMPORTING {}", IDS[SOURCE]);
    run(&mut town, TARGET, &importing(0));
    town.crash(4);
    town.advance_ms(3000);
    run(&mut town, TARGET, "CLUSTER SETSLOT 0 STABLE");
    run(&mut town, TARGET, &importing(1));
    town.restart(4);
    town.advance_ms(5000);
    assert_eq!(marks(&mut town, 4), format!("[1-<-{}]", IDS[SOURCE]));
}

/// The replica hears of it from its primary before anybody claims the slot, so that the claim itself is no news.
#[test]
fn whoever_loses_the_last_slot_takes_his_replicas_along() {
    let mut town = town(&[0]);
    for (n, command) in [
        (SOURCE, "CLUSTER DELSLOTSRANGE 1 5460"),
        (TARGET, "CLUSTER DELSLOTSRANGE 1 5460"),
        (TARGET, "CLUSTER ADDSLOTSRANGE 1 5460"),
    ] {
        run(&mut town, n, command);
    }
    let node = format!("CLUSTER SETSLOT 0 NODE {}", IDS[TARGET]);
    let client = town.client(SOURCE);
    town.ask(SOURCE, client, &node);
    let follows = |town: &Town, n: usize| {
        let primary = town.members[n].control.gossip().my_primary();
        primary.is_some_and(|primary| primary.id.as_str() == IDS[TARGET])
    };
    let followed = town.until(3000, |town| follows(town, SOURCE) && follows(town, 3));
    assert!(followed.is_some());
}

/// How many syncs of nodes.conf a node has asked for.
fn syncs(town: &Town, n: usize) -> usize {
    let steps = town.members[n].steps.iter();
    steps
        .filter(|step| **step == Step::SaveAsked { fsync: true })
        .count()
}

/// An operator who marks many slots does not wait for the disk each time. Before a key leaves, or comes into being at the
/// other end, it has to know: else the owner would deny after a power failure that the key exists.
#[test]
fn the_first_key_that_leaves_waits_for_the_disk_and_not_the_mark() {
    let mut town = town(&[]);
    let client = town.client(SOURCE);
    town.ask(SOURCE, client, "SET {la2} here");
    town.members[SOURCE].forget_steps();
    for slot in 0..100 {
        let command = format!("CLUSTER SETSLOT {slot} MIGRATING {}", IDS[TARGET]);
        assert_eq!(town.command(SOURCE, &command), "+OK\r\n");
    }
    assert_eq!(syncs(&town, SOURCE), 0);

    town.members[SOURCE].hold_disk = true;
    assert_eq!(town.ask(SOURCE, client, "GET {la2}absent"), "");
    let other = town.client(SOURCE);
    // In a slot that stays.
    assert_eq!(town.ask(SOURCE, other, "GET bar"), "$-1\r\n");
    town.advance_ms(100);
    assert_eq!(town.read(SOURCE, client), "");
    town.release_disk(SOURCE);
    assert!(town.read(SOURCE, client).starts_with("-ASK 0 "));
    assert_eq!(town.ask(SOURCE, client, "GET {la2}"), "$4\r\nhere\r\n");
    assert_eq!(syncs(&town, SOURCE), 1);
}

#[test]
fn replicas_of_others_are_not_asked_about_a_slot() {
    let mut town = town(&[2]);
    town.members[3].stuck = true;
    let command = format!("CLUSTER SETSLOT 0 NODE {}", IDS[TARGET]);
    assert_eq!(town.command(2, &command), "+OK\r\n");
}

/// An operator tells every primary of every slot that has moved. Most have heard it from the new owner a moment before.
#[test]
fn a_bystander_saves_before_its_answer_only_what_is_news() {
    const BYSTANDER: usize = 2;
    let saves = |town: &Town| {
        let steps = town.members[BYSTANDER].steps.iter();
        steps
            .filter(|step| matches!(step, Step::SaveAsked { .. }))
            .count()
    };
    let give = |slot: usize| format!("CLUSTER SETSLOT {slot} NODE {}", IDS[TARGET]);
    let mut town = town(&[]);
    town.members[BYSTANDER].forget_steps();
    for slot in 0..20 {
        assert_eq!(town.command(BYSTANDER, &give(slot)), "+OK\r\n");
    }
    assert_eq!(saves(&town), 20);

    // The first of these brings a new epoch, which is synced.
    town.command(TARGET, &give(20));
    town.advance_ms(1);
    town.members[BYSTANDER].forget_steps();
    for slot in 21..40 {
        assert_eq!(town.command(TARGET, &give(slot)), "+OK\r\n");
        town.advance_ms(1);
        assert_eq!(town.command(BYSTANDER, &give(slot)), "+OK\r\n");
    }
    assert!(saves(&town) < 3, "{}", saves(&town));
    let before = saves(&town);
    town.advance_ms(200);
    assert!(saves(&town) > before, "it is saved a little later");
}
