//! The operator, who steers the autopilot and also changes the topology behind its back.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use shoal_lifecycle::{Goal, Measure, NodeRef};
use shoal_simnet::HostId;
use shoal_slots::{NodeId, SLOT_COUNT, Slot, SlotSet};

use super::Stage;
use super::faults::{may_lose_nodes, shard_survives};
use super::fleet::shard_of;
use super::setup::Policy;
use super::tool::{Command, Tool};
use crate::disk::Loss;
use crate::world::{SimError, World};

/// The pause before a command that has failed is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(300);
/// The time after which the operator attends to a node that has been reset.
const RESET_DELAY: Duration = Duration::from_millis(300);
/// The time after which the operator gives up a forgotten node.
const REJOIN_TIME: Duration = Duration::from_secs(20);

pub(super) struct Operator {
    /// The target that the operator has last asked for.
    pub(super) policy: Policy,
    /// Whether the autopilot's options may differ from `policy`, or it may be paused.
    has_changed_options: bool,
    /// For each node that was drained, whether that is still wanted.
    drains: BTreeMap<NodeId, bool>,
    out_since: BTreeMap<HostId, Duration>,
    /// The commands whose outcome does not matter.
    commands: Vec<Command>,
    /// The connection that holds the topology lock, and the time at which to close it.
    lock: Option<(Command, Duration)>,
    tool: Option<Tool>,
    /// The commands that are repeated until they succeed, after all `commands` have ended. One that
    /// names a node is dropped if that node is not a member.
    duties: VecDeque<(String, Option<NodeId>)>,
    attempt: Option<Command>,
    next_attempt: Duration,
    last_error: String,
}

impl Operator {
    pub(super) const fn new(policy: Policy) -> Self {
        Self {
            policy,
            has_changed_options: false,
            drains: BTreeMap::new(),
            out_since: BTreeMap::new(),
            commands: Vec::new(),
            lock: None,
            tool: None,
            duties: VecDeque::new(),
            attempt: None,
            next_attempt: Duration::ZERO,
            last_error: String::new(),
        }
    }

    pub(super) fn wants_drained(&self, id: NodeId) -> bool {
        self.drains.get(&id) == Some(&true)
    }

    pub(super) fn insist(&mut self, command: String) {
        self.duties.push_back((command, None));
    }

    /// Returns whether a command awaits its reply.
    pub(super) const fn is_busy(&self) -> bool {
        !self.commands.is_empty()
    }

    /// Returns the command that has yet to succeed, if there is one.
    pub(super) fn problem(&self) -> Option<String> {
        let (command, _) = self.duties.front()?;
        Some(format!("{command} has not succeeded: {}", self.last_error))
    }

    /// Does something at random.
    pub(super) fn act(&mut self, stage: &mut Stage) -> Option<()> {
        let (host, other) = (stage.pick_member()?, stage.pick_member()?);
        let id = stage.world.id_of(other)?;
        let (name, command) = match stage.draw.below(16) {
            0..4 => {
                self.drains.insert(id, true);
                ("drain", format!("CLUSTER AUTOPILOT DRAIN {id}"))
            }
            4 => {
                let (id, is_wanted) = self.drains.iter_mut().next_back()?;
                *is_wanted = false;
                ("undrain", format!("CLUSTER AUTOPILOT UNDRAIN {id}"))
            }
            5 => ("status", "CLUSTER AUTOPILOT STATUS".into()),
            6 => {
                self.has_changed_options = true;
                let value = stage.draw.pick(&["no", "no", "yes"]);
                let command = format!("CLUSTER CONFIG-SET cluster-autopilot {value}");
                ("pause or resume", command)
            }
            7 | 8 => {
                self.policy = Policy::draw(&mut stage.draw, stage.setup.fixed_shards);
                self.has_changed_options = true;
                let command = format!("CLUSTER CONFIG-SET {}", self.policy.options(' '));
                ("new target", command)
            }
            9 => return self.take_lock(stage, host),
            10..13 => return self.start_tool(stage, host, id),
            _ => raw_command(stage, host, other)?,
        };
        stage.count(&format!("operator: {name}"));
        let words = Vec::from_iter(command.split_whitespace());
        (self.commands).push(Command::send(&mut stage.world, host, &words));
        Some(())
    }

    fn take_lock(&mut self, stage: &mut Stage, host: HostId) -> Option<()> {
        self.lock.is_none().then_some(())?;
        stage.count("operator: lock");
        let command = Command::send(&mut stage.world, host, &["CLUSTER", "LOCK", "ACQUIRE"]);
        let time = stage.setup.grace * stage.draw.below(200) / 100;
        self.lock = Some((command, stage.world.elapsed() + time));
        Some(())
    }

    fn start_tool(&mut self, stage: &mut Stage, host: HostId, id: NodeId) -> Option<()> {
        self.tool.is_none().then_some(())?;
        let goal = match stage.draw.below(4) {
            0 => Goal::Rebalance(Measure::Slots),
            1 => {
                let first = stage.draw.below(u32::from(SLOT_COUNT)) as u16;
                let mut slots = Box::new(SlotSet::new());
                for slot in (first..first + stage.draw.pick(&[10, 1000])).filter_map(Slot::new) {
                    slots.insert(slot);
                }
                let to = NodeRef::Id(id);
                Goal::MoveSlots { slots, to }
            }
            _ => Goal::Promote(NodeRef::Id(id)),
        };
        stage.record(host, "operator: lifecycle command begins");
        self.tool = Some(Tool::new(host, goal));
        Some(())
    }

