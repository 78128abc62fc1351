//! Migrates one large value with several commands ("pieces"), so that neither server blocks for
//! long.
//!
//! The first piece creates the key with `RESTORE-ASKING`, and the others extend it with ordinary
//! commands that any Redis server supports. Clients are not redirected to the incomplete key. The
//! key has a temporary TTL, so that it expires if the source fails. The last command replaces the
//! temporary TTL with the real one and completes the migration.
//!
//! The incomplete key could expire during the transfer. Later pieces would then recreate it with
//! only part of the value, and without a TTL. To detect this, the transfer sets a TTL only if the
//! key already has one (`XX`). If the last command finds no TTL, the transfer fails.

use shoal_keyspace::{ChunkCursor, Keyspace, NextChunk};
use shoal_slots::UnixMillis;

use super::client::{Client, Pending, Reply};
use super::sender::Outcome;

/// The TTL, in milliseconds, that a partly transferred key has on the target, so that it expires if
/// the source fails.
const TEMPORARY_TTL: &[u8] = b"60000";
/// The temporary TTL of a partly transferred key is renewed each time this many bytes have been
/// sent.
const TTL_RENEWAL_BYTES: usize = 1024 * 1024;
const PARTIAL_KEY_LOST: &[u8] =
    b"ERR the partly transferred key expired or was deleted on the target";

#[derive(Clone, Debug)]
enum Stage {
    /// Waiting for the reply to the `RESTORE-ASKING` that creates the key with the first part of
    /// the value.
    Opening,
    /// Sending the commands that add the rest of the value.
    Sending,
    /// The whole value has been sent. Waiting for the replies before the real TTL is set.
    Complete,
    /// Waiting for the reply to the last command, which replaces the temporary TTL with the key's
    /// real one.
    Closing,
    /// The transfer is being aborted. It ends with `outcome` once a `DEL` has removed the
    /// incomplete key from the target. `del_sent` is whether that `DEL` has been queued.
    Aborting { outcome: Outcome, del_sent: bool },
}

/// The transfer of one large value.
#[derive(Debug)]
pub(super) struct LargeValueTransfer {
    db: usize,
    pub(super) key: Vec<u8>,
    pieces: ChunkCursor,
    expire_at: Option<i64>,
    stage: Stage,
    /// The number of pending replies.
    awaited: usize,
    since_renewal: usize,
}

impl LargeValueTransfer {
    /// Starts the transfer by queuing a `RESTORE-ASKING` with the first part of the value. Returns
    /// `None` if the value should be sent whole instead.
    pub(super) fn begin(
        keyspace: &Keyspace,
        db: usize,
        key: &[u8],
        replace: bool,
        now: UnixMillis,
        client: &mut Client,
    ) -> Option<Self> {
        let (parcel, pieces) = keyspace.dump_first_chunk(db, key, now)?;
        let options: &[&[u8]] = if replace { &[b"REPLACE"] } else { &[] };
        let head: [&[u8]; 3] = [b"RESTORE-ASKING", key, TEMPORARY_TTL];
        client.enqueue_with_payload(Pending::Piece, &head, parcel.payload, options);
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

    /// Returns whether a command can be sent now.
    const fn has_work(&self) -> bool {
        match self.stage {
            Stage::Opening | Stage::Closing => false,
            Stage::Sending => true,
            Stage::Complete => self.awaited == 0,
            Stage::Aborting { del_sent, .. } => !del_sent,
        }
    }

    /// Queues the next commands of the transfer, until the connection's output queue is full or a
    /// reply is needed.
    pub(super) fn queue_commands(
        &mut self,
        keyspace: &Keyspace,
        now: UnixMillis,
        client: &mut Client,
    ) {
        while self.has_work() && client.has_room() {
            match self.stage {
                Stage::Sending => self.send_piece(keyspace, now, client),
                Stage::Complete => {
                    let at = self.expire_at.map(|at| at.max(1).to_string());
                    let key = self.key.clone();
                    match &at {
                        Some(at) => {
                            self.enqueue(&[b"PEXPIREAT", &key, at.as_bytes(), b"XX"], client)
                        }
                        None => self.enqueue(&[b"PERSIST", &key], client),
                    }
                    self.stage = Stage::Closing;
                }
                Stage::Aborting {
                    ref mut del_sent, ..
                } => {
                    *del_sent = true;
                    let key = self.key.clone();
                    self.enqueue(&[b"DEL", &key], client);
                }
                Stage::Opening | Stage::Closing => {}
            }
        }
    }

    fn send_piece(&mut self, keyspace: &Keyspace, now: UnixMillis, client: &mut Client) {
        match keyspace.dump_next_chunk(self.db, &self.key, &mut self.pieces, now) {
            NextChunk::Command(command) => {
                self.since_renewal += command.len();
                client.enqueue(Pending::Piece, &[b"ASKING"]);
                client.enqueue_encoded(Pending::Piece, &command);
                self.awaited += 2;
                if self.since_renewal > TTL_RENEWAL_BYTES {
                    self.since_renewal = 0;
                    let key = self.key.clone();
                    self.enqueue(&[b"PEXPIRE", &key, TEMPORARY_TTL, b"XX"], client);
                }
            }
            NextChunk::End => self.stage = Stage::Complete,
            NextChunk::Gone => self.abort(Outcome::Skipped),
        }
    }

    fn enqueue(&mut self, command: &[&[u8]], client: &mut Client) {
        client.enqueue(Pending::Piece, &[b"ASKING"]);
        client.enqueue(Pending::Piece, command);
        self.awaited += 2;
    }

    /// Abandons the transfer and schedules the deletion of the incomplete key on the target.
    fn abort(&mut self, outcome: Outcome) {
        if !matches!(self.stage, Stage::Aborting { .. }) {
            self.stage = Stage::Aborting {
                outcome,
                del_sent: false,
            };
        }
    }

    /// Handles a reply. Returns the outcome if the transfer has ended.
    pub(super) fn answer(&mut self, answer: Reply) -> Option<Outcome> {
        self.awaited = self.awaited.saturating_sub(1);
        match (&self.stage, answer) {
            // The first `RESTORE-ASKING` failed, so the target has no partial key to delete.
            (Stage::Opening, Reply::Error(text)) => return Some(Outcome::Refused(text)),
            (Stage::Opening, _) => self.stage = Stage::Sending,
            (Stage::Aborting { outcome, del_sent }, _) => {
                return (*del_sent && self.awaited == 0).then(|| outcome.clone());
            }
            (Stage::Closing, Reply::Number(1)) => return Some(Outcome::Migrated),
            (Stage::Closing, Reply::Number(_)) => {
                self.abort(Outcome::Refused(PARTIAL_KEY_LOST.to_vec()))
            }
            (_, Reply::Error(text)) => self.abort(Outcome::PartRejected(text)),
            (_, Reply::Ok | Reply::Number(_) | Reply::Invalid) => {}
        }
        None
    }
}
