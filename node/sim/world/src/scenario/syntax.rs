//! Parsing and formatting of scenario steps.

use core::fmt;

use shoal_simnet::Faults;
use shoal_slots::SyncMode;

use super::file::number;
use super::time::{self, Time};
use super::{Action, Nodes, Step};
use crate::disk::{DiskFault, Loss};
use crate::node::Jump;

const USAGE: [(&str, &str); 18] = [
    ("wait", "wait TIME"),
    ("at", "at TIME"),
    ("until", "until served|well|settled"),
    ("kill", "kill NODES [unsynced|torn]"),
    ("start", "start NODES"),
    ("add", "add NODES"),
    ("isolate", "isolate NODES"),
    ("cut", "cut NODES NODES"),
    ("slow", "slow NODES NODES TIME"),
    ("heal", "heal"),
    (
        "network",
        "network [delay TIME] [loss PERCENT] [reorder PERCENT]",
    ),
    ("sync", "sync TIME"),
    ("disk", "disk NODES broken|repaired|full BYTES"),
    ("clock", "clock NODES +TIME|-TIME"),
    ("tell", "tell NODES COMMAND..."),
    ("voters", "voters NODES"),
    ("sync-replication", "sync-replication no|yes|optin"),
    ("appenders", "appenders COUNT"),
];

/// Parses a step for a cluster of `count` nodes.
pub(super) fn parse(words: &[&str], count: u32) -> Result<Step, String> {
    let nodes = |text: &str| Nodes::parse(text, count);
    let action = match *words {
        ["wait", time] => return Ok(Step::Wait(time::parse(time)?)),
        ["at", time] => return Ok(Step::At(time::parse(time)?)),
        ["until", "served"] => return Ok(Step::UntilServed),
        ["until", "well"] => return Ok(Step::UntilWell),
        ["until", "settled"] => return Ok(Step::UntilSettled),
        ["kill", selector] => Action::Kill(nodes(selector)?, Loss::Nothing),
        ["kill", selector, "unsynced"] => Action::Kill(nodes(selector)?, Loss::Unsynced),
        ["kill", selector, "torn"] => Action::Kill(nodes(selector)?, Loss::Torn),
        ["start", selector] => Action::Start(nodes(selector)?),
        ["add", selector] => Action::Add(nodes(selector)?),
        ["isolate", selector] => Action::Isolate(nodes(selector)?),
        ["cut", from, to] => Action::Cut(nodes(from)?, nodes(to)?),
        ["slow", from, to, by] => Action::Slow(nodes(from)?, nodes(to)?, time::parse(by)?),
        ["heal"] => Action::Heal,
        ["voters", selector] => Action::Voters(nodes(selector)?),
        ["sync-replication", mode] => {
            let mode = SyncMode::parse(mode.as_bytes());
            Action::SyncReplication(mode.ok_or_else(|| usage("sync-replication"))?)
        }
        ["appenders", count] => Action::Appenders(number(count, 1, 1000)?),
        ["network", ref settings @ ..] => Action::Network(network(settings)?),
        ["sync", time] => Action::Sync(time::parse(time)?),
        ["disk", selector, "repaired"] => Action::Disk(nodes(selector)?, None),
        ["disk", selector, "broken"] => Action::Disk(nodes(selector)?, Some(DiskFault::Broken)),
        ["disk", selector, "full", room] => {
            let room = room
                .parse()
                .map_err(|_| format!("{room:?} is not a number of bytes"))?;
            Action::Disk(nodes(selector)?, Some(DiskFault::Full { room }))
        }
        ["clock", selector, jump] => Action::Clock(nodes(selector)?, self::jump(jump)?),
        ["tell", selector, ref command @ ..] if !command.is_empty() => {
            let command = command.iter().map(|word| (*word).to_owned());
            Action::Tell(nodes(selector)?, command.collect())
        }
        _ => return Err(usage(words.first().copied().unwrap_or_default())),
    };
    Ok(Step::Act(action))
}

fn usage(word: &str) -> String {
    match USAGE.iter().find(|(name, _)| *name == word) {
        Some((_, usage)) => format!("invalid arguments; usage: {usage}"),
        None => {
            let known = USAGE.map(|(name, _)| name).join(", ");
            format!("unknown word {word:?}; steps begin with {known}")
        }
    }
}

fn network(settings: &[&str]) -> Result<Faults, String> {
    let mut faults = Faults::default();
    for setting in settings.chunks(2) {
        match *setting {
            ["delay", time] => faults.delay_max = time::parse(time)?,
            ["loss", share] => faults.loss_percent = percent(share)?,
            ["reorder", share] => faults.reorder_percent = percent(share)?,
            _ => return Err(usage("network")),
        }
    }
    Ok(faults)
}

