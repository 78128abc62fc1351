//! The first layout of a founded cluster.
//!
//! The online voter with the lowest ID makes it while the register `cluster` marks the cluster as
//! new. All progress is in the cluster, so another voter can continue at any point.

use core::time::Duration;

use shoal_autopilot::membership::{Answer, Obstacle, Silence, Standing};
use shoal_config::options;
use shoal_core::LogLevel;
use shoal_lifecycle::{Action, Address, Blueprint, Config, Goal, Operation};
use shoal_record::Record;
use shoal_slots::{Instant, Slot};

use super::PAUSE_MIN;
use super::facts::{self, REGISTER};
use super::notice::Notice;
use super::probe::Probe;
use crate::context::Context;
use crate::output::Id;
use crate::runner::{Runner, own_address};
use crate::service::Input;

pub(super) const AWAITS_SETTINGS: &str = "the new cluster has no shared settings yet";

/// The wait for seeds that have not joined ends when no node has joined for this long.
const JOIN_TIMEOUT: Duration = Duration::from_secs(5);
/// The limit of that wait, even while nodes keep joining.
const GATHER_TIMEOUT: Duration = Duration::from_secs(30);
/// The time after which an attempt gives up waiting for a node. The next omits the failed nodes.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a failed attempt.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The purpose of the operation's channels.
const PURPOSE: &str = "first layout";

#[derive(Default)]
pub(super) struct FirstLayout {
    /// `None` unless this node has to make the layout.
    work: Option<Work>,
    notice: Notice,
}

struct Work {
    phase: Phase,
    started: Instant,
    /// The greatest number of members so far, and the time at which it was reached.
    growth: (usize, Instant),
}

enum Phase {
    Pausing(Instant),
    /// Asks the seeds, to find out whether all of them have joined.
    Gathering(Probe),
    Creating(Runner),
    /// Waits for the write that marks the layout as complete.
    Finishing(Id),
}

impl FirstLayout {
    pub(super) fn timeout(&self) -> Option<Instant> {
        match &self.work.as_ref()?.phase {
            Phase::Pausing(until) => Some(*until),
            Phase::Creating(runner) => runner.timeout(),
            Phase::Gathering(_) | Phase::Finishing(_) => None,
        }
    }

    /// Describes the state of an incomplete layout.
    pub(super) fn detail(&self, cx: &Context) -> Option<&str> {
        let general = match awaits_settings(cx) {
            true => AWAITS_SETTINGS,
            false => "the first layout of the new cluster is incomplete",
        };
        is_new(cx).then(|| self.notice.text().unwrap_or(general))
    }

    pub(super) fn handle(&mut self, cx: &mut Context, input: &Input) {
        if !is_new(cx) || awaits_settings(cx) || !facts::is_leader(cx) {
            if let Some(Phase::Creating(mut runner)) = self.work.take().map(|it| it.phase) {
                runner.stop(cx);
            }
            return self.notice.set(cx, None);
        }
        let work = self.work.get_or_insert(Work {
            phase: Phase::Pausing(cx.now),
            started: cx.now,
            growth: (0, cx.now),
        });
        if let members = cx.facts.view.nodes().len()
            && members > work.growth.0
        {
            work.growth = (members, cx.now);
        }
        while let Some(phase) = work.advance(cx, input, &mut self.notice) {
            work.phase = phase;
        }
    }
}

impl Work {
    /// Returns the next phase, if the current one has ended.
    fn advance(&mut self, cx: &mut Context, input: &Input, notice: &mut Notice) -> Option<Phase> {
        match &mut self.phase {
            Phase::Pausing(until) if *until > cx.now => None,
            Phase::Pausing(_) if is_covered(cx) => finish(cx),
            Phase::Pausing(_) => Some(Phase::Gathering(Probe::start_exhaustive(cx))),
            Phase::Gathering(probe) => {
                let answers = probe.handle(cx, input)?.survey.answers;
                let is_late = cx.now.since(self.growth.1) >= JOIN_TIMEOUT
                    || cx.now.since(self.started) >= GATHER_TIMEOUT;
                let is_due = is_late || !answers.iter().any(|it| may_still_join(cx, it));
                let runner = is_due.then(|| create(cx)).flatten();
                Some(runner.map_or(Phase::Pausing(cx.now + PAUSE_MIN), Phase::Creating))
            }
            // The operation would go on to wait for the replicas, and keep the lock meanwhile.
            Phase::Creating(runner) if is_covered(cx) => {
                runner.stop(cx);
                finish(cx)
            }
            Phase::Creating(runner) => {
                runner.handle(input);
                let result = loop {
                    match runner.poll(cx)? {
                        Action::Finished(result) => break result,
                        Action::Begin(step) => {
                            notice.log_once(cx, LogLevel::Notice, &format!("First layout: {step}"));
                        }
                        _ => {}
                    }
                };
                let obstacle = result.err().map(|error| {
                    Obstacle::fault(format!("the first layout is incomplete: {error}"))
                });
                let pause = obstacle.as_ref().map_or(Duration::ZERO, |_| RETRY_DELAY);
                notice.set_now(cx, obstacle);
                Some(Phase::Pausing(cx.now + pause))
            }
            Phase::Finishing(write) => matches!(input, Input::Written(id, _) if id == write)
                .then(|| Phase::Pausing(cx.now + PAUSE_MIN)),
        }
    }
}

