//! `shoal simulate --view`: the HTML page matches the text output and plays in a browser.

mod setups;

use std::path::PathBuf;

use serde_json::Value;

use crate::harness::cluster::run_to_end;
use crate::harness::javascript::javascript;
use crate::harness::{run, shoal, tool};

/// A scenario that kills a primary. The rejected `CLUSTER FORGET` checks that markup is escaped.
const SCENARIO: &str = "\
nodes 6
primaries 3
quiet 2s
tell 2 CLUSTER FORGET </script><b>bold</b>
kill 1
until served
wait 1s
start 1
";

/// The text output and HTML page of one simulation.
struct Run {
    text: String,
    page: PathBuf,
    _home: tempfile::TempDir,
}

impl Run {
    fn new() -> Self {
        let home = tempfile::tempdir().unwrap();
        let (scenario, page) = (home.path().join("scenario"), home.path().join("run.html"));
        std::fs::write(&scenario, SCENARIO).unwrap();
        let (scenario, view) = (scenario.to_str().unwrap(), page.to_str().unwrap());
        let output = run(
            &shoal(),
            &["simulate", "--scenario", scenario, "--view", view],
        );
        let text = String::from_utf8(output.stdout).unwrap();
        assert!(output.status.success(), "{text}");
        Self {
            text,
            page,
            _home: home,
        }
    }

    fn messages(&self) -> Vec<Value> {
        let page = std::fs::read_to_string(&self.page).unwrap();
        let (_, rest) = page.split_once(r#"id="recording">"#).unwrap();
        let (recording, _) = rest.split_once("</script>").unwrap();
        let recording: Value = serde_json::from_str(recording).unwrap();
        recording["messages"].as_array().unwrap().clone()
    }

    /// Returns the time in milliseconds and the description of each event in the text output.
    fn timeline(&self) -> Vec<(u64, &str)> {
        self.text.lines().filter_map(parse_event).collect()
    }

    /// Returns the outage duration from the text output, such as `1.95 s`.
    fn outage(&self) -> &str {
        let mut lines = self.text.lines();
        let outage = lines.find_map(|line| line.strip_prefix("total outage"));
        outage.unwrap().trim()
    }
}

/// Parses a line such as `    22.050 s  > kill 1`.
fn parse_event(line: &str) -> Option<(u64, &str)> {
    let (time, what) = line.trim_start().split_once(" s  ")?;
    let (seconds, millis) = time.split_once('.')?;
    let at = seconds.parse::<u64>().ok()? * 1000 + millis.parse::<u64>().ok()?;
    Some((at, what))
}

/// Returns the description that the text output should have for an event in the page.
fn phrase(event: &Value) -> String {
    let text = event["text"].as_str().unwrap_or_default();
    let hosts: Vec<&str> = event["nodes"].as_array().map_or_else(Vec::new, |nodes| {
        nodes.iter().filter_map(Value::as_str).collect()
    });
    let hosts = hosts.join(", ");
    match event["kind"].as_str().unwrap() {
        "done" => format!("> {text}"),
        "refused" => format!("action failed on {hosts}: {text}"),
        "suspected" => format!("suspected down: {hosts}"),
        "failed" => format!("marked as failed: {hosts}"),
        "recovered" => format!("reachable again: {hosts}"),
        "promoted" => format!("promoted to primary: {hosts}"),
        "replaced" => format!("no longer owns slots: {hosts}"),
        "unserved" => format!("{text} of 16384 slots are served"),
        "served" => "16384 of 16384 slots are served".to_owned(),
        "well" => "cluster is healthy: all nodes agree, and all replicas are connected".to_owned(),
        other => panic!("{other} is not in the text"),
    }
}

#[test]
fn simulation_html_page_has_same_events_as_text_output() {
    let run = Run::new();
    let messages = run.messages();
    let of = |what: &'static str| {
        messages
            .iter()
            .filter(move |message| message["what"] == what)
    };
    let detail = |event: &&Value| {
        let kind = event["kind"].as_str().unwrap();
        ["noted", "stands", "voted"].contains(&kind)
    };
    let (details, events): (Vec<&Value>, Vec<&Value>) = of("event").partition(detail);
    let shown: Vec<(u64, String)> = events
        .iter()
        .map(|event| (event["at"].as_u64().unwrap(), phrase(event)))
        .collect();
    let printed = run.timeline();
    let printed: Vec<(u64, String)> = printed
        .iter()
        .map(|(at, what)| (*at, (*what).into()))
        .collect();
    assert_eq!(shown, printed);
    assert!(
        printed
            .iter()
            .any(|(_, what)| what.contains("promoted to primary"))
    );

    // Skip the first outage, which is the initial cluster formation.
    let outages = events
        .iter()
        .filter(|event| event["kind"] == "served")
        .skip(1);
    let outage: u64 = outages
        .map(|event| event["text"].as_str().unwrap().parse::<u64>().unwrap())
        .sum();
    assert_eq!(format!("{:.2} s", outage as f64 / 1000.0), run.outage());

    // The first node's replica starts one election, and the two other primaries vote for it.
    let votes = |kind: &str| details.iter().filter(|event| event["kind"] == kind).count();
    assert_eq!((votes("stands"), votes("voted")), (1, 2));
    let nodes: Vec<&Value> = of("nodes")
        .flat_map(|it| it["nodes"].as_array().unwrap())
        .collect();
    let of_first = |health: &str| {
        nodes
            .iter()
            .any(|it| it["id"] == "10.0.0.1" && it["health"] == health)
    };
    assert!(of_first("silent") && of_first("failed") && of_first("well"));
}

#[test]
#[ignore = "needs Chromium and Node.js with playwright-core"]
fn simulation_html_page_plays_in_browser() {
    let browser = tool("chromium");
    let mut command = javascript("recording.cjs", "playwright-core");
    let run = Run::new();
    command.arg(browser).arg(&run.page).arg(run.outage());
    let (succeeded, text) = run_to_end(command);
    assert!(succeeded && text.trim_end().ends_with("ok"), "{text}");
}

#[test]
fn single_shard_with_voters_fails_over() {
    for scenario in ["kill-one", "kill-half", "partition"] {
        let options = format!("simulate --nodes 3 --replicas 2 --voters 3 --scenario {scenario}");
        let output = std::process::Command::new(shoal())
            .args(options.split(' '))
            .output();
        let output = output.unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(
            output.status.success() && text.contains("promoted to primary"),
            "{text}"
        );
    }
}

#[test]
fn split_brain_loses_writes_only_without_sync_replication() {
    for (flag, loses) in [("--voters=3", true), ("--sync-replication", false)] {
        let options = format!("simulate --nodes 3 --replicas 2 --scenario split-brain {flag}");
        let output = run(&shoal(), &options.split(' ').collect::<Vec<_>>());
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success(), "{text}");
        assert!(text.contains("acknowledged writes were lost"), "{text}");
        assert_eq!(!text.contains("check: 0 of "), loses, "{text}");
    }
}

#[test]
#[ignore = "slow"]
fn autopilot_scenario_shows_its_goals_in_text_and_html() {
    let home = tempfile::tempdir().unwrap();
    let page = home.path().join("run.html");
    let view = page.to_str().unwrap();
    let output = run(
        &shoal(),
        &["simulate", "--scenario", "autopilot", "--view", view],
    );
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}");
    let page = std::fs::read_to_string(page).unwrap();
    for goal in ["Rebalancing: move", "forget 10.0.0.1"] {
        assert!(text.contains(goal) && page.contains(goal), "{goal}: {text}");
    }
}
