//! `INFO server`, `clients`, `cpu`, `cluster` and `keyspace`.

use shoal_config::info_fields::{RENAMED_COMMANDS, SHOAL_VERSION as VERSION_FIELD};
use shoal_config::{Config, options};
use shoal_keyspace::Keyspace;

use crate::data_plane::base::{Lines, ProcessInfo, Settings, lines};
use crate::data_plane::clients::next_start::Holdings;
use crate::data_plane::clients::pause::{PauseKind, PauseStatus};
use crate::data_plane::clients::{Flags, Session};
use crate::data_plane::commands::mode::Mode;
use crate::data_plane::stats::timing::Timing;
use crate::data_plane::{DataPlane, REDIS_VERSION, SHOAL_VERSION};

pub(super) fn server(plane: &DataPlane, mode: Mode) -> Lines {
    let uptime = plane
        .outbox
        .now
        .instant
        .since(plane.env.started.instant)
        .as_secs();
    let hz = 1_000_000 / plane.env.settings.cron_period.as_micros().max(1);
    let process = &plane.env.process;
    let mut lines = lines! {
        "redis_version": REDIS_VERSION,
        "server_name": "shoal",
        VERSION_FIELD: SHOAL_VERSION,
        "redis_git_sha1": plane.env.commit.id,
        "redis_git_dirty": u8::from(plane.env.commit.is_dirty),
        "redis_build_id": "0",
        "redis_mode": mode.name(),
        "os": process.os,
        "arch_bits": usize::BITS,
        "monotonic_clock": "POSIX clock_gettime",
        "multiplexing_api": "epoll",
        "atomicvar_api": "none",
        // Redis reports this value when it was not compiled with GCC.
        "gcc_version": "0.0.0",
        "process_id": process.pid,
        "process_supervised": process.supervised,
        "run_id": plane.env.run_id,
        "tcp_port": match mode {
            Mode::Sentinel => plane.env.config.sentinel_port(),
            Mode::Standalone | Mode::Cluster => plane.env.config.port(),
        },
        "server_time_usec": plane.outbox.now.unix_micros,
        "uptime_in_seconds": uptime,
        "uptime_in_days": uptime / 86_400,
        "hz": hz,
        "configured_hz": plane.env.config.hz(),
        "lru_clock": (plane.outbox.now.unix_micros / 1_000_000) & 0x00ff_ffff,
        "executable": process.executable,
        "config_file": process.config_file,
        "io_threads_active": u8::from(plane.env.config.io_threads().unwrap_or(plane.env.io_threads) > 1),
    };
    if let Some(due) = plane.persistence.shutdown.due() {
        let left = due.since(plane.outbox.now.instant).as_millis();
        lines.extend(lines! { "shutdown_in_milliseconds": left });
    }
    for (n, listener) in process.listeners.iter().enumerate() {
        lines.push((format!("listener{n}").into(), listener.clone()));
    }
    // Replace control characters, because a line break in the zone would start another field.
    let config = &plane.env.config;
    let zone = config.read(options::AVAILABILITY_ZONE).unwrap_or_default();
    lines.extend(lines! { "availability_zone": zone.replace(char::is_control, " ") });
    if let Some(file) = &process.cluster_auth_file {
        lines.extend(lines! { "cluster_auth_file": file });
    }
    let management = plane.clients.management.as_ref();
    if let Some(overrides) = management.and_then(|it| it.settings.overrides.as_ref()) {
        lines.extend(overrides.lines());
    }
    if let Some(shared) = management.and_then(|it| it.settings.options.as_ref()) {
        let names = Vec::from_iter(shared.iter().map(|id| id.definition().name));
        lines.extend(lines! { "settings_shared_options": names.join(",") });
        lines.extend(renamed_commands(config).map(|names| (RENAMED_COMMANDS.into(), names)));
        if let Some(next_start) = management.and_then(|it| it.settings.next_start.as_ref()) {
            lines.extend(next_start.lines(config, shared, holdings(plane)));
        }
    }
    lines
}

/// Returns the original names of the commands that the node has renamed or removed, if any. The new
/// names serve as passwords.
fn renamed_commands(config: &Config) -> Option<String> {
    let renames = &config.directives().renamed_commands;
    let is_new_name = |name: &[u8]| renames.iter().any(|(_, to)| to.eq_ignore_ascii_case(name));
    let originals = renames.iter().filter(|(from, _)| !is_new_name(from));
    let names = originals.map(|(from, _)| from.to_ascii_uppercase().escape_ascii().to_string());
    names.reduce(|list, name| format!("{list},{name}"))
}

fn holdings(plane: &DataPlane) -> Holdings {
    let (view, keyspace) = (&plane.env.view, &plane.keyspace);
    Holdings {
        is_in_shard: plane.is_replica() || !view.my_slots().is_empty(),
        last_database: (0..keyspace.database_count()).rfind(|db| keyspace.db_size(*db) > 0),
    }
}

