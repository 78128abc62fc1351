//! Checks of a managed cluster: its members, the shared settings, the lock and the autopilot.

use std::collections::BTreeMap;

use shoal_slots::{Instant, NodeId};

use super::advice::set_options;
use super::placement::is_on_one_host;
use super::settings::differences;
use super::{Findings, cluster_command, finding, names, plural, responsive};
use crate::cluster_view::ClusterView;
use crate::management::Management;
use crate::message::Level;
use crate::message::autopilot::AutopilotState;
use crate::request::Query;

pub(super) fn unmanaged_members(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let unmanaged = responsive(cluster).filter(|(_, member)| {
        let has_replied = member.inspection.outcomes.get(&Query::State) == Some(&Ok(()));
        has_replied && member.management.is_none()
    });
    let unmanaged = Vec::from_iter(unmanaged.map(|(id, _)| id));
    if !unmanaged.is_empty() && cluster.managed_nodes().next().is_some() {
        findings.push(finding(
            Level::Warning,
            &unmanaged,
            format!(
                "Members that are not managed, unlike the others: {}",
                names(cluster, &unmanaged)
            ),
            "They receive no shared users, options or function libraries. Restart them, one at a \
             time, with 'cluster-managed yes'",
        ));
    }
}

/// Warns of managed nodes without a memory limit, such as those with `maxmemory-rss 0`.
pub(super) fn unlimited_memory(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let unlimited = responsive(cluster).filter(|(id, it)| {
        it.management.is_some() && it.inspection.lacks_memory_limit && !cluster.is_arbiter(*id)
    });
    let unlimited = Vec::from_iter(unlimited.map(|(id, _)| id));
    if !unlimited.is_empty() {
        findings.push(finding(
            Level::Warning,
            &unlimited,
            format!("Nodes without a memory limit: {}", names(cluster, &unlimited)),
            format!(
                "The kernel kills such a node when its machine is full, and then its replicas. Give \
                 maxmemory-rss a size in the nodes' file and apply it, or run: {}",
                set_options(cluster, "maxmemory-rss BYTES")
            ),
        ));
    }
}

/// Reports the nodes that could found a second cluster. A test cluster on one host is exempt.
pub(super) fn founders(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let nodes = responsive(cluster).filter(|(_, member)| {
        let founders = member.settings.get("cluster-founders");
        founders.is_some_and(|it| !it.is_empty())
    });
    let nodes = Vec::from_iter(nodes.map(|(id, _)| id));
    if !nodes.is_empty() && cluster.shares_settings() && !is_on_one_host(cluster) {
        findings.push(finding(
            Level::Note,
            &nodes,
            format!(
                "The cluster has formed, but cluster-founders is still set on {}",
                names(cluster, &nodes)
            ),
            "If all founders lost their disks, they could form a second, empty cluster. Remove the \
             line from the nodes' files, or with Helm, set founders=false. The change takes effect \
             when a node restarts",
        ));
    }
}

/// Reports the managed nodes that would exit as a primary without promoting a replica first. A test
/// cluster on one host is exempt.
pub(super) fn shutdown_failover(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let has_replicas = cluster.lines.iter().any(|(_, line)| line.primary.is_some());
    let nodes = responsive(cluster).filter_map(|(id, member)| {
        let words = member.settings.get("shutdown-on-sigterm")?;
        let can_be_primary = member.management.is_some() && !cluster.is_arbiter(id);
        (can_be_primary && !words.split(' ').any(|it| it == "failover")).then_some((id, words))
    });
    let (nodes, values): (Vec<NodeId>, Vec<&str>) = nodes.unzip();
    let option = match values.first() {
        Some(_) if !has_replicas || is_on_one_host(cluster) => return,
        Some(&"default") => "shutdown-on-sigterm failover".into(),
        Some(words) => format!("shutdown-on-sigterm '{words} failover'"),
        None => return,
    };
    findings.push(finding(
        Level::Note,
        &nodes,
        format!(
            "Nodes without 'shutdown-on-sigterm failover': {}",
            names(cluster, &nodes)
        ),
        format!(
            "Stopping such a primary interrupts its shard for the node timeout. To have it promote \
             a replica first, run: {}",
            set_options(cluster, &option)
        ),
    ));
}

