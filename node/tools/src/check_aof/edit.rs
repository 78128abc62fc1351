//! `--accept-edit`: makes an AOF load again after a deliberate edit.
//!
//! All changes are made in place, so that the files keep their owner and need no free space. A
//! file that has another name is copied first. Each change marks the AOF as edited, and an
//! interrupted command can be repeated.

use std::borrow::Cow;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom, Write};
use std::path::Path;

use shoal_aof::{AofChecksum, AofErrorKind, AofReader, FileFormat, Manifest, ManifestErrorKind};
use shoal_config::read_text;
use shoal_platform::error_text;
use shoal_platform::fs::unshare;

use super::file::{LIMITS, READ_LEN};
use super::{Invalid, claim, read_manifest, read_start};
use crate::check_rdb;

/// The annotation that invalidates the replication position, also for releases without checksums.
const DIVERGED: &str = "#DIVERGED";

/// Accepts the edits of the manifest at `path`, and of the files that it lists.
pub(super) fn accept_parts(path: &Path) -> Result<(), Invalid> {
    claim::remove(path).map_err(|error| failure(path, &error))?;
    remove_wrong_checksums(path).map_err(|error| failure(path, &error))?;
    let manifest = read_manifest(path)?;
    let directory = path.parent().unwrap_or(Path::new(""));
    let mut files = manifest.files().peekable();
    while let Some(file) = files.next() {
        accept_file(&directory.join(&file.name), files.peek().is_none())?;
    }
    Ok(())
}

/// Accepts the edits of an AOF that has no manifest, or of one file of an AOF.
pub(super) fn accept_single(path: &Path) -> Result<(), Invalid> {
    claim::remove(path).map_err(|error| failure(path, &error))?;
    accept_file(path, true)
}

/// Blanks the last field, which is the checksum, in each edited line of a manifest.
fn remove_wrong_checksums(path: &Path) -> io::Result<()> {
    let bytes = fs::read(path)?;
    let original = read_text(&bytes).unwrap_or(Cow::Borrowed(&bytes));
    let mut text = String::from_utf8_lossy(&original).into_owned();
    let mut is_changed = false;
    while let Err(error) = text.parse::<Manifest>()
        && error.kind == ManifestErrorKind::Checksum
        && let Some(line) = error.text
        && let Some(fields) = line.rsplitn(3, ' ').nth(2)
    {
        let padding = " ".repeat(line.len() - fields.len());
        text = text.replacen(&line, &format!("{fields}{padding}"), 1);
        is_changed = true;
    }
    if !is_changed {
        return Ok(());
    }
    unshare(path)?;
    // Truncating first would leave an empty manifest after an interruption.
    let mut file = OpenOptions::new().write(true).open(path)?;
    file.write_all(text.as_bytes())?;
    file.set_len(text.len() as u64)?;
    file.sync_all()
}

/// Waives the checksums that do not match. Marks the `last` file even if all do, because the edit
/// may have removed its end.
fn accept_file(path: &Path, last: bool) -> Result<(), Invalid> {
    let failed = |error: io::Error| failure(path, &error);
    let has_preamble = FileFormat::of(&read_start(path)?) == Some(FileFormat::Rdb);
    let open_to_change = || {
        unshare(path)?;
        OpenOptions::new().read(true).write(true).open(path)
    };
    let mut file = File::open(path).map_err(failed)?;
    let mut start = 0;
    if has_preamble {
        start = check_rdb::check(&path.display().to_string(), &mut file)
            .map_err(|_| Invalid::because("RDB preamble of AOF file is not sane, aborting."))?;
        if start == file.metadata().map_err(failed)?.len() {
            return Ok(());
        }
    }
    while let Some(offset) = find_mismatch(&mut file, start).map_err(failed)? {
        file = open_to_change().map_err(failed)?;
        waive(&mut file, offset).map_err(failed)?;
        start = offset;
    }
    if last {
        file = open_to_change().map_err(failed)?;
        let marks = format!("{DIVERGED}\r\n{}\r\n", AofChecksum::WAIVER);
        file.seek(SeekFrom::End(0)).map_err(failed)?;
        file.write_all(marks.as_bytes()).map_err(failed)?;
    }
    file.sync_all().map_err(failed)
}

/// Returns the offset of the first wrong checksum from `start` on. Fails for any other error.
fn find_mismatch(file: &mut File, start: u64) -> io::Result<Option<u64>> {
    file.seek(SeekFrom::Start(start))?;
    let mut reader = AofReader::starting_at(start, LIMITS);
    let mut buffer = vec![0; READ_LEN];
    loop {
        let error = match reader.next() {
            Ok(Some(_)) => continue,
            Ok(None) => match file.read(&mut buffer)? {
                0 => break,
                len => {
                    reader.feed(buffer.get(..len).unwrap_or_default());
                    continue;
                }
            },
            Err(error) => error,
        };
        return match error.kind {
            AofErrorKind::Checksum if error.offset == reader.position() => Ok(Some(error.offset)),
            _ => Err(invalid(error)),
        };
    }
    reader.check_end().map_err(invalid)?;
    reader.finish().map_err(invalid)?;
    Ok(None)
}

/// Overwrites the checksum annotation at `offset`.
fn waive(file: &mut File, offset: u64) -> io::Result<()> {
    file.seek(SeekFrom::Start(offset))?;
    let mut line = Vec::new();
    let line_len_max = LIMITS.line_len_max as u64;
    BufReader::new((&mut *file).take(line_len_max)).read_until(b'\n', &mut line)?;
    let width = line.trim_ascii_end().len();
    if width < AofChecksum::WAIVER.len() {
        return Err(invalid(format!("invalid checksum at offset {offset}")));
    }
    file.seek(SeekFrom::Start(offset))?;
    file.write_all(format!("{:width$}", AofChecksum::WAIVER).as_bytes())
}

fn invalid(error: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!(
        "{error}. Correct the edit, or truncate the file with --fix, and repeat this command"
    ))
}

fn failure(path: &Path, error: &io::Error) -> Invalid {
    let (path, error) = (path.display(), error_text(error));
    Invalid::because(&format!("Cannot accept the edit of {path}: {error}"))
}
