//! Every reason for which a run tolerates a lost write, an extra file or an operator's help.
//!
//! A run counts each excuse that it has used as `excuse: …`. A sweep fails if too many runs have used
//! one, because it could then hide a new fault. The rates are about twice those of the combined or
//! the recommended runs, whichever is higher.

use std::collections::BTreeMap;

/// The number of runs by which chance may exceed a rate in a short sweep.
const SLACK: u64 = 4;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Excuse {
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
    /// A node sets data aside because the operator has used a disconnected replica, which cannot
    /// tell whether its primary has its data.
    FileOfDisconnectedReplica,
    /// A node has reached `set-aside-max-files`, and waits until the operator makes room.
    FilesAtLimit,
    /// No replica can be elected, and the operator promotes one.
    ManualPromotion,
    /// A restore is refused because the archive has a gap at that time.
    GapInArchive,
    /// A broken machine is replaced late, because another one is still quarantined for its restarts.
    QuarantineOfAnotherNode,
}

impl Excuse {
    /// Each excuse, with the most runs in a thousand that may use it.
    const RATES: [(Self, u64); 15] = [
        (Self::UnplannedPromotion, 1000),
        (Self::Restart, 1000),
        (Self::ReplacedPrimary, 1000),
        (Self::UncleanFailover, 1000),
        (Self::Eviction, 1000),
        (Self::Exit, 1000),
        (Self::Consent, 1000),
        (Self::CrashOfNewOwner, 1000),
        (Self::SavedEarly, 1000),
        (Self::FileAfterFault, 1000),
        (Self::FileOfDisconnectedReplica, 1000),
        (Self::FilesAtLimit, 1000),
        (Self::ManualPromotion, 1000),
        (Self::GapInArchive, 1000),
        (Self::QuarantineOfAnotherNode, 1000),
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
        (count > runs * rate / 1000 + SLACK).then(|| {
            format!("{count} of {runs} runs need {excuse:?}, and only {rate} in 1,000 may")
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excuse_above_its_rate_is_reported() {
        for (excuse, rate) in Excuse::RATES {
            let find = |count| find_excess(&BTreeMap::from([(excuse.name(), count)]), 1000);
            assert_eq!(find(rate + SLACK), None);
            assert!(find(rate + SLACK + 1).is_some());
        }
    }
}
