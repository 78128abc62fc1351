//! Runs JavaScript clients, whose packages are installed outside the repository.

use std::path::Path;
use std::process::Command;

use shoal_testkit::node_modules;

use super::{require, tool};

/// Returns a command that runs a script from `tests/clients` with Node.js. Requires Node.js and
/// `package`.
pub(crate) fn javascript(script: &str, package: &str) -> Command {
    let mut command = Command::new(tool("node"));
    let modules = node_modules();
    require(&format!("Node.js with {package}"), || {
        let remedy = format!(
            "install it with `npm install --prefix {} {package}`",
            modules.parent().unwrap_or(&modules).display()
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