pub(super) fn clients(plane: &DataPlane, caller: Flags) -> Lines {
    let blocked = |session: &&Session| session.blocked.is_some_and(|blocked| blocked.is_shown());
    let outputs = plane.clients.iter().map(Session::limited_output_len);
    let largest_output = outputs.max().unwrap_or(0) as u64;
    let upstream = plane.replication.upstream.as_ref();
    let primary = usize::from(upstream.is_some_and(|primary| primary.is_up()));
    let replicas = match caller.contains(Flags::ONE_SERVER) {
        true => 0,
        false => plane.replication.primary.count_attached(),
    };
    let is_client = |it: &&Session| !it.info.peer.is_own_proxy() && it.flags.is_visible_to(caller);
    let clients = plane.clients.iter().filter(is_client).count() + plane.telemetry.proxy_clients;
    let subscribes = |session: &&Session| session.flags.contains(Flags::SUBSCRIBED);
    let watches = |session: &&Session| {
        session
            .transaction
            .as_ref()
            .is_some_and(|it| it.watched() > 0)
    };
    let mut lines = lines! {
        "connected_clients": (clients + primary).saturating_sub(replicas),
        // This is an estimate: one inbound and one outbound cluster bus link for each other known
        // node.
        "cluster_connections": 2 * plane.env.view.nodes().len().saturating_sub(1),
        "maxclients": plane.env.settings.clients_max,
        "client_recent_max_input_buffer": plane.clients.memory.inputs.get(),
        "client_recent_max_output_buffer": plane.clients.memory.outputs.get().max(largest_output),
        "blocked_clients": plane.clients.iter().filter(blocked).count(),
        "tracking_clients": plane.registry.tracking.clients(),
        "clients_in_timeout_table": plane.clients.waiting().deadlines(),
        "total_blocking_keys": plane.registry.blocked_clients.keys(),
        "total_blocking_keys_on_nokey": plane.registry.blocked_clients.keys_even_if_deleted(),
        "pubsub_clients": plane.clients.iter().filter(subscribes).count(),
        "watching_clients": plane.clients.iter().filter(watches).count(),
        "total_watched_keys": plane.registry.watched_keys.keys(),
    };
    lines.extend(pause(plane));
    if plane.dataset.import_lease.is_some() {
        lines.extend(lines! { "import_lease": 1 });
    }
    lines
}

/// Returns the `paused_*` fields of Valkey.
fn pause(plane: &DataPlane) -> Lines {
    let migrations = &plane.resharding.slot_migrations;
    let migration = migrations.pauses_writes().then_some(PauseStatus {
        reason: "slot_migration_in_progress",
        kind: PauseKind::Writes,
        until: None,
    });
    let (now, status) = (plane.outbox.now, plane.pause.status().or(migration));
    let actions = match status.map(|status| status.kind) {
        None => "none",
        Some(PauseKind::Writes) => "write",
        Some(PauseKind::All) => "all",
    };
    let millis_left = status.map_or(0, |status| match status.until {
        Some(until) => until.since(now.instant).as_millis(),
        // As in Valkey, a pause without a deadline ends at the largest Unix time.
        None => i64::MAX.abs_diff(now.unix().0).into(),
    });
    lines! {
        "paused_reason": status.map_or("none", |status| status.reason),
        "paused_actions": actions,
        "paused_timeout_milliseconds": millis_left,
    }
}

pub(super) fn cpu(process: &ProcessInfo, timing: &Timing) -> Lines {
    lines! {
    "used_cpu_sys": format!("{:.6}", process.cpu_sys.as_secs_f64()),
    "used_cpu_user": format!("{:.6}", process.cpu_user.as_secs_f64()),
    "used_cpu_sys_children": "0.000000",
    "used_cpu_user_children": "0.000000",
    "used_cpu_sys_main_thread": format!("{:.6}", process.cpu_sys_main_thread.as_secs_f64()),
    "used_cpu_user_main_thread": format!("{:.6}", process.cpu_user_main_thread.as_secs_f64()),
    "used_active_time_main_thread": format!("{:.6}", timing.iterations().nanos as f64 / 1e9),
    }
}

pub(super) fn cluster(plane: &DataPlane, mode: Mode) -> Lines {
    let mut lines = match mode {
        Mode::Standalone | Mode::Sentinel => lines! { "cluster_enabled": 0 },
        Mode::Cluster => lines! {
            "cluster_enabled": 1,
            "slot_exports": plane.resharding.slot_migrations.export_summary(&plane.keyspace),
            "slot_imports": plane.resharding.slot_migrations.import_summary(&plane.keyspace),
        },
    };
    if plane.telemetry.health.is_quarantined {
        lines.extend(lines! { "cluster_quarantined": 1 });
    }
    if plane.keyspace.is_placing_keys() {
        lines.extend(lines! { "cluster_placing_keys": 1 });
    }
    if plane.env.settings.has_sentinel_port {
        lines.extend(lines! { "sentinel_port": plane.env.config.sentinel_port() });
    }
    lines
}

pub(super) fn keyspace(keyspace: &Keyspace, settings: &Settings) -> Lines {
    let mut lines = Lines::new();
    for db in (0..settings.databases).filter(|db| keyspace.visible_keys(*db) > 0) {
        let (keys, expires) = (keyspace.visible_keys(db), keyspace.visible_expiring(db));
        let (ttl, timed) = (
            keyspace.average_ttl(db),
            keyspace.visible_hashes_with_field_ttls(db),
        );
        let mut value = format!("keys={keys},expires={expires},avg_ttl={ttl}");
        if timed > 0 {
            // Report the number of hashes with field TTLs twice, under Redis' name and under
            // Valkey's.
            value += &format!(",subexpiry={timed},keys_with_volatile_items={timed}");
        }
        lines.push((format!("db{db}").into(), value));
    }
    lines
}

/// Returns one line for each extension, in the format that Redis uses for modules.
pub(super) fn modules(extensions: &shoal_keyspace::Extensions) -> Lines {
    let lines = extensions.iter().map(|extension| {
        let (name, version) = (extension.name(), extension.version());
        let rest = "api=1,filters=0,usedby=[],using=[],options=[]";
        ("module".into(), format!("name={name},ver={version},{rest}"))
    });
    lines.collect()
}
