//! Finds or opens the link for a part.

use core::time::Duration;

use shoal_resp::Version;
use shoal_slots::Slot;

use super::job::{Part, Target, Traits};
use super::screening::Screening;
use crate::cluster::{NodeIndex, Shard};
use crate::context::Context;
use crate::id::{ClientId, LinkId, PoolId};
use crate::link::{Lane, Owner, Permission};
use crate::profile::Profile;
use crate::wire;

/// The time from which a handshake counts as slow.
pub(super) const SLOW_HANDSHAKE: Duration = Duration::from_secs(1);

pub(crate) const FIRST_SLOT: Slot = Slot::new(0).unwrap();

/// A session's profile, and the links on which the nodes have accepted it.
pub(crate) struct Router {
    pub(crate) client: ClientId,
    /// Spreads the sessions over the nodes that can answer the same command.
    choice: usize,
    /// Set if protected mode applies to the client.
    screening: Option<Screening>,
    membership: Membership,
    /// The membership to return to if a node refuses the current one.
    previous: Option<Membership>,
    private_links: Vec<PrivateLink>,
    /// The lane of the current attempt.
    pub(super) lane: Lane,
    /// Whether all commands use private links, for example because the client uses `WAIT` or reads
    /// slowly.
    pub(crate) prefers_private: bool,
    /// Every `CLIENT TRACKING ON` so far, because each can add prefixes.
    tracking: Vec<Vec<u8>>,
    tracking_size: usize,
    /// Set while the session watches keys. It is [`LinkId::NONE`] if no single link has them all.
    pub(crate) watching: Option<LinkId>,
    /// The slot of the watched keys, unless their node is still importing it.
    pub(crate) watched_slot: Option<Slot>,
    /// Whether a command for that slot has gone to another node than `WATCH`. In a partition, two
    /// nodes can both serve the slot, and the watch would not protect what the client has read.
    pub(crate) has_left_watch: bool,
}

/// A session's place in the pool of its profile.
#[derive(Clone, Copy)]
struct Membership {
    pool: PoolId,
    stamp: u64,
    version: Version,
    reads_replicas: bool,
    database: usize,
    /// The size of the profile, which counts toward the memory of every session that uses it.
    size: usize,
}

impl Membership {
    fn new(cx: &mut Context, profile: Profile) -> Self {
        Self {
            version: profile.version,
            reads_replicas: profile.reads_replicas,
            database: profile.database,
            size: profile.size(),
            stamp: cx.next_stamp(),
            pool: cx.links.pools.join(profile),
        }
    }
}

/// A link that only one session uses.
#[derive(Clone, Copy)]
pub(crate) struct PrivateLink {
    pub(crate) id: LinkId,
    node: NodeIndex,
    /// Whether the link is for the parts with [`Traits::CONTROL`].
    pub(crate) is_control: bool,
}

/// The reason why a part cannot be sent now.
pub(crate) enum Obstacle {
    /// The node is unknown or unreachable.
    Down,
    /// The link is waiting for replies to its handshake.
    Handshake(LinkId),
    /// The user may not run transactions. Contains the node's error.
    Denied(Vec<u8>),
    /// The proxy may open no further link.
    LinkLimit,
}

impl Obstacle {
    /// Returns the reason why [`Context::open_link`] has failed.
    pub(super) fn of_opening(cx: &Context, node: NodeIndex) -> Self {
        match cx.topology.address(node).is_none() || cx.topology.is_down(node, cx.now) {
            true => Self::Down,
            false => Self::LinkLimit,
        }
    }
}

impl Router {
    pub(crate) fn new(cx: &mut Context, client: ClientId, choice: usize, is_remote: bool) -> Self {
        Self {
            client,
            choice,
            screening: is_remote.then(|| Screening::new(cx)),
            membership: Membership::new(cx, Profile::anonymous()),
            previous: None,
            private_links: Vec::new(),
            lane: Lane::General,
            prefers_private: false,
            tracking: Vec::new(),
            tracking_size: 0,
            watching: None,
            watched_slot: None,
            has_left_watch: false,
        }
    }

    #[inline]
    pub(crate) const fn version(&self) -> Version {
        self.membership.version
    }

