//! What a replica has confirmed is there when it becomes the primary, and afterwards.
//!
//! What a node has for certain is remembered until it starts anew or copies another one anew, and is compared with what
//! it has, again and again.

use core::time::Duration;
use std::collections::BTreeSet;

use shoal_simnet::HostId;

use crate::clients::{Group, Manners};
use crate::days::number_at;
use crate::world::{Stuck, World};

/// How often it is looked at what nodes have.
const LOOK: Duration = Duration::from_millis(200);

/// Clients that ask for the confirmation of a replica.
pub(super) const fn clients(writers: usize) -> Manners {
    Manners {
        writers,
        think: Duration::from_millis(40),
        confirm: true,
        flush_every: 0,
    }
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Promises {
    /// Who was one when it was last looked.
    primaries: BTreeSet<HostId>,
    /// How many replicas became primaries that had confirmed something.
    pub(super) promoted: u64,
    next_look: Duration,
}

impl Promises {
    /// Compares what nodes have with what they must have, if it is time for it.
    pub(super) fn look(&mut self, world: &mut World) -> Result<(), Stuck> {
        if world.elapsed() < self.next_look {
            return Ok(());
        }
        self.next_look = world.elapsed() + LOOK;
        self.check(world)
    }

    /// The same at once.
    pub(super) fn check(&mut self, world: &mut World) -> Result<(), Stuck> {
        for host in world.hosts() {
            let held: Vec<(Group, u64)> = world.clients.ledger.held_by(host).collect();
            for (group, least) in &held {
                let number = number_at(world, host, *group)?;
                if let Some(number) = number.filter(|number| number < least) {
                    let text = format!("{host} has {number} for {group:?}, and had {least}");
                    return Err(Stuck::Wrong(text));
                }
            }
            self.note_role(world, host, !held.is_empty());
        }
        Ok(())
    }

    fn note_role(&mut self, world: &World, host: HostId, holds: bool) {
        let primary = world
            .gossip(host)
            .is_some_and(|gossip| gossip.myself().is_primary());
        if !primary {
            self.primaries.remove(&host);
        } else if self.primaries.insert(host) && holds {
            self.promoted += 1;
        }
    }
}
