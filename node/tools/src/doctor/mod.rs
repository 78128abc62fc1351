//! `shoal doctor`: reports a cluster's problems with advice, and sets an exit code for scripts.

mod comparison;
mod standby;

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use clap::{Parser, ValueEnum};
use jiff::Timestamp;
use serde_json::{Value, json};
use shoal_observer::{Finding, Level};

use crate::remote::{Seeds, Watcher};
use crate::terminal::{options, plural, print, run_with_exit_code};

/// Diagnose a cluster or a standalone server, and suggest fixes. The exit code is 0 if there is no
/// warning or error, 1 if there is one, and 2 if no node can be queried.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal doctor", bin_name = "shoal doctor", version)]
pub(crate) struct Options {
    /// The lowest severity that causes exit code 1.
    #[arg(long, value_name = "LEVEL", default_value = "warning")]
    fail_on: Severity,
    /// First compare the data of each primary with that of its replicas, and wait for the result.
    /// The exit code is 1 unless the copies are equal.
    #[arg(long)]
    compare: bool,
    /// Print one JSON object per line instead of text.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    seeds: Seeds,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Severity {
    /// Clients are affected, or data is at risk.
    Error,
    /// One more failure could affect clients, or something could not be examined.
    Warning,
    /// Any finding.
    Note,
}

/// Runs `shoal doctor` with the arguments of the process.
pub fn main() -> ExitCode {
    run_with_exit_code(examine(options()), ExitCode::from(2))
}

async fn examine(options: Options) -> Result<ExitCode, String> {
    let emit = |event: Value, text: Option<&str>| match (options.json, text) {
        (true, _) => print(&event.to_string()),
        (false, Some(text)) => print(text),
        (false, None) => {}
    };
    let discover = async || {
        let watcher = options.seeds.discover().await;
        watcher.inspect_err(|text| emit(json!({"event": "error", "text": text}), None))
    };
    let mut watcher = discover().await?;
    let mut uncompared = Vec::new();
    if options.compare {
        uncompared = compare_now(&watcher, &emit).await;
        watcher = discover().await?;
    } else {
        report_comparison_ages(&watcher, &emit);
    }
    let nodes = watcher.nodes().nodes;
    let addresses = BTreeMap::from_iter(nodes.iter().map(|node| (&node.id, &node.address)));

    let mut findings = watcher.observer().findings(watcher.now()).findings;
    findings.splice(..0, uncompared);
    let mut incomplete = BTreeSet::new();
    if let Some(node) = watcher.observer().standby_node() {
        match standby::read(&watcher, node).await {
            Ok(status) => {
                let now = Timestamp::now();
                let (event, text) = standby::position(&status, now);
                emit(event, Some(&text));
                findings.extend(standby::problem(&status, now));
                findings.extend(standby::difference(&status));
            }
            Err(reason) => {
                findings.push(standby::unexamined(&reason));
                emit(unexamined(node, "standby", &reason), None);
                incomplete.insert(node.to_owned());
            }
        }
        findings.sort_by_key(|finding| finding.level);
    }
    let login = options.seeds.login_options();
    for finding in &findings {
        let (title, advice) = (&finding.title, login.insert_into(&finding.advice));
        let level = match finding.level {
            Level::Error => "error",
            Level::Warning => "warning",
            Level::Note => "note",
        };
        let nodes = Vec::from_iter(finding.nodes.iter().filter_map(|id| addresses.get(id)));
        emit(
            json!({"event": "finding", "level": level, "text": title, "advice": advice, "nodes": nodes}),
            Some(&format!("{level:<9}{title}\n         {advice}")),
        );
    }
    for gap in watcher.observer().unexamined() {
        emit(unexamined(&gap.address, gap.check, &gap.reason), None);
        incomplete.insert(gap.address);
    }

    let count = |level| findings.iter().filter(|it| it.level == level).count();
    let text = match (count_problems(&findings), incomplete.len()) {
        (None, 0) => "No problems found.".into(),
        (Some(problems), 0) => format!("Found {problems}."),
        (problems, count) => format!(
            "Found {}, but could not fully examine {count} of {}.",
            problems.as_deref().unwrap_or("no error or warning"),
            plural(nodes.len() as u64, "node", "nodes")
        ),
    };
    let (errors, warnings) = (count(Level::Error), count(Level::Warning));
    let complete = incomplete.is_empty();
    emit(
        json!({"event": "done", "text": text, "errors": errors, "warnings": warnings, "complete": complete}),
        Some(&text),
    );
    let lowest = match options.fail_on {
        Severity::Error => Level::Error,
        Severity::Warning => Level::Warning,
        Severity::Note => Level::Note,
    };
    let fails = findings.iter().any(|finding| finding.level <= lowest);
    Ok(ExitCode::from(u8::from(fails)))
}

