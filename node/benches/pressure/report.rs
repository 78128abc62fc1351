//! The peaks of the nodes and the errors of the clients.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Instant;

use crate::cluster::{Cluster, HOME};
use crate::{MIB, process};

pub(crate) struct Report {
    budget: usize,
    start: Instant,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    running: Vec<String>,
    /// The loads that have ended since the last sample, and so may have caused its peak.
    ended: Vec<String>,
    /// The last `VmHWM` of each node in this round, by port.
    peaks: BTreeMap<u16, usize>,
    highest: usize,
    failures: Vec<String>,
    /// The number of successful replies to healthy clients.
    replies: u64,
    /// The number of errors of healthy clients, by load and message.
    errors: BTreeMap<String, u64>,
}

impl Report {
    pub(crate) fn new(budget: usize) -> Self {
        Self {
            budget,
            start: Instant::now(),
            state: Mutex::default(),
        }
    }

    pub(crate) fn begin(&self, load: &str) {
        self.state().running.push(load.into());
    }

    pub(crate) fn end(&self, load: &str) {
        let state = &mut *self.state();
        let index = state.running.iter().position(|it| it == load).unwrap();
        state.ended.push(state.running.remove(index));
    }

    pub(crate) fn running_count(&self) -> usize {
        self.state().running.len()
    }

    pub(crate) fn count_reply(&self) {
        self.state().replies += 1;
    }

    /// Counts an error of a healthy client, and prints the first of its kind.
    pub(crate) fn count_error(&self, load: &str, error: &str) {
        let (state, kind) = (&mut *self.state(), format!("{load}: {error:.100}"));
        if !state.errors.contains_key(&kind) {
            self.print(&format!(
                "error in {kind}, during {}",
                state.running.join(", ")
            ));
        }
        *state.errors.entry(kind).or_default() += 1;
    }

    pub(crate) fn fail(&self, reason: &str) {
        let state = &mut *self.state();
        let loads = [&state.running[..], &state.ended].concat().join(", ");
        let failure = format!("FAILED: {reason}, during {loads}");
        self.print(&failure);
        state.failures.push(failure);
    }

    /// Records a failure for each node that has newly exceeded its budget, or has exited.
    pub(crate) fn sample(&self, cluster: &Cluster) {
        for node in &cluster.nodes {
            let port = node.server.port;
            let peak = process::peak_bytes(node.server.pid()).unwrap_or(0) as usize;
            let before = self.state().peaks.insert(port, peak);
            if peak == 0 && before != Some(0) {
                self.fail(&format!("node {port} has exited"));
            } else if peak > self.budget && before <= Some(self.budget) {
                self.fail(&format!(
                    "node {port} has reached {} MiB",
                    peak.div_ceil(MIB)
                ));
                self.print(&node.describe_memory().unwrap_or_default());
            }
        }
        let state = &mut *self.state();
        state.highest = state
            .peaks
            .values()
            .fold(state.highest, |max, it| max.max(*it));
        state.ended.clear();
    }

    /// Prints the progress. Resets the `VmHWM` of the nodes that have failed, so that a later round
    /// can show another cause.
    pub(crate) fn end_round(&self, cluster: &Cluster, loads: &str) {
        let data = cluster
            .owner(HOME)
            .and_then(|it| it.info("used_memory_dataset"));
        let data = data.unwrap_or_default().parse().unwrap_or(0) / MIB;
        self.sample(cluster);
        let state = &mut *self.state();
        let peaks = Vec::from_iter(state.peaks.values().map(|it| it.div_ceil(MIB)));
        let errors: u64 = state.errors.values().sum();
        self.print(&format!(
            "peaks {peaks:?}, data {data} MiB, {errors} errors after {loads}"
        ));
        for server in cluster.nodes.iter().map(|it| &it.server) {
            if state.peaks[&server.port] > self.budget
                && std::fs::write(format!("/proc/{}/clear_refs", server.pid()), "5").is_ok()
            {
                state.peaks.remove(&server.port);
            }
        }
    }

    /// Prints the totals, and returns whether the run has passed.
    pub(crate) fn finish(&self) -> bool {
        let state = self.state();
        let (replies, errors) = (state.replies, state.errors.values().sum::<u64>());
        println!("Healthy clients got {replies} replies and {errors} errors");
        for (kind, count) in &state.errors {
            println!("{count:8} {kind}");
        }
        state.failures.iter().for_each(|it| println!("{it}"));
        let (highest, budget) = (state.highest.div_ceil(MIB), self.budget / MIB);
        println!("The highest peak was {highest} of {budget} MiB");
        state.failures.is_empty()
    }

    fn print(&self, line: &str) {
        println!("{:5} s  {line}", self.start.elapsed().as_secs());
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }
}
