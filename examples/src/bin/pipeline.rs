//! Pipelines 20,000 commands across the nodes of a cluster, and checks every reply.
//!
//! ```sh
//! cargo run --release -- local          # in another terminal: a cluster to talk to
//! cargo run -p shoal-examples --bin pipeline -- 127.0.0.1:7000
//! ```
#![allow(clippy::print_stdout, reason = "a program that prints")]

use shoal_client_tokio::{Builder, Config};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let seed = std::env::args().nth(1);
    let seed = seed.ok_or("usage: pipeline <host:port>")?.parse()?;
    let client = Builder::new(Config::new(seed)).connect().await?;

    // The keys are independent, so the shards may work in parallel.
    let mut pipeline = client.pipeline().ordered_per_key();
    for number in 0..10_000 {
        let key = format!("pipeline:{number}");
        pipeline.add(("SET", &key, number)).add(("GET", &key));
    }
    // The replies are in request order, whichever nodes served them.
    let pairs: Vec<((), u32)> = pipeline.query().await?;
    if !pairs.iter().map(|((), value)| *value).eq(0..10_000) {
        return Err("a key does not have the value that was written".into());
    }
    let nodes = client.slot_map().primaries().count();
    println!("{} replies from {nodes} primaries", pairs.len() * 2);
    Ok(())
}
