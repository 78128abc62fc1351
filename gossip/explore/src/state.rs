//! The state of the whole cluster, and its transitions.

use crate::invariants::Summary;
use crate::member::Member;
use crate::nodes::{NodeName, SIZE};
use crate::scenario::Scenario;
use crate::world::{Key, MemberId, PacketId, PacketSetId, World};

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) struct State {
    pub(crate) members: [MemberId; SIZE],
    /// The packets sent so far. Each may arrive at any time, repeatedly or never, which models
    /// delay, duplication, loss and reordering.
    pub(crate) in_flight: PacketSetId,
    pub(crate) commands: u8,
    pub(crate) tries: u8,
    pub(crate) crashes: u8,
}

/// A transition of the cluster.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Action {
    /// A packet arrives.
    Arrive(PacketId),
    /// `to` receives the current heartbeat of `from`.
    Heartbeat {
        from: NodeName,
        to: NodeName,
    },
    /// Node `node` times out on node `about`, and flags it PFAIL.
    PeerTimeout {
        node: NodeName,
        about: NodeName,
    },
    /// A replica starts an election.
    StartElection(NodeName),
    /// The operator sends the next command.
    Command,
    Crash(NodeName),
    /// A node restarts. `newest` is whether its nodes.conf writes without fsync survived the crash.
    Start {
        node: NodeName,
        newest: bool,
    },
}

impl State {
    /// Returns the initial state, in which all nodes have exchanged heartbeats.
    pub(crate) fn first(world: &mut World, scenario: &Scenario) -> Self {
        let members = NodeName::all().map(|node| {
            let conf = crate::nodes::initial_conf(node);
            world.intern(Member::new(node, &conf))
        });
        let members: Vec<MemberId> = members.collect();
        let mut state = Self {
            members: members.try_into().unwrap_or_default(),
            in_flight: 0,
            commands: 0,
            tries: 0,
            crashes: 0,
        };
        state.members = crate::convergence::converge(world, state.members);
        for node in &scenario.dead {
            // Ignore the result, because a crash alone cannot violate an invariant.
            let _ = state.apply(world, *node, Key::Crash);
        }
        if scenario.known {
            state.propagate_failures(world, scenario);
        }
        state.in_flight = 0;
        state
    }

    fn propagate_failures(&mut self, world: &mut World, scenario: &Scenario) {
        for about in &scenario.dead {
            for node in world.living(&self.members) {
                // Ignore the result. No invariant can fail yet, because no election has started.
                let _ = self.apply(world, node, Key::PeerTimeout(*about));
            }
        }
        self.members = crate::convergence::converge(world, self.members);
    }

    pub(crate) fn actions(&self, world: &World, scenario: &Scenario) -> Vec<Action> {
        let living = world.living(&self.members);
        let lives = |node: &NodeName| living.contains(node);
        let mut actions = Vec::new();
        let packets = world.in_flight(self.in_flight).iter().copied();
        actions.extend(packets.map(Action::Arrive));
        for to in &living {
            let others = living.iter().filter(|from| *from != to);
            actions.extend(others.map(|from| Action::Heartbeat {
                from: *from,
                to: *to,
            }));
            let suspects = scenario.doubted.iter().filter(|about| *about != to);
            actions.extend(suspects.map(|about| Action::PeerTimeout {
                node: *to,
                about: *about,
            }));
        }
        if self.tries < scenario.limits.tries {
            actions.extend(living.iter().copied().map(Action::StartElection));
        }
        let next = world.commands().get(usize::from(self.commands));
        if next.is_some_and(|(node, _)| lives(node)) {
            actions.push(Action::Command);
        }
        for node in &scenario.mortal {
            if !lives(node) {
                actions.extend([true, false].map(|newest| Action::Start {
                    node: *node,
                    newest,
                }));
            } else if self.crashes < scenario.limits.crashes {
                actions.push(Action::Crash(*node));
            }
        }
        actions
    }

