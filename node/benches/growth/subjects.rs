//! What is done, and what there is ten times as much of.

use std::error::Error;
use std::io;

use bytes::Bytes;
use shoal_resp::Frame;

use crate::parts::connection::{Connection, command};
use crate::parts::program::Program;
use crate::parts::server::Server;

/// What is measured, when everything else is done.
pub(crate) type Act<'a> = Box<dyn FnOnce() -> Result<(), Box<dyn Error>> + 'a>;

type Prepared<'a> = Result<Act<'a>, Box<dyn Error>>;

/// Something that can be large.
pub(crate) struct Subject {
    pub(crate) name: &'static str,
    /// The usual size, in whatever there is much of.
    pub(crate) size: u32,
    pub(crate) options: &'static [&'static str],
    /// Whether the server has half of the slots of a cluster, and another one the rest.
    pub(crate) in_cluster: bool,
    pub(crate) prepare: for<'a> fn(&'a Server, u32) -> Prepared<'a>,
}

pub(crate) const SUBJECTS: [Subject; 11] = [
    of_one("script, similar strings", 2_000, &[], similar_strings),
    of_one("unread replies, MB", 30, READ_OR_GO, unread_replies),
    of_one("RESTORE of a hash", 100_000, &[], |server, size| {
        restore(server, size, "HSET", |nth, words| {
            words.extend([format!("field:{nth:010}"), format!("value:{nth:010}")]);
        })
    }),
    of_one("RESTORE of a set", 100_000, &[], |server, size| {
        restore(server, size, "SADD", |nth, words| {
            words.push(format!("member:{nth:010}"));
        })
    }),
    of_one("PUBLISH, many channels", 10_000, &[], publish),
    of_one("SET of a value, MB", 20, &[], |server, size| {
        let mut client = server.connect()?;
        let request = request(&[b"SET", b"large", &megabytes(size)]);
        Ok(Box::new(move || said(&mut client, &request)))
    }),
    of_one("DUMP of a value, MB", 20, &[], |server, size| {
        let mut client = server.connect()?;
        let value = megabytes(size);
        said(&mut client, &request(&[b"SET", b"large", &value]))?;
        Ok(Box::new(move || {
            said(&mut client, &request(&[b"DUMP", b"large"]))
        }))
    }),
    of_one(
        "MSET of three values, MB",
        4,
        SMALL_BUFFERS,
        |server, size| {
            let mut client = server.connect()?;
            let value = &megabytes(size)[..];
            let request = request(&[b"MSET", b"a", value, b"b", value, b"c", value]);
            Ok(Box::new(move || said(&mut client, &request)))
        },
    ),
    of_one("FLUSHALL, tracked keys", 50_000, &[], flush_tracked),
    of_one("eviction", 100_000, EVICTING, evict),
    Subject {
        in_cluster: true,
        ..of_one("SETSLOT in a row", 300, &[], set_slots)
    },
];

const fn of_one(
    name: &'static str,
    size: u32,
    options: &'static [&'static str],
    prepare: for<'a> fn(&'a Server, u32) -> Prepared<'a>,
) -> Subject {
    Subject {
        name,
        size,
        options,
        in_cluster: false,
        prepare,
    }
}

const READ_OR_GO: &[&str] = &["--client-output-buffer-limit", "normal 10mb 0 0"];
/// Less than three large values have.
const SMALL_BUFFERS: &[&str] = &["--client-query-buffer-limit", "64mb"];
const EVICTING: &[&str] = &["--maxmemory-policy", "allkeys-lru"];
/// Members that one command adds.
const AT_ONCE: u32 = 100;
/// Messages to a client of many channels.
const MESSAGES: usize = 5_000;
/// With fewer megabytes the system's own buffers might take them all.
const UNREAD_MIN: u32 = 30;
/// With fewer keys the buffers of a connection might count for more than all that can be evicted.
const EVICTED_MIN: u32 = 20_000;
/// Clients that do not read, one after the other.
const GREEDY: usize = 5;

/// Documents that differ in a few bytes only.
fn similar_strings(server: &Server, size: u32) -> Prepared<'_> {
    const SCRIPT: &str = "return #redis.call('LRANGE', KEYS[1], 0, -1)";
    let mut client = server.connect()?;
    client.write_all(size, |nth, out| {
        let document = format!("{{\"id\":{nth:010},\"text\":\"{}\"}}", "lorem ".repeat(51));
        command(out, &["RPUSH", "documents", &document])
    })?;
    Ok(Box::new(move || {
        said(
            &mut client,
            &request(&[b"EVAL", SCRIPT.as_bytes(), b"1", b"documents"]),
        )
    }))
}

