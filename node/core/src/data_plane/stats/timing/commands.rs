//! How often each command was called, and how long that took.

use std::collections::BTreeMap;

use shoal_keyspace::command::CommandSpec;

use super::histogram::Durations;

/// How often one command was called, and how long that took.
#[derive(Clone, Debug, Default)]
pub(crate) struct CommandStat {
    pub(crate) calls: u64,
    pub(crate) rejected: u64,
    pub(crate) failed: u64,
    pub(crate) nanos: u64,
    /// Calls whose time is not known yet.
    undivided: u64,
    /// How often its time was guessed since it was last measured.
    guesses: u8,
    pub(crate) durations: Option<Box<Durations>>,
}

impl CommandStat {
    /// So many calls took so long each. Returns how many bytes of memory that needed.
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

/// After so many calls the mean time of a command stands for most of its calls from scripts.
const WELL_KNOWN: u64 = 100;
/// One in so many of them is still timed. A prime, so that it is not always the same one of a script's calls.
const TIMED_ONE_IN: u8 = 7;

/// Places in the table; a power of two, several times the number of commands and subcommands.
const PLACES: usize = 2048;

/// Calls per command. The address of a command's row is hashed; it decides only where a counter lies, never what is
/// shown in which order.
#[derive(Debug)]
pub(crate) struct CommandStats {
    places: Vec<Option<(&'static CommandSpec, CommandStat)>>,
    /// Places with calls whose time is not known yet.
    undivided: Vec<usize>,
    /// What the distributions take, in bytes: a command's first call makes one.
    memory: u64,
}

impl Default for CommandStats {
    fn default() -> Self {
        Self {
            places: vec![None; PLACES],
            undivided: Vec::new(),
            memory: 0,
        }
    }
}

impl CommandStats {
    /// Counts a call that took so long.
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

    /// The mean time of a command that is well known; `None` now and then, so that it stays so.
    pub(crate) fn guess(&mut self, spec: &'static CommandSpec) -> Option<u64> {
        let stat = self.stat(spec)?;
        stat.guesses = (stat.guesses + 1) % TIMED_ONE_IN;
        (stat.calls >= WELL_KNOWN && stat.guesses > 0).then(|| stat.nanos / stat.calls)
    }

    /// What the distributions take, in bytes.
    pub(crate) const fn memory(&self) -> u64 {
        self.memory
    }

    /// Counts a call; how long it took is said later, by `divide`.
    #[inline]
    pub(crate) fn count_quick(&mut self, spec: &'static CommandSpec, failed: bool) {
        let place = self.place(spec);
        let Some(entry) = self.places.get_mut(place) else {
            return;
        };
        let (_, stat) = entry.get_or_insert_with(|| (spec, CommandStat::default()));
        stat.calls += 1;
        stat.failed += u64::from(failed);
        stat.undivided += 1;
        if stat.undivided == 1 {
            self.undivided.push(place);
        }
    }

    /// Whether the time of some calls is not known yet.
    #[inline]
    pub(crate) const fn has_undivided(&self) -> bool {
        !self.undivided.is_empty()
    }

    /// All calls whose time was not known took so long together.
    pub(crate) fn divide(&mut self, nanos: u64, distributions: bool) {
        let places = &self.places;
        let undivided = |place: &usize| {
            let entry = places.get(*place).and_then(Option::as_ref);
            entry.map_or(0, |(_, stat)| stat.undivided)
        };
        let calls: u64 = self.undivided.iter().map(undivided).sum();
        let each = nanos / calls.max(1);
        for place in self.undivided.drain(..) {
            if let Some(Some((_, stat))) = self.places.get_mut(place) {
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
        let place = self.place(spec);
        let entry = self.places.get_mut(place)?;
        let (_, stat) = entry.get_or_insert_with(|| (spec, CommandStat::default()));
        Some(stat)
    }

    /// Where a command's counters are, or are to be.
    #[inline]
    fn place(&self, spec: &'static CommandSpec) -> usize {
        let address = core::ptr::from_ref(spec) as usize;
        let mut place = (address / align_of::<CommandSpec>()).wrapping_mul(0x9e37_79b9) >> 8;
        // Far more places than commands: a free one is always near.
        for _ in 0..PLACES {
            place %= PLACES;
            match self.places.get(place) {
                Some(Some((known, _))) if !core::ptr::eq(*known, spec) => place += 1,
                _ => break,
            }
        }
        place
    }

    /// Every command that was called or rejected, by name.
    pub(crate) fn by_name(&self) -> BTreeMap<&'static str, &CommandStat> {
        self.places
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
    fn calls_share_what_they_took_together() {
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
    fn most_calls_of_a_well_known_command_are_guessed() {
        let get = shoal_keyspace::command::lookup(b"get").unwrap();
        let mut stats = CommandStats::default();
        for _ in 0..WELL_KNOWN {
            assert_eq!(stats.guess(get), None);
            stats.count(get, false, 300, false);
        }
        let guesses = (0..10 * TIMED_ONE_IN).filter_map(|_| stats.guess(get));
        assert_eq!(guesses.collect::<Vec<_>>(), [300; 60]);
    }
}
