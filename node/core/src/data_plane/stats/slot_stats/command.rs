//! `CLUSTER SLOT-STATS SLOTSRANGE first last`, `CLUSTER SLOT-STATS ORDERBY metric [LIMIT count] [ASC|DESC]`.

use std::cmp::Reverse;

use shoal_slots::{SLOT_COUNT, Slot};

use super::Usage;
use crate::data_plane::DataPlane;
use crate::data_plane::execution::call::{Call, Flow, parse_i64};

const SYNTAX: &str = "ERR syntax error";
const SLOT: &str = "ERR Invalid or out of range slot";
const LIMIT: &str = "ERR Limit has to lie in between 1 and 16384 (maximum number of slots).";
const TWICE: &str = "ERR Multiple filters of the same type are disallowed.";

/// What is known of a slot, by the name that it has in the reply.
type Metrics = [(&'static str, u64); 4];

/// `CLUSTER SLOT-STATS`: for the slots of this node's shard.
pub(crate) fn slot_stats(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let chosen = match call.args.len() {
        5 if call.arg_is(2, "slotsrange") => in_range(plane, call),
        4.. if call.arg_is(2, "orderby") => ordered(plane, call),
        _ => {
            let word = call.arg(1).unwrap_or_default().escape_ascii();
            Err(format!(
                "ERR unknown subcommand or wrong number of arguments for '{word}'. Try CLUSTER HELP."
            ))
        }
    };
    match chosen {
        Ok(slots) => write(plane, call, &slots),
        Err(text) => plane.clients.error(call.client, &text),
    }
}

/// Slots with what is known of them.
type Chosen = Result<Vec<(Slot, Metrics)>, String>;

fn in_range(plane: &DataPlane, call: &Call<'_>) -> Chosen {
    let slot = |index| {
        let number = call.arg(index).and_then(parse_i64);
        let slot = number.and_then(|number| u16::try_from(number).ok());
        slot.and_then(Slot::new).ok_or_else(|| SLOT.to_owned())
    };
    let (first, last) = (slot(3)?, slot(4)?);
    if first > last {
        let (first, last) = (first.get(), last.get());
        return Err(format!(
            "ERR Start slot number {first} is greater than end slot number {last}"
        ));
    }
    let slots = all(plane).filter(|(slot, _)| (first..=last).contains(slot));
    Ok(slots.collect())
}

fn ordered(plane: &DataPlane, call: &Call<'_>) -> Chosen {
    let known = if plane.settings.slot_stats { 4 } else { 1 };
    let names = metrics(0, Usage::default()).map(|(name, _)| name);
    let metric = names.iter().take(known);
    let metric = metric.clone().position(|name| call.arg_is(3, name));
    let metric = metric.ok_or("ERR Unrecognized sort metric for ORDERBY.")?;
    let (limit, ascending) = filters(call)?;
    let mut slots: Vec<_> = all(plane).collect();
    let value = |metrics: &Metrics| metrics.get(metric).map_or(0, |(_, value)| *value);
    // Stable: equals stay in the order of their slots.
    match ascending {
        true => slots.sort_by_key(|(_, metrics)| value(metrics)),
        false => slots.sort_by_key(|(_, metrics)| Reverse(value(metrics))),
    }
    slots.truncate(limit);
    Ok(slots)
}

/// How many slots are wanted, and whether the least come first.
fn filters(call: &Call<'_>) -> Result<(usize, bool), &'static str> {
    let (mut limit, mut ascending) = (None, None);
    let mut index = 4;
    while index < call.args.len() {
        let again = if call.arg_is(index, "limit") && index + 1 < call.args.len() {
            index += 1;
            let number = call.arg(index).and_then(parse_i64);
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

/// The slots of this node's shard, ascending.
fn all(plane: &DataPlane) -> impl Iterator<Item = (Slot, Metrics)> {
    let served = move |slot: &Slot| plane.view.is_mine(*slot) || plane.view.is_my_primarys(*slot);
    Slot::all().filter(served).map(move |slot| {
        let keys = plane.keyspace.count_keys_in_slot(slot) as u64;
        (slot, metrics(keys, plane.slot_stats.usage(slot)))
    })
}

const fn metrics(keys: u64, usage: Usage) -> Metrics {
    [
        ("key-count", keys),
        ("cpu-usec", usage.cpu_micros),
        ("network-bytes-in", usage.bytes_in),
        ("network-bytes-out", usage.bytes_out),
    ]
}

fn write(plane: &mut DataPlane, call: &Call<'_>, slots: &[(Slot, Metrics)]) -> Flow {
    let known = if plane.settings.slot_stats { 4 } else { 1 };
    let mut reply = plane.clients.reply(call.client);
    reply.array(slots.len());
    for (slot, metrics) in slots {
        reply.array(2);
        reply.integer(i64::from(slot.get()));
        reply.map(known);
        for (name, value) in metrics.iter().take(known) {
            reply.bulk(name.as_bytes());
            reply.integer(i64::try_from(*value).unwrap_or(i64::MAX));
        }
    }
    Flow::Next
}
