//! The redis.conf of a node: with that file alone the very node starts, whether we start it or the person at the terminal.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use shoal_config::{quote, split_words};

/// With what the file of a new node begins. CONFIG REWRITE adds to it.
const FIRST: &[u8] = b"\
# No further replica is expected to join a synchronisation, so there is nothing to wait for.
repl-diskless-sync-delay 0
cluster-node-timeout 2000
";

/// Writes what is missing in a node's file, and answers where that is. Its own lines stay.
pub(super) fn complete(home: &Path, port: u16) -> io::Result<PathBuf> {
    // The process will see its directory like this, too.
    let home = home.canonicalize()?;
    let path = home.join("redis.conf");
    let (old, mut more) = match std::fs::read(&path) {
        Ok(old) => (old, Vec::new()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => (Vec::new(), FIRST.to_vec()),
        Err(error) => return Err(error),
    };
    more.extend(missing(&old, port, &home));
    if !more.is_empty() {
        let mut file = OpenOptions::new()
            .create(true)
            .append(true)
            .mode(0o644)
            .open(&path)?;
        file.write_all(&more)?;
    }
    Ok(path)
}

/// The lines without which it would be another node. The last line of an option counts.
fn missing(old: &[u8], port: u16, home: &Path) -> Vec<u8> {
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
        .filter_map(split_words)
        .collect();
    let mut more = Vec::new();
    for (name, value) in wanted {
        let is_about = |line: &&Vec<Vec<u8>>| {
            let first = line.first();
            first.is_some_and(|word| word.eq_ignore_ascii_case(name.as_bytes()))
        };
        let last = lines.iter().rfind(is_about).map(|line| &line[1..]);
        if last != Some(&[value.to_vec()]) {
            more.extend([name.as_bytes(), b" "].concat());
            match name {
                "dir" => quote(value, &mut more),
                _ => more.extend(value),
            }
            more.push(b'\n');
        }
    }
    // The file may end in the middle of a line.
    if !more.is_empty() && old.last().is_some_and(|byte| *byte != b'\n') {
        more.insert(0, b'\n');
    }
    more
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_completed_once_and_keeps_its_own_lines() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("redis.conf");
        std::fs::write(&path, "Port 1\nmaxclients 7\ncluster-enabled \"yes\"").unwrap();
        assert_eq!(
            complete(home.path(), 7000).unwrap(),
            path.canonicalize().unwrap()
        );
        let text = std::fs::read_to_string(&path).unwrap();
        assert!(text.contains("\nmaxclients 7\ncluster-enabled \"yes\"\nport 7000\n"));
        assert_eq!(text.matches("cluster-enabled").count(), 1);
        complete(home.path(), 7000).unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), text);
    }
}
