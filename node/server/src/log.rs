//! The server log: its level, its destinations and its settings.
//!
//! The file is opened for every line, as in Redis, so that rotating it needs no signal.

use std::any::Any;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

use shoal_config::{Config, Syslog, options};
use shoal_core::LogLevel;
use shoal_platform::audit::AuditLog;
use shoal_platform::log_writer::{self, LogWriter};
use shoal_platform::{clock, error_text};

use crate::log_format::{LogFormat, one_line};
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
    format: Mutex<LogFormat>,
    /// `hide-user-data-from-log`. The data plane redacts its own messages.
    hides_user_data: AtomicBool,
    writer: LogWriter,
}

impl Default for Log {
    fn default() -> Self {
        Self {
            file: None,
            syslog: None,
            level: AtomicU8::new(LogLevel::Notice as u8),
            role: AtomicU8::new(b'C'),
            format: Mutex::default(),
            hides_user_data: AtomicBool::new(false),
            writer: LogWriter::default(),
        }
    }
}

impl Log {
    pub(crate) fn new(config: &Config) -> Self {
        let log = Self {
            file: config.logfile(),
            syslog: config.syslog(),
            ..Self::default()
        };
        log.reconfigure(config);
        log
    }

    /// Checks that `logfile` can be opened, and creates it.
    pub(crate) fn check_file(config: &Config, dir: &WorkingDir) -> Result<(), String> {
        let open = |path| log_writer::open(&dir.base().join(path));
        let file = config.logfile().map(open).transpose();
        file.map(drop)
            .map_err(|error| format!("Can't open the log file: {}", error_text(&error)))
    }

    /// Applies the options that `CONFIG SET` can change.
    pub(crate) fn reconfigure(&self, config: &Config) {
        self.level.store(config.loglevel() as u8, Ordering::Relaxed);
        *context::lock(&self.format) = LogFormat::of(config);
        let hides = config.read(options::HIDE_USER_DATA_FROM_LOG);
        self.hides_user_data.store(hides, Ordering::Relaxed);
    }

    /// Returns the message of a panic as the log may show it. A message that was formatted at run
    /// time can contain user data.
    pub(crate) fn panic_message<'a>(&self, payload: &'a (dyn Any + Send)) -> &'a str {
        match payload.downcast_ref::<String>() {
            Some(_) if self.hides_user_data.load(Ordering::Relaxed) => "*redacted*",
            Some(text) => text,
            None => payload.downcast_ref::<&str>().unwrap_or(&"no message"),
        }
    }

    fn line(&self, time: &jiff::ZonedDateTime, level: LogLevel, text: &str) -> String {
        let format = *context::lock(&self.format);
        let role = self.role.load(Ordering::Relaxed);
        format.line(std::process::id(), role, time, level, text)
    }

    /// Sets the role letter (`M` or `S`) that follows the process ID in each log line.
    pub(crate) fn set_role(&self, role: u8) {
        self.role.store(role, Ordering::Relaxed);
    }
}

/// Starts the audit log of the current node, if `audit-log` is set.
pub(crate) fn start_audit(config: &Config) -> Result<(), String> {
    let Some(target) = config.read(options::AUDIT_LOG) else {
        return Ok(());
    };
    let (context, inherited) = (context::current(), context::current());
    let warn = move |text: &str| {
        context::enter(inherited.clone());
        warning(text);
    };
    let port = Some(config.port()).filter(|it| *it != 0);
    let port = port.unwrap_or(config.tls_port());
    let log = AuditLog::start((&context.dir.base(), &target), port, warn)?;
    context.audit.get_or_init(|| log);
    Ok(())
}

/// Logs a line if `level` is enabled.
pub(crate) fn log(level: LogLevel, text: &str) {
    let log = &context::current().log;
    if (level as u8) < log.level.load(Ordering::Relaxed) {
        return;
    }
    let now = now();
    raw(&log.line(&now, level, text));
    if let Some(syslog) = &log.syslog {
        let (path, text) = (Path::new(syslog::SOCKET_PATH), one_line(text));
        // Ignore errors, because the syslog daemon may not be running.
        let _ = syslog::send(syslog, path, (level, &now), &text);
    }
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
    let log = &context.log;
    let path = log.file.as_ref().map(|path| context.dir.base().join(path));
    let warning = |text: &str| log.line(&now(), LogLevel::Warning, text);
    log.writer.write(path, text.into(), warning);
}

/// Waits for a limited time until all lines are written. Call this before the process ends.
pub(crate) fn flush() {
    context::current().log.writer.flush();
}

/// Returns the local time.
fn now() -> jiff::ZonedDateTime {
    let micros = i64::try_from(clock::unix_micros()).unwrap_or(i64::MAX);
    jiff::Timestamp::from_microsecond(micros)
        .unwrap_or_default()
        .to_zoned_datetime(jiff::tz::TimeZone::system())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formatted_panic_message_is_redacted_if_user_data_is_hidden() {
        let (mut config, formatted) = (Config::new(), "key secret".to_owned());
        let log = Log::new(&config);
        assert_eq!(log.panic_message(&formatted), "*redacted*");
        assert_eq!(log.panic_message(&"literal"), "literal");
        let pair = (&b"hide-user-data-from-log"[..], &b"no"[..]);
        config.update(&[pair], Default::default()).unwrap();
        assert_eq!(Log::new(&config).panic_message(&formatted), "key secret");
    }
}
