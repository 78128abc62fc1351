//! The data plane's outbound connections to other servers, called *links*.
//!
//! The data plane requests them with [`DataEvent::LinkConnect`](crate::DataEvent::LinkConnect) and
//! related events. The driver reports their activity through
//! [`DataPlane::handle_link`](crate::DataPlane::handle_link).

/// The ID of an outbound connection that the data plane requested. IDs are never reused.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct DataLinkId(pub u64);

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
