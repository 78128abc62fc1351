//! The open connections, and their incomplete packets.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};
use shoal_gossip::wire::{Dialect, Framer, PacketError};
use shoal_gossip::{LinkChange, LinkId};
use shoal_slots::Instant;

/// The size limit of a packet in bytes. A heartbeat about 64 processes has less than 10 KiB.
pub(crate) const MAX_PACKET_LEN: usize = 64 << 10;

#[derive(Debug, Default)]
pub(crate) struct Links {
    open: BTreeMap<LinkId, Link>,
    accepted: u64,
}

#[derive(Debug)]
struct Link {
    opened_at: Instant,
    is_connected: bool,
    input: BytesMut,
}

impl Links {
    /// Adds an inbound connection, and returns its ID.
    pub(crate) fn accept(&mut self, now: Instant) -> LinkId {
        self.accepted += 1;
        let link = LinkId::inbound(self.accepted);
        self.insert(now, link);
        link
    }

    /// Adds a connection. An outbound one is not connected yet.
    pub(crate) fn insert(&mut self, now: Instant, id: LinkId) {
        let link = Link {
            opened_at: now,
            is_connected: id.is_inbound(),
            input: BytesMut::new(),
        };
        self.open.insert(id, link);
    }

    /// Marks a connection as connected. Returns `false` unless it was being opened.
    pub(crate) fn establish(&mut self, link: LinkId) -> bool {
        let link = self.open.get_mut(&link);
        link.is_some_and(|link| !core::mem::replace(&mut link.is_connected, true))
    }

    /// Removes a connection, and returns the change that describes its end.
    pub(crate) fn remove(&mut self, link: LinkId) -> Option<LinkChange> {
        Some(match self.open.remove(&link)?.is_connected {
            true => LinkChange::Closed,
            false => LinkChange::ConnectFailed,
        })
    }

    /// Stores received bytes, unless the connection is not connected.
    pub(crate) fn push(&mut self, link: LinkId, bytes: &[u8]) {
        if let Some(link) = self.open.get_mut(&link).filter(|link| link.is_connected) {
            link.input.extend_from_slice(bytes);
        }
    }

    pub(crate) fn next_packet(&mut self, link: LinkId) -> Result<Option<Bytes>, PacketError> {
        let framer = Framer::with_max(Dialect::default(), MAX_PACKET_LEN);
        let link = self.open.get_mut(&link);
        link.map_or(Ok(None), |link| framer.next(&mut link.input))
    }

    /// Returns the inbound connections for whose opening time `is_old` holds.
    pub(crate) fn old_inbound(&self, is_old: impl Fn(Instant) -> bool) -> Vec<LinkId> {
        let inbound = self.open.range(LinkId::inbound(0)..);
        let old = inbound.filter(|(_, link)| is_old(link.opened_at));
        old.map(|(id, _)| *id).collect()
    }
}
