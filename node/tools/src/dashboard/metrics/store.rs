//! The bounded history of each node's samples, at one resolution per time range.

use std::collections::{BTreeMap, VecDeque};

use super::sample::Sample;

pub(super) const SAMPLE_INTERVAL_MS: u64 = 2000;
/// The time ranges that can be displayed: the length, and the time per point, in seconds.
const RANGES: [(u64, u64); 4] = [(300, 2), (3600, 20), (21_600, 120), (86_400, 480)];
/// The number of nodes whose history is kept after they have left the cluster.
const FORMER_NODES_MAX: usize = 32;

/// The history of all nodes.
#[derive(Debug, Default)]
pub(super) struct Store {
    /// The histories, by node address.
    nodes: BTreeMap<String, NodeHistory>,
    /// The time of the latest round of samples, in Unix milliseconds.
    latest: u64,
}

#[derive(Debug, Default)]
struct NodeHistory {
    /// The last time at which the node was a member.
    listed_at: u64,
    /// The points of each of [`RANGES`], oldest first, with their [`point_index`].
    ranges: [VecDeque<(u64, Sample)>; RANGES.len()],
}

/// The samples of one time range. All nodes have `len` points, and `None` where no sample exists.
#[derive(Debug)]
pub(super) struct Window<'a> {
    /// The time of the first point, in Unix milliseconds.
    pub(super) start: u64,
    /// The time between two points, in milliseconds.
    pub(super) step: u64,
    pub(super) len: usize,
    pub(super) nodes: Vec<(&'a str, Vec<Option<&'a Sample>>)>,
    /// The nodes that have left the cluster, each with the last point at which it was a member.
    pub(super) removed: BTreeMap<&'a str, usize>,
}

impl Store {
    /// Records the round at the Unix time `at`, in milliseconds. `round` lists every member, with
    /// its sample if it has replied.
    pub(super) fn record<'a>(
        &mut self,
        at: u64,
        round: impl Iterator<Item = (&'a str, Option<Sample>)>,
    ) {
        self.latest = at;
        for (address, sample) in round {
            let history = self.nodes.entry(address.into()).or_default();
            history.listed_at = at;
            if let Some(sample) = sample {
                history.push(at, &sample);
            }
        }
        // A round without members means that polling is paused.
        let newest = self.nodes.values().map(|it| it.listed_at).max();
        let times = self.nodes.values().map(|it| it.listed_at);
        let mut former = Vec::from_iter(times.filter(|time| Some(*time) != newest));
        former.sort_unstable();
        if let Some(&cutoff) = former.iter().rev().nth(FORMER_NODES_MAX) {
            self.nodes.retain(|_, history| history.listed_at > cutoff);
        }
    }

    /// Returns the last `seconds`, or `None` if that is not the length of one of [`RANGES`]. Omits
    /// the nodes that left the cluster before that time.
    pub(super) fn window(&self, seconds: u64) -> Option<Window<'_>> {
        let range = RANGES.iter().position(|(length, _)| *length == seconds)?;
        let step = RANGES[range].1;
        let len = seconds / step;
        let first = (point_index(self.latest, step) + 1).saturating_sub(len);
        let newest = self.nodes.values().map(|it| it.listed_at).max();
        let (mut nodes, mut removed) = (Vec::new(), BTreeMap::new());
        for (address, history) in &self.nodes {
            let mut points = vec![None; len as usize];
            for (index, sample) in &history.ranges[range] {
                let offset = index.checked_sub(first);
                if let Some(point) = offset.and_then(|offset| points.get_mut(offset as usize)) {
                    *point = Some(sample);
                }
            }
            if let Some(last) = point_index(history.listed_at, step).checked_sub(first) {
                nodes.push((address.as_str(), points));
                if Some(history.listed_at) != newest {
                    removed.insert(address.as_str(), last as usize);
                }
            }
        }
        Some(Window {
            start: first * step * 1000,
            step: step * 1000,
            len: len as usize,
            nodes,
            removed,
        })
    }
}

impl NodeHistory {
    fn push(&mut self, at: u64, sample: &Sample) {
        for (points, (length, step)) in self.ranges.iter_mut().zip(RANGES) {
            let index = point_index(at, step);
            match points.back_mut() {
                Some((last, point)) if *last == index => point.extend(sample),
                _ => {
                    if points.len() as u64 == length / step {
                        points.pop_front();
                    }
                    points.push_back((index, sample.clone()));
                }
            }
        }
    }
}

/// Returns the number of whole steps of `step` seconds before the Unix time `at` in milliseconds.
const fn point_index(at: u64, step: u64) -> u64 {
    at / (step * 1000)
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: u64 = 480_000 * 1000;

    fn record(store: &mut Store, round: u64, address: &str, has_replied: bool) {
        let sample = has_replied.then(|| Sample {
            seconds: 2.0,
            ..Sample::default()
        });
        let at = START + round * SAMPLE_INTERVAL_MS;
        store.record(at, [(address, sample)].into_iter());
    }

    #[test]
    fn missing_sample_is_a_gap_and_longer_ranges_merge_samples() {
        let mut store = Store::default();
        for (round, has_replied) in [(0, true), (1, false), (2, true)] {
            record(&mut store, round, "a", has_replied);
        }
        let last_points = |range| {
            let window = store.window(range).unwrap();
            let points = window.nodes[0].1.iter().rev().take(3);
            Vec::from_iter(points.map(|point| point.map(|it| it.seconds)))
        };
        assert_eq!(last_points(300), [Some(2.0), None, Some(2.0)]);
        assert_eq!(last_points(3600), [Some(4.0), None, None]);
        assert!(store.window(7).is_none());
    }

    #[test]
    fn node_is_removed_if_a_later_round_lacks_it_but_not_if_polling_pauses() {
        let mut store = Store::default();
        record(&mut store, 0, "a", true);
        record(&mut store, 1, "b", false);
        store.record(START + 2 * SAMPLE_INTERVAL_MS, [].into_iter());
        assert_eq!(store.window(300).unwrap().removed, [("a", 147)].into());
    }

    #[test]
    fn history_is_bounded_in_time_and_in_former_nodes() {
        let mut store = Store::default();
        for round in 0..50_000 {
            record(&mut store, round, "a", true);
        }
        let lengths = store.nodes["a"].ranges.each_ref().map(VecDeque::len);
        assert_eq!(lengths, [150, 180, 180, 180]);
        for round in 50_000..50_100 {
            record(&mut store, round, &round.to_string(), true);
        }
        assert_eq!(store.nodes.len(), FORMER_NODES_MAX + 1);
    }
}
