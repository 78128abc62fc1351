//! The first layout of a founded cluster.
//!
//! The online voter with the lowest ID makes it while the register `cluster` marks the cluster as
//! new. All progress is in the cluster, so another voter can continue at any point.

use core::fmt::Display;
use core::time::Duration;

use shoal_autopilot::membership::{Answer, Obstacle, Silence, Standing};
use shoal_config::options;
use shoal_core::LogLevel;
use shoal_lifecycle::{Action, Address, Blueprint, Config, Goal, Operation};
use shoal_slots::{Instant, Slot};

use super::PAUSE_MIN;
use super::facts::{self, REGISTER};
use super::notice::Notice;
use super::probe::Probe;
use super::unsharded::{Step, UnshardedStart};
use crate::context::Context;
use crate::output::Id;
use crate::runner::{Runner, own_address};
use crate::service::Input;

const AWAITS_SETTINGS: &str = "the new cluster has no shared settings yet";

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

pub(super) struct FirstLayout {
    /// `None` unless this node has to make the layout.
    work: Option<Work>,
    notice: Notice,
    unsharded: Option<UnshardedStart>,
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
    Preparing(Step),
    Creating(Runner),
    /// Waits for the write that marks the layout as complete.
    Finishing(Id),
}

impl FirstLayout {
    pub(super) fn new(cx: &Context) -> Self {
        Self {
            work: None,
            notice: Notice::default(),
            unsharded: UnshardedStart::new(&cx.config),
        }
    }

    /// Returns the reason why a new cluster refuses clients.
    pub(super) fn refusal(&self, cx: &Context) -> Option<&str> {
        // A client could otherwise change the users of one node, and so prevent the first document.
        if awaits_settings(cx) {
            return Some(AWAITS_SETTINGS);
        }
        self.unsharded_start(cx)?.missing_databases(cx)?;
        self.detail(cx)
    }

    /// Returns `cluster-start-unsharded` while it applies, which is until a key could exist.
    fn unsharded_start(&self, cx: &Context) -> Option<UnshardedStart> {
        (self.unsharded).filter(|_| is_new(cx) && facts::assigned_slots(cx) == 0)
    }

    pub(super) fn timeout(&self) -> Option<Instant> {
        match &self.work.as_ref()?.phase {
            Phase::Pausing(until) => Some(*until),
            Phase::Creating(runner) => runner.timeout(),
            Phase::Gathering(_) | Phase::Preparing(_) | Phase::Finishing(_) => None,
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
        // The file of an arbiter may have other options than the shared settings.
        let has_settings = cx.shared.has_settings && !awaits_settings(cx);
        if !is_new(cx) || !has_settings || !facts::is_leader(cx) {
            if let Some(Phase::Creating(mut runner)) = self.work.take().map(|it| it.phase) {
                runner.stop(cx);
            }
            return self.notice.set(cx, None);
        }
        let unsharded = self.unsharded_start(cx);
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
        while let Some(phase) = work.advance(cx, input, unsharded, &mut self.notice) {
            work.phase = phase;
        }
    }
}

impl Work {
    /// Returns the next phase, if the current one has ended.
    fn advance(
        &mut self,
        cx: &mut Context,
        input: &Input,
        unsharded: Option<UnshardedStart>,
        notice: &mut Notice,
    ) -> Option<Phase> {
        match &mut self.phase {
            Phase::Pausing(until) if *until > cx.now => None,
            Phase::Pausing(_) if is_covered(cx) => finish(cx),
            Phase::Pausing(_) => Some(Phase::Gathering(Probe::start_exhaustive(cx))),
            Phase::Gathering(probe) => {
                let answers = probe.handle(cx, input)?.survey.answers;
                let is_late = cx.now.since(self.growth.1) >= JOIN_TIMEOUT
                    || cx.now.since(self.started) >= GATHER_TIMEOUT;
                let is_due = is_late || !answers.iter().any(|it| may_still_join(cx, it));
                if is_due && let Some(step) = unsharded.and_then(|it| it.next_step(cx)) {
                    return Some(Phase::Preparing(step));
                }
                let runner = is_due.then(|| create(cx)).flatten();
                Some(runner.map_or(Phase::Pausing(cx.now + PAUSE_MIN), Phase::Creating))
            }
            Phase::Preparing(step) => {
                let result = step.handle(cx, input)?;
                Some(end_attempt(cx, notice, result.err()))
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
                Some(end_attempt(cx, notice, result.err()))
            }
            Phase::Finishing(write) => matches!(input, Input::Written(id, _) if id == write)
                .then(|| Phase::Pausing(cx.now + PAUSE_MIN)),
        }
    }
}

fn end_attempt(cx: &mut Context, notice: &mut Notice, error: Option<impl Display>) -> Phase {
    let obstacle = error.map(|it| Obstacle::fault(format!("the first layout is incomplete: {it}")));
    let pause = obstacle.as_ref().map_or(Duration::ZERO, |_| RETRY_DELAY);
    notice.set_now(cx, obstacle);
    Phase::Pausing(cx.now + pause)
}

/// Returns whether the cluster is new, and the register `settings` does not exist yet.
fn awaits_settings(cx: &Context) -> bool {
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
    facts::assigned_slots(cx) == Slot::all().count()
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
    let shards = cx.config.read(options::CLUSTER_AUTOPILOT_SHARDS);

    let mut blueprint = Blueprint::default();
    blueprint.nodes = addresses.iter().map(address).collect();
    blueprint.replicas = Some(target_replicas(cx));
    blueprint.shards_max = Some(if facts::needs_one_shard(cx) {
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
