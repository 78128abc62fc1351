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
fn zone_set_changed_and_unset_at_run_time_reaches_every_node() {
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
    world.kill(B);
    world.append_conf(B, "availability-zone new\n");
    world.restart(B).unwrap();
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
