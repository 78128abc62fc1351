//! Waits until a failover cannot lose the writes.
//!
//! `WAIT` covers only the writes of its own connection, and counts tools as replicas. The offsets
//! in `INFO` have neither fault.

use core::time::Duration;
use std::collections::BTreeMap;

use super::Writer;
use super::report::{Replica, Report};
use crate::error::{Error, Result};
use crate::target::Target;

/// The time in which a replica that has disconnected returns, or becomes known as the new primary.
const DEPARTURE_GRACE: Duration = Duration::from_secs(3);
/// The wait after which a lagging replica is reported.
const NOTICE_DELAY: Duration = Duration::from_secs(5);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(100);

/// The replication offset of each primary at one moment.
#[derive(Debug)]
pub struct Checkpoint(BTreeMap<String, u64>);

impl Checkpoint {
    pub(super) fn of(reports: &[Report]) -> Self {
        let offsets = reports.iter().map(|it| (it.identity.clone(), it.offset));
        Self(offsets.collect())
    }

    /// Returns the replicas that lack writes before the checkpoint.
    fn lagging<'a>(&self, reports: &'a [Report]) -> impl Iterator<Item = &'a Replica> {
        reports.iter().flat_map(|report| {
            let goal = self.0.get(&report.identity).copied();
            report.replicas.iter().filter(move |it| it.offset < goal)
        })
    }
}

/// The nodes that had all writes at the end of [`Writer::confirm`].
pub(super) struct Holders {
    primaries: Checkpoint,
    /// The offset of each replica, by its address.
    replicas: BTreeMap<String, u64>,
}

impl Writer {
    /// Must directly follow [`Self::confirm`], which leaves only replicas without an offset behind.
    pub(super) fn holders(&self) -> Holders {
        let reports = self.watch.reports();
        let replicas = (reports.iter().flat_map(|report| &report.replicas))
            .filter_map(|replica| Some((replica.address.clone(), replica.offset?)));
        Holders {
            primaries: Checkpoint::of(reports),
            replicas: replicas.collect(),
        }
    }

    /// Returns whether each primary of the last [`Self::check`] is among `holders`.
    pub(super) fn is_served_by(&self, holders: &Holders) -> bool {
        let reports = self.watch.reports();
        reports.len() == holders.primaries.0.len()
            && reports.iter().all(|report| {
                // A replica that has restarted without its data has a lower offset.
                let confirmed =
                    (report.address.as_ref()).and_then(|address| holders.replicas.get(address));
                holders.primaries.0.contains_key(&report.identity)
                    || confirmed.is_some_and(|offset| report.offset >= *offset)
            })
    }

    /// Waits until the connected replicas have all writes, and then acts like [`Self::check`].
    /// Fails if a replica stays online without progress.
    pub async fn confirm(&mut self) -> Result<()> {
        self.sweep_own().await?;
        // The addition lets the default `repl-timeout` disconnect a dead replica first.
        let timeout = self.config.timeout.saturating_add(NOTICE_DELAY);
        let goal = self.check().await?;
        let (mut before, mut deadline) = (None, self.io.now() + timeout);
        while let Some(replica) = self.await_checkpoint(&goal, NOTICE_DELAY).await? {
            let lagging = goal.lagging(self.watch.reports());
            let offsets = Vec::from_iter(lagging.filter_map(|it| it.offset));
            if before.is_none() {
                self.io.notice(format!("Waiting for the replica {replica}"));
            } else if before.as_ref() != Some(&offsets) && !offsets.is_empty() {
                deadline = self.io.now() + timeout;
            } else if self.io.now() > deadline
                && let Some(Replica { address, .. }) = goal
                    .lagging(self.watch.reports())
                    .find(|it| it.offset.is_some())
            {
                let text = format!(
                    "the replica {address} makes no progress, so a failover could lose the copy. \
                     Repair or disconnect that replica, and run the command again"
                );
                return Err(Error::Unavailable(self.config.node.clone(), text));
            } else if self.io.now() > deadline {
                // A full resync can take any time, so its replica counts as disconnected.
                let text = format!("The replica {replica} does not have the data yet");
                self.io.unverified(text);
                break;
            }
            before = Some(offsets);
        }
        Ok(())
    }

    /// Like [`Self::confirm`], but returns a replica that still lacks writes after `patience`.
    pub async fn lagging_replica(&mut self, patience: Duration) -> Result<Option<String>> {
        let goal = self.check().await?;
        self.await_checkpoint(&goal, patience).await
    }

    /// Returns whether the writes before `checkpoint` were safe at the last [`Self::check`].
    #[must_use]
    pub fn is_replicated(&self, checkpoint: &Checkpoint) -> bool {
        let identities = self.watch.reports().iter().map(|it| &it.identity);
        identities.eq(checkpoint.0.keys())
            && !self.watch.has_loss()
            && self.first_lagging(checkpoint).is_none()
    }

    async fn await_checkpoint(
        &mut self,
        goal: &Checkpoint,
        patience: Duration,
    ) -> Result<Option<String>> {
        let start = self.io.now();
        while self.first_lagging(goal).is_some() && self.io.now() - start < patience {
            let waited = self.io.now() - start;
            self.retry(async |it| it.request_acks(waited).await).await?;
            self.check().await?;
        }
        // A replaced primary may be the last node to learn of that.
        self.is_stale = true;
        self.check().await?;
        Ok(self.first_lagging(goal))
    }

    fn first_lagging(&self, goal: &Checkpoint) -> Option<String> {
        let left_at = self.watch.replica_left_at;
        let has_left = left_at.is_some_and(|at| self.io.now() - at < DEPARTURE_GRACE);
        let lagging = goal.lagging(self.watch.reports()).next();
        (lagging.map(|it| it.address.clone()))
            .or_else(|| has_left.then(|| "that has disconnected".into()))
    }
}

impl Target {
    /// Waits a few seconds for the connected replicas, and reports one that still lacks writes.
    pub(crate) async fn await_replicas(&mut self) -> Result<()> {
        if let Some(replica) = self.lagging_replica(NOTICE_DELAY).await? {
            let text = format!("Warning: the replica {replica} does not have the data yet");
            self.io().notice(text);
        }
        Ok(())
    }

    /// Returns a replica that still lacks writes after `patience`. Fails if a primary has changed.
    pub(crate) async fn lagging_replica(&mut self, patience: Duration) -> Result<Option<String>> {
        let mut reports = self.reports().await?;
        let (goal, start) = (Checkpoint::of(&reports), self.io().now());
        loop {
            let lagging = goal.lagging(&reports).next().map(|it| it.address.clone());
            let waited = self.io().now() - start;
            if lagging.is_none() || waited >= patience {
                return self.check_unchanged().await.map(|()| lagging);
            }
            self.request_acks(waited).await?;
            reports = self.reports().await?;
        }
    }

    /// Makes the replicas acknowledge their offsets, which they otherwise do once per second. Pauses
    /// first, in proportion to the time `waited` so far.
    async fn request_acks(&mut self, waited: Duration) -> Result<()> {
        self.io().sleep((waited / 4).min(POLL_INTERVAL_MAX)).await;
        // Only a `WAIT` that blocks asks the replicas.
        self.broadcast(&[b"WAIT", b"1000000", b"2"]).await.map(drop)
    }
}
