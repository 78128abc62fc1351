//! The built-in scenarios.

use core::fmt;
use core::str::FromStr;
use core::time::Duration;

use shoal_simnet::HostId;
use shoal_slots::SLOT_COUNT;

use super::{Action, Nodes, Scenario, Step};
use crate::disk::Loss;
use crate::node::Jump;
use crate::node::config::MANAGED;

/// A built-in scenario, applied with [`Scenario::with`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum BuiltInScenario {
    /// One primary is killed.
    KillOne,
    /// Up to half of the nodes are killed at once. Just under half of the primaries are killed, so
    /// that a majority survives. The other victims are replicas of the surviving primaries, as far
    /// as there are enough of them.
    KillHalf,
    /// Just under half of the primaries are partitioned from the other nodes for a while.
    Partition,
    /// Nodes are isolated in turn for less than the node timeout. None should be flagged FAIL.
    Flapping,
    /// Nodes are stopped and restarted in turn, replicas first.
    RollingRestart,
    /// A primary is killed while disk syncs are slow, which delays votes.
    SlowDisk,
    /// Traffic to one primary is delayed. Traffic from it is not.
    SlowLink,
    /// Two clocks jump by an hour, one forward and one back, and then a primary is killed. The
    /// jumps should neither cause a failure nor affect the failover.
    ClockJump,
    /// Slots migrate to another primary, which is killed partway through.
    Reshard,
    /// Random faults generated from the seed.
    BadDay,
    /// One primary is partitioned from the other nodes, but not from its clients. The scenario
    /// counts the acknowledged writes that are lost.
    SplitBrain,
    /// Half of the nodes found a managed cluster, and the autopilot grows it when the others start.
    /// The first node is then killed and replaced by a spare, and finally returns as a new node.
    ///
    /// [`Scenario::with`] adds the necessary options, and leaves a spare by lowering the number of
    /// shards. It uses at least four nodes.
    Autopilot,
}

impl BuiltInScenario {
    /// Returns all built-in scenarios, in display order.
    pub fn all() -> impl Iterator<Item = Self> {
        [
            Self::KillOne,
            Self::KillHalf,
            Self::Partition,
            Self::Flapping,
            Self::RollingRestart,
            Self::SlowDisk,
            Self::SlowLink,
            Self::ClockJump,
            Self::Reshard,
            Self::BadDay,
            Self::SplitBrain,
            Self::Autopilot,
        ]
        .into_iter()
    }

    /// Returns the name used on the command line.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::KillOne => "kill-one",
            Self::KillHalf => "kill-half",
            Self::Partition => "partition",
            Self::Flapping => "flapping",
            Self::RollingRestart => "rolling-restart",
            Self::SlowDisk => "slow-disk",
            Self::SlowLink => "slow-link",
            Self::ClockJump => "clock-jump",
            Self::Reshard => "reshard",
            Self::BadDay => "bad-day",
            Self::SplitBrain => "split-brain",
            Self::Autopilot => "autopilot",
        }
    }
}

