//! The setters for the ACL users and the driver's measurements, and the getters.

use core::time::Duration;
use std::sync::Arc;

use shoal_acl::NodeLogin;
use shoal_acl::audit::Selection;
use shoal_config::{Commit, Config, options};
use shoal_keyspace::{DefragHint, Keyspace};
use shoal_slots::ClusterView;

use crate::data_plane::DataPlane;
use crate::data_plane::base::{CertificateInfo, Consumer, MemoryGauge, MemoryStats, ProcessInfo};
use crate::data_plane::clients::management::RESERVED_USER;
use crate::data_plane::clients::overrides::Overrides;
use crate::data_plane::services::{budget, check_maxmemory, memory_usage, reconcile_clients};
use crate::data_plane::stats::timing::Stopwatch;
use crate::data_plane::workflows::configure_components;
use crate::messages::ReplicationStatus;

impl DataPlane {
    /// Creates the configured ACL users, and reads `audit-commands`. Call this before accepting clients.
    ///
    /// `file` is the result of reading the file at [`Self::acl_path`].
    ///
    /// # Errors
    /// Returns the message to log before exiting if the users cannot be loaded.
    pub fn load_acl_users(&mut self, file: Option<Result<Vec<u8>, String>>) -> Result<(), String> {
        let lines = &self.env.config.directives().users;
        let path = self.acl_path();
        let access = &mut self.registry.access;
        access.start(lines, path, file, &mut self.outbox)?;
        let reserved = access.users().get(NodeLogin::USER.as_bytes());
        if self.clients.management.is_some() && reserved.is_some() {
            return Err(format!(
                "{RESERVED_USER}. Remove that user from the ACL file or the 'user' lines"
            ));
        }
        if self.env.config.read(options::AUDIT_LOG).is_some() {
            let rules = self.env.config.read(options::AUDIT_COMMANDS);
            let selection = Selection::parse(&rules.unwrap_or_default(), access.users().catalog());
            let selection = selection.map_err(|it| format!("Invalid audit-commands: {it}"))?;
            self.outbox.audit.selection = Some(Box::new(selection));
        }
        if let Some(management) = &mut self.clients.management {
            management.settings.overrides = Some(Overrides::new(&self.env.config, access.users()));
        }
        Ok(())
    }

    /// Creates the users of the Sentinel port from `sentinel-aclfile`, which `read` reads given its
    /// path. Does nothing without that option. With it, the port accepts no login before this call.
    ///
    /// # Errors
    /// Returns the message to log before exiting if the users cannot be loaded.
    pub fn load_sentinel_acl_users(
        &mut self,
        read: impl FnOnce(&str) -> Result<Vec<u8>, String>,
    ) -> Result<(), String> {
        let Some(sentinel) = &mut self.sentinel else {
            return Ok(());
        };
        let path = sentinel.access.file_path(&self.env.config);
        let file = path.as_deref().map(read);
        sentinel.access.start(&[], path, file, &mut self.outbox)
    }

    /// Seeds `ACL GENPASS`. `secret` must come from the operating system's random number generator.
    pub fn set_secret(&mut self, secret: [u8; 32]) {
        self.registry.access.set_secret(secret);
    }

    /// Sets the clock that times commands. Without one, all durations are zero.
    ///
    /// The clock also limits the time for which Lua runs, so it must follow real time or stand still.
    /// If it is missing or stands still, 100,000 Lua instructions are taken as one millisecond.
    pub fn set_stopwatch(&mut self, stopwatch: Stopwatch) {
        self.telemetry.timing.set_stopwatch(stopwatch);
    }

    /// Adds `time` to the time for which the driver has held the data plane's lock, which `INFO`
    /// reports as `lock_held_usec`.
    #[inline]
    pub fn record_lock_time(&mut self, time: Duration) {
        self.telemetry.stats.lock_held = self.telemetry.stats.lock_held.saturating_add(time);
    }

    /// Reports how long the last [`Self::handle_timeout`] call took. The data plane uses this to
    /// account for the time spent on active expiry and on snapshots.
    pub fn record_timeout_duration(&mut self, mut time: Duration) {
        // A client's turn would otherwise look like a slow snapshot step or expiry cycle.
        if let ended @ Some(_) = self.schedule.timers_ended.take() {
            time = time.saturating_sub(Duration::from_nanos(self.telemetry.timing.since(ended)));
        }
        self.persistence.snapshots.call_took(time);
        if self.dataset.expiry.record_duration(time) {
            let nanos = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
            let timing = &mut self.telemetry.timing;
            timing.record_spike(self.outbox.now, "expire-cycle", nanos);
        }
    }

