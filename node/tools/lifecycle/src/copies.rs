//! The last check before a step that deletes a copy of a shard's data.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use shoal_observer::Info;

use crate::cluster::{Cluster, Node};
use crate::error::{Error, refuse};
use crate::io::{Io, Request, Wait};
use crate::planner::member;
use crate::status::is_synced;
use crate::step::Step;

/// The maximum age of the evidence that a shard can spare a node.
const EVIDENCE_AGE_MAX: Duration = Duration::from_secs(2);
/// The longest wait for a remaining replica to reach the offset that its primary had in the survey.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// The copies that a survey has found.
pub(crate) struct Copies<'a> {
    pub(crate) io: &'a Io,
    pub(crate) cluster: &'a Cluster,
}

impl Copies<'_> {
    /// Like [`Self::confirm`], for the steps of a goal. A forced plan may leave a shard without a
    /// running primary, so only the removal of a running node needs the other copies.
    ///
    /// Also checks that each node that loses its data is still the surveyed process. A driver that
    /// keeps its connections then sends the step to that process, or fails.
    pub(crate) async fn confirm_targets(&self, steps: &[Step]) -> Result<(), Error> {
        for step in steps {
            if let Step::Reset(name) | Step::Replicate { replica: name, .. } = step
                && let Some(node) = self.cluster.node(name.id)
            {
                if matches!(step, Step::Reset(_)) && self.cluster.current_primary_of(node).is_up() {
                    self.confirm(&[step]).await?;
                }
                let request = Request::to(&node.address).with("INFO");
                let info = Info::from(&self.io.query(request).await?[0]);
                if info.get("run_id").unwrap_or_default() != node.run_id() {
                    let text = format!("Another process replies at {name} than in the survey");
                    return Err(Error::Failed(text));
                }
            }
        }
        Ok(())
    }

    /// Checks that the shards that lose a member still have the copies that the survey has found. A
    /// survey can take seconds, which is enough for a primary to fail.
    pub(crate) async fn confirm(&self, steps: &[&Step]) -> Result<(), Error> {
        let (mut copies, mut leaving) = (BTreeMap::new(), BTreeSet::new());
        for step in steps {
            if let Step::Replicate { replica: name, .. }
            | Step::Detach(name)
            | Step::Reset(name)
            | Step::Forget(name) = step
                && let primary = self
                    .cluster
                    .current_primary_of(member(self.cluster, name.id)?)
                && !primary.slots.is_empty()
            {
                let replicas = self.cluster.replicas_of(primary.id);
                let shard = replicas.filter(|it| it.is_synced()).chain([primary]);
                copies.extend(shard.map(|it| (it.id, it)));
                leaving.insert(name.id);
            }
        }
        if copies.is_empty() {
            return Ok(());
        }
        let copies = Vec::from_iter(copies.into_values());
        let mut wait = Wait::new(self.io, CATCH_UP_TIMEOUT);
        loop {
            // A link counts as up while it is stalled, and while the replica catches up after a resync.
            let lags = |(node, offset): &(&&Node, u64)| {
                let primary = self.cluster.primary_of(node);
                !leaving.contains(&node.id) && *offset < primary.offset()
            };
            let offsets = self.read_offsets(&copies).await?;
            let Some((node, _)) = copies.iter().zip(offsets).find(lags) else {
                return Ok(());
            };
            let text = format!("Waiting for {} to catch up with its primary", node.name());
            wait.pause(text).await?;
        }
    }

    /// Returns the replication offset of each node. Fails unless all still have their surveyed roles.
    async fn read_offsets(&self, nodes: &[&Node]) -> Result<Vec<u64>, Error> {
        let request = |it: &&Node| Request::to(&it.address).with("INFO");
        let (began, mut offsets) = (self.io.now(), Vec::new());
        let responses = self.io.exchange(nodes.iter().map(request).collect()).await;
        for (node, response) in nodes.iter().zip(responses) {
            let info = Info::from(&response?.remove(0)?);
            let has_role = match node.primary {
                None => info.get("role") == Some("master"),
                Some(_) => is_synced(&info),
            };
            if !has_role || info.get("run_id").unwrap_or_default() != node.run_id() {
                let text = format!("The shard of {} has changed since the survey", node.name());
                return Err(Error::Failed(text));
            }
            offsets.push(info.number("master_repl_offset").unwrap_or(0));
        }
        match self.io.now().since(began) <= EVIDENCE_AGE_MAX {
            true => Ok(offsets),
            false => Err(Error::Failed(
                "The nodes reply too slowly to show that a shard can spare a member".into(),
            )),
        }
    }
}

/// Fails if `node` is a replica with keys that do not come from the history of its running primary.
/// That primary may have restarted with less data.
pub(crate) fn check_primary_has_keys_of(cluster: &Cluster, node: &Node) -> Result<(), Error> {
    let primary = cluster.primary_of(node);
    let (own, (previous, end)) = (&node.status.replid, &primary.status.previous);
    let is_covered = *own == primary.status.replid || own == previous && node.offset() < *end;
    if node.keys() > 0 && !node.is_synced() && primary.is_up() && !is_covered {
        refuse!(
            "{} has {} keys that its primary {} may lack. Wait until it has synchronized, or run \
             shoal doctor. To remove it anyway, run SHUTDOWN SAVE on it, which leaves its keys \
             in a file",
            node.name(),
            node.keys(),
            primary.name()
        );
    }
    Ok(())
}
