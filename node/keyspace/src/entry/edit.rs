//! Safe creation and modification of entries, built on `raw.rs`. Overwriting a value with one of a
//! similar size reuses the allocation.

use super::{EMBSTR_MAX, Entry, INLINE_RAW_MAX, PACK_MAX, Payload, Repr, Shape, View};
use crate::defrag::Mover;
use crate::encodings::string::Text;
use crate::options::Options;
use crate::value::{Kind, Value};

impl Entry {
    /// Creates an entry, which is a single allocation unless the value is boxed.
    pub(crate) fn new(key: &[u8], payload: Payload<'_>, expiry: Option<i64>) -> Self {
        Self::allocate(key, payload.fitted(), expiry, 0)
    }

    /// Creates an entry for `value`. A small collection in a compact encoding is stored inside the
    /// entry's allocation, and any other value is boxed.
    pub(crate) fn of_value(key: &[u8], value: Value, expiry: Option<i64>) -> Self {
        match value.packed() {
            Some((kind, bytes)) if bytes.len() <= PACK_MAX => {
                Self::new(key, Payload::Packed(kind, bytes), expiry)
            }
            _ => Self::new(key, Payload::Boxed(Box::new(value)), expiry),
        }
    }

    /// Replaces the value and the expiry, in place if possible. Returns the old value if it was
    /// boxed, so that the caller can free it lazily.
    pub(crate) fn replace(
        &mut self,
        payload: Payload<'_>,
        expiry: Option<i64>,
    ) -> Option<Box<Value>> {
        let old = self.take_boxed();
        let payload = payload.fitted();
        let shape = Shape::new(self.shape().key_len, payload.len(), expiry);
        let is_collection = matches!(payload, Payload::Packed(..));
        if self.can_reuse_for(shape, is_collection) {
            self.overwrite(payload, expiry);
        } else {
            let spare = if is_collection {
                room_to_grow(shape)
            } else {
                0
            };
            let new = Self::allocate(self.key(), payload, expiry, spare);
            self.replace_with(new);
        }
        old
    }

    /// Returns `true` if this entry's allocation should be reused for the new layout `shape`. A
    /// collection, whose size changes often, may leave about half of the allocation empty. Any
    /// other value may leave little more than a new allocation would.
    #[inline]
    pub(super) fn can_reuse_for(&self, shape: Shape, is_collection: bool) -> bool {
        let unused_max = if is_collection {
            shape.end() + 64
        } else {
            shape.end() / 64 + 9
        };
        self.fits(shape) && self.capacity() - shape.end() <= unused_max
    }

    /// Replaces this entry with `new`, which has the same key. Keeps the old entry's metadata: the
    /// cached bits of the key's hash, the LRU or LFU clock, and the mark that makes a snapshot skip
    /// the entry.
    pub(super) fn replace_with(&mut self, mut new: Self) {
        new.set_tag(self.tag());
        new.set_clock(self.clock());
        new.set_mark(self.mark());
        *self = new;
    }

    pub(crate) fn set_expiry(&mut self, expiry: Option<i64>) {
        let old = self.shape();
        if self.fits(Shape::new(old.key_len, old.val_len, expiry)) {
            self.write_expiry(expiry);
        } else {
            self.reallocate(expiry, 0);
        }
    }

    /// Moves the key and the value to a new allocation, which has `spare` unused bytes.
    fn reallocate(&mut self, expiry: Option<i64>, spare: usize) {
        let boxed = self.take_boxed();
        let payload = match boxed {
            Some(value) => Payload::Boxed(value),
            None => self.inline_payload(),
        };
        let new = Self::allocate(self.key(), payload, expiry, spare);
        self.replace_with(new);
    }

    /// Moves the entry and the box of its value, but not the allocations that the value owns.
    pub(crate) fn defragment(&mut self, mover: &mut Mover<'_>) {
        if mover.should_move(self.base(), self.capacity()) {
            // Keep the capacity, so that the memory usage stays the same.
            self.reallocate(self.expiry(), self.capacity() - self.shape().end());
            self.update_field_ttl_flag();
        }
        if let Some(value) = self.take_boxed() {
            self.overwrite(Payload::Boxed(mover.owned(value)), self.expiry());
        }
    }

