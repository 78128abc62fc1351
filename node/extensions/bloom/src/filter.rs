//! A scalable Bloom filter: a chain of sub-filters with growing capacities and falling error rates.

use std::ops::DerefMut;

use shoal_keyspace::extension::Defrag;

use crate::hash::ItemHash;
use crate::header::Header;
use crate::limits::{BuildError, SUB_FILTERS_MAX};
use crate::options::Options;
use crate::shape::Shape;
use crate::sub_filter::SubFilter;

/// The ratio between the error rates of consecutive sub-filters. The first sub-filter applies it to
/// the requested rate, so the rates of all sub-filters add up to less than the requested rate.
const TIGHTENING: f64 = 0.5;

/// The value of a key of type `MBbloom--`.
#[derive(Clone, Debug)]
pub(crate) struct Filter {
    /// Oldest first, and never empty. Only the last sub-filter receives new items.
    sub_filters: Vec<SubFilter>,
    options: Options,
    /// The ratio between the capacities of consecutive sub-filters.
    expansion: u32,
    /// The total number of items in the sub-filters.
    items: u64,
    /// The total size of the bit arrays.
    bytes: u64,
}

impl Filter {
    /// Returns the header of an empty filter.
    pub(crate) fn plan(
        capacity: u64,
        error_rate: f64,
        expansion: u32,
        is_scaling: bool,
    ) -> Result<Header, BuildError> {
        let options = Options::new(is_scaling);
        let tightening = if is_scaling { TIGHTENING } else { 1.0 };
        let shape = Shape::new(capacity, error_rate * tightening, options)?;
        Ok(Header {
            items: 0,
            options,
            expansion,
            sub_filters: vec![(shape, 0)],
        })
    }

    /// Creates the filter that `header` describes, with no bit set. Checks the whole header before
    /// it allocates a bit array. Each shape in the header must be valid.
    pub(crate) fn zeroed(header: &Header, bytes_max: u64) -> Result<Self, BuildError> {
        let (mut items, mut bytes) = (0u64, 0u64);
        for (shape, count) in &header.sub_filters {
            items = items.checked_add(*count).ok_or(BuildError::Invalid)?;
            bytes = bytes
                .checked_add(shape.bytes())
                .ok_or(BuildError::Invalid)?;
        }
        if header.sub_filters.is_empty() || items != header.items {
            return Err(BuildError::Invalid);
        }
        if bytes > bytes_max {
            return Err(BuildError::TooLarge);
        }
        let mut sub_filters = Vec::with_capacity(header.sub_filters.len());
        for &(shape, count) in &header.sub_filters {
            sub_filters.push(SubFilter::zeroed(shape, count)?);
        }
        Ok(Self {
            sub_filters,
            options: header.options,
            expansion: header.expansion,
            items,
            bytes,
        })
    }

    pub(crate) fn header(&self) -> Header {
        let sub_filters = self.sub_filters.iter();
        Header {
            items: self.items,
            options: self.options,
            expansion: self.expansion,
            sub_filters: sub_filters.map(|it| (*it.shape(), it.items())).collect(),
        }
    }

    pub(crate) fn sub_filters(&self) -> &[SubFilter] {
        &self.sub_filters
    }

    pub(crate) fn relocate(&mut self, defrag: &mut Defrag<'_, '_>) {
        defrag.vec(&mut self.sub_filters);
        self.sub_filters
            .iter_mut()
            .for_each(|it| it.relocate(defrag));
    }

    pub(crate) fn sub_filters_mut(&mut self) -> &mut [SubFilter] {
        &mut self.sub_filters
    }

    pub(crate) fn options(&self) -> Options {
        self.options
    }

    pub(crate) fn expansion(&self) -> u32 {
        self.expansion
    }

    pub(crate) fn items(&self) -> u64 {
        self.items
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns `false` if `item` was never added, and `true` if it may have been.
    pub(crate) fn contains(&self, item: &[u8]) -> bool {
        self.contains_hash(ItemHash::new(item, self.options))
    }

    fn contains_hash(&self, hash: ItemHash) -> bool {
        // The newest sub-filter is the largest, and therefore the most likely to have the item.
        self.sub_filters.iter().rev().any(|it| it.contains(hash))
    }

    /// Adds `item`, and returns whether it is new. The bit arrays may grow to `bytes_max` bytes.
    ///
    /// Dereferences `this` mutably only to add the item, because the host counts each mutable
    /// dereference as a change. After an error, the filter is unchanged.
    pub(crate) fn add(
        this: &mut impl DerefMut<Target = Self>,
        item: &[u8],
        bytes_max: u64,
    ) -> Result<bool, BuildError> {
        let hash = ItemHash::new(item, this.options);
        if this.contains_hash(hash) {
            return Ok(false);
        }
        let items = this.items.checked_add(1).ok_or(BuildError::Invalid)?;
        let next = this.next_sub_filter(bytes_max)?;
        let filter = &mut **this;
        if let Some(next) = next {
            filter.bytes += next.shape().bytes();
            filter.sub_filters.reserve_exact(1);
            filter.sub_filters.push(next);
        }
        if let Some(last) = filter.sub_filters.last_mut() {
            last.insert(hash);
        }
        filter.items = items;
        Ok(true)
    }

    /// Allocates the next sub-filter, or returns `None` if the last one has room.
    fn next_sub_filter(&self, bytes_max: u64) -> Result<Option<SubFilter>, BuildError> {
        let Some(last) = self.sub_filters.last().filter(|it| it.is_full()) else {
            return Ok(None);
        };
        if self.options.has(Options::NON_SCALING) {
            return Err(BuildError::Full);
        }
        if self.sub_filters.len() >= SUB_FILTERS_MAX {
            return Err(BuildError::Invalid);
        }
        let shape = self.shape_after(last.shape())?;
        if shape.bytes() > bytes_max.saturating_sub(self.bytes) {
            return Err(BuildError::TooLarge);
        }
        SubFilter::zeroed(shape, 0).map(Some)
    }

    fn shape_after(&self, last: &Shape) -> Result<Shape, BuildError> {
        let capacity = last.capacity.wrapping_mul(self.expansion.into());
        Shape::new(capacity, last.error_rate * TIGHTENING, self.options)
    }

    /// Returns the bytes that `count` new items would add, if the filter may have `bytes_max`.
    pub(crate) fn growth(&self, count: usize, bytes_max: u64) -> u64 {
        let Some(last) = self.sub_filters.last() else {
            return 0;
        };
        let (mut shape, mut bytes) = (*last.shape(), self.bytes);
        let mut vacant = shape.capacity.saturating_sub(last.items());
        while vacant < count as u64
            && !self.options.has(Options::NON_SCALING)
            && let Ok(next) = self.shape_after(&shape)
            && next.bytes() <= bytes_max.saturating_sub(bytes)
        {
            (shape, bytes) = (next, bytes + next.bytes());
            vacant = vacant.saturating_add(next.capacity);
        }
        bytes - self.bytes
    }

    /// Converts an offset in the concatenation of all bit arrays to the index of a sub-filter and
    /// an offset in its array. Returns `None` at or beyond the end.
    pub(crate) fn locate(&self, mut offset: u64) -> Option<(usize, usize)> {
        for (index, sub_filter) in self.sub_filters.iter().enumerate() {
            match offset.checked_sub(sub_filter.shape().bytes()) {
                Some(rest) => offset = rest,
                None => return Some((index, offset as usize)),
            }
        }
        None
    }
}
