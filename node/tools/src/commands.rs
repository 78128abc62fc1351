//! The table of subcommands, and everything that is generated from it: help, suggestions, shell
//! completions and the manual page.

use std::io::Write;
use std::process::ExitCode;

use clap::{Arg, ArgAction, Command, CommandFactory, Parser};
use clap_complete::Shell;

use crate::terminal::{options, print, print_error};
use crate::{
    apply, backup, call, check_aof, check_rdb, create, dashboard, doctor, drain, import, lifecycle,
    local, ping, proxy, simulate, top,
};

/// The exit code for invalid arguments, which clap uses too.
const USAGE_ERROR: u8 = 2;
/// The Jaro-Winkler similarity from which a word counts as a misspelling of a subcommand.
const SIMILARITY_MIN: f64 = 0.8;

struct Subcommand {
    name: &'static str,
    arguments: &'static str,
    summary: &'static str,
    definition: fn() -> Command,
    run: fn() -> ExitCode,
}

impl Subcommand {
    fn line(&self) -> String {
        let usage = format!("shoal {} {}", self.name, self.arguments);
        format!("  {usage:<43}{}\n", self.summary)
    }
}

macro_rules! subcommands {
    ($($name:literal $arguments:literal, $summary:literal, $definition:expr, $run:expr;)*) => {
        &[$(Subcommand {
            name: $name,
            arguments: $arguments,
            summary: $summary,
            definition: $definition,
            run: $run,
        }),*]
    };
}

const SUBCOMMANDS: &[Subcommand] = subcommands! {
    "local" "[--primaries 3]", "Run a cluster on this machine",
        local::Options::command, local::main;
    "simulate" "[--scenario kill-one]", "Simulate a failure in virtual time",
        simulate::Options::command, simulate::main;
    "create" "HOST:PORT...", "Form a cluster from running nodes",
        create::Options::command, create::main;
    "apply" "FILE [NODE]", "Check a file, or change a cluster to match it",
        apply::Options::command, apply::main;
    "shard" "NODE [--shards N]", "Let a database spread over shards",
        lifecycle::Shard::command, lifecycle::shard;
    "unshard" "NODE", "Keep a database on one shard",
        lifecycle::Unshard::command, lifecycle::unshard;
    "add-shard" "NODE PRIMARY [REPLICA...]", "Add a shard",
        lifecycle::AddShard::command, lifecycle::add_shard;
    "add-replica" "NODE NEW", "Add a replica where it is needed most",
        lifecycle::AddReplica::command, lifecycle::add_replica;
    "rebalance" "NODE", "Even out the shards",
        lifecycle::Rebalance::command, lifecycle::rebalance;
    "remove-shard" "NODE MEMBER", "Drain a shard and remove its nodes",
        lifecycle::RemoveShard::command, lifecycle::remove_shard;
    "remove-replica" "NODE MEMBER", "Remove a replica, an arbiter or a dead node",
        lifecycle::RemoveReplica::command, lifecycle::remove_replica;
    "drain" "NODE MEMBER...", "Have the autopilot retire nodes",
        drain::Options::command, drain::main;
    "replace" "NODE OLD NEW", "Replace a running or dead node",
        lifecycle::Replace::command, lifecycle::replace;
    "failover" "NODE --from PRIMARY", "Promote a replica",
        lifecycle::Failover::command, lifecycle::failover;
    "call" "NODE COMMAND...", "Run a command on all nodes",
        call::Options::command, call::main;
    "backup" "NODE DEST [--follow]", "Save a backup, or archive every write",
        backup::Options::command, backup::main;
    "restore" "DEST NODE [--until TIME]", "Load a backup or an archive",
        import::restore::Options::command, import::restore::main;
    "import" "SOURCE NODE", "Copy a server or an RDB file into a cluster",
        import::Options::command, import::main;
    "ping" "[NODE...]", "Check that nodes are ready",
        ping::Options::command, ping::main;
    "doctor" "[NODE...]", "List a cluster's problems and their remedies",
        doctor::Options::command, doctor::main;
    "top" "[NODE...]", "Show load, memory and lag per node",
        top::Options::command, top::main;
    "dashboard" "[NODE...]", "Serve a web dashboard",
        dashboard::Options::command, dashboard::main;
    "proxy" "NODE [--port 6379]", "Present a cluster as one standalone server",
        proxy::Options::command, proxy::main;
    "check-aof" "[--fix] FILE", "Verify or repair an AOF",
        check_aof_definition, || run_check(check_aof_definition, check_aof::main);
    "check-rdb" "FILE", "Verify an RDB file",
        check_rdb_definition, || run_check(check_rdb_definition, check_rdb::main);
    "completions" "SHELL", "Print a script for shell completion",
        Completions::command, completions;
    "man" "[SUBCOMMAND]", "Print a manual page in roff format",
        Man::command, man;
};

