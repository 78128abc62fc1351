//! A segment: a small open-addressing hash table. A [`Table`](super::Table) consists of one or more
//! segments.
//!
//! - A *cell* is a bucket. It is empty or holds a pointer to an entry.
//! - A *tag* is 16 bits of a key's hash. It is stored in the top bits of the entry's pointer.
//! - A *group* is eight cells, the size of a cache line.
//! - An entry's *home group* is the group where probing starts: `tag * groups / 65536`.
//!
//! Home groups are thus in the same order as tags. Resizing reads only the pointers, not the keys.
//!
//! If the home group is full, the entry overflows to the next group with a free cell. Removal
//! shifts overflowed entries back, so there are no tombstones and lookups never degrade.

use super::volatile::VolatileCounts;
use crate::defrag::Mover;
use crate::entry::Entry;
use crate::key_counts::KeyFilter;
use crate::keyspace::prefetch::PrefetchAddress;

/// Number of cells (buckets) that are probed together as a group. Eight pointers fill a cache line.
const GROUP: usize = 8;
/// The sizes that a segment can have, in groups of eight cells. They match the size classes of
/// common allocators, and are close together so that little memory is unused.
const SIZES: [usize; 16] = [1, 2, 3, 4, 5, 6, 7, 8, 10, 12, 14, 16, 20, 24, 28, 32];

/// The usual maximum number of cells in a segment.
pub(super) const CELLS_MAX: usize = 32 * GROUP;
/// The most entries that a segment holds before it has to be split.
pub(super) const MAX_ENTRIES: usize = limit(CELLS_MAX);
/// Merge threshold. The two halves of a split segment are merged again once each has at most this
/// many entries.
pub(super) const FEW_ENTRIES: usize = MAX_ENTRIES / 6;

/// Returns the maximum number of entries for a segment of `cells` cells. The load factor is 90%, or
/// 100% for a segment of up to eight cells.
const fn limit(cells: usize) -> usize {
    if cells <= GROUP {
        cells
    } else {
        cells - cells / 10
    }
}

/// The cell array of a segment. Each cell is empty or holds a pointer to an entry.
pub(crate) type Cells = Box<[Option<Entry>]>;

#[derive(Clone, Debug, Default)]
pub(super) struct Segment {
    cells: Cells,
    len: u32,
    volatile: VolatileCounts,
}

const _: () = assert!(size_of::<Segment>() == 24);

impl Segment {
    /// Creates an empty segment that can hold `len` entries without growing.
    pub(super) fn with_room_for(len: usize) -> Self {
        let cells = if len == 0 { 0 } else { cells_for(len) };
        Self {
            cells: empty_cells(cells),
            ..Self::default()
        }
    }

    pub(super) const fn volatile(&self) -> VolatileCounts {
        self.volatile
    }

    /// Returns the number of entries that match `filter`.
    pub(super) const fn count(&self, filter: KeyFilter) -> usize {
        match filter {
            KeyFilter::All => self.len(),
            KeyFilter::Expiring => self.volatile.expiring as usize,
            KeyFilter::FieldTtls => self.volatile.timed as usize,
        }
    }

    /// Updates the counts after an entry gained or lost a TTL.
    pub(super) const fn recount(&mut self, before: VolatileCounts, after: VolatileCounts) {
        self.volatile.subtract(before);
        self.volatile.add(after);
    }

    pub(super) const fn len(&self) -> usize {
        self.len as usize
    }

    /// Returns the size of the cell array in bytes.
    pub(super) const fn bytes(&self) -> usize {
        size_of_val::<[Option<Entry>]>(&self.cells)
    }

    pub(super) const fn capacity(&self) -> usize {
        self.cells.len()
    }

    const fn groups(&self) -> usize {
        let groups = self.cells.len() / GROUP;
        if groups == 0 { 1 } else { groups }
    }

    #[inline]
    fn group(&self, group: usize) -> &[Option<Entry>] {
        let start = group * GROUP;
        let end = (start + GROUP).min(self.cells.len());
        self.cells.get(start..end).unwrap_or_default()
    }

