//! All links of the proxy.

use shoal_slots::{Address, Instant};

use super::pools::Pools;
use super::{Lane, Link, Owner, Permission};
use crate::Output;
use crate::buffer::KEPT_MAX;
use crate::cluster::NodeIndex;
use crate::id::{Kind, LinkId, PoolId, Table};
use crate::output::Outbox;

/// The capacity that a link's output keeps while memory is plentiful. It takes the requests of many
/// clients, and would otherwise grow anew for each write.
const OUTPUT_KEPT_MAX: usize = 1 << 20;

pub(crate) struct Links {
    table: Table<Link>,
    pub(crate) pools: Pools,
    memory: usize,
}

impl Links {
    pub(crate) const fn new() -> Self {
        Self {
            table: Table::new(Kind::Link),
            pools: Pools::new(),
            memory: 0,
        }
    }

    pub(crate) const fn len(&self) -> usize {
        self.table.len()
    }

    #[inline]
    pub(crate) const fn memory(&self) -> usize {
        self.memory
    }

    #[inline]
    pub(crate) fn get(&self, id: LinkId) -> Option<&Link> {
        self.table.get(id)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, id: LinkId) -> Option<&mut Link> {
        self.table.get_mut(id)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (LinkId, &Link)> {
        self.table.iter()
    }

    pub(crate) fn open(
        &mut self,
        now: Instant,
        (node, address): (NodeIndex, Address),
        (owner, lane): (Owner, Lane),
        outbox: &mut Outbox,
    ) -> LinkId {
        let id = self
            .table
            .insert_with(|_| Link::new(node, (owner, lane), now));
        if let Owner::Pool(pool) = owner {
            self.pools.set_link(pool, node, lane, id);
        }
        outbox.push_back(Output::Connect { id, address });
        id
    }

    /// Closes a link. The caller must deal with its outstanding replies.
    pub(crate) fn close(&mut self, id: LinkId, outbox: &mut Outbox) -> Option<Link> {
        self.retire(id);
        let link = self.table.remove(id)?;
        self.memory -= link.accounted;
        outbox.push_back(Output::Close(id));
        Some(link)
    }

    pub(crate) fn release(&mut self, id: LinkId) {
        self.table.release(id);
    }

    /// Removes a shared link from its pool, so that new commands use another one.
    pub(crate) fn retire(&mut self, id: LinkId) {
        if let Some(link) = self.table.get_mut(id)
            && let Owner::Pool(pool) = link.owner
        {
            link.owner = Owner::Retired;
            self.pools
                .set_link(pool, link.node, link.lane, LinkId::NONE);
            self.pools
                .spares(pool)
                .into_iter()
                .for_each(|it| it.push(id));
        }
    }

    /// Returns an idle retired link to its pool. A session keeps every link that it has written on
    /// open, so new ones would accumulate.
    pub(crate) fn reuse(&mut self, pool: PoolId, node: NodeIndex, lane: Lane) -> Option<LinkId> {
        let (spares, table) = (self.pools.spares(pool)?, &mut self.table);
        spares.retain(|id| table.get(*id).is_some());
        let fits = |it: &Link| {
            (it.node, it.lane) == (node, lane)
                && it.is_idle()
                && !it.is_paused
                && it.handshake.verified > 0
        };
        let at = spares
            .iter()
            .position(|id| table.get(*id).is_some_and(fits))?;
        let id = spares.swap_remove(at);
        table.get_mut(id)?.owner = Owner::Pool(pool);
        self.pools.set_link(pool, node, lane, id);
        Some(id)
    }

    pub(crate) fn leave_pool(&mut self, pool: PoolId, now: Instant) {
        let unused = self.pools.leave(pool, now);
        unused.into_iter().for_each(|id| self.retire(id));
    }

    /// Has the driver write what was queued on a link, and updates the link's memory.
    #[inline(always)]
    pub(crate) fn flush(&mut self, id: LinkId, outbox: &mut Outbox) {
        let Some(link) = self.table.get_mut(id) else {
            return;
        };
        if !link.is_announced && !link.output.is_empty() {
            link.is_announced = true;
            outbox.push_back(Output::Write(id));
        }
        self.memory -= link.accounted;
        link.accounted = link.memory();
        self.memory += link.accounted;
    }

    pub(crate) fn consume_output(
        &mut self,
        id: LinkId,
        count: usize,
        (limit, is_crowded): (usize, bool),
        outbox: &mut Outbox,
    ) {
        let kept = match self.memory <= limit / 16 {
            _ if is_crowded => 0,
            true => OUTPUT_KEPT_MAX,
            false => KEPT_MAX,
        };
        if let Some(link) = self.table.get_mut(id) {
            link.written += count.min(link.output.len()) as u64;
            link.output.consume_keeping(count, kept);
            link.is_announced &= !link.output.is_empty();
            self.flush(id, outbox);
        }
    }

    /// Starts or stops reading from a link. Returns whether that is a change.
    #[inline]
    pub(crate) fn set_paused(&mut self, id: LinkId, is_paused: bool, outbox: &mut Outbox) -> bool {
        let Some(link) = self
            .table
            .get_mut(id)
            .filter(|it| it.is_paused != is_paused)
        else {
            return false;
        };
        link.is_paused = is_paused;
        outbox.push_back(match is_paused {
            true => Output::Pause(id),
            false => Output::Resume(id),
        });
        true
    }

    /// Frees the spare capacity of all links.
    pub(crate) fn trim(&mut self) {
        self.memory = 0;
        for (_, link) in self.table.iter_mut() {
            link.output.release();
            link.expected.shrink_to(2 * link.expected.len());
            link.accounted = link.memory();
            self.memory += link.accounted;
        }
    }

    /// Retires the links of expired pools, forgets refusals, and frees the buffers of the links that
    /// have been idle since `idle_since`.
    pub(crate) fn sweep(&mut self, now: Instant, idle_since: Instant) {
        let unused = self.pools.expire(now);
        unused.into_iter().for_each(|id| self.retire(id));
        self.memory = 0;
        for (_, link) in self.table.iter_mut() {
            link.senders = Vec::new();
            link.probed_at
                .take_if(|_| link.is_paused || link.expected.is_empty());
            if link.expected.is_empty() {
                if let Permission::Denied(_) = link.handshake.transactions {
                    link.handshake.transactions = Permission::Unknown;
                }
                if link.heard_at <= idle_since {
                    link.output.release();
                    link.expected.shrink_to_fit();
                }
            }
            link.accounted = link.memory();
            self.memory += link.accounted;
        }
    }

    pub(crate) fn check_invariants(&self) {
        let (mut count, mut memory, mut pooled) = (0, 0, 0);
        for (id, link) in self.table.iter() {
            (count, memory) = (count + 1, memory + link.accounted);
            if let Owner::Pool(pool) = link.owner {
                assert_eq!(self.pools.link(pool, link.node, link.lane), id);
                pooled += 1;
            }
        }
        assert_eq!((count, memory), (self.len(), self.memory));
        self.pools.check_invariants(pooled);
    }
}
