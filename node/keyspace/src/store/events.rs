//! The change events of a store, and their bounded queue.

use std::collections::VecDeque;

use shoal_resp::Args;

use crate::command::CommandSpec;
use crate::commands::int_of;
use crate::effects::Effects;
use crate::events::{EventClass, KeyEvent};

/// A change of the data in a [`Store`](crate::Store). See
/// [`Store::poll_event`](crate::Store::poll_event).
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum StoreEvent {
    /// A key was written or removed.
    ///
    /// The event has the name of the keyspace notification, such as `set` or `hexpired`. The names
    /// `del`, `expired`, `evicted`, `rename_from` and `move_from` mean that the key was removed.
    /// There are no `new` and `keymiss` events.
    ///
    /// A change for which Redis has no notification is named `modified`. Examples are `XACK` and
    /// `XREADGROUP`, which change a consumer group. Only access times, such as the idle time of a
    /// key or a stream consumer, change without an event.
    Key(KeyEvent),
    /// `FLUSHDB` or `FLUSHALL` removed keys, without an event for each key.
    Flushed {
        /// The database index, or `None` for all databases.
        db: Option<usize>,
    },
    /// `SWAPDB` exchanged the keys of the databases with these indexes.
    Swapped(usize, usize),
    /// [`Store::load_rdb`](crate::Store::load_rdb) replaced all data.
    Loaded,
    /// The queue overflowed. All changes between the previous event and the poll that returned this
    /// one are unreported, so rebuild any derived state from the store's current data.
    Lost {
        /// Number of events that were dropped.
        count: u64,
    },
}

impl StoreEvent {
    /// Returns the bytes that the event takes in the queue.
    const fn size(&self) -> usize {
        match self {
            Self::Key(event) => size_of::<Self>() + event.key.len(),
            _ => size_of::<Self>(),
        }
    }
}

/// The events that the user has not polled yet. The default queue is disabled.
#[derive(Debug, Default)]
pub(super) struct EventQueue {
    /// The maximum of `bytes`, or `None` if no events are recorded.
    limit: Option<usize>,
    events: VecDeque<StoreEvent>,
    /// The total size of `events`.
    bytes: usize,
    /// Number of events dropped since the queue overflowed. All new events are dropped until the
    /// loss is reported, so that there is a single gap and it follows the queued events.
    lost: u64,
}

impl EventQueue {
    pub(super) fn set_limit(&mut self, limit: Option<usize>) {
        match limit {
            Some(_) => self.limit = limit,
            None => *self = Self::default(),
        }
    }

    #[inline]
    pub(super) const fn is_enabled(&self) -> bool {
        self.limit.is_some()
    }

    /// Returns empty effects that collect the notifications for this queue.
    #[inline]
    pub(super) fn new_effects(&self) -> Effects {
        let mut effects = Effects::new(false);
        if self.is_enabled() {
            effects.wanted_events = !(EventClass::NEW | EventClass::KEY_MISS);
        }
        effects
    }

    /// Moves the notifications of `effects` to the queue.
    pub(super) fn push_notifications(&mut self, effects: &mut Effects) {
        for event in effects.events.drain(..) {
            self.push(StoreEvent::Key(event));
        }
    }

    /// Queues the notifications of a command that ran in the database `db`, and an event for each
    /// change that the notifications omit.
    pub(super) fn push_command(
        &mut self,
        db: usize,
        spec: &CommandSpec,
        args: Args<'_>,
        effects: &mut Effects,
    ) {
        // An expiry is a side effect of a lookup, and does not describe the command's own change.
        let is_own = |event: &KeyEvent| event.class != EventClass::EXPIRED;
        let notified = effects.events.iter().any(is_own);
        self.push_notifications(effects);
        if effects.dirty == 0 {
            return;
        }
        let index = |at| usize::try_from(int_of(args.get(at)?).ok()?).ok();
        match spec.name {
            "flushdb" => self.push(StoreEvent::Flushed { db: Some(db) }),
            "flushall" => self.push(StoreEvent::Flushed { db: None }),
            "swapdb" => {
                if let (Some(a), Some(b)) = (index(1), index(2)) {
                    self.push(StoreEvent::Swapped(a, b));
                }
            }
            // `XREADGROUP` can notify of a new consumer in one stream, and silently change another.
            name if !notified || name == "xreadgroup" => {
                for position in spec.keys(args) {
                    effects.event(EventClass::GENERIC, "modified", db, position.key);
                }
                self.push_notifications(effects);
            }
            _ => {}
        }
    }

    pub(super) fn push(&mut self, event: StoreEvent) {
        let Some(limit) = self.limit else {
            return;
        };
        if self.lost > 0 || self.bytes + event.size() > limit {
            self.lost += 1;
        } else {
            self.bytes += event.size();
            self.events.push_back(event);
        }
    }

    pub(super) fn pop(&mut self) -> Option<StoreEvent> {
        if let Some(event) = self.events.pop_front() {
            self.bytes -= event.size();
            return Some(event);
        }
        let count = core::mem::take(&mut self.lost);
        (count > 0).then_some(StoreEvent::Lost { count })
    }
}
