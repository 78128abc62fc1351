//! A segment of the hash index: an ordered linear-probing table.
//!
//! The home cell of a hash is found by scaling, which preserves the order of hashes. On a collision
//! an item is displaced forward, but the cells stay sorted by hash. A search thus ends at the first
//! larger hash, a removal shifts displaced items back by one, and a scan is a linear pass.

use shoal_prefetch::prefetch;

use crate::encodings::zset::tree::members::Handle;

/// The usual maximum number of cells, including the margin. They fill two 4 KiB pages.
const CELLS_MAX: usize = 1024;
/// Number of extra cells after the last home cell, for displaced items.
const MARGIN: usize = 16;
/// Minimum number of home cells.
const CELLS_MIN: usize = 16;

/// The upper 32 bits of a hash, and a member's handle plus one. Zero denotes an empty cell.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Cell(u64);

impl Cell {
    const EMPTY: Self = Self(0);

    pub(super) const fn new(hash: u32, handle: Handle) -> Self {
        Self(((hash as u64) << 32) | (handle.0 as u64 + 1))
    }

    pub(super) const fn hash(self) -> u32 {
        (self.0 >> 32) as u32
    }

    const fn handle(self) -> Handle {
        Handle((self.0 as u32).wrapping_sub(1))
    }

    const fn is_empty(self) -> bool {
        self.0 == 0
    }
}

/// The members whose hashes begin with the same `depth` bits.
#[derive(Clone, Debug, Default)]
pub(super) struct Segment {
    cells: Vec<Cell>,
    len: u32,
    depth: u32,
}

impl Segment {
    /// Returns the number of hash bits that select this segment.
    pub(super) const fn depth(&self) -> u32 {
        self.depth
    }

    /// Returns the size of the cell array in bytes.
    pub(super) const fn bytes(&self) -> usize {
        self.cells.capacity() * size_of::<Cell>()
    }

    /// Returns `true` if the segment should be split.
    pub(super) const fn is_full(&self) -> bool {
        self.len as usize >= limit(CELLS_MAX)
    }

    /// Returns the index at which probing for `hash` starts.
    #[inline]
    const fn home(&self, hash: u32) -> usize {
        let homes = self.cells.len().saturating_sub(MARGIN);
        let inside = (hash as u64) << self.depth & 0xffff_ffff;
        ((inside * homes as u64) >> 32) as usize
    }

    /// Prefetches the home cell of `hash`.
    pub(super) fn prefetch(&self, hash: u32) {
        if let Some(cell) = self.cells.get(self.home(hash)) {
            prefetch(core::ptr::from_ref(cell));
        }
    }

    /// Returns the handle with this hash for which `is_match` returns `true`.
    #[inline]
    pub(super) fn find(
        &self,
        hash: u32,
        mut is_match: impl FnMut(Handle) -> bool,
    ) -> Option<Handle> {
        let run = self.cells.get(self.home(hash)..)?;
        for &cell in run {
            if cell.is_empty() || cell.hash() > hash {
                return None;
            }
            if cell.hash() == hash && is_match(cell.handle()) {
                return Some(cell.handle());
            }
        }
        None
    }

    pub(super) fn insert(&mut self, cell: Cell) {
        if self.len as usize >= limit(self.cells.len()) {
            self.resize(cells_for(self.len as usize + 1));
        }
        // A probe sequence may run past the margin. Growing the segment shortens the sequences.
        while !self.place(cell) {
            self.resize(next_size(self.cells.len()));
        }
        self.len += 1;
    }

    /// Inserts a cell in sorted order, shifting larger hashes forward by one. Returns `false` if no
    /// free cell follows its home.
    fn place(&mut self, cell: Cell) -> bool {
        let home = self.home(cell.hash());
        let Some(run) = self.cells.get_mut(home..) else {
            return false;
        };
        let Some(free) = run.iter().position(|cell| cell.is_empty()) else {
            return false;
        };
        let Some(run) = run.get_mut(..=free) else {
            return false;
        };
        let at = run
            .iter()
            .position(|other| other.is_empty() || *other > cell);
        if let Some(moved) = at.and_then(|at| run.get_mut(at..)) {
            moved.rotate_right(1);
            if let Some(first) = moved.first_mut() {
                *first = cell;
            }
        }
        true
    }

