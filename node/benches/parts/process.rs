//! What the kernel knows of a process.

use std::collections::BTreeMap;
use std::fs;
use std::io;

/// CPU time of all living threads since the start, in nanoseconds.
pub(crate) fn cpu_nanos(pid: u32) -> io::Result<u64> {
    Ok(cpu_nanos_by_thread(pid)?.values().sum())
}

/// The same for each thread, by its id. That of the first thread is the id of the process.
pub(crate) fn cpu_nanos_by_thread(pid: u32) -> io::Result<BTreeMap<u32, u64>> {
    let mut threads = BTreeMap::new();
    for task in fs::read_dir(format!("/proc/{pid}/task"))? {
        let task = task?;
        let text = match fs::read_to_string(task.path().join("schedstat")) {
            // It ended just now.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            text => text?,
        };
        let id = task.file_name().to_string_lossy().parse::<u32>().ok();
        let nanos = text
            .split(' ')
            .next()
            .and_then(|word| word.parse::<u64>().ok());
        threads.extend(id.zip(nanos));
    }
    Ok(threads)
}

/// CPU time of a process and of the children that it waited for, in seconds; the kernel counts it in ticks.
pub(crate) fn cpu_seconds_of_family(pid: u32) -> io::Result<f64> {
    let text = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // The name may contain anything; four times stand from the twelfth field behind it on.
    let behind_name = text.rsplit(')').next().unwrap_or_default();
    let times = behind_name.split_whitespace().skip(11).take(4);
    let ticks: u64 = times.filter_map(|word| word.parse::<u64>().ok()).sum();
    Ok(ticks as f64 / rustix::param::clock_ticks_per_second() as f64)
}

/// The resident set, in bytes.
pub(crate) fn resident_bytes(pid: u32) -> io::Result<u64> {
    field(&format!("/proc/{pid}/status"), "VmRSS:")
}

/// The largest that the resident set ever was, in bytes.
pub(crate) fn peak_bytes(pid: u32) -> io::Result<u64> {
    field(&format!("/proc/{pid}/status"), "VmHWM:")
}

/// The memory of a process and its children, in bytes. What several share is split among them, so that the sum counts
/// it once.
pub(crate) fn family_bytes(pid: u32) -> io::Result<u64> {
    let mut total = proportional_bytes(pid)?;
    for child in children(pid)? {
        // It may have ended just now.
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

/// A field that is given in KiB.
fn field(path: &str, name: &str) -> io::Result<u64> {
    let text = fs::read_to_string(path)?;
    let kib = text.lines().find_map(|line| line.strip_prefix(name));
    let kib = kib
        .and_then(|rest| rest.split_whitespace().next())
        .and_then(|word| word.parse::<u64>().ok());
    kib.map(|kib| kib * 1024)
        .ok_or_else(|| io::ErrorKind::InvalidData.into())
}
