//! The events of guests, which have no socket here, and so concern their link instead of the driver.

use super::{ClientId, DataEvent};

/// The guests, and those among them that have had an event.
#[derive(Debug, Default)]
pub(crate) struct Diverted {
    /// The guest at each index of the session table.
    guests: Vec<Option<ClientId>>,
    /// Each entry tells whether the event was [`DataEvent::Close`].
    pub(crate) events: Vec<(ClientId, bool)>,
}

impl Diverted {
    pub(crate) fn add(&mut self, guest: ClientId) {
        let len = self.guests.len().max(guest.index() + 1);
        self.guests.resize(len, None);
        self.guests[guest.index()] = Some(guest);
    }

    /// Records `event` and returns `true` if it concerns a guest.
    #[inline]
    pub(super) fn take(&mut self, event: &DataEvent) -> bool {
        let (DataEvent::Output(client)
        | DataEvent::Close(client)
        | DataEvent::MergeWrites(client)
        | DataEvent::PauseInput { client, .. }) = *event
        else {
            return false;
        };
        let is_guest = self.guests.get(client.index()) == Some(&Some(client));
        if is_guest {
            let closes = matches!(event, DataEvent::Close(_));
            self.events.push((client, closes));
        }
        is_guest
    }
}
