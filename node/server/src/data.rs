//! The data thread: owns the [`DataPlane`], and does what it asks for.

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use shoal_config::{Config, LINE_LEN_MAX};
use shoal_core::{
    AllocatorRequest, ClientId, ClientInput, DataEventHandler, DataLinkId, DataPlane, DiskAnswer,
    DiskRequest, Graveyard, LogLevel, ProcessFacts, ShellOption, ShutdownRequest, Ticket, ToData,
};
use shoal_platform::fs::replace;
use shoal_platform::system_text;
use shoal_slots::Instant;
use tokio::sync::{Notify, mpsc};

use crate::allocator::Probe;
use crate::clients::{self, Batch, Close, Connections};
use crate::context::{self, spawn_local};
use crate::control::ToControlThread;
use crate::disk::Lanes;
use crate::driver::{Driver, MESSAGES_PER_TURN, Plane};
use crate::fairness::others_first;
use crate::io_threads::{self, Host, IoThreads, Visitor};
use crate::lazyfree::Lazyfree;
use crate::links::{Links, Remote};
use crate::metrics::Metrics;
use crate::options::Changed;
use crate::timer::Timer;
use crate::tls::Tls;
use crate::{Exit, allocator, facts, log, metrics, process};

/// How long the node waits at its exit for clients to take their replies.
const LAST_WORDS_MAX: Duration = Duration::from_millis(100);

/// The data plane with its driver.
pub(crate) type Data = Driver<DataPlane>;

/// What the shell keeps beside the data plane.
pub(crate) struct DataShell {
    /// The clients that this thread reads and writes for, and what they said in the turn at hand.
    pub(crate) connections: RefCell<Connections>,
    pub(crate) batch: RefCell<Batch>,
    /// The other clients.
    pub(crate) io_threads: RefCell<IoThreads>,
    pub(crate) metrics: Metrics,
    /// What threads tell this one that visit the plane.
    host: Arc<Host>,
    pub(crate) links: Links,
    /// Rings when clients may come.
    pub(crate) serve: Notify,
    lazyfree: Lazyfree,
    to_control: Option<ToControlThread>,
    pub(crate) config_file: Option<PathBuf>,
    lanes: Lanes,
    pub(crate) tls: Tls,
    /// Options that changed and concern the shell.
    changed_options: mpsc::UnboundedSender<Changed>,
}

impl DataShell {
    pub(crate) fn new(
        visitor: Visitor,
        to_control: Option<ToControlThread>,
        config_file: Option<PathBuf>,
        lanes: Lanes,
        tls: Tls,
        changed_options: mpsc::UnboundedSender<Changed>,
    ) -> Self {
        let host = visitor.host.clone();
        let lazyfree = Lazyfree::start(visitor.plane.lock().config().bio_cpulist());
        Self {
            connections: RefCell::default(),
            batch: RefCell::default(),
            io_threads: RefCell::new(IoThreads::new(tls.clone(), visitor)),
            metrics: Metrics::default(),
            host,
            links: Links::default(),
            serve: Notify::new(),
            lazyfree,
            to_control,
            config_file,
            lanes,
            tls,
            changed_options,
        }
    }
}

impl Plane for DataPlane {
    type Shell = DataShell;

    const NEAR: Duration = Duration::from_millis(1);

    fn deadline(&self) -> Option<Instant> {
        self.poll_timeout()
    }

    fn stir(&mut self, shell: &DataShell) {
        shell.host.stir();
    }

    fn settle(&mut self, data: &Rc<Data>) {
        let mut handler = Handler { data, plane: self };
        while let Some(event) = handler.plane.poll_event() {
            event.dispatch(&mut handler);
        }
        while let Some(message) = self.poll_to_control() {
            if let Some(control) = &data.shell.to_control {
                control.send(message);
            }
        }
    }

    fn wake(data: &Rc<Data>) {
        let now = data.clock.now();
        data.call_quietly(|plane| plane.handle_timeout(now));
        let took = data.clock.now().instant.since(now.instant);
        data.plane.lock().timeout_took(took);
    }

    /// Clients that were heard meanwhile are answered before.
    fn end_turn(data: &Rc<Data>) {
        clients::take_turns(data);
    }
}

impl Data {
    /// Gives the last replies a moment to be written. A client that does not read is not waited for.
    pub(crate) async fn finish_output(&self) {
        let written = async {
            while self.plane.lock().has_output() || self.shell.io_threads.borrow().has_output() {
                others_first().await;
            }
        };
        // What is not written by then stays unwritten.
        let _ = tokio::time::timeout(LAST_WORDS_MAX, written).await;
    }

    /// Executes what clients said.
    pub(crate) fn execute(self: &Rc<Self>, buffer: &[u8], inputs: &[ClientInput]) {
        if !inputs.is_empty() {
            let now = self.clock.now();
            self.call(|plane| plane.handle_inputs(now, buffer, inputs));
        }
    }

