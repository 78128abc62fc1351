//! Scans a database in groups of keys whose `DUMP` replies have a limited total size.
//!
//! Replies in a client's output buffer count against the server's `maxmemory`, so an unbounded
//! pipeline could make the server evict keys.

use std::collections::VecDeque;

use bytes::Bytes;
use shoal_resp::{Frame, write_command};

use super::info::free_memory;
use crate::connection::Connection;
use crate::link::LinkError;

/// The maximum `COUNT` argument of a `SCAN` command.
const KEYS: u64 = 1000;
/// The assumed size of one key name in a `SCAN` reply, in bytes. Used to choose a `COUNT` whose
/// reply fits into the server's free memory.
const NAME_BYTES: u64 = 256;
/// The number of reply bytes that one pipeline may always request, even from a server without free
/// memory. Replies of this size fit into the connection's fixed output buffer, so the server
/// allocates nothing for them.
const BYTES_MIN: u64 = 12 << 10;
const BYTES_MAX: u64 = 2 << 20;
/// The assumed size of a value, in bytes, if `MEMORY USAGE` fails on a server without `maxmemory`.
/// On a server with `maxmemory`, such a value is assumed to exceed every limit.
const UNKNOWN_SIZE: u64 = 16 << 10;

/// The memory usage in bytes above which a value is read in ranges, and not with `DUMP`.
const DUMP_MAX: u64 = 16 << 20;

/// The limit on the total size of the replies to one pipeline, derived from the server's free
/// memory.
#[derive(Clone, Copy, Debug)]
pub(super) struct Budget {
    /// The bytes left below the server's `maxmemory`; `None` if it has no limit.
    pub(super) free: Option<u64>,
}

impl Budget {
    /// The lowest limit on the size of a pipeline's replies. Used until the server's free memory is
    /// known.
    pub(super) const SMALLEST: Self = Self { free: Some(0) };

    pub(super) fn bytes(self) -> u64 {
        // Use only a quarter of the free memory, to leave room for allocator overhead and other
        // clients.
        self.free
            .map_or(BYTES_MAX, |free| (free / 4).clamp(BYTES_MIN, BYTES_MAX))
    }

    /// Returns the size of the replies with which a large value is read.
    pub(super) fn range_len(self) -> usize {
        self.bytes() as usize
    }

    /// Returns a `MEMORY USAGE` command for `key`. Pass the reply to [`Self::size_in`].
    pub(super) fn measure(key: &[u8]) -> [&[u8]; 5] {
        // `SAMPLES 0` measures every element. Sampling could miss a few large elements among many
        // small ones, and underestimate the size.
        [b"MEMORY", b"USAGE", key, b"SAMPLES", b"0"]
    }

    /// Returns the size of a value in bytes, given the reply to [`Self::measure`].
    pub(super) fn size_in(self, reply: &Frame) -> u64 {
        match reply {
            Frame::Integer(size) => size.unsigned_abs(),
            Frame::Null => 0,
            _ if self.free.is_some() => u64::MAX,
            _ => UNKNOWN_SIZE,
        }
    }

    /// Returns how many values from the start of `sizes` fit into one pipeline. The first value is
    /// always included, so a value that exceeds the limit gets a pipeline of its own.
    pub(super) fn fitting(self, sizes: impl IntoIterator<Item = u64>) -> usize {
        let mut total = 0_u64;
        let fitting = sizes.into_iter().enumerate().take_while(|(index, size)| {
            total = total.saturating_add(*size);
            *index == 0 || total <= self.bytes()
        });
        fitting.count()
    }
}

/// An iteration over the keys of one database, in groups whose values fit into one pipeline.
#[derive(Clone, Debug)]
pub(super) struct Scan {
    /// The cursor of the `SCAN` call that returned the keys in `waiting`.
    pub(super) cursor: Bytes,
    /// The cursor for the next `SCAN` call, or `None` if the scan is complete.
    next: Option<Bytes>,
    /// Keys that are still to be read, each with its size in bytes.
    waiting: VecDeque<(Bytes, u64)>,
    pub(super) budget: Budget,
    /// Whether the last group is one key that is known to be too large for `DUMP`.
    pub(super) is_large: bool,
    /// The memory usage of the first key of the last group, if it is known.
    pub(super) last_size: Option<u64>,
}

impl Default for Scan {
    fn default() -> Self {
        Self::new()
    }
}

impl Scan {
    pub(super) const fn new() -> Self {
        Self {
            next: Some(START),
            cursor: START,
            waiting: VecDeque::new(),
            budget: Budget::SMALLEST,
            is_large: false,
            last_size: None,
        }
    }

