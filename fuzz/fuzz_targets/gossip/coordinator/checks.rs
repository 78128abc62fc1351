//! The safety rules of a failover, and the history against which they are checked.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_coordinator::{Coordinator, ManualKind, Notice, PrimaryLink};
use shoal_gossip::nodes_conf::NodesConf;
use shoal_gossip::wire::{Body, Packet};
use shoal_gossip::{Authority, Gossip};
use shoal_slots::{Epoch, Instant, NodeId, Slot};

use super::SIZE;
use super::members::{NODE_TIMEOUT, PRIMARIES, id};
use super::voter_checks::agreement_of;

/// The time limit of a manual failover.
pub const MANUAL_TIMEOUT: Duration = Duration::from_secs(2);
/// A slot of the only shard that has replicas. All slots of that shard move together.
pub const SLOT: Slot = Slot::new(0).unwrap();

/// The outputs that one input caused.
#[derive(Default)]
pub struct Effects {
    pub sent: Vec<Body>,
    pub notices: Vec<Notice>,
}

/// The parts of a node's state that are compared before and after a packet.
pub struct View {
    /// The owner of [`SLOT`] and its config epoch.
    owner: Option<(NodeId, Epoch)>,
    /// Whether the owner has stopped claiming [`SLOT`], so that any claim may take the slot.
    unclaimed: bool,
    replicas: Vec<NodeId>,
    last_vote: Epoch,
    has_voters: bool,
}

impl View {
    pub fn of(gossip: &Gossip) -> Self {
        let replicas = gossip.nodes().filter(|peer| peer.is_replica());
        Self {
            owner: owner(gossip),
            unclaimed: gossip.unclaimed_slots().contains(SLOT),
            replicas: replicas.map(|peer| peer.id).collect(),
            last_vote: gossip.last_vote_epoch(),
            has_voters: has_voters(gossip),
        }
    }
}

pub fn has_voters(gossip: &Gossip) -> bool {
    *gossip.authority() != Authority::Gossip
}

fn owner(gossip: &Gossip) -> Option<(NodeId, Epoch)> {
    let owner = gossip.node(&gossip.slot_owner(SLOT)?)?;
    Some((owner.id, owner.config_epoch))
}

/// A record of the whole run, which survives the crashes of nodes.
#[derive(Clone, Default)]
pub struct History {
    /// The candidate that each voter voted for in each epoch.
    votes: BTreeMap<(usize, Epoch), usize>,
    /// The winner of each epoch's election, and the time of the win.
    winners: BTreeMap<Epoch, (usize, Instant)>,
    /// The node that served [`SLOT`] with each config epoch.
    servers: BTreeMap<Epoch, usize>,
    /// Whether `TAKEOVER` or `BUMPEPOCH` has taken an epoch. Two nodes can then have the same one.
    epoch_without_election: bool,
    /// The currentEpoch of each running node.
    current_epochs: [Epoch; SIZE],
    /// The deadline of the manual failover that each replica is running.
    manual_deadlines: [Option<Instant>; SIZE],
}

impl History {
    pub fn note_crash(&mut self, node: usize) {
        // A node does not save currentEpoch every time that a peer raises it.
        self.current_epochs[node] = Epoch(0);
        self.manual_deadlines[node] = None;
    }

    pub fn note_epoch_without_election(&mut self) {
        self.epoch_without_election = true;
    }

    /// Checks that epochs and votes are on disk before they are sent, and that a node votes for one
    /// candidate per epoch. `to` is `None` if the recipient has closed the connection.
    pub fn check_sent(
        &mut self,
        node: usize,
        to: Option<usize>,
        packet: &Packet,
        disk: &NodesConf,
    ) {
        let header = &packet.header;
        let epoch = header.current_epoch;
        assert!(
            header.primary.is_some() || header.config_epoch <= disk.myself().unwrap().config_epoch,
            "node {node} announces a config epoch that is not on disk"
        );
        match packet.body {
            Body::AuthRequest => assert!(
                epoch <= disk.current_epoch,
                "node {node} requests votes in epoch {epoch}, which is not on disk"
            ),
            Body::AuthAck => {
                assert!(
                    epoch <= disk.last_vote_epoch,
                    "node {node} sends its vote in epoch {epoch} before the vote is on disk"
                );
                if let Some(to) = to {
                    let first = *self.votes.entry((node, epoch)).or_insert(to);
                    assert_eq!(first, to, "node {node} votes twice in epoch {epoch}");
                }
            }
            _ => {}
        }
    }

    /// Checks that only a replica with data runs for election, and that each epoch has at most one
    /// winner, which has a majority of the votes or the slot in the record.
    pub fn check_notice(
        &mut self,
        (node, coordinator): (usize, &Coordinator),
        notice: &Notice,
        link: PrimaryLink,
        now: Instant,
    ) {
        let deadline = &mut self.manual_deadlines[node];
        match *notice {
            // With voters, `TAKEOVER` is an election too, and a member needs no link to have data.
            Notice::VotesRequested { .. } => assert!(
                link != PrimaryLink::Never || has_voters(coordinator.gossip()),
                "node {node} runs for election without data"
            ),
            Notice::Elected { epoch } => {
                let voted = |voter: &usize| self.votes.get(&(*voter, epoch)) == Some(&node);
                let votes = (0..SIZE).filter(voted).count();
                let agreement = agreement_of(coordinator);
                // A record that is disabled can still promote a node that has missed a version.
                let is_promoted = match agreement.record() {
                    Some(record) => record.owner(SLOT) == Some(id(node)),
                    None => agreement.status().position.is_some(),
                };
                assert!(
                    is_promoted || votes > PRIMARIES / 2,
                    "node {node} wins with {votes} votes"
                );
                let earlier = self.winners.insert(epoch, (node, now));
                assert_eq!(earlier, None, "epoch {epoch} has two winners");
            }
            Notice::ManualAccepted(ManualKind::Takeover) => self.epoch_without_election = true,
            Notice::ManualAccepted(ManualKind::Plain) => {
                deadline.get_or_insert(now + MANUAL_TIMEOUT);
            }
            Notice::ManualAccepted(ManualKind::Force) | Notice::InheritanceAccepted => {
                *deadline = Some(now + MANUAL_TIMEOUT);
            }
            Notice::ManualTimedOut | Notice::TookOver { .. } | Notice::BecameReplica { .. } => {
                *deadline = None;
            }
            _ => {}
        }
    }

