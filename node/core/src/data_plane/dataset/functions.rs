//! The function libraries, which are stored and replicated like keys.

use bytes::Bytes;
use shoal_config::REDIS_VERSION;
use shoal_resp::Args;
use shoal_script::{HostCall, Libraries, LogLevel, Refused, ScriptHost, Tick};
use shoal_settings::document;

use crate::data_plane::base::{Outbox, printable};

/// The time limit for loading a library, in ticks of 100,000 Lua instructions. Redis allows 500 ms.
const TICKS_MAX: u32 = 500;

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
        let mut host = LoadHost::new(outbox, true);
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
            let loaded = beside.load(&mut LoadHost::new(outbox, true), source, false);
            loaded.map_err(|error| printable(&error.0))?;
        }
        Ok(())
    }

    /// Removes all libraries before the dataset is replaced.
    pub(crate) fn forget(&mut self) {
        self.libraries.flush();
    }
}

/// The [`ScriptHost`] for the top-level code of a library that is being loaded. That code may
/// register functions and log, but not call commands.
pub(crate) struct LoadHost<'a> {
    outbox: &'a mut Outbox,
    /// Whether the library comes from a snapshot, the AOF or the primary. Such a library has been
    /// validated before, and is exempt from the time limit [`TICKS_MAX`].
    pub(crate) is_replay: bool,
    ticks: u32,
}

impl<'a> LoadHost<'a> {
    pub(crate) const fn new(outbox: &'a mut Outbox, is_replay: bool) -> Self {
        Self {
            outbox,
            is_replay,
            ticks: 0,
        }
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
        self.ticks += 1;
        if !self.is_replay && self.ticks > TICKS_MAX {
            Tick::Kill("FUNCTION LOAD timeout")
        } else {
            Tick::Continue
        }
    }
}
