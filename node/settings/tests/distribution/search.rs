//! Every order of events in small clusters. [`World`] checks the invariants.

use std::panic::{AssertUnwindSafe, catch_unwind};

use shoal_search::Search;
use shoal_settings::distribution::{Electorate, Timer};

use crate::world::Edit::{Add, Remove};
use crate::world::{Action, World};

/// The events that may still happen, at any time.
#[derive(Clone, Default, Eq, Hash, PartialEq)]
struct Budget {
    /// Each list happens in order, and independently of the others.
    scripts: Vec<&'static [Action]>,
    /// The number of lost messages, failed saves and unknown outcomes.
    faults: u8,
}

impl Budget {
    fn choices(&self, world: &World) -> Vec<(Action, Self)> {
        let mut choices = Vec::new();
        for (index, script) in self.scripts.iter().enumerate() {
            let is_possible = |action: &Action| match action {
                Action::Begin(node, _) => world.node(*node).edit.is_none(),
                _ => true,
            };
            if let Some((action, rest)) = script.split_first().filter(|it| is_possible(it.0)) {
                let mut budget = self.clone();
                budget.scripts[index] = rest;
                choices.push((action.clone(), budget));
            }
        }
        for step in world.steps() {
            let faults = match step {
                _ if self.faults == 0 => vec![],
                Action::Deliver(it) => vec![Action::Lose(it, false), Action::Lose(it, true)],
                Action::Save(node) => vec![Action::FailSave(node)],
                Action::Commit(write) => vec![Action::GiveUp(write)],
                _ => vec![],
            };
            for fault in faults {
                let mut budget = self.clone();
                budget.faults -= 1;
                choices.push((fault, budget));
            }
            choices.push((step, self.clone()));
        }
        choices
    }
}

/// Explores all states. A state without a further step must have converged.
fn explore(world: World, scripts: &[&'static [Action]], faults: u8) {
    let scripts = scripts.to_vec();
    let mut search = Search::with_hash_compaction([(world, Budget { scripts, faults })]);
    let mut ends = 0;
    while let Some((world, budget)) = search.pop() {
        if world.steps().is_empty() {
            let is_idle = (0..world.len()).all(|it| world.node(it).edit.is_none());
            assert!(is_idle && world.has_converged(), "{:?}", search.trace());
            ends += 1;
        }
        for (action, budget) in budget.choices(&world) {
            match catch_unwind(AssertUnwindSafe(|| successor(&world, &action))) {
                Ok(next) => drop(search.push(action, (next, budget))),
                Err(_) => panic!("{action:?} fails after {:?}", search.trace()),
            }
        }
    }
    assert!(ends > 0, "no run has ended");
}

/// Performs an action and the retries that it causes. A repeated request can still be delayed, so
/// no order of deliveries is lost.
fn successor(world: &World, action: &Action) -> World {
    let mut next = world.after(action);
    for node in 0..next.len() {
        if next.node(node).machine.needs_retry() {
            next.apply(&Action::Retry(node));
        }
    }
    next
}

/// Returns three voters, of which the first suspects the last. The last can thus miss edits.
fn with_straggler() -> World {
    let mut world = World::settled(3);
    world.change(0, |node| node.suspects = [2].into());
    world
}

#[test]
fn edit_and_restart_in_any_order_never_serve_an_outdated_document() {
    let scripts: &[&[_]] = &[&[Action::Begin(0, Add('a'))], &[Action::Restart(2)]];
    explore(with_straggler(), scripts, 0);
}

#[test]
fn edit_on_a_stale_node_is_not_lost() {
    let mut world = with_straggler();
    world.apply(&Action::Begin(0, Add('a')));
    world.run_only(|step| !matches!(step, Action::Learn(2, _)));
    explore(world, &[&[Action::Begin(2, Remove('a'))]], 0);
}

#[test]
#[ignore = "slow"]
fn concurrent_edits_are_both_kept() {
    let scripts: &[&[_]] = &[&[Action::Begin(0, Add('a'))], &[Action::Begin(2, Add('b'))]];
    explore(with_straggler(), scripts, 0);
}

#[test]
#[ignore = "slow"]
fn edit_survives_a_fault_and_a_restart_of_any_node() {
    const RESTARTS: [Action; 3] = [Action::Restart(0), Action::Restart(1), Action::Restart(2)];
    for node in 0..3 {
        let scripts = [&[Action::Begin(0, Add('a'))], &RESTARTS[node..=node]];
        explore(with_straggler(), &scripts, 1);
    }
}

#[test]
#[ignore = "slow"]
fn edit_that_times_out_cannot_undo_the_next_one() {
    const SCRIPT: &[Action] = &[
        Action::Begin(0, Add('a')),
        Action::Fire(0, Timer::Commit),
        Action::Begin(0, Add('b')),
    ];
    explore(with_straggler(), &[SCRIPT], 0);
}

#[test]
#[ignore = "slow"]
fn edit_and_restart_survive_a_change_of_the_voters() {
    // The straggler is first removed from the voters, and then added to them.
    let mut world = with_straggler();
    for _ in 0..2 {
        let edit: &[_] = &[Action::Begin(0, Add('a'))];
        let scripts = [edit, &[Action::ToggleVoter(2)], &[Action::Restart(2)]];
        explore(world.clone(), &scripts, 0);
        world.apply(&Action::ToggleVoter(2));
        world.run();
    }
}

#[test]
#[ignore = "slow"]
fn write_of_a_crashed_proposer_cannot_undo_the_next_edit() {
    let mut world = with_straggler();
    world.apply(&Action::Begin(0, Add('a')));
    world.run_only(|step| !matches!(step, Action::Commit(_) | Action::Save(2)));
    explore(
        world,
        &[&[Action::Restart(0), Action::Begin(2, Add('b'))]],
        0,
    );
}

#[test]
#[ignore = "slow"]
fn first_document_survives_a_fault_or_a_restart_of_its_publisher() {
    let mut world = World::new(3, Electorate::Undecided);
    world.run();
    world.commit(|it| it.electorate = Electorate::Members);
    explore(world.clone(), &[&[Action::Restart(0)]], 0);
    explore(world, &[], 1);
}