    /// Writes `data` into a string value at offset `at`. A string shorter than `new_len` bytes is
    /// first padded with zeros to that length. The encoding becomes `raw`.
    ///
    /// `at + data.len()` must not exceed `new_len`.
    pub(crate) fn edit_string(&mut self, new_len: usize, at: usize, data: &[u8]) {
        if let Some(Value::String(text)) = self.boxed_mut() {
            return text.edit(|text| edit_vec(text, new_len, at, data));
        }
        let old = self.shape();
        let new_len = if self.repr() == Repr::Int {
            new_len
        } else {
            new_len.max(old.val_len)
        };
        let shape = Shape::new(old.key_len, new_len, self.expiry());
        if self.repr() != Repr::Int && self.fits(shape) {
            self.resize_value(new_len)[at..][..data.len()].copy_from_slice(data);
            return;
        }
        let mut text = Vec::with_capacity(new_len);
        self.view().append_text(&mut text);
        edit_vec(&mut text, new_len, at, data);
        let expiry = self.expiry();
        let new = if text.len() <= INLINE_RAW_MAX {
            // A string that is appended to once is likely to be appended to again, so double the
            // capacity, up to the length at which it would be boxed.
            let spare = text.len().min(INLINE_RAW_MAX - text.len());
            Self::allocate(self.key(), Payload::Raw(&text), expiry, spare)
        } else {
            Self::new(
                self.key(),
                Payload::Boxed(Box::new(Value::String(text.into()))),
                expiry,
            )
        };
        self.replace_with(new);
    }

    /// Returns an entry with the same value, expiry time and LRU or LFU clock under a new key.
    pub(crate) fn rekeyed(mut self, key: &[u8]) -> Self {
        // A copy that is built with `APPEND` and then renamed must fit wherever the original does.
        if let Some(Value::String(Text::Own(text))) = self.boxed_mut() {
            text.shrink_to_fit();
        }
        let expiry = self.expiry();
        let payload = match self.take_boxed() {
            Some(value) => Payload::Boxed(value),
            None => self.inline_payload(),
        };
        let new = Self::new(key, payload, expiry);
        new.set_clock(self.clock());
        new
    }

    pub(crate) fn kind(&self) -> Kind {
        match self.view() {
            View::Bytes(_) | View::Int(_) => Kind::String,
            View::Packed(kind, _) => kind.kind(),
            View::Boxed(value) => value.kind(),
        }
    }

