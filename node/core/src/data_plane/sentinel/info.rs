//! The sections of `INFO` that describe the Sentinel port. They reveal nothing about the data or
//! the clients of the data port.

use super::Sentinel;
use super::topology::{Addresses, Kind};
use crate::data_plane::base::{Env, Lines, PeerInfo, Settings, lines};
use crate::data_plane::clients::pubsub::Topic;
use crate::data_plane::clients::{Clients, Flags, Session};

/// The counters of `INFO stats`.
#[derive(Debug, Default)]
pub(super) struct Stats {
    pub(super) connections: u64,
    pub(super) rejected_connections: u64,
    pub(super) commands: u64,
}

pub(crate) fn clients(clients: &Clients, settings: &Settings) -> Lines {
    let with = |flags: Flags| {
        let sessions = clients.iter();
        sessions.filter(move |it| it.flags.contains(Flags::SENTINEL | flags))
    };
    let outputs = with(Flags::empty()).map(Session::limited_output_len);
    lines! {
        "connected_clients": with(Flags::empty()).count(),
        "cluster_connections": 0,
        "maxclients": settings.clients_max,
        "client_recent_max_input_buffer": 0,
        "client_recent_max_output_buffer": outputs.max().unwrap_or(0),
        "blocked_clients": 0,
        "tracking_clients": with(Flags::TRACKING).count(),
        "pubsub_clients": with(Flags::SUBSCRIBED).count(),
        "watching_clients": 0,
        "clients_in_timeout_table": 0,
        "total_watched_keys": 0,
        "total_blocking_keys": 0,
        "total_blocking_keys_on_nokey": 0,
        "paused_reason": "none",
        "paused_actions": "none",
        "paused_timeout_milliseconds": 0,
    }
}

pub(crate) fn stats(sentinel: Option<&Sentinel>) -> Lines {
    let Some(sentinel) = sentinel else {
        return Lines::new();
    };
    let (stats, denials) = (&sentinel.stats, sentinel.access.denials());
    lines! {
        "total_connections_received": stats.connections,
        "total_commands_processed": stats.commands,
        "rejected_connections": stats.rejected_connections,
        "pubsub_channels": sentinel.pubsub.listeners(Topic::Channel).len(),
        "pubsub_patterns": sentinel.pubsub.listeners(Topic::Pattern).len(),
        "acl_access_denied_auth": denials.auth,
        "acl_access_denied_cmd": denials.commands,
        "acl_access_denied_key": denials.keys,
        "acl_access_denied_channel": denials.channels,
    }
}

/// Returns the lines of `INFO sentinel` for the client at `peer`.
pub(crate) fn sentinel(sentinel: Option<&Sentinel>, env: &Env, peer: &PeerInfo) -> Lines {
    let Some(sentinel) = sentinel else {
        return Lines::new();
    };
    let (view, config, topology) = (&*env.view, &env.config, &sentinel.topology);
    let mut lines = lines! {
        "sentinel_masters": topology.master.iter().count(),
        "sentinel_tilt": 0,
        "sentinel_tilt_since_seconds": -1,
        "sentinel_total_tilt": 0,
        "sentinel_running_scripts": 0,
        "sentinel_scripts_queue_length": 0,
        "sentinel_simulate_failure_flags": 0,
    };
    if let Some(master) = &topology.master {
        let (host, port) = Addresses { view, config, peer }.of(&master.node, Kind::Master);
        let status = match (master.failed_since, master.down_since) {
            (Some(_), _) => "odown",
            (_, Some(_)) => "sdown",
            _ => "ok",
        };
        lines.extend(lines! {
            "master0": format!(
                "name={},status={status},address={host}:{port},slaves={},sentinels={}",
                sentinel.name,
                topology.replicas.len(),
                topology.sentinels.len() + 1
            ),
        });
    }
    lines
}
