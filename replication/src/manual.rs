//! Manual failover (`CLUSTER FAILOVER`).
//!
//! The replica sends MFSTART to its primary. The primary pauses writes and includes the PAUSED flag
//! and its final offset in every packet. Once the replica has processed exactly that offset, it
//! starts an election without delay, so no write is lost. FORCE skips the exchange with the
//! primary, and TAKEOVER also skips the election; both can lose writes.
//!
//! The primary announces its final offset only after the caller has confirmed, through
//! [`ManualFailover::paused_at`], that writes are paused. Until then the offset can still advance.

use alloc::collections::VecDeque;

use shoal_slots::{Instant, NodeId, Now, ReplOffset};

use crate::timing::Timing;

/// The variant of `CLUSTER FAILOVER`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ManualKind {
    /// `CLUSTER FAILOVER` without options, which coordinates with the primary and loses no writes.
    Plain,
    /// Holds an election without involving the primary (`FORCE`).
    Force,
    /// `CLUSTER FAILOVER TAKEOVER`, which promotes the replica without contacting the primary and
    /// without an election.
    Takeover,
}

/// The cluster state that the replica's side of a manual failover depends on.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct ManualFailoverContext {
    /// Whether this node is a replica.
    pub is_replica: bool,
    /// This node's primary, if known.
    pub primary: Option<NodeId>,
    /// Whether the primary is flagged FAIL.
    pub primary_failed: bool,
    /// Whether there is a cluster bus link to the primary.
    pub primary_connected: bool,
}

/// The cluster state that a primary needs to handle MFSTART, a replica's request to start a manual
/// failover.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct PauseContext {
    /// Whether this node is a primary.
    pub is_primary: bool,
    /// Whether the node that sent MFSTART is a replica of this node.
    pub from_my_replica: bool,
}

/// An error reply to `CLUSTER FAILOVER`. The messages match Redis.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum ManualFailoverError {
    /// This node is a primary.
    #[error("You should send CLUSTER FAILOVER to a replica")]
    NotAReplica,
    /// This node's primary is unknown.
    #[error("I'm a replica but my master is unknown to me")]
    PrimaryUnknown,
    /// The primary has failed or is disconnected.
    #[error("Master is down or failed, please use CLUSTER FAILOVER FORCE")]
    PrimaryDown,
}

/// The reason why a node ignores MFSTART, a replica's request to pause writes for a manual
/// failover.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum PauseError {
    /// This node is not a primary.
    #[error("this node is not a primary")]
    NotAPrimary,
    /// The sender is not a replica of this node.
    #[error("the sender is not a replica of this node")]
    NotMyReplica,
}

/// How a manual failover ended.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ManualEnd {
    /// The failover did not complete in time.
    TimedOut,
    /// The replica was promoted.
    Done,
    /// `CLUSTER RESET`, `CLUSTER REPLICATE` or another failover request canceled the failover.
    Aborted,
}

/// An action that the driver must execute for a [`ManualFailover`], in the order returned.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum ManualAction {
    /// On the replica: send MFSTART, which asks the primary to pause writes for a manual failover.
    SendMfStart {
        /// This node's primary.
        to: NodeId,
    },
    /// On the replica: the failover election may start, so call [`crate::Election::handle_timeout`]
    /// now. [`ManualFailover::may_start`] has just become `true`.
    StartElection,
    /// On the replica, for `CLUSTER FAILOVER TAKEOVER`: bump the config epoch without an election
    /// and claim the primary's slots. Do this before replying to the command.
    TakeOver,
    /// On the primary: pause client writes, then call [`ManualFailover::paused_at`].
    PauseWrites {
        /// The time at which the pause of client writes expires.
        until: Instant,
    },
    /// On the primary: send the replica a cluster bus PING with the PAUSED flag and the replication
    /// offset at which writes were paused.
    PingReplica {
        /// The replica that requested the failover.
        to: NodeId,
    },
    /// On the primary: resume client writes.
    ResumeWrites,
    /// The manual failover has ended.
    Ended(ManualEnd),
}

