//! The events that a running scenario reports.

use core::fmt;
use core::time::Duration;

use shoal_observer::{Event, Kind};
use shoal_simnet::HostId;
use shoal_slots::SLOT_COUNT;

use super::Action;
use crate::log::NodeEvent;

/// An event with its time.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct TimedEvent {
    /// The time since the start of the simulation.
    pub at: Duration,
    /// The event.
    pub what: ScenarioEvent,
}

/// An event that a running scenario reports. It corresponds to an observer [`Event`], but has typed
/// hosts and actions instead of strings.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum ScenarioEvent {
    /// The scenario executed an action.
    Done(Action),
    /// A node replied to a command with this error.
    Refused(HostId, String),
    /// A line of a node's log, or a note about its machine.
    Noted(HostId, String),
    /// Some node flagged these nodes PFAIL.
    Suspected(Vec<HostId>),
    /// Some node flagged these nodes FAIL, after reports from a majority.
    Failed(Vec<HostId>),
    /// These nodes are no longer flagged as failing.
    Recovered(Vec<HostId>),
    /// A replica started an election.
    Stands(HostId),
    /// The first node voted for the second.
    Voted([HostId; 2]),
    /// These nodes became primaries with slots.
    Promoted(Vec<HostId>),
    /// These primaries lost all their slots.
    Replaced(Vec<HostId>),
    /// The number of served slots changed to this value.
    Served(usize),
    /// All nodes agree about every slot, and every replica is connected to its primary.
    Well,
    /// The lists of [`Action::Appenders`] were read back after the cluster had recovered.
    WritesChecked {
        /// The number of appends that were acknowledged to a client.
        acknowledged: u64,
        /// The number of acknowledged appends that the lists do not contain.
        lost: u64,
    },
    /// The autopilot on this node has a new goal, or a new reason to wait. The text has the form
    /// `working: GOAL`.
    Autopilot(HostId, String),
    /// The scenario has waited in vain, and a lost primary cannot be replaced for this reason.
    NoFailover(String),
}

impl fmt::Display for TimedEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>10.3} s  {}", self.at.as_secs_f64(), self.what)
    }
}

impl fmt::Display for ScenarioEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        /// The maximum number of nodes listed in the text. Any others appear as "and N more".
        const NAMED: usize = 5;
        let kind = match self {
            // Always format `Served` with the text of `Kind::Unserved`, because that text includes
            // the number of served slots. The text of `Kind::Served` does not.
            Self::Served(_) => Kind::Unserved,
            _ => self.kind(),
        };
        let hosts = self.hosts();
        let event = Event::new(0, kind, hosts.iter().take(NAMED), self.text());
        match hosts.len().saturating_sub(NAMED) {
            0 => write!(f, "{event}"),
            more => write!(f, "{event} and {more} more"),
        }
    }
}

impl ScenarioEvent {
    pub(super) fn from_node(event: NodeEvent) -> Option<Self> {
        Some(match event {
            NodeEvent::Noted(host, text) => Self::Noted(host, text),
            NodeEvent::Stands(host) => Self::Stands(host),
            NodeEvent::Voted(hosts) => Self::Voted(hosts),
            NodeEvent::Autopilot(host, text) => Self::Autopilot(host, text),
            // The log has a line for each of these.
            NodeEvent::Decided(..) | NodeEvent::Discards(_) => return None,
        })
    }

    /// Converts a change reported by [`shoal_observer::Snapshot::changes_since`] to a scenario
    /// event. Returns `None` for kinds of change that scenarios do not report.
    pub(super) fn from_change(kind: Kind, hosts: Vec<HostId>, served: usize) -> Option<Self> {
        match kind {
            Kind::Suspected => Some(Self::Suspected(hosts)),
            Kind::Failed => Some(Self::Failed(hosts)),
            Kind::Recovered => Some(Self::Recovered(hosts)),
            Kind::Promoted => Some(Self::Promoted(hosts)),
            Kind::Replaced => Some(Self::Replaced(hosts)),
            Kind::Served | Kind::Unserved => Some(Self::Served(served)),
            _ => None,
        }
    }

    pub(super) const fn kind(&self) -> Kind {
        match self {
            Self::Done(_) | Self::WritesChecked { .. } | Self::NoFailover(_) => Kind::Done,
            Self::Autopilot(..) => Kind::Autopilot,
            Self::Refused(..) => Kind::Refused,
            Self::Noted(..) => Kind::Noted,
            Self::Suspected(_) => Kind::Suspected,
            Self::Failed(_) => Kind::Failed,
            Self::Recovered(_) => Kind::Recovered,
            Self::Stands(_) => Kind::Stands,
            Self::Voted(_) => Kind::Voted,
            Self::Promoted(_) => Kind::Promoted,
            Self::Replaced(_) => Kind::Replaced,
            Self::Served(slots) if *slots == SLOT_COUNT as usize => Kind::Served,
            Self::Served(_) => Kind::Unserved,
            Self::Well => Kind::Well,
        }
    }

    /// Returns the name of the variant in lowercase, or `checked` for `WritesChecked`.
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
            Self::WritesChecked { .. } => "checked",
            Self::Autopilot(..) => "autopilot",
            Self::NoFailover(_) => "nofailover",
        }
    }

    /// Returns the event's payload as text:
    ///
    /// - The action, for `Done`.
    /// - The message, for `Refused`, `Noted` and `Autopilot`.
    /// - The number of slots, for `Served`.
    /// - A sentence with both numbers, for `WritesChecked`.
    /// - A sentence with the reason, for `NoFailover`.
    /// - An empty string, for all other events.
    #[must_use]
    pub fn text(&self) -> String {
        match self {
            Self::Done(action) => action.to_string(),
            Self::Refused(_, text) | Self::Noted(_, text) | Self::Autopilot(_, text) => {
                text.clone()
            }
            Self::Served(slots) => slots.to_string(),
            Self::WritesChecked { acknowledged, lost } => {
                format!("check: {lost} of {acknowledged} acknowledged writes were lost")
            }
            Self::NoFailover(reason) => format!("no failover: {reason}"),
            _ => String::new(),
        }
    }

    /// Returns the affected nodes.
    #[must_use]
    pub const fn hosts(&self) -> &[HostId] {
        match self {
            Self::Refused(host, _)
            | Self::Noted(host, _)
            | Self::Autopilot(host, _)
            | Self::Stands(host) => core::slice::from_ref(host),
            Self::Voted(hosts) => hosts,
            Self::Suspected(hosts)
            | Self::Failed(hosts)
            | Self::Recovered(hosts)
            | Self::Promoted(hosts)
            | Self::Replaced(hosts) => hosts.as_slice(),
            Self::Done(_)
            | Self::Served(_)
            | Self::Well
            | Self::WritesChecked { .. }
            | Self::NoFailover(_) => &[],
        }
    }
}
