//! The operator's unfinished work: commands that await replies, wishes, and nodes that have left.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use shoal_core::shoal_coordinator::shoal_record::Record;
use shoal_lifecycle::Goal;
use shoal_simnet::HostId;
use shoal_simworld::{Draw, Loss, SimError, World};
use shoal_slots::NodeId;

use super::cluster::Cluster;
use super::known::Excuse;
use super::setup::Policy;
use super::tool::{Command, Tool, target_of};

/// The pause before a command that has failed is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(300);
/// The time after which the operator attends to a node that has been reset.
const RESET_DELAY: Duration = Duration::from_millis(300);

#[derive(Default)]
pub(super) struct Operator {
    /// The target that the operator has last asked for.
    pub(super) policy: Policy,
    /// Whether the autopilot's options may differ from `policy`, or it may be paused.
    pub(super) has_changed_options: bool,
    /// For each node that was drained, whether that is still wanted.
    pub(super) drains: BTreeMap<NodeId, bool>,
    /// The drained nodes that have been reset.
    reset: BTreeSet<NodeId>,
    out_since: BTreeMap<HostId, Duration>,
    /// The commands whose outcome does not matter.
    commands: Vec<Command>,
    /// The connection that holds the topology lock, and the time at which to close it.
    lock: Option<(Command, Duration)>,
    tool: Option<Tool>,
    /// The commands that are repeated until they succeed, after all others have ended. One that
    /// names a node is dropped if that node is not a member.
    duties: VecDeque<(String, Option<NodeId>)>,
    attempt: Option<Command>,
    next_attempt: Duration,
    last_error: String,
}

impl Operator {
    pub(super) fn wants_drained(&self, id: NodeId) -> bool {
        self.drains.get(&id) == Some(&true)
    }

    /// Changes the wanted number of shards. The recovery states it, unless a command does so earlier.
    pub(super) const fn state_shards(&mut self, shards: usize) {
        (self.policy.shards, self.has_changed_options) = (Some(shards), true);
    }

    pub(super) const fn has_tool(&self) -> bool {
        self.tool.is_some()
    }

    /// Returns the command that has yet to succeed, if there is one.
    pub(super) fn problem(&self) -> Option<String> {
        if !self.commands.is_empty() || self.has_tool() {
            return Some("a command has not ended".into());
        }
        let (command, _) = self.duties.front()?;
        Some(format!("{command} has not succeeded: {}", self.last_error))
    }

    /// Sends a command, and keeps its connection open until the reply arrives.
    pub(super) fn send(&mut self, world: &mut World, host: HostId, command: &str) {
        self.send_words(world, host, &Vec::from_iter(command.split_whitespace()));
    }

    pub(super) fn send_words(&mut self, world: &mut World, host: HostId, words: &[&str]) {
        self.commands.push(Command::send(world, host, words));
    }

    /// Repeats a command until it succeeds.
    pub(super) fn insist(&mut self, command: String) {
        self.duties.push_back((command, None));
    }

    /// Holds the topology lock for `time`, unless the operator already does.
    pub(super) fn take_lock(&mut self, world: &mut World, host: HostId, time: Duration) {
        self.lock.get_or_insert_with(|| {
            let command = Command::send(world, host, &["CLUSTER", "LOCK", "ACQUIRE"]);
            (command, world.elapsed() + time)
        });
    }

    /// Starts a lifecycle command at a member.
    pub(super) fn start_tool(&mut self, member: HostId, goal: Goal) {
        self.tool.get_or_insert_with(|| Tool::new(member, goal));
    }

    /// Starts `shoal apply` at a member, for a file with the wanted policy.
    pub(super) fn apply_policy(&mut self, member: HostId, cluster: &Cluster, draw: &mut Draw) {
        let mut target = target_of(&self.policy.options('\n'));
        // The checks of the databases' layout would not expect a conversion.
        target.is_before_restart = cluster.setup.has_unsharded() || draw.one_in(2);
        // No restart follows, and the operation is meant to run while nodes are down.
        target.allows_outage = true;
        let tool = Tool::applying(member, target, cluster.setup.node_timeout() * 6);
        self.tool = Some(tool.killed_after(draw.pick(&[1, 2, usize::MAX])));
    }

