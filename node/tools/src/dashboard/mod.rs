//! `shoal dashboard`: the picture of a cluster in a browser.

mod act;
mod feed;
mod guard;
mod history;
pub(crate) mod page;
mod rehearsal;
mod server;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::process::ExitCode;

use clap::Parser;
use tokio::signal::ctrl_c;

use crate::remote::{Access, Address, Seeds};
use crate::terminal::{options, run, say};
pub(crate) use server::Dashboard;

/// The port, or the next one that is free.
const PORT: u16 = 7980;
const PORTS: u16 = 100;

/// Show a cluster in a browser, and do from there what operators do most. Ctrl-C ends it.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal dashboard", version)]
struct Options {
    /// Where to listen. Anywhere but on this machine alone, the page opens only with the token that is printed [default: 127.0.0.1:7980, or the
    /// next free port].
    #[arg(long, value_name = "IP[:PORT]|PORT", value_parser = listen_address)]
    listen: Option<SocketAddr>,
    #[command(flatten)]
    seeds: Seeds,
}

/// Serves it until the user ends it.
pub fn main() -> ExitCode {
    run(serve(options()))
}

async fn serve(options: Options) -> Result<(), String> {
    // A user that has mistyped an address learns it here, and not from an empty page.
    let access = options.seeds.discover().await?.access;
    let nodes = options.seeds.nodes;
    let dashboard = match options.listen {
        Some(address) => Dashboard::open(address, 1, access, nodes).await?,
        None => open_here(access, nodes).await?,
    };
    say(&format!("The dashboard is at {}", dashboard.url()));
    tokio::select! {
        () = dashboard.serve() => Ok(()),
        _ = ctrl_c() => Ok(()),
    }
}

/// A dashboard for the people of this machine.
pub(crate) async fn open_here(access: Access, nodes: Vec<Address>) -> Result<Dashboard, String> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, PORT));
    Dashboard::open(address, PORTS, access, nodes).await
}

fn listen_address(text: &str) -> Result<SocketAddr, String> {
    let whole = text.parse::<SocketAddr>().ok();
    let ip = || Some(SocketAddr::from((text.parse::<IpAddr>().ok()?, PORT)));
    let port = || {
        Some(SocketAddr::from((
            Ipv4Addr::LOCALHOST,
            text.parse::<u16>().ok()?,
        )))
    };
    whole
        .or_else(ip)
        .or_else(port)
        .ok_or_else(|| "expected an address of this machine, such as 10.0.0.1:7980".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listen_with_bare_port_binds_loopback() {
        let expected = SocketAddr::from((Ipv4Addr::LOCALHOST, 7990));
        assert_eq!(listen_address("7990"), Ok(expected));
        assert!(listen_address("70000").is_err());
    }
}
