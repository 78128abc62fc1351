//! The control thread: owns the [`ControlPlane`], its timers, and the saving of nodes.conf.
//!
//! It has a thread and a runtime of its own, so that whatever the data thread is busy with, the node keeps
//! answering on the bus.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use shoal_core::{
    ControlEventHandler, ControlPlane, Generation, LogLevel, Lookup, ToControl, ToData,
};
use shoal_gossip::LinkId;
use shoal_platform::clock::Clock;
use shoal_platform::system_text;
use shoal_slots::{Instant, Now};
use tokio::sync::mpsc;

use crate::bus::Bus;
use crate::context::{self, spawn_local};
use crate::disk::NodesFile;
use crate::driver::{Driver, MESSAGES_PER_TURN, Plane, Shared};
use crate::log;
use crate::names::Names;
use crate::tls::Tls;

/// A text on its way to nodes.conf.
struct Save {
    generation: Generation,
    text: String,
    fsync: bool,
}

/// The control plane with its driver.
pub(crate) type Control = Driver<ControlPlane>;

/// What the shell keeps beside the control plane.
pub(crate) struct ControlShell {
    pub(crate) bus: Bus,
    pub(crate) names: Names,
    pub(crate) tls: Tls,
    pulse: Arc<AtomicU64>,
    to_data: mpsc::UnboundedSender<ToData>,
    saves: mpsc::UnboundedSender<Save>,
    /// nodes.conf, while no save of it is under way on another thread.
    file: RefCell<Option<NodesFile>>,
    /// Saves that wait for that thread or are under way on it. A later one must not overtake them.
    queued: Cell<usize>,
}

/// How the data thread speaks to the control thread.
pub(crate) struct ToControlThread {
    queue: mpsc::UnboundedSender<ToControl>,
    pulse: Arc<AtomicU64>,
    clock: Clock,
}

impl ToControlThread {
    /// A heartbeat only leaves its time behind, for whenever the control thread wakes. Everything else wakes it.
    pub(crate) fn send(&self, message: ToControl) {
        if matches!(message, ToControl::Heartbeat) {
            let now = self.clock.now().instant.as_micros();
            self.pulse.store(now, Ordering::Relaxed);
        } else {
            // The control thread ends only with the node.
            let _ = self.queue.send(message);
        }
    }
}

/// The ends of the queues that the control thread holds.
pub(crate) struct ControlQueues {
    /// When the loop of the data thread last turned, in microseconds of the clock.
    pulse: Arc<AtomicU64>,
    from_data: mpsc::UnboundedReceiver<ToControl>,
    to_data: mpsc::UnboundedSender<ToData>,
}

impl ControlQueues {
    /// All queues between the two threads; the last end is where the data thread hears the control thread.
    pub(crate) fn new(clock: Clock) -> (Self, ToControlThread, mpsc::UnboundedReceiver<ToData>) {
        let (queue, from_data) = mpsc::unbounded_channel();
        let (to_data, from_control) = mpsc::unbounded_channel();
        let pulse = Arc::new(AtomicU64::new(0));
        let to_control = ToControlThread {
            queue,
            pulse: pulse.clone(),
            clock,
        };
        let queues = Self {
            pulse,
            from_data,
            to_data,
        };
        (queues, to_control, from_control)
    }
}

/// Runs the control plane until the node stops. Called on its own thread, inside its own runtime.
pub(crate) async fn run(
    plane: ControlPlane,
    clock: Clock,
    tls: Tls,
    queues: ControlQueues,
    file: NodesFile,
    listeners: Vec<tokio::net::TcpListener>,
) {
    let (saves, to_save) = mpsc::unbounded_channel();
    let shell = ControlShell {
        bus: Bus::default(),
        names: Names::default(),
        tls,
        pulse: queues.pulse,
        to_data: queues.to_data,
        saves,
        file: RefCell::new(Some(file)),
        queued: Cell::new(0),
    };
    let control = Control::new(Shared::new(plane), clock, shell);
    spawn_local(save_in_order(control.clone(), to_save));
    for listener in listeners {
        spawn_local(crate::bus::accept(control.clone(), listener));
    }
    spawn_local(control.clone().keep_time());
    // What the plane has to say from the start: its first view, and a new nodes.conf.
    control.call(|_| ());
    control
        .receive(queues.from_data, ControlPlane::handle_data)
        .await;
}

impl Plane for ControlPlane {
    type Shell = ControlShell;

