//! The value types of extensions, and their storage in the keyspace.

use core::any::{Any, TypeId};
use core::fmt::Debug;

use shoal_rdb::{
    ModuleName, ModuleParts, ModuleReader, ModuleValue, ModuleWriter, Value as RdbValue,
    ValueWriter, Writer,
};
use shoal_resp::Args;

use super::error::Error;
use super::large::{Defrag, PartialValue, TextLoader};
use crate::defrag::{Mover, ValueCursor};
use crate::digest::Digest;
use crate::effects::Effects;
use crate::encodings::commands::Commands;
use crate::encodings::context::EditContext;
use crate::encodings::data_type::DataType;
use crate::encodings::transfer::{Source, TransferCursor};
use crate::entry::{Entry, View};
use crate::lazy_free::{LazyFree, LazyFreeQueue};
use crate::options::Options;
use crate::rdb::dump_uncompressed;
use crate::value::Value;

/// The highest encoding version that an RDB file can store.
const VERSION_MAX: u16 = 1023;
/// Memory usage in bytes above which a deleted value is freed lazily.
const LARGE: usize = 64 * 1024;
/// Memory usage in bytes above which a value is saved and sent in parts.
const DIVISIBLE: usize = 2 << 20;

/// A type of value that an extension stores at a key. It is saved as a Redis module type.
///
/// `COPY` clones a value. A value must not change through a shared reference, because the host
/// would not notice the change.
pub trait ValueType: Clone + Debug + Send + Sync + 'static {
    /// The name in stored data and in the reply to `TYPE`: exactly nine characters from `A-Z`,
    /// `a-z`, `0-9`, `-` and `_`.
    const NAME: &str;
    /// The version of the encoding that [`save`](Self::save) writes, from 0 to 1023.
    const VERSION: u16;

    /// Writes the value to a snapshot or a `DUMP` payload. Equal values must be written
    /// identically, because migrations and `DEBUG DIGEST` compare the results.
    fn save(&self, out: &mut ModuleWriter<'_>);

    /// Reads a value that was saved with the encoding `version`. It must accept every value that
    /// commands can build.
    ///
    /// # Errors
    /// Must fail for an unknown version and for invalid input, which any client can send with
    /// `RESTORE`. The host also refuses a value whose items were not all read.
    fn load(input: &mut ModuleReader, version: u16) -> Result<Self, Error>;

    /// Returns the bytes that the value has allocated, for `maxmemory` and `MEMORY USAGE`. The
    /// result must change only when the value does. Every write calls this method, so it should
    /// take constant time.
    fn heap_bytes(&self) -> usize;

    /// Writes the next part of what [`save`](Self::save) writes, and returns whether parts remain.
    /// A snapshot writes a value above 2 MiB this way, and serves clients between the parts.
    ///
    /// `position` is empty at first, and is the method's own. The value does not change between the
    /// parts. A part should have about 64 KiB; see [`ModuleWriter::begin_string`]. The host may
    /// traverse the value twice, and each traversal must have the same parts.
    fn save_part(&self, position: &mut Vec<usize>, out: &mut ModuleWriter<'_>) -> bool {
        let _ = position;
        self.save(out);
        false
    }

    /// Passes to `send` the next commands that rebuild the value at `key`, which does not exist at
    /// first. Returns whether commands remain. A slot migration and an AOF without a preamble use
    /// this for a value above 2 MiB. `position` is as in [`save_part`](Self::save_part).
    ///
    /// If the first call sends nothing, as by default, the host sends the value with `RESTORE`.
    fn rebuild_part(
        &self,
        key: &[u8],
        position: &mut Vec<usize>,
        send: &mut dyn FnMut(&[&[u8]]),
    ) -> bool {
        let _ = (key, position, send);
        false
    }

    /// Returns a loader that replaces [`load`](Self::load) for a large value, if the encoding
    /// `version` is a single string that can be parsed while it arrives.
    ///
    /// A type that keeps its strings as they are needs none: a long string from a snapshot has its
    /// own allocation, which `Vec::from` takes without a copy.
    #[must_use]
    fn text_loader(version: u16) -> Option<Box<dyn TextLoader<Self>>> {
        let _ = version;
        None
    }

    /// Passes the next allocations of the value to `defrag`, and returns whether more remain.
    ///
    /// `position` is empty at first, and is the method's own. The value may change between two
    /// calls, so a position may be out of range. [`heap_bytes`](Self::heap_bytes) must not change.
    fn defragment(&mut self, position: &mut Vec<usize>, defrag: &mut Defrag<'_, '_>) -> bool {
        let _ = (position, defrag);
        false
    }
}

/// A placeholder that needs no allocation.
#[derive(Clone, Debug)]
struct Vacant;

impl ValueType for Vacant {
    const NAME: &str = "---------";
    const VERSION: u16 = 0;

