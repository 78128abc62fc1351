//! The proxy of a local cluster. It runs in this process, so it outlives every node.

use std::net::{Ipv4Addr, TcpListener};
use std::{io, thread};

use shoal_platform::error_text;
use shoal_proxy_server::{Options, Server};

use super::nodes::Nodes;
use super::ports::is_free;
use crate::extensions::extensions;
use crate::remote::Address;

/// The default port, which is next to the dashboard's. 6379 stays free for a server.
const PORT: u16 = 7979;

/// Starts the proxy on `port`, or by default on [`PORT`] or else any free port. Returns its port,
/// or `None` if `port` is 0.
pub(super) fn open(port: Option<u16>, nodes: &Nodes) -> Result<Option<u16>, String> {
    let bind = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port));
    let listener = match port {
        Some(0) => return Ok(None),
        Some(port) => bind(port),
        None if is_free(PORT) => bind(PORT).or_else(|_| bind(0)),
        None => bind(0),
    };
    let started = listener.and_then(|listener| start(listener, nodes));
    started.map(Some).map_err(|error| {
        let reason = error_text(&error);
        format!("Cannot open the proxy port: {reason}. Choose another with --proxy-port")
    })
}

fn start(listener: TcpListener, nodes: &Nodes) -> io::Result<u16> {
    let port = listener.local_addr()?.port();
    let seed = |index: usize| Address::local(nodes.0[index].port).into();
    let mut options = Options::new(seed(0));
    options.proxy.seeds = (0..nodes.0.len()).map(seed).collect();
    options.proxy.catalog = extensions().catalog();
    let thread = thread::Builder::new().name("shoal-proxy".into());
    thread.spawn(move || Server::new(options).run(vec![listener]))?;
    Ok(port)
}