    /// Returns the index of the group of eight cells at which probing starts for the hash bits
    /// `tag`.
    #[inline]
    pub(super) const fn home(&self, tag: u16) -> usize {
        (tag as usize * self.groups()) >> 16
    }

    /// Returns the smallest tag (16 bits of a hash) for which probing starts at the cell group
    /// `group`. This is the inverse of [`Self::home`].
    ///
    /// `group` may be one past the last group. The result is then 65536, one past the largest tag.
    const fn first_tag(&self, group: usize) -> u32 {
        ((group << 16).div_ceil(self.groups())) as u32
    }

    /// Returns the index of the cell that holds `key`.
    #[inline]
    pub(super) fn find(&self, tag: u16, key: &[u8]) -> Option<usize> {
        self.probe(tag, |entry| entry.key() == key)
    }

    /// Returns the cell of the first entry with the hash bits `tag` for which `is_wanted` holds.
    #[inline(always)]
    fn probe(&self, tag: u16, is_wanted: impl Fn(&Entry) -> bool) -> Option<usize> {
        let (groups, few) = self.cells.as_chunks::<GROUP>();
        if groups.is_empty() {
            return find_in_group(few, tag, &is_wanted);
        }
        let mut group = self.home(tag);
        for _ in groups {
            let cells = groups.get(group)?;
            if let Some(cell) = find_in_group(cells, tag, &is_wanted) {
                return Some(group * GROUP + cell);
            }
            if mask_of(cells, |pointer| pointer == 0) != 0 {
                return None;
            }
            group = if group + 1 < groups.len() {
                group + 1
            } else {
                0
            };
        }
        None
    }

    /// Returns the address of the group of eight cells at which probing for `tag` starts.
    #[inline]
    pub(super) fn cells_address(&self, tag: u16) -> PrefetchAddress {
        PrefetchAddress::of(self.cells.as_ptr().wrapping_add(self.home(tag) * GROUP))
    }

    /// Returns the first entry whose stored hash bits equal `tag`, without reading it. Keys are not
    /// compared, so it may be the entry of another key.
    #[inline]
    pub(super) fn likely_entry(&self, tag: u16) -> Option<&Entry> {
        self.get(self.probe(tag, |_| true)?)
    }

    pub(super) fn prefetch_all(&self) {
        self.cells.iter().flatten().for_each(Entry::prefetch);
    }

    #[inline]
    pub(super) fn get(&self, at: usize) -> Option<&Entry> {
        self.cells.get(at).and_then(Option::as_ref)
    }

    #[inline]
    pub(super) fn get_mut(&mut self, at: usize) -> Option<&mut Entry> {
        self.cells.get_mut(at).and_then(Option::as_mut)
    }

    pub(super) fn cells(&self) -> &[Option<Entry>] {
        &self.cells
    }

    /// Inserts an entry, growing the segment if necessary. The key must not be in the segment, and
    /// the caller must have stored its hash bits with [`Entry::set_tag`].
    pub(super) fn insert(&mut self, entry: Entry) {
        self.insert_towards(entry, 0);
    }

    /// Inserts an entry into a segment that is expected to grow to `expected` entries.
    ///
    /// Every resize moves all entries, so this method avoids resizes: a full segment doubles its
    /// capacity, up to `expected`. Beyond `expected`, the segment grows in the usual small steps.
    #[inline]
    pub(super) fn insert_towards(&mut self, entry: Entry, expected: usize) {
        if self.len() >= limit(self.cells.len()) {
            let len = self.len() + 1;
            self.resize(expected.min(2 * len).max(len));
        }
        self.volatile.add(VolatileCounts::of(&entry));
        self.place(entry);
        self.len += 1;
    }

    /// Stores an entry in the first free cell of its probe sequence. The caller must ensure that
    /// the segment has a free cell.
    fn place(&mut self, entry: Entry) {
        let groups = self.groups();
        let start = self.home(entry.tag()) * GROUP;
        if let Some(home) = self.cells[start..].first_chunk_mut::<GROUP>() {
            let first_free = mask_of(home, |pointer| pointer == 0).trailing_zeros();
            if let Some(free) = home.get_mut(first_free as usize) {
                *free = Some(entry);
                return;
            }
        }
        let (before, after) = self.cells.split_at_mut(start.min(groups * GROUP));
        if let Some(free) = after.iter_mut().chain(before).find(|cell| cell.is_none()) {
            *free = Some(entry);
        }
    }

