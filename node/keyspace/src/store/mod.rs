//! An embedded store: a keyspace with one client, which needs no server around it.

use bytes::BytesMut;
use shoal_rdb::{RdbError, Reader, Writer, WriterConfig};
use shoal_resp::{Args, Decoder, Frame, ReplyWriter, Version};
use shoal_slots::UnixMillis;

use crate::blocking::Blocking;
use crate::command::{Attributes, Handler, attributes, resolve};
use crate::commands::int_of;
use crate::ctx::Ctx;
use crate::effects::Effects;
use crate::error_reply::ErrorReply;
use crate::keyspace::{Keyspace, KeyspaceConfig};
use crate::snapshot::{Output, SnapshotOptions, SnapshotWriter};

/// Number of calls between two rounds of background work.
const CALLS_PER_ROUND: u32 = 16;
/// The budget of each kind of background work in one round, in keys or elements.
const ROUND_BUDGET: usize = 1024;
/// Another round is due at once if more than this percentage of the checked keys had expired.
const EXPIRED_PERCENT: usize = 10;
/// Number of bytes that one round defragments, and that the RDB reader receives at a time.
const CHUNK_LEN: usize = 64 * 1024;

/// An in-process Redis store that executes commands and returns their replies.
///
/// The store tracks the database that `SELECT` chose, and deletes expired keys and frees deleted
/// values in small steps between commands.
///
/// ```
/// use shoal_keyspace::{Frame, Store, UnixMillis};
///
/// let (mut store, now) = (Store::new(42), UnixMillis(0));
/// store.call(now, &[&b"RPUSH"[..], b"queue", b"\x00\xff"]).unwrap();
/// assert_eq!(store.call(now, &["LLEN", "queue"]), Ok(Frame::Integer(1)));
/// ```
#[derive(Debug)]
pub struct Store {
    keyspace: Keyspace,
    config: KeyspaceConfig,
    seed: u64,
    db: usize,
    calls: u32,
}

impl Store {
    /// Creates an empty store with 16 databases. `seed` determines the iteration order and all
    /// random choices. Use a secret seed if the keys are untrusted, because it also seeds the hash
    /// function.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self::with_config(KeyspaceConfig::standalone(16), seed)
    }

    /// Like [`Self::new`], but with the given databases and options.
    #[must_use]
    pub fn with_config(config: KeyspaceConfig, seed: u64) -> Self {
        Self {
            keyspace: Keyspace::new(config.clone(), seed),
            config,
            seed,
            db: 0,
            calls: 0,
        }
    }

    /// Executes a command at the time `now`, and returns its RESP3 reply. The arguments are text or
    /// bytes, and start with the command's name.
    ///
    /// A blocking command such as `BLPOP` never waits. If it finds no data, it replies with null.
    ///
    /// # Errors
    /// Returns [`CallError::Reply`] if the reply is an error, and [`CallError::NeedsServer`] for a
    /// command that does more than access keys.
    pub fn call(&mut self, now: UnixMillis, args: &[impl AsRef<[u8]>]) -> Result<Frame, CallError> {
        let args: Vec<&[u8]> = args.iter().map(AsRef::as_ref).collect();
        let unfreed = self.unfreed_bytes();
        let reply = self.execute(now, Args::from_slices(&args));
        self.limit_unfreed(unfreed);
        self.calls = (self.calls + 1) % CALLS_PER_ROUND;
        if self.calls == 0 {
            self.maintain(now);
        }
        decode(&reply?)
    }

    fn execute(&mut self, now: UnixMillis, args: Args<'_>) -> Result<Vec<u8>, CallError> {
        let mut output = Vec::new();
        let mut reply = ReplyWriter::new(&mut output, Version::Resp3);
        let spec = match resolve(args) {
            Ok(spec) => spec,
            Err(error) => {
                error.write(&mut reply);
                return Ok(output);
            }
        };
        if let Handler::Keyspace(handler) = spec.handler {
            let mut effects = Effects::new(false);
            handler(&mut Ctx {
                keyspace: &mut self.keyspace,
                args,
                reply,
                db: self.db,
                slot: None,
                hash: None,
                now,
                from_primary: false,
                all_keys: true,
                blocking: Blocking::Forbidden,
                effects: &mut effects,
            });
            if self.keyspace.options.tracks_modification && effects.dirty > 0 {
                self.keyspace.record_modification(self.db, spec, args, now);
            }
        } else if attributes(spec).contains(Attributes::SELECTS_DATABASE) {
            let index = int_of(args.get(1).unwrap_or_default()).map_err(CallError::reply)?;
            self.db = usize::try_from(index)
                .ok()
                .filter(|db| *db < self.keyspace.database_count())
                .ok_or_else(|| CallError::reply(ErrorReply::DbIndex))?;
            reply.ok();
        } else {
            return Err(CallError::NeedsServer(spec.name));
        }
        Ok(output)
    }

    fn unfreed_bytes(&self) -> u64 {
        self.keyspace.lazy_free_queue().pending_bytes()
    }

    /// Keeps the lazy-free queue no larger than the largest single deletion, because commands can
    /// delete values faster than the rounds of background work free them. `before` is the size of
    /// the queue before the last command.
    fn limit_unfreed(&mut self, before: u64) {
        let limit = before.max(self.unfreed_bytes().saturating_sub(before));
        while self.unfreed_bytes() > limit && self.keyspace.free_some(ROUND_BUDGET) {}
    }

    /// Runs one bounded round of background work: deletes expired keys and hash fields, frees
    /// deleted values and defragments tables. Returns `true` if another round is due at once.
    ///
    /// [`Self::call`] does this regularly. Call this method to reclaim memory in an idle store.
    pub fn maintain(&mut self, now: UnixMillis) -> bool {
        let (keyspace, effects) = (&mut self.keyspace, &mut Effects::new(false));
        let expired_fields = keyspace.stats().expired_fields;
        let keys = keyspace.expire_cycle(now, ROUND_BUDGET, effects);
        keyspace.expire_fields(now, ROUND_BUDGET, effects);
        keyspace.compact(CHUNK_LEN);
        keyspace.free_some(ROUND_BUDGET)
            || keys.is_behind(EXPIRED_PERCENT)
            || keyspace.stats().expired_fields > expired_fields
    }

    /// Returns all databases as an RDB file, without the keys that have expired by `now`.
    ///
    /// The file has the format of Redis 7.0, unless a hash has field TTLs. In that case, it has the
    /// format of Redis 7.4 or Valkey 9, as [`Options::family`](crate::Options::family) selects.
    #[must_use]
    pub fn to_rdb(&self, now: UnixMillis) -> Vec<u8> {
        let keyspace = &self.keyspace;
        let mut format = WriterConfig::default();
        if keyspace.has_field_ttls() {
            format.version = keyspace.options.family.version_with_field_ttls();
        }
        let writer = SnapshotWriter::Rdb(Writer::new(format));
        let options = SnapshotOptions {
            keep_expired: false,
            ..SnapshotOptions::new(now)
        };
        let mut output = Output::new(
            writer,
            options,
            &keyspace.options,
            keyspace.tables.databases(),
        );
        for (db, database) in keyspace.tables.databases().iter().enumerate() {
            for entry in database.entries() {
                output.write(db, entry);
            }
        }
        output.finish()
    }

    /// Replaces all data with the contents of an RDB file from Redis, Valkey or Shoal. Skips
    /// function libraries and the keys that have expired by `now`.
    ///
    /// # Errors
    /// Returns a [`LoadError`] and leaves the data unchanged.
    pub fn load_rdb(&mut self, now: UnixMillis, rdb: &[u8]) -> Result<(), LoadError> {
        let mut loaded = Keyspace::new(self.config.clone(), self.seed);
        let mut reader = Reader::new(shoal_rdb::Limits {
            string_len_max: loaded.options.string_len_max as u64,
            ..shoal_rdb::Limits::default()
        });
        reader.keep_extended_streams();
        let mut db = 0;
        for chunk in rdb.chunks(CHUNK_LEN) {
            reader.feed(chunk);
            while let Some(item) = reader.next()? {
                loaded
                    .load_item(&mut db, item, now)
                    .map_err(|key| LoadError::Key { db, key })?;
                if db >= loaded.database_count() {
                    return Err(LoadError::Database(db));
                }
            }
        }
        reader.finish()?;
        self.keyspace = loaded;
        Ok(())
    }

    /// Returns the keyspace, which reports key counts, memory usage and statistics.
    #[must_use]
    pub const fn keyspace(&self) -> &Keyspace {
        &self.keyspace
    }
}

