//! Feeds writes into the replication stream and the AOF.
//!
//! A command is propagated verbatim unless its handler supplies a replacement. The commands that
//! result from one client command, transaction or script form an atomic *unit*. A unit is buffered
//! until it is complete, and is wrapped in `MULTI` and `EXEC` if it has more than one command.

use core::ops::Range;

use bytes::Bytes;
use shoal_keyspace::command::{Attributes, CommandSpec, attributes};
use shoal_keyspace::{Effects, Keyspace, Propagation};
use shoal_replication::Primary;
use shoal_resp::{Args, write_args, write_command};
use shoal_slots::Now;

use super::unit::{Portion, Route, Unit, encode_in_parts, encoded_len_max};
use crate::data_plane::base::Request;
use crate::data_plane::persistence::aof::Aof;
use crate::data_plane::stats::slot_stats::SlotStats;

const MULTI: &[u8] = b"*1\r\n$5\r\nMULTI\r\n";
const EXEC: &[u8] = b"*1\r\n$4\r\nEXEC\r\n";
/// The capacity that a buffer keeps after a unit, when the pool no longer counts it.
const UNIT_KEPT_MAX: usize = 1 << 20;
/// The length from which an argument is not copied on its way to the replicas and the AOF. The
/// memory budget reserves only their own copies.
const UNCOPIED_MIN: usize = 256 * 1024;

/// The destinations of a propagated command. Scripts select them with `redis.set_repl`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Destinations {
    pub(crate) replicas: bool,
    pub(crate) log: bool,
}

impl Default for Destinations {
    fn default() -> Self {
        Self {
            replicas: true,
            log: true,
        }
    }
}

/// The slot migrations that forward this node's writes to their targets.
pub(crate) trait Exports {
    /// Passes a propagated command to the exports.
    fn record(&mut self, now: Now, keyspace: &Keyspace, db: usize, command: &[u8]);
}

/// The receivers of propagated commands, borrowed for one call.
pub(crate) struct Listeners<'a> {
    pub(crate) primary: &'a mut Primary,
    pub(crate) aof: &'a mut Aof,
    /// The per-slot statistics, which count the bytes sent to replicas. `None` if they are
    /// disabled.
    pub(crate) slot_stats: Option<&'a mut SlotStats>,
    /// The running slot exports, if any. They receive each command as soon as it has run.
    pub(crate) exports: Option<&'a mut dyn Exports>,
    pub(crate) keyspace: &'a Keyspace,
    pub(crate) now: Now,
}

impl Listeners<'_> {
    #[inline]
    fn send(&mut self, db: u32, command: &[u8], destinations: Destinations) {
        if destinations.replicas {
            self.primary.feed(db, command);
            self.count_sent(command.len());
        }
        if destinations.log {
            self.aof.command(self.now.unix(), db, command);
        }
    }

    /// Like [`Self::send`], for a piece of a large unit whose longest command has `command_len`
    /// bytes. The backlog and the AOF share the piece.
    #[cold]
    fn send_piece(&mut self, route: Route, piece: Bytes, command_len: usize) {
        if route.destinations.replicas {
            self.primary.feed_shared(route.db, &piece, command_len);
            self.count_sent(piece.len());
        }
        if route.destinations.log {
            self.aof.piece(self.now.unix(), route.db, piece);
        }
    }

    #[inline]
    fn count_sent(&mut self, len: usize) {
        if let Some(slot_stats) = &mut self.slot_stats {
            let copies = self.primary.count_attached() as u64;
            slot_stats.count_sent(None, len as u64 * copies);
        }
    }

    /// Like [`Self::send`], without encoding the whole command first.
    #[cold]
    fn send_in_parts(&mut self, db: u32, args: Args<'_>) {
        self.aof.reserve(encoded_len_max(args));
        encode_in_parts(args, |part| self.send(db, part, Destinations::default()));
    }

    /// Passes a command that the server has generated to the running slot exports.
    #[inline]
    fn export(&mut self, db: usize, command: &[u8]) {
        if let Some(exports) = &mut self.exports {
            exports.record(self.now, self.keyspace, db, command);
        }
    }

    /// Passes a client's request to the running slot exports. They get the command's standard name,
    /// which differs from the request's after `rename-command`.
    #[cold]
    fn export_request(&mut self, db: usize, spec: &CommandSpec, request: Request<'_>) {
        // The name of a subcommand has the form `xgroup|create`.
        let name = spec.name.split('|').next().unwrap_or_default();
        let (name, args) = (name.as_bytes(), request.args);
        let has_standard_name = args.first().is_some_and(|it| it.eq_ignore_ascii_case(name));
        if let Some(raw) = request.raw.filter(|_| has_standard_name) {
            return self.export(db, raw);
        }
        let args: Vec<&[u8]> = core::iter::once(name).chain(args.iter().skip(1)).collect();
        let mut command = Vec::new();
        write_command(&mut command, &args);
        self.export(db, &command);
    }

    fn feed_frame(&mut self, command: &[u8]) {
        self.primary.feed_without_select(command);
        self.aof.frame(self.now.unix(), command);
    }
}

