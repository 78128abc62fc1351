//! The port on which a local cluster looks like one server. It is served by this process, so it
//! outlives every node.

use std::net::{Ipv4Addr, TcpListener};
use std::{io, thread};

use shoal_platform::error_text;
use shoal_proxy_server::Server;

use super::Options;
use super::balancer::Balancer;
use super::nodes::Nodes;
use super::ports::is_free;
use crate::extensions::extensions;
use crate::remote::Address;

/// The default port, which is next to the dashboard's. 6379 stays free for a server.
const PORT: u16 = 7979;

/// The open port.
pub(super) struct ProxyPort {
    pub(super) port: u16,
    /// Serves the port if the nodes have a `proxy-port`. Otherwise, a proxy does.
    pub(super) balancer: Option<Balancer>,
}

/// Opens `--proxy-port`, or by default [`PORT`] or else any free port. Returns `None` if the option
/// is 0.
pub(super) fn open(options: &Options, nodes: &Nodes) -> Result<Option<ProxyPort>, String> {
    let bind = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port));
    let listener = match options.proxy_port {
        Some(0) => return Ok(None),
        Some(port) => bind(port),
        None if is_free(PORT) => bind(PORT).or_else(|_| bind(0)),
        None => bind(0),
    };
    let started = listener.and_then(|listener| {
        let port = listener.local_addr()?.port();
        let balancer = match options.recommended {
            true => Some(Balancer::start(listener)?),
            false => start_proxy(listener, nodes).map(|()| None)?,
        };
        Ok(ProxyPort { port, balancer })
    });
    started.map(Some).map_err(|error| {
        let reason = error_text(&error);
        format!("Cannot open the proxy port: {reason}. Choose another with --proxy-port")
    })
}

fn start_proxy(listener: TcpListener, nodes: &Nodes) -> io::Result<()> {
    let seed = |index: usize| Address::local(nodes.0[index].port).into();
    let mut options = shoal_proxy_server::Options::new(seed(0));
    options.proxy.seeds = (0..nodes.0.len()).map(seed).collect();
    options.proxy.catalog = extensions().catalog();
    let thread = thread::Builder::new().name("shoal-proxy".into());
    thread.spawn(move || Server::new(options).run(vec![listener]))?;
    Ok(())
}
