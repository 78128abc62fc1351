//! A proxy that lets clients without cluster support use a cluster, by routing commands by key.
//!
//! ```sh
//! cargo run --release -- local          # in another terminal: a cluster to talk to
//! cargo run --release -p shoal-examples --bin proxy -- 127.0.0.1:6379 127.0.0.1:7000
//! redis-cli -p 6379 mget user:1 user:2
//! ```
//!
//! MGET, MSET, DEL, EXISTS, TOUCH and UNLINK are split by slot, so they are not atomic. Commands
//! that need a dedicated connection to a node (transactions, subscriptions and blocking commands)
//! are rejected. Key positions come from the command table in `shoal-commands`.
#![forbid(unsafe_code)]
#![allow(clippy::print_stdout, reason = "a program that prints")]

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use shoal_client::{Destination, Error, Request};
use shoal_client_tokio::{Builder, Client, Config};
use shoal_commands::{CommandFlags, TABLE};
use shoal_resp::{Args, Decoder, Frame, Limits, ReplyWriter, Version, encode};
use shoal_slots::{Address, Slot};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

type Outcome<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Keyless commands that any node can execute.
const KEYLESS_COMMANDS: [&str; 4] = ["command", "echo", "ping", "time"];

fn main() -> Outcome<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [listen, seed] = args.as_slice() else {
        println!("usage: proxy <host:port to listen on> <host:port of a node>");
        return Ok(());
    };
    let (host, port) = seed
        .rsplit_once(':')
        .ok_or("expected an address as host:port")?;
    let seed = Address::new(host, port.parse()?);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let listener = TcpListener::bind(listen).await?;
        println!("listening on {}", listener.local_addr()?);
        loop {
            let (stream, _) = listener.accept().await?;
            let seed = seed.clone();
            tokio::spawn(async move {
                if let Err(error) = serve(stream, seed).await {
                    println!("closed a client connection: {error}");
                }
            });
        }
    })
}

/// Serves one client. Each client gets its own connections to the cluster nodes.
async fn serve(mut stream: TcpStream, seed: Address) -> Outcome<()> {
    let cluster = Builder::new(Config::new(seed)).connect().await?;
    let (mut input, mut decoder) = (BytesMut::new(), Decoder::new(Limits::default()));
    while stream.read_buf(&mut input).await? > 0 {
        let mut output = Vec::new();
        while let Some(request) = decoder.decode(&mut input)? {
            let items = request.as_items().unwrap_or_default();
            let words = items.iter().filter_map(Frame::as_bytes);
            let words: Vec<Bytes> = words.map(Bytes::copy_from_slice).collect();
            let reply = forward(&cluster, &words).await?;
            encode(&reply, Version::Resp2, &mut output);
        }
        stream.write_all(&output).await?;
    }
    Ok(())
}

async fn forward(cluster: &Client, words: &[Bytes]) -> Outcome<Frame> {
    let args = Args::from_bytes(words);
    let spec = match TABLE.resolve(args) {
        Ok(spec) => spec,
        Err(error) => {
            let mut reply = Vec::new();
            error.write(&mut ReplyWriter::new(&mut reply, Version::Resp2));
            let mut reply = BytesMut::from(&reply[..]);
            let decoded = Decoder::new(Limits::default()).decode(&mut reply)?;
            return Ok(decoded.unwrap_or(Frame::Null));
        }
    };
    let keys: Vec<usize> = spec.keys(args).map(|found| found.index).collect();
    if spec.flags.contains(CommandFlags::BLOCKING)
        || (keys.is_empty() && !KEYLESS_COMMANDS.contains(&spec.name))
    {
        let text = format!("ERR '{}' needs a direct connection to a node", spec.name);
        return Ok(Frame::error(&text));
    }
    let parts = split(spec.name, words, &keys);
    let requests = parts.iter().map(|(slot, part)| {
        let request = Request::new(slot.map_or(Destination::any(), Destination::slot), part);
        match spec.flags.contains(CommandFlags::READONLY) {
            true => request.read_only(),
            false => request,
        }
    });
    let mut replies = Vec::new();
    for result in cluster.send(Vec::from_iter(requests)).await {
        match result {
            Ok(reply) if reply.as_error().is_some() => return Ok(reply),
            Ok(reply) => replies.push(reply),
            Err(Error::NotApplied(cause)) => return Ok(Frame::error(&format!("ERR {cause}"))),
            // Close the connection, which is how a client learns that an outcome is unknown.
            Err(error @ Error::OutcomeUnknown(_)) => return Err(error.into()),
        }
    }
    Ok(match spec.name {
        "mget" => merge_mget(words, &parts, &replies),
        _ if replies.len() > 1 && spec.name != "mset" => {
            Frame::Integer(replies.iter().filter_map(Frame::as_integer).sum())
        }
        _ => replies.pop().unwrap_or(Frame::Null),
    })
}

/// A slot and the command to send to its owner.
type Part = (Option<Slot>, Vec<Bytes>);

/// Splits MGET, MSET, DEL, EXISTS, TOUCH and UNLINK into one command per slot. Any other command is
/// routed unchanged by its first key, and the node rejects it if its keys span several slots.
fn split(name: &str, words: &[Bytes], keys: &[usize]) -> Vec<Part> {
    let width = match name {
        "mget" | "del" | "exists" | "touch" | "unlink" => 1,
        "mset" => 2,
        _ => {
            let first = keys.first().and_then(|index| words.get(*index));
            return vec![(first.map(|key| Slot::of_key(key)), words.to_vec())];
        }
    };
    let mut parts: BTreeMap<Slot, Vec<Bytes>> = BTreeMap::new();
    for arguments in words[1..].chunks(width) {
        let part = parts.entry(Slot::of_key(&arguments[0]));
        part.or_insert_with(|| vec![words[0].clone()])
            .extend_from_slice(arguments);
    }
    parts
        .into_iter()
        .map(|(slot, part)| (Some(slot), part))
        .collect()
}

/// Merges the replies of a split MGET in the order of the original keys.
fn merge_mget(words: &[Bytes], parts: &[Part], replies: &[Frame]) -> Frame {
    let mut values = BTreeMap::new();
    for ((_, part), reply) in parts.iter().zip(replies) {
        values.extend(part[1..].iter().zip(reply.as_items().unwrap_or_default()));
    }
    let value = |key: &Bytes| {
        values
            .get(key)
            .map_or(Frame::Null, |value| (*value).clone())
    };
    Frame::array(words[1..].iter().map(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<Bytes> {
        line.split(' ')
            .map(|word| Bytes::copy_from_slice(word.as_bytes()))
            .collect()
    }

    #[test]
    fn multi_key_command_is_split_by_slot_and_merged_in_order() {
        let mget = words("MGET a {a}1 b a");
        let parts = split("mget", &mget, &[1, 2, 3, 4]);
        let lines: Vec<&[Bytes]> = parts.iter().map(|(_, part)| &part[..]).collect();
        assert_eq!(lines, [&words("MGET b")[..], &words("MGET a {a}1 a")]);
        let replies = [words("B"), words("A A1 A")]
            .map(|values| Frame::array(values.into_iter().map(Frame::Bulk)));
        let all = merge_mget(&mget, &parts, &replies);
        let expected = Frame::array(words("A A1 B A").into_iter().map(Frame::Bulk));
        assert_eq!(format!("{all:?}"), format!("{expected:?}"));
        assert_eq!(split("mset", &words("MSET a 1 b 2"), &[1, 3]).len(), 2);
        assert_eq!(split("rename", &words("RENAME a b"), &[1, 2]).len(), 1);
    }
}
