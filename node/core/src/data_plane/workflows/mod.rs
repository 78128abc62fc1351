//! Workflows.

pub(crate) mod control;
pub(crate) mod cron;
pub(crate) mod disk;
pub(crate) mod followup;
pub(crate) mod gate;
pub(crate) mod link;
pub(crate) mod load;
pub(crate) mod migrations;
pub(crate) mod options;
pub(crate) mod pending_work;
pub(crate) mod replicas;
pub(crate) mod role;
pub(crate) mod schedule;
pub(crate) mod shutdown;
pub(crate) mod sync;
