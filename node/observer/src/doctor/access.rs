//! Checks of ACL users, function libraries, `masterauth` and certificates. A fault in any of them
//! typically goes unnoticed until a failover or a new connection.

use std::collections::{BTreeMap, BTreeSet};

use shoal_slots::{Instant, NodeId};

use super::advice::{set_options, set_password, set_user};
use super::{Findings, finding, member_address, names, plural, responsive};
use crate::cluster_view::ClusterView;
use crate::member::Member;
use crate::message::Level;

const HOUR: u64 = 3600;
const DAY: u64 = 24 * HOUR;
/// The remaining lifetime in seconds below which a certificate is reported.
const CERTIFICATE_LIFETIME_MIN: u64 = 14 * DAY;
/// Maximum number of users, and of libraries, that get a finding of their own.
const DIFFERENCES_MAX: usize = 10;

/// Reports the nodes that serve other machines without a login.
pub(super) fn open_nodes(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let open = responsive(cluster).filter(|(_, member)| member.settings.is_open());
    let nodes = Vec::from_iter(open.map(|(id, _)| id));
    if !nodes.is_empty() {
        findings.push(finding(
            Level::Warning,
            &nodes,
            format!("No password is needed for {}", names(cluster, &nodes)),
            format!(
                "Protected mode is off, so anyone who can reach the port can use the data. To set \
                 a password, run: {}",
                set_password(cluster)
            ),
        ));
    }
}

/// Reports the users that a managed cluster has, although its nodes' files have the other logins.
pub(super) fn unlisted_users(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let mut groups: BTreeMap<&str, Vec<NodeId>> = BTreeMap::new();
    for (id, member) in responsive(cluster) {
        if let Some(users) = &member.inspection.unlisted_users {
            groups.entry(users).or_default().push(id);
        }
    }
    for (users, nodes) in groups {
        findings.push(finding(
            Level::Note,
            &nodes,
            format!(
                "The configuration with which {} started lacks these users: {users}",
                names(cluster, &nodes)
            ),
            "They can log in, because the cluster stores its users. If you have removed one from \
             the file, run shoal apply with that file",
        ));
    }
}

pub(super) fn users(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let nodes = responsive(cluster)
        .filter_map(|(id, member)| Some((id, member.server(), member.settings.users.as_ref()?)));
    let nodes = Vec::from_iter(nodes);
    let all = BTreeSet::from_iter(nodes.iter().flat_map(|(.., users)| users.keys()));
    let differences = all.into_iter().filter_map(|name| {
        let (mut missing, mut logins) = (Vec::new(), Vec::new());
        let mut rules: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (id, server, users) in &nodes {
            match users.get(name) {
                None => missing.push(*id),
                Some(user) => {
                    logins.push((&user.login, *id));
                    rules.entry(server).or_default().push((&user.rules, *id));
                }
            }
        }
        let (problem, nodes) = [
            ("is missing", missing),
            ("has another password or on/off state", outliers(logins)),
            (
                "has other permissions",
                rules.into_values().flat_map(outliers).collect(),
            ),
        ]
        .into_iter()
        .find(|(_, nodes)| !nodes.is_empty())?;
        Some((format!("ACL user '{name}' {problem}"), nodes))
    });
    let advice = format!(
        "Clients can be rejected after a failover or a redirection. To define a user everywhere, \
         run: {}. For the password of 'default', run: {}",
        set_user(cluster, "NAME reset RULE..."),
        set_password(cluster)
    );
    report_differences(cluster, "ACL users", differences, &advice, findings);
}

pub(super) fn libraries(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    // A replica gets the libraries with its next resynchronization.
    let is_current =
        |member: &Member| (member.info.as_ref()).is_some_and(|it| it.link_up != Some(false));
    let nodes =
        responsive(cluster).filter(|(id, member)| is_current(member) && !cluster.is_arbiter(*id));
    let nodes = nodes.filter_map(|(id, member)| Some((id, member.inspection.libraries.as_ref()?)));
    let nodes = Vec::from_iter(nodes);
    let all = BTreeSet::from_iter(nodes.iter().flat_map(|(_, libraries)| libraries.keys()));
    let differences = all.into_iter().filter_map(|name| {
        let codes = nodes
            .iter()
            .map(|(id, libraries)| (libraries.get(name), *id));
        let missing = codes.clone().filter(|(code, _)| code.is_none());
        let (problem, nodes) = [
            ("is missing", missing.map(|(_, id)| id).collect()),
            ("has other code", outliers(codes.collect())),
        ]
        .into_iter()
        .find(|(_, nodes)| !nodes.is_empty())?;
        Some((format!("Function library '{name}' {problem}"), nodes))
    });
    let command = "FUNCTION LOAD REPLACE CODE";
    let advice = match cluster.is_standalone {
        true => format!("Run {command} on the primary"),
        false if cluster.shares_settings() => format!(
            "The result of FCALL depends on the shard. To load a library everywhere, send {command} \
             to any primary"
        ),
        false => format!(
            "The result of FCALL depends on the shard. To load a library everywhere, run: shoal \
             call {} --primaries {command}",
            member_address(cluster)
        ),
    };
    report_differences(
        cluster,
        "function libraries",
        differences,
        &advice,
        findings,
    );
}

