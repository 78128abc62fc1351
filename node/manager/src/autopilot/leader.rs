//! The work of the leader: survey, decide, and take the lock for as long as there are goals.

use core::time::Duration;
use std::collections::BTreeSet;

use shoal_autopilot::{Decision, Goal, Layout, Timers, decide};
use shoal_core::LogLevel;
use shoal_lifecycle::{Action, Change, Cluster, Config, Error, Failure, Operation};
use shoal_slots::{Instant, NodeId};

use super::drain;
use super::facts::{self, AddressBook};
use super::report::{Report, log_interruption};
use crate::context::Context;
use crate::links::CallError;
use crate::runner::{Runner, own_address};
use crate::service::Input;

const PURPOSE: &str = "autopilot";
/// The interval between surveys at the target. They notice what the facts omit, such as memory.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);
/// The longest interval between surveys while there is a reason to wait.
const WAIT_INTERVAL_MAX: Duration = Duration::from_secs(10);
/// The shortest interval between surveys, and its increase per member. A survey has quadratic cost.
const INTERVAL_MIN: [Duration; 2] = [Duration::from_millis(200), Duration::from_millis(10)];
/// The number of shortest intervals by which a series of changes can postpone a survey.
const POSTPONEMENTS_MAX: u32 = 5;
/// The longest wait for the members to accept the lock, or for the voters to accept a change.
const STEP_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) struct Leader {
    task: Task,
    timers: Timers,
    /// The times of the first and the last change of the facts since the last survey began.
    changed: Option<(Instant, Instant)>,
    /// The time of the last change or goal. Surveys become rarer as it recedes.
    active_at: Instant,
    /// The members that this node has flagged as failed.
    failing: BTreeSet<NodeId>,
    /// The IDs in the drain list that are no longer members.
    drained: Vec<NodeId>,
}

enum Task {
    /// Waits until the next survey.
    Rest(Instant),
    /// Surveys the cluster without the lock.
    Survey(Runner<Cluster>),
    /// Takes or holds the lock, and executes this goal if there is one.
    Steer(Runner, Option<Goal>),
}

impl Leader {
    pub(super) fn new(cx: &Context) -> Self {
        Self {
            task: Task::Rest(cx.now),
            timers: Timers::new(cx.now),
            changed: None,
            active_at: cx.now,
            failing: BTreeSet::new(),
            drained: Vec::new(),
        }
    }

    pub(super) fn stop(self, cx: &mut Context) {
        match self.task {
            Task::Rest(_) => {}
            Task::Survey(mut runner) => runner.stop(cx),
            Task::Steer(mut runner, goal) => {
                runner.stop(cx);
                goal.inspect(|goal| log_interruption(cx, goal));
            }
        }
    }

    pub(super) const fn timeout(&self) -> Option<Instant> {
        match &self.task {
            Task::Rest(until) => Some(*until),
            Task::Survey(runner) => runner.timeout(),
            Task::Steer(runner, _) => runner.timeout(),
        }
    }

    pub(super) fn take_drained(&mut self) -> Vec<NodeId> {
        core::mem::take(&mut self.drained)
    }

    pub(super) fn handle(
        &mut self,
        cx: &mut Context,
        input: &Input,
        addresses: &AddressBook,
        report: &mut Report,
    ) {
        let ignored = ignore_failed(cx, input);
        let input = ignored.as_ref().unwrap_or(input);
        match &mut self.task {
            Task::Rest(_) => {}
            Task::Survey(runner) => runner.handle(input),
            Task::Steer(runner, _) => runner.handle(input),
        }
        if let Input::Changed = input {
            self.note_change(cx, report);
        }
        while self.advance(cx, addresses, report).is_some() {}
    }

