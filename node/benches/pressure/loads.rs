//! The clients. Most need more memory in total than a full node has left.

use std::io;
use std::thread;
use std::time::Duration;

use shoal_testkit::{Connection, request};

use crate::data::{self, JOB_LEN, PAGES, set};
use crate::task::Kind::{Greedy, Healthy};
use crate::task::{Load, Task, value};

pub(crate) const ALL: &[Load] = &[
    Load::new("writers", Healthy, writers),
    Load::new("readers", Healthy, readers),
    Load::new("large-value", Healthy, large_value),
    Load::new("write-pipeline", Healthy, write_pipeline),
    Load::new("read-pipeline", Healthy, read_pipeline),
    Load::new("queues", Healthy, queues),
    Load::new("publisher", Healthy, publisher),
    Load::new("tracking", Healthy, tracking),
    Load::new("scripts", Healthy, scripts),
    Load::new("transactions", Healthy, transactions),
    Load::new("stalled-readers", Greedy, stalled_readers),
    Load::new("stalled-writers", Greedy, stalled_writers),
    Load::new("script-cache", Greedy, script_cache),
    Load::new("large-scripts", Greedy, large_scripts),
    Load::new("large-transaction", Greedy, large_transaction),
    Load::new("large-results", Greedy, large_results),
    Load::new("large-effects", Greedy, large_effects),
];

/// The time for which a stalled client stays connected.
const STALL: Duration = Duration::from_secs(8);

fn writers(task: &mut Task<'_>) -> io::Result<()> {
    let (count, value) = (
        task.draw.pick(&[60, 100, 300]),
        value(task.draw.pick(&PAGES)),
    );
    let writes = task.percent(20).div_ceil(count * value.len());
    task.in_parallel(count, |index, client| {
        let key = format!("{}:{}", task.id, index % 5);
        (0..writes).try_for_each(|_| task.pipeline(client, 1, |_| set(&key, &value)))
    });
    Ok(())
}

fn readers(task: &mut Task<'_>) -> io::Result<()> {
    let (read, len) = draw_read(task);
    let depth = task.percent(30).div_ceil(100 * len);
    task.in_parallel(100, |_, client| {
        task.pipeline(client, depth, |_| read.clone())
    });
    Ok(())
}

fn large_value(task: &mut Task<'_>) -> io::Result<()> {
    let (client, percent) = (&mut task.connect()?, task.draw.pick(&[1, 2, 4]));
    task.pipeline(client, 1, |_| set(&task.id, &value(task.percent(percent))))?;
    task.call(client, &["GET", &task.id])
}

fn write_pipeline(task: &mut Task<'_>) -> io::Result<()> {
    let value = value(task.draw.pick(&[3000, 10_000, 100_000]));
    let write = |it| set(&format!("{}:{it}", task.id), &value);
    task.pipeline(&mut task.connect()?, task.percent(15) / value.len(), write)
}

fn read_pipeline(task: &mut Task<'_>) -> io::Result<()> {
    let (read, len) = draw_read(task);
    task.pipeline(&mut task.connect()?, task.percent(15) / len, |_| {
        read.clone()
    })
}

fn queues(task: &mut Task<'_>) -> io::Result<()> {
    let count = task.percent(1) / JOB_LEN;
    task.in_parallel(4, |_, client| data::turn_queues(task, client, count));
    Ok(())
}

/// Publishes to subscribers that never read, and to one that does.
fn publisher(task: &mut Task<'_>) -> io::Result<()> {
    let (count, len) = (task.draw.pick(&[0, 5, 50]), task.draw.pick(&[4000, 50_000]));
    let (subscribe, message) = (["SUBSCRIBE", &task.id], value(len));
    let _stalled = stall(task, count, &request(&subscribe));
    let (reader, client) = (&mut task.connect()?, &mut task.connect()?);
    task.call(reader, &subscribe)?;
    let batch = 200_000 / len;
    (0..task.percent(15) / 200_000).try_for_each(|_| {
        task.pipeline(client, batch, |_| request(&["PUBLISH", &task.id, &message]))?;
        task.receive(reader, batch)
    })
}

/// Reads missing keys, which the node must remember.
fn tracking(task: &mut Task<'_>) -> io::Result<()> {
    let (client, len) = (&mut task.connect()?, task.draw.pick(&[100, 400]));
    client.run_all(&[&["HELLO", "3"], &["CLIENT", "TRACKING", "ON"]])?;
    for batch in 0..task.percent(15) / (len + 150) / 500 {
        let keys = (0..500).map(|it| format!("{}:{batch}:{it:0len$}", task.id));
        let mut reply = client.ask(&Vec::from_iter(["EXISTS".into()].into_iter().chain(keys)))?;
        // Skips the invalidations.
        while reply.as_items().is_some() {
            reply = client.receive()?;
        }
        if let Some(error) = reply.as_error() {
            return Err(io::Error::other(String::from_utf8_lossy(error)));
        }
    }
    Ok(())
}

fn scripts(task: &mut Task<'_>) -> io::Result<()> {
    let script = "redis.call('DEL', KEYS[1]) \
                  return redis.call('SET', KEYS[1], redis.call('GET', KEYS[2]), 'EX', 86400)";
    task.in_parallel(4, |index, client| {
        task.batches(client, task.percent(2) / 10_000, |it| {
            request(&[
                "EVAL",
                script,
                "2",
                &format!("{}:{index}:{it}", task.id),
                "page:10000",
            ])
        })
    });
    Ok(())
}