/// Propagates commands to the replicas and the AOF. Commands that must be applied atomically, such
/// as those of a transaction or script, are buffered until the last one is known.
#[derive(Debug, Default)]
pub(crate) struct Stream {
    /// Whether commands are being buffered so that they can be propagated atomically. `begin_unit`
    /// sets this, and `end_unit` clears it.
    is_open: bool,
    unit: Unit,
    /// The number of commands in `unit` that are Pub/Sub messages instead of writes.
    messages: usize,
    /// The buffer in which a command is encoded before it is sent or exported.
    scratch: Vec<u8>,
    /// Whether `unit` has a write that goes to the replicas but not to the AOF.
    skips_aof: bool,
    /// Whether a script or `DEBUG` has changed the data without the replicas, since the node started.
    pub(crate) has_unreplicated_writes: bool,
    /// The destinations of newly buffered commands: the replicas, the AOF or both. Scripts change
    /// this with `redis.set_repl`.
    destinations: Destinations,
    has_grown: bool,
}

impl Stream {
    /// Returns whether commands are being buffered for atomic propagation, which means that a
    /// transaction or script is in progress.
    pub(crate) const fn is_open(&self) -> bool {
        self.is_open
    }

    /// Returns whether an unfinished transaction or script has made writes that are not in the
    /// replication stream yet.
    pub(crate) const fn has_buffered_writes(&self) -> bool {
        self.unit.count() > self.messages
    }

    /// Returns the bytes of the buffered commands.
    pub(crate) const fn buffered_len(&self) -> usize {
        self.unit.size()
    }

    /// Starts buffering commands that must be propagated atomically.
    pub(crate) const fn begin_unit(&mut self) {
        self.is_open = true;
    }

    /// Propagates the buffered commands, within `MULTI` and `EXEC` if there are several.
    pub(crate) fn end_unit(&mut self, to: &mut Listeners<'_>) {
        self.is_open = false;
        self.has_grown |= self.unit.count() > 0;
        if self.skips_aof {
            to.aof.mark_skipped();
        }
        let framed = self.unit.count() > 1 && self.has_buffered_writes();
        if let Some(db) = self.unit.first_db().filter(|_| framed) {
            // Redis 7.0 sends `SELECT` before `MULTI`, and later versions send it after.
            if to.keyspace.options().encodings_of_7_0 {
                to.send(db, MULTI, Destinations::default());
            } else {
                to.feed_frame(MULTI);
            }
        }
        let longest = self.unit.longest();
        self.unit.drain(|route, portion| match portion {
            Portion::Commands(commands) => to.send(route.db, commands, route.destinations),
            Portion::Piece(piece) => to.send_piece(route, piece, longest),
        });
        if framed {
            to.feed_frame(EXEC);
        }
        self.discard_unit();
    }

    /// Drops the buffered commands. Unless they have been propagated, the dataset then no longer
    /// matches the stream.
    pub(crate) fn discard_unit(&mut self) {
        self.is_open = false;
        self.messages = 0;
        self.skips_aof = false;
        self.unit.clear();
        self.shrink_buffer(UNIT_KEPT_MAX);
    }

