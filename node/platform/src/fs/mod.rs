//! File creation with Redis' permissions, atomic replacement, and included files.

mod include;
mod new_file;
mod replace;

#[doc(hidden)]
pub use include::read_included;
pub use new_file::{FILE_MODE, create_to_replace, make_directories};
pub use replace::{lock, replace, replace_secret, sync_directory_of};
