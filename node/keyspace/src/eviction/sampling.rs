//! Random entries, fairly over all databases and tables, in little time.

use rand_core::Rng;
use rand_pcg::Pcg64Mcg;

use crate::census::Among;
use crate::database::Database;
use crate::encodings::choice::below;
use crate::entry::Entry;
use crate::table::{END, POSITION_BITS, Table};

/// How many random cells are tried for one entry. Most cells are taken.
const CELLS: usize = 4;
/// Number of neighboring entries that a search chooses from. With only one, the chance of an entry
/// would be proportional to the gap before it.
const NEIGHBORS: usize = 4;

/// How many entries are looked for at the same time.
pub(super) const TOGETHER: usize = 8;

/// Where a sampled entry was found.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample<'k> {
    pub(super) db: usize,
    pub(super) table: usize,
    pub(super) entry: &'k Entry,
}

/// A table from which an entry is wanted.
#[derive(Clone, Copy)]
struct Source<'k> {
    db: usize,
    index: usize,
    table: &'k Table,
}

impl<'k> Source<'k> {
    /// Each table is as likely as it has such keys, of which there are `total`.
    fn draw(
        databases: &'k [Database],
        among: Among,
        total: usize,
        rng: &mut Pcg64Mcg,
    ) -> Option<Self> {
        let mut nth = below(rng, total);
        for (db, database) in databases.iter().enumerate() {
            let here = database.count(among);
            if nth < here {
                let index = database.index_of_nth(nth, among)?;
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

/// So many random entries, [`TOGETHER`] at most. Every key has nearly the same chance, wherever it lies. `None`: there is none.
///
/// They lie far apart, and most of the time goes by until memory answers. So all cells are sent for first, then all entries.
pub(super) fn sample<'k>(
    databases: &'k [Database],
    among: Among,
    rng: &mut Pcg64Mcg,
    count: usize,
) -> [Option<Sample<'k>>; TOGETHER] {
    let total = databases.iter().map(|db| db.count(among)).sum();
    let mut sources = [None; TOGETHER];
    for source in sources.iter_mut().take(count) {
        *source = Source::draw(databases, among, total, rng);
    }
    let mut samples = [None; TOGETHER];
    for _ in 0..CELLS {
        let cells = sources.map(|source| source?.table.random_cell(rng));
        for ((source, cell), sample) in sources.iter_mut().zip(cells).zip(&mut samples) {
            if let Some(Some(entry)) = cell
                && among.includes(entry)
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
            *sample = search(source.table, among, rng).map(|entry| source.sample(entry));
        }
    }
    samples
}

/// Returns a random entry of this kind from a table in which random cells did not hold one.
fn search<'t>(table: &'t Table, among: Among, rng: &mut Pcg64Mcg) -> Option<&'t Entry> {
    if among == Among::All {
        return table.random(rng);
    }
    let wanted = NEIGHBORS.min(table.count(among));
    let mut position = rng.next_u64() >> (64 - POSITION_BITS);
    let (mut seen, mut chosen) = (0, None);
    // The scan skips segments without such entries, so a few steps suffice.
    while seen < wanted {
        position = table.scan_among(position % END, among, &mut |entry| {
            seen += 1;
            if below(rng, seen) == 0 {
                chosen = Some(entry);
            }
        });
    }
    chosen
}
