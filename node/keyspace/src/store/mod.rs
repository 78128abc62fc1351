//! An embedded store: a keyspace with one client, which needs no server around it.

mod events;
mod limit;

use bytes::BytesMut;
use shoal_rdb::{Item, RdbError, Reader, Writer, WriterConfig};
use shoal_resp::{Args, Decoder, Frame, ReplyWriter, Version};
use shoal_slots::UnixMillis;

pub use events::StoreEvent;

use crate::blocking::Blocking;
use crate::command::{Attributes, CommandFlags, Handler, attributes};
use crate::commands::int_of;
use crate::ctx::Ctx;
use crate::error_reply::ErrorReply;
use crate::eviction::EvictionPolicy;
use crate::keyspace::{Keyspace, KeyspaceConfig};
use crate::snapshot::{Output, SnapshotOptions, SnapshotWriter};
use events::EventQueue;
use limit::MemoryLimit;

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
/// values in small steps between commands. With a [memory limit](Self::set_memory_limit), the store
/// is a cache. It can also [report changes](Self::set_event_limit).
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
    limit: Option<MemoryLimit>,
    events: EventQueue,
}

impl Store {
    /// Creates an empty store with 16 databases. `seed` determines the iteration order and all
    /// random choices. Use a secret seed if the keys are untrusted, because it also seeds the hash
    /// function.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self::with_config(KeyspaceConfig::standalone(16), seed)
    }

    /// Like [`Self::new`], but with the given databases, options and [extensions](mod@crate::extension).
    #[must_use]
    pub fn with_config(config: KeyspaceConfig, seed: u64) -> Self {
        Self {
            keyspace: Keyspace::new(config.clone(), seed),
            config,
            seed,
            db: 0,
            calls: 0,
            limit: None,
            events: EventQueue::default(),
        }
    }

    /// Executes a command at the time `now`, and returns its RESP3 reply. The arguments are text or
    /// bytes, and start with the command's name.
    ///
    /// A blocking command such as `BLPOP` never waits. If it finds no data, it replies with null.
    ///
    /// # Errors
    /// Returns [`CallError::Reply`] if the reply is an error, and [`CallError::NeedsServer`] for a
    /// command that does more than access keys. The error reply starts with `OOM` if the
    /// [memory limit](Self::set_memory_limit) prevents the command.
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
        let spec = match self.keyspace.extensions().commands().resolve(args) {
            Ok(spec) => spec,
            Err(error) => {
                error.write(&mut reply);
                return Ok(output);
            }
        };
        if let Handler::Keyspace(handler) = spec.handler {
            if spec.flags.contains(CommandFlags::DENYOOM) && self.is_out_of_memory(now) {
                return Err(CallError::reply(ErrorReply::OutOfMemory));
            }
            let mut effects = self.events.new_effects();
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
            if self.events.is_enabled() {
                self.events.push_command(self.db, spec, args, &mut effects);
            }
            if let Some(limit) = self.limit {
                let keys = spec.keys(args).map(|position| (self.db, position.key));
                limit.enforce(&mut self.keyspace, now, keys, &mut self.events);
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

    /// Returns `true` if usage is over the limit, which implies that no key is evictable. Runs a
    /// round of expiry first, because an idle store may be full of expired keys.
    #[inline]
    fn is_out_of_memory(&mut self, now: UnixMillis) -> bool {
        let Some(limit) = self.limit.filter(|it| it.is_exceeded(&self.keyspace)) else {
            return false;
        };
        self.maintain(now);
        limit.is_exceeded(&self.keyspace)
    }

    fn enforce_limit(&mut self, now: UnixMillis) {
        if let Some(limit) = self.limit {
            limit.enforce(&mut self.keyspace, now, [], &mut self.events);
        }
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
    /// [`Self::call`] does this regularly. Call this method in an idle store, to reclaim memory and
    /// to receive the events of keys and fields that have expired.
    pub fn maintain(&mut self, now: UnixMillis) -> bool {
        let (keyspace, effects) = (&mut self.keyspace, &mut self.events.new_effects());
        let expired_fields = keyspace.stats().expired_fields;
        let keys = keyspace.expire_cycle(now, ROUND_BUDGET, effects);
        keyspace.expire_fields(now, ROUND_BUDGET, effects);
        keyspace.compact(CHUNK_LEN);
        let is_due = keyspace.free_some(ROUND_BUDGET)
            || keys.is_behind(EXPIRED_PERCENT)
            || keyspace.stats().expired_fields > expired_fields;
        self.events.push_notifications(effects);
        self.enforce_limit(now);
        is_due
    }

    /// Limits [`Self::memory_used`] to `bytes`, like `maxmemory`, and sets the eviction policy.
    /// `None` removes the limit, as in a new store.
    ///
    /// This method and every later call evict keys until usage is within the limit, which takes
    /// time in proportion to the excess. A command's own keys can be evicted too, and a key that
    /// alone exceeds the limit is evicted first. LRU compares access times in whole seconds. A
    /// change to or from an LFU policy resets the access history of every key.
    ///
    /// Usage stays over the limit only if `policy` covers none of the remaining keys. As in Redis,
    /// the commands with the flag `denyoom`, such as `SET`, then fail with an `OOM` error. Reads,
    /// deletions and other commands such as `EXPIRE` and `XREADGROUP` still run.
    pub fn set_memory_limit(
        &mut self,
        now: UnixMillis,
        bytes: Option<usize>,
        policy: EvictionPolicy,
    ) {
        self.limit = bytes.map(|bytes| MemoryLimit::new(bytes, &self.config));
        self.keyspace.options.memory_is_limited = bytes.is_some();
        self.keyspace.set_policy(policy, now);
        self.config.options.clone_from(&self.keyspace.options);
        self.enforce_limit(now);
    }

    /// Returns an estimate of the bytes that the keys, values and hash tables have requested from
    /// the allocator, including deleted values that are not freed yet. The allocator's own overhead
    /// and the event queue are not included.
    ///
    /// The estimate is a running total per database, so its cost does not depend on the data.
    #[must_use]
    pub fn memory_used(&self) -> usize {
        limit::memory_used(&self.keyspace)
    }

    /// Records changes for [`Self::poll_event`], in a queue of at most `bytes` bytes. An event
    /// counts as `size_of::<StoreEvent>()` plus the length of its key. If an event does not fit,
    /// the queue ends with [`StoreEvent::Lost`].
    ///
    /// `None` discards the queue and records nothing, as in a new store.
    pub fn set_event_limit(&mut self, bytes: Option<usize>) {
        self.events.set_limit(bytes);
    }

    /// Removes and returns the oldest change that was [recorded](Self::set_event_limit).
    ///
    /// An expired key or hash field is reported when the store deletes it, which can be later than
    /// its expiry time. See [`Self::maintain`].
    pub fn poll_event(&mut self) -> Option<StoreEvent> {
        self.events.pop()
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
    /// With a [memory limit](Self::set_memory_limit), keys are evicted while the file loads, and
    /// keys that the policy does not cover are loaded even beyond the limit. The old data stays in
    /// memory until the load has succeeded. The only event is [`StoreEvent::Loaded`].
    ///
    /// # Errors
    /// Returns a [`LoadError`] and leaves the data unchanged.
    pub fn load_rdb(&mut self, now: UnixMillis, rdb: &[u8]) -> Result<(), LoadError> {
        let mut loaded = Keyspace::new(self.config.clone(), self.seed);
        let mut limits = shoal_rdb::Limits::default();
        limits.string_len_max = limits
            .string_len_max
            .max(loaded.options.string_len_max as u64);
        let mut reader = Reader::new(limits);
        reader.keep_extended_streams();
        reader.keep_module_types(loaded.extensions().type_names());
        let mut db = 0;
        // A large value arrives in parts, so the limit is enforced only when the next key starts.
        let mut last_key = None;
        let enforce_limit = |loaded: &mut Keyspace, last_key: Option<(usize, Vec<u8>)>| {
            if let (Some(limit), Some((db, key))) = (self.limit, last_key) {
                limit.enforce(loaded, now, [(db, &key[..])], &mut EventQueue::default());
            }
        };
        for chunk in rdb.chunks(CHUNK_LEN) {
            reader.feed(chunk);
            while let Some(item) = reader.next()? {
                if let (Some(_), Item::Entry { key, .. }) = (self.limit, &item) {
                    enforce_limit(&mut loaded, last_key.replace((db, key.to_vec())));
                }
                loaded
                    .load_item(&mut db, item, now)
                    .map_err(|key| LoadError::Key { db, key })?;
                if db >= loaded.database_count() {
                    return Err(LoadError::Database(db));
                }
            }
        }
        reader.finish()?;
        enforce_limit(&mut loaded, last_key);
        self.keyspace = loaded;
        self.events.push(StoreEvent::Loaded);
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
