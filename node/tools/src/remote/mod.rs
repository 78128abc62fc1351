//! The client connections that the subcommands use to query and manage nodes.

mod access;
mod address;
mod advice;
mod certificates;
mod client;
mod comparison;
mod deployment;
mod endpoint;
mod endpoints;
mod member;
mod operation;
mod pasteable;
mod proxy;
pub(crate) mod sentinels;
mod watcher;

use std::time::Duration;

use tokio::time::{Instant, sleep};

pub(crate) use access::{
    Access, CLUSTER_SECRET, Login, OTHER_PASSWORD, PASSWORD, SourceLogin, environment,
    system_ca_file,
};
pub(crate) use address::Address;
pub(crate) use client::{Client, Failure, encode};
pub(crate) use comparison::Comparison;
pub(crate) use deployment::{Deployment, Role, Server};
pub(crate) use endpoint::Endpoint;
pub(crate) use endpoints::Endpoints;
pub(crate) use member::{parse_member, resolve_dead_members};
pub(crate) use operation::{OperationDriver, survey};
pub(crate) use pasteable::LoginOptions;
pub(crate) use proxy::bypass_proxy;
pub(crate) use shoal_observer::reply::{field, text_of};
pub(crate) use watcher::{Seeds, Watcher};

/// Returns whether there is time for another attempt before `deadline`. If there is, first sleeps
/// for `interval`.
pub(crate) async fn may_retry(deadline: Instant, interval: Duration) -> bool {
    if Instant::now() >= deadline {
        return false;
    }
    sleep(interval).await;
    true
}
