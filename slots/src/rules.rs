//! Obsolete switches that once let tests disable protocol rules in running nodes.
//!
//! All rules are now always enabled, and the mutation patches in `fuzz/mutants` show that each is
//! needed. These types remain only for source compatibility.

/// A cluster protocol rule. Each variant documents the fault that the rule prevents.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Rule {
    /// A replica must sync with its primary before an election. Otherwise an empty one could win.
    DataBeforeElection,
    /// Shards that fail together stagger their elections, and retry soon after losing the votes to
    /// another shard. Otherwise the vote splits.
    ShardsTakeTurns,
    /// Among equally up-to-date replicas, the smaller ID goes first. Otherwise they split the vote.
    EqualsTakeTurns,
    /// A candidate with a stale epoch is sent an update. Otherwise it is denied votes forever.
    OutdatedCandidatesAreTold,
    /// Replicas track migrating and importing slots. Otherwise a failover loses the migrated keys.
    ReplicasKnowOpenSlots,
    /// A slot that its owner released goes to the importing node. Otherwise no node serves it.
    GivenUpSlotsAreTaken,
    /// CLUSTER FORGET is propagated to other nodes. Otherwise their gossip adds the node again.
    ForgettingIsTold,
    /// MEET is resent until acknowledged. Otherwise only one of the two nodes knows the other.
    MeetIsRepeated,
    /// If two primaries share a config epoch, one takes a new epoch. Otherwise both keep a slot.
    EqualEpochsAreSettled,
    /// Nodes with a different cluster name are rejected. Otherwise one MEET merges two clusters.
    ClustersStayApart,
    /// A known node's address is updated from its packets. Otherwise a node that moves is lost.
    AddressesAreLearnt,
    /// A failed replica that wins an election is considered reachable. Otherwise another replica
    /// starts an election against it.
    TheElectedIsThere,
    /// A voter persists the epoch of its last vote. Otherwise it could vote twice after a restart.
    VoteIsRemembered,
    /// A vote is saved to disk before it is sent. Otherwise a crash could erase the record of it.
    VoteIsSavedFirst,
    /// A vote is denied if a claimed slot has a newer owner. Otherwise that owner is displaced.
    ClaimIsChecked,
    /// Only a greater config epoch wins a slot. Otherwise an old primary reclaims its slots.
    NewerClaimWins,
    /// A packet can only raise this node's current epoch. Otherwise epochs are reused.
    EpochOnlyGrows,
    /// Completing an import takes a new config epoch. Otherwise the slot reverts to the source.
    ImportTakesEpoch,
    /// The old owner's uninterrupted claim cannot reclaim a slot. Otherwise migrated keys are lost.
    OldClaimIsNoNews,
    /// A node whose shard loses its last slot replicates the new owner. Otherwise it is orphaned.
    LoserFollows,
    /// After a partition, a node pings all peers again before suspecting them. Otherwise stale
    /// failure reports form a majority when the partition heals, and healthy primaries get FAIL.
    DoubtsBeginAnew,
    /// A candidate that loses retries soon. Otherwise a split vote doubles the election time.
    VotesAreAskedForAgain,
    /// FAIL is resent to nodes that report only PFAIL. Otherwise a replica may never fail over.
    VerdictsAreRepeated,
    /// Nodes meet only once, on an operator's command. Otherwise a forgotten node rejoins.
    OperatorsIntroduce,
    /// A full resync replaces a replica's migration states. Otherwise a slot stays open forever.
    OldMovesAreForgotten,
    /// Reconnection to an unreachable node backs off. Otherwise connection attempts dominate the
    /// load when half of a large cluster is down.
    DialsBecomeRare,
    /// Replicas supply the shard ID of an unreachable primary. Otherwise new nodes permanently see
    /// two shards instead of one.
    ReplicasNameTheShard,
    /// A slot that its owner no longer claims goes to any claimant. Otherwise the old owner's next
    /// epoch blocks the claim.
    WhatIsLeftOutIsFree,
    /// Packets sent before their sender was elected do not change its role. Otherwise a delayed
    /// packet demotes the new primary to a replica.
    OldNewsAreOld,
    /// A replica of an unreachable primary without slots follows the new owner of its shard's
    /// slots. Otherwise the replica is orphaned.
    StragglersReturn,
    /// A request does not restart a running failover. Otherwise two requesters block each other.
    OneFailoverAtATime,
    /// A replica takes over as soon as its primary announces a shutdown. Otherwise every voter must
    /// first detect the failure.
    HeirsDoNotWait,
    /// A replica that is reset gets a new shard ID. Otherwise one shard has two primaries.
    ResetLeavesTheShard,
    /// A key that MIGRATE delivers twice is accepted. Otherwise a lost reply leaves the slot open.
    SecondArrivalsAreFine,
}

/// The set of enabled rules, which always contains every rule.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Rules {}

impl Rules {
    /// All rules.
    pub const ALL: Self = Self {};

    /// Returns `true`, because every rule is always enabled.
    #[must_use]
    pub const fn hold(self, _: Rule) -> bool {
        true
    }
}
