//! The interface between the keyspace and a data type.

use shoal_rdb::{Value as RdbValue, ValueWriter};

use super::commands::Commands;
use super::context::EditContext;
use super::parts::LargeValue;
use super::transfer::TransferCursor;
use crate::blocking::Awaited;
use crate::defrag::{Mover, ValueCursor};
use crate::digest::Digest;
use crate::entry::{Entry, PackKind};
use crate::lazy_free::LazyFreeQueue;
use crate::options::Options;

/// The operations that the keyspace performs on a value of any type.
///
/// The methods with a `self` parameter apply to a [`Value`](crate::value::Value). The others take
/// an entry that holds this type, because they must also read a value that is stored inline. The
/// defaults suit a type that is never stored inline, and is freed and serialized in one step.
pub(crate) trait DataType {
    /// The name that `TYPE` reports.
    const NAME: &str;
    /// The number that Redis uses internally for the type. `DEBUG DIGEST` includes it.
    const NUMBER: u32;
    /// The kind of blocked command that a value of this type can unblock.
    const AWAITED: Option<Awaited> = None;
    /// Whether `MIGRATE` can send a large value in chunks.
    const CHUNKED: bool = false;

    /// The position of a slot export within a value.
    type Cursor: TransferCursor + Default;

    /// Returns the name that `OBJECT ENCODING` reports for a value that is not
    /// [packed](Self::packed).
    fn encoding(&self, options: &Options) -> &'static str;

    /// Returns `true` if the value is a collection without elements, whose key must be deleted.
    fn is_empty(&self) -> bool;

    /// Returns the size of the value's allocations in bytes. Every write calls this method, so it
    /// must take constant time.
    fn heap_bytes(&self) -> usize;

    /// Moves the value's allocations from `at` onward. Returns `false` if the budget ran out first.
    fn defragment(&mut self, at: &mut ValueCursor, mover: &mut Mover<'_>) -> bool;

    /// Adds the elements in `part` to the value. The RDB reader delivers a large value in several
    /// parts, and this method is called for each.
    ///
    /// Returns `false` if the part has the wrong type or contains a duplicate element. The reader
    /// has validated each part, but cannot detect duplicates across parts.
    fn load(&mut self, part: RdbValue, context: EditContext<'_>) -> bool;

    /// Writes the value in RDB encoding.
    fn save(entry: &Entry, out: ValueWriter<'_>);

    /// Writes the commands that recreate the value in an AOF, without the key's TTL.
    fn write_commands(entry: &Entry, out: &mut Commands<'_>);

    /// Adds the contents of the value to `digest`, independently of the encoding.
    fn digest(entry: &Entry, options: &Options, digest: &mut Digest);

    /// Returns the encoding and the serialized elements of a small collection, which can be stored
    /// inside an entry. Returns `None` for all other values.
    fn packed(&self) -> Option<(PackKind, &[u8])> {
        None
    }

    /// Returns the element buffer of a [packed](Self::packed) collection, so that its allocation
    /// can be reused. Returns an empty vector for other values.
    fn into_buffer(self) -> Vec<u8>
    where
        Self: Sized,
    {
        Vec::new()
    }

    /// Returns the value if its encoding can be serialized in parts.
    fn in_parts(&self) -> Option<&dyn LargeValue> {
        None
    }

    /// Returns `true` if the value is large enough to be freed incrementally.
    fn is_large(&self) -> bool {
        false
    }

    /// Frees a small value immediately, and queues a large one. `bytes` is its memory usage.
    fn free_lazily(self, _bytes: usize, _queue: &mut LazyFreeQueue)
    where
        Self: Sized,
    {
    }

    /// Prefetches the next link in the pointer chain to the element with the given hash. Each step
    /// reads the memory that the previous step prefetched. Returns `true` if steps remain.
    /// Not called for a [packed](Self::packed) collection.
    fn prefetch(&self, _element: u64, _step: usize) -> bool {
        false
    }
}