    /// Schedules a survey, because the cluster has changed.
    pub(super) fn note_change(&mut self, cx: &mut Context, report: &mut Report) {
        let first = self.changed.map_or(cx.now, |it| it.0);
        (self.changed, self.active_at) = (Some((first, cx.now)), cx.now);
        let nodes = cx.facts.view.nodes().iter();
        if nodes.clone().any(|it| it.failing || it.suspected) {
            self.timers.disturb(cx.now);
        }
        let failing = BTreeSet::from_iter(nodes.filter(|it| it.failing).map(|it| it.id));
        let failed = failing.difference(&self.failing).next().copied();
        self.failing = failing;
        match (&mut self.task, failed) {
            (Task::Rest(_), _) => self.rest(cx, Duration::ZERO),
            // The goal may be waiting for a reply of the failed node, and others are now more urgent.
            (Task::Steer(runner, Some(goal)), Some(id)) => {
                runner.stop(cx);
                let error = format!("node {id} has failed meanwhile");
                for change in goal.changes() {
                    self.timers.record_failure(cx.now, change, None, &error);
                }
                report.fail(cx, goal, &error);
                self.rest(cx, Duration::ZERO);
            }
            _ => {}
        }
    }

    /// Performs one action. Returns `None` if an input or a timeout must come first.
    fn advance(
        &mut self,
        cx: &mut Context,
        addresses: &AddressBook,
        report: &mut Report,
    ) -> Option<()> {
        match &mut self.task {
            Task::Rest(until) if cx.now < *until => return None,
            Task::Rest(_) => {
                self.changed = None;
                match own_address(cx) {
                    Some(me) => {
                        self.task = Task::Survey(Runner::new(PURPOSE, Operation::survey(me)))
                    }
                    None => self.wait(cx, report, "This node does not know its own address yet"),
                }
            }
            Task::Survey(runner) => match runner.poll(cx)? {
                Action::Finished(Ok(cluster)) => match self.decide(cx, &cluster, addresses) {
                    Decision::Goal(_) => self.take_lock(cx),
                    Decision::Wait(reason) => self.wait(cx, report, &reason),
                    Decision::Idle => {
                        report.idle(cx);
                        self.rest(cx, IDLE_INTERVAL);
                    }
                },
                Action::Finished(Err(error)) => self.wait(cx, report, &error.to_string()),
                _ => {}
            },
            Task::Steer(runner, _) => {
                let action = runner.poll(cx)?;
                self.steer(cx, action, addresses, report);
            }
        }
        Some(())
    }

    fn take_lock(&mut self, cx: &Context) {
        let mut config = Config::default();
        (config.lock, config.timeout) = (Some(Config::AUTOPILOT.into()), STEP_TIMEOUT);
        let Some(me) = own_address(cx) else {
            return self.rest(cx, WAIT_INTERVAL_MAX);
        };
        self.task = Task::Steer(Runner::new(PURPOSE, Operation::steer(me, config)), None);
    }

    fn steer(
        &mut self,
        cx: &mut Context,
        action: Action,
        addresses: &AddressBook,
        report: &mut Report,
    ) {
        let decision = match &action {
            Action::Surveyed(cluster) => Some(self.decide(cx, cluster, addresses)),
            _ => None,
        };
        let Task::Steer(runner, current) = &mut self.task else {
            return;
        };
        match (action, decision) {
            (Action::Surveyed(cluster), Some(Decision::Goal(goal))) => {
                report.begin(cx, &goal);
                if let [Change::MoveSlots { .. }] = goal.changes()
                    && let Some(text) = cluster.first_split_warning()
                {
                    cx.log(
                        LogLevel::Notice,
                        format!("Autopilot adds a second shard. {text}"),
                    );
                }
                runner.operation().handle_changes(goal.changes().to_vec());
                *current = Some(goal);
            }
            (_, Some(Decision::Wait(reason))) => report.wait(cx, &reason),
            (_, Some(Decision::Idle)) => report.idle(cx),
            (Action::Progress(text), _) => {
                current
                    .as_ref()
                    .inspect(|goal| report.progress(goal, &text));
            }
            (Action::Changed(results), _) => {
                if let Some(goal) = current.take() {
                    self.record(cx, &goal, &results, report);
                }
            }
            (Action::Finished(result), _) => {
                current.take().inspect(|goal| log_interruption(cx, goal));
                match result {
                    Ok(()) => self.rest(cx, Duration::ZERO),
                    Err(Error::LockLost) => {
                        self.wait(cx, report, "Another client has taken the topology lock");
                    }
                    Err(error) => self.wait(cx, report, &error.to_string()),
                }
            }
            _ => {}
        }
    }

