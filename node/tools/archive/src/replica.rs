//! A keyspace in memory that executes records as a replica does.

use bytes::BytesMut;
use shoal_keyspace::command::Handler;
use shoal_keyspace::{Blocking, Ctx, Effects, Extensions, Keyspace, KeyspaceConfig, RangeCursor};
use shoal_resp::{Args, Decoder, Frame, Limits, ReplyWriter, Version};
use shoal_slots::UnixMillis;

use crate::command::replay_error;
use crate::connection::text;
use crate::error::{Error, Result};
use crate::format::Record;
use crate::piece::Kind;

/// A time at which no key has expired.
const BEFORE_EXPIRY: UnixMillis = UnixMillis(0);

/// Nothing expires or is evicted here, so that a later command can renew any key.
pub(crate) struct Replica {
    keyspace: Keyspace,
    /// The time at which archived commands run.
    now: UnixMillis,
    reply: Vec<u8>,
}

impl Replica {
    pub(crate) fn new(
        db_max: u32,
        extensions: &Extensions,
        seed: u64,
        now: UnixMillis,
    ) -> Result<Self> {
        let databases = u16::try_from(u64::from(db_max) + 1);
        let databases = databases.map_err(|_| Error::Replay(format!("database {db_max}")))?;
        let config = KeyspaceConfig::standalone(databases).with_extensions(extensions.clone());
        let mut keyspace = Keyspace::new(config, seed);
        keyspace.set_replica(true);
        let reply = Vec::new();
        Ok(Self {
            keyspace,
            now,
            reply,
        })
    }

    pub(crate) fn execute(&mut self, db: u32, args: Args<'_>) -> Result<()> {
        self.execute_at(db, args, self.now)
    }

    /// Executes a command that sees expired keys and fields, and returns its reply.
    pub(crate) fn call(&mut self, db: u32, args: &[&[u8]]) -> Result<Frame> {
        self.execute_at(db, Args::from_slices(args), BEFORE_EXPIRY)?;
        self.reply()
    }

    /// Returns the reply to the last command.
    pub(crate) fn reply(&self) -> Result<Frame> {
        let reply = Decoder::new(Limits::default()).decode(&mut BytesMut::from(&self.reply[..]));
        let too_long = || Error::Replay("a key whose name or element is too long".into());
        reply.ok().flatten().ok_or_else(too_long)
    }

    pub(crate) fn contains(&self, db: u32, key: &[u8]) -> bool {
        self.keyspace.contains(db as usize, key, BEFORE_EXPIRY)
    }

    pub(crate) fn payload(&self, db: u32, key: &[u8]) -> Option<Vec<u8>> {
        Some(
            self.keyspace
                .dump_key(db as usize, key, BEFORE_EXPIRY)?
                .payload,
        )
    }

    /// Returns the digest that the nodes of a shard compare. The keyspace must have one small key.
    pub(crate) fn digest(&self) -> u64 {
        self.keyspace.next_range(&mut RangeCursor::default()).1
    }

    /// Adds the elements of a piece or a page.
    pub(crate) fn append(&mut self, db: u32, key: &[u8], kind: Kind, body: &[u8]) -> Result<()> {
        let mut result = Ok(());
        kind.append(key, body, &mut |args| {
            if result.is_ok() {
                result = match args {
                    [b"EVAL", .., aside, count] => self.take_back(db, key, aside, count),
                    _ => self.execute(db, Args::from_slices(args)),
                };
            }
        });
        result
    }

    /// Does the work of the only script in pieces, which moves the first entries of a stream.
    fn take_back(&mut self, db: u32, key: &[u8], aside: &[u8], count: &[u8]) -> Result<()> {
        let entries = self.call(db, &[b"XRANGE", aside, b"-", b"+", b"COUNT", count])?;
        let entries = entries.as_items().unwrap_or_default();
        for entry in entries {
            if let Some([id, fields]) = entry.as_items() {
                let args = [id]
                    .into_iter()
                    .chain(fields.as_items().unwrap_or_default());
                let head = [b"XADD", key].into_iter();
                self.call(
                    db,
                    &Vec::from_iter(head.chain(args.filter_map(Frame::as_bytes))),
                )?;
            }
        }
        let len = self.call(db, &[b"XLEN", aside])?.as_integer();
        match len.unwrap_or(0) - entries.len() as i64 {
            0 => self.call(db, &[b"UNLINK", aside])?,
            left => self.call(
                db,
                &[b"XTRIM", aside, b"MAXLEN", left.to_string().as_bytes()],
            )?,
        };
        self.reclaim();
        Ok(())
    }

    fn execute_at(&mut self, db: u32, args: Args<'_>, now: UnixMillis) -> Result<()> {
        let command = self.keyspace.extensions().commands().resolve(args);
        let Ok(Handler::Keyspace(handler)) = command.map(|it| it.handler) else {
            return Err(replay_error(args, b"the command needs a server"));
        };
        self.reply.clear();
        handler(&mut Ctx {
            keyspace: &mut self.keyspace,
            args,
            reply: ReplyWriter::new(&mut self.reply, Version::Resp2),
            db: db as usize,
            slot: None,
            hash: None,
            now,
            from_primary: true,
            all_keys: true,
            blocking: Blocking::Forbidden,
            effects: &mut Effects::new(false),
        });
        match self.reply.strip_prefix(b"-") {
            Some(error) => Err(replay_error(args, error.trim_ascii_end())),
            None => Ok(()),
        }
    }

    /// Frees the memory of deleted values.
    pub(crate) fn reclaim(&mut self) {
        while self.keyspace.free_some(1 << 16) {}
    }

    /// Returns the databases that have keys.
    pub(crate) fn databases(&self) -> Vec<u32> {
        let all = 0..self.keyspace.database_count() as u32;
        all.filter(|db| self.keyspace.db_size(*db as usize) > 0)
            .collect()
    }

    /// Writes the records of some keys to `out`. Start with `cursor` 0. Returns the next cursor, or
    /// `None` at the end of the database.
    pub(crate) fn dump(&mut self, db: u32, cursor: u64, out: &mut Vec<u8>) -> Result<Option<u64>> {
        let cursor = cursor.to_string();
        let scan = [b"SCAN", cursor.as_bytes(), b"COUNT", b"100"];
        let reply = self.call(db, &scan)?;
        let Some([cursor, keys]) = reply.as_items() else {
            return Err(Error::Replay("SCAN: unexpected reply".into()));
        };
        for key in keys
            .as_items()
            .into_iter()
            .flatten()
            .filter_map(Frame::as_bytes)
        {
            if let Some(value) = self.keyspace.dump_key(db as usize, key, BEFORE_EXPIRY) {
                Record::write_key(db, key, value.expire_at, &value.payload, out);
            }
        }
        Ok(text(cursor).parse().ok().filter(|it| *it != 0))
    }
}
