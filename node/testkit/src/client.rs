//! A RESP client for tests.

use std::net::TcpStream;
use std::time::Duration;

use shoal_observer::Info;
use shoal_resp::Frame;

use crate::{Connection, POLL, WAIT_TIMEOUT, poll_until};

/// A [`Connection`] that panics if it closes or times out. The `try_` methods return `None` or
/// `false` instead.
#[derive(Debug)]
pub struct Client(Connection);

impl Client {
    /// Connects to a loopback port.
    pub fn try_connect(port: u16) -> Option<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port)).ok()?;
        Some(Self::over(stream).with_timeout(WAIT_TIMEOUT))
    }

    /// Wraps an existing connection.
    pub fn over(stream: TcpStream) -> Self {
        Self(Connection::over(stream))
    }

    /// Sets the read timeout.
    pub fn with_timeout(self, timeout: Duration) -> Self {
        // On macOS, the call fails if the server has already closed the connection.
        let _ = self.0.stream().set_read_timeout(Some(timeout));
        self
    }

    /// Extends the read timeout, for commands that process a whole dataset.
    pub fn long_timeout(self) -> Self {
        self.with_timeout(WAIT_TIMEOUT * 10)
    }

    /// Writes bytes, without reading a reply.
    pub fn send(&mut self, bytes: &[u8]) {
        self.0.send(bytes).unwrap();
    }

    /// Like [`Self::send`].
    pub fn try_send(&mut self, bytes: &[u8]) -> bool {
        self.0.send(bytes).is_ok()
    }

    /// Reads one reply.
    pub fn receive(&mut self) -> Frame {
        self.0.receive().expect("a reply")
    }

    /// Like [`Self::receive`].
    pub fn try_receive(&mut self) -> Option<Frame> {
        self.0.receive().ok()
    }

    /// Sends a command and reads its reply.
    pub fn ask(&mut self, args: &[&str]) -> Frame {
        let reply = self.0.ask(args);
        reply.unwrap_or_else(|error| panic!("no reply to {args:?}: {error}"))
    }

    /// Like [`Self::ask`], for binary arguments.
    pub fn ask_bytes(&mut self, args: &[&[u8]]) -> Frame {
        self.0.ask(args).expect("a reply")
    }

    /// Like [`Self::ask`].
    pub fn try_ask(&mut self, args: &[&str]) -> Option<Frame> {
        self.0.ask(args).ok()
    }

    /// Sends a command and returns its reply, formatted by [`text_of`].
    pub fn text(&mut self, args: &[&str]) -> String {
        text_of(&self.ask(args))
    }

    /// Like [`Self::text`].
    pub fn try_text(&mut self, args: &[&str]) -> Option<String> {
        self.try_ask(args).as_ref().map(text_of)
    }

    /// Sends a command and returns its reply as a number, or 0 if the reply is not one.
    pub fn number(&mut self, args: &[&str]) -> u64 {
        self.text(args).parse().unwrap_or(0)
    }

    /// Sends a command that must be answered with `OK`.
    #[track_caller]
    pub fn ok(&mut self, args: &[&str]) {
        assert_eq!(self.text(args), "OK");
    }

    /// Returns a field of `INFO`, or `""` if it is missing.
    pub fn info(&mut self, name: &str) -> String {
        let info = Info::from(&self.ask(&["INFO"]));
        info.get(name).unwrap_or_default().to_owned()
    }

    /// Returns a numeric field of `INFO`. Panics if it is missing.
    pub fn info_number(&mut self, name: &str) -> u64 {
        self.info(name).parse().expect(name)
    }

    /// Repeats a command until its reply is `expected`.
    pub fn wait_for_reply(&mut self, args: &[&str], expected: &str) {
        self.wait_until(args, |reply| reply == expected);
    }

    /// Repeats a command until its reply contains `part`, and returns that reply.
    pub fn wait_for_text(&mut self, args: &[&str], part: &str) -> String {
        self.wait_until(args, |reply| reply.contains(part))
    }

    /// Repeats a command until `accept` returns `true` for its reply, and returns that reply.
    pub fn wait_until(&mut self, args: &[&str], accept: impl Fn(&str) -> bool) -> String {
        let mut last = String::new();
        let accepted = poll_until(WAIT_TIMEOUT, POLL, || {
            last = self.text(args);
            accept(&last)
        });
        assert!(accepted.is_some(), "{args:?} still returns: {last}");
        last
    }
}

/// Formats a reply as text. Errors start with `-`, and array elements are separated by spaces.
pub fn text_of(frame: &Frame) -> String {
    if let Some(error) = frame.as_error() {
        return format!("-{}", String::from_utf8_lossy(error));
    }
    if let Some(bytes) = frame.as_bytes() {
        return String::from_utf8_lossy(bytes).into_owned();
    }
    if let Some(number) = frame.as_integer() {
        return number.to_string();
    }
    if let Some(items) = frame.as_items() {
        return items.iter().map(text_of).collect::<Vec<_>>().join(" ");
    }
    "(nil)".into()
}
