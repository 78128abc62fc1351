//! The clients of a migration run. Each key has at most one write in flight.

use core::time::Duration;

use shoal_resp::Frame;
use shoal_simworld::{Draw, Session, SimError, World};
use shoal_slots::Instant;

use super::data::{ANCHOR, EXPIRY, Key, LARGE_ELEMENTS, Type, Write};
use super::{owner, pipeline};
use crate::harness::machine::claims;
use crate::harness::tool::open_session;

/// The time after which a client closes its connection, without knowing the result of its write.
const TIMEOUT: Duration = Duration::from_millis(2500);
/// The timeout of `WAIT`, in milliseconds.
const WAIT_MS: u32 = 100;

/// A pipeline of `SELECT`, a write and `WAIT` whose replies are incomplete.
struct Pending {
    /// The index of the key.
    key: usize,
    write: Write,
    session: Session,
    replies: Vec<Frame>,
    deadline: Instant,
    /// Whether a flush or an eviction may have happened before or after this write.
    has_raced: bool,
}

#[derive(Default)]
pub(super) struct Writers {
    pub(super) keys: Vec<Key>,
    pending: Vec<Pending>,
    /// The number of replicas that must confirm a write, which is all replicas of a shard.
    replicas: u32,
    /// Whether an acknowledged write must survive even if `WAIT` does not confirm it.
    is_lossless: bool,
    last_element: u64,
    pub(super) acknowledged: u64,
    pub(super) confirmed: u64,
}

impl Writers {
    pub(super) fn new(draw: &mut Draw, replicas: u32, is_lossless: bool) -> Self {
        Self {
            keys: Key::all(draw.below(90) as usize),
            replicas,
            is_lossless,
            last_element: LARGE_ELEMENTS,
            ..Self::default()
        }
    }

    /// Creates the keys. The caller must wait for the replicas before it injects a fault.
    pub(super) fn fill(&mut self, world: &mut World) -> Result<(), SimError> {
        for key in &mut self.keys {
            let mut commands = vec![format!("SELECT {}", key.db)];
            for n in ANCHOR..=if key.is_large { LARGE_ELEMENTS } else { 3 } {
                commands.push(key.command(Write::Add(n)));
                key.apply(Write::Add(n), true);
            }
            let name = &key.name;
            if key.has_ttl {
                commands.push(format!("PEXPIREAT {name} {EXPIRY}"));
            }
            if key.has_ttl && key.kind == Type::Hash {
                commands.push(format!("HPEXPIREAT {name} {EXPIRY} FIELDS 1 {ANCHOR}"));
            }
            pipeline(world, owner(world, key.slot)?, &commands)?;
        }
        Ok(())
    }

    /// Starts a write to a random key, unless one is in flight for that key.
    ///
    /// The write goes to any primary that claims the slot, as if the client had an old slot map.
    pub(super) fn write(&mut self, world: &mut World, draw: &mut Draw) {
        // The large keys come first, and get a third of the writes.
        let count = [2, self.keys.len(), self.keys.len()][draw.below(3) as usize];
        let index = draw.below(count as u32) as usize;
        if self.pending.iter().any(|pending| pending.key == index) {
            return;
        }
        let key = &self.keys[index];
        let mut hosts = world.hosts();
        hosts.retain(|host| claims(world, *host, key.slot));
        if hosts.is_empty() {
            return;
        }
        let host = draw.pick(&hosts);
        self.last_element += 1;
        let select = format!("SELECT {}", key.db);
        let position = draw.below(key.elements.len().max(1) as u32) as usize;
        let removable = key.elements.keys().nth(position);
        let removable = removable.filter(|n| **n != ANCHOR && key.kind != Type::String);
        let write = match (draw.below(16), removable) {
            (0, _) => {
                // This key expires during the migration, and must not exist at the end.
                let set = format!("SET {}:{} x PX 3", key.name, self.last_element);
                if let Some(session) = open_session(world, host, &[select, set]) {
                    session.disconnect(world);
                }
                return;
            }
            (1..4, _) if !key.is_large => Write::Delete,
            (4..9, Some(n)) => Write::Remove(*n),
            _ => Write::Add(self.last_element),
        };
        let wait = format!("WAIT {} {WAIT_MS}", self.replicas);
        let session = open_session(world, host, &[select, key.command(write), wait]);
        self.pending.extend(session.map(|session| Pending {
            key: index,
            write,
            session,
            replies: Vec::new(),
            deadline: world.now() + TIMEOUT,
            has_raced: false,
        }));
    }

    /// Reads replies, and records the writes that have ended in the model.
    pub(super) fn poll(&mut self, world: &mut World) {
        for mut pending in core::mem::take(&mut self.pending) {
            let replies = core::iter::from_fn(|| pending.session.poll_reply(world));
            pending.replies.extend(replies);
            let is_waiting = pending.session.is_alive(world) && world.now() < pending.deadline;
            if pending.replies.len() < 3 && is_waiting {
                self.pending.push(pending);
            } else {
                self.record(&pending);
                pending.session.disconnect(world);
            }
        }
    }

    fn record(&mut self, pending: &Pending) {
        let key = &mut self.keys[pending.key];
        let Some(reply) = pending.replies.get(1) else {
            return key.apply(pending.write, false);
        };
        // `WAIT` confirms nothing after a command that has changed nothing.
        if reply.as_error().is_some() || reply.as_integer() == Some(0) {
            return;
        }
        let replicas = pending.replies.get(2).and_then(Frame::as_integer);
        let is_confirmed = replicas >= Some(self.replicas.into());
        self.acknowledged += 1;
        self.confirmed += u64::from(is_confirmed);
        let is_durable = (is_confirmed || self.is_lossless) && !pending.has_raced;
        key.apply(pending.write, is_durable);
    }

    pub(super) fn is_idle(&self) -> bool {
        self.pending.is_empty()
    }

    /// Records that the selected keys were flushed (`is_certain`), or may have been evicted.
    pub(super) fn note_deleted(&mut self, is_certain: bool, is_selected: impl Fn(&Key) -> bool) {
        for pending in &mut self.pending {
            pending.has_raced |= is_selected(&self.keys[pending.key]);
        }
        for key in self.keys.iter_mut().filter(|key| is_selected(key)) {
            key.apply(Write::Delete, is_certain);
        }
    }
}
