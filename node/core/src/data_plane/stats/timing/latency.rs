//! `LATENCY` and its subcommands.

use super::histogram::Durations;
use super::{Timing, TimingContext, doctor, graph};
use crate::data_plane::base::{Call, Flow, Outcome, Reply, ReplyWriterExt};

/// Handles `LATENCY DOCTOR`.
pub(crate) fn doctor(cx: TimingContext<'_>, call: &Call<'_>) -> Outcome {
    let now = call.now.unix().0.div_euclid(1000);
    let report = doctor::report(cx.timing, &cx.timing.thresholds, now);
    Ok(Reply::Text(report))
}

/// Handles `LATENCY GRAPH event`.
pub(crate) fn graph(timing: &mut Timing, call: &Call<'_>) -> Outcome {
    let Some((kind, series)) = timing.events.get(call.arg(2).unwrap_or_default()) else {
        let kind = call.arg_lossy(2);
        return Err(format!("ERR No samples available for event '{kind}'"));
    };
    let now = call.now.unix().0.div_euclid(1000);
    Ok(Reply::Text(graph::graph(kind, series, now)))
}

/// Handles `LATENCY HISTORY event`.
pub(crate) fn history(cx: TimingContext<'_>, call: &Call<'_>) -> Flow {
    let found = cx.timing.events.get(call.arg(2).unwrap_or_default());
    let samples: Vec<_> = found.iter().flat_map(|(_, it)| &it.samples).collect();
    let mut reply = cx.clients.reply(call.client);
    reply.array(samples.len());
    for sample in samples {
        reply.array(2);
        reply.integer(sample.unix_seconds);
        reply.count(sample.millis);
    }
    Flow::Next
}

/// Handles `LATENCY LATEST`. With `encoding-version 9.0`, each entry ends with the sum and the
/// number of all spikes, as in Valkey. These are omitted by default, because Redis clients may
/// expect exactly four elements.
pub(crate) fn latest(cx: TimingContext<'_>, call: &Call<'_>) -> Flow {
    let events = cx.timing.events.iter();
    let latest = events.filter_map(|(kind, it)| Some((kind, it.samples.back()?, it)));
    let latest: Vec<_> = latest.collect();
    let with_totals = cx.settings.imitates_valkey;
    let mut reply = cx.clients.reply(call.client);
    reply.array(latest.len());
    for (kind, sample, series) in latest {
        reply.array(if with_totals { 6 } else { 4 });
        reply.bulk(kind.as_bytes());
        reply.integer(sample.unix_seconds);
        reply.count(sample.millis);
        reply.count(series.worst);
        if with_totals {
            reply.count(series.sum);
            reply.count(series.count);
        }
    }
    Flow::Next
}

/// Handles `LATENCY RESET [event …]`.
pub(crate) fn reset(timing: &mut Timing, call: &Call<'_>) -> Outcome {
    let kinds = call.args.slice(2..);
    let count = timing.events.reset(kinds.iter(), kinds.is_empty());
    Ok(Reply::count(count))
}

/// Handles `LATENCY HISTOGRAM [command …]`.
pub(crate) fn histogram(cx: TimingContext<'_>, call: &Call<'_>) -> Flow {
    let (named, all) = (call.args.slice(2..), cx.timing.commands().by_name());
    let names: Vec<&str> = if named.is_empty() {
        all.keys().copied().collect()
    } else {
        let commands = cx.names.extensions.commands();
        let specs = named
            .iter()
            .filter_map(|name| commands.find_by_full_name(name));
        let specs = specs.flat_map(|spec| core::iter::once(spec).chain(spec.subcommands));
        specs.map(|spec| spec.name).collect()
    };
    let row = |name| Some((name, all.get(name)?.durations.as_deref()?));
    let rows: Vec<_> = names.into_iter().filter_map(row).collect();
    let mut reply = cx.clients.reply(call.client);
    reply.map(rows.len());
    for (name, durations) in rows {
        let bounds = durations.cumulative();
        reply.field(name).map(2);
        reply.field("calls").count(durations.calls());
        reply.field("histogram_usec").map(bounds.len());
        for (micros, count) in bounds {
            reply.count(micros);
            reply.count(count);
        }
    }
    Flow::Next
}

/// Formats the `wanted` percentiles for `INFO latencystats`, such as `p50=1.003,p99=2.007`.
pub(crate) fn percentiles(durations: &Durations, wanted: &[f64]) -> String {
    let one = |percent: &f64| format!("p{percent}={:.3}", durations.percentile(*percent));
    wanted.iter().map(one).collect::<Vec<_>>().join(",")
}
