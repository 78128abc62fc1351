//! The *budget*: the limit on the resident memory of the process (`maxmemory-rss`).
//!
//! The keys may use a fixed share of the budget, the *data limit*. The rest absorbs fragmentation
//! and buffers. If resident memory grows further, the node takes these steps:
//!
//! | Share | Step |
//! | --- | --- |
//! | 88% | Defragment harder. |
//! | 94% | Release free pages, and slow the writers. The node is now *under pressure*. |
//! | 96%, or after a second of pressure | *Relief*: close the largest clients, or else lower the data limit. |
//! | 98% | Refuse the writes that need memory. |
//!
//! `services/budget.rs` applies the decisions of [`Budget`] to the other components.

use core::time::Duration;

use shoal_config::{Config, options};
use shoal_slots::{Instant, ReplOffset};

use super::defrag::Urgency;
use crate::data_plane::base::{Capacity, MemoryGauge, MemoryStats, Pacer, Pool};

const DATA_PERCENT: u64 = 85;
/// The part of the data's share that is left to the program and its threads.
const PROGRAM_BYTES: u64 = 16 << 20;
/// The shares from which defragmentation gets more CPU time, each with its percentage of a core.
const DEFRAG_EFFORTS: [(u64, u64); 3] = [(94, 75), (91, 50), (88, 25)];
/// The share that relief aims for.
const RELIEVED_PERCENT: u64 = 92;
const PRESSURE_PERCENT: u64 = 94;
const URGENT_PERCENT: u64 = 96;
const EXHAUSTED_PERCENT: u64 = 98;

/// The interval at which a node under pressure releases free pages and measures its memory.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const RELIEF_INTERVAL: Duration = Duration::from_secs(1);
/// The time that the allocator gets to return the memory of one relief, before keys pay for more.
const SETTLING_TIME: Duration = Duration::from_millis(100);
/// Pressure that lasts this long has outlasted two reliefs, and may not end soon.
const LASTING_TIME: Duration = Duration::from_secs(3);
/// The longest time for which pressure delays the next write.
const WAIT_MAX: Duration = Duration::from_millis(250);

/// The node's own account of its memory, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Account {
    pub(crate) keyspace: u64,
    /// The sum of all components.
    pub(crate) total: u64,
    /// The size that the replication backlog always has.
    pub(crate) backlog: u64,
    /// The received part of large requests.
    pub(crate) uploads: u64,
    /// The number of copies that the replication stream and the AOF make of a request.
    pub(crate) copies: u64,
    /// All input so far. Input can raise resident memory although `total` stays the same, because
    /// a new value may not fit into the space of the one that it replaces.
    pub(crate) input: u64,
    pub(crate) can_evict: bool,
}

/// The budget, and the node's position within it.
#[derive(Default)]
pub(crate) struct Budget {
    pub(crate) pool: Pool,
    gauge: Option<Box<dyn MemoryGauge + Send>>,
    container: Option<u64>,
    /// The budget in bytes, or zero for none.
    size: u64,
    /// The last measurement, plus the copies that the current uploads are going to need.
    resident: u64,
    /// [`Account::input`] and [`Account::total`] at the last measurement.
    measured_at: (u64, u64),
    released: Option<Instant>,
    /// The start of the last pressure.
    pressed: Instant,
    /// The time of the last relief, or else the start of the pressure. `None` without pressure.
    relieved: Option<Instant>,
    /// The data limit that relief has set.
    lowered: Option<u64>,
    /// The size that the keyspace may have now.
    keyspace_max: u64,
    /// A database, and the size above which a write to it must check the budget.
    watched: Option<(usize, u64)>,
    /// The large command that a replica applies next: its offset, the bytes that it needs, and the
    /// time until which it may wait for them.
    expected: Option<(ReplOffset, u64, Instant)>,
    pacer: Pacer,
}

impl Budget {
    pub(crate) fn set_gauge(&mut self, gauge: Box<dyn MemoryGauge + Send>) {
        self.gauge = Some(gauge);
    }

    /// Sets the container's limit. Returns `true` if it has changed.
    pub(crate) fn set_container(&mut self, limit: Option<u64>) -> bool {
        core::mem::replace(&mut self.container, limit) != limit
    }

    pub(crate) fn reconfigure(&mut self, config: &Config) {
        let size = config.read(options::MAXMEMORY_RSS).or(self.container);
        let size = size.unwrap_or(0);
        if size != self.size {
            *self = Self {
                pool: core::mem::take(&mut self.pool),
                gauge: self.gauge.take(),
                container: self.container,
                size,
                ..Self::default()
            };
            self.keyspace_max = self.data_limit().unwrap_or(0);
            self.pool.resize(None);
        }
    }

