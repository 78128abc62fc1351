//! `shoal check-rdb`, also called as `redis-check-rdb`: reads a snapshot as a start would, says what is in it, or where
//! it stops making sense.

mod report;

use std::fs::File;
use std::io::Read;
use std::process::ExitCode;

use indicatif::{ProgressBar, ProgressStyle};
use shoal_platform::system_text;
use shoal_rdb::{Item, Limits, Reader};

use crate::terminal::say;
use report::Report;

/// How much is read at once.
const READ_LEN: usize = 1 << 20;

/// Runs the tool with these words behind its name.
pub fn main(name: &str, words: &[String]) -> ExitCode {
    let path = match words {
        [version] if version == "-v" || version == "--version" => {
            say(&format!("{name} {}", shoal_config::REDIS_VERSION));
            return ExitCode::SUCCESS;
        }
        [path] => path,
        _ => {
            say(&format!("Usage: {name} <rdb-file-name>"));
            return ExitCode::FAILURE;
        }
    };
    let checked = File::open(path)
        .map_err(|error| {
            let reason = system_text(&error);
            say(&format!("Cannot open file {path}: {reason}"));
        })
        .and_then(|mut file| check(path, &mut file).map_err(|_| ()));
    match checked {
        Ok(_) => ExitCode::SUCCESS,
        Err(()) => ExitCode::FAILURE,
    }
}

/// The snapshot is not sound; why was said.
#[derive(Debug)]
pub(crate) struct Damaged;

/// Reads the snapshot at the beginning of a file to its end, and says what is in it. Returns how long it is.
pub(crate) fn check(name: &str, file: &mut File) -> Result<u64, Damaged> {
    say(&format!("[offset 0] Checking RDB file {name}"));
    let size = file.metadata().map_or(0, |about| about.len());
    let mut reader = Reader::new(Limits {
        string_len_max: u64::MAX,
        ..Limits::default()
    });
    // What a node cannot hold may be sound all the same.
    reader.leave_out_unknown();
    let mut report = Report::default();
    let style = ProgressStyle::with_template("[{bar:50}] {percent}%");
    let style = style.unwrap_or_else(|_| ProgressStyle::default_bar());
    let progress = ProgressBar::new(size).with_style(style.progress_chars("#."));
    let mut buffer = vec![0; READ_LEN];
    let result = loop {
        match take_items(&mut reader, &mut report) {
            Ok(false) => progress.set_position(reader.offset()),
            Ok(true) => break Ok(reader.offset()),
            Err(what) => {
                if let Some(key) = reader.refused_key() {
                    report.set_key(key);
                }
                break Err(what);
            }
        }
        match file.read(&mut buffer) {
            Ok(0) => break Err("Unexpected EOF reading RDB file".to_owned()),
            Ok(len) => reader.feed(buffer.get(..len).unwrap_or_default()),
            Err(error) => break Err(system_text(&error)),
        }
    };
    progress.finish_and_clear();
    let offset = result.map_err(|what| report.damage(reader.offset(), &what))?;
    say(&format!("[offset {offset}] \\o/ RDB looks OK! \\o/"));
    report.show();
    Ok(offset)
}

/// Takes what can be read. True at the end.
fn take_items(reader: &mut Reader, report: &mut Report) -> Result<bool, String> {
    while let Some(item) = reader.next().map_err(|error| error.report())? {
        let ended = matches!(item, Item::Eof(_));
        report.take(&item, reader.offset());
        if ended {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use std::io::{self, Write};

    use super::*;
    use shoal_rdb::{Writer, WriterConfig};

    fn checked(bytes: &[u8]) -> Result<u64, Damaged> {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(bytes).unwrap();
        io::Seek::rewind(&mut file).unwrap();
        check("test.rdb", &mut file)
    }

    #[test]
    fn a_snapshot_is_sound_up_to_its_end() {
        let mut writer = Writer::new(WriterConfig::default());
        writer.select_db(0);
        writer.string(&Default::default(), b"key", b"value");
        let whole = writer.finish();
        assert_eq!(checked(&whole).unwrap(), whole.len() as u64);
        for len in 0..whole.len() {
            assert!(checked(&whole[..len]).is_err(), "{len}");
        }
        let followed = [whole.as_slice(), b"*1\r\n"].concat();
        assert_eq!(checked(&followed).unwrap(), whole.len() as u64);
    }
}
