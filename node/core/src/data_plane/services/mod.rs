//! Procedures that span several components, but never execute a command.
//!
//! They cannot re-enter the data plane: no command or workflow runs during a call to one.

pub(crate) mod back_pressure;
pub(crate) mod budget;
pub(crate) mod command_room;
pub(crate) mod conversion;
pub(crate) mod exec_room;
mod expiry;
pub(crate) mod flow_control;
pub(crate) mod guard;
pub(crate) mod headroom;
mod import_mode;
pub(crate) mod lag;
pub(crate) mod leaving;
mod maxmemory;
mod output;
pub(crate) mod partial_replicas;
mod placement;
mod propagation;
mod publisher;
pub(crate) mod read_retry;
mod reconcile;
mod relief;
pub(crate) mod resync;
mod routing;
pub(crate) mod scheduler;
mod slow_path;
pub(crate) mod standby_room;
mod state_checks;
pub(crate) mod unblock;

pub(crate) use expiry::{
    delete_expired_before_ask, delete_expired_fields_read, expire_keys, run_slow_expiry,
};
pub(crate) use import_mode::{
    apply_import_mode, end_import_lease, expire_import_lease, update_import_mode,
};
pub(crate) use maxmemory::{
    check_maxmemory, drains_queue, effective_limit, evict_keys, import_spares_keys,
    is_out_of_memory, memory_usage,
};
pub(crate) use output::{next_output, note_forwarded, note_written};
pub(crate) use placement::Placed;
pub(crate) use propagation::{
    Propagator, note_offset, propagate_background_effects, propagate_effects,
};
pub(crate) use publisher::Publisher;
pub(crate) use reconcile::reconcile_clients;
pub(crate) use routing::{Router, is_shard_pubsub, kind_of};
pub(crate) use slow_path::{debug_assert_slow_path, update_slow_path};
pub(crate) use state_checks::StateChecks;
pub(crate) use unblock::ROLE_CHANGED;