    /// Releases the lock, and repeats the last wishes until the cluster accepts them.
    pub(super) fn leave(&mut self, cluster: &mut Cluster) {
        if let Some((command, _)) = self.lock.take() {
            command.close(&mut cluster.world);
        }
        if self.has_changed_options {
            let options = self.policy.options(' ');
            let command = format!("CLUSTER CONFIG-SET {options}cluster-autopilot yes");
            self.duties.push_back((command, None));
        }
        for (id, is_wanted) in &self.drains {
            let verb = if *is_wanted { "DRAIN" } else { "UNDRAIN" };
            (self.duties).push_back((format!("CLUSTER AUTOPILOT {verb} {id}"), Some(*id)));
        }
    }

    /// Collects replies, and switches off the nodes that have been drained.
    pub(super) fn poll(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        let world = &mut cluster.world;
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
                Ok(()) => cluster.record(HostId(0), "operator: lifecycle command succeeds"),
                Err(error) => world.note(HostId(0), format_args!("> tool fails: {error}")),
            }
        }
        if cluster.setup.management.is_none() {
            return Ok(());
        }
        self.poll_duties(cluster, draw);
        let mut hosts = Vec::from_iter(cluster.world.running_hosts()).into_iter();
        hosts.try_for_each(|host| self.handle_if_out(cluster, host, draw))
    }

    /// Switches off or restarts a node that has been reset. A forgotten node must rejoin by itself.
    fn handle_if_out(
        &mut self,
        cluster: &mut Cluster,
        host: HostId,
        draw: &mut Draw,
    ) -> Result<(), SimError> {
        let (world, now) = (&cluster.world, cluster.world.elapsed());
        let is_out = world.manager_field(host, "cluster_membership") == Some("out");
        let has_record = world
            .gossip(host)
            .is_some_and(|it| it.authority().voters().is_some());
        if let Some(id) = world.id_of(host).filter(|id| self.wants_drained(*id)) {
            if !has_record {
                self.reset.insert(id);
            } else if self.reset.remove(&id) {
                cluster.tolerate(host, Excuse::ResetNodeIsMet);
                self.drains.remove(&id);
            }
        }
        if !is_out || has_record {
            self.out_since.remove(&host);
            return Ok(());
        }
        let since = *self.out_since.entry(host).or_insert(now);
        if now < since + RESET_DELAY {
            return Ok(());
        }
        self.out_since.remove(&host);
        if draw.one_in(4) {
            cluster.record(host, "operator: restart a removed node");
            cluster.crash(host, Loss::Nothing);
            return cluster.start(host);
        }
        cluster.record(host, "operator: switch off a removed node");
        cluster.switch_off(host);
        Ok(())
    }

    fn poll_duties(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Option<()> {
        let is_idle = self.commands.is_empty() && !self.has_tool();
        let (command, node) = self.duties.front().filter(|_| is_idle)?;
        if let Some(attempt) = &mut self.attempt {
            let result = attempt.poll(&mut cluster.world)?;
            self.attempt.take()?.close(&mut cluster.world);
            match result {
                Ok(_) => drop(self.duties.pop_front()),
                Err(error) => {
                    self.last_error = error;
                    self.next_attempt = cluster.world.elapsed() + RETRY_INTERVAL;
                }
            }
        } else if node.is_some_and(|it| !members(cluster).contains(&it)) {
            self.duties.pop_front();
        } else if cluster.world.elapsed() >= self.next_attempt {
            let (host, words) = (
                cluster.pick(draw, |it| cluster.is_member(it))?,
                command.split_whitespace(),
            );
            let words = Vec::from_iter(words);
            self.attempt = Some(Command::send(&mut cluster.world, host, &words));
        }
        Some(())
    }
}

/// Returns the members that the running voters know.
pub(super) fn members(cluster: &Cluster) -> BTreeSet<NodeId> {
    let voters = cluster
        .world
        .newest_record()
        .into_iter()
        .flat_map(Record::voters);
    known_to(cluster, voters.map(|(id, _)| *id))
}

/// Returns the members that any of the running `nodes` knows.
pub(super) fn known_to(
    cluster: &Cluster,
    nodes: impl IntoIterator<Item = NodeId>,
) -> BTreeSet<NodeId> {
    let hosts = nodes.into_iter().filter_map(|id| cluster.host_of(id));
    let views = hosts.filter_map(|host| cluster.world.gossip(host));
    let peers = views.flat_map(|gossip| gossip.nodes());
    peers.filter(|it| !it.handshake).map(|it| it.id).collect()
}
