//! Fast, nearly uniform sampling of entries across all databases and tables.

use rand_core::Rng;
use rand_pcg::Pcg64Mcg;

use crate::encodings::random::below;
use crate::entry::Entry;
use crate::hidden::Population;
use crate::key_counts::KeyFilter;
use crate::table::{END, POSITION_BITS, Table};

/// Maximum number of random hash table buckets that are tried for one sample. If none holds a
/// matching key, sampling falls back to the slower `search`. Most buckets hold a key, so few tries
/// are needed.
const PROBES: usize = 4;
/// Number of consecutive matching keys that `search` collects before it picks one at random. Taking
/// the first match instead would favor keys that follow a long run of non-matching keys.
const NEIGHBORS: usize = 4;

/// Maximum number of entries that are sampled in one batch.
pub(super) const BATCH_SIZE: usize = 8;

/// A sampled entry and its location.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample<'k> {
    pub(super) db: usize,
    pub(super) table: usize,
    pub(super) entry: &'k Entry,
}

/// A table from which an entry is to be sampled.
#[derive(Clone, Copy)]
struct Source<'k> {
    db: usize,
    index: usize,
    table: &'k Table,
}

impl<'k> Source<'k> {
    /// Picks a random hash table, with a probability proportional to its share of `population`.
    fn draw(population: &Population<'k>, rng: &mut Pcg64Mcg) -> Option<Self> {
        let (db, index, table) = population.table_of_nth(below(rng, population.total()))?;
        Some(Self { db, index, table })
    }

    fn sample(self, entry: &'k Entry) -> Sample<'k> {
        entry.prefetch();
        Sample {
            db: self.db,
            table: self.index,
            entry,
        }
    }
}

/// Samples `count` random entries of `population`, which was counted with `filter`, with nearly
/// equal probability. The result holds at most [`BATCH_SIZE`] samples, and its unused elements are
/// `None`.
///
/// Sampling is dominated by cache misses. To overlap them, this function first prefetches the hash
/// table cells of all samples, and then the entries that those cells point to.
pub(super) fn sample<'k>(
    population: &Population<'k>,
    filter: KeyFilter,
    rng: &mut Pcg64Mcg,
    count: usize,
) -> [Option<Sample<'k>>; BATCH_SIZE] {
    let mut sources = [None; BATCH_SIZE];
    for source in sources.iter_mut().take(count) {
        *source = Source::draw(population, rng);
    }
    let mut samples = [None; BATCH_SIZE];
    for _ in 0..PROBES {
        let cells = sources.map(|source| source?.table.random_cell(rng));
        for ((source, cell), sample) in sources.iter_mut().zip(cells).zip(&mut samples) {
            if let Some(Some(entry)) = cell
                && filter.includes(entry)
            {
                *sample = source.take().map(|source| source.sample(entry));
            }
        }
        if sources.iter().all(Option::is_none) {
            return samples;
        }
    }
    for (source, sample) in sources.into_iter().zip(&mut samples) {
        if let Some(source) = source {
            *sample = search(source.table, filter, rng).map(|entry| source.sample(entry));
        }
    }
    samples
}

/// Returns a random entry of `table` that matches `filter`, by scanning from a random position.
/// This is slower than trying random buckets, so it is used only after those tries have failed.
fn search<'t>(table: &'t Table, filter: KeyFilter, rng: &mut Pcg64Mcg) -> Option<&'t Entry> {
    if filter == KeyFilter::All {
        return table.random(rng);
    }
    let wanted = NEIGHBORS.min(table.count(filter));
    let mut position = rng.next_u64() >> (64 - POSITION_BITS);
    let (mut seen, mut chosen) = (0, None);
    // This loop needs only a few steps even if matches are rare, because `scan_filtered` skips the
    // parts of the table that have no matching entry.
    while seen < wanted {
        position = table.scan_filtered(position % END, filter, &mut |entry| {
            seen += 1;
            if below(rng, seen) == 0 {
                chosen = Some(entry);
            }
        });
    }
    chosen
}
