//! The allocation of an entry and every access to its bytes.
//!
//! # Invariants
//!
//! Every safe function in this file preserves these invariants, or panics before breaking one.
//!
//! 1. An `Entry` exclusively owns an allocation of [`Entry::capacity`] bytes, aligned to 4. The
//!    [`ADDRESS`] bits of the pointer hold its address.
//! 2. [`Entry::shape`] ends within the allocation. The header, any expiry, the key and the value
//!    are initialized.
//! 3. The value of a [`Repr::Int`] or [`Repr::Boxed`] entry is eight bytes long. A boxed value is
//!    a pointer from `Box::into_raw` that the entry owns.

use core::cell::Cell;
use core::mem::MaybeUninit;
use core::ptr::{self, NonNull};
use core::slice;
use std::alloc::{Layout, alloc, dealloc, handle_alloc_error};

use super::{Form, PackKind, Payload, Repr, Shape, View};
use crate::keyspace::prefetch::PrefetchAddress;
use crate::value::Value;

const _: () = assert!(
    usize::BITS == 64,
    "entries keep 16 bits of a hash in a 64-bit pointer"
);

/// Allocations are multiples of this many bytes.
const STEP: usize = 4;
/// The alignment of entries. It leaves two bits of the pointer for flags, and makes the allocator
/// of `shoal-slab` serve them.
const ALIGN: usize = 4;
const ADDRESS: usize = 0x0000_ffff_ffff_fffc;
const EXPIRES: usize = 1;
const FIELD_TTLS: usize = 2;
const TAG_SHIFT: u32 = 48;

/// The first eight bytes of every entry.
#[repr(C)]
struct Header {
    clock: Cell<[u8; 3]>,
    mark: Cell<u8>,
    repr: Repr,
    /// The sizes of a [compact](Form::Compact) entry. In a [`LongHeader`], `units` is zero and
    /// `key_len` is the [`Form`].
    sizes: Sizes<u8>,
}

/// The header of a [medium](Form::Medium) or [wide](Form::Wide) entry.
#[repr(C, packed(4))]
struct LongHeader<T> {
    header: Header,
    sizes: Sizes<T>,
}

#[derive(Clone, Copy, Default)]
#[repr(C)]
struct Sizes<T> {
    key_len: T,
    val_len: T,
    /// The size of the allocation, in multiples of [`STEP`].
    units: T,
}

/// An owned entry. `Option<Entry>` is eight bytes.
#[repr(transparent)]
pub(crate) struct Entry(NonNull<u8>);

const _: () = assert!(size_of::<Option<Entry>>() == 8);
const _: () = assert!(size_of::<Header>() == Shape::COMPACT_HEADER);
const _: () = assert!(size_of::<LongHeader<u16>>() == Shape::MEDIUM_HEADER);
const _: () = assert!(size_of::<LongHeader<usize>>() == Shape::WIDE_HEADER);

impl<T: Default> LongHeader<T> {
    fn new(header: Header, units: T) -> Self {
        let sizes = Sizes {
            units,
            ..Sizes::default()
        };
        Self { header, sizes }
    }
}

impl<T: Into<usize>> Sizes<T> {
    #[inline]
    fn widened(self) -> Sizes<usize> {
        Sizes {
            key_len: self.key_len.into(),
            val_len: self.val_len.into(),
            units: self.units.into(),
        }
    }
}

/// Rounds `bytes` up to a size class of `shoal-slab`, which has 64 classes per power of two. The
/// memory accounting then includes the bytes that the allocator would add.
pub(crate) const fn size_class(bytes: usize) -> usize {
    if bytes <= 16 {
        return 16;
    }
    let mask = ((usize::MAX >> (bytes - 1).leading_zeros()) >> 7) | (STEP - 1);
    ((bytes - 1) | mask) + 1
}

// SAFETY: an entry owns everything it points to, and `Value` is `Send`. It is not `Sync`, because
// the header contains `Cell`s.
unsafe impl Send for Entry where Value: Send {}

