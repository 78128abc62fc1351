//! A minimal RESP client for one node.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use bytes::BytesMut;
use shoal_acl::{HandshakeStep, NodeHandshake, NodeLogin};
use shoal_archive::{Link, LinkError};
use shoal_observer::Info;
use shoal_observer::reply::{Topology, text_of};
use shoal_platform::error_text;
use shoal_platform::tls::{self, Stream};
use shoal_resp::{Decoder, Frame, Limits, Version, write_command};
use shoal_slots::NodeId;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::error::Elapsed;
use tokio::time::timeout;

use super::advice::Advice;
use super::{Access, Address, CLUSTER_SECRET};

/// The timeout for connecting and for a single command. Callers retry if the node is starting.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// The maximum number of request bytes per socket write when sending a pipeline. Each write, and
/// each read of the replies, must complete within [`CHUNK_TIMEOUT`].
const CHUNK_LEN: usize = 1 << 20;
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);
/// The buffer space for each outstanding reply, so that one read can return many of them.
const REPLY_LEN: usize = 64;
const READ_AHEAD_MAX: usize = 16 << 10;

#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// The connection failed or timed out.
    #[error("{0}")]
    Unreachable(String),
    /// The node returned this error reply.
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

    /// Returns `true` if this is an error reply whose first word is `code`.
    pub(crate) fn is(&self, code: &str) -> bool {
        matches!(self, Self::Refused(text) if text.split(' ').next() == Some(code))
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Unreachable(error_text(&error))
    }
}

impl From<Elapsed> for Failure {
    fn from(_: Elapsed) -> Self {
        Self::Unreachable("request timed out".into())
    }
}

impl From<LinkError> for Failure {
    fn from(error: LinkError) -> Self {
        match error {
            LinkError::Refused(text) => Self::Refused(text),
            other => Self::Unreachable(other.to_string()),
        }
    }
}

impl From<Failure> for LinkError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Unreachable(reason) => Self::Unreachable(reason),
            Failure::Refused(text) => Self::Refused(text),
        }
    }
}

pub(crate) struct Client {
    stream: Stream,
    decoder: Decoder,
    input: BytesMut,
    advice: Advice,
    has_replied: bool,
}

impl Client {
    /// Connects, and authenticates if a password is set.
    pub(crate) async fn connect(access: &Access, address: &Address) -> Result<Self, Failure> {
        let mut client = Self::connect_without_setup(access, address).await?;
        if !access.is_source {
            client.reveal_cluster().await?;
        }
        Ok(client)
    }

    /// Like [`Self::connect`], but sends nothing after the login.
    pub(super) async fn connect_without_setup(
        access: &Access,
        address: &Address,
    ) -> Result<Self, Failure> {
        let mut logins = access.node_logins.iter();
        loop {
            match Self::connect_with(access, address, logins.next()).await {
                Err(failure) if failure.is("WRONGPASS") && logins.len() > 0 => {}
                result => return result,
            }
        }
    }

    async fn connect_with(
        access: &Access,
        address: &Address,
        node_login: Option<&NodeLogin>,
    ) -> Result<Self, Failure> {
        let late = |_| Failure::Unreachable("connection timed out".into());
        let stream = timeout(REPLY_TIMEOUT, dial(access, address))
            .await
            .map_err(late)??;
        // A reply to `DUMP` can be longer than the longest argument of a request.
        let mut limits = Limits::default();
        limits.bulk_len_max = u32::MAX.into();
        let mut client = Self {
            stream,
            decoder: Decoder::new(limits),
            input: BytesMut::new(),
            advice: access.advice.clone(),
            has_replied: false,
        };
        let is_node = match node_login {
            Some(login) => timeout(REPLY_TIMEOUT, client.log_in_as_node(login)).await??,
            None => false,
        };
        if !is_node {
            client.log_in(access).await?;
        }
        Ok(client)
    }

