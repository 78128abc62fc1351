//! The inputs of an election, and the eligibility rules.

use alloc::vec::Vec;
use core::time::Duration;

use shoal_slots::{Epoch, Instant, NodeId, Now, ReplOffset};

use crate::timing::Timing;

/// The state of this node's replication link to its primary.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum PrimaryLink {
    /// No sync has ever completed, so this node has no data to serve.
    Never,
    /// No sync has completed since startup, but data of unknown age was loaded from disk.
    Unknown,
    /// The link is up.
    Up {
        /// The time at which data was last received.
        last_io: Instant,
    },
    /// The link is down.
    Down {
        /// The time at which the link went down.
        since: Instant,
    },
}

/// Another replica of this node's primary.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Sibling {
    /// The replica's node ID.
    pub id: NodeId,
    /// The replication offset in the replica's last cluster bus packet.
    pub offset: ReplOffset,
    /// The time at which the last cluster bus packet from the replica arrived, if any has.
    pub heard: Option<Instant>,
    /// Whether the replica has failed.
    pub failed: bool,
    /// Whether the replica has the NOFAILOVER flag and never runs for election.
    pub no_failover: bool,
}

/// The cluster state that an election depends on.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ElectionContext {
    /// This node's ID.
    pub myself: NodeId,
    /// This node's primary, or `None` if it is unknown or this node is a primary.
    pub primary: Option<NodeId>,
    /// The time at which the primary was flagged FAIL.
    pub failed_since: Option<Instant>,
    /// Whether the primary is flagged FAIL.
    pub primary_failed: bool,
    /// Whether the primary owns slots.
    pub primary_has_slots: bool,
    /// Whether `cluster-replica-no-failover` is set, which prevents automatic failover by this
    /// replica.
    pub no_failover: bool,
    /// Whether a `CLUSTER FAILOVER` on this replica is ready to start its election. Set this from
    /// [`crate::ManualFailover::may_start`].
    pub manual: bool,
    /// The current epoch of the cluster.
    pub current_epoch: Epoch,
    /// The number of votes needed to win.
    pub quorum: usize,
    /// This node's processed replication offset.
    pub offset: ReplOffset,
    /// The state of the replication link to the primary.
    pub link: PrimaryLink,
    /// The primary's other replicas.
    pub siblings: Vec<Sibling>,
    /// All primaries with slots that are flagged FAIL or PFAIL, including this node's primary.
    pub failed_primaries: Vec<NodeId>,
}

/// The reason why a replica cannot run for election, or did not win.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum ElectionError {
    /// This node is a primary, or its primary is unknown.
    #[error("not a replica of a known primary")]
    NotAReplica,
    /// The primary is not flagged FAIL.
    #[error("the primary has not failed")]
    PrimaryAlive,
    /// `cluster-replica-no-failover` is set, and this is not a manual failover.
    #[error("cluster-replica-no-failover is set")]
    NoFailover,
    /// The primary owns no slots to take over.
    #[error("the primary owns no slots")]
    PrimaryWithoutSlots,
    /// This node has no data, so promoting it would empty the shard.
    #[error("this replica never finished a synchronisation")]
    NeverSynced,
    /// The data was loaded from disk, and its age is unknown.
    #[error("the age of the data is unknown: this replica has not synced since startup")]
    DataOfUnknownAge,
    /// The replication link has been down for too long.
    #[error("data is {age:?} old, at most {max:?} is allowed")]
    DataTooOld {
        /// The age of the data.
        age: Duration,
        /// The maximum age that `cluster-replica-validity-factor` allows.
        max: Duration,
    },
    /// The election timed out without a quorum.
    #[error("received only {votes} of {needed} votes in time")]
    Expired {
        /// The number of votes received.
        votes: usize,
        /// The number of votes needed to win.
        needed: usize,
    },
    /// The current epoch has reached its maximum value.
    #[error("the current epoch is at its maximum value")]
    EpochExhausted,
    /// Synchronous replication is on, and this node may lack committed data.
    #[error(
        "this node is not in the sync set, so it may lack acknowledged writes. Bring back a \
         member that kept its data, or accept the loss with CLUSTER FAILOVER UNCLEAN"
    )]
    NotInSyncSet,
}

impl ElectionContext {
    /// Checks that this node may run for election, and returns the primary that it would replace.
    ///
    /// # Errors
    /// Returns the first [`ElectionError`] that applies.
    pub fn eligible(&self, now: Now, timing: &Timing) -> Result<NodeId, ElectionError> {
        let primary = self.primary.ok_or(ElectionError::NotAReplica)?;
        if !self.primary_failed && !self.manual {
            return Err(ElectionError::PrimaryAlive);
        }
        if self.no_failover && !self.manual {
            return Err(ElectionError::NoFailover);
        }
        if !self.primary_has_slots {
            return Err(ElectionError::PrimaryWithoutSlots);
        }
        if self.link == PrimaryLink::Never {
            return Err(ElectionError::NeverSynced);
        }
        let Some(max) = timing.data_age_max().filter(|_| !self.manual) else {
            return Ok(primary);
        };
        match self.data_age(now, timing) {
            None => Err(ElectionError::DataOfUnknownAge),
            Some(age) if age > max => Err(ElectionError::DataTooOld { age, max }),
            Some(_) => Ok(primary),
        }
    }

    /// Returns the age of this replica's data, or `None` if it is unknown.
    ///
    /// The age is the time since the last contact with the primary. If that time exceeds the node
    /// timeout, the node timeout is subtracted, as in Redis. Detecting a failure always takes that
    /// long, so this time does not count against the replica.
    #[must_use]
    pub fn data_age(&self, now: Now, timing: &Timing) -> Option<Duration> {
        let age = match self.link {
            PrimaryLink::Never | PrimaryLink::Unknown => return None,
            PrimaryLink::Up { last_io } => now.instant - last_io,
            PrimaryLink::Down { since } => now.instant - since,
        };
        // Truncate the age to whole seconds, as Redis does.
        let age = Duration::from_secs(age.as_secs());
        Some(if age > timing.node_timeout {
            age - timing.node_timeout
        } else {
            age
        })
    }

    /// Returns the number of sibling replicas with a higher offset, or an equal offset and a
    /// smaller ID. Failed and NOFAILOVER replicas do not count.
    #[must_use]
    pub fn rank(&self) -> u32 {
        let better = |sibling: &&Sibling| (sibling.offset, self.myself) > (self.offset, sibling.id);
        u32::try_from(self.eligible_siblings().filter(better).count()).unwrap_or(u32::MAX)
    }

    /// Returns the position of `primary`'s shard in the election order. Shards that fail together
    /// hold their elections in order of their primaries' IDs, so this is the number of failed
    /// primaries with a smaller ID.
    #[must_use]
    pub fn shard_rank(&self, primary: NodeId) -> u32 {
        let before = self
            .failed_primaries
            .iter()
            .filter(|failed| **failed < primary)
            .count();
        u32::try_from(before).unwrap_or(u32::MAX)
    }

    /// Returns `true` if every other replica that could run for election has reported its
    /// replication offset since the primary failed. [`ElectionContext::rank`] is then based on
    /// final offsets.
    #[must_use]
    pub fn siblings_reported_offsets(&self) -> bool {
        let Some(failed_since) = self.failed_since else {
            return false;
        };
        self.eligible_siblings()
            .all(|sibling| sibling.heard.is_some_and(|heard| heard >= failed_since))
    }

    fn eligible_siblings(&self) -> impl Iterator<Item = &Sibling> {
        self.siblings
            .iter()
            .filter(|sibling| !sibling.failed && !sibling.no_failover)
    }
}
