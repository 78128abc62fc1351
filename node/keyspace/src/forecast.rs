//! Predicts the memory of a transaction, which can neither wait nor be undone once it runs.
//!
//! Each command is *probed* on the current data. A read runs, and its reply is measured. A write runs
//! with a [`Room`](crate::room::Room) that refuses everything, so it reports its need and changes
//! nothing. Of the changes that earlier commands would make, only those to whole keys are considered.

use std::collections::BTreeMap;

use shoal_commands::KeyFlags;
use shoal_resp::{Args, ReplyWriter, Version};
use shoal_slots::UnixMillis;

use crate::command::{CommandFlags, CommandSpec, Handler, KeyspaceHandler};
use crate::entry::Entry;
use crate::numbers::parse_int;
use crate::reply_room::EXPANSION_MAX;
use crate::room::Shortage;
use crate::{Blocking, Ctx, Effects, ExpiredKeys, Keyspace};

/// The limit on the reply at the first attempt to probe a read.
const FIRST_REPLY_MAX: usize = 256 * 1024;
/// The factor by which each further attempt raises that limit.
const REPLY_GROWTH: usize = 8;

/// The way in which a command can need much more memory than its request.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Kind {
    Read,
    /// A write that returns or stores data of its keys.
    Write,
    /// A write that extends a string to an offset.
    Padding,
}

impl Kind {
    /// A write may be listed only if its handler checks its room on every path to a change.
    #[inline]
    fn of(spec: &CommandSpec) -> Option<Self> {
        if !spec.flags.contains(CommandFlags::WRITE) {
            let is_short = spec
                .flags
                .intersects(CommandFlags::FAST | CommandFlags::MAY_REPLICATE)
                && !matches!(spec.name, "get" | "mget" | "hget" | "hmget");
            return (!is_short && matches!(spec.handler, Handler::Keyspace(_)))
                .then_some(Self::Read);
        }
        match spec.name {
            "setbit" | "setrange" | "bitfield" => Some(Self::Padding),
            "copy" | "sort" | "bitop" | "getdel" | "getex" | "getset" | "hgetdel" | "hgetex"
            | "lpop" | "rpop" | "lmpop" | "blpop" | "brpop" | "blmpop" | "lmove" | "blmove"
            | "rpoplpush" | "brpoplpush" | "spop" | "sunionstore" | "sinterstore"
            | "sdiffstore" | "zpopmin" | "zpopmax" | "zmpop" | "bzpopmin" | "bzpopmax"
            | "bzmpop" | "zunionstore" | "zinterstore" | "zdiffstore" | "zrangestore"
            | "geosearchstore" | "georadius" | "georadiusbymember" | "xreadgroup" | "xclaim"
            | "xautoclaim" => Some(Self::Write),
            _ => None,
        }
    }
}

/// A database and a key.
type Name<'a> = (usize, &'a [u8]);

/// The memory that a sequence of commands needs beyond their requests.
#[derive(Debug)]
pub struct Forecast<'a> {
    keyspace: &'a mut Keyspace,
    now: UnixMillis,
    version: Version,
    is_propagated: bool,
    /// The memory that a probe may use for the reply of a read.
    reply_max: usize,
    need: Shortage,
    /// The need of the writes to each key.
    writes: BTreeMap<Name<'a>, Shortage>,
    /// The keys that earlier commands replace, each with the key that now holds its future value, if
    /// any does.
    replaced: BTreeMap<Name<'a>, Option<&'a [u8]>>,
}

impl<'a> Forecast<'a> {
    /// Returns a cheap and generous estimate for one command, or `None` if it is never probed.
    #[inline]
    #[must_use]
    pub fn bound(
        keyspace: &Keyspace,
        db: usize,
        spec: &CommandSpec,
        args: Args<'_>,
    ) -> Option<usize> {
        let memory = |key| keyspace.tables.get(db, key).map(Entry::memory);
        let bytes = match Kind::of(spec) {
            Some(Kind::Padding) => {
                let number = |arg: &[u8]| parse_int(arg.strip_prefix(b"#").unwrap_or(arg));
                let offset = args.iter().skip(2).filter_map(number).max();
                offset.and_then(|it| usize::try_from(it).ok()).unwrap_or(0)
            }
            Some(_) if spec.key_specs.is_empty() => keyspace.database_memory(db),
            None if spec.name != "rename" => return None,
            _ => spec
                .keys(args)
                .filter_map(|it| memory(it.key))
                .fold(0, usize::saturating_add),
        };
        Some(bytes.saturating_mul(EXPANSION_MAX))
    }

