//! Registers: an application's own values in the record. The rule numbers refer to the README.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::String;

use bytes::Bytes;

use crate::message::Position;
use crate::record::Record;

/// The state of a named value in one version of the record.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct Register {
    /// The value, or `None` if the register is absent.
    pub value: Option<Bytes>,
    /// The version of the record in which the register last changed. It grows with every write,
    /// even across a removal, so it can serve as a fencing token. It also grows across a new
    /// record, unless every member of that record has lost its state.
    ///
    /// All absent registers share one version. It grows when any register is removed and, in a
    /// record without registers, when a primary is replaced or loses its last slot.
    pub version: Position,
}

impl Register {
    /// The maximum number of registers in a record.
    pub const MAX_COUNT: usize = 32;
    /// The maximum length of a name, in bytes.
    pub const MAX_NAME_LEN: usize = 64;
    /// The maximum length of a value, in bytes.
    pub const MAX_VALUE_LEN: usize = 1024;
}

impl Record {
    /// Returns the value and version of the register `name`, which may be absent.
    #[must_use]
    pub fn register(&self, name: &str) -> Register {
        let (id, version) = (self.id, self.register_version(name));
        Register {
            value: self.register_entry(name).map(|entry| entry.value.clone()),
            version: Position { id, version },
        }
    }

    /// Returns the names of the registers that have a value, in ascending order.
    pub fn register_names(&self) -> impl Iterator<Item = &str> {
        let names = self.registers.iter().flat_map(|it| it.entries.keys());
        names.map(String::as_str)
    }

    /// Returns whether only a release with registers can decode this record. That ends one version
    /// after the removal of the last register.
    #[must_use]
    pub const fn uses_registers(&self) -> bool {
        self.registers.is_some()
    }

    pub(crate) fn register_entry(&self, name: &str) -> Option<&Entry> {
        self.registers.as_ref()?.entries.get(name)
    }

    pub(crate) fn register_version(&self, name: &str) -> u64 {
        let absent = self.registers.as_ref().map(|it| it.absent_version);
        let version = self.register_entry(name).map(|entry| entry.version);
        version.or(absent).unwrap_or(self.absent_version)
    }

    /// Returns whether the record has a value for `name`, or room for one.
    pub(crate) fn has_room_for(&self, name: &str) -> bool {
        self.registers.as_ref().is_none_or(|it| {
            it.entries.len() < Register::MAX_COUNT || it.entries.contains_key(name)
        })
    }

    /// Returns the version in which the write with `nonce` applied, if its receipt remains.
    pub(crate) fn receipt(&self, nonce: u64) -> Option<u64> {
        let mut receipts = self.registers.as_ref()?.receipts.iter();
        receipts.rfind(|it| it.nonce == nonce).map(|it| it.version)
    }

    /// Returns whether every write that applied after version `base` still has its receipt.
    pub(crate) fn has_receipts_since(&self, base: u64) -> bool {
        let discarded = self.registers.as_ref().map(|it| it.discarded_version);
        discarded.unwrap_or(self.absent_version) <= base
    }

    /// Returns whether this version has removed the last register.
    pub(crate) fn has_only_receipts(&self) -> bool {
        let registers = self.registers.as_ref();
        registers.is_some_and(|it| it.entries.is_empty())
    }

    /// Sets or removes a register in a copy that already has its new stamp.
    pub(crate) fn set_register(&mut self, name: &str, value: Option<Bytes>, nonce: u64) {
        let version = self.stamp.version;
        let registers = self.registers.get_or_insert_with(|| Registers {
            entries: BTreeMap::new(),
            absent_version: self.absent_version,
            receipts: VecDeque::new(),
            discarded_version: self.absent_version,
        });
        if let Some(value) = value {
            let entry = Entry { version, value };
            registers.entries.insert(name.into(), entry);
        } else {
            registers.entries.remove(name);
            // Rule R2.
            registers.absent_version = version;
        }
        if registers.receipts.len() == Registers::MAX_RECEIPTS
            && let Some(oldest) = registers.receipts.pop_front()
        {
            registers.discarded_version = oldest.version;
        }
        registers.receipts.push_back(Receipt { nonce, version });
    }

    /// Returns a record without registers to the format of earlier releases. The version of absent
    /// shard entries then stands in for the versions that this discards (rules R2 and R3).
    pub(crate) fn discard_receipts(&mut self) {
        if let Some(registers) = self.registers.take() {
            self.absent_version = self.absent_version.max(registers.absent_version);
        }
    }
}

/// The part of a record that earlier releases cannot decode.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Registers {
    pub(crate) entries: BTreeMap<String, Entry>,
    /// The version of every absent register.
    pub(crate) absent_version: u64,
    /// The last writes that applied, oldest first.
    pub(crate) receipts: VecDeque<Receipt>,
    /// No write after this version has lost its receipt.
    pub(crate) discarded_version: u64,
}

impl Registers {
    /// One copy changes each register at most once, so a writer that receives every version finds
    /// its receipt.
    pub(crate) const MAX_RECEIPTS: usize = Register::MAX_COUNT;

    /// Returns the greatest version of any part.
    pub(crate) fn last_version(&self) -> u64 {
        let entries = self.entries.values().map(|entry| entry.version);
        let receipts = self.receipts.iter().map(|receipt| receipt.version);
        let others = self.absent_version.max(self.discarded_version);
        entries.chain(receipts).fold(others, u64::max)
    }
}

/// A register that has a value.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Entry {
    pub(crate) version: u64,
    pub(crate) value: Bytes,
}

/// Proof that a write has applied. The register cannot show that, because another write may have
/// set the same value, or replaced it since.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Receipt {
    pub(crate) nonce: u64,
    pub(crate) version: u64,
}
