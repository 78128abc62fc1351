//! A node with the command line of redis-server, and with the `SERIES.*` commands.

use std::os::unix::ffi::OsStringExt;
use std::process::ExitCode;

use shoal_server::{Extensions, main_with_extensions};

fn main() -> ExitCode {
    let args = Vec::from_iter(std::env::args_os().skip(1).map(OsStringExt::into_vec));
    let extensions = Extensions::new([&series::SERIES]).expect("the names are unique");
    main_with_extensions(&args, Default::default(), extensions)
}
