//! The clients of `proxy-port`, while the cluster is one server.

use shoal_relay::Departure;
use shoal_slots::Now;

#[cfg(doc)]
use crate::DataEvent;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, PeerInfo, Rejected};
use crate::data_plane::clients::reserve;
use crate::data_plane::relay::ProxyPortStats;
use crate::data_plane::workflows::{one_server, run_call};
use crate::messages::Ticket;

impl DataPlane {
    /// Returns whether new connections to `proxy-port` belong to [`Self::connect_proxy_port`], and
    /// not to a proxy. That is the case in a managed cluster with one shard and only unsharded
    /// databases. The result can change with any call.
    #[must_use]
    pub const fn serves_proxy_port(&self) -> bool {
        self.relays.takes_clients()
    }

    /// Registers a new connection to `proxy-port`, whose client sees one standalone server. If this
    /// node is not the primary, it relays the client over a link. `names` are those of
    /// [`Self::authenticate_certificate`].
    ///
    /// The driver serves the client like one from [`Self::connect`], and handles
    /// [`DataEvent::MoveToProxy`].
    ///
    /// # Errors
    /// Returns [`Rejected`] if `maxclients` is reached on this node.
    pub fn connect_proxy_port(
        &mut self,
        now: Now,
        peer: PeerInfo,
        names: Vec<Vec<u8>>,
    ) -> Result<ClientId, Rejected> {
        self.relays.stats.connections += 1;
        let mut client = None;
        if self.clients.len() < self.env.settings.clients_max {
            run_call(self, now, |plane| {
                client = Some(one_server::add_client(plane, peer, names));
            });
        }
        client.ok_or_else(|| {
            self.relays.stats.refused_connections += 1;
            self.telemetry.stats.connections_rejected += 1;
            Rejected::because(reserve::FULL)
        })
    }

    /// Completes a [`DataEvent::MoveToProxy`], after the driver has passed in all input that it has
    /// read. Removes the client, and returns what the proxy needs. For `None`, close the connection
    /// and call [`Self::handle_closed`].
    pub fn take_moved_client(&mut self, now: Now, client: ClientId) -> Option<Departure> {
        let mut departure = None;
        run_call(self, now, |plane| {
            departure = one_server::take_moved(plane, client);
        });
        departure
    }

    /// Declares that the driver runs a proxy, and handles [`DataEvent::QueryProxy`] and
    /// [`DataEvent::UsersReplaced`]. `CLIENT LIST` and `CLIENT KILL` then cover the proxy's clients.
    pub const fn attach_proxy(&mut self) {
        self.registry.proxy_queries.has_proxy = true;
    }

    /// Completes a [`DataEvent::QueryProxy`] with a line of `CLIENT LIST` for each selected client.
    pub fn handle_proxy_clients(&mut self, now: Now, ticket: Ticket, lines: Vec<String>) {
        run_call(self, now, |plane| {
            let queries = &mut plane.registry.proxy_queries;
            queries.handle_answer(ticket, lines, Vec::new(), &mut plane.outbox);
        });
    }

    /// Closes each connection to `proxy-port` once its current command is answered. A blocking
    /// command ends as if it had timed out. Call this before a shutdown, and wait until
    /// [`ProxyPortStats::clients`] is 0.
    pub fn dismiss_proxy_port(&mut self, now: Now) {
        run_call(self, now, one_server::dismiss_clients);
    }

    /// Returns the figures of the connections from [`Self::connect_proxy_port`].
    #[must_use]
    pub const fn proxy_port_stats(&self) -> ProxyPortStats {
        let mut stats = self.relays.stats;
        stats.hold_timeouts += self.pause.outage.timeouts;
        stats
    }
}
