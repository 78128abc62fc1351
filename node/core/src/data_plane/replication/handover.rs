//! The `FAILOVER` command, with which a standalone primary swaps roles with a replica.
//!
//! Writes are paused until the replica has acknowledged the whole stream. This node then becomes
//! its replica and sends `PSYNC … FAILOVER`. The shard has no primary until the target accepts. If
//! the target refuses, this node becomes the primary again. No write is lost either way.

use core::fmt;

use shoal_replication::{Primary, ReplicaStage};
use shoal_slots::Instant;

use crate::data_plane::base::{Followup, LogLevel, Outbox, Target};
use crate::data_plane::clients::{Clients, replica_address};

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

/// The `TIMEOUT` and `FORCE` options of `FAILOVER`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FailoverTimeout {
    pub(crate) until: Instant,
    /// Whether to fail over at the deadline even if the replica lags, instead of aborting.
    pub(crate) force: bool,
}

/// The state of a `FAILOVER`.
#[derive(Debug, Default)]
pub(crate) enum Handover {
    #[default]
    None,
    /// Waiting for the replica named in `FAILOVER TO`, or else for any replica, to acknowledge the
    /// whole replication stream.
    Waiting {
        target: Option<Target>,
        timeout: Option<FailoverTimeout>,
    },
    /// This node has become a replica of the target, and waits for it to accept `PSYNC … FAILOVER`.
    Offered(Target),
}

impl Handover {
    /// Returns the value of `master_failover_state` in `INFO`.
    pub(crate) const fn as_str(&self) -> &'static str {
        match self {
            Self::None => "no-failover",
            Self::Waiting { .. } => "waiting-for-sync",
            Self::Offered(_) => "failover-in-progress",
        }
    }

    pub(crate) const fn is_active(&self) -> bool {
        !matches!(self, Self::None)
    }

    /// Returns whether the failover is waiting for a replica to catch up.
    pub(crate) const fn is_waiting(&self) -> bool {
        matches!(self, Self::Waiting { .. })
    }

    /// Returns whether the next `PSYNC` must carry the `FAILOVER` option.
    pub(crate) const fn is_offered(&self) -> bool {
        matches!(self, Self::Offered(_))
    }

    /// Returns the deadline for the replica to catch up.
    pub(crate) const fn due(&self) -> Option<Instant> {
        match self {
            Self::Waiting {
                timeout: Some(timeout),
                ..
            } => Some(timeout.until),
            _ => None,
        }
    }

    /// Pauses writes and starts a failover to `target`, or to any replica.
    pub(crate) fn begin(
        &mut self,
        target: Option<Target>,
        timeout: Option<FailoverTimeout>,
        outbox: &mut Outbox,
    ) {
        let text = match &target {
            Some(target) => format!("FAILOVER requested to {target}."),
            None => "FAILOVER requested to any replica.".to_owned(),
        };
        outbox.log(LogLevel::Notice, text);
        *self = Self::Waiting { target, timeout };
        outbox.then(Followup::HoldWrites(true));
    }

    /// Advances a `FAILOVER` that is waiting for a replica to catch up. `synced` lists the replicas
    /// that have caught up.
    ///
    /// The failover starts once its target replica is in `synced`. If the timeout passes first, the
    /// failover is aborted. With `FORCE`, the timeout starts the failover instead.
    pub(crate) fn advance(
        &mut self,
        synced: impl IntoIterator<Item = Target>,
        outbox: &mut Outbox,
    ) {
        let Self::Waiting { target, timeout } = self else {
            return;
        };
        // A client that only captures the stream has no listening port, and cannot take over.
        let wanted = |synced: &Target| target.as_ref().map_or(synced.port != 0, |it| it == synced);
        if let Some(synced) = synced.into_iter().find(wanted) {
            let text = format!("Failover target {synced} is synced, failing over.");
            return self.offer(synced, text, outbox);
        }
        let Some(timeout) = timeout.filter(|timeout| timeout.until <= outbox.now.instant) else {
            return;
        };
        match target.take_if(|_| timeout.force) {
            Some(target) => {
                let text = format!("FAILOVER to {target} time out exceeded, failing over.");
                self.offer(target, text, outbox);
            }
            None => self.abort("Replica never caught up before timeout", outbox),
        }
    }

    fn offer(&mut self, target: Target, text: String, outbox: &mut Outbox) {
        outbox.log(LogLevel::Notice, text);
        outbox.then(Followup::Follow(target.clone()));
        *self = Self::Offered(target);
    }

    /// Completes or aborts the failover after the target has replied to `PSYNC … FAILOVER`.
    pub(crate) fn note_answer(&mut self, accepted: bool, outbox: &mut Outbox) {
        match self {
            Self::Offered(_) if accepted => self.end(outbox),
            Self::Offered(_) => self.abort("Failover target rejected psync request", outbox),
            _ => {}
        }
    }

    pub(crate) fn abort(&mut self, why: &str, outbox: &mut Outbox) {
        let target = match &*self {
            Self::None => None,
            Self::Waiting { target, .. } => target.as_ref(),
            Self::Offered(target) => Some(target),
        };
        let target = target.map_or_else(|| "any replica".to_owned(), Target::to_string);
        let text = format!("FAILOVER to {target} aborted: {why}");
        outbox.log(LogLevel::Notice, text);
        if self.is_offered() {
            outbox.then(Followup::BecomePrimary);
        }
        self.end(outbox);
    }

    fn end(&mut self, outbox: &mut Outbox) {
        *self = Self::None;
        outbox.then(Followup::HoldWrites(false));
    }
}

