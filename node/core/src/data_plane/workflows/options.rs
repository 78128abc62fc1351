//! Applies changed options to the components.

use shoal_config::options::Id;
use shoal_config::{Config, Update, Value};
use shoal_gossip::raw_text;

use super::follow_up;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{DataEvent, Redaction, Settings, settings};
use crate::data_plane::execution::scripts::trim_cache;
use crate::data_plane::replication::link_config;
use crate::data_plane::sentinel::standalone::warn_about_writable_replica;
use crate::data_plane::services::command_room::update_room;
use crate::data_plane::services::{budget, check_maxmemory, lag, update_import_mode};
use crate::management::ToManager;
use crate::messages::ToControl;

/// Recomputes the cached options.
pub(crate) fn load_settings(plane: &mut DataPlane) {
    plane.env.settings = Settings::of(&plane.env.config);
    update_import_mode(plane);
    if let Some(sync) = &mut plane.replication.sync {
        plane.env.settings.keep_replicas_exact();
        sync.reconfigure(&plane.env.config);
    }
    let migrations = &mut plane.resharding.slot_migrations;
    migrations.reconfigure(&plane.env.config, plane.replication.sync.is_some());
}

/// Passes the options to the components that are created without them.
pub(crate) fn configure_components(plane: &mut DataPlane) {
    let (env, dataset, now) = (&plane.env, &mut plane.dataset, plane.outbox.now.instant);
    let (config, scripts) = (&env.config, &mut plane.executor.scripts);
    plane.telemetry.reconfigure(env, now);
    plane.clients.reconfigure(config, &env.settings);
    plane.outbox.redaction = Redaction::of(config);
    scripts.reconfigure(config, &mut dataset.functions);
    dataset.defrag.reconfigure(config, now);
    dataset.budget.reconfigure(config);
    dataset.effects.wanted_events = env.settings.notifications.classes();
    budget::check_budget(plane, true);
    share_budget(plane);
    budget::limit_bus_and_tracking(plane);
}

/// Limits the buffers of replicas and migrations, the script cache and commands to the pool.
pub(super) fn share_budget(plane: &mut DataPlane) {
    lag::limit_buffers(plane);
    trim_cache(plane);
    update_room(plane);
}

/// Applies changed configuration options to the data plane, and forwards those that the control
/// plane uses.
pub(crate) fn options_changed(plane: &mut DataPlane, changes: &[Update]) {
    if changes.is_empty() {
        return;
    }
    resolve_dir(&mut plane.env.config, changes);
    load_settings(plane);
    configure_components(plane);
    plane.registry.access.reconfigure(&plane.env.config);
    let config = link_config(&plane.env);
    if let Some(upstream) = &mut plane.replication.upstream {
        upstream.set_config(config);
    }
    settings::tune_keyspace(&plane.env.config, plane.keyspace.options_mut());
    check_maxmemory(plane);
    let aof_context = plane.aof_context();
    let (options, dir) = (plane.env.config.append_only(), plane.env.config.dir());
    let starting = plane.persistence.loading.is_starting();
    let aof = &mut plane.persistence.aof;
    aof.set_options(options, dir, starting, aof_context, &mut plane.outbox);
    follow_up(plane);
    if plane.clients.management.is_some() {
        let message = ToManager::Options(Box::new(plane.env.config.clone()));
        plane.outbox.push(DataEvent::Manager(message));
    }
    for change in changes {
        if change.id == Id::REQUIREPASS {
            let password = plane.env.config.requirepass();
            let (clients, outbox) = (&mut plane.clients, &mut plane.outbox);
            let access = &mut plane.registry.access;
            access.set_default_password(password.as_deref(), clients, outbox);
        }
        if matches!(change.id, Id::MAXMEMORY | Id::MAXMEMORY_RSS) {
            budget::warn_about_limits(plane);
        }
        if change.id == Id::REPLICA_READ_ONLY {
            warn_about_writable_replica(&plane.env.settings, &mut plane.outbox);
        }
        let spec = change.id.definition();
        if concerns_control(change.id, spec.name) {
            plane.executor.slots_cache.clear();
            plane.outbox.send_to_control(ToControl::Option {
                name: spec.name,
                value: raw_text::from_bytes(&plane.env.config.display(change.id)).into_owned(),
            });
        }
    }
}

/// If `CONFIG SET dir` was given a relative path, resolves it against the previous `dir`, as
/// `chdir` would.
fn resolve_dir(config: &mut Config, changes: &[Update]) {
    let before = changes.iter().find(|change| change.id == Id::DIR);
    let Some(Value::Text(Some(before))) = before.map(|change| &change.old) else {
        return;
    };
    let dir = config.dir();
    if !dir.starts_with('/') {
        let whole = [before.as_slice(), b"/", dir.as_bytes()].concat();
        config.set_working_dir(&whole);
    }
}

/// Returns whether the control plane uses this option.
pub(crate) fn concerns_control(id: Id, name: &str) -> bool {
    name.starts_with("cluster-")
        || matches!(id, Id::PORT | Id::TLS_PORT | Id::HZ | Id::AVAILABILITY_ZONE)
        || matches!(id, Id::REPLICA_PRIORITY | Id::REPLICA_ANNOUNCED)
        || matches!(id, Id::TLS_CLUSTER | Id::TLS_REPLICATION)
        || id == Id::REPL_PING_REPLICA_PERIOD
}
