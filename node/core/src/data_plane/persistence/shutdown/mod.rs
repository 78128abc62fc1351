//! Graceful shutdown: waits for replicas, optionally fails over, saves, and then exits.
//!
//! Writes are paused from the request on, so that every acknowledged write reaches the final file
//! and the replicas. If saving fails, the shutdown is canceled.
//!
//! `SHUTDOWN FAILOVER` instructs the first caught-up replica to start a manual failover, with the
//! last command in the replication stream. Once this node has been demoted, paused clients are
//! redirected and the process exits.
//!
//! The command cannot be withdrawn, and a stalled replica may execute it after this node has
//! resumed writes. The failover is therefore a coordinated one, in which this node confirms its
//! final offset. A replica without that capability gets Valkey 9's `FORCE` instead.
//!
//! `SHUTDOWN SAFE` is canceled if this node is still a primary with slots when it would start to
//! save, unless `FORCE` is given too or the failover command has been sent.

use core::cmp::Reverse;
use core::time::Duration;
use std::collections::BTreeMap;

use shoal_replication::{ManualKind, Primary, ReplicaInfo, ReplicaKey, ReplicaStage};
use shoal_resp::Args;
use shoal_slots::{Instant, NodeId, ReplOffset};

use crate::data_plane::base::{LogLevel, Outbox, ShutdownRequest, is_word};
use crate::messages::ToControl;
use crate::sentinel::DEFAULT_PRIORITY;

/// How long to wait for the chosen replica's election. The replica uses the same timeout.
const ELECTION_MAX: Duration = Duration::from_secs(5);

const NO_CANDIDATE: &str = "Unable to find a replica to perform an auto failover on shutdown.";

/// A [`ShutdownRequest`] together with `SAFE`, for which that public type has no field.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct ShutdownOptions {
    pub(crate) request: ShutdownRequest,
    pub(crate) safe: bool,
}

impl From<ShutdownRequest> for ShutdownOptions {
    fn from(request: ShutdownRequest) -> Self {
        let safe = false;
        Self { request, safe }
    }
}

/// The state machine of a shutdown.
#[derive(Debug, Default)]
pub(crate) struct Shutdown {
    /// A shutdown request, for example from a signal, that is acted on at the next cron tick.
    wanted: Option<ShutdownOptions>,
    active: Option<ActiveShutdown>,
    /// The sync set, whose members are the only candidates for the failover. Empty if there is none.
    pub(crate) electable: Vec<NodeId>,
    /// The `replica-priority` of each replica. Empty without `sentinel-port`.
    pub(crate) priorities: BTreeMap<NodeId, u32>,
}

#[derive(Debug)]
struct ActiveShutdown {
    request: ShutdownRequest,
    /// Whether `SAFE` applies. Cleared when a replica is instructed to fail over.
    safe: bool,
    /// The replication offset at which writes were paused, which replicas must reach.
    end: ReplOffset,
    stage: Stage,
    /// Whether `SHUTDOWN ABORT` arrived after a replica was instructed to fail over. Writes stay
    /// paused until that replica is promoted or its election times out.
    aborted: bool,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    /// Waiting for replicas to catch up, until this deadline.
    Waiting(Instant),
    /// Waiting for the chosen replica's election, until this deadline.
    FailingOver(Instant, ManualKind),
    Saving,
}

/// The next action that a shutdown needs from the data plane.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum ShutdownStep {
    /// Wait for an event or a timeout.
    Wait,
    /// Instruct this replica to start an election.
    OrderFailover(NodeId, ReplicaKey, ManualKind),
    /// A replica has been promoted. Redirect the paused clients, and then continue with `Save`.
    TakenOver,
    /// Stop waiting for replicas, and start saving the dataset before the process exits.
    Save,
    /// Write and sync the AOF. With `force`, the process exits even if the AOF does not contain the
    /// whole dataset.
    FinishAof { force: bool },
    /// Save the final RDB snapshot, if one is needed. This step follows `FinishAof`.
    SaveSnapshot,
    /// Exit the process.
    Exit(ShutdownRequest),
    /// The shutdown is canceled: resume normal operation.
    Resume,
}

impl Shutdown {
    /// Records a shutdown request, to be acted on at the next cron tick.
    pub(crate) const fn want(&mut self, options: ShutdownOptions) {
        self.wanted = Some(options);
    }

    pub(crate) const fn wanted(&self) -> Option<ShutdownOptions> {
        self.wanted
    }

