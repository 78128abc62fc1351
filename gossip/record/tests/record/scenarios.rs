//! Checks the invariants under every order of events. The `voters-*` and `register-*` patches in
//! `fuzz/mutants` each remove one rule, and most expect one of these tests to fail.
//!
//! Each test also asserts that some order reaches the scenario's intended result, so that a
//! protocol that does nothing cannot pass.

use shoal_record::Change::{AddVoter, Disable, Enable, RemoveVoter};
use shoal_record::{Epoch, Outcome, Phase, Record, Token};

use crate::model::Fact;
use crate::model::Operation::{Cancel, Found, Import, LoseState, Promote, Propose, TakeOver};
use crate::model::Operation::{Resend, Write};
use crate::network::{A, B, C, D, id, token};
use crate::search::Scenario;

fn serves(facts: &[Fact], node: usize, epoch: u64) -> bool {
    facts.contains(&Fact::Served((node, Epoch(epoch))))
}

fn commits(facts: &[Fact], wanted: impl Fn(&Record) -> bool) -> bool {
    let is_wanted = |fact: &Fact| matches!(fact, Fact::Committed(it) if wanted(it));
    facts.iter().any(is_wanted)
}

/// Returns whether a write of `node` with the value `new` can be applied, rejected and unknown.
fn outcomes(facts: &[Fact], node: usize, new: Option<u8>) -> [bool; 3] {
    let mut seen = [false; 3];
    for fact in facts {
        if let Fact::Written(write, outcome) = fact
            && (write.node, write.new) == (node, new)
        {
            match outcome {
                Outcome::Applied(_) => seen[0] = true,
                Outcome::Rejected => seen[1] = true,
                Outcome::Unknown => seen[2] = true,
            }
        }
    }
    seen
}

fn has_voters(record: &Record, voters: &[usize]) -> bool {
    let ids = record.voters().keys().copied();
    ids.eq(voters.iter().copied().map(id))
}

fn three_voters() -> Scenario {
    Scenario {
        size: 3,
        voters: &[A, B, C],
        max_term: 4,
        ..Scenario::default()
    }
}

#[test]
fn competing_promotions_with_a_restart_give_each_epoch_one_primary() {
    let facts = Scenario {
        script: vec![(B, Promote(B)), (C, Promote(C))],
        restarts: 1,
        ..three_voters()
    }
    .check(10_248);
    assert!(serves(&facts, B, 2) && serves(&facts, C, 2) && serves(&facts, C, 3));
}

#[test]
fn repeated_elections_preserve_committed_records() {
    let facts = Scenario {
        script: vec![(B, Promote(B)), (C, Promote(C)), (C, Promote(C))],
        cut: &[(B, C)],
        retries: 1,
        restarts: 1,
        ..three_voters()
    }
    .check(34_301);
    assert!(commits(&facts, |record| record.stamp().term == 4));
}

#[test]
fn cancelled_import_never_applies_afterward() {
    let facts = Scenario {
        script: vec![(B, Import(C)), (B, Cancel(A))],
        max_term: 3,
        restarts: 1,
        ..three_voters()
    }
    .check(36_614);
    assert!(serves(&facts, B, 2) && facts.contains(&Fact::Discarded(B)));
}

#[test]
fn concurrent_voter_removals_preserve_committed_records() {
    let facts = Scenario {
        script: vec![
            (A, Propose(A, RemoveVoter(id(C)))),
            (B, Propose(A, RemoveVoter(id(B)))),
            (C, Promote(C)),
            (C, Promote(C)),
        ],
        cut: &[(A, C)],
        retries: 1,
        ..three_voters()
    }
    .check(67_336);
    assert!(commits(&facts, |record| has_voters(record, &[A, B])));
    assert!(serves(&facts, C, 2));
}

#[test]
fn voter_changes_by_different_leaders_preserve_committed_records() {
    let facts = Scenario {
        size: 4,
        voters: &[A, B, C, D],
        script: vec![
            (A, Propose(A, RemoveVoter(id(D)))),
            (B, Propose(B, RemoveVoter(id(A)))),
        ],
        cut: &[(A, D), (C, D)],
        loses_commits: true,
        max_term: 4,
        retries: 1,
        ..Scenario::default()
    }
    .check(119_727);
    assert!(commits(&facts, |record| has_voters(record, &[A, B, C])));
    assert!(commits(&facts, |record| has_voters(record, &[B, C, D])));
}

