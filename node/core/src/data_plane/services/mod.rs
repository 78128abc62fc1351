//! Services.

pub(crate) mod expiry;
pub(crate) mod import_mode;
pub(crate) mod maxmemory;
pub(crate) mod propagation;
pub(crate) mod publisher;
pub(crate) mod reconcile;
pub(crate) mod resync;
pub(crate) mod routing;
pub(crate) mod scheduler;
pub(crate) mod slow_path;
pub(crate) mod state_checks;
pub(crate) mod unblock;
