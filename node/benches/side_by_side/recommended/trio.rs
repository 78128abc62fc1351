//! A primary and two replicas, each with an AOF.

use std::error::Error;
use std::process::Command;
use std::time::Duration;
use std::{fs, io};

use shoal_resp::Frame;
use shoal_testkit::{command, find_program, free_port, poll_until};
use tempfile::NamedTempFile;

use super::pool::{VALUE, key};
use crate::parts::recommended;
use crate::program::Program;
use crate::server::Server;

/// A snapshot that one side starts would disturb the measurement of the next.
const NO_SNAPSHOTS: [&str; 4] = ["--save", "", "--auto-aof-rewrite-percentage", "0"];
const TIMEOUT: Duration = Duration::from_secs(120);

pub(super) struct Trio {
    /// The primary comes first.
    pub(super) nodes: Vec<Server>,
    sentinels: Vec<Server>,
    /// Shoal's proxy ports, in the order of `nodes`.
    pub(super) proxies: Vec<u16>,
    /// Shoal's nodes reread their configuration file.
    _file: Option<NamedTempFile>,
}

/// Returns the command that runs a program.
pub(super) type Launcher<'a> = &'a dyn Fn(Program) -> Command;

impl Trio {
    /// Founds a cluster on the recommended file.
    pub(super) fn shoal(
        launch: Launcher<'_>,
        is_synchronous: bool,
        options: &[&str],
    ) -> Result<Self, Box<dyn Error>> {
        let [ports, mut proxies] = [(); 2].map(|()| Vec::from_iter((0..3).map(|_| free_port())));
        let file = NamedTempFile::new()?;
        fs::write(&file, recommended::file(&ports, is_synchronous))?;
        let path = file.path().to_string_lossy();
        let start = |(port, proxy): (&u16, &u16)| {
            let proxy = proxy.to_string();
            let own = [&path, "--maxmemory-rss", "1gb", "--proxy-port", &proxy];
            let options = [&own[..], &NO_SNAPSHOTS, options].concat();
            Server::start_command(Program::Shoal, launch(Program::Shoal), *port, &options)
        };
        let mut nodes = Vec::from_iter(ports.iter().zip(&proxies).map(start));
        let primary = find_primary(&nodes)?;
        nodes.swap(0, primary);
        proxies.swap(0, primary);
        let sentinels = Vec::new();
        Ok(Self {
            nodes,
            sentinels,
            proxies,
            _file: Some(file),
        })
    }

    /// Starts standalone servers. In the synchronous variant, they sync every write to disk.
    pub(super) fn peer(
        launch: Launcher<'_>,
        program: Program,
        is_synchronous: bool,
    ) -> Result<Self, Box<dyn Error>> {
        let fsync = if is_synchronous { "always" } else { "everysec" };
        let mut options = vec!["--appendonly", "yes", "--appendfsync", fsync];
        options.extend(["--repl-diskless-sync-delay", "0"]);
        options.extend(NO_SNAPSHOTS);
        let start = |options: &[&str]| {
            Server::start_command(program, launch(program), free_port(), options)
        };
        let mut nodes = vec![start(&options)];
        nodes[0].wait_for_keys(0)?;
        let port = nodes[0].port().to_string();
        options.extend(["--replicaof", "127.0.0.1", &port]);
        nodes.extend((0..2).map(|_| start(&options)));
        find_primary(&nodes)?;
        let (sentinels, proxies) = Default::default();
        Ok(Self {
            nodes,
            sentinels,
            proxies,
            _file: None,
        })
    }

    /// Lets a peer fail over, after the node timeout of the recommended file.
    pub(super) fn add_sentinels(&mut self, program: Program) -> Result<(), Box<dyn Error>> {
        self.sentinels = Server::start_sentinels(program, self.port(), "5000")?;
        Ok(())
    }

    pub(super) fn fill(&self, keys: u32) -> Result<(), Box<dyn Error>> {
        self.nodes[0].connect()?.write_all(keys, |index, out| {
            command(out, &[b"SET", key(index).as_bytes(), &VALUE])
        })?;
        self.nodes.iter().try_for_each(|it| it.wait_for_keys(keys))
    }

    pub(super) fn port(&self) -> u16 {
        self.nodes[0].port()
    }

    pub(super) fn cpu_nanos(&self) -> io::Result<u64> {
        self.nodes
            .iter()
            .chain(&self.sentinels)
            .map(Server::cpu_nanos)
            .sum()
    }

    /// Starts HAProxy in TCP mode, in front of the primary.
    pub(super) fn start_haproxy(&self) -> Result<shoal_testkit::Server, Box<dyn Error>> {
        let (port, home, primary) = (free_port(), tempfile::tempdir()?, self.port());
        let conf = format!(
            "global\nmaxconn 200\nlisten primary\nmode tcp\nbind 127.0.0.1:{port}\n\
             timeout connect 1m\ntimeout client 1h\ntimeout server 1h\n\
             server primary 127.0.0.1:{primary}\n"
        );
        fs::write(home.path().join("haproxy.cfg"), conf)?;
        let missing = "this benchmark needs HAProxy: install it with `apt-get install haproxy`";
        let mut command = Command::new(find_program("haproxy").ok_or(missing)?);
        command.args(["-q", "-db", "-f", "haproxy.cfg"]);
        let mut server = shoal_testkit::Server::spawn(command, port, home);
        server.wait_until_ready();
        Ok(server)
    }
}

/// Waits for a node whose write reaches two replicas, and returns its index.
fn find_primary(nodes: &[Server]) -> Result<usize, &'static str> {
    let replicate = |node: &Server| {
        let mut connection = node.connect()?;
        connection.run_all(&[&["SET", &key(0), ""]])?;
        connection.ask(&["WAIT", "2", "1000"])
    };
    let is_primary = |node| matches!(replicate(node), Ok(Frame::Integer(2)));
    let interval = Duration::from_millis(50);
    poll_until(TIMEOUT, interval, || nodes.iter().position(is_primary))
        .ok_or("timed out waiting for a primary with two replicas")
}
