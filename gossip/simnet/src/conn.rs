//! Connections and their in-flight data.

use std::collections::VecDeque;

use shoal_slots::Instant;

use crate::host::HostId;

/// A connection ID, shared by both endpoints and never reused.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct ConnId(pub u64);

/// The delivery guarantees of a connection.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Transport {
    /// Like TCP: every message arrives once and in order, possibly late.
    Stream,
    /// Like datagrams within a connection: messages can be lost or reordered.
    Messages,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum End {
    Dialer,
    Listener,
}

impl End {
    pub(crate) const fn other(self) -> Self {
        match self {
            Self::Dialer => Self::Listener,
            Self::Listener => Self::Dialer,
        }
    }
}

/// The state of one endpoint.
#[derive(Debug)]
pub(crate) struct Side<P> {
    pub(crate) host: HostId,
    /// This end may send and receive.
    pub(crate) open: bool,
    /// Whether this end closed the connection, in which case it gets no close notification.
    pub(crate) closed: bool,
    /// The payloads in flight to this end, in order. Used only by [`Transport::Stream`]; with
    /// [`Transport::Messages`], each payload is stored in its own queued event.
    pub(crate) incoming: VecDeque<P>,
    /// The earliest time at which the next payload may arrive without overtaking an earlier one.
    pub(crate) not_before: Instant,
}

#[derive(Debug)]
pub(crate) struct Conn<P> {
    dialer: Side<P>,
    listener: Side<P>,
    pub(crate) port: u16,
    pub(crate) transport: Transport,
    /// Time at which the connection attempt fails.
    pub(crate) deadline: Instant,
}

impl<P> Conn<P> {
    pub(crate) fn new(
        from: HostId,
        to: HostId,
        port: u16,
        transport: Transport,
        deadline: Instant,
    ) -> Self {
        let side = |host| Side {
            host,
            open: false,
            closed: false,
            incoming: VecDeque::new(),
            not_before: Instant::ORIGIN,
        };
        Self {
            dialer: side(from),
            listener: side(to),
            port,
            transport,
            deadline,
        }
    }

    pub(crate) const fn side(&self, end: End) -> &Side<P> {
        match end {
            End::Dialer => &self.dialer,
            End::Listener => &self.listener,
        }
    }

    pub(crate) const fn side_mut(&mut self, end: End) -> &mut Side<P> {
        match end {
            End::Dialer => &mut self.dialer,
            End::Listener => &mut self.listener,
        }
    }

    /// Returns the end of the connection that is at `host`. If a host has connected to itself,
    /// returns the dialing end until that end is closed, and then the listening end.
    pub(crate) fn end_at(&self, host: HostId) -> Option<End> {
        if self.dialer.host == host && (!self.dialer.closed || self.listener.host != host) {
            Some(End::Dialer)
        } else if self.listener.host == host {
            Some(End::Listener)
        } else {
            None
        }
    }
}
