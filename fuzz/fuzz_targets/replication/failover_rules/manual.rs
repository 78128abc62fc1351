//! Both sides of `CLUSTER FAILOVER` follow their rules. A replica starts its election exactly when
//! it has reached the primary's first paused offset. A primary announces only a confirmed offset,
//! and resumes writes whenever the failover ends.

use shoal_replication::{
    ManualAction, ManualEnd, ManualFailover, ManualFailoverContext, ManualFailoverError,
    ManualKind, PauseContext, PauseError, Timing,
};
use shoal_slots::{Instant, NodeId, ReplOffset};

use super::basics::{around, at, drain, earliest, later, node};
use super::draw::Draw;
use super::handlers::dispatched_manual;
use super::timing::{REPLACED, timing};

/// The failover in progress. All fields are empty without one.
#[derive(Default)]
struct Failover {
    until: Option<Instant>,
    /// The primary that this node wants to replace, and the offset at which it has paused.
    primary: Option<NodeId>,
    target: Option<ReplOffset>,
    may_start: bool,
    /// The replica that this node pauses for, and the offset at which it has paused.
    replica: Option<NodeId>,
    paused: Option<ReplOffset>,
    next_ping: Option<Instant>,
}

struct Model {
    machine: ManualFailover,
    timing: Timing,
    now: Instant,
    state: Failover,
    actions: Vec<ManualAction>,
}

pub fn check(draw: &mut Draw) {
    let mut model = Model {
        machine: ManualFailover::new(REPLACED),
        timing: timing(draw),
        now: Instant::ORIGIN,
        state: Failover::default(),
        actions: Vec::new(),
    };
    model.machine.set_timing(model.timing);
    for _ in 0..40 {
        model.step(draw);
        let (machine, state) = (&mut model.machine, &model.state);
        let found = drain(|| machine.poll_action().map(dispatched_manual));
        assert_eq!(found, std::mem::take(&mut model.actions));
        assert_eq!(machine.is_active(), state.until.is_some());
        assert_eq!(machine.may_start(), state.may_start);
        assert_eq!(machine.paused_offset(), state.paused);
        assert_eq!(
            machine.awaits_pause(),
            state.replica.is_some() && state.paused.is_none()
        );
        assert_eq!(
            machine.poll_timeout(),
            earliest(&[state.until, state.next_ping])
        );
    }
}

impl Model {
    fn step(&mut self, draw: &mut Draw) {
        let (peer, offset) = (node(draw.one_in(4).into()), ReplOffset(around(draw, 7)));
        let state = &mut self.state;
        match draw.below(14) {
            0 | 1 => self.request(draw, peer),
            2 | 3 => self.receive_mfstart(draw, peer),
            4 | 5 => {
                self.machine.primary_paused(peer, offset);
                state.target = state
                    .target
                    .or((state.primary == Some(peer)).then_some(offset));
            }
            6 | 7 => {
                self.machine.processed(offset);
                if state.target == Some(offset) && !state.may_start {
                    state.may_start = true;
                    self.actions.push(ManualAction::StartElection);
                }
            }
            8 | 9 => {
                self.machine.paused_at(at(self.now), offset);
                state.paused = state.replica.map(|_| offset);
                self.ping();
            }
            10 => {
                let how = draw.pick(&[ManualEnd::Done, ManualEnd::Aborted]);
                self.machine.end(how);
                self.end(how);
            }
            _ => {
                self.now = later(draw, self.now, &[state.until, state.next_ping]);
                self.machine.handle_timeout(at(self.now));
                if state.until.is_some_and(|it| it <= self.now) {
                    self.end(ManualEnd::TimedOut);
                } else if state.next_ping.is_some_and(|it| it <= self.now) {
                    self.ping();
                }
            }
        }
    }

    fn request(&mut self, draw: &mut Draw, to: NodeId) {
        use ManualKind::{Force, Plain, Takeover};
        let kind = draw.pick(&[Plain, Plain, Plain, Force, Takeover]);
        let context = ManualFailoverContext {
            is_replica: !draw.one_in(10),
            primary: (!draw.one_in(10)).then_some(to),
            primary_failed: draw.one_in(8),
            primary_connected: !draw.one_in(8),
        };
        let is_up = context.primary_connected && !context.primary_failed;
        let reasons = [
            (!context.is_replica, ManualFailoverError::NotAReplica),
            (
                context.primary.is_none(),
                ManualFailoverError::PrimaryUnknown,
            ),
            (kind == Plain && !is_up, ManualFailoverError::PrimaryDown),
        ];
        let refusal = reasons.iter().find(|it| it.0).map(|it| it.1);
        assert_eq!(
            self.machine.request(at(self.now), kind, &context).err(),
            refusal
        );
        if refusal.is_some() {
            return;
        }
        if (kind, self.state.primary) != (Plain, Some(to)) {
            self.end(ManualEnd::Aborted);
            if kind != Takeover {
                self.state.until = Some(self.now + self.timing.manual_timeout);
                (self.state.primary, self.state.may_start) = (Some(to), kind == Force);
            }
        }
        self.actions.extend(match kind {
            Plain => (!self.state.may_start).then_some(ManualAction::SendMfStart { to }),
            Force => Some(ManualAction::StartElection),
            Takeover => Some(ManualAction::TakeOver),
        });
    }

    fn receive_mfstart(&mut self, draw: &mut Draw, from: NodeId) {
        let context = PauseContext {
            is_primary: self.state.primary.is_none() && !draw.one_in(10),
            from_my_replica: !draw.one_in(8),
        };
        let expected = match (context.is_primary, context.from_my_replica) {
            (false, _) => Err(PauseError::NotAPrimary),
            (true, false) => Err(PauseError::NotMyReplica),
            (true, true) => Ok(()),
        };
        assert_eq!(
            self.machine.mfstart_received(at(self.now), from, &context),
            expected
        );
        if expected.is_ok() {
            let state = &mut self.state;
            if state.replica.replace(from) != Some(from) {
                state.paused = None;
            }
            state.until = Some(self.now + self.timing.manual_timeout);
            state.next_ping = state.paused.map(|_| self.now);
            let until = self.now + self.timing.manual_pause;
            self.actions.push(ManualAction::PauseWrites { until });
        }
    }

    fn ping(&mut self) {
        if let Some(to) = self.state.replica {
            self.state.next_ping = Some(self.now + self.timing.manual_ping_period);
            self.actions.push(ManualAction::PingReplica { to });
        }
    }

    fn end(&mut self, how: ManualEnd) {
        let ended = std::mem::take(&mut self.state);
        self.actions
            .extend(ended.replica.map(|_| ManualAction::ResumeWrites));
        self.actions
            .extend(ended.until.map(|_| ManualAction::Ended(how)));
    }
}
