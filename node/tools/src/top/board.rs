//! The screen content of `shoal top`: one row per node, grouped by shard, and the latest events.

use std::collections::{BTreeMap, VecDeque};

use indicatif::{BinaryBytes, HumanCount};
use jiff::{Timestamp, tz::TimeZone};
use shoal_observer::{
    Cluster, Event, Finding, Health, Kind, Level, Message, Migration, Node, NodeId, Role,
};
use shoal_slots::SLOT_COUNT;

const EVENTS_MAX: usize = 15;

type Row = [String; 7];

const HEADINGS: [&str; 7] = [
    "node",
    "role",
    "slots",
    "ops/sec",
    "memory",
    "keys",
    "replication lag",
];

/// The cluster state accumulated from the observer's messages.
#[derive(Default)]
pub(super) struct Board {
    cluster: Option<Cluster>,
    nodes: BTreeMap<NodeId, Node>,
    /// The latest events. Each event is paired with the start time of the incident that it belongs
    /// to, in Unix milliseconds, so that the screen can show the elapsed time. An incident lasts
    /// until the cluster is reported healthy again.
    events: VecDeque<(u64, Event)>,
    findings: Vec<Finding>,
    migrations: Vec<Migration>,
}

impl Board {
    pub(super) fn take(&mut self, message: Message) {
        match message {
            Message::Cluster(cluster) => self.cluster = Some(cluster),
            Message::Nodes(update) => {
                for node in update.nodes {
                    self.nodes.insert(node.id.clone(), node);
                }
                for id in update.gone {
                    self.nodes.remove(&id);
                }
            }
            // Skip server log lines, because the screen has no room for them.
            Message::Event(event) if event.kind == Kind::Noted => {}
            Message::Event(event) => {
                let last = self.events.back();
                let last = last.filter(|(_, last)| last.kind != Kind::Well);
                let began = last.map_or(event.at, |(began, _)| *began);
                self.events.push_back((began, event));
                if self.events.len() > EVENTS_MAX {
                    self.events.pop_front();
                }
            }
            Message::Findings(findings) => self.findings = findings.findings,
            Message::Migrations(list) => self.migrations = list.migrations,
            _ => {}
        }
    }

    /// Renders the summary, the table of nodes, the slot migrations and the events.
    pub(super) fn text(&self) -> String {
        let mut rows = vec![HEADINGS.map(str::to_owned)];
        let mut primaries: Vec<&Node> = self
            .nodes
            .values()
            .filter(|node| is_primary(node))
            .collect();
        primaries.sort_by_key(|node| {
            (
                node.slots.first().map_or(u16::MAX, |range| range.0),
                &node.address,
            )
        });
        for primary in primaries {
            rows.push(row(primary, ""));
            rows.extend(self.replicas(Some(&primary.id)));
        }
        // List the replicas whose primary is unknown or is no longer a primary.
        let orphans = self.nodes.values().filter(|node| !is_primary(node));
        let orphans = orphans.filter(|node| {
            let primary = node.primary.as_ref().and_then(|id| self.nodes.get(id));
            primary.is_none_or(|primary| !is_primary(primary))
        });
        rows.extend(orphans.map(|node| row(node, "? ")));
        let mut lines = vec![self.summary(), String::new()];
        lines.extend(table(&rows));
        if !self.migrations.is_empty() {
            lines.push(String::new());
        }
        lines.extend(self.migrations.iter().map(|it| self.migration(it)));
        if !self.events.is_empty() {
            lines.push(String::new());
        }
        lines.extend(
            self.events
                .iter()
                .map(|(began, event)| self.event(*began, event)),
        );
        lines.push(String::new());
        lines.join("\n")
    }

    fn summary(&self) -> String {
        let (name, served) = match &self.cluster {
            Some(cluster) => (cluster.name.as_str(), cluster.served),
            None => ("", 0),
        };
        let rate: f64 = self.nodes.values().filter_map(|node| node.rate).sum();
        let mut text = format!(
            "{name}: {} nodes, {served} of {SLOT_COUNT} slots served, {rate:.0} ops/sec",
            self.nodes.len()
        );
        let wrong = self
            .findings
            .iter()
            .filter(|finding| finding.level < Level::Note);
        match wrong.count() {
            0 => {}
            1 => text.push_str("; 1 warning (shoal doctor)"),
            count => text.push_str(&format!("; {count} warnings (shoal doctor)")),
        }
        text
    }

    fn replicas(&self, primary: Option<&NodeId>) -> impl Iterator<Item = Row> {
        let replicas = self
            .nodes
            .values()
            .filter(|node| node.primary.as_ref() == primary);
        let mut replicas: Vec<&Node> = replicas.collect();
        replicas.sort_by_key(|node| &node.address);
        replicas.into_iter().map(|node| row(node, "  "))
    }

