//! Control of one simulated machine: its configuration, its disk, and the control plane and data
//! plane of its process.

use core::time::Duration;

use shoal_core::{ControlPlane, DataPlane, Extensions};
use shoal_simnet::{Arrival, HostId};
use shoal_slots::Now;

use super::{SimError, World};
use crate::disk::{Disk, DiskFault, Loss};
use crate::node::config;
use crate::trace::Trace;

impl World {
    /// Appends lines to a node's redis.conf. They take effect when the node next starts.
    pub fn append_conf(&mut self, host: HostId, lines: &str) {
        let node_timeout = self.options.node_timeout;
        if let Some(node) = self.node_mut(host) {
            node.conf.push_str(lines);
            if let Some(process) = &mut node.process {
                let file = config::config(node_timeout, &node.conf);
                process.data.handle_config_file(Some(file));
            }
        }
    }

    /// Returns the whole redis.conf of a node.
    #[doc(hidden)]
    #[must_use]
    pub fn conf_of(&self, host: HostId) -> Option<String> {
        Some(config::text(
            self.options.node_timeout,
            &self.node(host)?.conf,
        ))
    }

    /// Sets the commands and value types that a node has besides the built-in ones. They take effect
    /// when the node next starts, and stay in effect after further restarts.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use shoal_core::Extensions;
    /// use shoal_simworld::{Options, World};
    ///
    /// let extensions = Extensions::new([&shoal_json::JSON]).unwrap();
    /// let mut world = World::stopped(7, Options::default());
    /// for host in world.hosts() {
    ///     world.set_extensions(host, extensions.clone());
    /// }
    /// world.start_preconfigured(3).unwrap();
    /// world.run_until(Duration::from_secs(20), World::is_fully_healthy).unwrap();
    /// let owner = world.owner_of(b"cart").unwrap();
    /// assert_eq!(world.command(owner, &["JSON.SET", "cart", "$", "[]"]).unwrap(), b"+OK\r\n");
    /// ```
    pub fn set_extensions(&mut self, host: HostId, extensions: Extensions) {
        if let Some(node) = self.node_mut(host) {
            node.extensions = extensions;
        }
    }

    /// Makes a DNS name resolve to these machines on all nodes. A name without machines is unknown.
    /// A manager's lookup of a name that ends in `.unanswered` never ends.
    pub fn set_dns(&mut self, name: &str, hosts: &[HostId]) {
        self.names.insert(name.to_owned(), hosts.to_vec());
    }

    /// Returns the contents of a node's nodes.conf, including writes that are not yet synced.
    #[must_use]
    pub fn nodes_conf(&self, host: HostId) -> Option<String> {
        self.node(host)?.disk.read()
    }

    /// Gives a stopped machine a new disk, which is empty or holds only the given nodes.conf.
    ///
    /// Does nothing while the node is running.
    pub fn replace_disk(&mut self, host: HostId, nodes_conf: Option<String>) {
        if let Some(node) = self.node_mut(host).filter(|node| node.process.is_none()) {
            let replacements = node.disk.replacements + 1;
            node.disk = Disk::default();
            node.disk.replacements = replacements;
            if let Some(text) = nodes_conf {
                node.disk.put(text);
            }
        }
    }

    /// Returns the path and length of each file on a node's disk, except nodes.conf.
    #[must_use]
    pub fn files(&self, host: HostId) -> Vec<(String, usize)> {
        let node = self.node(host);
        node.map(|node| node.disk.files()).unwrap_or_default()
    }

    /// Returns the total length of the [`Self::files`].
    #[doc(hidden)]
    pub fn disk_used(&self, host: HostId) -> usize {
        self.files(host).iter().map(|it| it.1).sum()
    }

    #[doc(hidden)]
    pub fn file(&self, host: HostId, path: &str) -> Option<&[u8]> {
        self.node(host)?.disk.file(path)
    }

