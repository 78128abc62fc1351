//! File creation with private permissions, atomic replacement, and included files.

mod include;
mod new_file;
mod replace;

#[doc(hidden)]
pub use include::read_included;
pub use new_file::{FILE_MODE, PUBLIC_FILE_MODE, create, make_directories, make_private};
pub use replace::{
    lock, replace, replace_public, replace_secret, sync_directory_of, truncate, unshare,
};