/// The headings of the help, each with the names of its subcommands. The guide uses those of the
/// first three.
const GROUPS: [(&str, &str); 6] = [
    ("Inspect a cluster", "ping top doctor call"),
    ("Change or repair a cluster", "apply drain failover replace"),
    ("Save and load data", "backup restore import check-aof"),
    ("Try Shoal on this machine", "local simulate"),
    (
        "Change the layout by hand, as a cluster without the autopilot needs",
        "create add-shard add-replica rebalance remove-shard remove-replica shard unshard",
    ),
    ("Other tools", "dashboard proxy check-rdb completions man"),
];

/// Runs the subcommand that the process's first argument names. Returns `None` if that argument is
/// meant for the server: an option, or the path of a configuration file.
#[must_use]
pub fn dispatch() -> Option<ExitCode> {
    let first = std::env::args_os().nth(1)?;
    let first = first.to_str()?;
    match find(first) {
        Ok(subcommand) => Some((subcommand.run)()),
        // A configuration file may have any name.
        Err(_) if first.starts_with('-') || first.contains(['/', '.']) => None,
        Err(_) if std::path::Path::new(first).is_file() => None,
        Err(unknown) => suggestion(first).map(|_| usage_error(&unknown)),
    }
}

/// Returns one line per subcommand, with its arguments and its purpose.
#[must_use]
pub fn summary() -> String {
    SUBCOMMANDS.iter().map(Subcommand::line).collect()
}

/// Returns the lines of [`summary`] in groups, each after an empty line and a heading. The
/// subcommands of the operator's guide come first.
#[must_use]
pub fn grouped_summary() -> String {
    let group = |(heading, names): (&str, &str)| {
        let subcommands = names.split(' ').flat_map(find);
        let lines = String::from_iter(subcommands.map(Subcommand::line));
        format!("\n{heading}:\n{lines}")
    };
    GROUPS.map(group).concat()
}

/// Prints the help of the subcommand `name`.
pub fn help(name: &str) -> ExitCode {
    find(name).map_or_else(|it| usage_error(&it), |it| print_help(it.definition))
}

fn print_help(definition: fn() -> Command) -> ExitCode {
    print(definition().render_long_help().to_string().trim_end());
    ExitCode::SUCCESS
}

fn find(name: &str) -> Result<&'static Subcommand, String> {
    SUBCOMMANDS
        .iter()
        .find(|it| it.name == name)
        .ok_or_else(|| {
            let hint = suggestion(name).map(|it| format!(" Did you mean '{it}'?"));
            let (name, hint) = (name.escape_debug(), hint.unwrap_or_default());
            format!("'{name}' is not a subcommand.{hint} For a list, run 'shoal help'")
        })
}

fn suggestion(word: &str) -> Option<&'static str> {
    // The most similar subcommand, `remove-shard`, would remove more than one node.
    if matches!(word, "remove-node" | "del-node") {
        return Some("remove-replica");
    }
    let score = |it: &Subcommand| (strsim::jaro_winkler(word, it.name), it.name);
    let (score, name) = (SUBCOMMANDS.iter().map(score)).max_by(|a, b| a.0.total_cmp(&b.0))?;
    (score >= SIMILARITY_MIN).then_some(name)
}

fn usage_error(text: &str) -> ExitCode {
    let _ = print_error(text);
    ExitCode::from(USAGE_ERROR)
}

