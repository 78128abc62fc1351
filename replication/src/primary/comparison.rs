//! Sends the messages of a comparison to single replicas, at the current offset of the stream.

use bytes::{Buf, Bytes};
use shoal_slots::ReplOffset;

use super::Primary;
use super::peer::Peer;
use crate::comparison::ComparisonMessage;
use crate::event::{PrimaryEvent, ReplicaKey};

#[doc(hidden)]
impl Primary {
    /// Returns the replicas that can take part in a comparison now.
    pub fn comparable_replicas(&self) -> impl Iterator<Item = ReplicaKey> {
        let comparable = self.peers.iter().filter(|(_, peer)| peer.is_comparable());
        comparable.map(|(key, _)| *key)
    }

    /// Sends `message` to those of `replicas` that are comparable, after the stream so far.
    pub fn send_comparison(&mut self, replicas: &[ReplicaKey], message: &ComparisonMessage) {
        let (offset, bytes) = (self.offset(), message.encode());
        for &replica in replicas {
            if let Some(peer) = self
                .peers
                .get_mut(&replica)
                .filter(|peer| peer.is_comparable())
            {
                peer.insertions.push_back((offset, bytes.clone()));
                self.events.push_back(PrimaryEvent::Output(replica));
            }
        }
    }
}

impl Peer {
    fn is_comparable(&self) -> bool {
        self.capa_compare && self.is_online() && !self.is_loading && !self.is_passive
    }

    /// Returns the offset at which the next message interrupts the stream.
    pub(super) fn next_insertion(&self) -> Option<ReplOffset> {
        self.insertions.front().map(|(offset, _)| *offset)
    }

    /// Returns the unsent bytes of the message at which the stream is interrupted now.
    pub(super) fn due_insertion(&self) -> Option<&Bytes> {
        let (offset, bytes) = self.insertions.front()?;
        (*offset <= self.cursor).then_some(bytes)
    }

    /// Removes `len` bytes of [`Self::due_insertion`].
    pub(super) fn advance_insertion(&mut self, len: usize) {
        if let Some((_, bytes)) = self.insertions.front_mut() {
            bytes.advance(len.min(bytes.len()));
        }
        self.insertions.pop_front_if(|(_, bytes)| bytes.is_empty());
    }
}
