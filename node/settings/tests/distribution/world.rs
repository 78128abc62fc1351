//! A model of a cluster, which checks the protocol's invariants after every action. The search, the
//! directed tests, the fuzz target and the benchmark all use it.
//!
//! A document is a sorted set of letters. The record is a list of commits, which each node learns
//! at its own pace. The data plane answers at once, and so does a peer that has nothing to save.

#![allow(dead_code, reason = "each user of the model needs a part of it")]

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::rc::Rc;

use bytes::Bytes;
use shoal_settings::distribution::{
    Applied, Distribution, EditError, Edited, Edition, Electorate, Facts, NodeId, Outcome, Output,
    Part, Position, RecordFacts, RecordId, Request, Response, Revision, Store, Timer, Topic,
};

#[derive(Clone, Eq, Hash, PartialEq)]
pub(crate) struct World {
    nodes: Vec<Shared>,
    pub(crate) commits: Vec<Commit>,
    /// The requests in flight, ordered by their route.
    pub(crate) requests: Vec<(Route, Request)>,
    /// The writes that may still apply.
    pub(crate) writes: Vec<Write>,
    /// The last commit that an acknowledged edit depends on.
    acknowledged: usize,
    /// Whether to check that each message and file decodes to the encoded value.
    pub(crate) checks_encodings: bool,
}

/// The sender, the receiver and the topic of a request.
pub(crate) type Route = (usize, usize, Topic);

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) enum Action {
    Deliver(Route),
    /// A node's running save completes.
    Save(usize),
    /// The voters commit the write with this index.
    Commit(usize),
    /// A node receives the commit with this index.
    Learn(usize, usize),
    Retry(usize),
    Begin(usize, Edit),
    /// A request fails, after it has arrived if the flag is set.
    Lose(Route, bool),
    FailSave(usize),
    /// The writer of the write with this index gets `Outcome::Unknown`.
    GiveUp(usize),
    Restart(usize),
    Fire(usize, Timer),
    /// The node becomes a voter, or ceases to be one.
    ToggleVoter(usize),
}

