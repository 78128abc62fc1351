//! Executes a schedule: waits for each entry's trigger, starts its incident, and repairs faults.

use core::time::Duration;
use std::collections::VecDeque;

use shoal_core::PrimaryLinkStatus;
use shoal_simnet::HostId;
use shoal_simworld::{Draw, SimError};
use shoal_slots::Instant;

use super::checks::{check_copies, check_shards};
use super::cluster::Cluster;
use super::fault::Fault;
use super::known::Excuse;
use super::layout::{CLOSED_MAX, Stage};
use super::migration::Step;
use super::operator::Operator;
use super::schedule::{Entry, Incident, Procedure, Role, Trigger};
use super::workloads::Workloads;

/// A procedure to perform, its node and its entry.
pub(super) type DueProcedure = (Procedure, HostId, Entry);

#[derive(Default)]
pub(super) struct Nemesis {
    entries: VecDeque<Entry>,
    /// The start of the wait for the first entry, and the [`World::views`](crate::World) then.
    waiting_since: (Instant, u64),
    /// The time of the first entry, once its trigger has fired.
    due: Option<Instant>,
    /// The node whose state has fired the trigger.
    triggered: Option<HostId>,
    /// The focus of the previous entry.
    focus: Option<u32>,
    repairs: Vec<(Instant, Fault, HostId)>,
}

impl Nemesis {
    pub(super) fn schedule(&mut self, entries: impl IntoIterator<Item = Entry>, cluster: &Cluster) {
        self.entries.extend(entries);
        self.restart_wait(cluster);
    }

    /// Starts the pause before the next entry anew.
    pub(super) fn restart_wait(&mut self, cluster: &Cluster) {
        self.waiting_since = (cluster.world.now(), cluster.world.views());
        (self.due, self.triggered) = (None, None);
    }

    pub(super) fn is_done(&self) -> bool {
        self.entries.is_empty() && self.repairs.is_empty()
    }

    /// Returns whether the next incident is aimed at a step that can be shorter than a tick.
    pub(super) fn needs_every_event(&self) -> bool {
        (self.entries.front()).is_some_and(|it| {
            matches!(
                it.trigger,
                Some(Trigger::Migration(_) | Trigger::Conversion(_))
            )
        })
    }

    pub(super) fn repair_later(&mut self, due: Instant, fault: Fault, host: HostId) {
        self.repairs.push((due, fault, host));
    }

    /// Forgets the pending repairs, because the caller repairs everything.
    pub(super) fn cancel_repairs(&mut self) {
        self.repairs.clear();
    }

    /// Performs the repairs that are due.
    pub(super) fn repair(&mut self, cluster: &mut Cluster) -> Result<(), SimError> {
        let now = cluster.world.now();
        for (_, fault, host) in Vec::from_iter(self.repairs.extract_if(.., |it| it.0 <= now)) {
            cluster.note(host, format_args!("> repair: {fault:?}"));
            // A shutdown can depend on a fault that lasts until the end of the schedule.
            if !fault.repair(cluster, host)? && !self.entries.is_empty() {
                self.repair_later(now + cluster.setup.node_timeout() / 5, fault, host);
            }
            // A node that resumes handles its waiting input at once.
            cluster.run_for(Duration::ZERO)?;
        }
        Ok(())
    }

    /// Starts the next fault or operation if it is due. Returns a procedure that is due instead,
    /// unless another one `is_busy`.
    pub(super) fn poll(
        &mut self,
        cluster: &mut Cluster,
        operator: &mut Operator,
        workloads: &mut Workloads,
        is_busy: bool,
    ) -> Result<Option<DueProcedure>, SimError> {
        let Some(entry) = self.entries.front().copied() else {
            return Ok(None);
        };
        let waits_for_procedure = matches!(entry.incident, Incident::Procedure(_))
            || entry.trigger == Some(Trigger::Success);
        if is_busy && waits_for_procedure || !self.is_due(cluster, operator, &entry) {
            return Ok(None);
        }
        self.entries.pop_front();
        if let Some(Trigger::Migration(_)) = entry.trigger
            && let Some(step) = cluster.migration_step()
        {
            cluster.totals.step = Some(step);
            cluster.count(&format!("trigger: migration step {step:?}"));
        } else {
            check_copies(cluster)?;
            check_shards(cluster)?;
        }
        // The ledger must see what the nodes have done so far, before a fault excuses it.
        cluster.run_for(Duration::ZERO)?;
        if let Some(Trigger::Conversion(_)) = entry.trigger {
            let kind = match entry.incident {
                Incident::Fault(_) => "fault",
                _ => "operation",
            };
            cluster.count(&format!(
                "conversion: {kind} at {:?}",
                cluster.conversion_stage()
            ));
        }
        let host = self.choose_host(cluster, &entry);
        self.restart_wait(cluster);
        let mut draw = Draw::new(entry.seed.into());
        let name = match entry.incident {
            Incident::Fault(fault) => {
                cluster.note(host, format_args!("> injecting {fault:?}"));
                let victims = fault.apply(cluster, host, &mut draw)?;
                for (index, victim) in (0..).zip(&victims) {
                    // The nodes of one fault return at slightly different times.
                    let lasts = entry.lasts + entry.lasts * draw.below(50 * index.min(1) + 1) / 100;
                    let due = cluster.world.now() + lasts + cluster.setup.tick;
                    self.repair_later(due, fault, *victim);
                    fault.note(cluster, *victim, due - Instant::ORIGIN);
                }
                (!victims.is_empty()).then(|| format!("fault: {fault:?}"))
            }
            Incident::Operation(operation) => {
                let started = operation.start(cluster, operator, host, &mut draw);
                started.map(|()| format!("operation: {operation:?}"))
            }
            Incident::Procedure(procedure) => Some(format!("procedure: {procedure:?}")),
            Incident::Action(action) => {
                let mut has_acted = false;
                for workload in workloads {
                    has_acted |= workload.act(action, cluster, &mut draw)?;
                }
                has_acted.then(|| format!("action: {action:?}"))
            }
        };
        if name.is_some() && matches!(entry.incident, Incident::Fault(_) | Incident::Procedure(_)) {
            cluster.excuse_for_files = Some(Excuse::FileAfterFault);
        }
        match name {
            Some(name) => {
                cluster.record(host, &name);
                let (at, Entry { trigger, lasts, .. }) = (cluster.world.elapsed(), entry);
                cluster.totals.incidents.push(format!(
                    "{at:.3?} at {host}: {name} (trigger {trigger:?}, for {lasts:?})"
                ));
            }
            // No effect will come that the next entry could wait for.
            None => self.waiting_since.1 = u64::MAX,
        }
        Ok(match entry.incident {
            Incident::Procedure(procedure) => Some((procedure, host, entry)),
            _ => None,
        })
    }

