//! Deprecated items, kept for programs written against earlier releases.

#![allow(deprecated)]

use shoal_resp::Args;

use crate::cluster_request::{self, ClusterCall, ClusterRequest, Parsed};
use crate::messages::AdminRequest;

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
