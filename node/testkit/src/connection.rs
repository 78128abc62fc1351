//! A blocking RESP client that sends a pipeline and then reads its replies.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

use bytes::BytesMut;
use shoal_observer::Info;
use shoal_resp::{Decoder, Frame, Limits, write_command};

/// The size of the read buffer, in bytes.
const READ_LEN: usize = 65536;
/// The pipeline depth for loading data.
const PIPELINE_DEPTH: u32 = 500;

pub(crate) struct Connection {
    stream: TcpStream,
    decoder: Decoder,
    input: BytesMut,
}

impl Connection {
    pub(crate) fn open(port: u16) -> io::Result<Self> {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        stream.set_nodelay(true)?;
        // Valkey can block for over 30 seconds while it deletes a migrated slot of 10 million keys.
        stream.set_read_timeout(Some(Duration::from_secs(300)))?;
        Ok(Self {
            stream,
            decoder: Decoder::new(Limits::default()),
            input: BytesMut::new(),
        })
    }

    pub(crate) const fn stream(&self) -> &TcpStream {
        &self.stream
    }

    pub(crate) fn send(&mut self, commands: &[u8]) -> io::Result<()> {
        self.stream.write_all(commands)
    }

    /// Reads `count` replies. Fails on an error reply.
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

    /// Consumes up to `max` buffered replies, and returns their number.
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

    /// Reads from the socket once, blocking until data is available.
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
    pub(crate) fn ask(&mut self, args: &[impl AsRef<[u8]>]) -> io::Result<Frame> {
        let mut request = Vec::new();
        command(&mut request, args);
        self.send(&request)?;
        loop {
            if let Some(frame) = self.next_frame()? {
                return Ok(frame);
            }
            self.read_some()?;
        }
    }

    /// Sends, in pipelines, the commands that `write` appends for each number below `count`, and
    /// reads the replies. `write` returns the number of commands that it appended.
    pub(crate) fn write_all(
        &mut self,
        count: u32,
        write: impl Fn(u32, &mut Vec<u8>) -> usize,
    ) -> io::Result<()> {
        let mut batch = Vec::new();
        let mut next = 0;
        while next < count {
            let end = count.min(next + PIPELINE_DEPTH);
            batch.clear();
            let commands = (next..end).map(|nth| write(nth, &mut batch)).sum();
            self.send(&batch)?;
            self.read_replies(commands)?;
            next = end;
        }
        Ok(())
    }

    /// Sends `commands` as one pipeline. Fails if any reply is an error.
    pub(crate) fn run_all(&mut self, commands: &[&[&str]]) -> io::Result<()> {
        let mut requests = Vec::new();
        let replies = commands.iter().map(|args| command(&mut requests, args));
        let replies = replies.sum();
        self.send(&requests)?;
        self.read_replies(replies)
    }

    /// Returns a field of `INFO`, or an empty string if it is missing.
    pub(crate) fn info(&mut self, section: &str, field: &str) -> io::Result<String> {
        let Frame::Bulk(text) = self.ask(&["INFO", section])? else {
            return Err(io::ErrorKind::InvalidData.into());
        };
        let info = Info::new(String::from_utf8_lossy(&text));
        Ok(info.get(field).unwrap_or_default().to_owned())
    }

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

/// Appends a command to `out`. Returns 1, the number of replies to expect.
pub(crate) fn command(out: &mut Vec<u8>, args: &[impl AsRef<[u8]>]) -> usize {
    let args: Vec<&[u8]> = args.iter().map(AsRef::as_ref).collect();
    write_command(out, &args);
    1
}
