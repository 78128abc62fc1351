//! The extension with which nodes that serve Sentinel clients describe themselves to each other.
//!
//! | Offset | Bytes | Field |
//! | --- | --- | --- |
//! | 0 | 1 | Flags |
//! | 1 | 7 | Reserved |
//! | 8 | 4 | `priority` |
//! | 12 | 4 | `link_down_secs` |
//! | 16 | 8 | `started` |
//! | 24 | 8 | `failover.id`, if there is a failover request |
//! | 32 | 8 | `failover.epoch` |
//! | 40 | 40 | `failover.replica` |
//!
//! Integers are big-endian. Unknown flags and trailing bytes are ignored.

use bytes::{BufMut, BytesMut};
use shoal_slots::{Epoch, NodeId};

const LINK_UP: u8 = 1;
const HAS_DOWN_TIME: u8 = 2;
const ANNOUNCED: u8 = 4;
const ELECTABLE: u8 = 8;
const HAS_FAILOVER: u8 = 16;
const FORCE: u8 = 32;

const FIXED_LEN: usize = 24;
const FAILOVER_LEN: usize = 56;

/// The facts about a node that Redis Sentinel would read from its `INFO`.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct SentinelStatus {
    /// Whether the node is a replica that receives the replication stream of its primary.
    pub is_link_up: bool,
    /// The time since the replication link broke, in seconds. `None` if it is up, or has never been.
    pub link_down_secs: Option<u32>,
    /// `replica-priority`
    pub priority: u32,
    /// `replica-announced`
    pub is_announced: bool,
    /// Whether the node is a replica whose data qualifies it for promotion.
    pub is_electable: bool,
    /// A value that changes when the node restarts.
    pub started: u64,
    /// The failover that a client has requested from this node, until it completes or times out.
    pub failover: Option<FailoverRequest>,
}

/// Asks a replica to start a manual failover.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct FailoverRequest {
    /// Distinguishes the requests of one node. Heartbeats repeat a request, but it runs only once.
    pub id: u64,
    /// The replica to promote.
    pub replica: NodeId,
    /// The config epoch of the primary to replace. The request is void under any other epoch.
    pub epoch: Epoch,
    /// Whether the failover may proceed without the primary, which the sender cannot reach.
    pub may_force: bool,
}

impl FailoverRequest {
    /// Creates a request for a failover that the primary takes part in.
    #[must_use]
    pub const fn new(id: u64, replica: NodeId, epoch: Epoch) -> Self {
        Self {
            id,
            replica,
            epoch,
            may_force: false,
        }
    }
}

impl SentinelStatus {
    pub(crate) fn parse(data: &[u8]) -> Option<Self> {
        let has = |flag| data.first().is_some_and(|flags| flags & flag != 0);
        let u32_at = |at: usize| Some(u32::from_be_bytes(*data.get(at..)?.first_chunk()?));
        let u64_at = |at: usize| Some(u64::from_be_bytes(*data.get(at..)?.first_chunk()?));
        let failover = match has(HAS_FAILOVER) {
            true => Some(FailoverRequest {
                id: u64_at(24)?,
                epoch: Epoch(u64_at(32)?),
                replica: NodeId::parse(data.get(40..80)?).ok()?,
                may_force: has(FORCE),
            }),
            false => None,
        };
        Some(Self {
            is_link_up: has(LINK_UP),
            link_down_secs: has(HAS_DOWN_TIME).then_some(u32_at(12)?),
            priority: u32_at(8)?,
            is_announced: has(ANNOUNCED),
            is_electable: has(ELECTABLE),
            started: u64_at(16)?,
            failover,
        })
    }

    pub(crate) const fn len(&self) -> usize {
        match self.failover {
            Some(_) => FIXED_LEN + FAILOVER_LEN,
            None => FIXED_LEN,
        }
    }

    pub(crate) fn write(&self, out: &mut BytesMut) {
        let flags = [
            (self.is_link_up, LINK_UP),
            (self.link_down_secs.is_some(), HAS_DOWN_TIME),
            (self.is_announced, ANNOUNCED),
            (self.is_electable, ELECTABLE),
            (self.failover.is_some(), HAS_FAILOVER),
            (self.failover.is_some_and(|it| it.may_force), FORCE),
        ];
        let set = flags.iter().filter(|(is_set, _)| *is_set);
        out.put_u8(set.map(|(_, flag)| flag).sum());
        out.put_bytes(0, 7);
        out.put_u32(self.priority);
        out.put_u32(self.link_down_secs.unwrap_or(0));
        out.put_u64(self.started);
        if let Some(request) = &self.failover {
            out.put_u64(request.id);
            out.put_u64(request.epoch.0);
            out.extend_from_slice(request.replica.as_bytes());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sentinel_status_round_trips_and_is_invalid_if_truncated() {
        let mut request = FailoverRequest::new(7, NodeId::ZERO, Epoch(9));
        request.may_force = true;
        let full = SentinelStatus {
            is_link_up: true,
            link_down_secs: Some(0),
            priority: 100,
            is_announced: true,
            is_electable: true,
            started: u64::MAX,
            failover: Some(request),
        };
        for status in [SentinelStatus::default(), full] {
            let mut bytes = BytesMut::new();
            status.write(&mut bytes);
            assert_eq!(bytes.len(), status.len());
            assert_eq!(SentinelStatus::parse(&bytes), Some(status));
            assert!((0..bytes.len()).all(|len| SentinelStatus::parse(&bytes[..len]).is_none()));
        }
    }
}
