//! Atomic slot migration between whole nodes: nothing is lost, nobody is sent elsewhere before it is true, and whatever
//! fails leaves the slots whole where they were.

#[path = "slot_migration/interference.rs"]
mod interference;

use crate::support;

use support::town::{IDS, Town, town, town_with};

/// `{a}` is slot 15495, of node 2; node 0 is to have it.
const SOURCE: usize = 2;
const TARGET: usize = 0;
const SLOT: u16 = 15495;

fn migrate(town: &mut Town) -> String {
    let command = format!(
        "CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} 16000 16383 NODE {}",
        IDS[TARGET]
    );
    town.command(SOURCE, &command)
}

/// The same, up to the answer.
fn begin(town: &mut Town) -> String {
    let command = format!(
        "CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} 16000 16383 NODE {}",
        IDS[TARGET]
    );
    let client = town.client(SOURCE);
    let mut reply = town.ask(SOURCE, client, &command);
    while reply.is_empty() {
        town.advance(core::time::Duration::from_micros(50));
        reply = town.read(SOURCE, client);
    }
    reply
}

fn fill(town: &mut Town, keys: usize) {
    let client = town.client(SOURCE);
    for n in 0..keys {
        town.ask(SOURCE, client, &format!("SET {{a}}:{n} value-{n}"));
    }
}

fn count(town: &mut Town, n: usize) -> String {
    town.command(n, &format!("CLUSTER COUNTKEYSINSLOT {SLOT}"))
}

fn owner_is(town: &mut Town, owner: usize) -> bool {
    let line = |n: usize, town: &mut Town| town.command(n, "GET {a}:0");
    let primaries = (0..3).filter(|n| *n != owner);
    let moved: Vec<bool> = primaries
        .map(|n| line(n, town).starts_with(&format!("-MOVED {SLOT} 127.0.0.1:{}", 21200 + owner)))
        .collect();
    moved.iter().all(|moved| *moved) && line(owner, town).starts_with('$')
}

/// The state of the only migration that a node knows.
fn state(town: &mut Town, n: usize) -> String {
    let text = town.command(n, "CLUSTER GETSLOTMIGRATIONS");
    let words: Vec<&str> = text.split("\r\n").collect();
    let at = words.iter().position(|word| *word == "state").expect(&text);
    words[at + 2].to_owned()
}

#[test]
fn slots_go_over_as_one_while_they_are_written_to() {
    let mut town = town(&[0, 2]);
    fill(&mut town, 500);
    town.command(SOURCE, "SET {a}:gone x PX 100000000");
    migrate(&mut town);
    town.advance_ms(2);
    let open = town.command(TARGET, "CLUSTER NODES") + &town.members[TARGET].disk;
    assert!(!open.contains("-<-"), "nobody needs to know: {open}");
    let client = town.client(SOURCE);
    let mut written = 0;
    // Writers of all kinds, as long as the source takes them; nobody is answered with ASK or TRYAGAIN.
    for n in 0..2000 {
        let reply = town.ask(SOURCE, client, &format!("APPEND {{a}}:{} +", n % 500));
        town.ask(SOURCE, client, "RENAME {a}:gone {a}:other");
        town.ask(SOURCE, client, "RENAME {a}:other {a}:gone");
        town.ask(SOURCE, client, &format!("DEL {{a}}:new{}", n - n % 2));
        town.ask(SOURCE, client, &format!("SET {{a}}:new{n} {n}"));
        if reply.starts_with("-MOVED") || reply.is_empty() {
            break;
        }
        assert!(reply.starts_with(':'), "{reply}");
        written += 1;
        if written % 10 == 0 {
            town.advance_ms(1);
        }
    }
    town.advance_ms(2000);
    assert!(written >= 10, "the source serves meanwhile: {written}");
    assert!(owner_is(&mut town, TARGET));
    assert_eq!(state(&mut town, SOURCE), "success");
    assert_eq!(state(&mut town, TARGET), "success");
    assert_eq!(count(&mut town, SOURCE), ":0\r\n");
    // Each append that was acknowledged is there, once.
    let values = (0..500).map(|n| town.command(TARGET, &format!("STRLEN {{a}}:{n}")));
    let total: usize = values
        .map(|reply| reply[1..].trim().parse::<usize>().unwrap())
        .sum();
    let plain: usize = (0..500).map(|n| format!("value-{n}").len()).sum();
    assert_eq!(total, plain + written);
    let ttl = town.command(TARGET, "PTTL {a}:gone");
    assert!(ttl.len() > 5, "{ttl}");
    let nodes = town.command(TARGET, "CLUSTER NODES");
    assert!(!nodes.contains('['), "no slot stays open: {nodes}");
    // The replica of the target has them, that of the source does not any more.
    town.advance_ms(1000);
    let there = count(&mut town, TARGET);
    assert_eq!(count(&mut town, 3), there);
    assert_eq!(count(&mut town, 4), ":0\r\n");
}

#[test]
fn a_target_that_dies_at_any_moment_leaves_the_slots_whole() {
    for moment in 0..40 {
        let mut town = town(&[]);
        fill(&mut town, 50);
        migrate(&mut town);
        town.advance_ms(moment);
        town.crash(TARGET);
        town.advance_ms(100);
        let there = town.members[TARGET].disk.clone();
        let mine = there.lines().find(|line| line.contains("myself")).unwrap();
        let taken = mine.contains("16000-16383 ") || mine.ends_with("16000-16383");
        town.advance_ms(20_000);
        let reply = town.command(SOURCE, "SET {a}:0 x");
        if taken {
            // It had them on its disk: nobody else may take a write.
            continue;
        }
        assert_eq!(count(&mut town, SOURCE), ":50\r\n", "moment {moment}");
        let state = state(&mut town, SOURCE);
        assert_eq!(state, "failed", "moment {moment}: {reply}");
    }
}

