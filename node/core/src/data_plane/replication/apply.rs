//! Applies commands from the primary or the AOF, without client checks or replies.

use bytes::Bytes;
use shoal_keyspace::command::{Attributes, CommandFlags, Handler, KeyspaceHandler, attributes};
use shoal_keyspace::{Blocking, Ctx, Effects};
use shoal_migration::Message;
use shoal_resp::{Args, ReplyWriter};

use super::slot_migration::SlotMigrator;
use super::unapplied::ApplyError;
use crate::data_plane::DataPlane;
use crate::data_plane::base::printable;
use crate::data_plane::clients::Notifier;
use crate::data_plane::clients::monitor::CommandSource;
use crate::data_plane::clients::pubsub::{Publisher, Topic};
use crate::data_plane::commands::slot_deletion;
use crate::data_plane::dataset::scripts;
use crate::data_plane::execution::routing::is_shard_pubsub;
use crate::data_plane::persistence::shutdown::requested_failover;
use crate::data_plane::persistence::snapshots::Scheduler;
use crate::messages::ToControl;

impl DataPlane {
    /// Executes a command from the primary or the AOF, without client checks or a reply.
    ///
    /// # Errors
    /// Returns the command's error reply together with its likely cause, such as an unsupported
    /// command or a dataset that has diverged.
    pub(crate) fn apply(&mut self, db: usize, args: Args<'_>) -> Result<(), ApplyError> {
        self.reconcile_clients();
        if Message::is_syncslots(args) {
            // Ignore unknown messages, as Valkey does. A Valkey primary also forwards the
            // keepalives that it receives from the source.
            let message = Message::parse(args).ok().filter(|it| *it != Message::Ack);
            if let Some(Message::Departed(slots)) = &message {
                self.slot_migrations.departures.add(slots, &self.view);
            } else if let Some(message) = message.filter(|_| self.settings.cluster_enabled) {
                self.slot_migrations.replay(self.outbox.now, &message);
                SlotMigrator::of(self).hide_copies();
                // Count a change, so that a replica appends the message to its AOF.
                self.dirty += 1;
            }
            return Ok(());
        }
        let spec = self.names.resolve(args).map_err(ApplyError::unknown)?;
        self.last_applied = Some(spec);
        if db >= self.settings.databases {
            return Err(ApplyError::unknown("ERR DB index is out of range"));
        }
        for executed in [false, true] {
            // Show the command to `MONITOR` clients. `feed_monitors` expects two calls per command,
            // one before and one after execution. It shows the command in only one of them.
            self.feed_monitors(CommandSource::Primary(db), executed, spec, args);
        }
        let attributes = attributes(spec);
        if attributes.contains(Attributes::PUBLISHES) {
            let topic = if is_shard_pubsub(spec) {
                Topic::Shard
            } else {
                Topic::Channel
            };
            let arg = |index| args.get(index).unwrap_or_default();
            Publisher::of(self).deliver(topic, arg(1), arg(2));
            return Ok(());
        }
        if attributes.contains(Attributes::STARTS_FAILOVER) {
            if let Some(message) = requested_failover(args, self.view.me().id) {
                self.outbox.send_to_control(message);
            }
            return Ok(());
        }
        if attributes.contains(Attributes::SETS_SLOT) {
            self.slot_migrations
                .departures
                .handle_set_slot(args, &self.view);
            let args = args.iter().skip(2).map(Bytes::copy_from_slice).collect();
            self.outbox.send_to_control(ToControl::SlotChange { args });
            return Ok(());
        }
        if attributes.contains(Attributes::DELETES_SLOTS) {
            let is_subcommand = spec.name.contains('|');
            return slot_deletion::replay(self, args, is_subcommand).map_err(ApplyError::answered);
        }
        if attributes.contains(Attributes::MANAGES_FUNCTIONS) {
            self.dirty += 1;
            if !spec.flags.contains(CommandFlags::WRITE) {
                return Err(ApplyError::answered("ERR syntax error".into()));
            }
            scripts::replay(self, db, spec, args);
            let error = self.clients.sink.strip_prefix(b"-");
            let error = error.map(|text| printable(text.trim_ascii_end()));
            return error.map_or(Ok(()), |text| Err(ApplyError::answered(text)));
        }
        match spec.handler {
            Handler::Keyspace(run) => {
                let mut reply = core::mem::take(&mut self.clients.sink);
                reply.clear();
                let writer = ReplyWriter::new(&mut reply, shoal_resp::Version::Resp2);
                self.apply_on_keyspace(db, args, run, Blocking::Forbidden, writer);
                self.clients.sink = reply;
            }
            _ if attributes.contains(Attributes::REPLAYED) => scripts::replay(self, db, spec, args),
            _ => return Err(ApplyError::for_clients(spec)),
        }
        let error = self.clients.sink.strip_prefix(b"-");
        self.timing.count_untimed(spec, error.is_some());
        match error {
            Some(text) => {
                let text = String::from_utf8_lossy(text).trim_end().to_owned();
                Err(match spec.handler {
                    Handler::Keyspace(_) => ApplyError::answered(text),
                    _ => ApplyError::of_script(text),
                })
            }
            None => Ok(()),
        }
    }

    /// Executes a data command that came from the primary or the AOF. Its effects are not
    /// propagated, because sub-replicas receive the primary's stream verbatim.
    pub(crate) fn apply_on_keyspace(
        &mut self,
        db: usize,
        args: Args<'_>,
        run: KeyspaceHandler,
        blocking: Blocking,
        reply: ReplyWriter<'_>,
    ) {
        let mut effects = Effects::new(false);
        effects.wanted_events = self.effects.wanted_events;
        self.keyspace.set_no_touch(false);
        run(&mut Ctx {
            keyspace: &mut self.keyspace,
            args,
            reply,
            db,
            slot: None,
            hash: None,
            now: self.outbox.now.unix(),
            from_primary: true,
            all_keys: true,
            blocking,
            effects: &mut effects,
        });
        self.dirty += effects.dirty;
        if self.keyspace.options().tracks_modification
            && effects.dirty > 0
            && let Ok(spec) = self.names.resolve(args)
        {
            let now = self.outbox.now.unix();
            self.keyspace.record_modification(db, spec, args, now);
        }
        if effects.flushed_all {
            Scheduler::of(self).save_flushed();
        }
        self.check_maxmemory();
        self.stats.commands += 1;
        if !effects.events.is_empty() {
            Notifier::of(self).publish_events(&effects.events);
        }
    }
}
