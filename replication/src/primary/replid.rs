//! Generates and compares replication IDs.
//!
//! Other servers treat an ID as 40 random hex digits. In a cluster, all but the first seven are a
//! *stamp*, which states where and when the history began. Offsets are comparable only within one
//! history, so a restarted primary uses the stamps to rank its files and its replicas' copies.
//!
//! | Digits | Content |
//! | ---: | --- |
//! | 7 | Random |
//! | 4 | Zero, which distinguishes a stamp from the ID of another server |
//! | 6 | The primary's config epoch |
//! | 6 | A hash of its shard ID |
//! | 6 | A hash of its node ID |
//! | 11 | Its Unix time in milliseconds |

use alloc::format;
use core::cmp::Ordering;

use shoal_slots::{Epoch, NodeId, Now, ReplId, ShardId};

use super::Primary;
use crate::event::History;

const RANDOM_LEN: usize = 7;
const TAG: &str = "0000";
/// The greatest value of a field of six digits.
const FIELD_MAX: u64 = 0xff_ffff;

/// The origin of a replication history.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Stamp {
    epoch: u64,
    shard: u64,
    node: u64,
    unix_millis: u64,
}

impl Stamp {
    fn parse(replid: &ReplId) -> Option<Self> {
        let text = stamp_of(replid).strip_prefix(TAG)?;
        let field = |range| u64::from_str_radix(text.get(range)?, 16).ok();
        Some(Self {
            epoch: field(0..6)?,
            shard: field(6..12)?,
            node: field(12..18)?,
            unix_millis: field(18..29)?,
        })
    }
}

impl Primary {
    /// Sets the cluster node and the earliest time for the replication IDs generated from now on.
    #[doc(hidden)]
    pub fn set_origin(&mut self, node: NodeId, now: Now) {
        let stamp = self.stamp.get_or_insert_default();
        stamp.node = hash(node.as_bytes());
        stamp.unix_millis = stamp.unix_millis.max(now.unix_micros / 1000);
    }

    /// Sets the shard and the config epoch for the replication IDs generated from now on.
    #[doc(hidden)]
    pub fn set_shard(&mut self, shard: ShardId, epoch: Epoch) {
        let stamp = self.stamp.get_or_insert_default();
        (stamp.shard, stamp.epoch) = (hash(shard.as_bytes()), epoch.0.min(FIELD_MAX));
    }

    /// Changes the replication ID of a primary unless it names the current node and shard. That is
    /// needed at startup, and after `CLUSTER RESET HARD`.
    #[doc(hidden)]
    pub fn restamp(&mut self) {
        let current = self.replid();
        let is_own = self.generated_at(current).is_some() && !self.is_of_other_shard(current);
        if is_own || self.following {
            return;
        }
        let replid = self.next_replid();
        if self.has_backlog() {
            self.switch_replid(replid);
        } else {
            self.stream.reset_replid(replid);
        }
    }

    /// Returns the Unix time in milliseconds at which this node generated `replid`, if it did.
    #[doc(hidden)]
    #[must_use]
    pub fn generated_at(&self, replid: ReplId) -> Option<u64> {
        let stamp = Stamp::parse(&replid)?;
        (stamp.node == self.stamp?.node).then_some(stamp.unix_millis)
    }

    /// Returns whether this node generated `replid` in its current config epoch.
    #[doc(hidden)]
    #[must_use]
    pub fn is_of_current_epoch(&self, replid: ReplId) -> bool {
        let stamps = Stamp::parse(&replid).zip(self.stamp);
        stamps.is_some_and(|(it, own)| (it.node, it.epoch) == (own.node, own.epoch))
    }

    /// Returns whether the stamp of `replid` names a shard other than this node's.
    #[doc(hidden)]
    #[must_use]
    pub fn is_of_other_shard(&self, replid: ReplId) -> bool {
        let stamps = Stamp::parse(&replid).zip(self.stamp);
        stamps.is_some_and(|(it, own)| it.shard != own.shard)
    }

    /// Returns whether the stamps of two IDs name different nodes.
    #[doc(hidden)]
    #[must_use]
    pub fn are_of_different_nodes(left: ReplId, right: ReplId) -> bool {
        let stamps = Stamp::parse(&left).zip(Stamp::parse(&right));
        stamps.is_some_and(|(left, right)| left.node != right.node)
    }

    /// Returns the config epoch and the time at which the history `replid` began, if it has a stamp.
    #[doc(hidden)]
    #[must_use]
    pub fn history_start(replid: ReplId) -> Option<(u64, u64)> {
        Stamp::parse(&replid).map(|it| (it.epoch, it.unix_millis))
    }

