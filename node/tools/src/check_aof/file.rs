//! Checks a single AOF file, up to its end or its first error.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::path::Path;

use shoal_aof::{
    AofEntry, AofErrorKind, AofLimits, AofReader, TransactionPosition, TruncationKind,
};
use shoal_platform::error_text;

use super::{Invalid, claim};
use crate::check_rdb;
use crate::terminal::{print, print_raw};

/// The limits of a check, which does not know the node's `proto-max-bulk-len`.
pub(super) const LIMITS: AofLimits = AofLimits {
    bulk_len_max: i64::MAX as u64,
    line_len_max: 1024,
};
/// The size of each read, in bytes.
pub(super) const READ_LEN: usize = 1 << 20;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Mode {
    /// Report errors without changing the file.
    Check,
    /// Truncate the file after the last valid command.
    Fix,
    /// Remove all commands that were written after this Unix time, in seconds.
    TruncateTo(i64),
}

/// The outcome of checking an AOF file that the server can load, possibly after truncation.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Checked {
    Valid,
    Empty,
    /// The file is valid after truncation.
    Truncated,
}

/// The format in which a file begins.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Start {
    /// An RDB preamble.
    Preamble,
    /// Commands, because a manifest lists the file as incremental.
    Commands,
    /// Commands, unless the file is not an AOF or has an unsupported format.
    Unknown,
}

struct ParseResult {
    /// The number of bytes at the start of the file that are valid. `--fix` truncates the file to
    /// this length.
    valid_len: u64,
    /// The end of the last complete command or transaction, even if no checksum covers it.
    parsed_len: u64,
    /// The 1-based number of the first line after the valid prefix.
    line: u64,
    /// The offset and message of the error that stopped parsing, if any.
    error: Option<(u64, String)>,
    /// The offset at which [`Mode::TruncateTo`] must truncate the file.
    truncate_at: Option<u64>,
    /// Whether non-AOF data was found before the first command.
    not_aof: bool,
}

/// Checks one file. `name` is used in messages. Only the `last` file of an AOF may be truncated.
pub(super) fn check_file(
    name: &str,
    path: &Path,
    format: Start,
    last: bool,
    mode: Mode,
) -> Result<Checked, Invalid> {
    let cannot_open = |error: io::Error| {
        let (path, error) = (path.display(), error_text(&error));
        Invalid::because(&format!("Cannot open file {path}: {error}, aborting..."))
    };
    let mut file = File::open(path).map_err(cannot_open)?;
    let size = file.metadata().map_err(cannot_open)?.len();
    if size == 0 {
        return Ok(Checked::Empty);
    }
    let start = if format == Start::Preamble {
        let len = check_rdb::check(name, &mut file)
            .map_err(|_| Invalid::because("RDB preamble of AOF file is not sane, aborting."))?;
        print("RDB preamble is OK, proceeding with AOF tail...");
        len
    } else {
        0
    };
    let parsed = read_commands(&mut file, name, start, mode)?;
    if let (Some(offset), Mode::TruncateTo(time)) = (parsed.truncate_at, mode) {
        return truncate_to_time(path, name, offset, time, last);
    }
    if let Some((offset, text)) = &parsed.error {
        print(&format!("0x{offset:16x}: {text}"));
    }
    let (ok, diff) = (parsed.valid_len, size - parsed.valid_len.min(size));
    if let (0, Mode::TruncateTo(time)) = (diff, mode) {
        print(&format!(
            "Truncate nothing in AOF {name} to timestamp {time}"
        ));
        return Ok(Checked::Valid);
    }
    print(&format!(
        "AOF analyzed: filename={name}, size={size}, ok_up_to={ok}, ok_up_to_line={}, diff={diff}",
        parsed.line
    ));
    match (diff, mode) {
        (0, _) => Ok(Checked::Valid),
        // Refuse to repair a file that is not an AOF, because `--fix` would delete its entire
        // content.
        _ if parsed.not_aof && format == Start::Unknown => Err(Invalid::because(&format!(
            "{name} does not begin with a command, so it is not an AOF or its format is not \
             supported. The file was not changed."
        ))),
        (_, Mode::Fix) => fix(path, name, size, ok, last),
        _ => Err(Invalid::because(&format!(
            "AOF {name} is not valid. Use the --fix option to try fixing it."
        ))),
    }
}

/// Parses the commands from byte offset `start` onward.
fn read_commands(
    file: &mut File,
    name: &str,
    start: u64,
    mode: Mode,
) -> Result<ParseResult, Invalid> {
    let failed = |error: io::Error| {
        Invalid::because(&format!(
            "Failed to read from AOF {name}: {error}, aborting..."
        ))
    };
    file.seek(SeekFrom::Start(start)).map_err(failed)?;
    let mut reader = AofReader::starting_at(start, LIMITS);
    let mut parsed = ParseResult {
        valid_len: start,
        parsed_len: start,
        line: 1,
        error: None,
        truncate_at: None,
        not_aof: true,
    };
    let mut buffer = vec![0; READ_LEN];
    loop {
        let len = file.read(&mut buffer).map_err(failed)?;
        reader.feed(buffer.get(..len).unwrap_or_default());
        let more = take_items(&mut reader, name, &mut parsed, mode)?;
        parsed.valid_len = reader.valid_len();
        if !more {
            // Commands without a checksum come from another server or an interrupted write. They
            // are suspect only if a later checksum was meant to cover them.
            if parsed.valid_len < parsed.parsed_len
                && !is_covered_by_checksum(file, parsed.valid_len).map_err(failed)?
            {
                parsed.valid_len = parsed.parsed_len;
            }
            return Ok(parsed);
        }
        if len == 0 {
            break;
        }
    }
    parsed.not_aof = false;
    if let Err(error) = reader.check_end() {
        parsed.valid_len = reader.valid_len();
        parsed.error = Some((error.offset, error.kind.to_string()));
    } else if let Err(torn) = reader.finish() {
        let text = match torn.kind {
            TruncationKind::Item => "Unexpected end of file in a command",
            TruncationKind::Transaction => "Reached EOF before reading EXEC for MULTI",
        };
        parsed.error = Some((reader.position(), text.to_owned()));
    }
    Ok(parsed)
}

