//! `shoal doctor`: reports a cluster's problems with advice, and sets an exit code for scripts.

use std::process::ExitCode;

use clap::Parser;
use shoal_observer::{Finding, Level};

use crate::remote::Seeds;
use crate::terminal::{options, print, run_with_exit_code};

/// Diagnose a cluster and suggest fixes. The exit code is 0 if the cluster is healthy, 1 if there
/// are warnings or errors, and 2 if no node can be queried.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal doctor", bin_name = "shoal doctor", version)]
pub(crate) struct Options {
    #[command(flatten)]
    seeds: Seeds,
}

/// Runs `shoal doctor` with the arguments of the process.
pub fn main() -> ExitCode {
    run_with_exit_code(examine(options()), ExitCode::from(2))
}

async fn examine(options: Options) -> Result<ExitCode, String> {
    let watcher = options.seeds.discover().await?;
    let findings = watcher.observer().findings(watcher.now()).findings;
    for finding in &findings {
        print(&text(finding));
    }
    let bad = findings.iter().any(|finding| finding.level < Level::Note);
    if !bad {
        print("No problems found.");
    }
    Ok(ExitCode::from(u8::from(bad)))
}

fn text(finding: &Finding) -> String {
    let level = match finding.level {
        Level::Error => "error",
        Level::Warning => "warning",
        Level::Note => "note",
    };
    let Finding { title, advice, .. } = finding;
    format!("{level:<9}{title}\n         {advice}")
}
