//! Diagnoses why nodes cannot connect to each other. The cluster bus has its own port, so it can be
//! unreachable even though every node answers clients.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::timeout;

use super::member::Member;

const CONNECT_MAX: Duration = Duration::from_secs(1);
/// The options that must be equal on all nodes for the cluster bus to work.
const BUS_OPTIONS: [&str; 3] = ["tls-cluster", "cluster-name", "cluster-auth"];

/// Returns a message that explains why nodes are not connected over the cluster bus. Each pair
/// `(a, b)` in `missing` means that `members[a]` is not connected to `members[b]`.
pub(super) async fn explain(members: &mut [Member], missing: &[(usize, usize)]) -> String {
    let mut unreachable: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for (one, other) in missing {
        unreachable.entry(*other).or_default().push(*one);
    }
    // Keep only the nodes that the largest number of peers cannot reach. Problems with those nodes
    // probably explain the other missing connections too.
    let most = unreachable.values().map(Vec::len).max().unwrap_or(0);
    unreachable.retain(|_, by| by.len() == most);
    let mut causes = Vec::new();
    for (target, by) in unreachable {
        let cause = cause(members, target, &by).await;
        let address = |node: &usize| members.get(*node).map(|node| node.address.to_string());
        let first = by.first().and_then(address).unwrap_or_default();
        let who = match by.len() {
            1 => first,
            count => format!("{first} and {} more", count - 1),
        };
        let target = address(&target).unwrap_or_default();
        causes.push((cause, format!("  {who} cannot connect to {target}: ")));
    }
    // If any connection has a specific cause (`Ok`), omit the generic advice (`Err`) for the
    // others. A broken link is listed once per direction, and often only one direction reveals the
    // cause.
    let found = causes.iter().any(|(cause, _)| cause.is_ok());
    let lines = causes.into_iter().filter_map(|(cause, who)| match cause {
        Ok(cause) => Some(who + &cause),
        Err(guess) => (!found).then(|| who + &guess),
    });
    let lines: Vec<String> = lines.collect();
    format!(
        "Some nodes cannot connect over the cluster bus:\n{}",
        lines.join("\n")
    )
}

/// Determines why the nodes at the indices `by` cannot reach the node at index `target`. Returns
/// `Ok` with a specific cause, or `Err` with generic advice if no cause was found.
async fn cause(members: &mut [Member], target: usize, by: &[usize]) -> Result<String, String> {
    let node = members.get(target).ok_or_else(String::new)?;
    let (ip, port) = (node.ip, node.bus_port());
    let announced = node.myself().map(|line| line.ip.as_str().to_owned());
    match timeout(CONNECT_MAX, TcpStream::connect((ip, port))).await {
        Ok(Ok(_)) => {}
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {
            return Ok(format!(
                "connection refused on cluster bus port {port} of {ip}. If the node runs in a \
                 container, publish this port too"
            ));
        }
        _ => {
            return Ok(format!(
                "cluster bus port {port} of {ip} is unreachable. Check that the firewall allows \
                 all nodes to connect to it"
            ));
        }
    }
    if let Some((name, theirs, ours)) = difference(members, target, by).await {
        return Ok(format!(
            "{name} is '{theirs}' on this node, but '{ours}' on the connecting node"
        ));
    }
    let announced = announced.filter(|text| !text.is_empty() && *text != ip.to_string());
    if let Some(announced) = announced {
        return Ok(format!(
            "the node announces {announced} (cluster-announce-ip), but was reached at {ip}"
        ));
    }
    Err(format!(
        "cluster bus port {port} of {ip} is reachable from here. Check for a firewall between the \
         nodes and for mismatched secrets (cluster-auth-secret) or certificates, and read the \
         server logs"
    ))
}

/// Looks for a cluster bus option (see [`BUS_OPTIONS`]) that differs between node `target` and node
/// `by[0]`. Returns `(option name, value on target, value on by[0])` for the first difference.
async fn difference(
    members: &mut [Member],
    target: usize,
    by: &[usize],
) -> Option<(&'static str, String, String)> {
    let other = by.first().copied()?;
    for name in BUS_OPTIONS {
        // If a node does not support the option, use an empty string as its value.
        let theirs = members.get_mut(target)?.option(name).await;
        let ours = members.get_mut(other)?.option(name).await;
        let (theirs, ours) = (theirs.unwrap_or_default(), ours.unwrap_or_default());
        if theirs != ours {
            return Some((name, theirs, ours));
        }
    }
    None
}
