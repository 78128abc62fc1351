//! `shoal check-rdb`, also available as `redis-check-rdb`: validates an RDB file as the server
//! would at startup, and prints a summary or the first error.

mod report;

use std::fs::File;
use std::io::Read;
use std::process::ExitCode;

use indicatif::{ProgressBar, ProgressStyle};
use shoal_platform::error_text;
use shoal_rdb::{Item, Limits, Reader, Value};

use crate::extensions::extensions;
use crate::terminal::print;
use report::Report;

const READ_LEN: usize = 1 << 20;

/// Runs `shoal check-rdb`. `name` is the program name for messages, and `args` are its arguments.
pub fn main(name: &str, args: &[String]) -> ExitCode {
    let path = match args {
        [version] if version == "-v" || version == "--version" => {
            print(&format!("{name} {}", shoal_config::REDIS_VERSION));
            return ExitCode::SUCCESS;
        }
        [path] => path,
        _ => {
            print(&format!("Usage: {name} <rdb-file-name>"));
            return ExitCode::FAILURE;
        }
    };
    let checked = File::open(path)
        .map_err(|error| {
            let reason = error_text(&error);
            print(&format!("Cannot open file {path}: {reason}"));
        })
        .and_then(|mut file| check(path, &mut file).map_err(|_| ()));
    match checked {
        Ok(_) => ExitCode::SUCCESS,
        Err(()) => ExitCode::FAILURE,
    }
}

/// The error for an invalid RDB file. The reason has already been printed.
#[derive(Debug)]
pub(crate) struct Damaged;

/// Validates the RDB data at the start of `file` and prints a summary. Returns its length in bytes.
pub(crate) fn check(name: &str, file: &mut File) -> Result<u64, Damaged> {
    print(&format!("[offset 0] Checking RDB file {name}"));
    let size = file.metadata().map_or(0, |metadata| metadata.len());
    let mut reader = Reader::new(Limits {
        string_len_max: u64::MAX,
        ..Limits::default()
    });
    // Skip unsupported values instead of failing, because a file that contains them is still valid.
    reader.skip_unsupported();
    reader.keep_module_types(extensions().type_names());
    let mut report = Report::default();
    let style = ProgressStyle::with_template("[{bar:50}] {percent}%");
    let style = style.unwrap_or_else(|_| ProgressStyle::default_bar());
    let progress = ProgressBar::new(size).with_style(style.progress_chars("#."));
    let mut buffer = vec![0; READ_LEN];
    let result = loop {
        match take_items(&mut reader, &mut report) {
            Ok(false) => progress.set_position(reader.offset()),
            Ok(true) => break Ok(reader.offset()),
            Err(message) => {
                if let Some(key) = reader.refused_key() {
                    report.set_key(key);
                }
                break Err(message);
            }
        }
        match file.read(&mut buffer) {
            Ok(0) => break Err("Unexpected EOF reading RDB file".to_owned()),
            Ok(len) => reader.feed(buffer.get(..len).unwrap_or_default()),
            Err(error) => break Err(error_text(&error)),
        }
    };
    progress.finish_and_clear();
    let offset = result.map_err(|message| report.print_error(reader.offset(), &message))?;
    print(&format!("[offset {offset}] \\o/ RDB looks OK! \\o/"));
    report.show();
    Ok(offset)
}

/// Parses all buffered items. Returns `true` at the end of the RDB data.
fn take_items(reader: &mut Reader, report: &mut Report) -> Result<bool, String> {
    while let Some(item) = reader.next().map_err(|error| error.report())? {
        let ended = matches!(item, Item::Eof(_));
        report.take(&item, reader.offset());
        if let Item::Entry {
            key,
            value: Value::Module(value),
            ..
        } = item
        {
            let name = value.name();
            extensions().check(value).map_err(|why| {
                report.set_key(&key);
                format!("Invalid value of module type {name}: {why}")
            })?;
        }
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
    fn rdb_check_returns_the_length_of_a_valid_file_and_rejects_a_truncated_one() {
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
