//! Generates replication IDs.
//!
//! Other nodes treat an ID as 40 random hex digits. In a cluster, its last digits name the node that
//! generated it, and count the *generation*: the number of IDs that have preceded it. A primary that
//! restarts from an old file can thus recognize the IDs that it has used since.
//!
//! ```text
//! <22 random digits><first 12 digits of the node ID><6 digits of the generation>
//! ```

use alloc::format;

use shoal_slots::{NodeId, ReplId};

use super::Primary;

const RANDOM_LEN: usize = 22;
const ORIGIN_LEN: usize = 12;
const GENERATION_MASK: u32 = 0xff_ffff;

impl Primary {
    /// Sets the cluster node that the replication IDs generated from now on name as their origin.
    #[doc(hidden)]
    pub const fn set_origin(&mut self, node: NodeId) {
        self.origin = Some(node);
    }

    /// Returns a positive number of generations if this node has generated `replid` at some time after
    /// `ancestor`. Without an ancestor, the number only orders this node's IDs.
    #[doc(hidden)]
    #[must_use]
    pub fn generations_after(&self, replid: ReplId, ancestor: Option<ReplId>) -> Option<u32> {
        let origin = self.origin?;
        if replid.as_str()[RANDOM_LEN..][..ORIGIN_LEN] != origin.as_str()[..ORIGIN_LEN] {
            return None;
        }
        // The count continues from the digits of a random ID, so it can wrap around.
        let ancestor = ancestor.map(generation);
        let distance = generation(replid).wrapping_sub(ancestor.unwrap_or(0)) & GENERATION_MASK;
        let is_later = ancestor.is_none() || (1..GENERATION_MASK / 2).contains(&distance);
        is_later.then_some(distance)
    }

    /// Returns the successor of the current replication ID.
    pub(super) fn next_replid(&mut self) -> ReplId {
        let random = ReplId::random(&mut self.rng);
        let Some(origin) = self.origin else {
            return random;
        };
        let text = format!(
            "{}{}{:06x}",
            &random.as_str()[..RANDOM_LEN],
            &origin.as_str()[..ORIGIN_LEN],
            (generation(self.replid()) + 1) & GENERATION_MASK
        );
        ReplId::parse(text.as_bytes()).unwrap_or(random)
    }
}

fn generation(replid: ReplId) -> u32 {
    u32::from_str_radix(&replid.as_str()[RANDOM_LEN + ORIGIN_LEN..], 16).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{History, Now, PrimaryConfig};

    fn primary(node: u8) -> Primary {
        let mut primary = Primary::new(PrimaryConfig::new(), node.into());
        primary.set_origin(NodeId::parse(&[node; 40]).unwrap());
        primary
    }

    #[test]
    fn only_later_ids_of_the_same_node_follow_an_ancestor() {
        // The second ancestor makes the generation wrap around.
        for digit in [b'1', b'f'] {
            let (mut own, mut other) = (primary(b'a'), primary(b'b'));
            let replid = ReplId::parse(&[digit; 40]).unwrap();
            let offset = own.offset();
            for node in [&mut own, &mut other] {
                node.restore(Now::default(), History { replid, offset }, false);
            }
            let first = own.replid();
            own.start_history();
            let second = own.replid();
            assert_eq!(own.generations_after(second, Some(replid)), Some(2));
            assert_eq!(own.generations_after(second, Some(first)), Some(1));
            assert_eq!(own.generations_after(first, Some(first)), None);
            assert_eq!(own.generations_after(first, Some(second)), None);
            assert_eq!(own.generations_after(other.replid(), Some(replid)), None);
            assert_eq!(own.generations_after(other.replid(), None), None);
        }
    }
}
