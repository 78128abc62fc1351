//! JSON text.
//!
//! *Canonical text* is the form in which Redis prints a value: without whitespace or duplicate
//! names, with the shortest escapes, and with one spelling for each number. [`parse`] converts
//! input to canonical text. All other code relies on that form, and validates nothing.

pub(crate) mod bson;
pub(crate) mod float_array;
pub(crate) mod indent;
pub(crate) mod number;
mod parse;
pub(crate) mod scan;
pub(crate) mod string;

use shoal_keyspace::extension::Error;

use number::Number;
pub(crate) use parse::{Canonical, parse};

/// Appends a container with the given brackets, calling `write` for each item.
pub(crate) fn write_container<T>(
    [opener, closer]: [u8; 2],
    items: impl IntoIterator<Item = T>,
    out: &mut Vec<u8>,
    mut write: impl FnMut(T, &mut Vec<u8>) -> Result<(), Error>,
) -> Result<(), Error> {
    out.push(opener);
    for (position, item) in items.into_iter().enumerate() {
        if position > 0 {
            out.push(b',');
        }
        write(item, out)?;
    }
    out.push(closer);
    Ok(())
}

/// Appends a float from a binary format. JSON has no NaN or infinity, so those become `null`.
pub(crate) fn write_float(float: f64, out: &mut Vec<u8>) {
    if float.is_finite() {
        Number::Float(float).write(out);
    } else {
        out.extend(b"null");
    }
}
