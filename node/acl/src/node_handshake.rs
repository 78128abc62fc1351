//! The client's side of the login as `shoal-node`.

use core::fmt;
use core::net::IpAddr;

use shoal_resp::{BytesMut, Decoder, Frame, Limits, write_command};
use shoal_slots::NodeId;

use crate::{NodeClaim, NodeLogin};

/// The maximum size of both replies together, in bytes.
const INPUT_LEN_MAX: usize = 4096;
/// The maximum number of characters that are quoted from an error reply.
const QUOTE_LEN_MAX: usize = 200;

/// Logs a new connection in as [`NodeLogin::USER`].
///
/// The server gets no password before it has answered `CLUSTER IDENTIFY` with a proof of the
/// secret. The proof covers the server's IP address and node ID, so a server at a stale address
/// cannot obtain one by relaying the challenge to a member. The password is valid only at that
/// address.
///
/// ```
/// use shoal_acl::{HandshakeStep, NodeHandshake, NodeLogin};
///
/// let login = NodeLogin::new(b"0123456789abcdef");
/// let mut handshake = NodeHandshake::new(login, "orders", [10, 0, 0, 1].into(), 7);
/// assert!(handshake.challenge().starts_with(b"*6\r\n$7\r\nCLUSTER\r\n"));
/// assert!(matches!(handshake.handle_bytes(b"+OK\r\n"), HandshakeStep::Invalid(_)));
/// ```
pub struct NodeHandshake {
    login: NodeLogin,
    cluster_name: String,
    ip: IpAddr,
    nonce: [u8; 8],
    /// The IDs that the server may have. Empty for any.
    expected: Vec<NodeId>,
    allows_forwarding: bool,
    node: Option<NodeId>,
    has_sent_password: bool,
    decoder: Decoder,
    input: BytesMut,
    received: usize,
}

/// The next step of a [`NodeHandshake`]. All but the first two end it.
#[derive(Clone, Eq, PartialEq)]
pub enum HandshakeStep {
    /// Read more bytes.
    Read,
    /// Write these bytes, and read more.
    Write(Vec<u8>),
    /// The connection is logged in.
    LoggedIn,
    /// The login has failed for this reason. The connection is still usable.
    Refused(String),
    /// The server has violated the protocol in this way. Close the connection.
    Invalid(String),
}

impl NodeHandshake {
    /// The code of the error with which a node answers a valid challenge for another address.
    pub const WRONG_ADDRESS: &str = "WRONGADDR";

    /// Prepares the login on a connection to `ip`. An empty `cluster_name` matches any cluster.
    /// `nonce` must be random.
    #[must_use]
    pub fn new(login: NodeLogin, cluster_name: &str, ip: IpAddr, nonce: u64) -> Self {
        Self {
            login,
            cluster_name: cluster_name.to_owned(),
            ip,
            nonce: nonce.to_be_bytes(),
            expected: Vec::new(),
            allows_forwarding: false,
            node: None,
            has_sent_password: false,
            decoder: Decoder::new(Limits::default()),
            input: BytesMut::new(),
            received: 0,
        }
    }

    /// Sends the password only to a node with one of these IDs, unless there are none.
    #[must_use]
    pub fn expecting(self, expected: Vec<NodeId>) -> Self {
        Self { expected, ..self }
    }

    /// Allows a loopback address to be a forwarded port. If the server there denies having that
    /// address, it gets the password for any address, without a proof.
    #[must_use]
    pub fn allowing_forwarded_port(self) -> Self {
        let allows_forwarding = self.ip.to_canonical().is_loopback();
        Self {
            allows_forwarding,
            ..self
        }
    }

    /// Returns the address that the connection must lead to.
    #[must_use]
    pub const fn ip(&self) -> IpAddr {
        self.ip
    }

    /// Returns the server's ID, once the server has proved it.
    #[must_use]
    pub const fn node(&self) -> Option<NodeId> {
        self.node
    }

    /// Returns the first bytes to write.
    #[must_use]
    pub fn challenge(&self) -> Vec<u8> {
        let signature = self.login.sign(NodeClaim::Challenge(self.ip, &self.nonce));
        let ip = self.ip.to_string();
        let [name, ip, signature] = [&self.cluster_name, &ip, &signature].map(String::as_bytes);
        encode(&[b"CLUSTER", b"IDENTIFY", name, ip, &self.nonce, signature])
    }

    /// Handles bytes from the server.
    pub fn handle_bytes(&mut self, bytes: &[u8]) -> HandshakeStep {
        self.received = self.received.saturating_add(bytes.len());
        if self.received > INPUT_LEN_MAX {
            return HandshakeStep::Invalid("a reply is too long".into());
        }
        self.input.extend_from_slice(bytes);
        match self.decoder.decode(&mut self.input) {
            Ok(None) => HandshakeStep::Read,
            Ok(Some(reply)) if self.input.is_empty() => self.handle_reply(&reply),
            Ok(Some(_)) => HandshakeStep::Invalid("a reply is unexpected".into()),
            Err(error) => HandshakeStep::Invalid(format!("a reply is invalid: {error}")),
        }
    }

