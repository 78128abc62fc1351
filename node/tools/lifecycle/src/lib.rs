#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod apply;
mod bus_auth;
mod change;
mod cluster;
mod contacts;
mod copies;
mod create;
mod drain;
mod error;
mod execute;
mod files;
mod fitness;
mod goal;
mod io;
mod lock;
mod memory;
mod merge;
mod operation;
mod placement;
mod planner;
mod run;
mod status;
mod steer;
mod step;
mod survey;
mod usage;
mod weights;

pub use apply::{ConfigFile, Target};
pub use bus_auth::BusSecret;
pub use change::{Change, Failure};
pub use cluster::{Cluster, Node, State};
pub use create::{Blueprint, Summary};
pub use drain::Members;
pub use error::Error;
pub use goal::{Config, Force, Goal, Measure, NodeRef, Shards};
pub use io::{Request, Response};
pub use memory::Memory;
pub use operation::{Action, Operation};
pub use placement::failure_domains;
pub use shoal_config::Host;
pub use shoal_resp::Frame;
pub use shoal_settings::shoal_acl::Catalog;
pub use shoal_slots::{Address, DatabaseSet, Instant, NodeId, Slot, SlotSet};
pub use step::{Name, Plan, Step};
