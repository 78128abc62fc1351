//! A map from clients to what a thread keeps for them.

use shoal_core::ClientId;

/// Indexed by [`ClientId::index`]. A place is used again by later clients, so each remembers its own.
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
        let place = self.0.get_mut(client.index())?;
        let (_, value) = place.take_if(|(owner, _)| *owner == client)?;
        Some(value)
    }
}
