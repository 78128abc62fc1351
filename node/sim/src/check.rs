//! The invariants, and what has to be remembered to check them.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use shoal_gossip::Gossip;
use shoal_gossip::nodes_conf::NodesConfText;
use shoal_simnet::HostId;
use shoal_slots::{Epoch, NodeId, Slot};

use crate::disk::Disk;

/// A rule that was broken.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Violation {
    /// Two nodes hold themselves for the primary of a slot, in one epoch.
    TwoPrimaries {
        /// Which slot.
        slot: Slot,
        /// In which epoch.
        epoch: Epoch,
        /// One of them.
        one: HostId,
        /// The other.
        other: HostId,
    },
    /// An epoch of a running node went back.
    EpochShrank {
        /// Whose.
        host: HostId,
        /// From.
        from: Epoch,
        /// To.
        to: Epoch,
    },
    /// A voter voted for two candidates in one epoch.
    TwoVotes {
        /// The voter.
        voter: NodeId,
        /// The epoch.
        epoch: Epoch,
    },
    /// A vote was sent that a crash could make the voter forget.
    VoteNotOnDisk {
        /// The voter.
        host: HostId,
        /// The epoch of the vote.
        epoch: Epoch,
        /// The last vote that is on its disk.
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
                write!(f, "an epoch of {host} went from {from} back to {to}")
            }
            Self::TwoVotes { voter, epoch } => write!(f, "{voter} voted twice in epoch {epoch}"),
            Self::VoteNotOnDisk {
                host,
                epoch,
                durable,
            } => {
                write!(
                    f,
                    "{host} sent its vote of epoch {epoch} with only {durable} on disk"
                )
            }
        }
    }
}

/// What a node said about itself when it was last looked at.
#[derive(Clone, Debug, Eq, PartialEq)]
struct Claim {
    id: NodeId,
    primary: bool,
    slots: u64,
    config_epoch: Epoch,
    current_epoch: Epoch,
}

impl Claim {
    /// Whether it says something else about who owns what.
    fn differs(&self, before: &Self) -> bool {
        let owned = |claim: &Self| (claim.id, claim.primary, claim.slots, claim.config_epoch);
        owned(self) != owned(before)
    }
}

/// Remembers what the rules need.
#[derive(Debug, Default)]
pub(crate) struct Checker {
    /// By the number of the host.
    claims: Vec<Option<Claim>>,
    /// For whom each voter voted in an epoch.
    votes: BTreeMap<(NodeId, Epoch), HostId>,
    /// An operator moves slots, and gives nodes new epochs by that without asking the others: the same one may be given on
    /// both sides of a broken link. It is settled when they hear of each other.
    pub(crate) operated: bool,
}

impl Checker {
    /// The process ended: a new one may start from an older file.
    pub(crate) fn forget(&mut self, host: HostId) {
        *self.claim_of(host) = None;
    }

    fn claim_of(&mut self, host: HostId) -> &mut Option<Claim> {
        let place = host.0 as usize;
        if self.claims.len() <= place {
            self.claims.resize(place + 1, None);
        }
        &mut self.claims[place]
    }

    /// Looks at a node after something happened to it, and at the others if it claims something new; whether it does.
    pub(crate) fn look<'a>(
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
        if !self.operated && before.as_ref().is_none_or(|before| claim.differs(before)) {
            check_owners(host, gossip, others)?;
        }
        // A hard reset makes another node, whose epochs begin anew.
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

    /// Looks at a vote that leaves a node. The same vote may be sent again. On a connection that is gone it has no candidate, and
    /// has to be on disk all the same.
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

/// What the last line of nodes.conf says. To read all of it for every vote would take longer than all elections.
fn last_vote(text: &NodesConfText) -> Option<Epoch> {
    let (_, epoch) = text.parts().next_back()?.rsplit_once(" lastVoteEpoch ")?;
    epoch.trim_end().parse().ok().map(Epoch)
}

/// The sender and the currentEpoch of a packet's header.
fn voter_and_epoch(packet: &[u8]) -> Option<(NodeId, Epoch)> {
    let epoch = u64::from_be_bytes(packet.get(16..24)?.try_into().ok()?);
    Some((NodeId::parse(packet.get(40..80)?).ok()?, Epoch(epoch)))
}