    /// Returns an iteration over only `keys`.
    pub(super) async fn of_keys(
        link: &mut Connection,
        keys: Vec<Bytes>,
        budget: Budget,
    ) -> Result<Self, LinkError> {
        let mut scan = Self::new();
        (scan.next, scan.budget) = (None, budget);
        scan.measure(link, keys).await.map(|()| scan)
    }

    pub(super) fn is_done(&self) -> bool {
        self.waiting.is_empty() && self.next.is_none()
    }

    /// Returns the keys for the next `DUMP` pipeline: as many as fit into the reply size limit. The
    /// result can be empty before the end.
    pub(super) async fn next_keys(
        &mut self,
        link: &mut Connection,
    ) -> Result<Vec<Bytes>, LinkError> {
        self.next_selected(link, |_| true).await
    }

    /// Like [`Self::next_keys`], but skips the keys that `select` rejects.
    pub(super) async fn next_selected(
        &mut self,
        link: &mut Connection,
        select: impl Fn(&[u8]) -> bool,
    ) -> Result<Vec<Bytes>, LinkError> {
        if self.waiting.is_empty() {
            self.find_keys(link, &select).await?;
        }
        let first = self.waiting.front();
        self.last_size = first.map(|it| it.1).filter(|it| *it < u64::MAX);
        self.is_large = self.last_size >= Some(DUMP_MAX);
        let count = self.budget.fitting(self.waiting.iter().map(|it| it.1));
        let keys = self.waiting.drain(..count).map(|(key, _)| key);
        Ok(keys.filter(|key| select(key)).collect())
    }

    pub(super) fn at(cursor: Bytes) -> Self {
        Self {
            next: Some(cursor.clone()),
            cursor,
            ..Self::new()
        }
    }

    /// Runs one `SCAN` call, and queues the returned keys that `select` accepts.
    ///
    /// Also reads the server's free memory, which limits how many values one pipeline may request.
    async fn find_keys(
        &mut self,
        link: &mut Connection,
        select: impl Fn(&[u8]) -> bool,
    ) -> Result<(), LinkError> {
        let Some(cursor) = self.next.take() else {
            return Ok(());
        };
        let count = KEYS.min(self.budget.bytes() / NAME_BYTES).to_string();
        let mut request = Vec::new();
        write_command(&mut request, &[b"INFO", b"memory"]);
        write_command(
            &mut request,
            &[b"SCAN", &cursor, b"COUNT", count.as_bytes()],
        );
        let mut frames = link.exchange(&request, 2).await?;
        frames.iter().try_for_each(LinkError::check)?;
        let unexpected = || LinkError::Refused("unexpected reply to SCAN".into());
        let (next, mut keys) = frames
            .pop()
            .and_then(parse_scan_reply)
            .ok_or_else(unexpected)?;
        let free = frames.first().and_then(|info| free_memory(&info.into()));
        self.budget = Budget { free };
        self.cursor = cursor;
        self.next = (next != START).then_some(next);
        keys.retain(|key| select(key));
        self.measure(link, keys).await
    }

    /// Measures each key with `MEMORY USAGE`, and queues the keys in `waiting`.
    async fn measure(&mut self, link: &mut Connection, keys: Vec<Bytes>) -> Result<(), LinkError> {
        let mut request = Vec::new();
        for key in &keys {
            write_command(&mut request, &Budget::measure(key));
        }
        let sizes = link.exchange(&request, keys.len()).await?;
        let sizes = sizes.iter().map(|reply| self.budget.size_in(reply));
        self.waiting = keys.into_iter().zip(sizes).collect();
        Ok(())
    }
}

/// The cursor that starts a `SCAN`, and that the server returns at its end.
const START: Bytes = Bytes::from_static(b"0");

/// Parses a `SCAN` reply into the next cursor and the keys.
pub(super) fn parse_scan_reply(reply: Frame) -> Option<(Bytes, Vec<Bytes>)> {
    let [cursor, keys] = reply.as_items()? else {
        return None;
    };
    let bytes = |frame: &Frame| match frame {
        Frame::Bulk(bytes) => Some(bytes.clone()),
        _ => None,
    };
    let keys = keys.as_items()?.iter().map(bytes);
    Some((bytes(cursor)?, keys.collect::<Option<_>>()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batch_of_keys_to_import_fits_the_memory_budget_or_holds_a_single_key() {
        let budget = Budget {
            free: Some(400_000),
        };
        assert_eq!(budget.fitting([40_000, 60_000, 1]), 2);
        assert_eq!(budget.fitting([1, 500_000]), 1);
        assert_eq!(budget.fitting([u64::MAX, 0]), 1);
        assert_eq!(budget.fitting([]), 0);
    }
}
