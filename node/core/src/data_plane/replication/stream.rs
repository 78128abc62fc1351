//! What changes the data, on its way into the replication stream and the append-only log.
//!
//! A command goes there as the bytes that the client sent, unless its handler says what to send instead. What belongs together,
//! the effects of one command or of one transaction, enters as a unit: two commands or more are framed by `MULTI` and `EXEC`.

use shoal_keyspace::command::{Attributes, CommandSpec, attributes};
use shoal_keyspace::{Effects, Options, Propagation};
use shoal_replication::Primary;
use shoal_resp::{write_args, write_command};
use shoal_slots::UnixMillis;

use crate::data_plane::execution::Request;
use crate::data_plane::persistence::aof::Aof;
use crate::data_plane::stats::slot_stats::SlotStats;

const MULTI: &[u8] = b"*1\r\n$5\r\nMULTI\r\n";
const EXEC: &[u8] = b"*1\r\n$4\r\nEXEC\r\n";

/// Which listeners are told of a change. A script may leave some out.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Told {
    pub(crate) replicas: bool,
    pub(crate) log: bool,
}

impl Default for Told {
    fn default() -> Self {
        Self {
            replicas: true,
            log: true,
        }
    }
}

/// Where changes go, lent for one call.
pub(crate) struct Listeners<'a> {
    pub(crate) primary: &'a mut Primary,
    pub(crate) aof: &'a mut Aof,
    /// Present while it is counted what each slot costs.
    pub(crate) slot_stats: Option<&'a mut SlotStats>,
    pub(crate) options: &'a Options,
    pub(crate) now: UnixMillis,
}

impl Listeners<'_> {
    #[inline]
    fn tell(&mut self, db: u32, command: &[u8], told: Told) {
        if told.replicas {
            self.primary.feed(db, command);
            if let Some(slot_stats) = &mut self.slot_stats {
                let copies = self.primary.replicas().count() as u64;
                slot_stats.count_sent(None, command.len() as u64 * copies);
            }
        }
        if told.log {
            self.aof.command(self.now, db, command);
        }
    }

    fn tell_frame(&mut self, command: &[u8]) {
        self.primary.feed_frame(command);
        self.aof.frame(self.now, command);
    }
}

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Stream {
    /// Commands wait for the end of their unit.
    is_open: bool,
    /// Those that wait, one after the other. A command of our own making is written behind them.
    bytes: Vec<u8>,
    /// The database of each command, where its bytes end, and what is told of it.
    commands: Vec<(u32, usize, Told)>,
    /// What is told of the next ones.
    told: Told,
    has_grown: bool,
}

impl Stream {
    /// Whether what comes next belongs to a unit that was begun before.
    pub(crate) const fn is_open(&self) -> bool {
        self.is_open
    }

    /// What follows enters the stream together.
    pub(crate) const fn begin_unit(&mut self) {
        self.is_open = true;
    }

    /// It is complete.
    pub(crate) fn end_unit(&mut self, to: &mut Listeners<'_>) {
        self.is_open = false;
        self.has_grown |= !self.commands.is_empty();
        let framed = self.commands.len() > 1;
        if let Some(&(db, ..)) = self.commands.first().filter(|_| framed) {
            // The database is selected within the frame; version 7.0 did it before.
            if to.options.encodings_of_7_0 {
                to.tell(db, MULTI, Told::default());
            } else {
                to.tell_frame(MULTI);
            }
        }
        let mut start = 0;
        for &(db, end, told) in &self.commands {
            to.tell(db, self.bytes.get(start..end).unwrap_or_default(), told);
            start = end;
        }
        if framed {
            to.tell_frame(EXEC);
        }
        self.commands.clear();
        self.bytes.clear();
    }

    /// Which listeners are told of what a script changes next.
    pub(crate) const fn tell(&mut self, told: Told) {
        self.told = told;
    }

