//! Records executed commands for the command statistics, `COMMANDLOG` and `HOTKEYS`.

use shoal_keyspace::command::CommandSpec;
use shoal_resp::Args;

use crate::data_plane::base::{ClientId, Names, Outbox};
use crate::data_plane::clients::{Clients, Flags};
use crate::data_plane::stats::hot_keys::Sample;
use crate::data_plane::stats::timing::{CommandTimer, LogKind, Timing};

/// Records the cost of commands.
pub(crate) struct Recorder<'a> {
    pub(crate) timing: &'a mut Timing,
    pub(crate) clients: &'a Clients,
    pub(crate) names: &'a Names,
    pub(crate) outbox: &'a Outbox,
}

impl Recorder<'_> {
    /// Adds an executed command to the command statistics and, if it was slow, to the slow log.
    #[inline(always)]
    pub(crate) fn end_timing(
        self,
        client: ClientId,
        spec: &'static CommandSpec,
        args: Args<'_>,
        began: CommandTimer,
        failed: bool,
    ) {
        let now = self.outbox.now;
        if let Some(slow) = self.timing.end(now, spec, began, failed) {
            let session = self.clients.get(client);
            self.timing.log_slow(now, session, spec, args, slow);
        }
    }

    /// Adds a command to `COMMANDLOG` if its reply of `len` bytes reaches
    /// `commandlog-reply-larger-than`.
    #[inline(always)]
    pub(crate) fn record_reply_len(self, client: ClientId, args: Args<'_>, len: usize) {
        if len >= self.timing.large_reply() {
            self.log_large(client, args, LogKind::LargeReply, len);
        }
    }

    /// Adds a command to the log of large requests or large replies.
    #[cold]
    pub(super) fn log_large(self, client: ClientId, args: Args<'_>, kind: LogKind, len: usize) {
        let (now, session) = (self.outbox.now, self.clients.get(client));
        if let Ok(spec) = self.names.resolve(args) {
            self.timing
                .log_command(now, session, spec, args, kind, len as u64);
        }
    }

    /// Returns the keys that a request is about to access, as a sample for `HOTKEYS`. A command
    /// that is only being queued in `MULTI` accesses none.
    pub(super) fn sample(self, client: ClientId, args: Args<'_>) -> Sample {
        let mut sample = Sample::default();
        let (Ok(spec), Some(session)) = (self.names.resolve(args), self.clients.get(client)) else {
            return sample;
        };
        let mut add = |db: usize, spec: &CommandSpec, args: Args<'_>| {
            let keys = spec.keys(args).map(|it| (db, it.key.to_vec()));
            sample.keys.extend(keys);
        };
        match self.clients.transaction_to_execute(client, spec) {
            Some(transaction) => {
                for (db, queued) in transaction.commands_with_db() {
                    add(db, queued.spec, queued.args());
                }
            }
            None if session.flags.contains(Flags::MULTI) => {}
            None => add(session.db, spec, args),
        }
        sample
    }
}
