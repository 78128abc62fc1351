//! `shoal doctor`: what is wrong with a cluster, and what to do about it. For people, and for scripts, which read the exit code.

use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use shoal_observer::{Finding, Level};
use tokio::time::Instant;

use crate::remote::{Address, Login, Watcher};
use crate::terminal::{run_to, say};

/// How long nodes have to tell everything. Those that do not answer are silent after two seconds.
const PATIENCE: Duration = Duration::from_secs(10);

/// Say what is wrong with a cluster, and what to do about it. The exit code is 0 if nothing is, 1 if there are warnings or errors, and 2 if no
/// node can be asked.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal doctor", version)]
struct Options {
    /// Some nodes of the cluster; they name the others [default: 127.0.0.1:6379].
    #[arg(value_name = "HOST:PORT")]
    nodes: Vec<Address>,
    #[command(flatten)]
    login: Login,
}

/// Asks, and ends.
pub fn main() -> ExitCode {
    let options = Options::parse_from(std::env::args_os().skip(1));
    run_to(examine(options), ExitCode::from(2))
}

async fn examine(options: Options) -> Result<ExitCode, String> {
    let access = options.login.prepare()?;
    let nodes = match options.nodes.is_empty() {
        true => vec![Address::here(6379)],
        false => options.nodes,
    };
    let mut watcher = Watcher::new(access, &nodes);
    watcher.find(Instant::now() + PATIENCE).await?;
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
