//! Runs processes either locally or in network namespaces that can be partitioned.
//!
//! An extra namespace acts as the switch: a bridge with one veth pair per node. Detaching a node's
//! veth drops its packets silently, as a real network failure does. The host's own namespace is
//! never modified, so deleting the namespaces cleans up everything.

use std::cell::Cell;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::rc::Rc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use super::{Client, WAIT_TIMEOUT, require, tool};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// An address on the bridge that no host has.
const DEAD_GATEWAY: &str = "10.213.0.254";
/// The number of a routing table that sends all packets to [`DEAD_GATEWAY`].
const DEAD_TABLE: &str = "7";

/// The network location of a node: the loopback interface or a namespace.
#[derive(Clone)]
pub(crate) struct Host {
    namespace: Option<(Rc<Namespaces>, usize)>,
}

impl Host {
    /// Returns the loopback host.
    pub(crate) fn local() -> Self {
        Self { namespace: None }
    }

    pub(crate) fn ip(&self) -> String {
        match &self.namespace {
            Some((namespaces, index)) => namespaces.ip(*index),
            None => "127.0.0.1".into(),
        }
    }

    pub(crate) fn command(&self, program: &Path) -> Command {
        let Some((namespaces, index)) = &self.namespace else {
            return Command::new(program);
        };
        // `ip` execs the program, so the child's PID is the program's.
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &namespaces.name(*index)]);
        command.arg(program);
        command
    }

    /// Connects from inside this host's namespace, so that a partitioned node is still reachable.
    pub(crate) fn connect(&self, address: &str) -> Option<Client> {
        if self.namespace.is_none() {
            return connect(address);
        }
        // The socket stays in the namespace after the thread exits.
        let address = address.to_owned();
        self.spawn(move || connect(&address)).join().unwrap()
    }

    /// Runs `job` on a new thread in this host's namespace.
    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> JoinHandle<T> {
        let name = self.namespace.as_ref().map(|(all, index)| all.name(*index));
        std::thread::spawn(move || {
            if let Some(name) = name {
                enter_namespace(&name).expect("the namespace should exist");
            }
            job()
        })
    }
}

#[cfg(target_os = "linux")]
fn enter_namespace(name: &str) -> Option<()> {
    use std::os::fd::AsFd;

    use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

    let namespace = std::fs::File::open(format!("/run/netns/{name}")).ok()?;
    move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network)).ok()
}

#[cfg(not(target_os = "linux"))]
fn enter_namespace(_name: &str) -> Option<()> {
    None
}

/// Connects from the namespace of the current thread.
pub(crate) fn connect(address: &str) -> Option<Client> {
    let stream = TcpStream::connect_timeout(&address.parse().ok()?, CONNECT_TIMEOUT).ok()?;
    stream.set_nodelay(true).ok()?;
    Some(Client::over(stream).with_timeout(WAIT_TIMEOUT))
}

/// Network namespaces connected by one bridge.
pub(crate) struct Namespaces {
    prefix: String,
    count: usize,
    /// The last byte of each host's address.
    addresses: Vec<Cell<usize>>,
}

impl Namespaces {
    /// Creates the bridge and `count` namespaces. Requires root and `ip`.
    pub(crate) fn new(count: usize) -> Rc<Self> {
        static CREATED: AtomicU32 = AtomicU32::new(0);
        tool("ip");
        let number = CREATED.fetch_add(1, Ordering::Relaxed);
        let namespaces = Self {
            prefix: format!("shoal-{}-{number}", std::process::id()),
            count,
            addresses: (1..=count).map(Cell::new).collect(),
        };
        require("root, for network namespaces", || {
            let remedy = |reason| format!("run it as root with CAP_SYS_ADMIN ({reason})");
            namespaces.build().map_err(remedy)
        });
        Rc::new(namespaces)
    }

