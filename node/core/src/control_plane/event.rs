//! What the control plane asks of the shell.

use shoal_gossip::LinkId;
use shoal_gossip::nodes_conf::NodesConfText;

use super::names::Lookup;
use crate::data_plane::LogLevel;

/// The number of a save. Saves are carried out in order, so a confirmed one confirms those before it.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Generation(pub u64);

/// Something for the shell to do.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum ControlEvent {
    /// Open a connection of the bus, and report [`shoal_gossip::LinkChange::Connected`] or `ConnectFailed`.
    Connect {
        /// The id it will have.
        link: LinkId,
        /// The address.
        ip: String,
        /// The bus port.
        port: u16,
    },
    /// Close a connection of the bus, or stop dialling. Need not be reported.
    Close {
        /// Which.
        link: LinkId,
    },
    /// Look up a name, however long that takes, and call [`super::ControlPlane::looked_up`].
    LookUp(Lookup),
    /// Replace nodes.conf by this text: write beside it, rename, and with `fsync` bring file and directory to
    /// disk. Then call [`super::ControlPlane::saved`], or [`super::ControlPlane::save_failed`].
    Save {
        /// To be echoed.
        generation: Generation,
        /// The whole file.
        text: String,
        /// Whether others may learn of it only once it is on disk.
        fsync: bool,
    },
    /// A line for the log.
    Log {
        /// How much it matters.
        level: LogLevel,
        /// The line, without time and newline.
        text: String,
    },
    /// Log this and end the process.
    Fatal(String),
}

/// A method for each [`ControlEvent`], so that a shell cannot pass over a new one by mistake.
pub trait ControlEventHandler {
    /// [`ControlEvent::Connect`]
    fn connect(&mut self, link: LinkId, ip: String, port: u16);
    /// [`ControlEvent::Close`]
    fn close(&mut self, link: LinkId);
    /// [`ControlEvent::LookUp`]
    fn look_up(&mut self, lookup: Lookup);
    /// [`ControlEvent::Save`]
    fn save(&mut self, generation: Generation, text: String, fsync: bool);
    /// [`ControlEvent::Log`]
    fn log(&mut self, level: LogLevel, text: String);
    /// [`ControlEvent::Fatal`]
    fn fatal(&mut self, reason: String);
}

impl ControlEvent {
    /// Calls the method that this event has.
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
        }
    }
}

/// A [`ControlEvent::Save`] whose text is still in parts.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Save {
    /// To be echoed.
    pub generation: Generation,
    /// The whole file.
    pub text: NodesConfText,
    /// Whether others may learn of it only once it is on disk.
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
