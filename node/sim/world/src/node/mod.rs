//! A simulated machine, with its disk and the process that runs on it.

mod addresses;
mod allocator;
mod arrivals;
mod clock;
pub(crate) mod config;
mod driver;
mod local;
mod manager;
mod repair;

use core::net::IpAddr;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use shoal_config::options;
use shoal_core::{ControlPlane, DataPlane, DiskAnswer, Extensions, LinkInput, ToControl, ToData};
use shoal_manager::Manager;
use shoal_simnet::{Arrival, ConnId, HostId, Network};
use shoal_slots::{Instant, Now};

use crate::bug::InjectedBug;
use crate::disk::{Disk, Done};
use crate::log::{EventLog, Traffic};
use crate::trace::{Trace, TraceEvent};
use crate::wires::Wires;
pub(crate) use addresses::Addresses;
use allocator::Allocator;
use clock::Clock;
pub use clock::EXACT;
pub use clock::Jump;
use driver::Driver;
use local::LocalClients;
use manager::ManagerThread;
pub use manager::SentCommand;

#[doc(hidden)]
pub const CLIENT_PORT: u16 = 7000;
#[doc(hidden)]
pub const BUS_PORT: u16 = 17000;

pub(crate) struct NodeContext<'a> {
    pub(crate) network: &'a mut Network<Bytes>,
    pub(crate) addresses: &'a Addresses,
    /// The machines that each DNS name resolves to.
    pub(crate) names: &'a BTreeMap<String, Vec<HostId>>,
    pub(crate) log: &'a mut EventLog,
    pub(crate) traffic: &'a mut Traffic,
    /// A counter that increases whenever a node's view of the cluster changes.
    pub(crate) views: &'a mut u64,
    /// The time on the machine's own clocks, which its process and its disk use.
    pub(crate) now: Now,
    /// The simulation's time, which the network and the log use.
    pub(crate) true_now: Instant,
    pub(crate) disk_delay: Duration,
    pub(crate) bug: InjectedBug,
    /// Whether cluster bus packets are compressed in flight. See [`crate::packed`].
    pub(crate) packs: bool,
    /// The failover vote packets sent during the current event, each with the candidate that it was
    /// sent to.
    pub(crate) sent_votes: &'a mut Vec<(Option<HostId>, Bytes)>,
}

impl NodeContext<'_> {
    fn look_up(&self, name: &str) -> Vec<IpAddr> {
        let hosts = self.names.get(name).into_iter().flatten();
        hosts.map(|host| self.addresses.ip(*host).into()).collect()
    }
}

pub(crate) struct Process {
    /// The data plane is large. Boxing it keeps the other fields, which every bus packet needs,
    /// close together in memory.
    pub(crate) data: Box<DataPlane>,
    pub(crate) control: ControlPlane,
    /// Present only if `cluster-managed` is set.
    pub(crate) manager: Option<Box<ManagerThread>>,
    pub(crate) wires: Wires,
    /// Present only in a container.
    pub(crate) allocator: Option<Allocator>,
    /// The time at which the current `DEBUG SLEEP` ends. The data plane's timers do not fire until
    /// then.
    stalled_until: Instant,
    /// The data plane gets no input and no timeouts while this is set.
    is_data_suspended: bool,
    /// Messages from the data plane to the control plane stay queued while this is set.
    is_control_inbox_suspended: bool,
    /// Messages from the control plane to the data plane collect in `data_inbox` while this is set.
    is_data_inbox_suspended: bool,
    data_inbox: VecDeque<ToData>,
    /// The unsent output for the primary. `Some` while the replication link is suspended.
    held_for_primary: Option<Vec<(ConnId, Bytes)>>,
    /// The control plane is suspended as well as the data plane while this is set.
    pub(crate) is_suspended: bool,
    /// Network input for the suspended planes, the suspended replication link and `paused`.
    deferred: Vec<Arrival<Bytes>>,
    /// The connections from which the data plane has stopped reading.
    paused: BTreeSet<ConnId>,
    /// The time at which the data plane resumed reading, until the waiting input is delivered.
    resumed_at: Option<Instant>,
    /// The data plane's next timeout, cached after its last call.
    data_due: Option<Instant>,
    /// Whether the process simulates `io-threads`. If so, client commands run on a simulated I/O
    /// thread when possible, and not on the data thread.
    has_io_threads: bool,
    /// The time at which the simulated data thread next wakes up to finish the work that an I/O
    /// thread left to it after executing commands.
    catch_up_at: Option<Instant>,
    /// Whether the process has finished loading its data at startup.
    pub(crate) has_loaded: bool,
    /// The fatal error that the process exited with.
    pub(crate) died: Option<String>,
    /// When the process last learned that a fault had made a disk operation fail. A suspended
    /// process can learn that after the repair.
    pub(crate) disk_failed_at: Option<Instant>,
    /// Whether the disk was faulty or limited at the exit, or had just reported such a failure.
    pub(crate) has_died_of_disk: bool,
    /// When the node last sent a vote request.
    pub(crate) asked_votes: Option<Instant>,
    /// Whether the process has shut down cleanly.
    pub(crate) ended: bool,
}

