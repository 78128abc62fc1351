//! The target takes each step of the protocol exactly when it is due, and ends with the right
//! outcome after any fault.

use shoal_migration::{
    Failure, Import, ImportEvent, Instant, Message, MigrationConfig, Outcome, Owner,
};

use super::basics::{around, at, drain, earliest, later, ms};
use super::draw::Draw;
use super::{Contact, config};

const REPORT_INTERVAL: u64 = 128 * 1024;

/// What the target waits for, in the order of the protocol.
#[derive(Clone, Copy, Debug, Default, PartialEq, PartialOrd)]
enum Stage {
    #[default]
    Ack,
    SnapshotEof,
    StoredSnapshot,
    Paused,
    StoredChanges,
    Grant,
    Permission,
    Takeover,
    Confirm,
    Nothing,
}

#[derive(Default)]
struct Model {
    config: MigrationConfig,
    now: Instant,
    stage: Stage,
    /// The time at which the stage fails.
    deadline: Option<Instant>,
    contact: Contact,
    received: Instant,
    keepalive: Instant,
    has_extensions: bool,
    is_disconnected: bool,
    is_confirmed: bool,
    processed: u64,
    reported: u64,
    outcome: Option<Outcome>,
    events: Vec<ImportEvent>,
}

pub fn check(draw: &mut Draw) {
    let mut model = Model {
        config: config(draw),
        keepalive: Instant::ORIGIN + ms(1000),
        ..Model::default()
    };
    let mut import = Import::new(at(model.now), MigrationConfig::default());
    import.set_config(model.config);
    if draw.flag() {
        model.receive(&mut import, Message::Capa { extensions: true });
    }
    // The script follows the protocol up to this stage, and then dwells on time and faults.
    let mut undisturbed_steps = draw.below(10);
    for _ in 0..40 {
        let follows = undisturbed_steps > 0 && !draw.one_in(4) || draw.one_in(12);
        undisturbed_steps = undisturbed_steps.saturating_sub(follows.into());
        match draw.below(12) {
            _ if follows => model.follow(draw, &mut import),
            0 => {
                let len = around(
                    draw,
                    REPORT_INTERVAL - (model.processed - model.reported) % REPORT_INTERVAL,
                );
                import.handle_processed(len as usize);
                model.processed += len;
            }
            1 => {
                import.handle_activity(model.now);
                import.handle_activity(Instant::ORIGIN);
                model.received = model.now;
            }
            2..=4 if undisturbed_steps == 0 => model.disturb(draw, &mut import),
            _ if undisturbed_steps > 0 => model.now += ms(30),
            _ => model.now = later(draw, model.now, &model.deadlines()),
        }
        let may_take_over = follows && model.stage == Stage::Permission && !draw.one_in(3);
        import.advance(
            at(model.now),
            may_take_over || model.stage != Stage::Permission && draw.flag(),
        );
        model.advance(may_take_over);
        model.compare(&mut import);
    }
}

impl Model {
    fn follow(&mut self, draw: &mut Draw, import: &mut Import) {
        match self.stage {
            Stage::Ack => self.receive(import, Message::Ack),
            Stage::SnapshotEof => self.receive(import, Message::SnapshotEof),
            Stage::StoredSnapshot | Stage::StoredChanges => self.store(import),
            Stage::Paused => self.receive(import, Message::Paused),
            Stage::Grant => self.receive(import, Message::FailoverGranted),
            Stage::Takeover if !draw.one_in(4) => self.take_over(import, Ok(())),
            Stage::Takeover | Stage::Confirm if draw.flag() => {
                self.receive(import, Message::Confirm)
            }
            _ => {}
        }
    }

