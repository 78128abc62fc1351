//! The lifecycle of a node, which runs on its data thread: startup, serving clients, and releasing
//! resources.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use shoal_config::Config;
use shoal_core::{ControlPlane, DataPlane, ToData};
use shoal_keyspace::Extensions;
use shoal_manager::Manager;
use shoal_platform::clock::Clock;
use shoal_platform::error_text;
use tokio::sync::mpsc;

use crate::allocator::Probe;
use crate::context::{self, Context, controls, spawn_local};
use crate::control::{self, ControlQueues, ToControlThread};
use crate::data::{Data, DataIo};
use crate::disk::{Lanes, NodesFile};
use crate::driver::Shared;
use crate::io_threads::InlineExecutor;
use crate::listeners::{self, Accepting, Listeners, Ports};
use crate::local::Connector;
use crate::manager::{ManagerThread, read_file};
use crate::server::HandleChannels;
use crate::server_thread::ServerThread;
use crate::tls::Tls;
use crate::working_dir::resolve;
use crate::{
    Addresses, Builder, Exit, ProcessControl, StartError, StartErrorKind, container, features, log,
    logo, options, process, repair, shutdown, startup, stats,
};

/// The default offset of the cluster bus port from the client port.
const BUS_PORT_OFFSET: u16 = 10_000;

/// Maximum time to wait for a previous server process to release its lock on nodes.conf. The kernel
/// frees the memory of an exiting process before it releases the lock, which can take a while.
const NODES_FILE_LOCK_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs a node on the calling thread until it exits. Logs the error of a failed start.
pub(crate) fn run(
    builder: Builder,
    context: Arc<Context>,
    handle: Option<HandleChannels>,
) -> Result<Exit, StartError> {
    let outer = context::enter(context.clone());
    let mut node = Node {
        builder,
        clock: Clock::start(),
        addresses: Addresses::default(),
        control: None,
        manager: None,
        plane: None,
        wrote_pidfile: false,
    };
    let served = context::catch(|| node.run(handle));
    if let Some(Err(error)) = &served {
        log::warning_lines(&error.to_string());
    }
    context::catch(|| node.release(matches!(served, Some(Ok(true)))));
    log::flush();
    context::enter(outer);
    served.transpose()?;
    Ok(context.lifetime.exit().unwrap_or(Exit::Killed))
}

/// A node's settings, and the resources that must outlive its tokio tasks.
struct Node {
    builder: Builder,
    clock: Clock,
    addresses: Addresses,
    control: Option<ServerThread>,
    manager: Option<ServerThread>,
    /// An extra reference to the data plane, which ensures that the last reference is not dropped
    /// on an I/O thread. The data plane's Lua state must be dropped on the data thread.
    plane: Option<Shared<DataPlane>>,
    wrote_pidfile: bool,
}

impl Node {
    /// Starts the node and serves until it stops. Returns whether it was shut down gracefully.
    fn run(&mut self, handle: Option<HandleChannels>) -> Result<bool, StartError> {
        let Builder {
            config,
            config_file,
            warnings,
            ephemeral_ports,
            ..
        } = &mut self.builder;
        process::install_title(config);
        startup::log_banner(warnings.as_deref());
        features::check(config).map_err(|error| StartErrorKind::Config.error(error.reason))?;
        shoal_manager::check_options(config).map_err(|text| StartErrorKind::Config.error(text))?;
        let mut ports = Ports::default();
        if *ephemeral_ports {
            ports = Ports::ephemeral(config)?;
        }
        process::configure(config, config_file.as_deref());
        log::start_audit(config).map_err(|text| StartErrorKind::Config.error(text))?;
        startup::fit_maxclients(config);
        logo::show(config);
        // The owner of a handle gets the error, and decides about another start.
        if handle.is_some() {
            return self.run_once(ports, handle);
        }
        let restore_affinity = process::save_affinity();
        loop {
            let served = self.run_once(std::mem::take(&mut ports), None);
            let Some(manager) = self.plan_repair(&served) else {
                return served;
            };
            restore_affinity();
            self.repair(manager)?;
            if let Some(exit) = context::current().lifetime.exit() {
                return Ok(exit == Exit::Shutdown);
            }
        }
    }