pub(super) fn cluster_ids(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let nodes = cluster.managed_nodes();
    let ids = nodes.filter_map(|(id, node)| Some((node.cluster_id.clone()?, id)));
    if let Some((text, outliers)) = differences(cluster, ids) {
        findings.push(finding(
            Level::Error,
            &outliers,
            format!("Nodes have different cluster IDs: {text}"),
            "These nodes belong to clusters that were founded separately, and have different data. \
             Keep clients away from the wrong one, and save its data with shoal backup. Then stop \
             its nodes, and delete their files before you start them again",
        ));
    }
}

pub(super) fn refusals(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    for (id, member) in &cluster.members {
        let Some(reason) = member.refusal() else {
            continue;
        };
        let advice = if reason.contains("is fetching version") && !cluster.shares_settings() {
            "No responding member has the shared settings that the voters name. Start a member that \
             has nodes.conf.settings. If those files were deleted, restart one node without \
             cluster-managed, remove any dead members, and once the others serve, restart it with \
             that option. The nodes then use the users in their own files"
        } else if reason.contains("cannot confirm its users") {
            "The node admits no password that the cluster may have revoked. Set \
             SHOAL_CLUSTER_SECRET to the cluster-auth-secret of its file, and run this command again"
        } else {
            "A managed node serves clients once it has found its cluster and applied the shared \
             settings. If this persists, read its server log, and check that it can reach the \
             client ports of the voters"
        };
        let owns_slots = cluster.owners().any(|line| line.id == *id);
        findings.push(finding(
            if owns_slots {
                Level::Error
            } else {
                Level::Warning
            },
            &[*id],
            format!("{} refuses clients: {reason}", cluster.address(*id)),
            advice,
        ));
    }
}

pub(super) fn settings_obstacles(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let mut pending: BTreeMap<&str, Vec<NodeId>> = BTreeMap::new();
    for (id, node) in cluster.managed_nodes() {
        if let Some(reason) = &node.settings_pending {
            pending.entry(reason).or_default().push(id);
        }
        if let Some(reason) = &node.settings_error {
            let title = format!("{}: {reason}", cluster.address(id));
            let advice = "The node keeps trying. Check its server log and its free disk space";
            findings.push(finding(Level::Warning, &[id], title, advice));
        }
    }
    // Only the voter that compares the members has the cause. The other nodes refer to that voter.
    let rarest = pending.into_iter().min_by_key(|(_, nodes)| nodes.len());
    if let Some((reason, nodes)) = rarest.filter(|_| !cluster.shares_settings()) {
        let title = format!("Users and libraries are not shared yet: {reason}");
        let advice = "Until then, only the user shoal-node can edit them, on one node at a time. \
                      Sharing begins once the cluster has voters, and all members are managed and have the \
                      same users and libraries";
        findings.push(finding(Level::Warning, &nodes, title, advice));
    }
}

pub(super) fn overridden_settings(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let mut groups: BTreeMap<(&str, bool), Vec<NodeId>> = BTreeMap::new();
    for (id, member) in responsive(cluster) {
        if let Some(lines) = &member.inspection.overridden {
            let group = (lines.as_str(), member.inspection.has_ignored_login);
            groups.entry(group).or_default().push(id);
        }
    }
    for ((lines, has_ignored_login), nodes) in groups {
        let (level, effect) = match has_ignored_login {
            true => (
                Level::Warning,
                "A user or a password that was changed only in the files has not changed. ",
            ),
            false => (Level::Note, ""),
        };
        findings.push(finding(
            level,
            &nodes,
            format!(
                "The shared settings override the configuration of {}: {lines}",
                names(cluster, &nodes)
            ),
            format!(
                "{effect}The cluster's values differ from those that the nodes last read from their \
                 files. If you have changed them with shoal apply, nothing is left to do, because a \
                 restart keeps them. To put the files' values into force instead, apply those"
            ),
        ));
    }
}

