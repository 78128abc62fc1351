//! `LATENCY` and its subcommands.

use shoal_keyspace::command::find_by_full_name;
use shoal_resp::ReplyWriter;

use super::events::{Sample, Series};
use super::histogram::Durations;
use super::{doctor, graph};
use crate::data_plane::DataPlane;
use crate::data_plane::execution::call::{Call, Flow};

const fn number(value: u64) -> i64 {
    // Milliseconds and counts stay far below.
    value.cast_signed()
}

/// `LATENCY DOCTOR`.
pub(crate) fn doctor(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let report = doctor::report(plane);
    let mut reply = plane.clients.reply(call.client);
    reply.verbatim(b"txt", report.as_bytes());
    Flow::Next
}

/// `LATENCY GRAPH event`
pub(crate) fn graph(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let kind = call.arg(2).unwrap_or_default();
    let now = call.now.unix().0.div_euclid(1000);
    let Some((kind, series)) = plane.timing.events.get(kind) else {
        let kind = String::from_utf8_lossy(kind).into_owned();
        let text = format!("ERR No samples available for event '{kind}'");
        return plane.clients.error(call.client, &text);
    };
    let text = graph::graph(kind, series, now);
    plane
        .clients
        .reply(call.client)
        .verbatim(b"txt", text.as_bytes());
    Flow::Next
}

/// `LATENCY HISTORY event`
pub(crate) fn history(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let series = plane.timing.events.get(call.arg(2).unwrap_or_default());
    let samples: Vec<Sample> = series.map_or_else(Vec::new, |(_, series)| {
        series.samples.iter().copied().collect()
    });
    let mut reply = plane.clients.reply(call.client);
    reply.array(samples.len());
    for sample in samples {
        reply.array(2);
        reply.integer(sample.unix_seconds);
        reply.integer(number(sample.millis));
    }
    Flow::Next
}

/// `LATENCY LATEST`
pub(crate) fn latest(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let last = |(kind, series): (&'static str, &Series)| {
        let sample = series.samples.back().copied();
        sample.map(|sample| (kind, sample, series.worst))
    };
    let all: Vec<_> = plane.timing.events.iter().filter_map(last).collect();
    let mut reply = plane.clients.reply(call.client);
    reply.array(all.len());
    for (kind, sample, worst) in all {
        reply.array(4);
        reply.bulk(kind.as_bytes());
        reply.integer(sample.unix_seconds);
        reply.integer(number(sample.millis));
        reply.integer(number(worst));
    }
    Flow::Next
}

/// `LATENCY RESET [event …]`
pub(crate) fn reset(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let kinds = call.args.slice(2..);
    let count = plane.timing.events.reset(kinds.iter(), kinds.is_empty());
    plane
        .clients
        .reply(call.client)
        .integer(number(count as u64));
    Flow::Next
}

/// `LATENCY HISTOGRAM [command …]`
pub(crate) fn histogram(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let named = call.args.slice(2..);
    let all = plane.timing.commands().by_name();
    let wanted: Vec<&str> = match named.is_empty() {
        true => all.keys().copied().collect(),
        false => named
            .iter()
            .filter_map(find_by_full_name)
            .flat_map(|spec| core::iter::once(spec).chain(spec.subcommands))
            .map(|spec| spec.name)
            .collect(),
    };
    let known = |name: &str| {
        let (name, stat) = all.get_key_value(name)?;
        let durations = stat.durations.as_deref()?;
        Some((*name, durations.calls(), durations.cumulative()))
    };
    let rows: Vec<_> = wanted.into_iter().filter_map(known).collect();
    let mut reply = plane.clients.reply(call.client);
    reply.map(rows.len());
    for (name, calls, bounds) in rows {
        reply.bulk(name.as_bytes());
        show(&mut reply, calls, &bounds);
    }
    Flow::Next
}

fn show(reply: &mut ReplyWriter<'_>, calls: u64, bounds: &[(u64, u64)]) {
    reply.map(2);
    reply.bulk(b"calls");
    reply.integer(number(calls));
    reply.bulk(b"histogram_usec");
    reply.map(bounds.len());
    for (micros, count) in bounds {
        reply.integer(number(*micros));
        reply.integer(number(*count));
    }
}

/// The percentiles that the configuration names, as `INFO latencystats` shows them: `p50=1.003,p99=2.007`.
pub(crate) fn percentiles(durations: &Durations, wanted: &[f64]) -> String {
    let one = |percent: &f64| format!("p{percent}={:.3}", durations.percentile(*percent));
    wanted.iter().map(one).collect::<Vec<_>>().join(",")
}
