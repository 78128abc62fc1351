//! Safety invariants that are checked at every step.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use shoal_gossip::Gossip;
use shoal_gossip::nodes_conf::NodesConfText;
use shoal_simnet::HostId;
use shoal_slots::{Epoch, NodeId, Slot};

use crate::disk::Disk;

/// A violated safety invariant.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Violation {
    /// Two nodes claim to be the primary of the same slot in the same epoch.
    TwoPrimaries {
        /// The contested slot.
        slot: Slot,
        /// The config epoch in which both nodes claim the slot.
        epoch: Epoch,
        /// The first claimant.
        one: HostId,
        /// The second claimant.
        other: HostId,
    },
    /// The current epoch or config epoch of a running node decreased.
    EpochShrank {
        /// The affected node.
        host: HostId,
        /// The epoch before the change.
        from: Epoch,
        /// The epoch after the change.
        to: Epoch,
    },
    /// A voter voted for two candidates in one epoch.
    TwoVotes {
        /// The voter.
        voter: NodeId,
        /// The epoch.
        epoch: Epoch,
    },
    /// A vote was sent before it was durable, so the voter could vote again after a crash.
    VoteNotOnDisk {
        /// The voter.
        host: HostId,
        /// The epoch of the vote.
        epoch: Epoch,
        /// The `lastVoteEpoch` on the voter's disk.
        durable: Epoch,
    },
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TwoPrimaries {
                slot,
                epoch,
                one,
                other,
            } => {
                write!(f, "{one} and {other} both own slot {slot} in epoch {epoch}")
            }
            Self::EpochShrank { host, from, to } => {
                write!(f, "an epoch of {host} decreased from {from} to {to}")
            }
            Self::TwoVotes { voter, epoch } => write!(f, "{voter} voted twice in epoch {epoch}"),
            Self::VoteNotOnDisk {
                host,
                epoch,
                durable,
            } => {
                write!(
                    f,
                    "{host} voted in epoch {epoch} while lastVoteEpoch on disk was {durable}"
                )
            }
        }
    }
}

/// A node's role, slots and epochs at the last check.
#[derive(Clone, Debug, Eq, PartialEq)]
struct Claim {
    id: NodeId,
    primary: bool,
    slots: u64,
    config_epoch: Epoch,
    current_epoch: Epoch,
}

