//! Pipelines 20,000 commands across the nodes of a cluster, and checks every reply.
//!
//! ```sh
//! cargo run --release -- local          # in another terminal: a cluster to talk to
//! cargo run -p shoal-examples --bin pipeline -- 127.0.0.1:7000
//! ```
#![allow(clippy::print_stdout, reason = "a program that prints")]

use shoal_client::{Address, Destination, Frame, Request};
use shoal_examples::cluster::{Client, Outcome};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome<()> {
    let seed = std::env::args().nth(1).unwrap_or_default();
    let (host, port) = seed.rsplit_once(':').ok_or("usage: pipeline <host:port>")?;
    let mut client = Client::connect(Address::new(host, port.parse()?)).await?;

    let requests = (0..10_000).flat_map(|number| {
        let (key, value) = (format!("pipeline:{number}"), number.to_string());
        let set = Request::new(Destination::key(&key), &["SET", &key, &value]);
        let get = Request::new(Destination::key(&key), &["GET", &key]).read_only();
        [set, get]
    });
    let replies = client.pipeline(requests).await;

    // The replies are in request order, whichever nodes served them.
    for (number, pair) in replies.chunks(2).enumerate() {
        if pair[1] != Ok(Frame::bulk(number.to_string())) {
            return Err(format!("pipeline:{number} failed: {pair:?}").into());
        }
    }
    let nodes = client.map().primaries().count();
    println!("{} replies from {nodes} primaries", replies.len());
    Ok(())
}
