//! What the person at the terminal sees once the cluster serves.

use std::collections::BTreeMap;
use std::time::Duration;

use super::nodes::{Nodes, State};
use super::say;

/// One line of CLUSTER NODES, as far as it is shown.
pub(super) struct Row {
    id: String,
    pub(super) port: String,
    flags: String,
    primary: String,
    slots: String,
}

impl Row {
    pub(super) fn parse(line: &str) -> Option<Self> {
        let mut words = line.split_whitespace();
        let id = words.next()?.to_owned();
        let port = words
            .next()?
            .split('@')
            .next()?
            .rsplit(':')
            .next()?
            .to_owned();
        let flags = words.next()?.to_owned();
        let primary = words.next()?.to_owned();
        let slots = words.skip(4).collect::<Vec<_>>().join(" ");
        Some(Self {
            id,
            port,
            flags,
            primary,
            slots,
        })
    }

    fn is_replica(&self) -> bool {
        self.flags.contains("slave")
    }

    /// Whether the node that was asked misses it.
    pub(super) fn is_suspected(&self) -> bool {
        self.flags.split(',').any(|flag| flag == "fail?")
    }

    /// Whether a majority holds it for dead.
    pub(super) fn is_failed(&self) -> bool {
        self.flags.split(',').any(|flag| flag == "fail")
    }

    pub(super) fn slots(&self) -> &str {
        &self.slots
    }

    pub(super) fn is_at(&self, port: u16) -> bool {
        self.port == port.to_string()
    }

    /// The ranges of its slots. Slots on the move stand in brackets behind them.
    fn ranges(&self) -> impl Iterator<Item = (u16, u16)> {
        self.slots.split(' ').filter_map(|range| {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            Some((first.parse().ok()?, last.parse().ok()?))
        })
    }

    pub(super) fn first_slot(&self) -> Option<u16> {
        self.ranges().next().map(|(first, _)| first)
    }

    pub(super) fn has_slot(&self, slot: u16) -> bool {
        self.ranges()
            .any(|(first, last)| (first..=last).contains(&slot))
    }
}

/// Prints the nodes, their roles and slots, and how to connect.
pub(crate) async fn show(nodes: &mut Nodes, took: Duration, page: &str) {
    let Some(first) = nodes.0.first_mut() else {
        return;
    };
    let port = first.port;
    let mut rows = nodes.rows().await;
    rows.sort_by(|a, b| a.port.cmp(&b.port));
    say(&format!(
        "\nThe cluster serves after {:.1} s:\n",
        took.as_secs_f64()
    ));
    say("  port   role     slots or primary   id");
    for row in &rows {
        let (role, about) = if row.is_replica() {
            let primary = rows.iter().find(|other| other.id == row.primary);
            (
                "replica",
                primary.map_or_else(String::new, |primary| format!("of {}", primary.port)),
            )
        } else {
            ("primary", row.slots.clone())
        };
        say(&format!(
            "  {:<6} {role:<8} {about:<18} {}",
            row.port, row.id
        ));
    }
    say(&format!("\nConnect with:  redis-cli -c -p {port}"));
    say(&format!(
        "Or try:        redis-cli -c -p {port} set user:1 Alice"
    ));
    say(&format!("Look at it:    {page}"));
    say(
        "Ctrl-C stops all nodes. k and Enter kill one, r and Enter bring it back, h and Enter show what else can be typed.",
    );
}

/// Prints what every node does right now.
pub(super) async fn show_state(nodes: &mut Nodes) {
    let mut rows = nodes.rows().await;
    rows.sort_by(|a, b| a.port.cmp(&b.port));
    let mut infos = BTreeMap::new();
    for row in &rows {
        let node = row.port.parse().ok().and_then(|port| nodes.find(port));
        if let Some(node) = node.filter(|node| node.state() == State::Running) {
            infos.extend(node.ask(&["INFO"]).await.map(|info| (row.id.clone(), info)));
        }
    }
    let field = |id: &str, name: &str| {
        let info = infos.get(id)?;
        let mut values = info.lines().filter_map(|line| line.strip_prefix(name));
        values.find_map(|value| value.strip_prefix(':'))
    };
    let offset = |id: &str| field(id, "master_repl_offset")?.parse::<u64>().ok();
    say("\n  port   role     slots or primary       keys    ops/s   memory   behind");
    for row in &rows {
        let primary = rows.iter().find(|other| other.id == row.primary);
        let (role, about) = match primary.filter(|_| row.is_replica()) {
            Some(primary) => ("replica", format!("of {}", primary.port)),
            None => ("primary", row.slots.clone()),
        };
        let numbers = match field(&row.id, "used_memory_human") {
            Some(memory) => {
                let keys = field(&row.id, "db0").and_then(|text| text.strip_prefix("keys="));
                let keys = keys.and_then(|text| text.split(',').next()).unwrap_or("0");
                let speed = field(&row.id, "instantaneous_ops_per_sec").unwrap_or("0");
                let ends =
                    primary.and_then(|primary| Some((offset(&primary.id)?, offset(&row.id)?)));
                let behind = match (row.is_replica(), ends) {
                    (true, Some((end, here))) => format!("{} bytes", end.saturating_sub(here)),
                    _ => String::new(),
                };
                format!("{keys:>8} {speed:>8} {memory:>8}   {behind}")
            }
            None => "    does not answer".to_owned(),
        };
        say(&format!(
            "  {:<6} {role:<8} {about:<18} {numbers}",
            row.port
        ));
    }
    say("");
}