    fn disturb(&mut self, draw: &mut Draw, import: &mut Import) {
        match draw.below(8) {
            0 => {
                import.handle_closed();
                self.is_disconnected = true;
                self.fail(Failure::SourceLost);
                self.close_if_confirmed();
            }
            1 => {
                import.fail("local".into());
                self.fail("local".into());
            }
            2 => self.store(import),
            3 => self.take_over(import, draw.pick(&[Ok(()), Err("refused".into())])),
            4 | 5 => self.change_owner(
                import,
                draw.pick(&[Owner::Source, Owner::Target, Owner::Split, Owner::Other]),
            ),
            _ => {
                let (capa, abort) = (
                    Message::Capa {
                        extensions: draw.flag(),
                    },
                    Message::Abort("why".into()),
                );
                let others = [
                    Message::SnapshotEof,
                    Message::Paused,
                    Message::FailoverGranted,
                    Message::Confirm,
                ];
                let other = draw.pick(&others);
                self.receive(
                    import,
                    draw.pick(&[Message::Ack, capa, abort, other.clone(), other]),
                );
            }
        }
    }

    fn receive(&mut self, import: &mut Import, message: Message) {
        import.handle_message(at(self.now), &message);
        self.received = self.now;
        match (self.stage, message) {
            (Stage::Ack, Message::Ack) => self.stage = Stage::SnapshotEof,
            (_, Message::Ack) => {}
            (_, capa @ Message::Capa { extensions }) => {
                if extensions && !std::mem::replace(&mut self.has_extensions, true) {
                    self.send(capa);
                }
            }
            (Stage::SnapshotEof, Message::SnapshotEof) => {
                (self.stage, self.deadline) = (
                    Stage::StoredSnapshot,
                    Some(self.now + self.config.idle_timeout),
                );
                self.events.push(ImportEvent::Replicate { complete: false });
            }
            (Stage::Paused, Message::Paused) => {
                (self.stage, self.deadline) = (
                    Stage::StoredChanges,
                    Some(self.now + self.config.pause_timeout / 2),
                );
                self.events.push(ImportEvent::Replicate { complete: true });
            }
            (Stage::Grant, Message::FailoverGranted) => self.stage = Stage::Permission,
            (Stage::Takeover | Stage::Confirm, Message::Confirm) => {
                self.is_confirmed = true;
                self.close_if_confirmed();
            }
            (_, Message::Abort(reason)) => self.fail(Failure::AbortedBySource(reason)),
            (_, other) => self.fail(Failure::Protocol(format!("unexpected {}", other.name()))),
        }
    }

    fn store(&mut self, import: &mut Import) {
        import.handle_replicated(at(self.now));
        if self.stage == Stage::StoredSnapshot {
            (self.stage, self.deadline) = (Stage::Paused, None);
            self.send(Message::RequestPause);
        } else if self.stage == Stage::StoredChanges {
            let lifetime = if self.has_extensions {
                self.config.node_timeout / 2
            } else {
                ms(1000)
            };
            (self.stage, self.deadline) = (Stage::Grant, Some(self.now + lifetime));
            self.send(Message::RequestFailover);
        }
    }

    fn take_over(&mut self, import: &mut Import, result: Result<(), Failure>) {
        import.handle_takeover(at(self.now), result.clone());
        match result {
            _ if self.stage != Stage::Takeover => {}
            Err(failure) => self.abort(failure),
            Ok(()) => {
                (self.stage, self.outcome) = (Stage::Confirm, Some(Outcome::Success));
                self.contact = Contact::new(self.now);
                self.close_if_confirmed();
            }
        }
    }

    fn change_owner(&mut self, import: &mut Import, owner: Owner) {
        import.handle_owner(owner);
        if self.stage == Stage::Confirm && owner != Owner::Target {
            let reason = "Another node claimed the slots before the source confirmed the move";
            self.outcome = Some(Outcome::Failed(reason.into()));
            self.close();
        } else if owner == Owner::Target {
            self.fail("Slots were unexpectedly assigned to myself during import".into());
        } else if owner != Owner::Source {
            self.fail("Slots are no longer owned by source node".into());
        }
    }

