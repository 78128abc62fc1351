//! A cluster client that routes a command by its key and follows MOVED and ASK redirections. The
//! client is `shoal-client`, and its tokio driver is in `src/cluster.rs`.
//!
//! ```sh
//! cargo run --release -- local          # in another terminal: a cluster to talk to
//! cargo run -p shoal-examples --bin cluster_client -- 127.0.0.1:7000 SET user:1 Alice
//! ```
#![forbid(unsafe_code)]
#![allow(clippy::print_stdout, reason = "a program that prints")]

use std::time::Duration;

use shoal_examples::cluster::{Client, Outcome};
use shoal_slots::{Address, Slot};

fn main() -> Outcome<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [seed, command @ ..] = args.as_slice() else {
        println!("usage: cluster_client <host:port> <command> [<argument>...]");
        return Ok(());
    };
    let (host, port) = seed
        .rsplit_once(':')
        .ok_or("expected an address as host:port")?;
    let seed = Address::new(host, port.parse()?);
    let words: Vec<&[u8]> = command.iter().map(|word| word.as_bytes()).collect();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let mut client = Client::connect(seed).await?;
        println!("{} slots are covered by:", client.map().covered());
        for (range, address) in client.map().ranges() {
            println!("  {}-{} {address}", range.start(), range.end());
        }
        if words.is_empty() {
            return Ok(());
        }
        // The first argument is the key of most commands.
        let slot = words.get(1).map(|key| Slot::of_key(key));
        // `command` is cancel safe, so it can be wrapped in a timeout.
        let reply = client.command(slot, &words);
        let reply = tokio::time::timeout(Duration::from_secs(5), reply).await??;
        println!("{reply:?}");
        Ok(())
    })
}