    /// Reallocates the cells with the smallest size that holds `len` entries.
    fn resize(&mut self, len: usize) {
        let old = core::mem::replace(&mut self.cells, empty_cells(cells_for(len)));
        let mut filled = [0; CELLS_MAX / GROUP];
        for entry in old.into_iter().flatten() {
            self.place_next(entry, &mut filled);
        }
    }

    /// Stores an entry in the new cell array during a resize. Usually avoids the search for a free
    /// cell that [`Segment::place`] performs.
    ///
    /// Each group of eight cells fills from its start, and `filled[g]` is the expected index of the
    /// next free cell in group `g`. This method falls back to `place` if the entry's group is full,
    /// or if an overflow from another group has taken that cell.
    #[inline]
    fn place_next(&mut self, entry: Entry, filled: &mut [u8]) {
        let home = self.home(entry.tag());
        if let Some(filled) = filled.get_mut(home)
            && usize::from(*filled) < GROUP
            && let Some(cell) = self.cells.get_mut(home * GROUP + usize::from(*filled))
            && cell.is_none()
        {
            *filled += 1;
            *cell = Some(entry);
        } else {
            self.place(entry);
        }
    }

    /// Moves all entries to the same indexes in a new cell array. Returns the old, empty array.
    pub(super) fn relocate(&mut self) -> Cells {
        let mut old = core::mem::take(&mut self.cells);
        self.cells = old.iter_mut().map(Option::take).collect();
        old
    }

    pub(super) fn defragment(&mut self, mover: &mut Mover<'_>) {
        mover.slice(&mut self.cells);
    }

    /// Removes the entry in cell `at`, and shrinks the segment if it is mostly empty.
    pub(super) fn remove(&mut self, at: usize) -> Option<Entry> {
        let entry = self.cells.get_mut(at)?.take()?;
        self.len -= 1;
        self.volatile.subtract(VolatileCounts::of(&entry));
        self.close_hole(at);
        if self.len == 0 {
            self.cells = Box::default();
        } else if self.cells.len() > GROUP && self.len() < self.cells.len() / 3 {
            self.resize(self.len() + self.len() / 3);
        } else if self.cells.len() > 2
            && self.cells.len() <= GROUP
            && self.len() * 4 <= self.cells.len()
        {
            self.resize(self.len());
        }
        Some(entry)
    }

    /// Repairs the probe sequences after the entry in cell `at` was removed (backward-shift
    /// deletion).
    ///
    /// A lookup stops at the first group that has an empty cell. The new hole would therefore hide
    /// entries that overflowed into later groups. This method moves one such entry back into the
    /// hole, which leaves another hole. It repeats until it reaches a group that was not full.
    fn close_hole(&mut self, at: usize) {
        let groups = self.groups();
        let mut hole = at;
        let mut was_full = self
            .group(at / GROUP)
            .iter()
            .filter(|cell| cell.is_none())
            .count()
            == 1;
        let mut next = at / GROUP;
        for _ in 1..groups {
            if !was_full {
                return;
            }
            next = if next + 1 == groups { 0 } else { next + 1 };
            was_full = self.group(next).iter().all(Option::is_some);
            let distance = |home: usize, group: usize| (group + groups - home) % groups;
            let movable = self.group(next).iter().position(|cell| {
                cell.as_ref().is_some_and(|entry| {
                    let home = self.home(entry.tag());
                    distance(home, hole / GROUP) < distance(home, next)
                })
            });
            if let Some(i) = movable {
                self.cells.swap(hole, next * GROUP + i);
                hole = next * GROUP + i;
            }
        }
    }

    pub(super) fn drain(&mut self) -> impl Iterator<Item = Entry> + use<> {
        self.len = 0;
        self.volatile = VolatileCounts::default();
        core::mem::take(&mut self.cells).into_iter().flatten()
    }

