//! Per-command call counts and durations.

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
    /// The number of calls that have not been assigned a duration yet.
    undivided: u64,
    /// The number of estimated calls since the last measured one.
    guesses: u8,
    pub(crate) durations: Option<Box<Durations>>,
}

impl CommandStat {
    /// Records `calls` calls of `nanos` each. Returns the bytes allocated for a new histogram.
    fn took(&mut self, nanos: u64, calls: u64, distributions: bool) -> u64 {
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

/// Number of calls after which a command's mean duration is used for most calls from scripts.
const ESTIMATE_AFTER: u64 = 100;
/// One in this many calls is still timed. It is prime, to avoid aliasing with a script's loop.
const TIMED_ONE_IN: u8 = 7;

/// Size of the hash table: a power of two, several times the number of commands and subcommands.
const TABLE_LEN: usize = 2048;

/// A hash table of statistics, keyed by the address of the command's spec. Output is sorted by
/// name, so addresses do not affect it.
#[derive(Debug)]
pub(crate) struct CommandStats {
    table: Vec<Option<(&'static CommandSpec, CommandStat)>>,
    /// The indices of entries with calls that have not been assigned a duration yet.
    undivided: Vec<usize>,
    /// Bytes used by histograms, which are allocated on a command's first call.
    memory: u64,
}

impl Default for CommandStats {
    fn default() -> Self {
        Self {
            table: vec![None; TABLE_LEN],
            undivided: Vec::new(),
            memory: 0,
        }
    }
}

impl CommandStats {
    /// Records a timed call.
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
            let grown = stat.took(nanos, 1, distributions);
            self.memory += grown;
        }
    }

    /// Returns a command's mean duration in nanoseconds, or `None` if this call must be timed.
    pub(crate) fn guess(&mut self, spec: &'static CommandSpec) -> Option<u64> {
        let stat = self.stat(spec)?;
        stat.guesses = (stat.guesses + 1) % TIMED_ONE_IN;
        (stat.calls >= ESTIMATE_AFTER && stat.guesses > 0).then(|| stat.nanos / stat.calls)
    }

    /// Returns the bytes used by histograms.
    pub(crate) const fn memory(&self) -> u64 {
        self.memory
    }

    /// Records an untimed call. [`Self::divide`] assigns its duration later.
    #[inline]
    pub(crate) fn count_quick(&mut self, spec: &'static CommandSpec, failed: bool) {
        let index = self.index(spec);
        let Some(entry) = self.table.get_mut(index) else {
            return;
        };
        let (_, stat) = entry.get_or_insert_with(|| (spec, CommandStat::default()));
        stat.calls += 1;
        stat.failed += u64::from(failed);
        stat.undivided += 1;
        if stat.undivided == 1 {
            self.undivided.push(index);
        }
    }

    /// Returns whether any call has not been assigned a duration yet.
    #[inline]
    pub(crate) const fn has_undivided(&self) -> bool {
        !self.undivided.is_empty()
    }

    /// Divides `nanos` equally among the calls that have no duration yet.
    pub(crate) fn divide(&mut self, nanos: u64, distributions: bool) {
        let table = &self.table;
        let undivided = |index: &usize| {
            let entry = table.get(*index).and_then(Option::as_ref);
            entry.map_or(0, |(_, stat)| stat.undivided)
        };
        let calls: u64 = self.undivided.iter().map(undivided).sum();
        let each = nanos / calls.max(1);
        for index in self.undivided.drain(..) {
            if let Some(Some((_, stat))) = self.table.get_mut(index) {
                let calls = core::mem::take(&mut stat.undivided);
                self.memory += stat.took(each, calls, distributions);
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

    #[test]
    fn untimed_calls_share_elapsed_time_equally() {
        let mut stats = CommandStats::default();
        let [get, set] = ["get", "set"]
            .map(|name| shoal_keyspace::command::lookup(name.as_bytes()).expect("a command"));
        for spec in [get, set, get] {
            stats.count_quick(spec, false);
        }
        stats.count(set, true, 500, true);
        assert!(stats.has_undivided());
        stats.divide(3000, true);
        assert!(!stats.has_undivided());
        let all = stats.by_name();
        assert_eq!((all["get"].calls, all["get"].nanos), (2, 2000));
        assert_eq!(
            (all["set"].calls, all["set"].nanos, all["set"].failed),
            (2, 1500, 1)
        );
        let durations = all["get"].durations.as_deref();
        assert_eq!(durations.map(Durations::calls), Some(2));
    }

    #[test]
    fn frequent_command_duration_is_mostly_estimated() {
        let get = shoal_keyspace::command::lookup(b"get").unwrap();
        let mut stats = CommandStats::default();
        for _ in 0..ESTIMATE_AFTER {
            assert_eq!(stats.guess(get), None);
            stats.count(get, false, 300, false);
        }
        let guesses = (0..10 * TIMED_ONE_IN).filter_map(|_| stats.guess(get));
        assert_eq!(guesses.collect::<Vec<_>>(), [300; 60]);
    }
}
