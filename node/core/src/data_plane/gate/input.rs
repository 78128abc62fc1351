//! The inputs of the data plane in a form that can be queued.

use crate::data_plane::base::{ClientId, DiskPurpose, Followup, PrimaryLinkInput};
use crate::disk::DiskAnswer;
use crate::messages::{ToData, Topology};

/// An input that may have to wait at the gate.
#[derive(Debug)]
pub(crate) enum Input {
    Control(ToData),
    PrimaryLink {
        /// Identifies the connection, which an earlier input in the queue may close.
        generation: u64,
        event: LinkEvent,
    },
    Disk(DiskPurpose, DiskAnswer),
    Followup(Followup),
    /// A client's connection has closed.
    Closed(ClientId),
}

impl Input {
    /// Merges the directly following input into this one. Returns `false` if they must stay apart.
    pub(super) fn absorb(&mut self, next: &Self) -> bool {
        match (self, next) {
            (Self::Control(first), Self::Control(second)) => {
                // A role must be applied with the slot map that accompanied it.
                let has_role = Topology::of(first).is_some_and(|it| it.role.is_some());
                let Some(merged) = Topology::merge(first, second).filter(|_| !has_role) else {
                    return false;
                };
                *first = merged;
            }
            (
                Self::PrimaryLink {
                    generation,
                    event: LinkEvent::Bytes(bytes),
                },
                Self::PrimaryLink {
                    generation: next,
                    event: LinkEvent::Bytes(more),
                },
            ) if generation == next => bytes.extend_from_slice(more),
            _ => return false,
        }
        true
    }
}

/// A [`PrimaryLinkInput`] that owns its data.
#[derive(Debug)]
pub(crate) enum LinkEvent {
    Addresses { primary: String, local: String },
    Connected,
    Bytes(Vec<u8>),
    Closed,
}

impl LinkEvent {
    pub(crate) fn as_input(&self) -> PrimaryLinkInput<'_> {
        match self {
            Self::Addresses { primary, local } => PrimaryLinkInput::Addresses { primary, local },
            Self::Connected => PrimaryLinkInput::Connected,
            Self::Bytes(bytes) => PrimaryLinkInput::Bytes(bytes),
            Self::Closed => PrimaryLinkInput::Closed,
        }
    }
}

impl From<PrimaryLinkInput<'_>> for LinkEvent {
    fn from(input: PrimaryLinkInput<'_>) -> Self {
        match input {
            PrimaryLinkInput::Addresses { primary, local } => Self::Addresses {
                primary: primary.to_owned(),
                local: local.to_owned(),
            },
            PrimaryLinkInput::Connected => Self::Connected,
            PrimaryLinkInput::Bytes(bytes) => Self::Bytes(bytes.to_vec()),
            PrimaryLinkInput::Closed => Self::Closed,
        }
    }
}
