//! Reports the nodes and checks that the observer could not examine.

use std::collections::BTreeMap;

use serde::Serialize;
use shoal_slots::{Instant, NodeId};

use super::advice::{SET_PASSWORD, by_autopilot, set_user};
use super::{Findings, cli, finding, may_be_running, member_address};
use crate::cluster_view::ClusterView;
use crate::management::refusal_in;
use crate::member::{Contact, Member, error_code};
use crate::message::{self, Level};
use crate::request::Query;

const NO_REPLY: &str = "no reply in time";
/// The reason that the tools give for a node that accepts a connection, but does not reply.
const TIMED_OUT: &str = "request timed out";
const UNRESPONSIVE: &str = "A node that accepts connections but does not reply can have a hung disk, \
    a frozen process or a very slow command";
const NO_ADDRESS: &str = "its address is unknown";
const NOT_REPORTED: &str = "INFO does not report the expiry";

/// A health check that could not examine a node, so that a problem there would go unnoticed.
#[derive(Clone, Debug, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Unexamined {
    /// The node ID.
    pub node: message::NodeId,
    /// The node's address, or its ID if the address is unknown.
    pub address: String,
    /// The check: `status`, `slots`, `migrations`, `voters`, `settings`, `users`, `functions` or
    /// `certificates`, or `all` for every check.
    pub check: &'static str,
    /// The node's error reply, or a description of the failure.
    pub reason: String,
}

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
struct Check {
    name: &'static str,
    /// The text between "Could not examine" and the list of nodes.
    subject: &'static str,
    /// The ACL rules that the check's commands need.
    permissions: &'static str,
}

const fn check(name: &'static str, subject: &'static str, permissions: &'static str) -> Check {
    Check {
        name,
        subject,
        permissions,
    }
}

const ALL: Check = check("all", "", "");
const CERTIFICATES: Check = check("certificates", "the certificates of ", "+info");

/// The check that each query serves.
#[rustfmt::skip]
const CHECKS: [(Query, Check); 8] = [
    (Query::Info, check("status", "the memory, disks and replication of ", "+info")),
    (Query::Nodes, check("slots", "the slots of ", "'+cluster|nodes'")),
    (Query::State, check("slots", "the cluster state of ", "'+cluster|info'")),
    (Query::Migrations, check("migrations", "the slot migrations of ", "'+cluster|getslotmigrations'")),
    (Query::Voters, check("voters", "the voters of ", "'+cluster|voters'")),
    (Query::Settings, check("settings", "the settings and masterauth of ", "'+config|get'")),
    (Query::Users, check("users", "the ACL users of ", "'+acl|list'")),
    (Query::Libraries, check("functions", "the function libraries of ", "'+function|list'")),
];

pub(crate) fn list(cluster: &ClusterView) -> Vec<Unexamined> {
    let entries = cluster.members.iter().flat_map(|(id, member)| {
        let gaps = gaps(cluster, member).into_iter();
        gaps.map(|(check, reason)| Unexamined {
            node: id.to_string(),
            address: cluster.address(*id),
            check: check.name,
            reason: reason.into(),
        })
    });
    entries.collect()
}

/// Returns each check that could not examine `member`, with the reason.
fn gaps<'a>(cluster: &ClusterView, member: &'a Member) -> Vec<(Check, &'a str)> {
    match &member.contact {
        _ if !member.has_address() => return vec![(ALL, NO_ADDRESS)],
        Contact::None => return vec![(ALL, NO_REPLY)],
        Contact::Failed(why) => return vec![(ALL, why)],
        Contact::Responded => {}
    }
    let checks = CHECKS.into_iter();
    let checks = checks.filter(|(query, _)| member.needs(*query, cluster.is_standalone));
    let gaps = checks.filter_map(
        |(query, check)| match member.inspection.outcomes.get(&query) {
            Some(Ok(())) => None,
            Some(Err(error)) => Some((check, error.as_str())),
            None => Some((check, NO_REPLY)),
        },
    );
    let uses_tls = member.settings.is_set("tls-port");
    let lacks_expiry =
        uses_tls && member.info.is_some() && member.inspection.certificates.is_none();
    gaps.chain(lacks_expiry.then_some((CERTIFICATES, NOT_REPORTED)))
        .collect()
}

/// Reports everything that was not examined. Nodes with the same check and reason share a finding.
pub(super) fn report(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let mut groups: BTreeMap<(Check, &str), Vec<NodeId>> = BTreeMap::new();
    for (id, member) in &cluster.members {
        let is_flagged = cluster.lines.is_flagged(*id);
        match cluster.request_error(*id) {
            Some(why) if !is_flagged && error_code(why).is_none() => {
                let mut finding = unreachable(cluster, *id, member, why);
                if why == TIMED_OUT {
                    finding.advice = format!("{UNRESPONSIVE}. {}", finding.advice);
                }
                findings.push(finding);
            }
            _ => {
                for gap in gaps(cluster, member) {
                    groups.entry(gap).or_default().push(*id);
                }
            }
        }
    }
    for ((check, reason), nodes) in groups {
        let mut addresses = Vec::from_iter(nodes.iter().map(|id| cluster.address(*id)));
        addresses.sort();
        let (subject, addresses) = (check.subject, addresses.join(", "));
        let (level, advice) = remedy(cluster, &nodes, check, reason);
        let title = format!("Could not examine {subject}{addresses}: {reason}");
        findings.push(finding(level, &nodes, title, advice));
    }
}

