//! Converts the samples of a time range into the lines that the page draws.

use std::collections::BTreeMap;

use serde::Serialize;

use super::sample::{Histogram, Sample};
use super::store::Window;

/// The maximum number of lines in a chart, which is the number of colors that the page has.
const LINES_MAX: usize = 8;

/// A function that combines the simultaneous samples of one or more nodes into one value.
type Measure = fn(&[&Sample]) -> Option<f64>;

const MEASURES: [(&str, Measure); 9] = [
    ("throughput", |all| {
        sum(&without_copies(all), |it| rate(it, it.totals.commands))
    }),
    ("latency", |all| percentile(all, 99.0)),
    ("cpu", |all| {
        sum(all, |it| rate(it, 100.0 * it.totals.cpu_seconds))
    }),
    ("memory", |all| sum(all, |it| Some(it.gauges.memory))),
    ("hit_rate", |all| {
        let lookups = sum(all, |it| Some(it.totals.hits + it.totals.misses))?;
        let hits = sum(all, |it| Some(it.totals.hits))?;
        (lookups > 0.0).then(|| 100.0 * hits / lookups)
    }),
    ("evictions", |all| {
        sum(all, |it| rate(it, it.totals.evictions))
    }),
    ("keys", |all| {
        sum(&without_copies(all), |it| Some(it.gauges.keys))
    }),
    ("clients", |all| sum(all, |it| Some(it.gauges.clients))),
    ("network", |all| {
        sum(all, |it| rate(it, it.totals.network_bytes))
    }),
];

/// The nodes that the charts describe.
#[derive(Debug)]
pub(in crate::dashboard) enum Scope {
    /// One line per node.
    EachNode,
    /// One line for all nodes together.
    Total,
    /// One line for the node with this address.
    Node(String),
}

/// The data of all charts for one time range.
#[derive(Debug, Serialize)]
pub(in crate::dashboard) struct Charts {
    /// The time of the first point, in Unix milliseconds.
    start: u64,
    /// The time between two points, in milliseconds.
    step: u64,
    /// The number of points in each line.
    len: usize,
    /// The addresses of all nodes that have a history in this range.
    nodes: Vec<String>,
    /// The `nodes` that have left the cluster.
    removed: Vec<String>,
    charts: BTreeMap<&'static str, Vec<Line>>,
}

#[derive(Debug, Serialize)]
struct Line {
    name: String,
    /// The value at each point, or `None` for a gap.
    values: Vec<Option<f64>>,
}

impl Charts {
    pub(super) fn new(window: &Window<'_>, scope: &Scope) -> Self {
        let all = Vec::from_iter(&window.nodes);
        let groups: Vec<(&str, Vec<_>)> = match scope {
            Scope::EachNode => all.iter().map(|node| (node.0, vec![*node])).collect(),
            Scope::Total => vec![("Total", all)],
            Scope::Node(address) => {
                let node = all.into_iter().filter(|node| node.0 == address);
                vec![(address, node.collect())]
            }
        };
        let lines = |measure: &dyn Fn(&[&Sample]) -> Option<f64>| {
            Vec::from_iter(groups.iter().map(|(name, nodes)| {
                let values = (0..window.len).map(|index| {
                    let samples = Vec::from_iter(nodes.iter().filter_map(|node| node.1[index]));
                    measure(&samples).map(|value| (value * 100.0).round() / 100.0)
                });
                let (name, values) = ((*name).into(), values.collect());
                Line { name, values }
            }))
        };
        let charts =
            MEASURES.map(|(name, measure)| (name, most_notable(name, window, lines(&measure))));
        let mut charts = BTreeMap::from(charts);
        if let (Scope::Total, Some(keys)) = (scope, charts.get_mut("keys")) {
            for line in keys {
                omit_incomplete_totals(window, &mut line.values);
            }
        }
        if !matches!(scope, Scope::EachNode) {
            let percentiles = [50.0, 99.0, 99.9].into_iter().flat_map(|percent| {
                let lines = lines(&|all| percentile(all, percent)).into_iter();
                lines.map(move |line| Line {
                    name: format!("p{percent}"),
                    ..line
                })
            });
            charts.insert("latency", percentiles.collect());
        }
        Self {
            start: window.start,
            step: window.step,
            len: window.len,
            nodes: window.nodes.iter().map(|node| node.0.into()).collect(),
            removed: window.removed.keys().map(|it| (*it).into()).collect(),
            charts,
        }
    }
}

/// Returns the [`LINES_MAX`] lines with the highest peaks, or with the lowest hit rates. Nodes that
/// reply take precedence over nodes that are down, and those over removed nodes.
fn most_notable(chart: &str, window: &Window<'_>, mut lines: Vec<Line>) -> Vec<Line> {
    let sign = if chart == "hit_rate" { -1.0 } else { 1.0 };
    let peak = |line: &Line| {
        let values = line.values.iter().flatten();
        values.fold(f64::MIN, |peak, value| peak.max(sign * value))
    };
    lines.sort_by(|a, b| peak(b).total_cmp(&peak(a)));
    lines.sort_by_cached_key(|line| {
        let node = window.nodes.iter().find(|node| node.0 == line.name);
        // Tolerate a lost sample, so that the selection does not flicker.
        let replies = node.is_some_and(|node| node.1.iter().rev().take(2).any(Option::is_some));
        (window.removed.contains_key(line.name.as_str()), !replies)
    });
    lines.truncate(LINES_MAX);
    lines.sort_by(|a, b| a.name.cmp(&b.name));
    lines
}

