//! The scenario file format: settings and then steps, one per line. Formatting and parsing
//! round-trip.

use core::fmt;
use core::str::FromStr;
use core::time::Duration;

use shoal_config::{Config, read_text};

use super::time::{self, Time};
use super::{Scenario, syntax};
use crate::node::config::config;
use crate::world::Options;

const NODES_MAX: u32 = 5000;
/// The limit on the total number of databases across all simulated nodes. An empty database takes
/// about 800 kB.
const DATABASES_MAX: u64 = NODES_MAX as u64;

/// Returns an error if `cluster-databases` is so large that the empty databases of all simulated
/// nodes would exhaust the memory.
pub(super) fn check_databases(options: &Options) -> Result<(), String> {
    // Ignore an invalid configuration here. It is reported when the first node starts.
    let config = config(options.node_timeout, &options.conf).ok();
    let databases = config
        .filter(Config::cluster_enabled)
        .map_or(1, |it| it.databases());
    let nodes = options.nodes;
    if databases > 1 && u64::from(databases) * u64::from(nodes) > DATABASES_MAX {
        return Err(format!(
            "cluster-databases {databases} is too large for {nodes} nodes: all nodes together \
             may have at most {DATABASES_MAX} databases"
        ));
    }
    Ok(())
}

/// An error from parsing a scenario file.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct FileError {
    /// The line number, starting at 1.
    pub line: usize,
    /// The error message.
    pub what: String,
}

impl fmt::Display for FileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.what)
    }
}

impl std::error::Error for FileError {}

impl FromStr for Scenario {
    type Err = FileError;

    fn from_str(text: &str) -> Result<Self, FileError> {
        let text = read_text(text.as_bytes()).map_err(|error| FileError {
            line: 1,
            what: error.to_string(),
        })?;
        let text = &*String::from_utf8_lossy(&text);
        let mut reader = Reader::default();
        for (line, text) in (1..).zip(text.lines()) {
            let words = text.split_whitespace();
            let words: Vec<&str> = words.take_while(|word| !word.starts_with('#')).collect();
            let read = reader.read(&words);
            read.map_err(|what| FileError { line, what })?;
        }
        let line = text.lines().count();
        reader.end().map_err(|what| FileError { line, what })
    }
}

#[derive(Default)]
struct Reader {
    scenario: Scenario,
    primaries: Option<u16>,
}

impl Reader {
    fn read(&mut self, words: &[&str]) -> Result<(), String> {
        match *words {
            [] => {}
            // Treat the line `at <time> <action>` as two lines: `at <time>` and `<action>`.
            ["at", time, ref action @ ..] if !action.is_empty() => {
                self.read(&["at", time])?;
                self.read(action)?;
            }
            [name, ref value @ ..] if SETTINGS.contains(&name) => {
                if !self.scenario.steps.is_empty() {
                    return Err(format!(
                        "{name} is a setting and must come before the first step"
                    ));
                }
                self.set(name, value)?;
            }
            _ => {
                let step = syntax::parse(words, self.scenario.options.nodes)?;
                self.scenario.steps.push(step);
            }
        }
        Ok(())
    }

    fn set(&mut self, name: &str, value: &[&str]) -> Result<(), String> {
        let scenario = &mut self.scenario;
        let options = &mut scenario.options;
        match (name, value) {
            ("config", [_, _, ..]) => {
                options.conf += &value.join(" ");
                options.conf.push('\n');
            }
            ("seed", [seed]) => scenario.seed = number(seed, 0, u64::MAX)?,
            ("nodes", [nodes]) => options.nodes = number(nodes, 1, NODES_MAX)?,
            ("primaries", [shards]) => self.primaries = Some(number(shards, 1, u16::MAX)?),
            ("node-timeout", [time]) => options.node_timeout = at_least(time, 100)?,
            ("loss", [share]) => options.faults.loss_percent = syntax::percent(share)?,
            ("delay", [time]) => options.faults.delay_max = time::parse(time)?,
            ("sync-takes", [time]) => options.disk_delay = time::parse(time)?,
            ("quiet", [time]) => scenario.quiet = time::parse(time)?,
            ("clients", [clients]) => scenario.clients = number(clients, 0, 1000)?,
            ("meet", ["yes"]) => scenario.meet = true,
            ("meet", ["no"]) => scenario.meet = false,
            _ => return Err(format!("invalid value {:?} for {name}", value.join(" "))),
        }
        Ok(())
    }

    /// Finishes parsing, and returns the validated scenario. If the file has no `primaries`
    /// setting, half of the nodes are primaries.
    fn end(mut self) -> Result<Scenario, String> {
        let nodes = self.scenario.options.nodes;
        let half = u16::try_from(nodes / 2).unwrap_or(u16::MAX).max(1);
        self.scenario.shards = self.primaries.unwrap_or(half);
        if u32::from(self.scenario.shards) > nodes {
            let shards = self.scenario.shards;
            return Err(format!(
                "primaries ({shards}) must not exceed nodes ({nodes})"
            ));
        }
        check_databases(&self.scenario.options)?;
        Ok(self.scenario)
    }
}

const SETTINGS: [&str; 11] = [
    "seed",
    "nodes",
    "primaries",
    "node-timeout",
    "loss",
    "delay",
    "sync-takes",
    "quiet",
    "meet",
    "clients",
    "config",
];

pub(super) fn number<T: FromStr + PartialOrd + fmt::Display>(
    text: &str,
    least: T,
    most: T,
) -> Result<T, String> {
    let number = text
        .parse()
        .ok()
        .filter(|it| (&least..=&most).contains(&it));
    number.ok_or_else(|| format!("{text:?} is not a number between {least} and {most}"))
}

