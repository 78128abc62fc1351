//! Generates each node's redis.conf, which is complete enough to start the node by hand.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use shoal_config::{quote, split_args};

use super::managed::{Setup, Shared};

/// The initial content of a new file, except in the recommended setup. `CONFIG REWRITE` may add to
/// it.
const INITIAL_CONF: &[u8] = b"\
# Start a full resync immediately instead of waiting for more replicas.
repl-diskless-sync-delay 0
cluster-node-timeout 2000
";

/// Creates or updates the redis.conf in the node directory `home`, and returns the path of the
/// file. Required options that are missing are appended, and existing lines are kept. One of them
/// includes the file `shared`, if there is one.
pub(super) fn complete(home: &Path, port: u16, shared: Option<&Shared>) -> io::Result<PathBuf> {
    // `CONFIG REWRITE` saves `dir` as a canonical path. Write the same form here, so that the next
    // start finds the option unchanged and does not append it again.
    let home = home.canonicalize()?;
    let path = home.join("redis.conf");
    let (old, mut more) = match std::fs::read(&path) {
        Ok(old) => (old, Vec::new()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            match shared.map(|shared| shared.setup) {
                Some(Setup::Recommended) => (Vec::new(), Vec::new()),
                _ => (Vec::new(), INITIAL_CONF.to_vec()),
            }
        }
        Err(error) => return Err(error),
    };
    more.extend(missing(&old, port, &home, shared));
    if !more.is_empty() {
        let mut file = OpenOptions::new()
            .create(true)
            .append(true)
            .mode(shoal_platform::fs::FILE_MODE)
            .open(&path)?;
        file.write_all(&more)?;
    }
    Ok(path)
}

/// Returns the lines to append to the redis.conf content `old`: one for each required option that
/// is absent or whose last occurrence has a different value.
fn missing(old: &[u8], port: u16, home: &Path, shared: Option<&Shared>) -> Vec<u8> {
    let overrides = shared.into_iter();
    let overrides = overrides.flat_map(|shared| shared.setup.port_options(port));
    let overrides = Vec::from_iter(overrides.map(|(name, port)| (name, port.to_string())));
    let port = port.to_string();
    let wanted: [(&str, &[u8]); 6] = [
        ("port", port.as_bytes()),
        ("bind", b"127.0.0.1"),
        ("dir", home.as_os_str().as_bytes()),
        ("logfile", b"node.log"),
        ("cluster-enabled", b"yes"),
        ("cluster-config-file", b"nodes.conf"),
    ];
    let lines: Vec<Vec<Vec<u8>>> = old
        .split(|byte| *byte == b'\n')
        .filter_map(split_args)
        .collect();
    let mut more = Vec::new();
    let include = shared.map(|shared| ("include", shared.path.as_os_str().as_bytes()));
    // The overrides take effect only after the last `include`.
    let overrides = (overrides.iter()).map(|(name, value)| (*name, value.as_bytes()));
    let mut has_new_include = false;
    for (name, value) in wanted.into_iter().chain(include).chain(overrides) {
        let is_about = |line: &&Vec<Vec<u8>>| {
            let first = line.first();
            first.is_some_and(|word| word.eq_ignore_ascii_case(name.as_bytes()))
        };
        let last = lines.iter().rfind(is_about).map(|line| &line[1..]);
        if has_new_include || last != Some(&[value.to_vec()]) {
            has_new_include |= name == "include";
            more.extend([name.as_bytes(), b" "].concat());
            match name {
                "dir" | "include" => quote(value, &mut more),
                _ => more.extend(value),
            }
            more.push(b'\n');
        }
    }
    // The file may lack a final newline.
    if !more.is_empty() && old.last().is_some_and(|byte| *byte != b'\n') {
        more.insert(0, b'\n');
    }
    more
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adding_required_options_to_redis_conf_is_idempotent_and_keeps_existing_lines() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("redis.conf");
        std::fs::write(&path, "Port 1\nmaxclients 7\ncluster-enabled \"yes\"").unwrap();
        assert_eq!(
            complete(home.path(), 7000, None).unwrap(),
            path.canonicalize().unwrap()
        );
        let text = std::fs::read_to_string(&path).unwrap();
        assert!(text.contains("\nmaxclients 7\ncluster-enabled \"yes\"\nport 7000\n"));
        assert_eq!(text.matches("cluster-enabled").count(), 1);
        complete(home.path(), 7000, None).unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), text);
    }
}