    pub(crate) const fn database(&self) -> usize {
        self.membership.database
    }

    /// Returns the slot of all keys, if the client's database is unsharded.
    #[inline]
    pub(crate) fn database_slot(&self, cx: &Context) -> Option<Slot> {
        cx.topology.unsharded.slot_of(self.membership.database)
    }

    /// Returns the *home slot*, whose owner gets the client's messages and its scripts without keys.
    pub(crate) fn home(&self, cx: &Context) -> Slot {
        self.database_slot(cx).unwrap_or(FIRST_SLOT)
    }

    /// Returns the shards that can have keys of the client's database.
    pub(crate) fn shards(&self, cx: &Context) -> Vec<Shard> {
        cx.topology.shards_of(Some(self.membership.database))
    }

    /// Notes that a part for `slot` goes to `node`, while the session watches keys.
    #[cold]
    pub(super) fn check_watch(&mut self, cx: &Context, slot: Slot, node: NodeIndex) {
        let link = self.watching.and_then(|id| cx.links.get(id));
        let is_watched = |watched| watched == slot || cx.topology.shards().len() == 1;
        self.has_left_watch |=
            self.watched_slot.is_some_and(is_watched) && link.is_some_and(|it| it.node != node);
    }

    /// Returns the private links that can deliver a push.
    pub(crate) fn push_links(&self, has_subscriptions: bool) -> impl Iterator<Item = PrivateLink> {
        let links = self.private_links.iter().copied();
        links.filter(move |it| {
            if it.is_control {
                has_subscriptions
            } else {
                self.is_tracking()
            }
        })
    }

    /// Returns whether a replica may serve the client's reads.
    #[inline]
    pub(crate) const fn allows_stale_reads(&self) -> bool {
        self.membership.reads_replicas && self.watching.is_none() && !self.is_tracking()
    }

    /// Returns the stamp of the last change of the profile or the tracking commands.
    pub(super) const fn stamp(&self) -> u64 {
        self.membership.stamp
    }

    pub(crate) const fn pool(&self) -> PoolId {
        self.membership.pool
    }

    pub(crate) fn profile(&self, cx: &Context) -> Profile {
        cx.links.pools.profile(self.membership.pool)
    }

    /// Uses `profile` until [`Self::keep_profile`] or [`Self::revert_profile`] decides.
    pub(crate) fn propose_profile(&mut self, cx: &mut Context, profile: Profile) {
        let proposed = Membership::new(cx, profile);
        self.previous = Some(core::mem::replace(&mut self.membership, proposed));
    }

    pub(crate) fn keep_profile(&mut self, cx: &mut Context) {
        if let Some(previous) = self.previous.take() {
            cx.links.leave_pool(previous.pool, cx.now);
        }
    }

    pub(crate) fn revert_profile(&mut self, cx: &mut Context) {
        if let Some(previous) = self.previous.take() {
            let refused = core::mem::replace(&mut self.membership, previous);
            cx.links.leave_pool(refused.pool, cx.now);
        }
    }

    /// Returns to the state of a new connection, as `RESET` does.
    pub(crate) fn reset(&mut self, cx: &mut Context) {
        self.close_private_links(cx, |_| true);
        (self.tracking, self.tracking_size, self.watching) = (Vec::new(), 0, None);
        self.propose_profile(cx, Profile::anonymous());
        self.keep_profile(cx);
    }

    #[inline]
    pub(crate) const fn is_tracking(&self) -> bool {
        !self.tracking.is_empty()
    }

    /// Adds a `CLIENT TRACKING ON`, which each private link sends before it is used again.
    pub(crate) fn push_tracking(&mut self, cx: &mut Context, command: &[u8]) {
        self.tracking.push(command.to_vec());
        self.tracking_size += command.len();
        self.membership.stamp = cx.next_stamp();
    }

    /// Removes the last `CLIENT TRACKING ON`.
    pub(crate) fn pop_tracking(&mut self) {
        self.tracking_size -= self.tracking.pop().unwrap_or_default().len();
    }

