//! An exhaustive search of a migration under faults.
//!
//! The search drives the crate's `Export`, `Import` and `Journal` in a [`World`] of three nodes and
//! one key, and tries every order of events. `node/docs/internals/migration.md` lists the
//! assumptions of the model.

mod action;
mod cluster;
mod host;
mod network;
mod world;

use std::collections::{HashSet, VecDeque};
use std::hash::BuildHasher;

use foldhash::quality::FixedState;

pub(crate) use action::{Action, Fault, Node};
pub(crate) use world::Violation;
use world::World;

/// The result of a search.
#[derive(Debug)]
pub(crate) struct Report {
    /// The number of distinct states that were visited.
    pub(crate) states: usize,
    /// A violated invariant, and a shortest sequence of actions that violates it.
    pub(crate) counterexample: Option<(Violation, Vec<Action>)>,
}

/// Visits every state that is reachable with at most `writes` client writes, if each element of
/// `faults` occurs at most once and at any time.
///
/// The search stops at the first violation. It continues after `CopyRemains`, which loses no data
/// and must not hide a worse violation.
pub(crate) fn search(faults: &[Fault], writes: u8) -> Report {
    let mut seen = HashSet::with_hasher(FixedState::default());
    // Each step holds an action and the index of the step before it.
    let mut steps: Vec<(Action, Option<usize>)> = Vec::new();
    let mut queue = VecDeque::from([(World::new(faults, writes), None)]);
    let mut counterexample = None;
    'search: while let Some((world, previous)) = queue.pop_front() {
        for action in world.actions() {
            let mut next = world.clone();
            next.apply(action);
            if !seen.insert(FixedState::default().hash_one(&next)) {
                continue;
            }
            let step = Some(steps.len());
            steps.push((action, previous));
            if let Err(violation) = next.check() {
                let indices = std::iter::successors(step, |index| steps[*index].1);
                let mut trace: Vec<_> = indices.map(|index| steps[index].0).collect();
                trace.reverse();
                if violation != Violation::CopyRemains {
                    counterexample = Some((violation, trace));
                    break 'search;
                }
                counterexample.get_or_insert((violation, trace));
            }
            queue.push_back((next, step));
        }
    }
    Report {
        states: seen.len(),
        counterexample,
    }
}

/// Returns `true` if `first` and `second` together are known to cause `violation`.
///
/// Redis Cluster has no consensus on slot ownership, so some pairs of faults can lose writes. The
/// specification describes them as the remaining windows.
pub(crate) fn is_window(first: Fault, second: Fault, violation: Violation) -> bool {
    use Fault::{Crash, Isolate, PowerLoss, Stall, Suspend};
    use Node::{Source, Target};

    let is_target_outage = |fault| {
        matches!(
            fault,
            Isolate(Target) | Suspend(Target) | Crash(Target) | PowerLoss
        )
    };
    let is_ordered_window = |(first, second)| match second {
        // The source restarts and resumes writes, and the target's claim arrives afterwards.
        Crash(Source) => first == Stall || is_target_outage(first),
        // The target's claim is held back, and the source loses contact around its fence.
        Isolate(Source) | Suspend(Source) => is_target_outage(first),
        // The replica is promoted after the import has ended, but has never seen the claim.
        _ if violation == Violation::CopyRemains => {
            is_target_outage(first) && is_target_outage(second)
        }
        _ => false,
    };
    is_ordered_window((first, second)) || is_ordered_window((second, first))
}
