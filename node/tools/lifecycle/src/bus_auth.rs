//! Turns on the authentication of an unmanaged cluster's bus, and gives its secret to new nodes.
//!
//! A node stores the options that it gets this way, unless its configuration has a secret of its own.

use shoal_observer::Info;
use shoal_resp::Frame;

use crate::cluster::Node;
use crate::error::{Error, refuse};
use crate::io::{Effect, Io, Request};

const MODE: &str = "cluster-auth";
const SECRET: &str = "cluster-auth-secret";
const OTHER_SECRET: &str = "cluster-auth-other-secret";
/// The number of times that a secret is passed on, if concurrent creations keep replacing it.
const ATTEMPTS: usize = 5;

/// The secret of a new cluster's bus. `Debug` omits it.
#[derive(Clone, Eq, PartialEq)]
pub struct BusSecret(Vec<u8>);

impl BusSecret {
    /// Creates a secret from random bytes.
    #[must_use]
    pub fn new(random: [u8; 32]) -> Self {
        Self(String::from_iter(random.map(|byte| format!("{byte:02x}"))).into())
    }
}

impl core::fmt::Debug for BusSecret {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("BusSecret(..)")
    }
}

/// Gives the `nodes` of a creation one secret: the one that some of them require already, or else
/// `secret`, if none of them is in a cluster and all can keep it.
pub(crate) async fn secure(io: &Io, nodes: &[&Node], secret: &BusSecret) -> Result<(), Error> {
    if nodes.iter().any(|node| requires_secret(node)) {
        return share(io, nodes, nodes).await;
    }
    // A managed node has the secret in its file.
    let is_fresh =
        |node: &&Node| node.is_alone() && node.slots.is_empty() && !node.status.is_managed;
    // Concurrent creations choose the same node, and then pass on whichever secret it has.
    let first = nodes.iter().min_by_key(|node| node.id);
    let Some(first) = first.filter(|_| nodes.iter().all(is_fresh)) else {
        return Ok(());
    };
    for node in nodes {
        if let Some(reason) = obstacle(io, node).await? {
            let text = format!("Note: the cluster bus is not authenticated, because {reason}.");
            io.perform(Effect::Notice(text)).await;
            return Ok(());
        }
    }
    io.query(require(first, &secret.0)).await?;
    pass_on(io, first, nodes).await?;
    let text = "The cluster bus is authenticated. Add nodes with shoal's commands, which pass \
                on the secret.";
    io.perform(Effect::Notice(text.into())).await;
    Ok(())
}

/// Gives the secret that `members` require, if any, to those of `new` that lack one.
pub(crate) async fn share(io: &Io, members: &[&Node], new: &[&Node]) -> Result<(), Error> {
    let sources = members.iter().filter(|node| requires_secret(node));
    let source = sources.min_by_key(|node| (node.is_alone(), node.id));
    let recipients = Vec::from_iter(new.iter().copied().filter(|node| lacks_secret(node)));
    let Some(source) = source.filter(|_| !recipients.is_empty()) else {
        return Ok(());
    };
    for node in &recipients {
        if let Some(reason) = obstacle(io, node).await? {
            refuse!(
                "The cluster bus requires a secret, but {reason}. Give a Shoal node 'cluster-auth \
                 require' and the cluster-auth-secret of {} in its file. For another server, first \
                 run: shoal call {} CONFIG SET cluster-auth off",
                source.name(),
                source.address
            );
        }
    }
    pass_on(io, source, &recipients).await
}

/// Deletes the stored secret of a `node` that has left its cluster, so that it can join another one.
pub(crate) async fn withdraw(io: &Io, node: &Node) {
    if !requires_secret(node) {
        return;
    }
    let withdrawal = async {
        let replies = (io.query(Request::to(&node.address).with("INFO server"))).await?;
        if Info::from(&replies[0]).get("cluster_auth_file").is_some() {
            let args = [MODE, "off", SECRET, "", OTHER_SECRET, ""];
            (io.query(Request::to(&node.address).with_args("CONFIG SET", args))).await?;
        }
        Ok::<_, Error>(())
    };
    if let Err(error) = withdrawal.await {
        let text = format!(
            "{} keeps the secret of the cluster bus: {error}",
            node.name()
        );
        io.perform(Effect::Notice(text)).await;
    }
}

/// Returns whether `node` is in no cluster, and does not authenticate its bus.
pub(crate) fn lacks_secret(node: &Node) -> bool {
    node.is_alone() && (!node.status.is_shoal || node.status.option(MODE) == Some("off"))
}

/// A managed node does not reveal its secret, which a new member has in its file.
pub(crate) fn requires_secret(node: &Node) -> bool {
    !node.status.is_managed && node.status.option(MODE) == Some("require")
}

/// Returns the reason why `node` would not keep a secret across a restart, if there is one.
async fn obstacle(io: &Io, node: &Node) -> Result<Option<String>, Error> {
    let request = Request::to(&node.address).with("INFO server");
    let info = Info::from(&io.query(request).await?[0]);
    let reason = if !node.status.is_shoal {
        "does not run Shoal"
    } else if info.get("cluster_auth_file").is_none() {
        "runs an earlier release, or has a cluster-auth-secret in its configuration"
    } else if node.status.option(MODE) != Some("off") {
        "has another cluster-auth, or does not permit CONFIG GET"
    } else {
        return Ok(None);
    };
    Ok(Some(format!("{} {reason}", node.name())))
}

async fn pass_on(io: &Io, source: &Node, nodes: &[&Node]) -> Result<(), Error> {
    for _ in 0..ATTEMPTS {
        let secret = read(io, source, SECRET).await?;
        let others = nodes.iter().filter(|node| node.id != source.id);
        let requests = others.map(|node| require(node, &secret)).collect();
        for replies in io.exchange(requests).await {
            replies?.remove(0)?;
        }
        if read(io, source, SECRET).await? == secret {
            return Ok(());
        }
    }
    refuse!("Something keeps changing the {SECRET} of {}", source.name())
}

async fn read(io: &Io, node: &Node, option: &str) -> Result<Vec<u8>, Error> {
    let request = Request::to(&node.address).with_args("CONFIG GET", [option]);
    let replies = io.query(request).await?;
    let mut values = replies.iter().filter_map(Frame::as_pairs).flatten();
    let value = values.find_map(|(_, value)| value.as_bytes());
    Ok(value.unwrap_or_default().into())
}

fn require(node: &Node, secret: &[u8]) -> Request {
    let args = [SECRET.as_bytes(), secret, MODE.as_bytes(), b"require"];
    Request::to(&node.address).with_args("CONFIG SET", args)
}