/// Parses a percentage of packets. Rejects 100, with which a cluster could never recover.
pub(super) fn percent(text: &str) -> Result<u8, String> {
    let share = text.parse().ok().filter(|share| *share < 100);
    share.ok_or_else(|| format!("{text:?} is not between 0 and 99"))
}

fn jump(text: &str) -> Result<Jump, String> {
    match text.split_at_checked(1) {
        Some(("+", time)) => time::parse(time).map(Jump::Forward),
        Some(("-", time)) => time::parse(time).map(Jump::Back),
        _ => Err(format!("clock jump {text:?} must start with + or -")),
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Wait(time) => write!(f, "wait {}", Time(*time)),
            Self::At(time) => write!(f, "at {}", Time(*time)),
            Self::UntilServed => f.write_str("until served"),
            Self::UntilWell => f.write_str("until well"),
            Self::UntilSettled => f.write_str("until settled"),
            Self::Act(action) => action.fmt(f),
        }
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kill(selector, Loss::Nothing) => write!(f, "kill {selector}"),
            Self::Kill(selector, Loss::Unsynced) => write!(f, "kill {selector} unsynced"),
            Self::Kill(selector, Loss::Torn) => write!(f, "kill {selector} torn"),
            Self::Start(selector) => write!(f, "start {selector}"),
            Self::Add(selector) => write!(f, "add {selector}"),
            Self::Isolate(selector) => write!(f, "isolate {selector}"),
            Self::Cut(from, to) => write!(f, "cut {from} {to}"),
            Self::Slow(from, to, by) => write!(f, "slow {from} {to} {}", Time(*by)),
            Self::Heal => f.write_str("heal"),
            Self::Voters(selector) => write!(f, "voters {selector}"),
            Self::SyncReplication(mode) => write!(f, "sync-replication {}", mode.as_str()),
            Self::Appenders(count) => write!(f, "appenders {count}"),
            Self::Network(faults) => write_network(f, faults),
            Self::Sync(time) => write!(f, "sync {}", Time(*time)),
            Self::Disk(selector, None) => write!(f, "disk {selector} repaired"),
            Self::Disk(selector, Some(DiskFault::Broken)) => write!(f, "disk {selector} broken"),
            Self::Disk(selector, Some(DiskFault::Full { room })) => {
                write!(f, "disk {selector} full {room}")
            }
            Self::Clock(selector, Jump::Forward(by)) => {
                write!(f, "clock {selector} +{}", Time(*by))
            }
            Self::Clock(selector, Jump::Back(by)) => write!(f, "clock {selector} -{}", Time(*by)),
            Self::Tell(selector, words) => write!(f, "tell {selector} {}", words.join(" ")),
        }
    }
}

fn write_network(f: &mut fmt::Formatter<'_>, faults: &Faults) -> fmt::Result {
    let usual = Faults::default();
    f.write_str("network")?;
    if faults.delay_max != usual.delay_max {
        write!(f, " delay {}", Time(faults.delay_max))?;
    }
    for (name, share) in [
        ("loss", faults.loss_percent),
        ("reorder", faults.reorder_percent),
    ] {
        if share > 0 {
            write!(f, " {name} {share}")?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn step_round_trips_through_text() {
        for text in [
            "wait 5s",
            "at 1500ms",
            "until served",
            "until well",
            "until settled",
            "add 4-6",
            "kill 1-3,5",
            "kill 2 unsynced",
            "kill 2 torn",
            "start 1-6",
            "isolate 1-3",
            "cut 1 2-4",
            "slow 1 2 200ms",
            "heal",
            "network",
            "network delay 50ms loss 10 reorder 5",
            "sync 500ms",
            "disk 3 full 4000",
            "disk 3 broken",
            "disk 3 repaired",
            "clock 1-2 +3600s",
            "clock 1 -30s",
            "tell 4 CLUSTER FAILOVER",
            "voters 1-3",
            "sync-replication optin",
            "appenders 4",
        ] {
            let words: Vec<&str> = text.split(' ').collect();
            let step = parse(&words, 6).map(|step| step.to_string());
            assert_eq!(step, Ok(text.to_owned()));
        }
    }

    #[test]
    fn invalid_arguments_report_usage() {
        for (word, usage) in USAGE {
            let wrong = parse(&[word, "1", "2", "3", "4", "5"], 6);
            // `tell` accepts any arguments after the nodes.
            if word != "tell" {
                assert!(wrong.is_err_and(|error| error.contains(usage)), "{word}");
            }
        }
        let unknown = parse(&["explode", "1"], 6);
        assert!(unknown.is_err_and(|error| error.contains("explode") && error.contains("kill")));
    }
}
