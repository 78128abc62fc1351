//! Lives through a scenario that a user wrote in the page, and gives back the page of that run.
//!
//! `shoal simulate` does it, as a process of its own: should it take too long or too much, it ends without the dashboard.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use serde::Serialize;
use shoal_observer::Node;
use shoal_sim::{Scenario, Trouble};
use tokio::process::{Child, Command};
use tokio::sync::Mutex;

/// So many nodes are simulated at most. A user that wants more has a terminal.
const NODES_MAX: u32 = 200;
/// How long a run may take.
const TIME_MAX: Duration = Duration::from_secs(120);
/// How many bytes its page may have.
const PAGE_MAX: u64 = 64 << 20;
/// How often it is looked at how many they are.
const LOOK: Duration = Duration::from_millis(200);

/// There is one run at a time: it takes all of a processor.
static RUNNING: Mutex<()> = Mutex::const_new(());

/// A scenario to begin with.
#[derive(Debug, Serialize)]
pub(super) struct Named {
    name: &'static str,
    text: String,
}

/// Every scenario with a name, for a cluster like this one.
pub(super) fn scenarios(nodes: &[Node]) -> Vec<Named> {
    let mut cluster = Scenario::default();
    let count = u32::try_from(nodes.len()).unwrap_or(u32::MAX);
    cluster.options.nodes = count.clamp(1, NODES_MAX);
    let shards = nodes.iter().filter(|node| !node.slots.is_empty()).count();
    let most = u16::try_from(cluster.options.nodes).unwrap_or(u16::MAX);
    cluster.shards = u16::try_from(shards).unwrap_or(most).clamp(1, most);
    // The page begins when something happens.
    cluster.quiet = Duration::from_secs(2);
    let named = |trouble: Trouble| Named {
        name: trouble.name(),
        text: cluster.clone().with(trouble).to_string(),
    };
    Trouble::ALL.map(named).into()
}

/// The page of a run, or why there is none.
pub(super) async fn run(text: &str) -> Result<String, String> {
    let scenario: Scenario = text.parse().map_err(|error| format!("{error}"))?;
    let nodes = scenario.options.nodes;
    if nodes > NODES_MAX {
        return Err(format!(
            "{nodes} nodes are too many for the dashboard, which simulates {NODES_MAX}: use shoal simulate"
        ));
    }
    let Ok(_running) = RUNNING.try_lock() else {
        return Err("another run is under way".to_owned());
    };
    let failed = |error: std::io::Error| format!("the simulator cannot run: {error}");
    let home = tempfile::tempdir().map_err(failed)?;
    let (file, page) = (home.path().join("scenario"), home.path().join("run.html"));
    std::fs::write(&file, scenario.to_string()).map_err(failed)?;
    let child = Command::new(std::env::current_exe().map_err(failed)?)
        .args(["simulate".as_ref(), "--scenario".as_ref(), file.as_os_str()])
        .args(["--view".as_ref(), page.as_os_str()])
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn();
    let ended = tokio::time::timeout(TIME_MAX, end(child.map_err(failed)?, &page)).await;
    ended.map_err(|_| format!("the run took longer than {} seconds", TIME_MAX.as_secs()))??;
    // A run that does not end well has a page, too.
    let page = std::fs::read_to_string(&page).map_err(failed)?;
    let complete = page.trim_end().ends_with("</html>");
    complete
        .then_some(page)
        .ok_or_else(|| "the simulator ended before its page was complete".to_owned())
}

/// Waits until the process ends. It is killed with its handle if its page becomes too large.
async fn end(mut child: Child, page: &Path) -> Result<(), String> {
    let mut look = tokio::time::interval(LOOK);
    loop {
        tokio::select! {
            ended = child.wait() => {
                return ended.map(drop).map_err(|error| error.to_string());
            }
            _ = look.tick() => {
                if std::fs::metadata(page).is_ok_and(|page| page.len() > PAGE_MAX) {
                    return Err(format!("the page of the run has more than {} MB", PAGE_MAX >> 20));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scenarios_are_about_a_cluster_like_this_one() {
        let node = |number: u16| Node {
            slots: Vec::from_iter((number < 4).then_some((number, number))),
            ..Node::new(number.to_string(), "10.0.0.1:7000")
        };
        let nodes: Vec<Node> = (0..12).map(node).collect();
        for named in scenarios(&nodes) {
            let scenario: Scenario = named.text.parse().expect("it can be run as it is");
            assert_eq!((scenario.options.nodes, scenario.shards), (12, 4));
            assert!(!scenario.steps.is_empty(), "{}", named.name);
        }
        assert!(!scenarios(&[]).is_empty());
    }

    #[tokio::test]
    async fn what_cannot_be_run_is_told() {
        for (text, why) in [
            ("nodes 6\nexplode 1\n", "line 2: unknown word"),
            ("nodes 201\n", "201 nodes are too many"),
        ] {
            let error = run(text).await.expect_err("it is refused");
            assert!(error.starts_with(why), "{error}");
        }
    }
}
