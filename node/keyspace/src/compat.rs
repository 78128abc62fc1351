//! Deprecated items, kept so that existing programs compile.

use bytes::Bytes;
use shoal_rdb::{Attributes, Family, Value as RdbValue};
use shoal_resp::Args;
use shoal_slots::{Slot, UnixMillis};

use crate::command::CommandSpec;
use crate::{
    ChunkCursor, DumpedValue, EvictionPolicy, HashedKey, IncrementalDump, IncrementalRestore,
    Interest, KeyInfo, KeyName, Keyspace, LazyFreeQueue, Loaded, NextChunk, PrefetchHint,
    QuicklistStats, StringInfo, TrackingClients, TrackingStats,
};

#[doc(hidden)]
#[deprecated = "renamed to `LazyFreeQueue`"]
pub type Graveyard = LazyFreeQueue;

#[doc(hidden)]
#[deprecated = "renamed to `KeyInfo`"]
pub type KeyFacts = KeyInfo;

#[doc(hidden)]
#[deprecated = "renamed to `QuicklistStats`"]
pub type NodeFacts = QuicklistStats;

#[doc(hidden)]
#[deprecated = "renamed to `StringInfo`"]
pub type StringFacts = StringInfo;

#[doc(hidden)]
#[deprecated = "renamed to `DumpedValue`"]
pub type Parcel = DumpedValue;

#[doc(hidden)]
#[deprecated = "renamed to `ChunkCursor`"]
pub type Pieces = ChunkCursor;

#[doc(hidden)]
#[deprecated = "renamed to `HashedKey`"]
pub type KnownKey = HashedKey;

#[doc(hidden)]
#[deprecated = "renamed to `PrefetchHint`"]
pub type KeyAhead = PrefetchHint;

#[doc(hidden)]
#[deprecated = "renamed to `IncrementalDump`"]
pub type Packing = IncrementalDump;

#[doc(hidden)]
#[deprecated = "renamed to `IncrementalRestore`"]
pub type Unpacking = IncrementalRestore;

#[doc(hidden)]
#[deprecated = "renamed to `TrackingStats`"]
pub type CopyCounts = TrackingStats;

#[doc(hidden)]
#[deprecated = "renamed to `TrackingClients`"]
pub type Readers = TrackingClients;

#[doc(hidden)]
#[deprecated = "renamed to `NextChunk`"]
pub use crate::NextChunk as Piece;

