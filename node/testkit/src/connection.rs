//! A blocking RESP client that sends a pipeline and then reads its replies.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

use shoal_observer::Info;
use shoal_resp::{BytesMut, Decoder, Frame, Limits, write_command};

/// The size of the read buffer, in bytes.
const READ_LEN: usize = 65536;
/// The pipeline depth for loading data.
const PIPELINE_DEPTH: u32 = 500;

/// A connection whose methods return I/O errors.
#[derive(Debug)]
pub struct Connection<S = TcpStream> {
    stream: S,
    decoder: Decoder,
    input: BytesMut,
}

impl Connection {
    /// Connects to a loopback port, with the socket options for a benchmark.
    pub fn open(port: u16) -> io::Result<Self> {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        stream.set_nodelay(true)?;
        // Valkey can block for over 30 seconds while it deletes a migrated slot of 10 million keys.
        stream.set_read_timeout(Some(Duration::from_secs(300)))?;
        Ok(Self::over(stream))
    }
}

impl<S: Read + Write> Connection<S> {
    /// Wraps an existing connection.
    pub fn over(stream: S) -> Self {
        Self {
            stream,
            decoder: Decoder::new(Limits::default()),
            input: BytesMut::new(),
        }
    }

    /// Returns the socket.
    pub const fn stream(&self) -> &S {
        &self.stream
    }

    /// Writes encoded commands, without reading their replies.
    pub fn send(&mut self, commands: &[u8]) -> io::Result<()> {
        self.stream.write_all(commands)
    }

    /// Reads `count` replies. Fails on an error reply.
    pub fn read_replies(&mut self, count: usize) -> io::Result<()> {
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
    pub fn take_replies(&mut self, max: usize) -> io::Result<usize> {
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
    pub fn read_some(&mut self) -> io::Result<()> {
        let mut chunk = [0; READ_LEN];
        let n = uninterrupted(|| self.stream.read(&mut chunk))?;
        if n == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.input.extend_from_slice(&chunk[..n]);
        Ok(())
    }

    /// Sends one command and waits for its reply.
    pub fn ask(&mut self, args: &[impl AsRef<[u8]>]) -> io::Result<Frame> {
        self.send(&request(args))?;
        self.receive()
    }

    /// Reads one reply.
    pub fn receive(&mut self) -> io::Result<Frame> {
        loop {
            if let Some(frame) = self.next_frame()? {
                return Ok(frame);
            }
            self.read_some()?;
        }
    }

    /// Reads one reply, and also returns its encoding.
    pub fn receive_with_bytes(&mut self) -> io::Result<(Frame, Vec<u8>)> {
        let mut bytes = self.input.to_vec();
        loop {
            let frame = self.next_frame()?;
            let undecoded = self.input.len();
            if let Some(frame) = frame {
                bytes.truncate(bytes.len() - undecoded);
                return Ok((frame, bytes));
            }
            self.read_some()?;
            bytes.extend_from_slice(&self.input[undecoded..]);
        }
    }

    pub(crate) fn has_input(&self) -> bool {
        !self.input.is_empty()
    }

    /// Sends, in pipelines, the commands that `write` appends for each number below `count`, and
    /// reads the replies. `write` returns the number of commands that it appended.
    pub fn write_all(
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
    pub fn run_all(&mut self, commands: &[&[&str]]) -> io::Result<()> {
        let mut requests = Vec::new();
        let replies = commands.iter().map(|args| command(&mut requests, args));
        let replies = replies.sum();
        self.send(&requests)?;
        self.read_replies(replies)
    }

    /// Returns a field of `INFO`, or an empty string if it is missing.
    pub fn info(&mut self, section: &str, field: &str) -> io::Result<String> {
        let Frame::Bulk(text) = self.ask(&["INFO", section])? else {
            return Err(io::ErrorKind::InvalidData.into());
        };
        let info = Info::new(String::from_utf8_lossy(&text));
        Ok(info.get(field).unwrap_or_default().to_owned())
    }

    /// Returns a numeric field of `INFO`. Fails if it is missing.
    pub fn info_number(&mut self, section: &str, field: &str) -> io::Result<u64> {
        let text = self.info(section, field)?;
        text.parse().map_err(|_| io::ErrorKind::InvalidData.into())
    }

    fn next_frame(&mut self) -> io::Result<Option<Frame>> {
        self.decoder
            .decode(&mut self.input)
            .map_err(io::Error::other)
    }
}

/// Repeats a system call for as long as a signal interrupts it.
///
/// Linux does not restart a read from a socket that has a timeout. Even an unhandled `SIGCHLD` can
/// interrupt it, if it arrives while another test is spawning a process.
pub fn uninterrupted<T>(mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match call() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            result => return result,
        }
    }
}

/// Appends a command to `out`. Returns 1, the number of replies to expect.
pub fn command(out: &mut Vec<u8>, args: &[impl AsRef<[u8]>]) -> usize {
    let args: Vec<&[u8]> = args.iter().map(AsRef::as_ref).collect();
    write_command(out, &args);
    1
}

/// Encodes one command.
pub fn request(args: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let mut request = Vec::new();
    command(&mut request, args);
    request
}
