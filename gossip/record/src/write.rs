//! A compare-and-set of a register, and its outcome. The rule numbers refer to the README.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::message::{Position, position};
use crate::record::{Phase, Record};
use crate::register::Register;

/// A compare-and-set of one register. It applies at most once, however often it is sent.
///
/// [`RegisterNode`](crate::RegisterNode) manages writes for an application. A driver of an
/// [`Agreement`](crate::Agreement) instead repeats [`send_write`](crate::Agreement::send_write)
/// until [`Self::outcome`] returns a result.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Write {
    /// The writer's committed record.
    pub(crate) base: Position,
    pub(crate) nonce: u64,
    pub(crate) name: String,
    pub(crate) value: Option<Bytes>,
}

impl Write {
    /// Creates a write that sets the register `name` to `value`, or removes it for `None`, provided
    /// that the register still has `version`. `record` must be committed. `nonce` identifies the
    /// write, and must be random.
    ///
    /// # Errors
    /// Returns an error if the write exceeds a limit of [`Register`], or cannot apply to `record`.
    pub fn new(
        record: &Record,
        name: &str,
        version: Position,
        value: Option<&[u8]>,
        nonce: u64,
    ) -> Result<Self, WriteError> {
        if !(1..=Register::MAX_NAME_LEN).contains(&name.len()) {
            return Err(WriteError::NameLength(name.len()));
        }
        if let Some(value) = value.filter(|it| it.len() > Register::MAX_VALUE_LEN) {
            return Err(WriteError::ValueLength(value.len()));
        }
        if record.phase != Phase::Enabled {
            return Err(WriteError::NotEnabled);
        }
        let (base, current) = (position(record), record.register(name));
        if version > base {
            return Err(WriteError::UnknownVersion);
        }
        if version != current.version {
            return Err(WriteError::Conflict);
        }
        if value.is_none() && current.value.is_none() {
            return Err(WriteError::Absent);
        }
        if !record.has_room_for(name) {
            return Err(WriteError::Full);
        }
        Ok(Self {
            base,
            nonce,
            name: name.into(),
            value: value.map(Bytes::copy_from_slice),
        })
    }

    /// Returns the outcome that a committed record proves, or `None` if the write may still apply.
    ///
    /// Call this for every [`Output::Committed`](crate::Output::Committed), and keep the first
    /// result. A later record may only yield [`Outcome::Unknown`].
    #[must_use]
    pub fn outcome(&self, record: &Record) -> Option<Outcome> {
        let Position { id, version: base } = self.base;
        if record.id > id {
            return Some(Outcome::Unknown);
        }
        if !self.is_decided_by(record) {
            return None;
        }
        // Rule R3.
        Some(match record.receipt(self.nonce).filter(|it| *it > base) {
            Some(version) => Outcome::Applied(Position { id, version }),
            None if record.has_receipts_since(base) => Outcome::Rejected,
            None => Outcome::Unknown,
        })
    }

    /// Returns whether this write can never apply to `record` or a later version (rule R1).
    ///
    /// A full record decides the creation of a register, because only a removal makes room, and
    /// that changes the version of every absent register.
    pub(crate) fn is_decided_by(&self, record: &Record) -> bool {
        let has_changed = record.register_version(&self.name) > self.base.version;
        position(record) >= self.base
            && (has_changed || !record.has_room_for(&self.name) || record.phase != Phase::Enabled)
    }
}

/// The result of a write that was sent to the voters. The enum is exhaustive because a caller must
/// handle every variant.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum Outcome {
    /// The write is committed, and gave the register this version.
    Applied(Position),
    /// The write has not applied, and never will. Read the register again before another attempt.
    Rejected,
    /// The write may or may not have applied.
    Unknown,
}

/// The reason why a write was refused. Such a write is not sent, and has no effect.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum WriteError {
    /// The name is empty, or longer than [`Register::MAX_NAME_LEN`].
    #[error("the register's name has {0} bytes; use 1 to {max}", max = Register::MAX_NAME_LEN)]
    NameLength(usize),
    /// The value is longer than [`Register::MAX_VALUE_LEN`].
    #[error(
        "the register's value has {0} bytes; use at most {max}, or store a digest of the value",
        max = Register::MAX_VALUE_LEN
    )]
    ValueLength(usize),
    /// The record has [`Register::MAX_COUNT`] other registers.
    #[error("the record has {} registers; remove one first", Register::MAX_COUNT)]
    Full,
    /// The register does not have the expected version.
    #[error("the register does not have the expected version; read it again")]
    Conflict,
    /// The expected version is later than this node's record.
    #[error("this node has not received the expected version of the register; try again later")]
    UnknownVersion,
    /// The register to remove has no value.
    #[error("the register cannot be removed, because it has no value")]
    Absent,
    /// This node has no record in [`Phase::Enabled`].
    #[error("registers need an enabled record; choose the voters first")]
    NotEnabled,
    /// Too many writes of this node await their outcomes.
    #[error("too many writes are pending; wait for their outcomes")]
    Busy,
}

impl Record {
    /// Applies `writes` to a copy that already has its new stamp. Returns whether the copy changed.
    pub(crate) fn apply_writes(&mut self, writes: Vec<Write>) -> bool {
        let had_only_receipts = self.has_only_receipts();
        let mut is_changed = had_only_receipts;
        for write in writes {
            let has_effect = write.value.is_some() || self.register_entry(&write.name).is_some();
            if has_effect && write.base < position(self) && !write.is_decided_by(self) {
                self.set_register(&write.name, write.value, write.nonce);
                is_changed = true;
            }
        }
        // The receipt of the last removal lasts for one version, so that its writer can see it.
        if had_only_receipts && self.has_only_receipts() {
            self.discard_receipts();
        }
        is_changed
    }
}
