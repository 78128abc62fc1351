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

use shoal_search::Search;

pub(crate) use action::{Action, Fault, Node};
pub(crate) use world::Violation;
use world::World;

/// The result of a search.
#[derive(Debug)]
pub(crate) struct Report {
    /// The number of distinct states that were reached from the initial state.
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
    let mut search = Search::with_hash_compaction([World::new(faults, writes)]);
    let mut counterexample = None;
    'search: while let Some(world) = search.pop() {
        for action in world.actions() {
            let mut next = world.clone();
            next.apply(action);
            if let Some(Err(violation)) = search.push(action, next).map(World::check) {
                let trace = [search.trace(), vec![action]].concat();
                if violation != Violation::CopyRemains {
                    counterexample = Some((violation, trace));
                    break 'search;
                }
                counterexample.get_or_insert((violation, trace));
            }
        }
    }
    Report {
        states: search.states() - 1,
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
