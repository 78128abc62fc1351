//! The Lua `struct` library, which packs and unpacks C binary layouts.

use mlua::{Lua, Result, Table};
use smallvec::SmallVec;

use super::arguments::{
    self, bad_argument, check_growth, fail, integer_or, return_encoded, return_number, string,
    to_number, to_string, wrong_type,
};
use crate::engine::return_value::truncate_to_i64;
use crate::engine::stack::{Failure, Item, Outcome, Stack, library_function};

/// Maximum size of an integer in a format string, in bytes.
const INTEGER_MAX: usize = 32;
/// The alignment in bytes that the format option `!` selects when no number follows it.
const ALIGN_DEFAULT: usize = 8;

pub(super) fn library(lua: &Lua) -> Result<Table> {
    let table = lua.create_table()?;
    table.set(
        "pack",
        library_function(lua, |args| return_encoded(args, pack))?,
    )?;
    table.set("unpack", library_function(lua, unpack)?)?;
    table.set("size", library_function(lua, size)?)?;
    Ok(table)
}

/// The unparsed rest of a format string, and the current byte order and alignment.
struct Format<'a> {
    text: &'a [u8],
    big_endian: bool,
    align: usize,
}

impl<'a> Format<'a> {
    fn new(text: &'a [u8]) -> Self {
        Self {
            text,
            big_endian: false,
            align: 1,
        }
    }

    /// Returns the next format option and the size of its value in bytes.
    #[inline(always)]
    fn next(&mut self) -> Outcome<Option<(u8, usize)>> {
        // As in C, a NUL byte ends the format.
        let &[option @ 1..=255, ref rest @ ..] = self.text else {
            return Ok(None);
        };
        self.text = rest;
        let size = match option {
            b'B' | b'b' | b'x' => 1,
            b'H' | b'h' => 2,
            b'f' => 4,
            b'L' | b'l' | b'T' | b'd' => 8,
            b'c' => self.number(1)?,
            b'i' | b'I' => {
                let size = self.number(4)?;
                if size > INTEGER_MAX {
                    let text =
                        format!("integral size {size} is larger than limit of {INTEGER_MAX}");
                    return Err(fail(&text));
                }
                size
            }
            _ => 0,
        };
        Ok(Some((option, size)))
    }

    #[inline(always)]
    fn number(&mut self, default: usize) -> Outcome<usize> {
        let mut number = None;
        while let [digit @ b'0'..=b'9', rest @ ..] = self.text {
            let longer = number.unwrap_or(0) * 10 + u64::from(digit - b'0');
            if i32::try_from(longer).is_err() {
                return Err(fail("integral size overflow"));
            }
            (number, self.text) = (Some(longer), rest);
        }
        Ok(number.map_or(default, |number| number as usize))
    }

    /// Returns the number of padding bytes needed to align a value at offset `at`.
    fn padding(&self, at: usize, option: u8, size: usize) -> usize {
        if self.align == 1 || size == 0 || option == b'c' {
            return 0;
        }
        let unit = size.min(self.align);
        unit.wrapping_sub(at & (unit - 1)) & (unit - 1)
    }

    /// Applies an option that has no value: byte order, alignment or a space.
    #[inline(always)]
    fn control(&mut self, option: u8) -> Outcome {
        match option {
            b' ' => {}
            b'>' => self.big_endian = true,
            b'<' => self.big_endian = false,
            b'!' => {
                let align = self.number(ALIGN_DEFAULT)?;
                if !align.is_power_of_two() {
                    let text = format!("alignment {align} is not a power of 2");
                    return Err(fail(&text));
                }
                self.align = align;
            }
            _ => {
                let text = format!("invalid format option '{}'", char::from(option));
                return Err(bad_argument(1, &text));
            }
        }
        Ok(())
    }

    #[inline(always)]
    fn ordered<const N: usize>(&self, mut big_endian: [u8; N]) -> [u8; N] {
        if !self.big_endian {
            big_endian.reverse();
        }
        big_endian
    }
}

fn pack(args: &mut Stack) -> Outcome<Vec<u8>> {
    let text = string(args, 0)?;
    // If the script passed too few values, the error message ends in "got nil" instead of "got no
    // value".
    let value = |index| args.get(index).unwrap_or(Item::Nil);
    let wrong = |index, wanted| wrong_type(index, wanted, Some(value(index)));
    let number = |index| match value(index) {
        Item::Number(number) => Ok(number),
        _ => arguments::number(args, index).map_err(|_| wrong(index, "number")),
    };
    let mut format = Format::new(&text);
    let mut out = Vec::with_capacity(64);
    let mut arg = 1;
    while let Some((option, size)) = format.next()? {
        let padding = format.padding(out.len(), option, size);
        out.resize(out.len() + padding, 0);
        match option {
            b'b' | b'B' | b'h' | b'H' | b'l' | b'L' | b'T' | b'i' | b'I' => {
                push_integer(&mut out, number(arg)?, size, format.big_endian);
                arg += 1;
            }
            b'x' => out.push(0),
            b'f' => {
                let value = number(arg)? as f32;
                out.extend_from_slice(&format.ordered(value.to_be_bytes()));
                arg += 1;
            }
            b'd' => {
                let value = number(arg)?;
                out.extend_from_slice(&format.ordered(value.to_be_bytes()));
                arg += 1;
            }
            b'c' | b's' => {
                let text = to_string(value(arg)).ok_or_else(|| wrong(arg, "string"))?;
                arg += 1;
                let size = if size == 0 { text.len() } else { size };
                let Some(part) = text.get(..size) else {
                    return Err(bad_argument(arg + 1, "string too short"));
                };
                out.extend_from_slice(part);
                if option == b's' {
                    out.push(0);
                }
            }
            other => format.control(other)?,
        }
    }
    Ok(out)
}

