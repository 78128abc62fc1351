//! One connection, used by turns: commands go out, then their replies are read.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

use bytes::BytesMut;
use shoal_observer::Info;
use shoal_resp::{Decoder, Frame, Limits, write_command};

/// What is read at once, at most.
const READ_LEN: usize = 65536;
/// Commands that are sent at once while data is written.
const COMMANDS_AT_ONCE: u32 = 500;

/// See the module.
pub(crate) struct Connection {
    stream: TcpStream,
    decoder: Decoder,
    input: BytesMut,
}

impl Connection {
    /// Connects to a server on loopback.
    pub(crate) fn open(port: u16) -> io::Result<Self> {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(Duration::from_secs(30)))?;
        Ok(Self {
            stream,
            decoder: Decoder::new(Limits::default()),
            input: BytesMut::new(),
        })
    }

    pub(crate) const fn stream(&self) -> &TcpStream {
        &self.stream
    }

    /// Sends encoded commands.
    pub(crate) fn send(&mut self, commands: &[u8]) -> io::Result<()> {
        self.stream.write_all(commands)
    }

    /// Reads the replies to so many commands, none of which may be an error.
    pub(crate) fn read_replies(&mut self, count: usize) -> io::Result<()> {
        let mut left = count;
        while left > 0 {
            left -= self.take_replies(left)?;
            if left > 0 {
                self.read_some()?;
            }
        }
        Ok(())
    }

    /// Takes the replies that were read already, at most `max`. Returns how many there were.
    pub(crate) fn take_replies(&mut self, max: usize) -> io::Result<usize> {
        let mut taken = 0;
        while taken < max {
            match self.next_frame()? {
                Some(Frame::Error(text)) => {
                    return Err(io::Error::other(format!("an error reply: {text:?}")));
                }
                Some(_) => taken += 1,
                None => break,
            }
        }
        Ok(taken)
    }

    /// Reads what has come, and waits if nothing has.
    pub(crate) fn read_some(&mut self) -> io::Result<()> {
        let mut chunk = [0; READ_LEN];
        let n = self.stream.read(&mut chunk)?;
        if n == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.input.extend_from_slice(&chunk[..n]);
        Ok(())
    }

    /// Sends one command and waits for its reply.
    pub(crate) fn ask(&mut self, words: &[impl AsRef<[u8]>]) -> io::Result<Frame> {
        let mut request = Vec::new();
        command(&mut request, words);
        self.send(&request)?;
        loop {
            if let Some(frame) = self.next_frame()? {
                return Ok(frame);
            }
            self.read_some()?;
        }
    }

    /// Sends the commands that `write` appends for each number below `count`, some at a time, and reads the replies.
    /// `write` says how many commands it has appended.
    pub(crate) fn write_all(
        &mut self,
        count: u32,
        write: impl Fn(u32, &mut Vec<u8>) -> usize,
    ) -> io::Result<()> {
        let mut batch = Vec::new();
        let mut next = 0;
        while next < count {
            let end = count.min(next + COMMANDS_AT_ONCE);
            batch.clear();
            let commands = (next..end).map(|nth| write(nth, &mut batch)).sum();
            self.send(&batch)?;
            self.read_replies(commands)?;
            next = end;
        }
        Ok(())
    }

    /// Sends these commands; none may fail.
    pub(crate) fn insist(&mut self, commands: &[&[&str]]) -> io::Result<()> {
        let mut requests = Vec::new();
        let replies = commands.iter().map(|words| command(&mut requests, words));
        let replies = replies.sum();
        self.send(&requests)?;
        self.read_replies(replies)
    }

    /// A field of `INFO`; empty if there is no such field.
    pub(crate) fn info(&mut self, section: &str, field: &str) -> io::Result<String> {
        let Frame::Bulk(text) = self.ask(&["INFO", section])? else {
            return Err(io::ErrorKind::InvalidData.into());
        };
        let info = Info::new(String::from_utf8_lossy(&text));
        Ok(info.get(field).unwrap_or_default().to_owned())
    }

    /// A field of `INFO` that is a number.
    pub(crate) fn info_number(&mut self, section: &str, field: &str) -> io::Result<u64> {
        let text = self.info(section, field)?;
        text.parse().map_err(|_| io::ErrorKind::InvalidData.into())
    }

    fn next_frame(&mut self) -> io::Result<Option<Frame>> {
        self.decoder
            .decode(&mut self.input)
            .map_err(io::Error::other)
    }
}

/// Appends a request, which gets one reply.
pub(crate) fn command(out: &mut Vec<u8>, words: &[impl AsRef<[u8]>]) -> usize {
    let words: Vec<&[u8]> = words.iter().map(AsRef::as_ref).collect();
    write_command(out, &words);
    1
}