/// A handler with one method per [`ManualAction`] variant.
///
/// Implement this trait to get a compile error when a new action is added. A `match` on the
/// non-exhaustive enum needs a wildcard arm, which would hide the new action.
pub trait ManualHandler {
    /// Sends MFSTART to the primary `to`, asking it to pause writes. See
    /// [`ManualAction::SendMfStart`].
    fn send_mfstart(&mut self, to: NodeId);
    /// Starts this replica's failover election. See [`ManualAction::StartElection`].
    fn start_election(&mut self);
    /// Promotes this replica for `CLUSTER FAILOVER TAKEOVER`. See [`ManualAction::TakeOver`].
    fn take_over_without_votes(&mut self);
    /// Pauses client writes on this primary until `until`. See [`ManualAction::PauseWrites`].
    fn pause_writes(&mut self, until: Instant);
    /// Sends the paused primary's replication offset to the replica `to`. See
    /// [`ManualAction::PingReplica`].
    fn ping_replica(&mut self, to: NodeId);
    /// Resumes client writes on this primary. See [`ManualAction::ResumeWrites`].
    fn resume_writes(&mut self);
    /// Called when the manual failover has ended. See [`ManualAction::Ended`].
    fn ended(&mut self, how: ManualEnd);
}

impl ManualAction {
    /// Calls the `handler` method for this action.
    pub fn dispatch(self, handler: &mut impl ManualHandler) {
        match self {
            Self::SendMfStart { to } => handler.send_mfstart(to),
            Self::StartElection => handler.start_election(),
            Self::TakeOver => handler.take_over_without_votes(),
            Self::PauseWrites { until } => handler.pause_writes(until),
            Self::PingReplica { to } => handler.ping_replica(to),
            Self::ResumeWrites => handler.resume_writes(),
            Self::Ended(how) => handler.ended(how),
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum State {
    Idle,
    /// This node is the replica that requested the manual failover.
    Requesting {
        primary: NodeId,
        until: Instant,
        target: Option<ReplOffset>,
        ready: bool,
    },
    /// This node is the primary, and is pausing writes so that `replica` can catch up and take
    /// over.
    Pausing {
        replica: NodeId,
        until: Instant,
        offset: Option<ReplOffset>,
        next_ping: Instant,
    },
}

/// The state machine for both the replica's and the primary's side of a manual failover.
#[derive(Clone, Debug)]
pub struct ManualFailover {
    timing: Timing,
    state: State,
    actions: VecDeque<ManualAction>,
}

impl ManualFailover {
    /// Creates the state machine with no failover in progress.
    #[must_use]
    pub const fn new(timing: Timing) -> Self {
        Self {
            timing,
            state: State::Idle,
            actions: VecDeque::new(),
        }
    }

    /// Replaces the timing parameters.
    pub fn set_timing(&mut self, timing: Timing) {
        self.timing = timing;
    }

    /// Starts a manual failover on a replica. The request comes from an operator, or from a primary
    /// that is shutting down.
    ///
    /// If a failover is already in progress, `FORCE` and `TAKEOVER` replace it. A request without
    /// options continues it and keeps its deadline, so that repeated requests cannot extend it
    /// indefinitely.
    ///
    /// # Errors
    /// Returns a [`ManualFailoverError`] and leaves the state unchanged.
    pub fn request(
        &mut self,
        now: Now,
        kind: ManualKind,
        context: &ManualFailoverContext,
    ) -> Result<(), ManualFailoverError> {
        if !context.is_replica {
            return Err(ManualFailoverError::NotAReplica);
        }
        let primary = context.primary.ok_or(ManualFailoverError::PrimaryUnknown)?;
        if kind == ManualKind::Plain && (context.primary_failed || !context.primary_connected) {
            return Err(ManualFailoverError::PrimaryDown);
        }
        if kind == ManualKind::Plain && self.is_requested_from(primary) {
            if !self.may_start() {
                self.actions
                    .push_back(ManualAction::SendMfStart { to: primary });
            }
            return Ok(());
        }
        self.end(ManualEnd::Aborted);
        if kind == ManualKind::Takeover {
            self.actions.push_back(ManualAction::TakeOver);
            return Ok(());
        }
        let until = now.instant + self.timing.manual_timeout;
        let ready = kind == ManualKind::Force;
        self.state = State::Requesting {
            primary,
            until,
            target: None,
            ready,
        };
        self.actions.push_back(match kind {
            ManualKind::Plain => ManualAction::SendMfStart { to: primary },
            ManualKind::Force | ManualKind::Takeover => ManualAction::StartElection,
        });
        Ok(())
    }

    fn is_requested_from(&self, node: NodeId) -> bool {
        matches!(self.state, State::Requesting { primary, .. } if primary == node)
    }

    /// Records the replication offset at which the primary `from` paused writes. This replica must
    /// reach that offset before it starts the election.
    ///
    /// Call this for each cluster bus packet with the PAUSED flag. Only the first offset reported
    /// during a failover is kept.
    pub fn primary_paused(&mut self, from: NodeId, offset: ReplOffset) {
        if let State::Requesting {
            primary, target, ..
        } = &mut self.state
            && *primary == from
        {
            target.get_or_insert(offset);
        }
    }

    /// Reports the replication offset that this replica has processed. Call this whenever the
    /// offset changes. The election may start once the offset equals the paused primary's final
    /// offset.
    pub fn processed(&mut self, offset: ReplOffset) {
        if let State::Requesting { target, ready, .. } = &mut self.state
            && !*ready
            && *target == Some(offset)
        {
            *ready = true;
            self.actions.push_back(ManualAction::StartElection);
        }
    }

    /// Returns `true` if this replica may start the election ([`crate::ElectionContext::manual`]).
    #[must_use]
    pub const fn may_start(&self) -> bool {
        matches!(self.state, State::Requesting { ready: true, .. })
    }

    /// Handles MFSTART, a replica's request to pause writes for a manual failover.
    ///
    /// A primary serves one manual failover at a time, so a request from another replica replaces
    /// the current one. If the same replica repeats its request, writes stay paused and the primary
    /// sends the replica its replication offset again.
    ///
    /// # Errors
    /// Returns a [`PauseError`] and leaves the state unchanged.
    pub fn mfstart_received(
        &mut self,
        now: Now,
        from: NodeId,
        context: &PauseContext,
    ) -> Result<(), PauseError> {
        if !context.is_primary {
            return Err(PauseError::NotAPrimary);
        }
        if !context.from_my_replica {
            return Err(PauseError::NotMyReplica);
        }
        let until = now.instant + self.timing.manual_timeout;
        let paused_at = match self.state {
            State::Pausing {
                replica, offset, ..
            } if replica == from => offset,
            _ => None,
        };
        self.state = State::Pausing {
            replica: from,
            until,
            offset: paused_at,
            next_ping: now.instant,
        };
        let pause_until = now.instant + self.timing.manual_pause;
        self.actions
            .push_back(ManualAction::PauseWrites { until: pause_until });
        Ok(())
    }

    /// Confirms, on a primary, that writes are paused with the replication stream at `offset`.
    pub fn paused_at(&mut self, now: Now, offset: ReplOffset) {
        if let State::Pausing {
            replica,
            offset: known,
            next_ping,
            ..
        } = &mut self.state
        {
            *known = Some(offset);
            *next_ping = now.instant + self.timing.manual_ping_period;
            self.actions
                .push_back(ManualAction::PingReplica { to: *replica });
        }
    }

    /// Returns the replication offset at which this primary paused writes for a manual failover.
    /// While this is `Some`, every outgoing cluster bus packet must carry the offset and the PAUSED
    /// flag.
    #[must_use]
    pub const fn paused_offset(&self) -> Option<ReplOffset> {
        match self.state {
            State::Pausing { offset, .. } => offset,
            _ => None,
        }
    }

    /// Returns `true` if this primary has requested a write pause that is not yet confirmed.
    #[must_use]
    pub const fn awaits_pause(&self) -> bool {
        matches!(self.state, State::Pausing { offset: None, .. })
    }

    /// Returns `true` if a manual failover is in progress, in either role.
    #[must_use]
    pub const fn is_active(&self) -> bool {
        !matches!(self.state, State::Idle)
    }

    /// Ends the manual failover, if any, in either role.
    pub fn end(&mut self, reason: ManualEnd) {
        match core::mem::replace(&mut self.state, State::Idle) {
            State::Idle => return,
            State::Pausing { .. } => self.actions.push_back(ManualAction::ResumeWrites),
            State::Requesting { .. } => {}
        }
        self.actions.push_back(ManualAction::Ended(reason));
    }

    /// Processes expired timers. Early or repeated calls have no effect.
    pub fn handle_timeout(&mut self, now: Now) {
        let (State::Requesting { until, .. } | State::Pausing { until, .. }) = self.state else {
            return;
        };
        if until <= now.instant {
            self.end(ManualEnd::TimedOut);
            return;
        }
        if let State::Pausing {
            replica,
            offset: Some(_),
            next_ping,
            ..
        } = &mut self.state
            && *next_ping <= now.instant
        {
            *next_ping = now.instant + self.timing.manual_ping_period;
            self.actions
                .push_back(ManualAction::PingReplica { to: *replica });
        }
    }

    /// Returns the deadline for the next call to [`ManualFailover::handle_timeout`].
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        match self.state {
            State::Idle => None,
            State::Pausing {
                until,
                offset: Some(_),
                next_ping,
                ..
            } => Some(until.min(next_ping)),
            State::Requesting { until, .. } | State::Pausing { until, .. } => Some(until),
        }
    }

    /// Returns the next pending action.
    #[must_use]
    pub fn poll_action(&mut self) -> Option<ManualAction> {
        self.actions.pop_front()
    }
}
