//! From the command line to a configuration that is in force: reading it, refusing it, the log, the pid file.

use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use shoal_config::{CommandLine, Config, FatalError, REDIS_VERSION};
use shoal_platform::clock::Clock;
use shoal_platform::fs;
use shoal_platform::system_text;

use crate::again::Start;
use crate::host::{World, working_dir};
use crate::supervisor::Supervisor;
use crate::{daemon, descriptors, log, logo, process, server};

/// A node as it is about to start.
pub(crate) struct Node {
    pub(crate) config: Config,
    pub(crate) config_file: Option<PathBuf>,
    pub(crate) clock: Clock,
    pub(crate) start: Start,
    pub(crate) supervisor: Supervisor,
}

/// Starts a node and runs it to its end.
pub fn main(words: &[Vec<u8>]) -> ExitCode {
    let clock = Clock::start();
    let start = Start::note();
    let line = CommandLine::parse(words);
    let mut stdin = Vec::new();
    if line.stdin {
        log::notice("Reading config from stdin");
        // An unreadable standard input is an empty one.
        let _ = std::io::stdin().read_to_end(&mut stdin);
    }
    let (config, warnings) = match read_config(&line, &stdin) {
        Ok(read) => read,
        // The one error that goes to the log, in Redis too.
        Err(error @ FatalError::CannotOpen { .. }) => {
            log::warning(&error.to_string());
            return ExitCode::FAILURE;
        }
        Err(error) => return refuse(&error.to_string()),
    };
    let supervisor = Supervisor::find(&config);
    let watched = supervisor != Supervisor::None;
    if config.daemonize() && !watched && !daemon::is_background() {
        return daemon::start(&start.directory, &stdin);
    }
    log::set_level(config.loglevel());
    log::set_file(config.logfile());
    log::set_syslog(config.syslog());
    announce(words, &warnings);
    let config_file = line
        .file
        .as_deref()
        .map(|path| start.directory.join(as_path(path)));
    process::begin(&config, config_file.as_deref());
    let node = Node {
        config: fit_descriptors(config),
        config_file,
        clock,
        start,
        supervisor,
    };
    logo::show(&node.config);
    let code = server::run(node);
    code.unwrap_or_else(|fatal| {
        log::warning_lines(&fatal);
        ExitCode::FAILURE
    })
}

fn as_path(bytes: &[u8]) -> &Path {
    Path::new(std::ffi::OsStr::from_bytes(bytes))
}

fn read_config(line: &CommandLine, stdin: &[u8]) -> Result<(Config, Vec<String>), FatalError> {
    let mut file = Vec::new();
    if let Some(path) = &line.file {
        file = std::fs::read(as_path(path)).map_err(|error| FatalError::CannotOpen {
            path: String::from_utf8_lossy(path).into_owned(),
            reason: system_text(&error),
        })?;
    }
    let mut config = Config::new();
    config.set_working_dir(&working_dir());
    let warnings = config.load(
        line.file.as_deref(),
        &line.compose(&file, stdin),
        &mut World,
    )?;
    if let Some(path) = config.logfile() {
        let opened = std::fs::OpenOptions::new()
            .append(true)
            .create(true)
            .mode(fs::FILE_MODE)
            .open(path);
        opened.map_err(|error| FatalError::Whole {
            reason: format!("Can't open the log file: {}", system_text(&error)),
        })?;
    }
    Ok((config, warnings))
}

/// Says why nothing starts.
#[allow(clippy::print_stderr, reason = "what cannot start has no log yet")]
fn refuse(reason: &str) -> ExitCode {
    eprintln!("{reason}");
    ExitCode::FAILURE
}

fn announce(words: &[Vec<u8>], warnings: &[String]) {
    let (version, pid) = (env!("CARGO_PKG_VERSION"), std::process::id());
    log::notice("oO0OoO0OoO0Oo Shoal is starting oO0OoO0OoO0Oo");
    let bits = usize::BITS;
    log::notice(&format!(
        "Redis version={REDIS_VERSION}, shoal={version}, bits={bits}, pid={pid}, just started"
    ));
    if words.is_empty() {
        log::warning(
            "Warning: no config file specified, using the default config. \
             In order to specify a config file use shoal /path/to/redis.conf",
        );
    } else {
        log::notice("Configuration loaded");
    }
    for warning in warnings {
        log::warning(warning);
    }
}

/// Lowers `maxclients` to what the system lets us open, as Redis does.
fn fit_descriptors(mut config: Config) -> Config {
    let wanted = config.maxclients();
    if let Err(shortage) = descriptors::raise_limit(&config) {
        let possible = shortage.maxclients;
        log::warning(&format!(
            "You requested maxclients of {wanted} requiring at least {} max file descriptors.",
            shortage.required
        ));
        log::warning(&format!(
            "Current maximum open files limits maxclients to {possible}."
        ));
        let value = possible.to_string();
        // The value is a number within the option's bounds.
        let _ = config.update(
            &[(b"maxclients", value.as_bytes())],
            shoal_config::SetContext::default(),
        );
    }
    config
}

/// Says that the system lets fewer connections wait than `tcp-backlog` asks for.
pub(crate) fn look_at_backlog(config: &Config) {
    let possible = std::fs::read_to_string("/proc/sys/net/core/somaxconn").unwrap_or_default();
    let wanted = config.tcp_backlog();
    let possible = possible.trim().parse::<u32>().ok();
    if let Some(possible) = possible.filter(|possible| *possible < wanted) {
        log::warning(&format!(
            "WARNING: The system lets only {possible} connections wait to be accepted (net.core.somaxconn), and not the {wanted} of \
             'tcp-backlog'."
        ));
    }
}

/// Says at the start that no snapshot can be saved, and not only when the first one is due. Redis serves then, and so do we: a
/// cache on a read-only file system is in use.
pub(crate) fn look_at_directory(config: &Config) {
    let directory = working_dir();
    let Err(error) = rustix::fs::access(as_path(&directory), rustix::fs::Access::WRITE_OK) else {
        return;
    };
    if !config.save_points().is_empty() {
        log::warning(&format!(
            "WARNING: The working directory {} cannot be written to: {}. Every snapshot that 'save' asks for will fail, and \
             writes will be refused then, unless 'stop-writes-on-bgsave-error' is off.",
            String::from_utf8_lossy(&directory),
            system_text(&error.into())
        ));
    }
}

/// Where the process id is written.
pub(crate) fn pidfile(config: &Config) -> String {
    config
        .pidfile()
        .unwrap_or_else(|| "/var/run/redis.pid".into())
}

/// Writes the process id, once it is sure that we run: a second start by mistake must not take the file of the
/// first.
pub(crate) fn write_pidfile(config: &Config) {
    if !config.daemonize() && config.pidfile().is_none() {
        return;
    }
    let path = pidfile(config);
    let text = format!("{}\n", std::process::id());
    if let Err(error) = fs::replace(Path::new(&path), text.as_bytes(), false, false) {
        log::warning(&format!(
            "Failed to write PID file: {}",
            system_text(&error)
        ));
    }
}