    /// Returns the manager that repairs the node, if its start has failed because of damaged files.
    fn plan_repair(&self, served: &Result<bool, StartError>) -> Option<Manager> {
        let (is_damaged, error) = (
            context::current().lifetime.is_damaged(),
            served.as_ref().err(),
        );
        if !is_damaged && error?.kind() != StartErrorKind::NodesFile
            || !repair::can_rename_files(&self.builder.config)
        {
            return None;
        }
        let (config, now) = (self.builder.config.clone(), self.clock.instant());
        let manager = Manager::repair(config, is_damaged, read_file, seed(), now)?;
        error.inspect(|it| log::warning_lines(&it.to_string()));
        Some(manager)
    }

    /// Releases the threads and the memory of a failed start, and runs `manager`.
    fn repair(&mut self, manager: Manager) -> Result<(), StartError> {
        let (config, lifetime) = (&self.builder.config, &context::current().lifetime);
        (self.manager, self.control) = (None, None);
        lifetime.join_threads();
        self.plane = None;
        lifetime.reset();
        // A failure is logged and does not prevent the start.
        let _ = process::change_role(config, false);
        let _lock = NodesFile::lock(&config.cluster_config_file(), NODES_FILE_LOCK_TIMEOUT)?;
        startup::write_pidfile(config);
        self.wrote_pidfile = true;
        self.builder.supervisor.awaiting_repair();
        repair::run(manager, config, self.clock)
    }

    fn run_once(
        &mut self,
        ports: Ports,
        handle: Option<HandleChannels>,
    ) -> Result<bool, StartError> {
        let runtime =
            context::runtime().map_err(|error| StartError::cannot_start("the runtime", error))?;
        let served = runtime.block_on(self.serve(ports, handle));
        // Dropping the tasks closes the listeners. It also closes the channels to the other
        // threads, which makes those threads exit.
        context::shut_down(runtime);
        served
    }

    async fn serve(
        &mut self,
        ports: Ports,
        handle: Option<HandleChannels>,
    ) -> Result<bool, StartError> {
        let (changed_options, changes) = mpsc::unbounded_channel();
        let (connector, local_listener) = Connector::new();
        let (data, listeners) = self.start(ports, connector.clone(), changed_options)?;
        spawn_local(local_listener.accept(data.clone()));
        let (supervisor, has_handle) = (self.builder.supervisor, handle.is_some());
        // Clients wait in the listen backlog until the data plane is ready for them.
        let accept_clients = async {
            data.io.serve.notified().await;
            let accepting = Accepting::start(&data, listeners);
            data.io.proxy.accept_links(&data);
            // Refresh the memory statistics now, so that the first `INFO` includes everything
            // allocated during startup.
            data.refresh_memory(&Probe::default());
            supervisor.ready(data.plane.lock().config().replicaof().is_some());
            spawn_local(supervisor.extend_stop_timeout(data.clone()));
            spawn_local(options::apply_changes(data.clone(), accepting, changes));
            if let Some(HandleChannels { started, requests }) = handle {
                spawn_local(shutdown::serve_requests(data.clone(), requests));
                let config = self.builder.config.clone();
                let _ = started.send((self.addresses.clone(), config, connector));
            }
        };
        let lifetime = &context::current().lifetime;
        let exit = tokio::select! {
            () = accept_clients => lifetime.stopping().await,
            exit = lifetime.stopping() => exit,
        };
        if !matches!(exit, Exit::Shutdown | Exit::Restart(_)) {
            return Ok(false);
        }
        supervisor.stopping();
        data.finish_output().await;
        if controls(ProcessControl::EXIT) {
            if has_handle {
                // The host program may be waiting for a reply on a `LocalClient`.
                data.io.connections.take();
            }
            // The process is about to exit, so leak the dataset. The kernel reclaims all memory at
            // once, which is much faster than freeing each key.
            std::mem::forget(data);
        }
        Ok(true)
    }

