//! The state of all nodes, the actions that change it, and the invariants.

use std::time::Duration;
use std::vec::Vec;

use shoal_record::Message;
use shoal_slots::{Incarnation, SyncMode, SyncOptions};

use super::control::{Control, ControlInput, Voter, VoterInput};
use super::data::{Data, DataInput, LEASE_MS, Recovery, Writes};
use super::intern::{Interned, Transitions};
use super::{A, B, Budget, NODES_MAX, Scenario, Start};

/// One step of the search. The first field of most variants is the node that acts.
#[derive(Clone, Copy, Debug)]
pub(super) enum Action {
    Write(usize),
    Read(usize),
    /// All replicas that owe this primary an acknowledgment time out.
    TimeOut(usize),
    /// The primary closes its nth connection.
    Close(usize, usize),
    /// The replica abandons its link, and any node that leads may accept the new one.
    Connect {
        replica: usize,
        primary: usize,
        is_full_resync: bool,
    },
    Discard(usize),
    Load(usize),
    Receive(usize),
    Acknowledge(usize),
    Fsync(usize),
    Restart(usize, Recovery),
    /// The node deletes its data while it runs.
    Wipe(usize),
    Promote(usize),
    Cancel(usize),
    Decide(Interned<Message>),
    /// The node learns the record with this version.
    Learn(usize, u64),
    SendView(usize),
    SendRequest(usize),
    /// Node A reports that it has committed the imported keys, and the source grants the slot.
    Grant,
    Import,
    Assign,
    Unassign,
    /// The length of a lease passes, of which the clock of node A misses the tolerated tenth.
    Elapse,
    /// The primary releases its read lease.
    Release(usize),
    /// Node B proposes this value of `sync-read-lease`.
    SetLease(u16),
}

impl Action {
    /// Returns whether this action only delivers something that is in flight.
    pub(super) const fn is_delivery(self) -> bool {
        matches!(
            self,
            Self::Receive(_)
                | Self::Acknowledge(_)
                | Self::Fsync(_)
                | Self::Decide(_)
                | Self::Learn(..)
                | Self::SendView(_)
                | Self::SendRequest(_)
        )
    }
}

#[derive(Clone, Copy, Eq, Hash, PartialEq)]
pub(super) struct World {
    pub(super) voter: Interned<Voter>,
    controls: [Interned<Control>; NODES_MAX],
    pub(super) data: [Interned<Data>; NODES_MAX],
    /// The writes that clients may have seen acknowledged.
    pub(super) history: Writes,
    writes: u8,
    /// Whether node A may propose to take the slot.
    is_granted: bool,
    pub(super) budget: Budget,
}

/// Computes the successors of the states of one scenario.
pub(super) struct Model {
    scenario: Scenario,
    voter: Transitions<Voter>,
    controls: Transitions<Control>,
    data: Transitions<Data>,
}

fn spend(budget: &mut u8) -> Option<()> {
    budget.checked_sub(1).map(|rest| *budget = rest)
}

impl Model {
    pub(super) fn new(scenario: Scenario) -> (Self, World) {
        let mut options = SyncOptions::new(SyncMode::Yes, scenario.min_replicas);
        options.read_lease_ms = scenario.lease_ms;
        let voter = Interned::new(Voter::new(scenario.start, options));
        let controls = std::array::from_fn(|me| Interned::new(Control::new(me, voter.record())));
        let data = |me: usize| Data::new(me, controls[me].view, scenario.slow_disks);
        let mut world = World {
            voter,
            controls,
            data: std::array::from_fn(|me| Interned::new(data(me))),
            history: Writes::NONE,
            writes: 0,
            is_granted: false,
            budget: Budget::UNLIMITED,
        };
        let mut model = Self {
            scenario,
            voter: Transitions::default(),
            controls: Transitions::default(),
            data: Transitions::default(),
        };
        model.deliver(&mut world).unwrap();
        (model, world)
    }

