//! `BF.RESERVE`, and the parameters with which commands create a filter.

use shoal_keyspace::extension::{Call, Error};
use shoal_keyspace::shoal_resp::parse_double_prefix;

use super::{bytes_max, wrong_arity};
use crate::filter::Filter;
use crate::header::Header;
use crate::limits::BuildError;
use crate::shape::is_error_rate;

const CAPACITY_MAX: u64 = 1 << 30;
const EXPANSION_MAX: u32 = 1 << 15;
/// Redis lowers any higher error rate to this value.
const ERROR_RATE_MAX: f64 = 0.25;

/// The parameters of a new filter.
#[derive(Clone, Copy, Debug)]
pub(super) struct Parameters {
    pub(super) capacity: u64,
    pub(super) error_rate: f64,
    /// Zero implies a non-scaling filter.
    pub(super) expansion: u32,
    pub(super) is_scaling: bool,
}

impl Parameters {
    /// The defaults of Redis.
    pub(super) const DEFAULT: Self = Self {
        capacity: 100,
        error_rate: 0.01,
        expansion: 2,
        is_scaling: true,
    };

    pub(super) fn build(self, call: &Call<'_>) -> Result<Filter, Error> {
        let error_rate = self.error_rate.min(ERROR_RATE_MAX);
        let is_scaling = self.is_scaling && self.expansion > 0;
        let invalid = "ERR could not create filter";
        let header = Filter::plan(self.capacity, error_rate, self.expansion, is_scaling);
        allocate(
            call,
            &header.map_err(|error| creation_error(error, invalid))?,
            invalid,
        )
    }
}

/// Creates the filter that `header` describes, if the command has room for it.
pub(super) fn allocate(
    call: &Call<'_>,
    header: &Header,
    invalid: &'static str,
) -> Result<Filter, Error> {
    let sizes = header.sub_filters.iter().map(|(shape, _)| shape.bytes());
    let bytes = sizes.fold(0, u64::saturating_add);
    if bytes <= bytes_max(call) {
        call.room().check_growth(0, bytes as usize)?;
    }
    Filter::zeroed(header, bytes_max(call)).map_err(|error| creation_error(error, invalid))
}

/// Returns the reply for a filter that cannot be created. `invalid` is the command's reply for
/// invalid parameters.
fn creation_error(error: BuildError, invalid: &'static str) -> Error {
    Error::new(match error {
        BuildError::TooLarge => "ERR could not create filter: it would exceed 499 MiB",
        BuildError::OutOfMemory => "ERR Insufficient memory to create filter",
        BuildError::Invalid | BuildError::Full => invalid,
    })
}

pub(crate) fn reserve(call: &mut Call<'_>) -> Result<(), Error> {
    let parameters = parse_reserve(call)?;
    let key = call.key()?;
    if call.db.get::<Filter>(key)?.is_some() {
        return Err(Error::new("ERR item exists"));
    }
    let filter = parameters.build(call)?;
    call.db.insert(key, filter)?;
    call.reply.ok();
    Ok(())
}

fn parse_reserve(call: &Call<'_>) -> Result<Parameters, Error> {
    if call.args.len() > 7 {
        return Err(wrong_arity("bf.reserve"));
    }
    let error_rate = parse_double(call.arg(2)).ok_or_else(|| Error::new("ERR bad error rate"))?;
    if !is_error_rate(error_rate) {
        return Err(Error::new(
            "ERR error rate must be in the range (0.000000, 1.000000)",
        ));
    }
    let capacity = call
        .integer(3)
        .map_err(|_| Error::new("ERR bad capacity"))?;
    let capacity = checked_capacity(capacity)
        .ok_or_else(|| Error::new("ERR capacity must be in the range [1, 1073741824]"))?;

    // Redis ignores unknown words, and searches all arguments for the options, including the key.
    // A stricter parser would make a primary and its replica build different filters.
    let find = |word: &[u8]| {
        call.args
            .iter()
            .position(|it| it.eq_ignore_ascii_case(word))
    };
    let is_scaling = find(b"NONSCALING").is_none();
    let expansion = match find(b"EXPANSION") {
        None => Parameters::DEFAULT.expansion,
        Some(index) if index + 1 == call.args.len() => return Err(Error::new("ERR no expansion")),
        Some(index) => {
            let expansion = call.integer(index + 1);
            let expansion = expansion.map_err(|_| Error::new("ERR bad expansion"))?;
            if !is_scaling && expansion != 0 {
                return Err(Error::new("Nonscaling filters cannot expand"));
            }
            checked_expansion(expansion)
                .ok_or_else(|| Error::new("ERR expansion must be in the range [0, 32768]"))?
        }
    };
    Ok(Parameters {
        capacity,
        error_rate,
        expansion,
        is_scaling,
    })
}

/// Parses all of `text` with the syntax of `strtod`. Rejects NaN, overflow and underflow.
pub(super) fn parse_double(text: &[u8]) -> Option<f64> {
    let read = parse_double_prefix(text)?;
    (read.len == text.len() && !read.out_of_range && !read.value.is_nan()).then_some(read.value)
}

pub(super) fn checked_capacity(value: i64) -> Option<u64> {
    let capacity = u64::try_from(value).ok()?;
    (1..=CAPACITY_MAX).contains(&capacity).then_some(capacity)
}

pub(super) fn checked_expansion(value: i64) -> Option<u32> {
    u32::try_from(value).ok().filter(|it| *it <= EXPANSION_MAX)
}