    /// Binds the listeners, and starts the data plane, the control plane and their threads.
    fn start(
        &mut self,
        mut ports: Ports,
        connector: Connector,
        changed_options: mpsc::UnboundedSender<options::Changed>,
    ) -> Result<(Rc<Data>, Listeners), StartError> {
        let cluster_auth_file = crate::bus_auth::load(&mut self.builder.config)
            .map_err(|text| StartErrorKind::Config.error(text))?;
        let (config, clock) = (self.builder.config.clone(), self.clock);
        container::check_databases(&config).map_err(|text| StartErrorKind::Config.error(text))?;
        let file = config
            .cluster_enabled()
            .then(|| open_nodes_file(&config))
            .transpose()?;
        crate::disk::remove_leftovers(&config)
            .map_err(|text| StartErrorKind::Config.error(text))?;
        crate::disk::restrict_permissions(&config, self.builder.config_file.as_deref());
        let tls = Tls::default();
        tls.configure(&config).map_err(|reason| {
            log::warning(&reason);
            let message = "Failed to configure TLS. Check logs for more info.";
            StartErrorKind::Tls
                .error(message)
                .caused_by(std::io::Error::other(reason))
        })?;
        let listeners = Listeners::open(&config, &mut ports)?;
        self.addresses = listeners.addresses();
        if self.builder.require_listener && self.addresses == Addresses::default() {
            return Err(StartErrorKind::Config.error("Configured to not listen anywhere, exiting."));
        }
        let control = file.map(|file| self.start_control(&mut ports, tls.clone(), file));
        let (to_control, from_control) = control.transpose()?.unzip();
        startup::write_pidfile(&config);
        self.wrote_pidfile = true;
        log::notice("Server initialized");
        startup::check_directory(&config);
        startup::check_backlog(&config);
        let plane = data_plane(&config, self.builder.extensions.clone(), clock)
            .map_err(|text| StartErrorKind::Config.error(text))?;
        let plane = self.plane.insert(Shared::new(plane)).clone();
        let config_file = self.builder.config_file.clone();
        let mut info = stats::process_info(config_file.as_deref().and_then(|path| path.to_str()));
        info.listeners = listeners::info_lines(&config);
        info.cluster_auth_file = cluster_auth_file;
        info.supervised = self.builder.supervisor.name();
        let (lanes, from_disk) = Lanes::start(&config, clock)
            .map_err(|error| StartError::cannot_start("the disk threads", error))?;
        let executor = InlineExecutor {
            plane: plane.clone(),
            clock,
            notifier: Arc::default(),
        };
        let io = DataIo::new(
            executor,
            to_control,
            config_file,
            lanes,
            tls.clone(),
            connector.clone(),
            changed_options,
        );
        let data = Data::new(plane, clock, io);
        crate::manager::retire_settings(&config)?;
        if config.read(shoal_config::options::CLUSTER_MANAGED) {
            let manager = ManagerThread::start(&config, (clock, seed()), tls, connector)?;
            data.connect_manager(manager.to_manager, manager.from_manager);
            self.manager = Some(manager.thread);
            if let Some(file) = self.builder.watched_file.clone() {
                file.watch(data.clone());
            }
        }
        data.io.proxy.accept_clients(&data);
        self.addresses.proxy = data.io.proxy.start(&config, &mut ports)?;
        // Pin the data thread only after starting the other threads, because they would inherit its
        // CPU affinity.
        process::pin(config.server_cpulist().as_deref());
        if controls(ProcessControl::SIGNALS) {
            spawn_local(shutdown::handle_signals(data.clone()));
        }
        let options = data.plane.lock().config().clone();
        data.use_io_threads(&options)
            .map_err(|text| StartErrorKind::Resources.error(text))?;
        self.addresses.metrics = data.io.metrics.serve(&options, &mut ports)?;
        data.start(from_control, from_disk, info);
        Ok((data, listeners))
    }

    /// Starts the control thread. The control plane is created on the calling thread, so that a
    /// corrupt nodes.conf is returned as a startup error.
    fn start_control(
        &mut self,
        ports: &mut Ports,
        tls: Tls,
        (file, text): (NodesFile, Option<String>),
    ) -> Result<(ToControlThread, mpsc::UnboundedReceiver<ToData>), StartError> {
        let (config, clock) = (&self.builder.config, self.clock);
        let name = config.cluster_config_file();
        let plane = ControlPlane::new(config.clone(), text.as_deref(), seed(), clock.now());
        let plane = plane.map_err(|error| {
            if let shoal_core::StartError::UnexpandedSecret = error {
                return StartErrorKind::Config.error(format!("Invalid configuration: {error}"));
            }
            if error.is_damage() {
                context::current().lifetime.note_damage();
            }
            let text =
                format!("Unrecoverable error: corrupted cluster config file {name}: {error}");
            StartErrorKind::NodesFile.error(text)
        })?;
        let port = config.cluster_bus_port();
        let listeners = ports
            .listen(config, port)
            .map_err(|error| listeners::cannot_listen(port, "cluster", error))?;
        self.addresses.bus = listeners::addresses(&listeners);
        let (queues, to_control, from_control) = ControlQueues::new(clock, port);
        let run = move |listeners| control::run(plane, clock, tls, queues, file, listeners);
        let thread = ServerThread::start("shoal-control", config.server_cpulist(), listeners, run);
        self.control =
            Some(thread.map_err(|error| StartError::cannot_start("the control thread", error))?);
        Ok((to_control, from_control))
    }

