//! Network I/O for [`Observer`], the sans-IO cluster monitor. Sends the monitor's queries with
//! tokio, over one connection per node.

use std::collections::BTreeMap;
use std::net::{IpAddr, ToSocketAddrs};
use std::time::Duration;

use clap::Args;
use futures_util::future::join_all;
use shoal_observer::{CLIENT_NAME, Message, Nodes, Observer, Request, Response};
use shoal_platform::clock::Clock;
use shoal_slots::Now;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::{Access, Address, Client, Endpoints, Failure, Login, bypass_proxy, encode};

/// The timeout after which a node counts as unresponsive.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

const DISCOVERY_MAX: Duration = Duration::from_secs(10);

/// The longest wait for the members' names after discovery. Members without one show their address.
const LOOKUP_WAIT_MAX: Duration = Duration::from_secs(1);

const UNRESPONSIVE: &str = ". The server may be frozen, have a hung disk, or be a proxy that reaches no \
    node. Try another node's own port";

/// The idle time after which a connection is closed.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// The arguments of the commands that watch a cluster.
#[derive(Clone, Debug, Args)]
pub(crate) struct Seeds {
    /// One or more nodes of the cluster, or a standalone server. The other nodes are discovered
    /// automatically.
    #[arg(value_name = "HOST:PORT", default_value = "127.0.0.1:6379")]
    nodes: Vec<Endpoints>,
    #[command(flatten)]
    login: Login,
}

impl Seeds {
    /// Returns a watcher that has queried every node of the cluster once.
    pub(crate) async fn discover(&self) -> Result<Watcher, String> {
        let access = self.login.prepare(self.nodes[0].first())?;
        let nodes = self
            .nodes
            .iter()
            .flat_map(Endpoints::iter)
            .map(|it| bypass_proxy(&access, &it.address));
        let results = join_all(nodes).await;
        let nodes = Vec::from_iter(results.iter().flatten().cloned());
        match results.into_iter().find_map(Result::err) {
            Some(why) if nodes.is_empty() => Err(why),
            _ => {
                let mut watcher = Watcher::discover(access, &nodes, DISCOVERY_MAX).await?;
                let _ = timeout(LOOKUP_WAIT_MAX, watcher.finish_lookups()).await;
                Ok(watcher)
            }
        }
    }

    pub(crate) fn login_options(&self) -> super::LoginOptions {
        super::LoginOptions::new(&self.login, self.nodes[0].first())
    }
}

enum ConnectionEvent {
    /// The response to a request, with the time at which the connection task received it. The time
    /// is included because the event may wait in the channel before it is processed.
    Response(Now, Request, Response),
    Closed(String),
    /// A host name and its addresses, which are empty if the lookup has failed.
    Resolved(String, Vec<IpAddr>),
}

/// A cluster monitor, which makes progress only while [`Self::next`] is polled.
pub(crate) struct Watcher {
    pub(crate) access: Access,
    pub(crate) seeds: Vec<Address>,
    clock: Clock,
    observer: Observer,
    /// The channel to each address's connection task. Dropping a sender stops its task.
    connections: BTreeMap<String, UnboundedSender<Request>>,
    events: UnboundedReceiver<ConnectionEvent>,
    /// The sender for `events`, cloned into each new connection task.
    reporter: UnboundedSender<ConnectionEvent>,
    running_lookups: usize,
}

impl Watcher {
    pub(crate) fn new(access: Access, nodes: &[Address]) -> Self {
        let clock = Clock::start();
        let seeds = nodes.iter().map(ToString::to_string).collect();
        let (reporter, events) = unbounded_channel();
        Self {
            access,
            seeds: nodes.to_vec(),
            clock,
            observer: Observer::new(seeds, clock.now()),
            connections: BTreeMap::new(),
            events,
            reporter,
            running_lookups: 0,
        }
    }

    pub(crate) const fn observer(&self) -> &Observer {
        &self.observer
    }

    /// Returns the last known state of all nodes.
    pub(crate) fn nodes(&self) -> Nodes {
        let state = self.observer.current_state(self.clock.now()).into_iter();
        let mut nodes = state.filter_map(|message| match message {
            Message::Nodes(nodes) => Some(nodes),
            _ => None,
        });
        nodes.next().unwrap_or_default()
    }

    /// Makes the observer poll more often for a while, after an operator action.
    pub(crate) fn boost_polling(&mut self) {
        self.observer.boost_polling(self.clock.now());
    }

    pub(crate) fn now(&self) -> Now {
        self.clock.now()
    }

    /// Sends the cluster monitor's queries and processes the replies, until the monitor has a
    /// message to return. This method is cancel safe.
    pub(crate) async fn next(&mut self) -> Message {
        loop {
            self.send_requests();
            if let Some(message) = self.observer.poll_message(self.now()) {
                return message;
            }
            self.wait().await;
        }
    }

    /// Creates a watcher, and runs it until every node has been queried or `limit` has passed.
    ///
    /// # Errors
    /// Fails if none of `nodes` returns a view of its cluster.
    pub(crate) async fn discover(
        access: Access,
        nodes: &[Address],
        limit: Duration,
    ) -> Result<Self, String> {
        let (mut watcher, deadline) = (Self::new(access, nodes), Instant::now() + limit);
        while !watcher.observer.is_discovery_complete() {
            if let Some(why) = watcher.observer.discovery_error() {
                let advice = match why.ends_with("request timed out") {
                    true => UNRESPONSIVE,
                    false => "",
                };
                return Err(format!("{why}{advice}"));
            }
            watcher.send_requests();
            if timeout_at(deadline, watcher.wait()).await.is_err() {
                break;
            }
        }
        if watcher.nodes().nodes.is_empty() {
            return Err(format!("No node replied within {} s", limit.as_secs()));
        }
        Ok(watcher)
    }

