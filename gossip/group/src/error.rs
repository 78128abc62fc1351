//! The errors of [`Group::new`](crate::Group::new).

use alloc::string::String;
use core::net::SocketAddr;
use core::time::Duration;

/// The reason why a process cannot start.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The list of members is empty or too long.
    #[error("the group has {0} members; list 1 to 15 addresses")]
    MemberCount(usize),
    /// An address has an unspecified IP address, port 0, an IPv6 scope or a flow label.
    #[error("other members cannot connect to {0}; give a specific IP address and port, no scope")]
    UnusableAddress(SocketAddr),
    /// An address is listed twice.
    #[error("the members include {0} twice; list each address once")]
    RepeatedAddress(SocketAddr),
    /// The address of this process is not listed.
    #[error("the members lack {0}, the address of this process; add it")]
    NotAMember(SocketAddr),
    /// The timeout is out of range.
    #[error("the timeout is {0:?}; choose between 500 ms and one hour")]
    Timeout(Duration),
    /// The name is empty.
    #[error("the name of the group is empty; choose a name")]
    EmptyName,
    /// The secret is empty.
    #[error("the secret of the group is empty; set a random secret")]
    EmptySecret,
    /// The group has no secret, although this is not a loopback address.
    #[error("anyone who reaches {0} could join the group; set Config::secret in all processes")]
    MissingSecret(SocketAddr),
    /// The saved state cannot be read, for the given reason.
    #[error("the saved state is damaged ({0}); delete it to join as a new process")]
    DamagedState(String),
    /// The state was saved by the process at this other address.
    #[error("the saved state belongs to the process at {0}; give each process its own state")]
    ForeignState(SocketAddr),
    /// The state was saved under another [name](crate::Config::name).
    #[error(
        "the saved state belongs to a group of another name; restore that name, or delete the state"
    )]
    OtherGroup,
}
