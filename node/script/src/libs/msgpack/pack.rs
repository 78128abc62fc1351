//! The MessagePack encoder.

use mlua::{Result, Table, Value};

/// Nesting depth beyond which tables are encoded as nil, so that cyclic tables terminate.
const DEPTH_MAX: usize = 16;

pub(super) fn pack(out: &mut Vec<u8>, value: &Value) -> Result<()> {
    push(out, value, 0)
}

fn push(out: &mut Vec<u8>, value: &Value, depth: usize) -> Result<()> {
    match value {
        Value::String(text) => push_string(out, &text.as_bytes()),
        Value::Boolean(false) => out.push(0xc2),
        Value::Boolean(true) => out.push(0xc3),
        Value::Integer(number) => push_integer(out, *number),
        // mlua passes -0.0 as a float, but Redis encodes it as the integer 0.
        Value::Number(0.0) => push_integer(out, 0),
        Value::Number(number) => push_float(out, *number),
        Value::Table(table) if depth < DEPTH_MAX => push_table(out, table, depth)?,
        _ => out.push(0xc0),
    }
    Ok(())
}

fn push_table(out: &mut Vec<u8>, table: &Table, depth: usize) -> Result<()> {
    let Shape { count, is_array } = shape(table)?;
    if is_array {
        push_header(out, count, [0x90, 0xdc, 0xdd]);
        for index in 1..=count {
            push(out, &table.get(index)?, depth + 1)?;
        }
        return Ok(());
    }
    push_header(out, count, [0x80, 0xde, 0xdf]);
    for pair in table.pairs::<Value, Value>() {
        let (key, value) = pair?;
        push(out, &key, depth + 1)?;
        push(out, &value, depth + 1)?;
    }
    Ok(())
}

struct Shape {
    count: usize,
    is_array: bool,
}

/// Returns the number of entries in a table, and whether the table is an array. A table with `n`
/// entries is an array if its keys are exactly 1 to `n`.
fn shape(table: &Table) -> Result<Shape> {
    let (mut count, mut max, mut is_array) = (0usize, 0i64, true);
    for pair in table.pairs::<Value, Value>() {
        let (key, _) = pair?;
        count += 1;
        match key {
            Value::Integer(index @ 1..) if index <= i64::from(i32::MAX) => max = max.max(index),
            _ => is_array = false,
        }
    }
    let is_array = is_array && usize::try_from(max) == Ok(count);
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
