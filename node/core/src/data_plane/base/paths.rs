//! The paths of the data files.

use shoal_config::Config;

/// Joins `directory` and the file name `name`.
pub(crate) fn path_in(directory: &str, name: &str) -> String {
    match directory {
        "" | "." => name.to_owned(),
        "/" => format!("/{name}"),
        _ => format!("{directory}/{name}"),
    }
}

/// Returns the path of a file in the configured `dir`.
pub(crate) fn path_of(config: &Config, name: &str) -> String {
    path_in(&config.dir(), name)
}

/// Returns the path of the RDB file.
pub(crate) fn rdb_path(config: &Config) -> String {
    path_of(config, &config.dbfilename())
}