/// Clients that ask for much and read nothing are to go.
fn unread_replies(server: &Server, size: u32) -> Prepared<'_> {
    let mut admin = server.connect()?;
    said(&mut admin, &request(&[b"SET", b"large", &megabytes(1)]))?;
    let ask = request(&[b"GET", b"large"]).repeat(size.max(UNREAD_MIN) as usize);
    Ok(Box::new(move || {
        for _ in 0..GREEDY {
            let mut greedy = server.connect()?;
            let Frame::Integer(id) = greedy.ask(&["CLIENT", "ID"])? else {
                return Err("a client without an id".into());
            };
            greedy.send(&ask)?;
            server.wait_until("the end of a greedy client", |admin| {
                let known = admin.ask(&["CLIENT", "LIST", "ID", &id.to_string()])?;
                Ok(!format!("{known:?}").contains("id="))
            })?;
        }
        Ok(())
    }))
}

/// One key with many members, as redis-server dumps it.
fn restore<'a>(
    server: &'a Server,
    size: u32,
    adding: &str,
    add: fn(u32, &mut Vec<String>),
) -> Prepared<'a> {
    let source = Server::start_alone(Program::Redis, &["--save", ""])?;
    source.wait_for_keys(0)?;
    let mut client = source.connect()?;
    client.write_all(size.div_ceil(AT_ONCE), |step, out| {
        let mut words = vec![adding.to_owned(), "large".to_owned()];
        (step * AT_ONCE..(step + 1) * AT_ONCE).for_each(|nth| add(nth, &mut words));
        command(out, &words)
    })?;
    let Frame::Bulk(payload) = client.ask(&["DUMP", "large"])? else {
        return Err("nothing to restore".into());
    };
    let request = request(&[b"RESTORE", b"large", b"0", &payload[..]]);
    let mut client = server.connect()?;
    Ok(Box::new(move || said(&mut client, &request)))
}

fn publish(server: &Server, size: u32) -> Prepared<'_> {
    let (mut listener, mut speaker) = (server.connect()?, server.connect()?);
    listener.write_all(size, |nth, out| {
        command(out, &["SUBSCRIBE", &format!("channel:{nth:09}")])
    })?;
    let message = request(&[b"PUBLISH", b"channel:000000000", b"something new"]);
    Ok(Box::new(move || {
        speaker.send(&message.repeat(MESSAGES))?;
        speaker.read_replies(MESSAGES)?;
        Ok(listener.read_replies(MESSAGES)?)
    }))
}

/// A client has read every key, and is to be told that all are gone.
fn flush_tracked(server: &Server, size: u32) -> Prepared<'_> {
    let (mut reader, mut admin) = (server.connect()?, server.connect()?);
    reader.insist(&[&["HELLO", "3"], &["CLIENT", "TRACKING", "ON"]])?;
    reader.write_all(size, |nth, out| {
        command(out, &["GET", &format!("key:{nth:012}")])
    })?;
    Ok(Box::new(move || {
        said(&mut admin, &request(&[b"FLUSHALL"]))?;
        drop(reader);
        Ok(())
    }))
}

/// The server is full: for each key that comes another one has to go.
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
    client.insist(&[&["CONFIG", "SET", "maxmemory", &used]])?;
    Ok(Box::new(move || {
        Ok(client.write_all(size, |nth, out| set(size + nth, out))?)
    }))
}

/// One slot after the other is about to go to the other node.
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
            admin.insist(&[&["CLUSTER", "SETSLOT", &slot, "MIGRATING", &id]])?;
        }
        Ok(())
    }))
}

/// Text that is a little different everywhere.
fn megabytes(count: u32) -> Bytes {
    let numbers = (0..count << 16).flat_map(|nth| format!("{nth:016}").into_bytes());
    numbers.collect()
}

fn request(words: &[&[u8]]) -> Vec<u8> {
    let mut request = Vec::new();
    command(&mut request, words);
    request
}

/// Sends one request and waits for its reply, which must not be an error.
fn said(client: &mut Connection, request: &[u8]) -> Result<(), Box<dyn Error>> {
    client.send(request)?;
    let replied: io::Result<()> = client.read_replies(1);
    Ok(replied?)
}
