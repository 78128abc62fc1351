//! What clients are told: replies, messages, news of keys and of commands. The parts that know what to say get `&mut Clients`; here
//! they are asked in order, and what that means for others is looked after.

use shoal_keyspace::KeyEvent;
use shoal_keyspace::command::{CommandFlags, CommandSpec};
use shoal_resp::Args;

use super::monitor::Actor;
use super::tracking::{limit_remembered_keys, remember_keys};
use crate::data_plane::execution::slow_path::SlowPath;
use crate::data_plane::{ClientId, DataPlane};

impl DataPlane {
    /// Executes something for a client, whose pushes wait meanwhile.
    pub(crate) fn execute_for<T>(
        &mut self,
        client: ClientId,
        execute: impl FnOnce(&mut Self) -> T,
    ) -> T {
        self.clients.begin_command(client);
        let result = execute(self);
        self.clients.end_command(client, &mut self.outbox);
        result
    }

    /// Tells clients that watch keys or have copies of them what was touched. `changed`: the command at hand changed something;
    /// `author`: the client that sent it.
    pub(crate) fn settle_touched(&mut self, changed: bool, author: Option<ClientId>) {
        let flushed = self.keyspace.take_flushed();
        if flushed {
            let (clients, keyspace) = (&mut self.clients, &mut self.keyspace);
            self.tracking
                .invalidate_everything(clients, keyspace, &mut self.outbox);
            let text = "Data was flushed";
            self.migrations.fail_slots(text, &mut self.outbox);
        }
        for name in self.keyspace.take_tended(changed) {
            if !flushed {
                self.migrations.touch(name.db, &name.key);
            }
        }
        for name in self.keyspace.take_touched(changed) {
            if !flushed {
                let (clients, keyspace) = (&mut self.clients, &mut self.keyspace);
                self.tracking
                    .invalidate(&name, author, clients, keyspace, &mut self.outbox);
                self.migrations.touch(name.db, &name.key);
            }
            let now = self.outbox.now.unix();
            self.watched_keys
                .touch(&name, &mut self.clients, &mut self.keyspace, now);
        }
    }

    /// Publishes what happened to keys.
    #[cold]
    pub(crate) fn publish_events(&mut self, events: &[KeyEvent]) {
        let notifications = self.settings.notifications;
        for event in events {
            notifications.publish(event, &self.pubsub, &mut self.clients, &mut self.outbox);
        }
    }

    /// After a command that a client executed, itself, in a transaction or in a script: remembers what it has read.
    /// `selected`: the database of a script, if it may be another one than the client's.
    pub(crate) fn track_reads(
        &mut self,
        client: ClientId,
        selected: Option<usize>,
        spec: &CommandSpec,
        args: Args<'_>,
    ) {
        let session = self.clients.get(client);
        if let Some(session) = session.filter(|session| session.remembers_keys_of(spec)) {
            let db = selected.unwrap_or(session.db);
            remember_keys(client, db, spec, args, &mut self.keyspace);
            self.limit_tracking_table();
        }
    }

    /// Forgets keys that clients have read, if there are more than `tracking-table-max-keys`.
    pub(crate) fn limit_tracking_table(&mut self) {
        let max = self.settings.tracking_keys_max;
        let (clients, keyspace) = (&mut self.clients, &mut self.keyspace);
        limit_remembered_keys(max, clients, keyspace, &mut self.outbox);
    }

    /// Shows a command that was executed to clients in `MONITOR`. One that calls others is shown before it is executed, and they
    /// after it.
    #[inline]
    pub(crate) fn show_command(
        &mut self,
        actor: Actor,
        executed: bool,
        spec: &CommandSpec,
        args: Args<'_>,
    ) {
        let calls_others = spec.flags.contains(CommandFlags::SKIP_MONITOR);
        if self.slow_path.contains(SlowPath::MONITORED)
            && calls_others != executed
            && !(executed && spec.flags.contains(CommandFlags::ADMIN))
            && !self.is_loading()
        {
            let Some((db, address)) = self.place_of_actor(actor) else {
                return;
            };
            let (clients, outbox) = (&mut self.clients, &mut self.outbox);
            self.monitors
                .show((db, &address), spec, args, clients, outbox);
        }
    }

    /// The database in which an actor executes a command, and what it is called by `MONITOR`.
    #[cold]
    fn place_of_actor(&self, actor: Actor) -> Option<(usize, String)> {
        let db_of = |client| self.clients.get(client).map(|session| session.db);
        Some(match actor {
            Actor::Client(client) => {
                let session = self.clients.get(client)?;
                (session.db, session.about.peer.addr.clone())
            }
            Actor::Script(client) => (db_of(client)?, "lua".to_owned()),
            Actor::Primary(db) => {
                let upstream = self.upstream.as_ref()?;
                (db, format!("{}:{}", upstream.host, upstream.port))
            }
        })
    }
}
