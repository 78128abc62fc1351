//! What only the process can know of itself, for INFO.

use std::fs::{File, read_to_string};
use std::io::Read;
use std::time::Duration;

use shoal_core::{MemoryFacts, ProcessFacts};

use crate::allocator::{self, Probe};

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
        system_memory_bytes: meminfo("MemTotal:"),
        ..ProcessFacts::default()
    }
}

/// Reads again what changes. Called on the thread that executes commands.
pub(crate) fn refresh(facts: &mut ProcessFacts) {
    if let Some(time) = cpu_time("/proc/self/stat") {
        (facts.cpu_user, facts.cpu_sys) = time;
    }
    if let Some(time) = cpu_time("/proc/thread-self/stat") {
        (facts.cpu_user_main_thread, facts.cpu_sys_main_thread) = time;
    }
}

/// In user space, and in the kernel.
fn cpu_time(stat: &str) -> Option<(Duration, Duration)> {
    // With room for all of it, or it is read in six pieces.
    let mut text = String::with_capacity(1024);
    File::open(stat).ok()?.read_to_string(&mut text).ok()?;
    // The name in parentheses may contain blanks; what follows it is regular.
    let (_, after_name) = text.rsplit_once(')')?;
    let per_second = rustix::param::clock_ticks_per_second().max(1);
    let time = |index| {
        let ticks = nth_number(after_name, index)?;
        Some(Duration::from_millis(ticks * 1000 / per_second))
    };
    time(11).zip(time(12))
}

/// What is known of the memory at this moment. An allocator that says nothing is taken to have given out all of it.
pub(crate) fn memory(probe: &Probe) -> MemoryFacts {
    let page = rustix::param::page_size() as u64;
    let resident = read_to_string("/proc/self/statm")
        .ok()
        .and_then(|text| nth_number(&text, 1));
    let mut facts = probe.read();
    facts.rss = resident.unwrap_or(0) * page;
    if facts.allocated == 0 {
        (facts.allocated, facts.active, facts.resident) = (facts.rss, facts.rss, facts.rss);
    }
    facts
}

fn nth_number(text: &str, index: usize) -> Option<u64> {
    text.split_whitespace().nth(index)?.parse().ok()
}

fn meminfo(name: &str) -> u64 {
    let text = read_to_string("/proc/meminfo").unwrap_or_default();
    let line = text.lines().find(|line| line.starts_with(name));
    line.and_then(|line| nth_number(line, 1)).unwrap_or(0) * 1024
}