    fn is_due(&mut self, cluster: &mut Cluster, operator: &Operator, entry: &Entry) -> bool {
        let (now, (since, views)) = (cluster.world.now(), self.waiting_since);
        let timeout = cluster.setup.node_timeout();
        let has_fired = self.due.is_some()
            || match entry.trigger {
                None => true,
                Some(Trigger::Success) => {
                    let is_working = cluster
                        .autopilot()
                        .is_some_and(|(_, state)| state == "working");
                    let patience = timeout * if is_working { 20 } else { 6 };
                    let is_quiet = !operator.has_tool()
                        && cluster.is_settled()
                        && matches!(cluster.migration_step(), None | Some(Step::Finished));
                    let has_succeeded = is_quiet && cluster.world.views() != views;
                    if has_succeeded && views != u64::MAX {
                        cluster.count("trigger: directly after a success");
                    }
                    has_succeeded || now > since + if is_quiet { timeout * 2 } else { patience }
                }
                Some(Trigger::Stable) => {
                    let is_stable = |host| {
                        cluster.world.elapsed() > cluster.machine(host).disturbed + timeout * 2
                    };
                    cluster.hosts().into_iter().all(is_stable) || now > since + timeout * 8
                }
                Some(Trigger::Migration(step)) => {
                    let is_reached =
                        cluster.migration.is_none() || cluster.migration_step() >= Some(step);
                    is_reached || now > since + timeout * 3 / 2
                }
                Some(Trigger::Conversion(stage)) => {
                    cluster.conversion_stage() >= stage || now > since + timeout * 2
                }
                Some(Trigger::Open) => {
                    let is_open = self.repairs.is_empty()
                        && operator.problem().is_none()
                        && cluster.hosts().into_iter().all(|it| cluster.is_member(it))
                        && cluster.layout_stage() == Stage::Finished;
                    is_open || now > since + CLOSED_MAX + timeout * 4
                }
                Some(trigger) => {
                    let patience = match (trigger, cluster.setup.management) {
                        (Trigger::Importing, Some(it)) => it.grace + timeout * 8,
                        _ => timeout * 3 / 2,
                    };
                    let mut hosts = cluster.hosts().into_iter();
                    self.triggered = hosts.find(|it| is_in_state(cluster, *it, trigger));
                    self.triggered.is_some() || now > since + patience
                }
            };
        has_fired && now >= *self.due.get_or_insert(now + entry.pause)
    }

    fn choose_host(&mut self, cluster: &mut Cluster, entry: &Entry) -> HostId {
        let hosts = cluster.hosts();
        if self.focus.replace(entry.focus) != self.focus || !hosts.contains(&cluster.focus) {
            cluster.focus = hosts[entry.focus as usize % hosts.len()];
        }
        cluster.focus = self.triggered.unwrap_or(cluster.focus);
        let host = match entry.role {
            Role::Itself => None,
            Role::Primary => cluster.primary_of(cluster.focus),
            Role::Sibling => (cluster.shard_of(cluster.focus).into_iter()).find(|host| {
                *host != cluster.replica_near(cluster.focus) && !cluster.world.owns_slots(*host)
            }),
            Role::Leader => cluster.autopilot().map(|(host, _)| host),
        };
        host.unwrap_or(cluster.focus)
    }
}

fn is_in_state(cluster: &Cluster, host: HostId, trigger: Trigger) -> bool {
    cluster.world.data(host).is_some_and(|data| {
        let status = data.replication_status();
        match trigger {
            Trigger::Loading => status.loading,
            Trigger::Empty => status.loading && data.keyspace().total_keys() < 4,
            Trigger::Importing => !data.keyspace().hidden_slots().is_empty(),
            Trigger::Lagging => cluster.machine(host).lag.is_active(),
            _ => matches!(status.link, PrimaryLinkStatus::Down { .. }),
        }
    })
}