    /// Logs in as `shoal-node`. Returns `false` if the server is not a managed node.
    async fn log_in_as_node(&mut self, login: &NodeLogin) -> Result<bool, Failure> {
        let ip = self.stream.tcp().peer_addr()?.ip().to_canonical();
        let nonce = getrandom::u64().map_err(|error| Failure::Unreachable(error.to_string()))?;
        let mut handshake =
            NodeHandshake::new(login.clone(), "", ip, nonce).allowing_forwarded_port();
        let mut step = HandshakeStep::Write(handshake.challenge());
        loop {
            let request = match step {
                HandshakeStep::Read => Vec::new(),
                HandshakeStep::Write(bytes) => bytes,
                HandshakeStep::LoggedIn => return Ok(true),
                HandshakeStep::Refused(error) if error.starts_with("WRONGPASS") => {
                    let advice = format!("check {CLUSTER_SECRET}");
                    return Err(Failure::Refused(append(&error, &advice)));
                }
                HandshakeStep::Refused(error) if is_from_unmanaged_node(&error) => {
                    return Ok(false);
                }
                HandshakeStep::Refused(error) => return Err(Failure::Refused(error)),
                HandshakeStep::Invalid(reason) => return Err(Failure::Unreachable(reason)),
            };
            let mut reply = Vec::new();
            for frame in self.exchange(&request, 1).await? {
                shoal_resp::encode(&frame, Version::Resp2, &mut reply);
            }
            step = handshake.handle_bytes(&reply);
        }
    }

    /// Sends `AUTH` with each password in turn, until the node accepts one.
    async fn log_in(&mut self, access: &Access) -> Result<(), Failure> {
        let mut result = Ok(());
        for password in access.passwords() {
            let args = match &access.user {
                Some(user) => vec!["AUTH", user, password],
                None => vec!["AUTH", password],
            };
            match self.query(&args).await {
                // Ignore the error from a server that requires no password.
                Err(Failure::Refused(text)) if text.contains("without any password") => {
                    return Ok(());
                }
                Err(failure) if failure.is("WRONGPASS") => {
                    let text = append(&failure.to_string(), &self.advice.refused_login());
                    result = Err(Failure::Refused(text));
                }
                answer => return answer.map(drop),
            }
        }
        result
    }

    /// Sends `CLIENT CAPA cluster` if the node hides its cluster because of `sentinel-port`. Other
    /// servers do not get the command, because Redis would count it as an error.
    async fn reveal_cluster(&mut self) -> Result<(), Failure> {
        match self.info(&["INFO", "cluster"]).await {
            Ok(info) if info.get("sentinel_port").is_some() => {
                self.query(&["CLIENT", "CAPA", "cluster"]).await.map(drop)
            }
            // A full server closes the connection after this error.
            Err(Failure::Refused(text)) if text.contains("max number of clients") => {
                Err(Failure::Refused(text))
            }
            Ok(_) | Err(Failure::Refused(_)) => Ok(()),
            Err(failure) => Err(failure),
        }
    }

    /// Checks that this connection has reached the node `id`. Behind a load balancer or a name of
    /// several nodes, each connection can reach another node.
    pub(crate) async fn check_identity(&mut self, id: NodeId) -> Result<(), Failure> {
        let nodes = Topology::parse(&self.query(&["CLUSTER", "NODES"]).await?);
        match nodes.map_err(Failure::Unreachable)?.myself() {
            Some(line) if line.id == id => Ok(()),
            _ => Err(Failure::Unreachable(
                "this address leads to different nodes. Name a single node instead".into(),
            )),
        }
    }

    /// Returns the authenticated connection, for use by another driver.
    pub(crate) fn into_stream(self) -> Stream {
        self.stream
    }

    pub(crate) fn peer_ip(&self) -> Option<IpAddr> {
        let address = self.stream.tcp().peer_addr().ok()?;
        Some(address.ip().to_canonical())
    }

    /// Sends a command and returns its reply as text. An error reply becomes [`Failure::Refused`].
    pub(crate) async fn query(&mut self, args: &[&str]) -> Result<String, Failure> {
        let frame = self.query_frame(args).await?;
        Ok(text_of(&frame))
    }

    /// Sends `INFO` or `CLUSTER INFO`, and parses the reply.
    pub(crate) async fn info(&mut self, args: &[&str]) -> Result<Info, Failure> {
        self.query(args).await.map(Info::new)
    }

