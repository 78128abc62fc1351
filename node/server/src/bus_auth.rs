//! Keeps the `cluster-auth` options that an unmanaged node gets with `CONFIG SET` across restarts.
//!
//! `shoal create` sets them on nodes whose configuration may be read-only, or only a command line. A
//! node that restarted without them would be cut off, and open to outsiders.

use std::io::ErrorKind;

use shoal_config::options::{self, Id};
use shoal_config::{Config, SetContext, split_args};
use shoal_platform::error_text;
use shoal_platform::fs::replace_secret;

use crate::working_dir::resolve;

const OPTIONS: [Id; 3] = [
    Id::CLUSTER_AUTH,
    Id::CLUSTER_AUTH_SECRET,
    Id::CLUSTER_AUTH_OTHER_SECRET,
];

/// Adds the stored options to the `config` of a starting node, and returns the name of their file.
/// Returns `None` if the node takes them from its configuration instead.
pub(crate) fn load(config: &mut Config) -> Result<Option<String>, String> {
    if !config.cluster_enabled()
        || config.read(options::CLUSTER_MANAGED)
        || config.read(options::CLUSTER_AUTH_SECRET).is_some()
    {
        return Ok(None);
    }
    let name = file_name(config);
    let text = match std::fs::read(resolve(&name)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Some(name)),
        read => read.map_err(|error| format!("Cannot read {name}: {}", error_text(&error)))?,
    };
    let invalid = || format!("{name} is damaged. Copy it from another node of the cluster");
    let mut lines = Vec::new();
    for line in text
        .split(|byte| *byte == b'\n')
        .filter(|line| !line.is_empty())
    {
        let words = split_args(line).ok_or_else(invalid)?;
        lines.push(<[Vec<u8>; 2]>::try_from(words).map_err(|_| invalid())?);
    }
    let names = lines.iter().map(|[name, _]| &name[..]);
    if !names.eq(OPTIONS.map(|id| id.definition().name.as_bytes())) {
        return Err(invalid());
    }
    let pairs = Vec::from_iter(lines.iter().map(|[name, value]| (&name[..], &value[..])));
    (config.update(&pairs, SetContext::default())).map_err(|_| invalid())?;
    Ok(Some(name))
}

/// Writes the options of `config` to the disk.
pub(crate) fn store(config: &Config) -> Result<(), String> {
    let mut text = Vec::new();
    for id in OPTIONS {
        text.extend([id.definition().name.as_bytes(), b" "].concat());
        shoal_config::quote(&config.display(id), &mut text);
        text.push(b'\n');
    }
    let name = file_name(config);
    replace_secret(&resolve(&name), &text)
        .map_err(|error| format!("Cannot write {name}: {}", error_text(&error)))
}

fn file_name(config: &Config) -> String {
    format!("{}.auth", config.cluster_config_file())
}
