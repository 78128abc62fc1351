//! A breadth-first search over every order of events in a scenario.
//!
//! Every message that has been sent stays deliverable, which models delay, duplication, loss and
//! reordering. Nodes, inputs and sets are interned, and each transition of a node runs only once.

use std::rc::Rc;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use shoal_record::{Message, State};
use shoal_search::{Interner, Search};

use crate::model::{Fact, Input, Node, Operation, conflict};
use crate::network::{Envelope, Network, token};

/// The operations and faults to explore.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scenario {
    pub(crate) size: usize,
    /// The voters of the enabled record with which all nodes start. Without any, there is no record.
    pub(crate) voters: &'static [usize],
    /// The operations and their nodes. They run in this order, at any time.
    pub(crate) script: Vec<(usize, Operation)>,
    /// The pairs of nodes that cannot reach each other.
    pub(crate) cut: &'static [(usize, usize)],
    /// Whether nodes exchange heartbeats.
    pub(crate) heartbeats: bool,
    /// Whether all messages with committed records are lost.
    pub(crate) loses_commits: bool,
    /// The last term in which an election may start. A duplicated proposal can start one.
    pub(crate) max_term: u64,
    pub(crate) restarts: u8,
    pub(crate) retries: u8,
}

type Id = u32;

#[derive(Clone, Copy, Default, Eq, Hash, PartialEq)]
struct Cluster {
    nodes: [Id; 4],
    /// The set of the messages sent so far, as inputs.
    messages: Id,
    facts: Id,
    operations: u8,
    restarts: u8,
    retries: u8,
}

/// The result of one input at one node.
struct Transition {
    node: Id,
    messages: Vec<Id>,
    facts: Vec<Id>,
}

/// Computes the successors of the states of one scenario.
#[derive(Default)]
struct Model {
    scenario: Scenario,
    nodes: Interner<Node>,
    /// Inputs, each with the node that receives it.
    inputs: Interner<(usize, Input)>,
    facts: Interner<Fact>,
    sets: Interner<Rc<[Id]>>,
    transitions: HashMap<(Id, Id), Option<Rc<Transition>>, FixedState>,
}

impl Scenario {
    /// Explores all states, and returns the facts of all of them.
    ///
    /// # Panics
    /// Panics with a shortest counterexample if an invariant is violated, or if the number of
    /// states differs from `states`.
    pub(crate) fn check(self, states: usize) -> Vec<Fact> {
        let mut model = Model {
            scenario: self,
            ..Model::default()
        };
        let mut search = Search::new([model.first()]);
        while let Some(cluster) = search.pop() {
            for (next, input) in model.moves(cluster) {
                if let Some(next) = model.after(next, input)
                    && search.push(input, next).is_some()
                    && let Some(violation) = model.violation(cluster, next)
                {
                    let inputs = search.trace().into_iter().chain([input]);
                    let trace: Vec<_> = inputs.map(|input| model.describe(input)).collect();
                    panic!("{violation}:\n{}", trace.join("\n"));
                }
            }
        }
        assert_eq!(search.states(), states, "number of states");
        model.facts.values().to_vec()
    }

    fn links(&self, from: usize, to: usize) -> bool {
        from != to && !self.cut.contains(&(from, to)) && !self.cut.contains(&(to, from))
    }
}

impl Model {
    fn first(&mut self) -> Cluster {
        let Scenario { size, voters, .. } = self.scenario;
        let network = (!voters.is_empty()).then(|| Network::enabled(size, voters));
        let mut cluster = Cluster::default();
        self.sets.intern(Rc::from([]));
        for node in 0..size {
            let stored = network.as_ref().map(|it| it.nodes[node].state().clone());
            let state = stored.unwrap_or(State::new(token(node)));
            cluster.nodes[node] = self.nodes.intern(Node::new(node, size, &state));
        }
        cluster
    }