fn at_least(text: &str, millis: u64) -> Result<Duration, String> {
    let time = time::parse(text)?;
    let enough = time >= Duration::from_millis(millis);
    enough
        .then_some(time)
        .ok_or_else(|| format!("{text} is less than {millis}ms"))
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (options, usual) = (&self.options, Options::default());
        writeln!(f, "seed {}", self.seed)?;
        writeln!(f, "nodes {}", options.nodes)?;
        writeln!(f, "primaries {}", self.shards)?;
        writeln!(f, "node-timeout {}", Time(options.node_timeout))?;
        if options.faults.loss_percent > 0 {
            writeln!(f, "loss {}", options.faults.loss_percent)?;
        }
        for (name, time, usual) in [
            ("delay", options.faults.delay_max, usual.faults.delay_max),
            ("sync-takes", options.disk_delay, usual.disk_delay),
            ("quiet", self.quiet, Self::default().quiet),
        ] {
            if time != usual {
                writeln!(f, "{name} {}", Time(time))?;
            }
        }
        if self.meet {
            writeln!(f, "meet yes")?;
        }
        if self.clients > 0 {
            writeln!(f, "clients {}", self.clients)?;
        }
        for line in options.conf.lines() {
            writeln!(f, "config {line}")?;
        }
        writeln!(f)?;
        for step in &self.steps {
            writeln!(f, "{step}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BuiltInScenario;

    fn error(text: &str) -> String {
        let read = text.parse::<Scenario>();
        read.expect_err("the scenario is invalid").to_string()
    }

    #[test]
    fn scenario_round_trips_through_text() {
        let mut scenarios: Vec<Scenario> = (0..20).map(Scenario::from_seed).collect();
        scenarios.extend((0..20).map(Scenario::failovers));
        let named = BuiltInScenario::all().map(|built_in| Scenario::default().with(built_in));
        scenarios.extend(named);
        for scenario in scenarios {
            let text = scenario.to_string();
            let again: Scenario = text.parse().expect("the scenario parses");
            assert_eq!(again.to_string(), text);
            assert_eq!(again.steps, scenario.steps);
        }
    }

    #[test]
    fn example_scenario_in_the_manual_parses_and_runs_successfully() {
        let page = include_str!("../../tests/data/simulation.md");
        let blocks = page.split("```");
        let example = blocks.filter_map(|block| block.strip_prefix("text\nnodes "));
        let example = format!(
            "nodes {}",
            example.last().expect("the manual has an example")
        );
        let scenario: Scenario = example.parse().expect("the scenario parses");
        let report = scenario.run(&mut |_| {});
        assert_eq!(report.outcome.result, Ok(()));
    }

    #[test]
    fn lines_accept_time_prefix_and_comments() {
        let text = "nodes 4 # few\nprimaries 2\nconfig hz 1\n\n# Now:\nat 5s kill 1\n  start 1\n";
        let scenario: Scenario = text.parse().expect("the scenario parses");
        assert_eq!((scenario.options.nodes, scenario.shards), (4, 2));
        assert_eq!(scenario.options.conf, "hz 1\n");
        let steps: Vec<String> = scenario.steps.iter().map(ToString::to_string).collect();
        assert_eq!(steps, ["at 5s", "kill 1", "start 1"]);
    }

    #[test]
    fn parse_error_includes_line_number() {
        assert!(error("nodes 6\n\nkil 1\n").starts_with("line 3: unknown word \"kil\""));
        assert_eq!(
            error("nodes 3\nkill 4"),
            "line 2: node 4 does not exist; the cluster has 3 nodes"
        );
        assert_eq!(
            error("kill 1\nnodes 3"),
            "line 2: nodes is a setting and must come before the first step"
        );
        assert_eq!(
            error("nodes many"),
            "line 1: \"many\" is not a number between 1 and 5000"
        );
        assert_eq!(
            error("nodes 2\nprimaries 3\n"),
            "line 2: primaries (3) must not exceed nodes (2)"
        );
        assert_eq!(
            error("meet perhaps"),
            "line 1: invalid value \"perhaps\" for meet"
        );
        assert_eq!(
            error("at 5s explode").split(';').next(),
            Some("line 1: unknown word \"explode\"")
        );
    }

    #[test]
    fn scenario_with_too_many_databases_is_refused() {
        let refusal = error("nodes 6\nconfig cluster-databases 2000000000\n");
        assert!(refusal.starts_with("line 2: cluster-databases 2000000000 is too large"));
        assert!(error("config CLUSTER-DATABASES 16\nnodes 1000").contains("for 1000 nodes"));

        // `Scenario::run` must also reject too many databases. Checking only in the parser is not
        // enough, because the command line can raise the number of nodes afterward.
        let mut scenario: Scenario = "config cluster-databases 500"
            .parse()
            .expect("the scenario parses");
        scenario.options.nodes = 1000;
        let result = scenario.run(&mut |_| {}).outcome.result;
        assert!(result.is_err_and(|error| error.to_string().contains("is too large")));
    }

    #[test]
    fn bom_and_line_endings_do_not_affect_parsing() {
        let text = "# ours\nnodes 4\nseed 7\n";
        let clean: Scenario = text.parse().expect("the scenario parses");
        assert_eq!((clean.options.nodes, clean.seed), (4, 7));
        for saved in [
            format!("\u{feff}{text}"),
            text.replace('\n', "\r\n"),
            text.replace('\n', "\r"),
        ] {
            let read: Scenario = saved.parse().expect("the scenario parses");
            assert_eq!(read.to_string(), clean.to_string());
        }
    }
}
