//! An exhaustive search of founding and joining.
//!
//! The nodes run [`Membership`]. The first three are the founders, and all are seeds. In each round
//! of questions, any other node may be silent, and any that is no founder may be absent from DNS.
//! Saves and offers take effect in steps of their own, and a crash may or may not complete a save.
//! The cluster bus and the voters are reduced to their outcomes: a node that meets a member has the
//! record at once, whereas the founders receive it in steps.

use std::collections::{BTreeMap, HashMap};

use shoal_search::Search;
use shoal_slots::NodeId;

use super::{
    Action, Answer, ClusterId, Identity, Local, Membership, RecordState, Report, Silence, Standing,
    Survey,
};

const FOUNDERS: usize = 3;
const STATES_MAX: usize = 100_000;

/// The faults that may still occur.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
struct Budget {
    crashes: u8,
    /// Restarts with an empty disk.
    wipes: u8,
    /// Restarts without nodes.conf, but with the cluster ID.
    lost_confs: u8,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
struct Node {
    machine: Membership,
    /// The number of times that the node has lost its node ID.
    generation: u8,
    peers: Vec<NodeId>,
    /// The index of the record that the node has, and the register in its copy.
    record: Option<(usize, Option<ClusterId>)>,
    disk: Identity,
    saving: Option<Identity>,
    /// An offer on its way to this node.
    offer: Option<ClusterId>,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
struct Record {
    voters: Vec<NodeId>,
    register: Option<ClusterId>,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
struct World {
    nodes: Vec<Node>,
    records: Vec<Record>,
    budget: Budget,
    /// The number of cluster IDs that have been chosen.
    ids: u8,
    /// Whether the documented limit has applied: an ID was chosen after all founders had lost their
    /// disks, while all other members were absent from DNS.
    is_beyond_limit: bool,
}

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
enum Sight {
    Answers,
    Silent,
    Absent,
}

#[derive(Clone, Debug)]
#[expect(dead_code, reason = "a failure prints the fields")]
enum Step {
    Round(usize, Vec<Sight>),
    Saved(usize),
    Offered(usize),
    Learned(usize),
    Crash(usize),
    Wipe(usize),
    LoseConf(usize),
}

/// The distinct results of a round, each with the first way to see the nodes that leads to it.
type Decisions = Vec<(Vec<Sight>, Membership, Option<Action>)>;
/// Many states agree on everything that a round depends on.
type Cache = HashMap<(Membership, Local, Vec<Report>, u8), Decisions>;

impl World {
    fn new(count: usize, budget: Budget) -> Self {
        let node = |index| Node {
            machine: Membership::new(Identity::default(), true, &Local::new(id(index, 0))),
            generation: 0,
            peers: Vec::new(),
            record: None,
            disk: Identity::default(),
            saving: None,
            offer: None,
        };
        Self {
            nodes: (0..count).map(node).collect(),
            records: Vec::new(),
            budget,
            ids: 0,
            is_beyond_limit: false,
        }
    }

    /// Returns the state that a start without faults ends in.
    fn formed(count: usize, budget: Budget) -> Self {
        let (mut world, mut cache) = (Self::new(count, Budget::default()), Cache::new());
        while let Some((_, next)) = world.steps(&mut cache).pop() {
            world = next;
        }
        assert!(world.is_complete());
        Self { budget, ..world }
    }

    fn id(&self, index: usize) -> NodeId {
        id(index, self.nodes[index].generation)
    }

    fn index_of(&self, node: NodeId) -> Option<usize> {
        (0..self.nodes.len()).find(|it| self.id(*it) == node)
    }

    fn local(&self, index: usize) -> Local {
        let (node, mut local) = (&self.nodes[index], Local::new(self.id(index)));
        let is_gone = |id: &NodeId| self.index_of(*id).is_none();
        local.peers = node.peers.clone();
        local.down = node.peers.iter().copied().filter(is_gone).collect();
        local.record = node.record.map(|(record, cluster)| {
            let voters = self.records[record].voters.iter();
            let online = Vec::from_iter(voters.filter(|it| !is_gone(it)));
            RecordState {
                cluster,
                is_leader: online.len() * 2 > FOUNDERS && *online[0] == local.node,
                ..RecordState::default()
            }
        });
        local
    }

