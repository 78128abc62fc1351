//! Defragments the memory of hash tables after they have grown.
//!
//! A hash table stores its buckets in *cell arrays*, and frees the old array whenever it grows. In
//! cluster mode, thousands of small tables grow at different times. Freed arrays then lie between
//! live ones, so the allocator cannot return any page to the OS. The wasted memory is about 50% of
//! the size of the live arrays.
//!
//! Compaction reallocates the live arrays. The allocator places the new arrays in the gaps, which
//! leaves other pages completely free.

use crate::table::{Cells, Table};

/// A database is defragmented only if the bucket arrays of its hash tables total at least this many
/// bytes.
const MIN_BYTES: usize = 1 << 20;
/// Number of bytes that are charged to the defragmentation budget for each hash table visited, in
/// addition to the bytes moved. Without this charge, visiting empty tables would be free.
const PER_TABLE: usize = 64;

/// The state of an incremental compaction pass over all tables of a database.
#[derive(Debug, Default)]
pub(crate) struct Compaction {
    /// The position at which defragmentation resumes, as
    /// `(table index, segment within that table)`. `None` if no pass is in progress.
    next: Option<(usize, usize)>,
    /// Total size in bytes of the hash tables' bucket arrays when the last defragmentation pass
    /// started.
    bytes_before: usize,
}

impl Compaction {
    /// Defragments `tables` incrementally, by moving about `budget` bytes of their bucket arrays to
    /// new allocations. Returns the old arrays for the caller to free.
    ///
    /// `cell_bytes` is the total size of all bucket arrays. After a pass over all tables, the next
    /// pass starts only once that size has changed enough (see `is_due`).
    pub(crate) fn advance(
        &mut self,
        tables: &mut [Table],
        cell_bytes: usize,
        budget: usize,
    ) -> Vec<Cells> {
        let mut old_cells = Vec::new();
        if self.next.is_none() && self.is_due(cell_bytes) {
            self.bytes_before = cell_bytes;
            self.next = Some((0, 0));
        }
        let mut moved = 0;
        while moved < budget
            && let Some((index, segment)) = self.next
        {
            self.next = tables.get_mut(index).map(|table| {
                let known = old_cells.len();
                let next = table.relocate_some(segment, budget - moved, &mut old_cells);
                let new = old_cells.get(known..).unwrap_or_default();
                moved += PER_TABLE + bytes_of(new);
                next.map_or((index + 1, 0), |segment| (index, segment))
            });
        }
        old_cells
    }

    /// Returns `true` if a new defragmentation pass should start. `cell_bytes` is the total size of
    /// the hash tables' bucket arrays. It must be at least [`MIN_BYTES`], and must have changed by
    /// more than 1/16 since the last pass started.
    const fn is_due(&self, cell_bytes: usize) -> bool {
        cell_bytes >= MIN_BYTES && cell_bytes.abs_diff(self.bytes_before) > cell_bytes / 16
    }
}

/// Returns the total size in bytes of these hash table bucket arrays.
pub(crate) fn bytes_of(cells: &[Cells]) -> usize {
    cells.iter().map(|cells| size_of_val(&**cells)).sum()
}

#[cfg(test)]
mod tests {
    use crate::database::Database;
    use crate::entry::{Entry, Payload};
    use crate::hashing::KeyHasher;
    use crate::table::Position;

    const BUDGET: usize = 64 << 10;

    /// Fills a database of `tables` tables until it has `keys` keys.
    fn fill(database: &mut Database, tables: usize, keys: usize, hasher: &KeyHasher) {
        for n in database.len()..keys {
            let key = n.to_string();
            let entry = Entry::new(key.as_bytes(), Payload::Int(n as i64), None);
            database.insert(n % tables, hasher.hash(key.as_bytes()), entry, hasher);
        }
    }

    /// Returns the table position and the memory address of every key.
    fn positions(
        database: &Database,
        tables: usize,
        hasher: &KeyHasher,
    ) -> Vec<(Position, *const u8)> {
        let position_of = |n: usize| {
            let key = n.to_string();
            let table = database.table(n % tables)?;
            let position = table.find(hasher.hash(key.as_bytes()), key.as_bytes())?;
            Some((position, table.at(position)?.key().as_ptr()))
        };
        (0..database.len()).filter_map(position_of).collect()
    }

    /// Runs compaction to completion and returns the number of bytes moved.
    fn compact(database: &mut Database) -> usize {
        let moved = || Some(database.compact(BUDGET)).filter(|cells| !cells.is_empty());
        std::iter::from_fn(moved)
            .map(|cells| {
                assert!(cells.iter().all(|cells| cells.iter().all(Option::is_none)));
                super::bytes_of(&cells)
            })
            .inspect(|&bytes| assert!(bytes < 2 * BUDGET, "{bytes} at once"))
            .sum()
    }

    /// The reported memory usage does not change either.
    #[test]
    fn compacting_hash_tables_keeps_every_key_at_the_same_position() {
        let hasher = KeyHasher::new(7);
        for tables in [1, 1000] {
            let mut database = Database::new(tables);
            fill(&mut database, tables, 200_000, &hasher);
            let (before, memory) = (positions(&database, tables, &hasher), database.memory());
            assert_eq!(before.len(), 200_000);
            let moved = compact(&mut database);
            assert!(
                (1_600_000..=database.overhead()).contains(&moved),
                "{moved}"
            );
            assert!(before == positions(&database, tables, &hasher));
            assert_eq!(database.memory(), memory);
        }
    }

    #[test]
    fn hash_tables_are_compacted_only_after_the_key_count_grows_significantly() {
        let hasher = KeyHasher::new(7);
        let mut database = Database::new(1000);
        fill(&mut database, 1000, 50_000, &hasher);
        assert_eq!(compact(&mut database), 0, "tables below the minimum size");
        fill(&mut database, 1000, 200_000, &hasher);
        assert!(compact(&mut database) > 0);
        fill(&mut database, 1000, 201_000, &hasher);
        assert_eq!(
            compact(&mut database),
            0,
            "too little growth since the last pass"
        );
        fill(&mut database, 1000, 300_000, &hasher);
        assert!(compact(&mut database) > 0);
    }
}
