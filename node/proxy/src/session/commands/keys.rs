//! Commands that are routed by their keys.

use shoal_commands::{Attributes, CommandFlags};
use shoal_slots::Slot;

use super::{Blocking, Finish, Planned, Request};
use crate::Order;
use crate::class::Class;
use crate::context::Context;
use crate::merge::Split;
use crate::scripts::{Sha, parse_sha};
use crate::session::Session;
use crate::session::job::{Target, Traits};
use crate::wire;

pub(super) const CROSS_SLOT: &str = "CROSSSLOT Keys in request don't hash to the same slot";

/// The slots of some keys.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) enum Slots {
    #[default]
    None,
    One(Slot),
    /// Several slots, of which this is the first.
    Several(Slot),
}

impl Slots {
    #[inline]
    pub(super) fn of(request: Request<'_>) -> Self {
        let keys = request.command.keys(request.args);
        keys.fold(Self::None, |all, it| {
            all.and(Self::One(Slot::of_key(it.key)))
        })
    }

    #[inline]
    pub(super) fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::None, slots) | (slots, Self::None) => slots,
            (Self::One(_), _) if self == other => self,
            (Self::One(slot) | Self::Several(slot), _) => Self::Several(slot),
        }
    }

    /// Returns whether one atomic operation can have these keys. With several shards, keys that
    /// merely share a shard are refused, because a rebalance would separate them.
    #[inline]
    pub(super) fn are_atomic(self, cx: &Context) -> bool {
        !matches!(self, Self::Several(_)) || cx.topology.shards().len() == 1
    }

    /// Returns the target of a part with these keys, and the traits that keep it in order.
    #[inline]
    pub(super) fn route(self, cx: &Context) -> (Target, Traits) {
        match self {
            Self::One(slot) if cx.config.order == Order::Slot => {
                (Target::Slot(slot), Traits::empty())
            }
            Self::One(slot) | Self::Several(slot) => (Target::Slot(slot), Traits::WIDE),
            Self::None => (Slot::new(0).map_or(Target::Any, Target::Slot), Traits::WIDE),
        }
    }
}

impl Request<'_> {
    #[inline]
    pub(super) const fn is_read(&self) -> bool {
        self.command.flags.contains(CommandFlags::READONLY)
    }

    /// Caches the script that the request contains. Returns the script that it refers to.
    pub(super) fn note_script(&self, cx: &mut Context) -> Option<Sha> {
        let script = self.args.get(1)?;
        if self.attributes.contains(Attributes::RUNS_SCRIPT) {
            cx.cache_script(script);
        }
        parse_sha(script).filter(|_| self.attributes.contains(Attributes::RUNS_CACHED_SCRIPT))
    }
}

impl Session {
    #[inline]
    pub(super) fn plan_keyed(&mut self, cx: &mut Context, request: Request<'_>) -> Planned {
        let slots = Slots::of(request);
        let (target, order) = slots.route(cx);
        let mut traits = order | self.access_traits(request);
        if let Slots::Several(_) = slots {
            if request.class == Class::Split {
                return self.plan_split(cx, request, target);
            }
            if !slots.are_atomic(cx) {
                return self.refuse(CROSS_SLOT);
            }
        }
        let mut script = None;
        if request.class == Class::Script {
            script = request.note_script(cx);
            traits |= Traits::SCRIPT;
        } else if request.class == Class::Blocking
            && let Some(blocking) = Blocking::of(request, cx.now)
        {
            if !self.job.is_empty() {
                return Planned::Later;
            }
            self.job.blocking = Some(Box::new(blocking));
            traits = (traits | Traits::PRIVATE) - Traits::STALE;
        }
        let part = self.job.push(request.bytes, target, traits);
        if let Some(sha) = script {
            part.extra().scripts.push(sha);
        }
        Planned::Yes
    }

    /// Returns the traits that follow from whether a command reads or writes.
    #[inline]
    fn access_traits(&self, request: Request<'_>) -> Traits {
        let may_be_stale = || self.watch.is_none() && self.tracking.is_none();
        match request.is_read() {
            true if self.membership.reads_replicas && may_be_stale() => {
                Traits::REPEATABLE | Traits::STALE
            }
            true => Traits::REPEATABLE,
            false => Traits::empty(),
        }
    }

    #[cold]
    fn plan_split(&mut self, cx: &Context, request: Request<'_>, target: Target) -> Planned {
        if request.command.name == "mset" && request.args.len().is_multiple_of(2) {
            return self.refuse("ERR wrong number of arguments for 'mset' command");
        }
        if !self.job.is_empty() {
            return Planned::Later;
        }
        if cx.topology.shards().len() == 1 {
            self.job
                .push(request.bytes, target, self.access_traits(request));
            self.job.original = request.bytes.to_vec();
            self.finish_with(Finish::Whole);
        } else {
            self.split(request);
        }
        Planned::Yes
    }

    pub(super) fn split(&mut self, request: Request<'_>) {
        let (split, requests) = Split::new(request.command.name, !request.is_read(), request.args);
        for (slot, bytes) in requests {
            self.job
                .push(&bytes, Target::Slot(slot), self.access_traits(request));
        }
        self.finish_with(Finish::Split(split));
    }

    /// Handles a change of users or options, which one node of a managed cluster passes on.
    pub(super) fn edit(&mut self, cx: &Context, request: Request<'_>) {
        if !cx.topology.shares_settings {
            let title = request.title();
            self.refuse(&format!(
                "ERR The proxy forwards {title} only to a cluster with cluster-managed yes. Send it \
                 to each node directly."
            ));
            return;
        }
        let mut args = Vec::from_iter(request.args);
        if request.command.name == "config|set" {
            args[..2].copy_from_slice(&[b"CLUSTER", b"CONFIG-SET"]);
        }
        // The node blocks the connection until the voters have stored the change.
        self.job.push(
            &wire::command(&args),
            Target::Any,
            Traits::PRIVATE | Traits::WIDE,
        );
    }
}