    pub(crate) const fn take_wanted(&mut self) -> Option<ShutdownOptions> {
        self.wanted.take()
    }

    /// Returns whether a shutdown is requested or in progress.
    pub(crate) const fn is_wanted(&self) -> bool {
        self.wanted.is_some() || self.has_begun()
    }

    pub(crate) const fn has_begun(&self) -> bool {
        self.active.is_some()
    }

    pub(crate) fn is_saving(&self) -> bool {
        let active = self.active.as_ref();
        active.is_some_and(|it| matches!(it.stage, Stage::Saving))
    }

    /// Returns whether a replica has been instructed to take over without this node's confirmation.
    pub(crate) const fn is_handing_over(&self) -> bool {
        matches!(
            self.active,
            Some(ActiveShutdown {
                stage: Stage::FailingOver(_, ManualKind::Force),
                ..
            })
        )
    }

    /// Starts the shutdown. The caller pauses writes, and replicas have `timeout` to catch up.
    pub(crate) fn begin(
        &mut self,
        ShutdownOptions { mut request, safe }: ShutdownOptions,
        timeout: Duration,
        primary: &Primary,
        outbox: &mut Outbox,
    ) {
        outbox.log(LogLevel::Notice, "User requested shutdown...");
        if request.failover
            && failover_candidates(primary, &self.electable, &self.priorities)
                .next()
                .is_none()
            && !expects_candidate(primary)
        {
            outbox.log(LogLevel::Warning, NO_CANDIDATE);
            request.failover = false;
        }
        let timeout = if request.now { Duration::ZERO } else { timeout };
        self.active = Some(ActiveShutdown {
            request,
            safe,
            end: primary.offset(),
            stage: Stage::Waiting(outbox.now.instant + timeout),
            aborted: false,
        });
    }

    /// Returns the deadline of the current wait for replicas.
    pub(crate) fn due(&self) -> Option<Instant> {
        match self.active.as_ref()?.stage {
            Stage::Waiting(until) | Stage::FailingOver(until, _) => Some(until),
            Stage::Saving => None,
        }
    }

    /// Returns the next shutdown step. The step is `Wait` until the replicas have caught up, a
    /// replica has been promoted, or the deadline has passed.
    ///
    /// Passing `false` for `may_fail_over` postpones the start of a failover, at most until the
    /// deadline.
    pub(crate) fn poll(
        &mut self,
        primary: &Primary,
        is_replica: bool,
        may_fail_over: bool,
        outbox: &mut Outbox,
    ) -> ShutdownStep {
        let now = outbox.now.instant;
        let (Some(until), Some(active)) = (self.due(), &mut self.active) else {
            return ShutdownStep::Wait;
        };
        let (over, end) = (until <= now, active.end);
        if !active.request.failover {
            let caught_up = is_replica || primary.replicas().all(|info| info.acked >= end);
            return if over || caught_up {
                ShutdownStep::Save
            } else {
                ShutdownStep::Wait
            };
        }
        if is_replica {
            outbox.log(LogLevel::Notice, "A replica has taken over.");
            return ShutdownStep::TakenOver;
        }
        if matches!(active.stage, Stage::FailingOver(..)) {
            if !over {
                return ShutdownStep::Wait;
            }
            let text = "No replica has taken over in time.";
            outbox.log(LogLevel::Warning, text);
            return ShutdownStep::Save;
        }
        if !over && !may_fail_over {
            return ShutdownStep::Wait;
        }
        // Until the deadline, wait for a replica with the best priority. After it, save most writes.
        let candidates = failover_candidates(primary, &self.electable, &self.priorities);
        let best = candidates.max_by_key(|(id, info)| {
            let priority = Reverse(priority_of(&self.priorities, id));
            (over.then_some(info.acked), priority, info.acked)
        });
        match best {
            // The failover command commits this node to exiting, so `SAFE` allows it only for a
            // replica that has acknowledged every write.
            Some((_, info)) if over && info.acked < end && active.safe && !active.request.force => {
                outbox.log(LogLevel::Warning, "No replica has caught up in time.");
                ShutdownStep::Save
            }
            Some((id, info)) if over || info.acked >= end => {
                active.safe = false;
                let kind = if primary.supports_coordinated_failover(info.key) {
                    ManualKind::Plain
                } else {
                    ManualKind::Force
                };
                active.stage = Stage::FailingOver(now + ELECTION_MAX, kind);
                ShutdownStep::OrderFailover(id, info.key, kind)
            }
            Some(_) => ShutdownStep::Wait,
            None if !over && expects_candidate(primary) => ShutdownStep::Wait,
            None => {
                outbox.log(LogLevel::Warning, NO_CANDIDATE);
                ShutdownStep::Save
            }
        }
    }