impl Claim {
    /// Returns whether the node ID, role, slots or config epoch differ from `before`. A change of
    /// the current epoch is ignored.
    fn differs(&self, before: &Self) -> bool {
        let owned = |claim: &Self| (claim.id, claim.primary, claim.slots, claim.config_epoch);
        owned(self) != owned(before)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Checker {
    /// The state of each node at its last check, indexed by host number.
    claims: Vec<Option<Claim>>,
    /// The candidate that each voter voted for in each epoch.
    votes: BTreeMap<(NodeId, Epoch), HostId>,
    /// Disables the check that no two primaries claim a slot in the same config epoch.
    ///
    /// Commands such as `CLUSTER BUMPEPOCH` raise an epoch without an election. Two primaries on
    /// different sides of a partition can then legitimately have the same epoch until they
    /// reconnect.
    pub(crate) allows_epoch_conflicts: bool,
}

impl Checker {
    /// Discards the recorded state of a node that has exited. After a restart the node may load an
    /// older nodes.conf, and the lower epochs in that file must not count as a violation.
    pub(crate) fn forget(&mut self, host: HostId) {
        *self.claim_of(host) = None;
    }

    fn claim_of(&mut self, host: HostId) -> &mut Option<Claim> {
        let index = host.0 as usize;
        if self.claims.len() <= index {
            self.claims.resize(index + 1, None);
        }
        &mut self.claims[index]
    }

    /// Checks two invariants after a node has handled an event:
    ///
    /// - The node's epochs have not decreased.
    /// - No node in `others` claims one of this node's slots in the same config epoch.
    ///
    /// Returns whether the node's ID, role, slots or config epoch changed since the last check.
    pub(crate) fn check_node<'a>(
        &mut self,
        host: HostId,
        gossip: &Gossip,
        others: impl Iterator<Item = (HostId, &'a Gossip)>,
    ) -> Result<bool, Violation> {
        let me = gossip.myself();
        let claim = Claim {
            id: me.id,
            primary: me.is_primary(),
            slots: if me.is_primary() {
                gossip.slots_digest_of(&me.id)
            } else {
                0
            },
            config_epoch: me.config_epoch,
            current_epoch: gossip.current_epoch(),
        };
        let before = match self.claim_of(host) {
            Some(before) if *before == claim => return Ok(false),
            before => before.replace(claim.clone()),
        };
        if !self.allows_epoch_conflicts
            && before.as_ref().is_none_or(|before| claim.differs(before))
        {
            check_owners(host, gossip, others)?;
        }
        // `CLUSTER RESET HARD` changes the node ID and resets the epochs.
        if let Some(before) = before.as_ref().filter(|before| before.id == claim.id) {
            let pairs = [
                (before.current_epoch, claim.current_epoch),
                (before.config_epoch, claim.config_epoch),
            ];
            if let Some((from, to)) = pairs.into_iter().find(|(from, to)| to < from) {
                return Err(Violation::EpochShrank { host, from, to });
            }
        }
        Ok(before.is_none_or(|before| claim.differs(&before)))
    }

    /// Checks a failover vote that a node is sending:
    ///
    /// - The vote is already saved in nodes.conf on disk.
    /// - The node has not voted for another candidate in the same epoch. Resending a vote is
    ///   allowed.
    ///
    /// `candidate` is `None` if the connection to it is closed. The second check is then skipped.
    pub(crate) fn vote(
        &mut self,
        host: HostId,
        candidate: Option<HostId>,
        packet: &Bytes,
        disk: &Disk,
    ) -> Result<(), Violation> {
        let Some((voter, epoch)) = voter_and_epoch(packet) else {
            return Ok(());
        };
        if let Some(candidate) = candidate
            && *self.votes.entry((voter, epoch)).or_insert(candidate) != candidate
        {
            return Err(Violation::TwoVotes { voter, epoch });
        }
        let durable = disk.durable().and_then(last_vote).unwrap_or(Epoch(0));
        if durable < epoch {
            return Err(Violation::VoteNotOnDisk {
                host,
                epoch,
                durable,
            });
        }
        Ok(())
    }
}

fn check_owners<'a>(
    host: HostId,
    gossip: &Gossip,
    others: impl Iterator<Item = (HostId, &'a Gossip)>,
) -> Result<(), Violation> {
    let me = gossip.myself();
    if !me.is_primary() || gossip.slot_count_of(&me.id) == 0 {
        return Ok(());
    }
    let mine = gossip.slots_of(&me.id);
    for (other, theirs) in others {
        let them = theirs.myself();
        if other == host || !them.is_primary() || them.config_epoch != me.config_epoch {
            continue;
        }
        let both = mine.intersection(&theirs.slots_of(&them.id));
        if let Some(slot) = both.iter().next() {
            return Err(Violation::TwoPrimaries {
                slot,
                epoch: me.config_epoch,
                one: host,
                other,
            });
        }
    }
    Ok(())
}

/// Reads `lastVoteEpoch` from the last line of nodes.conf. Parsing the whole file for every vote
/// would take longer than the elections.
fn last_vote(text: &NodesConfText) -> Option<Epoch> {
    let (_, epoch) = text.parts().next_back()?.rsplit_once(" lastVoteEpoch ")?;
    epoch.split_whitespace().next()?.parse().ok().map(Epoch)
}

fn voter_and_epoch(packet: &[u8]) -> Option<(NodeId, Epoch)> {
    let epoch = u64::from_be_bytes(packet.get(16..24)?.try_into().ok()?);
    Some((NodeId::parse(packet.get(40..80)?).ok()?, Epoch(epoch)))
}
