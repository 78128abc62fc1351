//! The login with which the nodes of a managed cluster reach each other's client ports.

use core::fmt;
use core::net::IpAddr;

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

/// The credentials that follow from one `cluster-auth-secret`. None of them reveals the secret.
///
/// ```
/// use shoal_acl::{NodeClaim, NodeLogin};
///
/// let login = NodeLogin::new(b"0123456789abcdef");
/// let (here, there) = ("10.0.0.1".parse().ok(), "10.0.0.2".parse().ok());
/// let password = login.sign(NodeClaim::Password(here));
/// assert!(login.verify(NodeClaim::Password(here), password.as_bytes()));
/// assert!(!login.verify(NodeClaim::Password(there), password.as_bytes()));
/// ```
#[derive(Clone, Eq, PartialEq)]
pub struct NodeLogin(Vec<u8>);

/// A statement that only a holder of the secret can sign.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum NodeClaim<'a> {
    /// The password of [`NodeLogin::USER`] at this address. `None` stands for any address, and is
    /// meant for Unix sockets and forwarded ports. Nodes never send that password.
    Password(Option<IpAddr>),
    /// Asks the node at an address to identify itself, with a nonce.
    Challenge(IpAddr, &'a [u8]),
    /// Answers the challenge with this address and nonce, and names the node's ID.
    Identity(IpAddr, &'a [u8], &'a [u8]),
    /// The default `hash-seed`, which nodes never send.
    HashSeed,
}

impl NodeLogin {
    /// The name of the reserved user, which has all permissions.
    pub const USER: &str = "shoal-node";

    /// Derives the credentials from `secret`.
    #[must_use]
    pub fn new(secret: &[u8]) -> Self {
        Self(secret.to_vec())
    }

    /// Returns the HMAC-SHA-256 of `claim`, in hexadecimal.
    #[must_use]
    pub fn sign(&self, claim: NodeClaim<'_>) -> String {
        let (kind, ip, parts): (_, _, &[&[u8]]) = match claim {
            NodeClaim::Password(ip) => ("password", ip, &[]),
            NodeClaim::Challenge(ip, nonce) => ("challenge", Some(ip), &[nonce]),
            NodeClaim::Identity(ip, nonce, id) => ("identity", Some(ip), &[nonce, id]),
            NodeClaim::HashSeed => ("hash-seed", None, &[]),
        };
        let ip = ip.map_or_else(String::new, |ip| ip.to_canonical().to_string());
        let mut mac = Hmac::<Sha256>::new_from_slice(&self.0).expect("HMAC accepts any key");
        // The input of a bus packet's MAC begins with a byte below 4, so the two never coincide.
        mac.update(Self::USER.as_bytes());
        for part in [kind.as_bytes(), ip.as_bytes()].iter().chain(parts) {
            mac.update(&(part.len() as u64).to_be_bytes());
            mac.update(part);
        }
        let digest = mac.finalize().into_bytes();
        digest.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// Returns whether `signature` belongs to `claim`. The comparison takes constant time.
    #[must_use]
    pub fn verify(&self, claim: NodeClaim<'_>, signature: &[u8]) -> bool {
        let expected = self.sign(claim);
        let pairs = expected.bytes().zip(signature);
        let difference = pairs.fold(0, |all, (a, b)| core::hint::black_box(all | (a ^ b)));
        difference == 0 && expected.len() == signature.len()
    }
}

impl fmt::Debug for NodeLogin {
    /// Omits the secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("NodeLogin").finish_non_exhaustive()
    }
}