    /// Cancels a shutdown that has `SAFE` but not `FORCE`, and returns the next step. Returns
    /// `None` if the shutdown continues. Call this only on a primary that owns slots.
    pub(crate) fn refuse_if_safe(&mut self, outbox: &mut Outbox) -> Option<ShutdownStep> {
        let active = self.active.as_ref().filter(|it| it.safe)?;
        let risk = "This node is a primary with slots, which become unavailable if it shuts down.";
        if active.request.force {
            outbox.log(LogLevel::Warning, format!("{risk} Exit anyway."));
            return None;
        }
        let text = format!(
            "{risk} Can't exit. Fail over to a replica first, or remove SAFE from the SHUTDOWN \
             command (for a signal, from shutdown-on-sigterm or shutdown-on-sigint)."
        );
        outbox.log(LogLevel::Warning, text);
        Some(self.refuse(outbox))
    }

    /// Starts the final save, whose first step is to sync the AOF. Also logs each replica that has
    /// not caught up.
    ///
    /// `addresses` lists the replicas' addresses in the order of `primary.replicas()`. It is empty
    /// if this node is itself a replica.
    pub(crate) fn begin_saving(
        &mut self,
        primary: &Primary,
        addresses: &[String],
        outbox: &mut Outbox,
    ) -> ShutdownStep {
        let Some(active) = &mut self.active else {
            return ShutdownStep::Wait;
        };
        if active.aborted {
            return self.resume();
        }
        active.stage = Stage::Saving;
        let mut good = 0;
        for (info, address) in primary.replicas().zip(addresses) {
            if info.acked >= active.end {
                good += 1;
                continue;
            }
            let lag = match info.stage {
                ReplicaStage::Online => outbox.now.instant.since(info.heard).as_secs(),
                _ => 0,
            };
            let text = format!(
                "Lagging replica {address}:{} reported offset {} behind master, lag={lag}, state={}.",
                info.port,
                active.end.0.saturating_sub(info.acked.0),
                info.state,
            );
            outbox.log(LogLevel::Notice, text);
        }
        if !addresses.is_empty() {
            let all = addresses.len();
            let text = format!("{good} of {all} replicas are in sync when shutting down.");
            outbox.log(LogLevel::Notice, text);
        }
        ShutdownStep::FinishAof {
            force: active.request.force,
        }
    }

    /// Returns whether to save a final snapshot. The default is to save if there are save points.
    pub(crate) fn wants_snapshot(&self, has_points: bool) -> bool {
        let save = self.active.as_ref().and_then(|active| active.request.save);
        save.unwrap_or(has_points)
    }

    /// Handles the result of the final save. Has no effect if the shutdown was aborted meanwhile.
    pub(crate) fn saved(&mut self, done: bool, outbox: &mut Outbox) -> ShutdownStep {
        let Some(active) = &self.active else {
            return ShutdownStep::Wait;
        };
        let request = active.request;
        if !done {
            let what = if request.force {
                "Error trying to save the DB. Exit anyway."
            } else {
                "Error trying to save the DB, can't exit."
            };
            outbox.log(LogLevel::Warning, what);
        }
        if done || request.force {
            ShutdownStep::Exit(request)
        } else {
            self.refuse(outbox)
        }
    }

    /// Cancels the shutdown because a required step has failed.
    pub(crate) fn refuse(&mut self, outbox: &mut Outbox) -> ShutdownStep {
        let text = "Errors trying to shut down the server. Check the logs for more information.";
        outbox.log(LogLevel::Warning, text);
        self.resume()
    }

    /// Handles `SHUTDOWN ABORT`. Returns `None` if there is no shutdown to abort.
    pub(crate) fn abort(&mut self, outbox: &mut Outbox) -> Option<ShutdownStep> {
        if !self.is_wanted() {
            return None;
        }
        self.wanted = None;
        outbox.log(LogLevel::Notice, "Shutdown manually aborted.");
        let Some(active) = &mut self.active else {
            return Some(ShutdownStep::Wait);
        };
        // If a failover was already requested, keep writes paused until the chosen replica is
        // promoted or its election times out. The promotion would lose any write accepted here in
        // the meantime.
        if let Stage::FailingOver(until, _) = &mut active.stage {
            if !core::mem::replace(&mut active.aborted, true) {
                // Extend the deadline, because the replica could still win its election after the
                // original one. The replica started its election timer later than this node did.
                *until += ELECTION_MAX;
            }
            return Some(ShutdownStep::Wait);
        }
        Some(self.resume())
    }

