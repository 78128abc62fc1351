//! `server_cpulist` and its like: where threads run.

/// From now on this thread, and those that it starts, run on these processors only; `None`: wherever they do now.
#[cfg(target_os = "linux")]
pub(crate) fn pin(list: Option<&str>) {
    use rustix::thread::{CpuSet, sched_setaffinity};
    use shoal_platform::system_text;

    let Some(list) = list else {
        return;
    };
    let Some(processors) = shoal_config::processors(list) else {
        crate::log::warning(&format!("Not a list of processors: {list}"));
        return;
    };
    let mut set = CpuSet::new();
    for processor in processors.into_iter().filter(|it| *it < CpuSet::MAX_CPU) {
        set.set(processor);
    }
    if let Err(error) = sched_setaffinity(None, &set) {
        let reason = system_text(&error.into());
        crate::log::warning(&format!("Cannot run on the processors {list}: {reason}"));
    }
}

/// Elsewhere threads run where the system likes.
#[cfg(not(target_os = "linux"))]
pub(crate) fn pin(_: Option<&str>) {}
