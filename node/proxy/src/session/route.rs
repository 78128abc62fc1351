//! Finds or opens the link for a part.

use core::time::Duration;

use super::Session;
use super::job::{Part, Target, Traits};
use crate::cluster::NodeIndex;
use crate::context::Context;
use crate::id::LinkId;
use crate::link::{Owner, Permission};
use crate::wire;

/// The time from which a handshake counts as slow.
pub(super) const SLOW_HANDSHAKE: Duration = Duration::from_secs(1);

/// A link that only one session uses.
#[derive(Clone, Copy)]
pub(super) struct PrivateLink {
    pub(super) id: LinkId,
    pub(super) node: NodeIndex,
    /// Whether the link is for the parts with [`Traits::CONTROL`].
    pub(super) is_control: bool,
}

/// The reason why a part cannot be sent now.
pub(super) enum Obstacle {
    /// The node is unknown or unreachable.
    Down,
    /// The link is waiting for replies to its handshake.
    Handshake(LinkId),
    /// The user may not run transactions. Contains the node's error.
    Denied(Vec<u8>),
}

impl Session {
    /// Returns a link on which the part at `index` can be sent now.
    #[inline]
    pub(super) fn route(&mut self, cx: &mut Context, index: usize) -> Result<LinkId, Obstacle> {
        let part = &self.job.parts[index];
        let traits = part.traits;
        if let Target::Link(id) = part.target {
            return match cx.links.get(id).map(|it| it.owner) {
                Some(Owner::Session(_)) => self.prepare(cx, id, traits & Traits::CONTROL),
                Some(_) => Ok(id),
                None => Err(Obstacle::Down),
            };
        }
        let node = self.node_of(cx, part).ok_or(Obstacle::Down)?;
        self.route_to(cx, node, traits)
    }

    /// Returns a link to `node` that can carry a part with `traits` now.
    #[inline]
    pub(super) fn route_to(
        &mut self,
        cx: &mut Context,
        node: NodeIndex,
        traits: Traits,
    ) -> Result<LinkId, Obstacle> {
        let is_private = traits.intersects(Traits::PRIVATE | Traits::CONTROL)
            || ((self.prefers_private || self.tracking.is_some())
                && !traits.contains(Traits::SHARED));
        let is_control = traits.contains(Traits::CONTROL);
        let mut id = if is_private {
            let mut links = self.private_links.iter();
            let link = links.find(|it| it.node == node && it.is_control == is_control);
            link.map_or(LinkId::NONE, |it| it.id)
        } else {
            cx.links.pools.link(self.membership.pool, node)
        };
        if id == LinkId::NONE {
            let owner = match is_private {
                true => Owner::Session(self.id),
                false => Owner::Pool(self.membership.pool),
            };
            id = cx.open_link(node, owner).ok_or(Obstacle::Down)?;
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
        let choice = self.number as usize;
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
            Target::Any | Target::Link(_) => any(),
        }
    }

    /// Checks that the node has accepted what a part needs, and asks it otherwise.
    #[inline]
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
        let profile = cx.links.pools.profile(self.membership.pool);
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
        let is_private = link.owner == Owner::Session(self.id);
        let mut commands = match is_control {
            true => vec![profile.login().to_vec(), wire::command(&[b"HELLO", b"3"])],
            false => Vec::from_iter(profile.commands().map(<[u8]>::to_vec)),
        };
        let tracking = self.tracking.as_ref().filter(|_| is_private && !is_control);
        let tracking = tracking.map_or(&[][..], |it| it.commands());
        commands.extend(
            tracking
                .iter()
                .skip(link.handshake.tracking_commands)
                .cloned(),
        );
        // The user may have changed. Another check of transactions would end a `WATCH`.
        if is_private && self.watch.is_none() && link.handshake.pending_since().is_none() {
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
    pub(super) fn close_private_links(
        &mut self,
        cx: &mut Context,
        select: fn(&PrivateLink) -> bool,
    ) {
        for link in self.private_links.extract_if(.., |it| select(it)) {
            cx.links.close(link.id, &mut cx.outbox);
        }
    }

    /// Reacts to the loss of a private link. `was_open` is whether its handshake had succeeded.
    pub(crate) fn forget_link(&mut self, cx: &mut Context, id: LinkId, was_open: bool) {
        let Some(link) = self.private_links.extract_if(.., |it| it.id == id).next() else {
            return;
        };
        if link.is_control {
            self.check_subscription_link(cx, id);
        } else if was_open {
            self.invalidate_cache();
        }
    }
}
