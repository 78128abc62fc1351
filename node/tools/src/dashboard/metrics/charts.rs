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
        let charts = MEASURES.map(|(name, measure)| (name, most_notable(name, lines(&measure))));
        let mut charts = BTreeMap::from(charts);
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
            charts,
        }
    }
}

/// Returns the [`LINES_MAX`] lines with the highest peaks, or with the lowest hit rates.
fn most_notable(chart: &str, mut lines: Vec<Line>) -> Vec<Line> {
    let sign = if chart == "hit_rate" { -1.0 } else { 1.0 };
    let peak = |line: &Line| {
        let values = line.values.iter().flatten();
        values.fold(f64::MIN, |peak, value| peak.max(sign * value))
    };
    lines.sort_by(|a, b| peak(b).total_cmp(&peak(a)));
    lines.truncate(LINES_MAX);
    lines.sort_by(|a, b| a.name.cmp(&b.name));
    lines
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
    fn throughput(scope: &Scope) -> Vec<(String, Vec<Option<f64>>)> {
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
        };
        let lines = Charts::new(&window, scope).charts.remove("throughput");
        Vec::from_iter(lines.unwrap().into_iter().map(|it| (it.name, it.values)))
    }

    #[test]
    fn chart_of_many_nodes_has_the_eight_highest_lines() {
        let names = throughput(&Scope::EachNode).into_iter().map(|line| line.0);
        assert_eq!(names.collect::<String>(), "23456789");
    }

    #[test]
    fn total_throughput_omits_replicas_and_a_single_replica_has_its_own() {
        assert_eq!(throughput(&Scope::Total)[0].1, [Some(20.0), None]);
        assert_eq!(throughput(&Scope::Node("3".into()))[0].1, [Some(3.0), None]);
    }
}
