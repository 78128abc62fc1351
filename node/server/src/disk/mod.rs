//! File I/O: the data plane's disk threads, and nodes.conf.

mod lanes;
mod leftovers;
mod nodes_file;
mod open_files;
mod permissions;
mod reserve;
mod spares;

pub(crate) use lanes::Lanes;
pub(crate) use leftovers::remove_leftovers;
pub(crate) use nodes_file::NodesFile;
pub(crate) use permissions::restrict_permissions;
pub(crate) use reserve::Reserve;