    /// Waits until the names in `cluster-seeds` are resolved.
    async fn finish_lookups(&mut self) {
        self.start_lookups();
        while self.running_lookups > 0
            && let Some(event) = self.events.recv().await
        {
            self.handle_event(event);
        }
    }

    fn start_lookups(&mut self) {
        while let Some(host) = self.observer.poll_lookup() {
            let reporter = self.reporter.clone();
            // A blocking task of the runtime would delay the exit while the resolver hangs.
            let thread = std::thread::Builder::new().spawn(move || {
                let found = (host.as_str(), 0).to_socket_addrs().into_iter().flatten();
                let addresses = found.map(|address| address.ip()).collect();
                let _ = reporter.send(ConnectionEvent::Resolved(host, addresses));
            });
            self.running_lookups += usize::from(thread.is_ok());
        }
    }

    fn send_requests(&mut self) {
        self.start_lookups();
        let now = self.now();
        while let Some(request) = self.observer.poll_request(now) {
            self.send_request(request);
        }
    }

    /// Handles one connection event, or waits until the observer's next timeout.
    async fn wait(&mut self) {
        let deadline = self.clock.deadline(Some(self.observer.poll_timeout()));
        tokio::select! {
            Some(event) = self.events.recv() => self.handle_event(event),
            () = sleep_until(deadline) => {}
        }
    }

    fn handle_event(&mut self, event: ConnectionEvent) {
        match event {
            ConnectionEvent::Response(now, request, response) => {
                self.observer.handle_response(now, &request, response);
            }
            ConnectionEvent::Closed(address) => {
                self.observer.handle_closed(self.clock.now(), &address)
            }
            ConnectionEvent::Resolved(host, addresses) => {
                self.running_lookups -= 1;
                self.observer.handle_lookup(self.now(), &host, addresses);
            }
        }
    }

    fn send_request(&mut self, request: Request) {
        let address = request.address.clone();
        let known = self.connections.get(&address);
        let request = match known {
            None => request,
            // Pass the request to the node's existing connection task. If that task has exited
            // unexpectedly, take the request back and start a new task below.
            Some(connection) => match connection.send(request) {
                Ok(()) => return,
                Err(refused) => refused.0,
            },
        };
        let (sender, requests) = unbounded_channel();
        let _ = sender.send(request);
        self.connections.insert(address, sender);
        let (access, reporter) = (self.access.clone(), self.reporter.clone());
        tokio::spawn(serve(access, self.clock, requests, reporter));
    }
}

/// Sends queries to one node and reports the results, until the channel closes.
async fn serve(
    access: Access,
    clock: Clock,
    mut requests: UnboundedReceiver<Request>,
    reporter: UnboundedSender<ConnectionEvent>,
) {
    let mut client: Option<Client> = None;
    let mut address = String::new();
    loop {
        let request = tokio::select! {
            request = requests.recv() => request,
            () = closed(&mut client) => {
                client = None;
                let _ = reporter.send(ConnectionEvent::Closed(address.clone()));
                continue;
            }
            () = sleep(IDLE_MAX), if client.is_some() => {
                client = None;
                continue;
            }
        };
        let Some(request) = request else { break };
        address.clone_from(&request.address);
        let response = exchange(&access, &mut client, &request).await;
        let response = response.unwrap_or_else(Response::Silence);
        if let Response::Silence(_) = response {
            client = None;
        }
        let _ = reporter.send(ConnectionEvent::Response(clock.now(), request, response));
    }
}

async fn closed(client: &mut Option<Client>) {
    match client {
        Some(client) => client.closed().await,
        None => std::future::pending().await,
    }
}

async fn exchange(
    access: &Access,
    client: &mut Option<Client>,
    request: &Request,
) -> Result<Response, String> {
    let client = match client {
        Some(client) => client,
        None => {
            let address: Address = request.address.parse()?;
            let connected = Client::connect(access, &address).await;
            let client = client.insert(connected.map_err(|failure| failure.to_string())?);
            // Monitoring works without a name, so ignore an ACL that forbids `CLIENT SETNAME`. Stop
            // at NOAUTH: before a login, a server closes the connection if a command has more than
            // ten arguments, which would hide the reason.
            let named = client.query(&["CLIENT", "SETNAME", CLIENT_NAME]).await;
            if let Some(failure) = named
                .err()
                .filter(|it| it.is("NOAUTH") || matches!(it, Failure::Unreachable(_)))
            {
                return Err(failure.to_string());
            }
            client
        }
    };
    let pipeline: Vec<u8> = request.commands().flat_map(|it| encode(&it)).collect();
    let began = Instant::now();
    let replies = client.exchange(&pipeline, request.commands().len());
    let replies = timeout(REPLY_TIMEOUT, replies)
        .await
        .unwrap_or_else(|late| Err(late.into()));
    Ok(Response::Replies {
        frames: replies.map_err(|failure| failure.to_string())?,
        took: began.elapsed(),
    })
}
