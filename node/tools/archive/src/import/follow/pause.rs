//! Pauses the source's writes, so that it acknowledges none that the target lacks.
//!
//! An attempt to cut over takes a *brief* pause, which ends by itself. That needs no
//! `CLIENT UNPAUSE`, which would also end an operator's pause, and it is harmless if this process
//! dies. The *lasting* pause directly precedes the switch. It must outlast the import, because the
//! source executes all postponed writes when a pause ends.

use core::time::Duration;
use std::collections::BTreeSet;

use shoal_observer::Info;
use shoal_slots::Address;

use crate::connection::Connection;
use crate::import::servers::Servers;
use crate::io::Io;
use crate::link::{Link, LinkError};

pub(super) const BRIEF: [&str; 4] = ["CLIENT", "PAUSE", "1000", "WRITE"];
/// A pause of ten years, because the command has no form without a timeout.
const LASTING: [&str; 4] = ["CLIENT", "PAUSE", "315360000000", "WRITE"];
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The nodes of the source that may have received the lasting pause.
#[derive(Default)]
pub(super) struct PausedNodes(BTreeSet<Address>);

impl PausedNodes {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Gives `node` the lasting pause. `io` is the handle for the source.
    pub(super) async fn add(&mut self, io: &Io, node: &Address) -> Result<(), LinkError> {
        // The node may execute the command although its reply does not arrive.
        self.0.insert(node.clone());
        let result = request(io, node, &LASTING).await;
        if let Err(LinkError::Refused(_)) = result {
            self.0.remove(node);
        }
        result
    }

    /// Ends the pauses. Warns of each node that may stay paused.
    pub(super) async fn resume(&mut self, io: &Io) {
        while let Some(node) = self.0.first() {
            if let Err(failure) = request(io, node, &["CLIENT", "UNPAUSE"]).await {
                io.warn(format!(
                    "Cannot resume the writes of the source {node}: {failure}. If that node still \
                     runs, send it CLIENT UNPAUSE"
                ));
            }
            self.0.pop_first();
        }
    }
}

/// Returns the replicas that a failover of `source` could promote.
pub(super) fn successors(source: &Servers, has_sentinels: bool) -> BTreeSet<Address> {
    let mut nodes = source.members();
    for (primary, info) in source.nodes() {
        nodes.remove(primary);
        nodes.extend(
            info.replicas()
                .filter(|_| has_sentinels)
                .filter_map(|line| {
                    // A reader of the stream, such as this import, has the port 0.
                    let port = Info::subfield(line, "port")?.parse().ok()?;
                    (port != 0).then_some(Address::new(Info::subfield(line, "ip")?, port))
                }),
        );
    }
    nodes
}

async fn request(io: &Io, node: &Address, args: &[&str]) -> Result<(), LinkError> {
    let mut link = Connection::open(io, node);
    link.timeout = REQUEST_TIMEOUT;
    link.request(args).await.map(drop)
}
