//! The *budget*: the limit on the resident memory of the process (`maxmemory-rss`).
//!
//! The keys may use a fixed share of the budget, the *data limit*. The rest is for the [`Pool`], and
//! for the *overhead*: the resident memory that no component counts, such as the program and
//! fragmentation. If resident memory grows further, the node takes these steps:
//!
//! | Share | Step |
//! | --- | --- |
//! | 88% | Release free pages, and defragment with a rising effort. |
//! | 96% | Slow the writers. The node is now *under pressure*. After a second, or at 97%, begin *relief*: shrink the largest consumers, or else lower the data limit. |
//! | 98% | Stop the writers, and after [`PATIENCE`] refuse those that need memory. |
//!
//! `services/budget.rs` applies the decisions of [`Budget`] to the other components. The manual's
//! page `internals/memory.md` specifies the whole account.

use shoal_config::budget::{DATA_PERCENT, data_share, extra_backlog};
use shoal_config::{Config, options};
use shoal_slots::{Instant, ReplOffset};

use super::command_room::GROWTH_MIN;
use super::defrag::Urgency;
use crate::data_plane::base::memory_times::{
    DEFRAG_PATIENCE, PATIENCE, POLL_INTERVAL, RETRY_TIME, ROUND_TIME, SETTLING_TIME,
};
use crate::data_plane::base::{
    Capacity, Consumer, MemoryGauge, MemoryStats, Pacer, Pool, pool_min,
};

/// The pool of a full node with little overhead.
const POOL_PERCENT: u64 = 9;
/// The share from which the node releases free pages, so that the pool's room is not resident
/// already, and defragments.
const HIGH_PERCENT: u64 = 88;
/// The share to which relief lowers resident memory, and up to which the data limit rises again.
const TARGET_PERCENT: u64 = 94;
const PRESSURE_PERCENT: u64 = 96;
/// The share from which relief does not wait. Stopping the writers does not stop all growth.
const URGENT_PERCENT: u64 = 97;
const EXHAUSTED_PERCENT: u64 = 98;
/// The share above which relief also closes clients that make progress. A single command may reach
/// [`EXHAUSTED_PERCENT`], so that alone must cost no connection.
const OVERRUN_PERCENT: u64 = 99;
/// The percentage of a core for defragmentation at [`HIGH_PERCENT`], and from [`TARGET_PERCENT`].
const DEFRAG_EFFORT: (u64, u64) = (25, 75);

/// The node's own account of its memory, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Account {
    pub(crate) keyspace: u64,
    /// The sum of all components.
    pub(crate) total: u64,
    /// The size that the replication backlog always has.
    pub(crate) backlog: u64,
    /// All input so far. Input can raise resident memory although `total` stays the same, because
    /// a new value may not fit into the space of the one that it replaces.
    pub(crate) input: u64,
    pub(crate) can_evict: bool,
    /// The part of `keyspace` that has a TTL, if the policy evicts no other keys.
    pub(crate) volatile: Option<u64>,
}

/// The counters that show cheaply whether the input of clients has changed the [`Account`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Activity {
    /// The number of changes to the dataset, or 0 if `bytes` shows all their effects.
    pub(crate) changes: u64,
    /// The bytes of the clients' buffers, of their output and of the keys, and all bytes so far of
    /// the input, the replication stream and the AOF.
    pub(crate) bytes: [u64; 6],
}

/// The large command or transaction that a replica applies next.
#[derive(Clone, Copy, Debug)]
struct Expectation {
    offset: ReplOffset,
    bytes: u64,
    since: Instant,
    /// The time until which it may wait for its bytes.
    until: Instant,
}