fn transactions(task: &mut Task<'_>) -> io::Result<()> {
    task.in_parallel(40, |index, client| {
        transact(task, client, index, task.percent(1) / 4)
    });
    Ok(())
}

fn stalled_readers(task: &mut Task<'_>) -> io::Result<()> {
    let (count, (read, len)) = (task.draw.pick(&[3, 20, 80]), draw_read(task));
    // The kernel's buffers take the first 4 MB.
    let mut requests = read.repeat((task.percent(50) / count + 4_000_000) / len);
    requests.extend(request(&[task.draw.pick(&["PING", "QUIT"])]));
    let _stalled = stall(task, count, &requests);
    thread::sleep(STALL);
    Ok(())
}

fn stalled_writers(task: &mut Task<'_>) -> io::Result<()> {
    let count = task.draw.pick(&[8, 100]);
    let write = set(&task.id, &value(task.percent(25) / count));
    let _stalled = stall(task, count, &write[..write.len() - 100]);
    thread::sleep(STALL);
    Ok(())
}

fn script_cache(task: &mut Task<'_>) -> io::Result<()> {
    let (client, text) = (&mut task.connect()?, value(200_000));
    let is_loaded = task.draw.pick(&[false, true]);
    let result = (0..task.percent(12) / text.len()).try_for_each(|it| {
        let script = format!("return #'{it}{text}'");
        match is_loaded {
            true => task.call(client, &["SCRIPT", "LOAD", &script]),
            false => task.call(client, &["EVAL", &script, "1", "list"]),
        }
    });
    task.call(&mut task.connect()?, &["SCRIPT", "FLUSH"])?;
    result
}

fn large_scripts(task: &mut Task<'_>) -> io::Result<()> {
    let scripts = [
        "return #redis.call('KEYS', '*')",
        "return redis.call('LRANGE', KEYS[1], 0, -1)",
        "local t, s = {}, ('x'):rep(10000) for i = 1, ARGV[1] / 10000 do t[i] = s .. i end",
        "local s = ('x'):rep(10000) for i = 1, ARGV[1] / 40000 do redis.call('SETEX', 's' .. i, 9999, s) end",
    ];
    let (script, size) = (task.draw.pick(&scripts), task.percent(50).to_string());
    task.call(&mut task.connect()?, &["EVAL", script, "1", "list", &size])
}

fn large_transaction(task: &mut Task<'_>) -> io::Result<()> {
    let percent = task.draw.pick(&[3, 6, 12]);
    transact(task, &mut task.connect()?, 0, task.percent(percent))
}

fn large_results(task: &mut Task<'_>) -> io::Result<()> {
    let commands = [
        "KEYS *",
        "SUNION even odd",
        "ZUNION 2 even odd",
        "SORT even ALPHA LIMIT 0 1",
        "LRANGE list 0 -1",
        "XRANGE stream - +",
        "DUMP stream",
    ];
    let args = Vec::from_iter(task.draw.pick(&commands).split(' '));
    task.call(&mut task.connect()?, &args)
}

/// Sends a short command that creates a large value.
fn large_effects(task: &mut Task<'_>) -> io::Result<()> {
    let (key, percent) = (&task.id, task.draw.pick(&[5, 45, 200]));
    let size = task.percent(percent).to_string();
    let commands: [&[&str]; 4] = [
        &["SETRANGE", key, &size, "x"],
        &["BF.RESERVE", key, "0.02", &size],
        &["COPY", "stream", key],
        &["SUNIONSTORE", key, "even", "odd"],
    ];
    let (command, client) = (task.draw.pick(&commands), &mut task.connect()?);
    task.call(client, command)?;
    // The value becomes part of the cache, and may be there at the restart.
    task.call(client, &["EXPIRE", key, "86400"])
}

/// Returns a read, and the length of its reply.
fn draw_read(task: &mut Task<'_>) -> (Vec<u8>, usize) {
    let len = task.draw.pick(&PAGES);
    let read = match task.draw.below(2) {
        0 => request(&["GET", &format!("page:{len}")]),
        _ => request(&["LRANGE", "list", "1", &(len / JOB_LEN).to_string()]),
    };
    (read, len)
}

/// Writes `bytes` to the cache in one transaction.
fn transact(
    task: &Task<'_>,
    client: &mut Connection,
    index: usize,
    bytes: usize,
) -> io::Result<()> {
    let (value, count) = (value(10_000), bytes / 10_000);
    task.pipeline(client, count + 2, |it| match it {
        0 => request(&["MULTI"]),
        _ if it > count => request(&["EXEC"]),
        _ => set(&format!("{}:{index}:{it}", task.id), &value),
    })
}

/// Opens connections that send as much of `bytes` as the node accepts, and never read.
fn stall(task: &Task<'_>, count: usize, bytes: &[u8]) -> Vec<Connection> {
    let mut clients = Vec::from_iter((0..count).map_while(|_| task.connect().ok()));
    for client in &mut clients {
        let timeout = client
            .stream()
            .set_write_timeout(Some(Duration::from_millis(100)));
        let _ = timeout.and_then(|()| client.send(bytes));
    }
    clients
}