    /// Returns `false` while one call to [`Self::set_memory_stats`] per second is enough, because
    /// the node does little and no limit depends on the result.
    #[doc(hidden)]
    #[must_use]
    pub fn wants_memory_stats(&self) -> bool {
        let (usage, memory) = (memory_usage(self), &self.dataset.memory);
        let maxmemory = self.env.settings.maxmemory;
        memory.is_outdated(&usage, self.telemetry.stats.lock_held)
            || (maxmemory > 0 && memory.used(&usage) > maxmemory / 2)
            || !budget::has_ample_room(self)
            || self.dataset.defrag.due().is_some()
    }

    /// Records a sample of the allocator's statistics. Call this a few times per second.
    pub fn set_memory_stats(&mut self, mut stats: MemoryStats) {
        budget::check_budget(self, true);
        budget::sample_fragmentation(self, stats);
        // Memory reserved for arguments that have not arrived yet must not cause eviction.
        stats.allocated = stats
            .allocated
            .saturating_sub(self.clients.memory.reserved());
        let usage = memory_usage(self);
        let worked = self.telemetry.stats.lock_held;
        (self.dataset.memory).set_allocator_stats(stats, &usage, worked);
        self.clients
            .eviction_output
            .keep(0, self.clients.pooled_memory());
        check_maxmemory(self);
        reconcile_clients(self);
    }

    /// Makes active defragmentation possible. Without a hint from the allocator, `activedefrag` has
    /// no effect. The samples from [`Self::set_memory_stats`] determine when a pass starts.
    pub fn set_defrag_hint(&mut self, hint: Box<dyn DefragHint + Send>) {
        self.dataset.defrag.set_hint(hint);
    }

    /// Lets `maxmemory-rss` limit the resident memory. Without a gauge, it limits only the memory
    /// that the data plane counts itself.
    pub fn set_memory_gauge(&mut self, gauge: Box<dyn MemoryGauge + Send>) {
        self.dataset.budget.set_gauge(gauge);
    }

    /// Sets the limit in bytes that `maxmemory-rss auto` stands for while there is no
    /// [container limit](Self::set_container_memory). There is none by default.
    pub fn set_machine_share(&mut self, limit: Option<u64>) {
        self.dataset.budget.machine_share = limit;
        let before = self.dataset.budget.size();
        configure_components(self);
        if self.dataset.budget.size() != before {
            budget::warn_about_limits(self);
        }
        reconcile_clients(self);
    }

    /// Sets the limit in bytes that `maxmemory-rss auto` stands for. There is none by default.
    pub fn set_container_memory(&mut self, limit: Option<u64>) {
        if self.dataset.budget.set_container(limit) {
            configure_components(self);
            budget::warn_about_limits(self);
            reconcile_clients(self);
        }
    }

    /// Returns the bytes that `maxmemory-rss` currently leaves to the driver's own buffers, such as
    /// those of a proxy, or `None` if there is no such limit.
    #[must_use]
    pub fn buffer_allowance(&self) -> Option<u64> {
        self.dataset.budget.pool.limit(Consumer::Proxy)
    }

    /// Counts the `held` bytes of the node's proxy toward `maxmemory-rss`. Evicts keys if that is
    /// the only way to provide the bytes `wanted` for a large request.
    ///
    /// Returns the bytes that the proxy may hold now, those that it could hold if the node had no
    /// other buffers, and the most that it may want. Returns `None` if there is no such limit.
    pub fn share_memory_with_proxy(&mut self, held: u64, wanted: u64) -> Option<[u64; 3]> {
        /// The lowest value of `proxy-maxmemory`.
        const MIN: u64 = 1 << 20;
        let pool = &mut self.dataset.budget.pool;
        pool.set(Consumer::Proxy, held);
        let on_demand = pool.raise_ceiling(Consumer::Proxy, wanted)?;
        let mut unavailable = 0;
        if wanted > 0 && pool.claimed() > 0 {
            // Evicted keys stay resident as fragmentation at first.
            budget::check_budget(self, true);
            if self.dataset.budget.is_under_pressure() {
                unavailable = self.dataset.budget.pool.granted(Consumer::Proxy);
            }
        }
        let pool = &self.dataset.budget.pool;
        let ceiling = pool.backed_ceiling(Consumer::Proxy)?;
        let share = pool.unwatched_limit(Consumer::Proxy)?;
        let [share, max] = [share, ceiling].map(|it| it.saturating_sub(unavailable));
        Some([share, max, on_demand].map(|it| it.max(MIN)))
    }

