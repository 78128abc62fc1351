//! Removes the files that an earlier process has left, and that this one will not use.

use std::fs::File;
use std::io::ErrorKind;
use std::os::unix::fs::FileExt;
use std::path::Path;

use rustix::io::Errno;
use rustix::process::{Pid, test_kill_process};
use shoal_config::{AppendFsync, Config, options};

use crate::working_dir::resolve;
use crate::{ProcessControl, context, log};

/// The opcode that ends an RDB file, before a checksum of eight bytes.
const RDB_END: u8 = 0xff;

/// Removes the incomplete temporary files of processes that no longer run, and renames the others.
///
/// # Errors
/// Fails if a file that must be kept still has a name that this process would write to.
pub(crate) fn remove_leftovers(config: &Config) -> Result<(), String> {
    remove_unused_reserve(config);
    let Ok(entries) = std::fs::read_dir(resolve(".")) else {
        return Ok(());
    };
    let nodes_conf = config.cluster_config_file();
    let nodes_conf = nodes_conf.rsplit('/').next().unwrap_or_default();
    let in_use = [config.dbfilename(), config.append_only().file];
    for entry in entries.flatten() {
        let (name, path) = (entry.file_name(), entry.path());
        let name = name.to_string_lossy();
        if in_use.iter().any(|it| *it == name)
            || !writer_of(&name, nodes_conf).is_some_and(has_ended)
        {
            continue;
        }
        if may_be_complete_rdb(&path) {
            let has_own_pid =
                writer_of(&name, nodes_conf) == Some(std::process::id().cast_signed());
            match keep(&path, &name) {
                Err(text) if has_own_pid => return Err(text),
                Ok(text) | Err(text) => log::warning(&text),
            }
        } else if std::fs::remove_file(&path).is_ok() {
            log::notice(&format!(
                "Removed the temporary file {name} of an earlier process"
            ));
        }
    }
    Ok(())
}

/// Removes the file that holds disk space for `appendfsync always`, if the option has another value.
/// The file has no data, and the node creates it again if the option changes.
fn remove_unused_reserve(config: &Config) {
    let aof = config.append_only();
    // The shared settings, which are not loaded yet, can override `appendfsync`.
    let may_sync_always = aof.fsync == AppendFsync::Always || config.read(options::CLUSTER_MANAGED);
    if aof.enabled && may_sync_always {
        return;
    }
    let name = format!("{}/{}.reserve", aof.directory, aof.file);
    if std::fs::remove_file(resolve(&name)).is_ok() {
        log::notice(&format!("Removed the unused file {name}"));
    }
}

/// Gives a temporary file an unused name that no save writes to. Returns the message for the log.
fn keep(path: &Path, name: &str) -> Result<String, String> {
    let mut names = (1..u32::MAX).map(|number| format!("kept-{number}-{name}"));
    let is_unused = |it: &String| path.with_file_name(it).symlink_metadata().is_err();
    let kept = names.find(is_unused).unwrap_or_default();
    match std::fs::rename(path, path.with_file_name(&kept)) {
        Ok(()) => Ok(format!(
            "Keeping the temporary file {name} as {kept}, because it may be a complete snapshot. \
             Check it with shoal check-rdb, or remove it."
        )),
        Err(error) => Err(format!(
            "Cannot rename the temporary file {name}, which may be a complete snapshot: {error}. \
             Move or remove it."
        )),
    }
}

/// Returns the ID of the process that has written a temporary file, or `None` for any other file.
fn writer_of(name: &str, nodes_conf: &str) -> Option<i32> {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|it| it.is_ascii_digit());
    let pid = if let Some(rest) = name.strip_prefix("temp-rewriteaof-") {
        rest.trim_start_matches("bg-").strip_suffix(".aof")?
    } else if let Some(rest) = name.strip_prefix("temp-spool-") {
        rest.split_once('.').filter(|(file, _)| is_number(file))?.1
    } else if let Some(rest) = name.strip_prefix("temp-") {
        let rest = rest.strip_suffix(".rdb")?;
        let with_time = rest.split_once('.').filter(|(time, _)| is_number(time));
        with_time.map_or(rest, |(_, pid)| pid)
    } else {
        let (_, rest) = name.strip_prefix(nodes_conf)?.split_once(".tmp-")?;
        rest.split_once('-').filter(|(_, time)| is_number(time))?.0
    };
    is_number(pid).then(|| pid.parse().ok())?
}

/// Returns whether no process uses the files of `pid`. In a container, each start has the same ID.
/// An embedded node may share its ID with other nodes.
fn has_ended(pid: i32) -> bool {
    if pid.cast_unsigned() == std::process::id() {
        return context::controls(ProcessControl::ALLOCATOR);
    }
    Pid::from_raw(pid).is_some_and(|pid| test_kill_process(pid) == Err(Errno::SRCH))
}

/// Returns whether a file ends like an RDB file, or cannot be read. A crash just before the rename
/// can leave the newest copy of the data under its temporary name.
fn may_be_complete_rdb(path: &Path) -> bool {
    let (mut start, mut end) = ([0; 1], [0; 1]);
    let read = File::open(path).and_then(|file| {
        file.read_exact_at(&mut start, 0)?;
        file.read_exact_at(&mut end, file.metadata()?.len().saturating_sub(9))
    });
    match read {
        Ok(()) => matches!(&start, b"R" | b"V") && end == [RDB_END],
        Err(error) => error.kind() != ErrorKind::UnexpectedEof,
    }
}

#[cfg(test)]
mod tests {
    use super::writer_of;

    #[test]
    fn only_the_names_of_temporary_files_have_a_writer() {
        for name in [
            "temp-7.rdb",
            "temp-spool-3.7",
            "temp-1767225600.7.rdb",
            "temp-rewriteaof-7.aof",
            "temp-rewriteaof-bg-7.aof",
            "nodes.conf.tmp-7-1767225600000",
            "nodes.conf.settings.tmp-7-1",
        ] {
            assert_eq!(writer_of(name, "nodes.conf"), Some(7), "{name}");
        }
        for name in [
            "temp-old.rdb",
            "temp-old.7.rdb",
            "temp-+7.rdb",
            "temp-7.rdb.bak",
            "a.tmp-7-1",
        ] {
            assert_eq!(writer_of(name, "nodes.conf"), None, "{name}");
        }
    }
}
