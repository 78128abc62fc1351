//! One file of a log, read to its end or to where it stops making sense.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

use shoal_aof::{LogItem, LogLimits, LogReader, Place, TornKind};
use shoal_platform::system_text;

use super::Unsound;
use crate::check_rdb;
use crate::terminal::{raw, say};

/// What is done about what is found.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Mode {
    /// Nothing.
    Check,
    /// What does not make sense is cut off.
    Fix,
    /// What came after this second is cut off.
    TruncateTo(i64),
}

/// What was found of a file that can be used.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Checked {
    Sound,
    Empty,
    /// It is sound now.
    Truncated,
}

/// How the reading ended.
struct Reading {
    /// How many bytes make sense.
    sound: u64,
    /// The line that begins there, counting from 1.
    line: u64,
    /// Where it stopped and why, if not at the end.
    error: Option<(u64, String)>,
    /// Where the time begins that is to be cut off.
    too_late: Option<u64>,
    /// No command was read before something else began.
    foreign: bool,
}

/// Checks a file. `name` is how it is called, `last` whether it may be cut.
pub(super) fn check_file(
    name: &str,
    path: &Path,
    preamble: bool,
    last: bool,
    mode: Mode,
) -> Result<Checked, Unsound> {
    let cannot_open = |error: io::Error| {
        let (path, error) = (path.display(), system_text(&error));
        Unsound::because(&format!("Cannot open file {path}: {error}, aborting..."))
    };
    let opened = OpenOptions::new()
        .read(true)
        .write(mode != Mode::Check)
        .open(path);
    let mut file = opened.map_err(cannot_open)?;
    let size = file.metadata().map_err(cannot_open)?.len();
    if size == 0 {
        return Ok(Checked::Empty);
    }
    let start = if preamble {
        let len = check_rdb::check(name, &mut file)
            .map_err(|_| Unsound::because("RDB preamble of AOF file is not sane, aborting."))?;
        say("RDB preamble is OK, proceeding with AOF tail...");
        len
    } else {
        0
    };
    let reading = read_commands(&mut file, name, start, mode)?;
    if let (Some(offset), Mode::TruncateTo(time)) = (reading.too_late, mode) {
        return truncate_to_time(&file, name, offset, time, last);
    }
    if let Some((offset, text)) = &reading.error {
        say(&format!("0x{offset:16x}: {text}"));
    }
    let (ok, diff) = (reading.sound, size - reading.sound.min(size));
    if let (0, Mode::TruncateTo(time)) = (diff, mode) {
        say(&format!(
            "Truncate nothing in AOF {name} to timestamp {time}"
        ));
        return Ok(Checked::Sound);
    }
    say(&format!(
        "AOF analyzed: filename={name}, size={size}, ok_up_to={ok}, ok_up_to_line={}, diff={diff}",
        reading.line
    ));
    match (diff, mode) {
        (0, _) => Ok(Checked::Sound),
        // Whatever it is, all of it would be cut off.
        _ if reading.foreign && start == 0 => Err(Unsound::because(&format!(
            "{name} does not begin with a command: it is no append only file, or one that is not known here. It stays as \
             it is."
        ))),
        (_, Mode::Fix) => fix(&file, name, size, ok, last),
        _ => Err(Unsound::because(&format!(
            "AOF {name} is not valid. Use the --fix option to try fixing it."
        ))),
    }
}

/// Reads commands from `start` on.
fn read_commands(file: &mut File, name: &str, start: u64, mode: Mode) -> Result<Reading, Unsound> {
    let failed = |error: io::Error| {
        Unsound::because(&format!(
            "Failed to read from AOF {name}: {error}, aborting..."
        ))
    };
    file.seek(SeekFrom::Start(start)).map_err(failed)?;
    let limits = LogLimits {
        bulk_len_max: i64::MAX as u64,
        ..LogLimits::default()
    };
    let mut reader = LogReader::starting_at(start, limits);
    let mut reading = Reading {
        sound: start,
        line: 1,
        error: None,
        too_late: None,
        foreign: true,
    };
    let mut buffer = vec![0; 1 << 20];
    loop {
        let len = file.read(&mut buffer).map_err(failed)?;
        reader.feed(buffer.get(..len).unwrap_or_default());
        let goes_on = take_items(&mut reader, name, &mut reading, mode)?;
        reading.sound = reader.sound_up_to();
        if !goes_on {
            return Ok(reading);
        }
        if len == 0 {
            break;
        }
    }
    reading.foreign = false;
    if let Err(torn) = reader.finish() {
        let text = match torn.kind {
            TornKind::Item => "Unexpected end of file in a command",
            TornKind::Transaction => "Reached EOF before reading EXEC for MULTI",
        };
        reading.error = Some((reader.position(), text.to_owned()));
    }
    Ok(reading)
}

