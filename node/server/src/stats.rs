//! Process and memory statistics for INFO.

use shoal_core::{MemoryFacts, ProcessFacts};

use crate::allocator::{self, Probe};
use crate::process::usage::{self, CpuTime};
use crate::{ProcessControl, context};

/// Returns the properties that are constant for the life of the process.
pub(crate) fn fixed(config_file: Option<&str>) -> ProcessFacts {
    let system = rustix::system::uname();
    let word = |text: &std::ffi::CStr| text.to_string_lossy().into_owned();
    let executable = std::env::current_exe().unwrap_or_default();
    ProcessFacts {
        pid: std::process::id(),
        os: format!(
            "{} {} {}",
            word(system.sysname()),
            word(system.release()),
            word(system.machine())
        ),
        executable: executable.to_string_lossy().into_owned(),
        config_file: config_file.unwrap_or_default().to_owned(),
        allocator: allocator::name(),
        system_memory_bytes: usage::system_memory().unwrap_or(0),
        ..ProcessFacts::default()
    }
}

/// Updates the CPU times. Must be called on the data thread.
pub(crate) fn refresh(facts: &mut ProcessFacts) {
    if let Some(time) = CpuTime::of_process() {
        (facts.cpu_user, facts.cpu_sys) = (time.user, time.system);
    }
    if let Some(time) = CpuTime::of_thread() {
        (facts.cpu_user_main_thread, facts.cpu_sys_main_thread) = (time.user, time.system);
    }
}

/// Returns the current memory statistics. Uses the RSS if the allocator reports nothing.
pub(crate) fn memory(probe: &Probe) -> MemoryFacts {
    if !context::controls(ProcessControl::ALLOCATOR) {
        // The process has other users of memory, so the plane relies on its own accounting.
        return MemoryFacts::default();
    }
    let mut facts = probe.read();
    facts.rss = usage::resident_memory().unwrap_or(0);
    if facts.allocated == 0 {
        (facts.allocated, facts.active, facts.resident) = (facts.rss, facts.rss, facts.rss);
    }
    facts
}
