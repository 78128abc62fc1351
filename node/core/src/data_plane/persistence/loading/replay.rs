//! Replays the AOF.

use shoal_keyspace::command::{Attributes, CommandError, Handler, attributes};
use shoal_resp::Args;

use crate::data_plane::DataPlane;
use crate::data_plane::base::{DataEvent, LogLevel, MAY_WRITE, OnError, Outbox};
use crate::data_plane::persistence::aof::{Aof, AofItem, AofLoadError, AofLoader, AofOutcome};
use crate::data_plane::replication::slot_migration::SlotMigrator;
use crate::data_plane::replication::unapplied::ApplyError;

/// Only this many failed commands are logged individually when the AOF is replayed.
const UNAPPLIED_SHOWN: u64 = 10;

impl DataPlane {
    /// Feeds `bytes` to `loader`, and loads about `budget` commands or keys. Returns whether more
    /// of the input remains.
    ///
    /// # Errors
    /// Returns the reason why the rest of the file must not be read.
    pub(super) fn replay_chunk(
        &mut self,
        loader: &mut AofLoader,
        bytes: &[u8],
        budget: usize,
    ) -> Result<bool, AofOutcome> {
        loader.feed(bytes, &mut self.outbox);
        if let Some(rdb) = loader.snapshot() {
            let (keyspace, functions) = (&mut self.keyspace, &mut self.scripts.functions);
            let loaded = rdb.load(keyspace, functions, budget, &mut self.outbox);
            let more = loaded.map_err(AofLoadError::Snapshot)?;
            if !rdb.has_ended() {
                return Ok(more);
            }
            rdb.finish().map_err(AofLoadError::Snapshot)?;
            rdb.log_lines(&mut self.outbox);
            SlotMigrator::of(self).restore(&rdb.metadata.journal);
            loader.end_snapshot(&mut self.outbox);
        }
        Ok(self.replay_commands(loader, budget)?)
    }

    /// Replays up to `budget` commands. Returns whether more of the input may remain.
    pub(super) fn replay_commands(
        &mut self,
        loader: &mut AofLoader,
        budget: usize,
    ) -> Result<bool, AofLoadError> {
        for _ in 0..budget {
            if self.gate.holds_loads() {
                return Ok(true);
            }
            match loader.next()? {
                AofItem::Command { db, args, offset } => self.replay(db, args, offset)?,
                AofItem::Nothing => {}
                AofItem::End => return Ok(false),
            }
        }
        Ok(true)
    }

    /// Executes one command from the AOF. Most failures are logged and then handled according to
    /// `propagation-error-behavior`.
    ///
    /// # Errors
    /// Returns an error, which aborts the load, for an unknown command or for a write command that
    /// cannot be executed from the AOF.
    fn replay(&mut self, db: usize, args: Args<'_>, offset: u64) -> Result<(), AofLoadError> {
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
        // Replayed commands do not count towards `total_commands_processed`.
        self.stats.commands = commands;
        let Err(error) = applied else {
            return Ok(());
        };
        let name = args.first().unwrap_or_default().escape_ascii().to_string();
        if essential {
            return Err(AofLoadError::Unknown { name, offset });
        }
        let (aof, outbox) = (&mut self.aof, &mut self.outbox);
        report_unapplied(&name, &error, offset, self.settings.on_error, aof, outbox);
        Ok(())
    }
}

/// Logs that a command from the AOF failed, and applies `propagation-error-behavior`.
fn report_unapplied(
    name: &str,
    error: &ApplyError,
    offset: u64,
    on_error: OnError,
    aof: &mut Aof,
    outbox: &mut Outbox,
) {
    let (is_harmless, error) = (!error.implies_divergence(), outbox.redaction.error(error));
    if is_harmless {
        let text = format!(
            "The command '{name}' in the append only file failed, which does not \
            imply missing data: {error}"
        );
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