    /// Reallocates with `size` cells, or with more if a probe sequence would run past the margin.
    fn resize(&mut self, mut size: usize) {
        loop {
            let mut new = Self {
                cells: vec![Cell::EMPTY; size],
                ..*self
            };
            let mut cells = self.cells.iter().filter(|cell| !cell.is_empty());
            if cells.all(|&cell| new.place(cell)) {
                *self = new;
                return;
            }
            size = next_size(size);
        }
    }

    /// Removes a cell, and shrinks the segment if it is mostly empty.
    pub(super) fn remove(&mut self, cell: Cell) {
        let home = self.home(cell.hash());
        let run = self.cells.iter().skip(home);
        let Some(found) = run
            .take_while(|cell| !cell.is_empty())
            .position(|&other| other == cell)
        else {
            return;
        };
        self.close(home + found);
        self.len -= 1;
        let (len, cells) = (self.len as usize, self.cells.len());
        if len == 0 {
            self.cells = Vec::new();
        } else if cells > CELLS_MIN + MARGIN && len < cells / 3 {
            self.resize(cells_for(len + len / 3));
        }
    }

    /// Closes the gap at `at` by shifting the following displaced cells back by one.
    fn close(&mut self, at: usize) {
        let rest = self.cells.get(at + 1..).unwrap_or_default();
        let displaced =
            |(i, cell): &(usize, &Cell)| !cell.is_empty() && self.home(cell.hash()) < at + 1 + i;
        let moving = rest.iter().enumerate().take_while(displaced).count();
        if let Some(run) = self.cells.get_mut(at..=at + moving) {
            run.rotate_left(1);
            if let Some(last) = run.last_mut() {
                *last = Cell::EMPTY;
            }
        }
    }

    /// Splits off the hashes whose next bit is set. Returns the new segment and its lowest hash.
    pub(super) fn split(&mut self) -> (Self, u32) {
        let all = core::mem::take(&mut self.cells);
        let bit = 1 << (31 - self.depth);
        let any = all
            .iter()
            .find(|cell| !cell.is_empty())
            .map_or(0, |cell| cell.hash());
        let first = (any & !(bit - 1)) | bit;
        let cells = || all.iter().copied().filter(|cell| !cell.is_empty());
        let depth = self.depth + 1;
        *self = Self::of(depth, cells().filter(|cell| cell.hash() & bit == 0));
        let sibling = Self::of(depth, cells().filter(|cell| cell.hash() & bit != 0));
        (sibling, first)
    }

    fn of(depth: u32, cells: impl Iterator<Item = Cell> + Clone) -> Self {
        let mut segment = Self {
            depth,
            ..Self::default()
        };
        segment.resize(cells_for(cells.clone().count()));
        cells.for_each(|cell| segment.insert(cell));
        segment
    }

    /// Visits the members with the lowest hash that is at least `from`. Returns the next hash,
    /// which may be beyond this segment.
    pub(super) fn scan(&self, from: u32, mut visit: impl FnMut(Handle)) -> u64 {
        let shift = 32 - self.depth;
        let end = ((u64::from(from) >> shift) + 1) << shift;
        let run = self.cells.get(self.home(from)..).unwrap_or_default();
        let mut left = run
            .iter()
            .filter(|cell| !cell.is_empty() && cell.hash() >= from);
        let Some(first) = left.next() else {
            return end;
        };
        // Visit all members with the same hash together, because a cursor cannot separate them.
        visit(first.handle());
        for cell in left {
            if cell.hash() != first.hash() {
                return u64::from(cell.hash());
            }
            visit(cell.handle());
        }
        end
    }
}

/// Returns the maximum number of items for `cells` cells: 90% of the home cells.
const fn limit(cells: usize) -> usize {
    let homes = cells.saturating_sub(MARGIN);
    homes - homes / 10
}

/// Returns the smallest standard number of cells that holds `len` items.
const fn cells_for(len: usize) -> usize {
    let mut cells = CELLS_MIN + MARGIN;
    while limit(cells) < len {
        cells = next_size(cells);
    }
    cells
}

/// Returns the next larger number of cells, following the size classes of common allocators.
const fn next_size(cells: usize) -> usize {
    cells + (cells + 1).next_power_of_two() / 8
}
