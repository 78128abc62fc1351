//! Uniform random selection of entries by rejection sampling.
//!
//! Each attempt picks a random segment of the table, and a random cell index up to the size of the
//! largest segment, so that all cells are equally likely. An attempt that hits a nonexistent or
//! empty cell is repeated.

use std::collections::BTreeSet;

use rand_core::Rng;
use shoal_prefetch::prefetch;

use super::segment::CELLS_MAX;
use super::{Position, Table};
use crate::encodings::random::{below, draw_some};
use crate::entry::Entry;

impl Table {
    /// Returns a random entry, or `None` if the table is empty.
    pub(crate) fn random<R: Rng>(&self, rng: &mut R) -> Option<&Entry> {
        self.at(self.random_position(rng)?)
    }

    /// Returns the position of a random entry, or `None` if the table is empty.
    pub(crate) fn random_position<R: Rng>(&self, rng: &mut R) -> Option<Position> {
        // Maximum number of random cells to try before falling back to a linear search. About half
        // of all tries usually find an entry, so only a nearly empty table needs the fallback.
        const DRAWS: usize = 200;
        if self.is_empty() {
            return None;
        }
        for _ in 0..DRAWS {
            let position = self.draw(rng);
            if self.at(position).is_some() {
                return Some(position);
            }
        }
        self.nth_position(below(rng, self.len()))
    }

    /// Returns a reference to a random cell (bucket), which may be empty. Prefetches the cell
    /// instead of reading it, so that the caller can overlap the cache misses of several samples.
    pub(crate) fn random_cell<R: Rng>(&self, rng: &mut R) -> Option<&Option<Entry>> {
        const DRAWS: usize = 8;
        let cell = (0..DRAWS).find_map(|_| {
            let Position { leaf, cell } = self.draw(rng);
            self.segment(leaf)?.cells().get(cell as usize)
        })?;
        prefetch(cell);
        Some(cell)
    }

    /// Picks a random segment and a random cell (bucket) index. The index range is that of the
    /// largest segment, so the cell may not exist in a smaller one. The cell may also be empty.
    fn draw<R: Rng>(&self, rng: &mut R) -> Position {
        let (leaves, cells) = match &self.leaves {
            None => (1, self.single.capacity()),
            Some(leaves) => (leaves.count(), leaves.cells_max().max(CELLS_MAX)),
        };
        Position {
            leaf: below(rng, leaves) as u32,
            cell: below(rng, cells) as u32,
        }
    }

    /// Returns the position of the `nth` entry in iteration order.
    fn nth_position(&self, nth: usize) -> Option<Position> {
        let (mut leaf, mut left) = (0, nth);
        loop {
            let segment = self.segment(leaf)?;
            if left < segment.len() {
                let filled = segment.cells().iter().enumerate();
                let (cell, _) = filled.filter(|(_, cell)| cell.is_some()).nth(left)?;
                let cell = cell as u32;
                return Some(Position { leaf, cell });
            }
            left -= segment.len();
            leaf += 1;
        }
    }

    /// Calls `f` for `count` distinct random entries, or for all if there are fewer.
    pub(crate) fn random_distinct<'t, R: Rng>(
        &'t self,
        count: usize,
        rng: &mut R,
        mut f: impl FnMut(&'t Entry),
    ) {
        if count.saturating_mul(3) > self.len() {
            draw_some(self.iter(), self.len(), count, rng).for_each(f);
            return;
        }
        // At most a third of the entries are wanted, so drawing at random and skipping duplicates
        // needs few retries.
        let mut seen = BTreeSet::new();
        while seen.len() < count
            && let Some(position) = self.random_position(rng)
        {
            if seen.insert(position)
                && let Some(entry) = self.at(position)
            {
                f(entry);
            }
        }
    }
}
