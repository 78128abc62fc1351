//! Members that fail unnoticed, or return with an old record.

use core::time::Duration;

use shoal_sim::{HostId, Options, Slot, World};

use super::{A, B, C, D, cluster_with_voters, id, ok};
use crate::support::{E, F, WorldExt};

fn owner_of_slot_0(world: &World, viewer: HostId) -> Option<HostId> {
    let owner = world.view(viewer).slot_owner(Slot::new(0).unwrap());
    let mut hosts = world.hosts().into_iter();
    hosts.find(|host| owner.is_some() && world.id_of(*host) == owner)
}

#[test]
fn election_does_not_wait_for_a_sibling_that_failed_with_the_primary() {
    const G: HostId = HostId(6);
    // The delays cover the phases of the pings.
    for (delay, (survivor, sibling)) in (0..1000).step_by(170).zip([(D, G), (G, D)].repeat(3)) {
        // With a short node timeout, every peer is pinged often enough anyway.
        let options = Options {
            nodes: 9,
            node_timeout: Duration::from_secs(15),
            ..Options::default()
        };
        let mut world = World::preconfigured(1, options, 3).unwrap();
        world.wait_for(20_000, World::is_fully_healthy);
        world.add_voters(&[A, B, C]).unwrap();
        world.advance_ms(2000 + delay);
        world.isolate(A);
        world.isolate(sibling);
        let primary = world.id_of(A).unwrap();
        world.wait_for(20_000, |it| {
            it.view(survivor).node(&primary).unwrap().is_failed()
        });
        // A replica that waits for its sibling has the usual election delay of 500 ms or more.
        world.wait_for(400, |world| world.is_primary(survivor));
    }
}

#[test]
fn node_without_a_record_refuses_one_that_predates_a_failover() {
    let mut world = cluster_with_voters(6, 3);
    world.advance_ms(1000);
    world.kill(F);
    for voter in [C, B, A] {
        let command = format!("CLUSTER DELVOTER {}", id(&world, voter));
        ok(&mut world, A, &command);
    }
    world.advance_ms(1000);
    ok(&mut world, D, "CLUSTER FAILOVER");
    world.wait_for(5000, |world| owner_of_slot_0(world, E) == Some(D));
    world.advance_ms(1000);

    world.kill(E);
    let text = world.nodes_conf(E).unwrap();
    let (rest, _) = text.split_once(" clusterRecord ").unwrap();
    world.replace_disk(E, Some(format!("{rest}\n")));
    // Only F reaches E, and F has not learned that its record was disabled.
    for host in [E, F] {
        world.network_mut().isolate(host, [A, B, C, D]);
        world.restart(host).unwrap();
    }
    let has_record = |world: &World| world.nodes_conf(E).unwrap().contains("clusterRecord");
    world.wait_for(5000, has_record);
    world.advance_ms(500);
    assert_eq!(world.view(E).authority().voters(), None);
    assert_eq!(owner_of_slot_0(&world, E), Some(D));
}
