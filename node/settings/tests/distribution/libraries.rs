//! The libraries, which only primaries apply.

use shoal_settings::distribution::{Applied, Topic};

use crate::world::Edit::Add;
use crate::world::{Action, World};

#[test]
fn only_primaries_apply_libraries_and_do_so_after_each_promotion() {
    let mut world = World::settled(3);
    world.change(0, |node| node.is_primary = true);
    assert!(world.edit(1, Add('A')).unwrap().is_ok());
    assert_eq!([0, 1, 2].map(|it| world.node(it).libraries), [2, 0, 0]);
    world.change(0, |node| (node.is_primary, node.libraries) = (false, 0));
    world.change(0, |node| node.is_primary = true);
    assert_eq!(world.node(0).libraries, 2);
    assert_eq!(world.node(0).machine.libraries_version(), 2);
}

#[test]
fn primary_that_cannot_apply_libraries_serves_and_delays_only_their_edits() {
    let mut world = World::settled(3);
    world.change(2, |node| {
        (node.is_primary, node.libraries_result) = (true, Applied::Failed);
    });
    world.apply(&Action::Restart(2));
    assert!(world.edit(0, Add('a')).unwrap().is_ok());
    assert!(world.has_converged());
    assert_eq!(world.edit(0, Add('A')), None);
    world.change(2, |node| node.libraries_result = Applied::Fully);
    world.run();
    assert!(world.node(0).last_result.as_ref().unwrap().is_ok());
}

#[test]
fn primary_does_not_apply_the_libraries_of_a_document_that_may_be_outdated() {
    let mut world = World::settled(4);
    world.apply(&Action::Begin(0, Add('A')));
    world.run_only(|step| !matches!(step, Action::Deliver((3, _, Topic::Fetch))));
    world.change(3, |node| node.is_primary = true);
    assert_eq!(world.node(3).libraries, 0);
    world.change(2, |node| node.is_primary = true);
    world.apply(&Action::Restart(2));
    assert_eq!(world.node(2).libraries, 0);
    world.run();
    assert_eq!([2, 3].map(|it| world.node(it).libraries), [2, 2]);
}
