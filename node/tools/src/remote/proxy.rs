//! Finds a node behind a proxy, for the tools that need more than the one server that it imitates.

use futures_util::future::select_ok;
use shoal_observer::Info;
use shoal_slots::NodeId;

use super::{Access, Address, Client, Failure};

/// The maximum number of a proxy's nodes that are tried.
const NODES_MAX: usize = 16;

/// Returns the address of a node if `address` is that of a proxy, and otherwise `address`. That
/// includes a server that does not reply, which the caller reports or retries.
///
/// # Errors
/// Fails for a proxy whose nodes cannot be reached.
pub(crate) async fn bypass_proxy(access: &Access, address: &Address) -> Result<Address, String> {
    let info = match proxy_info(access, address).await {
        Ok(info) if info.get("proxy_shards").is_some() => info,
        _ => return Ok(address.clone()),
    };
    let entries = info.get("proxy_nodes").unwrap_or_default().split(',');
    let attempts = entries.take(NODES_MAX).filter_map(|entry| {
        let (id, node) = entry.split_once('@')?;
        let node: shoal_slots::Address = node.parse().ok()?;
        let node = address.resolve_announced(&node.host, node.port);
        Some(Box::pin(confirm(access, id.parse().ok()?, node)))
    });
    let attempts = Vec::from_iter(attempts);
    if attempts.is_empty() {
        return Err(format!(
            "{address} is a proxy that lists no nodes. Specify a node's own port"
        ));
    }
    select_ok(attempts).await.map(|it| it.0).map_err(|why| {
        format!(
            "{address} is a proxy, and none of its nodes can be queried from here ({why}). Run \
             this command on a machine that reaches the nodes' own ports"
        )
    })
}

/// Sends only commands that a proxy answers without a primary.
async fn proxy_info(access: &Access, address: &Address) -> Result<Info, Failure> {
    let mut client = Client::connect_without_setup(access, address).await?;
    client.info(&["INFO", "proxy"]).await
}

/// Returns `address` if it leads to the node `id`. On this network, it may belong to another cluster.
async fn confirm(access: &Access, id: NodeId, address: Address) -> Result<Address, String> {
    let failed = |failure| format!("{address}: {failure}");
    let mut client = Client::connect(access, &address).await.map_err(failed)?;
    client.check_identity(id).await.map_err(failed)?;
    Ok(address)
}
