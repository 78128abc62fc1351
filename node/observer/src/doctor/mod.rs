//! Cluster health checks, whose findings `shoal doctor` and the dashboard display.
//!
//! Each check is a function that inspects the observed cluster state and appends a [`Finding`] for
//! each problem. A finding's advice names only commands that the manual documents.

mod access;
mod advice;
mod builds;
pub(crate) mod comparison;
mod import_mode;
mod inspection;
mod limits;
mod lost_data;
mod majority;
mod management;
mod nodes;
mod options;
mod placement;
pub(crate) mod recovery;
mod secret;
mod set_aside;
mod settings;
mod sharding;
mod shards;
mod slots;
mod strays;
mod sync;
pub(crate) mod unexamined;
mod voters;

use std::collections::BTreeMap;

use shoal_slots::{Instant, NodeId};

use crate::cluster_view::ClusterView;
use crate::member::{Contact, Member};
use crate::message::{Finding, Level};
pub(crate) use inspection::{Inspection, certificate_lifetimes};

const NAMES_MAX: usize = 5;

type Findings = Vec<Finding>;
type Rule = fn(&ClusterView, Instant, &mut Findings);

/// The checks that are skipped without a majority, or if the seed is no member. They would list the
/// symptoms of that, and advise commands that cannot succeed.
const SYMPTOM_RULES: &[Rule] = &[
    lost_data::awaited_copies,
    slots::of_failed_primaries,
    slots::cluster_down,
    nodes::flagged,
    shards::without_replica,
    shards::too_few,
    voters::unavailable,
    recovery::no_provable_copy,
    sync::too_few_replicas,
    sync::excluded_replicas,
    placement::majority,
    placement::uneven_shards,
    shards::lagging_replicas,
];

const CLUSTER_RULES: &[Rule] = &[
    slots::without_owner,
    slots::disagreement,
    slots::open,
    slots::migrations,
    voters::count,
    voters::enabling,
    recovery::needs_operator,
    sync::no_spare_replica,
    sync::eviction,
    sync::replica_timeout,
    sync::same_zone,
    sync::open_slots,
    sharding::scripts,
    sharding::eviction,
    strays::unknown_replicas,
    management::cluster_ids,
    management::unmanaged_members,
    management::refusals,
    management::unlimited_memory,
    management::settings_obstacles,
    management::overridden_settings,
    management::configuration_files,
    management::lagging_settings,
    management::autopilot,
    management::founders,
    management::shutdown_failover,
];

const STANDALONE_RULES: &[Rule] = &[
    shards::single_server,
    shards::several_primaries,
    shards::lagging_replicas,
];

const COMMON_RULES: &[Rule] = &[
    unexamined::report,
    nodes::loading,
    nodes::inexact_copies,
    comparison::differences,
    nodes::disks,
    nodes::hung_disks,
    nodes::quarantined,
    set_aside::files,
    nodes::memory,
    limits::acting,
    import_mode::is_on,
    nodes::clients,
    sync::without_voters,
    access::certificates,
    access::open_nodes,
    access::unlisted_users,
    access::primary_passwords,
    access::users,
    access::libraries,
    placement::same_host,
    placement::same_zone,
    builds::differ,
    nodes::clocks,
    settings::differ,
    options::differ,
];

/// Runs all health checks and returns the findings, most severe first.
pub(crate) fn run_checks(cluster: &ClusterView, now: Instant) -> Findings {
    let mut findings = Findings::new();
    if cluster.lines.is_empty() {
        return findings;
    }
    let wrong_secret = secret::differs(cluster);
    if !cluster.is_standalone {
        findings.extend(majority::lost(cluster, wrong_secret.is_some()));
        strays::forgotten(cluster, &mut findings);
    }
    let rules = match (cluster.is_standalone, findings.is_empty()) {
        (true, _) => [STANDALONE_RULES, &[]],
        (false, true) => [SYMPTOM_RULES, CLUSTER_RULES],
        (false, false) => [CLUSTER_RULES, &[]],
    };
    for rule in rules.into_iter().flatten().chain(COMMON_RULES) {
        rule(cluster, now, &mut findings);
    }
    voters::after_reset(cluster, &mut findings);
    findings.splice(..0, wrong_secret);
    findings.sort_by_key(|finding| finding.level);
    add_host_names(cluster, &mut findings);
    findings
}

