//! The values that nodes announce for the use of clients.

use shoal_sim::{HostId, World};

use crate::support::*;

/// Returns a reply with spaces instead of line breaks, and without the lengths of its strings.
fn flat(world: &mut World, host: HostId, command: &str) -> String {
    let reply = world.cmd(host, command);
    let lines = reply.lines().filter(|line| !line.starts_with('$'));
    lines.collect::<Vec<_>>().join(" ")
}

/// Runs `CONFIG SET` on `host`, and waits for one delivery of the resulting packets.
fn set(world: &mut World, host: HostId, options: &str) {
    assert_eq!(world.run(host, &[&format!("CONFIG SET {options}")]), OK);
    world.advance_ms(5);
}

/// Restarts a node that cannot reach its peers, so that its view comes only from nodes.conf.
fn restart_isolated(world: &mut World, host: HostId) {
    world.advance_ms(1000);
    world.kill(host);
    world.isolate(host);
    world.restart(host).unwrap();
    world.advance_ms(100);
}

#[test]
fn setting_changing_or_clearing_the_zone_at_run_time_updates_every_node() {
    let mut world = cluster(&[A]);
    for zone in ["eu-1", "eu-1", "eu-2"] {
        set(&mut world, B, &format!("availability-zone {zone}"));
        assert!(flat(&mut world, B, "HELLO 3").ends_with(&format!("availability_zone {zone}")));
        for host in world.hosts() {
            let slots = flat(&mut world, host, "CLUSTER SLOTS");
            let entry = format!("{} *2 availability-zone {zone}", id(B));
            assert!(slots.contains(&entry), "{slots}");
            let shards = flat(&mut world, host, "CLUSTER SHARDS");
            let field = format!("health online availability-zone {zone}");
            assert_eq!(shards.matches(&field).count(), 1, "{shards}");
        }
    }
    set(&mut world, B, "availability-zone ");
    world.advance_ms(1000);
    for host in world.hosts() {
        for command in ["HELLO 3", "CLUSTER SLOTS", "CLUSTER SHARDS"] {
            assert!(!world.cmd(host, command).contains("availability"));
        }
        assert!(!world.nodes_conf(host).unwrap().contains("availability"));
    }
}

#[test]
fn zone_of_peer_is_restored_from_nodes_conf() {
    let mut world = cluster(&[]);
    set(&mut world, B, "availability-zone eu-1");
    restart_isolated(&mut world, C);
    let file = world.nodes_conf(C).unwrap();
    assert!(
        file.contains(",,availability-zone=eu-1,tls-port=0,"),
        "{file}"
    );
    assert!(flat(&mut world, C, "CLUSTER SLOTS").contains("availability-zone eu-1"));
}

#[test]
fn zone_of_restarted_node_comes_from_its_configuration() {
    let mut world = cluster(&[]);
    set(&mut world, B, "availability-zone old");
    world.advance_ms(1000);
    world.reboot_with(B, "availability-zone new\n");
    let b = world.view(B).my_id();
    let is_new =
        |world: &World, host| world.view(host).node(&b).unwrap().availability_zone == "new";
    world.wait_for(5000, |world| {
        [A, B, C].iter().all(|host| is_new(world, *host))
    });
}

#[test]
fn zone_with_separator_is_reported_locally_but_not_announced() {
    for (zone, in_info) in [("a,b", "a,b"), ("a=b", "a=b"), ("a\r\nb:1", "a  b:1")] {
        let mut world = cluster(&[]);
        set(&mut world, B, &format!("availability-zone {zone}"));
        world.advance_ms(3000);
        assert!(world.logged(B, "availability-zone is not announced"));
        assert!(world.cmd(B, "HELLO").ends_with(&format!("{zone}\r\n")));
        let info = world.cmd(B, "INFO server");
        assert!(info.contains(&format!("\navailability_zone:{in_info}\r\n")));
        for host in world.hosts() {
            assert!(!world.cmd(host, "CLUSTER SHARDS").contains("availability"));
            assert!(!world.nodes_conf(host).unwrap().contains("availability"));
        }
    }
}

