//! The context that is passed to a command handler.

use core::time::Duration;

use bytes::Bytes;
use shoal_resp::{Args, ReplyWriter};
use shoal_slots::{Slot, UnixMillis};

use crate::access::{Access, Location};
use crate::blocking::{BlockOn, Blocking, NullReply};
use crate::commands::{Outcome, int_of};
use crate::effects::Effects;
use crate::entry::Entry;
use crate::error_reply::ErrorReply;
use crate::events::EventClass;
use crate::expiry::ExpiredKeys;
use crate::keyspace::Keyspace;
use crate::long_double::LongDouble;
use crate::numbers::parse_int;
use crate::room::{NO_ROOM, Room};

/// Maximum string length in bytes for commands from the primary. It overrides a lower
/// `proto-max-bulk-len`, because a replica must accept strings that the primary has already
/// accepted.
const LEN_MAX_FROM_PRIMARY: usize = 4 << 30;

/// The execution context of one command.
///
/// The caller has looked the command up and checked its arity, permissions and routing.
#[derive(Debug)]
pub struct Ctx<'a> {
    /// The keyspace that the command operates on.
    pub keyspace: &'a mut Keyspace,
    /// The arguments, the command's name first.
    pub args: Args<'a>,
    /// The writer for the reply.
    pub reply: ReplyWriter<'a>,
    /// The database that the client has selected.
    pub db: usize,
    /// The slot of the command's keys, if routing has already computed it.
    pub slot: Option<Slot>,
    /// The hash of the command's only key, if the caller has already computed it with
    /// [`Keyspace::hash_key`].
    pub hash: Option<u64>,
    /// The current wall-clock time.
    pub now: UnixMillis,
    /// Whether the command comes from the primary, the AOF or the source of a slot migration. If
    /// so, expired keys and hash fields remain visible, and a past expiry time deletes nothing.
    pub from_primary: bool,
    /// Whether the client may read keys that the command does not name, as `SORT` patterns do.
    /// If not, listings have only the keys of [`Keyspace::set_listed_keys`].
    pub all_keys: bool,
    /// Whether the command may block. A handler that blocks sets this to [`Blocking::Wanted`].
    pub blocking: Blocking,
    /// Collects the changes that the command makes.
    pub effects: &'a mut Effects,
}

