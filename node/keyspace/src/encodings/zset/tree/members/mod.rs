//! Slab storage for the members and scores of a large sorted set.
//!
//! Members are stored in *pages* of up to 256 equally sized *slots* (unrelated to cluster slots).
//! The hash index and the B+-tree refer to a member by a four-byte [`Handle`], which encodes its
//! page and slot. A freed slot is reused for a later member of the same size class. Because one
//! allocation serves 256 members, freeing millions of members takes only a few thousand
//! deallocations.
//!
//! A slot is `[score, 8 bytes][length, 1 byte][member]`. Long members are allocated separately.

mod page;

use crate::defrag::Mover;
use page::{NONE, Page, SIZES, SLOTS, class_of};

/// The ID of a sorted set member, which encodes its position in the slab storage. It stays valid
/// until the member is removed.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct Handle(pub(super) u32);

impl Handle {
    const fn new(page: usize, slot: usize) -> Self {
        Self((page * SLOTS + slot) as u32)
    }

    const fn page(self) -> usize {
        self.0 as usize / SLOTS
    }

    const fn slot(self) -> usize {
        self.0 as usize % SLOTS
    }
}

/// Maximum number of slab pages. A `u32` member ID can address 2^24 pages of 256 slots. The last
/// page is not used, because the hash index stores `ID + 1`, which would overflow for the highest
/// ID.
const PAGES_MAX: usize = (1 << 24) - 1;

#[derive(Clone, Debug)]
pub(super) struct Members {
    pages: Vec<Page>,
    /// The heads of the lists of slab pages that have a free slot. There is one linked list per
    /// size class, and each head is a page index.
    open: [u32; SIZES],
    /// Memory usage of all pages, in bytes.
    bytes: usize,
}

impl Default for Members {
    fn default() -> Self {
        Self {
            pages: Vec::new(),
            open: [NONE; SIZES],
            bytes: 0,
        }
    }
}

