//! The source takes each step of the protocol exactly when it is due, and ends with the right
//! outcome after any fault. The connection takes all output at once; `flow` checks a slow one.

use shoal_migration::{
    Export, ExportEvent, Failure, Instant, Message, MigrationConfig, MigrationId, Outcome, Plan,
    SourceStatus,
};

use super::basics::{at, drain, earliest, later, ms, node};
use super::draw::Draw;
use super::messages::encode;
use super::{Contact, config};

#[derive(Clone, Copy, Debug, Default, PartialEq, PartialOrd)]
pub enum Stage {
    #[default]
    Connecting,
    Authenticating,
    Establishing,
    Negotiating,
    Snapshotting,
    Streaming,
    WaitingToPause,
    Paused,
    Requested,
    Granted,
    Fencing,
    Ended,
}

#[derive(Default)]
pub struct Model {
    pub config: MigrationConfig,
    pub now: Instant,
    pub stage: Stage,
    /// The end of the stage, or of the grant.
    pub until: Instant,
    contact: Contact,
    pub received: Instant,
    keepalive: Instant,
    pub has_extensions: bool,
    pub is_closed: bool,
    /// Whether the target's input can no longer be parsed.
    pub is_garbled: bool,
    /// The outcome, or the reason for which the grant was revoked.
    pub outcome: Option<Outcome>,
    output: Vec<u8>,
    events: Vec<ExportEvent>,
}

pub fn new_export(config: MigrationConfig) -> Export {
    let id = MigrationId::parse(node(0).as_bytes()).unwrap();
    let plan = Plan::new(id, node(1), node(2), "7-9".parse().unwrap());
    let mut export = Export::new(at(Instant::ORIGIN), plan, MigrationConfig::default());
    export.set_config(config);
    export
}

pub fn check(draw: &mut Draw) {
    let mut model = Model {
        config: config(draw),
        keepalive: Instant::ORIGIN + ms(1000),
        ..Model::default()
    };
    let (mut export, undisturbed_steps) = (new_export(model.config), draw.below(16));
    for step in 0..45 {
        let (is_undisturbed, mut status) = (step < undisturbed_steps, SourceStatus::default());
        match draw.below(12) {
            _ if is_undisturbed && model.stage < Stage::Granted => model.follow(draw, &mut export),
            0 => model.follow(draw, &mut export),
            1 | 2 => model.disturb(draw, &mut export),
            _ => {
                let [stage, idle, keepalive] = model.deadlines();
                let grant_end = Some(model.until).filter(|it| *it > model.now);
                model.now = later(
                    draw,
                    model.now,
                    &[stage, stage, stage, grant_end, idle, keepalive],
                );
            }
        }
        let mut is_likely = || !draw.one_in(if is_undisturbed { 8 } else { 3 });
        (status.all_sent, status.may_pause, status.failing_over) =
            (is_likely(), is_likely(), !is_likely());
        status.cluster_ok = !draw.one_in(12);
        export.advance(at(model.now), status);
        model.advance(status);
        model.compare(&mut export);
    }
}

impl Model {
    pub fn begin_fence(&mut self) {
        self.stage = Stage::Fencing;
        self.events.push(ExportEvent::Fence);
    }

    pub fn fence(&mut self, export: &mut Export) {
        export.handle_fenced(at(self.now));
        if self.stage == Stage::Fencing {
            self.end(self.outcome.clone().unwrap());
        }
    }

    pub fn fail(&mut self, failure: Failure) {
        self.stop(Outcome::Failed(failure));
    }

    /// Ends the export. After a grant, this only revokes the grant, and writes stay paused.
    pub fn stop(&mut self, outcome: Outcome) {
        if !self.is_granted() {
            self.end(outcome);
        } else if self.outcome.is_none() {
            self.announce(outcome);
        }
    }

    pub fn end(&mut self, outcome: Outcome) {
        if self.stage < Stage::Ended {
            (self.stage, self.until) = (Stage::Ended, self.now + ms(1000));
            self.announce(outcome);
        }
    }

    fn announce(&mut self, outcome: Outcome) {
        let canceled = (outcome == Outcome::Canceled).then(|| "The migration was canceled".into());
        let reason = outcome.failure().map(Failure::to_string).or(canceled);
        self.outcome = Some(outcome);
        if !self.has_extensions {
            self.close();
        }
        let mut bytes = Vec::new();
        reason
            .map_or(Message::Confirm, Message::Abort)
            .encode(&mut bytes);
        self.send(&bytes);
    }

    pub fn close(&mut self) {
        if !std::mem::replace(&mut self.is_closed, true) {
            self.events.push(ExportEvent::Close);
        }
    }

    pub fn send(&mut self, bytes: &[u8]) {
        self.output.extend(bytes);
    }

    pub fn is_granted(&self) -> bool {
        (Stage::Granted..Stage::Ended).contains(&self.stage)
    }

