//! Takes access to a node's existing files away from other users. Redis and earlier releases
//! create them with mode 0644.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use shoal_config::{Config, REWRITE_MARKER, options};
use shoal_platform::error_text;
use shoal_platform::fs::make_private;

use crate::log;
use crate::working_dir::resolve;

/// The prefixes and the extension of the snapshots that a node keeps under names of its own.
const KEPT_PREFIXES: [&str; 5] = ["set-aside-", "lost-slots-", "forgotten-", "kept-", "temp-"];
const KEPT_EXTENSION: &str = ".rdb";

/// Makes the data files, nodes.conf, the ACL files and a rewritten configuration file private.
pub(crate) fn restrict_permissions(config: &Config, config_file: Option<&Path>) {
    let aof = config.append_only();
    let has_own_directory = !matches!(aof.directory.as_str(), "." | "..");
    let aof_directory = resolve(&aof.directory);
    let acl_files = [config.aclfile(), config.read(options::SENTINEL_ACLFILE)];
    let mut paths = Vec::from_iter(acl_files.into_iter().flatten().map(resolve));
    for path in [
        resolve(config.dbfilename()),
        resolve(config.cluster_config_file()),
        resolve(&aof.file),
        aof_directory.join(&aof.file),
    ] {
        paths.extend(with_relatives(&path));
    }
    if has_own_directory {
        paths.extend(with_relatives(&aof_directory));
    }
    paths.extend(entries(&resolve("."), |name| {
        name.ends_with(KEPT_EXTENSION) && KEPT_PREFIXES.iter().any(|start| name.starts_with(start))
    }));
    paths.extend(
        config_file
            .filter(|path| is_rewritten(path))
            .map(Into::into),
    );
    let changed = paths.iter().filter(|path| restrict(path)).count();
    if changed > 0 {
        log::notice(&format!(
            "Removed other users' access to {changed} of this node's files"
        ));
    }
}

/// Returns whether the mode of `path` has changed.
fn restrict(path: &Path) -> bool {
    make_private(path).unwrap_or_else(|error| {
        if !matches!(
            error.kind(),
            ErrorKind::NotFound | ErrorKind::ReadOnlyFilesystem
        ) {
            let (path, reason) = (path.display(), error_text(&error));
            log::warning(&format!(
                "Cannot remove other users' access to {path}: {reason}"
            ));
        }
        false
    })
}

/// Returns `path` and the files whose names extend it, such as `dump.rdb.damaged-1`.
fn with_relatives(path: &Path) -> Vec<PathBuf> {
    let (Some(parent), Some(own)) = (path.parent(), path.file_name()) else {
        return Vec::new();
    };
    let own = own.to_string_lossy();
    entries(&Path::new(".").join(parent), |name| {
        let rest = name.strip_prefix(&*own);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    })
}

fn entries(directory: &Path, is_wanted: impl Fn(&str) -> bool) -> Vec<PathBuf> {
    let all = directory.read_dir().into_iter().flatten().flatten();
    let wanted = all.filter(|entry| is_wanted(&entry.file_name().to_string_lossy()));
    wanted.map(|entry| entry.path()).collect()
}

/// Returns whether `CONFIG REWRITE` has added lines, which can have passwords, to this file.
fn is_rewritten(path: &Path) -> bool {
    let has_marker = |text: Vec<u8>| {
        let mut lines = text.split(|byte| *byte == b'\n');
        lines.any(|line| line == REWRITE_MARKER)
    };
    // Reading a pipe again would block.
    path.is_file() && std::fs::read(path).is_ok_and(has_marker)
}
