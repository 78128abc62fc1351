//! The formats of a log line (`log-format`, `log-timestamp-format`).
//!
//! The default is the format of Redis, `PID:ROLE 20 Nov 2026 09:00:00.123 * text`, which test suites
//! and operators' tools search. The fields of the other formats are those of Valkey.

use std::borrow::Cow;
use std::fmt::Write;

use shoal_config::{Config, options};
use shoal_core::LogLevel;

/// The layout of log lines and of their timestamps.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LogFormat {
    layout: Layout,
    timestamp: Timestamp,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
enum Layout {
    #[default]
    Legacy,
    Logfmt,
    Json,
}

#[derive(Clone, Copy, Debug, Default)]
enum Timestamp {
    #[default]
    Legacy,
    Iso8601,
    Milliseconds,
}

impl LogFormat {
    pub(crate) fn of(config: &Config) -> Self {
        Self {
            layout: match config.read(options::LOG_FORMAT) {
                "logfmt" => Layout::Logfmt,
                "json" => Layout::Json,
                _ => Layout::Legacy,
            },
            timestamp: match config.read(options::LOG_TIMESTAMP_FORMAT) {
                "iso8601" => Timestamp::Iso8601,
                "milliseconds" => Timestamp::Milliseconds,
                _ => Timestamp::Legacy,
            },
        }
    }

    /// Returns whether a parser expects every line of the log to be a record.
    pub(crate) fn is_structured(self) -> bool {
        self.layout != Layout::Legacy
    }

    /// Returns one line, with its line break. `role` is the letter that the legacy format shows.
    pub(crate) fn line(
        self,
        pid: u32,
        role: u8,
        now: &jiff::ZonedDateTime,
        level: LogLevel,
        text: &str,
    ) -> String {
        let time = match self.timestamp {
            Timestamp::Legacy => now.strftime("%d %b %Y %H:%M:%S%.3f").to_string(),
            Timestamp::Iso8601 => now.strftime("%Y-%m-%dT%H:%M:%S%.3f%:z").to_string(),
            Timestamp::Milliseconds => now.timestamp().as_millisecond().to_string(),
        };
        let (mark, level) = match level {
            LogLevel::Debug => ('.', "debug"),
            LogLevel::Verbose => ('-', "info"),
            LogLevel::Notice => ('*', "notice"),
            LogLevel::Warning => ('#', "warning"),
        };
        let letter = char::from(role);
        let role = if role == b'S' { "replica" } else { "primary" };
        match self.layout {
            Layout::Legacy => format!("{pid}:{letter} {time} {mark} {}\n", one_line(text)),
            Layout::Logfmt => format!(
                "pid={pid} role={role} timestamp=\"{time}\" level={level} message={}\n",
                quoted(text)
            ),
            Layout::Json => format!(
                "{{\"pid\":{pid},\"role\":\"{role}\",\"timestamp\":\"{time}\",\"level\":\"{level}\",\
                 \"message\":{}}}\n",
                quoted(text)
            ),
        }
    }
}

/// Escapes control characters, so that text from clients and peers cannot forge log lines.
pub(crate) fn one_line(text: &str) -> Cow<'_, str> {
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

/// Returns `text` as a JSON string, which is also a logfmt value. Escapes every character that a
/// terminal would interpret, or at which a reader might split lines.
fn quoted(text: &str) -> String {
    let mut quoted = String::from('"');
    for char in text.trim_matches('\n').chars() {
        match char {
            '"' | '\\' | '\n' | '\r' | '\t' => quoted.extend(char.escape_default()),
            _ if char.is_control() || matches!(char, '\u{2028}' | '\u{2029}') => {
                let _ = write!(quoted, "\\u{:04x}", u32::from(char));
            }
            _ => quoted.push(char),
        }
    }
    quoted + "\""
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
