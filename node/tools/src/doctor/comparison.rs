//! `shoal doctor --compare`: has each primary compare its data with its replicas', and waits.

use std::time::Duration;

use futures_util::future::join_all;
use shoal_observer::{Info, Node, Role};
use tokio::time::{Instant, sleep};

use crate::remote::{Access, Address, Client, Failure, Watcher};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// The result for one shard.
pub(super) struct Outcome {
    pub(super) primary: String,
    /// The number of equal copies, or the reason why they are not known to be equal.
    pub(super) copies: Result<u64, String>,
}

/// Compares the copies of every shard. `progress` gets the address of each primary
/// that takes long.
pub(super) async fn run(watcher: &Watcher, progress: impl Fn(&str)) -> Vec<Outcome> {
    let nodes = watcher.nodes().nodes;
    let copies = |primary: &Node| {
        let replicas = nodes
            .iter()
            .filter(|node| node.primary.as_ref() == Some(&primary.id));
        1 + replicas.count() as u64
    };
    let primaries = nodes
        .iter()
        .filter(|node| node.role == Role::Primary && (copies(node) > 1 || !node.slots.is_empty()));
    let outcomes = primaries.map(async |node| {
        let equal = compare(&watcher.access, &node.address, || progress(&node.address)).await;
        let all = copies(node);
        Outcome {
            primary: node.address.clone(),
            copies: equal.and_then(|equal| match equal < all {
                true => Err(format!("only {equal} of the {all} have taken part")),
                false => Ok(equal),
            }),
        }
    });
    join_all(outcomes).await
}

async fn compare(access: &Access, primary: &str, progress: impl Fn()) -> Result<u64, String> {
    let address: Address = primary.parse()?;
    let cycle = run_cycle(access, &address, progress).await;
    let (before, after) = cycle.map_err(|failure| failure.to_string())?;
    let cycles = |info: &Info| info.number::<u64>("comparison_equal_cycles");
    match after.get("comparison_difference") {
        Some("none") if cycles(&after) > cycles(&before) => {
            Ok(after.number("comparison_copies").unwrap_or_default())
        }
        Some("none") | None => Err("its replicas have changed, or have declined".into()),
        Some(_) => Err("they differ".into()),
    }
}

/// Returns `INFO replication` from the start and from the end of a new cycle.
async fn run_cycle(
    access: &Access,
    primary: &Address,
    progress: impl Fn(),
) -> Result<(Info, Info), Failure> {
    let mut client = Client::connect(access, primary).await?;
    let before = client.info(&["INFO", "replication"]).await?;
    client.query(&["REPLCONF", "COMPARE", "NOW"]).await?;
    let mut reported = Instant::now();
    loop {
        let info = client.info(&["INFO", "replication"]).await?;
        if info.get("comparison_in_progress") != Some("1") {
            return Ok((before, info));
        }
        if reported.elapsed() >= PROGRESS_INTERVAL {
            reported = Instant::now();
            progress();
        }
        sleep(POLL_INTERVAL).await;
    }
}
