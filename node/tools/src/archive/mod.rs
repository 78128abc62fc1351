//! The modes of `shoal backup` and `shoal restore` that use a continuous archive. Their logic is in
//! `shoal-archive`.

pub(crate) mod archiver;
mod connection;
mod driver;
mod lag;
pub(crate) mod list;
pub(crate) mod restore;
mod scratch;
mod session;
pub(crate) mod standby;
mod time;
pub(crate) mod verify;

pub(crate) use driver::Driver;
pub(crate) use lag::MetricsOptions;
pub(crate) use session::Session;
pub(crate) use time::{Until, interval, period, period_or_zero, timestamp};
