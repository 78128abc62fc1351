//! A proxy that lets clients without cluster support use a cluster. `shoal proxy` is the same
//! server with more options.
//!
//! ```sh
//! cargo run --release -- local          # in another terminal: a cluster to talk to
//! cargo run --release -p shoal-examples --bin proxy -- 127.0.0.1:6379 127.0.0.1:7000
//! redis-cli -p 6379 set user:1 Alice
//! ```
#![forbid(unsafe_code)]
#![allow(clippy::print_stdout, reason = "a program that prints")]

use std::net::TcpListener;

use shoal_proxy_server::{Address, LogLevel, Options, Server};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [listen, seed] = args.as_slice() else {
        println!("usage: proxy <host:port to listen on> <host:port of a node>");
        return Ok(());
    };
    let (host, port) = seed
        .rsplit_once(':')
        .ok_or("expected an address as host:port")?;
    let options = Options::new(Address::new(host, port.parse()?));
    let listener = TcpListener::bind(listen)?;
    println!("listening on {}", listener.local_addr()?);
    let server = Server::new(options).with_log(|level, text| {
        if matches!(level, LogLevel::Notice | LogLevel::Warning) {
            println!("{text}");
        }
    });
    Ok(server.run(vec![listener])?)
}