    fn report(&self, index: usize) -> Report {
        let standing = self.nodes[index].machine.standing(&self.local(index));
        Report::new(self.id(index), standing)
    }

    fn is_complete(&self) -> bool {
        let is_member = |it| matches!(self.report(it).standing, Standing::Established(_));
        (0..self.nodes.len()).all(is_member)
    }

    /// Returns the steps without a fault that change the state.
    fn steps(&self, cache: &mut Cache) -> Vec<(Step, Self)> {
        let reports = Vec::from_iter((0..self.nodes.len()).map(|it| self.report(it)));
        let mut steps = Vec::new();
        for (index, node) in self.nodes.iter().enumerate() {
            let mut add = |step, change: &dyn Fn(&mut Self)| {
                let next = self.after(index, change);
                steps.extend((next != *self).then_some((step, next)));
            };
            if let Some(identity) = node.saving {
                add(Step::Saved(index), &|world| {
                    world.store(index, identity);
                    world.nodes[index].machine.handle_saved(true);
                });
            }
            if let Some(cluster) = node.offer {
                add(Step::Offered(index), &|world| {
                    let (local, node) = (world.local(index), &mut world.nodes[index]);
                    node.offer = None;
                    if let Some(Action::Save(it)) = node.machine.handle_offer(&local, cluster) {
                        node.saving = Some(it);
                    }
                });
            }
            let peers = node.peers.iter().filter_map(|it| self.index_of(*it));
            if let Some(record) = peers.filter_map(|it| self.nodes[it].record).max()
                && Some(record) > node.record
            {
                add(Step::Learned(index), &|it| {
                    it.nodes[index].record = Some(record)
                });
            }
            let local = self.local(index);
            if node.machine.scope(&local).is_none() {
                continue;
            }
            let key = (node.machine.clone(), local, reports.clone(), self.ids);
            let decisions = cache
                .entry(key)
                .or_insert_with_key(|key| decisions(index, key));
            for (sights, machine, action) in decisions {
                add(Step::Round(index, sights.clone()), &|world| {
                    world.nodes[index].machine = machine.clone();
                    action
                        .iter()
                        .for_each(|it| world.perform(index, it, sights));
                });
            }
        }
        steps
    }

    fn faults(&self) -> Vec<(Step, Self)> {
        let mut steps = Vec::new();
        for (index, node) in self.nodes.iter().enumerate() {
            let mut add = |step, change: &dyn Fn(&mut Self)| {
                let next = self.after(index, &|world| {
                    change(world);
                    let (local, node) = (world.local(index), &mut world.nodes[index]);
                    (node.saving, node.offer) = (None, None);
                    node.machine = Membership::new(node.disk, true, &local);
                });
                steps.push((step, next));
            };
            if self.budget.crashes > 0 {
                for disk in node.saving.into_iter().chain([node.disk]) {
                    add(Step::Crash(index), &|world| {
                        world.budget.crashes -= 1;
                        world.store(index, disk);
                    });
                }
            }
            // Only a record makes a node sync its nodes.conf.
            if self.budget.crashes > 0 && node.record.is_none() && !node.peers.is_empty() {
                add(Step::Crash(index), &|world| {
                    world.budget.crashes -= 1;
                    world.nodes[index].peers.clear();
                });
            }
            // A node without a cluster ID has nothing to lose.
            if self.budget.wipes > 0 && node.disk.cluster().is_some() {
                add(Step::Wipe(index), &|world| {
                    world.budget.wipes -= 1;
                    world.nodes[index].lose_conf();
                    world.nodes[index].disk = Identity::default();
                });
            }
            if self.budget.lost_confs > 0 && self.report(index).standing.cluster().is_some() {
                add(Step::LoseConf(index), &|world| {
                    world.budget.lost_confs -= 1;
                    world.nodes[index].lose_conf();
                });
            }
        }
        steps
    }

    /// Returns the state after a change that concerns the node `index`.
    fn after(&self, index: usize, change: &dyn Fn(&mut Self)) -> Self {
        let mut world = self.clone();
        change(&mut world);
        // A node that has seen the register never looks at its peers again.
        let members = world.nodes.iter_mut();
        for node in members.filter(|it| it.record.is_some_and(|it| it.1.is_some())) {
            node.peers.clear();
        }
        let (local, node) = (world.local(index), &mut world.nodes[index]);
        if let Some(Action::Save(identity)) = node.machine.observe(&local) {
            node.saving = Some(identity);
        }
        world
    }

