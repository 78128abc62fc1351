//! `shoal dashboard`: a web interface for monitoring and operating a cluster.

mod action;
mod feed;
mod guard;
mod history;
mod metrics;
pub(crate) mod page;
mod runner;
mod server;
mod settings;
mod simulation;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::process::ExitCode;

use clap::Parser;
use tokio::signal::ctrl_c;

use crate::remote::{Access, Address, Seeds};
use crate::terminal::{options, print, run};
pub(crate) use server::Dashboard;
use settings::Settings;

/// The dashboard's default port. If this port is in use, the next higher ones are tried, up to
/// [`PORTS`] ports in total.
const PORT: u16 = 7980;
const PORTS: u16 = 100;
const LOCAL: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), PORT);

/// Serve a web dashboard for monitoring and operating a cluster. Press Ctrl-C to exit.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal dashboard", bin_name = "shoal dashboard", version)]
pub(crate) struct Options {
    /// Address to listen on. Non-loopback addresses require the token in the printed URL [default:
    /// 127.0.0.1:7980, or the next free port].
    #[arg(long, value_name = "IP[:PORT]|PORT", value_parser = listen_address)]
    listen: Option<SocketAddr>,
    /// Refuse all requests that would change the cluster.
    #[arg(long)]
    read_only: bool,
    #[command(flatten)]
    seeds: Seeds,
}

/// Runs `shoal dashboard` with the arguments of the process, until Ctrl-C.
pub fn main() -> ExitCode {
    run(serve(options()))
}

async fn serve(options: Options) -> Result<(), String> {
    // Connect first, so that a mistyped address causes an error instead of an empty page.
    let (access, nodes) = options
        .seeds
        .discover()
        .await
        .map(|it| (it.access, it.seeds))?;
    let settings = Settings {
        is_read_only: options.read_only,
        always_polls: true,
        ..Settings::read(&access, &nodes).await
    };
    let (address, ports) = options.listen.map_or((LOCAL, PORTS), |it| (it, 1));
    let dashboard = Dashboard::open(address, ports, access, nodes, settings).await?;
    print(&format!("The dashboard is at {}", dashboard.url()));
    tokio::select! {
        () = dashboard.serve() => Ok(()),
        _ = ctrl_c() => Ok(()),
    }
}

/// Opens a dashboard on the first free loopback port, starting at [`PORT`]. The dashboard polls
/// the nodes only while a browser is connected.
pub(crate) async fn open_local(access: Access, nodes: Vec<Address>) -> Result<Dashboard, String> {
    Dashboard::open(LOCAL, PORTS, access, nodes, Settings::default()).await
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
    fn listen_option_with_only_a_port_uses_loopback_address() {
        let expected = SocketAddr::from((Ipv4Addr::LOCALHOST, 7990));
        assert_eq!(listen_address("7990"), Ok(expected));
        assert!(listen_address("70000").is_err());
    }
}
