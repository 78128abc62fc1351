//! One connection to a node, one command at a time.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use bytes::BytesMut;
use shoal_observer::Info;
use shoal_platform::system_text;
use shoal_platform::tls::{self, Stream};
use shoal_resp::{Decoder, Frame, Limits, write_command};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::{Access, Address};

/// How long a node may take to answer. A node that is busy starting is asked again by the caller.
const ANSWER_MAX: Duration = Duration::from_secs(2);

/// How many bytes of many commands are written at once, and how long that, or the next bytes of their replies, may take.
const PART: usize = 1 << 20;
const PART_MAX: Duration = Duration::from_secs(60);

/// Why there is no answer, or none that was hoped for.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// No node can be spoken to there.
    #[error("{0}")]
    Unreachable(String),
    /// The node has refused the command: its error reply.
    #[error("{0}")]
    Refused(String),
}

impl Failure {
    fn network(error: &io::Error) -> Self {
        Self::Unreachable(system_text(error))
    }

    /// Whether this is an error reply that begins so.
    pub(crate) fn is(&self, code: &str) -> bool {
        matches!(self, Self::Refused(text) if text.split(' ').next() == Some(code))
    }
}

/// A client of one node.
pub(crate) struct Client {
    stream: Stream,
    decoder: Decoder,
    input: BytesMut,
}

impl Client {
    /// Connects, and logs in if there is a password.
    pub(crate) async fn connect(access: &Access, address: &Address) -> Result<Self, Failure> {
        let late = |_| Failure::Unreachable("no node answers there".into());
        let stream = timeout(ANSWER_MAX, dial(access, address))
            .await
            .map_err(late)??;
        let mut client = Self {
            stream,
            decoder: Decoder::new(Limits::default()),
            input: BytesMut::new(),
        };
        if let Some(password) = &access.password {
            let words = match &access.user {
                Some(user) => vec!["AUTH", user, password],
                None => vec!["AUTH", password],
            };
            match client.ask(&words).await {
                // A password that the server did not ask for does no harm.
                Err(Failure::Refused(text)) if text.contains("without any password") => {}
                answer => drop(answer?),
            }
        }
        Ok(client)
    }

    /// The address that the node was reached at, whatever name it was called by.
    pub(crate) fn peer_ip(&self) -> Option<IpAddr> {
        let address = self.stream.tcp().peer_addr().ok()?;
        Some(address.ip().to_canonical())
    }

    /// Sends a command and reads its reply as text; an error reply is an error.
    pub(crate) async fn ask(&mut self, words: &[&str]) -> Result<String, Failure> {
        let frame = self.ask_frame(words).await?;
        Ok(text_of(&frame))
    }

    /// Sends `INFO` or `CLUSTER INFO`, and parses the reply.
    pub(crate) async fn info(&mut self, words: &[&str]) -> Result<Info, Failure> {
        self.ask(words).await.map(Info::new)
    }

    /// Sends a command and returns its reply; an error reply is an error.
    pub(crate) async fn ask_frame(&mut self, words: &[&str]) -> Result<Frame, Failure> {
        let arguments: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
        let mut request = Vec::new();
        write_command(&mut request, &arguments);
        let exchange = async {
            self.stream.write_all(&request).await?;
            self.stream.flush().await?;
            self.reply().await
        };
        let frame = timeout(ANSWER_MAX, exchange)
            .await
            .map_err(|_| Failure::Unreachable("it does not answer".into()))?
            .map_err(|error| Failure::network(&error))?;
        match frame.as_error() {
            Some(error) => Err(Failure::Refused(
                String::from_utf8_lossy(error).into_owned(),
            )),
            None => Ok(frame),
        }
    }

    /// Sends commands that are written already, all in one go, and reads their replies, errors among them. It takes as long as it
    /// takes, as long as something comes.
    pub(crate) async fn exchange(
        &mut self,
        requests: &[u8],
        count: usize,
    ) -> Result<Vec<Frame>, Failure> {
        let late = |_| Failure::Unreachable("it does not answer".into());
        let failed = |error| Failure::network(&error);
        for part in requests.chunks(PART) {
            let written = timeout(PART_MAX, self.stream.write_all(part)).await;
            written.map_err(late)?.map_err(failed)?;
        }
        let flushed = timeout(PART_MAX, self.stream.flush()).await;
        flushed.map_err(late)?.map_err(failed)?;
        let mut frames = Vec::with_capacity(count);
        while frames.len() < count {
            let frame = self.decoder.decode(&mut self.input);
            match frame.map_err(|error| failed(io::Error::other(error)))? {
                Some(frame) => frames.push(frame),
                None => {
                    let read = timeout(PART_MAX, self.stream.read_buf(&mut self.input)).await;
                    if read.map_err(late)?.map_err(failed)? == 0 {
                        return Err(Failure::Unreachable("it closed the connection".into()));
                    }
                }
            }
        }
        Ok(frames)
    }

    /// Returns when the node has closed the connection, or says something unasked.
    pub(crate) async fn ended(&mut self) {
        let _ = self.stream.read_buf(&mut self.input).await;
    }

    async fn reply(&mut self) -> io::Result<Frame> {
        loop {
            let frame = self.decoder.decode(&mut self.input);
            if let Some(frame) = frame.map_err(io::Error::other)? {
                return Ok(frame);
            }
            if self.stream.read_buf(&mut self.input).await? == 0 {
                return Err(io::Error::other("it closed the connection"));
            }
        }
    }
}

/// A text or a number as text; nothing of anything else.
pub(crate) fn text_of(frame: &Frame) -> String {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    match frame.as_integer() {
        Some(number) => number.to_string(),
        None => frame.as_bytes().map(text).unwrap_or_default(),
    }
}

async fn dial(access: &Access, address: &Address) -> Result<Stream, Failure> {
    let Address { host, port } = address;
    let stream = TcpStream::connect((host.as_str(), *port))
        .await
        .map_err(|error| Failure::network(&error))?;
    match &access.connector {
        None => Ok(Stream::Plain(stream)),
        Some(connector) => tls::begin(connector, host, stream)
            .await
            .map_err(|error| Failure::network(&error)),
    }
}
