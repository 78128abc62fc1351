//! The refusal of clients by starting and joining nodes.

use shoal_settings::distribution::{Applied, Electorate, Refusal, Store, Timer, Topic};

use crate::world::Edit::Add;
use crate::world::{Action, World};

/// Returns a cluster whose node 3 has missed version 2, and has just restarted.
fn restarted() -> World {
    let mut world = World::settled(4);
    world.change(0, |node| node.suspects = [3].into());
    world.apply(&Action::Begin(0, Add('a')));
    world.run_only(|step| !matches!(step, Action::Learn(3, _)));
    assert!(world.node(0).last_result.as_ref().unwrap().is_ok());
    world.apply(&Action::Restart(3));
    world
}

fn refusal(world: &World) -> Option<Refusal> {
    world.node(3).machine.refusal()
}

fn is_no_fetch(step: &Action) -> bool {
    !matches!(step, Action::Deliver((.., Topic::Fetch)))
}

#[test]
fn restarted_node_refuses_clients_until_it_has_the_newest_document() {
    let mut world = restarted();
    assert_eq!(world.node(3).users.0, 1);
    world.run_only(|step| !matches!(step, Action::Learn(3, _)));
    assert_eq!(refusal(&world), Some(Refusal::AwaitsVoters));
    world.run_only(is_no_fetch);
    world.apply(&Action::Fire(3, Timer::Startup));
    assert_eq!(refusal(&world), Some(Refusal::Fetching(2)));
    world.run();
    assert!(world.has_converged());
}

#[test]
fn voter_with_an_undecided_change_of_the_voters_confirms_no_record() {
    let mut world = World::settled(4);
    world.change(1, |node| node.is_changing_voters = true);
    world.change(3, |node| node.suspects = [2].into());
    world.apply(&Action::Restart(3));
    world.run_only(|step| !matches!(step, Action::Fire(..)));
    assert_eq!(refusal(&world), Some(Refusal::AwaitsVoters));
    world.change(1, |node| node.is_changing_voters = false);
    world.run();
    assert!(world.has_converged());
}

#[test]
fn restarted_node_without_voters_uses_its_stored_document_until_they_return() {
    let mut world = restarted();
    world.change(3, |node| node.suspects = [0, 1, 2].into());
    assert_eq!(refusal(&world), Some(Refusal::AwaitsVoters));
    world.apply(&Action::Fire(3, Timer::Startup));
    assert_eq!((refusal(&world), world.node(3).users.0), (None, 1));
    world.change(3, |node| node.suspects.clear());
    world.run_only(is_no_fetch);
    assert_eq!(refusal(&world), Some(Refusal::Fetching(2)));
    world.run();
    assert!(world.has_converged());
}

#[test]
fn node_whose_record_names_a_document_stays_closed_without_one() {
    let mut world = restarted();
    world.change(3, |node| {
        (node.disk, node.suspects) = (Store::default(), [0, 1, 2].into());
    });
    world.apply(&Action::Restart(3));
    world.apply(&Action::Fire(3, Timer::Startup));
    assert_eq!(refusal(&world), Some(Refusal::Fetching(1)));
}

#[test]
fn node_that_cannot_apply_the_document_stays_closed_and_retries() {
    let mut world = restarted();
    world.change(3, |node| node.users_result = Applied::Failed);
    world.run();
    assert_eq!(refusal(&world), Some(Refusal::Applying));
    world.change(3, |node| node.users_result = Applied::Fully);
    world.run();
    assert!(world.has_converged());
}

#[test]
fn nodes_that_all_restart_together_open_without_a_timer() {
    let mut world = restarted();
    (0..4).for_each(|node| world.apply(&Action::Restart(node)));
    world.run();
    assert!(world.has_converged());
}

