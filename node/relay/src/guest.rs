//! The host's account of one client's windows.

use crate::{CHUNK_MAX, Error, INPUT_WINDOW_MAX, INPUT_WINDOW_MIN, OUTPUT_WINDOW};

/// The windows and offsets of a client that an entry has attached.
#[derive(Debug)]
pub struct Guest {
    received: u64,
    /// The offset up to which the entry may send input.
    limit: u64,
    /// The value of `received` at the last call to [`Self::grant`].
    reviewed: u64,
    /// The offset of the last checkpoint.
    checkpoint: u64,
    /// Whether there has been a checkpoint, and no output since.
    is_at_checkpoint: bool,
    /// The bytes of output that the entry has room for.
    credit: u32,
}

impl Default for Guest {
    fn default() -> Self {
        Self {
            received: 0,
            limit: INPUT_WINDOW_MIN,
            reviewed: 0,
            checkpoint: 0,
            is_at_checkpoint: false,
            credit: OUTPUT_WINDOW as u32,
        }
    }
}

impl Guest {
    /// Returns the offset up to which input has arrived.
    #[must_use]
    pub const fn received(&self) -> u64 {
        self.received
    }

    /// Counts the bytes of a [`Frame::Input`](crate::Frame::Input).
    ///
    /// # Errors
    /// Fails if the entry has exceeded its grant.
    pub const fn handle_input(&mut self, len: usize) -> Result<(), Error> {
        self.received += len as u64;
        match self.received <= self.limit {
            true => Ok(()),
            false => Err(Error::WindowExceeded),
        }
    }

    /// Handles a [`Frame::Credit`](crate::Frame::Credit).
    pub fn handle_credit(&mut self, len: usize) {
        self.credit = len.saturating_add(self.credit as usize).min(OUTPUT_WINDOW) as u32;
    }

    /// Returns how many of `len` bytes the next [`Frame::Output`](crate::Frame::Output) may carry,
    /// and counts them as sent.
    pub fn take_credit(&mut self, len: usize) -> usize {
        let len = len.min(self.credit as usize).min(CHUNK_MAX);
        self.credit -= len as u32;
        self.is_at_checkpoint &= len == 0;
        len
    }

    /// Returns the offset for a [`Frame::Checkpoint`](crate::Frame::Checkpoint), unless the entry
    /// already knows it. The host must have answered all input but the last `unread` bytes.
    pub fn checkpoint(&mut self, unread: usize) -> Option<u64> {
        let consumed = self.received.checked_sub(unread as u64)?;
        self.limit = self.limit.max(consumed + INPUT_WINDOW_MIN);
        let is_known = self.is_at_checkpoint && self.checkpoint == consumed;
        (self.checkpoint, self.is_at_checkpoint) = (consumed, true);
        (!is_known).then_some(consumed)
    }

    /// Returns the limit for a [`Frame::Grant`](crate::Frame::Grant) if the entry needs one. At least
    /// `missing` bytes are going to follow. If the host `has_room`, the window also grows with the
    /// client's rate.
    pub fn grant(&mut self, missing: usize, has_room: bool) -> Option<u64> {
        let recent = self.received - core::mem::replace(&mut self.reviewed, self.received);
        let wanted = (missing as u64).max(if has_room { 2 * recent } else { 0 });
        let window = wanted
            .saturating_add(INPUT_WINDOW_MIN)
            .min(INPUT_WINDOW_MAX);
        if self.limit.saturating_sub(self.received) >= window / 2 {
            return None;
        }
        self.limit = self.received + window;
        Some(self.limit)
    }
}
