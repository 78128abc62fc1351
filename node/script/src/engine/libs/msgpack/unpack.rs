//! The MessagePack decoder.

use crate::engine::libs::arguments::{check_growth, fail};
use crate::engine::stack::{Failure, Item, Outcome, Stack};

/// Maximum nesting depth, which bounds the recursion of the decoder.
const DEPTH_MAX: usize = 1_000;

pub(super) struct Cursor<'a> {
    stack: &'a mut Stack,
    rest: &'a [u8],
    depth: usize,
}

impl<'a> Cursor<'a> {
    pub(super) const fn new(stack: &'a mut Stack, input: &'a [u8]) -> Self {
        Self {
            stack,
            rest: input,
            depth: 0,
        }
    }

    /// Returns the number of bytes that are not decoded yet.
    pub(super) const fn left(&self) -> usize {
        self.rest.len()
    }

    /// Pushes the next value onto the stack, and leaves room for one more.
    pub(super) fn value(&mut self) -> Outcome {
        check_growth(0)?;
        if !self.stack.has_room(2) {
            return Err(stack_overflow());
        }
        let [kind] = self.take()?;
        match kind {
            0x80..=0x8f => return self.map(usize::from(kind & 15)),
            0x90..=0x9f => return self.array(usize::from(kind & 15)),
            0xa0..=0xbf => return self.string(usize::from(kind & 31)),
            0xc0 => self.stack.push_nil(),
            0xc2 | 0xc3 => self.stack.push_boolean(kind == 0xc3),
            0xd9..=0xdf => {
                let len = match kind {
                    0xd9 => u8::from_be_bytes(self.take()?).into(),
                    0xda | 0xdc | 0xde => u16::from_be_bytes(self.take()?).into(),
                    _ => u32::from_be_bytes(self.take()?) as usize,
                };
                return match kind {
                    0xd9..=0xdb => self.string(len),
                    0xdc | 0xdd => self.array(len),
                    _ => self.map(len),
                };
            }
            _ => {
                let number = self.number(kind)?;
                self.stack.push_number(number);
            }
        }
        Ok(())
    }

    fn number(&mut self, kind: u8) -> Outcome<f64> {
        Ok(match kind {
            0x00..=0x7f | 0xe0..=0xff => kind.cast_signed().into(),
            0xca => f32::from_be_bytes(self.take()?).into(),
            0xcb => f64::from_be_bytes(self.take()?),
            0xcc => u8::from_be_bytes(self.take()?).into(),
            0xcd => u16::from_be_bytes(self.take()?).into(),
            0xce => u32::from_be_bytes(self.take()?).into(),
            0xd0 => i8::from_be_bytes(self.take()?).into(),
            0xd1 => i16::from_be_bytes(self.take()?).into(),
            0xd2 => i32::from_be_bytes(self.take()?).into(),
            // Like Redis, read a uint64 (0xcf) as signed, so values of 2^63 or more become
            // negative.
            0xcf | 0xd3 => i64::from_be_bytes(self.take()?) as f64,
            _ => return Err(fail("Bad data format in input.")),
        })
    }

    fn take<const N: usize>(&mut self) -> Outcome<[u8; N]> {
        let (taken, rest) = self.rest.split_first_chunk().ok_or_else(missing)?;
        self.rest = rest;
        Ok(*taken)
    }

    fn string(&mut self, len: usize) -> Outcome {
        let text = self.rest.split_off(..len).ok_or_else(missing)?;
        self.stack.push_text(text);
        Ok(())
    }

    fn array(&mut self, len: usize) -> Outcome {
        self.begin_table(array_capacity(self.rest, len), 0)?;
        for index in 1..=len {
            check_growth(index)?;
            self.value()?;
            self.stack.set_element(index);
        }
        self.depth -= 1;
        Ok(())
    }

    fn map(&mut self, len: usize) -> Outcome {
        let has_field = len > 0 && matches!(self.rest, [0xa0..=0xbf, ..]);
        self.begin_table(0, has_field.into())?;
        for count in 1..=len {
            check_growth(count)?;
            self.value()?;
            let error = match self.stack.last() {
                Item::Nil => Some("table index is nil"),
                Item::Number(key) if key.is_nan() => Some("table index is NaN"),
                _ => None,
            };
            self.value()?;
            if let Some(text) = error {
                return Err(Failure::Plain(text));
            }
            self.stack.set_pair();
        }
        self.depth -= 1;
        Ok(())
    }

    /// Pushes an empty table. Its capacity must be one that it would also reach by growing, because
    /// scripts can observe the layout of a table through `pairs` and `#`.
    fn begin_table(&mut self, elements: usize, fields: u8) -> Outcome {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(stack_overflow());
        }
        self.stack.push_table(elements, fields);
        Ok(())
    }
}

/// Returns the capacity for the short strings and small integers with which an array starts.
fn array_capacity(mut input: &[u8], len: usize) -> usize {
    let mut skip = || match *input.first()? {
        0x00..=0x7f => input.split_off(..1),
        kind @ 0xa0..=0xbf => input.split_off(..=usize::from(kind & 31)),
        _ => None,
    };
    let counts = (1..=len.min(64)).take_while(|_| skip().is_some());
    counts.last().map_or(0, usize::next_power_of_two)
}

fn stack_overflow() -> Failure {
    fail("stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)")
}

fn missing() -> Failure {
    fail("Missing bytes in input.")
}
