//! The first document of a record.

use shoal_settings::distribution::{EditError, Edition, Electorate, Obstacle, Store, Timer};

use crate::world::Edit::Add;
use crate::world::{Action, Node, World, id};

/// Returns four open nodes whose record has just got a cluster ID. The last has had `change`.
fn registered(electorate: Electorate, change: impl FnOnce(&mut Node)) -> World {
    let mut world = World::new(4, Electorate::Undecided);
    world.run();
    assert_eq!(world.last().version(), 0);
    world.change(3, change);
    world.commit(|it| it.electorate = electorate);
    world
}

#[test]
fn members_that_agree_get_a_document_without_refusing_clients() {
    let mut world = registered(Electorate::Members, |_| {});
    (0..4).for_each(|it| world.change(it, |node| node.users.1 = "a".into()));
    while let Some(step) = world.steps().first() {
        world.apply(step);
        assert!((0..4).all(|it| world.node(it).machine.refusal().is_none()));
    }
    assert!((0..4).all(|it| world.node(it).users == (1, "a".into())));
}

#[test]
fn first_document_waits_until_all_members_are_managed_and_agree() {
    let nodes = || vec![id(3)];
    let cases: [(fn(&mut Node), _); 4] = [
        (
            |it| it.users.1 = "a".into(),
            Obstacle::Disagreement(id(0), nodes()),
        ),
        (|it| it.is_managed = false, Obstacle::Unmanaged(nodes())),
        (|it| it.cluster = "second", Obstacle::Silent(nodes())),
        (
            |it| it.users.1 = vec![0; Edition::MAX_LEN + 1].into(),
            Obstacle::TooLarge(nodes()),
        ),
    ];
    for (change, obstacle) in cases {
        let mut world = registered(Electorate::Members, change);
        world.run_only(|step| !matches!(step, Action::Retry(_)));
        assert_eq!(world.last().version(), 0);
        assert_eq!(world.node(0).machine.obstacle(), Some(&obstacle));
        world.change(3, |node| {
            (node.users.1, node.is_managed, node.cluster) = ("".into(), true, "first");
        });
        world.run();
        assert!(world.has_converged() && world.node(0).machine.obstacle().is_none());
    }
}

#[test]
fn joiner_that_differs_neither_blocks_nor_serves_a_new_cluster() {
    let mut world = registered(Electorate::Voters, |node| node.users.1 = "a".into());
    world.apply(&Action::Learn(3, 1));
    world.run_only(|step| !matches!(step, Action::Deliver((3, ..))));
    assert_eq!(world.last().version(), 1);
    assert!(world.node(3).machine.refusal().is_some());
    world.run();
    assert!(world.has_converged() && world.node(3).users == (1, "".into()));
}

#[test]
fn newest_document_stays_in_force_without_voters_and_is_published_again() {
    let mut world = World::settled(4);
    world.change(1, |node| node.suspects = [0].into());
    world.apply(&Action::Begin(1, Add('a')));
    world.run_only(|step| !matches!(step, Action::Learn(0, _)));
    world.commit(|it| it.generation = None);
    world.apply(&Action::Learn(0, world.commits.len() - 1));
    world.run();
    world.apply(&Action::Restart(3));
    assert_eq!(world.node(3).machine.refusal(), None);
    assert_eq!((world.node(0).users.0, world.node(3).users.0), (1, 2));
    assert_eq!(world.edit(3, Add('b')), Some(Err(EditError::NoVoters)));
    world.commit(|it| it.generation = Some(2));
    world.run();
    assert!((0..4).all(|it| world.node(it).users == (3, "a".into())));
}

#[test]
fn abandoned_first_documents_do_not_fill_the_staging_area_for_good() {
    let mut world = registered(Electorate::Members, |_| {});
    for letter in (b'a'..).take(Store::MAX_STAGED + 1) {
        world.apply(&Action::Restart(0));
        (0..4).for_each(|it| world.change(it, |node| node.users.1 = vec![letter].into()));
        world.run_only(|step| !matches!(step, Action::Commit(_)));
    }
    assert_eq!(world.writes.len(), Store::MAX_STAGED);
    world.writes.clear();
    world.apply(&Action::Fire(0, Timer::Fence));
    world.run();
    assert!(world.has_converged());
}