    /// Checks that repeating `CLUSTER FAILOVER` has not extended a manual failover.
    pub fn check_manual_deadline(&self, node: usize, now: Instant) {
        assert!(
            self.manual_deadlines[node].is_none_or(|deadline| now <= deadline),
            "the manual failover of node {node} outlives its deadline"
        );
    }

    /// Checks that currentEpoch never decreases, and that the slot has one primary per epoch.
    pub fn check_state(&mut self, node: usize, gossip: &Gossip) {
        let before = std::mem::replace(&mut self.current_epochs[node], gossip.current_epoch());
        assert!(
            before <= gossip.current_epoch(),
            "the currentEpoch of node {node} decreases"
        );
        if !self.epoch_without_election && gossip.slot_owner(SLOT) == Some(id(node)) {
            let epoch = gossip.config_epoch();
            let first = *self.servers.entry(epoch).or_insert(node);
            assert_eq!(first, node, "the slot has two primaries in epoch {epoch}");
        }
    }

    /// Checks how `packet` has changed the node table of its recipient.
    pub fn check_view(&self, packet: &Packet, before: &View, gossip: &Gossip, now: Instant) {
        for peer in gossip.nodes().filter(|it| before.replicas.contains(&it.id)) {
            // A record reports a promotion, but does not show that the promoted node is running.
            assert!(
                !(peer.is_primary() && peer.is_failed()) || before.has_voters || has_voters(gossip),
                "the promoted replica {} is still flagged FAIL",
                peer.id
            );
        }
        let Some((old, old_epoch)) = before.owner else {
            return;
        };
        match owner(gossip) {
            // A winner takes the slot even if its primary has meanwhile taken the same epoch, or a
            // greater one, without an election. The nodes resolve that conflict afterwards.
            Some((new, _)) if new == gossip.my_id() && self.epoch_without_election => {}
            Some((new, epoch)) if new != old && !before.unclaimed => assert!(
                epoch > old_epoch,
                "a claim with epoch {epoch} takes the slot from an owner with epoch {old_epoch}"
            ),
            Some(_) => {}
            // For one node timeout after an election, the winner's earlier packets are ignored.
            None => {
                let header = &packet.header;
                let is_earlier =
                    header.current_epoch <= old_epoch && header.config_epoch < old_epoch;
                let is_recent = |(winner, at): &(usize, Instant)| {
                    id(*winner) == header.sender && now - *at < NODE_TIMEOUT
                };
                assert!(
                    !(is_earlier && self.winners.get(&old_epoch).is_some_and(is_recent)),
                    "a delayed packet demotes the winner of epoch {old_epoch}"
                );
            }
        }
    }

    /// Returns an error unless all nodes have the same owner for the slot, and the other nodes of
    /// the shard replicate that owner.
    pub fn agreement(&self, views: [&Gossip; SIZE]) -> Result<(), String> {
        let owners = views.map(owner);
        let Some((owner, _)) = owners[0].filter(|_| owners == [owners[0]; SIZE]) else {
            return Err(format!("the nodes have the owners {owners:?}"));
        };
        // `TAKEOVER` makes a replica a primary without slots if the replica has learned that its
        // primary was replaced, but not by which node. Redis and Valkey do the same.
        let may_be_empty = self.epoch_without_election;
        for node in (0..SIZE).filter(|node| !(1..PRIMARIES).contains(node)) {
            let primary = views[node].myself().primary;
            let head = primary.unwrap_or(id(node));
            if head != owner && !may_be_empty {
                return Err(format!("node {node} does not replicate {owner}"));
            }
        }
        Ok(())
    }
}

/// Checks the response to a vote request whose slots have an owner with a greater config epoch. The
/// voter must deny its vote, and send the owner in an UPDATE so that the candidate can recover.
pub fn vote_request(packet: &Packet, before: &View, voter: &Gossip, effects: &Effects) {
    let header = &packet.header;
    let is_newer =
        |(owner, epoch): (NodeId, Epoch)| owner != header.sender && epoch > header.config_epoch;
    let is_outdated = packet.body == Body::AuthRequest
        && !has_voters(voter)
        && header.slots.contains(SLOT)
        && !voter.unclaimed_slots().contains(SLOT)
        && owner(voter).is_some_and(is_newer);
    if !is_outdated {
        return;
    }
    // A repeated request may get the earlier vote again, which leaves lastVoteEpoch unchanged.
    assert!(
        voter.last_vote_epoch() == before.last_vote,
        "a candidate with an outdated claim gets a vote"
    );
    let is_connected = voter.node(&header.sender).unwrap().inbound.is_some();
    assert!(
        !is_connected || effects.sent.iter().any(|it| matches!(it, Body::Update(_))),
        "a candidate with an outdated claim gets no UPDATE"
    );
}