    /// Returns the part of a file that survives every kind of crash.
    #[doc(hidden)]
    pub fn durable_file(&self, host: HostId, path: &str) -> Option<&[u8]> {
        self.node(host)?.disk.durable_file(path)
    }

    #[doc(hidden)]
    pub fn put_file(&mut self, host: HostId, path: &str, bytes: &[u8]) {
        if let Some(node) = self.node_mut(host) {
            node.disk.put_file(path, bytes);
        }
    }

    /// Renames a file, unless the name is taken or the disk is broken.
    #[doc(hidden)]
    pub fn rename_file(&mut self, host: HostId, from: &str, to: &str) {
        if let Some(node) = self.node_mut(host)
            && node.disk.rename_new(from, to).is_ok()
        {
            self.note(host, format_args!("file {from} renamed to {to}"));
        }
    }

    /// Deletes one of the [`Self::files`] of a stopped machine. Does nothing while the node is
    /// running.
    ///
    /// From then on, the node may exit with a fatal error while it loads its data without failing
    /// the simulation. The same holds after [`Self::truncate_file`].
    pub fn remove_file(&mut self, host: HostId, path: &str) {
        if let Some(node) = self.node_mut(host).filter(|node| node.process.is_none()) {
            node.disk.remove(path);
            node.has_damaged_files = true;
            self.note(host, format_args!("file {path} removed"));
        }
    }

    /// Shortens one of the [`Self::files`] of a stopped machine to `len` bytes. Does nothing while
    /// the node is running.
    pub fn truncate_file(&mut self, host: HostId, path: &str, len: usize) {
        if let Some(node) = self.node_mut(host).filter(|node| node.process.is_none()) {
            node.disk.truncate(path, len);
            node.has_damaged_files = true;
            self.note(host, format_args!("file {path} truncated to {len} bytes"));
        }
    }

    /// Changes a file of a stopped machine, which may be `nodes.conf`, like [`Self::truncate_file`].
    pub fn edit_file(&mut self, host: HostId, path: &str, edit: impl FnOnce(&mut Vec<u8>)) {
        if let Some(node) = self.node_mut(host).filter(|node| node.process.is_none()) {
            if path == "nodes.conf" {
                let mut bytes = node.disk.read().unwrap_or_default().into_bytes();
                edit(&mut bytes);
                node.disk.put(String::from_utf8_lossy(&bytes).into());
            } else {
                let mut bytes = node.disk.file(path).unwrap_or_default().to_vec();
                edit(&mut bytes);
                node.disk.put_file(path, &bytes);
            }
            node.has_damaged_files = true;
            self.note(host, format_args!("file {path} edited"));
        }
    }

    /// Deletes the nodes.conf of a stopped machine, like [`Self::remove_file`].
    pub fn remove_nodes_conf(&mut self, host: HostId) {
        if let Some(node) = self.node_mut(host).filter(|node| node.process.is_none()) {
            node.disk.remove_nodes_conf();
            node.has_damaged_files = true;
            self.note(host, format_args!("file nodes.conf removed"));
        }
    }

    /// Deletes each file of a stopped machine whose path `is_lost` accepts, including `nodes.conf`.
    pub fn lose_files(&mut self, host: HostId, mut is_lost: impl FnMut(&str) -> bool) {
        if is_lost("nodes.conf") {
            self.remove_nodes_conf(host);
        }
        for (path, _) in self.files(host) {
            if is_lost(&path) {
                self.remove_file(host, &path);
            }
        }
    }

    /// Crashes a node with [`Loss::Torn`], on a file system that can store a rename before the
    /// file's data. A nodes.conf that was saved without fsync may therefore be empty or partial
    /// afterward. Does nothing if the node is down.
    pub fn lose_power(&mut self, host: HostId) {
        self.tear_nodes_conf(host);
        self.crash(host, Loss::Torn);
    }

