//! Diagnoses why nodes cannot connect to each other. The cluster bus has its own port, so it can be
//! unreachable even though every node answers clients.

use core::time::Duration;
use std::io::ErrorKind;

use shoal_slots::{Address, Instant};

use crate::cluster::Node;
use crate::error::Error;
use crate::io::{Effect, Io};

/// A diagnosis is reported if no further pair of nodes has connected for this long. Nodes that can
/// reach each other need only a tenth of this time.
const STALL_TIMEOUT: Duration = Duration::from_secs(2);
/// The options that must be equal on all nodes for the cluster bus to work.
const BUS_OPTIONS: [&str; 3] = ["tls-cluster", "cluster-name", "cluster-auth"];

/// Follows the progress of nodes that connect to each other.
#[derive(Default)]
pub(crate) struct BusWatch {
    /// When the wait began. `None` while all nodes are connected.
    since: Option<Instant>,
    /// The fewest missing connections so far, and when that number was reached.
    best: Option<(usize, Instant)>,
    is_explained: bool,
}

impl BusWatch {
    pub(crate) const fn is_waiting(&self) -> bool {
        self.since.is_some()
    }

    /// Reports a diagnosis as soon as progress stalls, so that the operator can fix the cause in
    /// time. Fails with the diagnosis after `timeout`.
    pub(crate) async fn check(
        &mut self,
        io: &Io,
        nodes: &[&Node],
        timeout: Duration,
    ) -> Result<(), Error> {
        let missing = nodes.iter().map(|it| cut_off_from(nodes, it).len()).sum();
        if missing == 0 {
            *self = Self::default();
            return Ok(());
        }
        let now = io.now();
        if now.since(*self.since.get_or_insert(now)) >= timeout {
            return Err(Error::Failed(explain(io, nodes).await));
        }
        match self.best.filter(|(fewest, _)| *fewest <= missing) {
            None => self.best = Some((missing, now)),
            Some((_, at)) if now.since(at) > STALL_TIMEOUT && !self.is_explained => {
                self.is_explained = true;
                let retrying = format!("Retrying for up to {} s ...", timeout.as_secs());
                for text in [explain(io, nodes).await, retrying] {
                    io.perform(Effect::Notice(text)).await;
                }
            }
            Some(_) => {}
        }
        Ok(())
    }
}

/// Returns `true` if `node` lists `target` as connected and healthy.
pub(super) fn is_connected(node: &Node, target: &Node) -> bool {
    let peer = node.status.view.get(&target.id);
    peer.is_some_and(|peer| peer.is_connected && !peer.is_down)
}

/// Returns those of `nodes` that are not connected to `target`.
fn cut_off_from<'a>(nodes: &[&'a Node], target: &Node) -> Vec<&'a Node> {
    let nodes = nodes.iter().copied();
    nodes.filter(|node| !is_connected(node, target)).collect()
}

/// Returns a message that explains why some of `nodes` are not connected over the cluster bus.
async fn explain(io: &Io, nodes: &[&Node]) -> String {
    let mut targets = Vec::from_iter(nodes.iter().map(|it| (*it, cut_off_from(nodes, it))));
    // Keep only the nodes that the largest number of peers cannot reach. Problems with those nodes
    // probably explain the other missing connections too.
    let most = targets.iter().map(|(_, by)| by.len()).max();
    targets.retain(|(_, by)| Some(by.len()) == most);
    let (mut causes, mut guesses) = (String::new(), String::new());
    for (target, by) in targets {
        let who = match by.len() {
            1 => by[0].address.to_string(),
            count => format!("{} and {} more", by[0].address, count - 1),
        };
        let subject = format!("\n  {who} cannot connect to {}: ", target.address);
        match cause(io, target, by[0]).await {
            Ok(cause) => causes += &(subject + &cause),
            Err(guess) => guesses += &(subject + &guess),
        }
    }
    // If any connection has a specific cause, omit the generic advice for the others. A broken link
    // is listed once per direction, and often only one direction reveals the cause.
    let lines = if causes.is_empty() { guesses } else { causes };
    format!("Some nodes cannot connect over the cluster bus:{lines}")
}

/// Determines why `node` cannot reach `target`. Returns `Ok` with a specific cause, or `Err` with
/// generic advice if no cause was found.
async fn cause(io: &Io, target: &Node, node: &Node) -> Result<String, String> {
    let (ip, port) = (target.host(), target.bus_port);
    let probe = io.probe(&Address::new(ip, port)).await;
    // If a node does not support an option, its value is an empty string.
    let values = |name| [target, node].map(|it| it.status.option(name).unwrap_or_default());
    let mut options = BUS_OPTIONS.into_iter().map(|name| (name, values(name)));
    let difference = options.find(|(_, [theirs, ours])| theirs != ours);
    let announced = &target.status.view[&target.id].address.host;
    Ok(match (probe.map_err(|error| error.kind()), difference) {
        (Err(ErrorKind::ConnectionRefused), _) => format!(
            "connection refused on cluster bus port {port} of {ip}. If the node runs in a \
             container, publish this port too"
        ),
        (Err(_), _) => format!(
            "cluster bus port {port} of {ip} is unreachable. Check that the firewall allows all \
             nodes to connect to it"
        ),
        (_, Some((name, [theirs, ours]))) => {
            format!("{name} is '{theirs}' on this node, but '{ours}' on the connecting node")
        }
        _ if !announced.is_empty() && announced != ip => {
            format!("the node announces {announced} (cluster-announce-ip), but was reached at {ip}")
        }
        _ => Err(format!(
            "cluster bus port {port} of {ip} is reachable from here. Check for a firewall between \
             the nodes and for mismatched secrets (cluster-auth-secret) or certificates, and read \
             the server logs"
        ))?,
    })
}
