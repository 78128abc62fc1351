//! Evaluates the packaged alert rules with Prometheus' engine, on real scrapes in simulated time.

use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpStream;
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::json;

use crate::harness::cluster::run_to_end;
use crate::harness::{tool, wait_for};
use crate::metrics::get;

pub(super) const RULES: &str = include_str!("../../../../packaging/helm/shoal/files/alerts.yml");
/// The seconds between scrapes, as in the guide.
const SCRAPE_INTERVAL: u64 = 15;
/// The number of samples before an incident, which covers the longest range or offset of a rule.
const HISTORY: u64 = 44;
/// The time over which the rate of a counter is measured.
const RATE_WINDOW: Duration = Duration::from_secs(1);

/// The metrics of a cluster at one moment, by series.
#[derive(Clone)]
pub(super) struct Observation(BTreeMap<String, Sample>);

#[derive(Clone, Copy)]
enum Sample {
    Gauge(f64),
    Counter { per_second: f64 },
}

impl Observation {
    /// Scrapes the nodes with these metrics ports twice, to measure the rates of their counters.
    pub(super) fn of(ports: &[u16]) -> Self {
        let first = Vec::from_iter(ports.iter().map(|port| (Instant::now(), scrape(*port))));
        let start = Instant::now();
        wait_for("the second scrape", || start.elapsed() >= RATE_WINDOW);
        let mut samples = BTreeMap::new();
        for (port, (time, earlier)) in ports.iter().zip(first) {
            let later = scrape(*port);
            let seconds = time.elapsed().as_secs_f64();
            for (series, value) in later {
                let sample = if series.contains("_total{") {
                    let increase = value - earlier.get(&series).unwrap_or(&value);
                    let per_second = increase.max(0.0) / seconds;
                    Sample::Counter { per_second }
                } else if series.starts_with("shoal_limit_acting_seconds") && value > 0.0 {
                    // This gauge grows for as long as the state lasts.
                    Sample::Counter { per_second: 1.0 }
                } else {
                    Sample::Gauge(value)
                };
                samples.insert(series, sample);
            }
        }
        Self(samples)
    }

    /// Returns the observation with another value in all series of a gauge.
    pub(super) fn with(mut self, metric: &str, value: f64) -> Self {
        let prefix = format!("{metric}{{");
        let mut samples = (self.0.iter_mut())
            .filter(|(series, _)| series.starts_with(&prefix))
            .peekable();
        assert!(samples.peek().is_some(), "no node has {metric}");
        samples.for_each(|(_, sample)| *sample = Sample::Gauge(value));
        self
    }

    pub(super) fn remove_series_with(&mut self, label: &str) {
        self.0.retain(|series, _| !series.contains(label));
    }

    /// Checks that exactly the `expected` alerts fire once this state has followed `before`, and
    /// has lasted for `seconds`. Returns the report of promtool otherwise.
    pub(super) fn check(
        &self,
        before: &Self,
        seconds: u64,
        expected: &[&str],
    ) -> Result<(), String> {
        // Fewer samples keep the evaluation of hours short.
        let interval = SCRAPE_INTERVAL.max(seconds / 100);
        let steps = seconds / interval;
        let all = BTreeSet::from_iter(before.0.keys().chain(self.0.keys()));
        let inputs = all.into_iter().map(|series| {
            let phases = [(before, HISTORY), (self, steps + 1)];
            let phases = phases.map(|(state, count)| (state.0.get(series).copied(), count));
            json!({"series": series, "values": values(phases, interval)})
        });
        let alerts = (expected.iter())
            .map(|name| json!({"labels": format!("{{alertname='{name}'}}"), "value": 1}));
        let tests = json!({
            "rule_files": ["rules"],
            "evaluation_interval": format!("{interval}s"),
            "tests": [{
                "interval": format!("{interval}s"),
                "input_series": Vec::from_iter(inputs),
                "promql_expr_test": [{
                    "expr": "group by (alertname) (ALERTS{alertstate='firing'})",
                    "eval_time": format!("{}s", (HISTORY + steps) * interval),
                    "exp_samples": Vec::from_iter(alerts),
                }],
            }],
        });
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("rules"), RULES).unwrap();
        std::fs::write(directory.path().join("tests"), tests.to_string()).unwrap();
        let mut promtool = Command::new(tool("promtool"));
        promtool.args(["test", "rules", "tests"]);
        promtool.current_dir(&directory);
        let (has_passed, report) = run_to_end(promtool);
        has_passed.then_some(()).ok_or(report)
    }
}

/// Returns the node's samples of the metrics that the rules use, with the labels and the series
/// `up` that Prometheus adds.
fn scrape(port: u16) -> BTreeMap<String, f64> {
    let target = format!("job=\"shoal\",instance=\"{port}\"");
    let response = TcpStream::connect(("127.0.0.1", port)).map(|_| get(port, "/metrics"));
    let page = match response {
        Ok((200, page)) => page + "up 1",
        _ => "up 0".into(),
    };
    let sample = |line: &str| {
        let (series, value) = line.rsplit_once(' ').unwrap();
        let (name, labels) = series.split_once('{').unwrap_or((series, "}"));
        let is_used = RULES.contains(&format!("{name}{{"));
        is_used.then(|| (format!("{name}{{{target},{labels}"), value.parse().unwrap()))
    };
    let lines = page.lines().filter(|line| !line.starts_with('#'));
    lines.filter_map(sample).collect()
}

/// Returns a series in the notation of promtool. Each phase has a sample and its repetitions.
fn values(phases: [(Option<Sample>, u64); 2], interval: u64) -> String {
    let mut total = 0.0;
    let mut values = Vec::new();
    for (sample, count) in phases {
        values.extend((0..count).map(|_| match sample {
            None => "stale".into(),
            Some(Sample::Gauge(value)) => value.to_string(),
            Some(Sample::Counter { per_second }) => {
                total += per_second * interval as f64;
                total.to_string()
            }
        }));
    }
    values.join(" ")
}
