//! What becomes of a cluster when nothing fails any more: all nodes hear each other until there is no news.

use std::collections::VecDeque;

use foldhash::fast::FixedState;
use hashbrown::HashSet;

use crate::nodes::{SIZE, Who};
use crate::state::State;
use crate::invariants;
use crate::world::{Key, MemberId, PacketId, World};

/// More rounds than any news needs.
const ROUNDS_MAX: usize = 30;

type Members = [MemberId; SIZE];

/// States from which a cluster heals.
#[derive(Default)]
pub(crate) struct Healthy(HashSet<Members, FixedState>);

impl Healthy {
    /// Whether all agree in the end who owns what. A node that can start again does.
    pub(crate) fn check(
        &mut self,
        world: &mut World,
        state: State,
        mortal: &[Who],
    ) -> Result<(), String> {
        if self.0.contains(&state.members) {
            return Ok(());
        }
        let mut path = vec![state.members];
        let mut now = state.all_back(world, mortal)?.members;
        while !self.0.contains(&now) {
            path.push(now);
            let next = round(world, now)?;
            if next == now {
                invariants::agreement(now.map(|member| world.standing(member)))?;
                break;
            }
            if path.len() > ROUNDS_MAX {
                return Err(format!("the nodes never settle: {}", opinions(world, &now)));
            }
            now = next;
        }
        self.0.extend(path);
        Ok(())
    }
}

/// The cluster when every node knows everything.
pub(crate) fn settled(world: &mut World, mut members: Members) -> Members {
    for _ in 0..ROUNDS_MAX {
        match round(world, members) {
            Ok(next) if next != members => members = next,
            _ => break,
        }
    }
    members
}

/// All nodes hear each other once, and what is sent because of that arrives.
fn round(world: &mut World, mut members: Members) -> Result<Members, String> {
    let living = world.living(&members);
    for from in &living {
        for to in living.iter().filter(|to| *to != from) {
            let mut due = VecDeque::from([(*to, Key::Hear(members[from.place()]))]);
            while let Some((who, key)) = due.pop_front() {
                let step = world.step(members[who.place()], key);
                if let Some(wrong) = step.wrong {
                    return Err(wrong.to_string());
                }
                members[who.place()] = step.next;
                due.extend(step.sent.iter().map(|packet| arrival(world, *packet)));
            }
        }
    }
    Ok(members)
}

fn arrival(world: &World, packet: PacketId) -> (Who, Key) {
    (world.letter(packet).to, Key::Packet(packet))
}

fn opinions(world: &World, members: &Members) -> String {
    let living = world.living(members).into_iter();
    let opinions = living.map(|who| {
        let owners = &world.standing(members[who.place()]).owners;
        format!("{who} says {owners}")
    });
    opinions.collect::<Vec<_>>().join("; ")
}