    fn resume(&mut self) -> ShutdownStep {
        self.active = None;
        ShutdownStep::Resume
    }
}

/// Returns the online replicas that support `CLUSTER FAILOVER FORCE REPLICAID`. They are recognized
/// by the node ID that they announce in the replication handshake.
fn failover_candidates<'a>(
    primary: &'a Primary,
    electable: &[NodeId],
    priorities: &BTreeMap<NodeId, u32>,
) -> impl Iterator<Item = (NodeId, ReplicaInfo<'a>)> {
    primary.replicas().filter_map(move |info| {
        let online = info.stage == ReplicaStage::Online && !info.snapshot_only;
        let is_electable = |id: &NodeId| online && (electable.is_empty() || electable.contains(id));
        let id = info.node_id.filter(is_electable)?;
        (priority_of(priorities, &id) != 0).then_some((id, info))
    })
}

fn priority_of(priorities: &BTreeMap<NodeId, u32>, replica: &NodeId) -> u32 {
    priorities.get(replica).copied().unwrap_or(DEFAULT_PRIORITY)
}

/// Returns whether a replica will soon be eligible for the failover. Such a replica has been sent
/// the whole snapshot of a full resync, but has not acknowledged it yet.
///
/// The shutdown waits for this replica, because the replica's `INFO` may already show its
/// link to this primary as up.
fn expects_candidate(primary: &Primary) -> bool {
    primary.replicas().any(|info| {
        info.stage == ReplicaStage::WaitingForAck && !info.snapshot_only && info.node_id.is_some()
    })
}

/// Returns the message that starts the failover if `args` is `CLUSTER FAILOVER [FORCE] REPLICAID id`.
/// Every replica receives this command in the replication stream, but only the named one acts on it.
pub(crate) fn requested_failover(args: Args<'_>, id: NodeId) -> Option<ToControl> {
    let is = |index, word| args.get(index).is_some_and(|arg| is_word(arg, word));
    let (at, message) = if is(2, "force") {
        (3, ToControl::Inherit)
    } else {
        (2, ToControl::StartManualFailover)
    };
    (is(at, "replicaid") && args.get(at + 1) == Some(id.as_bytes().as_slice())).then_some(message)
}

#[cfg(test)]
mod tests {
    use shoal_replication::PrimaryConfig;
    use shoal_slots::Now;

    use super::*;

    fn begun(request: ShutdownRequest) -> (Shutdown, Primary, Outbox) {
        let (mut shutdown, mut outbox) = (Shutdown::default(), Outbox::new(Now::default()));
        let primary = Primary::new(PrimaryConfig::default(), 1);
        let timeout = Duration::from_secs(10);
        shutdown.begin(request.into(), timeout, &primary, &mut outbox);
        (shutdown, primary, outbox)
    }

    #[test]
    fn shutdown_without_replicas_saves_immediately() {
        let (mut shutdown, primary, mut outbox) = begun(ShutdownRequest::default());
        let step = shutdown.poll(&primary, false, true, &mut outbox);
        assert_eq!(step, ShutdownStep::Save);
        let step = shutdown.begin_saving(&primary, &[], &mut outbox);
        assert_eq!(step, ShutdownStep::FinishAof { force: false });
        assert!(shutdown.wants_snapshot(true) && !shutdown.wants_snapshot(false));
        let step = shutdown.saved(true, &mut outbox);
        assert_eq!(step, ShutdownStep::Exit(ShutdownRequest::default()));
    }

    #[test]
    fn failed_save_cancels_shutdown_unless_forced() {
        for force in [false, true] {
            let request = ShutdownRequest {
                force,
                ..ShutdownRequest::default()
            };
            let (mut shutdown, _, mut outbox) = begun(request);
            let expected = if force {
                ShutdownStep::Exit(request)
            } else {
                ShutdownStep::Resume
            };
            assert_eq!(shutdown.saved(false, &mut outbox), expected);
            assert_eq!(shutdown.is_wanted(), force);
        }
    }
}