impl<'a> Ctx<'a> {
    /// Returns the argument at `index`, or an empty slice if there is none.
    #[inline]
    pub(crate) fn arg(&self, index: usize) -> &'a [u8] {
        self.args.get(index).unwrap_or_default()
    }

    /// Returns the context for key lookups by this command.
    #[inline]
    pub(crate) const fn access(&self) -> Access {
        Access {
            db: self.db,
            slot: self.slot,
            hash: self.hash,
            now: self.now,
            from_primary: self.sees_expired(),
        }
    }

    /// Returns whether another server has executed the command already: it comes from the primary,
    /// the AOF or an import source.
    #[inline]
    pub(crate) const fn is_replay(&self) -> bool {
        self.sees_expired()
    }

    /// Returns whether expired keys and hash fields count as present for this command.
    #[inline]
    pub(crate) const fn sees_expired(&self) -> bool {
        self.from_primary | matches!(self.keyspace.expired_keys(), ExpiredKeys::Visible)
    }

    /// Inserts a new key and emits the `new` keyspace event. `location` must come from a lookup
    /// that did not find the key.
    #[inline(always)]
    pub(crate) fn insert(&mut self, location: Location, key: &[u8], entry: Entry) {
        let access = self.access();
        self.keyspace.insert(location, access, entry);
        self.notify(EventClass::NEW, "new", key);
    }

    /// Records a keyspace event in the selected database, if its class is enabled.
    #[inline]
    pub(crate) fn notify(&mut self, class: EventClass, name: &'static str, key: &[u8]) {
        self.effects.event(class, name, self.db, key);
    }

    /// Returns the memory that the command may allocate.
    #[inline]
    pub(crate) const fn room(&self) -> Room {
        match self.from_primary {
            true => {
                let bytes = self.keyspace.replicated_room;
                Room::new(bytes, bytes, usize::MAX)
            }
            false => self.keyspace.room,
        }
    }

    /// Returns the maximum string length in bytes.
    pub(crate) fn string_len_max(&self) -> usize {
        let limit = self.keyspace.options.string_len_max;
        if self.from_primary {
            limit.max(LEN_MAX_FROM_PRIMARY)
        } else {
            limit
        }
    }

    #[inline]
    pub(crate) fn reply_if_error(&mut self, outcome: Outcome) {
        if let Err(error) = outcome {
            self.write_error(&error);
        }
    }

    #[cold]
    pub(crate) fn write_error(&mut self, error: &ErrorReply) {
        match error {
            ErrorReply::Quoting(text) => {
                // Trim trailing newlines from the message. The reply writer replaces any remaining
                // newlines with spaces.
                let line_end = |byte: &u8| matches!(byte, b'\r' | b'\n');
                let end = text.iter().rposition(|byte| !line_end(byte));
                let shown = text.get(..end.map_or(0, |last| last + 1));
                self.reply.error_bytes(shown.unwrap_or_default());
            }
            ErrorReply::NoRoom(shortage) => {
                self.keyspace.call.shortage = Some(*shortage);
                self.reply.error(NO_ROOM);
            }
            other => self.reply.error(&other.to_string()),
        }
    }

    /// Writes `string`, which must be the command's whole reply, or leaves it to the caller.
    #[cold]
    pub(crate) fn reply_shared(&mut self, string: Bytes) {
        if let Some(string) = self.keyspace.call.share_reply(string) {
            self.reply.bulk(&string);
        }
    }

    pub(crate) fn int_arg(&self, index: usize) -> Result<i64, ErrorReply> {
        int_of(self.arg(index))
    }

    /// Parses the argument at `index` as a non-negative integer. Returns the same "must be
    /// positive" error for a non-integer as for a negative value.
    pub(crate) fn positive_arg(&self, index: usize) -> Result<u64, ErrorReply> {
        parse_int(self.arg(index))
            .and_then(|count| u64::try_from(count).ok())
            .ok_or(ErrorReply::NotPositive)
    }

    /// Parses the count of a command such as `SRANDMEMBER`, where a negative value allows
    /// repetition. Rejects `i64::MIN`, so the result can be negated.
    pub(crate) fn random_count_arg(&self, index: usize) -> Result<i64, ErrorReply> {
        let count = self.int_arg(index)?;
        if count == i64::MIN {
            return Err(ErrorReply::NotBetween(-i64::MAX, i64::MAX));
        }
        Ok(count)
    }

    /// Requests that the client be blocked on the keys in `on`. If the command may not block, as in
    /// a script, writes a null reply instead.
    pub(crate) fn block(&mut self, on: BlockOn) {
        if self.may_block() {
            self.blocking = Blocking::Wanted(Box::new(on));
            return;
        }
        match on.when_forbidden {
            NullReply::Array => self.reply.null_array(),
            NullReply::Bulk => self.reply.null(),
        }
    }

    pub(crate) const fn may_block(&self) -> bool {
        !matches!(self.blocking, Blocking::Forbidden | Blocking::Scripted)
    }

    pub(crate) const fn is_scripted(&self) -> bool {
        matches!(self.blocking, Blocking::Scripted)
    }

    /// Wakes the clients that are blocked on `key`. Call this after adding data to a key that
    /// already exists.
    pub(crate) fn signal(&mut self, key: &[u8]) {
        if self.keyspace.has_interests() {
            self.keyspace.signals.signal(self.db, key);
        }
    }

    /// Parses a timeout in seconds, which may be fractional. Returns `None` for zero (no timeout).
    pub(crate) fn timeout_arg(&self, index: usize) -> Result<Option<Duration>, ErrorReply> {
        let text = self.arg(index);
        let number = LongDouble::parse(text).ok_or(ErrorReply::Text(
            "ERR timeout is not a float or out of range",
        ))?;
        self.timeout_of(number.ceil_times_1000())
    }

    /// Parses a timeout in milliseconds. Returns `None` for zero (no timeout).
    pub(crate) fn timeout_millis_arg(&self, index: usize) -> Result<Option<Duration>, ErrorReply> {
        let millis = parse_int(self.arg(index)).ok_or(ErrorReply::Text(
            "ERR timeout is not an integer or out of range",
        ))?;
        self.timeout_of(Some(millis))
    }

    fn timeout_of(&self, millis: Option<i64>) -> Result<Option<Duration>, ErrorReply> {
        const OUT_OF_RANGE: ErrorReply = ErrorReply::Text("ERR timeout is out of range");
        let millis = millis.ok_or(OUT_OF_RANGE)?;
        let millis_long =
            u64::try_from(millis).map_err(|_| ErrorReply::Text("ERR timeout is negative"))?;
        if self.now.0.checked_add(millis).is_none() {
            return Err(OUT_OF_RANGE);
        }
        Ok((millis > 0).then(|| Duration::from_millis(millis_long)))
    }
}
