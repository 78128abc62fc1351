//! CPU affinity of threads (`server_cpulist` and related options).

/// Pins the calling thread to the CPUs in `list`. Threads that it spawns later inherit this
/// affinity. Does nothing if `list` is `None`.
#[cfg(target_os = "linux")]
pub(crate) fn pin(list: Option<&str>) {
    use rustix::thread::{CpuSet, sched_setaffinity};
    use shoal_platform::error_text;

    let Some(list) = list else {
        return;
    };
    let Some(processors) = shoal_config::parse_cpu_list(list) else {
        crate::log::warning(&format!("Invalid CPU list: {list}"));
        return;
    };
    let mut set = CpuSet::new();
    for processor in processors.into_iter().filter(|it| *it < CpuSet::MAX_CPU) {
        set.set(processor);
    }
    if let Err(error) = sched_setaffinity(None, &set) {
        let reason = error_text(&error.into());
        crate::log::warning(&format!("Cannot set the CPU affinity to {list}: {reason}"));
    }
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn pin(_: Option<&str>) {}

/// Returns a function that gives the calling thread its present affinity again.
pub(crate) fn save_affinity() -> impl Fn() {
    #[cfg(target_os = "linux")]
    let saved = rustix::thread::sched_getaffinity(None);
    move || {
        #[cfg(target_os = "linux")]
        if let Ok(set) = &saved {
            // After a failure, the thread merely stays pinned.
            let _ = rustix::thread::sched_setaffinity(None, set);
        }
    }
}
