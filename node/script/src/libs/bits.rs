//! `bit`: operations on 32-bit integers.

use mlua::{Lua, MultiValue, Result, Table};

use super::arguments::number;

use crate::memory::function;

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
    table.set("tohex", function(lua, |lua, args| to_hex(lua, &args))?)?;
    Ok(table)
}

fn add_unary(lua: &Lua, table: &Table, name: &str, operate: fn(u32) -> u32) -> Result<()> {
    let function = function(lua, move |lua, args: MultiValue| {
        Ok(to_lua_number(operate(bits(lua, &args, 0)?)))
    })?;
    table.set(name, function)
}

fn add_variadic(lua: &Lua, table: &Table, name: &str, operate: fn(u32, u32) -> u32) -> Result<()> {
    let function = function(lua, move |lua, args: MultiValue| {
        let mut result = bits(lua, &args, 0)?;
        for index in 1..args.len() {
            result = operate(result, bits(lua, &args, index)?);
        }
        Ok(to_lua_number(result))
    })?;
    table.set(name, function)
}

fn add_shift(lua: &Lua, table: &Table, name: &str, operate: fn(u32, u32) -> u32) -> Result<()> {
    let function = function(lua, move |lua, args: MultiValue| {
        let (value, by) = (bits(lua, &args, 0)?, bits(lua, &args, 1)?);
        Ok(to_lua_number(operate(value, by & 31)))
    })?;
    table.set(name, function)
}

/// Implements `bit.tohex`. A negative digit count selects uppercase.
fn to_hex(lua: &Lua, args: &MultiValue) -> Result<String> {
    let value = bits(lua, args, 0)?;
    let digits = match args.len() {
        0 | 1 => 8,
        _ => bits(lua, args, 1)?.cast_signed(),
    };
    let count = digits.unsigned_abs().min(8) as usize;
    let text = if digits < 0 {
        format!("{value:08X}")
    } else {
        format!("{value:08x}")
    };
    Ok(text.get(8 - count..).unwrap_or_default().to_owned())
}

/// Returns the argument at `index`, rounded to an integer modulo 2^32.
fn bits(lua: &Lua, args: &MultiValue, index: usize) -> Result<u32> {
    // Adding 2^52 + 2^51 moves the rounded integer into the low bits of the mantissa.
    const SHIFTER: f64 = 6_755_399_441_055_744.0;
    let number = number(lua, args, index)?;
    Ok((number + SHIFTER).to_bits() as u32)
}

fn to_lua_number(bits: u32) -> f64 {
    f64::from(bits.cast_signed())
}
