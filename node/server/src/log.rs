//! The log, in Redis' format: `PID:ROLE 20 Nov 2026 09:00:00.123 * text`.
//!
//! Test suites and operators' tools search for these lines. The file is opened for every line, as
//! in Redis, so that rotating it needs no signal.

use std::borrow::Cow;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::atomic::{AtomicU8, Ordering};

use shoal_config::{Config, Syslog};
use shoal_core::LogLevel;
use shoal_platform::fs::FILE_MODE;
use shoal_platform::{clock, error_text};

use crate::working_dir::WorkingDir;
use crate::{context, syslog};

/// The log settings of one node. The logging functions use the settings of the node that the
/// calling thread belongs to.
#[derive(Debug)]
pub(crate) struct Log {
    /// The path of the log file (`logfile`), or `None` for standard output.
    file: Option<String>,
    syslog: Option<Syslog>,
    /// The `loglevel` option as a number: a [`LogLevel`] discriminant, or a higher value for
    /// `nothing`.
    level: AtomicU8,
    /// The role letter in log lines: `C` while starting, `M` for a primary, `S` for a replica.
    role: AtomicU8,
}

impl Default for Log {
    fn default() -> Self {
        Self {
            file: None,
            syslog: None,
            level: AtomicU8::new(LogLevel::Notice as u8),
            role: AtomicU8::new(b'C'),
        }
    }
}

impl Log {
    pub(crate) fn new(config: &Config) -> Self {
        Self {
            file: config.logfile(),
            syslog: config.syslog(),
            level: AtomicU8::new(config.loglevel() as u8),
            ..Self::default()
        }
    }

    /// Checks that `logfile` can be opened, and creates it.
    pub(crate) fn check_file(config: &Config, dir: &WorkingDir) -> Result<(), String> {
        let file = config.logfile().map(|path| open(dir, &path)).transpose();
        file.map(drop)
            .map_err(|error| format!("Can't open the log file: {}", error_text(&error)))
    }

    pub(crate) fn set_level(&self, level: shoal_config::LogLevel) {
        self.level.store(level as u8, Ordering::Relaxed);
    }

    /// Sets the role letter (`M` or `S`) that follows the process ID in each log line.
    pub(crate) fn set_role(&self, role: u8) {
        self.role.store(role, Ordering::Relaxed);
    }
}

/// Logs a line if `level` is enabled.
pub(crate) fn log(level: LogLevel, text: &str) {
    let log = &context::current().log;
    if (level as u8) < log.level.load(Ordering::Relaxed) {
        return;
    }
    let mark = match level {
        LogLevel::Debug => '.',
        LogLevel::Verbose => '-',
        LogLevel::Notice => '*',
        LogLevel::Warning => '#',
    };
    let role = char::from(log.role.load(Ordering::Relaxed));
    let text = &one_line(text);
    let now = now();
    let time = now.strftime("%d %b %Y %H:%M:%S");
    raw(&format!(
        "{}:{role} {time}.{:03} {mark} {text}\n",
        std::process::id(),
        now.millisecond()
    ));
    if let Some(syslog) = &log.syslog {
        // Ignore errors, because the syslog daemon may not be running.
        let _ = syslog::send(syslog, Path::new(syslog::SOCKET_PATH), (level, &now), text);
    }
}

/// Escapes control characters, so that text from clients and peers cannot forge log lines.
fn one_line(text: &str) -> Cow<'_, str> {
    let needs_escape = |char: char| char.is_control() && char != '\t';
    let text = text.trim_matches('\n');
    if !text.contains(needs_escape) {
        return text.into();
    }
    let mut line = String::with_capacity(text.len());
    for char in text.chars() {
        if needs_escape(char) {
            line.extend(char.escape_default());
        } else {
            line.push(char);
        }
    }
    line.into()
}

/// Logs each line of `text` as a warning. The text must not come from a client or peer.
pub(crate) fn warning_lines(text: &str) {
    text.lines().for_each(warning);
}

pub(crate) fn warning(text: &str) {
    log(LogLevel::Warning, text);
}

pub(crate) fn notice(text: &str) {
    log(LogLevel::Notice, text);
}

/// Appends text to the log without a prefix or escaping.
pub(crate) fn raw(text: &str) {
    let context = context::current();
    // A log that cannot be written must not stop the node, and the error has nowhere to go.
    let _ = match &context.log.file {
        None => io::stdout().write_all(text.as_bytes()),
        Some(path) => open(&context.dir, path).and_then(|mut file| file.write_all(text.as_bytes())),
    };
}

fn open(dir: &WorkingDir, path: &str) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.append(true).create(true).mode(FILE_MODE);
    options.open(dir.base().join(path))
}

/// Returns the local time.
fn now() -> jiff::Zoned {
    let micros = i64::try_from(clock::unix_micros()).unwrap_or(i64::MAX);
    jiff::Timestamp::from_microsecond(micros)
        .unwrap_or_default()
        .to_zoned(jiff::tz::TimeZone::system())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_text_has_control_characters_escaped() {
        for (text, line) in [
            ("plain \t text", "plain \t text"),
            (
                "no\r\n7:M 21 Dec 2026 09:00:00.123 * Ready",
                "no\\r\\n7:M 21 Dec 2026 09:00:00.123 * Ready",
            ),
            ("\u{1b}[2J\u{85}", "\\u{1b}[2J\\u{85}"),
            ("\n*** ERROR ***\n", "*** ERROR ***"),
        ] {
            assert_eq!(one_line(text), line);
        }
    }
}
