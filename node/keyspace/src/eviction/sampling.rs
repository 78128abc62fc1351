//! Fast, nearly uniform sampling of entries across all databases and tables.

use rand_core::Rng;
use rand_pcg::Pcg64Mcg;

use crate::database::Database;
use crate::encodings::choice::below;
use crate::entry::Entry;
use crate::key_counts::KeyFilter;
use crate::table::{END, POSITION_BITS, Table};

/// Number of random cells that are tried per sample. Most cells are occupied.
const CELLS: usize = 4;
/// Number of neighboring entries that a search chooses from. With only one, the chance of an entry
/// would be proportional to the gap before it.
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

/// Returns `count` random matching entries, at most [`BATCH_SIZE`], padded with `None`. All keys
/// have nearly the same probability.
///
/// Sampling is dominated by cache misses, so all cells are prefetched first, and then all entries.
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
    for _ in 0..CELLS {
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

/// Returns a random entry of this kind from a table in which random cells did not hold one.
fn search<'t>(table: &'t Table, filter: KeyFilter, rng: &mut Pcg64Mcg) -> Option<&'t Entry> {
    if filter == KeyFilter::All {
        return table.random(rng);
    }
    let wanted = NEIGHBORS.min(table.count(filter));
    let mut position = rng.next_u64() >> (64 - POSITION_BITS);
    let (mut seen, mut chosen) = (0, None);
    // The scan skips segments without such entries, so a few steps suffice.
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
