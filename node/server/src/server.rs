//! A running node: sockets, the two threads, and the end.

use std::process::ExitCode;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use shoal_config::Config;
use shoal_core::{ControlPlane, DataPlane, ToData};
use shoal_platform::clock::Clock;
use shoal_platform::system_text;
use tokio::runtime::Builder;
use tokio::sync::mpsc;
use tokio::task::{LocalSet, spawn_local};

use crate::again::Start;
use crate::allocator::Probe;
use crate::control::{self, ControlQueues, ToControlThread};
use crate::data::{Data, DataParts, DataShell};
use crate::disk::{Lanes, NodesFile};
use crate::driver::Shared;
use crate::io_threads::Visitor;
use crate::listeners::{self, Accepting, Listeners};
use crate::server_thread::ServerThread;
use crate::shutdown::{Shutdown, hear_signals};
use crate::startup::Node;
use crate::supervisor::Supervisor;
use crate::tls::Tls;
use crate::{container, facts, log, options, process, startup};

/// What the bus adds to the client port.
const BUS_PORT_OFFSET: u16 = 10_000;

/// How long to wait for a process that has said goodbye and still has nodes.conf: the system takes back its memory first.
const PREDECESSOR_MAX: Duration = Duration::from_secs(5);

/// Runs the node.
///
/// # Errors
/// Why it cannot start, for the log.
pub(crate) fn run(node: Node) -> Result<ExitCode, String> {
    let runtime = Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| error.to_string())?;
    let tasks = LocalSet::new();
    let served = tasks.block_on(&runtime, serve(node));
    // The connections of all clients end, and no port is open any more.
    drop(tasks);
    // A thread that looks up a name may take half a minute more. It ends with the process.
    runtime.shutdown_background();
    served?.end()
}

/// What is left to be done when the last client has its answer.
struct Served {
    config: Config,
    control: Option<ServerThread>,
    /// How the next life begins, if there is to be one, and after which pause.
    next: Option<(Start, Duration)>,
}

impl Served {
    /// The orderly end. The last word comes when ports and files are free for the next process.
    fn end(self) -> Result<ExitCode, String> {
        if let Some(control) = self.control {
            control.end();
        }
        say_goodbye(&self.config);
        match self.next {
            Some((start, pause)) => Err(start.again(pause)),
            None => Ok(ExitCode::SUCCESS),
        }
    }
}

async fn serve(node: Node) -> Result<Served, String> {
    let Node {
        config,
        config_file,
        clock,
        start,
        supervisor,
    } = node;
    container::check_databases(&config)?;
    let file = config
        .cluster_enabled()
        .then(|| open_nodes_file(&config))
        .transpose()?;
    let tls = Tls::default();
    tls.configure(&config).map_err(|reason| {
        log::warning(&reason);
        "Failed to configure TLS. Check logs for more info.".to_owned()
    })?;
    let listeners = Listeners::open(&config)?;
    let (control, to_control, from_control) = match file {
        Some(file) => {
            let (thread, sender, receiver) = start_control(&config, clock, tls.clone(), file)?;
            (Some(thread), Some(sender), Some(receiver))
        }
        None => (None, None, None),
    };
    startup::write_pidfile(&config);
    log::notice("Server initialized");
    startup::look_at_directory(&config);
    startup::look_at_backlog(&config);
    container::compare_memory(&config);
    let shutdown = Rc::new(Shutdown::default());
    let (changed_options, changes) = mpsc::unbounded_channel();
    let plane = Shared::new(data_plane(&config, clock)?);
    let mut fixed = facts::fixed(config_file.as_deref().and_then(|path| path.to_str()));
    fixed.listeners = listeners::facts(&config);
    fixed.supervised = supervisor.name();
    let (lanes, from_disk) = Lanes::start(&config, clock)
        .map_err(|error| format!("Cannot start the disk threads: {error}"))?;
    let parts = DataParts {
        to_control,
        shutdown: shutdown.clone(),
        config_file,
        lanes,
        tls,
        changed_options,
        start: start.clone(),
        visitor: Visitor {
            plane: plane.clone(),
            clock,
            host: Arc::default(),
        },
    };
    let shell = DataShell::new(plane.lock().config(), parts);
    let data = Data::new(plane, clock, shell);
    // Threads begin where the one runs that starts them, so this one moves when it has started them.
    process::pin(config.server_cpulist().as_deref());
    spawn_local(hear_signals(data.clone()));
    let options = data.plane.lock().config().clone();
    data.use_io_threads(&options)?;
    data.shell.metrics.serve(&options)?;
    data.start(from_control, from_disk, fixed);
    let request = tokio::select! {
        () = accept_clients(&data, listeners, changes, supervisor) => shutdown.requested().await,
        request = shutdown.requested() => request,
    };
    supervisor.stopping();
    data.finish_output().await;
    // The system takes all memory back at once. To free one key after the other first takes long.
    std::mem::forget(data);
    Ok(Served {
        config,
        control,
        next: request.restart.map(|pause| (start, pause)),
    })
}

