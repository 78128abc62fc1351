//! The replies to edits, and the staging area.

use bytes::Bytes;
use shoal_settings::distribution::{Applied, EditError, Store, Timer, Topic};

use crate::world::Edit::{Add, Inflate, Remove};
use crate::world::{Action, Edit, World, id};

fn reply(text: &'static str) -> Option<Result<Bytes, EditError>> {
    Some(Ok(text.into()))
}

#[test]
fn concurrent_edits_of_different_nodes_are_all_committed() {
    let mut world = World::settled(4);
    for (node, letter) in "abcd".chars().enumerate() {
        world.apply(&Action::Begin(node, Add(letter)));
    }
    world.run_only(|step| !matches!(step, Action::Commit(_)));
    assert_eq!(world.writes.len(), 4);
    world.run();
    assert!(world.has_converged());
    assert_eq!(world.node(0).users, (5, "abcd".into()));
    assert!((0..4).all(|it| world.node(it).last_result == reply(Edit::CHANGED)));
}

#[test]
fn edit_sent_to_all_nodes_at_once_is_committed_once() {
    for edit in [Add('a'), Add('A')] {
        let mut world = World::settled(4);
        (0..4).for_each(|node| world.apply(&Action::Begin(node, edit)));
        world.run_only(|step| !matches!(step, Action::Commit(_)));
        world.run();
        assert_eq!((world.commits.len(), world.last().version()), (3, 2));
        assert!((0..4).all(|it| world.node(it).last_result == reply(Edit::CHANGED)));
    }
}

#[test]
fn edit_that_changes_nothing_proposes_nothing() {
    let mut world = World::settled(3);
    let commits = world.commits.len();
    assert_eq!(world.edit(1, Remove('a')), reply(Edit::UNCHANGED));
    assert_eq!(world.commits.len(), commits);
}

#[test]
fn each_node_accepts_one_copy_of_a_recent_edit() {
    let mut world = World::settled(3);
    assert_eq!(world.edit(0, Add('A')), reply(Edit::CHANGED));
    assert_eq!(world.edit(0, Add('b')), reply(Edit::CHANGED));
    assert_eq!(world.edit(1, Add('A')), reply(Edit::CHANGED));
    world.apply(&Action::Fire(2, Timer::Copies));
    for node in 0..3 {
        assert_eq!(world.edit(node, Add('A')), reply(Edit::EXISTS));
    }
    assert_eq!(world.last().version(), 3);
}

#[test]
fn oversized_edit_is_refused_and_changes_nothing() {
    let mut world = World::settled(3);
    let before = world.clone();
    assert_eq!(world.edit(1, Inflate), Some(Err(EditError::TooLarge)));
    assert_eq!(world.commits, before.commits);
    assert!((0..3).all(|it| world.node(it).disk == before.node(it).disk));
}

#[test]
fn edit_without_a_majority_fails_without_a_timer() {
    let mut world = World::settled(3);
    world.change(0, |node| node.suspects = [1, 2].into());
    assert_eq!(world.edit(0, Add('a')), Some(Err(EditError::NoMajority)));
    world.apply(&Action::Begin(1, Add('a')));
    world.apply(&Action::Lose((1, 0, Topic::Edit), false));
    world.apply(&Action::Lose((1, 2, Topic::Edit), false));
    assert_eq!(world.node(1).last_result, Some(Err(EditError::NoMajority)));
}

#[test]
fn edit_waits_for_the_end_of_a_change_of_the_voters() {
    let mut world = World::settled(3);
    let set_changing = |world: &mut World, is_changing| {
        for voter in 0..3 {
            world.change(voter, |node| node.is_changing_voters = is_changing);
        }
    };
    set_changing(&mut world, true);
    assert_eq!(world.edit(0, Add('a')), None);
    set_changing(&mut world, false);
    world.run();
    assert!(matches!(world.node(0).last_result, Some(Ok(_))));
}

#[test]
fn digest_is_not_proposed_before_a_majority_has_saved_the_document() {
    let mut world = World::settled(3);
    world.apply(&Action::Begin(0, Add('a')));
    world.run_only(|step| !matches!(step, Action::Save(1 | 2)));
    world.apply(&Action::FailSave(1));
    world.run_only(|step| !matches!(step, Action::Save(1 | 2)));
    assert_eq!((world.writes.len(), world.last().version()), (0, 1));
    world.apply(&Action::Fire(0, Timer::Commit));
    let result = &world.node(0).last_result;
    assert!(matches!(result, Some(Err(EditError::NotCommitted(_)))));
}