    /// Starts a forecast. Reads whose replies exceed `reply_max` bytes need unlimited room.
    pub fn new(
        keyspace: &'a mut Keyspace,
        now: UnixMillis,
        version: Version,
        is_propagated: bool,
        reply_max: usize,
    ) -> Self {
        Self {
            keyspace,
            now,
            version,
            is_propagated,
            reply_max,
            need: Shortage::default(),
            writes: BTreeMap::new(),
            replaced: BTreeMap::new(),
        }
    }

    /// Adds the next command.
    pub fn add(&mut self, db: usize, spec: &CommandSpec, args: Args<'a>) {
        if let (Some(kind), Handler::Keyspace(run)) = (Kind::of(spec), spec.handler) {
            self.add_need(db, spec, args, kind, run);
        }
        match (spec.name, args.get(1), args.get(2)) {
            ("rename" | "copy", Some(from), Some(to)) => {
                let holder = self.holder(db, from);
                if spec.name == "rename" {
                    self.replaced.insert((db, from), None);
                }
                self.replaced.insert((db, to), holder);
            }
            ("del" | "unlink" | "getdel", ..) => {
                self.replaced
                    .extend(args.iter().skip(1).map(|key| ((db, key), None)));
            }
            _ => {}
        }
    }

    /// Returns the need of all commands together.
    #[must_use]
    pub fn finish(self) -> Shortage {
        self.writes.values().fold(self.need, |sum, it| Shortage {
            stored: sum.stored.saturating_add(it.stored),
            reply: sum.reply.saturating_add(it.reply),
            ..sum
        })
    }

    fn holder(&self, db: usize, key: &'a [u8]) -> Option<&'a [u8]> {
        self.replaced.get(&(db, key)).copied().unwrap_or(Some(key))
    }

    fn add_need(
        &mut self,
        db: usize,
        spec: &CommandSpec,
        args: Args<'a>,
        kind: Kind,
        run: KeyspaceHandler,
    ) {
        /// A key that is taken not to exist.
        const MISSING: &[u8] = b"\0missing\0";
        let (mut words, mut target) = (Vec::from_iter(args.iter()), None);
        for found in spec.keys(args) {
            words[found.index] = self.holder(db, found.key).unwrap_or(MISSING);
            if !found.rule.flags.contains(KeyFlags::RO) {
                target.get_or_insert((found.key, words[found.index]));
            }
        }
        let need = self.probe(db, Args::from_slices(&words), kind, run);
        self.need.temporary = self.need.temporary.max(need.temporary);
        let Some((key, holder)) = target else {
            self.need.reply = self.need.reply.saturating_add(need.reply);
            return;
        };
        // A later result replaces an earlier one, and several pops cannot return more than the value.
        let size = self
            .keyspace
            .tables
            .get(db, holder)
            .map_or(0, Entry::memory);
        let sum = self.writes.entry((db, key)).or_default();
        sum.stored = sum.stored.max(need.stored);
        sum.reply = sum
            .reply
            .saturating_add(need.reply)
            .min(size.max(sum.reply).max(need.reply));
    }

    fn probe(&mut self, db: usize, args: Args<'_>, kind: Kind, run: KeyspaceHandler) -> Shortage {
        let keyspace = &mut *self.keyspace;
        let (room, stats, expired_keys) = (keyspace.room, keyspace.stats, keyspace.expired_keys());
        // Nothing would propagate the deletion of an expired key.
        keyspace.set_expired_keys(ExpiredKeys::Visible);
        if kind != Kind::Read {
            keyspace.room = room.for_probe();
        }
        let reply_max = self.reply_max.saturating_sub(self.need.reply);
        let (mut reply, mut limit) = (Vec::new(), FIRST_REPLY_MAX);
        let mut effects = Effects::new(self.is_propagated);
        let need = loop {
            run(&mut Ctx {
                keyspace,
                args,
                reply: ReplyWriter::new(&mut reply, self.version).limited(limit),
                db,
                slot: None,
                hash: None,
                now: self.now,
                from_primary: false,
                all_keys: true,
                blocking: Blocking::Forbidden,
                effects: &mut effects,
            });
            debug_assert_eq!(effects.dirty, 0, "a probe has changed data");
            if let Some(shortage) = keyspace.call.shortage.take() {
                break shortage;
            }
            if reply.len() <= limit || limit >= reply_max {
                let reply = if reply.len() <= limit {
                    reply.len()
                } else {
                    usize::MAX
                };
                break Shortage {
                    reply,
                    ..Shortage::default()
                };
            }
            limit = limit.saturating_mul(REPLY_GROWTH).min(reply_max);
            drop(reply);
            // The last element may cross the limit.
            reply = Vec::with_capacity(limit + FIRST_REPLY_MAX);
        };
        (keyspace.room, keyspace.stats) = (room, stats);
        keyspace.set_expired_keys(expired_keys);
        need
    }
}
