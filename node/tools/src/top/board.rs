//! The screen content of `shoal top`: one row per node, grouped by shard, and the latest events.

use std::collections::BTreeMap;

use indicatif::{BinaryBytes, HumanCount};
use jiff::{Timestamp, tz::TimeZone};
use serde_json::{Value, json};
use shoal_observer::{
    Autopilot, Cluster, Finding, Health, Inferred, Kind, Message, Migration, Node, NodeId,
    Observer, Role, Voters,
};
use shoal_slots::SLOT_COUNT;

use super::history::{Entry, History};
use super::table::Table;
use crate::doctor::count_problems;
use crate::terminal::plural;

const HEADINGS: [&str; 9] = [
    "node", "role", "slots", "ops/sec", "cpu", "latency", "memory", "keys", "lag",
];
/// The columns that are omitted if the table is too wide, least important first.
const OPTIONAL_COLUMNS: [&str; 6] = ["latency", "cpu", "memory", "keys", "slots", "ops/sec"];

/// The cluster state accumulated from the observer's messages.
#[derive(Default)]
pub(super) struct Board {
    cluster: Option<Cluster>,
    is_standalone: bool,
    is_standby: bool,
    nodes: BTreeMap<NodeId, Node>,
    /// The CPU usage of each node, in percent of one core.
    cpu: BTreeMap<NodeId, Option<f64>>,
    /// The error code, such as `NOAUTH`, of each node that rejects all commands or `INFO`.
    error_codes: BTreeMap<NodeId, String>,
    history: History,
    /// The notice that applies to the next event.
    inferred: Option<Inferred>,
    findings: Vec<Finding>,
    migrations: Vec<Migration>,
    voters: Voters,
    autopilot: Option<Autopilot>,
}

impl Board {
    pub(super) fn take(&mut self, message: Message, observer: &Observer) {
        self.is_standalone = observer.is_standalone();
        self.is_standby = observer.standby_node().is_some();
        match message {
            Message::Cluster(cluster) => self.cluster = Some(cluster),
            Message::Nodes(update) => {
                let gaps = observer.unexamined().into_iter();
                let gaps = gaps.filter(|gap| ["all", "status"].contains(&gap.check));
                let codes = gaps.filter_map(|gap| {
                    let (code, _) = gap.reason.split_once(' ')?;
                    let is_code = code.bytes().all(|byte| byte.is_ascii_uppercase());
                    is_code.then(|| (gap.node.clone(), code.to_owned()))
                });
                self.error_codes = codes.collect();
                for id in update.gone {
                    self.nodes.remove(&id);
                    self.cpu.remove(&id);
                }
                for node in update.nodes {
                    let percent = observer.cpu_usage(&node.id).map(|it| (it * 100.0).round());
                    self.cpu.insert(node.id.clone(), percent);
                    self.nodes.insert(node.id.clone(), node);
                }
            }
            // Skip server log lines, because the screen has no room for them.
            Message::Event(event) if event.kind != Kind::Noted => {
                self.history.insert(event, self.inferred.take());
            }
            Message::Inferred(inferred) => self.inferred = Some(inferred),
            Message::Findings(findings) => self.findings = findings.findings,
            Message::Voters(voters) => self.voters = voters,
            Message::Autopilot(autopilot) => self.autopilot = Some(autopilot),
            Message::Migrations(list) => self.migrations = list.migrations,
            _ => {}
        }
    }

    /// Renders the summary, the table of nodes, the slot migrations, and as many of the latest
    /// events as fit into `height` lines. The table is fitted to `width` characters.
    pub(super) fn text(&self, height: usize, width: usize) -> String {
        let mut rows = vec![Vec::from(HEADINGS.map(str::to_owned))];
        rows.extend(self.by_shard().map(|(indent, node)| self.row(node, indent)));
        let mut table = Table(rows);
        if self.is_standalone {
            table.remove("slots");
        }
        let mut lines = vec![self.summary()];
        lines.extend(
            self.autopilot
                .iter()
                .map(|it| format!("  autopilot {}", it.activity())),
        );
        // Migrations precede the table, because a large cluster's table is clipped.
        lines.extend(
            self.migrations
                .iter()
                .map(|it| format!("  {}", self.migration(it))),
        );
        lines.push(String::new());
        lines.extend(table.fit(width, &OPTIONAL_COLUMNS));
        let events = self.history.latest(height.saturating_sub(lines.len() + 1));
        lines.push(String::new());
        lines.extend(events.map(|(after, entry)| self.event(after, entry)));
        lines.join("\n").trim_end().into()
    }

