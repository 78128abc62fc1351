//! The removal of single nodes, and the names of members.

use shoal_lifecycle::{Address, Goal, NodeRef, Step};

use crate::harness::*;
use crate::interruptions::kill_after_each_change;

#[test]
fn removal_of_a_running_or_dead_replica_completes_after_a_kill_at_any_step() {
    let with_dead_replica = |seed| {
        let mut harness = Harness::new(seed);
        harness.kill(E);
        harness
    };
    for prepare in [Harness::new, with_dead_replica] {
        let goal = Goal::RemoveReplica(member(E));
        kill_after_each_change(prepare, &goal, "A:5461+D B:5461 C:5462+F");
    }
}

#[test]
fn removal_warns_of_a_dead_node_that_leaves_or_that_remembers_a_running_one() {
    let mut harness = Harness::new(1);
    harness.kill(E);
    for (removed, expected) in [
        (F, "Stop them before you restart it"),
        (E, "CLUSTER RESET HARD"),
    ] {
        let warnings = harness
            .reach(&Goal::RemoveReplica(member(removed)))
            .plan
            .warnings;
        let start = format!("{E}:7000 is down");
        let of_dead = Vec::from_iter(warnings.iter().filter(|it| it.starts_with(&start)));
        assert!(
            matches!(of_dead[..], [it] if it.contains(expected)),
            "{warnings:?}"
        );
    }
}

#[test]
fn removal_of_a_voter_moves_its_vote_after_a_kill_at_any_step() {
    let prepare = |_| Harness::with_voters(1, [A, B, E]);
    let goal = Goal::RemoveReplica(member(E));
    kill_after_each_change(prepare, &goal, "A:5461+D B:5461 C:5462+F");
    let mut harness = prepare(1);
    let trace = harness.reach(&goal);
    assert_eq!(trace.kinds(), "add-voter remove-voter reset forget");
    assert!(trace.plan.warnings[0].contains("no synchronized replica"));
}

#[test]
fn failed_over_primary_and_arbiter_are_removed_without_their_shard() {
    let mut harness = Harness::with_voters(1, [A, C, D]);
    harness.make_arbiter(X);
    harness.command(X, &format!("CLUSTER MEET {A} 7000"));
    harness.kill(B);
    harness.wait_until(|it| it.world.gossip(E).unwrap().myself().is_primary());
    for (host, steps) in [(B, "forget"), (X, "reset forget")] {
        assert_eq!(
            harness.reach(&Goal::RemoveReplica(member(host))).kinds(),
            steps
        );
    }
    harness.assert_layout("A:5461+D C:5462+F E:5461");
}

#[test]
fn primary_or_a_copy_that_the_shard_needs_is_not_removed() {
    let mut harness = Harness::with_sync(1);
    let remove = |host| Goal::RemoveReplica(member(host));
    harness.assert_refused(&remove(B), "shoal failover");
    harness.assert_refused(&remove(A), "a node that stays");
    harness.assert_refused(&remove(E), "min-sync-replicas is 1");
    let (new, of) = (address(X), Some(member(B)));
    harness.reach(&Goal::AddReplica { new, of });
    assert_eq!(harness.reach(&remove(E)).plan.warnings, [""; 0]);
    harness.await_sync_state(B, "ok");
    harness.assert_layout("A:5461+D B:5461+X C:5462+F");
}

#[test]
fn member_is_named_by_a_unique_prefix_of_its_id_and_by_no_other_word() {
    let mut harness = Harness::new(1);
    let id = harness.world.id_of(E).unwrap().to_string();
    let word = |text: &str| NodeRef::Word(text.into());
    for unknown in ["0a1119e0", "12345678", "typo", &id[..3]] {
        harness.assert_refused(&Goal::RemoveShard(word(unknown)), "is neither");
    }
    harness.reach(&Goal::RemoveReplica(word(&id[..8].to_uppercase())));
    harness.assert_layout("A:5461+D B:5461 C:5462+F");
}

#[test]
fn hexadecimal_host_name_without_a_port_names_its_member() {
    let mut harness = Harness::new(1);
    for name in ["db1", "db01", "cafe", "cache1", "deadbeef01"] {
        harness.names.insert(name.into(), E);
        let plan = harness.plan(&Goal::RemoveReplica(NodeRef::Word(name.into())));
        let id = harness.world.id_of(E).unwrap();
        assert!(
            matches!(&plan.steps[0], Step::Reset(it) if it.id == id),
            "{name}"
        );
    }
}