    /// Stops the node's threads and removes its Unix socket and pid file. Skips unnecessary cleanup
    /// if the process is about to exit.
    ///
    /// After a graceful shutdown, the last step is to log "ready to exit". Once that line appears,
    /// a new node can use the same ports and files.
    fn release(self, graceful: bool) {
        let context = context::current();
        context.audit.get().inspect(|it| it.close());
        let exits_process = controls(ProcessControl::EXIT);
        if exits_process {
            // Leak this reference to the data plane, so that the data plane is never dropped. The
            // I/O threads keep running until the process exits. If one of them dropped the last
            // reference, it would free the Lua state, which only the data thread may do.
            std::mem::forget(self.plane);
            if !graceful {
                return;
            }
        }
        for thread in [self.manager, self.control].into_iter().flatten() {
            thread.stop();
        }
        if !exits_process {
            context.lifetime.join_threads();
        }
        let config = &self.builder.config;
        // Remove only files that this node created. They may be gone already.
        if let Some(path) = config
            .unixsocket()
            .filter(|_| self.addresses.unix.is_some())
        {
            let _ = std::fs::remove_file(resolve(path));
        }
        if let Some(path) = startup::pidfile(config).filter(|_| self.wrote_pidfile) {
            log::notice("Removing the pid file.");
            let _ = std::fs::remove_file(path);
        }
        if graceful {
            log::warning("Redis is now ready to exit, bye bye...");
        }
        if exits_process && let Some(Exit::Restart(delay)) = context.lifetime.exit() {
            context::fail(context.launch.exec(delay));
        }
    }
}

/// Creates the data plane and loads its ACL users.
fn data_plane(config: &Config, extensions: Extensions, clock: Clock) -> Result<DataPlane, String> {
    let mut plane =
        DataPlane::from_disk_with_extensions(config.clone(), extensions, seed(), clock.now());
    plane.set_stopwatch(Box::new(move || clock.nanos()));
    plane.set_turn_budget(crate::fairness::TURN_BUDGET);
    if let Some(hint) = crate::allocator::defrag_hint() {
        plane.set_defrag_hint(hint);
    }
    process::release_startup_pages();
    if let Some(gauge) = crate::allocator::gauge() {
        plane.set_memory_gauge(gauge);
    }
    plane.set_container_memory(container::budget());
    plane.set_machine_share(container::machine_share());
    let mut secret = [0; 32];
    if getrandom::fill(&mut secret).is_ok() {
        plane.set_secret(secret);
    }
    let read = |path: &str| std::fs::read(path).map_err(|error| error_text(&error));
    let file = plane.acl_path().as_deref().map(read);
    plane.load_acl_users(file)?;
    plane.load_sentinel_acl_users(read)?;
    Ok(plane)
}

fn open_nodes_file(config: &Config) -> Result<(NodesFile, Option<String>), StartError> {
    if config.port() > u16::MAX - BUS_PORT_OFFSET && config.cluster_bus_port() == u16::MAX {
        return Err(StartErrorKind::Config.error("Redis port number too high for cluster mode."));
    }
    NodesFile::open(&config.cluster_config_file(), NODES_FILE_LOCK_TIMEOUT)
}

fn seed() -> u64 {
    // Fall back to the time and the process ID if the OS provides no random bytes. That is
    // sufficient, because the seed only has to differ between processes.
    getrandom::u64().unwrap_or_else(|_| {
        shoal_platform::clock::unix_micros() ^ u64::from(std::process::id()).rotate_left(32)
    })
}