impl Process {
    pub(crate) fn is_data_due(&self, now: Instant) -> bool {
        self.next_data_timeout().is_some_and(|at| at <= now)
    }

    fn next_data_timeout(&self) -> Option<Instant> {
        let due = self.data_due.filter(|_| !self.is_data_suspended)?;
        Some(due.max(self.stalled_until))
    }

    fn next_manager_timeout(&self) -> Option<Instant> {
        let thread = self.manager.as_ref().filter(|_| !self.is_data_suspended)?;
        thread.manager.poll_timeout()
    }

    fn tell_manager(&mut self, now: Now, link: shoal_manager::Id, input: LinkInput<'_>) {
        if let Some(thread) = &mut self.manager {
            thread.manager.handle_link(now.instant, link, input);
        }
    }

    fn handle_disk_answer(&mut self, now: Now, answer: DiskAnswer) {
        if answer.result.as_ref().is_err_and(crate::disk::is_injected) {
            self.disk_failed_at = Some(now.instant);
        }
        match &mut self.manager {
            Some(it) if answer.ticket == crate::disk::MANAGER_TICKET => {
                it.handle_disk_answer(now.instant, answer)
            }
            _ => self.data.handle_disk_result(now, answer),
        }
    }

    fn poll_to_data(&mut self) -> Option<ToData> {
        if self.is_data_inbox_suspended {
            // The control plane sends as usual, so it cannot merge the delayed messages.
            let sent = core::iter::from_fn(|| self.control.poll_to_data());
            self.data_inbox.extend(sent);
            return None;
        }
        let delayed = self.data_inbox.pop_front();
        delayed.or_else(|| self.control.poll_to_data())
    }

    fn handle_disk_done(&mut self, now: Now, done: Done, trace: &mut Trace) {
        match done {
            Done::Saved(generation) => {
                trace.record(|| TraceEvent::Saved);
                self.control.saved(now, generation);
            }
            Done::NotSaved(generation) => {
                self.disk_failed_at = Some(now.instant);
                self.control
                    .save_failed(now, generation, "Input/output error");
            }
            Done::Answer(answer) => self.handle_disk_answer(now, answer),
        }
    }
}