    const NEAR: Duration = Duration::ZERO;

    fn deadline(&self) -> Option<Instant> {
        self.poll_timeout()
    }

    fn stir(&mut self, shell: &ControlShell) {
        let pulse = shell.pulse.load(Ordering::Relaxed);
        self.data_turned(Instant::from_micros(pulse));
    }

    fn settle(&mut self, control: &Rc<Control>) {
        let mut handler = Handler {
            control,
            plane: self,
        };
        while let Some(event) = handler.plane.poll_event() {
            event.dispatch(&mut handler);
        }
        while let Some(transmit) = self.poll_transmit() {
            control.shell.bus.send(transmit);
        }
        while let Some(message) = self.poll_to_data() {
            // The data thread ends only with the node.
            let _ = control.shell.to_data.send(message);
        }
    }

    fn wake(control: &Rc<Control>) {
        let now = control.clock.now();
        control.shell.bus.report_queues(control);
        control.call(|plane| plane.handle_timeout(now));
    }
}

/// What the plane asks for, done while it is being called.
struct Handler<'a> {
    control: &'a Rc<Control>,
    plane: &'a mut ControlPlane,
}

impl ControlEventHandler for Handler<'_> {
    fn connect(&mut self, link: LinkId, ip: String, port: u16) {
        let bus = &self.control.shell.bus;
        bus.connect(self.control, link, ip, port);
    }

    fn close(&mut self, link: LinkId) {
        self.control.shell.bus.close(link);
    }

    fn look_up(&mut self, lookup: Lookup) {
        let control = self.control.clone();
        self.control.shell.names.look_up(control, lookup);
    }

    /// What need not survive a power cut is written at once, before the answers that depend on it go out: a
    /// process that is killed right after its `OK` must not have forgotten. What has to be on disk takes
    /// longer, and must not keep the bus waiting.
    fn save(&mut self, generation: Generation, text: String, fsync: bool) {
        let shell = &self.control.shell;
        match shell.file.borrow_mut().as_mut() {
            Some(file) if !fsync && shell.queued.get() == 0 => {
                let result = file.save(&text, false).map(close_elsewhere);
                let now = self.control.clock.now();
                confirm(self.plane, now, generation, &result);
            }
            _ => {
                shell.queued.set(shell.queued.get() + 1);
                // The task ends only with the node.
                let _ = shell.saves.send(Save {
                    generation,
                    text,
                    fsync,
                });
            }
        }
    }

    fn log(&mut self, level: LogLevel, text: String) {
        log::log(level, &text);
    }

    fn fatal(&mut self, reason: String) {
        context::fail(reason);
    }
}

/// The bus does not wait for the end of a replaced file.
fn close_elsewhere(old: Option<std::fs::File>) {
    if let Some(old) = old {
        tokio::task::spawn_blocking(move || drop(old));
    }
}

fn confirm(
    plane: &mut ControlPlane,
    now: Now,
    generation: Generation,
    result: &std::io::Result<()>,
) {
    match result {
        Ok(()) => plane.saved(now, generation),
        Err(error) => {
            let reason = system_text(error);
            log::warning(&format!(
                "Could not save the cluster configuration: {reason}"
            ));
            plane.save_failed(now, generation, &reason);
        }
    }
}

/// Writes nodes.conf off this thread, one save at a time. Of several that wait only the last is written: it
/// contains the others.
async fn save_in_order(control: Rc<Control>, mut to_save: mpsc::UnboundedReceiver<Save>) {
    let mut waiting = Vec::new();
    while to_save.recv_many(&mut waiting, MESSAGES_PER_TURN).await > 0 {
        let fsync = waiting.iter().any(|save: &Save| save.fsync);
        let generations: Vec<Generation> = waiting.iter().map(|save| save.generation).collect();
        let file = control.shell.file.borrow_mut().take();
        let Some((last, mut file)) = waiting.pop().zip(file) else {
            return;
        };
        waiting.clear();
        let written = tokio::task::spawn_blocking(move || {
            let result = file.save(&last.text, fsync).map(close_elsewhere);
            (file, result)
        });
        let (file, result) = written
            .await
            .unwrap_or_else(|error| context::crash(error.to_string()));
        *control.shell.file.borrow_mut() = Some(file);
        let queued = &control.shell.queued;
        queued.set(queued.get().saturating_sub(generations.len()));
        let now = control.clock.now();
        for generation in generations {
            control.call(|plane| confirm(plane, now, generation, &result));
        }
    }
}
