//! Runs JavaScript clients, whose packages are installed outside the repository.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::{require, tool};

/// Returns a command that runs a script from `tests/clients` with Node.js. Requires Node.js and
/// `package`.
pub(crate) fn javascript(script: &str, package: &str) -> Command {
    let mut command = Command::new(tool("node"));
    let home = std::env::var("HOME").unwrap_or_default();
    let root = std::env::var("SHOAL_NODE_MODULES").map_or_else(
        |_| PathBuf::from(home).join(".cache/shoal-node-modules"),
        PathBuf::from,
    );
    let modules = root.join("node_modules");
    require(&format!("Node.js with {package}"), || {
        let remedy = format!(
            "install it with `npm install --prefix {} {package}`",
            root.display()
        );
        modules.join(package).is_dir().then_some(()).ok_or(remedy)
    });
    let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients");
    command.env("NODE_PATH", modules).arg(scripts.join(script));
    command
}

/// Like [`javascript`], for a script whose first argument is the path of Chromium.
pub(crate) fn browser_script(script: &str) -> Command {
    let mut command = javascript(script, "playwright-core");
    command.arg(tool("chromium"));
    command
}
