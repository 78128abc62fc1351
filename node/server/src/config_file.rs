//! Rereads the configuration file of a managed node, to notice early that a restart would fail.
//!
//! Files are read on tokio's blocking pool, so a slow disk delays no command.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rustix::fs::{Access, access};
use rustix::io::Errno;
use shoal_config::{CommandLine, Config, FatalError, Host, options};
use shoal_platform::error_text;
use shoal_platform::net::listen;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::context::spawn_local;
use crate::data::Data;
use crate::tls::check_certificates;
use crate::working_dir::WorkingDir;
use crate::{features, log};

const INTERVAL: Duration = Duration::from_secs(5);
/// The wait before a changed file is read again, and then reported.
const QUIET_PERIOD: Duration = Duration::from_millis(200);
/// The number of intervals after which unchanged options have their certificates checked again.
const CERTIFICATE_ROUNDS: u64 = 12;

/// The configuration file and the command line with which the process has started.
#[derive(Debug)]
pub(crate) struct ConfigFile {
    line: CommandLine,
    /// The working directory at the start, against which relative paths are resolved.
    directory: PathBuf,
    path: PathBuf,
    first: Config,
}

impl ConfigFile {
    /// Returns `None` unless the next start reads the same inputs, which is unknown for a pipe.
    pub(crate) fn of(line: &CommandLine, directory: &Path, first: &Config) -> Option<Arc<Self>> {
        let path = directory.join(OsStr::from_bytes(line.file.as_ref()?));
        (!line.stdin && !is_pipe(&path)).then(|| {
            Arc::new(Self {
                line: line.clone(),
                directory: directory.to_owned(),
                path,
                first: first.clone(),
            })
        })
    }

    /// Tells the data plane about the file, now and after each change, until the node stops.
    pub(crate) fn watch(self: Arc<Self>, data: Rc<Data>) {
        data.plane
            .lock()
            .handle_config_file(Some(Ok(self.first.clone())));
        spawn_local(self.report_changes(data));
    }

    async fn report_changes(self: Arc<Self>, data: Rc<Data>) {
        let mut last = Some(Ok(self.first.clone()));
        for round in (1..=CERTIFICATE_ROUNDS).cycle() {
            sleep(INTERVAL).await;
            let checked =
                (last.clone().and_then(Result::ok)).filter(|_| round < CERTIFICATE_ROUNDS);
            if self.load_in_background(checked).await == last {
                continue;
            }
            // Someone may be replacing the file.
            sleep(QUIET_PERIOD).await;
            let now = self.load_in_background(None).await;
            if now == last {
                continue;
            }
            if let Some(Err(reason)) = &now {
                log::warning(&format!(
                    "This node could not restart with its configuration file: {reason}"
                ));
            }
            let mut plane = data.plane.lock();
            if last.is_none() {
                plane.handle_config_file(Some(Ok(self.first.clone())));
            }
            plane.handle_config_file(now.clone());
            last = now;
        }
    }

    /// Returns `None` if the next start's inputs are unknown, or if the node is stopping.
    async fn load_in_background(
        self: &Arc<Self>,
        checked: Option<Config>,
    ) -> Option<Result<Config, String>> {
        let file = self.clone();
        let load = move || {
            let mut host = Rereader {
                dir: WorkingDir::Private(Mutex::new(file.directory.clone())),
                has_met_pipe: false,
            };
            let loaded = file.load(&mut host, checked.as_ref());
            (!host.has_met_pipe).then_some(loaded)
        };
        spawn_blocking(load).await.ok()?
    }

