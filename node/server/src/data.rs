//! The data thread, which drives the [`DataPlane`] and executes its events.

use std::cell::{OnceCell, RefCell};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use shoal_acl::Users;
use shoal_config::{Config, LINE_LEN_MAX};
use shoal_core::management::{FromManager, ToManager};
use shoal_core::{
    AllocatorRequest, ClientId, ClientInput, DataEventHandler, DataLinkId, DataPlane, DiskAnswer,
    DiskRequest, DriverOption, LazyFreeQueue, LogLevel, ProcessInfo, ShutdownRequest, Ticket,
    ToControl, ToData,
};
use shoal_keyspace::shoal_commands::clients::ClientFilter;
use shoal_platform::error_text;
use shoal_platform::fs::replace;
use shoal_slots::Instant;
use tokio::sync::{Notify, mpsc};

use crate::allocator::Probe;
use crate::clients::{self, Batch, Close, Connections};
use crate::context::{self, spawn_local};
use crate::control::ToControlThread;
use crate::disk::Lanes;
use crate::driver::{Driver, MESSAGES_PER_POLL, Plane};
use crate::fairness::yield_to_others;
use crate::io_threads::{self, InlineExecutor, IoThreads, Notifier};
use crate::lazyfree::Lazyfree;
use crate::links::{Links, Remote};
use crate::local::Connector;
use crate::metrics::Metrics;
use crate::options::Changed;
use crate::proxy::ProxyPort;
use crate::stats::Sampler;
use crate::tls::{self, Tls};
use crate::{Exit, allocator, log, process, stats};

/// Maximum time that an exiting node waits for pending replies to be written.
const FINAL_FLUSH_TIMEOUT: Duration = Duration::from_millis(100);

/// The data plane (the state machine that executes commands) together with its clock, timer and I/O
/// resources.
pub(crate) type Data = Driver<DataPlane>;

/// The I/O resources of the data plane.
pub(crate) struct DataIo {
    /// The connections that the data thread serves itself.
    pub(crate) connections: RefCell<Connections>,
    pub(crate) batch: RefCell<Batch>,
    pub(crate) io_threads: RefCell<IoThreads>,
    pub(crate) metrics: Metrics,
    pub(crate) proxy: ProxyPort,
    pub(crate) notifier: Arc<Notifier>,
    pub(crate) links: Links,
    /// Notified when the data plane is ready to accept clients.
    pub(crate) serve: Notify,
    lazyfree: Lazyfree,
    /// Set at startup.
    sampler: OnceCell<Sampler>,
    pub(crate) to_control: Option<ToControlThread>,
    /// Set at startup if the node has a manager.
    to_manager: OnceCell<mpsc::UnboundedSender<ToManager>>,
    pub(crate) config_file: Option<PathBuf>,
    lanes: Lanes,
    pub(crate) tls: Tls,
    /// Passes options changed by `CONFIG SET` to the task that applies them to sockets, threads and
    /// the process.
    changed_options: mpsc::UnboundedSender<Changed>,
}

impl DataIo {
    pub(crate) fn new(
        executor: InlineExecutor,
        to_control: Option<ToControlThread>,
        config_file: Option<PathBuf>,
        lanes: Lanes,
        tls: Tls,
        connector: Connector,
        changed_options: mpsc::UnboundedSender<Changed>,
    ) -> Self {
        let notifier = executor.notifier.clone();
        let lazyfree = Lazyfree::start(executor.plane.lock().config().bio_cpulist());
        let catalog = executor.plane.lock().keyspace().extensions().catalog();
        let proxy = ProxyPort::new(catalog, connector.clone(), tls.clone());
        Self {
            connections: RefCell::default(),
            batch: RefCell::default(),
            io_threads: RefCell::new(IoThreads::new(tls.clone(), executor)),
            metrics: Metrics::new(connector, proxy.stats().clone()),
            proxy,
            notifier,
            links: Links::default(),
            serve: Notify::new(),
            lazyfree,
            sampler: OnceCell::new(),
            to_control,
            to_manager: OnceCell::new(),
            config_file,
            lanes,
            tls,
            changed_options,
        }
    }
}

impl Plane for DataPlane {
    type Io = DataIo;

    const YIELD_THRESHOLD: Duration = Duration::from_millis(1);

    fn deadline(&self) -> Option<Instant> {
        self.poll_timeout()
    }

    fn io_deadline(io: &DataIo) -> Option<Instant> {
        io.sampler.get().map(Sampler::deadline)
    }

    fn before_call(&mut self, io: &DataIo) {
        io.notifier.mark_active();
    }

