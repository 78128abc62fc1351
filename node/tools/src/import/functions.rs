//! The query for the function libraries of a server.

pub(super) use shoal_archive::writer::parse_libraries as parse_list;

/// The command whose reply [`parse_list`] reads.
pub(super) const LIST: [&str; 3] = ["FUNCTION", "LIST", "WITHCODE"];