const ADDRESS: &str = "cluster-announce-client-ipv4 192.0.2.1 cluster-announce-client-port 7100 \
    cluster-announce-client-ipv6 2001:db8::1 cluster-announce-client-tls-port 7200";

#[test]
fn client_address_replaces_own_address_in_replies_until_unset() {
    let mut world = cluster(&[C]);
    set(&mut world, C, ADDRESS);
    set(&mut world, D, "cluster-announce-client-port 7300");
    for host in world.hosts() {
        for (command, part) in [
            ("CLUSTER SLOTS", format!("192.0.2.1 :7100 {}", id(C))),
            // The node has no TLS port, so none is listed.
            (
                "CLUSTER SHARDS",
                "port :7100 ip 192.0.2.1 endpoint 192.0.2.1".into(),
            ),
            ("CLUSTER NODES", format!("{} 192.0.2.1:7100@17000 ", id(C))),
            (
                &format!("CLUSTER REPLICAS {}", id(C)),
                format!("{D}:7300@17000 "),
            ),
        ] {
            let reply = flat(&mut world, host, command);
            assert!(reply.contains(&part), "{reply}");
        }
    }
    assert_eq!(world.cmd(A, "GET foo"), "-MOVED 12182 192.0.2.1:7100\r\n");
    world.run(A, &[&format!("CLUSTER SETSLOT 5061 MIGRATING {}", id(C))]);
    assert_eq!(world.cmd(A, "GET bar"), "-ASK 5061 192.0.2.1:7100\r\n");
    set(&mut world, C, "cluster-announce-client-ipv4 ");
    assert_eq!(
        world.cmd(A, "GET foo"),
        format!("-MOVED 12182 {C}:7100\r\n")
    );
    set(&mut world, C, "cluster-announce-client-port 0");
    assert_eq!(
        world.cmd(A, "GET foo"),
        format!("-MOVED 12182 {C}:7000\r\n")
    );
}

#[test]
fn client_address_of_peer_is_restored_from_nodes_conf() {
    let mut world = cluster(&[]);
    set(&mut world, C, ADDRESS);
    restart_isolated(&mut world, A);
    let peer = world.view(A).find(id(C)).unwrap();
    assert_eq!(peer.address.ip, C.to_string());
    assert_eq!((peer.client_port, peer.client_tls_port), (7100, 7200));
    assert_eq!(peer.ip_for_client(false), "192.0.2.1");
    assert_eq!(peer.ip_for_client(true), "2001:db8::1");
}

#[test]
fn replication_and_slot_migration_ignore_client_addresses() {
    let mut world = cluster(&[C]);
    for host in world.hosts() {
        set(&mut world, host, ADDRESS);
    }
    set(&mut world, D, "cluster-announce-client-ipv4 192.0.2.4");
    assert_eq!(world.run(C, &["SET foo 1", "WAIT 1 0"]), ":1\r\n");
    assert_eq!(world.run(D, &["CLUSTER FAILOVER"]), OK);
    world.wait_for(5000, |world| {
        world.follows(C, D) && world.is_fully_healthy()
    });
    assert_eq!(world.cmd(A, "GET foo"), "-MOVED 12182 192.0.2.4:7100\r\n");
    let migrate = migrate_slot(12182, id(A));
    assert_eq!(world.run(D, &[&migrate]), OK);
    world.wait_for(5000, |world| world.owner_of(b"foo") == Some(A));
    assert_eq!(world.run(A, &["GET foo"]), "$1\r\n1\r\n");
}

#[test]
fn client_ip_of_wrong_family_is_rejected() {
    let mut world = cluster(&[]);
    for (family, value) in [(4, "::1"), (4, "db.example"), (6, "192.0.2.1")] {
        let command = format!("CONFIG SET cluster-announce-client-ipv{family} {value}");
        let reply = world.cmd(A, &command);
        assert!(
            reply.ends_with(&format!(" - Invalid IPv{family} address\r\n")),
            "{reply}"
        );
    }
}
