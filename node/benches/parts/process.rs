//! Process statistics from `/proc`.

use std::fs;
use std::io;

/// Returns the ID of the calling thread.
pub(crate) fn thread_id() -> io::Result<u32> {
    let path = fs::read_link("/proc/thread-self")?;
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.parse().map_err(io::Error::other)
}

/// Returns the CPU time of a process and its reaped children, in seconds with tick resolution.
pub(crate) fn cpu_seconds_of_family(pid: u32) -> io::Result<f64> {
    let text = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // The command name may contain any character. Fields 12 to 15 after it are the CPU times.
    let after_name = text.rsplit(')').next().unwrap_or_default();
    let times = after_name.split_whitespace().skip(11).take(4);
    let ticks: u64 = times.filter_map(|word| word.parse::<u64>().ok()).sum();
    Ok(ticks as f64 / rustix::param::clock_ticks_per_second() as f64)
}

/// Returns the resident set size (RSS), in bytes.
pub(crate) fn resident_bytes(pid: u32) -> io::Result<u64> {
    field(&format!("/proc/{pid}/status"), "VmRSS:")
}

/// Returns the peak RSS, in bytes.
pub(crate) fn peak_bytes(pid: u32) -> io::Result<u64> {
    field(&format!("/proc/{pid}/status"), "VmHWM:")
}

/// Returns the memory of a process and its children in bytes, counting shared pages once (PSS).
pub(crate) fn family_bytes(pid: u32) -> io::Result<u64> {
    let mut total = proportional_bytes(pid)?;
    for child in children(pid)? {
        // The child may have just exited.
        total += proportional_bytes(child).unwrap_or(0);
    }
    Ok(total)
}

fn proportional_bytes(pid: u32) -> io::Result<u64> {
    field(&format!("/proc/{pid}/smaps_rollup"), "Pss:")
}

fn children(pid: u32) -> io::Result<Vec<u32>> {
    let text = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children"))?;
    let pids = text.split_whitespace().filter_map(|word| word.parse().ok());
    Ok(pids.collect())
}

/// Reads a field that is given in KiB, and returns it in bytes.
fn field(path: &str, name: &str) -> io::Result<u64> {
    let text = fs::read_to_string(path)?;
    let kib = text.lines().find_map(|line| line.strip_prefix(name));
    let kib = kib
        .and_then(|rest| rest.split_whitespace().next())
        .and_then(|word| word.parse::<u64>().ok());
    kib.map(|kib| kib * 1024)
        .ok_or_else(|| io::ErrorKind::InvalidData.into())
}
