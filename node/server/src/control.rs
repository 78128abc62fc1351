//! The control thread, which drives the [`ControlPlane`] and saves nodes.conf.
//!
//! It has its own runtime, so that the node keeps responding on the cluster bus while the data
//! thread is busy.

use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use shoal_config::Config;
use shoal_core::{
    ControlEventHandler, ControlPlane, Generation, LogLevel, Lookup, ToControl, ToData,
};
use shoal_gossip::LinkId;
use shoal_platform::clock::Clock;
use shoal_platform::error_text;
use shoal_slots::Instant;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};

use crate::bus::Bus;
use crate::context::{self, spawn_local};
use crate::disk::NodesFile;
use crate::driver::{Driver, Plane, Shared};
use crate::inbox::{Inbox, InboxSize};
use crate::listeners::Ports;
use crate::log;
use crate::resolver::Resolver;
use crate::tls::Tls;

/// A pending write of nodes.conf.
struct Save {
    generation: Generation,
    text: String,
}

/// A request to replace the listeners of the cluster bus.
struct NewListeners {
    listeners: Vec<std::net::TcpListener>,
    /// Completed once the previous listeners are closed.
    done: oneshot::Sender<()>,
}

/// The control plane (the cluster state machine) together with its clock, timer and I/O resources.
pub(crate) type Control = Driver<ControlPlane>;

/// The I/O resources of the control plane.
pub(crate) struct ControlIo {
    pub(crate) bus: Bus,
    pub(crate) inbox: Inbox,
    pub(crate) resolver: Resolver,
    pub(crate) tls: Tls,
    heartbeat: Arc<AtomicU64>,
    to_data: mpsc::UnboundedSender<ToData>,
    saves: mpsc::UnboundedSender<Save>,
}

/// The handle through which the data thread sends messages to the control thread.
pub(crate) struct ToControlThread {
    pub(crate) inbox: Arc<InboxSize>,
    queue: mpsc::UnboundedSender<ToControl>,
    heartbeat: Arc<AtomicU64>,
    clock: Clock,
    listeners: mpsc::Sender<NewListeners>,
    /// The port of the cluster bus, which stays the same if `CONFIG SET` changes `port`.
    bus_port: u16,
}

impl ToControlThread {
    /// Moves the listeners of the cluster bus to the current `bind` addresses.
    pub(crate) async fn rebind(&self, config: &Config) -> io::Result<()> {
        // The old listeners may hold some of the new addresses.
        self.set_listeners(Vec::new()).await?;
        let listeners = Ports::default().listen(config, self.bus_port)?;
        self.set_listeners(listeners).await
    }

    async fn set_listeners(&self, listeners: Vec<std::net::TcpListener>) -> io::Result<()> {
        let (done, replaced) = oneshot::channel();
        // If the thread has stopped, this drops `done`, which fails the wait below.
        let _ = self.listeners.send(NewListeners { listeners, done }).await;
        replaced.await.map_err(io::Error::other)
    }

    /// Sends a message to the control thread. A heartbeat, which shows that the data thread is
    /// alive, is stored as an atomic timestamp instead, so that it does not wake the control
    /// thread.
    pub(crate) fn send(&self, message: ToControl) {
        if matches!(message, ToControl::Heartbeat) {
            let now = self.clock.now().instant.as_micros();
            self.heartbeat.store(now, Ordering::Relaxed);
        } else {
            // Ignore a send error, which occurs only while the node is stopping.
            let _ = self.queue.send(message);
        }
    }
}

/// The channel endpoints through which the control thread communicates with the data thread.
pub(crate) struct ControlQueues {
    /// The time at which the data thread last reported that it is alive, in microseconds on the
    /// monotonic clock.
    heartbeat: Arc<AtomicU64>,
    inbox: Inbox,
    from_data: mpsc::UnboundedReceiver<ToControl>,
    new_listeners: mpsc::Receiver<NewListeners>,
    to_data: mpsc::UnboundedSender<ToData>,
}

impl ControlQueues {
    /// Creates the channels between the control thread and the data thread. Returns the control
    /// thread's endpoints, the data thread's sender and the data thread's receiver.
    pub(crate) fn new(
        clock: Clock,
        bus_port: u16,
    ) -> (Self, ToControlThread, mpsc::UnboundedReceiver<ToData>) {
        let (queue, from_data) = mpsc::unbounded_channel();
        let (to_data, from_control) = mpsc::unbounded_channel();
        let heartbeat = Arc::new(AtomicU64::new(0));
        let inbox = Inbox::default();
        let (listeners, new_listeners) = mpsc::channel(1);
        let to_control = ToControlThread {
            inbox: inbox.size.clone(),
            queue,
            heartbeat: heartbeat.clone(),
            clock,
            listeners,
            bus_port,
        };
        let queues = Self {
            heartbeat,
            inbox,
            from_data,
            new_listeners,
            to_data,
        };
        (queues, to_control, from_control)
    }
}

