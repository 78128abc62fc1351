//! Rotates the cluster secret, so that all nodes accept each other at every moment.
//!
//! A node signs with `cluster-auth-secret`, and also accepts `cluster-auth-other-secret`. Each stage
//! begins only when all members have completed the one before:
//!
//! 1. Every node accepts both the old and the new secret.
//! 2. Every node signs with the new one.
//! 3. No node accepts the old one.

use std::collections::BTreeSet;

use shoal_config::options::{self, Id};
use shoal_settings::managed_options::fingerprint;

use super::Target;
use super::edit::Edit;
use super::running::{Running, Values, query_values};
use crate::cluster::Node;
use crate::contacts::Contacts;
use crate::error::{Error, refuse};
use crate::goal::Config;
use crate::io::{Request, Wait};
use crate::step::Plan;

const SECRET: Id = Id::CLUSTER_AUTH_SECRET;
const OTHER: Id = Id::CLUSTER_AUTH_OTHER_SECRET;

/// Returns the edit if one is needed and possible, and adds its remarks to `plan`.
pub(super) fn compare(
    running: &Running<'_>,
    target: &Target,
    plan: &mut Plan,
) -> Result<Option<Edit>, Error> {
    let stated = &target.file.stated;
    if !stated.contains(&SECRET) {
        if stated.contains(&OTHER) {
            refuse!("The file has cluster-auth-other-secret, so it also needs cluster-auth-secret");
        }
        return Ok(None);
    }
    let Some((stage, _)) = next_stage(&running.nodes, target)? else {
        return Ok(None);
    };
    match (running.staying().find(|it| !it.is_up()), stage) {
        (Some(node), 3) => {
            let name = node.name();
            plan.unmet.push(format!(
                "The nodes accept another second secret than the file has. That can change only once {name} runs, or is drained"
            ));
            return Ok(None);
        }
        (Some(node), _) => refuse!(
            "All members must run while the cluster secret changes, but {} does not. Start or \
             drain it",
            node.name()
        ),
        (None, 1 | 2) if !target.is_before_restart => plan.warnings.push(
            "A node that restarts with the old secret cannot rejoin. Give each node this file"
                .into(),
        ),
        (None, _) => {}
    }
    Ok(Some(Edit::RotateSecret))
}

pub(super) async fn rotate(
    contacts: &mut Contacts<'_>,
    target: &Target,
    config: &Config,
) -> Result<(), Error> {
    let mut wait = Wait::new(contacts.io, config.timeout);
    loop {
        // A node that stops accepting a secret closes the connections that have logged in with it.
        let text = match advance(contacts, target).await {
            Ok(None) => return Ok(()),
            Ok(Some(text)) => text,
            Err(error @ Error::Refused(_)) => return Err(error),
            Err(error) => error.to_string(),
        };
        wait.pause(text).await?;
    }
}

/// Performs the next stage, and returns a description of the progress. Returns `None` at the end.
async fn advance(contacts: &mut Contacts<'_>, target: &Target) -> Result<Option<String>, Error> {
    let (io, cluster) = (contacts.io, contacts.survey().await?);
    if let Some(node) = cluster.members().find(|it| !it.is_up()) {
        return Ok(Some(format!("Waiting for {} to reply", node.name())));
    }
    let nodes = Vec::from_iter(cluster.up());
    let values = query_values(io, &nodes, &[SECRET, OTHER]).await?;
    let nodes = Vec::from_iter(nodes.into_iter().zip(values));
    let Some((stage, requests)) = next_stage(&nodes, target)? else {
        return Ok(None);
    };
    for results in io.exchange(requests).await {
        results?.remove(0)?;
    }
    Ok(Some(format!("Stage {stage} of the rotation is complete")))
}

/// Returns the number of the first incomplete stage, and the requests that complete it.
fn next_stage(
    nodes: &[(&Node, Values)],
    target: &Target,
) -> Result<Option<(u8, Vec<Request>)>, Error> {
    let config = &target.file.config;
    let new = config.display(SECRET);
    let other = config
        .read(options::CLUSTER_AUTH_OTHER_SECRET)
        .unwrap_or_default();
    let has = |values: &Values, id, secret: &[u8]| match (values.get(&id), secret) {
        (shown, []) => shown.is_none_or(Vec::is_empty),
        (shown, _) => shown == Some(&fingerprint(secret)),
    };
    // Both options are set together, so that a node that has restarted since gets a valid pair.
    let set = |node: &Node, secret: &[u8], other: &[u8]| {
        let names = [SECRET, OTHER].map(|id| id.definition().name.as_bytes());
        Request::to(&node.address).with_args("CONFIG SET", [names[0], secret, names[1], other])
    };
    let outdated = nodes
        .iter()
        .filter(|(_, values)| !has(values, SECRET, &new));
    let Some((_, first)) = outdated.clone().next() else {
        // Before a restart, probes and archivers still log in with the old secret.
        let is_due =
            |it: &&(&Node, Values)| !target.is_before_restart && !has(&it.1, OTHER, &other);
        let requests = Vec::from_iter(
            nodes
                .iter()
                .filter(is_due)
                .map(|it| set(it.0, &new, &other)),
        );
        return Ok((!requests.is_empty()).then_some((3, requests)));
    };
    if BTreeSet::from_iter(outdated.clone().map(|it| it.1.get(&SECRET))).len() > 1 {
        refuse!(
            "The nodes use two secrets, and the file has a third. First apply a file with one of \
             the two"
        );
    }
    let mut known = target.secrets.iter().chain([&other]);
    let Some(old) = known.find(|it| !it.is_empty() && has(first, SECRET, it)) else {
        refuse!(
            "The nodes run with another cluster secret. To replace it, put the one that is in use \
             into SHOAL_CLUSTER_SECRET"
        );
    };
    let accepting = Vec::from_iter(nodes.iter().filter_map(|(node, values)| {
        let (own, accepted) = match has(values, SECRET, &new) {
            true => (&new, old),
            false => (old, &new),
        };
        (!has(values, OTHER, accepted)).then(|| set(node, own, accepted))
    }));
    Ok(Some(match accepting.is_empty() {
        false => (1, accepting),
        true => (2, outdated.map(|it| set(it.0, &new, old)).collect()),
    }))
}
