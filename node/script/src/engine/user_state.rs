//! The library state that a script can change for later scripts, kept apart for each user.

use core::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use crate::engine::libs::JsonSettings;
use crate::engine::random::Random;

#[derive(Debug, Default)]
pub(crate) struct UserState {
    /// The current user's settings of `cjson`.
    pub(crate) json: Rc<Cell<JsonSettings>>,
    /// The current user's generator after `math.randomseed`. Users without one share a sequence.
    pub(crate) seeded: Cell<Option<Random>>,
    user: RefCell<Vec<u8>>,
    /// The state of the other users who have changed theirs.
    saved: RefCell<BTreeMap<Vec<u8>, Saved>>,
}

#[derive(Debug, Default, PartialEq)]
struct Saved {
    json: JsonSettings,
    seeded: Option<Random>,
}

impl UserState {
    /// Saves the state of the current user, and restores that of `user`.
    #[inline]
    pub(crate) fn switch_to(&self, user: &[u8]) {
        let mut current = self.user.borrow_mut();
        if *current == user {
            return;
        }
        let mut saved = self.saved.borrow_mut();
        let next = saved.remove(user).unwrap_or_default();
        let previous = Saved {
            json: self.json.replace(next.json),
            seeded: self.seeded.replace(next.seeded),
        };
        if previous != Saved::default() {
            saved.insert(current.clone(), previous);
        }
        user.clone_into(&mut current);
    }
}