    /// Returns the content of [`Self::text`] as the objects of `--json`.
    pub(super) fn json(&self) -> Vec<Value> {
        let nodes = self.by_shard().map(|(_, node)| {
            json!({
                "event": "node",
                "node": node.address,
                "name": self.name(node),
                "role": node.role,
                "voter": self.voters.is_voter(&node.id),
                "draining": self.is_draining(node),
                "primary": node.primary.as_ref().map(|id| self.address(id)),
                "state": self.state(node).unwrap_or("ok"),
                "slots": (!self.is_standalone).then(|| slot_count(node)),
                "ops_per_sec": node.rate,
                "cpu_percent": self.cpu.get(&node.id),
                "latency_usec": node.latency,
                "memory_bytes": node.memory,
                "keys": node.keys,
                "lag_bytes": node.lag,
            })
        });
        let migrations = self.migrations.iter().map(|it| {
            let (source, target) = (self.address(&it.source), self.address(&it.target));
            let text = self.migration(it);
            json!({"event": "migration", "source": source, "target": target, "text": text})
        });
        let events = self.history.latest(usize::MAX).map(|(_, entry)| {
            let at = entry.event.at;
            let (earliest, latest) =
                (entry.inferred).map_or((Some(at), at), |it| (it.earliest, it.latest));
            json!({
                "event": "history",
                "unix_millis": at,
                "earliest_unix_millis": earliest,
                "latest_unix_millis": latest,
                "text": self.describe_event(entry),
            })
        });
        let autopilot = (self.autopilot.iter())
            .map(|it| json!({"event": "autopilot", "state": it.state, "text": it.activity()}));
        let done = json!({"event": "done", "text": self.summary()});
        nodes
            .chain(autopilot)
            .chain(migrations)
            .chain(events)
            .chain([done])
            .collect()
    }

    fn summary(&self) -> String {
        let (name, served) = match &self.cluster {
            Some(cluster) => (cluster.name.as_str(), cluster.served),
            None => ("", 0),
        };
        let nodes = plural(self.nodes.len() as u64, "node", "nodes");
        let slots = match self.is_standalone {
            true => "standalone".into(),
            false => format!("{served} of {SLOT_COUNT} slots served"),
        };
        let rates = self.nodes.values().filter_map(|node| node.rate);
        let rate = rates.fold(0.0, |sum, rate| sum + rate);
        let problems = count_problems(&self.findings).map(|it| format!("; {it} (shoal doctor)"));
        let problems = problems.unwrap_or_default();
        let role = if self.is_standby { "standby, " } else { "" };
        format!("{name}: {role}{nodes}, {slots}, {rate:.0} ops/sec{problems}")
    }

    /// Returns each primary followed by its replicas, with the indentation of each node's row. The
    /// replicas whose primary is unknown, or is no longer a primary, come last.
    fn by_shard(&self) -> impl Iterator<Item = (&'static str, &Node)> {
        let primary = |node: &Node| {
            let primary = self.nodes.get(node.primary.as_ref().unwrap_or(&node.id));
            primary.filter(|primary| primary.role == Role::Primary)
        };
        let mut nodes = Vec::from_iter(self.nodes.values());
        nodes.sort_by_cached_key(|node| {
            let shard =
                primary(node).map(|it| (it.slots.is_empty(), it.slots.first(), &it.address));
            (
                shard.is_none(),
                shard,
                node.role == Role::Replica,
                &node.address,
            )
        });
        nodes
            .into_iter()
            .map(move |node| match (node.role, primary(node)) {
                (Role::Primary, _) => ("", node),
                (Role::Replica, Some(_)) => ("  ", node),
                (Role::Replica, None) => ("? ", node),
            })
    }

