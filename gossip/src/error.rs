//! Errors of operator commands, one enum per command. The messages match those of Redis, without
//! the `-ERR ` prefix. A command that fails changes no state.

use alloc::string::String;

use shoal_slots::{NodeId, Slot};
use thiserror::Error;

/// An error from `CLUSTER MEET`.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
pub enum MeetError {
    /// The host is not an IP address, or a port is out of range.
    #[error("Invalid node address specified: {host}:{port}")]
    InvalidAddress {
        /// The host argument.
        host: String,
        /// The port argument.
        port: i64,
    },
}

/// An error from `CLUSTER FORGET`.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
pub enum ForgetError {
    /// No such node.
    #[error("Unknown node {0}")]
    UnknownNode(String),
    /// The target is this node.
    #[error("I tried hard but I can't forget myself...")]
    Myself,
    /// The target is this node's primary.
    #[error("Can't forget my master!")]
    MyPrimary,
}

/// An error from `CLUSTER ADDSLOTS`, `DELSLOTS` or their `RANGE` forms.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
pub enum SlotsError {
    /// This node is a replica and cannot own slots. Redis accepts ADDSLOTS on a replica, which
    /// leaves its slot table inconsistent.
    #[error("Please use ADDSLOTS only with masters.")]
    OnReplica,
    /// The slot already has an owner.
    #[error("Slot {0} is already busy")]
    Busy(Slot),
    /// The slot has no owner.
    #[error("Slot {0} is already unassigned")]
    Unassigned(Slot),
    /// The command names the slot twice.
    #[error("Slot {0} specified multiple times")]
    Repeated(Slot),
}

/// An error from `CLUSTER SETSLOT`.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
pub enum SetSlotError {
    /// This node is a replica.
    #[error("Please use SETSLOT only with masters.")]
    OnReplica,
    /// MIGRATING names a slot that this node does not own.
    #[error("I'm not the owner of hash slot {0}")]
    NotOwner(Slot),
    /// IMPORTING names a slot that this node already owns.
    #[error("I'm already the owner of hash slot {0}")]
    AlreadyOwner(Slot),
    /// MIGRATING or IMPORTING names an unknown node.
    #[error("I don't know about node {0}")]
    DontKnow(String),
    /// NODE names an unknown node.
    #[error("Unknown node {0}")]
    UnknownNode(String),
    /// The named node is a replica.
    #[error("Target node is not a master")]
    TargetIsReplica,
    /// This node still has keys in the slot.
    #[error(
        "Can't assign hashslot {0} to a different node while I still hold keys for this hash slot."
    )]
    HasKeys(Slot),
}

/// An error on the target of an atomic slot migration.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
pub enum ImportError {
    /// This node is a replica.
    #[error("A replica cannot import slots")]
    OnReplica,
    /// The source is unknown or is this node.
    #[error("I don't know about node {0}")]
    UnknownSource(NodeId),
    /// The source does not own the slot.
    #[error("Slot {0} is not served by the source node")]
    NotOfSource(Slot),
    /// The slot is not being imported from this source.
    #[error("Slot {0} is not being imported")]
    NotPrepared(Slot),
}

/// An error from `CLUSTER FLUSHSLOTS`.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
pub enum FlushSlotsError {
    /// The dataset has keys.
    #[error("DB must be empty to perform CLUSTER FLUSHSLOTS.")]
    NotEmpty,
}

/// An error from `CLUSTER REPLICATE`.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
pub enum ReplicateError {
    /// The node to replicate is not in the node table.
    #[error("Unknown node {0}")]
    UnknownNode(String),
    /// The target is this node.
    #[error("Can't replicate myself")]
    Myself,
    /// The target is a replica.
    #[error("I can only replicate a master, not a replica.")]
    TargetIsReplica,
    /// This node is a primary with keys or slots.
    #[error("To set a master the node must be empty and without assigned slots.")]
    NotEmpty,
}

/// An error from `CLUSTER REPLICAS`.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
pub enum ReplicasError {
    /// No such node.
    #[error("Unknown node {0}")]
    UnknownNode(String),
    /// The node whose replicas were requested is itself a replica.
    #[error("The specified node is not a master")]
    NotPrimary,
}

/// The error for a node ID that is not in the node table.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[error("Unknown node {0}")]
pub struct UnknownNode(pub String);

/// An error from `CLUSTER RESET`.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
pub enum ResetError {
    /// This node is a primary with keys.
    #[error("CLUSTER RESET can't be called with master nodes containing keys")]
    HasKeys,
}

/// An error from `CLUSTER SET-CONFIG-EPOCH`.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
pub enum SetConfigEpochError {
    /// The epoch is negative, or so large that later increments could exhaust the 64-bit counter.
    #[error("Invalid config epoch specified: {0}")]
    Invalid(i64),
    /// This node knows other nodes.
    #[error("The user can assign a config epoch only when the node does not know any other node.")]
    NotAlone,
    /// This node's configEpoch is already nonzero.
    #[error("Node config epoch is already non-zero")]
    AlreadySet,
}

/// The reason why a node cannot be restored from a parsed nodes.conf.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum RestoreError {
    /// No line has the `myself` flag.
    #[error("no node has the `myself` flag")]
    NoMyself,
    /// Two lines have the same node ID.
    #[error("node {0} is listed twice")]
    Duplicate(NodeId),
}