    fn drain(&mut self, data: &Rc<Data>) {
        let mut handler = Handler { data, plane: self };
        while let Some(event) = handler.plane.poll_event() {
            event.dispatch(&mut handler);
        }
        while let Some(message) = self.poll_to_control() {
            // Do not wake the control thread for a Pub/Sub message that has no node to go to.
            if matches!(message, ToControl::Publish { .. }) && self.view().nodes().len() == 1 {
                continue;
            }
            if let Some(control) = &data.io.to_control {
                control.send(message);
            }
        }
        data.io.notifier.note_input_room(self);
        data.io.proxy.handle_view(self.view());
        data.io.proxy.set_taken_by_node(self.serves_proxy_port());
    }

    fn before_unlock(&mut self, held: Duration) {
        self.record_lock_time(held);
    }

    fn handle_deadline(data: &Rc<Data>) {
        let now = data.clock.now();
        data.call_without_activity(|plane| plane.handle_timeout(now));
        let took = data.clock.now().instant.since(now.instant);
        data.plane.lock().record_timeout_duration(took);
        if let Some(sampler) = data.io.sampler.get() {
            sampler.poll(data, now.instant);
        }
    }

    /// Serves the clients whose input arrived while the driver was waiting for a timer deadline.
    /// Their commands therefore run before the timer's work.
    fn after_yield(data: &Rc<Data>) {
        clients::serve_ready(data);
    }
}

impl Data {
    /// Waits up to [`FINAL_FLUSH_TIMEOUT`] for pending replies to be written, also by a proxy that
    /// is still running because `SHUTDOWN` has stopped the node.
    pub(crate) async fn finish_output(&self) {
        let written = async {
            while self.plane.lock().has_output() || self.io.io_threads.borrow().has_output() {
                yield_to_others().await;
            }
        };
        let both = async { tokio::join!(written, self.io.proxy.drain(FINAL_FLUSH_TIMEOUT)) };
        let _ = tokio::time::timeout(FINAL_FLUSH_TIMEOUT, both).await;
    }

    /// Executes the clients' input and writes their replies, without unlocking in between.
    pub(crate) fn execute(self: &Rc<Self>, buffer: &[u8], inputs: &[ClientInput]) {
        if inputs.is_empty() {
            return;
        }
        self.take_output(|plane| {
            plane.before_call(&self.io);
            plane.handle_inputs(self.clock.now(), buffer, inputs);
            let has_news = !plane.has_only_read();
            if has_news {
                plane.drain(self);
            }
            let mut connections = self.io.connections.borrow_mut();
            for input in inputs {
                connections.queue_reply(input.client);
            }
            connections.write(plane);
            if has_news {
                self.follow_deadline(plane);
            }
        });
    }

    /// Locks the data plane and calls `take`, which reads client output from it.
    ///
    /// Commands that an I/O thread executed may need follow-up work on the data thread. That work
    /// is done first.
    pub(crate) fn take_output<R>(self: &Rc<Self>, take: impl FnOnce(&mut DataPlane) -> R) -> R {
        self.locked(|plane| {
            if plane.needs_catch_up() {
                plane.catch_up(self.clock.now());
                self.drain(plane);
            }
            let result = take(plane);
            if plane.take_timeout_changed() {
                self.rearm_timer();
            }
            result
        })
    }

    /// Reports the end of a client's input. Returns how to close the connection, or `None` if the
    /// data plane closes it after the remaining requests and replies.
    pub(crate) fn end_input(self: &Rc<Self>, client: ClientId) -> Option<Close> {
        let now = self.clock.now();
        self.call(|plane| {
            plane.handle_end_of_input(now, client);
            (!plane.has_delayed_requests(client)).then(|| match plane.drops_last_output(client) {
                true => Close::Now,
                false => Close::AfterOutput,
            })
        })
    }

    /// Reports a closed client connection to the data plane.
    pub(crate) fn closed(self: &Rc<Self>, client: ClientId) {
        let now = self.clock.now();
        self.call(|plane| plane.handle_closed(now, client));
    }

    /// Applies the `io-threads` and `io-uring` options. Fails if a thread cannot be started.
    pub(crate) fn use_io_threads(&self, config: &Config) -> Result<(), String> {
        let mut threads = self.io.io_threads.borrow_mut();
        let count = threads.configure(config).map_err(|error| {
            let reason = error_text(&error);
            format!("Cannot start the I/O threads (io-threads): {reason}")
        })?;
        let mut connections = self.io.connections.borrow_mut();
        connections.use_ring(config.io_uring());
        self.plane.lock().set_io_threads(count);
        Ok(())
    }

