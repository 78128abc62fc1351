//! Generates replication IDs.
//!
//! Other nodes treat an ID as 40 random hex digits. In a cluster, its last digits are a *stamp*, which
//! names the node that generated it and the time. A primary that restarts from an old file can thus
//! recognize the IDs that it has used since.
//!
//! ```text
//! <17 random digits><first 12 digits of the node ID><11 digits of Unix time in milliseconds>
//! ```

use alloc::format;

use shoal_slots::{NodeId, Now, ReplId};

use super::Primary;
use crate::event::History;

const RANDOM_LEN: usize = 17;
const NODE_LEN: usize = 12;

/// The stamp of the last ID that this node has generated.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stamp {
    node: NodeId,
    unix_millis: u64,
}

impl Primary {
    /// Sets the cluster node and the earliest time for the replication IDs generated from now on.
    #[doc(hidden)]
    pub fn set_origin(&mut self, node: NodeId, now: Now) {
        let last = self.stamp.map_or(0, |it| it.unix_millis);
        let unix_millis = last.max(now.unix_micros / 1000);
        self.stamp = Some(Stamp { node, unix_millis });
    }

    /// Returns the Unix time in milliseconds at which this node generated `replid`, if it did.
    #[doc(hidden)]
    #[must_use]
    pub fn generated_at(&self, replid: ReplId) -> Option<u64> {
        let node = self.stamp?.node;
        let time = stamp_of(&replid).strip_prefix(&node.as_str()[..NODE_LEN])?;
        u64::from_str_radix(time, 16).ok()
    }

    /// Returns whether `replid` is `ancestor` under any name, or an ID that this node has generated
    /// since. Without an ancestor of its own, all of this node's IDs qualify.
    #[doc(hidden)]
    #[must_use]
    pub fn descends_from(&self, replid: ReplId, ancestor: Option<ReplId>) -> bool {
        ancestor.is_some_and(|it| stamp_of(&it) == stamp_of(&replid))
            || self.generated_at(replid) > ancestor.and_then(|it| self.generated_at(it))
    }

    /// Like [`Self::adopt`], but continues under a new ID with the same stamp. A replica can resume
    /// from `history` only at exactly its offset.
    #[doc(hidden)]
    pub fn adopt_renamed(&mut self, history: History) {
        self.adopt(history);
        let replid = self.random_replid(stamp_of(&history.replid));
        self.switch_replid(replid);
    }

    pub(super) fn next_replid(&mut self) -> ReplId {
        let Some(Stamp { node, unix_millis }) = &mut self.stamp else {
            return ReplId::random(&mut self.rng);
        };
        *unix_millis += 1;
        let stamp = format!("{}{unix_millis:011x}", &node.as_str()[..NODE_LEN]);
        self.random_replid(&stamp)
    }

    fn random_replid(&mut self, stamp: &str) -> ReplId {
        let random = ReplId::random(&mut self.rng);
        let text = [&random.as_str()[..RANDOM_LEN], stamp].concat();
        ReplId::parse(text.as_bytes()).unwrap_or(random)
    }
}

fn stamp_of(replid: &ReplId) -> &str {
    &replid.as_str()[RANDOM_LEN..]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PrimaryConfig;

    /// Returns a node that has started at `seconds`, and has generated one ID.
    fn started(node: u8, seconds: u64) -> Primary {
        let mut primary = Primary::new(PrimaryConfig::new(), seconds);
        let now = Now {
            unix_micros: seconds * 1_000_000,
            ..Now::default()
        };
        primary.set_origin(NodeId::parse(&[node; 40]).unwrap(), now);
        primary.start_history();
        primary
    }

    #[test]
    fn only_later_ids_of_the_same_node_descend_from_an_ancestor() {
        let [first, second, other] =
            [(b'a', 1), (b'a', 2), (b'b', 3)].map(|(node, time)| started(node, time).replid());
        let of_redis = ReplId::parse(&[b'f'; 40]).unwrap();
        let own = started(b'a', 4);
        for ancestor in [Some(first), Some(second), Some(other), Some(of_redis), None] {
            assert!(own.descends_from(second, ancestor));
        }
        assert!(!own.descends_from(first, Some(second)));
        for ancestor in [Some(first), Some(of_redis), None] {
            assert!(!own.descends_from(other, ancestor));
        }
    }

    #[test]
    fn renamed_history_keeps_its_stamp() {
        let (mut own, original) = (started(b'a', 2), started(b'b', 1).history());
        own.adopt_renamed(original);
        assert_ne!(own.replid(), original.replid);
        assert_eq!(own.replid2(), original.replid);
        assert!(own.descends_from(own.replid(), Some(original.replid)));
        assert_eq!(own.generated_at(own.replid()), None);
    }
}