/// Replaces the total number of keys with a gap from the time that a primary with keys stops
/// replying until it returns, is replaced or is removed. A partial sum would look like lost data.
fn omit_incomplete_totals(window: &Window<'_>, totals: &mut [Option<f64>]) {
    let has_keys = |sample: &Sample| sample.gauges.is_primary && sample.gauges.keys > 0.0;
    // Whether each node was a primary with keys in its latest sample.
    let mut counted = vec![false; window.nodes.len()];
    let mut expected = 0;
    for (index, total) in totals.iter_mut().enumerate() {
        let (mut replying, mut is_any_missing) = (0, false);
        for ((address, samples), counts) in window.nodes.iter().zip(&mut counted) {
            let is_member = window
                .removed
                .get(address)
                .is_none_or(|last| index <= *last);
            *counts = samples[index].map_or(*counts, has_keys);
            replying += usize::from(*counts && samples[index].is_some());
            is_any_missing |= *counts && is_member && samples[index].is_none();
        }
        if is_any_missing && replying < expected {
            *total = None;
        } else {
            expected = replying;
        }
    }
}

/// Omits the replicas from the samples of several nodes, because replicas repeat the writes and
/// the keys of their primaries.
fn without_copies<'a>(samples: &[&'a Sample]) -> Vec<&'a Sample> {
    let counts = |sample: &&Sample| samples.len() == 1 || sample.gauges.is_primary;
    samples.iter().copied().filter(counts).collect()
}

fn sum(samples: &[&Sample], value: impl Fn(&Sample) -> Option<f64>) -> Option<f64> {
    let values = samples.iter().filter_map(|sample| value(sample));
    values.reduce(|sum, value| sum + value)
}

fn rate(sample: &Sample, amount: f64) -> Option<f64> {
    (sample.seconds > 0.0).then(|| amount / sample.seconds)
}

fn percentile(samples: &[&Sample], percent: f64) -> Option<f64> {
    let mut merged = Histogram::default();
    for sample in samples {
        merged.add(&sample.totals.latency);
    }
    merged.percentile(percent)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the throughput lines of ten nodes, of which node `n` runs `n` commands per second
    /// and the even ones are primaries. The second point is a gap.
    fn throughput(scope: &Scope, removed: &[&str]) -> Vec<(String, Vec<Option<f64>>)> {
        let samples = Vec::from_iter((0..10).map(|number| {
            let mut sample = Sample::default();
            (sample.seconds, sample.totals.commands) = (2.0, f64::from(2 * number));
            sample.gauges.is_primary = number % 2 == 0;
            (number.to_string(), sample)
        }));
        let nodes = samples.iter();
        let window = Window {
            start: 0,
            step: 2000,
            len: 2,
            nodes: Vec::from_iter(nodes.map(|(name, it)| (name.as_str(), vec![Some(it), None]))),
            removed: removed.iter().map(|name| (*name, 0)).collect(),
        };
        let lines = Charts::new(&window, scope).charts.remove("throughput");
        Vec::from_iter(lines.unwrap().into_iter().map(|it| (it.name, it.values)))
    }

    #[test]
    fn chart_of_many_nodes_has_the_eight_highest_lines() {
        let names = throughput(&Scope::EachNode, &[])
            .into_iter()
            .map(|line| line.0);
        assert_eq!(names.collect::<String>(), "23456789");
    }

    #[test]
    fn removed_nodes_give_way_to_members_with_lower_peaks() {
        let lines = throughput(&Scope::EachNode, &["7", "8", "9"]);
        assert_eq!(
            String::from_iter(lines.into_iter().map(|it| it.0)),
            "01234569"
        );
    }

    #[test]
    fn total_keys_have_a_gap_until_a_missing_primary_is_replaced() {
        let [primary, replica] = [true, false].map(|is_primary| {
            let mut sample = Sample::default();
            (sample.gauges.is_primary, sample.gauges.keys) = (is_primary, 10.0);
            sample
        });
        let (primary, replica) = (Some(&primary), Some(&replica));
        let window = Window {
            start: 0,
            step: 2000,
            len: 4,
            nodes: vec![
                ("healthy", vec![primary; 4]),
                ("failed", vec![primary, None, None, None]),
                ("promoted", vec![replica, replica, replica, primary]),
            ],
            removed: BTreeMap::new(),
        };
        let totals = &Charts::new(&window, &Scope::Total).charts["keys"][0];
        assert_eq!(totals.values, [Some(20.0), None, None, Some(20.0)]);
    }

    #[test]
    fn total_throughput_omits_replicas_and_a_single_replica_has_its_own() {
        assert_eq!(throughput(&Scope::Total, &[])[0].1, [Some(20.0), None]);
        assert_eq!(
            throughput(&Scope::Node("3".into()), &[])[0].1,
            [Some(3.0), None]
        );
    }
}
