//! The exchange of the voters' verdicts on a member that answers pings, but cannot serve.
//!
//! A voter that has quarantined a member repeats that to the other voters and to the member's shard.
//! All of them thus learn whether a majority agrees, including the member itself.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;
use shoal_gossip::Gossip;
use shoal_slots::{Instant, NodeId};

/// The first byte of a verdict. No message of the record has this format, so a release without
/// verdicts ignores them.
const FORMAT: u8 = 0x81;
/// The number of times that a verdict is sent per node timeout, after which it expires.
const REPEATS: u32 = 10;
/// The number of node timeouts for which a quarantined primary waits for a replica to take over.
const ELECTION_TIMEOUTS: u32 = 2;

/// The time in which this node may be flagged FAIL because of a quarantine.
#[derive(Clone, Copy, Debug)]
struct Flagged {
    /// The time at which this node has learned of the quarantine.
    since: Instant,
    /// Half a node timeout after the end of the quarantine. A replica keeps the flag until this node's
    /// next PONG, and may start an election meanwhile.
    until: Instant,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Verdicts {
    /// The member that this node's driver has quarantined.
    pub(super) own: Option<NodeId>,
    /// The member in the last verdict that this node has sent, and the time to repeat it.
    sent: Option<(NodeId, Instant)>,
    /// The member that each other voter has quarantined, and the time of that verdict's arrival.
    received: BTreeMap<NodeId, (NodeId, Instant)>,
    /// The member that a majority has quarantined.
    agreed: Option<NodeId>,
    flagged: Option<Flagged>,
}

impl Verdicts {
    /// Returns whether a majority of the voters have quarantined `node`.
    pub(super) fn is_quarantined(&self, node: NodeId) -> bool {
        self.agreed == Some(node)
    }

    /// Returns whether a replica may be about to replace this node because of a quarantine.
    pub(super) fn expects_election(&self, now: Instant, gossip: &Gossip) -> bool {
        let patience = gossip.config().node_timeout * ELECTION_TIMEOUTS;
        (self.flagged).is_some_and(|flagged| now.since(flagged.since) < patience)
    }

    /// Returns whether any voter has quarantined `node`.
    pub(super) fn names(&self, node: NodeId) -> bool {
        self.own == Some(node) || self.received.values().any(|(member, _)| *member == node)
    }

    /// Handles a message from another node. Anything but a verdict is ignored.
    pub(super) fn handle_message(&mut self, now: Instant, from: NodeId, message: &[u8]) {
        match decode(message) {
            Some(Some(member)) => drop(self.received.insert(from, (member, now))),
            Some(None) => drop(self.received.remove(&from)),
            None => {}
        }
    }

    /// Makes this node's verdict due if it is about `node`. A member that has restarted has missed
    /// the earlier ones, and must receive one before any reply that could confirm it.
    pub(super) fn handle_contact(&mut self, node: NodeId) {
        if let Some((_, repeat_at)) = self.sent.as_mut().filter(|(member, _)| *member == node) {
            *repeat_at = Instant::ORIGIN;
        }
    }

    /// Sends this node's verdict when it is due, and counts the others. The ticks of the cluster bus
    /// are frequent enough for both. `is_unconfirmed` states that this node awaits a confirmation.
    pub(super) fn advance(&mut self, now: Instant, gossip: &mut Gossip, is_unconfirmed: bool) {
        let (me, timeout) = (gossip.my_id(), gossip.config().node_timeout);
        // The quarantine has no effect while the majority needs the member.
        let is_flagged = |id: &NodeId| gossip.node(id).is_some_and(|peer| !peer.is_alive());
        let verdict = self.own.filter(|id| gossip.is_voter(&me) && is_flagged(id));
        if let Some((former, _)) = self.sent.take_if(|(member, _)| verdict != Some(*member)) {
            send(gossip, former, None);
        }
        if let Some(member) = verdict
            && self.sent.is_none_or(|(_, repeat_at)| repeat_at <= now)
        {
            self.sent = Some((member, now + timeout / REPEATS));
            send(gossip, member, verdict);
        }

        self.received
            .retain(|voter, (_, at)| gossip.is_voter(voter) && now.since(*at) <= timeout);
        let received = self.received.values().map(|(member, _)| *member);
        let all = received.chain(verdict);
        let count = |member: &NodeId| all.clone().filter(|other| other == member).count();
        self.agreed = all.clone().find(|member| count(member) >= gossip.quorum());
        gossip.set_quarantined(self.own.or(self.agreed));

        // The voters that confirm this node may include only one of a majority that has flagged it.
        let is_named = self.received.values().any(|(member, _)| *member == me);
        if self.is_quarantined(me) || is_unconfirmed && is_named {
            let since = self.flagged.map_or(now, |flagged| flagged.since);
            let until = now + timeout / 2;
            self.flagged = Some(Flagged { since, until });
        } else {
            self.flagged.take_if(|flagged| flagged.until <= now);
        }
    }
}

/// Sends `verdict` to the voters, and to the shard of `member`.
fn send(gossip: &mut Gossip, member: NodeId, verdict: Option<NodeId>) {
    let shard = gossip.node(&member).map(|peer| peer.shard);
    let audience = gossip.nodes().filter(|peer| {
        peer.id != gossip.my_id() && (gossip.is_voter(&peer.id) || Some(peer.shard) == shard)
    });
    for node in Vec::from_iter(audience.map(|peer| peer.id)) {
        gossip.send_record_message(&node, encode(verdict));
    }
}

fn encode(verdict: Option<NodeId>) -> Bytes {
    let mut out = Vec::from([FORMAT, verdict.is_some().into()]);
    out.extend(verdict.iter().flat_map(|member| member.as_bytes()));
    out.into()
}

/// Decodes the result of [`encode`]. Ignores trailing bytes, such as padding.
fn decode(input: &[u8]) -> Option<Option<NodeId>> {
    match input {
        [FORMAT, 0, ..] => Some(None),
        [FORMAT, 1, rest @ ..] => NodeId::parse(rest.first_chunk::<40>()?).ok().map(Some),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verdict_decodes_with_padding_but_not_when_truncated() {
        for verdict in [None, NodeId::parse(&[b'a'; 40]).ok()] {
            let bytes = encode(verdict);
            assert_eq!(decode(&[&bytes[..], &[0; 7]].concat()), Some(verdict));
            assert_eq!(decode(&bytes[..bytes.len() - 1]), None);
            assert!(shoal_record::Message::decode(&bytes).is_err());
        }
    }
}
