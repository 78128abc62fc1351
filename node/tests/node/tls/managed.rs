//! TLS in managed clusters.

use std::net::TcpStream;

use shoal_testkit::Server;

use super::Authority;
use crate::harness::cluster::wait_long;
use crate::harness::{free_port, shoal_command, words};
use crate::managed::SECRET;

/// The ports of one node.
#[derive(Clone, Copy)]
struct Ports {
    plain: u16,
    tls: u16,
    bus: u16,
    proxy: u16,
}

struct Managed {
    authority: Authority,
    ports: [Ports; 3],
}

impl Managed {
    fn new() -> Self {
        let ports = [(); 3].map(|()| Ports {
            plain: free_port(),
            tls: free_port(),
            bus: free_port(),
            proxy: free_port(),
        });
        let authority = Authority::new();
        Self { authority, ports }
    }

    /// Returns the file of a node that has a `tls-port`, and whose seeds have the port `seed_port`.
    fn conf(&self, own: Ports, seed_port: fn(&Ports) -> u16) -> String {
        let seed = |ports: &Ports| format!("127.0.0.1:{}@{}", seed_port(ports), ports.bus);
        let seeds = self.ports.each_ref().map(seed).join(" ");
        let Ports {
            tls, bus, proxy, ..
        } = own;
        let path = |name, kind| self.authority.path(name, kind);
        format!(
            "logfile log.txt\nbind 127.0.0.1\ncluster-enabled yes\ncluster-managed yes\n\
             cluster-name orders\ncluster-auth require\ncluster-auth-secret {SECRET}\n\
             cluster-seeds {seeds}\ncluster-founders {seeds}\ncluster-start-unsharded yes\n\
             appendonly yes\nrepl-diskless-sync-delay 0\nshutdown-on-sigterm failover\n\
             cluster-port {bus}\nproxy-port {proxy}\ntls-port {tls}\ntls-auth-clients optional\n\
             tls-cert-file {}\ntls-key-file {}\ntls-ca-cert-file {}\n",
            path("node", "crt"),
            path("node", "key"),
            path("ca", "crt"),
        )
    }

    fn start(&self, conf: impl Fn(Ports) -> String) -> [Server; 3] {
        let nodes = self.ports.map(|ports| {
            let home = tempfile::tempdir().unwrap();
            std::fs::write(home.path().join("redis.conf"), conf(ports)).unwrap();
            Server::spawn(shoal_command(&["redis.conf"]), ports.tls, home)
        });
        self.wait_until_healthy();
        nodes
    }

    /// Sends a command over TLS. Returns an empty text if the node does not answer.
    fn text(&self, port: u16, command: &str) -> String {
        let is_listening = TcpStream::connect(("127.0.0.1", port)).is_ok();
        let reply = is_listening.then(|| self.authority.text(port, None, &words(command)));
        reply.flatten().unwrap_or_default()
    }

    fn wait_until_healthy(&self) {
        for Ports { tls, .. } in self.ports {
            wait_long("a healthy node", || {
                let replication = self.text(tls, "INFO replication");
                let is_linked = ["master_link_status:up", "connected_slaves:2"]
                    .iter()
                    .any(|field| replication.contains(field));
                let links = self
                    .text(tls, "CLUSTER NODES")
                    .matches(" connected")
                    .count();
                is_linked && links == 3 && self.text(tls, "CLUSTER INFO").contains("state:ok")
            });
        }
    }

    fn assert_only_tls_is_served(&self) {
        for Ports {
            plain, tls, proxy, ..
        } in self.ports
        {
            for (option, value) in [
                ("port", "0"),
                ("tls-cluster", "yes"),
                ("tls-replication", "yes"),
            ] {
                let reply = self.text(tls, &format!("CONFIG GET {option}"));
                assert_eq!(reply, format!("{option} {value}"));
            }
            assert!(TcpStream::connect(("127.0.0.1", plain)).is_err());
            wait_long("a write", || self.text(proxy, "SET key value") == "OK");
        }
    }
}

#[test]
fn tls_port_alone_encrypts_every_port_and_link() {
    let cluster = Managed::new();
    let _nodes = cluster.start(|own| cluster.conf(own, |ports| ports.tls));
    cluster.assert_only_tls_is_served();
}

/// Follows the steps in the manual's page on security.
#[test]
#[ignore = "slow"]
fn running_cluster_moves_its_links_to_tls_one_node_at_a_time() {
    let cluster = Managed::new();
    let mut nodes = cluster.start(|own| {
        let explicit = format!("port {}\ntls-cluster no\ntls-replication no\n", own.plain);
        cluster.conf(own, |ports| ports.plain) + &explicit
    });
    let before = |ports: &Ports| cluster.text(ports.tls, "SET before 1") == "OK";
    wait_long("a write", || cluster.ports.iter().any(before));
    for Ports { tls, .. } in cluster.ports {
        let reply = cluster.text(tls, "CONFIG SET tls-cluster yes tls-replication yes");
        assert_eq!(reply, "OK");
    }
    for (node, own) in nodes.iter_mut().zip(cluster.ports) {
        cluster.wait_until_healthy();
        let conf = cluster.conf(own, |ports| ports.tls);
        std::fs::write(node.file("redis.conf"), conf).unwrap();
        node.terminate();
        node.restart_without_waiting();
    }
    cluster.wait_until_healthy();
    cluster.assert_only_tls_is_served();
    assert_eq!(cluster.text(cluster.ports[0].proxy, "GET before"), "1");
}