    #[doc(hidden)]
    pub fn tear_nodes_conf(&mut self, host: HostId) {
        if let Some(node) = self.nodes.get_mut(host.0 as usize)
            && node.process.is_some()
            && let Some(len) = node.disk.tear_nodes_conf(&mut self.rng)
        {
            self.note(host, format_args!("unsynced nodes.conf cut to {len} bytes"));
        }
    }

    /// Like [`Self::restart`], but the new process takes `per_key` to load each key or AOF command,
    /// also in a full resync. Its cluster bus runs meanwhile.
    ///
    /// # Errors
    /// The same as [`Self::restart`].
    pub fn restart_slowly(&mut self, host: HostId, per_key: Duration) -> Result<(), SimError> {
        let len = self.node(host).map_or(0, |node| node.conf.len());
        self.append_conf(host, &format!("\nkey-load-delay {}\n", per_key.as_micros()));
        let result = self.restart(host);
        if let Some(node) = self.node_mut(host) {
            node.conf.truncate(len);
        }
        result
    }

    /// Returns whether a node has exited because it could not load its damaged files.
    #[doc(hidden)]
    pub fn has_failed_to_load(&self, host: HostId) -> bool {
        self.node(host).is_some_and(|node| node.has_failed_to_load)
    }

    /// Returns whether a managed node is waiting to move its damaged files aside, or is moving them.
    #[doc(hidden)]
    pub fn is_repairing(&self, host: HostId) -> bool {
        self.node(host).is_some_and(|node| node.repair.is_some())
    }

    /// Injects a disk fault, or repairs the disk if `fault` is `None`. While its disk is faulty, a
    /// node may exit with a fatal error without failing the simulation.
    pub fn set_disk_fault(&mut self, host: HostId, fault: Option<DiskFault>) {
        if fault.is_none() && !self.has_faulty_disk(host) {
            return;
        }
        if let Some(node) = self.node_mut(host) {
            node.disk.set_fault(fault);
        }
        match fault {
            Some(fault) => self.note(host, format_args!("disk fault injected: {fault:?}")),
            None => self.note(host, format_args!("disk repaired")),
        }
    }

    /// Limits the total size of a node's files. The node may then exit with a fatal error.
    pub fn limit_disk(&mut self, host: HostId, capacity: Option<usize>) {
        if let Some(node) = self.node_mut(host) {
            node.disk.capacity = capacity;
        }
    }

    /// Returns whether a write to a node's disk can fail after a part of its bytes.
    #[doc(hidden)]
    pub fn may_cut_writes(&self, host: HostId) -> bool {
        self.node(host)
            .is_some_and(|it| it.disk.is_faulty() || it.disk.capacity.is_some())
    }

    /// Sets whether saves of nodes.conf fail while the other files stay writable, as on a separate
    /// volume. The disk counts as faulty, and [`Self::set_disk_fault`] also repairs it.
    pub fn fail_nodes_conf_saves(&mut self, host: HostId, fail: bool) {
        if let Some(node) = self.node_mut(host) {
            node.disk.refuses_nodes_conf = fail;
        }
        self.note(host, format_args!("saves of nodes.conf fail: {fail}"));
    }

    /// Delays saves of nodes.conf and background file operations until [`Self::resume_disk`].
    pub fn suspend_disk(&mut self, host: HostId) {
        self.with(host, |node, _| node.disk.is_suspended = true);
    }

    /// Makes each sync on one disk take at least `delay`.
    #[doc(hidden)]
    pub fn slow_down_disk(&mut self, host: HostId, delay: Duration) {
        self.with(host, |node, _| node.disk.delay = delay);
    }

    /// Resumes a suspended disk, and runs everything that is due.
    ///
    /// # Errors
    /// The same as [`Self::run_for`].
    pub fn resume_disk(&mut self, host: HostId) -> Result<(), SimError> {
        self.with(host, |node, _| node.disk.is_suspended = false);
        self.run_for(Duration::ZERO)
    }