    /// Passes the current allocator statistics to the data plane.
    pub(crate) fn refresh_memory(self: &Rc<Self>, probe: &Probe) {
        // Read the allocator statistics while the data plane is locked. Otherwise an I/O thread
        // could execute a command in between, whose memory would be counted twice or not at all.
        self.call_without_activity(|plane| {
            plane.set_memory_stats(stats::memory(probe));
            self.share_memory(plane);
            self.io.proxy.follow_membership(plane.config());
        });
    }

    /// Passes their parts of the memory budget to the proxy and the control thread.
    pub(crate) fn share_memory(&self, plane: &mut DataPlane) {
        self.io.proxy.share_memory(plane);
        if let Some(control) = &self.io.to_control {
            control.inbox.set_limit(plane.buffer_allowance());
        }
    }

    /// Completes the work that I/O threads leave to the data thread when they execute commands
    /// inline. Runs until the node stops.
    async fn run_deferred_work(self: Rc<Self>) {
        loop {
            self.io.notifier.deferred().await;
            let now = self.clock.now();
            self.call_without_activity(|plane| plane.catch_up(now));
        }
    }

    /// Exchanges messages with the manager thread. Call this before [`Self::start`].
    pub(crate) fn connect_manager(
        self: &Rc<Self>,
        to_manager: mpsc::UnboundedSender<ToManager>,
        from_manager: mpsc::UnboundedReceiver<FromManager>,
    ) {
        self.io.to_manager.get_or_init(|| to_manager);
        spawn_local(
            self.clone()
                .receive(from_manager, DataPlane::handle_manager),
        );
    }

    /// Spawns the data thread's background tasks.
    pub(crate) fn start(
        self: &Rc<Self>,
        from_control: Option<mpsc::UnboundedReceiver<ToData>>,
        from_disk: mpsc::UnboundedReceiver<DiskAnswer>,
        mut info: ProcessInfo,
    ) {
        stats::refresh_cpu_time(&mut info);
        self.plane.lock().set_process_info(info.clone());
        (self.io.sampler).get_or_init(|| Sampler::new(info));
        self.plane.lock().set_commit(crate::cli::commit());
        self.plane
            .lock()
            .set_memory_stats(stats::memory(&Probe::default()));
        tls::report_certificates(self);
        spawn_local(tls::watch_files(self.clone()));
        spawn_local(clients::serve(self.clone()));
        spawn_local(io_threads::serve(self.clone()));
        spawn_local(self.clone().run_deferred_work());
        spawn_local(self.clone().run_timer());
        spawn_local(receive_disk_results(self.clone(), from_disk));
        // Make an empty call to process the events that the data plane queued when it was created,
        // such as requests to load files and to connect to the primary.
        self.call(|_| ());
        if let Some(from_control) = from_control {
            spawn_local(
                self.clone()
                    .receive(from_control, DataPlane::handle_control),
            );
        }
    }
}

/// Executes the data plane's events while its mutex is held.
struct Handler<'a> {
    data: &'a Rc<Data>,
    plane: &'a mut DataPlane,
}

