//! Every reason for which a run tolerates a lost write, an extra file, an error or an operator's help.
//!
//! A run counts each excuse that it has used as `excuse: …`. A sweep fails if too many runs have used
//! one, because it could then hide a new fault. Each rate leaves a margin above that of the
//! preset which uses the excuse most often.

use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Excuse {
    /// An asynchronous replica is promoted without a planned failover, and lacks a write.
    UnplannedPromotion,
    /// A primary restarts, and lacks a write that no replica had to have.
    Restart,
    /// A replaced primary has accepted a write.
    ReplacedPrimary,
    /// A synchronous shard has had no proven copy to promote.
    UncleanFailover,
    Eviction,
    /// A process exits with a write that it had only in memory.
    Exit,
    /// The operator has accepted the loss of a copy, with a command or with `set-aside-max-files 0`.
    Consent,
    /// The new owner of a slot has crashed, and its former owner deletes the keys.
    CrashOfNewOwner,
    /// A node drops a file with writes that their owner has in memory, and need not have saved yet.
    SavedEarly,
    /// A node sets data aside after a fault.
    FileAfterFault,
    /// A node sets data aside because the operator has used a replica that is disconnected or has
    /// just connected. It cannot tell whether its primary still has its data.
    FileOfNewReplica,
    /// A node that the cluster has forgotten sets its data aside before it joins again.
    FileOfForgottenNode,
    /// A node has reached `set-aside-max-files`, and waits until the operator makes room.
    FilesAtLimit,
    /// No replica can be elected, and the operator promotes one.
    ManualPromotion,
    /// A successor breaks before it has served well, and the voters blame its role for a while.
    FaultAfterFailover,
    /// The autopilot's target needs more memory than the nodes have.
    AddedMemory,
    /// It needs more nodes than are left.
    AddedNode,
    /// The operator deletes the data of a former member, or the rest of an incomplete AOF.
    EmptiedByHand,
    /// The operator lowers `min-sync-replicas`, because a shard has lost a replica.
    FewerSyncReplicas,
    /// A restore is refused because the archive has a gap at that time.
    GapInArchive,
    /// A new archiver refuses a node of a new shard, because all archived primaries have left.
    ArchiverRefusesSource,
    /// A drained node returns as a spare, because a joining node has met it just after its reset.
    ResetNodeIsMet,
    /// A proxy answers with an error, because of a full node, a long outage or a streamed request.
    ProxyRefuses,
    /// A proxy closes a client whose command has an unknown outcome, or whose channel has moved.
    ProxyCloses,
    /// A message is not delivered, because a former primary may have published it.
    LostMessage,
    /// A client sees an anomaly, such as a missing function, where writes may have been lost.
    AnomalyAfterLoss,
}

impl Excuse {
    /// Each excuse, with the most runs in a thousand that may use it.
    const RATES: [(Self, u64); 26] = [
        (Self::UnplannedPromotion, 120),
        (Self::Restart, 600),
        (Self::ReplacedPrimary, 2),
        (Self::UncleanFailover, 170),
        (Self::Eviction, 200),
        (Self::Exit, 40),
        (Self::Consent, 6),
        (Self::CrashOfNewOwner, 3),
        (Self::SavedEarly, 4),
        (Self::FileAfterFault, 450),
        (Self::FileOfNewReplica, 2),
        (Self::FileOfForgottenNode, 70),
        (Self::FilesAtLimit, 10),
        (Self::ManualPromotion, 230),
        (Self::FaultAfterFailover, 3),
        (Self::AddedMemory, 40),
        (Self::AddedNode, 350),
        (Self::EmptiedByHand, 250),
        (Self::FewerSyncReplicas, 40),
        (Self::GapInArchive, 200),
        (Self::ArchiverRefusesSource, 1),
        (Self::ResetNodeIsMet, 1),
        (Self::ProxyRefuses, 750),
        (Self::ProxyCloses, 850),
        (Self::LostMessage, 10),
        (Self::AnomalyAfterLoss, 250),
    ];

    /// Returns the name under which the excuse is counted.
    pub(super) fn name(self) -> String {
        format!("excuse: {self:?}")
    }
}

/// Describes an excuse that is too frequent in the summed `counts` of some `runs`.
pub(super) fn find_excess(counts: &BTreeMap<String, u64>, runs: u64) -> Option<String> {
    Excuse::RATES.into_iter().find_map(|(excuse, rate)| {
        let count = *counts.get(&excuse.name())?;
        (count > allowed(runs, rate)).then(|| {
            format!("{count} of {runs} runs need {excuse:?}, and only {rate} in 1,000 may")
        })
    })
}

/// Returns the most of `runs` that may use an excuse. Chance matters more in a short sweep.
const fn allowed(runs: u64, rate: u64) -> u64 {
    let expected = runs * rate / 1000;
    expected + 2 * expected.isqrt() + 3
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excuse_above_its_rate_is_reported() {
        for (excuse, rate) in Excuse::RATES {
            let find = |count| find_excess(&BTreeMap::from([(excuse.name(), count)]), 1000);
            assert_eq!(find(allowed(1000, rate)), None);
            assert!(find(allowed(1000, rate) + 1).is_some());
        }
    }
}
