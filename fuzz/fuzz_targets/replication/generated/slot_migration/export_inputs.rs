//! The inputs of the source: the next step of the protocol, or a fault.

use shoal_migration::{Export, Failure, Message, Outcome, Owner};

use super::basics::{at, ms, node, words};
use super::draw::Draw;
use super::export::{Model, Stage};
use super::messages::encode;
use super::multibulk;

impl Model {
    pub fn follow(&mut self, draw: &mut Draw, export: &mut Export) {
        match self.stage {
            Stage::Connecting => self.connect(draw, export),
            Stage::Authenticating | Stage::Establishing => self.reply(draw, export, Ok(())),
            Stage::Negotiating if draw.one_in(3) => self.now += ms(20),
            Stage::Negotiating => self.receive(draw, export, Message::Capa { extensions: true }),
            Stage::Streaming => self.receive(draw, export, Message::RequestPause),
            Stage::Paused => self.receive(draw, export, Message::RequestFailover),
            Stage::Granted => self.change_owner(export, Owner::Target),
            _ => self.fence(export),
        }
    }

    pub fn disturb(&mut self, draw: &mut Draw, export: &mut Export) {
        let now = at(self.now);
        match draw.below(14) {
            0 => {
                export.handle_closed(now);
                self.is_closed = true;
                match self.stage {
                    Stage::Connecting => self.fail(Failure::Connect),
                    Stage::Granted => {}
                    _ => self.fail(Failure::TargetLost),
                }
            }
            1 => {
                export.cancel(now);
                self.stop(Outcome::Canceled);
            }
            2 => {
                export.fail(now, "local".into());
                self.fail("local".into());
            }
            3 | 4 => self.change_owner(
                export,
                draw.pick(&[Owner::Source, Owner::Target, Owner::Split, Owner::Other]),
            ),
            5 => self.fence(export),
            6 => self.connect(draw, export),
            7 => {
                let reply = draw.pick(&[Ok(()), Err("ERR no"), Err("ERR Unknown subcommand 'x'")]);
                self.reply(draw, export, reply);
            }
            8 => {
                export.send_changes("change".into());
                export.send_snapshot("key".into());
                self.send(if self.wants_changes() {
                    b"changekey"
                } else {
                    b""
                });
            }
            9 => {
                let (bytes, fault) = match draw.below(3) {
                    0 => (b":1\r\n".into(), "not a RESP reply"),
                    1 => (vec![b'+'; 4096], "a reply is too long"),
                    _ => (encode("OTHER"), "syntax error"),
                };
                if self.feed(draw, export, &bytes) {
                    self.is_garbled = true;
                    self.fail(Failure::Protocol(fault.into()));
                }
            }
            10 | 11 => self.receive(draw, export, Message::Abort("why".into())),
            _ => {
                let capa = Message::Capa {
                    extensions: draw.flag(),
                };
                let message = draw.pick(&[
                    Message::Ack,
                    capa,
                    Message::RequestPause,
                    Message::RequestFailover,
                    Message::Confirm,
                ]);
                self.receive(draw, export, message);
            }
        }
    }

    fn connect(&mut self, draw: &mut Draw, export: &mut Export) {
        let (user, has_password) = (draw.maybe(|_| &b"user"[..]), draw.flag());
        export.handle_connected(user, has_password.then_some(b"secret"));
        if self.stage == Stage::Connecting && has_password {
            self.stage = Stage::Authenticating;
            self.send(&multibulk(&words(
                user.map_or("AUTH secret", |_| "AUTH user secret"),
            )));
        } else if self.stage == Stage::Connecting {
            self.establish();
        }
    }

    fn establish(&mut self) {
        self.stage = Stage::Establishing;
        self.send(&encode(&format!(
            "ESTABLISH SOURCE {} NAME {} SLOTSRANGE 7 9",
            node(1),
            node(0)
        )));
    }

    /// Delivers bytes from the target. Returns whether the source still reads them.
    fn feed(&mut self, draw: &mut Draw, export: &mut Export, bytes: &[u8]) -> bool {
        let reads = bytes.chunks(draw.read_size(bytes.len()).max(bytes.len() / 8));
        reads.for_each(|read| export.handle_bytes(at(self.now), read));
        self.received = self.now;
        !self.is_closed && !self.is_garbled && self.stage < Stage::Ended
    }

    fn reply(&mut self, draw: &mut Draw, export: &mut Export, reply: Result<(), &str>) {
        // The longest reply has 4096 bytes.
        let ok = "+".repeat(if draw.one_in(16) { 4094 } else { 3 });
        let line = reply.map_or_else(|text| format!("-{text}"), |()| ok) + "\r\n";
        if !self.feed(draw, export, line.as_bytes()) {
            return;
        }
        match (self.stage, reply) {
            (Stage::Authenticating, Ok(())) => self.establish(),
            (Stage::Authenticating, Err(text)) => self.fail(Failure::Auth(text.into())),
            (Stage::Establishing, Ok(())) => {
                (self.stage, self.until) = (Stage::Negotiating, self.now + ms(20));
                self.send(&[encode("ACK"), encode("CAPA shoal-1")].concat());
            }
            (Stage::Establishing, Err(text)) if text.contains("subcommand") => {
                self.fail(Failure::Unsupported)
            }
            (_, Err(text)) => self.fail(Failure::Refused(text.into())),
            (_, Ok(())) => self.fail(Failure::Protocol("unexpected reply".into())),
        }
    }

    fn receive(&mut self, draw: &mut Draw, export: &mut Export, message: Message) {
        let mut bytes = Vec::new();
        message.encode(&mut bytes);
        if !self.feed(draw, export, &bytes) {
            return;
        }
        match (self.stage, message) {
            _ if self.stage < Stage::Negotiating => {
                self.fail(Failure::Protocol("unexpected reply".into()))
            }
            (_, Message::Ack) => {}
            (_, Message::Capa { extensions }) => self.has_extensions |= extensions,
            (Stage::Streaming, Message::RequestPause) => self.stage = Stage::WaitingToPause,
            (Stage::Paused | Stage::Requested, Message::RequestFailover) => {
                self.stage = Stage::Requested
            }
            (_, Message::Abort(reason)) => {
                self.close();
                let outcome = Outcome::Failed(Failure::AbortedByTarget(reason));
                let outcome = self.outcome.get_or_insert(outcome).clone();
                match self.stage {
                    Stage::Granted if self.config.fence_after_abort => self.begin_fence(),
                    Stage::Fencing if self.config.fence_after_abort => {}
                    _ => self.end(outcome),
                }
            }
            (_, other) => self.fail(Failure::Protocol(format!("unexpected {}", other.name()))),
        }
    }

    fn change_owner(&mut self, export: &mut Export, owner: Owner) {
        export.handle_owner(at(self.now), owner);
        if owner == Owner::Target && self.is_granted() {
            self.end(Outcome::Success);
        } else if owner != Owner::Source && !(owner == Owner::Split && self.is_granted()) {
            self.end(Outcome::Failed(
                "Slots are no longer owned by myself".into(),
            ));
        }
    }
}
