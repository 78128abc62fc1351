//! The state that all sessions share.

use core::ops::Range;
use core::time::Duration;
use std::collections::BTreeSet;

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg32;
use shoal_slots::{Instant, SlotSet};

use crate::admission::Admission;
use crate::class::Class;
use crate::cluster::{Discovery, NodeIndex, Topology};
use crate::config::ALLOWANCE_MAX;
use crate::id::{ClientId, LinkId};
use crate::link::{Lane, Links, Owner, Turns, UnansweredWrites};
use crate::output::Outbox;
use crate::scripts::Scripts;
use crate::stats::Totals;
use crate::{Config, Output, Stats};

/// The time for which the first replies of a pipeline may wait for the others, so that the client
/// gets them in one write.
const FLUSH_DELAY: Duration = Duration::from_millis(20);
/// The maximum number of log lines about clients between two sweeps.
pub(crate) const NOTICES_MAX: u32 = 10;
const SHARED_LINKS_RESERVE: usize = 128;
/// The unsent output from which a client gets no further replies until it has read some.
pub(crate) const OUTPUT_MAX: usize = 64 << 10;
pub(crate) const ALLOWANCE_MIN: usize = 512;
const REPLY_ALLOWANCE_MIN: usize = 4 << 10;
/// The interval at which a proxy under pressure measures the progress of its clients.
const TICK: Duration = Duration::from_millis(100);
/// The ticks without progress after which a client can be closed.
pub(crate) const PATIENCE_TICKS: u32 = 30;
pub(crate) const PATIENCE: Duration = TICK.saturating_mul(PATIENCE_TICKS);

pub(crate) struct Context {
    pub(crate) config: Config,
    /// The result of [`Config::streamed_sizes`], which every request needs.
    pub(crate) streamed_sizes: Range<usize>,
    pub(crate) now: Instant,
    pub(crate) random: Pcg32,
    /// The number after which client IDs start. It is random, so that the proxies behind a load
    /// balancer give out different IDs, and small enough for a JavaScript number.
    pub(crate) id_base: u64,
    pub(crate) classes: Vec<Class>,
    pub(crate) topology: Topology,
    pub(crate) discovery: Discovery,
    pub(crate) links: Links,
    pub(crate) turns: Turns,
    pub(crate) unanswered: UnansweredWrites,
    pub(crate) scripts: Scripts,
    pub(crate) outbox: Outbox,
    stats: Stats,
    /// The total of requests with an unknown name or a wrong number of arguments.
    pub(crate) invalid_commands: u64,
    /// The [totals](Self::totals) at the last `CONFIG RESETSTAT`.
    pub(crate) totals_at_reset: Totals,
    /// The memory of all sessions.
    pub(crate) client_memory: usize,
    pub(crate) admission: Admission,
    pub(crate) pressure: Pressure,
    /// Set under [`Pressure::Tight`], and until the first tick after it.
    pub(crate) tick_at: Option<Instant>,
    /// The sessions that wait, by the time at which they try again.
    pub(crate) waiting: BTreeSet<(Instant, ClientId)>,
    /// The sessions whose output waits for further replies, and the time at which it is written.
    pub(crate) unflushed: Vec<ClientId>,
    pub(crate) flush_at: Option<Instant>,
    /// Scratch space for the slots of an attempt. Empty between attempts.
    pub(crate) slots_seen: SlotSet,
    /// The *stamp* of the latest change of any session's profile. A link may carry a session's
    /// commands once it has repeated the profile after that session's stamp.
    pub(crate) stamp: u64,
    pub(crate) notices_left: u32,
    /// The users that have logged in, if there is an audit log.
    pub(crate) known_users: BTreeSet<Vec<u8>>,
    pub(crate) is_shutting_down: bool,
    /// The work for the proxy that a session cannot do itself.
    pub(crate) errands: Vec<Errand>,
}

/// The shortage of memory. Each level includes the measures of the earlier ones.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Pressure {
    None,
    /// Buffers keep no spare capacity, and clients are read only as far as their allowances and
    /// grants go.
    Tight,
    /// Links are read only as fast as their clients read.
    Short,
}

/// Work that concerns other sessions than the one that asks for it.
pub(crate) enum Errand {
    /// Answer this client's `CLIENT INFO`, `CLIENT LIST` or `CLIENT KILL`.
    Query(ClientId),
    /// Close this shared link, unless a client still waits for it.
    Abandon(LinkId),
    /// Close this link, so that the node drops its incomplete upload.
    Close(LinkId),
    /// Close idle links, because a new one could not be opened.
    Reclaim,
}

impl Context {
    pub(crate) fn new(config: Config, now: Instant, seed: u64) -> Self {
        let mut random = Pcg32::seed_from_u64(seed);
        Self {
            streamed_sizes: config.streamed_sizes(),
            config,
            now,
            id_base: random.next_u64() % (1 << 52),
            random,
            classes: Class::table(),
            topology: Topology::new(),
            discovery: Discovery::new(now),
            links: Links::new(),
            turns: Turns::default(),
            unanswered: UnansweredWrites::new(),
            scripts: Scripts::default(),
            outbox: Outbox::new(),
            stats: Stats::default(),
            invalid_commands: 0,
            totals_at_reset: Totals::default(),
            client_memory: 0,
            admission: Admission::default(),
            pressure: Pressure::None,
            tick_at: None,
            waiting: BTreeSet::new(),
            unflushed: Vec::new(),
            flush_at: None,
            slots_seen: SlotSet::new(),
            stamp: 0,
            notices_left: NOTICES_MAX,
            known_users: BTreeSet::new(),
            is_shutting_down: false,
            errands: Vec::new(),
        }
    }