    /// Changes database 0 of a running node by a write that the node does not notice.
    #[doc(hidden)]
    pub fn corrupt_memory(&mut self, host: HostId, command: &[&str]) {
        let args = Vec::from_iter(command.iter().map(|word| word.as_bytes()));
        if let Some(process) = self.node_mut(host).and_then(|node| node.process.as_mut()) {
            process
                .data
                .corrupt_memory(shoal_resp::Args::from_slices(&args));
            self.note(host, format_args!("memory corrupted by {command:?}"));
        }
    }

    /// Blocks a node's data plane, as an endless command would, until [`Self::resume_data_plane`].
    ///
    /// Meanwhile the data plane's timers do not fire, and its input is queued. The control plane
    /// keeps running.
    pub fn suspend_data_plane(&mut self, host: HostId) {
        self.with(host, |node, _| node.set_data_suspended(true));
    }

    /// Resumes a suspended data plane, and delivers the input that has arrived meanwhile. Does
    /// nothing while the whole process is suspended.
    ///
    /// # Errors
    /// The same as [`Self::run_for`].
    pub fn resume_data_plane(&mut self, host: HostId) -> Result<(), SimError> {
        if self.is_process_suspended(host) {
            return Ok(());
        }
        let arrivals = self.with(host, |node, _| node.set_data_suspended(false));
        self.run_and_check(host, |node, world| node.read_local_input(world))?;
        let mut arrivals = arrivals.into_iter().flatten();
        arrivals.try_for_each(|arrival| self.deliver(arrival))
    }

    /// Delays the messages from a node's data plane to its control plane until
    /// [`Self::resume_control_inbox`]. Both planes keep running.
    ///
    /// The planes of a real node run on different threads, so cluster bus packets can overtake
    /// these messages.
    pub fn suspend_control_inbox(&mut self, host: HostId) {
        self.with(host, |node, _| node.set_control_inbox_suspended(true));
    }

    /// Delivers the messages that [`Self::suspend_control_inbox`] has delayed.
    ///
    /// # Errors
    /// The same as [`Self::run_for`].
    pub fn resume_control_inbox(&mut self, host: HostId) -> Result<(), SimError> {
        self.with(host, |node, _| node.set_control_inbox_suspended(false));
        self.run_and_check(host, |node, world| node.flush(world))
    }

    /// Delays the messages from a node's control plane to its data plane until
    /// [`Self::resume_data_inbox`]. Both planes keep running.
    pub fn suspend_data_inbox(&mut self, host: HostId) {
        self.with(host, |node, _| node.set_data_inbox_suspended(true));
    }

    /// Delivers the messages that [`Self::suspend_data_inbox`] has delayed.
    ///
    /// # Errors
    /// The same as [`Self::run_for`].
    pub fn resume_data_inbox(&mut self, host: HostId) -> Result<(), SimError> {
        self.with(host, |node, _| node.set_data_inbox_suspended(false));
        self.run_and_check(host, |node, world| node.flush(world))
    }

    /// Stalls a replica's current and future links to its primary in both directions, until
    /// [`Self::resume_replication`] or a restart. The cluster bus and clients are unaffected.
    pub fn suspend_replication(&mut self, replica: HostId) {
        self.with(replica, |node, _| node.suspend_replication());
    }

    /// Delivers the traffic that [`Self::suspend_replication`] has delayed.
    ///
    /// # Errors
    /// The same as [`Self::run_for`].
    pub fn resume_replication(&mut self, replica: HostId) -> Result<(), SimError> {
        let arrivals = self.with(replica, |node, world| node.resume_replication(world));
        let mut arrivals = arrivals.into_iter().flatten();
        arrivals.try_for_each(|arrival| self.deliver(arrival))
    }

