//! Keys that a client outside waits for, and what happens to them.
//!
//! Three kinds of people wait: clients blocked on a key want to know when there may be something for them, clients that
//! watch a key want to know that it was touched, and clients that keep a copy of it (`copies.rs`) want to know that it is
//! stale. The keyspace tells nothing about any other key, so a command that makes a million of them leaves nothing behind here.

use std::collections::VecDeque;

use shoal_slots::UnixMillis;

use crate::attention::{Attention, Wanted};
use crate::blocking::Awaited;
use crate::copies::Copies;
use crate::entry::Entry;
use crate::keyspace::{Access, Keyspace, Place};

/// A key of a database.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct KeyName {
    /// The database.
    pub db: usize,
    /// The key.
    pub key: Vec<u8>,
}

/// What a client wants to know of a key.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Interest {
    /// That a blocked command may find something there.
    Blocked,
    /// That it was touched.
    Watched,
}

/// The keys that matter, and the news of them.
#[derive(Debug, Default)]
pub(crate) struct Signals {
    pub(crate) attention: Attention,
    pub(crate) copies: Copies,
    /// A client has copies of keys, and does not say of which.
    all_copied: bool,
    /// Keys are being copied to another server.
    moving: bool,
    /// Whole databases went.
    flushed: bool,
    ready: VecDeque<KeyName>,
    /// Touched for certain, whatever the command says.
    touched: Vec<KeyName>,
    /// Touched if the command says that it changed something.
    handled: Vec<KeyName>,
    /// Their values are what they were, but something beside them changed, if the command says so. Kept for copies only.
    tended: Vec<KeyName>,
}

impl Signals {
    /// Whether no client waits for anything.
    #[inline]
    pub(crate) fn is_idle(&self) -> bool {
        self.attention.is_empty() && self.copies.is_empty() && !self.all_copied && !self.moving
    }

    /// There may be something for those who are blocked on this key.
    #[cold]
    fn ready(&mut self, hash: u64, db: usize, key: &[u8]) {
        let found = self.attention.find_mut(hash, db, key);
        if let Some(wanted) = found.filter(|wanted| wanted.is_awaited() && !wanted.is_ready) {
            wanted.is_ready = true;
            self.ready.push_back(wanted.name());
        }
    }

    /// A command laid hands on this key.
    #[cold]
    pub(crate) fn handled(&mut self, hash: u64, db: usize, key: &[u8]) {
        if let Some(name) = self.minded(hash, db, key) {
            note(&mut self.handled, name);
        }
    }

    /// A command laid hands on what stands beside the value of this key.
    #[cold]
    pub(crate) fn tended(&mut self, _hash: u64, db: usize, key: &[u8]) {
        if self.moving {
            let key = key.to_vec();
            note(&mut self.tended, KeyName { db, key });
        }
    }

    /// This key changed, not because of what a command wanted.
    #[cold]
    pub(crate) fn touched(&mut self, hash: u64, db: usize, key: &[u8]) {
        if let Some(name) = self.minded(hash, db, key) {
            note(&mut self.touched, name);
        }
    }

    /// The name of a key that a client watches or has copied.
    fn minded(&self, hash: u64, db: usize, key: &[u8]) -> Option<KeyName> {
        let wanted = self.attention.find(hash, db, key);
        let minds = wanted.is_some_and(Wanted::is_watched)
            || self.all_copied
            || self.moving
            || self.copies.contains(hash, db, key);
        minds.then(|| KeyName {
            db,
            key: key.to_vec(),
        })
    }

    /// Whole databases go.
    pub(crate) fn note_flush(&mut self) {
        self.flushed = !self.is_idle();
    }

    /// An entry came to stand at a place.
    #[cold]
    pub(crate) fn came(&mut self, place: Place, entry: &Entry) {
        self.handled(place.hash, place.db, entry.key());
        if Awaited::of(entry).is_some() {
            self.ready(place.hash, place.db, entry.key());
        }
    }

    /// An entry left its place.
    #[cold]
    pub(crate) fn left(&mut self, place: Place, entry: &Entry) {
        self.handled(place.hash, place.db, entry.key());
        if Awaited::of(entry) == Some(Awaited::Stream) {
            self.ready(place.hash, place.db, entry.key());
        }
    }

    /// Changes an entry, perhaps into one of another type.
    #[cold]
    pub(crate) fn during_edit<R>(
        &mut self,
        place: Place,
        entry: &mut Entry,
        change: impl FnOnce(&mut Entry) -> R,
    ) -> R {
        let before = Awaited::of(entry);
        let result = change(entry);
        let after = Awaited::of(entry);
        self.handled(place.hash, place.db, entry.key());
        if before != after && (after.is_some() || before == Some(Awaited::Stream)) {
            self.ready(place.hash, place.db, entry.key());
        }
        result
    }
}

/// Adds a key that may have been the last one already: a command can lay hands on it often.
fn note(names: &mut Vec<KeyName>, name: KeyName) {
    if names.last() != Some(&name) {
        names.push(name);
    }
}

