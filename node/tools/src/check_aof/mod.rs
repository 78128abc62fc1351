//! `shoal check-aof`, also called as `redis-check-aof`: reads a log as a start would, says how far it is sound, and can
//! cut what is not.

mod file;

use std::borrow::Cow;
use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::process::ExitCode;

use shoal_aof::{FileInfo, Form, Manifest};
use shoal_config::read_text;
use shoal_platform::system_text;

use crate::terminal::say;
use file::{Checked, Mode, check_file};

/// Ends the check: the log is not sound, or cannot be looked at. The reason was said.
#[derive(Debug)]
struct Unsound;

impl Unsound {
    fn because(text: &str) -> Self {
        say(text);
        Self
    }
}

/// Runs the tool with these words behind its name.
pub fn main(name: &str, words: &[String]) -> ExitCode {
    match run(name, words) {
        Ok(()) => ExitCode::SUCCESS,
        Err(Unsound) => ExitCode::FAILURE,
    }
}

fn run(program: &str, words: &[String]) -> Result<(), Unsound> {
    let (name, mode) = match words {
        [path] => (path, Mode::Check),
        [fix, path] if fix == "--fix" => (path, Mode::Fix),
        [truncate, time, path] if truncate == "--truncate-to-timestamp" => match time.parse() {
            Ok(time) => (path, Mode::TruncateTo(time)),
            Err(_) => return Err(Unsound::because("Invalid timestamp, aborting...")),
        },
        _ => {
            return Err(Unsound::because(&format!(
                "Usage: {program} [--fix|--truncate-to-timestamp $timestamp] <file.manifest|file.aof>"
            )));
        }
    };
    let path = Path::new(name);
    let start = read_start(path)?;
    if is_manifest(&start) {
        check_parts(path, mode)
    } else {
        say("Start checking Old-Style AOF");
        let preamble = Form::of(&start) == Some(Form::Rdb);
        let checked = check_file(name, path, preamble, true, mode)?;
        conclude(checked, name, "AOF", mode);
        Ok(())
    }
}

/// Enough of a file to see what it is.
fn read_start(path: &Path) -> Result<Vec<u8>, Unsound> {
    let mut start = Vec::new();
    let read = File::open(path).and_then(|file| file.take(64 * 1024).read_to_end(&mut start));
    read.map(|_| start).map_err(|error| {
        let error = system_text(&error);
        Unsound::because(&format!("Cannot open file {}: {error}", path.display()))
    })
}

/// Whether the first line that is no comment is one of a manifest.
fn is_manifest(start: &[u8]) -> bool {
    let mut lines = start.split(|byte| *byte == b'\n');
    lines
        .find(|line| !line.starts_with(b"#"))
        .is_some_and(|line| line.starts_with(b"file"))
}

/// A log of several files: all that the manifest names, in the order in which they are loaded.
fn check_parts(path: &Path, mode: Mode) -> Result<(), Unsound> {
    say("Start checking Multi Part AOF");
    let manifest = read_manifest(path)?;
    let directory = path.parent().unwrap_or(Path::new(""));
    let last = manifest.files().last().map(|file| file.name.clone());
    let check = |info: &FileInfo, kind: &str| {
        let path = directory.join(&info.name);
        let preamble = Form::of(&read_start(&path)?) == Some(Form::Rdb);
        if kind == "BASE AOF" {
            let form = if preamble { "RDB" } else { "RESP" };
            say(&format!("Start to check BASE AOF ({form} format)."));
        }
        let is_last = last.as_ref() == Some(&info.name);
        let checked = check_file(&info.name, &path, preamble, is_last, mode)?;
        conclude(checked, &info.name, kind, mode);
        Ok(())
    };
    if let Some(base) = manifest.base() {
        check(base, "BASE AOF")?;
    }
    if !manifest.increments().is_empty() {
        say("Start to check INCR files.");
    }
    for increment in manifest.increments() {
        check(increment, "INCR AOF")?;
    }
    say("All AOF files and manifest are valid");
    Ok(())
}

fn read_manifest(path: &Path) -> Result<Manifest, Unsound> {
    let text = std::fs::read(path).map_err(|error| {
        let error = system_text(&error);
        Unsound::because(&format!(
            "Fatal error: can't open the AOF manifest file {} for reading: {error}",
            path.display()
        ))
    })?;
    let text = read_text(&text).unwrap_or(Cow::Borrowed(&text));
    Manifest::parse(&text).map_err(|error| {
        say("\n*** FATAL AOF MANIFEST FILE ERROR ***\n");
        if let Some(text) = &error.text {
            say(&format!(
                "Reading the manifest file, at line {}\n",
                error.line
            ));
            say(&format!(">>> '{text}'\n"));
        }
        Unsound::because(&error.kind.to_string())
    })
}

/// Says what was found.
fn conclude(checked: Checked, name: &str, kind: &str, mode: Mode) {
    let text = match (checked, mode) {
        (Checked::Sound, _) => format!("{kind} {name} is valid"),
        (Checked::Empty, _) => format!("{kind} {name} is empty"),
        (Checked::Truncated, Mode::TruncateTo(time)) => {
            format!("Successfully truncated AOF {name} to timestamp {time}")
        }
        (Checked::Truncated, _) => format!("Successfully truncated AOF {name}"),
    };
    say(&text);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manifest_is_known_by_its_first_line() {
        assert!(is_manifest(b"file a seq 1 type b\n"));
        assert!(is_manifest(b"# one\n# two\nfile a seq 1 type b\n"));
        assert!(!is_manifest(b"*1\r\n$4\r\nfile\r\n"));
        assert!(!is_manifest(b"#TS:1\r\n*1\r\n"));
        assert!(!is_manifest(b""));
    }
}