impl Scenario {
    /// Replaces the steps with those of a built-in scenario. A first step that adds voters is kept,
    /// and the scenario then selects its victims by the voters instead of the primaries. A
    /// second step that sets `sync-replication` is kept as well. A cluster with `cluster-founders`
    /// is taken to have three voters.
    #[must_use]
    pub fn with(mut self, built_in: BuiltInScenario) -> Self {
        let timeout = self.options.node_timeout;
        let voters = match self.steps.first() {
            Some(Step::Act(Action::Voters(voters))) => Some(voters.clone()),
            _ => None,
        };
        let mode = self.steps.get(1).filter(|_| voters.is_some());
        let mode = mode.filter(|step| matches!(step, Step::Act(Action::SyncReplication(_))));
        let mode = mode.cloned();
        let count = |voters: &Nodes| self.hosts().filter(|host| voters.names(*host)).count();
        let voter_count = (voters.as_ref().map(count)).or(self.has_founders().then_some(3));
        let count = voter_count.unwrap_or(self.shards.into());
        // Select just under half of the voters, so that a majority survives the fault.
        let minority = Self::first((count.saturating_sub(1) / 2).min(self.shards.into()));
        self.steps = match built_in {
            BuiltInScenario::Autopilot => return self.autopilot(mode.is_some()),
            BuiltInScenario::KillOne => kill(Self::first(1)),
            BuiltInScenario::KillHalf if voter_count.is_some() => kill(minority),
            BuiltInScenario::KillHalf => kill(self.half(minority)),
            BuiltInScenario::Partition => vec![
                Step::Act(Action::Isolate(minority)),
                Step::Wait(timeout * 5),
                Step::Act(Action::Heal),
            ],
            BuiltInScenario::Flapping => self.flapping(),
            BuiltInScenario::RollingRestart => self.rolling_restart(),
            BuiltInScenario::SlowDisk => during(
                Action::Sync(timeout / 4),
                Action::Sync(self.options.disk_delay),
            ),
            BuiltInScenario::SlowLink => self.slow_link(),
            BuiltInScenario::ClockJump => self.clock_jump(),
            BuiltInScenario::Reshard => self.reshard(),
            BuiltInScenario::BadDay => self.draw_steps(),
            BuiltInScenario::SplitBrain => vec![
                Step::Act(Action::Appenders(4)),
                Step::Wait(Duration::from_secs(1)),
                Step::Act(Action::Isolate(Self::first(1))),
                Step::Wait(timeout * 3),
                Step::Act(Action::Heal),
            ],
        };
        if mode.is_some() {
            // A connected replica can be promoted only once it has joined the sync set.
            let steps = self.steps.into_iter().flat_map(|step| {
                let pause = (step == Step::UntilWell).then_some(Step::Wait(timeout / 4));
                [Some(step), pause]
            });
            self.steps = steps.flatten().collect();
        }
        let setup = voters.map(|voters| Step::Act(Action::Voters(voters)));
        self.steps.splice(..0, setup.into_iter().chain(mode));
        self
    }

    fn hosts(&self) -> impl DoubleEndedIterator<Item = HostId> {
        (0..self.options.nodes).map(HostId)
    }

    /// Selects half of the nodes to kill, such that the cluster can still recover. The selection
    /// holds the primaries in `minority`, plus replicas of the other primaries.
    fn half(&self, minority: Nodes) -> Nodes {
        let shards = u32::from(self.shards.max(1));
        let is_lost = |primary: u32| minority.names(HostId(primary));
        let lost = (0..shards).filter(|primary| is_lost(*primary));
        // Replicas are assigned to primaries round-robin.
        let spare = (shards..self.options.nodes).filter(|host| !is_lost(host % shards));
        let half = usize::try_from(self.options.nodes / 2).unwrap_or(usize::MAX);
        let chosen = lost.clone().chain(spare).take(half.max(lost.count()));
        chosen.map(HostId).collect()
    }

    fn autopilot(mut self, is_synchronous: bool) -> Self {
        let copies = self.options.nodes / u32::from(self.shards.max(1));
        let copies = copies.clamp(2 + u32::from(is_synchronous), 15);
        let nodes = self.options.nodes.max(copies + 1).max(4);
        self.options.nodes = nodes;
        self.shards = u16::try_from((nodes - 1) / copies).unwrap_or(u16::MAX);
        let founders = [0, 1, 2].map(|it| HostId(it).to_string()).join(" ");
        self.options.conf += &format!(
            "{MANAGED}cluster-seeds {founders}\ncluster-founders {founders}\n\
             cluster-autopilot-shards {}\ncluster-autopilot-replicas {}\n\
             cluster-autopilot-grace {}\n",
            self.shards,
            copies - 1,
            (self.options.node_timeout * 5).as_secs().max(1),
        );
        if is_synchronous {
            self.options.conf += "sync-replication yes\n";
        }
        let later = self.hosts().skip((nodes / 2).max(3) as usize);
        self.steps = vec![
            Step::Act(Action::Add(later.collect())),
            Step::UntilSettled,
            Step::Act(Action::Kill(Self::first(1), Loss::Nothing)),
            Step::UntilServed,
            Step::UntilSettled,
            Step::Act(Action::Start(Self::first(1))),
            Step::UntilSettled,
        ];
        self
    }

