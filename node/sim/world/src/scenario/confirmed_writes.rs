//! Checks that a replica never loses a write that it has acknowledged for `WAIT`, even after it is
//! promoted.
//!
//! Each node's data is compared periodically with the writes that the node is known to have
//! applied. After a restart or a full resync, a node is no longer required to hold its earlier
//! writes.

use core::time::Duration;
use std::collections::BTreeSet;

use shoal_simnet::HostId;

use crate::clients::{ClientOptions, Group};
use crate::consistency::number_in;
use crate::world::{SimError, World};

const CHECK_INTERVAL: Duration = Duration::from_millis(200);

pub(super) const fn clients(writers: usize) -> ClientOptions {
    ClientOptions {
        writers,
        think: Duration::from_millis(40),
        confirm: true,
        flush_every: 0,
    }
}

#[derive(Debug, Default)]
pub(super) struct ConfirmedWrites {
    /// The primaries at the last check.
    primaries: BTreeSet<HostId>,
    /// The number of replicas that were promoted while holding a write confirmed by `WAIT`.
    pub(super) promoted: u64,
    next_check: Duration,
}

impl ConfirmedWrites {
    pub(super) fn poll(&mut self, world: &mut World) -> Result<(), SimError> {
        if world.elapsed() < self.next_check {
            return Ok(());
        }
        self.next_check = world.elapsed() + CHECK_INTERVAL;
        self.check(world)
    }

    /// Checks that no node has lost a write that it is known to have applied, such as one that it
    /// acknowledged for `WAIT`.
    pub(super) fn check(&mut self, world: &mut World) -> Result<(), SimError> {
        for host in world.hosts() {
            let held: Vec<(Group, u64)> = world.clients.history.held_by(host).collect();
            for (group, least) in &held {
                let number = number_at(world, host, *group)?;
                if let Some(number) = number.filter(|number| number < least) {
                    let text = format!(
                        "{host} lost a confirmed write of {group:?}: holds {number}, expected {least}"
                    );
                    return Err(SimError::Wrong(text));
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

/// Returns the sequence number of the last write that `host` has applied to `group`, a set of keys
/// that are written together.
///
/// Returns `None` if the node is down or replies with an error.
fn number_at(world: &mut World, host: HostId, group: Group) -> Result<Option<u64>, SimError> {
    let (writer, kind) = group;
    let read = kind.read(writer);
    let read: Vec<&str> = read.iter().map(String::as_str).collect();
    let replies = world.send_commands(host, &[&["READONLY"], &read]);
    let Some(reply) = replies.get(1).filter(|reply| reply.as_error().is_none()) else {
        return Ok(None);
    };
    number_in(host, group, reply).map(Some)
}
