//! Confirms on the cluster bus that this replica's primary still runs at its known address.
//!
//! The data plane needs this when it cannot use `CLUSTER MYID` on the replication link. That link
//! is open before the request arrives. If the primary answers a later PING, it held its address
//! all along, so the link leads to it. An earlier PING proves nothing: its PONG may be the last
//! packet of a process that has been replaced since.

use shoal_coordinator::Coordinator;
use shoal_slots::{NodeId, Now};

use crate::messages::Ticket;

/// The latest [`ToControl::ConfirmPrimary`](crate::ToControl::ConfirmPrimary) request.
#[derive(Debug, Default)]
pub(super) struct PrimaryProbe(Option<Request>);

#[derive(Debug)]
struct Request {
    ticket: Ticket,
    primary: NodeId,
    /// A PING was sent after the request arrived.
    is_pinged: bool,
}

/// The result of [`PrimaryProbe::advance`].
pub(super) enum Progress {
    /// Nothing happened.
    Idle,
    /// The coordinator has a PING to send.
    Pinged,
    /// The primary has answered that PING.
    Confirmed(Ticket),
}

impl PrimaryProbe {
    /// Starts a probe, replacing any unfinished one.
    pub(super) const fn start(&mut self, ticket: Ticket, primary: NodeId) {
        self.0 = Some(Request {
            ticket,
            primary,
            is_pinged: false,
        });
    }

    /// Sends the PING once no earlier one is outstanding, and checks for its PONG.
    pub(super) fn advance(&mut self, now: Now, coordinator: &mut Coordinator) -> Progress {
        let Some(request) = &mut self.0 else {
            return Progress::Idle;
        };
        let primary = coordinator.gossip().my_primary();
        let Some(primary) = primary.filter(|primary| primary.id == request.primary) else {
            self.0 = None;
            return Progress::Idle;
        };
        // Only a PONG from the node itself, on the outbound link, clears `ping_sent`.
        if primary.ping_sent.is_some() {
            return Progress::Idle;
        }
        if request.is_pinged {
            let ticket = request.ticket;
            self.0 = None;
            return Progress::Confirmed(ticket);
        }
        coordinator.ping(now, request.primary);
        let primary = coordinator.gossip().my_primary();
        request.is_pinged = primary.is_some_and(|primary| primary.ping_sent.is_some());
        if request.is_pinged {
            Progress::Pinged
        } else {
            Progress::Idle
        }
    }
}