impl Keyspace {
    /// Returns up to `max` keys of a slot in database 0 (cluster mode).
    #[doc(hidden)]
    #[deprecated = "use `keys_of`, which also takes the database"]
    #[must_use]
    pub fn keys_in_slot(&self, slot: Slot, max: usize) -> Vec<Vec<u8>> {
        self.keys_of(0, slot, max)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `lazy_free_queue`"]
    #[inline]
    #[must_use]
    pub const fn graveyard(&self) -> &LazyFreeQueue {
        self.lazy_free_queue()
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `lazy_free_queue_mut`"]
    #[inline]
    pub const fn graveyard_mut(&mut self) -> &mut LazyFreeQueue {
        self.lazy_free_queue_mut()
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `free_lazily`"]
    #[inline]
    pub fn bury(&mut self, other: Self) {
        self.free_lazily(other)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `take_over_from`"]
    #[inline]
    pub fn succeed(&mut self, old: Self) {
        self.take_over_from(old)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `share_input`"]
    #[inline]
    pub fn lend_input(&mut self, input: Option<Bytes>) {
        self.share_input(input)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `share_arguments`"]
    #[inline]
    pub fn lend_arguments(&mut self, arguments: impl Iterator<Item = Bytes>) {
        self.share_arguments(arguments)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `register_interest`"]
    #[inline]
    pub fn attend(&mut self, db: usize, key: &[u8], interest: Interest) {
        self.register_interest(db, key, interest)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `unregister_interest`"]
    #[inline]
    pub fn neglect(&mut self, db: usize, key: &[u8], interest: Interest) {
        self.unregister_interest(db, key, interest)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `has_interests`"]
    #[inline]
    #[must_use]
    pub fn is_attended(&self) -> bool {
        self.has_interests()
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `set_report_all_changes`"]
    #[inline]
    pub fn attend_everything(&mut self, on: bool) {
        self.set_report_all_changes(on)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `set_migrating`"]
    #[inline]
    pub fn attend_moving(&mut self, on: bool) {
        self.set_migrating(on)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `take_metadata_touched`"]
    #[inline]
    pub fn take_tended(&mut self, changed: bool) -> Vec<KeyName> {
        self.take_metadata_touched(changed)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `hash_key`"]
    #[inline]
    #[must_use]
    pub fn know(&self, key: &[u8]) -> HashedKey {
        self.hash_key(key)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `prefetch_hint`"]
    #[inline]
    #[must_use]
    pub fn foresee(
        &self,
        db: usize,
        key: HashedKey,
        spec: &CommandSpec,
        args: Args<'_>,
    ) -> PrefetchHint {
        self.prefetch_hint(db, key, spec, args)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `insert_hashed`"]
    #[inline]
    pub fn insert_known(
        &mut self,
        db: usize,
        key: &[u8],
        hashed: HashedKey,
        value: RdbValue,
        attributes: &Attributes,
        now: UnixMillis,
    ) -> Loaded {
        self.insert_hashed(db, key, hashed, value, attributes, now)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `reserve_keys`"]
    #[inline]
    pub fn expect_keys(&mut self, db: usize, keys: u64) {
        self.reserve_keys(db, keys)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `track_key`"]
    #[inline]
    pub fn remember_copy(&mut self, db: usize, key: &[u8], client: u64) {
        self.track_key(db, key, client)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `untrack_key`"]
    #[inline]
    pub fn forget_copies(&mut self, db: usize, key: &[u8]) -> TrackingClients {
        self.untrack_key(db, key)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `clear_tracking`"]
    #[inline]
    pub fn forget_all_copies(&mut self) {
        self.clear_tracking()
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `untrack_disconnected_clients`"]
    #[inline]
    pub fn forget_gone_readers(
        &mut self,
        budget: usize,
        is_connected: impl Fn(u64) -> bool,
    ) -> bool {
        self.untrack_disconnected_clients(budget, is_connected)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `next_tracked_key`"]
    #[inline]
    pub fn next_copied(&mut self) -> Option<KeyName> {
        self.next_tracked_key()
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `tracking_stats`"]
    #[inline]
    #[must_use]
    pub const fn copy_counts(&self) -> TrackingStats {
        self.tracking_stats()
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `key_info`"]
    #[inline]
    #[must_use]
    pub fn key_facts(&self, db: usize, key: &[u8], now: UnixMillis) -> Option<KeyInfo> {
        self.key_info(db, key, now)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `string_info`"]
    #[inline]
    #[must_use]
    pub fn string_facts(&self, db: usize, key: &[u8]) -> Option<Option<StringInfo>> {
        self.string_info(db, key)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `dump_key`"]
    #[inline]
    #[must_use]
    pub fn pack(&self, db: usize, key: &[u8], now: UnixMillis) -> Option<DumpedValue> {
        self.dump_key(db, key, now)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `dump_key_for`"]
    #[inline]
    #[must_use]
    pub fn pack_for(
        &self,
        family: Family,
        db: usize,
        key: &[u8],
        now: UnixMillis,
    ) -> Option<DumpedValue> {
        self.dump_key_for(family, db, key, now)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `dump_first_chunk`"]
    #[inline]
    #[must_use]
    pub fn divide(
        &self,
        db: usize,
        key: &[u8],
        now: UnixMillis,
    ) -> Option<(DumpedValue, ChunkCursor)> {
        self.dump_first_chunk(db, key, now)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `can_dump_in_chunks`"]
    #[inline]
    #[must_use]
    pub fn is_divisible(&self, db: usize, key: &[u8], now: UnixMillis) -> bool {
        self.can_dump_in_chunks(db, key, now)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `dump_next_chunk`"]
    #[inline]
    pub fn next_piece(
        &self,
        db: usize,
        key: &[u8],
        cursor: &mut ChunkCursor,
        now: UnixMillis,
    ) -> NextChunk {
        self.dump_next_chunk(db, key, cursor, now)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `begin_dump`"]
    #[inline]
    #[must_use]
    pub fn begin_packing(
        &mut self,
        db: usize,
        key: &[u8],
        now: UnixMillis,
    ) -> Option<IncrementalDump> {
        self.begin_dump(db, key, now)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `set_prepared_dump`"]
    #[inline]
    pub fn offer_packed(&mut self, dump: Option<IncrementalDump>) {
        self.set_prepared_dump(dump)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `begin_restore`"]
    #[inline]
    #[must_use]
    pub fn begin_unpacking(&self, payload: &[u8]) -> Option<IncrementalRestore> {
        self.begin_restore(payload)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `advance_restore`"]
    #[inline]
    pub fn unpack_some(&self, restore: &mut IncrementalRestore) -> bool {
        self.advance_restore(restore)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `set_prepared_restore`"]
    #[inline]
    pub fn offer_unpacked(&mut self, restore: Option<IncrementalRestore>) {
        self.set_prepared_restore(restore)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `must_wait_for_snapshot`"]
    #[inline]
    #[must_use]
    pub fn is_owed_to_snapshot(&self, db: usize, key: &[u8], now: UnixMillis) -> bool {
        self.must_wait_for_snapshot(db, key, now)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `prioritize_in_snapshot`"]
    #[inline]
    pub fn hurry_snapshot(&mut self, db: usize, key: &[u8], now: UnixMillis) {
        self.prioritize_in_snapshot(db, key, now)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `snapshot_large_values_written`"]
    #[inline]
    #[must_use]
    pub fn snapshot_large_done(&self) -> u64 {
        self.snapshot_large_values_written()
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `set_no_touch`"]
    #[inline]
    pub const fn set_untouched(&mut self, no_touch: bool) {
        self.set_no_touch(no_touch)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `hashes_with_field_ttls`"]
    #[inline]
    #[must_use]
    pub fn timed_hashes(&self, db: usize) -> usize {
        self.hashes_with_field_ttls(db)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `has_field_ttls`"]
    #[inline]
    #[must_use]
    pub fn has_timed_fields(&self) -> bool {
        self.has_field_ttls()
    }
}

impl EvictionPolicy {
    #[doc(hidden)]
    #[deprecated = "renamed to `is_lfu`"]
    #[inline]
    #[must_use]
    pub const fn counts_uses(self) -> bool {
        self.is_lfu()
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `is_lru_or_lfu`"]
    #[inline]
    #[must_use]
    pub const fn needs_clocks(self) -> bool {
        self.is_lru_or_lfu()
    }
}

impl IncrementalDump {
    #[doc(hidden)]
    #[deprecated = "renamed to `advance`"]
    #[inline]
    pub fn go_on(&mut self) -> bool {
        self.advance()
    }
}
