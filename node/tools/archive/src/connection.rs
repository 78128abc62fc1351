//! A connection to one node.

use core::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use shoal_observer::Info;
use shoal_resp::{Decoder, Frame, Limits, write_command};
use shoal_slots::Address;

use crate::action::{Action, ConnectionId};
use crate::error::{Error, Result};
use crate::io::{Io, Socket, suspend};
use crate::link::{Link, LinkError, encode};

/// The longest silence of a server that executes a pipeline of [`Connection::exchange`].
const PIPELINE_TIMEOUT: Duration = Duration::from_secs(60);
/// The length of a RESP type, a 64-bit number and a line ending.
const HEADER_LEN_MAX: usize = 23;

/// A connection, which closes when it is dropped. Drop it after an error, because replies may be
/// outstanding.
pub(crate) struct Connection {
    pub(crate) io: Io,
    pub(crate) address: Address,
    /// The longest silence while a reply is due.
    pub(crate) timeout: Duration,
    id: ConnectionId,
    input: BytesMut,
    decoder: Decoder,
}

impl Connection {
    pub(crate) fn open(io: &Io, address: &Address) -> Self {
        let mut limits = Limits::default();
        if io.is_import_source {
            // A reply to `DUMP` can be longer than the longest argument of a request.
            limits.bulk_len_max = u32::MAX.into();
        }
        let id = ConnectionId {
            number: io.random(),
            is_import_source: io.is_import_source,
        };
        io.mailbox().sockets.insert(id, Socket::default());
        io.act(Action::Connect(id, address.clone()));
        Self {
            io: io.clone(),
            address: address.clone(),
            timeout: Duration::from_secs(5),
            id,
            input: BytesMut::new(),
            decoder: Decoder::new(limits),
        }
    }

    pub(crate) fn send(&self, bytes: impl Into<Bytes>) {
        let bytes = bytes.into();
        if !bytes.is_empty() {
            self.io.act(Action::Send(self.id, bytes));
        }
    }

    /// Takes the bytes that have arrived. If there are none, requests a read.
    pub(crate) fn receive(&self) -> Result<Option<BytesMut>, String> {
        let mailbox = &mut *self.io.mailbox();
        let socket = mailbox.sockets.entry(self.id).or_default();
        if !socket.input.is_empty() {
            return Ok(Some(socket.input.split()));
        }
        if let Some(reason) = &socket.close_reason {
            return Err(reason.clone());
        }
        if !core::mem::replace(&mut socket.is_reading, true) {
            mailbox.actions.push_back(Action::Receive(self.id));
        }
        Ok(None)
    }

    /// Returns the next reply, which may be an error reply.
    pub(crate) async fn reply(&mut self) -> Result<Frame> {
        let reply = self.reply_within(self.timeout).await;
        reply.map_err(|reason| self.unavailable(&reason))
    }

    /// Like [`Self::reply`], but fails after a silence of `timeout`, and only with the reason.
    async fn reply_within(&mut self, timeout: Duration) -> Result<Frame, String> {
        loop {
            let decoded = self.decoder.decode(&mut self.input);
            if let Some(frame) = decoded.map_err(|error| error.to_string())? {
                return Ok(frame);
            }
            self.fill(timeout).await?;
        }
    }

    /// Waits for more input.
    async fn fill(&mut self, timeout: Duration) -> Result<(), String> {
        let mut deadline = self.io.now() + timeout;
        let mut is_first_wait = true;
        loop {
            match self.receive()? {
                Some(bytes) => {
                    self.input.extend_from_slice(&bytes);
                    return Ok(());
                }
                None if self.io.is_due(deadline) => return Err("timed out".into()),
                None => suspend().await,
            }
            // The time of the first poll is outdated if a file has blocked the task since.
            if core::mem::take(&mut is_first_wait) {
                deadline = self.io.now() + timeout;
            }
        }
    }

    /// Sends commands whose arguments are separated by spaces.
    pub(crate) fn send_lines(&self, lines: &[&str]) {
        let mut bytes = Vec::new();
        for line in lines {
            write_command(
                &mut bytes,
                &Vec::from_iter(line.split(' ').map(str::as_bytes)),
            );
        }
        self.send(bytes);
    }

    /// Returns the next reply, and fails if it is an error.
    pub(crate) async fn success(&mut self) -> Result<Frame> {
        let reply = self.reply().await?;
        match reply.as_error() {
            Some(error) => Err(Error::of_reply(&self.address, error)),
            None => Ok(reply),
        }
    }

