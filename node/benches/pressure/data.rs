//! The data of the full shard. Only the cache has TTLs, so the rest is never evicted.

use std::io;
use std::thread;
use std::time::{Duration, Instant};

use shoal_testkit::{Connection, request};

use crate::cluster::{HOME, MOVING};
use crate::task::{Kind, Load, Task, value};

pub(crate) const FILL: Load = Load::new("fill", Kind::Operator, fill);
pub(crate) const CHURN: Load = Load::new("churn", Kind::Healthy, churn);
/// The lengths of the strings `page:LENGTH`.
pub(crate) const PAGES: [usize; 3] = [10_000, 100_000, 500_000];
/// The length of an element of `list` and `stream`.
pub(crate) const JOB_LEN: usize = 2000;

const fn stream_len(task: &Task<'_>) -> usize {
    task.percent(12) / JOB_LEN
}

fn fill(task: &mut Task<'_>) -> io::Result<()> {
    let (client, job) = (&mut task.connect()?, value(JOB_LEN));
    for len in PAGES {
        task.call(client, &["SET", &format!("page:{len}"), &value(len)])?;
    }
    task.batches(client, task.percent(25) / JOB_LEN, |_| {
        request(&["RPUSH", "list", &job])
    })?;
    task.batches(client, stream_len(task), |_| {
        request(&["XADD", "stream", "*", "job", &job])
    })?;
    task.batches(client, task.percent(6) / 200, |it| {
        request(&["SADD", ["even", "odd"][it % 2], &format!("{it:0180}")])
    })?;
    task.call(client, &["SELECT", MOVING])?;
    task.batches(client, task.percent(10) / JOB_LEN, |it| match it % 2 {
        0 => request(&["RPUSH", "list", &job]),
        _ => request(&["SET", &it.to_string(), &job]),
    })?;
    task.call(client, &["SELECT", HOME])?;
    write_cache(task, client, task.percent(35), 1000)?;
    if task.cluster.owner(HOME)?.info("evicted_keys")? == "0" {
        task.report.fail("the data does not fill the shard");
    }
    Ok(())
}

/// Writes 1% of the budget per second to the cache, and uses both queues, until the round ends.
/// Each round has another size of values, which fragments the memory.
fn churn(task: &mut Task<'_>) -> io::Result<()> {
    let (client, start) = (&mut task.connect()?, Instant::now());
    let len = task.draw.pick(&[300, 1000, 4000, 20_000, 70_000]);
    while start.elapsed() < Duration::from_secs(3) || task.report.running_count() > 1 {
        write_cache(task, client, (task.percent(1) / 5).min(500 * len), len)?;
        turn_queues(task, client, 1)?;
        thread::sleep(Duration::from_millis(200));
    }
    Ok(())
}

/// Adds `bytes` to the cache, in values of `len` bytes.
pub(crate) fn write_cache(
    task: &mut Task<'_>,
    client: &mut Connection,
    bytes: usize,
    len: usize,
) -> io::Result<()> {
    let (batch, value) = (task.draw.below(1 << 30), value(len));
    task.batches(client, bytes / len, |it| {
        set(&format!("{}:{batch}:{it}", task.id), &value)
    })
}

/// Returns a write to the cache.
pub(crate) fn set(key: &str, value: &str) -> Vec<u8> {
    request(&["SET", key, value, "EX", "86400"])
}

/// Adds `count` jobs to each queue, and removes as many.
pub(crate) fn turn_queues(
    task: &Task<'_>,
    client: &mut Connection,
    count: usize,
) -> io::Result<()> {
    let (job, max) = (value(JOB_LEN), stream_len(task).to_string());
    task.batches(client, 3 * count, |it| match it % 3 {
        0 => request(&["RPUSH", "list", &job]),
        1 => request(&["LPOP", "list"]),
        _ => request(&["XADD", "stream", "MAXLEN", "~", &max, "*", "job", &job]),
    })
}
