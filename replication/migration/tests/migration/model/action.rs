//! The transitions of the model.

/// A node of the model. `Replica` replicates `Target`.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub(crate) enum Node {
    Source,
    Target,
    Replica,
}

/// One atomic step.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Action {
    /// A client writes a new version of the key. The last write of a search deletes the key.
    Write(Node),
    /// The source sends the key.
    Snapshot,
    /// The node reads the next item of its connection, or of the replication stream.
    Receive(Node),
    /// The node handles timers that expired while it was suspended.
    Wake(Node),
    /// The replica has acknowledged the stream, and the target syncs its AOF.
    Replicated,
    /// The target saves its claim to the slot, unless the deadline has passed.
    Claim,
    /// The import receives the result of `Claim`.
    ReportClaim,
    /// The source takes a config epoch that outranks the target's.
    Fence,
    /// The node deletes the copies of the ended migration, and removes its journal record.
    CleanUp(Node),
    /// The node's claim reaches the majority of the cluster.
    Announce(Node),
    /// The node receives the majority's view.
    Learn(Node),
    /// The replica wins the election after the target has been silent for a node timeout.
    Promote,
    /// The node's partition heals, or the node resumes or restarts.
    Recover(Node),
    /// The connection delivers data again.
    Unstall,
    /// A quarter of the node timeout passes.
    Tick,
    Fault(Fault),
}

/// An event that interrupts the migration.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) enum Fault {
    /// An operator cancels the export.
    Cancel,
    /// The node fails its side of the migration, as it does after a flush or without memory.
    Fail(Node),
    /// The connection loses the data in flight, and both nodes notice in any order.
    Disconnect,
    /// The connection loses the data in flight, and only this node notices.
    Reset(Node),
    /// The connection delivers nothing for some time.
    Stall,
    /// A tick passes although messages, gossip or disk writes are pending.
    Delay,
    /// The node is partitioned from all other nodes for some time.
    Isolate(Node),
    /// The node's process does not run for some time.
    Suspend(Node),
    /// The node's process exits, and restarts after some time with all of its data.
    Crash(Node),
    /// The target crashes, and loses the part of its AOF that was not synced.
    PowerLoss,
}

impl Fault {
    pub(crate) const ALL: [Self; 16] = [
        Self::Cancel,
        Self::Fail(Node::Source),
        Self::Fail(Node::Target),
        Self::Disconnect,
        Self::Reset(Node::Source),
        Self::Reset(Node::Target),
        Self::Stall,
        Self::Delay,
        Self::Isolate(Node::Source),
        Self::Isolate(Node::Target),
        Self::Suspend(Node::Source),
        Self::Suspend(Node::Target),
        Self::Suspend(Node::Replica),
        Self::Crash(Node::Source),
        Self::Crash(Node::Target),
        Self::PowerLoss,
    ];
}