/// Takes what can be read. False if nothing more is to be read.
fn take_items(
    reader: &mut LogReader,
    name: &str,
    reading: &mut Reading,
    mode: Mode,
) -> Result<bool, Unsound> {
    loop {
        let sound = reader.sound_up_to();
        match reader.next() {
            Ok(None) => return Ok(true),
            Ok(Some(LogItem::Annotation {
                text, timestamp, ..
            })) => {
                let Mode::TruncateTo(until) = mode else {
                    continue;
                };
                match timestamp {
                    Some(time) if time > until => {
                        reading.too_late = Some(sound);
                        return Ok(false);
                    }
                    None if text.starts_with(b"#TS:") => {
                        return Err(Unsound::because("Invalid timestamp annotation"));
                    }
                    _ => {}
                }
            }
            Ok(Some(LogItem::Command {
                args,
                offset,
                place,
                ..
            })) => {
                reading.foreign = false;
                let wrong = match place {
                    Place::NestedBegin => "MULTI",
                    Place::StrayEnd => "EXEC",
                    _ => {
                        reading.line += 1 + 2 * args.len() as u64;
                        continue;
                    }
                };
                reading.error = Some((offset, format!("Unexpected {wrong} in AOF {name}")));
                return Ok(false);
            }
            Err(error) => {
                let foreign = matches!(error.kind, shoal_aof::LogErrorKind::UnexpectedByte { .. });
                if foreign {
                    say(&format!("AOF {name} format error"));
                }
                reading.foreign &= foreign;
                reading.error = Some((error.offset, error.kind.to_string()));
                return Ok(false);
            }
        }
    }
}

fn truncate_to_time(
    file: &File,
    name: &str,
    offset: u64,
    time: i64,
    last: bool,
) -> Result<Checked, Unsound> {
    if offset == 0 {
        return Err(Unsound::because(&format!(
            "AOF {name} has nothing before timestamp {time}, aborting..."
        )));
    }
    if !last {
        say(&format!(
            "Failed to truncate AOF {name} to timestamp {time} to offset {offset} because it is not the last file."
        ));
        return Err(Unsound::because(
            "If you insist, please delete all files after this file according to the manifest file and delete the \
             corresponding records in manifest file manually. Then re-run redis-check-aof.",
        ));
    }
    cut(file, offset).map_err(|error| {
        Unsound::because(&format!(
            "Failed to truncate AOF {name} to timestamp {time}: {error}"
        ))
    })
}

/// Asks whether the end may be cut off, and does it.
fn fix(file: &File, name: &str, size: u64, ok: u64, last: bool) -> Result<Checked, Unsound> {
    if !last {
        return Err(Unsound::because(&format!(
            "Failed to truncate AOF {name} because it is not the last file"
        )));
    }
    say(&format!(
        "This will shrink the AOF {name} from {size} bytes, with {} bytes, to {ok} bytes",
        size - ok
    ));
    raw("Continue? [y/N]: ");
    // The end of the input means no.
    let mut answer = String::new();
    let answered = io::stdin().read_line(&mut answer).is_ok();
    if !answered || !answer.starts_with(['y', 'Y']) {
        return Err(Unsound::because("Aborting..."));
    }
    cut(file, ok)
        .map_err(|error| Unsound::because(&format!("Failed to truncate AOF {name}: {error}")))
}

fn cut(file: &File, len: u64) -> io::Result<Checked> {
    file.set_len(len)?;
    file.sync_all()?;
    Ok(Checked::Truncated)
}