    /// The effects of a command, together if they are several.
    pub(crate) fn repeat(
        &mut self,
        effects: &Effects,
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
            self.repeat_expired(effects, to);
        }
        if effects.dirty > 0 {
            match &effects.propagation {
                Propagation::Nothing => {}
                Propagation::Verbatim => match request.raw {
                    Some(raw) => self.feed(db_number(db), raw, to),
                    None => {
                        let start = self.bytes.len();
                        write_args(&mut self.bytes, request.args);
                        self.written(db_number(db), start, to);
                    }
                },
                Propagation::Instead(commands) => {
                    for command in commands {
                        let words: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
                        self.feed_words(db, &words, to);
                    }
                }
            }
        }
        if framed {
            self.end_unit(to);
        }
    }

    /// Keys that were found past their time.
    pub(crate) fn repeat_expired(&mut self, effects: &Effects, to: &mut Listeners<'_>) {
        let command: &[u8] = if to.options.lazy_expire {
            b"UNLINK"
        } else {
            b"DEL"
        };
        for gone in &effects.expired {
            self.feed_words(gone.db, &[command, &gone.key], to);
        }
    }

    /// A whole command enters the stream, alone or with its unit.
    #[inline]
    pub(crate) fn feed(&mut self, db: u32, command: &[u8], to: &mut Listeners<'_>) {
        self.has_grown = true;
        if self.is_open {
            self.bytes.extend_from_slice(command);
            self.commands.push((db, self.bytes.len(), self.told));
        } else {
            to.tell(db, command, Told::default());
        }
    }

    /// The same for a command of our own making.
    pub(crate) fn feed_words(&mut self, db: usize, words: &[&[u8]], to: &mut Listeners<'_>) {
        let start = self.bytes.len();
        write_command(&mut self.bytes, words);
        self.written(db_number(db), start, to);
    }

    /// A command was written behind those that wait.
    fn written(&mut self, db: u32, start: usize, to: &mut Listeners<'_>) {
        self.has_grown = true;
        if self.is_open {
            self.commands.push((db, self.bytes.len(), self.told));
        } else {
            let command = self.bytes.get(start..).unwrap_or_default();
            to.tell(db, command, Told::default());
            self.bytes.truncate(start);
        }
    }

    /// A command that is no change of the data: the log does without it. It enters before what waits.
    pub(crate) fn feed_replicas(&mut self, db: usize, words: &[&[u8]], primary: &mut Primary) {
        if !primary.is_listening() {
            return;
        }
        self.has_grown = true;
        let start = self.bytes.len();
        write_command(&mut self.bytes, words);
        let command = self.bytes.get(start..).unwrap_or_default();
        primary.feed(db_number(db), command);
        self.bytes.truncate(start);
    }

    /// The replication machine may have something for replicas, though nothing was fed.
    pub(crate) const fn note_growth(&mut self) {
        self.has_grown = true;
    }

    /// Whether the next call of [`Self::take_growth`] says so.
    pub(crate) const fn has_grown(&self) -> bool {
        self.has_grown
    }

    /// Whether replicas may have something to read since the last call.
    pub(crate) const fn take_growth(&mut self) -> bool {
        core::mem::replace(&mut self.has_grown, false)
    }

    /// Gives back memory that one large command needed, and others do not.
    pub(crate) fn give_back_buffer(&mut self, kept_max: usize) {
        if !self.is_open && self.bytes.capacity() > kept_max {
            self.bytes = Vec::new();
        }
    }
}

/// Whether the effects of a command are more than one command.
fn needs_frame(effects: &Effects, spec: &CommandSpec) -> bool {
    let own = match &effects.propagation {
        Propagation::Nothing => 0,
        Propagation::Verbatim => 1,
        Propagation::Instead(commands) => commands.len(),
    };
    let own = if effects.dirty > 0 { own } else { 0 };
    // What goes through all keys is no unit: each key it finds expired is a matter of its own.
    effects.expired.len() + own > 1 && !attributes(spec).contains(Attributes::SCANS_KEYS)
}

fn db_number(db: usize) -> u32 {
    u32::try_from(db).unwrap_or(u32::MAX)
}
