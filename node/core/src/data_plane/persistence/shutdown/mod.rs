//! The end of the process: replicas catch up, one of them takes over if that is wanted, data is saved, and only then is
//! the shell told.
//!
//! Writes are held back from the moment when it is asked for, so that whatever was answered is in the last file and with
//! the replicas. If saving fails nothing has happened, and things go on.
//!
//! With `SHUTDOWN FAILOVER` the first replica that has everything is told, in the stream and as the last thing in it, to
//! stand for election (`CLUSTER FAILOVER FORCE REPLICAID id`, as Valkey 9 spells it). A replica that reads that has read
//! everything before it, so no acknowledged write can be lost. When the cluster has made this node a replica, clients that
//! were held back are told where to go, and the process ends.

mod sequence;

use core::time::Duration;

use shoal_replication::{Primary, ReplicaInfo, ReplicaKey, ReplicaStage};
use shoal_resp::Args;
use shoal_slots::{Instant, NodeId, ReplOffset};

use crate::data_plane::event::{LogLevel, ShutdownRequest};
use crate::data_plane::execution::call::is_word;
use crate::data_plane::outbox::Outbox;
use crate::data_plane::replication::stream::Stream;

/// A replica gives up as well when it has not been elected within this time.
const ELECTION_MAX: Duration = Duration::from_secs(5);

const NO_HEIR: &str = "Unable to find a replica to perform an auto failover on shutdown.";

/// An end that was asked for, and how far it has come.
#[derive(Debug, Default)]
pub(crate) struct Shutdown {
    /// A signal asked for it; it begins with the next cron turn.
    wanted: Option<ShutdownRequest>,
    ending: Option<Ending>,
}

#[derive(Debug)]
struct Ending {
    request: ShutdownRequest,
    /// Where the stream stood when writes were held back: a replica that has this has everything.
    end: ReplOffset,
    stage: Stage,
    /// It was taken back when a successor had been named: the process goes on, but not before the roles are settled.
    aborted: bool,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    /// Replicas may catch up until then.
    Waiting(Instant),
    /// A replica was told to take our place, and may do so until then.
    HandingOver(Instant),
    /// Data is being saved.
    Saving,
}

/// What follows for the rest of the node.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum ShutdownStep {
    /// Nothing: something has to happen before, or time to pass.
    Wait,
    /// This replica is told to take over.
    Appoint(NodeId, ReplicaKey),
    /// A replica has taken over: clients that were held back learn of it, and then data is saved.
    TakenOver,
    /// Nothing has to be waited for any more: data is saved.
    Save,
    /// The append-only log gets everything that was appended, whatever becomes of it if that is forced.
    FinishLog { force: bool },
    /// The AOF is complete: saves the final snapshot, if one is needed.
    SaveSnapshot,
    /// Nothing holds the process any more.
    Exit(ShutdownRequest),
    /// The process does not end after all.
    GoOn,
}

impl Shutdown {
    /// Notes an end that begins later.
    pub(crate) const fn want(&mut self, request: ShutdownRequest) {
        self.wanted = Some(request);
    }

    pub(crate) const fn take_wanted(&mut self) -> Option<ShutdownRequest> {
        self.wanted.take()
    }

    /// Whether an end was asked for and not taken back.
    pub(crate) const fn is_wanted(&self) -> bool {
        self.wanted.is_some() || self.has_begun()
    }

    pub(crate) const fn has_begun(&self) -> bool {
        self.ending.is_some()
    }

    /// Whether a replica was told to take over.
    pub(crate) const fn is_handing_over(&self) -> bool {
        matches!(
            self.ending,
            Some(Ending {
                stage: Stage::HandingOver(_),
                ..
            })
        )
    }

    /// Writes are held back from now on. `patience`: how long replicas may take.
    pub(crate) fn begin(
        &mut self,
        mut request: ShutdownRequest,
        patience: Duration,
        primary: &Primary,
        outbox: &mut Outbox,
    ) {
        outbox.log(LogLevel::Notice, "User requested shutdown...");
        if request.failover && heirs(primary).next().is_none() && !expects_heir(primary) {
            outbox.log(LogLevel::Warning, NO_HEIR);
            request.failover = false;
        }
        let patience = match request.now {
            true => Duration::ZERO,
            false => patience,
        };
        self.ending = Some(Ending {
            request,
            end: primary.offset(),
            stage: Stage::Waiting(outbox.now.instant + patience),
            aborted: false,
        });
    }