    /// Returns a warning if the options let the process exceed its container, or leave no room for
    /// `maxmemory`.
    pub(crate) fn warning(&self, maxmemory: u64) -> Option<String> {
        let (size, data) = (self.size, self.data_limit().unwrap_or(u64::MAX));
        match self.container {
            Some(limit) if size > limit || (size == 0 && !(1..=limit / 4 * 3).contains(&maxmemory)) => {
                Some(format!(
                    "WARNING: The cgroup memory limit is {} MiB, and the options allow more. The \
                     kernel will kill this process if it reaches the limit. Set 'maxmemory-rss auto'.",
                    limit >> 20
                ))
            }
            _ => (maxmemory > data).then(|| {
                format!(
                    "WARNING: 'maxmemory' is {} MiB, but 'maxmemory-rss' leaves only {} MiB for data. \
                     The lower limit applies.",
                    maxmemory >> 20,
                    data >> 20
                )
            }),
        }
    }

    /// Returns the budget in bytes, or zero if there is none.
    #[inline]
    pub(crate) const fn size(&self) -> u64 {
        self.size
    }

    const fn share(&self, percent: u64) -> u64 {
        self.size / 100 * percent
    }

    /// Returns the bytes that the keys and the replication backlog may use.
    pub(crate) fn data_limit(&self) -> Option<u64> {
        let limit = self.usual_data_limit();
        (self.size > 0).then(|| self.lowered.unwrap_or(limit).min(limit).max(1))
    }

    fn usual_data_limit(&self) -> u64 {
        self.share(DATA_PERCENT)
            .saturating_sub(PROGRAM_BYTES.min(self.size / 4))
    }

    /// Returns the bytes that one consumer, such as the replicas, may buffer. The result depends on
    /// the data alone, so that other buffers cannot get a healthy replica disconnected.
    pub(crate) fn allowance(&self, keyspace: u64) -> Option<u64> {
        let free = self.data_limit()?.saturating_sub(keyspace);
        Some(self.size / 16 + free / 2)
    }

    /// Returns the size to which one buffer can grow. It needs twice its size while it is moved.
    pub(crate) fn buffer_max(&self) -> u64 {
        (self.size - self.resident.min(self.share(PRESSURE_PERCENT))) / 2
    }

    /// Returns the part of the clients' `buffers` that must not make `maxmemory` evict keys: all that
    /// exceeds the pool of a full node.
    pub(crate) const fn surplus_of(&self, buffers: u64) -> u64 {
        match self.size {
            0 => 0,
            _ => buffers.saturating_sub(self.share(PRESSURE_PERCENT - DATA_PERCENT)),
        }
    }

    /// Returns whether a request of `len` bytes and its `copies` fit into three quarters of the
    /// data limit. A larger one could evict every key and still fail.
    pub(crate) fn can_hold(&self, len: u64, copies: u64) -> bool {
        self.size == 0 || len.saturating_mul(1 + copies) <= self.usual_data_limit() / 4 * 3
    }

    /// Measures the resident memory if it can have changed much, or if `is_forced`. Returns the
    /// allocator's statistics if it has released free pages.
    pub(crate) fn update(
        &mut self,
        account: Account,
        is_forced: bool,
        now: Instant,
    ) -> Option<MemoryStats> {
        let ((input, total), room) = (self.measured_at, self.room());
        let change = account.input.abs_diff(input) + account.total.abs_diff(total);
        let is_stale = is_forced || change >= (room / 8).max(self.size / 16384);
        let stats = is_stale.then(|| self.measure(account, now)).flatten();
        let taken = account.backlog + self.pool.claimed();
        self.keyspace_max = self.data_limit().unwrap_or(0).saturating_sub(taken);
        self.watched = None;
        self.pool.resize(Some(self.capacity(account)));
        stats
    }

    fn capacity(&self, account: Account) -> Capacity {
        let (limit, data) = (self.usual_data_limit(), account.keyspace + account.backlog);
        let evictable = data.min(limit).saturating_sub(limit / 4);
        Capacity {
            base: self.share(PRESSURE_PERCENT - DATA_PERCENT),
            unused: limit.saturating_sub(data),
            evictable: if account.can_evict { evictable } else { 0 },
        }
    }

    /// Returns the bytes by which resident memory can grow without pressure.
    const fn room(&self) -> u64 {
        self.share(PRESSURE_PERCENT).saturating_sub(self.resident)
    }

    fn measure(&mut self, account: Account, now: Instant) -> Option<MemoryStats> {
        self.measured_at = (account.input, account.total);
        let promised = account.uploads * account.copies + self.expected(now);
        let resident = self.gauge.as_mut().map(|gauge| gauge.resident());
        self.resident = resident.unwrap_or(account.total) + promised;
        let mut stats = None;
        if self.room() == 0 && self.released.is_none_or(|at| at + POLL_INTERVAL <= now) {
            self.released = Some(now);
            stats = self.gauge.as_mut().map(|gauge| gauge.release());
            self.resident = stats.map_or(self.resident, |it| it.rss + promised);
        }
        if self.relieved.is_none() {
            self.pressed = now;
        }
        self.relieved = (self.room() == 0).then(|| self.relieved.unwrap_or(now));
        if let Some(spare) = self.share(RELIEVED_PERCENT).checked_sub(self.resident) {
            let raised = account.keyspace + account.backlog + spare;
            let lowered = self.lowered.map(|it| it.max(raised));
            self.lowered = lowered.filter(|it| *it < self.share(DATA_PERCENT));
        }
        stats
    }

