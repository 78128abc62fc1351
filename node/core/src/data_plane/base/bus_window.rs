//! Limits the Pub/Sub messages that are on their way to the cluster bus.
//!
//! After each *window* of packets, the data plane sends [`ToControl::DrainBus`], which is answered
//! once the links buffer at most two windows. Publishers wait if they fill another window before
//! that answer, so the bus never holds more than four.

use crate::messages::ToControl;

/// The bytes that a packet adds to a message, most of which are the sender's slots.
const HEADER_LEN: u64 = 2560;
/// The assumed number of receivers of a sharded message.
const SHARD_PEERS: u64 = 4;
const WINDOW_MIN: u64 = 64 * 1024;

#[derive(Debug, Default)]
pub(crate) struct BusWindow {
    /// The size in bytes, or `None` without a memory budget.
    size: Option<u64>,
    peers: u64,
    /// The bytes of the packets since the last request.
    used: u64,
    is_draining: bool,
}

impl BusWindow {
    /// Sets the bytes that the bus may hold, and the number of other nodes.
    pub(crate) fn set_limit(&mut self, limit: Option<u64>, peers: usize) {
        self.size = limit.map(|it| (it / 4).max(WINDOW_MIN));
        self.peers = peers as u64;
    }

    pub(crate) const fn size(&self) -> Option<u64> {
        self.size
    }

    /// Returns the bytes of the packets that carry a message of `len` bytes, or zero without a
    /// memory budget.
    pub(crate) fn cost(&self, len: usize, shard: bool) -> u64 {
        let peers = self.peers.min(if shard { SHARD_PEERS } else { u64::MAX });
        self.size.map_or(0, |_| (len as u64 + HEADER_LEN) * peers)
    }

    /// Counts a message to the control plane, and returns the request that must follow it.
    pub(super) fn count(&mut self, sent: &ToControl) -> Option<ToControl> {
        if let ToControl::Publish {
            channel,
            message,
            shard,
        } = sent
        {
            self.used += self.cost(channel.len() + message.len(), *shard);
        }
        self.request()
    }

    /// Handles the answer to a request, and returns the next request if that is due.
    pub(crate) fn handle_drained(&mut self) -> Option<ToControl> {
        self.is_draining = false;
        self.request()
    }

    fn request(&mut self) -> Option<ToControl> {
        let size = (self.size).filter(|it| self.used >= *it && !self.is_draining)?;
        (self.used, self.is_draining) = (0, true);
        Some(ToControl::DrainBus(2 * size))
    }

    /// Returns whether the commands that can publish must wait.
    #[inline]
    pub(crate) fn is_full(&self) -> bool {
        self.is_draining && self.size.is_some_and(|size| self.used >= size)
    }
}
