//! One large value on its way to another server, in pieces, so that no client waits long on either side.
//!
//! The first piece makes the key over there, the others are ordinary commands that add to it, as any server understands
//! them. Until it is complete the key has a time limit, and only we may be sent there for it: should everything end here, it
//! goes by itself. If it went before it was complete, later pieces made another one, which has no limit: so the limit is only
//! ever changed, and that there was one is asked for at the end. When each piece is acknowledged the key gets the time that it
//! has here, and only then it has arrived.

use shoal_keyspace::{Keyspace, Piece, Pieces};
use shoal_slots::UnixMillis;

use super::client::{Answer, Asked, Client};
use super::sender::Outcome;

/// How long an incomplete key may exist, in milliseconds.
const LIMIT: &[u8] = b"60000";
/// The limit is renewed after so many bytes.
const RENEWED_AFTER: usize = 1024 * 1024;
const VANISHED: &[u8] = b"ERR the key vanished before it was complete";

#[derive(Clone, Debug)]
enum Stage {
    /// The first piece was sent.
    Opening,
    /// The others go.
    Flowing,
    /// All pieces were sent.
    Complete,
    /// The key gets its time.
    Closing,
    /// It ends like this, as soon as the key is deleted over there. `told`: that was asked for.
    Undoing { outcome: Outcome, told: bool },
}

/// See the module.
#[derive(Debug)]
pub(super) struct Large {
    db: usize,
    pub(super) key: Vec<u8>,
    pieces: Pieces,
    expire_at: Option<i64>,
    stage: Stage,
    /// Answers that are awaited.
    awaited: usize,
    since_renewal: usize,
}

impl Large {
    /// Sends the first piece of a value; `None` if it is better sent as a whole.
    pub(super) fn begin(
        keyspace: &Keyspace,
        db: usize,
        key: &[u8],
        replace: bool,
        now: UnixMillis,
        client: &mut Client,
    ) -> Option<Self> {
        let (parcel, pieces) = keyspace.divide(db, key, now)?;
        let options: &[&[u8]] = if replace { &[b"REPLACE"] } else { &[] };
        let head: [&[u8]; 3] = [b"RESTORE-ASKING", key, LIMIT];
        client.ask_around(Asked::Piece, &head, parcel.payload, options);
        Some(Self {
            db,
            key: key.to_vec(),
            pieces,
            expire_at: parcel.expire_at,
            stage: Stage::Opening,
            awaited: 1,
            since_renewal: 0,
        })
    }

    /// Whether there is something to be sent now.
    pub(super) const fn has_work(&self) -> bool {
        match self.stage {
            Stage::Opening | Stage::Closing => false,
            Stage::Flowing => true,
            Stage::Complete => self.awaited == 0,
            Stage::Undoing { told, .. } => !told,
        }
    }

    /// Packs what is to be sent, as long as more is welcome.
    pub(super) fn pack(&mut self, keyspace: &Keyspace, now: UnixMillis, client: &mut Client) {
        while self.has_work() && client.has_room() {
            match self.stage {
                Stage::Flowing => self.send_piece(keyspace, now, client),
                Stage::Complete => {
                    let at = self.expire_at.map(|at| at.max(1).to_string());
                    let key = self.key.clone();
                    match &at {
                        Some(at) => self.ask(&[b"PEXPIREAT", &key, at.as_bytes(), b"XX"], client),
                        None => self.ask(&[b"PERSIST", &key], client),
                    }
                    self.stage = Stage::Closing;
                }
                Stage::Undoing { ref mut told, .. } => {
                    *told = true;
                    let key = self.key.clone();
                    self.ask(&[b"DEL", &key], client);
                }
                Stage::Opening | Stage::Closing => {}
            }
        }
    }

    fn send_piece(&mut self, keyspace: &Keyspace, now: UnixMillis, client: &mut Client) {
        match keyspace.next_piece(self.db, &self.key, &mut self.pieces, now) {
            Piece::Command(command) => {
                self.since_renewal += command.len();
                client.ask(Asked::Piece, &[b"ASKING"]);
                client.ask_encoded(Asked::Piece, &command);
                self.awaited += 2;
                if self.since_renewal > RENEWED_AFTER {
                    self.since_renewal = 0;
                    let key = self.key.clone();
                    self.ask(&[b"PEXPIRE", &key, LIMIT, b"XX"], client);
                }
            }
            Piece::End => self.stage = Stage::Complete,
            Piece::Gone => self.undo(Outcome::Skipped),
        }
    }

    fn ask(&mut self, command: &[&[u8]], client: &mut Client) {
        client.ask(Asked::Piece, &[b"ASKING"]);
        client.ask(Asked::Piece, command);
        self.awaited += 2;
    }

    /// The value has changed: what was sent is of no use.
    pub(super) fn undo(&mut self, outcome: Outcome) {
        if !matches!(self.stage, Stage::Undoing { .. }) {
            self.stage = Stage::Undoing {
                outcome,
                told: false,
            };
        }
    }

    /// An answer came. Returns the end, if this is it.
    pub(super) fn answer(&mut self, answer: Answer) -> Option<Outcome> {
        self.awaited = self.awaited.saturating_sub(1);
        match (&self.stage, answer) {
            // Nothing was made over there.
            (Stage::Opening, Answer::Error(text)) => return Some(Outcome::Refused(text)),
            (Stage::Opening, _) => self.stage = Stage::Flowing,
            (Stage::Undoing { outcome, told }, _) => {
                return (*told && self.awaited == 0).then(|| outcome.clone());
            }
            (Stage::Closing, Answer::Number(1)) => return Some(Outcome::Arrived),
            (Stage::Closing, Answer::Number(_)) => self.undo(Outcome::Refused(VANISHED.to_vec())),
            (_, Answer::Error(text)) => self.undo(Outcome::Indivisible(text)),
            (_, Answer::Fine | Answer::Number(_) | Answer::Gibberish) => {}
        }
        None
    }
}