    fn flapping(&self) -> Vec<Step> {
        let away = self.options.node_timeout * 3 / 10;
        let flap = |host: HostId| {
            [
                Step::Act(Action::Isolate(host.into())),
                Step::Wait(away),
                Step::Act(Action::Heal),
                Step::Wait(away),
            ]
        };
        self.hosts().take(10).flat_map(flap).collect()
    }

    fn rolling_restart(&self) -> Vec<Step> {
        let (primaries, replicas): (Vec<HostId>, Vec<HostId>) = self
            .hosts()
            .partition(|host| host.0 < u32::from(self.shards));
        let restart = |host: HostId| {
            [
                Step::Act(Action::Kill(host.into(), Loss::Nothing)),
                Step::Wait(Duration::from_millis(500)),
                Step::Act(Action::Start(host.into())),
                Step::UntilWell,
            ]
        };
        replicas
            .into_iter()
            .chain(primaries)
            .flat_map(restart)
            .collect()
    }

    fn slow_link(&self) -> Vec<Step> {
        let others: Nodes = self.hosts().skip(1).collect();
        let late = self.options.node_timeout / 4;
        vec![
            Step::Act(Action::Slow(others, Self::first(1), late)),
            Step::Wait(self.options.node_timeout * 5),
            Step::Act(Action::Heal),
        ]
    }

    fn clock_jump(&self) -> Vec<Step> {
        let hour = Duration::from_secs(3600);
        let last = self.hosts().next_back();
        let mut steps = vec![
            Step::Act(Action::Clock(Self::first(1), Jump::Forward(hour))),
            Step::Act(Action::Clock(last.into_iter().collect(), Jump::Back(hour))),
            Step::Wait(self.options.node_timeout * 5),
        ];
        steps.extend(kill(Self::first(1)));
        steps
    }

    /// Migrates the first primary's slots to the second in ten parts, and kills the target midway.
    fn reshard(&self) -> Vec<Step> {
        let mine = u32::from(SLOT_COUNT) / u32::from(self.shards.max(1));
        let part = |part: u32| (mine * part / 10, mine * (part + 1) / 10);
        let parts = (0..10).map(part).filter(|(first, end)| first < end);
        let mut steps = Vec::new();
        for (number, (first, end)) in parts.enumerate() {
            let command = format!(
                "CLUSTER MIGRATESLOTS SLOTSRANGE {first} {} NODE @2",
                end - 1
            );
            let command = command.split(' ').map(str::to_owned).collect();
            steps.push(Step::Act(Action::Tell(Self::first(1), command)));
            steps.push(Step::Wait(Duration::from_millis(500)));
            if number == 5 {
                steps.extend(kill(HostId(1).into()));
                steps.push(Step::UntilWell);
                // The migration target was killed, and its replica took over. Make the original
                // target a primary again, because the remaining migrations name it as their target.
                let command = ["CLUSTER", "FAILOVER"].map(str::to_owned).to_vec();
                steps.push(Step::Act(Action::Tell(HostId(1).into(), command)));
                steps.push(Step::Wait(Duration::from_secs(2)));
            }
        }
        steps
    }
}

/// Kills the nodes, waits for the failover and five more seconds, and restarts them.
fn kill(nodes: Nodes) -> Vec<Step> {
    vec![
        Step::Act(Action::Kill(nodes.clone(), Loss::Nothing)),
        Step::UntilServed,
        Step::Wait(Duration::from_secs(5)),
        Step::Act(Action::Start(nodes)),
    ]
}

/// Returns steps that kill and restart the first primary during a fault. The action `begin` starts
/// the fault, and `end` repairs it.
fn during(begin: Action, end: Action) -> Vec<Step> {
    let mut steps = vec![Step::Act(begin)];
    steps.extend(kill(Scenario::first(1)));
    steps.push(Step::Act(end));
    steps
}

impl fmt::Display for BuiltInScenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for BuiltInScenario {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let known = Self::all().find(|built_in| built_in.name() == text);
        known.ok_or_else(|| {
            let known = Vec::from_iter(Self::all().map(Self::name)).join(", ");
            format!("unknown scenario; expected one of {known}")
        })
    }
}
