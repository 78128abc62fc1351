//! A stub script host for the scripting fuzz targets.

use shoal_resp::Args;
use shoal_script::{HostCall, LogLevel, Refused, ScriptHost, Tick};

/// A script host that rejects every command, and kills a script at its third periodic
/// [`ScriptHost::tick`] callback. The field counts those callbacks.
pub(crate) struct StubHost(pub(crate) u32);

impl ScriptHost for StubHost {
    fn call(&mut self, _: &HostCall<'_>, _: &mut Vec<u8>) -> Result<(), Refused> {
        Err(Refused::new("the stub host runs no commands"))
    }

    fn log(&mut self, _: LogLevel, _: &[u8]) {}

    fn is_allowed(&mut self, _: Args<'_>) -> Option<bool> {
        None
    }

    fn tick(&mut self) -> Tick {
        self.0 += 1;
        match self.0 {
            0..3 => Tick::Pause,
            _ => Tick::Kill("tick limit reached"),
        }
    }
}
