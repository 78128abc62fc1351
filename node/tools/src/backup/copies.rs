//! Compares the copies of a shard before one of them is saved.

use std::time::Duration;

use shoal_resp::Frame;
use tokio::time::timeout;

use super::Part;
use crate::console::Console;
use crate::remote::{Access, Client, Comparison, Failure};

/// The wait for a comparison is bounded, because a slow replica must not prevent a backup.
const WAIT_MIN: Duration = Duration::from_secs(20);
const WAIT_PER_KEY: Duration = Duration::from_micros(50);

/// The warning for a backup that is [disputed](super::manifest::Manifest::disputed).
pub(crate) const DISPUTED: &str = "The copies of a shard differed when this backup was taken, and \
    no majority confirmed the saved one, so it may have wrong values";

/// Lets `part` use its primary if a replica is not known to be equal. Returns whether no majority confirms
/// the copy that is saved.
pub(super) async fn check(access: &Access, part: &mut Part, console: &Console) -> bool {
    let primary = &part.primary;
    match compare(access, part, console).await {
        // The chosen replica may be one that cannot compare.
        Ok(Some(Comparison::Equal(equal))) if equal < part.copies => part.use_primary(),
        Ok(None | Some(Comparison::Equal(_))) => {}
        Ok(Some(Comparison::Disputed)) => return true,
        Ok(Some(Comparison::ReplicaDiffers)) => {
            console.warn(&format!(
                "A replica of {primary} has other data than the majority, so the primary's is saved"
            ));
            part.use_primary();
        }
        Ok(Some(Comparison::Undecided)) => console.warn(&format!(
            "The copies of {primary} were not compared, because a replica did not answer every check"
        )),
        Err(failure) => console.warn(&format!(
            "The copies of {primary} were not compared: {failure}"
        )),
    }
    false
}

/// Returns `None` if the primary compares no copies.
async fn compare(
    access: &Access,
    part: &Part,
    console: &Console,
) -> Result<Option<Comparison>, Failure> {
    let mut client = Client::connect(access, &part.primary).await?;
    let before = client.info(&["INFO", "replication"]).await?;
    if before.get("comparison_difference").is_none() || is_turned_off(&mut client).await {
        return Ok(None);
    }
    let keys = u32::try_from(part.count.keys).unwrap_or(u32::MAX);
    let progress = || {
        let text = format!("Comparing the copies of {}", part.primary);
        console.progress_with(text, serde_json::json!({}));
    };
    let comparison = Comparison::run(&mut client, progress);
    let result = timeout(WAIT_MIN + WAIT_PER_KEY * keys, comparison).await;
    // Without a new result, an earlier difference still counts.
    match (result, Comparison::between(&before, &before)) {
        (Ok(Ok(comparison)), _) => Ok(Some(comparison)),
        (Ok(Err(failure)), Comparison::Undecided) => Err(failure),
        (_, earlier) => Ok(Some(earlier)),
    }
}

async fn is_turned_off(primary: &mut Client) -> bool {
    let reply = primary
        .query_frame(&["CONFIG", "GET", "repl-compare-interval"])
        .await;
    matches!(reply, Ok(Frame::Array(pair)) if pair.last() == Some(&Frame::bulk("0")))
}
