//! CPU time and memory usage of this process, as the operating system reports them.

use std::mem::MaybeUninit;
use std::time::Duration;

/// CPU time consumed so far.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CpuTime {
    pub(crate) user: Duration,
    pub(crate) system: Duration,
}

impl CpuTime {
    /// Returns the CPU time of all threads.
    pub(crate) fn of_process() -> Option<Self> {
        Self::of(libc::RUSAGE_SELF)
    }

    /// Returns the CPU time of the calling thread. Only Linux reports it.
    pub(crate) fn of_thread() -> Option<Self> {
        #[cfg(target_os = "linux")]
        return Self::of(libc::RUSAGE_THREAD);
        #[cfg(not(target_os = "linux"))]
        None
    }

    fn of(who: libc::c_int) -> Option<Self> {
        let mut usage = MaybeUninit::<libc::rusage>::zeroed();
        // SAFETY: the pointer is valid for writing one `rusage`.
        if unsafe { libc::getrusage(who, usage.as_mut_ptr()) } != 0 {
            return None;
        }
        // SAFETY: `rusage` consists of integers, so it was initialized when it was zeroed.
        let usage = unsafe { usage.assume_init() };
        let duration = |time: libc::timeval| {
            let seconds = Duration::from_secs(u64::try_from(time.tv_sec).ok()?);
            Some(seconds + Duration::from_micros(u64::try_from(time.tv_usec).ok()?))
        };
        Some(Self {
            user: duration(usage.ru_utime)?,
            system: duration(usage.ru_stime)?,
        })
    }
}

/// Returns the physical memory of the machine, in bytes.
pub(crate) fn system_memory() -> Option<u64> {
    // SAFETY: `sysconf` has no preconditions.
    let pages = unsafe { libc::sysconf(libc::_SC_PHYS_PAGES) };
    Some(u64::try_from(pages).ok()? * rustix::param::page_size() as u64)
}

/// Returns the resident set size, in bytes.
pub(crate) fn resident_memory() -> Option<u64> {
    ResidentMemory::open()?.read()
}

/// The source of the resident set size. It stays open, so that reading needs no free descriptor.
pub(crate) struct ResidentMemory(#[cfg(not(target_os = "macos"))] std::fs::File);

#[cfg(not(target_os = "macos"))]
impl ResidentMemory {
    pub(crate) fn open() -> Option<Self> {
        std::fs::File::open("/proc/self/statm").ok().map(Self)
    }

    /// Returns the resident set size, in bytes.
    pub(crate) fn read(&self) -> Option<u64> {
        self.read_with_files().map(|(all, _)| all)
    }

    /// Returns the resident set size, and the part of it that belongs to mapped files.
    pub(crate) fn read_with_files(&self) -> Option<(u64, u64)> {
        let mut buffer = [0; 128];
        let len = std::os::unix::fs::FileExt::read_at(&self.0, &mut buffer, 0).ok()?;
        let statm = std::str::from_utf8(&buffer[..len]).ok()?;
        let page = rustix::param::page_size() as u64;
        let mut fields = statm.split_whitespace().skip(1);
        let mut next = || Some(fields.next()?.parse::<u64>().ok()? * page);
        Some((next()?, next()?))
    }
}

#[cfg(target_os = "macos")]
impl ResidentMemory {
    pub(crate) fn open() -> Option<Self> {
        Some(Self())
    }

    /// Returns the resident set size, and zero for the mapped files, which are not reported.
    #[cfg(feature = "jemalloc")]
    pub(crate) fn read_with_files(&self) -> Option<(u64, u64)> {
        Some((self.read()?, 0))
    }

    /// Returns the resident set size, in bytes.
    pub(crate) fn read(&self) -> Option<u64> {
        let mut info = MaybeUninit::<libc::proc_taskinfo>::zeroed();
        let size = libc::c_int::try_from(size_of::<libc::proc_taskinfo>()).ok()?;
        let pid = rustix::process::getpid().as_raw_pid();
        let buffer = info.as_mut_ptr().cast();
        // SAFETY: `buffer` is valid for writing `size` bytes.
        let written = unsafe { libc::proc_pidinfo(pid, libc::PROC_PIDTASKINFO, 0, buffer, size) };
        // SAFETY: `proc_taskinfo` consists of integers, so it was initialized when it was zeroed.
        (written == size).then(|| unsafe { info.assume_init() }.pti_resident_size)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_reports_nonzero_cpu_time_and_a_plausible_resident_memory_size() {
        let cpu = CpuTime::of_process().unwrap();
        assert!(cpu.user + cpu.system > Duration::ZERO);
        let resident = resident_memory().unwrap();
        assert!((1 << 20..system_memory().unwrap()).contains(&resident));
    }
}
