//! Per-command call counts and durations, for `INFO commandstats` and `INFO latencystats`.

use std::collections::BTreeMap;

use shoal_keyspace::command::CommandSpec;

use super::histogram::Durations;

/// The statistics of one command.
#[derive(Clone, Debug, Default)]
pub(crate) struct CommandStat {
    pub(crate) calls: u64,
    pub(crate) rejected: u64,
    pub(crate) failed: u64,
    pub(crate) nanos: u64,
    /// The number of calls whose duration is not yet included in `nanos`. Consecutive fast commands
    /// are timed together, and the time is divided among them afterward.
    untimed: u64,
    /// The number of times that scripts have called this command since such a call was last timed.
    /// The calls in between get an estimated duration.
    estimates: u8,
    pub(crate) durations: Option<Box<Durations>>,
}

impl CommandStat {
    /// Records `calls` calls that took `nanos` each. If `distributions` is set, also adds them to
    /// the command's latency histogram.
    ///
    /// Returns the number of bytes newly allocated for the histogram, which is 0 except on first
    /// use.
    fn add_duration(&mut self, nanos: u64, calls: u64, distributions: bool) -> u64 {
        self.nanos = self.nanos.saturating_add(nanos.saturating_mul(calls));
        if !distributions {
            return 0;
        }
        let is_new = self.durations.is_none();
        if is_new {
            self.durations = Durations::new().map(Box::new);
        }
        let Some(durations) = &mut self.durations else {
            return 0;
        };
        durations.add(nanos, calls);
        if is_new { durations.memory() } else { 0 }
    }
}

/// The number of calls after which a command's mean duration is considered reliable. From then on,
/// most calls from scripts are charged that mean instead of being timed.
const ESTIMATE_AFTER: u64 = 100;
/// One in this many calls of a command from scripts is timed, and the others get an estimated
/// duration. The number is prime, so that the timed call is unlikely to fall on the same line of a
/// loop every time.
const TIMED_ONE_IN: u8 = 7;

/// The capacity of the per-command statistics table: a power of two, several times the number of
/// commands and subcommands.
const TABLE_LEN: usize = 2048;

/// Statistics for each command, in a hash table keyed by the address of its [`CommandSpec`]. Output
/// is sorted by name, so it does not depend on those addresses.
#[derive(Debug)]
pub(crate) struct CommandStats {
    table: Vec<Option<(&'static CommandSpec, CommandStat)>>,
    /// The indices in `table` of the fast commands that are currently being timed together.
    /// `divide` splits the measured time among them.
    untimed: Vec<usize>,
    /// Bytes used by histograms, which are allocated on a command's first call.
    memory: u64,
}

impl Default for CommandStats {
    fn default() -> Self {
        Self {
            table: vec![None; TABLE_LEN],
            untimed: Vec::new(),
            memory: 0,
        }
    }
}

impl CommandStats {
    /// Records one call of a command that took `nanos`. If `distributions` is set, also updates the
    /// command's latency histogram.
    pub(crate) fn count(
        &mut self,
        spec: &'static CommandSpec,
        failed: bool,
        nanos: u64,
        distributions: bool,
    ) {
        if let Some(stat) = self.stat(spec) {
            stat.calls += 1;
            stat.failed += u64::from(failed);
            let grown = stat.add_duration(nanos, 1, distributions);
            self.memory += grown;
        }
    }

    /// Estimates the duration of a command that a script calls, to avoid reading the clock. Returns
    /// the command's mean duration in nanoseconds, or `None` if the caller must time this call.
    pub(crate) fn estimate(&mut self, spec: &'static CommandSpec) -> Option<u64> {
        let stat = self.stat(spec)?;
        stat.estimates = (stat.estimates + 1) % TIMED_ONE_IN;
        (stat.calls >= ESTIMATE_AFTER && stat.estimates > 0).then(|| stat.nanos / stat.calls)
    }

    /// Returns the bytes used by histograms.
    pub(crate) const fn memory(&self) -> u64 {
        self.memory
    }