impl Entry {
    /// Allocates and initializes an entry whose value has room to grow by `spare` bytes.
    pub(super) fn allocate(
        key: &[u8],
        payload: Payload<'_>,
        expiry: Option<i64>,
        spare: usize,
    ) -> Self {
        let shape = Shape::new(key.len(), payload.len(), expiry);
        // The header limits the allocation size. That reduces only spare capacity, because the
        // header also limits the lengths of the key and the value.
        let units = (size_class(shape.end() + spare) / STEP).min(match shape.form {
            Form::Compact => u8::MAX.into(),
            Form::Medium => u16::MAX.into(),
            Form::Wide => usize::MAX,
        });
        assert!(shape.end() <= units * STEP, "entry size overflows");
        let layout = Self::layout(units);
        // SAFETY: the size is not zero, because every shape includes a header.
        let Some(base) = NonNull::new(unsafe { alloc(layout) }) else {
            handle_alloc_error(layout)
        };
        if base.addr().get() & !ADDRESS != 0 {
            // This address is unusable, so treat it as an allocation failure. An entry stores hash
            // bits and flags in the top and bottom bits of its pointer, so those bits of the
            // address must be zero.
            handle_alloc_error(layout);
        }
        let mut header = Header {
            clock: Cell::default(),
            mark: Cell::default(),
            repr: Repr::Embedded,
            sizes: Sizes {
                key_len: shape.form as u8,
                ..Sizes::default()
            },
        };
        let mut entry = Self(base);
        // SAFETY: the allocation is aligned, and large enough for `shape`, as asserted above. The
        // header is written first, in the form that `shape` requires. The remaining calls then
        // initialize the expiry, the key and the value.
        unsafe {
            match shape.form {
                Form::Compact => {
                    header.sizes.units = units as u8;
                    base.cast().write(header);
                }
                Form::Medium => base.cast().write(LongHeader::new(header, units as u16)),
                Form::Wide => base.cast().write(LongHeader::new(header, units)),
            }
            entry.set_shape(shape, expiry);
            entry.copy_in(shape.key_at(), key);
            entry.write_payload(shape.value_at(), payload);
        }
        entry
    }

    fn layout(units: usize) -> Layout {
        // The size derives from the lengths of slices in memory, so it cannot be too large for a
        // `Layout` in practice.
        Layout::from_size_align(units.saturating_mul(STEP), ALIGN)
            .unwrap_or_else(|_| handle_alloc_error(Layout::new::<u64>()))
    }

    #[inline]
    pub(super) fn base(&self) -> *mut u8 {
        self.0.as_ptr().map_addr(|address| address & ADDRESS)
    }

    /// Returns a pointer, possibly unaligned, to the byte at `offset`.
    #[inline]
    fn at<T>(&self, offset: usize) -> *mut T {
        self.base().wrapping_add(offset).cast()
    }

    /// Returns whether [`Self::prefetch`] covers the whole entry.
    #[inline]
    pub(crate) fn is_short(&self) -> bool {
        self.capacity() <= PrefetchAddress::LEN
    }

    /// Prefetches the start of the entry, which takes one or two cache lines.
    #[inline]
    pub(crate) fn prefetch(&self) {
        self.prefetch_address().prefetch();
    }

    #[inline]
    pub(crate) fn prefetch_address(&self) -> PrefetchAddress {
        PrefetchAddress::of(self.base())
    }

    #[inline]
    fn header(&self) -> &Header {
        // SAFETY: every entry starts with an initialized header, and `&self` borrows it.
        unsafe { &*self.at(0) }
    }

    #[inline]
    fn form(&self) -> Form {
        let sizes = self.header().sizes;
        if sizes.units != 0 {
            Form::Compact
        } else if sizes.key_len == Form::Medium as u8 {
            Form::Medium
        } else {
            Form::Wide
        }
    }

    #[inline]
    fn sizes(&self) -> Sizes<usize> {
        // SAFETY: an entry starts with the initialized and aligned header of its form.
        unsafe {
            match self.form() {
                Form::Compact => self.header().sizes.widened(),
                Form::Medium => Sizes::widened((*self.at::<LongHeader<u16>>(0)).sizes),
                Form::Wide => (*self.at::<LongHeader<usize>>(0)).sizes,
            }
        }
    }

