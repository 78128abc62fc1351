//! Commands that are routed by their keys.

use core::time::Duration;

use shoal_commands::{BeginSearch, CommandError, FindKeys, KeyFlags};
use shoal_slots::Slot;

use super::{Finish, Next, answer, refuse, replan};
use crate::Order;
use crate::class::Class;
use crate::context::Context;
use crate::exchange::{Blocking, CROSS_SLOT, Exchange, FIRST_SLOT, Target, Traits};
use crate::merge::{Layout, Split};
use crate::request::Request;
use crate::wire;

const TOO_LARGE: &str = "OOM The parts of the command exceed a third of proxy-maxmemory";
const NOT_ATOMIC: &str = "CROSSSLOT Keys in request don't hash to the same slot. Use a hash tag, \
    or set proxy-multi-key split if the command need not be atomic";
const NOT_SHARED: &str = "ERR This cluster has no shared settings yet, so nothing was changed. Run \
    shoal doctor for the reason";
/// The longest wait of an edit for the first shared settings of a managed cluster.
const SHARING_TIMEOUT: Duration = Duration::from_secs(10);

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
    /// `of_database` is the slot of the client's database, if that is unsharded. It applies to every
    /// command, with or without keys, except to those for shard channels.
    #[inline(always)]
    pub(super) fn of(request: Request<'_>, of_database: Option<Slot>) -> Self {
        let mut rules = request.command.key_specs.iter();
        if let Some(slot) = of_database
            && !rules.any(|it| it.flags.contains(KeyFlags::NOT_KEY))
        {
            return Self::One(slot);
        }
        // Most commands have one key at a fixed position.
        if let ([rule], None) = (request.command.key_specs, request.command.key_finder)
            && let (BeginSearch::Index(at), FindKeys::Range { last: 0, .. }) =
                (rule.begin, rule.find)
            && let Some(key) = request.args.get(at.into())
        {
            return Self::One(Slot::of_key(key));
        }
        let keys = request.command.keys(request.args);
        keys.fold(Self::None, |all, it| {
            all.and(Self::One(Slot::of_key(it.key)))
        })
    }

    pub(super) const fn first(self) -> Option<Slot> {
        match self {
            Self::None => None,
            Self::One(slot) | Self::Several(slot) => Some(slot),
        }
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
            Self::None => (Target::Slot(FIRST_SLOT), Traits::WIDE),
        }
    }
}

#[inline(always)]
pub(crate) fn plan(cx: &mut Context, exchange: &mut Exchange, request: Request<'_>) -> Next {
    let slots = Slots::of(request, exchange.router.database_slot(cx));
    let (target, order) = slots.route(cx);
    let mut traits = order | access_traits(exchange, request);
    if let Slots::Several(_) = slots {
        if request.class == Class::Split {
            return plan_split(cx, exchange, request, target);
        }
        if !slots.are_atomic(cx) {
            return refuse(exchange, CROSS_SLOT);
        }
    }
    let mut script = None;
    if request.class == Class::Script {
        script = request.note_script(cx);
        traits |= Traits::SCRIPT;
        exchange.job.has_script = true;
    } else if request.class == Class::Split {
        traits |= Traits::DIVISIBLE;
    } else if request.class == Class::Object {
        traits -= Traits::STALE;
    } else if request.class == Class::Publish {
        traits |= Traits::PUBLISH;
    } else if request.class == Class::Blocking
        && let Some(blocking) = Blocking::of(request, cx.now)
    {
        if !exchange.job.is_empty() {
            return Next::Later;
        }
        exchange.job.blocking = Some(Box::new(blocking));
        traits = (traits | Traits::PRIVATE | Traits::BLOCKING) - Traits::STALE;
    }
    let part = exchange.job.push(request.bytes, target, traits);
    if let Some(sha) = script {
        part.extra().scripts.push(sha);
    }
    Next::Done
}

/// Returns the traits that follow from whether a command reads or writes.
#[inline]
fn access_traits(exchange: &Exchange, request: Request<'_>) -> Traits {
    match request.is_read() {
        true if exchange.router.allows_stale_reads() => Traits::REPEATABLE | Traits::STALE,
        true => Traits::REPEATABLE,
        false => Traits::empty(),
    }
}

#[cold]
fn plan_split(cx: &Context, exchange: &mut Exchange, request: Request<'_>, target: Target) -> Next {
    if let Some(error) = arity_error(exchange, request) {
        return answer(exchange, &error);
    }
    if !exchange.job.is_empty() {
        return Next::Later;
    }
    if cx.topology.shards().len() != 1 {
        return split(cx, exchange, request).unwrap_or_else(|text| refuse(exchange, text));
    }
    let traits = access_traits(exchange, request);
    exchange.job.push(request.bytes, target, traits);
    exchange.job.original = request.bytes.to_vec();
    Next::finish(Finish::Whole)
}

