//! Notifies clients of changes to keys.

use shoal_keyspace::command::CommandSpec;
use shoal_keyspace::{KeyEvent, Keyspace};
use shoal_resp::Args;
use shoal_slots::ClusterView;

use super::Clients;
use super::leaving_keys::LeavingKeys;
use super::pubsub::PubSub;
use super::tracking::{Tracking, limit_tracked_keys};
use super::transactions::WatchedKeys;
use crate::data_plane::base::{ClientId, Outbox, Settings};

/// Reports key accesses and changes to keyspace notifications, client-side caching and `WATCH`.
pub(crate) struct Notifier<'a> {
    pub(crate) clients: &'a mut Clients,
    pub(crate) keyspace: &'a mut Keyspace,
    pub(crate) tracking: &'a mut Tracking,
    pub(crate) watched_keys: &'a mut WatchedKeys,
    pub(crate) outbox: &'a mut Outbox,
    pub(crate) pubsub: &'a PubSub,
    pub(crate) settings: &'a Settings,
    pub(crate) view: &'a ClusterView,
}

impl Notifier<'_> {
    /// Reports the keys modified since the last call to `WATCH` and client-side caching.
    ///
    /// `changed` is whether the current command changed data, and `author` is the client that sent
    /// the command.
    pub(crate) fn touched_keys(self, changed: bool, author: Option<ClientId>) {
        let flushed = self.keyspace.take_flushed();
        if flushed {
            self.tracking
                .invalidate_everything(self.clients, self.keyspace, self.outbox);
        }
        for name in self.keyspace.take_touched(changed) {
            if !flushed {
                self.tracking
                    .invalidate(&name, author, self.clients, self.keyspace, self.outbox);
            }
            let now = self.outbox.now.unix();
            self.watched_keys
                .touch(&name, self.clients, self.keyspace, now);
        }
    }

    /// Reports the keys that this shard no longer serves as modified. `previous` is the view that
    /// the current one has replaced.
    pub(crate) fn leaving_keys(self, previous: &ClusterView) {
        let now = self.outbox.now.unix();
        if (self.watched_keys.keys() > 0 || self.tracking.clients() > 0)
            && let Some(keys) = LeavingKeys::between(previous, self.view, self.keyspace, now)
        {
            self.watched_keys
                .touch_leaving(&keys, self.clients, self.keyspace);
            self.tracking
                .invalidate_leaving(&keys, self.clients, self.keyspace, self.outbox);
        }
    }

    #[cold]
    pub(crate) fn publish_events(self, events: &[KeyEvent]) {
        let notifications = self.settings.notifications;
        for event in events
            .iter()
            .filter(|it| !self.keyspace.is_hidden_in(it.db, &it.key))
        {
            notifications.publish(event, self.pubsub, self.clients, self.outbox);
        }
    }

    /// Records the keys that a command has read, if its client has enabled `CLIENT TRACKING`.
    ///
    /// If a script called the command, `selected` is the script's database, which may differ from
    /// that of the client.
    #[inline]
    pub(crate) fn track_reads(
        self,
        client: ClientId,
        selected: Option<usize>,
        spec: &CommandSpec,
        args: Args<'_>,
    ) {
        let session = self.clients.get(client);
        if let Some(session) = session.filter(|session| session.tracks_keys_of(spec)) {
            let db = selected.unwrap_or(session.db);
            let bytes = self.tracking.memory_goal(self.keyspace, 0);
            let keys = self.settings.tracking_keys_max;
            for position in spec.keys(args) {
                self.keyspace.track_key(db, position.key, client.to_u64());
                limit_tracked_keys(keys, bytes, self.clients, self.keyspace, self.outbox);
            }
        }
    }

    /// Invalidates tracked keys in excess of `tracking-table-max-keys`, and up to `step` bytes of
    /// those for which the memory budget has no room.
    pub(crate) fn trim_tracking_table(self, step: u64) {
        let bytes = self.tracking.memory_goal(self.keyspace, step);
        let keys = self.settings.tracking_keys_max;
        limit_tracked_keys(keys, bytes, self.clients, self.keyspace, self.outbox);
        if bytes.is_some() {
            self.keyspace.shrink_tracking();
        }
    }
}