/// An uppercase letter stands for a library, whose repeated addition is an error.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) enum Edit {
    Add(char),
    Remove(char),
    /// Adds one byte more than a document may have.
    Inflate,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Commit {
    /// The generation of the record. `None` while voter mode is off.
    pub(crate) generation: Option<u64>,
    pub(crate) voters: BTreeSet<usize>,
    pub(crate) electorate: Electorate,
    /// The index of the commit that has last written the register.
    register: usize,
    pub(crate) document: Option<Edition>,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Write {
    base: usize,
    value: Option<Revision>,
    /// The edit that the value results from, unless the write is a fence or a first document.
    edit: Option<Edit>,
    /// The node and the topic that wait for the outcome.
    writer: Option<(usize, Topic)>,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Node {
    pub(crate) machine: Distribution,
    pub(crate) disk: Store,
    saving: Option<Store>,
    /// The index of the last commit that the node has received.
    pub(crate) known: usize,
    /// The version and the content of the users in force.
    pub(crate) users: (u64, Bytes),
    /// The version of the last libraries that the node was asked to apply.
    pub(crate) libraries: u64,
    /// The requests that await their responses here, with the route unless the sender has restarted.
    askers: BTreeMap<u64, Option<Route>>,
    /// Each pending write's topic and base, and whether it is committed.
    outcomes: BTreeSet<(Topic, usize, bool)>,
    /// The running edit, and the value of [`World::acknowledged`] at its start.
    pub(crate) edit: Option<(Edit, usize)>,
    pub(crate) last_result: Option<Result<Bytes, EditError>>,
    /// The oldest version that the node may serve, unless it has stopped waiting for the voters.
    floor: u64,
    pub(crate) cluster: &'static str,
    pub(crate) suspects: BTreeSet<usize>,
    pub(crate) is_managed: bool,
    pub(crate) is_primary: bool,
    pub(crate) is_changing_voters: bool,
    pub(crate) users_result: Applied,
    pub(crate) libraries_result: Applied,
}

impl World {
    /// Creates a cluster without a document, whose first three nodes are voters.
    pub(crate) fn new(nodes: usize, electorate: Electorate) -> Self {
        let first = Commit {
            generation: Some(1),
            voters: (0..3).collect(),
            electorate,
            register: 0,
            document: None,
        };
        let mut world = Self {
            nodes: (0..nodes).map(|it| Shared::new(Node::new(it))).collect(),
            commits: vec![first],
            requests: Vec::new(),
            writes: Vec::new(),
            acknowledged: 0,
            checks_encodings: false,
        };
        (0..nodes).for_each(|it| world.apply(&Action::Restart(it)));
        world
    }

    /// Creates a cluster in which every node has applied an empty first document.
    pub(crate) fn settled(nodes: usize) -> Self {
        let mut world = Self::new(nodes, Electorate::Members);
        world.run();
        assert!(world.has_converged());
        world
    }

    pub(crate) fn len(&self) -> usize {
        self.nodes.len()
    }

    pub(crate) fn node(&self, index: usize) -> &Node {
        &self.nodes[index].node
    }

    pub(crate) fn last(&self) -> &Commit {
        &self.commits[self.commits.len() - 1]
    }

    /// Changes a node's circumstances, and passes the new facts to it.
    pub(crate) fn change(&mut self, index: usize, change: impl FnOnce(&mut Node)) {
        change(self.node_mut(index));
        self.report_facts(index);
        self.settle();
    }

    /// Commits a change of the record other than a write of the register.
    pub(crate) fn commit(&mut self, change: impl FnOnce(&mut Commit)) {
        let mut commit = self.last().clone();
        change(&mut commit);
        if commit.generation != self.last().generation {
            (commit.register, commit.document) = (self.commits.len(), None);
            self.writes.clear();
        }
        self.commits.push(commit);
    }

    /// Returns the possible actions that are no faults.
    pub(crate) fn steps(&self) -> Vec<Action> {
        let mut steps = Vec::from_iter(self.requests.iter().map(|it| Action::Deliver(it.0)));
        steps.extend((0..self.writes.len()).map(Action::Commit));
        for index in 0..self.len() {
            let node = self.node(index);
            steps.extend(node.saving.is_some().then_some(Action::Save(index)));
            steps.extend((node.known + 1..self.commits.len()).map(|it| Action::Learn(index, it)));
            steps.extend(node.machine.needs_retry().then_some(Action::Retry(index)));
        }
        steps
    }

    /// Takes steps until they lead to nothing new.
    pub(crate) fn run(&mut self) {
        self.run_only(|_| true);
    }

    /// Like [`Self::run`], but leaves out the steps that are not allowed.
    pub(crate) fn run_only(&mut self, is_allowed: impl Fn(&Action) -> bool) {
        let mut visited = BTreeSet::from([hash_of(self)]);
        loop {
            let steps = self.steps().into_iter().filter(&is_allowed);
            let mut successors = steps.map(|step| self.after(&step));
            match successors.find(|it| visited.insert(hash_of(it))) {
                Some(next) => *self = next,
                None => return,
            }
        }
    }

    /// Runs an edit as far as it gets without timers, and returns its result if it has ended.
    pub(crate) fn edit(&mut self, node: usize, edit: Edit) -> Option<Result<Bytes, EditError>> {
        self.apply(&Action::Begin(node, edit));
        self.run();
        self.node(node).last_result.clone()
    }

    /// Returns whether every node serves clients with the committed document.
    pub(crate) fn has_converged(&self) -> bool {
        let committed = self.last().document.as_ref().map(Edition::content);
        (0..self.len())
            .map(|it| self.node(it))
            .all(|node| node.machine.refusal().is_none() && Some(&node.users.1) == committed)
    }

    pub(crate) fn after(&self, action: &Action) -> Self {
        let mut next = self.clone();
        next.apply(action);
        next
    }

    /// Performs an action, if it is possible.
    ///
    /// # Panics
    /// Panics if an invariant is violated.
    pub(crate) fn apply(&mut self, action: &Action) {
        match *action {
            Action::Deliver(route) => self.deliver(route),
            Action::Lose(route, has_arrived) => self.lose(route, has_arrived),
            Action::Save(index) | Action::FailSave(index) => {
                let (node, is_durable) = (self.node_mut(index), *action == Action::Save(index));
                if let Some(store) = node.saving.take() {
                    if is_durable {
                        node.disk = store;
                    }
                    node.machine.handle_saved(is_durable);
                }
            }
            Action::Commit(write) => self.commit_write(write),
            Action::GiveUp(write) => {
                let writer = self.writes.get_mut(write).and_then(|it| it.writer.take());
                if let Some((index, topic)) = writer {
                    let node = self.node_mut(index);
                    node.outcomes.retain(|it| it.0 != topic);
                    node.machine.handle_written(topic, Some(Outcome::Unknown));
                }
            }
            Action::Learn(index, commit) => {
                self.node_mut(index).known = commit;
                self.report_facts(index);
            }
            Action::Retry(index) => self.node_mut(index).machine.retry(),
            Action::Begin(index, edit) => {
                let (acknowledged, node) = (self.acknowledged, self.node_mut(index));
                if node.machine.begin_edit(edit.part()) {
                    (node.edit, node.last_result) = (Some((edit, acknowledged)), None);
                }
            }
            Action::Restart(index) => self.restart(index),
            Action::Fire(index, timer) => {
                let node = self.node_mut(index);
                node.machine.handle_timer(timer);
                if timer == Timer::Startup {
                    node.floor = 0;
                }
            }
            Action::ToggleVoter(index) => self.commit(|commit| {
                if !commit.voters.insert(index) {
                    commit.voters.remove(&index);
                }
            }),
        }
        self.settle();
    }

    fn node_mut(&mut self, index: usize) -> &mut Node {
        self.nodes[index].hash = None;
        Rc::make_mut(&mut self.nodes[index].node)
    }

    fn take_request(&mut self, route: Route) -> Option<Request> {
        let index = self.requests.iter().position(|it| it.0 == route)?;
        Some(self.requests.remove(index).1)
    }

    fn deliver(&mut self, route @ (from, to, topic): Route) {
        let Some(request) = self.take_request(route) else {
            return;
        };
        if !self.node(to).is_managed {
            let sender = &mut self.node_mut(from).machine;
            return sender.handle_response(id(to), topic, Response::UNMANAGED);
        }
        let node = self.node_mut(to);
        let asker = node.askers.last_key_value().map_or(0, |(last, _)| last + 1);
        node.askers.insert(asker, Some(route));
        node.machine.handle_request(asker, request);
    }

    fn lose(&mut self, route @ (from, to, topic): Route, has_arrived: bool) {
        let Some(request) = self.take_request(route) else {
            return;
        };
        if has_arrived {
            self.node_mut(to).machine.handle_request(u64::MAX, request);
        }
        let sender = &mut self.node_mut(from).machine;
        sender.handle_response(id(to), topic, Response::FAILED);
    }

    fn commit_write(&mut self, index: usize) {
        let Some(write) = self.writes.get(index).cloned() else {
            return;
        };
        self.writes.clear();
        let mut disks = self.nodes.iter().map(|it| &it.node.disk);
        let document = write.value.map(|revision| {
            let stored = disks.find_map(|it| it.get(revision));
            stored
                .expect("a digest is committed without content")
                .clone()
        });
        if let (Some(old), Some(new)) = (&self.last().document, &document) {
            let is_expected = match write.edit.map(|it| it.effect_on(old.content())) {
                Some(Edited::Valid { document, .. }) => {
                    document == new.content() && document != old.content()
                }
                _ => old == new,
            };
            assert!(is_expected, "a commit loses an edit, or changes nothing");
        }
        let register = self.commits.len();
        self.commit(|commit| (commit.register, commit.document) = (register, document));
        if let Some((writer, topic)) = write.writer {
            let outcomes = &mut self.node_mut(writer).outcomes;
            outcomes.remove(&(topic, write.base, false));
            outcomes.insert((topic, write.base, true));
        }
    }

    /// Ends a node's process and its connections. Its write can still apply.
    fn restart(&mut self, index: usize) {
        self.requests.retain(|((from, ..), _)| *from != index);
        for write in &mut self.writes {
            write.writer.take_if(|(writer, _)| *writer == index);
        }
        let askers = core::mem::take(&mut self.node_mut(index).askers);
        for (from, _, topic) in askers.into_values().flatten() {
            let sender = &mut self.node_mut(from).machine;
            sender.handle_response(id(index), topic, Response::FAILED);
        }
        for other in 0..self.len() {
            for route in self.node_mut(other).askers.values_mut() {
                route.take_if(|(from, ..)| *from == index);
            }
        }
        let floor = self.commits[self.acknowledged].version();
        let node = self.node_mut(index);
        node.machine = Distribution::new(id(index), node.disk.clone());
        (node.saving, node.edit, node.floor) = (None, None, floor);
        (node.users, node.libraries) = Default::default();
        node.outcomes.clear();
        self.report_facts(index);
    }

    fn report_facts(&mut self, index: usize) {
        let (node, commit) = (self.node(index), &self.commits[self.node(index).known]);
        let reachable = (0..self.len()).filter(|it| !node.suspects.contains(it));
        let mut facts = Facts::default();
        facts.cluster = Some(node.cluster.into());
        facts.members = (0..self.len()).map(id).collect();
        facts.reachable = reachable.map(id).collect();
        facts.is_primary = node.is_primary;
        facts.record = commit.generation.map(|generation| {
            let at = |version| position(generation, version);
            let mut record = RecordFacts::new(at(node.known), at(commit.register));
            record.committed = commit.document.as_ref().map(Edition::revision);
            record.voters = commit.voters.iter().copied().map(id).collect();
            record.online_voters = &record.voters & &facts.reachable;
            record.is_changing_voters = node.is_changing_voters;
            record.electorate = commit.electorate;
            record
        });
        if node.is_managed {
            self.node_mut(index).machine.handle_facts(id(index), facts);
        }
        self.report_outcomes(index);
    }

    fn report_outcomes(&mut self, index: usize) {
        let register = self.commits[self.node(index).known].register;
        let node = self.node_mut(index);
        for (topic, _, is_applied) in node.outcomes.extract_if(.., |it| it.1 < register) {
            let outcome = match is_applied {
                true => Outcome::Applied(position(0, 0)),
                false => Outcome::Rejected,
            };
            node.machine.handle_written(topic, Some(outcome));
        }
    }

    /// Performs all outputs, and checks the invariants.
    fn settle(&mut self) {
        let mut is_busy = true;
        while core::mem::take(&mut is_busy) {
            for index in 0..self.len() {
                while self.nodes[index].hash.is_none()
                    && let Some(output) = self.node_mut(index).machine.poll_output()
                {
                    self.perform(index, output);
                    is_busy = true;
                }
            }
        }
        for shared in &mut self.nodes {
            let node = &shared.node;
            shared.hash.get_or_insert_with(|| hash_of(node));
            let is_safe = node.machine.refusal().is_some() || node.users.0 >= node.floor;
            assert!(is_safe, "a restarted node serves an outdated document");
        }
        if let Some(committed) = self.last().document.as_ref().map(Edition::revision) {
            let has_it = |voter: &&usize| self.node(**voter).disk.get(committed).is_some();
            let is_stored =
                |it: &Commit| it.voters.iter().filter(has_it).count() * 2 > it.voters.len();
            let is_stored = self.commits.iter().any(is_stored);
            assert!(is_stored, "no majority of the voters stores the document");
        }
    }

    fn perform(&mut self, index: usize, output: Output) {
        match &output {
            _ if !self.checks_encodings => {}
            Output::Send(.., it) => assert_eq!(Request::decode(&it.encode()).as_ref(), Some(it)),
            Output::Respond(_, it) => assert_eq!(Response::decode(&it.encode()).as_ref(), Some(it)),
            Output::Save(it) => assert_eq!(Store::decode(&it.encode()).as_ref(), Ok(it)),
            _ => {}
        }
        let node = self.node_mut(index);
        match output {
            Output::Send(to, topic, request) => {
                let route = (index, usize::from(to.as_bytes()[0] - b'a'), topic);
                let at = self.requests.binary_search_by_key(&route, |it| it.0);
                let at = at.expect_err("a node gets one request per topic at a time");
                self.requests.insert(at, (route, request));
                if route.1 == index {
                    self.deliver(route);
                }
            }
            Output::Respond(asker, response) => {
                if let Some((from, _, topic)) = node.askers.remove(&asker).flatten() {
                    let sender = &mut self.node_mut(from).machine;
                    sender.handle_response(id(index), topic, response);
                }
            }
            Output::Save(store) => assert!(node.saving.replace(store).is_none()),
            Output::Write(topic, base, value) => self.write(index, topic, base, value),
            Output::Export => node.machine.handle_exported(Some(node.users.1.clone())),
            Output::Edit(edition) => {
                let (edit, _) = node.edit.expect("an edit is running");
                node.machine
                    .handle_edited(edit.effect_on(edition.content()));
            }
            Output::Apply(edition) => {
                if node.users_result != Applied::Failed {
                    node.users = (edition.revision().version(), edition.content().clone());
                }
                node.machine.handle_applied(node.users_result);
            }
            Output::ApplyLibraries(edition) => {
                node.libraries = edition.revision().version();
                node.machine.handle_libraries_applied(node.libraries_result);
            }
            Output::Finish(result) => self.finish(index, result),
            _ => {}
        }
    }

    fn write(&mut self, index: usize, topic: Topic, base: Position, value: Option<Revision>) {
        let (base, node) = (base.version as usize, self.node(index));
        let is_fence = value == self.commits[base].document.as_ref().map(Edition::revision);
        let edit = node.edit.filter(|_| topic == Topic::Edit && !is_fence);
        if base == self.last().register {
            self.writes.push(Write {
                base,
                value,
                edit: edit.map(|(edit, _)| edit),
                writer: Some((index, topic)),
            });
        }
        self.node_mut(index).outcomes.insert((topic, base, false));
        self.report_outcomes(index);
    }

    fn finish(&mut self, index: usize, result: Result<Bytes, EditError>) {
        let node = self.node_mut(index);
        let (edit, floor) = node.edit.take().expect("an edit ends once");
        node.last_result = Some(result.clone());
        if !result.is_ok_and(|reply| reply != Edit::EXISTS) {
            return;
        }
        let node = self.node(index);
        let reachable = (0..self.len()).filter(|it| !node.suspects.contains(it));
        let oldest = reachable.map(|it| self.node(it).users.0).min();
        let mut commits = self.commits.iter().enumerate().skip(floor);
        let shown = commits.find(|(_, it)| it.document.as_ref().is_some_and(|it| edit.holds(it)));
        let (shown, commit) = shown.expect("an acknowledged edit is lost");
        let is_in_force = oldest >= Some(commit.version());
        assert!(is_in_force, "a reachable node lacks an acknowledged edit");
        self.acknowledged = self.acknowledged.max(shown);
    }
}

impl Edit {
    pub(crate) const CHANGED: &str = "changed";
    pub(crate) const UNCHANGED: &str = "unchanged";
    pub(crate) const EXISTS: &str = "exists";

    fn effect_on(self, document: &Bytes) -> Edited {
        let mut letters = BTreeSet::from_iter(document.iter().copied());
        let is_changed = match self {
            Self::Add(letter) => letters.insert(letter as u8),
            Self::Remove(letter) => letters.remove(&(letter as u8)),
            Self::Inflate => true,
        };
        let (document, reply) = match self {
            Self::Add('A'..='Z') if !is_changed => return Edited::Invalid(Self::EXISTS.into()),
            Self::Inflate => (vec![0; Edition::MAX_LEN + 1].into(), Self::CHANGED),
            _ if is_changed => (Bytes::from_iter(letters), Self::CHANGED),
            _ => (document.clone(), Self::UNCHANGED),
        };
        let reply = reply.into();
        Edited::Valid { document, reply }
    }

    fn holds(self, edition: &Edition) -> bool {
        match self {
            Self::Add(letter) => edition.content().contains(&(letter as u8)),
            Self::Remove(letter) => !edition.content().contains(&(letter as u8)),
            Self::Inflate => false,
        }
    }

    /// A digit stands for an option.
    const fn part(self) -> Part {
        match self {
            Self::Add('A'..='Z') | Self::Remove('A'..='Z') => Part::Libraries,
            Self::Add('0'..='9') | Self::Remove('0'..='9') => Part::Options,
            _ => Part::Users,
        }
    }
}

impl Commit {
    pub(crate) fn version(&self) -> u64 {
        let revision = self.document.as_ref().map(Edition::revision);
        revision.map_or(0, Revision::version)
    }
}

impl Node {
    fn new(index: usize) -> Self {
        Self {
            machine: Distribution::new(id(index), Store::default()),
            disk: Store::default(),
            saving: None,
            known: 0,
            users: Default::default(),
            libraries: 0,
            askers: BTreeMap::new(),
            outcomes: BTreeSet::new(),
            edit: None,
            last_result: None,
            floor: 0,
            cluster: "first",
            suspects: BTreeSet::new(),
            is_managed: true,
            is_primary: false,
            is_changing_voters: false,
            users_result: Applied::Fully,
            libraries_result: Applied::Fully,
        }
    }
}

/// A node that many states share. The hash is `None` while the node may have outputs.
#[derive(Clone, Eq, PartialEq)]
struct Shared {
    node: Rc<Node>,
    hash: Option<u64>,
}

impl Shared {
    fn new(node: Node) -> Self {
        let (node, hash) = (Rc::new(node), None);
        Self { node, hash }
    }
}

impl Hash for Shared {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.hash.hash(state);
    }
}

pub(crate) fn id(index: usize) -> NodeId {
    NodeId::parse(&[b'a' + index as u8; 40]).expect("a letter is a valid digit")
}

const fn position(generation: u64, version: usize) -> Position {
    let (nonce, version) = (0, version as u64);
    let id = RecordId { generation, nonce };
    Position { id, version }
}

fn hash_of(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
