//! [`Builder`], which combines a redis.conf configuration with the settings that only an embedding
//! program can choose, and starts the node.

use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use shoal_config::{CommandLine, Config, FatalError};
use shoal_keyspace::Extensions;
use shoal_platform::error_text;

use crate::block_on::block_on;
use crate::config_file::ConfigFile;
use crate::context::{Context, Lifetime};
use crate::log::Log;
use crate::process::{Launch, Supervisor};
use crate::working_dir::WorkingDir;
use crate::{Exit, ProcessControl, Server, StartError, StartErrorKind, node};

/// Configures and starts a node.
///
/// ```
/// use shoal_server::Builder;
///
/// assert!(Builder::parse("port 7000\nmaxmemory 1gb").is_ok());
/// assert!(Builder::parse("port none").is_err());
/// ```
#[derive(Debug)]
#[must_use]
pub struct Builder {
    pub(crate) config: Config,
    pub(crate) config_file: Option<PathBuf>,
    /// The inputs of the next start, if they are known.
    pub(crate) watched_file: Option<Arc<ConfigFile>>,
    /// The warnings from reading the configuration, or `None` if the binary was started without
    /// arguments and so uses the default configuration.
    pub(crate) warnings: Option<Vec<String>>,
    pub(crate) ephemeral_ports: bool,
    pub(crate) require_listener: bool,
    pub(crate) supervisor: Supervisor,
    pub(crate) launch: Launch,
    pub(crate) extensions: Extensions,
    dir: WorkingDir,
    control: ProcessControl,
}

impl Builder {
    /// Creates a builder from a parsed configuration.
    ///
    /// If the `dir` option is a relative path, it is resolved against the process's working
    /// directory when the node starts.
    pub fn new(config: Config) -> Self {
        Self {
            config,
            config_file: None,
            watched_file: None,
            warnings: Some(Vec::new()),
            ephemeral_ports: false,
            require_listener: true,
            supervisor: Supervisor::None,
            launch: Launch::capture(),
            extensions: Extensions::default(),
            dir: WorkingDir::private(),
            control: ProcessControl::empty(),
        }
    }

    /// Creates a builder from the text of a redis.conf.
    ///
    /// # Errors
    /// Returns an error if a line is invalid or an included file cannot be read.
    pub fn parse(text: impl AsRef<[u8]>) -> Result<Self, FatalError> {
        Self::load(
            &CommandLine::default(),
            text.as_ref(),
            WorkingDir::private(),
        )
    }

    /// Creates a builder from a redis.conf, which `CONFIG REWRITE` will update.
    ///
    /// # Errors
    /// Returns an error if a line is invalid or a file cannot be read.
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, FatalError> {
        let mut line = CommandLine::default();
        line.file = Some(path.as_ref().as_os_str().as_bytes().to_vec());
        Self::load(&line, &[], WorkingDir::private())
    }

    /// Lets the operating system choose the TCP ports. [`Server::addresses`] returns them.
    ///
    /// This applies to the cluster bus port, `port`, `tls-port` and `metrics-port`. Setting one of
    /// the last three to 0 still disables that listener.
    ///
    /// The bus port is then no longer the client port plus 10000, so `CLUSTER MEET` must be given
    /// both ports.
    pub fn ephemeral_ports(mut self, enabled: bool) -> Self {
        self.ephemeral_ports = enabled;
        self
    }

    /// Sets whether the start fails if the node has no listener for clients, as it does by default.
    ///
    /// Pass `false` and configure `port 0` for a node that only [`Server::connect`] can reach.
    pub fn require_listener(mut self, required: bool) -> Self {
        self.require_listener = required;
        self
    }

    /// Sets the [extensions](mod@shoal_keyspace::extension), which add commands and value types. The
    /// default is none. Every node of a cluster needs the same ones.
    pub fn extensions(mut self, extensions: Extensions) -> Self {
        self.extensions = extensions;
        self
    }

    /// Selects the process-wide settings that the node may change, such as signal handlers and
    /// resource limits. The default is none.
    pub fn process_control(mut self, control: ProcessControl) -> Self {
        self.control = control;
        self
    }

    /// Starts the node on its own threads and blocks until it accepts clients.
    ///
    /// While a large dataset is still loading, clients receive `LOADING` errors.
    ///
    /// # Errors
    /// Returns an error if the node cannot start. Its threads, ports and locks are released.
    pub fn start(self) -> Result<Server, StartError> {
        block_on(self.start_async())
    }

    /// Starts the node like [`Self::start`], without blocking. Dropping the future kills the node.
    ///
    /// # Errors
    /// See [`Self::start`].
    pub async fn start_async(mut self) -> Result<Server, StartError> {
        let context = self.context()?;
        Server::spawn(self, context).await
    }

    /// Runs the node until it exits, with the calling thread as its data thread.
    ///
    /// # Errors
    /// See [`Self::start`].
    ///
    /// # Panics
    /// Must not be called from a tokio runtime. The resulting panic is caught and returned as
    /// [`Exit::Crashed`].
    pub fn run(mut self) -> Result<Exit, StartError> {
        let context = self.context()?;
        node::run(self, context, None)
    }

    /// Creates a builder from a redis-server command line.
    ///
    /// `dir` is the node's working directory. A `dir` directive in the configuration changes it as
    /// soon as the directive is read.
    pub(crate) fn load(
        line: &CommandLine,
        stdin: &[u8],
        mut dir: WorkingDir,
    ) -> Result<Self, FatalError> {
        let mut builder = Self::new(Config::new());
        let mut text = Vec::new();
        if let Some(path) = &line.file {
            let path = Path::new(std::ffi::OsStr::from_bytes(path));
            text = std::fs::read(path).map_err(|error| FatalError::CannotOpen {
                path: path.display().to_string(),
                reason: error_text(&error),
            })?;
            builder.config_file = Some(builder.launch.directory.join(path));
        }
        let config = &mut builder.config;
        config.set_working_dir(&dir.absolute());
        let warnings = config.load(line.file.as_deref(), &line.compose(&text, stdin), &mut dir)?;
        Log::check_file(config, &dir).map_err(|reason| FatalError::Whole { reason })?;
        builder.watched_file = ConfigFile::of(line, &builder.launch.directory, config);
        builder.warnings = Some(warnings);
        builder.dir = dir;
        Ok(builder)
    }

    fn context(&mut self) -> Result<Arc<Context>, StartError> {
        let dir = std::mem::take(&mut self.dir);
        // If the node has its own working directory, set it from the `dir` option. A node that uses
        // the process's working directory has already changed it while reading the configuration.
        if matches!(dir, WorkingDir::Private(_)) {
            let path = self.config.dir();
            dir.change(Path::new(&path)).map_err(|error| {
                let message = format!("Can't use the directory {path}: {}", error_text(&error));
                StartErrorKind::Config.error(message).caused_by(error)
            })?;
            self.config.set_working_dir(&dir.absolute());
        }
        Log::check_file(&self.config, &dir).map_err(|text| StartErrorKind::Config.error(text))?;
        Ok(Arc::new(Context {
            log: Log::new(&self.config),
            audit: std::sync::OnceLock::new(),
            dir,
            control: self.control,
            launch: self.launch.clone(),
            lifetime: Lifetime::default(),
        }))
    }
}