    /// Sends a command and returns its reply. An error reply becomes [`Failure::Refused`].
    pub(crate) async fn query_frame(&mut self, args: &[&str]) -> Result<Frame, Failure> {
        let frames = timeout(REPLY_TIMEOUT, self.exchange(&encode(args), 1)).await??;
        let frame = frames.into_iter().next().unwrap_or(Frame::Null);
        Failure::check(&frame).map(|()| frame)
    }

    /// Sends a pipeline of encoded commands and returns `count` replies, including error replies.
    /// There is no overall timeout as long as data keeps flowing.
    pub(crate) async fn exchange(
        &mut self,
        requests: &[u8],
        count: usize,
    ) -> Result<Vec<Frame>, Failure> {
        let mut frames = match self.transfer(requests, count).await {
            // A mismatch in the use of TLS appears only when the first reply is due.
            Err(Failure::Unreachable(reason)) if !self.has_replied => {
                return Err(Failure::Unreachable(self.advice.explain_hang_up(&reason)));
            }
            result => result?,
        };
        for frame in &mut frames {
            if let Some(error) = frame.as_error().filter(|it| it.starts_with(b"NOAUTH ")) {
                let error = String::from_utf8_lossy(error);
                *frame = Frame::error(&append(&error, &self.advice.missing_password()));
            }
        }
        Ok(frames)
    }

    async fn transfer(&mut self, requests: &[u8], count: usize) -> Result<Vec<Frame>, Failure> {
        for part in requests.chunks(CHUNK_LEN) {
            timeout(CHUNK_TIMEOUT, self.stream.write_all(part)).await??;
        }
        timeout(CHUNK_TIMEOUT, self.stream.flush()).await??;
        let mut frames = Vec::with_capacity(count);
        while frames.len() < count {
            let frame = self.decoder.decode(&mut self.input);
            if let Some(frame) = frame.map_err(io::Error::other)? {
                self.has_replied = true;
                frames.push(frame);
            } else {
                let missing = count - frames.len();
                self.input
                    .reserve(missing.saturating_mul(REPLY_LEN).min(READ_AHEAD_MAX));
                self.fill().await?;
            }
        }
        Ok(frames)
    }

    async fn fill(&mut self) -> Result<(), Failure> {
        match timeout(CHUNK_TIMEOUT, self.stream.read_buf(&mut self.input)).await?? {
            0 => Err(Failure::Unreachable(
                "connection closed by the server".into(),
            )),
            _ => Ok(()),
        }
    }

    /// Completes when the node closes the connection or sends unsolicited data.
    pub(crate) async fn closed(&mut self) {
        let _ = self.stream.read_buf(&mut self.input).await;
    }
}

impl Link for Client {
    async fn request(&mut self, args: &[&str]) -> Result<Frame, LinkError> {
        Ok(self.query_frame(args).await?)
    }
}

/// Returns whether an error in reply to `CLUSTER IDENTIFY` shows that the server lacks
/// `cluster-managed`, or the command.
fn is_from_unmanaged_node(error: &str) -> bool {
    let starts = ["ERR This", "ERR unknown", "ERR Unknown", "NOAUTH", "NOPERM"];
    starts.iter().any(|start| error.starts_with(start))
}

/// Appends `advice` to an error reply, whose code stays the first word.
fn append(error: &str, advice: &str) -> String {
    format!("{}: {advice}", error.trim_end_matches('.'))
}

pub(crate) fn encode(args: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let mut request = Vec::new();
    write_command(
        &mut request,
        &Vec::from_iter(args.iter().map(AsRef::as_ref)),
    );
    request
}

async fn dial(access: &Access, address: &Address) -> io::Result<Stream> {
    let Address { host, port } = address;
    let stream = shoal_platform::net::connect(host, *port, None).await?;
    // Otherwise, the end of a pipeline could wait for the server's delayed ACK.
    stream.set_nodelay(true)?;
    match &access.connector() {
        None => Ok(Stream::Plain(stream)),
        Some(connector) => (tls::connect(connector, host, stream).await).map_err(|error| {
            io::Error::other(access.advice.explain_handshake(&error_text(&error)))
        }),
    }
}
