//! The MessagePack encoder.

use crate::engine::libs::arguments::exact_integer;
use crate::engine::memory::is_oversized;
use crate::engine::stack::{Failure, Item, Outcome, Stack};

/// Nesting depth beyond which tables are encoded as nil, so that cyclic tables terminate.
const DEPTH_MAX: usize = 16;

/// Encodes all values on the stack.
pub(super) fn pack(stack: &mut Stack) -> Outcome<Vec<u8>> {
    let mut out = Vec::with_capacity(128);
    for position in 0..stack.len() {
        match stack.get(position) {
            _ if is_oversized(out.len()) => return Err(Failure::NO_MEMORY),
            Some(Item::Table) => {
                // Each level of nesting holds a key, a value and a copy of the key.
                if !stack.has_room(3 * DEPTH_MAX as u8 + 1) {
                    return Err(Failure::Plain("stack overflow"));
                }
                stack.push_copy(position);
                push_last(&mut out, stack, 0)?;
                stack.pop();
            }
            item => push_scalar(&mut out, item.unwrap_or(Item::Nil)),
        }
    }
    Ok(out)
}

/// Encodes the value on top of the stack.
fn push_last(out: &mut Vec<u8>, stack: &mut Stack, depth: usize) -> Outcome {
    match stack.last() {
        _ if is_oversized(out.len()) => Err(Failure::NO_MEMORY),
        Item::Table if depth < DEPTH_MAX => push_table(out, stack, depth),
        item => {
            push_scalar(out, item);
            Ok(())
        }
    }
}

#[inline(always)]
fn push_scalar(out: &mut Vec<u8>, item: Item<'_>) {
    match item {
        Item::Text(text) => push_string(out, text),
        Item::Boolean(false) => out.push(0xc2),
        Item::Boolean(true) => out.push(0xc3),
        // Adding zero changes -0 to 0, which Redis encodes as an integer.
        Item::Number(number) => match exact_integer(number + 0.0) {
            Some(integer) => push_integer(out, integer),
            None => push_float(out, number),
        },
        _ => out.push(0xc0),
    }
}

fn push_table(out: &mut Vec<u8>, stack: &mut Stack, depth: usize) -> Outcome {
    let Shape { count, is_array } = shape(stack)?;
    if is_array {
        push_header(out, count, [0x90, 0xdc, 0xdd]);
        for index in 1..=count as i32 {
            stack.push_element(index);
            push_last(out, stack, depth + 1)?;
            stack.pop();
        }
        return Ok(());
    }
    push_header(out, count, [0x80, 0xde, 0xdf]);
    stack.for_each_pair(|key, stack| {
        if key == Item::Table {
            stack.push_key();
            push_last(out, stack, depth + 1)?;
            stack.pop();
        } else {
            push_scalar(out, key);
        }
        push_last(out, stack, depth + 1)?;
        Ok(true)
    })
}

struct Shape {
    count: usize,
    is_array: bool,
}

/// Returns the number of entries in the table on top of the stack, and whether the table is an
/// array. A table with `n` entries is an array if its keys are exactly 1 to `n`.
fn shape(stack: &mut Stack) -> Outcome<Shape> {
    let (mut count, mut max, mut is_array) = (0usize, 0, true);
    stack.for_each_pair(|key, _| {
        count += 1;
        match key {
            Item::Number(key) if key >= 1.0 && f64::from(key as i32) == key => {
                max = max.max(key as usize);
            }
            _ => is_array = false,
        }
        Ok(true)
    })?;
    let is_array = is_array && max == count;
    Ok(Shape { count, is_array })
}

/// Writes an array or map header. Counts up to 15 fit in the type byte; others take 2 or 4 bytes.
fn push_header(out: &mut Vec<u8>, count: usize, [fixed, short, long]: [u8; 3]) {
    if let Ok(small @ 0..=15) = u8::try_from(count) {
        out.push(fixed | small);
    } else if let Ok(count) = u16::try_from(count) {
        out.push(short);
        out.extend_from_slice(&count.to_be_bytes());
    } else {
        out.push(long);
        out.extend_from_slice(&(count as u32).to_be_bytes());
    }
}

fn push_string(out: &mut Vec<u8>, text: &[u8]) {
    match text.len() {
        len @ 0..32 => out.push(0xa0 | len as u8),
        len @ 32..=0xff => out.extend_from_slice(&[0xd9, len as u8]),
        len @ 0x100..=0xffff => {
            out.push(0xda);
            out.extend_from_slice(&(len as u16).to_be_bytes());
        }
        len => {
            out.push(0xdb);
            out.extend_from_slice(&(len as u32).to_be_bytes());
        }
    }
    out.extend_from_slice(text);
}

fn push_float(out: &mut Vec<u8>, number: f64) {
    let short = number as f32;
    if f64::from(short) == number {
        out.push(0xca);
        out.extend_from_slice(&short.to_be_bytes());
    } else {
        out.push(0xcb);
        out.extend_from_slice(&number.to_be_bytes());
    }
}

fn push_integer(out: &mut Vec<u8>, number: i64) {
    match number {
        -32..=127 => out.push(number as u8),
        128..=0xff => out.extend_from_slice(&[0xcc, number as u8]),
        0x100..=0xffff => {
            out.push(0xcd);
            out.extend_from_slice(&(number as u16).to_be_bytes());
        }
        0x1_0000..=0xffff_ffff => {
            out.push(0xce);
            out.extend_from_slice(&(number as u32).to_be_bytes());
        }
        0x1_0000_0000.. => {
            out.push(0xcf);
            out.extend_from_slice(&number.to_be_bytes());
        }
        -128..=-33 => out.extend_from_slice(&[0xd0, number as u8]),
        -32768..=-129 => {
            out.push(0xd1);
            out.extend_from_slice(&(number as i16).to_be_bytes());
        }
        -2_147_483_648..=-32769 => {
            out.push(0xd2);
            out.extend_from_slice(&(number as i32).to_be_bytes());
        }
        _ => {
            out.push(0xd3);
            out.extend_from_slice(&number.to_be_bytes());
        }
    }
}
