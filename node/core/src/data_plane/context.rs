//! Borrows the *contexts* from [`DataPlane`].
//!
//! A context is a struct of references to some of its fields. Code that takes a context instead
//! of the whole data plane can be in a lower layer, and its declaration lists all the state that
//! it can read or change. `Context::of(plane)` creates one.
//!
//! Passing a context to a function that is not inlined writes each of its references to the stack.
//! Methods that run for every command and usually return at once are therefore `#[inline(always)]`.

use super::DataPlane;
use super::clients::acl::commands::AclContext;
use super::clients::acl::{Access, Permissions};
use super::clients::monitor::MonitorContext;
use super::clients::pause::Pause;
use super::clients::pubsub::PubSub;
use super::clients::tracking::commands::TrackingContext;
use super::clients::transactions::watch::WatchContext;
use super::clients::{Clients, Notifier};
use super::commands::client::ListContext;
use super::commands::cluster::SlotContext;
use super::commands::config::ConfigContext;
use super::commands::connection::ConnectionContext;
use super::commands::memory::AllocatorContext;
use super::commands::migrate::SlotMigrationContext;
use super::commands::module::ModuleContext;
use super::commands::pubsub::SubscriptionContext;
use super::commands::replication::ReplicationContext;
use super::commands::server::ServerContext;
use super::execution::scripts::ScriptsContext;
use super::execution::{Admission, Holds, Recorder, SyncChecks};
use super::persistence::snapshots::{CowGauge, CowLimiter};
use super::replication::StatusReporter;
use super::replication::sync::Committer;
use super::resharding::slot_changes::SlotReplicator;
use super::resharding::slot_migration::SlotMigrator;
use super::sentinel::SentinelContext;
use super::services::{Propagator, Publisher, Router, StateChecks};
use super::stats::hot_keys::command::HotKeysContext;
use super::stats::slot_stats::command::SlotStatsContext;
use super::stats::timing::{Timing, TimingContext};

/// Implements `From<&mut DataPlane>` for references to single components, so that a command handler
/// that needs only one can take it directly as its parameter.
macro_rules! components {
    ($($($field:ident).+: $component:ty),*) => {$(
        impl<'a> From<&'a mut DataPlane> for &'a mut $component {
            fn from(plane: &'a mut DataPlane) -> Self {
                &mut plane.$($field).+
            }
        }
    )*};
}

components! { clients: Clients, pause: Pause, telemetry.timing: Timing }
components! { registry.access: Access, registry.pubsub: PubSub }

/// Implements `of` for a context, and `From<&mut DataPlane>` so that a handler can take it.
///
/// The braces list fields of `DataPlane`, and then `; group: fields` for each group of which the
/// context borrows only a part. The first token is `&` if a shared reference suffices.
macro_rules! context {
    (&mut $name:ident $fields:tt) => { context!(@ $name $fields, &'a mut DataPlane, mut); };
    (&$name:ident $fields:tt) => { context!(@ $name $fields, &'a DataPlane, ref); };
    (ref $place:expr) => { &$place };
    (mut $place:expr) => { &mut $place };
    (@ $name:ident { $($field:ident)* $(; $group:ident: $($inner:ident)+)* }, $plane:ty, $how:tt) => {
        impl<'a> $name<'a> {
            #[inline(always)]
            pub(crate) fn of(plane: $plane) -> Self {
                Self {
                    $($field: context!($how plane.$field),)*
                    $($($inner: context!($how plane.$group.$inner),)+)*
                }
            }
        }

        impl<'a> From<&'a mut DataPlane> for $name<'a> {
            #[inline(always)]
            fn from(plane: &'a mut DataPlane) -> Self {
                Self::of(plane)
            }
        }
    };
}

context! { &mut AclContext { clients outbox; registry: access; env: settings config process names } }
context! { &mut MonitorContext { clients; registry: monitors } }
context! { &mut Notifier { clients keyspace outbox; registry: tracking watched_keys pubsub; env: settings view } }
context! { &mut Permissions { clients outbox; registry: access; env: settings names } }
context! { &mut TrackingContext { clients keyspace; registry: tracking } }
context! { &mut WatchContext { clients keyspace; registry: watched_keys } }
context! { &mut HotKeysContext { clients; telemetry: hot_keys timing stats; env: process config settings view } }
context! { &mut SlotStatsContext { clients keyspace; telemetry: slot_stats; env: view settings } }
context! { &mut TimingContext { clients; telemetry: timing; env: settings names } }
context! { &CowGauge { keyspace; dataset: budget; persistence: snapshots; replication: primary; env: settings } }
context! { &mut CowLimiter { keyspace clients outbox slow_path; dataset: budget; persistence: snapshots; replication: primary; env: settings } }
context! { &mut Committer { persistence clients outbox keyspace pause; replication: primary upstream stream; env: settings } }
context! { &mut StatusReporter { outbox keyspace; replication: reported primary upstream; env: view settings } }
context! { &mut SlotMigrator { resharding keyspace clients replication persistence outbox env pause } }
context! { &mut SlotReplicator { outbox pause keyspace; resharding: slot_changes; replication: primary stream upstream; env: view } }
context! { &mut SentinelContext { sentinel clients outbox; env: view voters config } }
context! { &mut Propagator { replication keyspace outbox; persistence: aof; telemetry: slot_stats; resharding: slot_migrations; dataset: effects; env: settings } }
context! { &mut Publisher { clients outbox replication env sentinel; relays: scope; registry: pubsub; telemetry: slot_stats } }
context! { &Router { keyspace clients outbox sentinel; env: view settings config; resharding: slot_migrations } }
context! { &StateChecks { slow_path outbox; env: settings; replication: upstream primary; persistence: snapshots aof } }
context! { &mut Admission { clients outbox pause; telemetry: timing; env: settings } }
context! { &mut Holds { keyspace outbox clients; resharding: slot_changes key_migrations slot_migrations; dataset: large_payloads; env: view } }
context! { &mut Recorder { clients outbox; telemetry: timing; env: names } }
context! { &mut ScriptsContext { clients; executor: scripts; dataset: functions } }
context! { &mut SyncChecks { clients keyspace pause outbox; replication: sync; resharding: slot_migrations } }
context! { &mut AllocatorContext { clients outbox } }
context! { &mut ConfigContext { clients outbox; registry: access; env: config process } }
context! { &mut ConnectionContext { clients outbox replication slow_path keyspace; registry: access; env: config settings view } }
context! { &ListContext { clients sentinel; registry: access; env: settings; replication: upstream last_applied } }
context! { &mut ModuleContext { outbox clients; env: config names } }
context! { &mut ReplicationContext { replication clients outbox keyspace env slow_path; telemetry: stats; persistence: lost_data } }
context! { &mut ServerContext { clients; env: rng; executor: scripts } }
context! { &mut SlotContext { clients keyspace; env: view settings } }
context! { &mut SlotMigrationContext { resharding keyspace clients outbox env sentinel; replication: sync; persistence: lost_data } }
context! { &mut SubscriptionContext { clients outbox; registry: pubsub } }