    /// Returns the size of the allocation in bytes.
    #[inline]
    pub(super) fn capacity(&self) -> usize {
        self.sizes().units * STEP
    }

    #[inline]
    pub(super) fn shape(&self) -> Shape {
        let sizes = self.sizes();
        Shape {
            form: self.form(),
            expires: self.has_expiry(),
            key_len: sizes.key_len,
            val_len: sizes.val_len,
        }
    }

    /// Returns `true` if the entry can change to the layout `shape` without reallocating. The
    /// allocation must be large enough, and `shape` must use the same header size as the entry does
    /// now.
    #[inline]
    pub(super) fn fits(&self, shape: Shape) -> bool {
        shape.form == self.form() && shape.end() <= self.capacity()
    }

    /// Stores the lengths of `shape` and the expiry. Does not move the key or the value.
    ///
    /// # Safety
    /// `shape` must [fit](Self::fits), and must have been created for `expiry`. The
    /// caller must put the key and the value at their new offsets before the entry is used again.
    #[inline]
    unsafe fn set_shape(&mut self, shape: Shape, expiry: Option<i64>) {
        // SAFETY: the caller guarantees that `shape` fits, so the entry has the header form that
        // `shape` requires and room for the expiry. The `EXPIRES` flag is not an address bit.
        unsafe {
            let (key_len, val_len) = (shape.key_len, shape.val_len);
            match shape.form {
                Form::Compact => {
                    let sizes = &mut (*self.at::<Header>(0)).sizes;
                    (sizes.key_len, sizes.val_len) = (key_len as u8, val_len as u8);
                }
                Form::Medium => {
                    let long = self.at::<LongHeader<u16>>(0);
                    (*long).sizes.key_len = key_len as u16;
                    (*long).sizes.val_len = val_len as u16;
                }
                Form::Wide => {
                    let long = self.at::<LongHeader<usize>>(0);
                    (*long).sizes.key_len = key_len;
                    (*long).sizes.val_len = val_len;
                }
            }
            if let Some(bytes) = expiry.map(i64::to_le_bytes) {
                if shape.form == Form::Compact {
                    self.copy_in(shape.expiry_at(), &bytes[..Shape::COMPACT_EXPIRY]);
                } else {
                    self.copy_in(shape.expiry_at(), &bytes);
                }
            }
            self.set_pointer_bits(EXPIRES, usize::from(shape.expires) * EXPIRES);
        }
    }

    /// Writes `payload` as the entry's value, and records the kind of value in the header. If the
    /// old value is boxed, it is leaked.
    ///
    /// # Safety
    /// The entry's current layout must place the value at `offset`, with a length of
    /// `payload.len()` bytes.
    #[inline]
    unsafe fn write_payload(&mut self, offset: usize, payload: Payload<'_>) {
        // SAFETY: the caller guarantees room for `payload.len()` bytes at `offset`. Each arm writes
        // exactly that many, in the representation that is recorded in the header.
        unsafe {
            (*self.at::<Header>(0)).repr = payload.repr();
            match payload {
                Payload::Bytes(bytes) | Payload::Raw(bytes) | Payload::Packed(_, bytes) => {
                    self.copy_in(offset, bytes);
                }
                Payload::Int(value) => self.at::<i64>(offset).write_unaligned(value),
                Payload::Boxed(value) => self
                    .at::<*mut Value>(offset)
                    .write_unaligned(Box::into_raw(value)),
            }
        }
    }

    /// Copies `bytes` into the entry's allocation at `offset`.
    ///
    /// # Safety
    /// The destination range must be the expiry, the key or the value in the current layout.
    #[inline]
    unsafe fn copy_in(&mut self, offset: usize, bytes: &[u8]) {
        // SAFETY: the destination is in bounds, and `&mut self` rules out an overlap with `bytes`.
        unsafe { ptr::copy_nonoverlapping(bytes.as_ptr(), self.at(offset), bytes.len()) }
    }