    /// Formats a slot migration with its progress, or with the reason for its failure.
    fn migration(&self, migration: &Migration) -> String {
        let [source, target] = [&migration.source, &migration.target]
            .map(|id| self.nodes.get(id).map_or(id, |node| &node.address));
        let status = match &migration.failure {
            Some(reason) => format!("failed: {reason}"),
            None => migration.progress(),
        };
        let count = migration.slot_set().len();
        let noun = if count == 1 { "slot" } else { "slots" };
        format!("  migration of {count} {noun} from {source} to {target}: {status}")
    }

    /// Formats an event as `12:03:07.512  +2.014 s  promoted to primary: 127.0.0.1:7003`.
    fn event(&self, began: u64, event: &Event) -> String {
        let at = i64::try_from(event.at).unwrap_or(i64::MAX);
        let time = Timestamp::from_millisecond(at).unwrap_or_default();
        let time = time
            .to_zoned(TimeZone::system())
            .strftime("%H:%M:%S%.3f")
            .to_string();
        let after = event.at.saturating_sub(began) as f64 / 1000.0;
        format!("  {time} {after:>+9.3} s  {}", self.describe_event(event))
    }

    /// Describes an event, with addresses instead of node IDs.
    fn describe_event(&self, event: &Event) -> String {
        let mut event = event.clone();
        for id in event.nodes.iter_mut().chain(&mut event.by) {
            if let Some(node) = self.nodes.get(id) {
                id.clone_from(&node.address);
            }
        }
        event.to_string()
    }
}

fn is_primary(node: &Node) -> bool {
    node.role == Role::Primary
}

fn row(node: &Node, indent: &str) -> Row {
    let role = match node.role {
        Role::Primary => "primary",
        Role::Replica => "replica",
    };
    let role = match node.health {
        Health::Well if node.connected == Some(false) => format!("{role}, link down"),
        Health::Well => role.into(),
        Health::Loading => format!("{role}, loading"),
        Health::Silent => format!("{role}, unreachable"),
        Health::Suspected => format!("{role}, suspected down"),
        Health::Failed => format!("{role}, failed"),
    };
    let slots = node.slots.iter();
    let slots: u32 = slots.map(|(first, last)| u32::from(last - first) + 1).sum();
    let slots = Some(slots).filter(|slots| *slots > 0);
    let bytes = |bytes: u64| BinaryBytes(bytes).to_string();
    [
        Some(format!("{indent}{}", node.address)),
        Some(role),
        slots.map(|slots| slots.to_string()),
        node.rate.map(|rate| format!("{rate:.0}")),
        node.memory.map(bytes),
        node.keys.map(|keys| HumanCount(keys).to_string()),
        node.lag.map(bytes),
    ]
    .map(Option::unwrap_or_default)
}

/// Formats rows as columns of minimal width, with names left-aligned and numbers right-aligned.
fn table(rows: &[Row]) -> impl Iterator<Item = String> {
    let width = |column: usize| {
        let lengths = rows.iter().map(|row| row[column].chars().count());
        lengths.max().unwrap_or(0)
    };
    let widths: [usize; 7] = core::array::from_fn(width);
    rows.iter().map(move |row| {
        let cells = row.iter().zip(widths).enumerate();
        let cells = cells.map(|(column, (text, width))| match column {
            0 | 1 => format!("{text:<width$}"),
            _ => format!("{text:>width$}"),
        });
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    })
}

#[cfg(test)]
mod tests {
    use shoal_observer::Nodes;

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
            ..Node::new(id, format!("10.0.0.{id}:7000"))
        }
    }

    #[test]
    fn top_output_lists_nodes_by_shard_followed_by_events() {
        let mut board = Board::default();
        board.take(Message::Nodes(Nodes {
            nodes: vec![
                node("2", Role::Replica, Some("1")),
                node("1", Role::Primary, None),
            ],
            ..Nodes::default()
        }));
        let event = |at, kind, text: &str| Message::Event(Event::new(at, kind, ["1"], text));
        board.take(event(5_000, Kind::Failed, ""));
        board.take(event(7_250, Kind::Served, "2250"));
        let text = board.text();
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(
            lines[2..5],
            [
                "node             role     slots  ops/sec    memory    keys  replication lag",
                "10.0.0.1:7000    primary  16384       17  3.00 MiB  12,000",
                "  10.0.0.2:7000  replica              17  3.00 MiB  12,000         2.00 KiB",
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
}