    /// Takes client output from the plane, after any work that I/O threads have deferred.
    pub(crate) fn take_output<R>(self: &Rc<Self>, take: impl FnOnce(&mut DataPlane) -> R) -> R {
        let mut plane = self.plane.lock();
        if plane.needs_catch_up() {
            plane.catch_up(self.clock.now());
            self.settle(&mut plane);
        }
        let result = take(&mut plane);
        if plane.has_become_due() {
            self.set_timer_anew();
        }
        result
    }

    /// The connection of a client has ended.
    pub(crate) fn closed(self: &Rc<Self>, client: ClientId) {
        let now = self.clock.now();
        self.call(|plane| plane.handle_closed(now, client));
    }

    /// Starts the threads that `io-threads` asks for, and tells all threads of `io-uring`.
    ///
    /// # Errors
    /// Why the system has none.
    pub(crate) fn use_io_threads(&self, config: &Config) -> Result<(), String> {
        let mut threads = self.shell.io_threads.borrow_mut();
        let count = threads.follow(config).map_err(|error| {
            let reason = system_text(&error);
            format!("Cannot start the threads of io-threads: {reason}")
        })?;
        let mut connections = self.shell.connections.borrow_mut();
        connections.use_ring(config.io_uring());
        self.plane.lock().set_io_threads(count);
        Ok(())
    }

    /// Tells the plane what the allocator says.
    pub(crate) fn look_at_memory(self: &Rc<Self>, probe: &Probe) {
        // With the plane locked: what a visitor stored or freed between the two would be counted twice, or not at all.
        self.call_quietly(|plane| plane.set_memory_facts(facts::memory(probe)));
    }

    /// Does what threads have left that visited the plane, for as long as the node runs.
    async fn follow_visitors(self: Rc<Self>) {
        loop {
            self.shell.host.left().await;
            let now = self.clock.now();
            self.call_quietly(|plane| plane.catch_up(now));
        }
    }

    /// Starts what goes on in the background of this thread.
    pub(crate) fn start(
        self: &Rc<Self>,
        from_control: Option<mpsc::UnboundedReceiver<ToData>>,
        from_disk: mpsc::UnboundedReceiver<DiskAnswer>,
        mut facts: ProcessFacts,
    ) {
        facts::refresh(&mut facts);
        self.plane.lock().set_process_facts(facts.clone());
        self.plane
            .lock()
            .set_memory_facts(facts::memory(&Probe::default()));
        spawn_local(clients::serve(self.clone()));
        spawn_local(io_threads::serve(self.clone()));
        spawn_local(metrics::hear(self.clone()));
        spawn_local(self.clone().follow_visitors());
        spawn_local(self.clone().keep_time());
        spawn_local(hear_disk(self.clone(), from_disk));
        // What the plane wants from the start: files to be read, a primary to be dialled.
        self.call(|_| ());
        spawn_local(keep_facts(self.clone(), facts));
        if let Some(from_control) = from_control {
            spawn_local(
                self.clone()
                    .receive(from_control, DataPlane::handle_control),
            );
        }
    }
}

/// What the plane asks for, done while it is being called.
struct Handler<'a> {
    data: &'a Rc<Data>,
    plane: &'a mut DataPlane,
}

