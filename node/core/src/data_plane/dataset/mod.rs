//! The state of active expiry, eviction, defragmentation and memory accounting, and the function
//! libraries.

pub(crate) mod budget;
pub(crate) mod command_room;
pub(crate) mod defrag;
pub(crate) mod dialect;
pub(crate) mod evict;
pub(crate) mod expire;
pub(crate) mod functions;
pub(crate) mod import_lease;
pub(crate) mod large_payloads;
pub(crate) mod memory;
pub(crate) mod replica_ttl_keys;
pub(crate) mod used_keys;

use shoal_keyspace::Effects;

use budget::Budget;
use command_room::CommandRoom;
use defrag::Defragmenter;
use evict::Evictor;
use expire::Expiry;
use functions::Functions;
use import_lease::ImportLease;
use large_payloads::LargePayloads;
use memory::MemoryTracker;
use replica_ttl_keys::ReplicaTtlKeys;

/// The function libraries, and the components that maintain the keyspace.
pub(crate) struct Dataset {
    pub(crate) effects: Effects,
    pub(crate) functions: Functions,
    pub(crate) expiry: Expiry,
    pub(crate) evictor: Evictor,
    pub(crate) memory: MemoryTracker,
    pub(crate) budget: Budget,
    pub(crate) command_room: CommandRoom,
    pub(crate) defrag: Defragmenter,
    /// Keys that were given a TTL by clients of this writable replica.
    pub(crate) replica_ttl_keys: ReplicaTtlKeys,
    pub(crate) large_payloads: LargePayloads,
    pub(crate) import_lease: Option<ImportLease>,
}

impl Dataset {
    pub(crate) fn new() -> Self {
        Self {
            effects: Effects::new(false),
            functions: Functions::default(),
            expiry: Expiry::default(),
            evictor: Evictor::default(),
            memory: MemoryTracker::default(),
            budget: Budget::default(),
            command_room: CommandRoom::default(),
            defrag: Defragmenter::default(),
            replica_ttl_keys: ReplicaTtlKeys::default(),
            large_payloads: LargePayloads::default(),
            import_lease: None,
        }
    }
}