#[test]
fn a_source_that_dies_leaves_nothing_at_the_target() {
    for moment in 0..12 {
        let mut town = town(&[]);
        fill(&mut town, 50);
        migrate(&mut town);
        town.advance_ms(moment);
        town.crash(SOURCE);
        town.advance_ms(15_000);
        let nodes = town.command(TARGET, "CLUSTER NODES");
        assert!(!nodes.contains("-<-"), "{nodes}");
        let mine = nodes.lines().find(|line| line.contains("myself")).unwrap();
        let taken = mine.contains("16000-16383");
        let kept = if taken { ":50\r\n" } else { ":0\r\n" };
        assert_eq!(count(&mut town, TARGET), kept, "moment {moment}");
    }
}

#[test]
fn a_target_that_does_not_answer_is_waited_for_without_spinning() {
    let mut town = town(&[]);
    // Nothing that it says arrives, and the source is not told.
    town.members[TARGET].running = false;
    assert_eq!(migrate(&mut town), "", "it may still refuse");
    let mut now = town.now;
    for _ in 0..100 {
        let source = &mut town.members[SOURCE].data;
        now.instant += core::time::Duration::from_millis(50);
        source.handle_timeout(now);
        let due = source.poll_timeout().expect("it has a clock");
        assert!(due > now.instant, "woken for nothing");
    }
}

/// The keys that had come are no business of its primary's any more, and the replica was never told of them.
#[test]
fn who_takes_over_from_the_target_knows_what_is_not_its_own() {
    let mut town = town(&[TARGET]);
    fill(&mut town, 5000);
    assert_eq!(begin(&mut town), "+OK\r\n");
    while count(&mut town, TARGET) == ":0\r\n" {
        town.advance(core::time::Duration::from_micros(50));
    }
    // The connection stays open, or the target would delete the keys at once.
    town.members[SOURCE].running = false;
    town.advance_ms(10);
    assert_ne!(count(&mut town, 3), ":0\r\n");
    assert_eq!(town.command(3, "CLUSTER FAILOVER TAKEOVER"), "+OK\r\n");
    town.advance_ms(100);
    let nodes = town.command(3, "CLUSTER NODES");
    let mark = format!("[{SLOT}-<-{}]", IDS[SOURCE]);
    assert!(nodes.contains(&mark), "{nodes}");
}

#[test]
fn a_cancelled_migration_changes_nothing() {
    let mut town = town(&[]);
    fill(&mut town, 50);
    migrate(&mut town);
    assert!(migrate(&mut town).starts_with("-ERR I am already migrating"));
    assert_eq!(
        town.command(SOURCE, "CLUSTER CANCELSLOTMIGRATIONS"),
        "+OK\r\n"
    );
    town.advance_ms(15_000);
    assert_eq!(state(&mut town, SOURCE), "cancelled");
    assert!(owner_is(&mut town, SOURCE));
    assert_eq!(count(&mut town, TARGET), ":0\r\n");
    assert_eq!(begin(&mut town), "+OK\r\n");
    town.advance_ms(3000);
    assert!(owner_is(&mut town, TARGET));
}

#[test]
fn a_flush_ends_it() {
    let mut town = town_with(&[], "cluster-allow-replica-migration no\n");
    fill(&mut town, 50);
    migrate(&mut town);
    town.advance_ms(2);
    town.command(SOURCE, "FLUSHALL");
    town.advance_ms(15_000);
    assert_eq!(state(&mut town, SOURCE), "failed");
    assert_eq!(count(&mut town, TARGET), ":0\r\n");
}

#[test]
fn what_cannot_be_done_is_refused() {
    let mut town = town(&[0]);
    let (target, source, replica) = (IDS[TARGET], IDS[SOURCE], IDS[3]);
    for (words, error) in [
        (
            format!("SLOTSRANGE 1 2 NODE {target}"),
            "Slots are not served by this node.",
        ),
        (
            format!("SLOTSRANGE 16000 15999 NODE {target}"),
            "Start slot number 16000 is greater than end slot number 15999.",
        ),
        (
            format!("SLOTSRANGE 16000 16384 NODE {target}"),
            "Invalid or out of range slot",
        ),
        (
            format!("SLOTSRANGE 16000 16001 NODE {source}"),
            "Slots are already served by this node.",
        ),
        (
            format!("SLOTSRANGE 16000 16001 NODE {replica}"),
            "Target node is not a primary.",
        ),
        (
            "SLOTSRANGE 16000 16001 NODE nobody".to_owned(),
            "Unknown node name: nobody",
        ),
        (
            format!("SLOTSRANGE 16000 16001 16001 16002 NODE {target}"),
            "Slot 16001 is named more than once",
        ),
        (
            format!("SLOTSRANGE 16000 NODE {target} x"),
            "Invalid or out of range slot",
        ),
        (format!("RANGE 16000 16001 NODE {target}"), "syntax error"),
    ] {
        let reply = town.command(SOURCE, &format!("CLUSTER MIGRATESLOTS {words}"));
        assert_eq!(reply, format!("-ERR {error}\r\n"), "{words}");
    }
    assert_eq!(town.command(SOURCE, "CLUSTER GETSLOTMIGRATIONS"), "*0\r\n");
    let begin = format!("CLUSTER SLOTIMPORT BEGIN x {source} 1 2");
    assert!(
        town.command(TARGET, &begin)
            .contains("not served by the source")
    );
    assert!(
        town.command(TARGET, "CLUSTER SLOTIMPORT COMMIT x")
            .contains("No such slot migration")
    );
}
