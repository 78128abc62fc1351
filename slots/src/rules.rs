//! Names from a time when tests could switch rules off in running nodes. Nothing does that any more: whether a rule is needed is
//! shown by changing the code (`fuzz/mutants`). Programs that use the names still compile, and every rule holds.

/// A rule of clusters. Each names the fault that it prevents.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Rule {
    /// A replica stands for election only with data that its primary gave it. Without it an empty one can win.
    DataBeforeElection,
    /// Shards that fail together ask for votes one after the other, and soon again if others had them. Without it their
    /// votes split.
    ShardsTakeTurns,
    /// Of replicas with the same data the one with the smaller id goes first. Without it they take each other's votes.
    EqualsTakeTurns,
    /// A candidate that missed an epoch is told. Without it every vote is refused for ever.
    OutdatedCandidatesAreTold,
    /// Replicas know which slots are on the move. Without it a failover loses what was moved.
    ReplicasKnowOpenSlots,
    /// A slot that its owner gave up goes to the node that imports it. Without it no node serves it.
    GivenUpSlotsAreTaken,
    /// Others are told who was forgotten. Without it they bring the node back.
    ForgettingIsTold,
    /// MEET is repeated until it is answered. Without it nodes stay half met.
    MeetIsRepeated,
    /// Of two primaries with one epoch, one takes another. Without it both keep a slot.
    EqualEpochsAreSettled,
    /// Nodes of clusters with other names are not let in. Without it one MEET makes one cluster of two.
    ClustersStayApart,
    /// A known node is where it speaks from. Without it no node finds a node that has moved.
    AddressesAreLearnt,
    /// A replica that had failed and was elected is there. Without it the next one stands against it.
    TheElectedIsThere,
    /// A voter knows after a restart in which epoch it voted last. Without it it votes twice.
    VoteIsRemembered,
    /// A vote is on disk before it is sent. Without it a crash takes it back.
    VoteIsSavedFirst,
    /// No replica gets a vote for slots that belong to a newer owner. Without it that owner is voted out.
    ClaimIsChecked,
    /// A slot goes to the claimant with the greater configEpoch only. Without it the old primary takes its slots back.
    NewerClaimWins,
    /// What a packet says about currentEpoch can only raise ours. Without it epochs are used twice.
    EpochOnlyGrows,
    /// A node that closes an import takes a new configEpoch with the slot. Without it the slot goes back.
    ImportTakesEpoch,
    /// A claim of the old owner that has never stopped does not take a slot back. Without it the moved keys are gone.
    OldClaimIsNoNews,
    /// A node that has lost the last slot of its shard follows the node that took it. Without it it is left alone.
    LoserFollows,
    /// A node that was cut off asks all peers again before it has doubts. Without it the doubts of those who were cut off from
    /// each other become a majority when they meet again, and primaries fail that are there.
    DoubtsBeginAnew,
    /// Who is not elected asks again soon. Without it two candidates of one epoch cost twice the time of an election.
    VotesAreAskedForAgain,
    /// A node that still doubts what a majority has decided is told. Without it a replica never learns that it is needed.
    VerdictsAreRepeated,
    /// Nodes meet when an operator says so, once. Without it a node that was forgotten comes back by itself.
    OperatorsIntroduce,
    /// A node that copies all data anew knows only the moves that its primary tells of. Without it a slot stays open for ever.
    OldMovesAreForgotten,
    /// A node that cannot be reached is dialled less and less often. Without it that is most of what is left to do when half of a
    /// large cluster is gone.
    DialsBecomeRare,
    /// Replicas know the shard of a primary that no node can ask. Without it newcomers see two shards, and never one.
    ReplicasNameTheShard,
    /// A slot that its owner leaves out goes to a node that claims it. Without it the old owner's next epoch keeps it from them.
    WhatIsLeftOutIsFree,
    /// What was on its way while its sender was elected says nothing about the sender any more. Without it old news make a
    /// replica of the new primary again.
    OldNewsAreOld,
    /// A replica whose primary is gone and has nothing copies the one that has the slots of its shard. Without it it stays alone.
    StragglersReturn,
    /// Who asks for a failover that is going on already does not begin it anew. Without it two who ask wait for each other.
    OneFailoverAtATime,
    /// A replica takes over as soon as its primary says that it ends. Without it every voter has to miss the primary first.
    HeirsDoNotWait,
    /// A replica that is reset is of a shard of its own. Without it two primaries are in one shard.
    ResetLeavesTheShard,
    /// A key that MIGRATE brings a second time is no obstacle. Without it a lost answer leaves the slot open.
    SecondArrivalsAreFine,
}

/// Which rules hold: all.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Rules {}

impl Rules {
    /// All rules.
    pub const ALL: Self = Self {};

    /// Always true.
    #[must_use]
    pub const fn hold(self, _: Rule) -> bool {
        true
    }
}
