//! Cluster setup for benchmarks.

use std::error::Error;
use std::ops::Range;

use shoal_resp::Frame;

use super::program::Program;
use super::server::Server;

const SLOTS: usize = 16_384;

/// Starts servers and forms a cluster. Returns the primaries, which share the slots evenly,
/// followed by the replicas, which are assigned to the primaries round-robin.
pub(crate) fn create(
    program: Program,
    options: &[&str],
    primaries: usize,
    replicas: usize,
) -> Result<Vec<Server>, Box<dyn Error>> {
    let nodes = (0..primaries + replicas).map(|_| start_node(program, options));
    form(nodes, primaries)
}

/// Starts a cluster node without persistence.
pub(crate) fn start_node(program: Program, options: &[&str]) -> Server {
    let options = [&["--cluster-enabled", "yes", "--save", ""], options].concat();
    Server::start_alone(program, &options)
}

/// Like [`create`], for nodes from [`start_node`].
pub(crate) fn form(
    nodes: impl Iterator<Item = Server>,
    primaries: usize,
) -> Result<Vec<Server>, Box<dyn Error>> {
    let mut servers: Vec<Server> = Vec::new();
    for (number, server) in nodes.enumerate() {
        // Wait until the server listens.
        server.wait_for_keys(0)?;
        let mut admin = server.connect()?;
        if number < primaries {
            let epoch = (number + 1).to_string();
            let slots = slots_of(number, primaries);
            let (first, last) = (slots.start.to_string(), (slots.end - 1).to_string());
            admin.run_all(&[
                &["CLUSTER", "SET-CONFIG-EPOCH", &epoch],
                &["CLUSTER", "ADDSLOTSRANGE", &first, &last],
            ])?;
        }
        if let Some(first) = servers.first() {
            let port = first.port().to_string();
            admin.run_all(&[&["CLUSTER", "MEET", "127.0.0.1", &port]])?;
        }
        servers.push(server);
    }
    let heads = servers.iter().take(primaries).cycle();
    for (replica, primary) in servers.iter().skip(primaries).zip(heads) {
        let id = primary.node_id()?;
        replica.wait_until("its primary", |admin| {
            let answer = admin.ask(&["CLUSTER", "REPLICATE", &id])?;
            Ok(!matches!(answer, Frame::Error(_)))
        })?;
    }
    let all: Vec<&Server> = servers.iter().collect();
    wait_until_healthy(&all, all.len() - primaries)?;
    Ok(servers)
}

/// Returns the slots that [`create`] assigns to the primary at `index`.
pub(crate) const fn slots_of(index: usize, primaries: usize) -> Range<usize> {
    SLOTS * index / primaries..SLOTS * (index + 1) / primaries
}

/// Waits until all nodes know each other, none is failing, and every replica is in sync.
pub(crate) fn wait_until_healthy(
    servers: &[&Server],
    replicas: usize,
) -> Result<(), Box<dyn Error>> {
    let known = format!("cluster_known_nodes:{}", servers.len());
    for server in servers {
        server.wait_until("a cluster without failures", |admin| {
            let text = format!("{:?}", admin.ask(&["CLUSTER", "INFO"])?);
            let nodes = format!("{:?}", admin.ask(&["CLUSTER", "NODES"])?);
            Ok(["cluster_state:ok", "cluster_slots_ok:16384", &known]
                .iter()
                .all(|line| text.contains(line))
                && nodes.matches("slave").count() == replicas
                && !nodes.contains("fail"))
        })?;
        server.wait_until("a link that is up", |admin| {
            let (role, link) = ("role", "master_link_status");
            Ok(admin.info("replication", role)? == "master"
                || admin.info("replication", link)? == "up")
        })?;
    }
    Ok(())
}
