//! Commands for all shards.

use rand_core::Rng;
use shoal_resp::Args;

use super::confirm::{Confirm, map_hash, start_over};
use super::{Finish, Next, keys, scripts};
use crate::context::Context;
use crate::exchange::{Exchange, Target, Traits};
use crate::merge::{Merge, merge_info};
use crate::request::Request;
use crate::wire::{self, is_word};

const NOT_ATOMIC: &str = "CROSSSLOT A flush of several shards is not atomic. Send it to each \
    primary with 'shoal call NODE --primaries', or set proxy-multi-key split";

pub(crate) fn plan(
    cx: &mut Context,
    exchange: &mut Exchange,
    request: Request<'_>,
    merge: Merge,
) -> Next {
    if merge == Merge::Libraries && (cx.topology.shares_settings || cx.topology.awaits_settings) {
        return keys::edit(cx, exchange, request);
    }
    if matches!(merge, Merge::ScriptLoad | Merge::ScriptFlush) {
        return scripts::change(cx, exchange, request, merge == Merge::ScriptLoad);
    }
    let is_local = request.covers_database() || merge == Merge::ScriptExists;
    let only_slot = exchange.router.database_slot(cx).filter(|_| is_local);
    if only_slot.is_some() && !merge.is_write() {
        return keys::plan(cx, exchange, request);
    }
    exchange.job.original = request.bytes.to_vec();
    if merge == Merge::Info && request.args.len() == 2 && is_word(request.args.get(1), "proxy") {
        let traits = Traits::REPEATABLE | Traits::ACCESS_CHECK;
        exchange.job.push(request.bytes, Target::Any, traits);
        return Next::finish(Finish::Broadcast(merge, None));
    }
    // A write that starts from an outdated map could only end as partial.
    if merge.is_write() && !core::mem::replace(&mut exchange.job.has_fresh_map, true) {
        let query = cx.discovery.confirm();
        return Next::finish(Finish::Again { query });
    }
    if let Some(slot) = only_slot {
        exchange
            .job
            .push(request.bytes, Target::Slot(slot), Traits::empty());
        return Next::finish(Finish::Broadcast(merge, None));
    }
    if merge == Merge::Write && cx.topology.shards().len() > 1 && !cx.config.may_split_commands() {
        return Next::conclude(exchange, &wire::error(NOT_ATOMIC));
    }
    let traits = match merge {
        _ if merge.is_write() => Traits::empty(),
        // The script may block the link that the client's other commands use.
        Merge::Kill => Traits::REPEATABLE | Traits::OPTIONAL | Traits::CONTROL,
        // Clients send INFO when they connect, which must work during a failover.
        _ if merge == Merge::Info || merge.includes_replicas() => {
            Traits::REPEATABLE | Traits::OPTIONAL
        }
        _ => Traits::REPEATABLE,
    };
    let targets: Vec<Target> = match merge.includes_replicas() {
        true => cx
            .topology
            .alive_nodes()
            .map(|it| Target::Node(it.0))
            .collect(),
        false => cx
            .topology
            .shards()
            .iter()
            .map(|it| Target::Slot(it.slot))
            .collect(),
    };
    for target in targets {
        exchange.job.push(request.bytes, target, traits);
    }
    let needs_same_map = merge.covers_keys() || merge.is_write();
    let map = needs_same_map.then(|| map_hash(cx, merge.is_write()));
    Next::finish(Finish::Broadcast(merge, map))
}

pub(crate) fn finish(
    cx: &mut Context,
    exchange: &mut Exchange,
    merge: Merge,
    map: Option<u64>,
) -> Next {
    let mut replies = exchange.job.replies();
    replies.retain(|it| !it.is_empty());
    if replies.is_empty() {
        return start_over(cx, exchange);
    }
    let (version, original) = (exchange.router.version(), &exchange.job.original);
    let mut reply = merge.apply(&replies, version, cx.random.next_u32() as usize);
    match merge {
        _ if wire::is_error(&reply) => return Next::conclude(exchange, &reply),
        Merge::Info => {
            let frames = replies.iter().filter_map(|it| wire::decode(it));
            let texts =
                frames.filter_map(|it| Some(String::from_utf8_lossy(it.as_bytes()?).into_owned()));
            let has_section = wire::with_args(original, includes_proxy_section) == Some(true);
            let nodes = has_section.then(|| cx.topology.describe_nodes());
            let totals = cx.totals().since(cx.totals_at_reset);
            let text = merge_info(&Vec::from_iter(texts), &cx.stats(), totals, nodes);
            reply = wire::reply(version, |out| out.verbatim(b"txt", text.as_bytes()));
        }
        Merge::ResetStats => cx.totals_at_reset = cx.totals(),
        _ => {}
    }
    match map {
        Some(map) => Confirm::start(cx, exchange, reply, merge.is_write(), map),
        None => Next::conclude(exchange, &reply),
    }
}

fn includes_proxy_section(args: Args<'_>) -> bool {
    let includes = |arg| {
        ["proxy", "default", "all", "everything"]
            .iter()
            .any(|it| is_word(Some(arg), it))
    };
    args.len() == 1 || args.iter().skip(1).any(includes)
}
