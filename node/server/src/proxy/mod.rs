//! `proxy-port`, which a thread of its own serves, or the data thread while many keys are local.
//! While the cluster is one server, the proxy only accepts connections for the data plane.

mod host;
mod membership;
mod new_clients;
mod pipe;

use std::cell::{Cell, OnceCell, RefCell};
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use shoal_acl::Users;
use shoal_config::{Config, options};
use shoal_core::shoal_relay::Departure;
use shoal_core::{DataPlane, PeerInfo, ProxyPortStats, Ticket};
use shoal_keyspace::shoal_commands::clients::ClientFilter;
use shoal_platform::error_text;
use shoal_proxy_server::{Address, Catalog, Handle, LogLevel, Options, Server};
use shoal_slots::ClusterView;
use tokio::sync::mpsc;

use crate::clients::{self, ClientStream};
use crate::data::Data;
use crate::listeners::{self, Ports};
use crate::local::Connector;
use crate::tls::Tls;
use crate::{StartError, allocator, context, log};
use host::OwnNode;
use membership::Membership;
pub(crate) use new_clients::NewClients;
use pipe::Pipe;

/// The data thread's handle to the proxy, which runs only if `proxy-port` is set. Dropping the
/// handle stops the proxy.
pub(crate) struct ProxyPort {
    running: RefCell<Option<Handle>>,
    /// Set when the proxy first starts.
    host: OnceCell<Arc<OwnNode>>,
    /// The proxy's new links to this node, until the node accepts clients.
    links: Cell<Option<mpsc::Receiver<Pipe>>>,
    new_clients: Arc<NewClients>,
    stats: ProxyStats,
    /// The figures of the running proxy that the data plane has counted.
    counted: Cell<Connections>,
    /// The last view that the proxy was notified of.
    view: RefCell<Weak<ClusterView>>,
    /// The last limits from [`DataPlane::share_memory_with_proxy`] that the proxy has received.
    memory_limits: Cell<[usize; 3]>,
    /// The last options of this kind that the proxy has received.
    membership: RefCell<Membership>,
    catalog: Catalog,
    connector: Connector,
    #[cfg_attr(not(feature = "tls"), expect(dead_code))]
    tls: Tls,
}

/// The current clients of a proxy, and its totals of admitted and refused connections.
#[derive(Clone, Copy, Default, Eq, PartialEq)]
struct Connections {
    clients: u64,
    admitted: u64,
    refused: u64,
}

impl ProxyPort {
    pub(crate) fn new(catalog: Catalog, connector: Connector, tls: Tls) -> Self {
        Self {
            new_clients: Arc::default(),
            running: RefCell::default(),
            host: OnceCell::new(),
            links: Cell::default(),
            stats: ProxyStats::default(),
            counted: Cell::default(),
            view: RefCell::default(),
            memory_limits: Cell::new([usize::MAX; 3]),
            membership: RefCell::default(),
            catalog,
            connector,
            tls,
        }
    }

    /// Starts the proxy if `proxy-port` is set, and returns the addresses that it listens on.
    pub(crate) fn start(
        &self,
        config: &Config,
        ports: &mut Ports,
    ) -> Result<Vec<SocketAddr>, StartError> {
        let port = config.read(options::PROXY_PORT);
        if port == 0 {
            return Ok(Vec::new());
        }
        let listeners = ports.listen(config, port);
        let listeners =
            listeners.map_err(|error| listeners::cannot_listen(port, "proxy", error))?;
        let (addresses, connector) = (listeners::addresses(&listeners), self.connector.clone());
        let host = self.host.get_or_init(|| {
            let (host, links) = OwnNode::new(self.new_clients.clone());
            self.links.set(Some(links));
            host
        });
        host.configure(config);
        let (server, guest) = Server::new(self.options(config))
            .with_log(write_log)
            .with_local_node(move || connect_local(connector.clone()))
            .with_host(host.clone());
        let exemption = host.exemption;
        context::spawn_local(guest.run(move |turn| exemption.apply(turn)));
        let handle = server.handle();
        let run = move || {
            allocator::exempt_thread();
            if let Err(error) = server.run(listeners) {
                context::fail(format!("The proxy has failed: {}", error_text(&error)));
            }
        };
        context::spawn_thread("shoal-proxy", config.server_cpulist(), run)
            .map_err(|error| StartError::cannot_start("the proxy thread", error))?;
        context::lock(&self.stats.0).proxy = Some(handle.clone());
        self.running.replace(Some(handle));
        log::notice(&format!("Serving the whole cluster on proxy port {port}"));
        if config.tls_port() != 0 && !listeners::prefers_tls(config) {
            log::warning(&format!(
                "Proxy port {port} is not encrypted, although tls-port is set. To encrypt it, set \
                 'tls-replication yes' or 'port 0'"
            ));
        }
        Ok(addresses)
    }

