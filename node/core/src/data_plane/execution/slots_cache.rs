//! A cache of the control plane's replies to `CLUSTER SLOTS`.
//!
//! The round trip to the control thread costs far more than the reply. The data plane cannot build
//! the reply itself, because its view lacks the availability zones and the replication offsets. A
//! change to those sends no message, so a cached reply also expires after [`AGE_MAX`].

use core::time::Duration;
use std::collections::VecDeque;

use shoal_resp::Version;
use shoal_slots::Instant;

use crate::messages::{Ticket, ToData};

const AGE_MAX: Duration = Duration::from_millis(100);

/// The inputs of a reply that the data plane supplies.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Variant {
    pub(crate) version: Version,
    pub(crate) tls: bool,
    pub(crate) outside: bool,
    pub(crate) ipv6: bool,
    /// Whether this node's replication offset is above 0. A replica is listed only then.
    pub(crate) has_data: bool,
}

#[derive(Clone, Copy, Debug)]
struct Request {
    variant: Variant,
    sent: Instant,
}

/// Recent replies to `CLUSTER SLOTS`.
#[derive(Debug, Default)]
pub(crate) struct SlotsCache {
    /// The unanswered requests whose replies will be cached, oldest first.
    requests: VecDeque<(Ticket, Request)>,
    /// At most one reply for each variant.
    replies: Vec<(Request, Vec<u8>)>,
}

impl SlotsCache {
    pub(crate) fn get(&self, variant: Variant, now: Instant) -> Option<&[u8]> {
        let (request, reply) = self.replies.iter().find(|(it, _)| it.variant == variant)?;
        (now.since(request.sent) < AGE_MAX).then_some(reply)
    }

    /// Discards the cached replies, and the replies to the requests that were already sent.
    pub(crate) fn clear(&mut self) {
        self.requests.clear();
        self.replies.clear();
    }

    /// Caches `message` if it is a reply to `CLUSTER SLOTS`.
    ///
    /// A new view empties the cache. So does the reply to any other command, which may have changed
    /// the cluster or revealed a newer state to a client.
    pub(crate) fn handle_control(&mut self, message: &ToData) {
        match message {
            ToData::AdminReply { ticket, reply } => {
                let index = self.requests.iter().position(|(it, _)| it == ticket);
                match index.and_then(|index| self.requests.remove(index)) {
                    Some((_, request)) if reply.starts_with(b"*") => {
                        self.replies.retain(|(it, _)| it.variant != request.variant);
                        self.replies.push((request, reply.clone()));
                    }
                    _ => self.replies.clear(),
                }
            }
            ToData::View(_) => self.replies.clear(),
            _ => {}
        }
    }

    /// Records a request to the control plane, whose reply will be cached.
    pub(crate) fn note_sent(&mut self, ticket: Ticket, variant: Variant, sent: Instant) {
        self.requests.push_back((ticket, Request { variant, sent }));
    }
}
