//! Forms a cluster from the started processes, as `shoal create` does, and waits until it is up.

use std::time::Duration;

use tokio::time::Instant;

use super::nodes::{Node, Nodes, POLL};
use super::{Options, print};
use crate::remote::{Access, Address, may_retry};
use crate::{create, ping};

const START_MAX: Duration = Duration::from_secs(30);

/// Forms a new cluster from `nodes`, unless they were restarted from an existing one. In both
/// cases, waits until the cluster serves clients.
pub(crate) async fn form(options: &Options, nodes: &mut Nodes) -> Result<(), String> {
    if options.setup().is_some() {
        return wait_until_ready(nodes).await;
    }
    wait_for_processes(nodes).await?;
    let formed = form_or_wait(options, nodes).await;
    // On failure, report the log of a node that has exited, if there is one. That log explains the
    // cause better than the original error.
    formed.map_err(|why| nodes.0.iter_mut().find_map(Node::exit_error).unwrap_or(why))
}

async fn form_or_wait(options: &Options, nodes: &mut Nodes) -> Result<(), String> {
    let (mut blueprint, mut known) = (options.blueprint(), Vec::new());
    blueprint.start_timeout = START_MAX;
    for node in &mut nodes.0 {
        blueprint.nodes.push(Address::local(node.port).into());
        known.push(node.query(&["CLUSTER", "NODES"]).await?.lines().count());
    }
    let is_new = known.iter().all(|known| *known == 1);
    if is_new {
        print("Connecting the nodes and assigning slots ...");
    } else if known.iter().any(|count| *count != known.len()) {
        let first_port = nodes.0.iter().map(|node| node.port).min();
        return Err(format!(
            "The files in {} belong to a different cluster (known nodes: {known:?}, expected: \
             {}).\nChoose another --dir, or remove that directory.",
            options.directory(first_port.unwrap_or_default()).display(),
            known.len()
        ));
    } else {
        print("Restarting the existing cluster; waiting for the nodes to reconnect ...");
    }
    // After a restart, a stored FAIL flag delays the connections without being a fault.
    let print_notice = if is_new { print } else { |_: &str| {} };
    let summary = create::form(Access::default(), blueprint, |_| {}, print_notice).await?;
    summary.notes.iter().for_each(|note| print(note));
    Ok(())
}

/// Waits until managed nodes have formed or restored their cluster, and each of them is ready.
async fn wait_until_ready(nodes: &mut Nodes) -> Result<(), String> {
    print("Waiting for the nodes to find each other and to take their roles ...");
    let deadline = Instant::now() + 2 * START_MAX;
    for port in Vec::from_iter(nodes.0.iter().map(|node| node.port)) {
        while let Err(why) = ping::check_member(&Access::default(), &Address::local(port)).await {
            if let Some(reason) = nodes.0.iter_mut().find_map(Node::exit_error) {
                return Err(reason);
            }
            if !may_retry(deadline, 5 * POLL).await {
                return Err(format!(
                    "Node {port} is not ready after {:?}: {why}",
                    2 * START_MAX
                ));
            }
        }
    }
    wait_for_processes(nodes).await
}

/// Waits until each node's child process answers on its port. Checks the process ID in `INFO`, so
/// that an unrelated server on the same port is never added to the cluster.
async fn wait_for_processes(nodes: &mut Nodes) -> Result<(), String> {
    let deadline = Instant::now() + START_MAX;
    for node in &mut nodes.0 {
        while node.info("server").await.number("process_id") != Some(node.pid()) {
            if let Some(reason) = node.exit_error() {
                return Err(reason);
            }
            if !may_retry(deadline, POLL).await {
                return Err(format!(
                    "Node {} did not accept commands within {START_MAX:?}",
                    node.port
                ));
            }
        }
    }
    Ok(())
}