    /// Returns the entry's *tag*: 16 bits of the key's hash, which are cached in the unused top
    /// bits of the entry's pointer.
    #[inline]
    pub(crate) fn tag(&self) -> u16 {
        (self.0.addr().get() >> TAG_SHIFT) as u16
    }

    /// Returns the entry's pointer as an integer, which is never zero. The top 16 bits are not part
    /// of the address, but cache 16 bits of the key's hash.
    #[inline]
    pub(crate) fn pointer_bits(&self) -> usize {
        self.0.addr().get()
    }

    /// Caches 16 bits of the key's hash (the *tag*) in the unused top bits of the entry's pointer.
    #[inline]
    pub(crate) fn set_tag(&mut self, tag: u16) {
        // SAFETY: the mask selects only the top 16 bits, which are neither address bits nor the
        // `EXPIRES` flag.
        unsafe { self.set_pointer_bits(usize::MAX << TAG_SHIFT, usize::from(tag) << TAG_SHIFT) }
    }

    /// Sets the bits of the entry's pointer that `mask` selects to those of `bits`.
    ///
    /// # Safety
    /// `mask` must select only flag or hash bits, never address bits. The [`EXPIRES`] flag
    /// determines the offsets of the key and the value, so a caller that changes it must also move
    /// them.
    #[inline]
    unsafe fn set_pointer_bits(&mut self, mask: usize, bits: usize) {
        let change = |address: usize| (address & !mask) | (bits & mask);
        // SAFETY: the address bits are unchanged, and they are not all zero.
        self.0 = unsafe { NonNull::new_unchecked(self.0.as_ptr().map_addr(change)) };
    }

    /// Returns `true` if the entry has a TTL. Does not touch the allocation.
    #[inline]
    pub(crate) fn has_expiry(&self) -> bool {
        self.0.addr().get() & EXPIRES != 0
    }

    /// Returns `true` if the value is a hash with field TTLs. The answer comes from a flag bit in
    /// the entry's pointer, so the allocation is not read. [`Self::update_field_ttl_flag`] keeps
    /// that flag up to date.
    #[inline]
    pub(crate) fn has_field_ttls(&self) -> bool {
        self.0.addr().get() & FIELD_TTLS != 0
    }

    /// Returns `true` if the value is a hash with field TTLs. Also caches the answer in a flag bit
    /// of the entry's pointer, for `has_field_ttls`.
    #[inline]
    pub(crate) fn update_field_ttl_flag(&mut self) -> bool {
        let timed = match self.repr() {
            Repr::PackedTimedHash => true,
            Repr::Boxed => matches!(self.view(), View::Boxed(value) if value.has_field_ttls()),
            _ => false,
        };
        if timed != self.has_field_ttls() {
            // SAFETY: `FIELD_TTLS` is not an address bit. It is not `EXPIRES` either, so the
            // entry's layout does not change.
            unsafe { self.set_pointer_bits(FIELD_TTLS, usize::from(timed) * FIELD_TTLS) };
        }
        timed
    }

    /// Returns the expiry time in milliseconds since the Unix epoch.
    #[inline]
    pub(crate) fn expiry(&self) -> Option<i64> {
        self.has_expiry().then(|| {
            let shape = self.shape();
            // SAFETY: the eight bytes before the key are initialized. They are the expiry, preceded
            // in a compact entry by the end of the header.
            let stored =
                i64::from_le_bytes(unsafe { self.at::<[u8; 8]>(shape.key_at() - 8).read() });
            match shape.form {
                Form::Compact => stored >> (64 - 8 * Shape::COMPACT_EXPIRY),
                Form::Medium | Form::Wide => stored,
            }
        })
    }

    /// Sets or removes the expiry in place, moving the key and the value if necessary.
    ///
    /// # Panics
    /// Panics if the allocation has no room for the expiry.
    pub(super) fn write_expiry(&mut self, expiry: Option<i64>) {
        let old = self.shape();
        let new = Shape::new(old.key_len, old.val_len, expiry);
        assert!(self.fits(new), "entry has no room for an expiry");
        // SAFETY: the old and the new layout both fit the allocation, and the key and the value
        // move to their offsets in the new layout.
        unsafe {
            if old.key_at() != new.key_at() {
                let len = old.key_len + old.val_len;
                ptr::copy::<u8>(self.at(old.key_at()), self.at(new.key_at()), len);
            }
            self.set_shape(new, expiry);
        }
    }

