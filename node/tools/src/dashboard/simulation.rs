//! Simulates a scenario submitted from the dashboard, and returns an HTML replay of the run.
//!
//! `shoal simulate` runs as a child process, so that it can be killed if it exceeds a limit.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use serde::Serialize;
use shoal_observer::Node;
use shoal_simworld::{BuiltInScenario, Scenario};
use tokio::process::{Child, Command};
use tokio::sync::Mutex;

/// The maximum number of nodes in a simulation that is started from the dashboard. Larger clusters
/// can be simulated with `shoal simulate`.
const NODES_MAX: u32 = 200;
const TIME_MAX: Duration = Duration::from_secs(120);
/// The maximum size of the generated page, in bytes.
const PAGE_MAX: u64 = 64 << 20;
const SIZE_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Held while a simulation runs. Only one may run at a time, because each uses a whole CPU core.
static RUNNING: Mutex<()> = Mutex::const_new(());

/// A built-in scenario, offered as a template.
#[derive(Debug, Serialize)]
pub(super) struct NamedScenario {
    name: &'static str,
    text: String,
}

/// Returns all built-in scenarios, sized to match the cluster of `nodes`. Uses the simulator's
/// default if the cluster's `node_timeout` is unknown.
pub(super) fn scenarios(nodes: &[Node], node_timeout: Option<Duration>) -> Vec<NamedScenario> {
    let mut cluster = Scenario::default();
    cluster.options.node_timeout = node_timeout.unwrap_or(cluster.options.node_timeout);
    let count = u32::try_from(nodes.len()).unwrap_or(u32::MAX);
    cluster.options.nodes = count.clamp(1, NODES_MAX);
    let shards = nodes.iter().filter(|node| !node.slots.is_empty()).count();
    let most = u16::try_from(cluster.options.nodes).unwrap_or(u16::MAX);
    cluster.shards = u16::try_from(shards).unwrap_or(most).clamp(1, most);
    // Shorten the idle period, so that the replay reaches the first fault quickly.
    cluster.quiet = Duration::from_secs(2);
    let named = |fault: BuiltInScenario| NamedScenario {
        name: fault.name(),
        text: cluster.clone().with(fault).to_string(),
    };
    BuiltInScenario::all().map(named).collect()
}

/// Simulates the scenario in `text`, and returns the HTML replay.
pub(super) async fn run(text: &str) -> Result<String, String> {
    let scenario: Scenario = text.parse().map_err(|error| format!("{error}"))?;
    let nodes = scenario.options.nodes;
    if nodes > NODES_MAX {
        return Err(format!(
            "{nodes} nodes are too many for the dashboard, which simulates at most {NODES_MAX}: \
             use 'shoal simulate' instead"
        ));
    }
    let Ok(_running) = RUNNING.try_lock() else {
        return Err("another simulation is in progress: try again when it has finished".to_owned());
    };
    let failed = |error: std::io::Error| format!("cannot run the simulator: {error}");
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
    let ended = tokio::time::timeout(TIME_MAX, wait_for_exit(child.map_err(failed)?, &page)).await;
    ended.map_err(|_| {
        format!(
            "the simulation timed out after {} seconds",
            TIME_MAX.as_secs()
        )
    })??;
    // Ignore the exit status. The simulator exits with an error if the simulated cluster fails a
    // check, but it still writes a replay of that run.
    let page = std::fs::read_to_string(&page).map_err(failed)?;
    let complete = page.trim_end().ends_with("</html>");
    complete
        .then_some(page)
        .ok_or_else(|| "the simulator exited before it finished writing the replay".to_owned())
}

/// Waits for the simulator process `child` to exit.
///
/// Fails if its output file `page` grows beyond [`PAGE_MAX`] bytes. Returning drops `child`, which
/// kills the process.
async fn wait_for_exit(mut child: Child, page: &Path) -> Result<(), String> {
    let mut size_check = tokio::time::interval(SIZE_CHECK_INTERVAL);
    loop {
        tokio::select! {
            ended = child.wait() => {
                return ended.map(drop).map_err(|error| error.to_string());
            }
            _ = size_check.tick() => {
                if std::fs::metadata(page).is_ok_and(|page| page.len() > PAGE_MAX) {
                    return Err(format!("the replay exceeds the limit of {} MiB", PAGE_MAX >> 20));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn built_in_simulations_have_the_size_and_node_timeout_of_the_monitored_cluster() {
        let node = |number: u16| Node {
            slots: Vec::from_iter((number < 4).then_some((number, number))),
            ..Node::new(number.to_string(), "10.0.0.1:7000")
        };
        let nodes: Vec<Node> = (0..12).map(node).collect();
        let timeout = Duration::from_secs(15);
        for named in scenarios(&nodes, Some(timeout)) {
            let scenario: Scenario = named
                .text
                .parse()
                .expect("a built-in scenario should parse");
            // The autopilot's scenario has one shard less, so that it has spares.
            let shards = if named.name == "autopilot" { 3 } else { 4 };
            assert_eq!((scenario.options.nodes, scenario.shards), (12, shards));
            assert_eq!(scenario.options.node_timeout, timeout);
            assert!(!scenario.steps.is_empty(), "{}", named.name);
        }
        assert!(!scenarios(&[], None).is_empty());
    }

    #[tokio::test]
    async fn invalid_or_oversized_scenario_is_rejected() {
        for (text, why) in [
            ("nodes 6\nexplode 1\n", "line 2: unknown word"),
            ("nodes 201\n", "201 nodes are too many"),
        ] {
            let error = run(text)
                .await
                .expect_err("the scenario should be rejected");
            assert!(error.starts_with(why), "{error}");
        }
    }
}
