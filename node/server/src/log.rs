//! The log, in Redis' format: `PID:ROLE 20 Nov 2026 09:00:00.123 * text`.
//!
//! Test suites and operators' tools search for these lines. The file is opened for every line, as Redis does,
//! so that rotating it needs no signal.

use std::borrow::Cow;
use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Mutex, PoisonError};

use shoal_config::Syslog;
use shoal_core::LogLevel;
use shoal_platform::clock;
use shoal_platform::fs::FILE_MODE;

use crate::syslog;

/// Where lines go; empty: standard output.
static FILE: Mutex<String> = Mutex::new(String::new());
/// The system's log, if lines go there too.
static SYSLOG: Mutex<Option<Syslog>> = Mutex::new(None);
/// The least level that is logged (`loglevel`). Its words have the order of [`LogLevel`], and one more: nothing.
static LEVEL: AtomicU8 = AtomicU8::new(LogLevel::Notice as u8);
/// Who we are: `C` while starting, `M` as a primary, `S` as a replica.
static ROLE: AtomicU8 = AtomicU8::new(b'C');

/// Sends lines to a file (`None`: standard output).
pub(crate) fn set_file(path: Option<String>) {
    *FILE.lock().unwrap_or_else(PoisonError::into_inner) = path.unwrap_or_default();
}

/// Sends lines to the system's log as well.
pub(crate) fn set_syslog(log: Option<Syslog>) {
    *SYSLOG.lock().unwrap_or_else(PoisonError::into_inner) = log;
}

/// Sets what is logged from now on.
pub(crate) fn set_level(level: shoal_config::LogLevel) {
    LEVEL.store(level as u8, Ordering::Relaxed);
}

/// Sets the letter behind the process id.
pub(crate) fn set_role(role: u8) {
    ROLE.store(role, Ordering::Relaxed);
}

/// Logs a line if its level is on.
pub(crate) fn log(level: LogLevel, text: &str) {
    if (level as u8) < LEVEL.load(Ordering::Relaxed) {
        return;
    }
    let mark = match level {
        LogLevel::Debug => '.',
        LogLevel::Verbose => '-',
        LogLevel::Notice => '*',
        LogLevel::Warning => '#',
    };
    let role = char::from(ROLE.load(Ordering::Relaxed));
    let text = &one_line(text);
    let now = now();
    let time = now.strftime("%d %b %Y %H:%M:%S");
    raw(&format!(
        "{}:{role} {time}.{:03} {mark} {text}\n",
        std::process::id(),
        now.millisecond()
    ));
    let syslog = SYSLOG.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(syslog) = &*syslog {
        // There may be no daemon.
        let _ = syslog::send(syslog, Path::new(syslog::DOOR), (level, &now), text);
    }
}

/// A text without line ends and other control characters: what clients and peers say must not look like lines of ours.
fn one_line(text: &str) -> Cow<'_, str> {
    let odd = |char: char| char.is_control() && char != '\t';
    let text = text.trim_matches('\n');
    if !text.contains(odd) {
        return text.into();
    }
    let mut line = String::with_capacity(text.len());
    for char in text.chars() {
        match odd(char) {
            true => line.extend(char.escape_default()),
            false => line.push(char),
        }
    }
    line.into()
}

/// Logs what an operator must see, in as many lines as it has. For texts that are ours alone.
pub(crate) fn warning_lines(text: &str) {
    text.lines().for_each(warning);
}

/// Logs what an operator must see.
pub(crate) fn warning(text: &str) {
    log(LogLevel::Warning, text);
}

/// Logs what an operator wants to see.
pub(crate) fn notice(text: &str) {
    log(LogLevel::Notice, text);
}

/// Appends text as it is.
pub(crate) fn raw(text: &str) {
    let path = FILE.lock().unwrap_or_else(PoisonError::into_inner);
    // A log that cannot be written must not stop the node; there is nowhere left to complain.
    let _ = if path.is_empty() {
        std::io::stdout().write_all(text.as_bytes())
    } else {
        let file = OpenOptions::new()
            .append(true)
            .create(true)
            .mode(FILE_MODE)
            .open(path.as_str());
        file.and_then(|mut file| file.write_all(text.as_bytes()))
    };
}

/// The local time.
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
    fn a_text_of_a_client_stays_one_line() {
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