    /// Lists the actions to try. Some may turn out to be impossible.
    pub(super) fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        let (nodes, budget) = (0..self.scenario.nodes, world.budget);
        actions.clear();
        actions.extend(world.voter.proposals.iter().copied().map(Action::Decide));
        actions.extend([
            Action::Elapse,
            Action::SetLease(0),
            Action::SetLease(LEASE_MS),
        ]);
        match self.scenario.start {
            Start::Owner => {}
            Start::NoSlots => actions.extend([Action::Grant, Action::Import, Action::Assign]),
            Start::OtherSlot => actions.extend([Action::Grant, Action::Import, Action::Unassign]),
        }
        for node in nodes.clone() {
            let (control, data) = (&world.controls[node], &world.data[node]);
            let versions = world.voter.records.iter().map(|it| it.stamp().version);
            let unknown = versions.filter(|it| *it > control.version());
            actions.extend(unknown.map(|version| Action::Learn(node, version)));
            let mut add = |is_possible: bool, action| actions.extend(is_possible.then_some(action));
            add(control.view != data.view, Action::SendView(node));
            add(data.request.is_some(), Action::SendRequest(node));
            add(data.disk != data.stream, Action::Fsync(node));
            add(budget.changes > 0, Action::Promote(node));
            add(budget.changes > 0, Action::Cancel(node));
            add(true, Action::Restart(node, Recovery::Proven));
            add(true, Action::Restart(node, Recovery::Unproven));
            add(true, Action::Restart(node, Recovery::Nothing));
            add(self.scenario.start == Start::Owner, Action::Wipe(node));
            if let Some(link) = data.link {
                let (is_loading, is_discarded) = (link.snapshot.is_some(), data.is_discarded());
                add(is_loading && !is_discarded, Action::Discard(node));
                add(is_loading && is_discarded, Action::Load(node));
                add(link.is_open && !is_loading, Action::Receive(node));
                add(link.ack.is_some(), Action::Acknowledge(node));
            }
            if data.leads.is_none() {
                continue;
            }
            add(true, Action::Write(node));
            add(true, Action::Release(node));
            add(data.view.owns_data_slot, Action::Read(node));
            add(true, Action::TimeOut(node));
            (0..data.replicas.len()).for_each(|index| add(true, Action::Close(node, index)));
            for replica in nodes.clone().filter(|it| !world.data[*it].is_primary()) {
                let connect = |is_full_resync| Action::Connect {
                    replica,
                    primary: node,
                    is_full_resync,
                };
                let may_continue = data.stream.continues(&world.data[replica].stream);
                add(may_continue, connect(false));
                add(!may_continue || self.scenario.short_backlog, connect(true));
            }
        }
    }

    /// Returns the state after `action`, or `None` if the action is impossible or has no effect.
    pub(super) fn after(&mut self, world: &World, action: Action) -> Option<World> {
        let mut next = *world;
        self.perform(&mut next, action)?;
        self.deliver(&mut next).unwrap();
        let budget = world.budget;
        (World { budget, ..next } != *world).then_some(next)
    }

    fn perform(&mut self, world: &mut World, action: Action) -> Option<()> {
        let budget = &mut world.budget;
        match action {
            Action::Write(node) => {
                spend(&mut budget.writes)?;
                world.writes += 1;
                self.data(world, node, DataInput::Write(world.writes))
            }
            Action::Read(node) => {
                spend(&mut budget.reads)?;
                let is_stale = !world.data[node].stream.writes().starts_with(world.history);
                self.data(world, node, DataInput::Read { is_stale })
            }
            Action::TimeOut(node) => {
                spend(&mut budget.timeouts)?;
                self.data(world, node, DataInput::TimeOut)
            }
            Action::Close(node, index) => {
                spend(&mut budget.closes)?;
                self.data(world, node, DataInput::Close(index))
            }
            Action::Connect {
                replica,
                primary,
                is_full_resync,
            } => {
                spend(&mut budget.connects)?;
                let identity = world.data[replica].identity;
                self.data(world, primary, DataInput::Accept(identity))?;
                let snapshot = is_full_resync.then_some(world.data[primary].stream);
                self.data(world, replica, DataInput::Connected(primary, snapshot))
            }
            Action::Discard(node) => self.data(world, node, DataInput::Discard),
            Action::Load(node) => self.data(world, node, DataInput::Load),
            Action::Receive(node) => {
                let stream = world.data[world.data[node].link?.primary].stream;
                self.data(world, node, DataInput::Receive(stream))
            }
            Action::Acknowledge(node) => {
                let link = world.data[node].link?;
                self.data(world, node, DataInput::AckSent)?;
                let ack = DataInput::Ack(link.identity, link.ack?);
                self.data(world, link.primary, ack)
            }
            Action::Fsync(node) if world.data[node].is_discarded() => None,
            Action::Fsync(node) => self.data(world, node, DataInput::Fsync),
            Action::Restart(node, recovery) => {
                spend(match recovery {
                    Recovery::Proven => &mut budget.restarts,
                    Recovery::Unproven | Recovery::Nothing => &mut budget.losses,
                })?;
                world.is_granted &= node != A;
                self.control(world, node, ControlInput::Restart)?;
                let view = world.controls[node].view;
                self.data(world, node, DataInput::Restart(recovery, view))
            }
            Action::Wipe(node) => {
                spend(&mut budget.losses)?;
                self.data(world, node, DataInput::Wipe)
            }
            Action::Promote(node) => {
                spend(&mut budget.elections)?;
                // The control plane may not know yet that the data is discarded.
                let incarnation = world.data[node].node.incarnation();
                self.control(world, node, ControlInput::Promote(incarnation))
            }
            Action::Cancel(node) => {
                spend(&mut budget.cancels)?;
                self.control(world, node, ControlInput::Cancel)
            }
            Action::Decide(proposal) => {
                spend(&mut budget.changes)?;
                self.voter(world, VoterInput::Decide(proposal))
            }
            Action::Learn(node, version) => {
                let mut records = world.voter.records.iter();
                let record = *records.find(|it| it.stamp().version == version)?;
                self.control(world, node, ControlInput::Learn(record))?;
                let controls = &world.controls[..self.scenario.nodes];
                let known = controls.iter().map(|it| it.version()).min()?;
                self.voter(world, VoterInput::Forget(known))
            }
            Action::SendView(node) => {
                self.data(world, node, DataInput::View(world.controls[node].view))
            }
            Action::SendRequest(node) => {
                let request = world.data[node].request?;
                self.data(world, node, DataInput::RequestSent)?;
                self.control(world, node, ControlInput::Request(request))
            }
            Action::Grant => {
                // The source has acknowledged the imported writes.
                let imported = world.data[A].committed;
                let is_first = world.history == Writes::NONE && world.voter.entry.is_none();
                (world.history, world.is_granted) = (imported, true);
                (is_first && imported != Writes::NONE).then_some(())
            }
            Action::Elapse => {
                spend(&mut budget.ticks)?;
                let lease = Duration::from_millis(LEASE_MS.into());
                (0..self.scenario.nodes).try_for_each(|node| {
                    let time = if node == A { lease * 9 / 10 } else { lease };
                    self.data(world, node, DataInput::Elapse(time))
                })
            }
            Action::Release(node) => {
                spend(&mut budget.releases)?;
                self.data(world, node, DataInput::Release)
            }
            Action::SetLease(millis) => {
                spend(&mut budget.options)?;
                self.control(world, B, ControlInput::SetLease(millis))
            }
            Action::Import if !world.is_granted => None,
            Action::Import => self.control(world, A, ControlInput::Import),
            Action::Assign => self.control(world, A, ControlInput::Assign),
            Action::Unassign => self.control(world, A, ControlInput::Unassign),
        }
    }

    /// Performs the steps that the scenario does not delay, and extends the history.
    fn deliver(&mut self, world: &mut World) -> Option<()> {
        let scenario = self.scenario;
        loop {
            let before = *world;
            for node in 0..scenario.nodes {
                let (control, data) = (world.controls[node], world.data[node]);
                if data.view.owns_data_slot && data.committed.starts_with(world.history) {
                    world.history = data.committed;
                }
                let link = data.link.filter(|it| it.is_open || it.ack.is_some());
                if link.is_some_and(|it| !world.data[it.primary].replicas.contains(&it.identity)) {
                    self.data(world, node, DataInput::ClosedByPrimary)?;
                } else if let Some(proposal) = control.proposal {
                    self.control(world, node, ControlInput::ProposalSent)?;
                    self.voter(world, VoterInput::Queue(proposal))?;
                } else if !scenario.slow_planes && control.view != data.view {
                    self.perform(world, Action::SendView(node))?;
                } else if !scenario.slow_planes && data.request.is_some() {
                    self.perform(world, Action::SendRequest(node))?;
                } else if !scenario.slow_acks && link.is_some_and(|it| it.ack.is_some()) {
                    self.perform(world, Action::Acknowledge(node))?;
                }
            }
            if world.budget.changes == 0 && !world.voter.proposals.is_empty() {
                self.voter(world, VoterInput::DropProposals)?;
            }
            if *world == before {
                return Some(());
            }
        }
    }

    fn voter(&mut self, world: &mut World, input: VoterInput) -> Option<()> {
        self.voter.apply(&mut world.voter, input)
    }

    fn control(&mut self, world: &mut World, node: usize, input: ControlInput) -> Option<()> {
        self.controls.apply(&mut world.controls[node], input)
    }

    fn data(&mut self, world: &mut World, node: usize, input: DataInput) -> Option<()> {
        self.data.apply(&mut world.data[node], input)
    }
}

