//! Cuts a primary off from the cluster while a client writes to it, and counts the lost writes.
//!
//! Blocking traffic between local processes needs privileges, so the two sides of the partition run
//! in turn instead. The primary runs first, without its replication links, while all other nodes
//! are paused. Then the primary is paused, and the others run until they have replaced it.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::nodes::{Node, Nodes, State};

/// The number of writes before the cut.
const WRITES_BEFORE: u64 = 100;
/// The time for which the client writes to the isolated primary. It is shorter than the default
/// timeouts, so that the paused nodes are neither suspected nor removed from a sync set.
const DURATION: Duration = Duration::from_millis(500);

/// The record of a client that incremented one counter before and during a cut.
pub(super) struct Cut {
    key: String,
    /// The last value of the counter that the primary acknowledged.
    acknowledged: u64,
}

impl Cut {
    /// Isolates the primary at `port`, writes to it, and leaves it paused. The counter has the hash
    /// tag `tag`, which must belong to one of the primary's slots.
    pub(super) async fn perform(nodes: &mut Nodes, port: u16, tag: &str) -> Result<Self, String> {
        let running = nodes.0.iter_mut().filter(|it| it.state() == State::Running);
        let (mut primary, mut others): (Vec<_>, Vec<_>) = running.partition(|it| it.port == port);
        let primary = primary.pop().ok_or(format!("{port} is not running"))?;
        let mut cut = Self {
            key: format!("shoal-local:cut:{{{tag}}}"),
            acknowledged: 0,
        };
        primary.query(&["DEL", &cut.key]).await?;
        while cut.acknowledged < WRITES_BEFORE {
            cut.increment(primary).await?;
        }
        others.iter_mut().for_each(|node| node.pause());
        let result = cut.write_in_isolation(primary).await;
        primary.pause();
        others.into_iter().try_for_each(Node::revive)?;
        if result.is_err() {
            primary.revive()?;
        }
        result.map(|()| cut)
    }

    async fn write_in_isolation(&mut self, primary: &mut Node) -> Result<(), String> {
        // Otherwise the sockets would buffer the writes, and deliver them after the pause.
        let close_links = ["CLIENT", "KILL", "TYPE", "replica"];
        primary.query(&close_links).await?;
        let end = Instant::now() + DURATION;
        while Instant::now() < end
            && let Ok(Ok(())) = timeout_at(end, self.increment(primary)).await
        {}
        Ok(())
    }

    async fn increment(&mut self, primary: &mut Node) -> Result<(), String> {
        primary.query(&["INCR", &self.key]).await?;
        self.acknowledged += 1;
        Ok(())
    }

    /// Describes the writes that the primary at `port` has acknowledged.
    pub(super) fn summary(&self, port: u16) -> String {
        format!(
            "{port} acknowledged {WRITES_BEFORE} writes before the cut, and {} in the first {} ms \
             after it",
            self.acknowledged - WRITES_BEFORE,
            DURATION.as_millis()
        )
    }

    /// Reads and deletes the counter on the shard's current primary, and describes the loss.
    pub(super) async fn verdict(
        &self,
        primary: &mut Node,
        is_recommended: bool,
    ) -> Result<String, String> {
        let setup = if is_recommended { " --recommended" } else { "" };
        let value = primary.query(&["GETDEL", &self.key]).await?;
        let total = self.acknowledged;
        // The counter can also include the last write, which got no reply.
        Ok(match total.saturating_sub(value.parse().unwrap_or(0)) {
            0 => format!(
                "no acknowledged write was lost: all {total} are on {}",
                primary.port
            ),
            lost => format!(
                "{lost} of {total} acknowledged writes were lost. To compare, run: shoal local{setup} \
                 --sync-replication"
            ),
        })
    }
}
