//! The workloads of the growth benchmark.

use std::error::Error;
use std::io;

use bytes::Bytes;
use shoal_resp::Frame;
use shoal_testkit::{Connection, command};

use crate::parts::program::Program;
use crate::parts::server::Server;

/// The measured part of a workload, which runs after the setup.
pub(crate) type Action<'a> = Box<dyn FnOnce() -> Result<(), Box<dyn Error>> + 'a>;

type Prepared<'a> = Result<Action<'a>, Box<dyn Error>>;

/// A workload with a variable size.
pub(crate) struct Workload {
    pub(crate) name: &'static str,
    /// The base size, in the workload's own unit, such as keys or megabytes.
    pub(crate) size: u32,
    pub(crate) options: &'static [&'static str],
    /// Whether to run on a cluster of two primaries instead of a standalone server.
    pub(crate) in_cluster: bool,
    pub(crate) prepare: for<'a> fn(&'a Server, u32) -> Prepared<'a>,
}

pub(crate) const WORKLOADS: [Workload; 11] = [
    standalone("script, similar strings", 2_000, &[], similar_strings),
    standalone("unread replies, MB", 30, OUTPUT_LIMIT, unread_replies),
    standalone("RESTORE of a hash", 100_000, &[], |server, size| {
        restore(server, size, "HSET", |nth, args| {
            args.extend([format!("field:{nth:010}"), format!("value:{nth:010}")]);
        })
    }),
    standalone("RESTORE of a set", 100_000, &[], |server, size| {
        restore(server, size, "SADD", |nth, args| {
            args.push(format!("member:{nth:010}"));
        })
    }),
    standalone("PUBLISH, many channels", 10_000, &[], publish),
    standalone("SET of a value, MB", 20, &[], |server, size| {
        let mut client = server.connect()?;
        let request = request(&[b"SET", b"large", &megabytes(size)]);
        Ok(Box::new(move || round_trip(&mut client, &request)))
    }),
    standalone("DUMP of a value, MB", 20, &[], |server, size| {
        let mut client = server.connect()?;
        let value = megabytes(size);
        round_trip(&mut client, &request(&[b"SET", b"large", &value]))?;
        Ok(Box::new(move || {
            round_trip(&mut client, &request(&[b"DUMP", b"large"]))
        }))
    }),
    standalone(
        "MSET of three values, MB",
        4,
        SMALL_BUFFERS,
        |server, size| {
            let mut client = server.connect()?;
            let value = &megabytes(size)[..];
            let request = request(&[b"MSET", b"a", value, b"b", value, b"c", value]);
            Ok(Box::new(move || round_trip(&mut client, &request)))
        },
    ),
    standalone("FLUSHALL, tracked keys", 50_000, &[], flush_tracked),
    standalone("eviction", 100_000, EVICTING, evict),
    Workload {
        in_cluster: true,
        ..standalone("SETSLOT in a row", 300, &[], set_slots)
    },
];

const fn standalone(
    name: &'static str,
    size: u32,
    options: &'static [&'static str],
    prepare: for<'a> fn(&'a Server, u32) -> Prepared<'a>,
) -> Workload {
    Workload {
        name,
        size,
        options,
        in_cluster: false,
        prepare,
    }
}

const OUTPUT_LIMIT: &[&str] = &["--client-output-buffer-limit", "normal 10mb 0 0"];
/// A query buffer limit below the total size of three large values.
const SMALL_BUFFERS: &[&str] = &["--client-query-buffer-limit", "64mb"];
const EVICTING: &[&str] = &["--maxmemory-policy", "allkeys-lru"];
/// The number of members that one command adds.
const MEMBERS_PER_COMMAND: u32 = 100;
/// The number of messages published to the subscriber.
const MESSAGES: usize = 5_000;
/// The minimum size of unread replies, in MB. Less might fit into the kernel's socket buffers.
const UNREAD_MIN: u32 = 30;
/// The minimum key count for eviction, so that evictable memory exceeds the client buffers.
const EVICTED_MIN: u32 = 20_000;
/// The number of clients, run one after another, that never read their replies.
const SLOW_CLIENTS: usize = 5;

/// Runs a script that reads many long strings that differ in only a few bytes.
fn similar_strings(server: &Server, size: u32) -> Prepared<'_> {
    const SCRIPT: &str = "return #redis.call('LRANGE', KEYS[1], 0, -1)";
    let mut client = server.connect()?;
    client.write_all(size, |nth, out| {
        let document = format!("{{\"id\":{nth:010},\"text\":\"{}\"}}", "lorem ".repeat(51));
        command(out, &["RPUSH", "documents", &document])
    })?;
    Ok(Box::new(move || {
        round_trip(
            &mut client,
            &request(&[b"EVAL", SCRIPT.as_bytes(), b"1", b"documents"]),
        )
    }))
}

