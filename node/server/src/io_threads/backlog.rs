//! Client output that an I/O thread buffers until the socket accepts it.

use std::collections::VecDeque;

use bytes::{Buf, Bytes, BytesMut};
use shoal_core::ClientId;

use super::OUTPUT_WINDOW;
use crate::clients::{ClientTable, Outputs};

/// Chunks are merged up to this many bytes, so that a slow client needs fewer writes.
const JOINED_MAX: usize = 16 * 1024;

/// The unsent output of all clients of one I/O thread.
#[derive(Debug, Default)]
pub(super) struct Backlogs {
    table: ClientTable<Backlog>,
    /// Progress reports to send to the data thread, in order.
    reports: VecDeque<(ClientId, Progress)>,
}

/// The unsent output of one client.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    chunks: VecDeque<Bytes>,
    /// Bytes of output that this I/O thread has received from the data thread but not yet reported
    /// as written. They count toward the client's flow control limit, [`OUTPUT_WINDOW`].
    unreported_bytes: usize,
    /// The backlog size last reported to the data thread, in bytes.
    reported: usize,
}

/// A flow control report from an I/O thread to the data thread about one client's output.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Progress {
    /// The socket is full. The value is the number of bytes that the I/O thread still buffers.
    Blocked(usize),
    /// The I/O thread has written all of the client's buffered output. The value is the number of
    /// bytes written since the last `Done`, counting only output from the data thread. The data
    /// thread may now send that many more (see [`OUTPUT_WINDOW`]).
    Done(usize),
}

impl Backlog {
    pub(super) fn into_bytes(self) -> Vec<u8> {
        Vec::from(self.chunks).concat()
    }
}

impl Backlogs {
    pub(super) fn add(&mut self, client: ClientId, backlog: Backlog) {
        self.table.insert(client, backlog);
    }

    pub(super) fn remove(&mut self, client: ClientId) -> Backlog {
        self.table.remove(client).unwrap_or_default()
    }

    /// Appends output without counting it against the client's [`OUTPUT_WINDOW`]. This is for
    /// replies to commands that the I/O thread executed inline, which the data thread never saw.
    pub(super) fn push(&mut self, client: ClientId, bytes: Bytes) {
        let Some(Backlog { chunks, .. }) = self.table.get_mut(client) else {
            return;
        };
        match chunks.back_mut() {
            Some(last) if last.len() + bytes.len() <= JOINED_MAX => {
                let mut joined = BytesMut::from(std::mem::take(last));
                joined.extend_from_slice(&bytes);
                *last = joined.freeze();
            }
            _ => chunks.push_back(bytes),
        }
    }

    /// Appends client output that came from the data thread. The bytes count toward the client's
    /// flow control limit, [`OUTPUT_WINDOW`].
    pub(super) fn push_counted(&mut self, client: ClientId, bytes: Bytes) {
        if let Some(backlog) = self.table.get_mut(client) {
            backlog.unreported_bytes += bytes.len();
            self.push(client, bytes);
        }
    }

    /// Removes and returns the oldest progress report.
    pub(super) fn next_progress(&mut self) -> Option<(ClientId, Progress)> {
        self.reports.pop_front()
    }
}

impl Outputs for Backlogs {
    fn output(&self, client: ClientId) -> &[u8] {
        let front = self.table.get(client).and_then(|it| it.chunks.front());
        front.map_or(&[], |chunk| chunk)
    }

    fn later_output(&self, client: ClientId) -> impl Iterator<Item = &[u8]> {
        let chunks = self.table.get(client).into_iter().flat_map(|it| &it.chunks);
        chunks.skip(1).map(|chunk| &chunk[..])
    }

    fn written(&mut self, client: ClientId, mut len: usize) {
        let Some(Backlog {
            chunks,
            unreported_bytes,
            reported,
        }) = self.table.get_mut(client)
        else {
            return;
        };
        while let Some(chunk) = chunks.pop_front_if(|chunk| chunk.len() <= len) {
            len -= chunk.len();
        }
        if let Some(chunk) = chunks.front_mut() {
            chunk.advance(len);
        }
        // Once the client's buffered output is written, send `Done` to the data thread. Each report
        // wakes that thread, so send it only in these cases:
        // - The previous report said that the client's socket was full.
        // - At least a quarter of `OUTPUT_WINDOW` has been written since the last `Done`.
        if chunks.is_empty()
            && (std::mem::take(reported) > 0 || *unreported_bytes >= OUTPUT_WINDOW / 4)
        {
            let progress = Progress::Done(std::mem::take(unreported_bytes));
            self.reports.push_back((client, progress));
        }
    }

    fn blocked(&mut self, client: ClientId) {
        let Some(Backlog {
            chunks, reported, ..
        }) = self.table.get_mut(client)
        else {
            return;
        };
        let waiting = chunks.iter().map(Bytes::len).sum();
        if std::mem::replace(reported, waiting) != waiting {
            self.reports.push_back((client, Progress::Blocked(waiting)));
        }
    }
}