    /// Returns the 24-bit LRU or LFU clock.
    #[inline]
    pub(crate) fn clock(&self) -> u32 {
        let [low, middle, high] = self.header().clock.get();
        u32::from_le_bytes([low, middle, high, 0])
    }

    /// Sets the LRU or LFU clock. Takes a shared reference, because read commands update the clock
    /// too.
    #[inline]
    pub(crate) fn set_clock(&self, clock: u32) {
        let [low, middle, high, _] = clock.to_le_bytes();
        self.header().clock.set([low, middle, high]);
    }

    /// Returns the entry's snapshot mark. Each snapshot has a number, and skips the entries that
    /// are marked with that number. An entry is marked once the snapshot has written it, or if it
    /// was created after the snapshot began.
    #[inline]
    pub(crate) fn mark(&self) -> u8 {
        self.header().mark.get()
    }

    /// Marks the entry with a snapshot's number, so that this snapshot skips the entry. Takes
    /// `&self` because a snapshot has only read access to the entries.
    #[inline]
    pub(crate) fn set_mark(&self, mark: u8) {
        self.header().mark.set(mark);
    }

    #[inline]
    pub(super) fn repr(&self) -> Repr {
        self.header().repr
    }

    #[inline]
    pub(crate) fn key(&self) -> &[u8] {
        let shape = self.shape();
        // SAFETY: the key is in bounds and initialized, and changing it requires `&mut self`.
        unsafe { slice::from_raw_parts(self.at(shape.key_at()), shape.key_len) }
    }

