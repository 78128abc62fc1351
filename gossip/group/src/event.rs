//! The events that a service receives.

use core::fmt;
use core::net::SocketAddr;

use shoal_slots::NodeId;

/// A change in the group, as one process observes it. `Display` gives a line for a log.
// Not `Copy`, so that a later variant can own data.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Event {
    /// This process has become the leader, with this fencing token.
    Elected(u64),
    /// This process must stop using this token. The event precedes any later [`Event::Elected`] or
    /// [`Event::NewLeader`].
    LeadershipLost(u64),
    /// Another process has become the leader.
    NewLeader(Leader),
    /// Another process has become reachable.
    MemberUp(Member),
    /// A process that was up has been silent for the timeout, or has been replaced.
    MemberDown(Member),
    /// This process counts toward the majority. The event occurs after every start, once a majority
    /// of the voters have answered and no member knows of a later change. After replacing or
    /// restarting a process, wait for its event before you stop the next one.
    BecameVoter,
    /// No member has been up at this configured address for the timeout.
    Unreachable(SocketAddr),
    /// The processes that have kept their state are no majority, so the group is founded again.
    /// The next token exceeds the earlier ones only if the wall clocks are roughly right.
    MajorityLost,
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Elected(token) => write!(f, "elected with token {token}"),
            Self::LeadershipLost(token) => write!(f, "lost the leadership with token {token}"),
            Self::NewLeader(Leader { member, token }) => {
                write!(f, "{} leads with token {token}", member.address)
            }
            Self::MemberUp(Member { id, address }) => write!(f, "{address} is up as {id}"),
            Self::MemberDown(Member { id, address }) => write!(f, "{address} is down as {id}"),
            Self::BecameVoter => f.write_str("became a voter"),
            Self::Unreachable(address) => write!(
                f,
                "no member answers at {address}; check that it runs, with the same name and secret"
            ),
            Self::MajorityLost => {
                f.write_str("too many voters have lost their state; founding the group again")
            }
        }
    }
}

/// A process of the group.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[non_exhaustive]
pub struct Member {
    /// A random ID, which lasts as long as the saved state of the process.
    pub id: NodeId,
    /// The [address](crate::Config::address) of the process.
    pub address: SocketAddr,
}

/// A leader and its fencing token.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct Leader {
    /// The process that leads.
    pub member: Member,
    /// The fencing token, which grows with each election.
    pub token: u64,
}
