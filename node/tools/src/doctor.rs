//! `shoal doctor`: what is wrong with a cluster, and what to do about it. For people, and for scripts, which read the exit code.

use std::process::ExitCode;

use clap::Parser;
use shoal_observer::{Finding, Level};

use crate::remote::Seeds;
use crate::terminal::{options, run_to, say};

/// Say what is wrong with a cluster, and what to do about it. The exit code is 0 if nothing is, 1 if there are warnings or errors, and 2 if no
/// node can be asked.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal doctor", version)]
struct Options {
    #[command(flatten)]
    seeds: Seeds,
}

/// Asks, and ends.
pub fn main() -> ExitCode {
    run_to(examine(options()), ExitCode::from(2))
}

async fn examine(options: Options) -> Result<ExitCode, String> {
    let watcher = options.seeds.discover().await?;
    let findings = watcher.observer().findings(watcher.now()).findings;
    for finding in &findings {
        say(&text(finding));
    }
    let bad = findings.iter().any(|finding| finding.level < Level::Note);
    if !bad {
        say("Nothing is wrong.");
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
