//! Compares the copies of a shard before one of them is saved.

use std::time::Duration;

use shoal_observer::Info;
use shoal_resp::Frame;
use tokio::time::timeout;

use super::Part;
use crate::console::Console;
use crate::remote::{Access, Client, Comparison, Failure};

/// The wait for a comparison is bounded, because a slow replica must not prevent a backup.
const WAIT_MIN: Duration = Duration::from_secs(20);
const WAIT_PER_KEY: Duration = Duration::from_micros(50);
/// A comparison ends without a result whenever a replica connects or disconnects.
const ATTEMPTS: usize = 3;

/// The description of a backup that is [disputed](super::manifest::Manifest::disputed).
pub(crate) const DISPUTED: &str = "The copies of a shard differed when this backup was taken, and \
    no majority confirmed the saved one, so it may have wrong values";

/// The result of an attempt to compare the copies of a shard.
enum Outcome {
    /// The primary has no copy that it could compare, or the operator has turned comparisons off.
    Omitted,
    Compared(Comparison),
    TimedOut,
    /// The primary has become a replica, as an outvoted one does.
    FailedOver,
}

/// Lets `part` use its primary if a replica is not known to be equal, and reports a missing result.
/// Returns whether the copies differ, and no majority confirms the one that is saved.
pub(super) async fn check(access: &Access, part: &mut Part, console: &Console) -> bool {
    let primary = part.primary.clone();
    let reason = match compare(access, part, console).await {
        Ok(Outcome::Omitted) => return false,
        Ok(Outcome::Compared(Comparison::Disputed)) => return true,
        Ok(Outcome::Compared(Comparison::Equal { copies, .. })) => {
            // The chosen replica may be one that cannot compare.
            if copies < part.copies {
                part.use_primary();
            }
            return false;
        }
        Ok(Outcome::Compared(Comparison::ReplicaDiffers)) => {
            console.warn(&format!(
                "A replica of {primary} has other data than the majority, so the primary's is saved"
            ));
            part.use_primary();
            return false;
        }
        Ok(Outcome::FailedOver) => {
            console.unverified(&format!(
                "The copies of {primary} were not compared, because it is no longer the primary"
            ));
            return false;
        }
        Ok(Outcome::Compared(Comparison::Undecided)) => {
            "a replica did not answer every check".into()
        }
        Ok(Outcome::TimedOut) => "that took too long".into(),
        Err(failure) => failure.to_string(),
    };
    console.unverified(&format!(
        "The copies of {primary} were not compared: {reason}"
    ));
    part.use_primary();
    false
}

async fn compare(access: &Access, part: &Part, console: &Console) -> Result<Outcome, Failure> {
    let mut client = Client::connect(access, &part.primary).await?;
    let before = client.info(&["INFO", "replication"]).await?;
    if part.primary_id.is_some() && is_replica(&before) {
        return Ok(Outcome::FailedOver);
    }
    if before.get("comparison_difference").is_none() || is_turned_off(&mut client).await {
        return Ok(Outcome::Omitted);
    }
    let earlier = Comparison::between(&before, &before);
    let has_replicas = part.has_replicas || Comparison::expected_copies(&before) > 1;
    let keys = u32::try_from(part.count.keys).unwrap_or(u32::MAX);
    let progress = || {
        let text = format!("Comparing the copies of {}", part.primary);
        console.progress_with(text, serde_json::json!({}));
    };
    let comparison = async {
        for _ in 0..ATTEMPTS {
            let result = Comparison::run(&mut client, progress).await;
            if is_replica(&client.info(&["INFO", "replication"]).await?) {
                return Ok(Outcome::FailedOver);
            } else if !matches!(result, Ok(Comparison::Undecided)) {
                return result.map(Outcome::Compared);
            }
        }
        Ok(Outcome::Compared(Comparison::Undecided))
    };
    let result = timeout(WAIT_MIN + WAIT_PER_KEY * keys, comparison).await;
    match (result, earlier) {
        (Ok(Ok(outcome)), _) => Ok(outcome),
        // The primary's former replicas have been removed.
        (Ok(Err(Failure::Refused(_))), Comparison::Undecided) if !has_replicas => {
            Ok(Outcome::Omitted)
        }
        (Ok(Err(failure)), Comparison::Undecided) => Err(failure),
        (Err(_), Comparison::Undecided) => Ok(Outcome::TimedOut),
        // Without a new result, an earlier difference still counts.
        (_, earlier) => Ok(Outcome::Compared(earlier)),
    }
}

fn is_replica(info: &Info) -> bool {
    info.get("role") == Some("slave")
}

async fn is_turned_off(primary: &mut Client) -> bool {
    let reply = primary
        .query_frame(&["CONFIG", "GET", "repl-compare-interval"])
        .await;
    matches!(reply, Ok(Frame::Array(pair)) if pair.last() == Some(&Frame::bulk("0")))
}