impl DataEventHandler for Handler<'_> {
    fn output(&mut self, client: ClientId) {
        let shell = &self.data.shell;
        let mut connections = shell.connections.borrow_mut();
        if self.plane.is_replica_client(client) {
            connections.announce_first(client);
        } else {
            connections.announce(client);
        }
        shell.io_threads.borrow_mut().announce(client);
    }

    fn close(&mut self, client: ClientId) {
        let close = match self.plane.is_cut_off(client) {
            true => Close::Now,
            false => Close::AfterOutput,
        };
        let shell = &self.data.shell;
        shell.connections.borrow_mut().close(client, close);
        shell.io_threads.borrow_mut().close(client, close);
    }

    fn merge_writes(&mut self, client: ClientId) {
        let shell = &self.data.shell;
        shell.connections.borrow().merge_writes(client);
        shell.io_threads.borrow_mut().merge_writes(client);
    }

    fn connect_primary(&mut self, host: String, port: u16) {
        let links = &self.data.shell.links;
        links.connect(self.data, Remote::Primary, host, port);
    }

    fn write_primary_link(&mut self, bytes: Bytes) {
        self.data.shell.links.write(Remote::Primary, bytes);
    }

    fn pause_primary_link(&mut self, paused: bool) {
        self.data.shell.links.pause(Remote::Primary, paused);
    }

    fn close_primary_link(&mut self) {
        self.data.shell.links.close(Remote::Primary);
    }

    fn role_changed(&mut self, is_replica: bool) {
        // Why the system refuses what belongs to the role is logged.
        let _ = process::change_role(self.plane.config(), is_replica);
    }

    fn connect_link(&mut self, link: DataLinkId, host: String, port: u16) {
        let links = &self.data.shell.links;
        links.connect(self.data, Remote::Server(link), host, port);
    }

    fn write_link(&mut self, link: DataLinkId, bytes: Bytes) {
        self.data.shell.links.write(Remote::Server(link), bytes);
    }

    fn close_link(&mut self, link: DataLinkId) {
        self.data.shell.links.close(Remote::Server(link));
    }

    fn stall(&mut self, duration: Duration) {
        // DEBUG SLEEP is meant to block all clients.
        std::thread::sleep(duration);
    }

    fn serve(&mut self) {
        self.data.shell.serve.notify_one();
    }

    fn shutdown(&mut self, request: ShutdownRequest) {
        let exit = request.restart.map_or(Exit::Shutdown, Exit::Restart);
        context::current().lifetime.stop(exit);
    }

    fn rewrite_config(&mut self, ticket: Ticket) {
        // Rare and small, so it happens at once.
        let result = match &self.data.shell.config_file {
            None => Err("there is no config file".to_owned()),
            Some(path) => rewrite_file(path, |old| self.plane.rewritten_config(old)),
        };
        let now = self.data.clock.now();
        self.plane.config_rewritten(now, ticket, result);
    }

    fn options_changed(&mut self, ticket: Ticket, options: Vec<ShellOption>) {
        // The task that follows them ends only with the node.
        let _ = self.data.shell.changed_options.send((ticket, options));
    }

    fn crash(&mut self, reason: String) {
        context::crash(reason);
    }

    fn start_again(&mut self, pause: Duration) {
        context::halt(Exit::Restart(pause));
    }

    fn free(&mut self, garbage: Graveyard) {
        self.data.shell.lazyfree.free(garbage);
    }

    fn allocator(&mut self, ticket: Ticket, request: AllocatorRequest) {
        let answer = allocator::answer(request);
        let now = self.data.clock.now();
        self.plane.allocator_answered(now, ticket, answer);
    }

    fn disk(&mut self, request: DiskRequest) {
        if let Some(answer) = self.data.shell.lanes.ask(request) {
            self.plane.disk_answered(self.data.clock.now(), answer);
        }
    }

    fn fatal(&mut self, reason: String) {
        context::fail(reason);
    }

    fn log(&mut self, level: LogLevel, text: String) {
        log::log(level, &text);
    }
}

/// Refreshes what is known of the process and its memory: ten times per second while something is done, and once while nothing
/// is. To ask the allocator takes longer than all else that an idle node does.
async fn keep_facts(data: Rc<Data>, mut facts: ProcessFacts) {
    const BUSY: Duration = Duration::from_millis(100);
    const IDLE: Duration = Duration::from_secs(1);
    let probe = Probe::default();
    let mut refreshed = data.clock.now().instant;
    let timer = Timer::new(data.clock);
    let pass = |time| timer.wait(Some(data.clock.now().instant + time));
    loop {
        tokio::select! {
            () = data.shell.host.stirred() => pass(BUSY).await,
            () = pass(IDLE) => {}
        }
        data.shell.host.calm_down();
        data.look_at_memory(&probe);
        let now = data.clock.now().instant;
        if now.since(refreshed) >= IDLE {
            refreshed = now;
            facts::refresh(&mut facts);
            data.plane.lock().set_process_facts(facts.clone());
        }
    }
}

/// Hands the answers of the disk to the data plane: all that are there at once.
async fn hear_disk(data: Rc<Data>, mut from_disk: mpsc::UnboundedReceiver<DiskAnswer>) {
    let mut answers = Vec::with_capacity(MESSAGES_PER_TURN);
    while from_disk.recv_many(&mut answers, MESSAGES_PER_TURN).await > 0 {
        let now = data.clock.now();
        data.call(|plane| {
            for answer in answers.drain(..) {
                plane.disk_answered(now, answer);
            }
        });
    }
}

/// Replaces the configuration file by what is made of its text.
fn rewrite_file(path: &Path, rewrite: impl FnOnce(&[u8]) -> Vec<u8>) -> Result<(), String> {
    let old = match std::fs::read(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Vec::new(),
        read => read.map_err(|error| system_text(&error))?,
    };
    let new = rewrite(&old);
    if new
        .split(|byte| *byte == b'\n')
        .any(|line| line.len() > LINE_LEN_MAX)
    {
        return Err(format!(
            "a line would be longer than {LINE_LEN_MAX} bytes, and the next start would refuse it"
        ));
    }
    let replaced = replace(path, &new, true, false);
    replaced.map(drop).map_err(|error| system_text(&error))
}
