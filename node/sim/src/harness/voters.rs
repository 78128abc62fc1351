//! Randomized faults in clusters of one to three shards with voters.
//!
//! A run has two kinds of rounds. A *timed* round fails a minority of the voters and
//! checks how soon all slots are served again. A *chaotic* round mixes any faults with changes of the
//! voters, and checks only the invariants and the eventual recovery.

use core::time::Duration;

use shoal_simnet::{Faults, HostId};
use shoal_slots::{ClusterState, SLOT_COUNT, SlotSet};

use super::{Outcome, RECOVERY, repair_and_converge};
use crate::clients::ClientOptions;
use crate::disk::Loss;
use crate::draw::Draw;
use crate::world::{Options, SimError, World};

/// The time that a failover may take beyond the node timeout.
const FAILOVER_MARGIN: Duration = Duration::from_secs(2);

/// A randomized run of a cluster with voters. The seed determines the cluster and all faults.
#[derive(Clone, Debug)]
pub struct VoterRun {
    seed: u64,
}

impl VoterRun {
    /// Creates the run for `seed`.
    #[must_use]
    pub const fn from_seed(seed: u64) -> Self {
        Self { seed }
    }

    /// Runs the simulation. [`Outcome::promoted`] counts the failovers in timed rounds.
    #[must_use]
    pub fn run(&self) -> Outcome {
        let mut draw = Draw::new(self.seed ^ 0x707E_4500);
        let (shards, copies) = (1 + draw.below(3), 2 + draw.below(2));
        let has_arbiter = shards * copies < 3 || draw.below(3) == 0;
        let node_timeout = Duration::from_secs([1, 1, 2, 5][draw.below(4) as usize]);
        let options = Options {
            nodes: shards * copies + u32::from(has_arbiter),
            node_timeout,
            conf: ["", "appendonly yes\n"][draw.below(2) as usize].into(),
            ..Options::default()
        };
        let mut run = Run {
            world: World::stopped(self.seed, options),
            draw,
            node_timeout,
            voters: Vec::new(),
            failovers: 0,
        };
        let result = run.simulate(shards as u16, has_arbiter);
        Outcome {
            promoted: run.failovers,
            ..Outcome::of(&run.world, result)
        }
    }
}

struct Run {
    world: World,
    draw: Draw,
    node_timeout: Duration,
    /// The voters to establish before each round. Chaotic rounds may add others.
    voters: Vec<HostId>,
    failovers: u64,
}

impl Run {
    fn simulate(&mut self, shards: u16, has_arbiter: bool) -> Result<(), SimError> {
        self.world.start_preconfigured(shards)?;
        self.voters = self.shuffled_hosts();
        let count = if self.voters.len() > 4 {
            3 + 2 * self.draw.below(2)
        } else {
            3
        };
        self.voters.truncate(count as usize);
        if let Some(arbiter) = self.world.hosts().pop().filter(|_| has_arbiter) {
            self.send(arbiter, "CLUSTER REPLICATE NO ONE");
            self.world.run_for(Duration::from_secs(1))?;
            self.world.crash(arbiter, Loss::Nothing);
            self.world.append_conf(arbiter, "cluster-arbiter yes\n");
            self.world.restart(arbiter)?;
            if !self.voters.contains(&arbiter) {
                self.voters[0] = arbiter;
            }
        }
        self.world.add_clients(ClientOptions {
            writers: 2,
            think: Duration::from_millis(200),
            confirm: false,
            flush_every: 0,
        });
        self.world.run_until(RECOVERY, World::is_fully_healthy)?;
        self.world.add_voters(&self.voters)?;
        // The faults of the first round stay in place when the second one starts.
        self.timed_round()?;
        self.chaotic_round()?;
        self.recover()?;
        self.timed_round()
    }