    #[inline]
    pub(crate) fn view(&self) -> View<'_> {
        let shape = self.shape();
        let value = self.at::<u8>(shape.value_at());
        // SAFETY: the value is in bounds and initialized, and changing it requires `&mut self`.
        let bytes = || unsafe { slice::from_raw_parts(value, shape.val_len) };
        let packed = |kind| View::Packed(kind, bytes());
        match self.repr() {
            Repr::Embedded | Repr::Raw => View::Bytes(bytes()),
            // SAFETY: an integer value is eight initialized bytes.
            Repr::Int => View::Int(unsafe { value.cast::<i64>().read_unaligned() }),
            Repr::PackedHash => packed(PackKind::Hash),
            Repr::PackedTimedHash => packed(PackKind::TimedHash),
            Repr::PackedList => packed(PackKind::List),
            Repr::PackedSet => packed(PackKind::Set),
            Repr::PackedInts => packed(PackKind::Ints),
            Repr::PackedZset => packed(PackKind::Zset),
            // SAFETY: a boxed value is a valid pointer to a `Value` that the entry owns. The
            // returned reference borrows `self`, so the `Value` cannot change or be freed
            // meanwhile.
            Repr::Boxed => View::Boxed(unsafe { &*value.cast::<*mut Value>().read_unaligned() }),
        }
    }

    pub(crate) fn boxed_mut(&mut self) -> Option<&mut Value> {
        if self.repr() != Repr::Boxed {
            return None;
        }
        let value = self.at::<*mut Value>(self.shape().value_at());
        // SAFETY: a boxed value is a valid pointer to a `Value` that the entry owns. The returned
        // reference borrows `self` mutably, so it is unique.
        Some(unsafe { &mut *value.read_unaligned() })
    }

    /// Takes a boxed value out of the entry, and leaves the integer 0 as a placeholder. Returns
    /// `None` if the value is not boxed.
    pub(crate) fn take_boxed(&mut self) -> Option<Box<Value>> {
        if self.repr() != Repr::Boxed {
            return None;
        }
        let offset = self.shape().value_at();
        // SAFETY: the value is a pointer from `Box::into_raw`. Overwriting it with an integer of
        // the same length gives up the entry's ownership.
        unsafe {
            let boxed = self.at::<*mut Value>(offset).read_unaligned();
            self.write_payload(offset, Payload::Int(0));
            Some(Box::from_raw(boxed))
        }
    }

    /// Replaces the value and the expiry in place. If the old value is boxed, the caller must first
    /// remove it with [`Self::take_boxed`], or it leaks.
    ///
    /// # Panics
    /// Panics if the new value and expiry do not [fit](Self::fits) the entry's allocation.
    #[inline]
    pub(super) fn overwrite(&mut self, payload: Payload<'_>, expiry: Option<i64>) {
        let old = self.shape();
        let new = Shape::new(old.key_len, payload.len(), expiry);
        assert!(self.fits(new), "entry has no room for the value");
        // SAFETY: the old and the new layout both fit the allocation. The key moves to its offset
        // in the new layout, and the payload initializes the whole value.
        unsafe {
            if old.key_at() != new.key_at() {
                ptr::copy::<u8>(self.at(old.key_at()), self.at(new.key_at()), old.key_len);
            }
            self.set_shape(new, expiry);
            self.write_payload(new.value_at(), payload);
        }
    }

    /// Overwrites an integer value in place. Returns `false` if the value is not an integer.
    pub(crate) fn overwrite_int(&mut self, value: i64) -> bool {
        let is_int = self.repr() == Repr::Int;
        if is_int {
            // SAFETY: the old value is an integer too, so the length is the same.
            unsafe { self.write_payload(self.shape().value_at(), Payload::Int(value)) };
        }
        is_int
    }

    /// Truncates or zero-extends the value to `len` bytes, and returns it for editing. An `embstr`
    /// string becomes `raw`.
    ///
    /// # Panics
    /// Panics if the value is an integer or boxed, or if the resulting shape does not
    /// [fit](Self::fits).
    pub(super) fn resize_value(&mut self, len: usize) -> &mut [u8] {
        let (old, repr, expiry) = (self.shape(), self.repr(), self.expiry());
        let new = Shape::new(old.key_len, len, expiry);
        assert!(
            repr != Repr::Int && repr != Repr::Boxed,
            "value is not bytes"
        );
        // Check `len` on its own first, because a huge length would overflow in `fits`.
        let fits = len <= self.capacity() && self.fits(new);
        assert!(fits, "entry has no room for the value");
        let value = self.at::<u8>(new.value_at());
        // SAFETY: the new layout fits the allocation, the key and the value keep their offsets, and
        // the added bytes are zeroed. The value is neither an integer nor a pointer, so any bytes
        // are valid for it, and `&mut self` borrows them.
        unsafe {
            if len > old.val_len {
                value.add(old.val_len).write_bytes(0, len - old.val_len);
            }
            self.set_shape(new, expiry);
            if repr == Repr::Embedded {
                (*self.at::<Header>(0)).repr = Repr::Raw;
            }
            slice::from_raw_parts_mut(value, len)
        }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        drop(self.take_boxed());
        let layout = Self::layout(self.sizes().units);
        // SAFETY: `allocate` used this layout, and the entry is not used again.
        unsafe { dealloc(self.base(), layout) }
    }
}

/// An immutable copy of a string, allocated with the alignment of an entry.
pub(crate) struct Block {
    words: Box<[MaybeUninit<u32>]>,
    len: usize,
}

const _: () = assert!(align_of::<u32>() == ALIGN && size_of::<u32>() == STEP);

impl Block {
    pub(crate) fn copy_of(bytes: &[u8]) -> Self {
        let len = bytes.len();
        let mut words = Box::new_uninit_slice(len.div_ceil(STEP));
        // SAFETY: the new allocation has at least `len` bytes.
        unsafe { ptr::copy_nonoverlapping(bytes.as_ptr(), words.as_mut_ptr().cast(), len) };
        Self { words, len }
    }
}

impl AsRef<[u8]> for Block {
    fn as_ref(&self) -> &[u8] {
        // SAFETY: `copy_of` has initialized these bytes.
        unsafe { slice::from_raw_parts(self.words.as_ptr().cast(), self.len) }
    }
}