    /// Returns the order in which two histories of one shard began, or `None` if their IDs do not
    /// show it. `Equal` means the same history, possibly under another name.
    #[doc(hidden)]
    #[must_use]
    pub fn compare_histories(left: ReplId, right: ReplId) -> Option<Ordering> {
        if stamp_of(&left) == stamp_of(&right) {
            return Some(Ordering::Equal);
        }
        let (left, right) = (Stamp::parse(&left)?, Stamp::parse(&right)?);
        // The clocks of different nodes are never compared.
        let by_time = (left.node == right.node).then(|| left.unix_millis.cmp(&right.unix_millis));
        let order = left.epoch.cmp(&right.epoch);
        let order = order.then(by_time.unwrap_or(Ordering::Equal));
        (left.shard == right.shard && order.is_ne()).then_some(order)
    }

    /// Returns whether `replid` is `ancestor` under any name, or began later. If the IDs do not show
    /// the order, all of this node's IDs qualify.
    #[doc(hidden)]
    #[must_use]
    pub fn descends_from(&self, replid: ReplId, ancestor: Option<ReplId>) -> bool {
        let order = ancestor.and_then(|it| Self::compare_histories(replid, it));
        order.map_or(self.generated_at(replid).is_some(), Ordering::is_ge)
    }

    /// Returns `history` under a new ID with the same stamp. The result ranks like `history`, but
    /// allows no partial resync from it.
    #[doc(hidden)]
    #[must_use]
    pub fn rename(&mut self, history: History) -> History {
        let replid = self.random_replid(stamp_of(&history.replid));
        History { replid, ..history }
    }

    /// Like [`Self::adopt`], but continues under a new ID with the same stamp. A replica can resume
    /// from `history` only at exactly its offset.
    #[doc(hidden)]
    pub fn adopt_renamed(&mut self, history: History) {
        self.adopt(history);
        let renamed = self.rename(history);
        self.switch_replid(renamed.replid);
    }

    pub(super) fn next_replid(&mut self) -> ReplId {
        let Some(stamp) = &mut self.stamp else {
            return ReplId::random(&mut self.rng);
        };
        stamp.unix_millis += 1;
        let Stamp {
            epoch,
            shard,
            node,
            unix_millis,
        } = *stamp;
        let text = format!("{TAG}{epoch:06x}{shard:06x}{node:06x}{unix_millis:011x}");
        self.random_replid(&text)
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

/// Returns the low 24 bits of FNV-1a. A prefix would not do, because IDs that an operator has written
/// into nodes.conf often share one.
fn hash(id: &[u8]) -> u64 {
    let step = |hash: u32, byte: &u8| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193);
    u64::from(id.iter().fold(0x811c_9dc5, step)) & FIELD_MAX
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PrimaryConfig;

    /// Returns a node that has started at `seconds`, and has generated one ID.
    fn started(node: u8, shard: u8, epoch: u64, seconds: u64) -> Primary {
        let mut primary = Primary::new(PrimaryConfig::new(), seconds);
        let now = Now {
            unix_micros: seconds * 1_000_000,
            ..Now::default()
        };
        primary.set_shard(ShardId::parse(&[shard; 40]).unwrap(), Epoch(epoch));
        primary.set_origin(NodeId::parse(&[node; 40]).unwrap(), now);
        primary.restamp();
        primary
    }

    #[test]
    fn histories_of_one_shard_are_ordered_by_epoch_and_then_by_one_nodes_clock() {
        let id = |node, shard, epoch, seconds| started(node, shard, epoch, seconds).replid();
        let own = id(b'a', b'1', 2, 50);
        for (other, expected) in [
            (own, Some(Ordering::Equal)),
            (id(b'a', b'1', 2, 51), Some(Ordering::Greater)),
            (id(b'a', b'1', 2, 49), Some(Ordering::Less)),
            (id(b'b', b'1', 3, 1), Some(Ordering::Greater)),
            (id(b'b', b'1', 1, 99), Some(Ordering::Less)),
            (id(b'b', b'1', 2, 99), None),
            (id(b'a', b'2', 3, 99), None),
            (ReplId::parse(&[b'f'; 40]).unwrap(), None),
        ] {
            assert_eq!(Primary::compare_histories(other, own), expected, "{other}");
        }
    }

    #[test]
    fn renamed_history_keeps_its_stamp() {
        let (mut own, original) = (started(b'a', b'1', 2, 2), started(b'b', b'1', 1, 1));
        own.adopt_renamed(original.history());
        assert_ne!(own.replid(), original.replid());
        assert_eq!(own.replid2(), original.replid());
        assert!(own.descends_from(own.replid(), Some(original.replid())));
        assert_eq!(own.generated_at(own.replid()), None);
    }
}
