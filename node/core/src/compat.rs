//! Deprecated items, kept so that existing programs compile.

#![allow(deprecated)]

use core::time::Duration;
use std::net::IpAddr;

use bytes::Bytes;
use shoal_resp::{Args, Version};
use shoal_slots::{Instant, Now};

use crate::cluster_request::{self, ClusterCall, ClusterRequest, Parsed};
use crate::{
    AllocatorAnswer, ClientId, ClientInput, ControlPlane, DataPlane, DiskAnswer, DiskDone,
    DiskError, DiskOperation, DriverOption, LazyFreeQueue, Lookup, MemoryDisk, MemoryStats,
    PeerInfo, ProcessInfo, Rejected, ReplicationStatus, SlotMigration, Stopwatch, Ticket,
};

#[doc(hidden)]
#[deprecated = "renamed to `MemoryStats`"]
pub type MemoryFacts = MemoryStats;

#[doc(hidden)]
#[deprecated = "renamed to `ProcessInfo`"]
pub type ProcessFacts = ProcessInfo;

#[doc(hidden)]
#[deprecated = "renamed to `DriverOption`"]
pub type ShellOption = DriverOption;

#[doc(hidden)]
#[deprecated = "renamed to `LazyFreeQueue`"]
pub type Graveyard = LazyFreeQueue;

impl DataPlane {
    #[doc(hidden)]
    #[deprecated = "does nothing, because safety rules can no longer be disabled"]
    pub const fn set_rules(&mut self, _: shoal_slots::Rules) {}