    /// Returns the successor state and any violation, or `None` if `action` changes nothing.
    pub(crate) fn after(
        mut self,
        world: &mut World,
        action: Action,
    ) -> Option<(Self, Result<(), String>)> {
        let before = self;
        let violation = match action {
            Action::Arrive(packet) => {
                let to = world.envelope(packet).to;
                self.apply(world, to, Key::Packet(packet))
            }
            Action::Heartbeat { from, to } => {
                self.apply(world, to, Key::Heartbeat(self.members[from.index()]))
            }
            Action::PeerTimeout { node, about } => self.apply(world, node, Key::PeerTimeout(about)),
            Action::StartElection(node) => {
                let violation = self.apply(world, node, Key::Delay);
                self.tries += u8::from(self != before);
                violation
            }
            Action::Command => self.run_next_command(world),
            Action::Crash(node) => {
                self.crashes += 1;
                self.drop_packets_to(world, node);
                self.apply(world, node, Key::Crash)
            }
            Action::Start { node, newest } => self.start(world, node, newest),
        };
        let changed = |node: &NodeName| self.members[node.index()] != before.members[node.index()];
        let living = world.living(&self.members).into_iter();
        let changed: Vec<NodeName> = living.filter(changed).collect();
        let respond = |()| {
            changed
                .iter()
                .try_for_each(|node| self.send_responses(world, *node))
        };
        let violation = violation.and_then(respond);
        (self != before).then_some((self, violation))
    }

    /// Immediately sends every reply that does not change the replying node's state. An example is
    /// an UPDATE that answers a stale slot claim.
    ///
    /// The search then has fewer states, because it need not also explore leaving such a reply
    /// unsent. No behavior is lost: a sent packet may never arrive, which has the same effect.
    fn send_responses(&mut self, world: &mut World, changed: NodeName) -> Result<(), String> {
        let mut due = Vec::new();
        for other in world.living(&self.members) {
            if other != changed {
                due.push((changed, Key::Heartbeat(self.members[other.index()])));
                due.push((other, Key::Heartbeat(self.members[changed.index()])));
            }
        }
        let packets = world.in_flight(self.in_flight).clone();
        let packets = packets
            .iter()
            .filter(|packet| world.envelope(**packet).to == changed);
        due.extend(packets.map(|packet| (changed, Key::Packet(*packet))));
        while let Some((node, key)) = due.pop() {
            let member = self.members[node.index()];
            let step = world.step(member, key);
            if step.next != member || step.sent.is_empty() {
                continue;
            }
            let before = self.in_flight;
            self.apply(world, node, key)?;
            if self.in_flight != before {
                let sent = step.sent.iter();
                due.extend(sent.map(|packet| (world.envelope(*packet).to, Key::Packet(*packet))));
            }
        }
        Ok(())
    }

    fn apply(&mut self, world: &mut World, node: NodeName, key: Key) -> Result<(), String> {
        let member = &mut self.members[node.index()];
        let step = world.step(*member, key);
        *member = step.next;
        let reaches = |packet: &PacketId| {
            let to = world.envelope(*packet).to;
            world.summary(self.members[to.index()]).alive
        };
        let sent: Vec<PacketId> = step.sent.iter().copied().filter(reaches).collect();
        self.in_flight = world.add_packets(self.in_flight, &sent);
        step.violation
            .map_or(Ok(()), |violation| Err(violation.to_string()))
    }

    /// Runs the next operator command. If the target is a primary, its replicas apply the command
    /// first, as they do with `CLUSTER SETSLOT` on a real node.
    fn run_next_command(&mut self, world: &mut World) -> Result<(), String> {
        let number = self.commands;
        let Some((node, _)) = world.commands().get(usize::from(number)).copied() else {
            return Ok(());
        };
        let original = *self;
        for replica in world.replicas_of(&self.members, node) {
            self.apply(world, replica, Key::Replicated(number))?;
        }
        let refused = world
            .step(self.members[node.index()], Key::Command(number))
            .refused;
        if refused {
            *self = original;
        }
        self.commands += 1;
        self.apply(world, node, Key::Command(number))
    }

    fn drop_packets_to(&mut self, world: &mut World, to: NodeName) {
        let in_flight = world.in_flight(self.in_flight).clone();
        let left = in_flight
            .iter()
            .copied()
            .filter(|packet| world.envelope(*packet).to != to);
        let left: Vec<PacketId> = left.collect();
        self.in_flight = world.add_packets(0, &left);
    }

    fn start(&mut self, world: &mut World, node: NodeName, newest: bool) -> Result<(), String> {
        self.apply(world, node, Key::Start(newest))?;
        for other in world.living(&self.members) {
            if other != node {
                self.apply(world, other, Key::PeerRestarted(node))?;
            }
        }
        Ok(())
    }

    /// Returns this state with all restartable nodes running again.
    pub(crate) fn restart_all(
        mut self,
        world: &mut World,
        mortal: &[NodeName],
    ) -> Result<Self, String> {
        for node in mortal {
            if !world.summary(self.members[node.index()]).alive {
                self.start(world, *node, false)?;
            }
        }
        Ok(self)
    }

    pub(crate) fn summaries<'a>(&self, world: &'a World) -> [&'a Summary; SIZE] {
        self.members.map(|member| world.summary(member))
    }
}