    fn row(&self, node: &Node, indent: &str) -> Vec<String> {
        let role = match node.role {
            Role::Primary if self.voters.is_arbiter(&node.id) => "arbiter",
            Role::Primary => "primary",
            Role::Replica => "replica",
        };
        let slots = Some(slot_count(node)).filter(|slots| *slots > 0);
        let cpu = self.cpu.get(&node.id).copied().flatten();
        let bytes = |bytes: u64| BinaryBytes(bytes).to_string();
        let traits = [
            Some(role),
            self.voters.is_voter(&node.id).then_some("voter"),
            self.is_draining(node).then_some("draining"),
            self.state(node),
        ];
        let cells = [
            Some(format!("{indent}{}", self.name(node))),
            Some(Vec::from_iter(traits.into_iter().flatten()).join(", ")),
            slots.map(|slots| slots.to_string()),
            node.rate.map(|rate| format!("{rate:.0}")),
            cpu.map(|percent| format!("{percent}%")),
            (node.latency).map(|micros| format!("{:.1} ms", micros as f64 / 1000.0)),
            node.memory.map(bytes),
            node.keys.map(|keys| HumanCount(keys).to_string()),
            node.lag.map(bytes),
        ];
        cells.map(Option::unwrap_or_default).into()
    }

    /// Returns the problem of a node, or `None` if it is healthy.
    fn state(&self, node: &Node) -> Option<&str> {
        match (node.health, self.error_codes.get(&node.id)) {
            (Health::Failed, _) => Some("failed"),
            (Health::Suspected, _) => Some("suspected down"),
            (_, Some(code)) => Some(code),
            (Health::Silent, None) => Some("unreachable"),
            (Health::Loading, None) => Some("loading"),
            (Health::Well, None) => (node.connected == Some(false)).then_some("link down"),
        }
    }

    fn is_draining(&self, node: &Node) -> bool {
        self.autopilot
            .iter()
            .any(|it| it.draining.contains(&node.id))
    }

    /// Returns the short hostname of a node, or else its address.
    fn name<'a>(&'a self, node: &'a Node) -> &'a str {
        let name = self
            .autopilot
            .as_ref()
            .and_then(|it| it.names.get(&node.id));
        name.unwrap_or(&node.address)
    }

    fn address<'a>(&'a self, id: &'a NodeId) -> &'a str {
        self.nodes.get(id).map_or(id, |node| &node.address)
    }

    /// Formats a slot migration with its progress, or with the reason for its failure.
    fn migration(&self, migration: &Migration) -> String {
        let [source, target] = [&migration.source, &migration.target]
            .map(|id| self.nodes.get(id).map_or(id.as_str(), |it| self.name(it)));
        let status = match &migration.failure {
            Some(reason) => format!("failed: {reason}"),
            None => migration.progress(),
        };
        let count = migration.slot_set().len();
        let noun = if count == 1 { "slot" } else { "slots" };
        format!("migration of {count} {noun} from {source} to {target}: {status}")
    }

    /// Formats an event as `12:03:07.512  +2.014 s  promoted to primary: 127.0.0.1:7003`.
    fn event(&self, after: u64, entry: &Entry) -> String {
        let at = i64::try_from(entry.event.at).unwrap_or(i64::MAX);
        let time = Timestamp::from_millisecond(at).unwrap_or_default();
        let time = time
            .to_zoned_datetime(TimeZone::system())
            .strftime("%H:%M:%S%.3f")
            .to_string();
        let offset = match entry.inferred.map(|it| (it.earliest, it.latest)) {
            Some((None, _)) => "or earlier".into(),
            Some((Some(earliest), latest)) if earliest < latest => "or later".into(),
            _ => format!("{:+.3} s", after as f64 / 1000.0),
        };
        format!("  {time} {offset:>11}  {}", self.describe_event(entry))
    }

    /// Describes an event, with names instead of node IDs.
    fn describe_event(&self, entry: &Entry) -> String {
        let mut event = entry.event.clone();
        for id in event.nodes.iter_mut().chain(&mut event.by) {
            if let Some(node) = self.nodes.get(id) {
                *id = self.name(node).into();
            }
        }
        match (event.kind, self.is_standalone) {
            (Kind::Unserved, true) => "the primary is unavailable".into(),
            (Kind::Served, true) => "the primary is available".into(),
            (Kind::Replaced, true) => format!("no longer the primary: {}", event.nodes.join(", ")),
            (Kind::Well, true) => "all replicas are connected".into(),
            (Kind::Served, false) if entry.inferred.is_some() => {
                // Round down, because the length is a lower bound.
                let tenths = event.text.parse::<u64>().unwrap_or(0) / 100;
                let seconds = tenths as f64 / 10.0;
                format!("all slots are served again after an outage of at least {seconds:.1} s")
            }
            _ => event.to_string(),
        }
    }
}

fn slot_count(node: &Node) -> u32 {
    let ranges = node.slots.iter();
    ranges
        .map(|(first, last)| u32::from(last - first) + 1)
        .sum()
}