#[test]
fn host_name_that_begins_the_id_of_another_member_is_refused() {
    let mut harness = Harness::new(1);
    let ids = [B, C, D, E, F].map(|host| (host, harness.world.id_of(host).unwrap().to_string()));
    let has_letter = |(_, id): &(_, String)| id[..4].contains(char::is_alphabetic);
    let (owner, id) = ids.into_iter().find(has_letter).unwrap();
    let goal = Goal::RemoveShard(NodeRef::Word(id[..4].into()));
    harness.names.insert(id[..4].into(), A);
    harness.assert_refused(&goal, "is ambiguous");
    harness.names.insert(id[..4].into(), owner);
    let goal = Goal::Promote(NodeRef::Word(id[..4].into()));
    harness.reach(&goal);
}

#[test]
fn number_or_long_prefix_of_an_id_is_not_dialed() {
    let mut harness = Harness::new(1);
    let prefix = harness.world.id_of(E).unwrap().as_str()[..8].to_owned();
    harness.plan(&Goal::RemoveReplica(NodeRef::Word(prefix.clone())));
    let number = NodeRef::Word("1234567".into());
    harness.assert_refused(&Goal::RemoveReplica(number), "is neither");
    assert!(!harness.dialed.contains(&prefix) && !harness.dialed.contains("1234567"));
}

#[test]
fn host_name_of_a_dead_member_does_not_count_as_removed() {
    let mut harness = Harness::new(1);
    harness.names.insert("db5".into(), E);
    harness.kill(E);
    let name = NodeRef::Address(Address::new("db5", 7000));
    let goal = Goal::RemoveReplica(name.clone());
    harness.assert_refused(&goal, &format!("may be {E}:7000"));
    harness.assert_refused(&Goal::RemoveShard(name), "may be");
    harness.reach(&Goal::RemoveReplica(member(E)));
    assert_eq!(harness.reach(&goal).kinds(), "");
}

#[test]
fn ambiguous_prefix_is_refused() {
    let mut harness = Harness::new(2);
    for (host, digit) in [(X, "1"), (Y, "2")] {
        let conf = format!(
            "abcd{} :0@0 myself,master - 0 0 0 connected\nvars currentEpoch 0 lastVoteEpoch 0\n",
            digit.repeat(36)
        );
        harness.kill(host);
        harness.world.replace_disk(host, Some(conf));
        harness.world.restart(host).unwrap();
    }
    harness.reach(&add_shard());
    let goal = Goal::RemoveShard(NodeRef::Word("abcd".into()));
    harness.assert_refused(&goal, "is ambiguous");
}

#[test]
fn address_of_no_member_fails_unless_it_may_have_left() {
    let mut harness = Harness::new(3);
    let (old, new, force) = (member(Y), address(E), false);
    let replace = Goal::Replace { old, new, force };
    for goal in [
        Goal::RemoveShard(member(Y)),
        Goal::RemoveReplica(member(Y)),
        replace,
    ] {
        harness.config = shoal_lifecycle::Config::default();
        harness.assert_refused(&goal, "is not a member");
        harness.config.require_member = false;
        let plan = harness.reach(&goal).plan;
        assert!(plan.steps.is_empty() && plan.warnings[0].contains("already removed"));
    }
}

#[test]
fn unknown_port_that_begins_an_id_does_not_count_as_removed() {
    let with_numeric_prefix = |seed| {
        let harness = Harness::new(seed);
        let ids = [A, B, C, D, E, F].map(|host| harness.world.id_of(host).unwrap());
        let mut ports = ids.iter().filter_map(|id| id.as_str()[..4].parse().ok());
        Some((ports.find(|port: &u16| *port >= 1000)?, harness))
    };
    let (port, mut harness) = (1..50).find_map(with_numeric_prefix).unwrap();
    let local = |port| NodeRef::Address(shoal_lifecycle::Address::new("127.0.0.1", port));
    harness.assert_refused(&Goal::RemoveReplica(local(port)), "is ambiguous");
    harness.assert_refused(&Goal::RemoveShard(local(port)), "is ambiguous");
    assert_eq!(harness.reach(&Goal::RemoveReplica(local(999))).kinds(), "");
}