impl World {
    /// Returns the invariant that this state violates, if any.
    pub(super) fn violation(&self, min_replicas: u8) -> Option<&'static str> {
        let entry = self.voter.entry?;
        if self.history != Writes::NONE && entry.size() <= min_replicas.into() {
            return Some("acknowledged writes have fewer copies than the minimum");
        }
        let mut nodes = self.data.iter().zip(entry.members);
        nodes.find_map(|(data, member)| {
            let leads_now = data.leads.is_some_and(|(epoch, _)| epoch == entry.epoch);
            self.violation_at(data, member, leads_now)
        })
    }

    fn violation_at(
        &self,
        data: &Data,
        member: Option<Incarnation>,
        leads_now: bool,
    ) -> Option<&'static str> {
        let is_complete = |writes: Writes| writes.starts_with(self.history);
        let is_member = member == Some(data.node.incarnation());
        let committed = data.node.set().map(|set| set.committed());
        let snapshot = data.link.and_then(|link| link.snapshot);
        Some(
            if data.stale_reply.is_some_and(|it| Some(it) <= committed) {
                "a primary has answered a stale read"
            } else if data.reads_locally() && !is_complete(data.committed) {
                "a primary with a lease would answer a stale read"
            } else if data.view.owns_data_slot && !self.history.starts_with(data.committed) {
                "two primaries have acknowledged different writes"
            } else if leads_now && !is_complete(data.stream.writes()) {
                "the current primary lacks an acknowledged write"
            } else if !is_member {
                return None;
            } else if data.node.electable().is_some() && !is_complete(data.stream.writes()) {
                "an electable node lacks an acknowledged write"
            } else if !is_complete(data.disk.writes()) {
                "a member would lack an acknowledged write after a restart"
            } else if snapshot.is_some_and(|it| !is_complete(it.writes())) {
                "a member is about to load a snapshot that lacks an acknowledged write"
            } else {
                return None;
            },
        )
    }
}
