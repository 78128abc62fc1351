//! The loop that moves bytes between the sockets and the proxy.

use std::io;
use std::net::TcpListener;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use shoal_config::LogLevel;
use shoal_platform::clock::Clock;
use shoal_platform::error_text;
use shoal_proxy::{ConnectionId, Instant, Output, Proxy};
use tokio::time::{Sleep, sleep};

use crate::batcher::Batcher;
use crate::connection::Stream;
use crate::connections::Connections;
use crate::dialer::Dialer;
use crate::handle::{Inbox, Request};
use crate::listeners::{Accepted, Listeners};
use crate::log::Log;
use crate::placement::Placement;
use crate::task::wake_after_others;
use crate::yielder::Yielder;
use crate::{Host, Options, Socket};

/// The maximum number of clients that are accepted before the connected ones are served.
const ACCEPTS_MAX: usize = 16;
const NEVER: Instant = Instant::from_micros(u64::MAX);

pub(crate) struct Driver {
    proxy: Proxy,
    options: Arc<Options>,
    listeners: Listeners,
    dialer: Dialer,
    host: Option<Arc<dyn Host>>,
    placement: Placement,
    connections: Connections,
    batcher: Batcher<ConnectionId>,
    log: Log,
    clock: Clock,
    yielder: Yielder,
    timer: Pin<Box<Sleep>>,
    /// The deadline that the timer is set to.
    armed: Instant,
    /// The time at which a shutdown gives up on the remaining clients.
    stops_at: Option<Instant>,
    /// Dropping this field reports that the server has stopped, so it is the last.
    inbox: Inbox,
}

impl Driver {
    pub(crate) fn new(
        options: Options,
        listeners: Vec<TcpListener>,
        dialer: Dialer,
        host: Option<Arc<dyn Host>>,
        inbox: Inbox,
        log: Log,
    ) -> io::Result<Self> {
        let seed = getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?;
        let (clock, config) = (
            Clock::start(),
            options.proxy_config(dialer.has_local_node()),
        );
        let mut driver = Self {
            proxy: Proxy::new(config, clock.instant(), seed),
            options: Arc::new(options),
            listeners: Listeners::default(),
            dialer,
            host,
            placement: Placement::new(clock.instant()),
            connections: Connections::new(),
            batcher: Batcher::new(),
            log,
            clock,
            yielder: Yielder::new(),
            timer: Box::pin(sleep(Duration::ZERO)),
            armed: NEVER,
            stops_at: None,
            inbox,
        };
        driver.listeners.replace(listeners)?;
        driver.configure_ring();
        Ok(driver)
    }

