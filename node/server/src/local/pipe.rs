//! The client's end of an in-memory connection, which writes bytes and reads frames.

use bytes::BytesMut;
use shoal_resp::{Decoder, Frame, Limits};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

use super::LocalClientError;

/// Minimum free space in bytes in the input buffer before a read.
const READ_MIN: usize = 4096;

/// An open connection. Dropping it disconnects the client.
pub(super) struct Pipe {
    stream: DuplexStream,
    decoder: Decoder,
    input: BytesMut,
    /// The number of bytes that the decoder has consumed of the next frame.
    consumed: usize,
}

impl Pipe {
    pub(super) fn new(stream: DuplexStream) -> Self {
        // The node's own options already limit the size of a reply.
        let mut limits = Limits::default();
        limits.bulk_len_max = u64::MAX;
        limits.line_len_max = usize::MAX;
        Self {
            stream,
            decoder: Decoder::new(limits),
            input: BytesMut::new(),
            consumed: 0,
        }
    }

    /// Writes `bytes`. If the future is dropped, only a part may have been written.
    pub(super) async fn write(&mut self, bytes: &[u8]) -> Result<(), LocalClientError> {
        let written = self.stream.write_all(bytes).await;
        written.map_err(|_| LocalClientError::Closed)
    }

    /// Returns the next frame and its encoded length. This method is cancel safe.
    pub(super) async fn read(&mut self) -> Result<(Frame, usize), LocalClientError> {
        loop {
            let buffered = self.input.len();
            let decoded = self.decoder.decode(&mut self.input);
            self.consumed += buffered - self.input.len();
            if let Some(frame) = decoded.map_err(LocalClientError::Decode)? {
                return Ok((frame, std::mem::take(&mut self.consumed)));
            }
            self.input.reserve(READ_MIN);
            if !matches!(self.stream.read_buf(&mut self.input).await, Ok(1..)) {
                return Err(LocalClientError::Closed);
            }
        }
    }
}