    fn build(&self) -> Result<(), String> {
        let switch = self.switch();
        ip(&["netns", "add", &switch])?;
        ip(&["-n", &switch, "link", "add", "bridge", "type", "bridge"])?;
        ip(&["-n", &switch, "link", "set", "bridge", "up"])?;
        for index in 0..self.count {
            let (name, veth) = (self.name(index), veth(index));
            let address = format!("{}/24", self.ip(index));
            ip(&["netns", "add", &name])?;
            ip(&[
                "-n", &switch, "link", "add", &veth, "type", "veth", "peer", "name", "net0",
                "netns", &name,
            ])?;
            ip(&["-n", &name, "address", "add", &address, "dev", "net0"])?;
            ip(&["-n", &name, "link", "set", "net0", "up"])?;
            ip(&["-n", &name, "link", "set", "lo", "up"])?;
            ip(&["-n", &switch, "link", "set", &veth, "up"])?;
            ip(&["-n", &switch, "link", "set", &veth, "master", "bridge"])?;
        }
        Ok(())
    }

    pub(crate) fn host(self: &Rc<Self>, index: usize) -> Host {
        Host {
            namespace: Some((self.clone(), index)),
        }
    }

    /// Partitions a node from all others.
    pub(crate) fn cut(&self, index: usize) {
        ip(&[
            "-n",
            &self.switch(),
            "link",
            "set",
            &veth(index),
            "nomaster",
        ])
        .unwrap();
    }

    /// Reconnects a partitioned node.
    pub(crate) fn heal(&self, index: usize) {
        let (switch, veth) = (self.switch(), veth(index));
        ip(&["-n", &switch, "link", "set", &veth, "master", "bridge"]).unwrap();
    }

    /// Drops the packets from one node to another, or only those to its TCP port `port`.
    ///
    /// The packets go to a gateway that does not exist. A blackhole route would instead report an
    /// error to the sender.
    pub(crate) fn block(&self, from: usize, to: usize, port: Option<u16>) {
        let (name, to) = (self.name(from), self.ip(to));
        let only_port = port.map_or_else(String::new, |port| format!("ipproto tcp dport {port}"));
        for command in [
            format!("neighbor replace {DEAD_GATEWAY} lladdr 02:00:00:00:00:fe dev net0"),
            format!("route replace default via {DEAD_GATEWAY} table {DEAD_TABLE}"),
            format!("rule add to {to} {only_port} table {DEAD_TABLE}"),
        ] {
            let args = ["-n", &name].into_iter().chain(command.split_whitespace());
            ip(&args.collect::<Vec<_>>()).unwrap();
        }
    }

    /// Drops all packets between two groups of nodes.
    pub(crate) fn separate(&self, left: &[usize], right: &[usize]) {
        for &one in left {
            for &other in right {
                self.block(one, other, None);
                self.block(other, one, None);
            }
        }
    }

    /// Undoes all calls of [`Self::block`] and [`Self::separate`].
    pub(crate) fn unblock_all(&self) {
        for name in (0..self.count).map(|index| self.name(index)) {
            ip(&["-n", &name, "rule", "flush", "table", DEAD_TABLE]).unwrap();
        }
    }

    /// Replaces the address of a host with an unused one, which breaks all its connections.
    pub(crate) fn readdress(&self, index: usize) {
        let change = |action| {
            let (name, address) = (self.name(index), format!("{}/24", self.ip(index)));
            ip(&["-n", &name, "address", action, &address, "dev", "net0"]).unwrap();
        };
        change("del");
        self.addresses[index].update(|last| last + self.count);
        change("add");
    }

    fn ip(&self, index: usize) -> String {
        format!("10.213.0.{}", self.addresses[index].get())
    }

    fn switch(&self) -> String {
        format!("{}-switch", self.prefix)
    }

    fn name(&self, index: usize) -> String {
        format!("{}-{index}", self.prefix)
    }
}

impl Drop for Namespaces {
    fn drop(&mut self) {
        for index in 0..self.count {
            let _ = ip(&["netns", "del", &self.name(index)]);
        }
        let _ = ip(&["netns", "del", &self.switch()]);
    }
}

fn veth(index: usize) -> String {
    format!("cable{index}")
}

fn ip(args: &[&str]) -> Result<(), String> {
    let output = Command::new("ip").args(args).output();
    let output = output.map_err(|error| error.to_string())?;
    if output.status.success() {
        return Ok(());
    }
    let reason = String::from_utf8_lossy(&output.stderr);
    Err(format!("ip {}: {}", args.join(" "), reason.trim()))
}
