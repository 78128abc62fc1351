//! Hosts on the simulated network whose programs run outside of the world's event loop.

use bytes::Bytes;
use shoal_simnet::{Arrival, HostId};

use super::World;

/// The number of the first guest. It is far above those of the nodes, and below those of clients.
const FIRST_GUEST: u32 = 1 << 16;

impl World {
    /// Adds a host whose network events are kept until [`Self::take_arrivals`].
    #[doc(hidden)]
    pub fn add_guest(&mut self) -> HostId {
        let host = HostId(FIRST_GUEST + self.guests.len() as u32);
        self.guests.insert(host, Vec::new());
        host
    }

    #[doc(hidden)]
    pub fn take_arrivals(&mut self, guest: HostId) -> Vec<Arrival<Bytes>> {
        let unread = self.guests.get_mut(&guest);
        unread.map(core::mem::take).unwrap_or_default()
    }
}