    /// Sets whether a script's subsequent writes go to the replicas, the AOF or both
    /// (`redis.set_repl`).
    pub(crate) const fn set_destinations(&mut self, destinations: Destinations) {
        self.destinations = destinations;
    }

    /// Propagates a command's writes, preceded by the deletions of the keys that expired during it.
    /// If that makes several commands, they are wrapped in `MULTI` and `EXEC`.
    pub(crate) fn propagate(
        &mut self,
        effects: &mut Effects,
        db: usize,
        spec: &CommandSpec,
        request: Request<'_>,
        to: &mut Listeners<'_>,
    ) {
        let framed = !self.is_open && needs_frame(effects, spec);
        if framed {
            self.begin_unit();
        }
        if !effects.expired.is_empty() {
            self.propagate_expired(effects, to);
        }
        if effects.dirty > 0 {
            match &mut effects.propagation {
                Propagation::Nothing => {}
                Propagation::Verbatim => {
                    if to.exports.is_some() {
                        to.export_request(db, spec, request);
                    }
                    self.feed_request(db, request, to);
                }
                Propagation::Instead(commands) => {
                    for command in commands {
                        let args = command.iter_mut().map(|it| original_of(it, request.args));
                        self.feed_args(db, &Vec::from_iter(args), to);
                    }
                }
            }
        }
        if framed {
            self.end_unit(to);
        }
    }

    /// Propagates the deletion of expired keys.
    pub(crate) fn propagate_expired(&mut self, effects: &Effects, to: &mut Listeners<'_>) {
        let command: &[u8] = if to.keyspace.options().lazy_expire {
            b"UNLINK"
        } else {
            b"DEL"
        };
        for gone in &effects.expired {
            self.feed_args(gone.db, &[command, &gone.key], to);
        }
    }

    /// Propagates a request as the client sent it.
    #[inline]
    pub(crate) fn feed_request(&mut self, db: usize, request: Request<'_>, to: &mut Listeners<'_>) {
        match request.raw {
            Some(raw) => self.feed(db_number(db), raw, to),
            None => self.feed_unexported(db_number(db), request.args, to),
        }
    }

    /// Propagates a RESP-encoded command. Within a transaction or script, buffers it until
    /// `end_unit`.
    #[inline]
    pub(crate) fn feed(&mut self, db: u32, command: &[u8], to: &mut Listeners<'_>) {
        self.has_grown = true;
        if self.is_open {
            let route = self.route_write(db);
            self.unit.push(route, command);
        } else {
            to.send(db, command, Destinations::default());
        }
    }

    /// Buffers the command at `range` of `part`, which belongs to a transaction from the primary.
    pub(crate) fn feed_shared(&mut self, db: u32, part: &Bytes, range: Range<usize>) {
        debug_assert!(self.is_open);
        let route = self.route_write(db);
        self.unit.push_shared(route, part, range);
    }

    /// Encodes a command from its arguments and propagates it. Within a transaction or script,
    /// buffers it until `end_unit`.
    pub(crate) fn feed_args(&mut self, db: usize, args: &[&[u8]], to: &mut Listeners<'_>) {
        if to.exports.is_none() {
            return self.feed_unexported(db_number(db), Args::from_slices(args), to);
        }
        let mut command = core::mem::take(&mut self.scratch);
        command.clear();
        write_command(&mut command, args);
        to.export(db, &command);
        self.feed(db_number(db), &command, to);
        self.scratch = command;
    }

    /// Like [`Self::feed_args`], but does not pass the command to the slot exports.
    fn feed_unexported(&mut self, db: u32, args: Args<'_>, to: &mut Listeners<'_>) {
        self.has_grown = true;
        if self.is_open {
            let route = self.route_write(db);
            self.unit.push_args(route, args);
        } else if args.iter().any(|arg| arg.len() >= UNCOPIED_MIN) {
            to.send_in_parts(db, args);
        } else {
            self.scratch.clear();
            write_args(&mut self.scratch, args);
            to.send(db, &self.scratch, Destinations::default());
        }
    }