#[test]
fn adding_a_voter_during_a_promotion_preserves_committed_records() {
    let facts = Scenario {
        voters: &[A, B],
        script: vec![(A, Propose(A, AddVoter(id(C), token(C)))), (C, Promote(B))],
        max_term: 3,
        restarts: 1,
        ..three_voters()
    }
    .check(43_183);
    assert!(commits(&facts, |record| {
        has_voters(record, &[A, B, C]) && record.shards().contains_key(&id(C))
    }));
}

#[test]
fn voter_that_lost_its_state_does_not_count() {
    let facts = Scenario {
        script: vec![(B, Promote(B)), (A, LoseState(Token(9))), (C, Promote(C))],
        cut: &[(B, C)],
        heartbeats: true,
        max_term: 3,
        ..three_voters()
    }
    .check(124_768);
    assert!(serves(&facts, B, 2) && !serves(&facts, C, 2));
}

#[test]
fn voter_that_lost_its_state_can_be_removed_and_added() {
    let facts = Scenario {
        script: vec![
            (C, LoseState(Token(9))),
            (A, Propose(A, RemoveVoter(id(C)))),
            (A, Propose(A, AddVoter(id(C), Token(9)))),
            (C, Promote(C)),
        ],
        cut: &[(B, C)],
        max_term: 3,
        ..three_voters()
    }
    .check(943);
    assert!(commits(&facts, |record| record.leader() == Some(id(C))));
}

#[test]
fn enabling_excludes_a_takeover_without_the_record() {
    let facts = Scenario {
        size: 3,
        script: vec![
            (A, Found(&[A, C])),
            (B, TakeOver),
            (A, Propose(A, Enable)),
            (C, Promote(C)),
        ],
        max_term: 2,
        restarts: 1,
        ..Scenario::default()
    }
    .check(38);
    assert!(serves(&facts, B, 2) && !serves(&facts, C, 2));
}

#[test]
fn enabling_and_aborting_have_one_outcome() {
    let facts = Scenario {
        size: 3,
        script: vec![
            (A, Found(&[A, B, C])),
            (B, Propose(B, Disable)),
            (A, Propose(A, Enable)),
        ],
        max_term: 2,
        ..Scenario::default()
    }
    .check(1_534);
    assert!(commits(&facts, |record| record.phase() == Phase::Enabled));
    assert!(commits(&facts, |record| record.phase() == Phase::Disabled));
}

#[test]
fn concurrent_founders_enable_only_one_record() {
    let facts = Scenario {
        size: 3,
        script: vec![
            (A, Found(&[A])),
            (C, Found(&[C])),
            (C, Propose(C, Enable)),
            (C, Promote(C)),
        ],
        restarts: 1,
        ..Scenario::default()
    }
    .check(923);
    let is_enabled_by_a = |it: &Record| it.phase() == Phase::Enabled && has_voters(it, &[A]);
    assert!(serves(&facts, C, 2) && !commits(&facts, is_enabled_by_a));
}

#[test]
fn disabling_during_a_promotion_gives_each_epoch_one_primary() {
    let facts = Scenario {
        script: vec![(B, Promote(B)), (A, Propose(A, Disable)), (C, TakeOver)],
        restarts: 1,
        ..three_voters()
    }
    .check(11_183);
    assert!(serves(&facts, C, 2) && serves(&facts, C, 3));
}

#[test]
fn concurrent_writes_through_different_leaders_have_one_winner() {
    let facts = Scenario {
        script: vec![
            (B, Write(B, Some(1))),
            (C, Write(C, Some(2))),
            (B, Resend(C)),
        ],
        max_term: 3,
        restarts: 1,
        ..three_voters()
    }
    .check(30_097);
    assert_eq!(outcomes(&facts, B, Some(1)), [true, true, false]);
    assert_eq!(outcomes(&facts, C, Some(2)), [true, true, false]);
}

#[test]
fn writes_around_a_removal_apply_once_and_have_true_outcomes() {
    let facts = Scenario {
        voters: &[A],
        script: vec![
            (B, Write(A, Some(1))),
            (C, Write(A, Some(2))),
            (C, Write(A, None)),
            (B, Write(A, None)),
        ],
        ..three_voters()
    }
    .check(438);
    assert_eq!(outcomes(&facts, B, Some(1)), [true; 3]);
    assert_eq!(outcomes(&facts, C, None), [true; 3]);
}
