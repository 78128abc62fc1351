//! File I/O: the data plane's disk threads, and nodes.conf.

mod lanes;
mod nodes_file;
mod open_files;

pub(crate) use lanes::Lanes;
pub(crate) use nodes_file::NodesFile;