    /// When patience with replicas ends.
    pub(crate) fn due(&self) -> Option<Instant> {
        match self.ending.as_ref()?.stage {
            Stage::Waiting(until) | Stage::HandingOver(until) => Some(until),
            Stage::Saving => None,
        }
    }

    /// Looks whether replicas have caught up, one of them has taken over, or they have had their time. Until then none is told
    /// to take over unless it `may_appoint`.
    pub(crate) fn look(
        &mut self,
        primary: &Primary,
        is_replica: bool,
        may_appoint: bool,
        outbox: &mut Outbox,
    ) -> ShutdownStep {
        let now = outbox.now.instant;
        let (Some(until), Some(ending)) = (self.due(), &mut self.ending) else {
            return ShutdownStep::Wait;
        };
        let (over, end) = (until <= now, ending.end);
        if !ending.request.failover {
            let caught_up = is_replica || primary.replicas().all(|info| info.acked >= end);
            return match over || caught_up {
                true => ShutdownStep::Save,
                false => ShutdownStep::Wait,
            };
        }
        if is_replica {
            outbox.log(LogLevel::Notice, "A replica has taken over.");
            return ShutdownStep::TakenOver;
        }
        if matches!(ending.stage, Stage::HandingOver(_)) {
            if !over {
                return ShutdownStep::Wait;
            }
            let text = "No replica has taken over in time.";
            outbox.log(LogLevel::Warning, text);
            return ShutdownStep::Save;
        }
        if !over && !may_appoint {
            return ShutdownStep::Wait;
        }
        match heirs(primary).max_by_key(|(_, info)| info.acked) {
            Some((id, info)) if over || info.acked >= end => {
                ending.stage = Stage::HandingOver(now + ELECTION_MAX);
                ShutdownStep::Appoint(id, info.key)
            }
            Some(_) => ShutdownStep::Wait,
            None if !over && expects_heir(primary) => ShutdownStep::Wait,
            None => {
                outbox.log(LogLevel::Warning, NO_HEIR);
                ShutdownStep::Save
            }
        }
    }

    /// Data is saved, the log first. `addresses`: of the replicas, in the order in which `primary` has them; none if this node is
    /// a replica itself.
    pub(crate) fn begin_saving(
        &mut self,
        primary: &Primary,
        addresses: &[String],
        outbox: &mut Outbox,
    ) -> ShutdownStep {
        let Some(ending) = &mut self.ending else {
            return ShutdownStep::Wait;
        };
        if ending.aborted {
            return self.go_on();
        }
        ending.stage = Stage::Saving;
        let mut good = 0;
        for (info, address) in primary.replicas().zip(addresses) {
            if info.acked >= ending.end {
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
                ending.end.0.saturating_sub(info.acked.0),
                info.state,
            );
            outbox.log(LogLevel::Notice, text);
        }
        if !addresses.is_empty() {
            let all = addresses.len();
            let text = format!("{good} of {all} replicas are in sync when shutting down.");
            outbox.log(LogLevel::Notice, text);
        }
        ShutdownStep::FinishLog {
            force: ending.request.force,
        }
    }

    /// Whether a last snapshot is to be made; `has_points`: that is what save points ask for.
    pub(crate) fn wants_snapshot(&self, has_points: bool) -> bool {
        let save = self.ending.as_ref().and_then(|ending| ending.request.save);
        save.unwrap_or(has_points)
    }

    /// All is saved, or cannot be. Nothing follows if the end was taken back meanwhile.
    pub(crate) fn saved(&mut self, done: bool, outbox: &mut Outbox) -> ShutdownStep {
        let Some(ending) = &self.ending else {
            return ShutdownStep::Wait;
        };
        let request = ending.request;
        if !done {
            let what = match request.force {
                true => "Error trying to save the DB. Exit anyway.",
                false => "Error trying to save the DB, can't exit.",
            };
            outbox.log(LogLevel::Warning, what);
        }
        match done || request.force {
            true => ShutdownStep::Exit(request),
            false => self.refuse(outbox),
        }
    }

    /// Something that is needed before the end cannot be done.
    pub(crate) fn refuse(&mut self, outbox: &mut Outbox) -> ShutdownStep {
        let text = "Errors trying to shut down the server. Check the logs for more information.";
        outbox.log(LogLevel::Warning, text);
        self.go_on()
    }

