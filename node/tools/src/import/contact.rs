//! The first contact with the servers that the command line names.
//!
//! A [`Client`] explains a refused login or a mismatch in the use of TLS, which the connections of a
//! task do not.

use shoal_archive::{is_in_cluster, slot_map};
use shoal_slots::SLOT_COUNT;

use crate::remote::sentinels::{master_names, primary_of};
use crate::remote::{Access, Address, Client, bypass_proxy};

/// Returns `seed`, or a node behind it if it is a proxy. Fails unless that is a node of a cluster
/// that serves all slots, or a standalone primary and the source `is_file`.
pub(super) async fn find_target(
    access: &Access,
    seed: &Address,
    is_file: bool,
) -> Result<Address, String> {
    let (mut client, is_cluster) = connect_seed(access, seed).await?;
    if !is_cluster && let Ok(Some(names)) = master_names(&mut client).await {
        let name = names.first().map_or("", String::as_str);
        let primary = primary_of(&mut client, name).await.ok().flatten();
        let example = primary.map(|address| format!(", such as {address}"));
        return Err(format!(
            "The target {seed} is a Sentinel. Name the data port of a node instead{}",
            example.unwrap_or_default()
        ));
    }
    if !is_cluster && !is_file {
        let node = bypass_proxy(access, seed).await?;
        if node != *seed {
            return Box::pin(find_target(access, &node, false)).await;
        }
        return Err(format!(
            "The target {seed} is not in cluster mode. To copy data to a standalone server, use \
             REPLICAOF instead"
        ));
    }
    check_writable(&mut client, seed, is_cluster).await?;
    Ok(seed.clone())
}

/// Fails if `seed` is a standalone replica, or a node of a cluster with unassigned slots.
async fn check_writable(
    client: &mut Client,
    seed: &Address,
    is_cluster: bool,
) -> Result<(), String> {
    let failed = |failure| format!("{seed}: {failure}");
    if !is_cluster {
        let info = client
            .info(&["INFO", "replication"])
            .await
            .map_err(failed)?;
        return match info.get("master_host") {
            Some(_) => Err(format!("{seed} is a replica. Specify its primary")),
            None => Ok(()),
        };
    }
    let slots = slot_map(client, &seed.host).await;
    match slots.map_err(|error| failed(error.into()))?.covered() {
        covered if covered == usize::from(SLOT_COUNT) => Ok(()),
        covered => Err(format!(
            "The target cluster at {seed} serves only {covered} of {SLOT_COUNT} slots. Assign all \
             slots before importing"
        )),
    }
}

/// Connects to the node that the user named. Also returns whether it is in cluster mode.
pub(super) async fn connect_seed(
    access: &Access,
    seed: &Address,
) -> Result<(Client, bool), String> {
    let client = Client::connect(access, seed).await;
    let mut client = client.map_err(|failure| format!("Cannot connect to {seed}: {failure}"))?;
    let info = client.info(&["INFO", "cluster"]).await;
    let info = info.map_err(|failure| format!("{seed}: {failure}"))?;
    let is_cluster = is_in_cluster(&mut client, &info).await;
    let is_cluster = is_cluster.map_err(|error| format!("{seed}: {error}"))?;
    Ok((client, is_cluster))
}
