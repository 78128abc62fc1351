//! The table of client sessions, as a generational slab.
//!
//! A [`ClientId`] includes the generation of its entry, so the ID of a closed client never finds a
//! later client in the same entry. The most recently freed entry is reused first, and iteration is
//! by index. Behavior is therefore deterministic, and does not depend on addresses or hashing.

use super::Session;
use crate::data_plane::base::ClientId;

#[derive(Debug, Default)]
struct Entry {
    generation: u32,
    session: Option<Box<Session>>,
}

#[derive(Debug, Default)]
pub(crate) struct Sessions {
    entries: Vec<Entry>,
    free: Vec<u32>,
    len: usize,
}

impl Sessions {
    /// Allocates an ID and inserts the session that `make` creates for it.
    pub(crate) fn insert(&mut self, make: impl FnOnce(ClientId) -> Session) -> ClientId {
        let index = self.free.pop().unwrap_or_else(|| {
            self.entries.push(Entry::default());
            u32::try_from(self.entries.len() - 1).unwrap_or(u32::MAX)
        });
        let entry = &mut self.entries[index as usize];
        let id = ClientId {
            index,
            generation: entry.generation,
        };
        entry.session = Some(Box::new(make(id)));
        self.len += 1;
        id
    }

    #[inline]
    pub(crate) fn get(&self, id: ClientId) -> Option<&Session> {
        let entry = self.entries.get(id.index())?;
        if entry.generation == id.generation {
            entry.session.as_deref()
        } else {
            None
        }
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, id: ClientId) -> Option<&mut Session> {
        let entry = self.entries.get_mut(id.index())?;
        if entry.generation == id.generation {
            entry.session.as_deref_mut()
        } else {
            None
        }
    }

    pub(crate) fn remove(&mut self, id: ClientId) -> Option<Box<Session>> {
        let entry = self.entries.get_mut(id.index())?;
        if entry.generation != id.generation {
            return None;
        }
        let session = entry.session.take()?;
        entry.generation = entry.generation.wrapping_add(1);
        self.free.push(id.index);
        self.len -= 1;
        Some(session)
    }

    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Session> {
        self.entries
            .iter()
            .filter_map(|entry| entry.session.as_deref())
    }

    /// Returns the number of entries, including vacant ones. This bounds the index of [`Self::at`].
    pub(crate) const fn slab_len(&self) -> usize {
        self.entries.len()
    }

    /// Returns the session at table position `index`, for scans that continue over several cron
    /// ticks.
    pub(crate) fn at(&self, index: usize) -> Option<&Session> {
        self.entries.get(index)?.session.as_deref()
    }

    pub(super) fn check_invariants(&self) {
        assert_eq!(self.len + self.free.len(), self.entries.len());
        assert_eq!(self.len, self.iter().count());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data_plane::base::PeerInfo;
    use shoal_acl::{Policy, User};
    use shoal_slots::Now;
    use std::sync::Arc;

    #[test]
    fn id_of_a_removed_session_stays_invalid_after_a_new_session_reuses_its_storage() {
        let mut sessions = Sessions::default();
        let user = Arc::new(User::default_user(Policy::default()));
        let make = |id| Session::new(id, 1, PeerInfo::default(), &user, Now::default());
        let first = sessions.insert(make);
        assert!(sessions.remove(first).is_some());
        let second = sessions.insert(make);
        assert_eq!(first.index(), second.index());
        assert!(sessions.get(first).is_none() && sessions.get_mut(first).is_none());
        assert!(sessions.remove(first).is_none());
        assert_eq!((sessions.len(), sessions.iter().count()), (1, 1));
    }
}
