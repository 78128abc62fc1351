//! The faults of the product that the checks find, and that are not fixed yet.
//!
//! A run tolerates only these, and counts each as `known failure: …`. A sweep of the combined runs
//! fails if one exceeds its rate, because the excuse could then hide a new fault. The fix of a fault
//! deletes its variant, and with it the code that works around the fault.

use std::collections::BTreeMap;

/// The number of runs by which chance may exceed a rate in a short sweep.
const SLACK: u64 = 3;

#[derive(Clone, Copy, Debug)]
pub(super) enum KnownFailure {
    /// Needless set-aside files use up `set-aside-max-files`, so that a replica cannot synchronize.
    /// The operator raises the limit.
    SetAsideFilesBlockReplica,
    /// A node that was reset sets aside a file without keys when it joins a shard again.
    FileWithoutKeysIsSetAside,
    /// A crash brings back the keys of a slot that has migrated away. The node opens the slot, or has no
    /// slots left, and the autopilot waits for an operator to delete the keys.
    OpenSlotStopsAutopilot,
}

impl KnownFailure {
    /// Each failure, with the most runs in a thousand that may have it.
    const RATES: [(Self, u64); 3] = [
        (Self::SetAsideFilesBlockReplica, 30),
        (Self::FileWithoutKeysIsSetAside, 10),
        (Self::OpenSlotStopsAutopilot, 10),
    ];

    /// Returns the name under which the failure is counted.
    pub(super) fn name(self) -> String {
        format!("known failure: {self:?}")
    }
}

/// Describes a known failure that is too frequent in the summed `counts` of some `runs`.
pub(super) fn find_excess(counts: &BTreeMap<String, u64>, runs: u64) -> Option<String> {
    KnownFailure::RATES.into_iter().find_map(|(failure, rate)| {
        let count = *counts.get(&failure.name())?;
        (count > runs * rate / 1000 + SLACK).then(|| {
            format!("{count} of {runs} runs have {failure:?}, and only {rate} in 1,000 may")
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_above_its_rate_is_reported() {
        for (failure, rate) in KnownFailure::RATES {
            let find = |count| find_excess(&BTreeMap::from([(failure.name(), count)]), 1000);
            assert_eq!(find(rate + SLACK), None);
            assert!(find(rate + SLACK + 1).is_some());
        }
    }
}
