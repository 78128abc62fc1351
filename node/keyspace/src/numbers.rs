//! Integer parsing for arguments and values.

pub(crate) use shoal_resp::canonical_integer as parse_int;
