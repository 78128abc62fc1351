//! Runs Shoal with C library calls that fail or hang, by preloading `faults.c`.

use std::path::Path;
use std::process::Command;

use super::{Server, shoal};

/// Starts a server with `fault` injected, without waiting for it. `args` come last, so they
/// override the default options.
pub(crate) fn start_with(fault: &str, args: &[&str]) -> Server {
    let library = build(fault);
    let line = format!(
        "LD_PRELOAD='{library}' exec '{}' \"$@\" {}",
        shoal().display(),
        args.join(" ")
    );
    Server::start_without_waiting(Path::new("/bin/sh"), &["-c", &line, "sh"])
}

fn build(fault: &str) -> String {
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/node/harness/faults.c");
    let library = format!("{}/{fault}.so", env!("CARGO_TARGET_TMPDIR"));
    // Build under a temporary name, because several tests may build the library at once.
    let temporary = format!("{library}.{}", std::process::id());
    let built = Command::new("cc")
        .args(["-shared", "-fPIC", "-D", fault, "-o", &temporary, source])
        .args(["-ldl"])
        .status()
        .unwrap();
    assert!(built.success());
    std::fs::rename(temporary, &library).unwrap();
    library
}
