//! The input that one thread reads from its ready clients and executes together.

use std::ops::Range;

use shoal_core::{ClientId, ClientInput, PreparedInputs};

use super::read_size::RING_READ_MIN;

/// A batch is full once it holds this many bytes of input. The limit is large enough for deep
/// pipelines, and small enough that a batch fits in the CPU cache.
const BYTES_MAX: usize = 48 * 1024;
/// Number of reads at which a batch is full.
pub(super) const INPUTS_MAX: usize = shoal_platform::net::RING_SOCKETS_MAX;

/// The input read from several clients, stored in one shared buffer. Connections have no read
/// buffers of their own.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    buffer: Vec<u8>,
    /// The number of bytes of `buffer` in use. Each io_uring read reserves a whole chunk, and
    /// the unfilled part of that chunk counts as used too.
    used: usize,
    received: usize,
    /// The client and the buffer range of each read. An empty range means that the client
    /// disconnected.
    inputs: Vec<ClientInput>,
    /// The parsed input, if an I/O thread has read the batch.
    prepared: Box<PreparedInputs>,
}

impl Batch {
    pub(crate) fn buffer(&self) -> &[u8] {
        &self.buffer
    }

    pub(crate) fn inputs(&self) -> &[ClientInput] {
        &self.inputs
    }

    /// Parses the input and hashes its keys, which needs no lock.
    pub(crate) fn prepare(&mut self) {
        self.prepared.prepare(&self.buffer, &self.inputs);
    }

    /// Returns the buffer, the inputs, and the result of [`Self::prepare`].
    pub(crate) fn parts(&mut self) -> (&[u8], &[ClientInput], &mut PreparedInputs) {
        (&self.buffer, &self.inputs, &mut self.prepared)
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.inputs.is_empty()
    }

    /// Returns whether the batch contains a disconnection.
    pub(crate) fn has_disconnect(&self) -> bool {
        self.inputs.iter().any(is_disconnect)
    }

    pub(crate) fn clear(&mut self) {
        (self.used, self.received) = (0, 0);
        self.inputs.clear();
    }

    /// Records that a client has disconnected.
    pub(crate) fn push_disconnect(&mut self, client: ClientId) {
        self.push(client, 0..0);
    }

    /// Returns how many more socket reads the batch can hold.
    pub(super) const fn reads_left(&self) -> usize {
        if self.received < BYTES_MAX {
            INPUTS_MAX.saturating_sub(self.inputs.len())
        } else {
            0
        }
    }

    /// Returns the number of bytes that further io_uring reads may reserve.
    pub(super) const fn ring_room(&self) -> usize {
        (INPUTS_MAX * RING_READ_MIN).saturating_sub(self.used)
    }

    /// Returns the next `len` unused bytes of the buffer, growing it if necessary.
    pub(super) fn spare_mut(&mut self, len: usize) -> &mut [u8] {
        let end = self.used + len;
        if self.buffer.len() < end {
            self.buffer.reserve_exact(end - self.buffer.len());
            self.buffer.resize(end, 0);
        }
        &mut self.buffer[self.used..end]
    }

    /// Marks `len` bytes of the [unused buffer space](Self::spare_mut) as used and returns their
    /// range.
    pub(super) const fn advance(&mut self, len: usize) -> Range<usize> {
        self.used += len;
        self.used - len..self.used
    }

    /// Records that `range` of the buffer was read from `client`.
    pub(super) fn push(&mut self, client: ClientId, range: Range<usize>) {
        self.received += range.len();
        self.inputs.push(ClientInput { client, range });
    }
}

/// Splits the inputs of a batch at each client disconnection. Each item is a group of inputs, and
/// the client that disconnected after them, if any.
///
/// The caller must close that client before executing the next group, so that later commands see
/// the client as gone.
pub(crate) fn split_at_disconnects(
    inputs: &[ClientInput],
) -> impl Iterator<Item = (&[ClientInput], Option<ClientId>)> {
    inputs.split_inclusive(is_disconnect).map(|run| match run {
        [before @ .., last] if is_disconnect(last) => (before, Some(last.client)),
        _ => (run, None),
    })
}

fn is_disconnect(input: &ClientInput) -> bool {
    input.range.is_empty()
}