    /// Closes a node's link to its primary. Data on its way to the node is lost.
    ///
    /// # Errors
    /// The same as [`Self::run_for`].
    pub fn reset_replication_link(&mut self, host: HostId) -> Result<(), SimError> {
        let process = self.node(host).and_then(|node| node.process.as_ref());
        let Some(conn) = process.and_then(|process| process.wires.primary()) else {
            return Ok(());
        };
        self.network.close(self.now, conn, host);
        self.deliver(Arrival::Closed { host, conn })
    }

    /// Resets some of a node's connections to other nodes, as a firewall can. `is_chosen` is called
    /// once for each. Data on its way to the node is lost.
    #[doc(hidden)]
    pub fn reset_connections(
        &mut self,
        host: HostId,
        mut is_chosen: impl FnMut() -> bool,
    ) -> Result<(), SimError> {
        let process = self.node(host).and_then(|node| node.process.as_ref());
        for conn in process.map(|it| it.wires.conns()).unwrap_or_default() {
            let peer = self.network.peer(conn, host);
            if peer.is_some_and(|peer| self.node(peer).is_some()) && is_chosen() {
                self.network.close(self.now, conn, host);
                self.deliver(Arrival::Closed { host, conn })?;
            }
        }
        Ok(())
    }

    /// Freezes a node's process, as `SIGSTOP` would, until [`Self::resume_process`].
    ///
    /// Meanwhile the node's connections stay open, its timers do not fire, and its input is queued.
    pub fn suspend_process(&mut self, host: HostId) {
        self.suspend_data_plane(host);
        self.with(host, |node, _| node.set_suspended(true));
    }

    /// Like [`Self::suspend_process`], but the monotonic clock stops too, as when a machine sleeps.
    #[doc(hidden)]
    pub fn suspend_machine(&mut self, host: HostId) {
        if self.is_running(host) {
            self.suspend_process(host);
            self.with(host, |node, world| {
                node.clock.set_asleep(world.true_now, true)
            });
        }
    }

    /// Resumes a suspended process, including its data plane, and delivers the queued input.
    ///
    /// # Errors
    /// The same as [`Self::run_for`].
    pub fn resume_process(&mut self, host: HostId) -> Result<(), SimError> {
        self.with(host, |node, world| {
            node.clock.set_asleep(world.true_now, false);
            node.set_suspended(false);
        });
        self.resume_data_plane(host)
    }

    /// Returns whether the node's data plane is suspended, alone or with its process.
    #[must_use]
    pub fn is_data_plane_suspended(&self, host: HostId) -> bool {
        self.node(host).is_some_and(|node| node.is_data_suspended())
    }

    /// Returns whether [`Self::suspend_process`] has frozen the node's process.
    #[must_use]
    pub fn is_process_suspended(&self, host: HostId) -> bool {
        let process = self.node(host).and_then(|node| node.process.as_ref());
        process.is_some_and(|process| process.is_suspended)
    }

    /// Calls `f` with the control plane, the data plane and the current time of a running node,
    /// and then processes their output. Returns `None` if the node is down.
    ///
    /// Use this to inject input that a healthy cluster does not produce, such as a forged packet.
    pub fn with_planes<T>(
        &mut self,
        host: HostId,
        f: impl FnOnce(&mut ControlPlane, &mut DataPlane, Now) -> T,
    ) -> Option<T> {
        self.with(host, |node, world| {
            let process = node.process.as_mut()?;
            let result = f(&mut process.control, &mut process.data, world.now);
            node.flush(world);
            Some(result)
        })?
    }

    /// Starts to record a [`Trace`] of each node.
    pub fn enable_traces(&mut self) {
        for node in &mut self.nodes {
            node.trace.is_enabled = true;
        }
    }

    /// Returns the trace of a node's current or last process.
    #[must_use]
    pub fn trace(&self, host: HostId) -> Option<&Trace> {
        Some(&self.node(host)?.trace)
    }

    /// Returns the trace of a node mutably, for example to clear it.
    pub fn trace_mut(&mut self, host: HostId) -> Option<&mut Trace> {
        Some(&mut self.node_mut(host)?.trace)
    }
}
