//! The changes that a command made, for replicas, the AOF and keyspace notifications.
//!
//! A command is propagated verbatim unless it is nondeterministic because of relative times,
//! floating-point arithmetic or random choices. Such a command supplies a replacement.

use shoal_rdb::DamagedValue;

use crate::events::{EventClass, KeyEvent};

/// The form in which a command is propagated to replicas and the AOF.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub enum Propagation {
    /// The command as the client sent it.
    #[default]
    Verbatim,
    /// Nothing is propagated, even if the dataset changed.
    Nothing,
    /// Replacement commands, each as a list of arguments.
    Instead(Vec<Vec<Vec<u8>>>),
}

/// A key that was deleted because it had expired.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ExpiredKey {
    /// The database index.
    pub db: usize,
    /// The key.
    pub key: Vec<u8>,
}

/// Collects the changes made by one command or one expiry cycle.
///
/// After a command, first propagate a `DEL` for each key in `expired`. Then, if `dirty` is not
/// zero, propagate the command as specified by `propagation`. Call [`Effects::clear`] before the
/// next command.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Effects {
    /// Whether to record changes for propagation to replicas or the AOF. If `false`, changes are
    /// only counted in `dirty`, which avoids allocations.
    pub enabled: bool,
    /// Number of changes that the command made. If zero, the command is not propagated, but the
    /// deletions in `expired` still are.
    pub dirty: u64,
    /// The form in which to propagate the command.
    pub propagation: Propagation,
    /// Whether all databases were flushed.
    pub flushed_all: bool,
    /// The keys that were deleted because they had expired.
    pub expired: Vec<ExpiredKey>,
    /// The classes of keyspace events to record.
    pub wanted_events: EventClass,
    /// The recorded keyspace events.
    pub events: Vec<KeyEvent>,
    /// Describes the corrupt value, if the command rejected a serialized value, as `RESTORE` can.
    /// Such a command is never propagated verbatim.
    pub damaged: Option<DamagedValue>,
}

impl Effects {
    /// Creates an empty set of effects. `enabled` selects whether changes are recorded for
    /// propagation to replicas and the AOF.
    #[must_use]
    pub fn new(enabled: bool) -> Self {
        Self {
            enabled,
            ..Self::default()
        }
    }

    /// Clears the effects of the last command.
    #[inline]
    pub fn clear(&mut self) {
        self.dirty = 0;
        self.flushed_all = false;
        self.expired.clear();
        self.events.clear();
        if self.propagation != Propagation::Verbatim {
            self.propagation = Propagation::Verbatim;
        }
    }

    #[inline]
    pub(crate) const fn changed(&mut self, count: u64) {
        self.dirty += count;
    }

    /// Records that the command rejected a serialized value as corrupt. The command is then not
    /// propagated to replicas or the AOF.
    pub(crate) fn damaged(&mut self, damage: Option<DamagedValue>) {
        self.damaged = damage;
        self.propagation = Propagation::Nothing;
    }

    /// Records a command to propagate instead of the executed one. Repeated calls record several
    /// commands, in order.
    pub(crate) fn instead(&mut self, args: &[&[u8]]) {
        if !self.enabled {
            return;
        }
        let command = args.iter().map(|arg| arg.to_vec()).collect();
        match &mut self.propagation {
            Propagation::Instead(commands) => commands.push(command),
            other => *other = Propagation::Instead(vec![command]),
        }
    }

    /// Propagates the command as a deletion of `key`: `UNLINK` if `lazily` is set, or else `DEL`.
    pub(crate) fn propagate_deletion(&mut self, lazily: bool, key: &[u8]) {
        self.instead(&[if lazily { b"UNLINK" } else { b"DEL" }, key]);
    }

    /// Records a keyspace event if its class is enabled.
    #[inline]
    pub(crate) fn event(&mut self, class: EventClass, name: &'static str, db: usize, key: &[u8]) {
        if self.wanted_events.intersects(class) {
            self.events.push(KeyEvent {
                class,
                name,
                db,
                key: key.to_vec(),
            });
        }
    }

    /// Records an expired key for propagation.
    pub(crate) fn expired(&mut self, db: usize, key: &[u8]) {
        if self.enabled {
            self.expired.push(ExpiredKey {
                db,
                key: key.to_vec(),
            });
        }
    }
}
