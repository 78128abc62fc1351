//! `CLUSTER SLOTS`, with a cache of the control plane's replies.
//!
//! The round trip to the control thread costs far more than the reply. The data plane cannot build
//! the reply itself, because its view lacks the availability zones and the replication offsets. A
//! change to those sends no message, so a cached reply also expires after [`AGE_MAX`].

use core::time::Duration;
use std::collections::VecDeque;

use shoal_resp::Version;
use shoal_slots::{Instant, ReplOffset};

use super::cluster::ask_control;
use crate::cluster_request::ClusterRequest;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, Flow};
use crate::data_plane::clients::Blocked;
use crate::messages::{Ticket, ToData};

const AGE_MAX: Duration = Duration::from_millis(100);

/// The inputs of a reply that the data plane supplies.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Variant {
    version: Version,
    tls: bool,
    outside: bool,
    ipv6: bool,
    /// Whether this node's replication offset is above 0. A replica is listed only then.
    has_data: bool,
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
    fn get(&self, variant: Variant, now: Instant) -> Option<&[u8]> {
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
}

/// `CLUSTER SLOTS`.
pub(crate) fn slots(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let Some(session) = plane.clients.get(call.client) else {
        return Flow::Stop;
    };
    let (peer, now) = (&session.info.peer, plane.outbox.now.instant);
    let variant = Variant {
        version: session.version,
        tls: peer.tls,
        outside: peer.outside,
        ipv6: peer.is_ipv6(),
        has_data: plane.replication_status().offset > ReplOffset(0),
    };
    if let Some(reply) = plane.slots_cache.get(variant, now) {
        plane.clients.reply(call.client).raw(reply);
        return Flow::Next;
    }
    let flow = ask_control(plane, call, ClusterRequest::Slots);
    if let Some(Blocked::Admin(ticket)) = plane.clients.get(call.client).and_then(|it| it.blocked) {
        let request = Request { variant, sent: now };
        plane.slots_cache.requests.push_back((ticket, request));
    }
    flow
}