/// Returns whether the first checksum annotation after `offset` covers the bytes before it, rather
/// than beginning the checksums of another writer.
fn is_covered_by_checksum(file: &mut File, offset: u64) -> io::Result<bool> {
    const PREFIX: &[u8] = b"#CRC:";
    file.seek(SeekFrom::Start(offset))?;
    let mut matched = 0;
    for byte in BufReader::with_capacity(READ_LEN, file).bytes() {
        matched = match (PREFIX.get(matched), byte?) {
            (None, byte) => return Ok(byte != b'-'),
            (Some(expected), byte) if byte == *expected => matched + 1,
            (_, byte) => usize::from(byte == b'#'),
        };
    }
    Ok(false)
}

/// Parses the commands and annotations that `reader` has buffered, and updates `parsed`. Returns
/// `true` if the caller should feed more of the file, and `false` if the check should stop here.
fn take_items(
    reader: &mut AofReader,
    name: &str,
    parsed: &mut ParseResult,
    mode: Mode,
) -> Result<bool, Invalid> {
    loop {
        let valid_len = reader.valid_len();
        parsed.parsed_len = valid_len;
        let awaits_checksum = reader.awaits_checksum();
        match reader.next() {
            Ok(None) => return Ok(true),
            Ok(Some(AofEntry::Annotation {
                text, timestamp, ..
            })) => {
                let Mode::TruncateTo(until) = mode else {
                    continue;
                };
                match timestamp {
                    Some(time) if time > until => {
                        parsed.truncate_at = Some(valid_len);
                        return Ok(false);
                    }
                    None if text.starts_with(b"#TS:") => {
                        return Err(Invalid::because("Invalid timestamp annotation"));
                    }
                    _ => {}
                }
            }
            Ok(Some(AofEntry::Command {
                args,
                offset,
                place,
                ..
            })) => {
                parsed.not_aof = false;
                // The checksum shows where the damage begins, which can be an earlier command.
                let wrong = match place {
                    TransactionPosition::NestedBegin if !awaits_checksum => "MULTI",
                    TransactionPosition::StrayEnd if !awaits_checksum => "EXEC",
                    _ => {
                        parsed.line += 1 + 2 * args.len() as u64;
                        continue;
                    }
                };
                parsed.error = Some((offset, format!("Unexpected {wrong} in AOF {name}")));
                return Ok(false);
            }
            Err(error) => {
                let not_aof = matches!(error.kind, AofErrorKind::UnexpectedByte { .. });
                if not_aof {
                    print(&format!("AOF {name} format error"));
                }
                if error.kind == AofErrorKind::Checksum {
                    parsed.parsed_len = reader.valid_len();
                    print("If you have edited the AOF on purpose, use --accept-edit.");
                }
                parsed.not_aof &= not_aof;
                parsed.error = Some((error.offset, error.kind.to_string()));
                return Ok(false);
            }
        }
    }
}

fn truncate_to_time(
    path: &Path,
    name: &str,
    offset: u64,
    time: i64,
    last: bool,
) -> Result<Checked, Invalid> {
    if offset == 0 {
        return Err(Invalid::because(&format!(
            "AOF {name} has nothing before timestamp {time}, aborting..."
        )));
    }
    if !last {
        print(&format!(
            "Failed to truncate AOF {name} to timestamp {time} to offset {offset} because it is \
             not the last file."
        ));
        return Err(Invalid::because(
            "If you insist, please delete all files after this file according to the manifest file \
             and delete the corresponding records in manifest file manually. Then re-run \
             redis-check-aof.",
        ));
    }
    truncate(path, offset).map_err(|error| {
        Invalid::because(&format!(
            "Failed to truncate AOF {name} to timestamp {time}: {error}"
        ))
    })
}

/// Asks the user for confirmation, and then truncates the file to `ok` bytes.
fn fix(path: &Path, name: &str, size: u64, ok: u64, last: bool) -> Result<Checked, Invalid> {
    if !last {
        return Err(Invalid::because(&format!(
            "Failed to truncate AOF {name} because it is not the last file"
        )));
    }
    print(&format!(
        "This will shrink the AOF {name} from {size} bytes, with {} bytes, to {ok} bytes",
        size - ok
    ));
    print_raw("Continue? [y/N]: ");
    // End of input counts as "no".
    let mut answer = String::new();
    let answered = io::stdin().read_line(&mut answer).is_ok();
    if !answered || !answer.starts_with(['y', 'Y']) {
        return Err(Invalid::because("Aborting..."));
    }
    truncate(path, ok)
        .map_err(|error| Invalid::because(&format!("Failed to truncate AOF {name}: {error}")))
}

fn truncate(path: &Path, len: u64) -> io::Result<Checked> {
    claim::remove(path)?;
    shoal_platform::fs::truncate(path, len)?;
    Ok(Checked::Truncated)
}
