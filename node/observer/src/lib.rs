#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod costs;
mod doctor;
mod events;
mod facts;
mod heat;
mod info;
mod member;
mod message;
pub mod metrics;
mod observer;
mod picture;
mod question;
pub mod readiness;
#[cfg(test)]
mod replies;
mod schedule;
mod status;
#[cfg(test)]
mod tests;
mod timeline;

pub use info::Info;
pub use message::{
    Cluster, Command, Commands, Event, Finding, Findings, Health, Heat, HotKey, Kind, Level,
    Message, Move, Node, NodeId, Nodes, Role,
};
pub use observer::Observer;
pub use question::{Answer, CLIENT_NAME, Question};
pub use status::{Snapshot, Status};
