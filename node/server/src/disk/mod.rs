//! Files: those that the data plane asks for, each lane on a thread of its own, and nodes.conf.

mod lanes;
mod nodes_file;
mod open_files;

pub(crate) use lanes::Lanes;
pub(crate) use nodes_file::NodesFile;