    /// Returns the route of a write that is about to be buffered, and notes if it skips the AOF.
    #[inline]
    const fn route_write(&mut self, db: u32) -> Route {
        let destinations = self.destinations;
        self.skips_aof |= destinations.replicas && !destinations.log;
        Route { db, destinations }
    }

    /// Sends a Pub/Sub message to the replicas. Within a transaction or script, buffers it with the
    /// writes, so that a subscriber on a replica can read them when the message arrives.
    pub(crate) fn feed_message(&mut self, db: usize, args: &[&[u8]], primary: &mut Primary) {
        if !self.is_open || !primary.has_backlog() {
            return self.feed_replicas(db, args, primary);
        }
        let destinations = Destinations {
            replicas: true,
            log: false,
        };
        let route = Route {
            db: db_number(db),
            destinations,
        };
        self.unit.push_args(route, Args::from_slices(args));
        self.messages += 1;
    }

    /// Sends a command to the replicas immediately, even within a transaction, and does not append
    /// it to the AOF.
    pub(crate) fn feed_replicas(&mut self, db: usize, args: &[&[u8]], primary: &mut Primary) {
        if !primary.has_backlog() {
            return;
        }
        self.has_grown = true;
        self.scratch.clear();
        write_command(&mut self.scratch, args);
        primary.feed(db_number(db), &self.scratch);
    }

    /// Like [`Self::feed_replicas`], for a RESP-encoded command.
    pub(crate) fn feed_replicas_encoded(
        &mut self,
        db: usize,
        command: &[u8],
        primary: &mut Primary,
    ) {
        if primary.has_backlog() {
            self.has_grown = true;
            primary.feed(db_number(db), command);
        }
    }

    /// Sets the flag that replicas may have output to send. Call this after writing directly to the
    /// replication stream, as for `REPLCONF GETACK`.
    pub(crate) const fn note_growth(&mut self) {
        self.has_grown = true;
    }

    /// Returns whether replicas may have new output. Unlike [`Self::take_new_output`], does not
    /// clear the flag.
    pub(crate) const fn has_grown(&self) -> bool {
        self.has_grown
    }

    /// Returns whether replicas may have new output since the previous call.
    pub(crate) const fn take_new_output(&mut self) -> bool {
        core::mem::replace(&mut self.has_grown, false)
    }

    /// Frees each buffer whose capacity exceeds `kept_max` bytes, except that of a transaction or
    /// script in progress.
    pub(crate) fn shrink_buffer(&mut self, kept_max: usize) {
        if self.scratch.capacity() > kept_max {
            self.scratch = Vec::new();
        }
        if !self.is_open && self.unit.memory() > kept_max {
            self.unit = Unit::default();
        }
    }
}

/// Returns the argument `copy` of a rewritten command. Frees a large one that `request` also has.
fn original_of<'a>(copy: &'a mut Vec<u8>, request: Args<'a>) -> &'a [u8] {
    if copy.len() >= UNCOPIED_MIN
        && let Some(original) = request.iter().find(|it| *it == copy.as_slice())
    {
        *copy = Vec::new();
        return original;
    }
    copy
}

/// Returns whether a command's effects must be wrapped in `MULTI` and `EXEC`.
fn needs_frame(effects: &Effects, spec: &CommandSpec) -> bool {
    let own = match &effects.propagation {
        Propagation::Nothing => 0,
        Propagation::Verbatim => 1,
        Propagation::Instead(commands) => commands.len(),
    };
    let own = if effects.dirty > 0 { own } else { 0 };
    // A command that scans the keyspace can expire many keys. Their deletions are independent of
    // each other, so they are propagated without `MULTI` and `EXEC`.
    effects.expired.len() + own > 1 && !attributes(spec).contains(Attributes::SCANS_KEYS)
}

fn db_number(db: usize) -> u32 {
    u32::try_from(db).unwrap_or(u32::MAX)
}
