//! Fuzzes the distribution of the shared settings among four nodes, of which three are voters.
//!
//! No edit is lost, a majority of the voters store each committed document, a restarted node serves
//! no outdated document, and the nodes converge once the faults end. The input is also decoded as a
//! file, a request and a response, each of which must encode to the same bytes.
//!
//! | Step | Meaning |
//! | --- | --- |
//! | `a`, `d` node letter | The node begins an edit that adds or deletes one of ten entries. |
//! | `s` number | The possible step with this number happens. |
//! | `t` count | The first possible step happens so many times. |
//! | `w` | All steps happen but the commits. |
//! | `l`, `L` number | A request is lost before or after its arrival. |
//! | `f` node | The node's save fails. |
//! | `g` number | A write ends with an unknown outcome. |
//! | `k` node | The node restarts. |
//! | `x` node timer | A timer ends. |
//! | `u` node node | The first node begins or ceases to suspect the second. |
//! | `p` node | The node is promoted or demoted. |
//! | `v` node | The node becomes a voter or ceases to be one, once per input. |
#![no_main]

#[allow(dead_code, reason = "the target needs a part of the module")]
#[path = "../shared/script.rs"]
mod script;
#[path = "../../../node/settings/tests/distribution/world.rs"]
mod world;

use libfuzzer_sys::fuzz_target;
use script::Script;
use shoal_settings::distribution::{Request, Response, Store, Timer};
use world::{Action, Edit, World};

const NODES: usize = 4;
const TIMERS: [Timer; 7] = [
    Timer::Startup,
    Timer::Fetch,
    Timer::Commit,
    Timer::Confirm,
    Timer::Fence,
    Timer::Copies,
    Timer::Expiry,
];

fuzz_target!(|data: &[u8]| {
    assert!(
        Store::decode(data)
            .ok()
            .is_none_or(|it| it.encode() == data)
    );
    assert!(Request::decode(data).is_none_or(|it| it.encode() == data));
    assert!(Response::decode(data).is_none_or(|it| it.encode() == data));

    let mut world = World::settled(NODES);
    world.checks_encodings = true;
    Script::run(data, |letter, script| step(&mut world, letter, script));
    for index in 0..NODES {
        world.change(index, |node| node.suspects.clear());
    }
    // Each fence lets at least one edit finish.
    for _ in 0..=NODES {
        world.run();
        (0..NODES).for_each(|index| world.apply(&Action::Fire(index, Timer::Fence)));
    }
    assert!(world.has_converged());
    assert!((0..NODES).all(|index| world.node(index).edit.is_none()));
});

fn step(world: &mut World, letter: u8, script: &mut Script<'_>) -> bool {
    let entry = |script: &mut Script<'_>| char::from(b"abcdefgAB1"[script.digit()]);
    let action = match letter {
        b'a' => Some(Action::Begin(script.index(NODES), Edit::Add(entry(script)))),
        b'd' => Some(Action::Begin(
            script.index(NODES),
            Edit::Remove(entry(script)),
        )),
        b's' => choose(&world.steps(), script),
        b'l' | b'L' => choose(&world.requests, script).map(|it| Action::Lose(it.0, letter == b'L')),
        b'f' => Some(Action::FailSave(script.index(NODES))),
        b'g' => Some(Action::GiveUp(script.digit())),
        b'k' => Some(Action::Restart(script.index(NODES))),
        b'x' => Some(Action::Fire(
            script.index(NODES),
            TIMERS[script.index(TIMERS.len())],
        )),
        b'v' => {
            let is_first = world.last().voters.len() == 3;
            is_first.then_some(Action::ToggleVoter(script.index(NODES)))
        }
        b't' => {
            for _ in 0..script.digit() {
                world
                    .steps()
                    .first()
                    .into_iter()
                    .for_each(|it| world.apply(it));
            }
            None
        }
        b'w' => {
            world.run_only(|step| !matches!(step, Action::Commit(_)));
            None
        }
        b'u' => {
            let (index, other) = (script.index(NODES), script.index(NODES));
            world.change(index, |node| {
                if !node.suspects.remove(&other) && other != index {
                    node.suspects.insert(other);
                }
            });
            None
        }
        b'p' => {
            world.change(script.index(NODES), |node| node.is_primary ^= true);
            None
        }
        _ => return false,
    };
    action.iter().for_each(|it| world.apply(it));
    true
}

fn choose<T: Clone>(items: &[T], script: &mut Script<'_>) -> Option<T> {
    let index = usize::from(script.byte()).checked_rem(items.len())?;
    Some(items[index].clone())
}
