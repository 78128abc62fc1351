//! `REPLCONF`, with which a replica reports its identity, capabilities and offset.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use shoal_resp::write_command;
use shoal_slots::{Epoch, Incarnation, NodeId, ReplOffset};

use crate::comparison::CAPABILITY;
use crate::error::PsyncError;
use crate::psync::signed;
use crate::sync::SyncIdentity;

/// The data to include in a snapshot (`REPLCONF rdb-filter-only`).
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub enum SnapshotFilter {
    /// The whole dataset.
    #[default]
    Everything,
    /// Only function libraries.
    FunctionsOnly,
    /// Neither keys nor function libraries.
    Nothing,
}

/// One option of a `REPLCONF` command.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum ReplconfOption {
    /// `listening-port`: the port on which the replica accepts clients.
    ListeningPort(u16),
    /// `ip-address`: the IP address that the replica announces.
    IpAddress(String),
    /// `capa eof`: the replica accepts a snapshot that ends with an EOF marker instead of having a
    /// length prefix.
    CapaEof,
    /// `capa psync2`: the replica accepts a new replication ID in the `+CONTINUE` reply.
    CapaPsync2,
    /// `capa` with an unknown capability, which is ignored.
    CapaOther,
    /// `ack`: the replication offset that the replica has processed.
    Ack(ReplOffset),
    /// `fack`: the replication offset that the replica has synced to its AOF.
    FsyncedAck(ReplOffset),
    /// `getack`: a primary's request for an immediate ACK. It has no effect when a client sends it.
    GetAck,
    /// `rdb-only`: whether to close the connection after the snapshot, without sending the command
    /// stream.
    SnapshotOnly(bool),
    /// `rdb-filter-only`: the data to include in the snapshot.
    Filter(SnapshotFilter),
    /// `version`: the replica's server version (Valkey 8).
    Version(String),
    /// `set-cluster-node-id`: the replica's cluster node ID (Valkey 9).
    ClusterNodeId(NodeId),
    /// `capa sync-replica`: the replica may join the sync set.
    CapaSyncReplica,
    /// `epoch`: the primary epoch that the replica expects, for synchronous replication.
    Epoch(Epoch),
    /// `incarnation`: the replica's incarnation, for synchronous replication.
    Incarnation(Incarnation),
    /// `capa coordinated-failover`: the replica starts a manual failover when its primary sends
    /// `CLUSTER FAILOVER REPLICAID <id>`.
    CapaCoordinatedFailover,
    /// `capa no-failover`: the replica has `cluster-replica-no-failover yes`.
    CapaNoFailover,
    /// `capa foreign-data`: the replica's dataset and offset are still those of another shard.
    CapaForeignData,
    /// `capa no-keys`: the replica's dataset has no keys.
    CapaNoKeys,
    /// `capa lost-aof`: the replica has lost its AOF, and loaded a snapshot that may be much older.
    CapaLostAof,
    /// `capa passive`: the connection only reads the stream. See
    /// [`ReplicaConfig::passive`](crate::ReplicaConfig::passive).
    CapaPassive,
    /// `capa compare-1`: the replica compares its data with its primary's.
    #[doc(hidden)]
    CapaCompare,
}