    /// Returns the name that `TYPE` reports.
    pub(crate) fn type_name(&self) -> &'static str {
        match self.view() {
            View::Boxed(Value::Module(value)) => value.type_name(),
            _ => self.kind().name(),
        }
    }

    /// Returns the name that `OBJECT ENCODING` reports.
    pub(crate) fn encoding(&self, options: &Options) -> &'static str {
        match (self.repr(), self.view()) {
            (Repr::Embedded, _) => "embstr",
            (Repr::Int, _) => "int",
            (_, View::Packed(kind, _)) => kind.encoding(options),
            (_, View::Boxed(value)) => value.encoding(options),
            _ => "raw",
        }
    }

    /// Returns the memory usage in bytes, including a boxed value.
    pub(crate) fn memory(&self) -> usize {
        let boxed = match self.view() {
            View::Boxed(value) => size_of::<Value>() + value.heap_bytes(),
            View::Bytes(_) | View::Int(_) | View::Packed(..) => 0,
        };
        self.capacity() + boxed
    }

    /// Returns a deep copy under another key.
    pub(crate) fn copied(&self, key: &[u8]) -> Self {
        let payload = match self.view() {
            View::Boxed(value) => Payload::Boxed(Box::new(value.clone())),
            _ => self.inline_payload(),
        };
        Self::new(key, payload, self.expiry())
    }

    /// Returns the value as a [`Payload`], from which another entry can be created. The value must
    /// be stored inside the entry. A boxed value yields an empty string instead.
    fn inline_payload(&self) -> Payload<'_> {
        match self.view() {
            View::Int(value) => Payload::Int(value),
            View::Bytes(bytes) if self.repr() == Repr::Raw && bytes.len() <= EMBSTR_MAX => {
                Payload::Raw(bytes)
            }
            View::Bytes(bytes) => Payload::Bytes(bytes),
            View::Packed(kind, bytes) => Payload::Packed(kind, bytes),
            View::Boxed(_) => Payload::Bytes(&[]),
        }
    }

    /// Calls `change` to modify the value, and returns the result of `change`. Returns `None`
    /// without calling `change` if the value is a string that is stored inside the entry.
    ///
    /// A small collection that is stored inside the entry is edited in `scratch`, a reusable
    /// buffer. The edited collection is copied back into the entry if it fits, and is boxed
    /// otherwise.
    pub(crate) fn update_value<R>(
        &mut self,
        scratch: &mut Vec<u8>,
        change: impl FnOnce(&mut Value) -> R,
    ) -> Option<R> {
        let View::Packed(kind, bytes) = self.view() else {
            let value = self.boxed_mut()?;
            let result = change(value);
            self.try_inline();
            return Some(result);
        };
        let mut copy = core::mem::take(scratch);
        copy.clear();
        copy.extend_from_slice(bytes);
        let mut value = Value::from_packed(kind, copy);
        let result = change(&mut value);
        let expiry = self.expiry();
        if let Some((kind, bytes)) = value.packed() {
            self.replace(Payload::Packed(kind, bytes), expiry);
            *scratch = value.into_buffer();
        } else {
            self.replace(Payload::Boxed(Box::new(value)), expiry);
        }
        Some(result)
    }

    /// Moves a collection from its own allocation back into the entry, if it has shrunk to half of
    /// `PACK_MAX` bytes. Moving at `PACK_MAX` itself would make a collection near that size move in
    /// and out repeatedly.
    fn try_inline(&mut self) {
        let packed = self.boxed_mut().and_then(|value| value.packed());
        if packed.is_none_or(|(_, bytes)| bytes.len() > PACK_MAX / 2) {
            return;
        }
        let expiry = self.expiry();
        if let Some(value) = self.take_boxed()
            && let Some((kind, bytes)) = value.packed()
        {
            self.replace(Payload::Packed(kind, bytes), expiry);
        }
    }

    /// Returns the string value without allocating, or `None` for a collection.
    pub(crate) fn string<'a>(&'a self, digits: &'a mut itoa::Buffer) -> Option<&'a [u8]> {
        match self.view() {
            View::Bytes(bytes) => Some(bytes),
            View::Boxed(Value::String(text)) => Some(text),
            View::Int(value) => Some(digits.format(value).as_bytes()),
            View::Packed(..) | View::Boxed(_) => None,
        }
    }
}

/// Returns the spare bytes for a collection that has outgrown its entry. They round the size up to
/// one of eight steps per power of two, so that not every new element causes a reallocation.
pub(super) fn room_to_grow(shape: Shape) -> usize {
    let step = (shape.end().next_power_of_two() / 16).max(16);
    shape.end().wrapping_neg() & (step - 1)
}

/// Zero-extends `text` to `new_len` bytes if it is shorter, and copies `data` to offset `at`.
fn edit_vec(text: &mut Vec<u8>, new_len: usize, at: usize, data: &[u8]) {
    /// The capacity from which a string no longer doubles. Unused capacity counts toward the memory
    /// limits, and the allocator releases the old pages at once after a step of an eighth.
    const DOUBLING_MAX: usize = 512 * 1024;
    let capacity = text.capacity();
    if new_len > capacity && capacity >= DOUBLING_MAX {
        let step = (capacity / 8).min(1 << 20).max(capacity / 64);
        text.reserve_exact(new_len.max(capacity + step) - text.len());
    }
    if new_len > text.len() {
        text.resize(new_len, 0);
    }
    text[at..][..data.len()].copy_from_slice(data);
}

/// Makes a deep copy, including the cached bits of the key's hash. A cloned hash table needs those
/// bits to find the copy.
impl Clone for Entry {
    fn clone(&self) -> Self {
        let mut copy = self.copied(self.key());
        copy.set_tag(self.tag());
        copy.set_clock(self.clock());
        copy
    }
}