fn report_differences(
    cluster: &ClusterView,
    kind: &str,
    mut differences: impl Iterator<Item = (String, Vec<NodeId>)>,
    advice: &str,
    findings: &mut Findings,
) {
    for (problem, nodes) in differences.by_ref().take(DIFFERENCES_MAX) {
        let title = format!("{problem} on {}", names(cluster, &nodes));
        findings.push(finding(Level::Warning, &nodes, title, advice));
    }
    let more = differences.count();
    if more > 0 {
        let title = format!("More {kind} differ between nodes: {more}");
        findings.push(finding(Level::Warning, &[], title, advice));
    }
}

/// Returns the nodes whose value is not the most common one.
fn outliers<T: Ord>(values: Vec<(T, NodeId)>) -> Vec<NodeId> {
    let mut groups: BTreeMap<T, Vec<NodeId>> = BTreeMap::new();
    for (value, id) in values {
        groups.entry(value).or_default().push(id);
    }
    let mut groups = Vec::from_iter(groups.into_values());
    groups.sort_by_key(|nodes| core::cmp::Reverse(nodes.len()));
    groups.into_iter().skip(1).flatten().collect()
}

/// Checks that each node can log in to every other node of its shard, because any of them can
/// become its primary.
pub(super) fn primary_passwords(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let mut shards: BTreeMap<NodeId, Vec<(NodeId, &Member)>> = BTreeMap::new();
    for (id, member) in responsive(cluster) {
        shards
            .entry(cluster.shard(id))
            .or_default()
            .push((id, member));
    }
    let rejected = shards.values().flat_map(|shard| {
        let is_rejected = |(id, member): &&(NodeId, &Member)| {
            let mut peers = shard.iter().filter(|(peer, _)| peer != id);
            peers.any(|(_, peer)| member.settings.can_log_in_to(&peer.settings) == Some(false))
        };
        shard.iter().filter(is_rejected).map(|(id, _)| *id)
    });
    let rejected = Vec::from_iter(rejected);
    if !rejected.is_empty() {
        findings.push(finding(
            Level::Warning,
            &rejected,
            format!(
                "masterauth or masteruser of {} is not accepted by another node of the shard",
                names(cluster, &rejected)
            ),
            format!(
                "Replication fails after the next reconnection or failover. Run: {}",
                set_options(cluster, "masterauth PASSWORD")
            ),
        ));
    }
}

pub(super) fn certificates(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let mut groups: BTreeMap<(&str, u64), Vec<NodeId>> = BTreeMap::new();
    for (id, member) in responsive(cluster) {
        let certificates = member.inspection.certificates.iter().flatten();
        for (name, seconds) in certificates.filter(|it| it.1 < CERTIFICATE_LIFETIME_MIN) {
            // Round up, so that nodes with the same certificate share a finding.
            let unit = if *seconds > 2 * DAY { DAY } else { HOUR };
            let left = seconds.div_ceil(unit) * unit;
            groups.entry((name, left)).or_default().push(id);
        }
    }
    for ((name, left), nodes) in groups {
        let count = |unit| usize::try_from(left / unit).unwrap_or(usize::MAX);
        let expiry = match left {
            0 => "has expired".into(),
            _ if left > 2 * DAY => format!("expires within {} days", count(DAY)),
            _ => format!("expires within {}", plural(count(HOUR), "hour", "hours")),
        };
        let (label, option) = match name {
            "ca" => ("A CA", "tls-ca-cert-file"),
            "client" => ("The client", "tls-client-cert-file"),
            _ => ("The server", "tls-cert-file"),
        };
        // An expired CA certificate can be one of several, and no longer in use.
        let is_outage = left == 0 && name != "ca";
        findings.push(finding(
            if is_outage {
                Level::Error
            } else {
                Level::Warning
            },
            &nodes,
            format!("{label} certificate of {} {expiry}", names(cluster, &nodes)),
            format!(
                "Replace the files. If tls-auto-reload-interval is 0, then run: {}",
                set_options(cluster, &format!("{option} FILE"))
            ),
        ));
    }
}
