//! Which keys are used the most: `HOTKEYS`.
//!
//! Redis 8.6 and Valkey 9.2 have one command each of this name. Redis looks for a while at what keys cost in time and traffic, when it is
//! told to (`HOTKEYS START`). Valkey always knows which keys were used the most lately (`hotkey-top-k`). Both can be asked here: `HOTKEYS
//! GET` answers as Redis while there is a session or what is left of it, and as Valkey otherwise.
//!
//! Only samples are looked at. The loop over an input asks once, for all requests that it found together, whether the next
//! sample is among them; so the others cost what they always do.

pub(crate) mod command;
mod top;

use core::time::Duration;

use rand_core::Rng;
use shoal_config::{Config, options};
use shoal_keyspace::Keyspace;
use shoal_slots::{Instant, Now, Slot, SlotSet};

use super::Stats;
use super::timing::Timing;
use crate::data_plane::ProcessFacts;
use top::Top;

/// How many counters there are for each key that is to be shown: the more, the better those at the end are known.
const COUNTERS_PER_KEY: usize = 8;

/// `hotkey-*`.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct Wanted {
    /// How many keys are to be known; 0: nothing is counted.
    keys: usize,
    /// One command in so many is looked at.
    every: u64,
    /// For how long it is counted before it is shown.
    window: Duration,
}

impl Wanted {
    pub(crate) fn of(config: &Config) -> Self {
        let percent = config.read(options::HOTKEY_SAMPLING_PERCENTAGE).max(1);
        Self {
            keys: config.read(options::HOTKEY_TOP_K),
            every: (100 / percent).max(1),
            window: config.read(options::HOTKEY_WINDOW_SECONDS),
        }
    }
}

/// A command that was looked at.
#[derive(Debug, Default)]
pub(crate) struct Sample {
    /// The keys of the command, each with its database.
    pub(crate) keys: Vec<(usize, Vec<u8>)>,
    pub(crate) nanos: u64,
    /// Its request and its reply.
    pub(crate) bytes: u64,
}

/// What all commands cost since the start.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Totals {
    pub(crate) command_nanos: u64,
    pub(crate) net_bytes: u64,
    pub(crate) cpu_user: Duration,
    pub(crate) cpu_sys: Duration,
}

impl Totals {
    pub(crate) const fn of(timing: &Timing, stats: &Stats, process: &ProcessFacts) -> Self {
        Self {
            command_nanos: timing.turns().command_nanos,
            net_bytes: stats.net_input + stats.net_output,
            cpu_user: process.cpu_user,
            cpu_sys: process.cpu_sys,
        }
    }
}

/// Which commands are looked at. The gaps are random, or it could always be the same one of a program that repeats itself.
#[derive(Debug)]
struct Sampler {
    every: u64,
    /// How many commands there will have been before the next one.
    next: u64,
}

impl Sampler {
    const fn new(every: u64) -> Self {
        Self { every, next: 0 }
    }

    /// A command was looked at, and now there have been so many. Whether it was for this sampler; if so, it wants another one.
    fn takes(&mut self, executed: u64, rng: &mut impl Rng) -> bool {
        let taken = self.next < executed;
        if taken {
            self.next = executed + rng.next_u64() % (2 * self.every - 1);
        }
        taken
    }
}

/// The keys that were used the most, window by window.
#[derive(Debug)]
struct Window {
    wanted: Wanted,
    sampler: Sampler,
    since: Instant,
    top: Top,
    /// What the last whole window found.
    last: Vec<HotKey>,
}

#[derive(Clone, Debug)]
struct HotKey {
    db: usize,
    key: Vec<u8>,
    per_second: u64,
}

impl Window {
    fn new(wanted: Wanted, now: Instant) -> Self {
        Self {
            wanted,
            sampler: Sampler::new(wanted.every),
            since: now,
            top: Top::new(wanted.keys.saturating_mul(COUNTERS_PER_KEY)),
            last: Vec::new(),
        }
    }

    /// Begins the next window if it is time.
    fn pass_time(&mut self, now: Instant) {
        let length = now.since(self.since);
        if length < self.wanted.window {
            return;
        }
        let micros = u64::try_from(length.as_micros()).unwrap_or(u64::MAX).max(1);
        let scale = self.wanted.every.saturating_mul(1_000_000);
        let hot = self
            .top
            .iter()
            .take(self.wanted.keys)
            .map(|counter| HotKey {
                db: counter.db,
                key: counter.key.clone(),
                per_second: counter.weight().saturating_mul(scale).div_ceil(micros),
            });
        let last = hot.collect();
        *self = Self {
            last,
            ..Self::new(self.wanted, now)
        };
    }
}