/// Runs a check command, which parses its arguments itself to behave like Redis's program.
fn run_check(definition: fn() -> Command, main: fn(&str, &[String]) -> ExitCode) -> ExitCode {
    let args = std::env::args_os().skip(2);
    let args = Vec::from_iter(args.map(|arg| arg.to_string_lossy().into_owned()));
    match args.first().map(String::as_str) {
        Some("-h" | "--help") => print_help(definition),
        _ => main(definition().get_name(), &args),
    }
}

fn check_aof_definition() -> Command {
    let fix = Arg::new("fix").long("fix").action(ArgAction::SetTrue);
    let accept = Arg::new("accept").long("accept-edit");
    let accept = accept.action(ArgAction::SetTrue);
    let truncate = Arg::new("truncate").long("truncate-to-timestamp");
    Command::new("shoal check-aof")
        .about("Verify or repair an AOF")
        .arg(fix.help("Truncate the AOF after its last valid command"))
        .arg(accept.help("Waive the checksums that a deliberate edit has broken"))
        .arg((truncate.value_name("SECONDS")).help("Remove the commands after this Unix time"))
        .arg(
            Arg::new("FILE")
                .required(true)
                .help("A manifest, or a single AOF file"),
        )
}

fn check_rdb_definition() -> Command {
    let command = Command::new("shoal check-rdb").about("Verify an RDB file");
    command.arg(Arg::new("FILE").required(true).help("The RDB file"))
}

/// Returns the definition of the whole command line.
pub(crate) fn root() -> Command {
    let config = Arg::new("CONFIG").value_hint(clap::ValueHint::FilePath);
    let subcommand = |it: &Subcommand| (it.definition)().name(it.name).about(it.summary);
    Command::new("shoal")
        .version(env!("CARGO_PKG_VERSION"))
        .about("A Redis Cluster server, and the tools to operate it")
        .arg(config.help("A redis.conf file. Any of its options can follow as --option value"))
        .subcommands(SUBCOMMANDS.iter().map(subcommand))
}

/// Print a script that completes subcommands and options.
#[derive(Debug, Parser)]
#[command(name = "shoal completions", bin_name = "shoal completions")]
struct Completions {
    shell: Shell,
}

fn completions() -> ExitCode {
    let (Completions { shell }, mut script) = (options(), Vec::new());
    clap_complete::generate(shell, &mut root(), "shoal", &mut script);
    write_output(&script)
}

/// Print the manual page of shoal or of a subcommand, in roff format.
#[derive(Debug, Parser)]
#[command(name = "shoal man", bin_name = "shoal man")]
struct Man {
    subcommand: Option<String>,
}

fn man() -> ExitCode {
    let (Man { subcommand }, mut page) = (options(), Vec::new());
    let command = match subcommand.as_deref().map(find) {
        None => root(),
        Some(Ok(it)) => (it.definition)().display_name(format!("shoal-{}", it.name)),
        Some(Err(unknown)) => return usage_error(&unknown),
    };
    match crate::man::render(command, subcommand.as_deref(), &mut page) {
        Ok(()) => write_output(&page),
        Err(error) => print_error(&error.to_string()),
    }
}

fn write_output(bytes: &[u8]) -> ExitCode {
    match std::io::stdout().write_all(bytes) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => print_error(&shoal_platform::error_text(&error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_subcommand_has_a_consistent_definition_with_its_own_name() {
        root().debug_assert();
        for subcommand in SUBCOMMANDS {
            let name = format!("shoal {}", subcommand.name);
            assert_eq!((subcommand.definition)().get_name(), name);
        }
    }

    #[test]
    fn only_words_that_resemble_a_subcommand_get_a_suggestion() {
        assert_eq!(suggestion("rebalence"), Some("rebalance"));
        assert_eq!(suggestion("add_shard"), Some("add-shard"));
        assert_eq!(suggestion("docter"), Some("doctor"));
        assert_eq!(suggestion("remove-node"), Some("remove-replica"));
        assert_eq!(suggestion("myconf"), None);
    }
}