    /// Serves everything that is ready once. Returns `Ready` when the server has stopped.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut now = self.clock.instant();
        while let Poll::Ready(Some(request)) = self.inbox.poll_request(cx) {
            self.handle_request(now, request);
        }
        self.accept(cx, now);
        self.finish_dialing(cx, now);
        self.connections.queue_ready();
        loop {
            let reads = self.connections.read(&mut self.proxy, now)?;
            self.batcher.note_input(reads.clients);
            self.placement.record(now, reads);
            self.carry_out(now)?;
            if !self.connections.has_reads() {
                break;
            }
            now = self.clock.instant();
        }
        // Timeouts come after the input, so that a stall of this thread is not blamed on a node.
        if now >= self.proxy.deadline() {
            self.proxy.handle_timeout(now);
            self.carry_out(now)?;
        }
        let stats = self.proxy.stats();
        self.inbox.publish(stats);
        let is_drained = self.connections.poll_closed(cx).is_ready() && stats.clients == 0;
        if self.stops_at.is_some_and(|at| is_drained || now >= at) {
            if stats.clients > 0 {
                let text = format!(
                    "Proxy: closing clients that are still waiting for replies: {}",
                    stats.clients
                );
                self.log.write(LogLevel::Notice, &text);
            }
            return Poll::Ready(Ok(()));
        }
        if self.batcher.end_turn() {
            wake_after_others(cx);
        }
        now = self.clock.instant();
        self.yielder.end_turn(now, || {
            std::thread::yield_now();
            self.clock.instant()
        });
        self.wait_for_deadline(cx, now);
        self.connections.wait(cx.waker());
        Poll::Pending
    }

    /// Returns whether to move from the server's own thread to the host's.
    pub(crate) fn should_visit(&mut self) -> bool {
        self.may_visit() && self.placement.should_visit(self.clock.instant())
    }

    /// Returns whether to leave the host's thread, although that thread works.
    pub(crate) fn should_return(&mut self) -> bool {
        !self.may_visit() || self.placement.should_return(self.clock.instant())
    }

    fn may_visit(&self) -> bool {
        self.host.as_ref().is_some_and(|it| it.offers_thread())
    }

    /// Prepares for turns on the calling thread. The next turn replaces the other thread's wakers.
    pub(crate) fn change_thread(&mut self, is_at_host: bool) {
        let now = self.clock.instant();
        let (placement, text) = match is_at_host {
            true => (Placement::new(now), "Proxy: moved to the data thread"),
            false => (
                Placement::after_return(now),
                "Proxy: moved to its own thread",
            ),
        };
        (self.placement, self.armed) = (placement, NEVER);
        self.connections.change_thread(is_at_host);
        self.configure_ring();
        self.log.write(LogLevel::Verbose, text);
    }

    /// Lets the sockets follow a change of the thread. Call this between turns.
    pub(crate) fn move_sockets(&mut self) {
        self.connections.move_sockets();
    }

    fn handle_request(&mut self, now: Instant, request: Request) {
        match request {
            Request::Options(options) => {
                let config = options.proxy_config(self.dialer.has_local_node());
                self.proxy.set_config(config);
                // The ports and the replicas to use depend on the options.
                self.proxy.refresh_topology();
                self.options = options.into();
                self.configure_ring();
            }
            Request::Listeners(..) if self.stops_at.is_some() => {}
            Request::Listeners(sockets, report) => _ = report.send(self.listeners.replace(sockets)),
            Request::Adopt(moved) => {
                let (Socket(mut stream), departure) = *moved;
                if stream.register().is_ok() {
                    let id = self.proxy.adopt(now, departure);
                    self.connections.add(id, stream);
                }
            }
            Request::QueryClients {
                filter,
                kills,
                report,
            } => _ = report.send(self.proxy.query_clients(now, &filter, kills)),
            Request::CloseRevoked { before, after } => {
                self.proxy.close_revoked(now, &before, &after)
            }
            Request::RefreshTopology => self.proxy.refresh_topology(),
            Request::ShutDown(timeout) => {
                self.stops_at = Some(self.stops_at.unwrap_or(NEVER).min(now + timeout));
                self.listeners = Listeners::default();
                self.proxy.shut_down(now);
            }
        }
    }

    fn configure_ring(&mut self) {
        if let Err(error) = self.connections.use_ring(self.options.io_uring) {
            let text = format!("Proxy: io_uring is not available: {}", error_text(&error));
            self.log.write(LogLevel::Verbose, &text);
        }
    }

    fn accept(&mut self, cx: &mut Context<'_>, now: Instant) {
        for _ in 0..ACCEPTS_MAX {
            match self
                .listeners
                .poll_accept(cx, &self.options, self.host.as_deref())
            {
                Poll::Ready(Accepted::Taken) => {}
                Poll::Ready(Accepted::Client(mut stream, peer)) => {
                    let id = self.proxy.accept(now, peer);
                    if let Some(address) = stream.local_address() {
                        self.proxy.set_local_address(id, address);
                    }
                    self.connections.add(id, stream);
                }
                #[cfg(feature = "tls")]
                Poll::Ready(Accepted::FailedHandshake(error, peer)) => {
                    let text = format!("Proxy: the TLS handshake with {peer} has failed: {error}");
                    self.log.write(LogLevel::Verbose, &text);
                }
                Poll::Ready(Accepted::Failed(error)) => {
                    let text = format!("Proxy: cannot accept a client: {}", error_text(&error));
                    self.log.failure(now, &text);
                }
                Poll::Pending => return,
            }
        }
        wake_after_others(cx);
    }

    fn finish_dialing(&mut self, cx: &mut Context<'_>, now: Instant) {
        while let Poll::Ready((id, result)) = self.dialer.poll_dialed(cx) {
            match result {
                Ok(stream) => self.connections.set_stream(id, stream),
                Err(text) => {
                    self.log.failure(now, &text);
                    self.proxy.handle_closed(now, id);
                }
            }
        }
    }

    /// Carries out all outputs of the proxy, including those that result from the writes. Only a
    /// write to a node can be left for a later turn.
    fn carry_out(&mut self, now: Instant) -> io::Result<()> {
        loop {
            while let Some(output) = self.proxy.poll_output() {
                self.handle_output(output);
            }
            // With a CPU of its own, the proxy should keep the nodes working in parallel.
            let may_wait = self.yielder.shares_cpu(now) && !self.connections.has_reads();
            for id in self.batcher.take_due(may_wait) {
                self.connections.schedule_write(id);
            }
            if !self.connections.has_writes() {
                return Ok(());
            }
            self.connections.write(&mut self.proxy, now)?;
        }
    }

    fn handle_output(&mut self, output: Output) {
        match output {
            // Adding a connection causes another turn, which starts to poll the attempt.
            Output::Connect { id, address } => {
                let host = self.host.as_ref();
                let stream = match host.and_then(|it| it.connect(self.proxy.node_at(&address)?)) {
                    Some(pipe) => Stream::Pipe(pipe),
                    None => Stream::Connecting(self.dialer.dial(id, address, self.options.clone())),
                };
                self.connections.add(id, stream);
            }
            Output::ConnectLocal(id) => {
                let attempt = self.dialer.dial_local(id);
                self.connections.add(id, Stream::Connecting(attempt));
            }
            Output::Write(id) if id.is_client() => {
                self.batcher.note_reply();
                self.yielder.note_reply();
                self.connections.schedule_write(id);
            }
            Output::Write(id) => self.batcher.add_link(id),
            Output::Pause(id) => self.connections.set_paused(id, true),
            Output::Resume(id) => self.connections.set_paused(id, false),
            Output::Close(id) => self.connections.close(id, self.stops_at.is_some()),
            Output::Notice(text) => self.log.write(LogLevel::Notice, &text),
            Output::Warning(text) => self.log.write(LogLevel::Warning, &text),
            Output::Audit(event) => {
                if let Some(log) = &self.options.audit_log {
                    log.record(*event);
                }
            }
            _ => {}
        }
    }

    /// Wakes the task no later than at the next deadline. An early wake-up is cheaper than moving
    /// the timer after every turn.
    fn wait_for_deadline(&mut self, cx: &mut Context<'_>, now: Instant) {
        let deadline = self.proxy.deadline().min(self.stops_at.unwrap_or(NEVER));
        if deadline <= now {
            return wake_after_others(cx);
        }
        if deadline < self.armed || self.timer.is_elapsed() {
            self.armed = deadline;
            self.timer
                .as_mut()
                .reset(self.clock.deadline(Some(deadline)));
            if self.timer.as_mut().poll(cx).is_ready() {
                wake_after_others(cx);
            }
        }
    }
}