/// What `HOTKEYS START` asked for, and what was found.
#[derive(Debug)]
struct HotKeySession {
    began: Now,
    /// When it ends by itself.
    until: Option<Instant>,
    /// When it ended, and what all commands had cost by then.
    end: Option<(Instant, Totals)>,
    sampler: Sampler,
    /// How many keys are shown.
    count: usize,
    /// The only slots that are looked at.
    slots: Option<SlotSet>,
    by_nanos: Option<Top>,
    by_bytes: Option<Top>,
    /// What all commands had cost when it began.
    before: Totals,
    /// What samples in the slots cost.
    sampled: Totals,
}

impl HotKeySession {
    fn add(&mut self, sample: &Sample, keyspace: &Keyspace) {
        let slots = &self.slots;
        let looked_at = |(_, key): &&(usize, Vec<u8>)| {
            let slots = slots.as_ref();
            slots.is_none_or(|slots| slots.contains(Slot::of_key(key)))
        };
        let keys: Vec<_> = sample.keys.iter().filter(looked_at).collect();
        if keys.is_empty() {
            return;
        }
        self.sampled.command_nanos += sample.nanos;
        self.sampled.net_bytes += sample.bytes;
        let share = keys.len() as u64;
        for (top, weight) in [
            (&mut self.by_nanos, sample.nanos / share),
            (&mut self.by_bytes, sample.bytes / share),
        ] {
            let Some(top) = top else { continue };
            for (db, key) in &keys {
                top.add(hash(keyspace, *db, key), *db, key, weight);
            }
        }
    }
}

/// Everything about keys that are used the most.
#[derive(Debug)]
pub(crate) struct HotKeys {
    /// How many commands there will have been before one is looked at.
    next: u64,
    window: Option<Box<Window>>,
    session: Option<Box<HotKeySession>>,
}

impl HotKeys {
    pub(crate) fn new(wanted: Wanted, now: Instant) -> Self {
        let mut hot_keys = Self {
            next: u64::MAX,
            window: None,
            session: None,
        };
        hot_keys.follow(wanted, now);
        hot_keys
    }

    /// The options may have changed.
    pub(crate) fn follow(&mut self, wanted: Wanted, now: Instant) {
        let known = self.window.as_ref().map(|window| window.wanted);
        if known != Some(wanted) {
            let counts = wanted.keys > 0;
            self.window = counts.then(|| Box::new(Window::new(wanted, now)));
            self.draw_next();
        }
    }

    /// Whether the next of so many commands is to be looked at.
    #[inline]
    pub(crate) const fn wants(&self, executed: u64) -> bool {
        self.next <= executed
    }

    /// How many of the next commands are executed before one is to be looked at.
    pub(crate) const fn distance(&self, executed: u64) -> u64 {
        self.next.saturating_sub(executed)
    }

    /// A command was looked at; now there have been so many.
    pub(crate) fn add(
        &mut self,
        sample: &Sample,
        executed: u64,
        keyspace: &Keyspace,
        rng: &mut impl Rng,
    ) {
        if let Some(window) = &mut self.window
            && window.sampler.takes(executed, rng)
        {
            for (db, key) in &sample.keys {
                let hash = hash(keyspace, *db, key);
                window.top.add(hash, *db, key, 1);
            }
        }
        if let Some(session) = self.session.as_mut().filter(|it| it.end.is_none())
            && session.sampler.takes(executed, rng)
        {
            session.add(sample, keyspace);
        }
        self.draw_next();
    }

    /// The commands are counted from the beginning.
    pub(crate) fn count_anew(&mut self) {
        if let Some(window) = &mut self.window {
            window.sampler.next = 0;
        }
        if let Some(session) = &mut self.session {
            session.sampler.next = 0;
        }
        self.draw_next();
    }

    /// Ends what is over. Called by the cron, and before anything is shown.
    pub(crate) fn pass_time(&mut self, now: Instant, totals: Totals) {
        if let Some(window) = &mut self.window {
            window.pass_time(now);
        }
        if let Some(session) = &mut self.session
            && session.end.is_none()
            && session.until.is_some_and(|until| until <= now)
        {
            session.end = Some((now, totals));
        }
        self.draw_next();
    }

    fn draw_next(&mut self) {
        let window = self.window.as_ref().map(|window| window.sampler.next);
        let session = self.session.as_ref().filter(|it| it.end.is_none());
        let session = session.map(|session| session.sampler.next);
        self.next = window.into_iter().chain(session).min().unwrap_or(u64::MAX);
    }
}

/// Tells a key in a database from all others.
fn hash(keyspace: &Keyspace, db: usize, key: &[u8]) -> u64 {
    keyspace.know(key).hash() ^ db as u64
}
