//! `shoal doctor`: reports a cluster's problems with advice, and sets an exit code for scripts.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use clap::{Parser, ValueEnum};
use serde_json::{Value, json};
use shoal_observer::{Finding, Level};

use crate::remote::Seeds;
use crate::terminal::{options, plural, print, run_with_exit_code};

/// Diagnose a cluster or a standalone server, and suggest fixes. The exit code is 0 if there is no
/// warning or error, 1 if there is one, and 2 if no node can be queried.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal doctor", bin_name = "shoal doctor", version)]
pub(crate) struct Options {
    /// The lowest severity that causes exit code 1.
    #[arg(long, value_name = "LEVEL", default_value = "warning")]
    fail_on: Severity,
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
    let watcher = options.seeds.discover().await;
    let watcher =
        watcher.inspect_err(|text| emit(json!({"event": "error", "text": text}), None))?;
    let nodes = watcher.nodes().nodes;
    let addresses = BTreeMap::from_iter(nodes.iter().map(|node| (&node.id, &node.address)));

    let findings = watcher.observer().findings(watcher.now()).findings;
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
    let mut incomplete = BTreeSet::new();
    for gap in watcher.observer().unexamined() {
        let (node, check, reason) = (gap.address, gap.check, gap.reason);
        let event = json!({"event": "unexamined", "node": node, "check": check, "reason": reason});
        emit(event, None);
        incomplete.insert(node);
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
