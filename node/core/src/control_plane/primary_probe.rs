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
//! The same check shows that the bus is ready for a failover that the primary has requested.
//!
//! It also shows that the primary of a shard that this replica has left has not restarted. For that,
//! the PONG must arrive on the bus connection that was open when the replica last received data.

use shoal_coordinator::Coordinator;
use shoal_gossip::{Gossip, LinkId};
use shoal_slots::{Instant, NodeId, Now};

use crate::messages::{PrimaryLinkStatus, ReplicationStatus};

/// The pending request, if any, to confirm that the primary is still at its known address
/// ([`ToControl::ConfirmPrimary`](crate::ToControl::ConfirmPrimary)).
#[derive(Debug)]
pub(super) struct PrimaryProbe<T> {
    request: Option<Request<T>>,
    /// The time at which the replication stream last delivered data, and the bus connection to its
    /// sender at that time.
    stream: Option<(Instant, Option<LinkId>)>,
}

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
        Self {
            request: None,
            stream: None,
        }
    }

    /// Remembers the bus connection to the primary, if the stream has delivered new data.
    pub(super) fn handle_status(&mut self, status: &ReplicationStatus, gossip: &Gossip) {
        if let PrimaryLinkStatus::Up { last_io } = status.link
            && self.stream.is_none_or(|(known, _)| known != last_io)
        {
            let primary = status.primary.and_then(|id| gossip.node(&id));
            let connected = primary.filter(|it| gossip.is_connected_to(it));
            self.stream = Some((last_io, connected.and_then(|it| it.outbound)));
        }
    }

    /// Starts checking that `primary` is still at its known address. Replaces any unfinished check.
    pub(super) const fn start(&mut self, ticket: T, primary: NodeId) {
        self.request = Some(Request {
            ticket,
            primary,
            is_former: false,
            is_pinged: false,
        });
    }

    /// Like [`Self::start`], for the primary of a shard that this replica has left.
    pub(super) const fn start_former(&mut self, ticket: T, primary: NodeId) {
        self.start(ticket, primary);
        if let Some(request) = &mut self.request {
            request.is_former = true;
        }
    }

    /// Pings the primary as soon as no earlier PING is outstanding, and then checks for its PONG.
    pub(super) fn advance(&mut self, now: Now, coordinator: &mut Coordinator) -> Progress<T> {
        let Some(request) = &mut self.request else {
            return Progress::Idle;
        };
        let gossip = coordinator.gossip();
        let known_link = self.stream.and_then(|(_, link)| link);
        let primary = gossip.node(&request.primary);
        let Some(primary) = primary.filter(|it| match request.is_former {
            true => known_link.is_some() && it.outbound == known_link,
            false => gossip.myself().primary == Some(it.id),
        }) else {
            self.request = None;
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
            self.request = None;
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