/// Returns the value of [`Overview::memory_problems`](crate::Overview::memory_problems).
pub(crate) fn memory_problems(cluster: &ClusterView, now: Instant) -> BTreeMap<String, Level> {
    levels(nodes::memory, cluster, now)
}

/// Runs a check that has at most one finding per node, and returns the levels by node ID.
fn levels(rule: Rule, cluster: &ClusterView, now: Instant) -> BTreeMap<String, Level> {
    let mut findings = Findings::new();
    rule(cluster, now, &mut findings);
    let levels = findings
        .into_iter()
        .flat_map(|Finding { nodes, level, .. }| nodes.into_iter().map(move |id| (id, level)));
    levels.collect()
}

/// Replaces each address in a title with a text such as `shoal-1 (10.0.0.7:6379)`. The advice keeps
/// plain addresses, because its commands must run as they are.
fn add_host_names(cluster: &ClusterView, findings: &mut Findings) {
    let short_names = cluster.short_names();
    let mut names = BTreeMap::new();
    for (id, member) in &cluster.members {
        let name = short_names.get(id.as_str());
        // A new pod can have the address of a failed one, which is then ambiguous.
        (names.entry(member.address.as_str()))
            .and_modify(|it| *it = None)
            .or_insert(name);
    }
    let named = |word: &str| {
        let address = word.trim_end_matches([',', ':', '.']);
        match names.get(address) {
            Some(Some(name)) if !address.starts_with(*name) => {
                format!("{name} ({address}){}", &word[address.len()..])
            }
            _ => word.into(),
        }
    };
    for finding in findings {
        finding.title = Vec::from_iter(finding.title.split(' ').map(named)).join(" ");
    }
}

fn finding(level: Level, nodes: &[NodeId], title: String, advice: impl Into<String>) -> Finding {
    // The texts quote the nodes' replies, which must not be able to control a terminal.
    let printable = |text: String| text.replace(char::is_control, " ");
    Finding {
        level,
        title: printable(title),
        advice: printable(advice.into()),
        nodes: nodes.iter().map(ToString::to_string).collect(),
    }
}

/// Returns the nodes that replied to the last request.
fn responsive(cluster: &ClusterView) -> impl Iterator<Item = (NodeId, &Member)> {
    let members = cluster.members.iter().map(|(id, member)| (*id, member));
    members.filter(|(_, member)| member.contact == Contact::Responded)
}

/// Returns `false` if a request to the node has failed, or if it has no address to send one to.
fn may_be_running(cluster: &ClusterView, id: NodeId) -> bool {
    cluster.members.get(&id).is_some_and(Member::has_address) && cluster.request_error(id).is_none()
}

/// Returns the address of a responsive node, for the `NODE` argument of a `shoal` command.
fn member_address(cluster: &ClusterView) -> &str {
    let member = responsive(cluster).min_by_key(|(_, member)| !member.is_seed);
    member.map_or("NODE", |(_, member)| &member.address)
}

/// Formats a list of nodes, such as `127.0.0.1:7000, 127.0.0.1:7001 and 3 more`.
fn names(cluster: &ClusterView, nodes: &[NodeId]) -> String {
    let shown = nodes.iter().take(NAMES_MAX);
    let text = shown
        .map(|id| cluster.address(*id))
        .collect::<Vec<_>>()
        .join(", ");
    match nodes.len().saturating_sub(NAMES_MAX) {
        0 => text,
        more => format!("{text} and {more} more"),
    }
}

/// Formats a count with the matching form of a noun, such as `1 slot` or `2 slots`.
fn plural(count: usize, one: &str, many: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { many })
}

/// Returns the start of a command line that sends a command to one node.
fn cli(cluster: &ClusterView, node: NodeId) -> String {
    let address = cluster.address(node);
    format!("shoal call {address} --node {address}")
}

/// Returns the command line that sends a `CLUSTER` subcommand to a node.
fn cluster_command(cluster: &ClusterView, node: NodeId, subcommand: &str) -> String {
    format!("{} cluster {subcommand}", cli(cluster, node))
}

fn host_and_port(address: &str) -> (&str, &str) {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, "6379"));
    (host.trim_matches(['[', ']']), port)
}