    /// Repairs all faults, and restores the voters.
    fn recover(&mut self) -> Result<(), SimError> {
        for host in self.world.hosts() {
            self.revive(host)?;
        }
        *self.world.network_mut().faults_mut() = Faults::default();
        self.world.network_mut().heal();
        // Let the requests of the previous round finish or time out.
        self.world
            .run_for(Duration::from_secs(6) + self.node_timeout)?;
        if self.has_lost_majority() {
            for host in self.world.hosts() {
                self.send(host, "CLUSTER RESETVOTERS");
            }
        }
        repair_and_converge(&mut self.world)?;
        self.world.clients.set_paused(false);
        self.world.run_until(RECOVERY, |world| {
            let mut nodes = world.hosts().into_iter().filter_map(|it| world.gossip(it));
            nodes.all(|gossip| gossip.suspected_or_failed().next().is_none())
        })?;
        // Adding a voter again restores it if it has lost its state.
        let mut voters = self.world.hosts();
        voters.retain(|host| {
            let gossip = self.world.gossip(*host);
            let listed = gossip.and_then(|it| Some(it.authority().voters()?.contains(&it.my_id())));
            self.voters.contains(host) || listed == Some(true)
        });
        self.world.add_voters(&voters)
    }

    /// Returns whether too many voters have lost their state for the others to remove them. That
    /// includes a voter whose addition is stored but not committed.
    fn has_lost_majority(&mut self) -> bool {
        self.world.hosts().into_iter().any(|host| {
            let is_stuck = self.world.with_planes(host, |control, _, _| {
                let voters = control.voters()?;
                let record = voters.agreement().record()?;
                let lost = record
                    .voters()
                    .keys()
                    .filter(|id| voters.has_lost_state(id));
                Some(2 * lost.count() >= record.voters().len() || voters.agreement().needs_retry())
            });
            is_stuck.flatten() == Some(true)
        })
    }

    fn timed_round(&mut self) -> Result<(), SimError> {
        self.pause(self.node_timeout)?;
        let victims = self.choose_victims();
        let others = self.world.hosts().into_iter();
        let others: Vec<HostId> = others.filter(|host| !victims.contains(host)).collect();
        self.failovers += victims
            .iter()
            .filter(|it| self.world.owns_slots(**it))
            .count() as u64;
        let mut isolated = Vec::new();
        for victim in victims {
            self.world
                .note(victim, format_args!("fails in a timed round"));
            match self.draw.below(3) {
                0 => self.world.crash(victim, Loss::Unsynced),
                1 => self.world.suspend_process(victim),
                _ => isolated.push(victim),
            }
        }
        if self.draw.below(3) == 0 {
            // The time counts only from when a majority is connected again.
            for host in self.world.hosts() {
                let all = self.world.hosts();
                self.world.network_mut().isolate(host, all);
            }
            self.pause(4 * self.node_timeout)?;
            self.world.network_mut().heal();
            self.world
                .note(others[0], format_args!("the majority is connected again"));
        }
        self.world.network_mut().partition(&[&isolated, &others]);
        let (start, limit) = (self.world.elapsed(), self.node_timeout + FAILOVER_MARGIN);
        match self
            .world
            .run_until(limit, |world| serves_all_slots(world, &others))
        {
            Err(SimError::TimedOut) => {
                self.world
                    .run_until(RECOVERY, |world| serves_all_slots(world, &others))?;
                let took = self.world.elapsed() - start;
                Err(SimError::Wrong(format!(
                    "the failover took {took:?}, the limit is {limit:?}"
                )))
            }
            other => other,
        }
    }

    /// Chooses nodes whose loss leaves a majority of the voters, and a node of every shard.
    fn choose_victims(&mut self) -> Vec<HostId> {
        let mut hosts = self.shuffled_hosts();
        if self.draw.below(4) > 0 {
            hosts.sort_by_key(|host| !self.world.owns_slots(*host));
        }
        let (wanted, mut victims) = (1 + self.draw.below(3) as usize, Vec::new());
        for host in &hosts {
            victims.push(*host);
            let survivors = hosts.iter().filter(|host| !victims.contains(host));
            let survivors: Vec<_> = survivors.filter_map(|it| self.world.gossip(*it)).collect();
            let (mut votes, mut slots) = (0, SlotSet::new());
            for gossip in &survivors {
                let me = gossip.myself();
                votes += usize::from(gossip.is_voter(&me.id));
                slots.union_with(&gossip.slots_of(&me.primary.unwrap_or(me.id)));
            }
            let has_majority = survivors.first().is_some_and(|it| votes >= it.quorum());
            if victims.len() > wanted || !has_majority || !slots.is_full() {
                victims.pop();
            }
        }
        victims
    }

