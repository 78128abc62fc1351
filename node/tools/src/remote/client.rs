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
use tokio::time::error::Elapsed;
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
    /// Fails with [`Self::Refused`] if `reply` is an error reply.
    pub(crate) fn check(reply: &Frame) -> Result<(), Self> {
        match reply.as_error() {
            Some(error) => Err(Self::Refused(String::from_utf8_lossy(error).into_owned())),
            None => Ok(()),
        }
    }

    /// Whether this is an error reply that begins so.
    pub(crate) fn is(&self, code: &str) -> bool {
        matches!(self, Self::Refused(text) if text.split(' ').next() == Some(code))
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Unreachable(system_text(&error))
    }
}

impl From<Elapsed> for Failure {
    fn from(_: Elapsed) -> Self {
        Self::Unreachable("it does not answer".into())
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
        let frames = timeout(ANSWER_MAX, self.exchange(&encode(words), 1)).await??;
        let frame = frames.into_iter().next().unwrap_or(Frame::Null);
        Failure::check(&frame).map(|()| frame)
    }

    /// Sends commands that are written already, all in one go, and reads their replies, errors among them. It takes as long as it
    /// takes, as long as something comes.
    pub(crate) async fn exchange(
        &mut self,
        requests: &[u8],
        count: usize,
    ) -> Result<Vec<Frame>, Failure> {
        for part in requests.chunks(PART) {
            timeout(PART_MAX, self.stream.write_all(part)).await??;
        }
        timeout(PART_MAX, self.stream.flush()).await??;
        let mut frames = Vec::with_capacity(count);
        while frames.len() < count {
            let frame = self.decoder.decode(&mut self.input);
            if let Some(frame) = frame.map_err(io::Error::other)? {
                frames.push(frame);
            } else if timeout(PART_MAX, self.stream.read_buf(&mut self.input)).await?? == 0 {
                return Err(Failure::Unreachable("it closed the connection".into()));
            }
        }
        Ok(frames)
    }

    /// Returns when the node has closed the connection, or says something unasked.
    pub(crate) async fn ended(&mut self) {
        let _ = self.stream.read_buf(&mut self.input).await;
    }
}

/// Encodes one command.
pub(crate) fn encode(words: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let mut request = Vec::new();
    write_command(
        &mut request,
        &Vec::from_iter(words.iter().map(AsRef::as_ref)),
    );
    request
}

/// Returns the value of `name` in a map, or in an array of alternating names and values.
pub(crate) fn field<'a>(map: &'a Frame, name: &str) -> Option<&'a Frame> {
    let mut pairs = map.as_pairs()?;
    pairs.find_map(|(key, value)| (key.as_bytes() == Some(name.as_bytes())).then_some(value))
}

/// A text or a number as text; nothing of anything else.
pub(crate) fn text_of(frame: &Frame) -> String {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    match frame.as_integer() {
        Some(number) => number.to_string(),
        None => frame.as_bytes().map(text).unwrap_or_default(),
    }
}

async fn dial(access: &Access, address: &Address) -> io::Result<Stream> {
    let Address { host, port } = address;
    let stream = TcpStream::connect((host.as_str(), *port)).await?;
    match &access.connector {
        None => Ok(Stream::Plain(stream)),
        Some(connector) => tls::begin(connector, host, stream).await,
    }
}
