//! Checks that this replica's replication link really leads to its primary, and not to another
//! process that has taken over the primary's address.
//!
//! The data plane normally checks this by sending `CLUSTER MYID` on the link. This module is the
//! fallback: after the link is open, it pings the primary over the cluster bus. A PONG proves that
//! the primary still holds its address, so the link leads to the primary.
//!
//! Only a PING sent after the link was opened counts. The PONG to an earlier PING may be the last
//! packet of a process that has since been replaced.
//!
//! The same check shows that the bus is ready for a failover that the primary has requested, and
//! that the primary of a shard that this replica has left is still running.

use shoal_coordinator::Coordinator;
use shoal_slots::{NodeId, Now};

/// The pending request, if any, to confirm that the primary is still at its known address
/// ([`ToControl::ConfirmPrimary`](crate::ToControl::ConfirmPrimary)).
#[derive(Debug)]
pub(super) struct PrimaryProbe<T>(Option<Request<T>>);

#[derive(Debug)]
struct Request<T> {
    ticket: T,
    primary: NodeId,
    /// Whether the check continues although this node does not replicate `primary`.
    is_former: bool,
    /// Whether the primary has been sent a PING since the data plane asked for this check.
    is_pinged: bool,
}

/// The result of [`PrimaryProbe::advance`].
pub(super) enum Progress<T> {
    /// There is nothing to send or report: no check is running, or it is still waiting.
    Idle,
    /// A PING to the primary was just queued in the coordinator.
    Pinged,
    /// The primary has answered a new PING, so it is still at its known address. The ticket
    /// identifies the data plane's request for this check.
    Confirmed(T),
}

impl<T: Copy> PrimaryProbe<T> {
    pub(super) const fn new() -> Self {
        Self(None)
    }

    /// Starts checking that `primary` is still at its known address. Replaces any unfinished check.
    pub(super) const fn start(&mut self, ticket: T, primary: NodeId) {
        self.0 = Some(Request {
            ticket,
            primary,
            is_former: false,
            is_pinged: false,
        });
    }

    /// Like [`Self::start`], for the primary of a shard that this replica has left.
    pub(super) const fn start_former(&mut self, ticket: T, primary: NodeId) {
        self.start(ticket, primary);
        if let Some(request) = &mut self.0 {
            request.is_former = true;
        }
    }

    /// Pings the primary as soon as no earlier PING is outstanding, and then checks for its PONG.
    pub(super) fn advance(&mut self, now: Now, coordinator: &mut Coordinator) -> Progress<T> {
        let Some(request) = &mut self.0 else {
            return Progress::Idle;
        };
        let gossip = coordinator.gossip();
        let is_wanted = request.is_former || gossip.myself().primary == Some(request.primary);
        let Some(primary) = gossip.node(&request.primary).filter(|_| is_wanted) else {
            self.0 = None;
            return Progress::Idle;
        };
        // Wait until the primary has answered the last PING, which clears `ping_sent`. Another
        // process at its address cannot clear that field: the PONG must carry the primary's node ID
        // and arrive on the outbound link.
        if primary.ping_sent.is_some() {
            return Progress::Idle;
        }
        if request.is_pinged {
            let ticket = request.ticket;
            self.0 = None;
            return Progress::Confirmed(ticket);
        }
        coordinator.ping(now, request.primary);
        let primary = coordinator.gossip().node(&request.primary);
        request.is_pinged = primary.is_some_and(|primary| primary.ping_sent.is_some());
        if request.is_pinged {
            Progress::Pinged
        } else {
            Progress::Idle
        }
    }
}