    #[doc(hidden)]
    #[deprecated = "renamed to `handle_inputs_inline`"]
    pub fn handle_inputs_as_visitor(
        &mut self,
        now: Now,
        buffer: &[u8],
        inputs: &[ClientInput],
    ) -> bool {
        self.handle_inputs_inline(now, buffer, inputs)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `can_execute_inline`"]
    #[must_use]
    pub fn accepts_visitors(&self) -> bool {
        self.can_execute_inline()
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `set_memory_stats`"]
    pub fn set_memory_facts(&mut self, stats: MemoryStats) {
        self.set_memory_stats(stats);
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `set_process_info`"]
    pub fn set_process_facts(&mut self, info: ProcessInfo) {
        self.set_process_info(info);
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `take_timeout_changed`"]
    pub const fn has_become_due(&mut self) -> bool {
        self.take_timeout_changed()
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `missing_input_len`"]
    #[must_use]
    pub fn missing_of(&self, client: ClientId) -> usize {
        self.missing_input_len(client)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `is_shutting_down`"]
    #[must_use]
    pub const fn is_ending(&self) -> bool {
        self.is_shutting_down()
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `should_discard_output`"]
    #[must_use]
    pub fn is_cut_off(&self, client: ClientId) -> bool {
        self.should_discard_output(client)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `set_stopwatch`"]
    pub fn lend_stopwatch(&mut self, stopwatch: Stopwatch) {
        self.set_stopwatch(stopwatch);
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `handle_disk_result`"]
    pub fn disk_answered(&mut self, now: Now, answer: DiskAnswer) {
        self.handle_disk_result(now, answer);
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `handle_allocator_result`"]
    pub fn allocator_answered(
        &mut self,
        now: Now,
        ticket: Ticket,
        answer: Result<AllocatorAnswer, String>,
    ) {
        self.handle_allocator_result(now, ticket, answer);
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `connect_internal`"]
    pub fn connect_own(&mut self, now: Now, peer: PeerInfo) -> Result<ClientId, Rejected> {
        self.connect_internal(now, peer)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `report_buffered_output`"]
    pub fn output_waits(&mut self, now: Now, client: ClientId, len: usize) {
        self.report_buffered_output(now, client, len);
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `record_timeout_duration`"]
    pub fn timeout_took(&mut self, time: Duration) {
        self.record_timeout_duration(time);
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `load_acl_users`"]
    pub fn start_users(&mut self, file: Option<Result<Vec<u8>, String>>) -> Result<(), String> {
        self.load_acl_users(file)
    }
}

impl ControlPlane {
    #[doc(hidden)]
    #[deprecated = "does nothing, because safety rules can no longer be disabled"]
    pub const fn set_rules(&mut self, _: shoal_slots::Rules) {}

    #[doc(hidden)]
    #[deprecated = "renamed to `record_data_heartbeat`"]
    pub fn data_turned(&mut self, at: Instant) {
        self.record_data_heartbeat(at);
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `handle_lookup_result`"]
    pub fn looked_up(&mut self, now: Now, lookup: &Lookup, found: Result<&[IpAddr], &str>) {
        self.handle_lookup_result(now, lookup, found);
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `has_message_for_data`"]
    #[must_use]
    pub fn has_news_for_data(&self) -> bool {
        self.has_message_for_data()
    }
}

impl MemoryDisk {
    #[doc(hidden)]
    #[deprecated = "renamed to `execute`"]
    pub fn carry_out(&mut self, operation: DiskOperation) -> Result<DiskDone, DiskError> {
        self.execute(operation)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `ignore_syncs`"]
    pub const fn lie_about_syncs(&mut self) {
        self.ignore_syncs();
    }
}

/// An unparsed `CLUSTER` subcommand, with the keyspace statistics that it may need.
#[derive(Clone, Debug)]
#[doc(hidden)]
#[deprecated = "use `ClusterCall`, which carries the parsed subcommand"]
pub struct AdminRequest {
    /// The ticket to echo in [`ToData::AdminReply`](crate::ToData::AdminReply).
    pub ticket: Ticket,
    /// The lowercase name of the subcommand, such as `nodes`. Its arity has been checked. `DEBUG`
    /// requests use `debug drop-packets` and `debug cut-links`.
    pub subcommand: &'static str,
    /// The arguments after `CLUSTER <subcommand>`.
    pub args: Vec<Bytes>,
    /// The client's protocol version.
    pub version: Version,
    /// Whether the client uses TLS, and is therefore shown TLS ports.
    pub tls: bool,
    /// Whether the client is on another network, so that `cluster-outside-host` applies.
    pub outside: bool,
    /// The number of keys on this node.
    pub keys_total: u64,
    /// The number of keys in the slot given by the first argument, if that is a slot number.
    pub slot_keys: Option<u64>,
    /// For `setslot`: whether the change has been sent to the replicas, or does not need to be.
    pub replicas_know: bool,
    /// The current replication status.
    pub replication: ReplicationStatus,
    /// For `getslotmigrations`: the migrations that this node is or was the source of.
    pub exports: Vec<SlotMigration>,
}

impl AdminRequest {
    /// Converts the request to its replacement, or returns the error reply.
    pub(crate) fn read(self) -> Result<ClusterCall, String> {
        let args = Args::from_bytes(&self.args);
        let mut request = match self.subcommand {
            "debug drop-packets" => ClusterRequest::drop_packets(args),
            "debug cut-links" => ClusterRequest::cut_links(args)?,
            name => parse(name, args)?,
        };
        match &mut request {
            ClusterRequest::SetSlot {
                keys_here,
                replicas_know,
                ..
            } => {
                *keys_here = self.slot_keys.unwrap_or(0);
                *replicas_know = self.replicas_know;
            }
            ClusterRequest::GetSlotMigrations(exports) => *exports = self.exports,
            _ => {}
        }
        Ok(ClusterCall {
            ticket: self.ticket,
            request,
            version: self.version,
            tls: self.tls,
            outside: self.outside,
            ipv6: false,
            keys: self.keys_total,
            replication: self.replication,
        })
    }
}

/// Parses the subcommands that `AdminRequest` supported when it was deprecated.
fn parse(name: &str, args: Args<'_>) -> Parsed {
    match name.to_ascii_lowercase().as_str() {
        "addslots" => cluster_request::addslots(args),
        "addslotsrange" => cluster_request::addslotsrange(args),
        "count-failure-reports" => cluster_request::count_failure_reports(args),
        "delslots" => cluster_request::delslots(args),
        "delslotsrange" => cluster_request::delslotsrange(args),
        "events" => cluster_request::events(args),
        "failover" => cluster_request::failover(args),
        "forget" => cluster_request::forget(args),
        "meet" => cluster_request::meet(args),
        "replicate" => cluster_request::replicate(args),
        "reset" => cluster_request::reset(args),
        "set-config-epoch" => cluster_request::set_config_epoch(args),
        "setslot" => cluster_request::setslot(args),
        "slotimport" => cluster_request::slotimport(args),
        "replicas" | "slaves" => cluster_request::replicas(args),
        "getslotmigrations" => Ok(ClusterRequest::GetSlotMigrations(Vec::new())),
        "bumpepoch" => Ok(ClusterRequest::BumpEpoch),
        "flushslots" => Ok(ClusterRequest::FlushSlots),
        "help" => Ok(ClusterRequest::Help),
        "info" => Ok(ClusterRequest::Info),
        "links" => Ok(ClusterRequest::Links),
        "myid" => Ok(ClusterRequest::MyId),
        "myshardid" => Ok(ClusterRequest::MyShardId),
        "nodes" => Ok(ClusterRequest::Nodes),
        "saveconfig" => Ok(ClusterRequest::SaveConfig),
        "shards" => Ok(ClusterRequest::Shards),
        "slots" => Ok(ClusterRequest::Slots),
        "cancelslotmigrations"
        | "countkeysinslot"
        | "flushslot"
        | "getkeysinslot"
        | "keyslot"
        | "migrateslots"
        | "slot-stats" => Err("ERR this subcommand is handled by the data plane".into()),
        _ => Err(format!(
            "ERR unknown subcommand '{name}'. Try CLUSTER HELP."
        )),
    }
}
