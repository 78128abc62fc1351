//! The function libraries, which are stored and replicated like keys.

use core::time::Duration;

use bytes::Bytes;
use shoal_config::REDIS_VERSION;
use shoal_resp::Args;
use shoal_script::{HostCall, Libraries, LogLevel, Refused, ScriptHost, Tick};
use shoal_settings::document;

use crate::data_plane::base::{Outbox, printable};
use crate::data_plane::stats::timing::{TimeLimit, Timing};

/// The time for which the new libraries of one command may run while they load, as in Redis.
const LOAD_TIME_MAX: Duration = Duration::from_millis(500);
/// The error for a library that exceeds [`LOAD_TIME_MAX`].
pub(crate) const LOAD_TIMEOUT: &str = "FUNCTION LOAD timeout";

/// The function libraries.
#[derive(Debug)]
pub(crate) struct Functions {
    pub(crate) libraries: Libraries,
}

impl Default for Functions {
    fn default() -> Self {
        Self {
            libraries: Libraries::new(REDIS_VERSION),
        }
    }
}

impl Functions {
    /// Returns the source code of all libraries, for snapshots.
    pub(crate) fn sources(&self) -> impl Iterator<Item = &[u8]> {
        let libraries = self.libraries.iter();
        libraries.map(|library| library.source.as_slice())
    }

    /// Returns whether the libraries are exactly those of a document of shared settings.
    pub(crate) fn are(&self, shared: &document::Libraries) -> bool {
        self.sources().eq(shared.values().map(Vec::as_slice))
    }

    /// Loads a library from a snapshot.
    ///
    /// # Errors
    /// Returns the error message if the library fails to load.
    pub(crate) fn load(
        &mut self,
        source: &[u8],
        replace: bool,
        outbox: &mut Outbox,
    ) -> Result<(), String> {
        let mut host = LoadHost::for_replay(outbox);
        let loaded = self.libraries.load(&mut host, source, replace);
        loaded.map(|_| ()).map_err(|error| printable(&error.0))
    }

    /// Checks that these libraries can be loaded, without changing the current ones.
    ///
    /// # Errors
    /// Returns the error message of the first library that fails to load.
    pub(crate) fn try_all(&mut self, sources: &[Bytes], outbox: &mut Outbox) -> Result<(), String> {
        let mut beside = self.libraries.empty_with_same_state();
        for source in sources {
            let loaded = beside.load(&mut LoadHost::for_replay(outbox), source, false);
            loaded.map_err(|error| printable(&error.0))?;
        }
        Ok(())
    }

    /// Removes all libraries, and frees their Lua state.
    pub(crate) fn forget(&mut self) {
        self.libraries.flush();
    }
}

/// The [`ScriptHost`] for the top-level code of a library that is being loaded. That code may
/// register functions and log, but not call commands.
pub(crate) struct LoadHost<'a> {
    outbox: &'a mut Outbox,
    /// Whether the library comes from a snapshot, the AOF, the primary or the shared settings.
    pub(crate) is_replay: bool,
    /// The stopwatch, unless the library is exempt from [`LOAD_TIME_MAX`].
    timing: Option<&'a mut Timing>,
    /// Starts at Lua's first check, so that compiling a large source does not count.
    limit: Option<TimeLimit>,
}

impl<'a> LoadHost<'a> {
    /// Creates the host for a client's library, which has a time limit if `timing` is given.
    pub(crate) const fn for_client(outbox: &'a mut Outbox, timing: Option<&'a mut Timing>) -> Self {
        Self {
            outbox,
            is_replay: false,
            timing,
            limit: None,
        }
    }

    /// Creates the host for a library that has been accepted before. Such a library has no time
    /// limit, because it must also load on a slower or busier machine.
    pub(crate) const fn for_replay(outbox: &'a mut Outbox) -> Self {
        let mut host = Self::for_client(outbox, None);
        host.is_replay = true;
        host
    }

    /// Returns the time limit, if there is one, and a new reading of the stopwatch.
    fn read_limit(&mut self) -> Option<(&mut TimeLimit, Option<u64>)> {
        let reading = self.timing.as_mut()?.read();
        let limit = TimeLimit::new(reading, LOAD_TIME_MAX);
        Some((self.limit.get_or_insert(limit), reading))
    }
}

impl ScriptHost for LoadHost<'_> {
    fn call(&mut self, _: &HostCall<'_>, _: &mut Vec<u8>) -> Result<(), Refused> {
        Err(Refused::new(
            "This Redis command is not allowed from script",
        ))
    }

    fn log(&mut self, level: LogLevel, text: &[u8]) {
        let text = String::from_utf8_lossy(text);
        self.outbox.log(level, text);
    }

    fn is_allowed(&mut self, _: Args<'_>) -> Option<bool> {
        None
    }

    fn tick(&mut self) -> Tick {
        if (self.read_limit()).is_some_and(|(limit, reading)| limit.tick(reading)) {
            Tick::Kill(LOAD_TIMEOUT)
        } else {
            Tick::Continue
        }
    }

    fn is_overdue(&mut self) -> bool {
        (self.read_limit()).is_some_and(|(limit, reading)| limit.has_expired_at(reading))
    }
}
