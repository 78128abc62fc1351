//! Prints the slot map of a cluster, and sends one command to the node that owns its keys.
//!
//! ```sh
//! cargo run --release -- local          # in another terminal: a cluster to talk to
//! cargo run -p shoal-examples --bin cluster_client -- 127.0.0.1:7000 SET user:1 Alice
//! ```
#![forbid(unsafe_code)]
#![allow(clippy::print_stdout, reason = "a program that prints")]

use std::time::Duration;

use shoal_client_tokio::{Builder, Config, ErrorKind, Frame};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [seed, command @ ..] = args.as_slice() else {
        println!("usage: cluster_client <host:port> <command> [<argument>...]");
        return Ok(());
    };
    let client = Builder::new(Config::new(seed.parse()?)).connect().await?;
    let map = client.slot_map();
    println!("{} slots are covered by:", map.covered());
    for (range, address) in map.ranges() {
        println!("  {}-{} {address}", range.start(), range.end());
    }
    if command.is_empty() {
        return Ok(());
    }
    let client = client.with_timeout(Duration::from_secs(5));
    match client.query::<Frame>(command).await {
        Ok(reply) => println!("{reply:?}"),
        Err(error) if error.kind() == ErrorKind::Reply => println!("{error}"),
        Err(error) => return Err(error.to_string().into()),
    }
    Ok(())
}