impl ReplconfOption {
    /// Parses one option name and its value.
    ///
    /// # Errors
    /// Returns the [`PsyncError`] to reply with.
    pub fn parse(name: &[u8], value: &[u8]) -> Result<Self, PsyncError> {
        let mut lower = [0u8; 24];
        let name_text = match lower.get_mut(..name.len()) {
            Some(room) => {
                room.copy_from_slice(name);
                room.make_ascii_lowercase();
                &*room
            }
            None => name,
        };
        match name_text {
            b"listening-port" => number(value)
                .and_then(|port| u16::try_from(port).map_err(|_| PsyncError::NotANumber))
                .map(Self::ListeningPort),
            b"ip-address" if value.len() < 256 => Ok(Self::IpAddress(lossy(value))),
            b"ip-address" => Err(PsyncError::AddressTooLong(value.len())),
            b"capa" if value.eq_ignore_ascii_case(b"eof") => Ok(Self::CapaEof),
            b"capa" if value.eq_ignore_ascii_case(b"psync2") => Ok(Self::CapaPsync2),
            b"capa" if value.eq_ignore_ascii_case(b"sync-replica") => Ok(Self::CapaSyncReplica),
            b"capa" if value.eq_ignore_ascii_case(b"coordinated-failover") => {
                Ok(Self::CapaCoordinatedFailover)
            }
            b"capa" if value.eq_ignore_ascii_case(b"no-failover") => Ok(Self::CapaNoFailover),
            b"capa" if value.eq_ignore_ascii_case(b"foreign-data") => Ok(Self::CapaForeignData),
            b"capa" if value.eq_ignore_ascii_case(b"no-keys") => Ok(Self::CapaNoKeys),
            b"capa" if value.eq_ignore_ascii_case(b"lost-aof") => Ok(Self::CapaLostAof),
            b"capa" if value.eq_ignore_ascii_case(b"passive") => Ok(Self::CapaPassive),
            b"capa" if value.eq_ignore_ascii_case(CAPABILITY) => Ok(Self::CapaCompare),
            b"capa" => Ok(Self::CapaOther),
            b"ack" => number(value).map(position).map(Self::Ack),
            b"fack" => number(value).map(position).map(Self::FsyncedAck),
            b"getack" => Ok(Self::GetAck),
            b"rdb-only" => match number(value)? {
                0 => Ok(Self::SnapshotOnly(false)),
                1 => Ok(Self::SnapshotOnly(true)),
                _ => Err(PsyncError::NotABoolean),
            },
            b"rdb-filter-only" => filter(value).map(Self::Filter),
            b"version" => Ok(Self::Version(lossy(value))),
            b"set-cluster-node-id" => NodeId::parse(value)
                .map(Self::ClusterNodeId)
                .map_err(|_| PsyncError::UnknownNode(lossy(value))),
            b"epoch" => str::from_utf8(value)
                .ok()
                .and_then(|text| text.parse().ok())
                .map(Self::Epoch)
                .ok_or(PsyncError::NotANumber),
            b"incarnation" => Incarnation::parse(value)
                .map(Self::Incarnation)
                .ok_or(PsyncError::NotANumber),
            _ => Err(PsyncError::UnknownOption(lossy(name))),
        }
    }
}

/// Writes `REPLCONF ACK <offset> [FACK <offset>]`.
pub(crate) fn write_ack(out: &mut Vec<u8>, offset: ReplOffset, fsynced: Option<ReplOffset>) {
    let (mut number, mut fsynced_number) = (itoa::Buffer::new(), itoa::Buffer::new());
    let offset = number.format(offset.0).as_bytes();
    match fsynced {
        Some(fsynced) => {
            let fsynced = fsynced_number.format(fsynced.0).as_bytes();
            write_command(out, &[b"REPLCONF", b"ACK", offset, b"FACK", fsynced]);
        }
        None => write_command(out, &[b"REPLCONF", b"ACK", offset]),
    }
}

/// Writes the `REPLCONF` command with which a replica announces `identity`.
pub(crate) fn write_identity(out: &mut Vec<u8>, identity: &SyncIdentity) {
    let (epoch, incarnation) = (identity.epoch.to_string(), identity.incarnation.to_string());
    let mut args: Vec<&[u8]> = Vec::from([b"REPLCONF".as_slice()]);
    args.extend([b"set-cluster-node-id", identity.node.as_bytes().as_slice()]);
    args.extend([b"epoch", epoch.as_bytes()]);
    args.extend([b"incarnation", incarnation.as_bytes()]);
    if identity.is_eligible {
        args.extend([b"capa".as_slice(), b"sync-replica"]);
    }
    write_command(out, &args);
}

/// Parses the value of `REPLCONF rdb-filter-only`, a space-separated list of the data to include in
/// the snapshot. The only valid entry is `functions`. An empty list includes nothing.
fn filter(value: &[u8]) -> Result<SnapshotFilter, PsyncError> {
    let mut filter = SnapshotFilter::Nothing;
    for token in value
        .split(u8::is_ascii_whitespace)
        .filter(|token| !token.is_empty())
    {
        if !token.eq_ignore_ascii_case(b"functions") {
            return Err(PsyncError::UnknownFilter(lossy(token)));
        }
        filter = SnapshotFilter::FunctionsOnly;
    }
    Ok(filter)
}

fn number(value: &[u8]) -> Result<i64, PsyncError> {
    signed(value).ok_or(PsyncError::NotANumber)
}

/// Converts an acknowledged offset. A replica without an offset sends -1, which maps to 0.
fn position(number: i64) -> ReplOffset {
    ReplOffset(u64::try_from(number).unwrap_or(0))
}

fn lossy(value: &[u8]) -> String {
    String::from_utf8_lossy(value).into_owned()
}
