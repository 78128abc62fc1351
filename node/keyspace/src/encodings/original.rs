//! The *original* of a list or stream: its contents at the start of a snapshot.
//!
//! An original owns only the parts that have changed since. It reads all others from the live
//! value, so creating one copies no elements.
//!
//! The snapshot owns the original, and *lends* it to the value for the duration of each write. The
//! value then moves a part into the original instead of freeing it, and copies a part before
//! changing it. Parts that the snapshot has already written need neither.

use shoal_rdb::{ValueWriter, Writer};

use super::commands::Commands;
use super::list::{List, OriginalList};
use super::stream::OriginalStream;
use crate::entry::{Entry, View};
use crate::lazy_free::LazyFreeQueue;
use crate::value::Value;

#[derive(Debug)]
pub(crate) enum Original {
    List(Box<OriginalList>),
    Stream(Box<OriginalStream>),
}

impl Original {
    /// Returns `true` if the encoding of `entry` can have an original.
    pub(crate) fn supports(entry: &Entry) -> bool {
        matches!(
            entry.view(),
            View::Boxed(Value::List(List::Quicklist(_)) | Value::Stream(_))
        )
    }

    pub(crate) fn of(entry: &Entry) -> Option<Self> {
        match entry.view() {
            View::Boxed(Value::List(List::Quicklist(list))) => {
                Some(Self::List(Box::new(OriginalList::of(list))))
            }
            View::Boxed(Value::Stream(stream)) => {
                Some(Self::Stream(Box::new(OriginalStream::of(stream))))
            }
            _ => None,
        }
    }

    /// Lends the original for one write. The value drops it if copies of nodes would make the two
    /// grow by more than `room` bytes together.
    pub(crate) fn lend(self, live: &mut Entry, room: usize) {
        match (self, live.boxed_mut()) {
            (Self::List(it), Some(Value::List(List::Quicklist(list)))) => list.lend(it, room),
            (Self::Stream(it), Some(Value::Stream(stream))) => stream.lend(it, room),
            _ => {}
        }
    }

    /// Returns the original that was lent to `live`, unless the value has dropped it.
    pub(crate) fn take_back(live: &mut Entry) -> Option<Self> {
        match live.boxed_mut()? {
            Value::List(List::Quicklist(list)) => list.take_original().map(Self::List),
            Value::Stream(stream) => stream.take_original().map(Self::Stream),
            _ => None,
        }
    }

    /// Returns the size of the parts that the original owns, in bytes.
    pub(crate) fn memory(&self) -> usize {
        match self {
            Self::List(list) => list.memory(),
            Self::Stream(stream) => stream.memory(),
        }
    }

    pub(crate) fn begin_rdb(&mut self, out: ValueWriter<'_>) {
        match self {
            Self::List(list) => list.begin_rdb(out),
            Self::Stream(stream) => stream.begin_rdb(out),
        }
    }

    /// Writes the next part in RDB encoding. Returns `false` if none was left, and `None` if `live`
    /// is not the value of this original.
    pub(crate) fn save_step(&mut self, live: &Entry, out: &mut Writer) -> Option<bool> {
        match (self, live.view()) {
            (Self::List(it), View::Boxed(Value::List(List::Quicklist(list)))) => {
                it.save_step(list, out)
            }
            (Self::Stream(it), View::Boxed(Value::Stream(stream))) => it.save_step(stream, out),
            _ => None,
        }
    }

    pub(crate) fn begin_aof(&mut self, out: &mut Commands<'_>) {
        match self {
            Self::List(list) => list.begin_aof(out),
            Self::Stream(stream) => stream.begin_aof(),
        }
    }

    /// Like [`Self::save_step`], but writes commands.
    pub(crate) fn write_step(&mut self, live: &Entry, out: &mut Commands<'_>) -> Option<bool> {
        match (self, live.view()) {
            (Self::List(it), View::Boxed(Value::List(List::Quicklist(list)))) => {
                it.write_step(list, out)
            }
            (Self::Stream(it), View::Boxed(Value::Stream(stream))) => {
                it.write_step(stream, out.key, out.bytes)
            }
            _ => None,
        }
    }

    pub(crate) fn free_lazily(self, queue: &mut LazyFreeQueue) {
        let bytes = self.memory();
        match self {
            Self::List(list) => queue.enqueue_if_large(*list, bytes),
            Self::Stream(stream) => queue.enqueue_if_large(*stream, bytes),
        }
    }
}