    /// Sets the number of `clients` of the node's proxy, and adds the connections that it has
    /// `admitted` and `refused` since the previous call.
    #[doc(hidden)]
    pub const fn count_proxy_connections(&mut self, clients: u64, admitted: u64, refused: u64) {
        self.telemetry.proxy_clients = clients as usize;
        self.telemetry.stats.connections_received += admitted;
        self.telemetry.stats.rejected_by_proxy += refused;
    }

    /// Sets the process information that `INFO` reports.
    pub fn set_process_info(&mut self, info: ProcessInfo) {
        self.persistence.aof.set_pid(info.pid);
        self.env.process = info;
    }

    /// Sets the commit that `INFO` reports as `redis_git_sha1` and `redis_git_dirty`.
    pub const fn set_commit(&mut self, commit: Commit) {
        self.env.commit = commit;
    }

    /// Sets the certificates that `INFO tls` reports. `ca` is the CA certificate that expires
    /// first.
    pub fn set_certificates(
        &mut self,
        server: Option<CertificateInfo>,
        client: Option<CertificateInfo>,
        ca: Option<CertificateInfo>,
    ) {
        self.env.certificates = [server, client, ca];
    }

    /// Sets the number of lost lines of the audit log that `INFO` reports.
    pub const fn set_audit_lines_lost(&mut self, count: u64) {
        self.outbox.audit.lost = count;
    }

    /// Sets the thread count that `INFO` reports for `io-threads`.
    pub const fn set_io_threads(&mut self, count: usize) {
        self.env.io_threads = count;
    }

    /// Returns the current configuration.
    #[must_use]
    pub const fn config(&self) -> &Config {
        &self.env.config
    }

    /// Returns the contents that `CONFIG REWRITE` writes, given the file's `old` contents.
    ///
    /// Changes that await [`options_applied`](Self::options_applied) are left out, because the
    /// driver may still refuse them.
    #[must_use]
    pub fn rewritten_config(&self, old: &[u8]) -> Vec<u8> {
        let config = self.env.applied_config();
        if self.clients.shares_settings() {
            // The file's own lines only seed the shared settings, and stay as they are.
            let is_local = |id| !self.clients.shares_option(id);
            return config.rewrite_only(old, is_local);
        }
        // With an `aclfile`, users are not stored in the configuration file.
        let users = match self.acl_path() {
            Some(_) => Vec::new(),
            None => self.registry.access.lines(),
        };
        config.rewrite(old, Some(&users))
    }

    /// Returns the path of the ACL file, if one is configured.
    #[must_use]
    pub fn acl_path(&self) -> Option<String> {
        self.registry.access.file_path(&self.env.config)
    }

    /// Returns the dataset.
    #[must_use]
    pub const fn keyspace(&self) -> &Keyspace {
        &self.keyspace
    }

    /// Executes a write in database 0 that neither the replicas nor the AOF get. A simulation uses
    /// this for a fault of the memory.
    #[doc(hidden)]
    pub fn corrupt_memory(&mut self, args: shoal_resp::Args<'_>) {
        let _ = crate::data_plane::execution::apply_replicated(self, 0, args);
    }

    /// Returns the data plane's current snapshot of the cluster's nodes and slot map.
    #[must_use]
    pub const fn view(&self) -> &Arc<ClusterView> {
        &self.env.view
    }
    /// Returns the replication status that is reported to the control plane.
    #[must_use]
    pub fn replication_status(&self) -> ReplicationStatus {
        self.replication.status(&self.env.view, &self.keyspace)
    }

    /// Returns the number of connected clients.
    #[must_use]
    pub const fn clients(&self) -> usize {
        self.clients.len()
    }

    /// Returns whether any client other than a replica has unsent output.
    #[must_use]
    pub fn has_output(&self) -> bool {
        let mut clients = self.clients.iter();
        clients.any(|session| !session.is_replica() && session.unsent() > 0)
    }

    /// Returns whether a script, a transaction or a reload is suspended, so that the keys may be in a
    /// state that no client can see. For simulations.
    #[doc(hidden)]
    #[must_use]
    pub const fn is_within_operation(&self) -> bool {
        self.gate.is_closed()
    }

    /// Returns whether a shutdown has been requested and not aborted.
    #[must_use]
    pub const fn is_shutting_down(&self) -> bool {
        self.persistence.shutdown.is_wanted()
    }

    /// Returns the path of a partial snapshot, which a driver should remove on an immediate exit.
    #[must_use]
    pub fn unfinished_snapshot(&self) -> Option<&str> {
        self.persistence.snapshots.unfinished_file()
    }
}
