//! Splits large collections into parts, so that they can be serialized incrementally.
//!
//! A *part* is one element of a hash, set or sorted set, or one node of a list or stream. A *step*
//! writes a few parts, and returns the cursor of the next step, or `None` after the last.

use core::fmt::Debug;

use shoal_rdb::{CollectionWriter, ValueWriter, Writer, dump as payload};

use super::commands::Commands;
use crate::entry::{Entry, View};
use crate::rdb::PORTABLE_VERSION;
use crate::table::{END, Table};

/// Memory usage in bytes above which a value is written in parts.
const LARGE: usize = 32 * 1024;

/// The position of the next part of a large value. The first part is at 0, and each type defines
/// the other positions. A cursor is valid only while the collection is unchanged.
pub(crate) type PartCursor = u128;

/// A collection that can be serialized in steps.
pub(crate) trait LargeValue: Debug {
    /// Writes the RDB header of the value.
    fn begin_rdb(&self, out: ValueWriter<'_>);

    /// Performs a step in RDB encoding. Nothing else may be written to `out` between the steps.
    fn save_step(&self, at: PartCursor, out: &mut Writer) -> Option<PartCursor>;

    /// Prepares to write the value to an AOF.
    fn begin_aof(&self, out: &mut Commands<'_>);

    /// Performs a step as commands, or as the arguments of a variadic command.
    fn write_step(&self, at: PartCursor, out: &mut Commands<'_>) -> Option<PartCursor>;

    /// Returns the `DUMP` payload of the first parts, and the cursor of the remaining ones. Returns
    /// `None` if the type is not [chunked](super::data_type::DataType::CHUNKED).
    fn first_chunk(&self) -> Option<(Vec<u8>, Option<PartCursor>)>;

    /// Returns the command that appends a later chunk, or `None` if the type is not chunked.
    fn chunk_command(&self) -> Option<&'static [u8]>;
}

/// Returns the value of `entry` if it is a collection that is large enough to be written in parts.
pub(crate) fn large_value(entry: &Entry) -> Option<&dyn LargeValue> {
    let View::Boxed(value) = entry.view() else {
        return None;
    };
    value.in_parts().filter(|_| value.heap_bytes() > LARGE)
}

/// A [`LargeValue`] that is a plain sequence of parts, which one variadic command can add.
pub(super) trait Parts: Debug {
    /// The command that adds parts.
    const COMMAND: &[u8];

    type Part<'a>
    where
        Self: 'a;

    fn part_count(&self) -> usize;

    /// Calls `emit` for the parts of the step at `at`.
    fn step<'a>(&'a self, at: PartCursor, emit: impl FnMut(Self::Part<'a>)) -> Option<PartCursor>;

    /// Writes the RDB header for `count` parts.
    fn header<'w>(&self, count: usize, out: ValueWriter<'w>) -> CollectionWriter<'w>;

    fn save_part(&self, part: Self::Part<'_>, out: &mut CollectionWriter<'_>);

    /// [Plans](Commands::plan) the commands for all parts.
    fn plan(&self, out: &mut Commands<'_>);

    fn write_part(part: Self::Part<'_>, out: &mut Commands<'_>);

    /// Writes the whole value in RDB encoding.
    fn save_all(&self, out: ValueWriter<'_>) {
        let (mut out, mut next) = (self.header(self.part_count(), out), Some(0));
        while let Some(at) = next {
            next = self.step(at, |part| self.save_part(part, &mut out));
        }
    }
}

impl<T: Parts> LargeValue for T {
    fn begin_rdb(&self, out: ValueWriter<'_>) {
        let _ = self.header(self.part_count(), out);
    }

    fn save_step(&self, at: PartCursor, out: &mut Writer) -> Option<PartCursor> {
        let mut out = out.resume_collection();
        self.step(at, |part| self.save_part(part, &mut out))
    }

    fn begin_aof(&self, out: &mut Commands<'_>) {
        self.plan(out);
    }

    fn write_step(&self, at: PartCursor, out: &mut Commands<'_>) -> Option<PartCursor> {
        self.step(at, |part| Self::write_part(part, out))
    }

    fn first_chunk(&self) -> Option<(Vec<u8>, Option<PartCursor>)> {
        let (mut parts, mut next) = (Vec::new(), Some(0));
        while parts.is_empty() {
            next = self.step(next?, |part| parts.push(part));
        }
        let payload = payload::write(PORTABLE_VERSION, false, |out| {
            let mut out = self.header(parts.len(), out);
            for part in parts {
                self.save_part(part, &mut out);
            }
        });
        Some((payload, next))
    }

    fn chunk_command(&self) -> Option<&'static [u8]> {
        Some(Self::COMMAND)
    }
}

/// Performs a step in a hash table, whose cursor is a scan position.
pub(super) fn scan<'t>(
    table: &'t Table,
    at: PartCursor,
    mut emit: impl FnMut(&'t Entry),
) -> Option<PartCursor> {
    let next = table.scan(at as u64, &mut emit);
    (next != END).then_some(next.into())
}