#[test]
fn reply_names_a_reachable_member_that_has_not_applied_or_saved_the_edit() {
    for delayed in [Action::Learn(3, 2), Action::Save(3)] {
        let mut world = World::settled(4);
        world.apply(&Action::Begin(0, Add('a')));
        world.run_only(|step| *step != delayed);
        world.apply(&Action::Fire(0, Timer::Confirm));
        let error = EditError::Lagging(2, vec![id(3)]);
        assert!(error.to_string().contains(&id(3).to_string()));
        assert_eq!(world.node(0).last_result, Some(Err(error)));
    }
}

#[test]
fn reply_waits_for_a_majority_of_the_voters_even_if_they_are_suspected() {
    let mut world = World::settled(3);
    world.apply(&Action::Begin(0, Add('a')));
    world.run_only(|step| !matches!(step, Action::Learn(1 | 2, _)));
    world.change(0, |node| node.suspects = [1, 2].into());
    world.apply(&Action::Fire(0, Timer::Confirm));
    let error = EditError::Lagging(2, vec![id(1), id(2)]);
    assert_eq!(world.node(0).last_result, Some(Err(error)));
}

#[test]
fn member_that_refuses_an_option_lags_only_for_edits_of_options() {
    let mut world = World::settled(3);
    world.change(2, |node| node.users_result = Applied::Partly);
    assert_eq!(world.edit(0, Add('a')), reply(Edit::CHANGED));
    assert_eq!(world.edit(0, Add('1')), None);
}

#[test]
fn write_with_an_unknown_outcome_is_reported_and_can_still_apply() {
    let mut world = World::settled(3);
    world.apply(&Action::Begin(0, Add('a')));
    world.run_only(|step| !matches!(step, Action::Commit(_)));
    world.apply(&Action::GiveUp(0));
    assert_eq!(world.node(0).last_result, Some(Err(EditError::Unknown)));
    world.run();
    assert!(world.has_converged() && world.last().version() == 2);
}

#[test]
fn write_with_an_unknown_outcome_cannot_undo_an_edit_that_changes_nothing() {
    let mut world = World::settled(3);
    let is_no_commit = |step: &Action| !matches!(step, Action::Commit(_));
    world.apply(&Action::Begin(0, Add('a')));
    world.run_only(is_no_commit);
    world.apply(&Action::GiveUp(0));
    world.apply(&Action::Begin(1, Remove('a')));
    world.run_only(is_no_commit);
    assert_eq!(world.node(1).last_result, None);
    for (write, expected) in [(0, Edit::CHANGED), (1, Edit::UNCHANGED)] {
        let mut world = world.after(&Action::Commit(write));
        world.run();
        assert_eq!(world.node(1).last_result, reply(expected));
        assert!(world.has_converged() && world.writes.is_empty());
        assert!(
            !world
                .last()
                .document
                .as_ref()
                .unwrap()
                .content()
                .contains(&b'a')
        );
    }
}

#[test]
fn candidates_of_crashed_proposers_are_kept_until_a_fence_decides_their_writes() {
    let mut world = World::settled(4);
    let is_no_commit = |step: &Action| !matches!(step, Action::Commit(_));
    for letter in ('a'..).take(Store::MAX_STAGED) {
        world.apply(&Action::Begin(3, Add(letter)));
        world.run_only(is_no_commit);
        world.apply(&Action::Restart(3));
    }
    world.apply(&Action::Begin(0, Add('z')));
    world.run_only(is_no_commit);
    assert_eq!(world.writes.len(), Store::MAX_STAGED);
    world.apply(&Action::Fire(0, Timer::Fence));
    for write in 0..=Store::MAX_STAGED {
        let mut world = world.after(&Action::Commit(write));
        world.run();
        assert!(world.has_converged());
        assert_eq!(world.node(0).last_result, reply(Edit::CHANGED));
    }
}

#[test]
fn document_is_fetched_from_former_voters() {
    let mut world = World::settled(6);
    world.apply(&Action::Begin(0, Add('a')));
    world.run_only(|step| !matches!(step, Action::Commit(_)));
    for node in [3, 0, 4, 1, 5, 2] {
        world.apply(&Action::ToggleVoter(node));
    }
    world.run_only(|step| !matches!(step, Action::Commit(_)));
    world.apply(&Action::Commit(0));
    world.run_only(|step| !matches!(step, Action::Learn(0..=2, _)));
    assert!((3..6).all(|it| world.node(it).users.1 == "a"));
}

#[test]
fn silent_source_does_not_block_a_fetch() {
    let mut world = World::settled(4);
    world.apply(&Action::Begin(1, Add('a')));
    let is_allowed = |step: &Action| *step != Action::Deliver((3, 0, Topic::Fetch));
    world.run_only(is_allowed);
    assert!(!world.has_converged());
    world.apply(&Action::Fire(3, Timer::Fetch));
    world.run_only(is_allowed);
    assert!(world.has_converged());
}
