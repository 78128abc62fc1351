//! The hash function of a range, which also estimates the work that the range takes.

use shoal_rdb::listpack::Element;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The cost of looking up a key.
pub(super) const KEY_COST: usize = 400;
/// The cost of reaching an element that has an allocation of its own.
pub(super) const LOOKUP_COST: usize = 100;
/// The cost of hashing a short item.
const ITEM_COST: usize = 15;
/// The number of hashed bytes per unit of cost.
pub(super) const BYTES_PER_COST: usize = 4;
/// The cost of each byte of a name in a range. This also bounds the length of the range.
const NAME_BYTE_COST: usize = 4;

#[derive(Debug, Default)]
pub(super) struct Hasher {
    state: u64,
    cost: usize,
}

impl Hasher {
    /// Returns the work so far, in estimated nanoseconds.
    pub(super) const fn cost(&self) -> usize {
        self.cost
    }

    pub(super) const fn charge(&mut self, cost: usize) {
        self.cost += cost;
    }

    pub(super) const fn charge_name(&mut self, name: &[u8]) {
        self.cost += name.len() * NAME_BYTE_COST;
    }

    pub(super) fn bytes(&mut self, bytes: &[u8]) {
        self.state = xxh3_64_with_seed(bytes, self.state);
        self.cost += ITEM_COST + bytes.len() / BYTES_PER_COST;
    }

    pub(super) fn number(&mut self, number: u64) {
        self.bytes(&number.to_le_bytes());
    }

    pub(super) fn optional(&mut self, number: Option<i64>) {
        match number {
            Some(number) => self.number(number.cast_unsigned()),
            None => self.bytes(&[]),
        }
    }

    /// Adds the text of an element, because its encoding can differ between nodes.
    pub(super) fn element(&mut self, element: Element<'_>) {
        self.bytes(element.text(&mut itoa::Buffer::new()));
    }

    /// Adds the items that `add` hashes to `sum`, which does not depend on the order of such calls.
    pub(super) fn unordered(&mut self, sum: &mut u64, add: impl FnOnce(&mut Self)) {
        let outer = core::mem::take(&mut self.state);
        add(self);
        *sum = sum.wrapping_add(core::mem::replace(&mut self.state, outer));
    }

    pub(super) const fn finish(self) -> u64 {
        self.state
    }
}