pub(super) fn configuration_files(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let mut problems: BTreeMap<&str, Vec<NodeId>> = BTreeMap::new();
    let mut changes = problems.clone();
    for (id, member) in responsive(cluster) {
        if let Some(reason) = &member.inspection.restart_problem {
            problems.entry(reason).or_default().push(id);
        } else if let Some(options) = &member.inspection.restart_changes {
            changes.entry(options).or_default().push(id);
        }
    }
    for (reason, nodes) in problems {
        let title = format!(
            "A restart of {} would fail: {reason}",
            names(cluster, &nodes)
        );
        let advice = "The node keeps running. Correct its configuration file or its command line \
                      before it restarts. 'shoal apply FILE' explains an invalid line";
        findings.push(finding(Level::Error, &nodes, title, advice));
    }
    for (options, nodes) in changes {
        let (subject, options) = (names(cluster, &nodes), options.replace(',', ", "));
        let title = format!("A restart of {subject} would change {options}");
        let advice = "The configuration file has other values than the running node. If the file is \
                      right, restart the node. Otherwise correct the file, or send the node CONFIG \
                      REWRITE";
        findings.push(finding(Level::Warning, &nodes, title, advice));
    }
}

pub(super) fn lagging_settings(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let newest = cluster.settings_version();
    let mut report = |subject, effect, lags: &dyn Fn(&Management) -> bool| {
        let nodes = cluster.managed_nodes();
        let nodes = nodes.filter(|(_, node)| node.refusal.is_none() && lags(node));
        let nodes: Vec<NodeId> = nodes.map(|(id, _)| id).collect();
        if !nodes.is_empty() {
            findings.push(finding(
                Level::Warning,
                &nodes,
                format!(
                    "Version {newest} of the shared {subject} is not in force on {}",
                    names(cluster, &nodes)
                ),
                format!("{effect}. If this persists, their server logs show the cause"),
            ));
        }
    };
    report(
        "users and options",
        "A revoked password can still work on these nodes",
        &|node| node.settings_version < newest,
    );
    report(
        "function libraries",
        "FCALL can run older code on these primaries, and their shards get no further slots",
        &|node| {
            let is_older = |version| version < newest;
            node.settings_version == newest && node.libraries_version.is_some_and(is_older)
        },
    );
}

/// Reports what the autopilot is doing. These are notes, because other checks report the faults that
/// make it work or wait.
pub(super) fn autopilot(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let Some(autopilot) = cluster.autopilot() else {
        return;
    };
    if let Some(holder) = autopilot.other_lock_holder() {
        findings.push(finding(
            Level::Note,
            &[],
            format!("The topology lock is held by {holder}"),
            "The autopilot and other lifecycle commands cannot change the cluster meanwhile. The \
             lock is released when its holder finishes or disconnects",
        ));
    }
    for (id, node) in cluster.managed_nodes() {
        if let Some(reason) = &node.awaits_autopilot {
            let title = format!("{} awaits the autopilot: {reason}", cluster.address(id));
            let advice = "The node is not ready until then, which pauses a rolling restart";
            findings.push(finding(Level::Note, &[id], title, advice));
        }
    }
    let Some((id, leader)) = cluster.autopilot_leader() else {
        if autopilot.state == AutopilotState::Standby {
            let title = "The autopilot is on, but no responding node runs it".into();
            let advice = "The autopilot runs on a voter. Check that the cluster has voters, and \
                          that they are running";
            findings.push(finding(Level::Warning, &[], title, advice));
        } else if cluster.shares_settings() && !cluster.has_autopilot() {
            let title = "The autopilot is off, so dead nodes are not replaced".into();
            let command = set_options(cluster, "cluster-autopilot yes");
            let advice = format!("Unless that is intended, run: {command}");
            findings.push(finding(Level::Note, &[], title, advice));
        }
        return;
    };
    if autopilot.state != AutopilotState::Idle {
        let title = format!("The autopilot is {}", autopilot.activity());
        let advice = format!(
            "For details, run: {}",
            cluster_command(cluster, id, "autopilot status")
        );
        findings.push(finding(Level::Note, &[id], title, advice));
    }
    if let Ok(count @ 1..) = usize::try_from(leader.goals_failed) {
        let title = format!(
            "{} of the autopilot failed since {} started",
            plural(count, "goal", "goals"),
            cluster.address(id)
        );
        let advice = "The autopilot retries a goal that is still needed. The server log of that \
                      node shows the cause";
        findings.push(finding(Level::Note, &[id], title, advice));
    }
}