/// The data plane with the configured users.
fn data_plane(config: &Config, clock: Clock) -> Result<DataPlane, String> {
    let mut plane = DataPlane::from_disk(config.clone(), seed(), clock.now());
    plane.lend_stopwatch(Box::new(move || clock.nanos()));
    let mut secret = [0; 32];
    if getrandom::fill(&mut secret).is_ok() {
        plane.set_secret(secret);
    }
    let file = plane
        .acl_path()
        .map(|path| std::fs::read(path).map_err(|error| system_text(&error)));
    plane.start_users(file)?;
    Ok(plane)
}

/// Accepts clients as soon as the data plane is ready for them. Until then they wait in the system's queue.
async fn accept_clients(
    data: &Rc<Data>,
    listeners: Listeners,
    changes: mpsc::UnboundedReceiver<options::Changed>,
    supervisor: Supervisor,
) {
    data.shell.serve.notified().await;
    let accepting = Accepting::start(data, listeners);
    // Who sets `maxmemory` by what the first `INFO` says must see all that the start has taken.
    data.look_at_memory(&Probe::new());
    supervisor.ready(data.plane.lock().config().replicaof().is_some());
    spawn_local(options::follow(data.clone(), accepting, changes));
}

fn say_goodbye(config: &Config) {
    if let Some(path) = config.unixsocket() {
        // It may be gone already; then there is nothing to remove.
        let _ = std::fs::remove_file(path);
    }
    if config.daemonize() || config.pidfile().is_some() {
        log::notice("Removing the pid file.");
        let _ = std::fs::remove_file(startup::pidfile(config));
    }
    log::warning("Redis is now ready to exit, bye bye...");
}

fn open_nodes_file(config: &Config) -> Result<(NodesFile, Option<String>), String> {
    if config.port() > u16::MAX - BUS_PORT_OFFSET && config.cluster_bus_port() == u16::MAX {
        return Err("Redis port number too high for cluster mode.".into());
    }
    NodesFile::open(&config.cluster_config_file(), PREDECESSOR_MAX)
        .map_err(|error| error.to_string())
}

/// Starts the control thread: its plane is made here, so that a bad nodes.conf stops the start.
fn start_control(
    config: &Config,
    clock: Clock,
    tls: Tls,
    (file, text): (NodesFile, Option<String>),
) -> Result<(ServerThread, ToControlThread, FromControlReceiver), String> {
    let name = config.cluster_config_file();
    let plane = ControlPlane::new(config.clone(), text.as_deref(), seed(), clock.now()).map_err(
        |error| format!("Unrecoverable error: corrupted cluster config file {name}: {error}"),
    )?;
    let port = config.cluster_bus_port();
    let listeners = listeners::tcp(config, port)
        .map_err(|_| format!("Failed listening on port {port} (cluster), aborting."))?;
    let (queues, to_control, from_control) = ControlQueues::new(clock);
    let thread = ServerThread::start(
        "shoal-control",
        config.server_cpulist(),
        listeners,
        move |listeners| control::run(plane, clock, tls, queues, file, listeners),
    )
    .map_err(|error| format!("Cannot start the control thread: {error}"))?;
    Ok((thread, to_control, from_control))
}

type FromControlReceiver = mpsc::UnboundedReceiver<ToData>;

fn seed() -> u64 {
    // The seed only has to differ between processes, so the time is an adequate fallback.
    getrandom::u64().unwrap_or_else(|_| {
        shoal_platform::clock::unix_micros() ^ u64::from(std::process::id()).rotate_left(32)
    })
}