    /// Closes the links that have received tracking commands, and forgets those.
    pub(crate) fn stop_tracking(&mut self, cx: &mut Context) {
        (self.tracking, self.tracking_size) = (Vec::new(), 0);
        self.close_private_links(cx, |it| !it.is_control);
    }

    /// Returns a link on which `part` can be sent now.
    #[inline]
    pub(super) fn route(&mut self, cx: &mut Context, part: &Part) -> Result<LinkId, Obstacle> {
        let mut traits = part.traits;
        if let Target::Link(id) = part.target {
            return match cx.links.get(id).map(|it| it.owner) {
                Some(Owner::Session(_)) => self.prepare(cx, id, traits & Traits::CONTROL),
                Some(_) => Ok(id),
                None => Err(Obstacle::Down),
            };
        }
        let node = self.node_of(cx, part).ok_or(Obstacle::Down)?;
        if (part.extra.as_ref()).is_some_and(|it| it.endangers == Some(node)) {
            traits |= Traits::PRIVATE;
        }
        self.route_to(cx, node, traits)
    }

    /// Returns a link to `node` that can carry a part with `traits` now.
    #[inline(always)]
    pub(crate) fn route_to(
        &mut self,
        cx: &mut Context,
        node: NodeIndex,
        traits: Traits,
    ) -> Result<LinkId, Obstacle> {
        let is_private = traits.intersects(Traits::PRIVATE | Traits::CONTROL)
            || ((self.prefers_private || self.is_tracking()) && !traits.contains(Traits::SHARED));
        let is_control = traits.contains(Traits::CONTROL);
        let mut id = if is_private {
            let mut links = self.private_links.iter();
            let link = links.find(|it| it.node == node && it.is_control == is_control);
            link.map_or(LinkId::NONE, |it| it.id)
        } else {
            cx.links.pools.link(self.membership.pool, node, self.lane)
        };
        if id == LinkId::NONE {
            let owner = match is_private {
                true => Owner::Session(self.client),
                false => Owner::Pool(self.membership.pool),
            };
            id = cx
                .open_link(node, self.lane, owner)
                .ok_or_else(|| Obstacle::of_opening(cx, node))?;
            let link = PrivateLink {
                id,
                node,
                is_control,
            };
            self.private_links.extend(is_private.then_some(link));
        }
        self.prepare(cx, id, traits)
    }

    #[inline]
    fn node_of(&self, cx: &Context, part: &Part) -> Option<NodeIndex> {
        let choice = self.choice;
        let any = || (cx.topology).any_primary(choice + usize::from(part.tries), cx.now);
        match part.target {
            _ if part.ask.is_some() => part.ask,
            Target::Slot(slot) => {
                // A node can explain why a slot has no owner.
                let primary = cx.topology.owner(slot).or_else(any)?;
                Some(match part.is(Traits::STALE) && part.tries == 0 {
                    true => cx.topology.reader(primary, choice, cx.now),
                    false => primary,
                })
            }
            Target::Node(node) => Some(node),
            Target::Any
                if part.is(Traits::ACCESS_CHECK)
                    && cx.topology.shares_settings
                    && part.tries % 2 == 1 =>
            {
                let choice = choice + usize::from(part.tries / 2);
                cx.topology.any_node(choice, cx.now).or_else(any)
            }
            // The other commands of an unsharded database are on that link, and need not wait.
            Target::Any | Target::Link(_) => (self.database_slot(cx))
                .and_then(|slot| cx.topology.owner(slot))
                .filter(|it| part.tries == 0 && cx.topology.failed_at(*it).is_none())
                .or_else(any),
        }
    }

