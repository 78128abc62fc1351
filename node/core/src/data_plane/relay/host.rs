//! The links from the entries to this host, and the guests of each.

use std::collections::BTreeMap;

use shoal_relay::{Frame, Guest, STATE_MAX};
use shoal_slots::{Instant, NodeId};

use crate::data_plane::base::{ClientId, Sizes};
use crate::data_plane::clients::{Clients, Flags};

/// The unsent bytes of a link above which it skips the scripts of `EVAL`, which clients can repeat.
const UNSENT_SCRIPTS_MAX: usize = 8 * 1024 * 1024;

/// The links, by the ID of the session that carries each, and their guests.
#[derive(Default)]
pub(crate) struct Host {
    pub(crate) links: BTreeMap<ClientId, Link>,
    /// The boxes keep the map small, whose nodes are often half empty.
    pub(crate) guests: BTreeMap<ClientId, Box<Seat>>,
    has_input: bool,
}

/// The connection from one entry.
pub(crate) struct Link {
    pub(crate) entry: NodeId,
    /// The bytes of the frames that have yet to be handled.
    pub(crate) input: Vec<u8>,
    /// The frames that have yet to enter the output of the link's session.
    pub(crate) frames: Vec<u8>,
    /// The guests by the entry's keys.
    pub(crate) guests: BTreeMap<u64, ClientId>,
    /// The guests whose output waits for room on the link, in order.
    pub(crate) stalled: Vec<ClientId>,
    pub(crate) silent_ticks: u32,
    /// Whether the link has carried a handover, after which its input is ignored.
    pub(crate) is_retired: bool,
}

/// A guest's place on its link.
pub(crate) struct Seat {
    pub(crate) link: ClientId,
    pub(crate) key: u64,
    pub(crate) windows: Guest,
    /// Whether the entry must close the client after its output.
    pub(crate) is_closing: bool,
    pub(crate) is_stalled: bool,
    /// The time since which output has waited for credit.
    pub(crate) unread_since: Option<Instant>,
}

impl Link {
    pub(crate) const fn new(entry: NodeId) -> Self {
        Self {
            entry,
            input: Vec::new(),
            frames: Vec::new(),
            guests: BTreeMap::new(),
            stalled: Vec::new(),
            silent_ticks: 0,
            is_retired: false,
        }
    }

    /// Returns whether the link `id` takes more output.
    pub(crate) fn has_room(&self, id: ClientId, clients: &Clients, sizes: &Sizes) -> bool {
        self.unsent(id, clients) < sizes.relay_unsent
    }

    fn unsent(&self, id: ClientId, clients: &Clients) -> usize {
        self.frames.len() + clients.get(id).map_or(0, |it| it.limited_output_len())
    }
}

impl Host {
    pub(crate) fn handle_input(&mut self, link: ClientId, bytes: &[u8]) {
        if let Some(link) = self.links.get_mut(&link).filter(|it| !it.is_retired) {
            link.input.extend_from_slice(bytes);
            (link.silent_ticks, self.has_input) = (0, true);
        }
    }

    #[inline]
    pub(crate) const fn has_input(&self) -> bool {
        self.has_input
    }

    /// Returns the links that may have complete frames.
    pub(crate) fn take_readable(&mut self) -> Vec<ClientId> {
        self.has_input = false;
        let readable = self.links.iter().filter(|(_, it)| !it.input.is_empty());
        readable.map(|(id, _)| *id).collect()
    }

    /// Returns a guest's seat and its link.
    pub(crate) fn seat_of(&mut self, guest: ClientId) -> Option<(&mut Seat, &mut Link)> {
        let seat = self.guests.get_mut(&guest)?;
        let link = self.links.get_mut(&seat.link)?;
        Some((seat, link))
    }

    /// Removes a guest, after the last `frame` for it, which takes its key.
    pub(crate) fn remove_guest<'a>(
        &mut self,
        guest: ClientId,
        frame: impl FnOnce(u64) -> Frame<'a>,
    ) {
        let seat = self.guests.remove(&guest);
        if let Some((link, key)) = seat.and_then(|it| Some((self.links.get_mut(&it.link)?, it.key)))
        {
            link.guests.remove(&key);
            frame(key).write(&mut link.frames);
        }
    }

    /// Gives every entry a newly cached script, so that `EVALSHA` survives a failover. Returns
    /// whether there is any entry.
    pub(crate) fn share_script(
        &mut self,
        text: &[u8],
        is_permanent: bool,
        clients: &Clients,
    ) -> bool {
        for (id, link) in self.links.iter_mut().filter(|_| text.len() <= STATE_MAX) {
            if is_permanent || link.unsent(*id, clients) < UNSENT_SCRIPTS_MAX {
                Frame::Script { is_permanent, text }.write(&mut link.frames);
            }
        }
        !self.links.is_empty()
    }

    /// Panics if a guest has output that could have been sent, because nothing would send it later.
    pub(crate) fn check_invariants(&self, clients: &Clients) {
        for (guest, seat) in &self.guests {
            let has_output = clients.output(*guest).is_some_and(|it| !it.is_empty());
            let is_detached = clients.flags_of(*guest).contains(Flags::DETACHED);
            assert!(!has_output || is_detached || seat.is_stalled || seat.unread_since.is_some());
        }
    }

    /// Sends `frame` to every entry.
    pub(crate) fn broadcast(&mut self, frame: Frame<'_>) {
        (self.links.values_mut()).for_each(|link| frame.write(&mut link.frames));
    }
}