#[test]
fn lone_node_closes_when_it_joins_a_cluster_with_a_document() {
    let mut world = World::new(4, Electorate::Voters);
    world.commit(|it| it.generation = None);
    world.commit(|it| it.generation = Some(2));
    world.apply(&Action::Learn(3, 1));
    world.run_only(|step| !matches!(step, Action::Learn(3, _)));
    assert_eq!((refusal(&world), world.last().version()), (None, 1));
    world.apply(&Action::Learn(3, world.commits.len() - 1));
    assert_eq!(refusal(&world), Some(Refusal::AwaitsVoters));
    world.run();
    assert!(world.has_converged());
}

#[test]
fn document_of_another_cluster_is_neither_sent_nor_used() {
    let mut world = restarted();
    world.change(3, |node| node.cluster = "second");
    world.apply(&Action::Restart(3));
    world.run();
    world.apply(&Action::Fire(3, Timer::Startup));
    assert_eq!(refusal(&world), Some(Refusal::Fetching(2)));
    assert_eq!(world.node(3).users.0, 0);
}

#[test]
fn restart_among_unmanaged_voters_does_not_wait_for_the_timer() {
    let mut world = World::new(4, Electorate::Undecided);
    (0..3).for_each(|voter| world.change(voter, |node| node.is_managed = false));
    world.apply(&Action::Restart(3));
    world.run();
    assert_eq!(refusal(&world), None);
}

#[test]
fn overdue_node_among_unmanaged_voters_admits_logins() {
    let mut world = World::settled(3);
    (0..2).for_each(|voter| world.change(voter, |node| node.is_managed = false));
    world.apply(&Action::Restart(2));
    world.run();
    assert_eq!(world.node(2).machine.refusal(), Some(Refusal::AwaitsVoters));
    world.apply(&Action::Fire(2, Timer::Startup));
    world.run();
    assert_eq!(world.node(2).machine.refusal(), None);
    assert!(!world.node(2).machine.refuses_logins());
}

#[test]
fn reset_of_the_voters_refuses_logins_only_on_nodes_with_an_older_document() {
    let mut world = World::settled(4);
    world.change(0, |node| node.suspects = [3].into());
    world.apply(&Action::Begin(0, Add('a')));
    world.run_only(|step| !matches!(step, Action::Learn(3, _)));
    // No document is committed while a member is down.
    world.change(0, |node| node.suspects = [1].into());
    world.commit(|commit| {
        commit.generation = Some(1 << 32);
        commit.voters = [0].into();
        commit.electorate = Electorate::Members;
    });
    world.apply(&Action::Learn(3, world.commits.len() - 1));
    assert!(world.node(3).machine.refuses_logins());
    world.run();
    let refusals = |world: &World| [0, 2, 3].map(|node| world.node(node).machine.refuses_logins());
    assert_eq!(refusals(&world), [false, false, true]);
    world.change(0, |node| node.suspects.clear());
    world.run();
    assert!(world.has_converged());
    assert_eq!(refusals(&world), [false; 3]);
}

#[test]
fn reset_of_the_voters_refuses_logins_while_the_newest_voter_is_offline() {
    let mut world = World::settled(4);
    world.change(0, |node| node.suspects = [2, 3].into());
    world.apply(&Action::Begin(0, Add('a')));
    world.run_only(|step| !matches!(step, Action::Learn(2 | 3, _)));
    for index in [2, 3] {
        world.change(index, |node| node.suspects = [0, 1].into());
    }
    world.commit(|commit| {
        commit.generation = Some(1 << 32);
        commit.voters = [0, 2, 3].into();
        commit.electorate = Electorate::Members;
    });
    for index in [2, 3] {
        world.apply(&Action::Learn(index, world.commits.len() - 1));
    }
    world.run();
    assert!(world.node(3).machine.refuses_logins());
    (0..4).for_each(|index| world.change(index, |node| node.suspects.clear()));
    world.run();
    assert!(world.has_converged() && !world.node(3).machine.refuses_logins());
}