#[cfg(test)]
mod tests {
    use shoal_observer::{Event, Nodes, Now};

    use super::*;

    fn node(id: &str, role: Role, primary: Option<&str>) -> Node {
        Node {
            role,
            primary: primary.map(Into::into),
            slots: match role {
                Role::Primary => vec![(0, 16383)],
                Role::Replica => Vec::new(),
            },
            lag: primary.map(|_| 2048),
            memory: Some(3 << 20),
            keys: Some(12_000),
            rate: Some(17.2),
            latency: Some(340),
            ..Node::new(id, format!("10.0.0.{id}:7000"))
        }
    }

    #[test]
    fn top_output_lists_nodes_by_shard_followed_by_events() {
        let (mut board, observer) = (Board::default(), Observer::new(vec![], Now::default()));
        board.take(
            Message::Nodes(Nodes {
                nodes: vec![
                    node("2", Role::Replica, Some("1")),
                    node("1", Role::Primary, None),
                ],
                ..Nodes::default()
            }),
            &observer,
        );
        board.cpu.insert("1".into(), Some(42.0));
        let event = |at, kind, text: &str| Message::Event(Event::new(at, kind, ["1"], text));
        board.take(event(7_250, Kind::Served, "2250"), &observer);
        board.take(event(5_000, Kind::Failed, ""), &observer);
        let clipped = board.text(7, 100);
        assert!(
            clipped.lines().count() == 7 && clipped.ends_with("2.2 s"),
            "{clipped}"
        );
        let text = board.text(24, 100);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(
            lines[2..5],
            [
                "node             role     slots  ops/sec  cpu  latency    memory    keys       lag",
                "10.0.0.1:7000    primary  16384       17  42%   0.3 ms  3.00 MiB  12,000",
                "  10.0.0.2:7000  replica              17        0.3 ms  3.00 MiB  12,000  2.00 KiB",
            ]
        );
        assert!(
            lines[6].ends_with("+0.000 s  marked as failed: 10.0.0.1:7000"),
            "{text}"
        );
        assert!(
            lines[7].ends_with("+2.250 s  all slots are served again after an outage of 2.2 s"),
            "{text}"
        );
    }

    #[test]
    fn inferred_events_are_shown_with_the_bounds_of_their_time() {
        let (mut board, observer) = (Board::default(), Observer::new(vec![], Now::default()));
        for (earliest, latest, kind, text) in [
            (None, 1_000, Kind::Unserved, "0"),
            (Some(2_000), 9_000, Kind::Recovered, ""),
            (Some(5_190), 5_190, Kind::Served, "4190"),
        ] {
            let mut inferred = Inferred::default();
            (inferred.earliest, inferred.latest) = (earliest, latest);
            board.take(Message::Inferred(inferred), &observer);
            let event = Event::new(earliest.unwrap_or(latest), kind, ["a"], text);
            board.take(Message::Event(event), &observer);
        }
        let exact = Event::new(6_000, Kind::Failed, ["a"], "");
        board.take(Message::Event(exact), &observer);
        let text = board.text(24, 100);
        for line in [
            "  or earlier  0 of 16384 slots are served",
            "    or later  reachable again: a",
            "+4.190 s  all slots are served again after an outage of at least 4.1 s",
            "+5.000 s  marked as failed: a",
        ] {
            assert!(text.contains(line), "{line}\n{text}");
        }
        let json = board.json();
        assert_eq!(json[0]["earliest_unix_millis"], Value::Null);
        assert_eq!(json[1]["latest_unix_millis"], 9_000);
    }

    #[test]
    fn table_keeps_the_state_and_the_lag_at_80_columns_after_a_failure() {
        let (mut board, observer) = (Board::default(), Observer::new(vec![], Now::default()));
        let primary = Node {
            health: Health::Suspected,
            ..node("1", Role::Primary, None)
        };
        let nodes = Nodes {
            nodes: vec![primary, node("2", Role::Replica, Some("1"))],
            ..Nodes::default()
        };
        board.take(Message::Nodes(nodes), &observer);
        assert_eq!(
            Vec::from_iter(board.text(24, 80).lines().skip(2)),
            [
                "node            role                    slots ops/sec   memory   keys      lag",
                "10.0.0.1:7000   primary, suspected down 16384      17 3.00 MiB 12,000",
                "  10.0.0.2:7000 replica                            17 3.00 MiB 12,000 2.00 KiB",
            ]
        );
    }
}