    /// Checks that the node has accepted what a part needs, and asks it otherwise.
    #[inline(always)]
    fn prepare(&self, cx: &mut Context, id: LinkId, traits: Traits) -> Result<LinkId, Obstacle> {
        if let Some(screening) = &self.screening {
            screening.check(cx, id)?;
        }
        let link = cx.links.get_mut(id).ok_or(Obstacle::Down)?;
        if link.handshake.verified < self.membership.stamp {
            return Err(self.verify(cx, id, traits.contains(Traits::CONTROL)));
        }
        let wraps_script = traits.contains(Traits::SCRIPT) && !link.handshake.is_ordered;
        if !wraps_script && !traits.intersects(Traits::TRANSACTION | Traits::WATCH) {
            return Ok(id);
        }
        match &link.handshake.transactions {
            Permission::Allowed => return Ok(id),
            Permission::Denied(_) if wraps_script => return Ok(id),
            Permission::Denied(error) => return Err(Obstacle::Denied(error.clone())),
            Permission::Unknown if cx.topology.is_down(link.node, cx.now) => {
                return Err(Obstacle::Down);
            }
            Permission::Unknown => link.check_transactions(cx.now),
            Permission::Checking(_) => {}
        }
        cx.links.flush(id, &mut cx.outbox);
        Err(Obstacle::Handshake(id))
    }

    /// Sends the session's profile on a link, unless a verification is in flight.
    #[cold]
    fn verify(&self, cx: &mut Context, id: LinkId, is_control: bool) -> Obstacle {
        let profile = self.profile(cx);
        let Some(link) = cx.links.get_mut(id) else {
            return Obstacle::Down;
        };
        if let Some(since) = link.handshake.verifying_since() {
            // A new link may work, for example to kill the script that blocks this one.
            if link.handshake.verified > 0 && cx.now >= since + SLOW_HANDSHAKE {
                cx.links.retire(id);
            }
            return Obstacle::Handshake(id);
        }
        if cx.topology.is_down(link.node, cx.now) {
            return Obstacle::Down;
        }
        let is_private = link.owner == Owner::Session(self.client);
        // A shared link never changes its database, and must not pass through another login while it
        // carries the commands of other sessions.
        let may_change_login = is_private || link.handshake.verified == 0;
        let mut commands = match is_control {
            true => vec![profile.login().to_vec(), wire::command(&[b"HELLO", b"3"])],
            false => Vec::from_iter(profile.commands(may_change_login).map(<[u8]>::to_vec)),
        };
        let tracking = if is_private && !is_control {
            &self.tracking[..]
        } else {
            &[]
        };
        commands.extend(
            tracking
                .iter()
                .skip(link.handshake.tracking_commands)
                .cloned(),
        );
        // The user may have changed. Another check of transactions would end a `WATCH`.
        if is_private && self.watching.is_none() && link.handshake.pending_since().is_none() {
            link.handshake.transactions = Permission::Unknown;
        }
        // One verification serves all sessions of the pool that have logged in so far.
        let stamp = if is_private {
            self.membership.stamp
        } else {
            cx.stamp
        };
        link.verify(
            cx.now,
            stamp,
            commands,
            profile.is_anonymous(),
            tracking.len(),
        );
        cx.links.flush(id, &mut cx.outbox);
        Obstacle::Handshake(id)
    }

    /// Closes private links on which no reply is outstanding, or all if the session ends.
    pub(crate) fn close_private_links(
        &mut self,
        cx: &mut Context,
        select: fn(&PrivateLink) -> bool,
    ) {
        for link in self.private_links.extract_if(.., |it| select(it)) {
            cx.links.close(link.id, &mut cx.outbox);
        }
    }

    pub(crate) fn is_control_link(&self, id: LinkId) -> bool {
        self.private_links
            .iter()
            .any(|it| it.id == id && it.is_control)
    }

    /// Removes a private link that was lost.
    pub(crate) fn forget_link(&mut self, id: LinkId) -> Option<PrivateLink> {
        self.private_links.extract_if(.., |it| it.id == id).next()
    }

    /// Gives up all links.
    pub(crate) fn end(&mut self, cx: &mut Context) {
        self.close_private_links(cx, |_| true);
        self.keep_profile(cx);
        cx.links.leave_pool(self.membership.pool, cx.now);
        self.screening.take().into_iter().for_each(|it| it.end(cx));
        (self.tracking, self.tracking_size, self.watching) = (Vec::new(), 0, None);
    }

    #[inline]
    pub(crate) fn memory(&self) -> usize {
        let profiles = self.membership.size + self.previous.map_or(0, |it| it.size);
        profiles + self.tracking_size + self.tracking.capacity() * size_of::<Vec<u8>>()
    }
}
