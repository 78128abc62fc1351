//! Marks the replication IDs that result from a failover.
//!
//! If an up-to-date replica is promoted, its new ID starts with a hash of the old one. Any node can
//! thus distinguish a failover from a return to older data.

use alloc::format;
use alloc::string::String;

use shoal_slots::{Now, ReplId};

use super::Primary;

impl Primary {
    /// Like [`Self::become_primary`], for a replica that has all the writes it has acknowledged.
    #[doc(hidden)]
    pub fn become_successor(&mut self, now: Now) {
        let (mark, next) = (mark_of(self.replid()), self.next_replid());
        let text = [&mark, &next.as_str()[mark.len()..]].concat();
        self.lead(now, ReplId::parse(text.as_bytes()).unwrap_or(next));
    }

    /// Returns whether [`Self::become_successor`] has generated `replid` to replace `previous`.
    #[doc(hidden)]
    #[must_use]
    pub fn is_successor(replid: ReplId, previous: ReplId) -> bool {
        replid.as_str().starts_with(&mark_of(previous))
    }
}

/// Returns the high 28 bits of the FNV-1a hash of `replid`, as seven digits.
fn mark_of(replid: ReplId) -> String {
    let step = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    format!(
        "{:07x}",
        replid.as_str().bytes().fold(0x811c_9dc5, step) >> 4
    )
}