/// A simulated machine. Its disk outlives the process.
pub(crate) struct Node {
    pub(crate) host: HostId,
    pub(crate) disk: Disk,
    pub(crate) process: Option<Process>,
    /// The lines appended to the base redis.conf.
    pub(crate) conf: String,
    /// The extensions of the program that the machine starts.
    pub(crate) extensions: Extensions,
    /// The time of the node's last start or of the beginning of its last full resync, whichever is
    /// later. Either event can discard data.
    pub(crate) changed: Instant,
    pub(crate) clock: Clock,
    /// The memory limit of the node's container, in bytes.
    pub(crate) container_memory: Option<u64>,
    /// The arguments of [`DataPlane::shrink_sizes`].
    pub(crate) small_sizes: (u32, usize),
    /// How long the simulated data thread takes to wake up after an I/O thread has executed
    /// commands.
    pub(crate) wake_delay: Duration,
    pub(crate) starts: u64,
    pub(crate) full_resyncs: u64,
    /// Whether files were removed or truncated, which allows the node to refuse to start.
    pub(crate) has_damaged_files: bool,
    /// Whether the last process has refused to start because of damaged files.
    pub(crate) has_failed_to_load: bool,
    /// Whether the last process has reported damage to nodes.conf or to a data file.
    pub(crate) has_found_damage: bool,
    /// Present only while `process` is not.
    pub(crate) repair: Option<Box<repair::Repair>>,
    pub(crate) trace: Trace,
    local: LocalClients,
    seed: u64,
}

impl Node {
    pub(crate) fn new(host: HostId, seed: u64, disk: Disk, conf: &str) -> Self {
        Self {
            host,
            disk,
            process: None,
            conf: conf.to_owned(),
            extensions: Extensions::default(),
            changed: Instant::ORIGIN,
            clock: Clock::default(),
            container_memory: None,
            small_sizes: (0, 0),
            wake_delay: Duration::ZERO,
            starts: 0,
            full_resyncs: 0,
            has_damaged_files: false,
            has_failed_to_load: false,
            has_found_damage: false,
            repair: None,
            trace: Trace::default(),
            local: LocalClients::default(),
            seed,
        }
    }

    /// Makes every timed command end its client's turn.
    pub(crate) fn shorten_turns(&mut self) {
        if let Some(process) = &mut self.process {
            process.data.set_turn_budget(Duration::ZERO);
        }
    }

    /// Applies `container_memory` to the process, and gives it an allocator to measure.
    pub(crate) fn enter_container(&mut self) {
        if let (Some(process), Some(limit)) = (&mut self.process, self.container_memory) {
            let allocator =
                (process.allocator).get_or_insert_with(|| Allocator::new(limit, self.seed));
            process.data.set_memory_gauge(Box::new(allocator.clone()));
            process.data.set_defrag_hint(Box::new(allocator.clone()));
            process.data.set_container_memory(Some(limit));
        }
    }

    pub(crate) fn start(
        &mut self,
        world: &mut NodeContext<'_>,
        node_timeout: Duration,
    ) -> Result<(), String> {
        self.starts += 1;
        (self.has_failed_to_load, self.has_found_damage) = (false, false);
        self.trace.events.clear();
        self.trace.log.clear();
        self.changed = world.true_now;
        let seed = self
            .seed
            .wrapping_add(self.starts.wrapping_mul(0x9E37_79B9));
        let config = config::config(node_timeout, &self.conf)?;
        let control =
            ControlPlane::new(config.clone(), self.disk.read().as_deref(), seed, world.now)
                .inspect_err(|error| self.has_found_damage = error.is_damage())
                .map_err(|error| error.to_string())?;
        shoal_manager::check_options(&config)?;
        if let Some([from, to]) = shoal_manager::settings_to_retire(&config)
            && let Some(content) = self.disk.file(&from).map(Vec::from)
        {
            self.disk.put_file(&to, &content);
            self.disk.remove(&from);
        }
        let manager = config.read(options::CLUSTER_MANAGED).then(|| {
            let read = |path: &str| Ok(self.disk.file(path).map(Vec::from));
            Manager::new(config.clone(), read, seed.rotate_left(29))
        });
        let manager = manager.transpose()?.map(ManagerThread::new).map(Box::new);
        let extensions = self.extensions.clone();
        let data =
            DataPlane::from_disk_with_extensions(config.clone(), extensions, seed, world.now);
        let mut data = Box::new(data);
        data.handle_config_file(Some(Ok(config)));
        let (selection, len) = self.small_sizes;
        data.shrink_sizes(selection, len);
        let acl_file = data.acl_path().map(|_| Err("no such file".to_owned()));
        data.load_acl_users(acl_file)?;
        data.load_sentinel_acl_users(|_| Err("no such file".to_owned()))?;
        self.process = Some(Process {
            data,
            control,
            manager,
            wires: Wires::default(),
            allocator: None,
            stalled_until: Instant::ORIGIN,
            is_data_suspended: false,
            is_control_inbox_suspended: false,
            is_data_inbox_suspended: false,
            data_inbox: VecDeque::new(),
            held_for_primary: None,
            is_suspended: false,
            deferred: Vec::new(),
            paused: BTreeSet::new(),
            resumed_at: None,
            data_due: None,
            has_io_threads: seed % 2 == 1,
            catch_up_at: None,
            has_loaded: false,
            died: None,
            disk_failed_at: None,
            has_died_of_disk: false,
            asked_votes: None,
            ended: false,
        });
        self.enter_container();
        world.network.listen(self.host, CLIENT_PORT);
        world.network.listen(self.host, BUS_PORT);
        world
            .log
            .add(world.true_now, self.host, format_args!("process started"));
        self.flush(world);
        while let Some(answer) = self.disk.answer_now() {
            if let Some(process) = &mut self.process {
                process.handle_disk_answer(world.now, answer);
            }
            self.flush(world);
        }
        Ok(())
    }

