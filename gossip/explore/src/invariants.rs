//! What must hold for the cluster as a whole, and when.

use core::hash::{BuildHasher, Hash, Hasher};
use std::collections::BTreeSet;

use foldhash::quality::FixedState;
use shoal_gossip::Gossip;
use shoal_slots::{Epoch, Slot, SlotSet};

use crate::nodes::{SIZE, Who};
use crate::member::{Member, name};
use crate::record::Record;

/// What a node thinks of itself and of the slots, as far as others care.
#[derive(Clone, Debug)]
pub(crate) struct Standing {
    pub(crate) who: Who,
    pub(crate) alive: bool,
    pub(crate) epoch: Epoch,
    /// Whom it copies.
    pub(crate) primary: Option<Who>,
    /// The slots that it serves.
    pub(crate) serves: SlotSet,
    /// The epochs in which it was elected.
    pub(crate) elected: BTreeSet<Epoch>,
    /// Stands for its whole table of slots.
    table: u64,
    covered: bool,
    /// Why it could not stay so for ever.
    trouble: Option<String>,
    /// The table in words.
    pub(crate) owners: String,
}

impl Standing {
    pub(crate) fn of(member: &Member) -> Self {
        let mut standing = Self {
            who: member.who,
            alive: member.life.is_some(),
            epoch: Epoch(0),
            primary: None,
            serves: SlotSet::new(),
            elected: member.record.elected.clone(),
            table: 0,
            covered: false,
            trouble: None,
            owners: "dead".into(),
        };
        let Some(life) = &member.life else {
            return standing;
        };
        let gossip = life.node.gossip();
        let mut table = FixedState::with_seed(0).build_hasher();
        let mut owners = Vec::new();
        for node in gossip.nodes().filter(|node| gossip.is_voter(&node.id)) {
            let slots = gossip.slots_of(&node.id);
            (node.id, &slots).hash(&mut table);
            let (owner, epoch) = (name(&node.id), node.config_epoch);
            owners.push(format!("{owner}@{epoch} has {}", ranges(&slots)));
        }
        let primary = gossip.my_primary();
        standing.primary = primary.and_then(|primary| Who::of(&primary.id));
        standing.epoch = gossip.config_epoch();
        standing.serves = gossip.slots_of(&gossip.my_id()).clone();
        standing.table = table.finish();
        standing.covered = gossip.slot_counts().assigned == 16384;
        standing.trouble = trouble(member.who, gossip, &member.record);
        standing.owners = owners.join(", ");
        standing
    }
}

/// No node is elected in the epoch of another, and no slot is served twice with one epoch. The latter cannot be promised
/// where a node takes an epoch without asking.
pub(crate) fn one_primary(members: [&Standing; SIZE], asked: bool) -> Result<(), String> {
    for (place, one) in members.iter().enumerate() {
        for other in members.iter().skip(place + 1) {
            if let Some(epoch) = one.elected.intersection(&other.elected).next() {
                return Err(format!(
                    "{} and {} are both elected in epoch {epoch}",
                    one.who, other.who
                ));
            }
            let both = one.epoch == other.epoch && one.serves.intersects(&other.serves);
            if asked && both {
                let epoch = one.epoch;
                return Err(format!(
                    "{} and {} serve one slot with epoch {epoch}",
                    one.who, other.who
                ));
            }
        }
    }
    Ok(())
}

/// Slots as people write them.
pub(crate) fn ranges(slots: &SlotSet) -> String {
    let text = |range: core::ops::RangeInclusive<Slot>| match range.start() == range.end() {
        true => range.start().to_string(),
        false => format!("{}-{}", range.start(), range.end()),
    };
    slots.ranges().map(text).collect::<Vec<_>>().join(" ")
}

/// What is wrong for a node when every node agrees and nothing more will happen.
fn trouble(who: Who, gossip: &Gossip, record: &Record) -> Option<String> {
    let me = gossip.myself();
    let head = me.primary.unwrap_or(me.id);
    if !gossip.is_voter(&head) && !record.empty {
        return Some(format!(
            "{who} is left alone: no node serves the data that it has"
        ));
    }
    if let Some(slot) = record
        .moved_here
        .iter()
        .find(|slot| gossip.slot_owner(**slot) != Some(me.id))
    {
        return Some(format!(
            "{who} loses slot {slot}, whose keys were moved to it"
        ));
    }
    let (epoch, won) = record.won.as_ref()?;
    let older = gossip
        .nodes()
        .find(|node| node.config_epoch < *epoch && gossip.slots_of(&node.id).intersects(won))?;
    let owner = name(&older.id);
    Some(format!(
        "{who} was elected in epoch {epoch}, and {owner} takes its slots with epoch {}",
        older.config_epoch
    ))
}

/// Every node has the same table, every slot is in it, and no node has lost its own.
pub(crate) fn agreement(members: [&Standing; SIZE]) -> Result<(), String> {
    let mut living = members.into_iter().filter(|member| member.alive);
    let Some(first) = living.next() else {
        return Ok(());
    };
    if !first.covered {
        return Err(format!(
            "for {} there are slots without an owner: {}",
            first.who, first.owners
        ));
    }
    for member in members {
        if let Some(trouble) = &member.trouble {
            return Err(trouble.clone());
        }
    }
    match living.find(|other| other.table != first.table) {
        Some(other) => Err(format!(
            "{} and {} never agree who owns what: {} or {}",
            first.who, other.who, first.owners, other.owners
        )),
        None => Ok(()),
    }
}
