//! Bitmap commands. Bit 0 is the most significant bit of a string's first byte.

mod bitop;
mod count;
mod field;
mod field_ops;
mod position;
mod range;
mod single;
mod words;

pub(crate) use bitop::bitop;
pub(crate) use count::bitcount;
pub(crate) use field::{bitfield, bitfield_ro};
pub(crate) use position::bitpos;
pub(crate) use single::{getbit, setbit};

use crate::ctx::Ctx;
use crate::error_reply::ErrorReply;
use crate::numbers::parse_int;

/// Parses a bit offset argument.
///
/// `width` is the field width in bits for BITFIELD, and `None` for other commands. With a width,
/// the argument may also be `#N`, which means the offset `N * width`.
fn bit_offset(ctx: &Ctx<'_>, text: &[u8], width: Option<u32>) -> Result<u64, ErrorReply> {
    let offset = match (text, width) {
        ([b'#', number @ ..], Some(width)) => {
            parse_int(number).and_then(|number| number.checked_mul(width.into()))
        }
        _ => parse_int(text),
    };
    let offset = offset.and_then(|offset| u64::try_from(offset).ok());
    offset
        .filter(|offset| offset / 8 < ctx.string_len_max() as u64)
        .ok_or(ErrorReply::Text(
            "ERR bit offset is not an integer or out of range",
        ))
}
