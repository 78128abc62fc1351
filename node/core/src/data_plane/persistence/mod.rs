//! Where the append-only log meets the rest of the plane: snapshots that become its base, and
//! commands that are done again when it is loaded.

pub(crate) mod aof;
pub(crate) mod files;
pub(crate) mod loading;
pub(crate) mod lost_data;
pub(crate) mod shutdown;
pub(crate) mod snapshots;

use shoal_keyspace::command::{Attributes, CommandError, Handler, attributes};
use shoal_resp::Args;

use super::event::LogLevel;
use super::execution::MAY_WRITE;
use super::outbox::Outbox;
use super::replication::offset;
use super::replication::unapplied::{OnError, Unapplied};
use super::{DataEvent, DataPlane, Unblocker};
use aof::{Aof, LogDamage, LogEnd, LogLoader, Logged, Surroundings};

/// How many commands that were not applied are logged one by one.
const UNAPPLIED_SHOWN: u64 = 10;

impl DataPlane {
    /// Writes the AOF buffer. Called at the end of every call from outside.
    #[inline]
    pub(crate) fn flush_log(&mut self) {
        if self.aof.wants_flush() {
            let around = Surroundings::new(&self.snapshots, self.is_replica());
            self.aof.flush(around, &mut self.outbox);
            if self.outbox.has_followups() {
                self.follow_up();
            }
        }
        if self.upstream.is_some() {
            let synced = self
                .aof
                .synced_offset(offset(&self.primary, self.upstream.as_deref()));
            if let Some(upstream) = &mut self.upstream {
                upstream.link.set_fsynced(synced);
            }
        }
        if self.aof.has_synced_more() {
            Unblocker::of(self).poll_waits();
        }
    }

    /// Loads what these bytes of a log hold, or what is left of those before, at most about `budget` commands or keys.
    /// Returns whether there is more of them.
    ///
    /// # Errors
    /// Nothing more of the file is to be read.
    pub(crate) fn load_log_piece(
        &mut self,
        loader: &mut LogLoader,
        bytes: &[u8],
        budget: usize,
    ) -> Result<bool, LogEnd> {
        loader.feed(bytes, &mut self.outbox);
        if let Some(rdb) = loader.snapshot() {
            let (keyspace, functions) = (&mut self.keyspace, &mut self.scripts.functions);
            let loaded = rdb.load(keyspace, functions, budget, &mut self.outbox);
            let more = loaded.map_err(LogDamage::Snapshot)?;
            if !rdb.has_ended() {
                return Ok(more);
            }
            rdb.finish().map_err(LogDamage::Snapshot)?;
            rdb.log_lines(&mut self.outbox);
            loader.end_snapshot(&mut self.outbox);
        }
        Ok(self.redo_commands(loader, budget)?)
    }

    fn redo_commands(&mut self, loader: &mut LogLoader, budget: usize) -> Result<bool, LogDamage> {
        for _ in 0..budget {
            if self.scripts.is_suspended() {
                return Ok(true);
            }
            match loader.next()? {
                Logged::Command { db, args, offset } => self.redo(db, args, offset)?,
                Logged::Nothing => {}
                Logged::End => return Ok(false),
            }
        }
        Ok(true)
    }

    /// Does what a command of the log says. `Err`: there is no such command, or none that can be done here although it may
    /// change data.
    fn redo(&mut self, db: usize, args: Args<'_>, offset: u64) -> Result<(), LogDamage> {
        let commands = self.stats.commands;
        let essential = match self.names.resolve(args) {
            Ok(spec) => {
                let scripting = Attributes::REPLAYED | Attributes::MANAGES_FUNCTIONS;
                spec.flags.intersects(MAY_WRITE)
                    && !matches!(spec.handler, Handler::Keyspace(_))
                    && !attributes(spec).intersects(scripting)
            }
            Err(error) => matches!(*error, CommandError::Unknown { .. }),
        };
        let applied = self.apply(db, args);
        // They were counted when they were executed first.
        self.stats.commands = commands;
        let Err(error) = applied else {
            return Ok(());
        };
        let name = args.first().unwrap_or_default().escape_ascii().to_string();
        if essential {
            return Err(LogDamage::Unknown { name, offset });
        }
        let (aof, outbox) = (&mut self.aof, &mut self.outbox);
        report_unapplied(&name, &error, offset, self.settings.on_error, aof, outbox);
        Ok(())
    }
}

/// Logs that a command from the AOF failed, and applies `propagation-error-behavior`.
fn report_unapplied(
    name: &str,
    error: &Unapplied,
    offset: u64,
    on_error: OnError,
    aof: &mut Aof,
    outbox: &mut Outbox,
) {
    if !error.spoils_data() {
        let text = format!("The command '{name}' of the append only file failed again: {error}");
        return outbox.log(LogLevel::Debug, text);
    }
    let (file, count) = aof.count_unapplied();
    if count <= UNAPPLIED_SHOWN {
        let text = format!(
            "== CRITICAL == This server is sending an error to its AOF-loading-client: '{error}' after processing the \
                 command '{name}' at offset {offset} of {file}"
        );
        outbox.log(LogLevel::Warning, text);
    }
    if on_error == OnError::Panic {
        let reason = format!(
            "This server panicked sending an error to its AOF-loading-client after processing the command '{name}'"
        );
        outbox.push(DataEvent::Crash { reason });
    }
}