    fn save(&self, _: &mut ModuleWriter<'_>) {}

    fn load(_: &mut ModuleReader, _: u16) -> Result<Self, Error> {
        Ok(Self)
    }

    fn heap_bytes(&self) -> usize {
        0
    }
}

/// The methods of [`ValueType`] as an object-safe trait.
trait AnyValue: Any + Debug + Send + Sync {
    fn type_name(&self) -> &'static str;
    fn write(&self, out: ValueWriter<'_>);
    fn memory(&self) -> usize;
    fn duplicate(&self) -> ModuleBox;
    fn begin_parts(&self, out: ValueWriter<'_>) -> ModuleParts;
    fn write_part(&self, parts: &mut ModuleParts, writer: &mut Writer) -> bool;
    fn send_part(&self, position: &mut Vec<usize>, out: &mut Commands<'_>) -> bool;
    fn relocate(self: Box<Self>, mover: &mut Mover<'_>) -> ModuleBox;
    fn move_parts(&mut self, position: &mut Vec<usize>, mover: &mut Mover<'_>) -> bool;
}

impl<T: ValueType> AnyValue for T {
    fn type_name(&self) -> &'static str {
        T::NAME
    }

    fn write(&self, out: ValueWriter<'_>) {
        out.module(const { name_of::<T>() }, T::VERSION, |out| self.save(out));
    }

    fn memory(&self) -> usize {
        size_of::<T>() + self.heap_bytes()
    }

    fn duplicate(&self) -> ModuleBox {
        ModuleBox::new(self.clone())
    }

    fn begin_parts(&self, out: ValueWriter<'_>) -> ModuleParts {
        out.module_in_parts(const { name_of::<T>() }, T::VERSION)
    }

    fn write_part(&self, parts: &mut ModuleParts, writer: &mut Writer) -> bool {
        parts.write_next(writer, |position, out| self.save_part(position, out))
    }

    fn send_part(&self, position: &mut Vec<usize>, out: &mut Commands<'_>) -> bool {
        self.rebuild_part(out.key, position, &mut |args| out.command(args))
    }

    fn relocate(self: Box<Self>, mover: &mut Mover<'_>) -> ModuleBox {
        ModuleBox(mover.owned::<T>(self))
    }

    fn move_parts(&mut self, position: &mut Vec<usize>, mover: &mut Mover<'_>) -> bool {
        self.defragment(position, &mut Defrag(mover))
    }
}

/// Returns the name of `T`. Called only at compile time, where a panic is an error.
const fn name_of<T: ValueType>() -> ModuleName {
    assert!(
        T::VERSION <= VERSION_MAX,
        "the version of a value type is at most 1023"
    );
    ModuleName::new(T::NAME).expect("the name of a value type has nine letters, digits, - or _")
}

/// The function that loads the values of one type.
#[derive(Debug)]
pub struct Loader {
    pub(super) name: ModuleName,
    type_id: fn() -> TypeId,
    load: fn(&mut ModuleReader, u16) -> Result<ModuleBox, Error>,
    pub(super) begin: fn(u16) -> Option<PartialValue>,
}

impl Loader {
    /// Returns the loader of `T`.
    #[must_use]
    pub const fn of<T: ValueType>() -> Self {
        Self {
            name: name_of::<T>(),
            type_id: TypeId::of::<T>,
            load: |input, version| T::load(input, version).map(ModuleBox::new),
            begin: |version| T::text_loader(version).map(PartialValue::new),
        }
    }

    pub(super) fn is_for(&self, value: &ModuleBox) -> bool {
        (self.type_id)() == value.as_any().type_id()
    }

    pub(super) fn load(&self, value: ModuleValue) -> Result<ModuleBox, Error> {
        let version = value.version();
        let mut input = value.into_reader();
        let loaded = (self.load)(&mut input, version)?;
        check_all_read(&input).map(|()| loaded)
    }
}

pub(super) fn check_all_read(input: &ModuleReader) -> Result<(), Error> {
    let excess = Error::from_static("the value has more items than its type reads");
    input.is_empty().then_some(()).ok_or(excess)
}

/// A value of any extension's type.
#[derive(Debug)]
pub(crate) struct ModuleBox(Box<dyn AnyValue>);

impl ModuleBox {
    pub(super) fn new(value: impl ValueType) -> Self {
        Self(Box::new(value))
    }

    /// Returns the value of `entry`, unless it has a built-in type.
    pub(crate) fn of(entry: &Entry) -> Option<&Self> {
        match entry.view() {
            View::Boxed(Value::Module(value)) => Some(value),
            _ => None,
        }
    }

    /// Returns the value of `entry` if it is large enough to be saved and sent in parts.
    pub(crate) fn divisible(entry: &Entry) -> Option<&Self> {
        Self::of(entry).filter(|value| value.0.memory() > DIVISIBLE)
    }

    pub(crate) fn begin_parts(&self, out: ValueWriter<'_>) -> ModuleParts {
        self.0.begin_parts(out)
    }

    /// Writes the next part in RDB encoding. Returns whether parts remain.
    pub(crate) fn write_part(&self, parts: &mut ModuleParts, writer: &mut Writer) -> bool {
        self.0.write_part(parts, writer)
    }

    /// Propagates `entry` as `RESTORE` instead of the running command, unless it has a built-in type.
    pub(crate) fn replicate(entry: &Entry, effects: &mut Effects) {
        if effects.enabled && Self::of(entry).is_some() {
            let (mut digits, payload) = (itoa::Buffer::new(), dump_uncompressed(entry));
            let expiry = digits.format(entry.expiry().unwrap_or(0)).as_bytes();
            effects.instead(&[
                b"RESTORE",
                entry.key(),
                expiry,
                &payload,
                b"REPLACE",
                b"ABSTTL",
            ]);
        }
    }

    /// Returns the saved form of the value of `entry`.
    pub(crate) fn payload(entry: &Entry) -> Vec<u8> {
        dump_uncompressed(entry)
    }

    /// Returns whether `entry` holds a module value that takes more than `len_max` bytes when saved.
    pub(crate) fn exceeds(entry: &Entry, len_max: usize) -> bool {
        // Only a value that is nearly that large in memory is worth serializing.
        Self::of(entry).is_some_and(|value| value.0.memory() > len_max / 4)
            && dump_uncompressed(entry).len() > len_max
    }

    pub(crate) fn type_name(&self) -> &'static str {
        self.0.type_name()
    }

    pub(super) fn as_any(&self) -> &dyn Any {
        &*self.0
    }

    pub(super) fn as_any_mut(&mut self) -> &mut dyn Any {
        &mut *self.0
    }
}

impl Clone for ModuleBox {
    fn clone(&self) -> Self {
        self.0.duplicate()
    }
}

impl DataType for ModuleBox {
    /// Replaced by the name of the value's own type; see `Entry::type_name`.
    const NAME: &str = "module";
    const NUMBER: u32 = 5;

    type Cursor = RebuildCursor;

    fn encoding(&self, _: &Options) -> &'static str {
        "raw"
    }

    fn is_empty(&self) -> bool {
        false
    }

    fn heap_bytes(&self) -> usize {
        self.0.memory()
    }

    fn defragment(&mut self, cursor: &mut ValueCursor, mover: &mut Mover<'_>) -> bool {
        *self = core::mem::replace(self, Self::new(Vacant))
            .0
            .relocate(mover);
        !self.0.move_parts(&mut cursor.position, mover)
    }

    /// A module value has only one part.
    fn load(&mut self, _: RdbValue, _: EditContext<'_>) -> bool {
        false
    }

    fn save(entry: &Entry, out: ValueWriter<'_>) {
        if let Some(value) = Self::of(entry) {
            value.0.write(out);
        }
    }

    fn write_commands(entry: &Entry, out: &mut Commands<'_>) {
        let payload = dump_uncompressed(entry);
        out.command(&[b"RESTORE", out.key, b"0", &payload, b"REPLACE"]);
    }

    fn digest(entry: &Entry, _: &Options, digest: &mut Digest) {
        digest.mix(&dump_uncompressed(entry));
    }

    fn is_large(&self) -> bool {
        self.0.memory() > LARGE
    }

    fn free_lazily(self, bytes: usize, queue: &mut LazyFreeQueue) {
        queue.enqueue_if_large(Some(self), bytes);
    }
}

/// Frees a value in one step, because only its extension knows its parts.
impl LazyFree for Option<ModuleBox> {
    fn free_some(&mut self, budget: usize) -> usize {
        let cost = self.free_cost();
        *self = None;
        budget.saturating_sub(cost)
    }

    /// Counts one element per KiB.
    fn free_cost(&self) -> usize {
        self.as_ref().map_or(0, |value| value.0.memory() / 1024)
    }
}

/// The progress of the commands that rebuild a value. A write makes a slot export start again.
#[derive(Debug, Default)]
pub(crate) struct RebuildCursor {
    position: Vec<usize>,
    has_begun: bool,
}

impl RebuildCursor {
    /// Sends the next commands for `entry`. Returns whether more remain.
    pub(crate) fn send_next(&mut self, entry: &Entry, out: &mut Commands<'_>) -> bool {
        let (value, before) = (ModuleBox::divisible(entry), out.size());
        let has_more = value.is_some_and(|it| it.0.send_part(&mut self.position, out));
        if !core::mem::replace(&mut self.has_begun, true) && out.size() == before {
            entry.write_commands(out);
            return false;
        }
        has_more
    }
}

impl TransferCursor for RebuildCursor {
    fn send_piece(&mut self, source: Source<'_>, _: usize, out: &mut Commands<'_>) -> bool {
        source.entry.is_some_and(|entry| self.send_next(entry, out))
    }

    fn patch(&mut self, _: &str, _: Args<'_>, _: Source<'_>, _: &mut Commands<'_>) -> Option<()> {
        None
    }
}