    /// Ends the process. Returns `false` if none was running.
    pub(crate) fn stop(&mut self) -> bool {
        let Some(mut process) = self.process.take() else {
            return self.repair.take().is_some();
        };
        self.local.close(&mut process.data, |_| true);
        true
    }

    /// Suspends or resumes the data plane. Resuming returns the deferred network input.
    pub(crate) fn set_data_suspended(&mut self, suspended: bool) -> Vec<Arrival<Bytes>> {
        let Some(process) = &mut self.process else {
            return Vec::new();
        };
        process.is_data_suspended = suspended;
        process.deferred.extract_if(.., |_| !suspended).collect()
    }

    pub(crate) const fn set_control_inbox_suspended(&mut self, suspended: bool) {
        if let Some(process) = &mut self.process {
            process.is_control_inbox_suspended = suspended;
        }
    }

    pub(crate) const fn set_data_inbox_suspended(&mut self, suspended: bool) {
        if let Some(process) = &mut self.process {
            process.is_data_inbox_suspended = suspended;
        }
    }

    pub(crate) fn suspend_replication(&mut self) {
        if let Some(process) = &mut self.process {
            process.held_for_primary.get_or_insert_default();
        }
    }

    /// Sends the output that was held for the primary, and returns the deferred network input.
    pub(crate) fn resume_replication(
        &mut self,
        world: &mut NodeContext<'_>,
    ) -> Vec<Arrival<Bytes>> {
        let Some(process) = &mut self.process else {
            return Vec::new();
        };
        for (conn, bytes) in process.held_for_primary.take().unwrap_or_default() {
            world.network.send(world.true_now, conn, self.host, bytes);
        }
        core::mem::take(&mut process.deferred)
    }

    pub(crate) const fn set_suspended(&mut self, suspended: bool) {
        if let Some(process) = &mut self.process {
            process.is_suspended = suspended;
        }
    }

    /// Completes all pending disk operations at once.
    pub(crate) fn flush_disk(&mut self, world: &mut NodeContext<'_>) {
        while let Some(done) = self.disk.next_done() {
            if let Some(done) = self.disk.poll(done)
                && let Some(process) = &mut self.process
            {
                process.handle_disk_done(world.now, done, &mut self.trace);
            }
            self.flush(world);
        }
    }

