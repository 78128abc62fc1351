//! A page of the slab that stores sorted set members: up to 256 equally sized slots, each of which
//! holds one member and its score.

use crate::defrag::Mover;

pub(super) const SLOTS: usize = 256;
/// The step between the slab's size classes: every slot size is a multiple of this many bytes.
const STEP: usize = 8;
/// Maximum size of a slab slot in bytes. The limit exists because a slot stores its member's length
/// in one byte. A member that does not fit gets its own allocation.
const SLOT_MAX: usize = 256;
/// Number of size classes. Class 0 is for long members, which are allocated separately.
pub(super) const SIZES: usize = SLOT_MAX / STEP + 1;
const TEXT_AT: usize = 9;
/// Byte offset of the member within the separate allocation of a long member. The 8-byte score
/// comes first.
const LONG_TEXT_AT: usize = 8;
/// The page index that marks the end of a linked list of pages.
pub(super) const NONE: u32 = u32::MAX;

/// Returns the size class for a member of `len` bytes.
pub(super) const fn class_of(len: usize) -> usize {
    let class = (TEXT_AT + len).div_ceil(STEP);
    if class < SIZES { class } else { 0 }
}

/// A slab page: up to 256 equally sized slots, each of which holds a member and its score.
#[derive(Clone, Debug)]
pub(super) struct Page {
    body: Body,
    /// The index of the next page in a linked list. Each size class has one such list, which links
    /// its pages that have a free slot.
    pub(super) next: u32,
    /// The first slot in this page's free list. Each freed slot stores the index of the next one.
    free: u16,
    live: u16,
    pub(super) class: u8,
    /// Whether this page is in the list of pages with free slots.
    pub(super) listed: bool,
}

#[derive(Clone, Debug)]
enum Body {
    /// Contiguous slots. The buffer grows on demand, up to 256 slots.
    Slots(Vec<u8>),
    /// Members that are too long for a slab slot, each in its own allocation. The entry of a
    /// removed member holds two bytes instead: the index of the next free entry.
    Long(Vec<Box<[u8]>>),
}

/// The slot index that marks the end of a page's free list.
const NO_SLOT: u16 = u16::MAX;

impl Page {
    pub(super) const fn new(class: usize) -> Self {
        Self {
            body: if class == 0 {
                Body::Long(Vec::new())
            } else {
                Body::Slots(Vec::new())
            },
            next: NONE,
            free: NO_SLOT,
            live: 0,
            class: class as u8,
            listed: true,
        }
    }

    const fn size(&self) -> usize {
        self.class as usize * STEP
    }

    pub(super) fn is_full(&self) -> bool {
        usize::from(self.live) == SLOTS
    }

    pub(super) fn bytes(&self) -> usize {
        match &self.body {
            Body::Slots(slots) => slots.capacity(),
            Body::Long(texts) => {
                let long: usize = texts.iter().map(|text| text.len()).sum();
                long + texts.capacity() * size_of::<Box<[u8]>>()
            }
        }
    }

    #[inline]
    pub(super) fn slot(&self, slot: usize) -> Option<&[u8]> {
        match &self.body {
            Body::Slots(slots) => slots.get(slot * self.size()..(slot + 1) * self.size()),
            Body::Long(texts) => texts.get(slot).map(|text| &**text),
        }
    }

    #[inline]
    pub(super) fn slot_mut(&mut self, slot: usize) -> Option<&mut [u8]> {
        let size = self.size();
        match &mut self.body {
            Body::Slots(slots) => slots.get_mut(slot * size..(slot + 1) * size),
            Body::Long(texts) => texts.get_mut(slot).map(|text| &mut **text),
        }
    }

    /// Returns the member in a slot.
    #[inline]
    pub(super) fn text(&self, slot: usize) -> Option<&[u8]> {
        let bytes = self.slot(slot)?;
        match self.body {
            Body::Slots(_) => {
                let len = usize::from(*bytes.get(TEXT_AT - 1)?);
                bytes.get(TEXT_AT..TEXT_AT + len)
            }
            Body::Long(_) => bytes.get(LONG_TEXT_AT..),
        }
    }

    /// Stores a member in a free slot, and returns the slot's index.
    pub(super) fn add(&mut self, text: &[u8], score: f64) -> Option<usize> {
        let slot = if self.free == NO_SLOT {
            self.append()
        } else {
            let slot = usize::from(self.free);
            let next = self.slot(slot)?.first_chunk::<2>()?;
            self.free = u16::from_le_bytes(*next);
            slot
        };
        match &mut self.body {
            Body::Long(texts) => {
                *texts.get_mut(slot)? = [&score.to_le_bytes(), text].concat().into();
            }
            Body::Slots(_) => {
                let bytes = self.slot_mut(slot)?;
                *bytes.first_chunk_mut::<8>()? = score.to_le_bytes();
                *bytes.get_mut(TEXT_AT - 1)? = text.len() as u8;
                bytes
                    .get_mut(TEXT_AT..TEXT_AT + text.len())?
                    .copy_from_slice(text);
            }
        }
        self.live += 1;
        Some(slot)
    }

    /// Appends a slot and returns its index.
    fn append(&mut self) -> usize {
        let size = self.size();
        match &mut self.body {
            Body::Slots(slots) => {
                let count = slots.len() / size;
                if slots.capacity() < slots.len() + size {
                    // Grow the page by 50% at a time instead of allocating all 256 slots at once.
                    // Even a small sorted set can have a page for each size class, so full-size
                    // pages would waste memory.
                    let more = (count / 2).max(4).min(SLOTS - count);
                    slots.reserve_exact(more * size);
                }
                slots.resize(slots.len() + size, 0);
                count
            }
            Body::Long(texts) => {
                texts.push(Box::default());
                texts.len() - 1
            }
        }
    }

    pub(super) fn remove(&mut self, slot: usize) {
        self.live = self.live.saturating_sub(1);
        if self.live == 0 {
            let class = usize::from(self.class);
            self.body = Self::new(class).body;
            self.free = NO_SLOT;
            return;
        }
        let next = core::mem::replace(&mut self.free, slot as u16).to_le_bytes();
        match &mut self.body {
            Body::Long(texts) => {
                if let Some(text) = texts.get_mut(slot) {
                    *text = next.into();
                }
            }
            Body::Slots(_) => {
                let bytes = self.slot_mut(slot);
                if let Some(link) = bytes.and_then(|bytes| bytes.first_chunk_mut::<2>()) {
                    *link = next;
                }
            }
        }
    }

    pub(super) fn defragment(&mut self, mover: &mut Mover<'_>) {
        match &mut self.body {
            Body::Slots(slots) => mover.vec(slots),
            Body::Long(texts) => {
                mover.vec(texts);
                texts.iter_mut().for_each(|text| mover.slice(text));
            }
        }
    }
}
