//! Requests from the control plane to its driver.

use shoal_coordinator::Notice;
use shoal_gossip::LinkId;
use shoal_gossip::nodes_conf::NodesConfText;
use shoal_replication::ManualKind;

use super::lookup::Lookup;
use crate::data_plane::LogLevel;

/// The sequence number of a save of nodes.conf. Saves run in order, so confirming one also confirms
/// all earlier ones.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Generation(pub u64);

/// An action that the driver must perform.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum ControlEvent {
    /// Open a cluster bus link, and report [`shoal_gossip::LinkChange::Connected`] or
    /// `ConnectFailed`.
    Connect {
        /// The ID of the new link.
        link: LinkId,
        /// The peer's IP address.
        ip: String,
        /// The bus port.
        port: u16,
    },
    /// Close a cluster bus link or cancel its connection attempt. The driver need not report the
    /// closure to the control plane.
    Close {
        /// The link to close.
        link: LinkId,
    },
    /// Resolve a hostname and call [`super::ControlPlane::handle_lookup_result`]. There is no time
    /// limit.
    LookUp(Lookup),
    /// Replace nodes.conf by writing a temporary file, syncing it, renaming it, and syncing the
    /// directory. Then call [`super::ControlPlane::saved`] or
    /// [`super::ControlPlane::save_failed`].
    Save {
        /// The ID of this save, which the driver passes to `saved` or `save_failed`.
        generation: Generation,
        /// The complete contents of the file.
        text: String,
        /// Always `true`: after a power loss, an unsynced replacement could be empty or partial.
        fsync: bool,
    },
    /// Write a line to the server log.
    Log {
        /// The severity.
        level: LogLevel,
        /// The message, without a timestamp or newline.
        text: String,
    },
    /// Log this message and stop the node.
    Fatal(String),
    /// Reports a decision to the simulator. It needs no action.
    #[doc(hidden)]
    Decided(Decision),
}

/// A decision of a replica that determines which writes its shard may lose.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[doc(hidden)]
#[non_exhaustive]
pub enum Decision {
    /// The replica takes over once it has all writes of its primary.
    PlannedFailover,
    /// The replica takes over with the writes that it has.
    ForcedFailover,
    /// The replica leaves its shard for a primary without replicas.
    Migration,
    /// The replica takes over a synchronous shard, although no copy is provably complete.
    NewestCopy,
}

impl Decision {
    pub(super) const fn of(notice: &Notice) -> Option<Self> {
        Some(match notice {
            Notice::ManualAccepted(ManualKind::Plain) | Notice::InheritanceAccepted => {
                Self::PlannedFailover
            }
            Notice::ManualAccepted(_) => Self::ForcedFailover,
            Notice::Migrates { .. } => Self::Migration,
            _ => return None,
        })
    }
}

/// A handler with one method per [`ControlEvent`], so that a driver cannot miss a new event.
pub trait ControlEventHandler {
    /// Opens a cluster bus link. See [`ControlEvent::Connect`].
    fn connect(&mut self, link: LinkId, ip: String, port: u16);
    /// Closes a cluster bus link. See [`ControlEvent::Close`].
    fn close(&mut self, link: LinkId);
    /// Resolves a hostname. See [`ControlEvent::LookUp`].
    fn look_up(&mut self, lookup: Lookup);
    /// Replaces nodes.conf. See [`ControlEvent::Save`].
    fn save(&mut self, generation: Generation, text: String, fsync: bool);
    /// Writes a line to the server log. See [`ControlEvent::Log`].
    fn log(&mut self, level: LogLevel, text: String);
    /// Logs `reason` and stops the node. See [`ControlEvent::Fatal`].
    fn fatal(&mut self, reason: String);
    /// Observes a decision. Only the simulator needs this method.
    #[doc(hidden)]
    fn decided(&mut self, _: Decision) {}
}

impl ControlEvent {
    /// Calls the handler's method for this event.
    pub fn dispatch(self, handler: &mut impl ControlEventHandler) {
        match self {
            Self::Connect { link, ip, port } => handler.connect(link, ip, port),
            Self::Close { link } => handler.close(link),
            Self::LookUp(lookup) => handler.look_up(lookup),
            Self::Save {
                generation,
                text,
                fsync,
            } => handler.save(generation, text, fsync),
            Self::Log { level, text } => handler.log(level, text),
            Self::Fatal(reason) => handler.fatal(reason),
            Self::Decided(decision) => handler.decided(decision),
        }
    }
}

/// A request to save nodes.conf. Like [`ControlEvent::Save`], but the text is still in separate
/// pieces, so the caller decides when to concatenate them.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Save {
    /// The ID of this save, which the driver passes to `saved` or `save_failed`.
    pub generation: Generation,
    /// The complete contents of the file.
    pub text: NodesConfText,
    /// Always `true`: after a power loss, an unsynced replacement could be empty or partial.
    pub fsync: bool,
}

impl From<Save> for ControlEvent {
    fn from(save: Save) -> Self {
        Self::Save {
            generation: save.generation,
            text: save.text.concat(),
            fsync: save.fsync,
        }
    }
}
