//! Decodes and prints the packets of a cluster bus stream, without joining the cluster.
//!
//! ```sh
//! # Read raw stream bytes from files, as captured by tcpdump, socat or a test:
//! cargo run -p shoal-examples --bin bus_observer -- gossip/tests/data/bus/redis-7.2.6/*.bin
//! # Listen on a bus port (client port + 10000), for a mirroring proxy or CLUSTER MEET:
//! cargo run -p shoal-examples --bin bus_observer -- --listen 17999
//! ```
//!
//! The framer splits the stream into packets, and never allocates based on a declared length alone.
//! The observer does not reply, so a CLUSTER MEET handshake with it times out.
#![forbid(unsafe_code)]
#![allow(clippy::print_stdout, reason = "a program that prints")]

use std::error::Error;
use std::io::Read;
use std::net::TcpListener;

use bytes::BytesMut;
use shoal_gossip::wire::{Body, Dialect, Framer, Message, Packet};

/// Maximum packet size in bytes. Only very large Pub/Sub messages exceed it.
const PACKET_LEN_MAX: usize = 4 << 20;

fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => println!("usage: bus_observer <file>... | --listen <port>"),
        ["--listen", port] => listen(port.parse()?)?,
        ref files => {
            for file in files {
                observe(std::fs::File::open(file)?)?;
            }
        }
    }
    Ok(())
}

/// Accepts connections one at a time and prints their packets.
fn listen(port: u16) -> Result<(), Box<dyn Error>> {
    let listener = TcpListener::bind(("127.0.0.1", port))?;
    println!("listening on port {port}");
    for stream in listener.incoming() {
        let stream = stream?;
        println!("--- {}", stream.peer_addr()?);
        if let Err(error) = observe(stream) {
            println!("--- {error}");
        }
    }
    Ok(())
}

/// Prints packets until the stream ends. Fails on an I/O or framing error.
fn observe(mut stream: impl Read) -> Result<(), Box<dyn Error>> {
    // Parse the bus protocol as Valkey 8 does, because that variant has the most packet types and
    // extensions.
    let dialect = Dialect::Valkey8;
    let framer = Framer::with_max(dialect, PACKET_LEN_MAX);
    let (mut buffer, mut chunk) = (BytesMut::new(), [0; 4096]);
    loop {
        let n = stream.read(&mut chunk)?;
        if n == 0 {
            return Ok(());
        }
        buffer.extend_from_slice(chunk.get(..n).unwrap_or_default());
        while let Some(bytes) = framer.next(&mut buffer)? {
            match Message::parse(&bytes, dialect) {
                Ok(Message::Full(packet)) => show(&packet),
                Ok(Message::Light(packet)) => println!("light {packet:?}"),
                // The framing is intact, so skip the malformed packet, as a node would.
                Err(error) => println!("skipped {} bytes: {error}", bytes.len()),
            }
        }
    }
}

fn show(packet: &Packet) {
    let header = &packet.header;
    let slots = match header.slots.len() {
        0 => "no slots".to_owned(),
        _ => format!("slots {}", header.slots),
    };
    println!(
        "{:<12} from {} (port {}): epoch {}, {slots} since epoch {}, offset {}",
        packet.body.name(),
        short(&header.sender.to_string()),
        header.port,
        header.current_epoch,
        header.config_epoch,
        header.offset,
    );
    if let Some(heartbeat) = packet.body.heartbeat() {
        for entry in &heartbeat.gossip {
            println!("             gossip {entry:?}");
        }
        for extension in &heartbeat.extensions {
            println!("             extension {extension:?}");
        }
    }
    if let Body::Fail(node) = &packet.body {
        println!("             failed node {node}");
    }
}

fn short(id: &str) -> &str {
    id.get(..8).unwrap_or(id)
}
