//! `FAILOVER`: a primary hands its role to one of its replicas, outside of cluster mode.
//!
//! Writes are held back, so that the end of the stream stands still. As soon as the replica has acknowledged all of it,
//! this node follows that replica and offers its role with `PSYNC … FAILOVER`. A replica that accepts is the primary before we
//! are told; until then there is none, and a refusal makes this node a primary again. Nothing is lost but the time of the pause.

use core::fmt;

use shoal_replication::{Primary, ReplicaStage};
use shoal_slots::Instant;

use super::replica_address;
use crate::data_plane::Clients;
use crate::data_plane::event::LogLevel;
use crate::data_plane::outbox::{Followup, Outbox};

/// A replica, as `FAILOVER TO` names it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Target {
    pub(crate) host: String,
    pub(crate) port: u16,
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

/// Until when the replica may catch up.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Patience {
    pub(crate) until: Instant,
    /// What happens then: it gets the role all the same, or keeps waiting for another chance.
    pub(crate) force: bool,
}

/// How far a handover has come.
#[derive(Debug, Default)]
pub(crate) enum Handover {
    /// There is none.
    #[default]
    None,
    /// The replica, or any of them, is to acknowledge everything.
    Waiting {
        target: Option<Target>,
        patience: Option<Patience>,
    },
    /// Our role is offered to this replica.
    Offered(Target),
}

impl Handover {
    /// The word of `INFO`.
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

    /// Whether it waits for a replica that has everything.
    pub(crate) const fn is_waiting(&self) -> bool {
        matches!(self, Self::Waiting { .. })
    }

    /// Whether the next request for synchronisation offers our role.
    pub(crate) const fn is_offered(&self) -> bool {
        matches!(self, Self::Offered(_))
    }

    /// When a replica's time to catch up is over.
    pub(crate) const fn due(&self) -> Option<Instant> {
        match self {
            Self::Waiting {
                patience: Some(patience),
                ..
            } => Some(patience.until),
            _ => None,
        }
    }

    /// Begins one, to this replica or to any.
    pub(crate) fn begin(
        &mut self,
        target: Option<Target>,
        patience: Option<Patience>,
        outbox: &mut Outbox,
    ) {
        let text = match &target {
            Some(target) => format!("FAILOVER requested to {target}."),
            None => "FAILOVER requested to any replica.".to_owned(),
        };
        outbox.log(LogLevel::Notice, text);
        *self = Self::Waiting { target, patience };
        outbox.then(Followup::HoldWrites(true));
    }

    /// Offers the role to one of the [`synced_replicas`], or handles the timeout.
    pub(crate) fn advance(
        &mut self,
        synced: impl IntoIterator<Item = Target>,
        outbox: &mut Outbox,
    ) {
        let Self::Waiting { target, patience } = self else {
            return;
        };
        let wanted = |synced: &Target| target.as_ref().is_none_or(|target| target == synced);
        if let Some(synced) = synced.into_iter().find(wanted) {
            let text = format!("Failover target {synced} is synced, failing over.");
            return self.offer(synced, text, outbox);
        }
        let Some(patience) = patience.filter(|patience| patience.until <= outbox.now.instant)
        else {
            return;
        };
        match target.take_if(|_| patience.force) {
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

    /// The replica answered: it has our role, or we have it again.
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
    fn a_role_that_is_refused_comes_back() {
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
        assert_eq!(wanted(&mut outbox).len(), 1, "to follow it");
        handover.note_answer(false, &mut outbox);
        assert!(!handover.is_active());
        assert_eq!(wanted(&mut outbox), ["BecomePrimary", "HoldWrites(false)"]);
    }
}
