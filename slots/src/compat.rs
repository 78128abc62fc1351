//! Deprecated items, kept so that existing programs compile.
#![allow(deprecated)]

use crate::{ClusterView, NodeIndex, Slot, SlotTable};

#[doc(hidden)]
#[deprecated = "renamed to `UnresolvedAddress`"]
pub type NamedPlace = crate::UnresolvedAddress;

#[doc(hidden)]
#[deprecated = "renamed to `fast_path_slot`"]
#[inline]
#[must_use]
pub fn plain_slot<'k>(view: &ClusterView, keys: impl Iterator<Item = &'k [u8]>) -> Option<Slot> {
    crate::fast_path_slot(view, keys)
}

impl ClusterView {
    #[doc(hidden)]
    #[deprecated = "renamed to `serves_unconditionally`"]
    #[inline]
    #[must_use]
    pub const fn serves_plainly(&self, slot: Slot) -> bool {
        self.serves_unconditionally(slot)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `serves_reads_unconditionally`"]
    #[inline]
    #[must_use]
    pub const fn serves_reads_plainly(&self, slot: Slot) -> bool {
        self.serves_reads_unconditionally(slot)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `is_owned_by_my_primary`"]
    #[must_use]
    pub fn is_my_primarys(&self, slot: Slot) -> bool {
        self.is_owned_by_my_primary(slot)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `have_same_stable_owner`"]
    #[must_use]
    pub fn are_together(&self, slots: impl Iterator<Item = Slot>) -> bool {
        self.have_same_stable_owner(slots)
    }
}

impl SlotTable {
    #[doc(hidden)]
    #[deprecated = "renamed to `set_migration_states`"]
    pub fn set_marks(
        &mut self,
        migrating: impl IntoIterator<Item = (Slot, NodeIndex)>,
        importing: impl IntoIterator<Item = (Slot, NodeIndex)>,
    ) {
        self.set_migration_states(migrating, importing);
    }
}

/// A safety rule of the cluster protocol that tests could once disable at run time.
///
/// All rules are now always enabled. For each variant, a patch in `fuzz/mutants` describes the
/// fault that the rule prevents, and names a test that fails without the rule.
#[doc(hidden)]
#[deprecated = "rules cannot be switched off any more"]
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Rule {
    DataBeforeElection,
    ShardsTakeTurns,
    EqualsTakeTurns,
    OutdatedCandidatesAreTold,
    ReplicasKnowOpenSlots,
    GivenUpSlotsAreTaken,
    ForgettingIsTold,
    MeetIsRepeated,
    EqualEpochsAreSettled,
    ClustersStayApart,
    AddressesAreLearnt,
    TheElectedIsThere,
    VoteIsRemembered,
    VoteIsSavedFirst,
    ClaimIsChecked,
    NewerClaimWins,
    EpochOnlyGrows,
    ImportTakesEpoch,
    OldClaimIsNoNews,
    LoserFollows,
    DoubtsBeginAnew,
    VotesAreAskedForAgain,
    VerdictsAreRepeated,
    OperatorsIntroduce,
    OldMovesAreForgotten,
    DialsBecomeRare,
    ReplicasNameTheShard,
    WhatIsLeftOutIsFree,
    OldNewsAreOld,
    StragglersReturn,
    OneFailoverAtATime,
    HeirsDoNotWait,
    ResetLeavesTheShard,
    SecondArrivalsAreFine,
}

/// The set of enabled protocol rules. Rules can no longer be disabled, so it always holds them all.
///
/// This type has no `#[deprecated]` attribute, because several configuration structs must keep a
/// public field of this type, and their derived impls would trigger the warning.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Rules {}

impl Rules {
    pub const ALL: Self = Self {};

    #[doc(hidden)]
    #[deprecated = "rules cannot be switched off any more"]
    #[must_use]
    pub const fn hold(self, _: Rule) -> bool {
        true
    }

    #[doc(hidden)]
    #[deprecated = "rules cannot be switched off any more"]
    #[must_use]
    pub const fn without(_: Rule) -> Self {
        Self::ALL
    }

    #[doc(hidden)]
    #[deprecated = "rules cannot be switched off any more"]
    #[must_use]
    pub const fn nor(self, _: Rule) -> Self {
        self
    }
}
