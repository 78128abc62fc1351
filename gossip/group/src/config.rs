//! The configuration of one process.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::net::SocketAddr;
use core::ops::RangeInclusive;
use core::time::Duration;

use shoal_record::Record;

use crate::error::StartError;

const TIMEOUTS: RangeInclusive<Duration> = Duration::from_millis(500)..=Duration::from_secs(3600);

/// The configuration of one process. All fields except `address` must be equal in the whole group.
#[derive(Clone)]
#[non_exhaustive]
pub struct Config {
    /// The address at which the other processes reach this one. It must be in `members`.
    pub address: SocketAddr,
    /// The addresses of all 1 to 15 processes, in any order. A leader needs more than half of them.
    pub members: Vec<SocketAddr>,
    /// How long a process may be silent before it counts as down: between 500 ms and one hour, and
    /// two seconds by default.
    pub timeout: Duration,
    /// The name of the group, which must not be empty. A process with another name cannot join.
    pub name: String,
    /// A shared secret that authenticates every packet. It is required unless all members have
    /// loopback addresses. Packets are not encrypted.
    pub secret: Option<Vec<u8>>,
    /// Whether the group may run on any addresses without a secret, so that anyone who reaches its
    /// ports can join or disrupt it. `false` by default.
    pub trusts_network: bool,
}

impl Config {
    /// Returns the defaults for the process at `address`, in a group of the processes at `members`.
    #[must_use]
    pub fn new(address: SocketAddr, members: impl IntoIterator<Item = SocketAddr>) -> Self {
        Self {
            address,
            members: members.into_iter().collect(),
            timeout: Duration::from_secs(2),
            name: "group".into(),
            secret: None,
            trusts_network: false,
        }
    }

    /// Checks that this process may accept connections at `address`. [`Group::new`](crate::Group::new)
    /// checks the members, and a driver calls this for a listener at any other address.
    ///
    /// # Errors
    /// Returns [`StartError::MissingSecret`] if other machines could join through that address.
    pub fn check_exposure(&self, address: SocketAddr) -> Result<(), StartError> {
        let is_local = address.ip().to_canonical().is_loopback();
        match is_local || self.secret.is_some() || self.trusts_network {
            true => Ok(()),
            false => Err(StartError::MissingSecret(address)),
        }
    }

    pub(crate) fn validate(&self) -> Result<(), StartError> {
        if !(1..=Record::MAX_VOTERS).contains(&self.members.len()) {
            return Err(StartError::MemberCount(self.members.len()));
        }
        for &address in self.members.iter().chain([&self.address]) {
            // The bus cannot announce the scope or flow label of an IPv6 address.
            let is_plain = address == SocketAddr::new(address.ip(), address.port());
            if address.ip().is_unspecified() || address.port() == 0 || !is_plain {
                return Err(StartError::UnusableAddress(address));
            }
        }
        for (index, &address) in self.members.iter().enumerate() {
            if self.members[..index].contains(&address) {
                return Err(StartError::RepeatedAddress(address));
            }
        }
        if !self.members.contains(&self.address) {
            Err(StartError::NotAMember(self.address))
        } else if !TIMEOUTS.contains(&self.timeout) {
            Err(StartError::Timeout(self.timeout))
        } else if self.name.is_empty() {
            Err(StartError::EmptyName)
        } else if self.secret.as_ref().is_some_and(Vec::is_empty) {
            Err(StartError::EmptySecret)
        } else {
            (self.members.iter()).try_for_each(|member| self.check_exposure(*member))
        }
    }
}

impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config")
            .field("address", &self.address)
            .field("members", &self.members)
            .field("timeout", &self.timeout)
            .field("name", &self.name)
            .field("has_secret", &self.secret.is_some())
            .field("trusts_network", &self.trusts_network)
            .finish()
    }
}
