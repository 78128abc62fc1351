//! `shoal check-aof`, also available as `redis-check-aof`: validates an AOF as the server would at
//! startup, and optionally truncates an invalid tail.

mod claim;
mod edit;
mod file;

use std::borrow::Cow;
use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::process::ExitCode;

use shoal_aof::{FileFormat, FileInfo, Manifest};
use shoal_config::read_text;
use shoal_platform::error_text;

use crate::terminal::print;
use file::{Checked, Mode, Start, check_file};

/// The advice after a point-in-time recovery or an edit.
const OTHER_COPIES: &str = "In a cluster, a node that still has the removed commands takes over and \
    undoes this. Before you start this node, stop all other nodes of its shard, and move their AOF \
    directories and RDB files away.";

/// The error for an invalid or unreadable AOF. The reason has already been printed.
#[derive(Debug)]
struct Invalid;

impl Invalid {
    fn because(text: &str) -> Self {
        print(text);
        Self
    }
}

/// Runs `shoal check-aof`. `name` is the program name for messages, and `args` are its arguments.
pub fn main(name: &str, args: &[String]) -> ExitCode {
    match run(name, args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(Invalid) => ExitCode::FAILURE,
    }
}

fn run(program: &str, args: &[String]) -> Result<(), Invalid> {
    let (name, mode) = match args {
        [path] => (path, Mode::Check),
        [fix, path] if fix == "--fix" => (path, Mode::Fix),
        [accept, path] if accept == "--accept-edit" => return accept_edit(Path::new(path)),
        [truncate, time, path] if truncate == "--truncate-to-timestamp" => match time.parse() {
            Ok(time) => (path, Mode::TruncateTo(time)),
            Err(_) => return Err(Invalid::because("Invalid timestamp, aborting...")),
        },
        _ => {
            return Err(Invalid::because(&format!(
                "Usage: {program} [--fix|--accept-edit|--truncate-to-timestamp $timestamp] <file.manifest|file.aof>"
            )));
        }
    };
    let path = Path::new(name);
    let start = read_start(path)?;
    if is_manifest(&start) {
        check_parts(path, mode)
    } else {
        print("Start checking Old-Style AOF");
        let format = match FileFormat::of(&start) {
            Some(FileFormat::Rdb) => Start::Preamble,
            _ => Start::Unknown,
        };
        let checked = check_file(name, path, format, true, mode)?;
        print_result(checked, name, "AOF", mode);
        Ok(())
    }
}

fn accept_edit(path: &Path) -> Result<(), Invalid> {
    match is_manifest(&read_start(path)?) {
        true => edit::accept_parts(path)?,
        false => edit::accept_single(path)?,
    }
    let path = path.display();
    print(&format!("Accepted the edit of AOF {path}\n{OTHER_COPIES}"));
    Ok(())
}

/// Reads enough of the start of a file to detect its format.
fn read_start(path: &Path) -> Result<Vec<u8>, Invalid> {
    let mut start = Vec::new();
    let read = File::open(path).and_then(|file| file.take(64 * 1024).read_to_end(&mut start));
    read.map(|_| start).map_err(|error| {
        let error = error_text(&error);
        Invalid::because(&format!("Cannot open file {}: {error}", path.display()))
    })
}

/// Returns `true` if the first non-comment line is a manifest entry.
fn is_manifest(start: &[u8]) -> bool {
    let mut lines = start.split(|byte| *byte == b'\n');
    lines
        .find(|line| !line.starts_with(b"#"))
        .is_some_and(|line| line.starts_with(b"file"))
}

/// Checks all files that the manifest of a multi-part AOF lists, in load order.
fn check_parts(path: &Path, mode: Mode) -> Result<(), Invalid> {
    print("Start checking Multi Part AOF");
    let manifest = read_manifest(path)?;
    let directory = path.parent().unwrap_or(Path::new(""));
    let last = manifest.files().last().map(|file| file.name.clone());
    let check = |info: &FileInfo, kind: &str| {
        let path = directory.join(&info.name);
        let preamble = FileFormat::of(&read_start(&path)?) == Some(FileFormat::Rdb);
        let is_base = kind == "BASE AOF";
        let format = match (preamble, is_base) {
            (true, _) => Start::Preamble,
            (false, true) => Start::Unknown,
            (false, false) => Start::Commands,
        };
        if is_base {
            let form = if preamble { "RDB" } else { "RESP" };
            print(&format!("Start to check BASE AOF ({form} format)."));
        }
        let is_last = last.as_ref() == Some(&info.name);
        let checked = check_file(&info.name, &path, format, is_last, mode)?;
        print_result(checked, &info.name, kind, mode);
        Ok(())
    };
    if let Some(base) = manifest.base() {
        check(base, "BASE AOF")?;
    }
    if !manifest.increments().is_empty() {
        print("Start to check INCR files.");
    }
    for increment in manifest.increments() {
        check(increment, "INCR AOF")?;
    }
    print("All AOF files and manifest are valid");
    Ok(())
}

fn read_manifest(path: &Path) -> Result<Manifest, Invalid> {
    let text = std::fs::read(path).map_err(|error| {
        let error = error_text(&error);
        Invalid::because(&format!(
            "Fatal error: can't open the AOF manifest file {} for reading: {error}",
            path.display()
        ))
    })?;
    let text = read_text(&text).unwrap_or(Cow::Borrowed(&text));
    Manifest::parse(&text).map_err(|error| {
        print("\n*** FATAL AOF MANIFEST FILE ERROR ***\n");
        if let Some(text) = &error.text {
            print(&format!(
                "Reading the manifest file, at line {}\n",
                error.line
            ));
            print(&format!(">>> '{text}'\n"));
        }
        Invalid::because(&error.kind.to_string())
    })
}

fn print_result(checked: Checked, name: &str, kind: &str, mode: Mode) {
    let text = match (checked, mode) {
        (Checked::Valid, _) => format!("{kind} {name} is valid"),
        (Checked::Empty, _) => format!("{kind} {name} is empty"),
        (Checked::Truncated, Mode::TruncateTo(time)) => {
            format!("Successfully truncated AOF {name} to timestamp {time}\n{OTHER_COPIES}")
        }
        (Checked::Truncated, _) => format!("Successfully truncated AOF {name}"),
    };
    print(&text);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn manifest_is_detected_by_first_non_comment_line() {
        assert!(is_manifest(b"file a seq 1 type b\n"));
        assert!(is_manifest(b"# one\n# two\nfile a seq 1 type b\n"));
        assert!(!is_manifest(b"*1\r\n$4\r\nfile\r\n"));
        assert!(!is_manifest(b"#TS:1\r\n*1\r\n"));
        assert!(!is_manifest(b""));
    }
}
