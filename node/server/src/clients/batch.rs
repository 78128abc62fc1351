//! What clients said in one turn.

use std::ops::Range;

use shoal_core::{ClientId, ClientInput};

/// A batch of so many bytes is executed before more is read: enough for deep pipelines, and it stays in the cache.
const BYTES_MAX: usize = 48 * 1024;
/// The same for so many reads.
pub(super) const INPUTS_MAX: usize = 128;

/// The reads of a turn in their order, in one buffer. A connection has no buffer of its own.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    buffer: Vec<u8>,
    /// How much of the buffer is given out. Reads that were made together leave gaps.
    used: usize,
    received: usize,
    /// An empty one is the end of its connection.
    inputs: Vec<ClientInput>,
}

impl Batch {
    pub(crate) fn buffer(&self) -> &[u8] {
        &self.buffer
    }

    pub(crate) fn inputs(&self) -> &[ClientInput] {
        &self.inputs
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.inputs.is_empty()
    }

    /// Whether a connection has ended.
    pub(crate) fn has_ends(&self) -> bool {
        self.inputs.iter().any(is_end)
    }

    /// The inputs up to each end of a connection, and the client of that: a client that speaks later finds it gone.
    pub(crate) fn runs(&self) -> impl Iterator<Item = (&[ClientInput], Option<ClientId>)> {
        self.inputs.split_inclusive(is_end).map(|run| match run {
            [before @ .., last] if is_end(last) => (before, Some(last.client)),
            _ => (run, None),
        })
    }

    pub(crate) fn clear(&mut self) {
        (self.used, self.received) = (0, 0);
        self.inputs.clear();
    }

    /// A client says nothing more.
    pub(crate) fn push_end(&mut self, client: ClientId) {
        self.push(client, 0..0);
    }

    /// How many more reads it takes.
    pub(super) const fn reads_left(&self) -> usize {
        match self.received < BYTES_MAX {
            true => INPUTS_MAX.saturating_sub(self.inputs.len()),
            false => 0,
        }
    }

    /// The next `len` bytes of the buffer, to read into.
    pub(super) fn room(&mut self, len: usize) -> &mut [u8] {
        let end = self.used + len;
        if self.buffer.len() < end {
            self.buffer.resize(end, 0);
        }
        &mut self.buffer[self.used..end]
    }

    /// Takes so much of the [room](Self::room), and returns where that lies.
    pub(super) const fn advance(&mut self, len: usize) -> Range<usize> {
        self.used += len;
        self.used - len..self.used
    }

    /// This part of the buffer came from a client.
    pub(super) fn push(&mut self, client: ClientId, range: Range<usize>) {
        self.received += range.len();
        self.inputs.push(ClientInput { client, range });
    }
}

fn is_end(input: &ClientInput) -> bool {
    input.range.is_empty()
}