/// The budget, and the node's position within it.
#[derive(Default)]
pub(crate) struct Budget {
    pub(crate) pool: Pool,
    gauge: Option<Box<dyn MemoryGauge + Send>>,
    container: Option<u64>,
    /// The bytes of the machine's memory that `auto` stands for without a container.
    pub(crate) machine_share: Option<u64>,
    /// The budget in bytes, or zero for none.
    size: u64,
    /// The bytes that `repl-backlog-size auto` adds to the backlog, and so to the data limit.
    pub(crate) extra_backlog: u64,
    /// The last measurement, plus the copies that a replica is about to make.
    resident: u64,
    /// [`Account::input`] and [`Account::total`] at the last measurement.
    measured_at: (u64, u64),
    released: Option<Instant>,
    /// The overhead, without the free pages that the allocator can release.
    overhead: u64,
    /// The kernel's socket buffers that count as resident, and the time of their next measurement.
    sockets: (u64, Instant),
    /// The start of the current exhaustion.
    exhausted: Option<Instant>,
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
    /// The activity at the last check, if that followed a client's input and found ample room.
    pub(crate) checked: Option<Activity>,
    expected: Option<Expectation>,
    /// The data that no claim takes, because the policy is `volatile-*`.
    pinned: u64,
    /// The fragmentation at the last sample.
    waste: u64,
    /// The inactive memory that the allocator kept at the last release.
    metadata: u64,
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
        let size = size.or(self.machine_share).unwrap_or(0);
        self.extra_backlog = extra_backlog(config, size);
        if size != self.size {
            *self = Self {
                pool: core::mem::take(&mut self.pool),
                gauge: self.gauge.take(),
                container: self.container,
                machine_share: self.machine_share,
                size,
                extra_backlog: self.extra_backlog,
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
        data_share(self.size) + self.extra_backlog
    }

    /// Returns the size below which neither relief nor a claim takes the data.
    fn floor(&self) -> u64 {
        self.usual_data_limit() / 4
    }

    /// Returns the amount of memory that is not worth a costly step to free it.
    pub(crate) const fn tolerance(&self) -> u64 {
        self.size / 64
    }

    pub(crate) const fn sockets(&self) -> u64 {
        self.sockets.0
    }

    /// Returns the size to which one buffer can grow. It needs twice its size while it is moved,
    /// and its earlier allocations can stay resident.
    pub(crate) fn buffer_max(&self) -> u64 {
        (self.headroom() / 2)
            .min(self.size.saturating_sub(self.resident) / 3)
            .max(self.tolerance() / 4)
            .max(GROWTH_MIN)
    }

    /// Returns the bytes by which resident memory can grow before the budget is exhausted.
    pub(crate) const fn headroom(&self) -> u64 {
        self.share(EXHAUSTED_PERCENT).saturating_sub(self.resident)
    }

    /// Releases the allocator's free pages. The next measurement shows the effect.
    pub(crate) fn release_pages(&mut self) {
        if let Some(gauge) = &mut self.gauge {
            gauge.release();
        }
    }

    /// Returns the part of the clients' `buffers` that must not make `maxmemory` evict keys: all that
    /// exceeds the pool of a full node.
    pub(crate) const fn surplus_of(&self, buffers: u64) -> u64 {
        match self.size {
            0 => 0,
            _ => buffers.saturating_sub(self.share(POOL_PERCENT)),
        }
    }

    /// Returns whether a request of `len` bytes and its `copies` fit into what the keys can give.
    pub(crate) fn can_hold(&self, len: u64, copies: u64) -> bool {
        let limit = self.usual_data_limit();
        let unpinned = limit.saturating_sub(self.pinned) + self.pool.ceiling_when_full();
        self.size == 0 || len.saturating_mul(1 + copies) <= unpinned.min(limit - self.floor())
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
        // Some evictable keys must remain, or other writes would fail during a claim.
        self.pinned = account.volatile.map_or(0, |volatile| {
            (account.keyspace + account.backlog).saturating_sub(volatile) + self.size / 256
        });
        let mut stats = None;
        self.pool.resize(Some(self.capacity(account)));
        // A claim can begin the pressure, although no memory has changed.
        if is_stale || (self.room() == 0 && !self.is_under_pressure()) {
            stats = self.measure(account, now);
            self.pool.resize(Some(self.capacity(account)));
        }
        self.limit_keyspace(account);
        self.watched = None;
        stats
    }

    fn limit_keyspace(&mut self, account: Account) {
        let limit = (self.data_limit().unwrap_or(0)).saturating_sub(self.pool.claimed());
        self.keyspace_max = limit.max(self.floor()).saturating_sub(account.backlog);
    }

    fn capacity(&self, account: Account) -> Capacity {
        let (limit, data) = (self.usual_data_limit(), self.data(account));
        let evictable = (data.min(limit)).saturating_sub(self.floor().max(self.pinned));
        let base = self.share(POOL_PERCENT);
        let needed = data.max(limit) + self.overhead + base;
        let min = pool_min(self.share(POOL_PERCENT));
        let free = (self.share(EXHAUSTED_PERCENT)).saturating_sub(data + self.overhead);
        Capacity {
            base,
            unused: limit.saturating_sub(data),
            relieved: self.lowered.map_or(0, |it| limit.saturating_sub(it)),
            evictable: if account.can_evict { evictable } else { 0 },
            occupied: needed.saturating_sub(self.share(PRESSURE_PERCENT)),
            min: free.clamp(min / 2, min),
        }
    }

    /// Returns the size of the keys and the backlog, without the part beyond the data limit that
    /// still counts for the command that has created it.
    fn data(&self, account: Account) -> u64 {
        let data = account.keyspace + account.backlog;
        let beyond = data.saturating_sub(self.usual_data_limit());
        data - beyond.min(self.pool.held(Consumer::Command))
    }

    /// Returns the resident memory once the claims use their room. Evicted keys stay resident as
    /// fragmentation at first.
    fn committed(&self) -> u64 {
        self.resident + self.pool.earmarked()
    }

    /// Returns the bytes by which resident memory can grow without pressure.
    fn room(&self) -> u64 {
        (self.share(PRESSURE_PERCENT)).saturating_sub(self.committed())
    }

    fn measure(&mut self, account: Account, now: Instant) -> Option<MemoryStats> {
        self.measured_at = (account.input, account.total);
        self.measure_sockets(now);
        let promised = self.expected(now) + self.sockets();
        let rss = self.gauge.as_mut().map(|gauge| gauge.resident());
        self.resident = rss.unwrap_or(account.total) + promised;
        let uncounted = rss.map_or(0, |rss| self.uncounted(account, rss));
        let most = rss.map_or(0, |rss| self.uncounted(account, rss + self.reserved()));
        self.overhead = self.overhead.min(most);
        // Only a release shows whether growth is overhead or free pages.
        let has_grown = uncounted > self.overhead + self.tolerance();
        // A large allocation cannot reuse free pages, so the pool's room must fit beside them.
        let reach = (self.resident).saturating_add(self.pool.room(Consumer::Command));
        let is_tight = self.room() == 0 || reach > self.share(PRESSURE_PERCENT);
        let is_high = self.committed() >= self.share(HIGH_PERCENT);
        let is_due = self.released.is_none_or(|at| at + POLL_INTERVAL <= now);
        let mut stats = None;
        let is_wanted = self.room() == 0 || (has_grown && is_high);
        if (is_wanted && is_due) || (has_grown && is_tight) {
            self.released = Some(now);
            stats = self.gauge.as_mut().map(|gauge| gauge.release());
        }
        if let Some(stats) = stats {
            self.resident = stats.rss + promised;
            self.metadata = stats.resident.saturating_sub(stats.active);
            let most = self.uncounted(account, stats.rss + self.reserved());
            self.overhead = (self.overhead).clamp(self.uncounted(account, stats.rss), most);
        }
        self.exhausted = self.is_exhausted().then(|| self.exhausted.unwrap_or(now));
        if self.relieved.is_none() {
            self.pressed = now;
        }
        self.relieved = (self.room() == 0).then(|| self.relieved.unwrap_or(now));
        if let Some(spare) = self.share(TARGET_PERCENT).checked_sub(self.committed()) {
            let raised = account.keyspace + account.backlog + spare;
            let lowered = self.lowered.map(|it| it.max(raised));
            self.lowered = lowered.filter(|it| *it < self.share(DATA_PERCENT) + self.extra_backlog);
        }
        stats
    }

    /// Measures the socket buffers for which the container has no room beside the budget.
    fn measure_sockets(&mut self, now: Instant) {
        match (self.container, &mut self.gauge) {
            _ if now < self.sockets.1 => {}
            (Some(container), Some(gauge)) => {
                let beside = container.saturating_sub(self.size);
                let bytes = gauge.socket_buffers().saturating_sub(beside);
                self.sockets = (bytes, now + POLL_INTERVAL);
            }
            _ => self.sockets.0 = 0,
        }
    }

    /// Returns the part of the pool that may be held without being resident yet. It must not pass
    /// for a fall of the overhead.
    fn reserved(&self) -> u64 {
        use Consumer::{Aof, Command, Input, Output};
        [Input, Output, Aof, Command]
            .map(|it| self.pool.held(it))
            .iter()
            .sum()
    }

    fn uncounted(&self, account: Account, rss: u64) -> u64 {
        (rss + self.sockets()).saturating_sub(self.data(account) + self.pool.total())
    }

    const fn free_pages(&self, stats: MemoryStats) -> u64 {
        stats.resident.saturating_sub(stats.active + self.metadata)
    }

    /// Notices overhead in a sample of the allocator, which needs no release of free pages.
    pub(crate) fn sample_overhead(&mut self, account: Account, stats: MemoryStats) {
        if self.size > 0 && self.gauge.is_some() {
            let free_pages = self.free_pages(stats);
            let overhead = self.uncounted(account, stats.rss.saturating_sub(free_pages));
            self.overhead = self.overhead.max(overhead);
            self.waste = stats.active.saturating_sub(stats.allocated);
        }
    }

    /// Counts `bytes` as resident until the command at `offset` is applied, or has waited too long.
    pub(crate) fn promise(&mut self, offset: ReplOffset, bytes: u64, now: Instant) {
        if !self.expects(offset) {
            self.expected = Some(Expectation {
                offset,
                bytes: bytes.min(self.size),
                since: now,
                until: now + PATIENCE,
            });
        }
    }

    #[inline]
    pub(crate) fn expects(&self, offset: ReplOffset) -> bool {
        self.expected.is_some_and(|it| it.offset == offset)
    }

    /// Prolongs a replica's wait if the command fits into the budget only once defragmentation or
    /// the disk has freed `returning` bytes.
    pub(crate) fn prolong_expectation(&mut self, returning: u64, now: Instant) {
        let is_decisive = self.is_exhausted() && self.resident < self.size + returning;
        let is_worthwhile = is_decisive && returning > self.tolerance();
        if let Some(it) = self.expected.as_mut().filter(|_| is_worthwhile) {
            it.until = (now + PATIENCE).min(it.since + DEFRAG_PATIENCE);
        }
    }

    /// Returns the bytes that a replicated command may allocate without a [promise](Self::promise).
    #[inline]
    pub(crate) fn replicated_room(&self) -> usize {
        match self.size {
            0 => usize::MAX,
            size => usize::try_from(size.saturating_sub(self.resident) / 4 + (1 << 20))
                .unwrap_or(usize::MAX),
        }
    }

    pub(crate) const fn end_expectation(&mut self) {
        if self.expected.take().is_some() {
            // The next check must measure again, because `resident` includes the promise.
            (self.measured_at, self.watched) = ((0, 0), None);
        }
    }

    /// Returns the bytes for which a replica waits.
    pub(crate) fn expected(&self, now: Instant) -> u64 {
        let expected = self.expected.filter(|it| now < it.until);
        expected.map_or(0, |it| it.bytes)
    }

    /// Returns the bytes by which the data exceeds the usual data limit.
    pub(crate) fn overshoot(&self, account: Account) -> u64 {
        (account.keyspace + account.backlog).saturating_sub(self.usual_data_limit())
    }

    /// Returns the size to which one value of a cache may grow, so that other keys remain.
    pub(crate) fn value_max(&self) -> u64 {
        self.usual_data_limit() / 4 * 3
    }

    /// Returns the temporary memory that a command may use even if the pool is empty. Only one
    /// command runs at a time, so it can have the end of the budget, where writes are refused.
    pub(crate) fn temporary_min(&self) -> u64 {
        let free = self.size.saturating_sub(self.resident);
        self.share(100 - EXHAUSTED_PERCENT)
            .min(free / 2)
            .max(1 << 20)
    }

    /// Returns the bytes by which resident memory is below the budget.
    pub(crate) const fn free(&self) -> u64 {
        self.size.saturating_sub(self.resident)
    }

    /// Returns the part of the headroom that a command may use. Resident memory can have grown by an
    /// eighth of the free memory since its last measurement.
    pub(crate) fn command_headroom(&self) -> u64 {
        self.headroom().min(self.free() / 8 * 7)
    }

    /// Returns the part of the headroom that new data may take. The rest is for the replicas, which
    /// must store the same data, but may have more overhead.
    pub(crate) fn data_headroom(&self) -> u64 {
        let without_pressure = self.share(PRESSURE_PERCENT).saturating_sub(self.resident);
        without_pressure.max(self.headroom() / 4 * 3)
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

    /// Returns whether there is no budget, or the node is far from all of its limits.
    #[inline]
    pub(crate) fn is_relaxed(&self) -> bool {
        self.size == 0
            || (self.resident < self.share(HIGH_PERCENT)
                && self.pool.total() <= self.tolerance()
                && self.pool.claimed() == 0
                && !self.is_under_pressure())
    }

    /// Returns whether only a few small commands have run since [`Self::checked`].
    #[inline]
    pub(crate) fn has_checked(&self, now: Activity) -> bool {
        self.checked.is_some_and(|then| {
            let moved = (0..now.bytes.len()).map(|it| now.bytes[it].abs_diff(then.bytes[it]));
            now.changes == then.changes && moved.sum::<u64>() < self.size / 16384
        })
    }

    pub(crate) fn watched_database(&self) -> Option<usize> {
        self.watched.map(|(db, _)| db)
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

    /// Returns whether the node is under pressure, but would not be without `waste` bytes.
    pub(crate) fn is_pressed_by(&self, waste: u64) -> bool {
        self.is_under_pressure()
            && waste > self.tolerance()
            && self.committed() < self.share(PRESSURE_PERCENT) + waste
    }

    /// Returns whether `waste` bytes would leave no pool, if the keys grew to the data limit.
    pub(crate) fn is_cramped_by(&self, waste: u64) -> bool {
        let full = self.resident + self.pool.unused();
        waste > 2 * self.tolerance()
            && (self.share(TARGET_PERCENT)..self.share(PRESSURE_PERCENT) + waste).contains(&full)
            && self.size > 0
    }

    /// Returns whether the current pressure has lasted for long.
    pub(crate) fn is_lasting(&self, now: Instant) -> bool {
        now.since(self.pressed) >= PATIENCE
    }

    /// Returns whether the writes that need memory must be refused under any policy.
    pub(crate) fn refuses_writes(&self, now: Instant) -> bool {
        (self.exhausted).is_some_and(|since| now.since(since) >= PATIENCE)
    }

    /// Returns whether waiting no longer bounds the memory, of which clients hold `buffers`.
    pub(crate) fn is_overrun(&self, buffers: u64, now: Instant) -> bool {
        let min = pool_min(self.share(POOL_PERCENT));
        let max = match self.refuses_writes(now) {
            true => EXHAUSTED_PERCENT,
            false => OVERRUN_PERCENT,
        };
        self.resident > self.share(max) + self.expected(now)
            || (buffers > min && self.pool.capacity().is_some_and(|it| buffers > it))
    }

    /// Returns whether no write that needs memory may run.
    pub(crate) const fn is_exhausted(&self) -> bool {
        self.resident > self.share(EXHAUSTED_PERCENT)
    }

    /// Returns how much the budget needs defragmentation, given a sample of the allocator. A node
    /// that `replays` writes cannot refuse them, so it keeps the whole data limit usable.
    pub(crate) fn urgency(&self, stats: MemoryStats, replays: bool) -> Option<Urgency> {
        let free_pages = self.free_pages(stats);
        let mut occupied = self.committed().max(stats.rss).saturating_sub(free_pages);
        if replays && self.waste > 2 * self.tolerance() {
            occupied += self.pool.unused();
        }
        let above = (occupied.checked_sub(self.share(HIGH_PERCENT))).filter(|_| self.size > 0)?;
        let span = self.share(TARGET_PERCENT - HIGH_PERCENT).max(1);
        let (least, most) = DEFRAG_EFFORT;
        let effort = least + (most - least) * above.min(span) / span;
        let waste_min = self.size / 128;
        Some(Urgency { effort, waste_min })
    }

    /// Returns whether writes must wait now. `can_help` is whether waiting can free any memory.
    pub(crate) fn pace_writers(&mut self, can_help: bool, now: Instant) -> bool {
        if self.is_under_pressure() && can_help {
            let awaits_room = self.expected(now) > 0;
            return self.pacer.pace(self.resident, self.size, RETRY_TIME, now) || awaits_room;
        }
        self.pacer.skip(self.resident);
        false
    }

    /// Returns the bytes that relief must free, if it is due.
    pub(crate) fn relief(&self, now: Instant) -> Option<u64> {
        let is_due = now.since(self.relieved?) >= ROUND_TIME;
        let excess = self.committed().checked_sub(self.share(TARGET_PERCENT));
        let is_urgent = self.resident >= self.share(URGENT_PERCENT);
        excess.filter(|_| is_due || is_urgent)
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
        let used = account.keyspace + account.backlog + self.pool.claimed();
        let limit = used.saturating_sub(bytes).max(self.floor());
        self.lowered = Some(self.lowered.map_or(limit, |it| it.min(limit)));
        self.limit_keyspace(account);
    }

    /// Returns the time of the next measurement under pressure, or the end of the writers' wait.
    #[inline]
    pub(crate) fn due(&self) -> Option<Instant> {
        let poll = self.relieved.and(self.released)? + POLL_INTERVAL;
        Some(self.pacer.due().map_or(poll, |due| due.min(poll)))
    }
}