    /// Loads the file as a start would, without changing anything. The addresses and certificates
    /// of `checked` are known to be usable.
    fn load(&self, host: &mut Rereader, checked: Option<&Config>) -> Result<Config, String> {
        host.has_met_pipe = is_pipe(&self.path);
        if host.has_met_pipe {
            return Err("it is a pipe".into());
        }
        let text = std::fs::read(&self.path)
            .map_err(|error| format!("it cannot be read ({})", error_text(&error)))?;
        let mut config = Config::new();
        config.set_working_dir(&host.dir.absolute());
        let loaded = config.load(
            self.line.file.as_deref(),
            &self.line.compose(&text, &[]),
            host,
        );
        loaded.map_err(describe)?;
        features::check(&config).map_err(|error| error.reason)?;
        shoal_manager::check_options(&config)?;
        let dir = host.dir.base();
        let audit_log = config
            .read(options::AUDIT_LOG)
            .filter(|name| name != "stdout");
        let created = [
            ("logfile", config.logfile()),
            ("audit-log", audit_log),
            ("unixsocket", config.unixsocket()),
        ];
        for (option, name) in created {
            name.map_or(Ok(()), |name| check_writable(option, &dir.join(name)))?;
        }
        if checked != Some(&config) && config.bind() != self.first.bind() {
            let listeners = listen(&config, 0, |_| {});
            listeners
                .map_err(|error| format!("its bind cannot be used ({})", error_text(&error)))?;
        }
        if checked != Some(&config) && !reads_tls_from_pipe(&config, &dir) {
            check_certificates(&config, &dir)?;
        }
        Ok(config)
    }
}

/// Returns whether reading `path` again could block, or give other bytes than the next start gets.
fn is_pipe(path: &Path) -> bool {
    let is_descriptor = ["/dev/fd", "/dev/stdin", "/proc"]
        .iter()
        .any(|prefix| path.starts_with(prefix));
    is_descriptor
        || path
            .metadata()
            .is_ok_and(|file| !file.is_file() && !file.is_dir())
}

fn reads_tls_from_pipe(config: &Config, dir: &Path) -> bool {
    let mut files = (options::all().iter())
        .filter(|option| option.name.starts_with("tls-") && option.name.ends_with("-file"));
    files.any(|option| is_pipe(&dir.join(OsStr::from_bytes(&config.display(option.id)))))
}

/// Reads included files like a start, but no pipe.
struct Rereader {
    dir: WorkingDir,
    has_met_pipe: bool,
}

impl Host for Rereader {
    fn read(&mut self, path: &[u8]) -> Result<Vec<u8>, String> {
        self.has_met_pipe |= is_pipe(&self.dir.base().join(OsStr::from_bytes(path)));
        match self.has_met_pipe {
            true => Err("it is a pipe".into()),
            false => self.dir.read(path),
        }
    }

    fn change_dir(&mut self, path: &[u8]) -> Result<Vec<u8>, String> {
        self.dir.change_dir(path)
    }

    fn knows_command(&self, name: &[u8]) -> bool {
        self.dir.knows_command(name)
    }

    fn check_user(&self, args: &[Vec<u8>]) -> Result<(), (usize, String)> {
        self.dir.check_user(args)
    }
}

/// Omits the text of an invalid line, which may be a misspelled option with a password.
fn describe(error: FatalError) -> String {
    match error {
        FatalError::AtLine { text, reason, .. } if text.starts_with("dir ") => {
            format!("its dir cannot be used ({reason})")
        }
        FatalError::AtLine { line, .. } => {
            format!("line {line} of that file, or of one that it includes, is invalid")
        }
        FatalError::Whole { reason } => reason,
        FatalError::CannotOpen { path, reason } => format!("{path} cannot be read ({reason})"),
    }
}

/// Unlike a start, this does not create the file.
fn check_writable(option: &str, path: &Path) -> Result<(), String> {
    let existing = path.parent().filter(|_| !path.exists()).unwrap_or(path);
    let checked = match path.is_dir() {
        true => Err(Errno::ISDIR),
        false if is_pipe(path) => Ok(()),
        false => access(existing, Access::WRITE_OK),
    };
    checked.map_err(|error| {
        format!(
            "the {option} cannot be written ({})",
            error_text(&error.into())
        )
    })
}