    fn store(&mut self, index: usize, identity: Identity) {
        let node = &mut self.nodes[index];
        let is_kept = |old| identity.cluster() == Some(old);
        assert!(
            node.disk.cluster().is_none_or(is_kept),
            "a cluster ID was replaced"
        );
        (node.disk, node.saving) = (identity, None);
    }

    fn perform(&mut self, index: usize, action: &Action, sights: &[Sight]) {
        match action {
            Action::Save(identity) => {
                if identity.cluster() == Some(unused_id(self.ids)) {
                    self.ids += 1;
                    let mut nodes = self.nodes.iter().zip(sights);
                    let is_hidden = |(node, sight): (&Node, &Sight)| {
                        node.disk.cluster().is_none() || *sight == Sight::Absent
                    };
                    self.is_beyond_limit |= !self.records.is_empty() && nodes.all(is_hidden);
                }
                self.nodes[index].saving = Some(*identity);
            }
            Action::Offer(cluster, nodes) => {
                for node in Vec::from_iter(nodes.iter().filter_map(|it| self.index_of(*it))) {
                    self.nodes[node].offer = Some(*cluster);
                }
            }
            Action::Meet(nodes) => {
                for other in Vec::from_iter(nodes.iter().filter_map(|it| self.index_of(*it))) {
                    self.meet(index, other);
                }
            }
            Action::Forget(nodes) => self.nodes[index].peers.retain(|it| !nodes.contains(it)),
            Action::AddVoters(voters) => {
                let local = self.local(index);
                let is_known = |it: &NodeId| *it == local.node || local.peers.contains(it);
                if local.down.is_empty() && voters.iter().all(is_known) {
                    self.nodes[index].record = Some((self.records.len(), None));
                    let (voters, register) = (voters.clone(), None);
                    self.records.push(Record { voters, register });
                }
            }
            Action::Register { cluster, .. } => {
                let (record, copy) = self.nodes[index].record.as_mut().unwrap();
                *copy = Some(*self.records[*record].register.get_or_insert(*cluster));
            }
            Action::Reset | Action::Discard(_) => panic!("no node was reset or forgotten"),
        }
    }