    pub fn wants_changes(&self) -> bool {
        (Stage::Snapshotting..Stage::Granted).contains(&self.stage)
    }

    /// Returns the deadlines of the stage, of the target's silence and of the keepalive.
    fn deadlines(&self) -> [Option<Instant>; 3] {
        let stage = match self.stage {
            Stage::Negotiating | Stage::Paused | Stage::Requested => Some(self.until),
            Stage::Granted => Some(self.contact.deadline()),
            Stage::Ended if !self.is_closed => Some(self.until),
            _ => None,
        };
        let idle = (self.stage < Stage::Granted).then(|| self.received + self.config.idle_timeout);
        [
            stage,
            idle,
            (Stage::Negotiating..Stage::Granted)
                .contains(&self.stage)
                .then_some(self.keepalive),
        ]
    }

    fn advance(&mut self, status: SourceStatus) {
        let [is_late, is_idle, _] = self
            .deadlines()
            .map(|it| it.is_some_and(|it| it <= self.now));
        match self.stage {
            _ if is_idle => self.fail(Failure::Idle),
            Stage::Negotiating if is_late || self.has_extensions => {
                self.stage = Stage::Snapshotting
            }
            Stage::Snapshotting if status.all_sent => {
                self.stage = Stage::Streaming;
                self.send(&encode("SNAPSHOT-EOF"));
            }
            Stage::WaitingToPause if status.all_sent && status.may_pause => {
                (self.stage, self.until) = (Stage::Paused, self.now + self.config.pause_timeout);
                self.send(&encode("PAUSED"));
            }
            Stage::Paused | Stage::Requested if is_late => self.fail(Failure::PauseExpired),
            Stage::Requested if status.all_sent && !status.failing_over => {
                (self.stage, self.until) = (Stage::Granted, self.until.max(self.now + ms(2000)));
                self.contact = Contact::new(self.now);
                self.send(&encode("FAILOVER-GRANTED"));
            }
            Stage::Granted => {
                match status.cluster_ok {
                    true => self.contact.sample(self.now),
                    false => self.contact = Contact::new(self.now),
                }
                if self.contact.time >= self.config.node_timeout * 2 {
                    self.fail(Failure::NoTakeover);
                    self.begin_fence();
                } else if self.until <= self.now {
                    self.fail(Failure::NoTakeover);
                }
            }
            Stage::Ended if is_late => self.close(),
            _ => {}
        }
        if self.deadlines()[2].is_some_and(|it| it <= self.now) {
            self.keepalive = self.now + ms(1000);
            self.send(&encode("ACK"));
        }
    }

    fn compare(&mut self, export: &mut Export) {
        let (sent, mut expected) = (
            drain(|| export.poll_transmit()).concat(),
            std::mem::take(&mut self.output),
        );
        // Closing the connection discards its output.
        expected.retain(|_| !self.is_closed);
        assert!(
            sent == expected,
            "{} instead of {}",
            sent.escape_ascii(),
            expected.escape_ascii()
        );
        export.handle_written(sent.len());
        assert_eq!(
            drain(|| export.poll_event()),
            std::mem::take(&mut self.events),
            "{:?}",
            self.stage
        );
        assert_eq!(
            export.outcome(),
            self.outcome.as_ref().filter(|_| self.stage == Stage::Ended)
        );
        assert_eq!(export.poll_timeout(), earliest(&self.deadlines()));
        assert_eq!(
            [export.wants_changes(), export.wants_snapshot()],
            [self.wants_changes(); 2]
        );
        assert_eq!(
            export.pauses_writes(),
            (Stage::Paused..Stage::Ended).contains(&self.stage)
        );
        assert_eq!(export.is_established(), self.stage >= Stage::Negotiating);
        assert_eq!(export.is_granted(), self.is_granted());
        assert_eq!(
            export.is_finished(),
            self.stage == Stage::Ended && self.is_closed
        );
        assert_eq!(
            (export.has_extensions(), export.last_received()),
            (self.has_extensions, self.received)
        );
        let state = match (self.stage, &self.outcome) {
            (Stage::Connecting, _) => "connecting",
            (Stage::Authenticating, _) => "reading-auth-response",
            (Stage::Establishing, _) => "reading-establish-response",
            (Stage::Negotiating, _) => "waiting-to-snapshot",
            (Stage::Snapshotting, _) => "snapshotting",
            (Stage::Streaming, _) => "replicating",
            (Stage::WaitingToPause, _) => "waiting-to-pause",
            (Stage::Paused | Stage::Requested, _) => "failover-paused",
            (Stage::Granted | Stage::Fencing, _) => "failover-granted",
            (_, Some(Outcome::Success)) => "success",
            (_, Some(Outcome::Canceled)) => "cancelled",
            _ => "failed",
        };
        assert_eq!(export.state(), state);
    }
}
