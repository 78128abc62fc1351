//! `CLUSTER SLOT-STATS`, with `SLOTSRANGE first last` or `ORDERBY metric [LIMIT n] [ASC|DESC]`.

use std::cmp::Reverse;
use std::sync::Arc;

use shoal_keyspace::Keyspace;
use shoal_slots::{ClusterView, SLOT_COUNT, Slot};

use super::{SlotStats, Usage};
use crate::data_plane::base::{
    Call, Flow, INVALID_SLOT, Outcome, ReplyWriterExt, SYNTAX, Settings,
};
use crate::data_plane::clients::Clients;

const LIMIT: &str = "ERR Limit has to lie in between 1 and 16384 (maximum number of slots).";
const TWICE: &str = "ERR Multiple filters of the same type are disallowed.";

/// A slot's metrics, with their names in the reply.
type Metrics = [(&'static str, u64); 4];

/// The state that `CLUSTER SLOT-STATS` reports.
pub(crate) struct SlotStatsContext<'a> {
    pub(crate) clients: &'a mut Clients,
    pub(crate) slot_stats: &'a SlotStats,
    pub(crate) keyspace: &'a Keyspace,
    pub(crate) view: &'a Arc<ClusterView>,
    pub(crate) settings: &'a Settings,
}

/// Handles `CLUSTER SLOT-STATS`. Reports the slots of this node's shard.
pub(crate) fn slot_stats(cx: SlotStatsContext<'_>, call: &Call<'_>) -> Outcome {
    // Only the key count is available without `cluster-slot-stats-enabled`.
    let known = if cx.settings.slot_stats { 4 } else { 1 };
    let served = |slot: &Slot| cx.view.is_mine(*slot) || cx.view.is_owned_by_my_primary(*slot);
    let all = Slot::all().filter(served).map(|slot| {
        let keys = cx.keyspace.count_keys_in_slot(slot) as u64;
        (slot, metrics(keys, cx.slot_stats.usage(slot)))
    });
    let slots = match call.args.len() {
        5 if call.arg_is(2, "slotsrange") => in_range(all, call)?,
        4.. if call.arg_is(2, "orderby") => ordered(all, known, call)?,
        _ => return Err(call.usage_error()),
    };
    let mut reply = cx.clients.reply(call.client);
    reply.array(slots.len());
    for (slot, metrics) in slots {
        reply.array(2);
        reply.count(slot.get());
        reply.map(known);
        reply.counts(&metrics[..known]);
    }
    Flow::Next.into()
}

type SlotMetrics = (Slot, Metrics);

fn in_range(
    all: impl Iterator<Item = SlotMetrics>,
    call: &Call<'_>,
) -> Result<Vec<SlotMetrics>, String> {
    let (first, last) = call.arg_slot(3).zip(call.arg_slot(4)).ok_or(INVALID_SLOT)?;
    if first > last {
        let (first, last) = (first.get(), last.get());
        return Err(format!(
            "ERR Start slot number {first} is greater than end slot number {last}"
        ));
    }
    let slots = all.filter(|(slot, _)| (first..=last).contains(slot));
    Ok(slots.collect())
}

/// Handles `ORDERBY`: sorts the slots by the requested metric. Only the first `known` metrics are
/// available.
fn ordered(
    all: impl Iterator<Item = SlotMetrics>,
    known: usize,
    call: &Call<'_>,
) -> Result<Vec<SlotMetrics>, String> {
    let names = metrics(0, Usage::default()).map(|(name, _)| name);
    let metric = names[..known].iter().position(|name| call.arg_is(3, name));
    let metric = metric.ok_or("ERR Unrecognized sort metric for ORDERBY.")?;
    let (limit, ascending) = filters(call)?;
    let mut slots: Vec<_> = all.collect();
    // The sort is stable, so ties stay in slot order.
    if ascending {
        slots.sort_by_key(|(_, metrics)| metrics[metric].1);
    } else {
        slots.sort_by_key(|(_, metrics)| Reverse(metrics[metric].1));
    }
    slots.truncate(limit);
    Ok(slots)
}

/// Parses the options after `ORDERBY metric`. Returns the `LIMIT`, and whether to sort in ascending
/// order.
fn filters(call: &Call<'_>) -> Result<(usize, bool), &'static str> {
    let (mut limit, mut ascending) = (None, None);
    let mut index = 4;
    while index < call.args.len() {
        let again = if call.arg_is(index, "limit") && index + 1 < call.args.len() {
            index += 1;
            let number = call.arg_i64(index);
            let number = number.and_then(|number| usize::try_from(number).ok());
            let fits = number.filter(|number| (1..=usize::from(SLOT_COUNT)).contains(number));
            limit.replace(fits.ok_or(LIMIT)?).is_some()
        } else if call.arg_is(index, "asc") || call.arg_is(index, "desc") {
            ascending.replace(call.arg_is(index, "asc")).is_some()
        } else {
            return Err(SYNTAX);
        };
        if again {
            return Err(TWICE);
        }
        index += 1;
    }
    let limit = limit.unwrap_or(usize::from(SLOT_COUNT));
    Ok((limit, ascending.unwrap_or(false)))
}

const fn metrics(keys: u64, usage: Usage) -> Metrics {
    [
        ("key-count", keys),
        ("cpu-usec", usage.cpu_micros),
        ("network-bytes-in", usage.bytes_in),
        ("network-bytes-out", usage.bytes_out),
    ]
}