/// Waits for the server to disconnect clients that exceed their output buffer limit.
fn unread_replies(server: &Server, size: u32) -> Prepared<'_> {
    let mut admin = server.connect()?;
    round_trip(&mut admin, &request(&[b"SET", b"large", &megabytes(1)]))?;
    let ask = request(&[b"GET", b"large"]).repeat(size.max(UNREAD_MIN) as usize);
    Ok(Box::new(move || {
        for _ in 0..SLOW_CLIENTS {
            let mut slow_client = server.connect()?;
            let Frame::Integer(id) = slow_client.ask(&["CLIENT", "ID"])? else {
                return Err("a client without an id".into());
            };
            slow_client.send(&ask)?;
            server.wait_until("the end of a greedy client", |admin| {
                let known = admin.ask(&["CLIENT", "LIST", "ID", &id.to_string()])?;
                Ok(!format!("{known:?}").contains("id="))
            })?;
        }
        Ok(())
    }))
}

/// Restores one key with many members from a payload that redis-server dumped.
fn restore<'a>(
    server: &'a Server,
    size: u32,
    adding: &str,
    add: fn(u32, &mut Vec<String>),
) -> Prepared<'a> {
    let source = Server::start_alone(Program::Redis, &["--save", ""]);
    source.wait_for_keys(0)?;
    let mut client = source.connect()?;
    client.write_all(size.div_ceil(MEMBERS_PER_COMMAND), |step, out| {
        let mut args = vec![adding.to_owned(), "large".to_owned()];
        (step * MEMBERS_PER_COMMAND..(step + 1) * MEMBERS_PER_COMMAND)
            .for_each(|nth| add(nth, &mut args));
        command(out, &args)
    })?;
    let Frame::Bulk(payload) = client.ask(&["DUMP", "large"])? else {
        return Err("nothing to restore".into());
    };
    let request = request(&[b"RESTORE", b"large", b"0", &payload[..]]);
    let mut client = server.connect()?;
    Ok(Box::new(move || round_trip(&mut client, &request)))
}

fn publish(server: &Server, size: u32) -> Prepared<'_> {
    let (mut subscriber, mut publisher) = (server.connect()?, server.connect()?);
    subscriber.write_all(size, |nth, out| {
        command(out, &["SUBSCRIBE", &format!("channel:{nth:09}")])
    })?;
    let message = request(&[b"PUBLISH", b"channel:000000000", b"something new"]);
    Ok(Box::new(move || {
        publisher.send(&message.repeat(MESSAGES))?;
        publisher.read_replies(MESSAGES)?;
        Ok(subscriber.read_replies(MESSAGES)?)
    }))
}

/// Runs `FLUSHALL` while a client with tracking enabled has read every key.
fn flush_tracked(server: &Server, size: u32) -> Prepared<'_> {
    let (mut reader, mut admin) = (server.connect()?, server.connect()?);
    reader.run_all(&[&["HELLO", "3"], &["CLIENT", "TRACKING", "ON"]])?;
    reader.write_all(size, |nth, out| {
        command(out, &["GET", &format!("key:{nth:012}")])
    })?;
    Ok(Box::new(move || {
        round_trip(&mut admin, &request(&[b"FLUSHALL"]))?;
        drop(reader);
        Ok(())
    }))
}

/// Writes new keys to a server at `maxmemory`, so that each write evicts a key.
fn evict(server: &Server, size: u32) -> Prepared<'_> {
    let set = |nth: u32, out: &mut Vec<u8>| {
        command(
            out,
            &["SET", &format!("key:{nth:012}"), &format!("{nth:0100}")],
        )
    };
    let size = size.max(EVICTED_MIN);
    let mut client = server.connect()?;
    client.write_all(size, set)?;
    let used = client.info("memory", "used_memory")?;
    client.run_all(&[&["CONFIG", "SET", "maxmemory", &used]])?;
    Ok(Box::new(move || {
        Ok(client.write_all(size, |nth, out| set(size + nth, out))?)
    }))
}

/// Sets `size` slots to the migrating state, one at a time.
fn set_slots(server: &Server, size: u32) -> Prepared<'_> {
    let mut admin = server.connect()?;
    let Frame::Bulk(nodes) = admin.ask(&["CLUSTER", "NODES"])? else {
        return Err("no nodes".into());
    };
    let nodes = String::from_utf8_lossy(&nodes).into_owned();
    let other = nodes.lines().find(|line| !line.contains("myself"));
    let id = other.and_then(|line| line.split(' ').next());
    let id = id.ok_or("no other node")?.to_owned();
    Ok(Box::new(move || {
        for slot in 0..size {
            let slot = slot.to_string();
            admin.run_all(&[&["CLUSTER", "SETSLOT", &slot, "MIGRATING", &id]])?;
        }
        Ok(())
    }))
}

/// Returns `count` MiB of text made of distinct 16-digit numbers.
fn megabytes(count: u32) -> Bytes {
    let numbers = (0..count << 16).flat_map(|nth| format!("{nth:016}").into_bytes());
    numbers.collect()
}

fn request(args: &[&[u8]]) -> Vec<u8> {
    shoal_testkit::request(args)
}

/// Sends one request and waits for its reply, which must not be an error.
fn round_trip(client: &mut Connection, request: &[u8]) -> Result<(), Box<dyn Error>> {
    client.send(request)?;
    let replied: io::Result<()> = client.read_replies(1);
    Ok(replied?)
}