    /// Returns the simulation's time at which the node has work.
    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        if let Some(repair) = &self.repair {
            return repair.next_timeout().map(|local| self.clock.when(local));
        }
        let process = self.process.as_ref().filter(|it| !it.is_suspended)?;
        [
            process.next_data_timeout(),
            process.next_manager_timeout(),
            process.catch_up_at,
            process.resumed_at,
            process.control.poll_timeout(),
            self.disk.next_done(),
        ]
        .into_iter()
        .flatten()
        .min()
        .map(|local| self.clock.when(local))
    }

    pub(crate) fn handle_timeout(&mut self, world: &mut NodeContext<'_>) {
        let now = world.now;
        let Some(process) = &mut self.process else {
            return self.advance_repair(world, None);
        };
        let mut disk_answered_data = false;
        while let Some(done) = self.disk.poll(now.instant) {
            disk_answered_data |= matches!(done, Done::Answer(_));
            process.handle_disk_done(now, done, &mut self.trace);
        }
        let control_due = process.control.poll_timeout();
        if control_due.is_some_and(|at| at <= now.instant) {
            process.control.handle_timeout(now);
        }
        let is_manager_due = (process.next_manager_timeout()).is_some_and(|at| at <= now.instant);
        if let Some(thread) = process.manager.as_mut().filter(|_| is_manager_due) {
            thread.manager.handle_timeout(now.instant);
        }
        if process.is_data_due(now.instant) {
            process.data.handle_timeout(now);
        } else if !disk_answered_data && !is_manager_due && process.catch_up_at.is_none() {
            return self.flush_control(world);
        }
        self.flush(world);
    }

    /// Processes all queued output, and caches the data plane's next timeout.
    pub(crate) fn flush(&mut self, world: &mut NodeContext<'_>) {
        self.drain(world);
        if let Some(process) = &mut self.process {
            process.data_due = process.data.poll_timeout();
            if let Some(allocator) = &process.allocator {
                allocator.follow(process.data.keyspace());
            }
        }
    }

    /// Like [`Self::flush`], but skips the data plane unless the control plane has messages for it.
    fn flush_control(&mut self, world: &mut NodeContext<'_>) {
        let Some(mut driver) = self.driver(world) else {
            return;
        };
        driver.serve_control();
        if driver.process.control.has_message_for_data() {
            return self.flush(world);
        }
        while let Some(transmit) = driver.process.control.poll_transmit() {
            driver.transmit(transmit);
        }
    }

    fn drain(&mut self, world: &mut NodeContext<'_>) {
        let Some(mut driver) = self.driver(world) else {
            return;
        };
        if driver.process.catch_up_at.take().is_some() {
            driver.process.data.catch_up(driver.world.now);
        }
        let is_data_running = !driver.process.is_data_suspended;
        // A process does nothing after a fatal error.
        while driver.process.died.is_none() {
            let mut busy = false;
            while !driver.process.is_control_inbox_suspended
                && let Some(message) = driver.process.data.poll_to_control()
            {
                let now = driver.world.now;
                driver.process.has_loaded |= matches!(message, ToControl::Loaded { .. });
                driver.process.control.handle_data(now, message);
                busy = true;
            }
            busy |= driver.serve_control();
            while is_data_running && let Some(message) = driver.process.poll_to_data() {
                // A real node has no control plane outside cluster mode.
                if !driver.process.data.config().cluster_enabled() {
                    continue;
                }
                driver.record_to_data(&message);
                let now = driver.world.now;
                driver.process.data.handle_control(now, message);
                busy = true;
            }
            while let Some(transmit) = driver.process.control.poll_transmit() {
                driver.transmit(transmit);
                busy = true;
            }
            while is_data_running
                && driver.process.died.is_none()
                && let Some(event) = driver.process.data.poll_event()
            {
                event.dispatch(&mut driver);
                busy = true;
            }
            // The manager reads replies, so it must come after the events that they depend on.
            if !(busy || is_data_running && driver.serve_manager()) {
                return;
            }
        }
    }

    /// Returns the I/O handler for the events of the control plane and the data plane, or `None` if
    /// the process is down or suspended.
    fn driver<'a, 'w>(&'a mut self, world: &'a mut NodeContext<'w>) -> Option<Driver<'a, 'w>> {
        Some(Driver {
            host: self.host,
            process: self.process.as_mut().filter(|it| !it.is_suspended)?,
            disk: &mut self.disk,
            local: &mut self.local,
            trace: &mut self.trace,
            world,
        })
    }
}