    /// Counts `bytes` as resident until the command at `offset` is applied, or has waited too long.
    pub(crate) fn promise(&mut self, offset: ReplOffset, bytes: u64, now: Instant) {
        if self.expected.is_none_or(|(known, ..)| known != offset) {
            self.expected = Some((offset, bytes, now + LASTING_TIME));
        }
    }

    pub(crate) const fn end_expectation(&mut self) {
        self.expected = None;
    }

    fn expected(&self, now: Instant) -> u64 {
        let expected = self.expected.filter(|(.., until)| now < *until);
        expected.map_or(0, |(_, bytes, _)| bytes)
    }

    /// Returns the bytes by which the keyspace is too large.
    pub(crate) const fn excess(&self, keyspace: u64) -> u64 {
        match self.size {
            0 => 0,
            _ => keyspace.saturating_sub(self.keyspace_max),
        }
    }

    /// Returns whether a write that has left database `db` at `len` bytes must check the budget.
    /// Adding up all databases would slow every write.
    #[inline]
    pub(crate) fn needs_check(&self, db: usize, len: u64) -> bool {
        self.watched.is_none_or(|(it, max)| it != db || len > max)
    }

    /// Lets database `db`, which has `len` bytes, grow a little without a check.
    pub(crate) fn watch(&mut self, db: usize, len: u64, keyspace: u64) {
        let room = self.keyspace_max.checked_sub(keyspace);
        self.watched = room.map(|room| (db, len + room.min(self.room() / 8)));
    }

    #[inline]
    pub(crate) const fn is_under_pressure(&self) -> bool {
        self.relieved.is_some()
    }

    /// Returns whether the current pressure has lasted for long.
    pub(crate) fn is_lasting(&self, now: Instant) -> bool {
        now.since(self.pressed) >= LASTING_TIME
    }

    /// Returns whether the writes that need memory must be refused under any policy.
    pub(crate) const fn is_exhausted(&self) -> bool {
        self.resident > self.share(EXHAUSTED_PERCENT)
    }

    /// Returns how much the budget needs defragmentation, given a sample of the allocator.
    pub(crate) fn urgency(&self, stats: MemoryStats) -> Option<Urgency> {
        let free_pages = stats.resident.saturating_sub(stats.active);
        let occupied = self.resident.max(stats.rss).saturating_sub(free_pages);
        let applies = |(share, _): &(u64, u64)| self.size > 0 && occupied >= self.share(*share);
        let (_, effort) = DEFRAG_EFFORTS.into_iter().find(applies)?;
        let waste_min = self.size / 128;
        Some(Urgency { effort, waste_min })
    }

    /// Returns whether writes must wait now. `can_help` is whether waiting can free any memory.
    pub(crate) fn pace_writers(&mut self, can_help: bool, now: Instant) -> bool {
        if self.is_under_pressure() && can_help {
            let has_no_room = self.is_exhausted() && self.expected(now) > 0;
            return self.pacer.pace(self.resident, self.size, WAIT_MAX, now) || has_no_room;
        }
        self.pacer.skip(self.resident);
        false
    }

    /// Returns the bytes that relief must free, if it is due.
    pub(crate) fn relief(&self, now: Instant) -> Option<u64> {
        let is_urgent = self.resident > self.share(URGENT_PERCENT);
        let is_due = now.since(self.relieved?) >= RELIEF_INTERVAL;
        (is_due || is_urgent).then(|| self.resident - self.share(RELIEVED_PERCENT))
    }

    /// Returns whether resident memory has had the time to show the effect of the last relief.
    pub(crate) fn has_settled(&self, now: Instant) -> bool {
        self.relieved
            .is_some_and(|at| now.since(at) >= SETTLING_TIME)
    }

    pub(crate) const fn note_relief(&mut self, now: Instant) {
        self.relieved = Some(now);
    }

    /// Lowers the data limit to `bytes` less than the data, until resident memory has fallen. One
    /// step is at most 1/16 of the budget, because the excess may be about to disappear.
    pub(crate) fn lower_data_limit(&mut self, account: Account, bytes: u64) {
        let bytes = bytes.min(self.size / 16);
        let limit = (account.keyspace + account.backlog).saturating_sub(bytes);
        self.lowered = Some(self.lowered.map_or(limit, |it| it.min(limit)));
        self.keyspace_max = self.keyspace_max.min(limit.saturating_sub(account.backlog));
    }

    /// Returns the time of the next measurement under pressure, or the end of the writers' wait.
    #[inline]
    pub(crate) fn due(&self) -> Option<Instant> {
        let poll = self.relieved.and(self.released)? + POLL_INTERVAL;
        Some(self.pacer.due().map_or(poll, |due| due.min(poll)))
    }
}