    fn record(
        &mut self,
        cx: &mut Context,
        goal: &Goal,
        results: &[Result<(), Failure>],
        report: &mut Report,
    ) {
        self.active_at = cx.now;
        for (change, result) in goal.changes().iter().zip(results) {
            match result {
                Ok(()) => self.timers.record_success(cx.now, change),
                Err(Failure { error, unfit, .. }) => {
                    (self.timers).record_failure(cx.now, change, *unfit, &error.to_string());
                }
            }
        }
        match results.iter().find_map(|it| it.as_ref().err()) {
            Some(failure) => report.fail(cx, goal, &failure.error.to_string()),
            None => report.complete(cx, goal),
        }
    }

    fn decide(&mut self, cx: &Context, cluster: &Cluster, addresses: &AddressBook) -> Decision {
        let mut layout = Layout::of(cluster, facts::settings_version(&cx.facts));
        let mut draining = drain::read(&cx.facts);
        for member in &mut layout.members {
            member.is_draining = draining.remove(&member.id);
            if let Some(last) = addresses
                .get(member.id)
                .filter(|_| member.address.host.is_empty())
            {
                member.address = last.clone();
            }
        }
        let is_gone = |id: &NodeId| cx.facts.view.find(id).is_none();
        self.drained = draining.into_iter().filter(is_gone).collect();
        let mut policy = facts::policy(&cx.config);
        // The leader may be an arbiter, which lacks the options for clients.
        policy.is_unsharded |= cluster.needs_one_shard();
        // The file of a cluster that has started unsharded has `auto`, which nobody has chosen.
        if !cx.shared.has_settings && cx.facts.view.databases().unsharded.contains(0) {
            let owners = cluster.nodes().iter().filter(|it| !it.slots.is_empty());
            policy.shards = policy.shards.or(Some(owners.count().max(1)));
        }
        self.timers.observe(cx.now, &layout, &policy);
        decide(&layout, &policy, &self.timers)
    }

    fn wait(&mut self, cx: &mut Context, report: &mut Report, reason: &str) {
        report.wait(cx, reason);
        let pause = (cx.now.since(self.active_at) / 2).min(WAIT_INTERVAL_MAX);
        let deadline = self.timers.next_deadline(&facts::policy(&cx.config));
        self.rest(cx, deadline.map_or(pause, |at| pause.min(at.since(cx.now))));
    }

    /// Schedules the next survey: after `pause`, or once the facts have stopped changing.
    fn rest(&mut self, cx: &Context, pause: Duration) {
        let members = cx.facts.view.nodes().len() as u32;
        let interval = INTERVAL_MIN[0] + INTERVAL_MIN[1] * members;
        self.task = Task::Rest(match self.changed {
            Some((first, last)) => (last + interval).min(first + interval * POSTPONEMENTS_MAX),
            None => cx.now + pause.max(interval),
        });
    }
}

/// Replaces the reply of a member that is flagged FAIL with an error. A member that is quarantined, or
/// cut off from the cluster bus, is then down like any other.
fn ignore_failed(cx: &Context, input: &Input) -> Option<Input> {
    let Input::Response(id, Ok(replies)) = input else {
        return None;
    };
    let (_, node) = cx.facts.view.find(&replies.node?)?;
    let error = || CallError::Unreachable("the node is flagged FAIL".into());
    node.failing.then(|| Input::Response(*id, Err(error())))
}