    fn handle_reply(&mut self, reply: &Frame) -> HandshakeStep {
        let is_forwarded = |error: &[u8]| {
            self.allows_forwarding && error.starts_with(Self::WRONG_ADDRESS.as_bytes())
        };
        match (reply.as_error(), self.has_sent_password) {
            (Some(error), false) if is_forwarded(error) => self.send_password(None),
            (Some(error), _) => HandshakeStep::Refused(quote(error)),
            (None, true) => HandshakeStep::LoggedIn,
            (None, false) => match self.verified_id(reply) {
                None => HandshakeStep::Invalid("the server has not proved the secret".into()),
                Some(id) if self.expected.is_empty() || self.expected.contains(&id) => {
                    self.node = Some(id);
                    self.send_password(Some(self.ip))
                }
                Some(id) => HandshakeStep::Refused(format!("the address now belongs to {id}")),
            },
        }
    }

    /// Returns the node ID in a reply to `CLUSTER IDENTIFY`, if its proof is valid.
    fn verified_id(&self, reply: &Frame) -> Option<NodeId> {
        let [id, proof] = reply.as_items()? else {
            return None;
        };
        let (id, proof) = (id.as_bytes()?, proof.as_bytes()?);
        let claim = NodeClaim::Identity(self.ip, &self.nonce, id);
        let is_proved = self.login.verify(claim, proof);
        NodeId::parse(id).ok().filter(|_| is_proved)
    }

    fn send_password(&mut self, ip: Option<IpAddr>) -> HandshakeStep {
        self.has_sent_password = true;
        let password = self.login.sign(NodeClaim::Password(ip));
        let user = NodeLogin::USER.as_bytes();
        HandshakeStep::Write(encode(&[b"AUTH", user, password.as_bytes()]))
    }
}

impl fmt::Debug for NodeHandshake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeHandshake")
            .field("ip", &self.ip)
            .field("node", &self.node)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for HandshakeStep {
    /// Omits the password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Read => f.write_str("Read"),
            Self::Write(_) => f.write_str("Write(..)"),
            Self::LoggedIn => f.write_str("LoggedIn"),
            Self::Refused(reason) => write!(f, "Refused({reason:?})"),
            Self::Invalid(reason) => write!(f, "Invalid({reason:?})"),
        }
    }
}

fn encode(command: &[&[u8]]) -> Vec<u8> {
    let mut bytes = Vec::new();
    write_command(&mut bytes, command);
    bytes
}

/// Makes an unverified server's error reply fit for the log.
fn quote(error: &[u8]) -> String {
    let printable = |byte: &u8| match byte {
        b' '..=b'~' => char::from(*byte),
        _ => '?',
    };
    error.iter().take(QUOTE_LEN_MAX).map(printable).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn handshake(ip: [u8; 4]) -> NodeHandshake {
        NodeHandshake::new(NodeLogin::new(b"secret"), "orders", ip.into(), 0)
    }

    #[test]
    fn proof_of_another_secret_or_address_gets_no_password() {
        for (secret, ip) in [("other", [10, 0, 0, 1]), ("secret", [10, 0, 0, 2])] {
            let claim = NodeClaim::Identity(ip.into(), &[0; 8], &[b'a'; 40]);
            let proof = NodeLogin::new(secret.as_bytes()).sign(claim);
            let reply = encode(&[&[b'a'; 40], proof.as_bytes()]);
            let step = handshake([10, 0, 0, 1]).handle_bytes(&reply);
            assert!(matches!(step, HandshakeStep::Invalid(_)), "{step:?}");
        }
    }

    #[test]
    fn member_with_another_id_gets_no_password() {
        let (id, ip) = ([b'a'; 40], [10, 0, 0, 1]);
        let proof = NodeLogin::new(b"secret").sign(NodeClaim::Identity(ip.into(), &[0; 8], &id));
        let step = |expected: [u8; 40]| {
            let mut handshake = handshake(ip).expecting(vec![NodeId::parse(&expected).unwrap()]);
            handshake.handle_bytes(&encode(&[&id, proof.as_bytes()]))
        };
        assert!(matches!(step(id), HandshakeStep::Write(_)));
        assert!(matches!(step([b'b'; 40]), HandshakeStep::Refused(_)));
    }

    #[test]
    fn password_for_any_address_is_sent_only_to_a_forwarded_loopback_port() {
        let is_sent = |mut handshake: NodeHandshake| {
            let step = handshake.handle_bytes(b"-WRONGADDR not an address of this node\r\n");
            matches!(step, HandshakeStep::Write(_))
        };
        assert!(is_sent(handshake([127, 0, 0, 1]).allowing_forwarded_port()));
        assert!(!is_sent(handshake([127, 0, 0, 1])));
        assert!(!is_sent(handshake([10, 0, 0, 1]).allowing_forwarded_port()));
    }
}