impl Keyspace {
    /// From now on, tells what happens to a key. Counted: as many calls of [`Keyspace::neglect`] end it.
    pub fn attend(&mut self, db: usize, key: &[u8], interest: Interest) {
        let hash = self.hasher.hash(key);
        self.signals.attention.attend(hash, db, key, interest);
    }

    /// Ends what [`Keyspace::attend`] began.
    pub fn neglect(&mut self, db: usize, key: &[u8], interest: Interest) {
        let hash = self.hasher.hash(key);
        self.signals.attention.neglect(hash, db, key, interest);
    }

    /// Whether a client has copies of keys that it does not name: then every key is of interest.
    pub fn attend_everything(&mut self, on: bool) {
        self.signals.all_copied = on;
    }

    /// Whether keys are being copied to another server, which has to hear of all that are touched.
    pub fn attend_moving(&mut self, on: bool) {
        self.signals.moving = on;
    }

    /// Whether whole databases went since the last call.
    pub fn take_flushed(&mut self) -> bool {
        core::mem::take(&mut self.signals.flushed)
    }

    /// Whether any client waits for anything.
    #[inline]
    #[must_use]
    pub fn is_attended(&self) -> bool {
        !self.signals.is_idle()
    }

    /// Whether [`Keyspace::next_ready`] has a key.
    #[must_use]
    pub fn has_ready(&self) -> bool {
        !self.signals.ready.is_empty()
    }

    /// The next key that may have something for those who are blocked on it, first signalled first. It may be
    /// signalled again from here on.
    pub fn next_ready(&mut self) -> Option<KeyName> {
        let name = self.signals.ready.pop_front()?;
        let hash = self.hasher.hash(&name.key);
        let attention = &mut self.signals.attention;
        if let Some(wanted) = attention.find_mut(hash, name.db, &name.key) {
            wanted.is_ready = false;
        }
        Some(name)
    }

    /// The watched and copied keys that were touched since the last call, perhaps some of them twice. Ask after every command,
    /// and say whether it changed anything.
    pub fn take_touched(&mut self, changed: bool) -> Vec<KeyName> {
        let signals = &mut self.signals;
        let handled = core::mem::take(&mut signals.handled);
        let mut touched = core::mem::take(&mut signals.touched);
        if changed {
            touched.extend(handled);
        }
        touched
    }

    /// The keys on their way to another server whose values are what they were, but something that goes with them was changed
    /// since the last call: the groups of a stream. Ask after every command, and say whether it changed anything.
    pub fn take_tended(&mut self, changed: bool) -> Vec<KeyName> {
        let tended = core::mem::take(&mut self.signals.tended);
        if changed { tended } else { Vec::new() }
    }

    /// Whether a client that waits for this kind of value finds one at a key. One that is past its time counts: the
    /// client's command deletes it, and replicas hear of that.
    #[must_use]
    pub fn holds(&self, db: usize, key: &[u8], awaited: Awaited) -> bool {
        let place = self.locate(Access::plain(db, UnixMillis(0)), key);
        self.entry(place).and_then(Awaited::of) == Some(awaited)
    }

    /// A blocked command may find something new at a key that was there before.
    pub(crate) fn signal(&mut self, hash: u64, db: usize, key: &[u8]) {
        if !self.signals.is_idle() {
            self.signals.ready(hash, db, key);
        }
    }

    /// All keys of some databases or slots go or come at once: as if each of them were touched. Say it before and
    /// after, because a key may exist in either state alone.
    pub(crate) fn signal_all(&mut self, among: impl Fn(usize, &[u8]) -> bool) {
        if !self.signals.copies.is_empty() {
            for name in self.signals.copies.names(&among) {
                let place = self.locate(Access::plain(name.db, UnixMillis(0)), &name.key);
                if place.exists() {
                    note(&mut self.signals.touched, name);
                }
            }
        }
        self.signal_waiting(among);
    }

    /// The same, where clients with copies are told of everything at once.
    pub(crate) fn signal_waiting(&mut self, among: impl Fn(usize, &[u8]) -> bool) {
        if self.signals.is_idle() {
            return;
        }
        for name in self.signals.attention.names(among) {
            let hash = self.hasher.hash(&name.key);
            let access = Access::plain(name.db, UnixMillis(0));
            let place = self.locate(access, &name.key);
            let Some(awaited) = self.entry(place).map(Awaited::of) else {
                continue;
            };
            self.signals.touched(hash, name.db, &name.key);
            if awaited.is_some() {
                self.signals.ready(hash, name.db, &name.key);
            }
        }
    }

    /// Takes over who waits for what from a keyspace whose place this one takes. Every key counts as touched.
    pub fn inherit_signals(&mut self, old: &mut Self) {
        old.signal_waiting(|_, _| true);
        old.signals.note_flush();
        let signals = core::mem::take(&mut old.signals);
        self.signals = Signals {
            attention: signals.attention.rehashed(&self.hasher),
            ..signals
        };
        self.signal_waiting(|_, _| true);
    }
}