    /// Counts a call of a fast command without recording its duration. Consecutive fast commands
    /// are timed together, and [`Self::divide`] later splits that time among them.
    #[inline]
    pub(crate) fn count_untimed(&mut self, spec: &'static CommandSpec, failed: bool) {
        let index = self.index(spec);
        let Some(entry) = self.table.get_mut(index) else {
            return;
        };
        let (_, stat) = entry.get_or_insert_with(|| (spec, CommandStat::default()));
        stat.calls += 1;
        stat.failed += u64::from(failed);
        stat.untimed += 1;
        if stat.untimed == 1 {
            self.untimed.push(index);
        }
    }

    /// Returns whether any calls counted by `count_untimed` still have no recorded duration.
    #[inline]
    pub(crate) const fn has_untimed(&self) -> bool {
        !self.untimed.is_empty()
    }

    /// Divides `nanos`, the time measured for a group of fast commands, equally among the calls in
    /// that group.
    pub(crate) fn divide(&mut self, nanos: u64, distributions: bool) {
        let table = &self.table;
        let untimed = |index: &usize| {
            let entry = table.get(*index).and_then(Option::as_ref);
            entry.map_or(0, |(_, stat)| stat.untimed)
        };
        let calls: u64 = self.untimed.iter().map(untimed).sum();
        let each = nanos / calls.max(1);
        for index in self.untimed.drain(..) {
            if let Some(Some((_, stat))) = self.table.get_mut(index) {
                let calls = core::mem::take(&mut stat.untimed);
                self.memory += stat.add_duration(each, calls, distributions);
            }
        }
    }

    pub(crate) fn reject(&mut self, spec: &'static CommandSpec) {
        if let Some(stat) = self.stat(spec) {
            stat.rejected += 1;
        }
    }

    fn stat(&mut self, spec: &'static CommandSpec) -> Option<&mut CommandStat> {
        let index = self.index(spec);
        let entry = self.table.get_mut(index)?;
        let (_, stat) = entry.get_or_insert_with(|| (spec, CommandStat::default()));
        Some(stat)
    }

    /// Returns the index of a command's entry, or of the free entry to use for it.
    #[inline]
    fn index(&self, spec: &'static CommandSpec) -> usize {
        let address = core::ptr::from_ref(spec) as usize;
        let mut index = (address / align_of::<CommandSpec>()).wrapping_mul(0x9e37_79b9) >> 8;
        // Linear probing is short, because the table is mostly empty.
        for _ in 0..TABLE_LEN {
            index %= TABLE_LEN;
            match self.table.get(index) {
                Some(Some((known, _))) if !core::ptr::eq(*known, spec) => index += 1,
                _ => break,
            }
        }
        index
    }

    /// Returns the statistics of every command that was called or rejected, by name.
    pub(crate) fn by_name(&self) -> BTreeMap<&'static str, &CommandStat> {
        self.table
            .iter()
            .flatten()
            .map(|(spec, stat)| (spec.name, stat))
            .collect()
    }

    pub(crate) fn reset(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A command that was timed individually gets no share of the batch's duration.
    #[test]
    fn duration_of_a_batch_is_split_equally_among_its_commands_in_the_command_stats() {
        let mut stats = CommandStats::default();
        let [get, set] = ["get", "set"]
            .map(|name| shoal_keyspace::command::lookup(name.as_bytes()).expect("a command"));
        for spec in [get, set, get] {
            stats.count_untimed(spec, false);
        }
        stats.count(set, true, 500, true);
        assert!(stats.has_untimed());
        stats.divide(3000, true);
        assert!(!stats.has_untimed());
        let all = stats.by_name();
        assert_eq!((all["get"].calls, all["get"].nanos), (2, 2000));
        assert_eq!(
            (all["set"].calls, all["set"].nanos, all["set"].failed),
            (2, 1500, 1)
        );
        let durations = all["get"].durations.as_deref();
        assert_eq!(durations.map(Durations::calls), Some(2));
    }

    /// The other six calls are charged the command's mean duration.
    #[test]
    fn duration_of_a_frequent_command_is_measured_for_only_one_call_in_seven() {
        let get = shoal_keyspace::command::lookup(b"get").unwrap();
        let mut stats = CommandStats::default();
        for _ in 0..ESTIMATE_AFTER {
            assert_eq!(stats.estimate(get), None);
            stats.count(get, false, 300, false);
        }
        let estimates = (0..10 * TIMED_ONE_IN).filter_map(|_| stats.estimate(get));
        assert_eq!(estimates.collect::<Vec<_>>(), [300; 60]);
    }
}
