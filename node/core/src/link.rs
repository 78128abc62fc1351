//! The data plane's outbound connections to other servers, called *links*.
//!
//! The data plane requests them with [`DataEvent::LinkConnect`](crate::DataEvent::LinkConnect) and
//! related events. The driver reports their activity through
//! [`DataPlane::handle_link`](crate::DataPlane::handle_link).

/// The ID of an outbound connection that the data plane requested. IDs are never reused.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct DataLinkId(pub u64);

impl DataLinkId {
    const RELAY: u64 = 1 << 63;

    pub(crate) const fn of_relay(number: u64) -> Self {
        Self(Self::RELAY | number)
    }

    /// Returns whether the connection relays clients to the primary. It uses TLS if `tls-replication`
    /// is set, and needs no [`LinkInput::Written`].
    #[must_use]
    pub const fn is_relay(self) -> bool {
        self.0 & Self::RELAY != 0
    }
}

/// An event on an outbound connection of the data plane, reported by the driver.
#[derive(Clone, Copy, Debug)]
pub enum LinkInput<'a> {
    /// The connection is established.
    Connected,
    /// This many bytes were written to the socket. The data plane uses this for flow control and to
    /// detect a stalled peer.
    Written(usize),
    /// Bytes were received.
    Bytes(&'a [u8]),
    /// The connection failed or was closed. Not reported if the data plane itself requested the
    /// close.
    Closed,
}