    /// Returns the possible inputs, each with the cluster whose counters already include it.
    fn moves(&mut self, cluster: Cluster) -> Vec<(Cluster, Id)> {
        let messages = self.sets.get(cluster.messages);
        let mut moves: Vec<_> = messages.iter().map(|input| (cluster, *input)).collect();
        let mut add = |next, node, input| moves.push((next, self.inputs.intern((node, input))));
        if let Some((node, operation)) = self.scenario.script.get(usize::from(cluster.operations)) {
            let mut next = cluster;
            next.operations += 1;
            add(next, *node, Input::Operation(operation.clone()));
        }
        for node in 0..self.scenario.size {
            let (mut restarted, mut retried) = (cluster, cluster);
            restarted.restarts += 1;
            retried.retries += 1;
            if restarted.restarts <= self.scenario.restarts {
                add(restarted, node, Input::Restart);
            }
            if retried.retries <= self.scenario.retries {
                add(retried, node, Input::Retry);
            }
            if self.scenario.heartbeats {
                let status = self.nodes.get(cluster.nodes[node]).agreement.status();
                let status = status.is_active.then_some(status);
                for to in (0..self.scenario.size).filter(|to| self.scenario.links(node, *to)) {
                    add(cluster, to, Input::Heartbeat(node, status));
                }
            }
        }
        moves
    }

    /// Returns the cluster after `input`, or `None` if the input is not possible.
    fn after(&mut self, mut cluster: Cluster, input: Id) -> Option<Cluster> {
        let node = self.inputs.get(input).0;
        let transition = self.transition(cluster.nodes[node], input)?;
        let before = cluster;
        cluster.nodes[node] = transition.node;
        cluster.facts = self.sets.union(cluster.facts, &transition.facts);
        cluster.messages = self.sets.union(cluster.messages, &transition.messages);
        if cluster != before {
            self.send_stateless_replies(&mut cluster);
        }
        Some(cluster)
    }

    /// Sends every reply that leaves its sender unchanged. This merges states without losing any
    /// behavior, because a reply that is never delivered has the same effect as one never sent.
    fn send_stateless_replies(&mut self, cluster: &mut Cluster) {
        loop {
            let before = cluster.messages;
            for input in Rc::clone(self.sets.get(before)).iter() {
                let node = cluster.nodes[self.inputs.get(*input).0];
                if let Some(reply) = self.transition(node, *input).filter(|it| it.node == node) {
                    cluster.messages = self.sets.union(cluster.messages, &reply.messages);
                }
            }
            if cluster.messages == before {
                return;
            }
        }
    }

    fn transition(&mut self, node: Id, input: Id) -> Option<Rc<Transition>> {
        if let Some(known) = self.transitions.get(&(node, input)) {
            return known.clone();
        }
        let mut next = self.nodes.get(node).clone();
        let max_term = self.scenario.max_term;
        let is_late =
            |it: &Envelope| matches!(it.2, Message::RequestVote { term, .. } if term > max_term);
        let result = next.handle(&self.inputs.get(input).1);
        let result = result.filter(|(sent, _)| !sent.iter().any(is_late));
        let transition = result.map(|(sent, facts)| {
            let is_lost =
                |it: &Message| self.scenario.loses_commits && matches!(it, Message::Commit(_));
            let sent = sent.into_iter();
            let sent =
                sent.filter(|(from, to, it)| self.scenario.links(*from, *to) && !is_lost(it));
            let inputs = sent.map(|(from, to, it)| (to, Input::Message(from, it)));
            Rc::new(Transition {
                node: self.nodes.intern(next),
                messages: inputs.map(|input| self.inputs.intern(input)).collect(),
                facts: facts.into_iter().map(|it| self.facts.intern(it)).collect(),
            })
        });
        self.transitions.insert((node, input), transition.clone());
        transition
    }

    fn violation(&self, before: Cluster, after: Cluster) -> Option<&'static str> {
        let (old, all) = (self.sets.get(before.facts), self.sets.get(after.facts));
        let fact = |id: &Id| self.facts.get(*id);
        let mut new = all.iter().filter(|id| !old.contains(id)).map(fact);
        new.find_map(|one| {
            let mut others = all.iter().map(fact);
            others.find_map(|other| conflict(one, other).or_else(|| conflict(other, one)))
        })
    }

    fn describe(&self, input: Id) -> String {
        let (node, input) = self.inputs.get(input);
        format!("node {node}: {input:?}")
    }
}