/// Returns whether the cluster is new, and the register `settings` does not exist yet.
pub(super) fn awaits_settings(cx: &Context) -> bool {
    is_new(cx) && (cx.facts.register("settings")).is_none_or(|it| it.value.is_none())
}

/// Returns the number of replicas that each shard should have.
pub(super) fn target_replicas(cx: &Context) -> u16 {
    let for_sync = min_sync_replicas(cx).map_or(0, |min| u16::from(min) + 1);
    for_sync.max(cx.config.read(options::CLUSTER_AUTOPILOT_REPLICAS))
}

/// Returns `min-sync-replicas` if synchronous replication is on. The first record takes both
/// options from the first founder.
fn min_sync_replicas(cx: &Context) -> Option<u8> {
    let record = cx.facts.record.as_deref().filter(|it| it.has_sync_sets());
    record.map(|it| it.sync_options().min_replicas)
}

fn is_new(cx: &Context) -> bool {
    facts::registered(cx).is_some_and(|(_, is_new)| is_new)
}

/// Returns whether all slots have owners. Roles are assigned first, so the layout is then complete.
fn is_covered(cx: &Context) -> bool {
    let shards = cx
        .facts
        .record
        .as_deref()
        .into_iter()
        .flat_map(Record::shards);
    shards.map(|it| it.1.slots.len()).sum::<usize>() == Slot::all().count()
}

fn may_still_join(cx: &Context, answer: &Answer) -> bool {
    match &answer.reply {
        Ok(report) if report.standing == Standing::Occupied => false,
        Ok(report) => cx.facts.view.find(&report.node).is_none(),
        Err(silence) => matches!(silence, Silence::Unreachable(_)),
    }
}

/// Starts an attempt with the members that are running.
fn create(cx: &Context) -> Option<Runner> {
    let running = cx
        .facts
        .view
        .nodes()
        .iter()
        .filter(|it| !facts::is_down(it));
    let mut addresses = Vec::from_iter(running.filter_map(|it| cx.address_of(it)));
    addresses.sort();
    let address = |it: &core::net::SocketAddr| Address::new(it.ip().to_string(), it.port());
    let has_one_shard = cx.config.read(options::SENTINEL_PORT) != 0
        || cx.config.read(options::CLUSTER_ALLOW_CROSS_SLOT_KEYS);
    let shards = cx.config.read(options::CLUSTER_AUTOPILOT_SHARDS);

    let mut blueprint = Blueprint::default();
    blueprint.nodes = addresses.iter().map(address).collect();
    blueprint.replicas = Some(target_replicas(cx));
    blueprint.shards_max = Some(if has_one_shard {
        1
    } else {
        shards.unwrap_or(u16::MAX)
    });
    // The cluster has voters and the mode already. Naming them makes the operation check that the
    // shards are large enough to commit writes.
    blueprint.voters = 1;
    blueprint.min_sync_replicas = min_sync_replicas(cx);
    blueprint.sync_replication = blueprint.min_sync_replicas.is_some();

    let mut config = Config::default();
    config.timeout = STEP_TIMEOUT;
    config.lock = Some("autopilot".into());
    let operation = Operation::new(own_address(cx)?, Goal::Create(blueprint), config);
    Some(Runner::new(PURPOSE, operation))
}

fn finish(cx: &mut Context) -> Option<Phase> {
    let (version, (cluster, _)) = (cx.facts.register(REGISTER)?.version, facts::registered(cx)?);
    let value = facts::register_value(cluster, false);
    Some(Phase::Finishing(cx.write_register(
        REGISTER,
        version,
        Some(value),
    )))
}