impl DataEventHandler for Handler<'_> {
    fn output(&mut self, client: ClientId) {
        let io = &self.data.io;
        let mut connections = io.connections.borrow_mut();
        if self.plane.is_replica_client(client) {
            connections.schedule_write_first(client);
        } else {
            connections.schedule_write(client);
        }
        io.io_threads.borrow_mut().schedule_write(client);
    }

    fn close(&mut self, client: ClientId) {
        let close = if self.plane.should_discard_output(client) {
            Close::Discard
        } else {
            Close::AfterOutput
        };
        let io = &self.data.io;
        io.connections.borrow_mut().close(client, close);
        io.io_threads.borrow_mut().close(client, close);
    }

    fn merge_writes(&mut self, client: ClientId) {
        let io = &self.data.io;
        io.connections.borrow().merge_writes(client);
        io.io_threads.borrow_mut().merge_writes(client);
    }

    fn pause_input(&mut self, client: ClientId, paused: bool) {
        let io = &self.data.io;
        io.connections.borrow_mut().pause_input(client, paused);
        io.io_threads.borrow_mut().pause_input(client, paused);
    }

    fn move_to_proxy(&mut self, client: ClientId) {
        clients::move_to_proxy(self.data, client);
    }

    fn query_proxy(&mut self, ticket: Ticket, filter: ClientFilter, kills: bool) {
        self.data.io.proxy.query(self.data, ticket, filter, kills);
    }

    fn users_replaced(&mut self, before: Users, after: Users) {
        self.data.io.proxy.close_revoked(before, after);
    }

    fn connect_primary(&mut self, host: String, port: u16) {
        let links = &self.data.io.links;
        links.connect(self.data, Remote::Primary, host, port);
    }

    fn write_primary_link(&mut self, bytes: Bytes) {
        self.data.io.links.write(Remote::Primary, bytes);
    }

    fn pause_primary_link(&mut self, paused: bool) {
        self.data.io.links.pause(Remote::Primary, paused);
    }

    fn close_primary_link(&mut self) {
        self.data.io.links.close(Remote::Primary);
    }

    fn role_changed(&mut self, is_replica: bool) {
        // `change_role` has already logged any error.
        let _ = process::change_role(self.plane.config(), is_replica);
    }

    fn connect_link(&mut self, link: DataLinkId, host: String, port: u16) {
        let links = &self.data.io.links;
        links.connect(self.data, Remote::Server(link), host, port);
    }

    fn write_link(&mut self, link: DataLinkId, bytes: Bytes) {
        self.data.io.links.write(Remote::Server(link), bytes);
    }

    fn close_link(&mut self, link: DataLinkId) {
        self.data.io.links.close(Remote::Server(link));
    }

    fn audit(&mut self, event: shoal_acl::audit::Event) {
        if let Some(log) = context::current().audit.get() {
            log.record(event);
        }
    }

    fn stall(&mut self, duration: Duration) {
        // DEBUG SLEEP is meant to block all clients.
        std::thread::sleep(duration);
    }

    fn serve(&mut self) {
        self.data.io.serve.notify_one();
    }

    fn shutdown(&mut self, request: ShutdownRequest) {
        let exit = request.restart.map_or(Exit::Shutdown, Exit::Restart);
        context::current().lifetime.stop(exit);
    }

    fn rewrite_config(&mut self, ticket: Ticket) {
        // CONFIG REWRITE is rare and the file is small, so blocking is acceptable.
        let result = match &self.data.io.config_file {
            None => Err("there is no config file".to_owned()),
            Some(path) => rewrite_file(path, |old| self.plane.rewritten_config(old)),
        };
        let now = self.data.clock.now();
        self.plane.config_rewritten(now, ticket, result);
    }

    fn options_changed(&mut self, ticket: Ticket, options: Vec<DriverOption>) {
        // Ignore a send error, which occurs only while the node is stopping.
        let _ = self.data.io.changed_options.send((ticket, options));
    }

    fn crash(&mut self, reason: String) {
        context::crash(reason);
    }

    fn start_again(&mut self, pause: Duration) {
        context::halt(Exit::Restart(pause));
    }

    fn free(&mut self, garbage: LazyFreeQueue) {
        self.data.io.lazyfree.free(garbage);
    }

    fn allocator(&mut self, ticket: Ticket, request: AllocatorRequest) {
        let answer = allocator::answer(request);
        let now = self.data.clock.now();
        self.plane.handle_allocator_result(now, ticket, answer);
    }

    fn disk(&mut self, request: DiskRequest) {
        if let Some(answer) = self.data.io.lanes.submit(request) {
            self.plane.handle_disk_result(self.data.clock.now(), answer);
        }
    }

    fn manager(&mut self, message: ToManager) {
        if let Some(manager) = self.data.io.to_manager.get() {
            // Ignore a send error, which occurs only while the node is stopping.
            let _ = manager.send(message);
        }
    }

    fn fatal(&mut self, reason: String) {
        if self.plane.has_damaged_files() && self.data.io.to_manager.get().is_some() {
            context::fail_damaged(reason);
        }
        context::fail(reason);
    }

    fn log(&mut self, level: LogLevel, text: String) {
        log::log(level, &text);
    }
}

/// Passes the results of disk operations to the data plane in batches.
async fn receive_disk_results(data: Rc<Data>, mut from_disk: mpsc::UnboundedReceiver<DiskAnswer>) {
    let mut answers = Vec::with_capacity(MESSAGES_PER_POLL);
    while from_disk.recv_many(&mut answers, MESSAGES_PER_POLL).await > 0 {
        let now = data.clock.now();
        data.call(|plane| {
            for answer in answers.drain(..) {
                plane.handle_disk_result(now, answer);
            }
        });
    }
}

/// Reads the configuration file, passes its contents to `rewrite`, and atomically replaces the file
/// with the result.
fn rewrite_file(path: &Path, rewrite: impl FnOnce(&[u8]) -> Vec<u8>) -> Result<(), String> {
    let old = match std::fs::read(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Vec::new(),
        read => read.map_err(|error| error_text(&error))?,
    };
    let new = rewrite(&old);
    if new
        .split(|byte| *byte == b'\n')
        .any(|line| line.len() > LINE_LEN_MAX)
    {
        return Err(format!(
            "a line would be longer than {LINE_LEN_MAX} bytes, so the file would not load on restart"
        ));
    }
    let replaced = replace(path, &new, true, false);
    replaced.map(drop).map_err(|error| error_text(&error))
}