    #[inline]
    pub(crate) const fn memory(&self) -> usize {
        self.client_memory + self.links.memory() + self.scripts.memory()
    }

    /// Returns whether no connection has to be closed. A request keeps the memory that it was
    /// granted, even if the driver has lowered the limit before it has seen the demand.
    #[inline]
    pub(crate) fn is_within_limit(&self) -> bool {
        self.memory() <= self.config.max_memory
            || self.memory() <= self.admission.memory_wanted(&self.config)
    }

    #[inline]
    pub(crate) fn update_pressure(&mut self) {
        self.pressure = if self.is_short_with(0) {
            Pressure::Short
        } else if self.admission.has_waiters() || self.turns.has_waiters() {
            Pressure::Tight
        } else {
            Pressure::None
        };
        if self.pressure >= Pressure::Tight {
            self.tick_at.get_or_insert(self.now + TICK);
        }
    }

    /// Returns whether `bytes` of further memory would mean [`Pressure::Short`].
    #[inline]
    pub(crate) fn is_short_with(&self, bytes: usize) -> bool {
        self.memory() + self.admission.total().reserved + bytes > self.config.memory_limit() / 2
    }

    /// Returns whether memory remains for the unread replies behind which other clients wait.
    pub(crate) fn can_clear_links(&self) -> bool {
        self.memory() + self.admission.total().reserved < self.config.memory_limit() / 4 * 3
    }

    /// Returns the *allowance*: the bytes of requests that each client may send without waiting.
    pub(crate) fn allowance(&self) -> usize {
        let share = self.config.memory_limit() / 32 / (self.stats.clients as usize).max(1);
        share.clamp(ALLOWANCE_MIN, ALLOWANCE_MAX)
    }

    /// Returns the unsent output from which a client gets no further replies for now.
    #[inline]
    pub(crate) fn reply_allowance(&self) -> usize {
        match self.pressure {
            Pressure::Short => self.allowance().max(REPLY_ALLOWANCE_MIN),
            _ => OUTPUT_MAX,
        }
    }

    #[inline]
    pub(crate) const fn counters(&mut self) -> &mut Stats {
        &mut self.stats
    }

    pub(crate) fn stats(&self) -> Stats {
        Stats {
            links: self.links.len() as u64,
            shards: self.topology.shards().len() as u64,
            memory: self.memory() as u64,
            memory_wanted: self.admission.memory_wanted(&self.config) as u64,
            ..self.stats
        }
    }

    /// Returns the totals since the proxy was created.
    pub(crate) const fn totals(&self) -> Totals {
        Totals {
            connections: self.stats.connections,
            refused_connections: self.stats.refused_connections,
            invalid_commands: self.invalid_commands,
        }
    }

    pub(crate) const fn next_stamp(&mut self) -> u64 {
        self.stamp += 1;
        self.stamp
    }

    /// Opens a link, unless the node is unknown or has just failed, or there are too many links.
    pub(crate) fn open_link(
        &mut self,
        node: NodeIndex,
        lane: Lane,
        owner: Owner,
    ) -> Option<LinkId> {
        let address = self.topology.address(node).cloned();
        let address = address.filter(|_| !self.topology.is_down(node, self.now))?;
        let mut limit = self.config.max_links;
        match owner {
            Owner::Pool(pool) => {
                if let Some(id) = self.links.reuse(pool, node, lane) {
                    return Some(id);
                }
            }
            // Private links must leave room for the shared ones.
            _ => limit -= (limit / 8).min(SHARED_LINKS_RESERVE),
        }
        if self.links.len() >= limit {
            self.errands.push(Errand::Reclaim);
            return None;
        }
        let id = (self.links).open(self.now, (node, address), (owner, lane), &mut self.outbox);
        self.links.get_mut(id)?.handshake.opened = self.next_stamp();
        Some(id)
    }

    /// Returns whether commands should [no longer wait](Topology::is_lost) for the shard of `node`.
    pub(crate) fn is_lost(&self, node: NodeIndex) -> bool {
        (self.topology).is_lost(node, self.now, self.config.hold_timeout)
    }

    /// Returns the time from which the primary `node` counts as unreachable, if it has passed. By
    /// then, the cluster would have flagged a node that has failed.
    pub(crate) fn unreachable_at(&self, node: NodeIndex) -> Option<Instant> {
        let patience = self.config.node_timeout.saturating_mul(2);
        let at = self.topology.unanswered_since(node)? + patience;
        (at <= self.now).then_some(at)
    }

    pub(crate) fn cache_script(&mut self, body: &[u8]) {
        self.scripts.insert(body, self.config.scripts_max());
    }

    pub(crate) fn flush_later(&mut self, client: ClientId) {
        self.unflushed.push(client);
        self.flush_at.get_or_insert(self.now + FLUSH_DELAY);
    }

    /// Logs an event that can happen to thousands of clients at the same time.
    pub(crate) fn notice(&mut self, text: String) {
        if let Some(left) = self.notices_left.checked_sub(1) {
            self.notices_left = left;
            self.outbox.push_back(Output::Notice(text));
        }
    }
}
