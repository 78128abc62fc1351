//! The encoding of a filter in RDB files and DUMP payloads.
//!
//! A number in parentheses is the first encoding version that has the field:
//!
//! ```text
//! filter:          items, sub-filters, options (2), expansion (4)
//! each sub-filter: capacity, error rate, hashes, bits per item, bits (1), exponent (1),
//!                  bit array, items
//! ```

use shoal_keyspace::extension::{Error, ModuleReader, ModuleWriter, ValueType};

use crate::filter::Filter;
use crate::header::Header;
use crate::limits::{BuildError, SUB_FILTERS_MAX};
use crate::options::Options;
use crate::shape::Shape;

/// The expansion of filters that were stored before encoding version 4.
const FIXED_EXPANSION: u32 = 2;

impl ValueType for Filter {
    const NAME: &str = "MBbloom--";
    const VERSION: u16 = 4;

    fn save(&self, out: &mut ModuleWriter<'_>) {
        out.unsigned(self.items());
        out.unsigned(self.sub_filters().len() as u64);
        out.unsigned(self.options().bits().into());
        out.unsigned(self.expansion().into());
        for sub_filter in self.sub_filters() {
            let shape = sub_filter.shape();
            out.unsigned(shape.capacity);
            out.double(shape.error_rate);
            out.unsigned(shape.hashes.into());
            out.double(shape.bits_per_item);
            out.unsigned(shape.bits);
            out.unsigned(shape.exponent.into());
            out.string(sub_filter.array());
            out.unsigned(sub_filter.items());
        }
    }

    fn load(input: &mut ModuleReader, version: u16) -> Result<Self, Error> {
        if version > Self::VERSION {
            return Err(Error::new("ERR unknown Bloom filter encoding version"));
        }
        let items = input.unsigned()?;
        let count: usize = narrow(input.unsigned()?)?;
        if count > SUB_FILTERS_MAX {
            return Err(corrupt());
        }
        let mut header = Header {
            items,
            options: Options::default(),
            expansion: FIXED_EXPANSION,
            sub_filters: Vec::new(),
        };
        if version >= 2 {
            header.options = Options::from_bits(narrow(input.unsigned()?)?).ok_or_else(corrupt)?;
        }
        if version >= 4 {
            header.expansion = narrow(input.unsigned()?)?;
        }
        let mut arrays = Vec::new();
        for _ in 0..count {
            let (shape, array) = (load_shape(input, version)?, input.string()?);
            if !shape.is_valid_for(array.len() as u64) {
                return Err(corrupt());
            }
            header.sub_filters.push((shape, input.unsigned()?));
            arrays.push(array);
        }
        // No size limit applies: the input contains every byte that is allocated, and a snapshot
        // must load even if Redis has built a larger filter than clients can build here.
        let mut filter = Self::zeroed(&header, u64::MAX).map_err(|error| match error {
            BuildError::OutOfMemory => Error::new("ERR Insufficient memory to create filter"),
            _ => corrupt(),
        })?;
        for (sub_filter, array) in filter.sub_filters_mut().iter_mut().zip(arrays) {
            sub_filter.array_mut().copy_from_slice(&array);
        }
        Ok(filter)
    }

    fn heap_bytes(&self) -> usize {
        size_of_val(self.sub_filters()) + self.bytes() as usize
    }
}

fn load_shape(input: &mut ModuleReader, version: u16) -> Result<Shape, Error> {
    let capacity = input.unsigned()?;
    let error_rate = input.double()?;
    let hashes = narrow(input.unsigned()?)?;
    let bits_per_item = input.double()?;
    let (bits, exponent) = match version {
        0 => ((capacity as f64 * bits_per_item) as u64, 0),
        _ => (input.unsigned()?, narrow(input.unsigned()?)?),
    };
    Ok(Shape {
        capacity,
        error_rate,
        bits_per_item,
        hashes,
        bits,
        exponent,
    })
}

fn narrow<T: TryFrom<u64>>(value: u64) -> Result<T, Error> {
    T::try_from(value).map_err(|_| corrupt())
}

fn corrupt() -> Error {
    Error::new("ERR the stored Bloom filter is corrupt")
}
