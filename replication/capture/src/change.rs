//! The changes that a capture yields.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use shoal_slots::UnixMillis;

#[cfg(feature = "serde")]
use crate::deserialize;
use crate::migration::MigrationEvent;
use crate::position::Position;
use crate::value::Value;

/// An item of the server's snapshot, a later write, a boundary between the two, or a step of a
/// slot migration.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Change {
    /// A snapshot of the whole dataset follows. Discard all captured data and the stored position.
    FullResync,
    /// A key of the snapshot.
    Key {
        /// The database index.
        db: u32,
        /// The key.
        #[cfg_attr(feature = "serde", serde(with = "shoal_rdb::readable"))]
        key: Bytes,
        /// The whole value.
        value: Value,
        /// The expiry time. If it is in the past, a later transaction deletes the key.
        expire_at: Option<UnixMillis>,
    },
    /// The source code of a function library in the snapshot.
    #[cfg_attr(feature = "serde", serde(with = "shoal_rdb::readable"))]
    FunctionLibrary(Bytes),
    /// A key of the snapshot whose value cannot be returned. Unless
    /// [`Config::keep_module_values`](crate::Config::keep_module_values) is set, that includes the
    /// values of module types.
    Unsupported {
        /// The database index.
        db: u32,
        /// The key.
        #[cfg_attr(feature = "serde", serde(with = "shoal_rdb::readable"))]
        key: Bytes,
        /// A description that names the value's module or RDB type.
        reason: String,
    },
    /// The snapshot is complete, and its checksum, if it has one, is correct.
    SnapshotEnd {
        /// The position of the snapshot.
        position: Position,
    },
    /// The server continues at the requested position, so the captured data remains valid.
    Resumed {
        /// The requested position, with the server's current replication ID.
        position: Position,
    },
    /// Commands that the server executed atomically.
    Transaction {
        /// At least one command. `MULTI`, `EXEC` and `SELECT` are not included.
        #[cfg_attr(feature = "serde", serde(deserialize_with = "deserialize::commands"))]
        commands: Vec<Command>,
        /// The position directly after the transaction.
        position: Position,
    },
    /// A key of the snapshot, in place of [`Self::Key`] if
    /// [`Config::keep_encoding`](crate::Config::keep_encoding) is set.
    EncodedKey {
        /// The database index.
        db: u32,
        /// The key.
        #[cfg_attr(feature = "serde", serde(with = "shoal_rdb::readable"))]
        key: Bytes,
        /// The whole value, which [`shoal_rdb::dump::write`] converts to a payload for `RESTORE`.
        value: shoal_rdb::Value,
        /// The expiry time. If it is in the past, a later transaction deletes the key.
        expire_at: Option<UnixMillis>,
    },
    /// A step of a [slot migration](crate#slot-migrations).
    Migration {
        /// The step.
        event: MigrationEvent,
        /// The position directly after the step. `None` if a capture cannot resume there: in a
        /// snapshot, or if further changes of the same command or `MULTI` block follow.
        position: Option<Position>,
    },
    /// The next part of a key of the snapshot, in place of [`Self::Key`] and [`Self::EncodedKey`]
    /// if [`Config::keep_parts`](crate::Config::keep_parts) is set. A small value has one part.
    KeyPart {
        /// The database index.
        db: u32,
        /// The key.
        #[cfg_attr(feature = "serde", serde(with = "shoal_rdb::readable"))]
        key: Bytes,
        /// Some elements, as in [`shoal_rdb::Item::More`], or some bytes of a string.
        value: shoal_rdb::Value,
        /// The expiry time. If it is in the past, a later transaction deletes the key.
        expire_at: Option<UnixMillis>,
        /// Whether the part completes the value.
        is_last: bool,
    },
}

/// A command of a [`Change::Transaction`].
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Command {
    /// The database that the command applies to.
    pub db: u32,
    /// The command's name, in any letter case, and its arguments.
    #[cfg_attr(
        feature = "serde",
        serde(serialize_with = "shoal_rdb::readable::serialize"),
        serde(deserialize_with = "deserialize::args")
    )]
    pub args: Vec<Bytes>,
}
