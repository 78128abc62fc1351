//! Has a primary compare its data with that of its replicas, and waits for the result.

use std::time::Duration;

use shoal_observer::Info;
use tokio::time::{Instant, sleep};

use super::{Client, Failure};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// The result of a comparison.
pub(crate) enum Comparison {
    /// The copies that have taken part are equal.
    Equal {
        copies: u64,
        /// The number of copies that a standalone primary has had recently, or 0.
        expected: u64,
    },
    /// The replicas have changed, or have declined.
    Undecided,
    /// A replica differs from a majority that includes the primary.
    ReplicaDiffers,
    /// The copies differ, and no majority confirms the primary's.
    Disputed,
}

impl Comparison {
    /// Runs a new cycle on `primary`. Calls `progress` now and then if that takes long.
    pub(crate) async fn run(primary: &mut Client, progress: impl Fn()) -> Result<Self, Failure> {
        let before = primary.info(&["INFO", "replication"]).await?;
        primary.query(&["REPLCONF", "COMPARE", "NOW"]).await?;
        let mut reported = Instant::now();
        loop {
            let info = primary.info(&["INFO", "replication"]).await?;
            if info.get("comparison_in_progress") != Some("1") {
                return Ok(Self::between(&before, &info));
            }
            if reported.elapsed() >= PROGRESS_INTERVAL {
                reported = Instant::now();
                progress();
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the number of copies that the standalone primary with this `INFO replication` has had
    /// recently, or 0.
    pub(crate) fn expected_copies(info: &Info) -> u64 {
        info.number("comparison_expected_copies")
            .unwrap_or_default()
    }

    /// Returns the result according to two replies to `INFO replication`.
    pub(crate) fn between(before: &Info, after: &Info) -> Self {
        let cycles = |info: &Info| info.number::<u64>("comparison_equal_cycles");
        match after.get("comparison_difference") {
            Some("none") if cycles(after) > cycles(before) => Self::Equal {
                copies: after.number("comparison_copies").unwrap_or_default(),
                expected: Self::expected_copies(after),
            },
            Some("none") | None => Self::Undecided,
            Some("replica") => Self::ReplicaDiffers,
            Some(_) => Self::Disputed,
        }
    }
}
