//! A map from client IDs to per-thread state.

use shoal_core::ClientId;

/// A map keyed by client ID, stored as a vector indexed by [`ClientId::index`]. A new client can
/// reuse the index of a closed one, so each entry also stores the full ID.
#[derive(Debug)]
pub(crate) struct ClientTable<T>(Vec<Option<(ClientId, T)>>);

impl<T> Default for ClientTable<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> ClientTable<T> {
    pub(crate) fn insert(&mut self, client: ClientId, value: T) {
        if self.0.len() <= client.index() {
            self.0.resize_with(client.index() + 1, || None);
        }
        self.0[client.index()] = Some((client, value));
    }

    pub(crate) fn get(&self, client: ClientId) -> Option<&T> {
        let (owner, value) = self.0.get(client.index())?.as_ref()?;
        (*owner == client).then_some(value)
    }

    pub(crate) fn get_mut(&mut self, client: ClientId) -> Option<&mut T> {
        let (owner, value) = self.0.get_mut(client.index())?.as_mut()?;
        (*owner == client).then_some(value)
    }

    pub(crate) fn remove(&mut self, client: ClientId) -> Option<T> {
        let entry = self.0.get_mut(client.index())?;
        let (_, value) = entry.take_if(|(owner, _)| *owner == client)?;
        Some(value)
    }
}
