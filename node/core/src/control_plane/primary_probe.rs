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
//! the PONG must arrive on a bus connection that was open while the replica received the stream.

use core::time::Duration;

use shoal_coordinator::Coordinator;
use shoal_gossip::{Gossip, LinkId};
use shoal_slots::{Instant, NodeId, Now};

use crate::messages::{PrimaryLinkStatus, ReplicationStatus};

/// The time for which the stream must outlast the start of a new bus connection. Bytes of a dead
/// process can wait in a buffer, but the replica's next acknowledgment ends that stream.
const RESET_TIME: Duration = Duration::from_secs(2);

/// The pending request, if any, to confirm that the primary is still at its known address
/// ([`ToControl::ConfirmPrimary`](crate::ToControl::ConfirmPrimary)).
#[derive(Debug)]
pub(super) struct PrimaryProbe<T> {
    request: Option<Request<T>>,
    /// The bus connection that is known to lead to the process that has sent the replication stream.
    stream_peer: Option<LinkId>,
    /// The bus connection to the primary while the stream is up, and since when it has been that.
    observed: Option<(Option<LinkId>, Instant)>,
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
            stream_peer: None,
            observed: None,
        }
    }

    /// Remembers the bus connection to the primary while the stream is up.
    pub(super) fn handle_status(&mut self, now: Now, status: &ReplicationStatus, gossip: &Gossip) {
        let PrimaryLinkStatus::Up { last_io } = status.link else {
            self.observed = None;
            return;
        };
        let primary = status.primary.and_then(|id| gossip.node(&id));
        let link = (primary.filter(|it| gossip.is_connected_to(it))).and_then(|it| it.outbound);
        let is_proven = match self.observed {
            Some((known, since)) if known == link => last_io >= since + RESET_TIME,
            earlier => {
                self.observed = Some((link, now.instant));
                // Without an earlier report, the primary has just completed the handshake.
                earlier.is_none()
            }
        };
        if is_proven {
            self.stream_peer = link;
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
        let primary = gossip.node(&request.primary);
        let Some(primary) = primary.filter(|it| match request.is_former {
            true => self.stream_peer.is_some() && it.outbound == self.stream_peer,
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
