//! What only the process can know of itself, for INFO.

use shoal_core::{MemoryFacts, ProcessFacts};

use crate::allocator::{self, Probe};
use crate::process::usage::{self, CpuTime};
use crate::{ProcessControl, context};

/// What does not change while the process runs.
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

/// Reads again what changes. Called on the thread that executes commands.
pub(crate) fn refresh(facts: &mut ProcessFacts) {
    if let Some(time) = CpuTime::of_process() {
        (facts.cpu_user, facts.cpu_sys) = (time.user, time.system);
    }
    if let Some(time) = CpuTime::of_thread() {
        (facts.cpu_user_main_thread, facts.cpu_sys_main_thread) = (time.user, time.system);
    }
}

/// What is known of the memory at this moment. An allocator that says nothing is taken to have given out all of it.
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