fn remedy(cluster: &ClusterView, nodes: &[NodeId], check: Check, reason: &str) -> (Level, String) {
    let cli = nodes
        .first()
        .map(|id| cli(cluster, *id))
        .unwrap_or_default();
    let advice = match (error_code(reason), reason) {
        (Some("BUSY"), _) => {
            let advice = format!(
                "A script blocks all clients. To stop the script, run '{cli} script kill', or \
                 'function kill' for a function"
            );
            return (Level::Error, advice);
        }
        (_, NOT_REPORTED) => {
            let advice = "Check the files with 'openssl x509 -noout -enddate -in FILE'";
            return (Level::Note, advice.into());
        }
        (Some("NOAUTH" | "WRONGPASS"), _) if cluster.shares_settings() => {
            "These nodes reject the login that the others accept, so they may lack the shared \
             settings. To examine them, set SHOAL_CLUSTER_SECRET to the cluster-auth-secret"
                .into()
        }
        (Some("NOAUTH" | "WRONGPASS"), _) => {
            let addresses = Vec::from_iter(nodes.iter().map(|id| cluster.address(*id)));
            let first = addresses.first().map_or("NODE", String::as_str);
            let selection = String::from_iter(addresses.iter().map(|it| format!(" --node {it}")));
            let command = format!("shoal call {first}{selection} {SET_PASSWORD} --try-save");
            format!(
                "These nodes reject the login that the others accept. To change their password, \
                 log in with the one that they have now, and run: {command}"
            )
        }
        (Some("NOPERM"), _) => format!(
            "Use another --user, or have an administrator run: {}",
            set_user(cluster, &format!("USER {}", check.permissions))
        ),
        (_, reason) if refusal_in(reason).is_some() => {
            "To examine them anyway, set SHOAL_CLUSTER_SECRET to the cluster-auth-secret".into()
        }
        (Some("LOADING" | "MASTERDOWN"), _) => "Check again when the data has been loaded".into(),
        (Some("CLUSTERDOWN"), _) => "Check again when the nodes serve clients".into(),
        (Some(_), _) => "The command may be disabled by rename-command or a hosting service".into(),
        (None, NO_REPLY) => "Check whether the nodes are overloaded, and try again".into(),
        (None, _) if check != ALL => "Check again when the nodes serve clients".into(),
        (None, TIMED_OUT) => UNRESPONSIVE.into(),
        (None, _) => "Check again when the nodes are back or have been removed".into(),
    };
    (Level::Warning, advice)
}

/// Describes a node whose connection has failed, but that no peer has flagged PFAIL or FAIL.
fn unreachable(cluster: &ClusterView, id: NodeId, member: &Member, why: &str) -> message::Finding {
    let (address, line) = (cluster.address(id), cluster.lines.get(&id));
    let has_lost_link = |replica| {
        let info = cluster
            .members
            .get(&replica)
            .and_then(|it| it.info.as_ref());
        info.is_some_and(|info| info.link_up == Some(false))
    };
    // A crash closes the node's links at once, long before the node timeout.
    let seems_down = member.responded_at.is_some()
        || line.is_some_and(|line| !line.connected)
        || cluster.replicas(id).any(has_lost_link);
    if !seems_down {
        let title = format!("{address} is unreachable from here and was not examined: {why}");
        let option = match cluster.is_standalone {
            true => "replica-announce-ip",
            false => "cluster-announce-ip",
        };
        let advice = format!(
            "No other node reports a failure. Check that the node is running, and then {option} \
             and the firewall, because clients on this network may be unable to reach it too"
        );
        return finding(Level::Warning, &[id], title, advice);
    }
    let owns_slots = line.is_some_and(|line| !line.slots.is_empty());
    let replica = (cluster.replicas(id)).find(|id| may_be_running(cluster, *id));
    let next = match (replica.filter(|_| owns_slots), cluster.is_standalone) {
        (Some(replica), true) => format!(
            "To promote a replica instead, run: {} replicaof no one",
            cli(cluster, replica)
        ),
        (Some(_), false) => "Failover begins after cluster-node-timeout".into(),
        (None, false) if !owns_slots => by_autopilot(
            cluster,
            "Otherwise the autopilot replaces it after cluster-autopilot-grace, if it has a spare",
            format!(
                "To replace it instead, run: shoal replace {} {address} NEW",
                member_address(cluster)
            ),
        ),
        (None, _) => "Its server log may show the cause".into(),
    };
    finding(
        if owns_slots {
            Level::Error
        } else {
            Level::Warning
        },
        &[id],
        format!("{address} appears to be down and was not examined: {why}"),
        format!("Restart the node if it has exited. {next}"),
    )
}
