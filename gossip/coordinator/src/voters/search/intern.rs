//! Interned values and memoized transitions, which make a state of the search a few pointers.

use std::any::{Any, TypeId};
use std::boxed::Box;
use std::cell::RefCell;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;

use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};

std::thread_local! {
    /// One set of `&'static T` for each type `T`.
    static POOLS: RefCell<HashMap<TypeId, Box<dyn Any>, FixedState>> = RefCell::default();
}

/// A value that is stored once per thread, and is compared by address. It is never freed.
pub(super) struct Interned<T: 'static>(&'static T);

impl<T: Eq + Hash> Interned<T> {
    pub(super) fn new(value: T) -> Self {
        POOLS.with_borrow_mut(|pools| {
            let empty = || Box::<HashSet<&'static T, FixedState>>::default() as _;
            let pool = pools.entry(TypeId::of::<T>()).or_insert_with(empty);
            let pool: &mut HashSet<&'static T, FixedState> = pool.downcast_mut().unwrap();
            Self(pool.get(&value).copied().unwrap_or_else(|| {
                let value = &*Box::leak(Box::new(value));
                pool.insert(value);
                value
            }))
        })
    }
}

impl<T> Clone for Interned<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Interned<T> {}

impl<T> Deref for Interned<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0
    }
}

impl<T> PartialEq for Interned<T> {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self.0, other.0)
    }
}

impl<T> Eq for Interned<T> {}

impl<T> Hash for Interned<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        std::ptr::hash(self.0, state);
    }
}

impl<T: fmt::Debug> fmt::Debug for Interned<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A deterministic state machine whose outputs are part of its state.
pub(super) trait Machine: Clone + Eq + Hash + 'static {
    type Input: Copy + Eq + Hash;

    /// Returns `None` if `input` is not possible in this state.
    fn handle(&mut self, input: Self::Input) -> Option<()>;
}

type Step<M> = (Interned<M>, <M as Machine>::Input);

/// The transitions of a machine that have been computed so far.
pub(super) struct Transitions<M: Machine>(HashMap<Step<M>, Option<Interned<M>>, FixedState>);

impl<M: Machine> Default for Transitions<M> {
    fn default() -> Self {
        Self(HashMap::default())
    }
}

impl<M: Machine> Transitions<M> {
    /// Replaces `state` with its successor. Returns `None` if `input` is not possible.
    pub(super) fn apply(&mut self, state: &mut Interned<M>, input: M::Input) -> Option<()> {
        *state = (*self.0.entry((*state, input)).or_insert_with(|| {
            let mut next = M::clone(state);
            next.handle(input).map(|()| Interned::new(next))
        }))?;
        Some(())
    }
}
