//! Fast, nearly uniform sampling of entries across all databases and tables.

use rand_core::Rng;
use rand_pcg::Pcg64Mcg;

use crate::database::Database;
use crate::encodings::random::below;
use crate::entry::Entry;
use crate::key_counts::KeyFilter;
use crate::table::{END, POSITION_BITS, Table};

/// Number of random hash table cells that are probed for each sample, before sampling falls back to
/// [`search`]. Most cells hold an entry, so few probes are needed.
const PROBES: usize = 4;
/// [`search`] picks at random among this many consecutive matching entries. Always taking the first
/// match would be biased toward entries that follow many non-matching ones.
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
    /// Picks a table, weighted by its number of matching keys. `total` is the sum of the weights.
    fn draw(
        databases: &'k [Database],
        filter: KeyFilter,
        total: usize,
        rng: &mut Pcg64Mcg,
    ) -> Option<Self> {
        let mut nth = below(rng, total);
        for (db, database) in databases.iter().enumerate() {
            let here = database.count(filter);
            if nth < here {
                let index = database.index_of_nth(nth, filter)?;
                let table = database.table(index)?;
                return Some(Self { db, index, table });
            }
            nth -= here;
        }
        None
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

/// Samples `count` random entries that match `filter`, with nearly equal probability. The result
/// holds at most [`BATCH_SIZE`] samples, and its unused elements are `None`.
///
/// Sampling is dominated by cache misses. To overlap them, this function first prefetches the hash
/// table cells of all samples, and then the entries that those cells point to.
pub(super) fn sample<'k>(
    databases: &'k [Database],
    filter: KeyFilter,
    rng: &mut Pcg64Mcg,
    count: usize,
) -> [Option<Sample<'k>>; BATCH_SIZE] {
    let total = databases.iter().map(|db| db.count(filter)).sum();
    let mut sources = [None; BATCH_SIZE];
    for source in sources.iter_mut().take(count) {
        *source = Source::draw(databases, filter, total, rng);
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

/// Returns a random entry of `table` that matches `filter`. This is the slower fallback for when
/// probing random cells has found no match.
fn search<'t>(table: &'t Table, filter: KeyFilter, rng: &mut Pcg64Mcg) -> Option<&'t Entry> {
    if filter == KeyFilter::All {
        return table.random(rng);
    }
    let wanted = NEIGHBORS.min(table.count(filter));
    let mut position = rng.next_u64() >> (64 - POSITION_BITS);
    let (mut seen, mut chosen) = (0, None);
    // The scan skips the table segments that have no matching entry, so the loop ends after a few
    // steps.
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
