//! The remedies that depend on whether the cluster is standalone, sharded or managed.

use super::{cli, cluster_command, member_address, responsive};
use crate::cluster_view::ClusterView;
use crate::member::Member;
use crate::settings::policy;

/// The command that changes the password. A node needs `masterauth` to replicate afterwards.
pub(super) const SET_PASSWORD: &str = "CONFIG SET masterauth PASSWORD requirepass PASSWORD";

/// Returns the instruction that sets options on all nodes. `pairs` are names and values, of
/// which the last may be in single quotes.
pub(super) fn set_options(cluster: &ClusterView, pairs: &str) -> String {
    // `appendonly` cannot be shared, and the nodes' files may be read-only.
    let has_aof = |(id, it): (_, &Member)| {
        it.settings.get("appendonly") == Some("yes") || cluster.is_arbiter(id)
    };
    let rest = pairs.strip_prefix("appendonly yes ");
    let rest = rest.filter(|_| cluster.shares_settings() && responsive(cluster).all(has_aof));
    let pairs = rest.unwrap_or(pairs);
    let unquoted = pairs.split_once(" '").map_or(pairs, |(start, _)| start);
    let can_share = unquoted.split(' ').step_by(2).all(policy::can_be_shared);
    match responsive(cluster).next() {
        Some((id, _)) if can_share && cluster.shares_settings() => {
            cluster_command(cluster, id, &format!("config-set {pairs}"))
        }
        _ => on_all_nodes(cluster, &format!("CONFIG SET {pairs}")),
    }
}

/// Returns the instruction that runs `ACL SETUSER` with `args` for all nodes.
pub(super) fn set_user(cluster: &ClusterView, args: &str) -> String {
    match responsive(cluster).next() {
        Some((id, _)) if cluster.shares_settings() => {
            format!("{} acl setuser {args}", cli(cluster, id))
        }
        _ => on_all_nodes(cluster, &format!("ACL SETUSER {args}")),
    }
}

/// Returns the instruction that sets the password of the default user on all nodes.
pub(super) fn set_password(cluster: &ClusterView) -> String {
    match cluster.shares_settings() {
        true => set_user(cluster, "default resetpass '>PASSWORD'"),
        false => on_all_nodes(cluster, SET_PASSWORD),
    }
}

/// Returns `automatic` if the autopilot is on, because it would undo or duplicate a change that the
/// `manual` remedy makes.
pub(super) fn by_autopilot(cluster: &ClusterView, automatic: &str, manual: String) -> String {
    match cluster.has_autopilot() {
        true => automatic.into(),
        false => manual,
    }
}

/// Returns the instruction that runs `command` on all nodes and saves its effect.
fn on_all_nodes(cluster: &ClusterView, command: &str) -> String {
    format!(
        "shoal call {} {command} --try-save",
        member_address(cluster)
    )
}
