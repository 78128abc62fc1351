//! The queue, the visited set and the traces of a breadth-first search.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::hash::{BuildHasher, Hash};

use foldhash::quality::FixedState;
use hashbrown::HashSet;

use crate::Interner;

/// A breadth-first search over states `S` that are connected by actions `A`.
///
/// [`pop`](Self::pop) a state, [`push`](Self::push) each of its successors, and repeat.
#[derive(Debug)]
pub struct Search<S, A> {
    store: Store<S>,
    /// The number of initial states. States are numbered in the order in which they are reached.
    initial: usize,
    /// For each other state, the number of its predecessor and the action that led from there.
    steps: Vec<(u32, A)>,
    popped: u32,
    limit: usize,
}

#[derive(Debug)]
enum Store<S> {
    /// All states. The queue consists of those that have not been popped.
    States(Interner<S>),
    /// The hashes of all states, and the queue.
    Hashes(HashSet<u64, FixedState>, VecDeque<S>),
}

impl<S: Clone + Eq + Hash, A: Clone> Search<S, A> {
    /// Creates a search that stores every state.
    pub fn new(initial: impl IntoIterator<Item = S>) -> Self {
        Self::start(Store::States(Interner::default()), initial)
    }

    /// Creates a search that keeps only a 64-bit hash of each popped state (hash compaction). This
    /// saves memory if states are large, but skips a state whose hash collides with an earlier one.
    pub fn with_hash_compaction(initial: impl IntoIterator<Item = S>) -> Self {
        Self::start(Store::Hashes(HashSet::default(), VecDeque::new()), initial)
    }

    fn start(mut store: Store<S>, initial: impl IntoIterator<Item = S>) -> Self {
        let is_new = initial.into_iter().map(|it| store.insert(it).is_some());
        Self {
            initial: is_new.map(usize::from).sum(),
            store,
            steps: Vec::new(),
            popped: 0,
            limit: usize::MAX,
        }
    }

    /// Makes [`pop`](Self::pop) end the search once at least `limit` states have been reached.
    #[must_use]
    pub fn with_limit(self, limit: usize) -> Self {
        Self { limit, ..self }
    }

    /// Returns the next state to expand, or `None` if the search is complete or at its limit.
    pub fn pop(&mut self) -> Option<S> {
        if self.is_complete() || self.states() >= self.limit {
            return None;
        }
        self.popped += 1;
        match &mut self.store {
            Store::States(states) => Some(states.get(self.popped - 1).clone()),
            Store::Hashes(_, queue) => queue.pop_front(),
        }
    }

    /// Queues `state`, to which `action` leads from the last popped state. Returns the queued
    /// state, or `None` if it had been reached before.
    ///
    /// # Panics
    /// Panics if no state has been popped. A search can reach at most [`u32::MAX`] states.
    pub fn push(&mut self, action: A, state: S) -> Option<&S> {
        let from = self.popped.checked_sub(1).expect("pop must precede push");
        let state = self.store.insert(state)?;
        self.steps.push((from, action));
        Some(state)
    }

    /// Returns a shortest sequence of actions from an initial state to the last popped state.
    #[must_use]
    pub fn trace(&self) -> Vec<A> {
        self.trace_to((self.popped as usize).saturating_sub(1))
    }

    /// Returns the length of a shortest trace to the most distant state that has been reached.
    #[must_use]
    pub fn depth(&self) -> usize {
        self.trace_to(self.states().saturating_sub(1)).len()
    }

    /// Returns the number of distinct states that have been reached, including the initial ones.
    #[must_use]
    pub fn states(&self) -> usize {
        self.initial + self.steps.len()
    }

    /// Returns whether every state that has been reached has also been popped.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.popped as usize == self.states()
    }

    fn trace_to(&self, state: usize) -> Vec<A> {
        let step_to = |state: usize| self.steps.get(state.checked_sub(self.initial)?);
        let steps = core::iter::successors(step_to(state), |(from, _)| step_to(*from as usize));
        let mut trace: Vec<A> = steps.map(|(_, action)| action.clone()).collect();
        trace.reverse();
        trace
    }
}

impl<S: Eq + Hash> Store<S> {
    /// Returns the stored state, or `None` if it is not new.
    fn insert(&mut self, state: S) -> Option<&S> {
        match self {
            Self::States(states) => {
                let known = states.values().len();
                states.intern(state);
                states.values().get(known)
            }
            Self::Hashes(hashes, queue) => {
                let hash = FixedState::default().hash_one(&state);
                hashes.insert(hash).then(|| queue.push_back(state))?;
                queue.back()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_of_a_ring_visits_each_state_once_up_to_the_limit() {
        for new in [Search::new, Search::with_hash_compaction] {
            for (limit, expected) in [(11, (10, 2, true)), (4, (4, 1, false))] {
                let mut search = new([0, 5, 0]).with_limit(limit);
                while let Some(state) = search.pop() {
                    search.push('+', (state + 1) % 10);
                    search.push('-', (state + 9) % 10);
                }
                let found = (search.states(), search.depth(), search.is_complete());
                assert_eq!(found, expected);
            }
        }
    }
}