/// An error from [`Store::call`].
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// The error reply that Redis would send, such as `ERR syntax error`.
    #[error("{0}")]
    Reply(String),
    /// The named command needs connections, scripting, files or a cluster. Examples are `MULTI`,
    /// `SUBSCRIBE`, `EVAL` and `INFO`.
    #[error("'{0}' needs a server: an embedded store executes only SELECT and commands on keys")]
    NeedsServer(&'static str),
}

impl CallError {
    fn reply(error: impl ToString) -> Self {
        Self::Reply(error.to_string())
    }
}

/// An error from [`Store::load_rdb`].
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum LoadError {
    /// The file is truncated or corrupt, or has an unsupported version or value type.
    #[error("cannot read the RDB file {0}")]
    Format(#[from] RdbError),
    /// The file selects a database that the store does not have.
    #[error("the RDB file uses database {0}; create the store with more databases")]
    Database(usize),
    /// A key occurs twice, or its value is corrupt.
    #[error("key '{}' of database {db} in the RDB file is repeated or corrupt", .key.escape_ascii())]
    Key {
        /// The database index.
        db: usize,
        /// The key.
        key: Vec<u8>,
    },
}

/// Converts the encoded reply of a command handler to a frame.
fn decode(reply: &[u8]) -> Result<Frame, CallError> {
    // The reply is trusted, and may be larger than the default limits allow.
    let mut limits = shoal_resp::Limits::default();
    limits.bulk_len_max = u64::MAX;
    limits.multibulk_len_max = u64::MAX;
    limits.line_len_max = limits.line_len_max.max(reply.len());
    let frame = Decoder::new(limits).decode(&mut BytesMut::from(reply));
    let frame = frame.map_err(CallError::reply)?;
    let frame = frame.ok_or_else(|| CallError::reply("ERR the command's reply is incomplete"))?;
    match frame.as_error() {
        Some(text) => Err(CallError::reply(String::from_utf8_lossy(text))),
        None => Ok(frame),
    }
}
