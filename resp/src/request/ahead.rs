//! Look-ahead parsing of pipelined requests.
//!
//! The server parses a batch of requests before executing them, so that it can prefetch their keys
//! into the CPU cache.
//!
//! A batch holds only complete multibulk requests that have few arguments and are within the
//! limits. Any other request ends the batch and is left to [`RequestParser::parse`], so look-ahead
//! never changes a result.
//!
//! Little work is repeated. Only the request that ends the batch is scanned twice, and only when
//! its first bytes arrive.

use alloc::vec::Vec;

use super::{RequestParser, Stage, whole_argument};
use crate::number::short_header;
use crate::{ArgRange, Args};

/// Maximum number of arguments in a batched request. A request with more is parsed and executed on
/// its own, because it is already as much work as a whole batch.
const ARGUMENTS_MAX: usize = 64;

/// Complete requests from the start of an input buffer, found by [`RequestParser::parse_ahead`].
///
/// A batch is meant to be reused. Its memory is bounded by [`RequestBatch::CAPACITY`] requests of
/// 64 arguments each.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct RequestBatch {
    /// The byte ranges of the arguments of all requests in the batch, concatenated.
    ranges: Vec<ArgRange>,
    /// One entry per request, marking where that request ends in `ranges` and in the input.
    ends: Vec<RequestEnd>,
}

#[derive(Clone, Copy, Debug, Default)]
struct RequestEnd {
    /// Index in `RequestBatch::ranges` just past the request's last argument.
    ranges: usize,
    /// Offset in the input just past the request's last byte.
    bytes: usize,
}

/// One request of a batch.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct WholeRequest<'a> {
    /// The arguments, of which there is at least one.
    pub args: Args<'a>,
    /// The RESP encoding of the whole request.
    pub bytes: &'a [u8],
}

impl RequestBatch {
    /// The maximum number of requests in a batch. Large enough to hide memory latency, and small
    /// enough that prefetched data is still cached when the last request executes.
    pub const CAPACITY: usize = 64;

    /// Returns the number of requests.
    #[inline]
    #[must_use]
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    /// Keeps the first `len` requests and drops the rest.
    pub fn truncate(&mut self, len: usize) {
        self.ends.truncate(len);
    }

    /// Returns whether the batch has no requests.
    #[inline]
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// Returns whether the batch is at capacity. If so, the input may hold further complete
    /// requests that did not fit.
    #[inline]
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.ends.len() >= Self::CAPACITY
    }

    /// Returns an iterator over the requests, which must have been parsed from this `input`.
    #[inline]
    pub fn iter<'a>(&'a self, input: &'a [u8]) -> impl Iterator<Item = WholeRequest<'a>> {
        let mut start = RequestEnd::default();
        self.ends.iter().map_while(move |&end| {
            let ranges = self.ranges.get(start.ranges..end.ranges)?;
            let bytes = input.get(start.bytes..end.bytes)?;
            start = end;
            Some(WholeRequest {
                args: Args::from_ranges(input, ranges),
                bytes,
            })
        })
    }

    #[inline]
    fn clear(&mut self) {
        self.ranges.clear();
        self.ends.clear();
    }
}

impl RequestParser {
    /// Fills `batch` with the complete requests at the start of `input`, without changing the
    /// parser.
    ///
    /// Stops at the first request that is incomplete, empty, inline, unusually long or invalid. The
    /// batch is empty if the parser is in the middle of a request.
    #[doc(hidden)]
    #[inline]
    pub fn parse_ahead(&self, input: &[u8], batch: &mut RequestBatch) {
        batch.clear();
        if self.stage != Stage::Start {
            return;
        }
        let mut at = 0;
        while !batch.is_full() {
            let found = batch.ranges.len();
            let Some(end) = self.whole_request(input, at, &mut batch.ranges) else {
                batch.ranges.truncate(found);
                return;
            };
            at = end;
            batch.ends.push(RequestEnd {
                ranges: batch.ranges.len(),
                bytes: at,
            });
        }
    }

    /// Parses one complete request at input offset `start`, and appends the byte ranges of its
    /// arguments to `ranges`. Returns the offset just past the request, or `None` if the request
    /// cannot be part of a batch.
    #[inline]
    fn whole_request(
        &self,
        input: &[u8],
        start: usize,
        ranges: &mut Vec<ArgRange>,
    ) -> Option<usize> {
        let (count, taken) = short_header(input.get(start..)?, b'*')?;
        let max_count = self.limits.multibulk_len_bound().min(ARGUMENTS_MAX as u64);
        if count == 0 || count as u64 > max_count {
            return None;
        }
        let bound = self.limits.bulk_len_bound();
        let mut at = start + taken;
        for _ in 0..count {
            let range = whole_argument(input, at, bound)?;
            ranges.push(range);
            at = range.end + 2;
        }
        (at - start <= self.limits.query_buffer_max).then_some(at)
    }
}
