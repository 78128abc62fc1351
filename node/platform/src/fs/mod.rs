//! File creation with Redis' permissions, and atomic replacement.

mod new_file;
mod replace;

pub use new_file::{FILE_MODE, create_to_replace, make_directories};
pub use replace::{lock, replace, replace_secret, sync_directory_of};