impl Members {
    /// Returns the heap memory in bytes.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes + self.pages.capacity() * size_of::<Page>()
    }

    pub(super) const fn pages(&self) -> usize {
        self.pages.len()
    }

    /// Stores a member with its score and returns its ID. Returns `None` if all of the roughly four
    /// billion IDs are in use.
    pub(super) fn insert(&mut self, text: &[u8], score: f64) -> Option<Handle> {
        let class = class_of(text.len());
        let number = self.open_page(class)?;
        let page = self.pages.get_mut(number as usize)?;
        let before = page.bytes();
        let slot = page.add(text, score)?;
        self.bytes = self.bytes + page.bytes() - before;
        if page.is_full() {
            let next = core::mem::replace(&mut page.next, NONE);
            page.listed = false;
            self.set_open(class, next);
        }
        Some(Handle::new(number as usize, slot))
    }

    /// Returns the index of a slab page that has room for a member of size class `class`. Allocates
    /// a new page if all pages of that class are full.
    fn open_page(&mut self, class: usize) -> Option<u32> {
        let open = self.open.get(class).copied().filter(|&page| page != NONE);
        if open.is_some() {
            return open;
        }
        let number = self.pages.len();
        if number >= PAGES_MAX {
            return None;
        }
        self.pages.push(Page::new(class));
        self.set_open(class, number as u32);
        Some(number as u32)
    }

    fn set_open(&mut self, class: usize, page: u32) {
        if let Some(open) = self.open.get_mut(class) {
            *open = page;
        }
    }

    pub(super) fn remove(&mut self, handle: Handle) {
        let number = handle.page();
        let Some(page) = self.pages.get_mut(number) else {
            return;
        };
        let before = page.bytes();
        page.remove(handle.slot());
        self.bytes = self.bytes + page.bytes() - before;
        if !page.listed {
            let class = usize::from(page.class);
            page.listed = true;
            page.next = self.open.get(class).copied().unwrap_or(NONE);
            self.set_open(class, number as u32);
        }
    }

    #[inline]
    fn slot(&self, handle: Handle) -> Option<&[u8]> {
        self.pages.get(handle.page())?.slot(handle.slot())
    }

    #[inline]
    pub(super) fn text(&self, handle: Handle) -> &[u8] {
        let page = self.pages.get(handle.page());
        page.and_then(|page| page.text(handle.slot()))
            .unwrap_or_default()
    }

    #[inline]
    pub(super) fn score(&self, handle: Handle) -> f64 {
        let bytes = self
            .slot(handle)
            .and_then(|slot| slot.first_chunk::<8>().copied());
        f64::from_le_bytes(bytes.unwrap_or_default())
    }

    pub(super) fn set_score(&mut self, handle: Handle, score: f64) {
        let page = self.pages.get_mut(handle.page());
        let slot = page.and_then(|page| page.slot_mut(handle.slot()));
        if let Some(bytes) = slot.and_then(|slot| slot.first_chunk_mut::<8>()) {
            *bytes = score.to_le_bytes();
        }
    }

    #[inline]
    pub(super) fn prefetch(&self, handle: Handle) {
        if let Some(slot) = self.slot(handle) {
            shoal_prefetch::prefetch(slot.as_ptr());
        }
    }

    /// Frees one slab page with its members, as a step of freeing the sorted set incrementally.
    /// Returns `false` if no page is left.
    pub(super) fn free_page(&mut self) -> bool {
        self.pages.pop().is_some()
    }

    /// Moves the page at `index`, if there is one. Index 0 also moves the list of pages.
    pub(super) fn defragment_page(&mut self, index: usize, mover: &mut Mover<'_>) {
        if index == 0 {
            mover.vec(&mut self.pages);
        }
        if let Some(page) = self.pages.get_mut(index) {
            page.defragment(mover);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn slab_returns_stored_member_and_score_after_random_inserts_and_removals(
            steps in prop::collection::vec((any::<bool>(), 0usize..400, 0usize..400), 1..1500),
        ) {
            let mut members = Members::default();
            let mut model: BTreeMap<u32, (Vec<u8>, f64)> = BTreeMap::new();
            for (i, (add, len, pick)) in steps.into_iter().enumerate() {
                if add || model.is_empty() {
                    let text = vec![i as u8; if len < 300 { len % 20 } else { len }];
                    let handle = members.insert(&text, i as f64).unwrap();
                    prop_assert!(model.insert(handle.0, (text, i as f64)).is_none());
                } else {
                    let &number = model.keys().nth(pick % model.len()).unwrap();
                    if pick % 3 == 0 {
                        members.set_score(Handle(number), -1.0);
                        model.get_mut(&number).unwrap().1 = -1.0;
                    } else {
                        members.remove(Handle(number));
                        model.remove(&number);
                    }
                }
            }
            for (&number, (text, score)) in &model {
                prop_assert_eq!(members.text(Handle(number)), &text[..]);
                prop_assert_eq!(members.score(Handle(number)), *score);
            }
        }
    }

    #[test]
    fn slab_reuses_freed_space_before_allocating_new_pages() {
        let mut members = Members::default();
        let handles: Vec<_> = (0..1000u32)
            .map(|i| members.insert(&i.to_be_bytes(), 0.0).unwrap())
            .collect();
        let full = members.bytes();
        for &handle in &handles {
            members.remove(handle);
        }
        assert!(
            members.bytes() < 1000,
            "empty pages must release their buffers"
        );
        for i in 0..1000u32 {
            members.insert(&i.to_be_bytes(), 0.0).unwrap();
        }
        assert_eq!(members.bytes(), full);
    }

    #[test]
    fn storing_a_15_byte_member_and_its_score_takes_at_most_25_bytes() {
        let mut members = Members::default();
        for i in 0..100_000u32 {
            members
                .insert(format!("member:{i:08}").as_bytes(), 0.0)
                .unwrap();
        }
        assert!(members.bytes() <= 100_000 * 25, "{}", members.bytes());
    }
}
