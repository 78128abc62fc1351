//! The convergence check: without further faults, nodes exchange heartbeats until nothing changes.

use std::collections::VecDeque;

use foldhash::fast::FixedState;
use hashbrown::HashSet;

use crate::invariants;
use crate::nodes::{NodeName, SIZE};
use crate::state::State;
use crate::world::{Key, MemberId, PacketId, World};

/// Maximum number of heartbeat rounds, well above the number that any update needs to spread.
const ROUNDS_MAX: usize = 30;

type Members = [MemberId; SIZE];

/// A cache of the cluster states that have passed the convergence check. Starting from any of them,
/// all nodes eventually agree on the slot owners.
#[derive(Default)]
pub(crate) struct Convergent(HashSet<Members, FixedState>);

impl Convergent {
    /// Checks that all nodes eventually agree on slot ownership if no more faults occur. First
    /// restarts the crashed nodes that the scenario allows to restart.
    pub(crate) fn check(
        &mut self,
        world: &mut World,
        state: State,
        mortal: &[NodeName],
    ) -> Result<(), String> {
        if self.0.contains(&state.members) {
            return Ok(());
        }
        let mut path = vec![state.members];
        let mut now = state.restart_all(world, mortal)?.members;
        while !self.0.contains(&now) {
            path.push(now);
            let next = round(world, now)?;
            if next == now {
                invariants::agreement(now.map(|member| world.summary(member)))?;
                break;
            }
            if path.len() > ROUNDS_MAX {
                return Err(format!(
                    "the nodes do not converge: {}",
                    slot_maps(world, &now)
                ));
            }
            now = next;
        }
        self.0.extend(path);
        Ok(())
    }
}

/// Runs heartbeat rounds until the nodes stop changing, and returns their states.
pub(crate) fn converge(world: &mut World, mut members: Members) -> Members {
    for _ in 0..ROUNDS_MAX {
        match round(world, members) {
            Ok(next) if next != members => members = next,
            _ => break,
        }
    }
    members
}

/// Delivers a heartbeat between every pair of nodes, and all packets sent in response.
fn round(world: &mut World, mut members: Members) -> Result<Members, String> {
    let living = world.living(&members);
    for from in &living {
        for to in living.iter().filter(|to| *to != from) {
            let mut due = VecDeque::from([(*to, Key::Heartbeat(members[from.index()]))]);
            while let Some((node, key)) = due.pop_front() {
                let step = world.step(members[node.index()], key);
                if let Some(violation) = step.violation {
                    return Err(violation.to_string());
                }
                members[node.index()] = step.next;
                due.extend(step.sent.iter().map(|packet| arrival(world, *packet)));
            }
        }
    }
    Ok(members)
}

fn arrival(world: &World, packet: PacketId) -> (NodeName, Key) {
    (world.envelope(packet).to, Key::Packet(packet))
}

fn slot_maps(world: &World, members: &Members) -> String {
    let living = world.living(members).into_iter();
    let slot_maps = living.map(|node| {
        let owners = &world.summary(members[node.index()]).owners;
        format!("{node} sees {owners}")
    });
    slot_maps.collect::<Vec<_>>().join("; ")
}
