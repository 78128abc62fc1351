//! `bit`: operations on 32-bit integers.

use mlua::{Lua, Result, Table};

use super::arguments::{number, return_number, return_text};
use crate::engine::stack::{Outcome, Stack, library_function};

pub(super) fn library(lua: &Lua) -> Result<Table> {
    let table = lua.create_table()?;
    add_unary(lua, &table, "tobit", |bits| bits)?;
    add_unary(lua, &table, "bnot", |bits| !bits)?;
    add_unary(lua, &table, "bswap", u32::swap_bytes)?;
    add_variadic(lua, &table, "band", |a, b| a & b)?;
    add_variadic(lua, &table, "bor", |a, b| a | b)?;
    add_variadic(lua, &table, "bxor", |a, b| a ^ b)?;
    add_shift(lua, &table, "lshift", |bits, by| bits << by)?;
    add_shift(lua, &table, "rshift", |bits, by| bits >> by)?;
    add_shift(lua, &table, "arshift", |bits, by| {
        (bits.cast_signed() >> by).cast_unsigned()
    })?;
    add_shift(lua, &table, "rol", u32::rotate_left)?;
    add_shift(lua, &table, "ror", u32::rotate_right)?;
    table.set("tohex", library_function(lua, to_hex)?)?;
    Ok(table)
}

fn add_unary(
    lua: &Lua,
    table: &Table,
    name: &str,
    operate: impl Fn(u32) -> u32 + 'static,
) -> Result<()> {
    let function = library_function(lua, move |args| {
        let result = operate(bits(args, 0)?);
        return_bits(args, result)
    })?;
    table.set(name, function)
}

fn add_variadic(
    lua: &Lua,
    table: &Table,
    name: &str,
    operate: impl Fn(u32, u32) -> u32 + 'static,
) -> Result<()> {
    let function = library_function(lua, move |args| {
        let mut result = bits(args, 0)?;
        for index in 1..args.len() {
            result = operate(result, bits(args, index)?);
        }
        return_bits(args, result)
    })?;
    table.set(name, function)
}

fn add_shift(
    lua: &Lua,
    table: &Table,
    name: &str,
    operate: impl Fn(u32, u32) -> u32 + 'static,
) -> Result<()> {
    let function = library_function(lua, move |args| {
        let (value, by) = (bits(args, 0)?, bits(args, 1)?);
        return_bits(args, operate(value, by & 31))
    })?;
    table.set(name, function)
}

/// Implements `bit.tohex`. A negative digit count selects uppercase.
fn to_hex(args: &mut Stack) -> Outcome {
    let value = bits(args, 0)?;
    let digits = match args.len() {
        0 | 1 => 8,
        _ => bits(args, 1)?.cast_signed(),
    };
    let count = digits.unsigned_abs().min(8) as usize;
    let text = if digits < 0 {
        format!("{value:08X}")
    } else {
        format!("{value:08x}")
    };
    return_text(args, &text.as_bytes()[8 - count..])
}

/// Returns the argument at `index`, rounded to an integer modulo 2^32.
#[inline(always)]
fn bits(args: &Stack, index: usize) -> Outcome<u32> {
    // Adding 2^52 + 2^51 moves the rounded integer into the low bits of the mantissa.
    const SHIFTER: f64 = 6_755_399_441_055_744.0;
    let number = number(args, index)?;
    Ok((number + SHIFTER).to_bits() as u32)
}

#[inline(always)]
fn return_bits(stack: &mut Stack, bits: u32) -> Outcome {
    return_number(stack, bits.cast_signed().into())
}