    fn chaotic_round(&mut self) -> Result<(), SimError> {
        let faults = self.draw.network_faults(50, 10);
        *self.world.network_mut().faults_mut() = faults;
        let mut may_lose_state = true;
        for _ in 0..6 + self.draw.below(10) {
            let hosts = self.shuffled_hosts();
            let (host, other) = (hosts[0], hosts[1]);
            let id = self.world.id_of(other).map(|id| id.to_string());
            let id = id.unwrap_or_default();
            match self.draw.below(16) {
                0 | 1 => {
                    let loss = [Loss::Nothing, Loss::Unsynced][self.draw.below(2) as usize];
                    self.world.crash(host, loss);
                }
                2..5 => hosts.iter().take(3).try_for_each(|it| self.revive(*it))?,
                5 => {
                    let (some, rest) = hosts.split_at(1 + self.draw.below(2) as usize);
                    self.world.network_mut().partition(&[some, rest]);
                }
                6 => self.world.network_mut().cut(host, other),
                7 | 8 => self.world.network_mut().heal(),
                9 => self.send(host, "CLUSTER FAILOVER"),
                10 => self.send(host, "CLUSTER FAILOVER FORCE"),
                11 | 12 => self.send(host, &format!("CLUSTER ADDVOTER {id}")),
                13 => self.send(host, &format!("CLUSTER DELVOTER {id}")),
                14 => {
                    for id in hosts
                        .iter()
                        .filter_map(|it| self.world.id_of(*it))
                        .collect::<Vec<_>>()
                    {
                        self.send(host, &format!("CLUSTER DELVOTER {id}"));
                    }
                }
                _ if core::mem::take(&mut may_lose_state) => self.lose_record(host)?,
                _ => {}
            }
            // Short pauses make faults interrupt the agreement, and long ones let failovers start.
            let longest = [self.node_timeout / 20, self.node_timeout * 2];
            let longest = longest[self.draw.below(2) as usize];
            self.pause(longest)?;
        }
        Ok(())
    }

    /// Resumes or restarts a node, unless it is running.
    fn revive(&mut self, host: HostId) -> Result<(), SimError> {
        self.world.resume_process(host)?;
        self.world.restart(host)
    }

    /// Restarts a node without its record, as after a downgrade and an upgrade.
    fn lose_record(&mut self, host: HostId) -> Result<(), SimError> {
        self.world.crash(host, Loss::Nothing);
        let text = self.world.nodes_conf(host).unwrap_or_default();
        if let Some((rest, _)) = text.split_once(" clusterRecord ") {
            self.world.note(host, format_args!("loses its record"));
            self.world.replace_disk(host, Some(format!("{rest}\n")));
        }
        self.world.restart(host)
    }

    fn shuffled_hosts(&mut self) -> Vec<HostId> {
        let mut hosts = self.world.hosts();
        hosts.sort_by_cached_key(|_| self.draw.below(u32::MAX));
        hosts
    }

    /// Runs for a random time of up to `longest`.
    fn pause(&mut self, longest: Duration) -> Result<(), SimError> {
        self.world.run_for(longest * self.draw.below(1000) / 1000)
    }

    fn send(&mut self, host: HostId, command: &str) {
        self.world.send_as_operator(host, command);
    }
}

/// Returns whether the primaries among `hosts` accept writes to all slots.
fn serves_all_slots(world: &World, hosts: &[HostId]) -> bool {
    let nodes = hosts.iter().filter_map(|host| world.gossip(*host));
    let serving = nodes.filter(|gossip| gossip.state() == ClusterState::Ok);
    let slots = serving.map(|gossip| gossip.slot_count_of(&gossip.my_id()));
    slots.sum::<usize>() >= SLOT_COUNT.into()
}
