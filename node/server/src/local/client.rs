//! [`LocalClient`], through which a host program sends commands to its node.

use std::collections::VecDeque;
use std::fmt;
use std::time::{Duration, Instant};

use shoal_resp::Frame;
use tokio::io::DuplexStream;

use super::LocalClientError;
use super::pipe::Pipe;
use super::request::Request;
use crate::block_on::block_until;

/// Maximum bytes of push messages that calls set aside. It equals the default output buffer limit
/// of a subscriber.
const PUSHES_MAX: usize = 32 << 20;

/// A connection to a node in the same process, without a socket.
///
/// [`Server::connect`](crate::Server::connect) creates it. The node treats it like a client of the
/// Unix socket, with the address `in-process:0`. It has its own ACL user, database, protocol
/// version and transaction, and is subject to `maxclients`, `timeout`, `CLIENT KILL` and the buffer
/// limits. Dropping it disconnects. Open one connection for each thread or task.
///
/// The `_async` methods work on any executor. The other methods block the calling thread, and never
/// depend on the caller's runtime.
///
/// ```
/// use shoal_server::{Builder, Frame};
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let dir = tempfile::tempdir()?;
/// # let config = format!("dir {:?}\nport 0\nlogfile node.log", dir.path());
/// # let server = Builder::parse(config)?.require_listener(false).start()?;
/// let (mut subscriber, mut publisher) = (server.connect()?, server.connect()?);
/// subscriber.call(["SUBSCRIBE", "news"])?;
/// assert_eq!(publisher.call(["PUBLISH", "news", "hello"])?, Frame::Integer(1));
/// let message = Frame::array(["message", "news", "hello"].map(Frame::bulk));
/// assert_eq!(subscriber.receive()?, message);
/// # Ok(())
/// # }
/// ```
pub struct LocalClient {
    /// The connection, or `None` if this side has closed it. An operation that is not cancel safe
    /// moves the pipe into its future, so that cancellation closes the connection.
    pipe: Option<Pipe>,
    /// The push messages that arrived ahead of a call's reply, with their encoded lengths.
    pushes: VecDeque<(Frame, usize)>,
    /// The sum of the lengths in `pushes`.
    pushes_len: usize,
    /// A lower bound on the number of sent commands whose reply has not been received. `None` after
    /// `CLIENT REPLY`, which lets the node omit replies.
    unanswered: Option<usize>,
    timeout: Option<Duration>,
}

impl LocalClient {
    pub(super) fn new(stream: DuplexStream) -> Self {
        Self {
            pipe: Some(Pipe::new(stream)),
            pushes: VecDeque::new(),
            pushes_len: 0,
            unanswered: Some(0),
            timeout: None,
        }
    }

    /// Sends a command and returns its reply, which may be an error reply.
    ///
    /// RESP3 push messages that arrive first are kept for [`Self::receive`]. In RESP3, a command
    /// such as `SUBSCRIBE` returns the confirmation for its last argument, and keeps the others
    /// like push messages.
    ///
    /// After `MONITOR`, `CLIENT REPLY` or a RESP2 `SUBSCRIBE`, replies no longer correspond to
    /// commands, and this method returns the next one. Use [`Self::send`] and [`Self::receive`]
    /// on such a connection.
    ///
    /// # Errors
    /// Returns an error if `command` is empty, the reply to an earlier [`Self::send`] is unread,
    /// the connection is closed, the timeout expires, or too many push messages are unread. The
    /// last two close the connection.
    pub fn call(
        &mut self,
        command: impl IntoIterator<Item: AsRef<[u8]>>,
    ) -> Result<Frame, LocalClientError> {
        block(self.timeout, self.call_async(command))
    }