fn unexamined(node: &str, check: &str, reason: &str) -> Value {
    json!({"event": "unexamined", "node": node, "check": check, "reason": reason})
}

/// Compares the copies of all shards. Returns an error for each whose copies are not known to be equal.
async fn compare_now(watcher: &Watcher, emit: &impl Fn(Value, Option<&str>)) -> Vec<Finding> {
    let progress = |primary: &str| {
        let text = format!("Still comparing the copies of {primary}");
        emit(json!({"event": "comparing", "node": primary}), Some(&text));
    };
    let outcomes = comparison::run(watcher, progress).await;
    let mut reasons = Vec::new();
    if outcomes.is_empty() {
        reasons.push("No primary has slots or replicas, so nothing was compared".into());
    }
    for comparison::Outcome { primary, copies } in outcomes {
        match copies {
            Ok(copies) => emit(
                json!({"event": "compared", "node": primary, "seconds_ago": 0, "copies": copies}),
                Some(&format!(
                    "{copies} copies of the data of {primary} are equal."
                )),
            ),
            Err(reason) => reasons.push(format!(
                "The copies of {primary} were not found equal: {reason}"
            )),
        }
    }
    let finding = |title| Finding {
        level: Level::Error,
        title,
        advice: "Repeat the command once the replicas are connected and repaired".into(),
        nodes: Vec::new(),
    };
    reasons.into_iter().map(finding).collect()
}

/// Prints the age of the oldest comparison, once there is one.
fn report_comparison_ages(watcher: &Watcher, emit: &impl Fn(Value, Option<&str>)) {
    let ages = watcher.observer().comparison_ages();
    let known = ages
        .iter()
        .filter_map(|(primary, age)| Some(((*age)?.as_secs(), primary)));
    let oldest = known.clone().max();
    for entry @ (seconds, primary) in known {
        let minutes = plural(seconds / 60, "minute", "minutes");
        let text = match ages.len() {
            1 => format!("The copies were last found equal {minutes} ago."),
            _ => format!("The oldest comparison of copies, by {primary}, was {minutes} ago."),
        };
        let event = json!({"event": "compared", "node": primary, "seconds_ago": seconds});
        emit(event, (Some(entry) == oldest).then_some(&text));
    }
    let uncompared = ages
        .iter()
        .filter(|(_, age)| age.is_none() && oldest.is_some());
    for (primary, _) in uncompared {
        let text = format!("{primary} has not found its copies equal yet.");
        emit(
            json!({"event": "compared", "node": primary, "seconds_ago": null}),
            Some(&text),
        );
    }
}

/// Returns a text such as `1 error and 2 warnings`, or `None` if there are only notes.
pub(crate) fn count_problems(findings: &[Finding]) -> Option<String> {
    let nouns = [
        (Level::Error, "error", "errors"),
        (Level::Warning, "warning", "warnings"),
    ];
    let counts = nouns.into_iter().filter_map(|(level, one, many)| {
        let count = findings.iter().filter(|it| it.level == level).count();
        (count > 0).then(|| plural(count as u64, one, many))
    });
    counts.reduce(|errors, warnings| format!("{errors} and {warnings}"))
}