fn push_integer(out: &mut Vec<u8>, number: f64, size: usize, big_endian: bool) {
    // Out-of-range numbers convert as they do in Redis on x86-64.
    let value = if number < 0.0 || number.is_nan() {
        truncate_to_i64(number).cast_unsigned()
    } else if number < 18_446_744_073_709_551_616.0 {
        number as u64
    } else {
        0
    };
    let start = out.len();
    out.extend_from_slice(&value.to_le_bytes());
    out.resize(start + size, 0);
    if big_endian && let Some(written) = out.get_mut(start..) {
        written.reverse();
    }
}

fn read_integer(bytes: &[u8], big_endian: bool, signed: bool) -> f64 {
    let push = |value: u64, byte: &u8| value << 8 | u64::from(*byte);
    let value = if big_endian {
        bytes.iter().fold(0, push)
    } else {
        bytes.iter().rev().fold(0, push)
    };
    if !signed {
        return value as f64;
    }
    let unused = 64u32.saturating_sub(8 * bytes.len() as u32);
    let widened = value.checked_shl(unused).unwrap_or(0).cast_signed();
    (widened.checked_shr(unused).unwrap_or(0)) as f64
}

fn unpack(args: &mut Stack) -> Outcome {
    // Both strings are copied, because the results replace them on the stack.
    let mut both = SmallVec::<u8, 128>::from(&*string(args, 0)?);
    let text_len = both.len();
    both.extend(&*string(args, 1)?);
    let (text, data) = both.split_at(text_len);
    let mut format = Format::new(text);
    let first = integer_or(args, 2, 1)?;
    if first == 0 {
        return Err(bad_argument(3, "offset must be 1 or greater"));
    }
    let too_short = || bad_argument(2, "data string too short");
    let mut at = usize::try_from(first).map_err(|_| too_short())? - 1;
    let results = args;
    results.clear();
    while let Some((option, mut size)) = format.next()? {
        check_growth(0)?;
        if !results.has_room(2) {
            return Err(Failure::Plain("stack overflow"));
        }
        at = at.saturating_add(format.padding(at, option, size));
        let range = |size: usize| data.get(at..at.checked_add(size)?);
        let mut bytes = range(size).ok_or_else(too_short)?;
        match option {
            b'b' | b'B' | b'h' | b'H' | b'l' | b'L' | b'T' | b'i' | b'I' => {
                let signed = option.is_ascii_lowercase();
                results.push_number(read_integer(bytes, format.big_endian, signed));
            }
            b'x' => {}
            b'f' => {
                let bytes = format.ordered(bytes.first_chunk().copied().unwrap_or_default());
                results.push_number(f32::from_be_bytes(bytes).into());
            }
            b'd' => {
                let bytes = format.ordered(bytes.first_chunk().copied().unwrap_or_default());
                results.push_number(f64::from_be_bytes(bytes));
            }
            b'c' => {
                if size == 0 {
                    let previous = results.items().next_back().and_then(to_number);
                    let Some(previous) = previous else {
                        return Err(fail("format 'c0' needs a previous size"));
                    };
                    results.pop();
                    size = usize::try_from(truncate_to_i64(previous)).unwrap_or(usize::MAX);
                    bytes = range(size).ok_or_else(too_short)?;
                }
                results.push_text(bytes);
            }
            b's' => {
                let rest = data.get(at..).unwrap_or_default();
                let Some(end) = memchr::memchr(0, rest) else {
                    return Err(fail("unfinished string in data"));
                };
                let text = rest.get(..end).unwrap_or_default();
                results.push_text(text);
                size = end + 1;
            }
            other => format.control(other)?,
        }
        at += size;
    }
    results.push_number((at + 1) as f64);
    Ok(())
}

fn size(args: &mut Stack) -> Outcome {
    let text = string(args, 0)?;
    let mut format = Format::new(&text);
    let mut at = 0usize;
    while let Some((option, size)) = format.next()? {
        at = at.saturating_add(format.padding(at, option, size));
        match option {
            b's' => return Err(bad_argument(1, "option 's' has no fixed size")),
            b'c' if size == 0 => {
                return Err(bad_argument(1, "option 'c0' has no fixed size"));
            }
            other if !other.is_ascii_alphanumeric() => format.control(other)?,
            _ => {}
        }
        at = at.saturating_add(size);
    }
    return_number(args, i64::try_from(at).unwrap_or(i64::MAX) as f64)
}