    /// Executes one command whose arguments are separated by spaces.
    pub(crate) async fn query(&mut self, line: &str) -> Result<Frame> {
        self.send_lines(&[line]);
        self.success().await
    }

    /// Executes one command.
    pub(crate) async fn call(&mut self, args: &[&[u8]]) -> Result<Frame> {
        let mut bytes = Vec::new();
        write_command(&mut bytes, args);
        self.send(bytes);
        self.success().await
    }

    /// Returns the next reply, and fails if it is an error that may pass.
    pub(crate) async fn final_reply(&mut self) -> Result<Frame> {
        let reply = self.reply().await?;
        match (reply.as_error()).map(|it| Error::of_reply(&self.address, it)) {
            None | Some(Error::Refused(..)) => Ok(reply),
            Some(error) => Err(error),
        }
    }

    /// Like [`Self::call`], but returns a permanent error as the reply.
    pub(crate) async fn final_call(&mut self, args: &[&[u8]]) -> Result<Frame> {
        let mut bytes = Vec::new();
        write_command(&mut bytes, args);
        self.send(bytes);
        self.final_reply().await
    }

    pub(crate) fn unavailable(&self, reason: &str) -> Error {
        Error::Unavailable(self.address.clone(), reason.into())
    }

    /// Classifies the failure of a call of [`Link`].
    pub(crate) fn error(&self, error: LinkError) -> Error {
        match error {
            LinkError::Unreachable(reason) => self.unavailable(&reason),
            LinkError::Refused(reply) => Error::of_reply(&self.address, reply.as_bytes()),
        }
    }

    /// Sends a pipeline of encoded commands, and returns `count` replies, including error replies.
    /// The server may take long for each.
    pub(crate) async fn exchange(
        &mut self,
        request: &[u8],
        count: usize,
    ) -> Result<Vec<Frame>, LinkError> {
        self.send(request.to_vec());
        let mut replies = Vec::with_capacity(count);
        while replies.len() < count {
            let reply = self.reply_within(PIPELINE_TIMEOUT).await;
            replies.push(reply.map_err(LinkError::Unreachable)?);
        }
        Ok(replies)
    }

    /// Executes `INFO` or `CLUSTER INFO`.
    pub(crate) async fn info(&mut self, args: &[&str]) -> Result<Info, LinkError> {
        Ok(Info::from(&self.request(args).await?))
    }

    /// Consumes the header of the next reply, and returns its length, if the reply has the RESP
    /// type `marker` and is not null.
    pub(crate) async fn read_header(&mut self, marker: u8) -> Result<Option<usize>, LinkError> {
        while !self.input.contains(&b'\n') && self.input.len() < HEADER_LEN_MAX {
            let filled = self.fill(PIPELINE_TIMEOUT).await;
            filled.map_err(LinkError::Unreachable)?;
        }
        let mut lines = self.input.split_inclusive(|byte| *byte == b'\n');
        let line = lines.next().unwrap_or_default();
        let digits = line.strip_prefix(&[marker]).unwrap_or_default();
        let len = String::from_utf8_lossy(digits).trim_end().parse().ok();
        let consumed = len.map_or(0, |_| line.len());
        self.input.advance(consumed);
        Ok(len)
    }

    /// Returns the next `len` bytes of a reply whose header has been read.
    pub(crate) async fn read_exact(&mut self, len: usize) -> Result<Bytes, LinkError> {
        while self.input.len() < len {
            let filled = self.fill(PIPELINE_TIMEOUT).await;
            filled.map_err(LinkError::Unreachable)?;
        }
        Ok(self.input.split_to(len).freeze())
    }
}

impl Link for Connection {
    async fn request(&mut self, args: &[&str]) -> Result<Frame, LinkError> {
        self.send(encode(args));
        let reply = self.reply_within(self.timeout).await;
        let reply = reply.map_err(LinkError::Unreachable)?;
        LinkError::check(&reply).map(|()| reply)
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.io.mailbox().sockets.remove(&self.id);
        self.io.act(Action::Close(self.id));
    }
}

/// Returns the text of a string reply, or an empty text.
pub(crate) fn text(frame: &Frame) -> &str {
    str::from_utf8(frame.as_bytes().unwrap_or_default()).unwrap_or_default()
}