    /// Interrupts the operator's work, and repeats the last wishes until the cluster accepts them.
    pub(super) fn leave(&mut self, stage: &mut Stage) {
        if let Some((command, _)) = self.lock.take() {
            command.close(&mut stage.world);
        }
        if let Some(tool) = self.tool.take() {
            tool.close(&mut stage.world);
        }
        if self.has_changed_options {
            let options = self.policy.options(' ');
            self.insist(format!("CLUSTER CONFIG-SET {options}cluster-autopilot yes"));
        }
        for (id, is_wanted) in &self.drains {
            let verb = if *is_wanted { "DRAIN" } else { "UNDRAIN" };
            (self.duties).push_back((format!("CLUSTER AUTOPILOT {verb} {id}"), Some(*id)));
        }
    }

    /// Collects replies, and switches off the nodes that have been drained.
    pub(super) fn poll(&mut self, stage: &mut Stage) -> Result<(), SimError> {
        let world = &mut stage.world;
        let ended = self.commands.extract_if(.., |it| it.poll(world).is_some());
        for command in Vec::from_iter(ended) {
            command.close(world);
        }
        if let Some((command, _)) = self.lock.take_if(|it| it.1 <= world.elapsed()) {
            command.close(world);
        }
        if let Some(result) = self.tool.as_mut().and_then(|it| it.poll(world)) {
            self.tool.take().into_iter().for_each(|it| it.close(world));
            match result {
                Ok(()) => stage.record(HostId(0), "operator: lifecycle command succeeds"),
                Err(error) => world.note(HostId(0), format_args!("> tool fails: {error}")),
            }
        }
        self.poll_duties(stage);
        let mut hosts = Vec::from_iter(stage.world.running_hosts()).into_iter();
        hosts.try_for_each(|host| self.attend_if_out(stage, host))
    }

    /// Switches off or restarts a node that has been reset. A forgotten node first gets time to
    /// rejoin by itself, which it does not do if it may have the only copy of a key, or has crashed
    /// during its reset.
    fn attend_if_out(&mut self, stage: &mut Stage, host: HostId) -> Result<(), SimError> {
        let (world, now) = (&stage.world, stage.world.elapsed());
        let is_out = world.manager_field(host, "cluster_membership") == Some("out");
        if !is_out && !has_crashed_during_reset(world, host) {
            self.out_since.remove(&host);
            return Ok(());
        }
        let since = *self.out_since.entry(host).or_insert(now);
        let is_reset = is_out && world.gossip(host).is_some_and(|it| it.nodes().len() == 1);
        if now < since + if is_reset { RESET_DELAY } else { REJOIN_TIME } {
            return Ok(());
        }
        self.out_since.remove(&host);
        if is_reset && stage.draw.one_in(4) {
            stage.record(host, "operator: restart a removed node");
            stage.world.crash(host, Loss::Nothing);
            return stage.fleet.start(&mut stage.world, host);
        }
        let kind = if is_reset { "removed" } else { "forgotten" };
        stage.record(host, &format!("operator: switch off a {kind} node"));
        stage.fleet.remove(&mut stage.world, host);
        Ok(())
    }

    fn poll_duties(&mut self, stage: &mut Stage) -> Option<()> {
        let (command, node) = self.duties.front().filter(|_| self.commands.is_empty())?;
        if let Some(attempt) = &mut self.attempt {
            let result = attempt.poll(&mut stage.world)?;
            self.attempt.take()?.close(&mut stage.world);
            match result {
                Ok(_) => drop(self.duties.pop_front()),
                Err(error) => {
                    self.last_error = error;
                    self.next_attempt = stage.world.elapsed() + RETRY_INTERVAL;
                }
            }
        } else if node.is_some_and(|it| !stage.fleet.members(&stage.world).contains(&it)) {
            self.duties.pop_front();
        } else if stage.world.elapsed() >= self.next_attempt {
            let (host, words) = (stage.pick_member()?, command.split_whitespace());
            let words = Vec::from_iter(words);
            self.attempt = Some(Command::send(&mut stage.world, host, &words));
        }
        Some(())
    }
}

/// Returns whether a node has saved its keys and taken a new ID, but has then loaded the keys again.
fn has_crashed_during_reset(world: &World, host: HostId) -> bool {
    let is_set_aside = |(name, _): &(String, usize)| name.contains("forgotten-");
    let refusal = world.manager_field(host, "cluster_refusing_clients");
    refusal.is_some_and(|it| it.contains("keys or slots of its own"))
        && world.files(host).iter().any(is_set_aside)
}

/// Returns a name and a topology command for `host` that does not use the lock, and is harmless.
fn raw_command(stage: &mut Stage, host: HostId, other: HostId) -> Option<(&'static str, String)> {
    let world = &stage.world;
    let (id, shard) = (world.id_of(other)?, shard_of(world, other)?);
    let is_replica = !world.gossip(host)?.myself().is_primary();
    let is_unlocked = world.newest_record()?.register("lock").value.is_none();
    Some(match stage.draw.below(4) {
        0 if may_lose_nodes(stage, &[other]) && is_unlocked => {
            ("raw ADDVOTER", format!("CLUSTER ADDVOTER {id}"))
        }
        1 if is_replica && is_unlocked && shard_survives(stage, host, &[host]) => {
            ("raw REPLICATE", format!("CLUSTER REPLICATE {shard}"))
        }
        _ if is_replica => ("raw FAILOVER", "CLUSTER FAILOVER".into()),
        _ => {
            let gossip = world.gossip(host).filter(|_| id == shard)?;
            let slot = gossip.slots_of(&gossip.my_id()).iter().next()?;
            world.owns_slots(other).then_some(())?;
            let command = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {id}");
            ("raw MIGRATESLOTS", command)
        }
    })
}
