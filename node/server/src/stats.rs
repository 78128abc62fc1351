//! Process and memory statistics for INFO.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use shoal_core::{MemoryStats, ProcessInfo};
use shoal_slots::Instant;

use crate::allocator::{self, Probe};
use crate::data::Data;
use crate::process::usage::{self, CpuTime};
use crate::{ProcessControl, container, context};

/// The interval for memory statistics, while the data plane is active and wants them.
const BUSY_INTERVAL: Duration = Duration::from_millis(100);
/// The interval for CPU times and memory statistics in any case.
const INTERVAL: Duration = Duration::from_secs(1);
/// The interval for the container's memory limit, which can be resized.
const CONTAINER_INTERVAL: Duration = Duration::from_secs(10);

/// Refreshes the statistics periodically.
///
/// It runs after the data plane's timers, because a timer of its own would double the wake-ups of a
/// lightly loaded node.
pub(crate) struct Sampler {
    probe: Probe,
    info: RefCell<ProcessInfo>,
    polled_at: Cell<Instant>,
}

impl Sampler {
    pub(crate) fn new(info: ProcessInfo) -> Self {
        Self {
            probe: Probe::default(),
            info: RefCell::new(info),
            polled_at: Cell::new(Instant::ORIGIN),
        }
    }

    /// Returns the time by which to call [`Self::poll`]. The cron tick is no later, unless `hz` is
    /// below its default.
    pub(crate) fn deadline(&self) -> Instant {
        self.polled_at.get() + BUSY_INTERVAL
    }

    /// Reads the statistics for which a new interval has begun since the previous call.
    pub(crate) fn poll(&self, data: &Rc<Data>, now: Instant) {
        let times = [self.polled_at.replace(now), now];
        let is_due = |interval: Duration| {
            let [before, now] = times.map(|it| it.as_micros() / interval.as_micros() as u64);
            before != now
        };
        if !is_due(BUSY_INTERVAL) {
            return;
        }
        data.io.proxy.count_connections(data);
        let is_active = data.io.notifier.take_active();
        if is_due(INTERVAL) || (is_active && data.plane.lock().wants_memory_stats()) {
            data.refresh_memory(&self.probe);
        } else if is_active {
            data.call_without_activity(|plane| data.share_memory(plane));
        }
        if is_due(CONTAINER_INTERVAL) {
            let limit = container::budget();
            data.call_without_activity(|plane| plane.set_container_memory(limit));
        }
        if is_due(INTERVAL) {
            let mut info = self.info.borrow_mut();
            refresh_cpu_time(&mut info);
            data.plane.lock().set_process_info(info.clone());
            if let Some(log) = context::current().audit.get() {
                data.plane.lock().set_audit_lines_lost(log.lost());
            }
        }
    }
}

/// Returns the process information for `INFO` that never changes, such as the PID, OS and
/// executable.
pub(crate) fn process_info(config_file: Option<&str>) -> ProcessInfo {
    let system = rustix::system::uname();
    let word = |text: &std::ffi::CStr| text.to_string_lossy().into_owned();
    let executable = std::env::current_exe().unwrap_or_default();
    ProcessInfo {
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
        ..ProcessInfo::default()
    }
}

/// Updates the CPU times. Must be called on the data thread.
pub(crate) fn refresh_cpu_time(info: &mut ProcessInfo) {
    if let Some(time) = CpuTime::of_process() {
        (info.cpu_user, info.cpu_sys) = (time.user, time.system);
    }
    if let Some(time) = CpuTime::of_thread() {
        (info.cpu_user_main_thread, info.cpu_sys_main_thread) = (time.user, time.system);
    }
}

/// Returns the current memory statistics of the process, without the proxy's share.
///
/// If the allocator provides none, only the resident set size is known, and the data plane uses its
/// own accounting. The resident set size is no substitute, because deleting keys may not lower it.
pub(crate) fn memory(probe: &Probe) -> MemoryStats {
    if !context::controls(ProcessControl::ALLOCATOR) {
        // An embedded node shares the process with other code, so process-wide statistics would be
        // misleading. Return zeros, which makes the data plane use its own memory accounting.
        return MemoryStats::default();
    }
    let mut stats = probe.read();
    stats.rss = usage::resident_memory().unwrap_or(0);
    stats
}
