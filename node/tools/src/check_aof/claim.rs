//! The incarnation file, with which a node claims that its AOF has every acknowledged write.
//!
//! A node that has crashed cannot detect that the end of its AOF was cut off. The file must
//! therefore be removed before a truncation.

use std::fs;
use std::io;
use std::path::{self, Path, PathBuf};

use shoal_platform::error_text;
use shoal_platform::fs::sync_directory_of;

use crate::terminal::print;

/// Durably removes the incarnation file of the node that owns the AOF file `aof`. Only prints an
/// instruction if that node cannot be identified.
pub(super) fn remove(aof: &Path) -> io::Result<()> {
    const ADVICE: &str = "Before you start the node of this AOF, delete its *.incarnation file, if \
        it has one. The node would otherwise claim to have every write";
    match find(aof).as_deref() {
        Ok([]) => {}
        Ok([claim]) => {
            let name = claim.display();
            let removed = fs::remove_file(claim).and_then(|()| sync_directory_of(claim));
            removed.map_err(|error| {
                io::Error::other(format!("cannot remove {name}: {}", error_text(&error)))
            })?;
            print(&format!(
                "Removed {name}, so that this node does not claim to have every write"
            ));
        }
        Ok(claims) => {
            let names = Vec::from_iter(claims.iter().map(|it| it.display().to_string()));
            print(&format!(
                "Several nodes share a directory: {}. {ADVICE}",
                names.join(", ")
            ));
        }
        Err(error) => {
            print(&format!(
                "Cannot list the node's directory: {}. {ADVICE}",
                error_text(error)
            ));
        }
    }
    Ok(())
}

/// Returns the incarnation files that lie beside their nodes.conf in the node's `dir`.
fn find(aof: &Path) -> io::Result<Vec<PathBuf>> {
    // Links are not resolved, because `appendonlydir` can be a link to another disk.
    let mut dir = path::absolute(aof)?;
    dir.pop();
    if !with_extension(&dir, "manifest")?.is_empty() {
        dir = match dir.file_name().and(dir.parent()) {
            Some(parent) => parent.into(),
            None => dir.join(".."),
        };
    }
    let mut claims = with_extension(&dir, "incarnation")?;
    claims.retain(|claim| claim.with_extension("").exists());
    claims.sort_unstable();
    Ok(claims)
}

fn with_extension(dir: &Path, extension: &str) -> io::Result<Vec<PathBuf>> {
    let paths = dir.read_dir()?.map(|entry| entry.map(|it| it.path()));
    let mut paths = paths.collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| path.extension().is_some_and(|it| it == extension));
    Ok(paths)
}