    /// Calls a command like [`Self::call`], without blocking.
    ///
    /// Dropping the unfinished future closes the connection. A blocking command such as `BLPOP`
    /// therefore stops waiting, and no later call can receive this command's reply.
    ///
    /// # Errors
    /// See [`Self::call`].
    pub async fn call_async(
        &mut self,
        command: impl IntoIterator<Item: AsRef<[u8]>>,
    ) -> Result<Frame, LocalClientError> {
        let request = Request::new(command)?;
        if self.pipe.is_some() && matches!(self.unanswered, Some(1..)) {
            return Err(LocalClientError::UnreadReplies);
        }
        let mut pipe = self.pipe.take().ok_or(LocalClientError::Closed)?;
        self.unanswered = self.unanswered.filter(|_| !request.sets_reply_mode);
        // If the node closes the connection during the write, its last reply may give the reason.
        let _ = pipe.write(&request.encoded).await;
        let mut confirmed = 0;
        loop {
            let (frame, len) = pipe.read().await?;
            if request.is_answered_by(&frame, &mut confirmed) {
                self.pipe = Some(pipe);
                return Ok(frame);
            }
            self.pushes.push_back((frame, len));
            self.pushes_len += len;
            if self.pushes_len > PUSHES_MAX {
                return Err(LocalClientError::TooManyPushes);
            }
        }
    }

    /// Sends a command without waiting for its reply, as in a pipeline. If the client is dropped
    /// before the reply is received, the command may not run.
    ///
    /// # Errors
    /// Returns an error if `command` is empty, the connection is closed, or the timeout expires,
    /// which closes it.
    pub fn send(
        &mut self,
        command: impl IntoIterator<Item: AsRef<[u8]>>,
    ) -> Result<(), LocalClientError> {
        block(self.timeout, self.send_async(command))
    }

    /// Sends a command like [`Self::send`], without blocking. Dropping the unfinished future closes
    /// the connection.
    ///
    /// # Errors
    /// See [`Self::send`].
    pub async fn send_async(
        &mut self,
        command: impl IntoIterator<Item: AsRef<[u8]>>,
    ) -> Result<(), LocalClientError> {
        let request = Request::new(command)?;
        let mut pipe = self.pipe.take().ok_or(LocalClientError::Closed)?;
        let written = pipe.write(&request.encoded).await;
        self.pipe = Some(pipe);
        let replies = usize::from(written.is_ok() && request.subscription.is_none());
        let unanswered = self.unanswered.filter(|_| !request.sets_reply_mode);
        self.unanswered = unanswered.map(|count| count + replies);
        written
    }

    /// Returns the next reply or push message.
    ///
    /// # Errors
    /// Returns an error if the connection is closed and its remaining output has been received, or
    /// if the timeout expires. The connection stays open after a timeout.
    pub fn receive(&mut self) -> Result<Frame, LocalClientError> {
        block(self.timeout, self.receive_async())
    }

    /// Receives like [`Self::receive`], without blocking. This method is cancel safe.
    ///
    /// # Errors
    /// See [`Self::receive`].
    pub async fn receive_async(&mut self) -> Result<Frame, LocalClientError> {
        if let Some((push, len)) = self.pushes.pop_front() {
            self.pushes_len -= len;
            return Ok(push);
        }
        let pipe = self.pipe.as_mut().ok_or(LocalClientError::Closed)?;
        let (frame, _) = pipe.read().await.inspect_err(|_| self.pipe = None)?;
        if !matches!(frame.value(), Frame::Push(_)) {
            self.unanswered = self.unanswered.map(|count| count.saturating_sub(1));
        }
        Ok(frame)
    }

    /// Limits how long each blocking method waits. The default is `None`, which means no limit.
    ///
    /// The `_async` methods ignore this setting. Use your executor's timer with them.
    pub fn set_timeout(&mut self, timeout: Option<Duration>) {
        self.timeout = timeout;
    }
}

impl fmt::Debug for LocalClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The buffers are omitted, because replies may contain secrets.
        f.debug_struct("LocalClient")
            .field("timeout", &self.timeout)
            .finish_non_exhaustive()
    }
}

/// Blocks until `operation` completes, or cancels it after `timeout`.
fn block<T>(
    timeout: Option<Duration>,
    operation: impl Future<Output = Result<T, LocalClientError>>,
) -> Result<T, LocalClientError> {
    let deadline = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
    block_until(deadline, operation).unwrap_or(Err(LocalClientError::TimedOut))
}
