//! Measures how long a Sentinel client cannot write after the primary of a single shard is killed.
//!
//! Shoal runs three nodes that are also the voters. A peer runs three servers and three Sentinels,
//! which all survive the primary.

use std::error::Error;
use std::process::Stdio;
use std::time::{Duration, Instant};

use shoal_resp::Frame;
use shoal_testkit::{Connection, free_port, poll_until};

use super::{Measured, Scenario};
use crate::Scale;
use crate::parts::median;
use crate::program::Program;
use crate::server::Server;

const MEASURES: &[&str] = &["s, median", "s, longest"];
const INTERVAL: Duration = Duration::from_millis(5);
const TIMEOUT: Duration = Duration::from_secs(60);
/// The period of the pings with which both kinds of deployment detect a failure.
const PING_PERIOD: Duration = Duration::from_secs(1);
const DATA_OPTIONS: [&str; 4] = ["--save", "", "--repl-diskless-sync-delay", "0"];

pub(super) const ONE_SECOND: Scenario = Scenario {
    name: "Sentinel failover, timeout 1 s",
    measures: MEASURES,
    run: |program, scale| failovers(program, scale, "1000"),
};

pub(super) const FIVE_SECONDS: Scenario = Scenario {
    name: "Sentinel failover, timeout 5 s",
    measures: MEASURES,
    run: |program, scale| failovers(program, scale, "5000"),
};

/// A primary, which is the first server, and two replicas.
struct Deployment {
    /// The data servers, followed by the Sentinel processes if there are any.
    servers: Vec<Server>,
    sentinel_ports: Vec<u16>,
}

fn failovers(program: Program, scale: Scale, timeout: &str) -> Measured {
    let mut times = Vec::new();
    for run in 0..scale.failovers {
        // Sentinel delays a second failover of the same master, so each needs new processes.
        let mut deployment = match program {
            Program::Shoal | Program::Other(_) => with_voters(program, timeout)?,
            Program::Redis | Program::Redis8 | Program::Valkey => with_sentinels(program, timeout)?,
        };
        // Spread the kills evenly over the time between two pings.
        std::thread::sleep(PING_PERIOD.mul_f64(run as f64 / scale.failovers as f64));
        times.push(deployment.fail_over()?);
    }
    let longest = times.iter().copied().fold(0.0, f64::max);
    Ok(vec![median(times.into_iter()), longest])
}

fn with_voters(program: Program, timeout: &str) -> Result<Deployment, Box<dyn Error>> {
    let sentinel_ports = vec![free_port(), free_port(), free_port()];
    let mut servers = Vec::new();
    let mut create = program.command();
    create.args(["create", "--voters", "3", "--wait", "60"]);
    for port in sentinel_ports.iter().map(u16::to_string) {
        let cluster = [
            "--cluster-enabled",
            "yes",
            "--cluster-node-timeout",
            timeout,
        ];
        let options = [&DATA_OPTIONS[..], &cluster, &["--sentinel-port", &port]].concat();
        let server = Server::start_alone(program, &options);
        create.arg(format!("127.0.0.1:{}", server.port()));
        servers.push(server);
    }
    if !create.stdout(Stdio::null()).status()?.success() {
        return Err("shoal create failed".into());
    }
    Ok(Deployment {
        servers,
        sentinel_ports,
    })
}

fn with_sentinels(program: Program, timeout: &str) -> Result<Deployment, Box<dyn Error>> {
    let mut servers = vec![Server::start_alone(program, &DATA_OPTIONS)];
    servers[0].wait_for_keys(0)?;
    let port = servers[0].port().to_string();
    for _ in 0..2 {
        let options = [&DATA_OPTIONS[..], &["--replicaof", "127.0.0.1", &port]].concat();
        let replica = Server::start_alone(program, &options);
        replica.wait_until("a link that is up", |admin| {
            Ok(admin.info("replication", "master_link_status")? == "up")
        })?;
        servers.push(replica);
    }
    servers.extend(Server::start_sentinels(
        program,
        servers[0].port(),
        timeout,
    )?);
    Ok(Deployment {
        sentinel_ports: servers[3..].iter().map(Server::port).collect(),
        servers,
    })
}

impl Deployment {
    /// Kills the primary, and returns the seconds until a write succeeds again.
    fn fail_over(&mut self) -> Result<f64, Box<dyn Error>> {
        self.servers[0]
            .connect()?
            .run_all(&[&["SET", "key", "x"], &["WAIT", "2", "0"]])?;
        self.servers[0].kill();
        let killed = Instant::now();
        let write = || self.sentinel_ports.iter().copied().find_map(write_through);
        poll_until(TIMEOUT, INTERVAL, write).ok_or("no replica took over")?;
        Ok(killed.elapsed().as_secs_f64())
    }
}

/// Asks a Sentinel for the primary, and writes a key there. Returns `None` if a step fails.
fn write_through(sentinel_port: u16) -> Option<()> {
    let mut sentinel = Connection::open(sentinel_port).ok()?;
    let address = sentinel
        .ask(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster"])
        .ok()?;
    let port = str::from_utf8(address.as_items()?.get(1).and_then(Frame::as_bytes)?).ok()?;
    let mut primary = Connection::open(port.parse().ok()?).ok()?;
    primary.run_all(&[&["SET", "key", "x"]]).ok()
}