    /// Starts to serve the proxy's links to this node.
    pub(crate) fn accept_links(&self, data: &Rc<Data>) {
        if let Some(links) = self.links.take() {
            data.plane.lock().attach_proxy();
            context::spawn_local(host::accept(data.clone(), links));
        }
    }

    /// Starts to serve the connections that belong to the data plane. It can relay them even while
    /// it is loading.
    pub(crate) fn accept_clients(&self, data: &Rc<Data>) {
        self.set_taken_by_node(data.plane.lock().serves_proxy_port());
        let sockets = self.new_clients.clone();
        context::spawn_local(clients::accept_proxy_port(data.clone(), sockets));
    }

    /// Sets whether new connections go to the data plane.
    pub(crate) fn set_taken_by_node(&self, are_taken: bool) {
        self.new_clients.set_taken(are_taken);
    }

    /// Continues a connection that the data plane has served. Without a proxy, it is closed.
    pub(crate) fn adopt(&self, stream: Box<dyn ClientStream>, departure: Departure) {
        if let (Some(handle), Some(socket)) = (&*self.running.borrow(), stream.into_socket()) {
            handle.adopt(socket, departure);
        }
    }

    /// Carries out [`DataEvent::QueryProxy`](shoal_core::DataEvent::QueryProxy).
    pub(crate) fn query(&self, data: &Rc<Data>, ticket: Ticket, filter: ClientFilter, kills: bool) {
        let (data, handle) = (data.clone(), self.running.borrow().clone());
        context::spawn_local(async move {
            let lines = match handle {
                Some(handle) => handle.query_clients(filter, kills).await,
                None => Vec::new(),
            };
            let now = data.clock.now();
            data.call(|plane| plane.handle_proxy_clients(now, ticket, lines));
        });
    }

    /// Carries out [`DataEvent::UsersReplaced`](shoal_core::DataEvent::UsersReplaced).
    pub(crate) fn close_revoked(&self, before: Users, after: Users) {
        if let Some(handle) = &*self.running.borrow() {
            handle.close_revoked(before, after);
        }
    }

    /// Applies the current options and certificates.
    pub(crate) fn configure(&self, config: &Config) {
        if let Some(handle) = &*self.running.borrow() {
            self.host.get().inspect(|it| it.configure(config));
            handle.set_options(self.options(config));
        }
    }

    /// Counts the proxy's buffers in the node's memory budget, and passes on the limits of that budget.
    pub(crate) fn share_memory(&self, plane: &mut DataPlane) {
        let stats = self.running.borrow().as_ref().map(Handle::stats);
        let stats = stats.unwrap_or_default();
        let pipes = self.host.get().map_or(0, |it| it.pipes.memory());
        let held = stats.memory + stats.tls_memory + pipes;
        let limits = plane.share_memory_with_proxy(held, stats.memory_wanted);
        let new =
            (limits.unwrap_or([u64::MAX; 3])).map(|it| usize::try_from(it).unwrap_or(usize::MAX));
        let mut changes = new.into_iter().zip(self.memory_limits.get());
        if changes.any(|(new, old)| new.abs_diff(old) > new / 16) {
            self.memory_limits.set(new);
            self.configure(plane.config());
        }
    }

    /// Counts the proxy's clients and refusals in the node's figures. The periodic call also shows
    /// that the data thread is not hung.
    pub(crate) fn count_connections(&self, data: &Data) {
        if self.running.borrow().is_some() {
            let node_timeout = data.plane.lock().config().cluster_node_timeout();
            // Timers are coarse on an idle node. A hung primary has been replaced by then.
            (self.new_clients).note_progress(Duration::from_secs(2).max(2 * node_timeout));
            let stats = data.plane.lock().proxy_port_stats();
            context::lock(&self.stats.0).data_plane = stats;
        }
        let stats = self.running.borrow().as_ref().map(Handle::stats);
        let current = stats.map_or_else(Connections::default, |stats| Connections {
            clients: stats.clients,
            admitted: stats.connections.saturating_sub(stats.refused_connections),
            refused: stats.refused_connections,
        });
        let counted = self.counted.replace(current);
        if current != counted {
            // The totals start from 0 after the proxy has stopped.
            data.plane.lock().count_proxy_connections(
                current.clients,
                current.admitted.saturating_sub(counted.admitted),
                current.refused.saturating_sub(counted.refused),
            );
        }
    }

    /// Passes on a change of the [`Membership`], for which the data plane has no event.
    pub(crate) fn follow_membership(&self, config: &Config) {
        if self.running.borrow().is_some() && *self.membership.borrow() != Membership::of(config) {
            self.configure(config);
        }
    }

