//! Checks for options that differ between nodes.

use std::collections::{BTreeMap, BTreeSet};

use shoal_slots::{Instant, NodeId};

use super::advice::set_options;
use super::settings::differences;
use super::{Findings, finding};
use crate::cluster_view::ClusterView;
use crate::message::{Finding, Level};
use crate::settings::Value;
use crate::settings::policy::{self, Class};

/// Maximum number of findings about individual options.
const FINDINGS_MAX: usize = 20;

/// The values of one option on the nodes that should agree on it.
type Values<'a> = Vec<(&'a Value, NodeId)>;

pub(super) fn differ(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    // The second part of the key is the server version, if the default can depend on that.
    let mut groups: BTreeMap<(&str, Option<&str>), Values<'_>> = BTreeMap::new();
    for (id, member) in &cluster.members {
        let is_arbiter = cluster.is_arbiter(*id);
        for (name, value) in member.settings.options() {
            let server = match policy::class(name) {
                _ if is_arbiter && !policy::applies_to_arbiters(name) => continue,
                Class::Local | Class::Indirect => continue,
                Class::Important | Class::Presence => None,
                Class::Tuning => member.server(),
            };
            groups.entry((name, server)).or_default().push((value, *id));
        }
    }
    let mut found = Findings::new();
    for ((name, _), values) in groups {
        match (name, policy::class(name)) {
            // `management::unmanaged_members` reports this, also for servers without the option.
            ("cluster-managed", _) => {}
            ("maxmemory", _) => found.extend(memory_limits(cluster, &values)),
            (_, Class::Tuning) => found.extend(compare(cluster, Level::Note, name, &values)),
            _ => found.extend(compare(cluster, Level::Warning, name, &values)),
        }
    }
    found.sort_by_key(|finding| finding.level);
    let more = found.split_off(found.len().min(FINDINGS_MAX));
    findings.append(&mut found);
    if let Some(first) = more.first() {
        let title = format!("More options differ between nodes: {}", more.len());
        let advice = "Remove the other differences, and check again";
        findings.push(finding(first.level, &[], title, advice));
    }
}

/// Compares `maxmemory` within each shard, because a replica must be able to hold its primary's
/// data. If that finds nothing, compares the shards. Their sizes may differ on purpose, but hardly
/// so that only some have a limit.
fn memory_limits(cluster: &ClusterView, values: &Values<'_>) -> Findings {
    let mut shards: BTreeMap<NodeId, Values<'_>> = BTreeMap::new();
    for &(value, id) in values {
        let shard = shards.entry(cluster.shard(id)).or_default();
        shard.push((value, id));
    }
    let in_shard = |values| compare(cluster, Level::Warning, "maxmemory", values);
    let mut found = Findings::from_iter(shards.values().filter_map(in_shard));
    if found.is_empty() {
        let unlimited = Value::Plain("0".into());
        let level = match values.iter().any(|(value, _)| **value == unlimited) {
            true => Level::Warning,
            false => Level::Note,
        };
        found.extend(compare(cluster, level, "maxmemory", values));
    }
    found
}

fn compare(
    cluster: &ClusterView,
    level: Level,
    name: &str,
    values: &Values<'_>,
) -> Option<Finding> {
    let distinct = BTreeSet::from_iter(values.iter().map(|(value, _)| *value));
    if distinct.len() < 2 {
        return None;
    }
    let label = |value: &Value| match value {
        Value::Plain(text) => text.clone(),
        Value::Present => "set".into(),
        Value::Hidden(_) => {
            let before = distinct.iter().take_while(|other| **other != value);
            let number = before.filter(|it| matches!(it, Value::Hidden(_))).count() + 1;
            format!("hidden value {number}")
        }
    };
    let (text, outliers) = differences(cluster, values.iter().map(|(it, id)| (label(it), *id)))?;
    let advice = match (policy::class(name), policy::needs_restart(name)) {
        (Class::Presence, _) => format!("Set {name} either on all nodes or on none"),
        (_, true) => format!("Set one {name} in each node's configuration, and restart the nodes"),
        (_, false) => format!(
            "To set one value, run: {}",
            set_options(cluster, &format!("{name} VALUE"))
        ),
    };
    let title = format!("{name} differs between nodes: {text}");
    Some(finding(level, &outliers, title, advice))
}
