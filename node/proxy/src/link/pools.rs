//! The shared links of each profile.

use core::time::Duration;
use std::collections::BTreeMap;

use shoal_slots::Instant;

use super::Lane;
use crate::cluster::NodeIndex;
use crate::id::{Kind, LinkId, PoolId, Table};
use crate::profile::Profile;

/// The time for which a pool without sessions is kept, for applications that connect per request.
const IDLE_TIME: Duration = Duration::from_secs(10);
/// The maximum number of pools without sessions.
const IDLE_MAX: usize = 16;
/// The largest profile of a pool without sessions, which counts toward no memory limit.
const IDLE_PROFILE_MAX: usize = 4 << 10;
/// The time for which a refusal of `CLIENT ID` is remembered. The user may gain the permission.
const ID_DENIAL_TIME: Duration = Duration::from_secs(60);

struct Pool {
    profile: Profile,
    /// The link for each node and lane, at its [`place`].
    links: Vec<LinkId>,
    /// Retired links, which can return once they are idle.
    spares: Vec<LinkId>,
    sessions: usize,
    /// The time before which the links of these sessions do not ask for their IDs.
    id_denied_until: Instant,
}

pub(crate) struct Pools {
    pools: Table<Pool>,
    by_key: BTreeMap<[u8; 32], PoolId>,
    /// The pools without sessions and the times since when, oldest first.
    idle: Vec<(PoolId, Instant)>,
}

impl Pools {
    pub(crate) const fn new() -> Self {
        Self {
            pools: Table::new(Kind::Pool),
            by_key: BTreeMap::new(),
            idle: Vec::new(),
        }
    }

    /// Adds a session to the pool of `profile`.
    pub(crate) fn join(&mut self, profile: Profile) -> PoolId {
        let id = *self.by_key.entry(profile.key()).or_insert_with(|| {
            self.pools.insert_with(|_| Pool {
                profile,
                links: Vec::new(),
                spares: Vec::new(),
                sessions: 0,
                id_denied_until: Instant::ORIGIN,
            })
        });
        self.idle.retain(|it| it.0 != id);
        if let Some(pool) = self.pools.get_mut(id) {
            pool.sessions += 1;
        }
        id
    }

    /// Removes a session from a pool. Returns the links that are no longer needed.
    pub(crate) fn leave(&mut self, id: PoolId, now: Instant) -> Vec<LinkId> {
        let Some(pool) = self.pools.get_mut(id) else {
            return Vec::new();
        };
        pool.sessions -= 1;
        if pool.sessions > 0 {
            return Vec::new();
        }
        // A wrong password leaves no link, and must not displace the pools that have some.
        if pool.links.iter().all(|it| *it == LinkId::NONE) || pool.profile.size() > IDLE_PROFILE_MAX
        {
            return self.remove(id);
        }
        self.idle.push((id, now));
        self.expire(now)
    }

    /// Removes the pools that have had no sessions for too long. Returns their links.
    pub(crate) fn expire(&mut self, now: Instant) -> Vec<LinkId> {
        let mut links = Vec::new();
        while let Some(&(id, since)) = self.idle.first()
            && (self.idle.len() > IDLE_MAX || now >= since + IDLE_TIME)
        {
            self.idle.remove(0);
            links.extend(self.remove(id));
        }
        links
    }

    fn remove(&mut self, id: PoolId) -> Vec<LinkId> {
        let Some(pool) = self.pools.remove(id) else {
            return Vec::new();
        };
        self.pools.release(id);
        self.by_key.remove(&pool.profile.key());
        pool.links
    }

    pub(crate) fn profile(&self, id: PoolId) -> Profile {
        let pool = self.pools.get(id);
        pool.map_or_else(Profile::anonymous, |it| it.profile.clone())
    }

    pub(crate) fn note_id_denial(&mut self, id: PoolId, now: Instant) {
        if let Some(pool) = self.pools.get_mut(id) {
            pool.id_denied_until = now + ID_DENIAL_TIME;
        }
    }

    /// Returns whether a node has recently refused `CLIENT ID` for the pool's profile.
    pub(crate) fn is_id_denied(&self, id: PoolId, now: Instant) -> bool {
        (self.pools.get(id)).is_some_and(|pool| now < pool.id_denied_until)
    }

    /// Returns the pool's link to a node, or [`LinkId::NONE`].
    #[inline]
    pub(crate) fn link(&self, id: PoolId, node: NodeIndex, lane: Lane) -> LinkId {
        let link = self
            .pools
            .get(id)
            .and_then(|it| it.links.get(place(node, lane)));
        link.copied().unwrap_or(LinkId::NONE)
    }

    pub(crate) fn set_link(&mut self, id: PoolId, node: NodeIndex, lane: Lane, link: LinkId) {
        if let Some(Pool { links, .. }) = self.pools.get_mut(id) {
            links.resize(links.len().max(place(node, lane) + 1), LinkId::NONE);
            links[place(node, lane)] = link;
        }
    }

    pub(super) fn spares(&mut self, id: PoolId) -> Option<&mut Vec<LinkId>> {
        Some(&mut self.pools.get_mut(id)?.spares)
    }

    /// `links` is the number of links that belong to a pool.
    pub(crate) fn check_invariants(&self, links: usize) {
        let listed = self.pools.iter().flat_map(|(_, pool)| &pool.links);
        assert_eq!(listed.filter(|it| **it != LinkId::NONE).count(), links);
        assert_eq!(self.by_key.len(), self.pools.len());
        for (id, pool) in self.pools.iter() {
            assert_eq!(pool.sessions == 0, self.idle.iter().any(|it| it.0 == id));
        }
    }
}

#[inline]
const fn place(node: NodeIndex, lane: Lane) -> usize {
    node.get() * (Lane::Writes as usize + 1) + lane as usize
}