    fn meet(&mut self, index: usize, other: usize) {
        let [own, theirs] = [index, other].map(|it| self.nodes[it].disk.cluster());
        assert!(
            own.is_some() && own == theirs,
            "a MEET without a common cluster ID"
        );
        let has_register = self.nodes[other].record.is_some_and(|it| it.1.is_some());
        let is_bound = |it: &Node| it.disk.cluster() == own;
        assert!(
            has_register || index < FOUNDERS && self.nodes[..FOUNDERS].iter().all(is_bound),
            "a MEET with a half-formed cluster"
        );
        if has_register {
            self.nodes[index].record = self.nodes[other].record;
            return;
        }
        for (node, peer) in [(index, self.id(other)), (other, self.id(index))] {
            if let Err(position) = self.nodes[node].peers.binary_search(&peer) {
                self.nodes[node].peers.insert(position, peer);
            }
        }
    }
}

impl Node {
    fn lose_conf(&mut self) {
        self.generation += 1;
        (self.peers, self.record) = (Vec::new(), None);
    }
}

fn id(index: usize, generation: u8) -> NodeId {
    let mut digits = [b'0'; 40];
    (digits[0], digits[1]) = (b'0' + index as u8, b'0' + generation);
    NodeId::parse(&digits).unwrap()
}

fn unused_id(ids: u8) -> ClusterId {
    ClusterId::new(ids.into())
}

fn decisions(
    index: usize,
    (machine, local, reports, ids): &(Membership, Local, Vec<Report>, u8),
) -> Decisions {
    let mut ways = vec![Vec::new()];
    for other in 0..reports.len() {
        let sights: &[Sight] = match other {
            _ if other == index => &[Sight::Answers],
            FOUNDERS.. => &[Sight::Answers, Sight::Silent, Sight::Absent],
            _ => &[Sight::Answers, Sight::Silent],
        };
        let extend = |way: Vec<Sight>| sights.iter().map(move |it| [&way[..], &[*it]].concat());
        ways = ways.into_iter().flat_map(extend).collect();
    }
    let mut decisions = Decisions::new();
    for sights in ways {
        let answers = sights.iter().enumerate().filter_map(|(other, sight)| {
            let reply = match sight {
                Sight::Answers => Ok(reports[other]),
                Sight::Silent => Err(Silence::Unreachable(String::new())),
                Sight::Absent => return None,
            };
            let founder = (other < FOUNDERS).then_some(other);
            Some(Answer::new(String::new(), founder, reply))
        });
        let survey = Survey {
            answers: answers.collect(),
            is_complete: true,
        };
        let mut next = machine.clone();
        let action = next.decide(local, &survey, unused_id(*ids)).ok();
        // Whether a new ID is within the limit depends on the sights, so each way counts.
        let founds =
            matches!(action, Some(Action::Save(it)) if it.cluster() == Some(unused_id(*ids)));
        let is_known = decisions.iter().any(|it| it.1 == next && it.2 == action);
        if founds || !is_known && (action.is_some() || next != *machine) {
            decisions.push((sights, next, action));
        }
    }
    decisions
}

/// Checks every reachable state, and returns how many have each number of clusters.
fn search(initial: World) -> BTreeMap<usize, usize> {
    let must_complete = initial.budget.wipes == 0 && initial.budget.lost_confs == 0;
    let (mut search, mut cache) = (Search::with_hash_compaction([initial]), Cache::new());
    let mut counts = BTreeMap::new();
    search = search.with_limit(STATES_MAX);
    while let Some(world) = search.pop() {
        *counts.entry(world.records.len()).or_default() += 1;
        assert!(
            world.records.len() <= 1 || world.is_beyond_limit,
            "a second cluster: {:?}",
            search.trace()
        );
        let steps = world.steps(&mut cache);
        // A round can change a machine without bringing the cluster any further.
        let is_idle = |(step, next): &(Step, World)| {
            let rest = |it: &Node| (it.peers.clone(), it.record, it.saving, it.offer);
            matches!(step, Step::Round(..))
                && next.nodes.iter().map(rest).eq(world.nodes.iter().map(rest))
        };
        assert!(
            !must_complete || !steps.iter().all(is_idle) || world.is_complete(),
            "founding is stuck: {:?}",
            search.trace()
        );
        for (step, next) in steps.into_iter().chain(world.faults()) {
            search.push(step, next);
        }
    }
    assert!(search.is_complete(), "{counts:?}");
    counts
}

fn budget(crashes: u8, wipes: u8, lost_confs: u8) -> Budget {
    Budget {
        crashes,
        wipes,
        lost_confs,
    }
}

#[test]
fn founding_completes_despite_a_crash() {
    let counts = search(World::new(4, budget(1, 0, 0)));
    assert!(counts.keys().eq(&[0, 1]));
}

#[test]
fn wiped_founders_form_a_second_cluster_only_beyond_the_limit() {
    let counts = search(World::formed(4, budget(0, 3, 0)));
    assert!(counts.keys().eq(&[1, 2]));
}

#[test]
fn founders_without_nodes_conf_form_no_second_cluster() {
    let counts = search(World::formed(3, budget(0, 1, 3)));
    assert!(counts.keys().eq(&[1]));
}

#[test]
fn wipe_during_founding_replaces_no_cluster_id() {
    let counts = search(World::new(4, budget(0, 1, 0)));
    assert!(counts.keys().eq(&[0, 1]));
}

#[test]
#[ignore = "slow"]
fn founding_with_two_other_nodes_completes_despite_crashes() {
    let counts = search(World::new(5, budget(2, 0, 0)));
    assert!(counts.keys().eq(&[0, 1]));
}

#[test]
#[ignore = "slow"]
fn mixed_faults_during_founding_form_no_second_cluster() {
    let counts = search(World::new(3, budget(1, 1, 1)));
    assert!(counts.keys().eq(&[0, 1]));
}

#[test]
#[ignore = "slow"]
fn wiped_founders_with_two_other_nodes_form_a_second_cluster_only_beyond_the_limit() {
    let counts = search(World::formed(5, budget(0, 3, 0)));
    assert!(counts.keys().eq(&[1, 2]));
}