    /// `SHUTDOWN ABORT`. `None` if there is nothing to abort.
    pub(crate) fn abort(&mut self, outbox: &mut Outbox) -> Option<ShutdownStep> {
        if !self.is_wanted() {
            return None;
        }
        self.wanted = None;
        outbox.log(LogLevel::Notice, "Shutdown manually aborted.");
        let Some(ending) = &mut self.ending else {
            return Some(ShutdownStep::Wait);
        };
        // A successor that was named may still take over, and what is written here before would be lost: so writes go on when it
        // has, or when it cannot any more.
        if let Stage::HandingOver(until) = &mut ending.stage {
            if !core::mem::replace(&mut ending.aborted, true) {
                // Its time began later than ours.
                *until += ELECTION_MAX;
            }
            return Some(ShutdownStep::Wait);
        }
        Some(self.go_on())
    }

    fn go_on(&mut self) -> ShutdownStep {
        self.ending = None;
        ShutdownStep::GoOn
    }
}

/// Replicas that understand the request to take over: those that said who they are.
fn heirs(primary: &Primary) -> impl Iterator<Item = (NodeId, ReplicaInfo<'_>)> {
    primary.replicas().filter_map(|info| {
        let online = info.stage == ReplicaStage::Online && !info.snapshot_only;
        info.node_id.filter(|_| online).map(|id| (id, info))
    })
}

/// Returns whether a replica that could take over has been sent its whole snapshot but has not
/// acknowledged it yet. Such a replica may already report itself ready.
fn expects_heir(primary: &Primary) -> bool {
    primary.replicas().any(|info| {
        info.stage == ReplicaStage::WaitingForAck && !info.snapshot_only && info.node_id.is_some()
    })
}

/// Whether a command of our primary's stream is `CLUSTER FAILOVER FORCE REPLICAID` with this id. All its replicas read that.
pub(crate) fn is_appointment(args: Args<'_>, id: NodeId) -> bool {
    let is = |index, word| args.get(index).is_some_and(|arg| is_word(arg, word));
    is(2, "force") && is(3, "replicaid") && args.get(4) == Some(id.as_bytes().as_slice())
}

/// Orders a replica to start an election, as the last command in the replication stream.
pub(crate) fn appoint(
    id: NodeId,
    name: &str,
    stream: &mut Stream,
    primary: &mut Primary,
    outbox: &mut Outbox,
) {
    let text = format!("Sending CLUSTER FAILOVER FORCE to replica {name}.");
    outbox.log(LogLevel::Notice, text);
    let id = id.as_bytes();
    let command: [&[u8]; 5] = [b"CLUSTER", b"FAILOVER", b"FORCE", b"REPLICAID", id];
    stream.feed_replicas(0, &command, primary);
}

#[cfg(test)]
mod tests {
    use shoal_replication::PrimaryConfig;
    use shoal_slots::Now;

    use super::*;

    fn begun(request: ShutdownRequest) -> (Shutdown, Primary, Outbox) {
        let (mut shutdown, mut outbox) = (Shutdown::default(), Outbox::new(Now::default()));
        let primary = Primary::new(PrimaryConfig::default(), 1);
        let patience = Duration::from_secs(10);
        shutdown.begin(request, patience, &primary, &mut outbox);
        (shutdown, primary, outbox)
    }

    #[test]
    fn without_replicas_data_is_saved_at_once() {
        let (mut shutdown, primary, mut outbox) = begun(ShutdownRequest::default());
        let step = shutdown.look(&primary, false, true, &mut outbox);
        assert_eq!(step, ShutdownStep::Save);
        let step = shutdown.begin_saving(&primary, &[], &mut outbox);
        assert_eq!(step, ShutdownStep::FinishLog { force: false });
        assert!(shutdown.wants_snapshot(true) && !shutdown.wants_snapshot(false));
        let step = shutdown.saved(true, &mut outbox);
        assert_eq!(step, ShutdownStep::Exit(ShutdownRequest::default()));
    }

    #[test]
    fn what_cannot_be_saved_keeps_the_process_unless_forced() {
        for force in [false, true] {
            let request = ShutdownRequest {
                force,
                ..ShutdownRequest::default()
            };
            let (mut shutdown, _, mut outbox) = begun(request);
            let expected = match force {
                true => ShutdownStep::Exit(request),
                false => ShutdownStep::GoOn,
            };
            assert_eq!(shutdown.saved(false, &mut outbox), expected);
            assert_eq!(shutdown.is_wanted(), force);
        }
    }
}
