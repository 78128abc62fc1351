//! What can happen in a scenario, in words.

use core::fmt;
use core::time::Duration;

use shoal_simnet::HostId;
use shoal_slots::SLOT_COUNT;

use super::Act;

/// Something worth telling.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Moment {
    /// When, since the world began.
    pub at: Duration,
    /// What.
    pub what: Happening,
}

/// What happened.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Happening {
    /// The scenario does something.
    Done(Act),
    /// A node refuses what it is told, and says why.
    Refused(HostId, String),
    /// A node writes into its log, or something happens to its machine.
    Noted(HostId, String),
    /// A node doubts these nodes (PFAIL).
    Suspected(Vec<HostId>),
    /// A majority holds these nodes for dead (FAIL), and the first node says so.
    Failed(Vec<HostId>),
    /// These nodes are believed again.
    Recovered(Vec<HostId>),
    /// A replica asks the primaries for their votes.
    Stands(HostId),
    /// The first node votes for the second.
    Voted([HostId; 2]),
    /// These nodes became primaries with slots.
    Promoted(Vec<HostId>),
    /// These nodes are the primaries of no slot any more: others are, or no node.
    Replaced(Vec<HostId>),
    /// So many slots have a primary that serves them.
    Served(usize),
    /// All nodes agree about every slot, and every replica is connected to its primary.
    Well,
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>10.3} s  {}", self.at.as_secs_f64(), self.what)
    }
}

impl fmt::Display for Happening {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done(act) => write!(f, "> {act}"),
            Self::Refused(host, why) => write!(f, "{host} refuses: {why}"),
            Self::Noted(host, what) => write!(f, "{host}: {what}"),
            Self::Stands(host) => write!(f, "{host} asks for votes"),
            Self::Voted([voter, candidate]) => write!(f, "{voter} votes for {candidate}"),
            Self::Suspected(hosts)
            | Self::Failed(hosts)
            | Self::Recovered(hosts)
            | Self::Promoted(hosts)
            | Self::Replaced(hosts) => write!(f, "{}: {}", self.phrase(), Hosts(hosts)),
            Self::Served(slots) => write!(f, "{slots} of {SLOT_COUNT} slots are served"),
            Self::Well => f.write_str(self.phrase()),
        }
    }
}

impl Happening {
    /// One word for what it is.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Done(_) => "done",
            Self::Refused(..) => "refused",
            Self::Noted(..) => "noted",
            Self::Suspected(_) => "suspected",
            Self::Failed(_) => "failed",
            Self::Recovered(_) => "recovered",
            Self::Stands(_) => "stands",
            Self::Voted(_) => "voted",
            Self::Promoted(_) => "promoted",
            Self::Replaced(_) => "replaced",
            Self::Served(_) => "served",
            Self::Well => "well",
        }
    }

    /// What it means for the nodes that it happens to. `shoal local` says the same of real ones. Empty if there is more to say.
    #[must_use]
    pub const fn phrase(&self) -> &'static str {
        match self {
            Self::Suspected(_) => "suspected by some",
            Self::Failed(_) => "failed, says a majority",
            Self::Recovered(_) => "reachable again",
            Self::Promoted(_) => "primary now",
            Self::Replaced(_) => "no primary any more",
            Self::Well => "all is well: the nodes agree, and replicas are connected",
            Self::Done(_)
            | Self::Refused(..)
            | Self::Noted(..)
            | Self::Stands(_)
            | Self::Voted(_)
            | Self::Served(_) => "",
        }
    }

    /// What there is to say beside that and whom it happens to.
    #[must_use]
    pub fn text(&self) -> String {
        match self {
            Self::Done(act) => act.to_string(),
            Self::Refused(_, text) | Self::Noted(_, text) => text.clone(),
            Self::Served(slots) => slots.to_string(),
            _ => String::new(),
        }
    }

    /// To whom it happens.
    #[must_use]
    pub const fn hosts(&self) -> &[HostId] {
        match self {
            Self::Refused(host, _) | Self::Noted(host, _) | Self::Stands(host) => {
                core::slice::from_ref(host)
            }
            Self::Voted(hosts) => hosts,
            Self::Suspected(hosts)
            | Self::Failed(hosts)
            | Self::Recovered(hosts)
            | Self::Promoted(hosts)
            | Self::Replaced(hosts) => hosts.as_slice(),
            Self::Done(_) | Self::Served(_) | Self::Well => &[],
        }
    }
}

/// Names as many as a line has room for.
struct Hosts<'a>(&'a [HostId]);

impl fmt::Display for Hosts<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const NAMED: usize = 5;
        let named = self.0.iter().take(NAMED);
        for (place, host) in named.enumerate() {
            write!(f, "{}{host}", if place == 0 { "" } else { ", " })?;
        }
        match self.0.len().checked_sub(NAMED) {
            Some(more) if more > 0 => write!(f, " and {more} more"),
            _ => Ok(()),
        }
    }
}
