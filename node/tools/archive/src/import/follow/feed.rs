//! The [`Reader`] that replicates every primary of the source, and its waiting events.

use core::time::Duration;
use std::collections::VecDeque;

use shoal_slots::Address;

use super::Stop;
use crate::connection::Connection;
use crate::error::Error;
use crate::event::ReadEvent;
use crate::import::Servers;
use crate::import::check::psync_error;
use crate::io::Io;
use crate::link::{Link, LinkError};
use crate::reader::{Flow, ReadConfig, Reader};

/// The interval between the marks of a primary, which is the usual delay of a deletion.
const MARK_INTERVAL: Duration = Duration::from_millis(50);
/// The number of groups of events that may wait for the session. Beyond that, the reader pauses,
/// and the source buffers its streams.
const GROUPS_MAX: usize = 4;

pub(super) struct Feed {
    reader: Reader,
    /// Each group has the events of at most one read from each primary.
    groups: VecDeque<Vec<ReadEvent>>,
}

impl Feed {
    /// Starts to replicate `source`. `io` is the handle for the source.
    pub(super) async fn open(io: &Io, source: &Servers) -> Result<Self, Stop> {
        let node = source.first_node();
        let mut config = ReadConfig::new(node.clone());
        config.mark_interval = MARK_INTERVAL;
        config.follows_primary = false;
        config.is_restricted = source.slots().covered() > 0 && denies_cluster_nodes(io, node).await;
        config.capture.keep_parts = true;
        config.capture.keep_extended_streams = true;
        config.capture.keep_module_values = true;
        Ok(Self {
            reader: Reader::open(io, config).await.map_err(failure)?,
            groups: VecDeque::new(),
        })
    }

    /// Returns the address of a standalone source.
    pub(super) const fn server(&self) -> &Address {
        &self.reader.config.node
    }

    /// Makes the reader continue at the new address of a standalone source.
    pub(super) fn relocate(&mut self, server: Address) {
        self.reader.relocate(server);
    }

    /// Advances the reader. Must be called at each poll of the task, to keep the streams alive.
    pub(super) fn fill(&mut self) -> Result<(), Stop> {
        let flow = match self.groups.len() < GROUPS_MAX {
            true => Flow::Open,
            false => Flow::Paused,
        };
        self.reader.probe(flow).map_err(failure)?;
        let mut group = Vec::new();
        while let Some(event) = self.reader.next(flow).map_err(failure)? {
            group.push(event);
        }
        if !group.is_empty() {
            self.groups.push_back(group);
        }
        Ok(())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    pub(super) fn pop(&mut self) -> Option<Vec<ReadEvent>> {
        self.groups.pop_front()
    }
}

async fn denies_cluster_nodes(io: &Io, node: &Address) -> bool {
    let mut link = Connection::open(io, node);
    let reply = link.request(&["CLUSTER", "NODES"]).await;
    matches!(reply, Err(LinkError::Refused(_)))
}

fn failure(error: Error) -> Stop {
    match error {
        Error::Refused(node, why) => refusal(&node, &why),
        error => Stop::Restart(format!("Cannot read the source {error}")),
    }
}

/// Returns the error for a failure of the reader that a retry would not cure.
pub(super) fn refusal(node: &Address, why: &str) -> Stop {
    let text = why.to_ascii_lowercase();
    Stop::Fail(match text.contains("sync") || text.contains("replconf") {
        true => psync_error(node, why),
        false => format!("Cannot follow the source {node}: {why}"),
    })
}
