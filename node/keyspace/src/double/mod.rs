//! Parsing and formatting of doubles, compatible with Redis' use of `strtod` and `printf`. Doubles
//! in replies are formatted by `shoal_resp`.

mod print;
mod read;

pub(crate) use print::{four_places, plain};
pub(crate) use read::{parse, parse_limit, parse_weight};