    /// A source without the extensions confirms a takeover by closing the connection.
    fn close_if_confirmed(&mut self) {
        if self.stage == Stage::Confirm
            && (self.is_confirmed || self.is_disconnected && !self.has_extensions)
        {
            self.close();
        }
    }

    fn fail(&mut self, failure: Failure) {
        if self.stage < Stage::Takeover {
            self.abort(failure);
        }
    }

    fn abort(&mut self, failure: Failure) {
        if self.has_extensions {
            self.send(Message::Abort(failure.to_string()));
        }
        self.outcome = Some(Outcome::Failed(failure));
        self.close();
    }

    fn close(&mut self) {
        (self.stage, self.deadline) = (Stage::Nothing, None);
        self.events.push(ImportEvent::Close);
    }

    fn send(&mut self, message: Message) {
        if !self.is_disconnected && self.stage != Stage::Nothing {
            self.events.push(ImportEvent::Send(message));
        }
    }

    /// Returns the deadlines of the stage, of the source's silence and of the keepalive.
    fn deadlines(&self) -> [Option<Instant>; 3] {
        let is_importing = self.stage < Stage::Takeover;
        [
            self.deadline
                .or((self.stage == Stage::Confirm).then(|| self.contact.deadline())),
            is_importing.then(|| self.received + self.config.idle_timeout),
            (is_importing && self.stage > Stage::Ack).then_some(self.keepalive),
        ]
    }

    fn advance(&mut self, may_take_over: bool) {
        let [is_late, is_idle, _] = self
            .deadlines()
            .map(|it| it.is_some_and(|it| it <= self.now));
        if self.stage == Stage::Confirm {
            self.contact.sample(self.now);
            let limit = ms(if self.config.takeover_is_final {
                1000
            } else {
                u64::MAX
            });
            if self.contact.time >= limit.min(self.config.node_timeout * 2) {
                self.close();
            }
        } else if is_late {
            self.fail(if self.stage < Stage::Grant {
                Failure::NotReplicated
            } else {
                Failure::GrantExpired
            });
        } else if may_take_over {
            self.stage = Stage::Takeover;
            self.events.extend(
                self.deadline
                    .take()
                    .map(|deadline| ImportEvent::TakeOver { deadline }),
            );
        } else if is_idle {
            self.fail(Failure::Idle);
        }
        if let [.., Some(keepalive)] = self.deadlines() {
            if self.has_extensions && self.processed >= self.reported + REPORT_INTERVAL {
                self.reported = self.processed;
                self.send(Message::Processed(self.processed));
            }
            if keepalive <= self.now {
                self.keepalive = self.now + ms(1000);
                self.send(Message::Ack);
            }
        }
    }

    fn compare(&mut self, import: &mut Import) {
        assert_eq!(
            drain(|| import.poll_event()),
            std::mem::take(&mut self.events),
            "{:?}",
            self.stage
        );
        assert_eq!(import.outcome(), self.outcome.as_ref());
        assert_eq!(import.poll_timeout(), earliest(&self.deadlines()));
        assert_eq!(import.accepts_data(), self.stage < Stage::Takeover);
        assert_eq!(
            import.pauses_writes(),
            (Stage::Takeover..Stage::Nothing).contains(&self.stage)
        );
        assert_eq!(import.has_extensions(), self.has_extensions);
        assert_eq!(
            (import.last_received(), import.bytes_processed()),
            (self.received, self.processed)
        );
        let state = match self.stage {
            Stage::Ack => "waiting-for-ack",
            Stage::SnapshotEof => "receiving-snapshot",
            Stage::StoredSnapshot | Stage::StoredChanges => "waiting-for-replicas",
            Stage::Paused => "waiting-for-paused",
            Stage::Grant => "failover-requested",
            Stage::Permission | Stage::Takeover => "failover-granted",
            _ if self.outcome == Some(Outcome::Success) => "success",
            _ => "failed",
        };
        assert_eq!(import.state(), state);
    }
}
