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
use shoal_config::{CommandLine, Config, FatalError};
use shoal_platform::error_text;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::context::spawn_local;
use crate::data::Data;
use crate::tls::check_certificates;
use crate::working_dir::WorkingDir;
use crate::{features, log};

const INTERVAL: Duration = Duration::from_secs(5);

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
        let is_descriptor = path.starts_with("/dev/fd")
            || path.starts_with("/dev/stdin")
            || path.starts_with("/proc");
        (!line.stdin && !is_descriptor && path.is_file()).then(|| {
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
        data.plane.lock().handle_config_file(Ok(self.first.clone()));
        spawn_local(self.report_changes(data));
    }

    async fn report_changes(self: Arc<Self>, data: Rc<Data>) {
        let mut last = Ok(self.first.clone());
        loop {
            sleep(INTERVAL).await;
            let (file, checked) = (self.clone(), last.as_ref().ok().cloned());
            let Ok(now) = spawn_blocking(move || file.load(checked.as_ref())).await else {
                return;
            };
            if now == last {
                continue;
            }
            if let Err(reason) = &now {
                log::warning(&format!(
                    "This node could not restart with its configuration file: {reason}"
                ));
            }
            last = now.clone();
            data.plane.lock().handle_config_file(now);
        }
    }

    /// Loads the file as a start would, without changing anything. `checked` is known to be usable.
    fn load(&self, checked: Option<&Config>) -> Result<Config, String> {
        let text = std::fs::read(&self.path)
            .map_err(|error| format!("it cannot be read ({})", error_text(&error)))?;
        let mut dir = WorkingDir::Private(Mutex::new(self.directory.clone()));
        let mut config = Config::new();
        config.set_working_dir(&dir.absolute());
        let loaded = config.load(
            self.line.file.as_deref(),
            &self.line.compose(&text, &[]),
            &mut dir,
        );
        loaded.map_err(describe)?;
        if checked != Some(&config) {
            features::check(&config).map_err(|error| error.reason)?;
            shoal_manager::check_options(&config)?;
            check_log_file(&config, &dir.base())?;
            check_certificates(&config, &dir.base())?;
        }
        Ok(config)
    }
}

/// Omits the text of an invalid line, which may be a misspelled option with a password.
fn describe(error: FatalError) -> String {
    match error {
        FatalError::AtLine { line, .. } => {
            format!("line {line} of that file, or of one that it includes, is invalid")
        }
        FatalError::Whole { reason } => reason,
        FatalError::CannotOpen { path, reason } => format!("{path} cannot be read ({reason})"),
    }
}

/// Unlike a start, this does not create the file.
fn check_log_file(config: &Config, dir: &Path) -> Result<(), String> {
    let Some(path) = config.logfile().map(|name| dir.join(name)) else {
        return Ok(());
    };
    let existing = match path.exists() {
        true => &path,
        false => path.parent().unwrap_or(dir),
    };
    access(existing, Access::WRITE_OK).map_err(|error| {
        format!(
            "the logfile cannot be written ({})",
            error_text(&error.into())
        )
    })
}