    /// Performs one scan step, which covers one group of eight cells.
    ///
    /// The cursor `from` is a tag, that is, 16 bits of a hash. The step covers the group to which
    /// `from` maps. It calls `f` for each entry that maps to the same group and has a tag of at
    /// least `from`.
    ///
    /// Returns the next cursor, or `None` after the last group.
    pub(super) fn scan<'s>(&'s self, from: u16, f: &mut dyn FnMut(&'s Entry)) -> Option<u16> {
        let groups = self.groups();
        let home = self.home(from);
        for step in 0..groups {
            let cells = self.group((home + step) % groups);
            for entry in cells.iter().flatten() {
                if entry.tag() >= from && self.home(entry.tag()) == home {
                    f(entry);
                }
            }
            if cells.iter().any(Option::is_none) {
                break;
            }
        }
        if home + 1 == groups {
            None
        } else {
            u16::try_from(self.first_tag(home + 1)).ok()
        }
    }

    /// Like [`Self::scan`], but calls `f` only for entries that match `filter`.
    ///
    /// Each call covers enough cells to find about eight matches, so it covers more cells if
    /// matches are rare.
    pub(super) fn scan_filtered<'s>(
        &'s self,
        from: u16,
        filter: KeyFilter,
        f: &mut dyn FnMut(&'s Entry),
    ) -> Option<u16> {
        let groups = self.groups();
        let home = self.home(from);
        let span = (groups * GROUP).checked_div(self.count(filter))?;
        let span = span.min(groups - home).max(1);
        let tags = u32::from(from)..self.first_tag(home + span);
        for (step, group) in (home..groups).chain(0..home).enumerate() {
            let cells = self.group(group);
            for entry in cells.iter().flatten() {
                if filter.includes(entry) && tags.contains(&entry.tag().into()) {
                    f(entry);
                }
            }
            // The wanted entries map to the first `span` groups, but may have overflowed into later
            // ones. Entries overflow only out of full groups. After `span` groups, the scan can
            // therefore stop at the first group with an empty cell.
            if step + 1 >= span && cells.iter().any(Option::is_none) {
                break;
            }
        }
        u16::try_from(tags.end).ok()
    }
}

/// Like [`Segment::probe`], for one group of cells.
#[inline(always)]
fn find_in_group(
    cells: &[Option<Entry>],
    tag: u16,
    is_wanted: &impl Fn(&Entry) -> bool,
) -> Option<usize> {
    // If `tag` is zero, empty cells match too.
    let mut matches = mask_of(cells, |pointer| (pointer >> 48) as u16 == tag);
    while matches != 0 {
        let cell = matches.trailing_zeros() as usize;
        if let Some(Some(entry)) = cells.get(cell)
            && is_wanted(entry)
        {
            return Some(cell);
        }
        matches &= matches - 1;
    }
    None
}

/// Returns a mask in which bit `i` is set if `test` holds for the pointer in cell `i`. The pointer
/// of an empty cell is zero.
///
/// The comparison is branchless, because the CPU cannot predict which cell matches. Loading the
/// cells is often a cache miss. Without a mispredicted branch, the CPU can already start on the
/// next command while it waits.
#[inline(always)]
fn mask_of(cells: &[Option<Entry>], test: impl Fn(usize) -> bool) -> u32 {
    let mut mask = 0;
    for (i, cell) in cells.iter().enumerate() {
        mask |= u32::from(test(cell.as_ref().map_or(0, Entry::pointer_bits))) << i;
    }
    mask
}

fn empty_cells(count: usize) -> Cells {
    (0..count).map(|_| None).collect()
}

/// Returns the smallest allowed number of cells that holds `len` entries.
fn cells_for(len: usize) -> usize {
    if len <= GROUP {
        return len.next_power_of_two().max(2);
    }
    let fitting = SIZES
        .iter()
        .map(|groups| groups * GROUP)
        .find(|&cells| limit(cells) >= len);
    // No standard size is large enough. This happens only if the segment cannot be split, because
    // the directory has reached its maximum depth.
    fitting.unwrap_or_else(|| (len + len / 4).next_multiple_of(GROUP))
}
