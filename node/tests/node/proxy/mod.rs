//! The proxy, on the `proxy-port` of a node and as `shoal proxy`.

mod application_user;
mod commands;
mod differential;
mod driver;
#[cfg(feature = "json")]
mod extensions;
mod isolation;
mod maintenance;
mod order;
mod outages;
mod recipes;
mod resharding;
mod several;
mod threads;
mod tools;
mod unsharded;
mod users;

use std::fs::File;
use std::process::Stdio;

use crate::harness::cluster::{Cluster, Node, wait_long};
use crate::harness::netns::Host;
use crate::harness::{Client, Process, free_port, request, shoal, text_of, wait_for, words};

/// Keys on the first, the second and the third shard of [`Proxied`].
pub(crate) const KEYS: [&str; 3] = ["b", "c", "a"];

/// The line and the argument with which a proxy accepts commands with keys in several slots.
pub(crate) const SPLIT_LINE: &str = "proxy-multi-key split";
pub(crate) const SPLIT_ARG: &str = "--proxy-multi-key=split";

/// Where the proxy runs.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Place {
    /// In the last node, which is the replica of the third shard.
    Node,
    Process,
}

/// Three shards with one replica each, and a proxy that splits commands by slot.
pub(crate) struct Proxied {
    /// The proxy's port.
    pub(crate) port: u16,
    pub(crate) process: Option<ProxyProcess>,
    pub(crate) cluster: Cluster,
}

impl Proxied {
    /// Starts a Shoal cluster with `lines` in each redis.conf. A separate proxy gets the `proxy-*`
    /// lines as options.
    pub(crate) fn start(place: Place, lines: &[&str]) -> Self {
        if place == Place::Process {
            let options = lines.iter().filter(|line| line.starts_with("proxy-"));
            let options =
                Vec::from_iter(options.map(|line| format!("--{}", line.replacen(' ', "=", 1))));
            let args = Vec::from_iter(options.iter().map(String::as_str));
            return Self::in_front_of(Cluster::start(lines), &args);
        }
        let port = free_port();
        let line = format!("proxy-port {port}");
        let mut nodes = Vec::from_iter((0..5).map(|_| Node::start(shoal(), lines)));
        nodes.push(Node::start(
            shoal(),
            &[lines, &[&line, SPLIT_LINE]].concat(),
        ));
        let (cluster, process) = (Cluster::form(nodes), None);
        Self {
            port,
            process,
            cluster,
        }
        .once_serving()
    }

    /// Starts `shoal proxy` with `args` for a cluster of any server.
    pub(crate) fn in_front_of(cluster: Cluster, args: &[&str]) -> Self {
        let args = [args, &[SPLIT_ARG]].concat();
        let process = ProxyProcess::start(&cluster.nodes[0].address(), &args);
        let (port, process) = (process.port, Some(process));
        Self {
            port,
            process,
            cluster,
        }
        .once_serving()
    }

    pub(crate) fn client(&self) -> Client {
        connect(self.port)
    }

    /// Waits until the proxy knows the owners of all slots.
    fn once_serving(self) -> Self {
        let mut client = self.client();
        for key in KEYS {
            wait_long("the proxy to serve", || {
                client.text(&["EXISTS", key]) == "0"
            });
        }
        self
    }
}

/// A `shoal proxy` process. Dropping it kills the process, and prints its output if the test has
/// failed.
pub(crate) struct ProxyProcess {
    pub(crate) port: u16,
    pub(crate) process: Process,
    output: tempfile::NamedTempFile,
}

impl ProxyProcess {
    /// Starts a proxy for the cluster of `node` on a free loopback port, and waits until it listens.
    pub(crate) fn start(node: &str, args: &[&str]) -> Self {
        Self::start_at(&Host::local(), node, args)
    }

    pub(crate) fn start_at(host: &Host, node: &str, args: &[&str]) -> Self {
        let (port, output) = (free_port(), tempfile::NamedTempFile::new().unwrap());
        let file = || File::options().append(true).open(output.path()).unwrap();
        let mut command = host.command(&shoal());
        command.args([
            "proxy",
            node,
            "--port",
            &port.to_string(),
            "--bind",
            &host.ip(),
        ]);
        command.args(args).env_remove("REDISCLI_AUTH");
        let process = Process::spawn(command.stdin(Stdio::null()).stdout(file()).stderr(file()));
        let proxy = Self {
            port,
            process,
            output,
        };
        proxy.wait_for_log("Serving the cluster on");
        proxy
    }

    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(self.output.path()).unwrap()
    }

    pub(crate) fn wait_for_log(&self, text: &str) {
        wait_for(text, || self.log().contains(text));
    }
}

impl Drop for ProxyProcess {
    #[allow(clippy::print_stderr, reason = "explains a failed test")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("output of the proxy on port {}:\n{}", self.port, self.log());
        }
    }
}

/// Starts three primaries that own the same slots as those of [`Proxied`]. Only the last one gets
/// `lines` in its redis.conf.
fn without_replicas(lines: &[&str]) -> Cluster {
    let nodes = [&[], &[], lines].map(|lines| Node::start(shoal(), lines));
    Cluster::form_with_primaries(nodes.into(), 3)
}

/// Connects to a loopback port, once it is open.
pub(crate) fn connect(port: u16) -> Client {
    wait_for("a connection", || Client::try_connect(port))
}

/// Sends each command line, and expects its reply. An expected error may be only the beginning.
#[track_caller]
fn check(client: &mut Client, exchanges: &[(&str, &str)]) {
    for (line, expected) in exchanges {
        let reply = client.text(&words(line));
        let is_that_error = expected.starts_with('-') && reply.starts_with(expected);
        assert!(
            reply == *expected || is_that_error,
            "{line}: expected {expected}, got {reply}"
        );
    }
}

/// Sends command lines as one pipeline, without reading their replies.
fn send(client: &mut Client, lines: &[&str]) {
    let requests = lines.iter().flat_map(|line| request(&words(line)));
    client.send(&Vec::from_iter(requests));
}

/// Expects the proxy to close the connection without sending anything more.
#[track_caller]
fn expect_closed(client: &mut Client) {
    assert_eq!(client.try_receive().as_ref().map(text_of), None);
    // A read that has merely timed out would leave the connection able to answer.
    assert_eq!(client.try_text(&["PING"]), None);
}