/// Returns the addresses of the replicas that have acknowledged the whole stream.
pub(crate) fn synced_replicas(
    primary: &Primary,
    clients: &Clients,
) -> impl Iterator<Item = Target> {
    primary
        .replicas()
        .filter(|info| info.stage == ReplicaStage::Online && info.acked == primary.offset())
        .map(|info| Target {
            host: replica_address(clients, &info),
            port: info.port,
        })
}

#[cfg(test)]
mod tests {
    use shoal_slots::Now;

    use super::*;

    fn wanted(outbox: &mut Outbox) -> Vec<String> {
        let followups = core::iter::from_fn(|| outbox.next_followup());
        followups.map(|followup| format!("{followup:?}")).collect()
    }

    #[test]
    fn failover_to_any_replica_skips_one_without_a_listening_port() {
        let (mut outbox, mut handover) = (Outbox::new(Now::default()), Handover::default());
        let target = |port| Target {
            host: "h".to_owned(),
            port,
        };
        handover.begin(None, None, &mut outbox);
        handover.advance([target(0)], &mut outbox);
        assert!(handover.is_waiting());
        handover.advance([target(0), target(1)], &mut outbox);
        assert!(matches!(
            handover,
            Handover::Offered(Target { port: 1, .. })
        ));
    }

    #[test]
    fn failover_rejected_by_target_restores_primary_role_and_resumes_writes() {
        let mut outbox = Outbox::new(Now::default());
        let mut handover = Handover::default();
        let target = |port| Target {
            host: "h".to_owned(),
            port,
        };
        handover.begin(Some(target(1)), None, &mut outbox);
        handover.advance(vec![target(2)], &mut outbox);
        assert_eq!(wanted(&mut outbox), ["HoldWrites(true)"]);
        handover.advance(vec![target(2), target(1)], &mut outbox);
        assert!(handover.is_offered());
        assert_eq!(
            wanted(&mut outbox).len(),
            1,
            "one follow-up, to replicate from the target"
        );
        handover.note_answer(false, &mut outbox);
        assert!(!handover.is_active());
        assert_eq!(wanted(&mut outbox), ["BecomePrimary", "HoldWrites(false)"]);
    }
}