/// Runs the control plane until the node stops. Must be called on the control thread.
pub(crate) async fn run(
    plane: ControlPlane,
    clock: Clock,
    tls: Tls,
    queues: ControlQueues,
    file: NodesFile,
    listeners: Vec<TcpListener>,
) {
    let (saves, to_save) = mpsc::unbounded_channel();
    let io = ControlIo {
        bus: Bus::default(),
        inbox: queues.inbox,
        resolver: Resolver::default(),
        tls,
        heartbeat: queues.heartbeat,
        to_data: queues.to_data,
        saves,
    };
    let control = Control::new(Shared::new(plane), clock, io);
    spawn_local(save_in_order(control.clone(), file, to_save));
    spawn_local(accept_peers(
        control.clone(),
        listeners,
        queues.new_listeners,
    ));
    spawn_local(control.clone().run_timer());
    // Make an empty call to process the outputs that the control plane queued when it was created.
    // These send the initial cluster state to the data thread and save nodes.conf.
    control.call(|_| ());
    control
        .receive(queues.from_data, ControlPlane::handle_data)
        .await;
}

/// Accepts bus connections on `listeners`, and then on those of each request.
async fn accept_peers(
    control: Rc<Control>,
    mut listeners: Vec<TcpListener>,
    mut requests: mpsc::Receiver<NewListeners>,
) {
    loop {
        let accept = |listener| spawn_local(crate::bus::accept(control.clone(), listener));
        let tasks = Vec::from_iter(listeners.into_iter().map(accept));
        let Some(request) = requests.recv().await else {
            return;
        };
        for task in tasks {
            task.abort();
            let _ = task.await;
        }
        listeners = Vec::from_iter(
            request
                .listeners
                .into_iter()
                .flat_map(TcpListener::from_std),
        );
        let _ = request.done.send(());
    }
}

impl Plane for ControlPlane {
    type Io = ControlIo;

    const YIELD_THRESHOLD: Duration = Duration::ZERO;
    const POSTPONES_TIMER: bool = true;

    fn deadline(&self) -> Option<Instant> {
        self.poll_timeout()
    }

    fn before_call(&mut self, io: &ControlIo) {
        let heartbeat = io.heartbeat.load(Ordering::Relaxed);
        self.record_data_heartbeat(Instant::from_micros(heartbeat));
    }

    fn drain(&mut self, control: &Rc<Control>) {
        let mut handler = Handler { control };
        while let Some(event) = self.poll_event() {
            event.dispatch(&mut handler);
        }
        while let Some(transmit) = self.poll_transmit() {
            control.io.bus.send(transmit);
        }
        while let Some(message) = self.poll_to_data() {
            if let Some(message) = control.io.inbox.admit(message, control.clock.instant()) {
                // Ignore a send error, which occurs only while the node is stopping.
                let _ = control.io.to_data.send(message);
            }
        }
    }

    fn handle_deadline(control: &Rc<Control>) {
        let now = control.clock.now();
        control.io.bus.report_queues(control);
        control.call(|plane| plane.handle_timeout(now));
    }
}

/// Executes the control plane's events while its mutex is held.
struct Handler<'a> {
    control: &'a Rc<Control>,
}

impl ControlEventHandler for Handler<'_> {
    fn connect(&mut self, link: LinkId, ip: String, port: u16) {
        let bus = &self.control.io.bus;
        bus.connect(self.control, link, ip, port);
    }

    fn close(&mut self, link: LinkId) {
        self.control.io.bus.close(link);
    }

    fn look_up(&mut self, lookup: Lookup) {
        let control = self.control.clone();
        self.control.io.resolver.look_up(control, lookup);
    }

    fn save(&mut self, generation: Generation, text: String, _fsync: bool) {
        // Ignore a send error, which occurs only while the node is stopping.
        let _ = self.control.io.saves.send(Save { generation, text });
    }

    fn log(&mut self, level: LogLevel, text: String) {
        log::log(level, &text);
    }

    fn fatal(&mut self, reason: String) {
        context::fail(reason);
    }
}

/// Closes a replaced file on the blocking pool, because freeing its blocks can be slow.
fn close_in_background(old: Option<std::fs::File>) {
    if let Some(old) = old {
        tokio::task::spawn_blocking(move || drop(old));
    }
}

/// Logs a failed save, unless the previous one failed for the same reason.
fn log_save_result(previous: Option<&str>, failure: Option<&str>) {
    match failure {
        _ if failure == previous => {}
        Some(reason) => log::warning(&format!(
            "Could not save the cluster configuration: {reason}"
        )),
        None => log::notice("The cluster configuration can be saved again"),
    }
}

/// Saves nodes.conf on the blocking pool, so that a slow disk does not stall the cluster bus. The
/// control plane requests one save at a time.
async fn save_in_order(
    control: Rc<Control>,
    mut file: NodesFile,
    mut to_save: mpsc::UnboundedReceiver<Save>,
) {
    let mut previous_failure = None;
    while let Some(Save { generation, text }) = to_save.recv().await {
        let written = tokio::task::spawn_blocking(move || {
            let result = file.save(&text).map(close_in_background);
            (file, result)
        });
        let result;
        (file, result) = written
            .await
            .unwrap_or_else(|error| context::crash(error.to_string()));
        let now = control.clock.now();
        let failure = result.err().map(|error| error_text(&error));
        log_save_result(previous_failure.as_deref(), failure.as_deref());
        control.call(|plane| match &failure {
            None => plane.saved(now, generation),
            Some(reason) => plane.save_failed(now, generation, reason),
        });
        previous_failure = failure;
    }
}
