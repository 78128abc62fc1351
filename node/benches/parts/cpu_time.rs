//! The CPU time of processes and their threads.
//!
//! The scheduler's statistics are not exact. When a system call wakes another thread on the same
//! core, Linux can charge the rest of that call to the woken thread. This favors a server that
//! makes few long calls, as Shoal does. A thread's *task clock*, the counter that `perf stat`
//! shows, runs until the actual context switch.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::path::Path;
use std::sync::{Mutex, Once, PoisonError};
use std::{fs, io};

use rustix::io::Errno;

/// Reads a thread's CPU time in nanoseconds, even after the thread has exited.
type Clock = Box<dyn FnMut() -> io::Result<u64> + Send>;

/// Returns the total CPU time of a process's threads, in nanoseconds.
pub(crate) fn nanos(pid: u32) -> io::Result<u64> {
    Ok(nanos_by_thread(pid)?.values().sum())
}

/// Returns the CPU time in nanoseconds by thread ID. The main thread's ID equals `pid`.
///
/// The result includes every thread that an earlier call saw, so that the total never decreases.
pub(crate) fn nanos_by_thread(pid: u32) -> io::Result<BTreeMap<u32, u64>> {
    static PROCESSES: Mutex<BTreeMap<u32, BTreeMap<u32, Clock>>> = Mutex::new(BTreeMap::new());
    let mut processes = PROCESSES.lock().unwrap_or_else(PoisonError::into_inner);
    // Each task clock holds a file descriptor.
    processes.retain(|pid, _| Path::new(&format!("/proc/{pid}")).exists());
    let clocks = processes.entry(pid).or_default();
    for task in fs::read_dir(format!("/proc/{pid}/task"))? {
        let name = task?.file_name();
        let thread = name.to_string_lossy().parse().map_err(io::Error::other)?;
        if let Entry::Vacant(entry) = clocks.entry(thread) {
            entry.insert(open(thread)?);
        }
    }
    let read = |(thread, clock): (&u32, &mut Clock)| Ok((*thread, clock()?));
    clocks.iter_mut().map(read).collect()
}

/// Opens a thread's task clock, or falls back to the scheduler's statistics with a warning.
#[allow(clippy::print_stderr)]
fn open(thread: u32) -> io::Result<Clock> {
    static WARNING: Once = Once::new();
    let mut statistics = scheduler_clock(thread);
    Ok(task_clock(thread, statistics()?).unwrap_or_else(|error| {
        if !has_exited(&error) {
            WARNING.call_once(|| {
                eprintln!(
                    "CPU times may favor Shoal, because perf_event_open has failed: {error}. Set \
                     kernel.perf_event_paranoid to at most 2, and run outside a container."
                );
            });
        }
        statistics
    }))
}

/// Returns a task clock that starts at `earlier`, the time that the thread has already used.
#[cfg(all(
    target_os = "linux",
    any(target_arch = "x86_64", target_arch = "aarch64")
))]
fn task_clock(thread: u32, earlier: u64) -> io::Result<Clock> {
    let mut counter = perf_event::Builder::new()
        .kind(perf_event::events::Software::TASK_CLOCK)
        .observe_pid(thread.cast_signed())
        .build()?;
    counter.enable()?;
    Ok(Box::new(move || Ok(earlier + counter.read()?)))
}

#[cfg(not(all(
    target_os = "linux",
    any(target_arch = "x86_64", target_arch = "aarch64")
)))]
fn task_clock(_: u32, _: u64) -> io::Result<Clock> {
    Err(io::ErrorKind::Unsupported.into())
}

fn scheduler_clock(thread: u32) -> Clock {
    let mut nanos = 0;
    Box::new(move || {
        match fs::read_to_string(format!("/proc/{thread}/schedstat")) {
            Ok(text) => {
                let word = text.split(' ').next().unwrap_or_default();
                nanos = word.parse().map_err(io::Error::other)?;
            }
            Err(error) if has_exited(&error) => {}
            Err(error) => return Err(error),
        }
        Ok(nanos)
    })
}

fn has_exited(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::NOENT | Errno::SRCH)
    )
}