pub(crate) fn finish_whole(cx: &mut Context, exchange: &mut Exchange) -> Next {
    match wire::has_code(&exchange.job.parts[0].reply, "CROSSSLOT") {
        true => divide(cx, exchange),
        false => Next::forward(exchange, 0),
    }
}

/// Splits the job's original request, which a node has refused with `CROSSSLOT`.
pub(crate) fn divide(cx: &mut Context, exchange: &mut Exchange) -> Next {
    replan(cx, exchange, |cx, exchange, request| {
        if let Some(error) = arity_error(exchange, request) {
            return Next::conclude(exchange, &error);
        }
        let next = split(cx, exchange, request);
        next.unwrap_or_else(|text| Next::conclude(exchange, &wire::error(text)))
    })
}

/// Returns the error for a command that cannot be split, because its last key lacks arguments.
fn arity_error(exchange: &Exchange, request: Request<'_>) -> Option<Vec<u8>> {
    let fits = Layout::of(request.command).is_some_and(|layout| layout.fits(request.args));
    let name = request.command.name;
    (!fits).then(|| exchange.encode(|out| CommandError::WrongArity { name }.write(out)))
}

/// Adds a part for each slot. Returns the error text if splitting is off, or if the parts would be
/// too large.
fn split(
    cx: &Context,
    exchange: &mut Exchange,
    request: Request<'_>,
) -> Result<Next, &'static str> {
    let layout = Layout::of(request.command).filter(|_| cx.config.may_split_commands());
    let parts = Split::new(
        layout.ok_or(NOT_ATOMIC)?,
        request.args,
        cx.config.request_max(),
    );
    let (split, requests) = parts.ok_or(TOO_LARGE)?;
    let traits = access_traits(exchange, request);
    for (slot, bytes) in requests {
        exchange.job.push(&bytes, Target::Slot(slot), traits);
    }
    Ok(Next::finish(Finish::Split(split)))
}

/// Handles a change of users or options, which one node of a managed cluster passes on.
pub(crate) fn edit(cx: &mut Context, exchange: &mut Exchange, request: Request<'_>) -> Next {
    // Until sharing has begun, a member that is not managed would apply the edit alone.
    if cx.topology.awaits_settings {
        if exchange.job.hold.has_expired(cx.now, SHARING_TIMEOUT) {
            return Next::conclude(exchange, &wire::error(NOT_SHARED));
        }
        exchange.job.original = request.bytes.to_vec();
        exchange.sleep(cx, SHARING_TIMEOUT / 100);
        // Waiting for a new query instead would send one after the other, without a pause.
        cx.discovery.request();
        return Next::finish(Finish::Again { query: 0 });
    }
    if !cx.topology.shares_settings {
        let title = request.title();
        return refuse(
            exchange,
            &format!(
                "ERR The proxy forwards {title} only to a cluster with cluster-managed yes. Send it \
             to each node directly."
            ),
        );
    }
    let mut args = Vec::from_iter(request.args);
    if request.command.name != "config|set" || !args.len().is_multiple_of(2) {
        send_edit(exchange, &args);
        return Next::Done;
    }
    args.insert(2, b"CLUSTER");
    exchange.job.original = request.bytes.to_vec();
    send_edit(exchange, &args);
    Next::finish(Finish::ConfigSet)
}

/// Sends `CLUSTER CONFIG-SET` to a node of an earlier release, which lacks `CONFIG SET CLUSTER`.
pub(crate) fn finish_config_set(cx: &mut Context, exchange: &mut Exchange) -> Next {
    if exchange.job.parts[0].reply != b"-ERR syntax error\r\n" {
        return Next::forward(exchange, 0);
    }
    replan(cx, exchange, |_, exchange, request| {
        let mut args = Vec::from_iter(request.args);
        args[..2].copy_from_slice(&[b"CLUSTER", b"CONFIG-SET"]);
        send_edit(exchange, &args);
        Next::finish(Finish::Replace(wire::OK.to_vec()))
    })
}

fn send_edit(exchange: &mut Exchange, args: &[&[u8]]) {
    // The node blocks the connection until the voters have stored the change.
    let traits = Traits::PRIVATE | Traits::WIDE;
    exchange.job.push(&wire::command(args), Target::Any, traits);
}