    /// Moves the listeners to the current `bind` addresses.
    pub(crate) async fn rebind(&self, config: &Config) -> io::Result<()> {
        let Some(handle) = self.running.borrow().clone() else {
            return Ok(());
        };
        // The old listeners may hold some of the new addresses.
        handle.set_listeners(Vec::new()).await?;
        let listeners = Ports::default().listen(config, config.read(options::PROXY_PORT))?;
        handle.set_listeners(listeners).await
    }

    /// Makes the proxy ask for the topology if `view` is new.
    pub(crate) fn handle_view(&self, view: &Arc<ClusterView>) {
        if self.view.borrow().as_ptr() != Arc::as_ptr(view)
            && let Some(handle) = &*self.running.borrow()
        {
            self.view.replace(Arc::downgrade(view));
            self.host.get().inspect(|it| it.set_id(view.me().id));
            handle.refresh_topology();
        }
    }

    /// Stops the proxy once the commands in flight are answered, or after `timeout`. Returns
    /// whether it was running.
    pub(crate) async fn drain(&self, timeout: Duration) -> bool {
        let Some(handle) = self.running.take() else {
            return false;
        };
        handle.shut_down(timeout);
        handle.stopped().await;
        true
    }

    pub(crate) const fn stats(&self) -> &ProxyStats {
        &self.stats
    }

    fn options(&self, config: &Config) -> Options {
        let uses_tls = listeners::prefers_tls(config);
        let port = if uses_tls {
            config.tls_port()
        } else {
            config.port()
        };
        let mut options = Options::new(Address::new(own_host(config), port));
        options.apply(config);
        self.membership.replace(Membership::of(config));
        self.membership.borrow().apply(&mut options);
        let [share, max, on_demand] = self.memory_limits.get();
        options.proxy.memory_share = share;
        options.proxy.max_streamed_request = options.proxy.max_memory / 3;
        options.proxy.max_memory_on_demand = options.proxy.max_memory.min(on_demand);
        options.proxy.max_memory = options.proxy.max_memory.min(max);
        options.proxy.max_links = crate::descriptors::proxy_links_max(config);
        options.proxy.catalog = self.catalog.clone();
        if let Some(log) = context::current().audit.get() {
            // The data plane refuses to start with invalid rules.
            let rules = config.read(options::AUDIT_COMMANDS).unwrap_or_default();
            let _ = options.audit(log.clone(), &rules);
        }
        #[cfg(feature = "tls")]
        if let Some(contexts) = self.tls.contexts().filter(|_| uses_tls) {
            options.acceptor = Some(contexts.clients);
            options.connector = Some(contexts.connector);
        }
        options
    }
}

impl Drop for ProxyPort {
    fn drop(&mut self) {
        if let Some(handle) = context::lock(&self.stats.0).proxy.take() {
            handle.shut_down(Duration::ZERO);
        }
    }
}

/// The figures of `proxy-port`, for any thread.
#[derive(Clone, Default)]
pub(crate) struct ProxyStats(Arc<Mutex<StatsSources>>);

#[derive(Default)]
struct StatsSources {
    /// The proxy that was started last.
    proxy: Option<Handle>,
    data_plane: ProxyPortStats,
}

impl ProxyStats {
    /// Returns the fields of `INFO proxy`, or none if the node has no proxy.
    #[cfg(feature = "metrics")]
    pub(crate) fn fields(&self) -> Vec<(&'static str, u64)> {
        let sources = context::lock(&self.0);
        let Some(mut stats) = sources.proxy.as_ref().map(Handle::stats) else {
            return Vec::new();
        };
        let more = sources.data_plane;
        stats.clients += more.clients;
        stats.connections += more.connections;
        stats.refused_connections += more.refused_connections;
        stats.hold_timeouts += more.hold_timeouts;
        stats.unknown_outcomes += more.unknown_outcomes;
        stats.fields().collect()
    }
}

/// Returns a host at which this node reaches itself. The proxy needs it while the node has met no
/// other node, and therefore does not know its IP address.
fn own_host(config: &Config) -> String {
    let addresses = config.bind();
    let required = addresses.iter().find(|it| !it.starts_with('-'));
    match required
        .or(addresses.first())
        .map(|it| it.trim_start_matches('-'))
    {
        None | Some("*" | "0.0.0.0") => "127.0.0.1".into(),
        Some("::*" | "::") => "::1".into(),
        Some(host) => host.into(),
    }
}

async fn connect_local(connector: Connector) -> io::Result<tokio::io::DuplexStream> {
    // The links for clients have the numbers from 1.
    let peer = PeerInfo::of_own_proxy(0);
    let stream = connector.open(peer, DataPlane::connect_internal).await;
    stream.map_err(io::Error::other)
}

fn write_log(level: LogLevel, text: &str) {
    match level {
        LogLevel::Warning => log::warning(text),
        LogLevel::Notice => log::notice(text),
        _ => log::log(shoal_core::LogLevel::Verbose, text),
    }
}
