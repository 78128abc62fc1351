//! The data plane's outbound connections to other servers.
//!
//! The plane requests them with [`DataEvent::LinkConnect`](crate::DataEvent::LinkConnect) and
//! related events. The driver reports their activity through
//! [`DataPlane::handle_link`](crate::DataPlane::handle_link).

/// The ID of a link that the data plane requested. IDs are never reused.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct DataLinkId(pub u64);

/// An event on a link, reported by the driver.
#[derive(Clone, Copy, Debug)]
pub enum LinkInput<'a> {
    /// The connection is established.
    Connected,
    /// This many bytes were written to the socket. The plane uses this for flow control and to
    /// detect a stalled peer.
    Written(usize),
    /// Bytes were received.
    Bytes(&'a [u8]),
    /// The connection failed or was closed. Not reported if the plane closed it.
    Closed,
}
