//! The figures for `INFO` and metrics.

/// The current figures of a proxy, and its totals since it was created.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct Stats {
    /// The number of connected clients.
    pub clients: u64,
    /// The number of connections to nodes that carry clients' commands.
    pub links: u64,
    /// The number of primaries that own slots. It is 0 until the topology is known.
    pub shards: u64,
    /// The bytes that count toward the memory limit.
    pub memory: u64,
    /// The memory limit that the current large request needs, up to
    /// [`Config::max_memory_on_demand`](crate::Config::max_memory_on_demand).
    pub memory_wanted: u64,
    /// The further bytes that TLS may hold for waiting connections, if [`Config::tls`](crate::Config::tls)
    /// is set: one record for a client that does not read, and two for a connection that is not read.
    pub tls_memory: u64,
    /// The total of accepted connections.
    pub connections: u64,
    /// The total of connections that the client limit or protected mode refused.
    pub refused_connections: u64,
    /// The total of commands received.
    pub commands: u64,
    /// The total of requests and transactions that were streamed, for simulations.
    #[doc(hidden)]
    pub streamed: u64,
    /// The total of requests that had to be sent again.
    pub retries: u64,
    /// The total of requests that failed because the hold timeout had passed, or their shard was down.
    pub hold_timeouts: u64,
    /// The total of clients that were closed because the outcome of a command was unknown.
    pub unknown_outcomes: u64,
    /// The total of connections that were closed because of the memory limit.
    pub evictions: u64,
}

impl Stats {
    /// Returns the fields of the section `proxy` of `INFO`.
    pub fn fields(&self) -> impl Iterator<Item = (&'static str, u64)> + use<> {
        [
            ("proxy_clients", self.clients),
            ("proxy_links", self.links),
            ("proxy_shards", self.shards),
            ("proxy_memory", self.memory),
            ("proxy_connections", self.connections),
            ("proxy_refused_connections", self.refused_connections),
            ("proxy_commands", self.commands),
            ("proxy_retries", self.retries),
            ("proxy_hold_timeouts", self.hold_timeouts),
            ("proxy_unknown_outcomes", self.unknown_outcomes),
            ("proxy_evictions", self.evictions),
        ]
        .into_iter()
    }
}

/// The events that `INFO` merges into the nodes' figures, and that `CONFIG RESETSTAT` resets.
#[derive(Clone, Copy, Default)]
pub(crate) struct Totals {
    pub(crate) connections: u64,
    pub(crate) refused_connections: u64,
    /// The requests with an unknown name or a wrong number of arguments.
    pub(crate) invalid_commands: u64,
}

impl Totals {
    /// Returns the number of connections that were not refused.
    pub(crate) const fn admitted(self) -> u64 {
        self.connections.saturating_sub(self.refused_connections)
    }

    pub(crate) const fn since(self, earlier: Self) -> Self {
        Self {
            connections: self.connections - earlier.connections,
            refused_connections: self.refused_connections - earlier.refused_connections,
            invalid_commands: self.invalid_commands - earlier.invalid_commands,
        }
    }
}
