//! The reactions of the data plane to its inputs, other than the requests of clients.
//!
//! A workflow may execute commands and start other workflows, so any state can change during a
//! call to one. `pending_work.rs` lists the steps that end every call into the data plane.

mod comparison;
mod control;
mod cron;
mod disk;
mod followup;
mod gate;
mod health;
mod invariants;
mod link;
mod load;
mod migrations;
pub(crate) mod one_server;
mod options;
mod pending_work;
mod replicas;
mod role;
mod schedule;
mod set_aside;
mod shutdown;
pub(crate) mod stale_settings;
mod sync;

pub(crate) use comparison::advance_comparison;
pub(crate) use cron::{fire_timers, next_timer};
pub(crate) use followup::{follow_up, pause_changed};
pub(crate) use gate::submit;
pub(crate) use link::{apply_delayed, apply_link_input, close_primary_link};
pub(crate) use load::reload_snapshot;
pub(crate) use migrations::advance_key_migrations;
pub(crate) use options::{concerns_control, configure_components, load_settings, options_changed};
pub(crate) use pending_work::{
    PendingWork, begin_call, catch_up, find_pending_work, run_call, run_input_call, run_timed_call,
};
pub(crate) use role::{become_primary, follow};
pub(crate) use schedule::Schedule;
pub(crate) use shutdown::{
    begin_shutdown, poll_shutdown, run_shutdown_step, send_failover_command,
};
