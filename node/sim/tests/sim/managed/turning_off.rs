//! The manual's steps for turning self-management off.

use shoal_sim::{HostId, Loss, World};

use super::{founded, text, wait_for};
use crate::support::WorldExt;

const OFF: &str = "\ncluster-managed no\ncluster-founders \"\"\nuser app on >local +@all\n";
const ON: &str = "\ncluster-managed yes\n";

fn with_shared_password() -> World {
    let mut world = founded(1, 3, 3, "appendonly yes\n");
    let command = ["ACL", "SETUSER", "app", "on", ">shared"];
    assert_eq!(text(&mut world, HostId(0), &command), "OK");
    world
}

/// Restarts `hosts` together, with `lines` and without the files that have one of `suffixes`.
fn restart(world: &mut World, hosts: &[HostId], lines: &str, suffixes: &[&str]) {
    for host in hosts {
        world.crash(*host, Loss::Nothing);
        world.lose_files(*host, |path| suffixes.iter().any(|it| path.ends_with(it)));
        world.append_conf(*host, lines);
    }
    world.restart_all(hosts);
}

/// Waits until `hosts` serve clients, and checks that they accept only `password`.
fn assert_password(world: &mut World, hosts: &[HostId], password: &str) {
    for host in hosts {
        wait_for(world, "a serving node", |it| {
            text(it, *host, &["PING"]) == "PONG"
        });
        for tried in ["local", "shared"] {
            let reply = text(world, *host, &["AUTH", "app", tried]);
            assert_eq!(reply == "OK", tried == password, "{tried}: {reply}");
        }
    }
}

#[test]
fn cluster_that_is_managed_again_serves_with_its_local_users() {
    for (batch, deleted) in [
        (1, &[][..]),
        (3, &[]),
        (1, &[".retired"]),
        (3, &[".retired", ".cluster-id"]),
    ] {
        let mut world = with_shared_password();
        let hosts = world.hosts();
        for lines in [OFF, ON] {
            for hosts in hosts.chunks(batch) {
                let deleted = if lines == ON { deleted } else { &[] };
                restart(&mut world, hosts, lines, deleted);
                assert_password(&mut world, hosts, "local");
            }
        }
        wait_for(&mut world, "a shared edit", |it| {
            text(it, hosts[0], &["CLUSTER", "CONFIG-SET", "hz", "11"]) == "OK"
        });
        assert_password(&mut world, &hosts, "local");
    }
}

#[test]
fn shared_settings_remain_while_one_node_stays_managed() {
    let mut world = with_shared_password();
    let hosts = world.hosts();
    for (lines, password) in [(OFF, "local"), (ON, "shared")] {
        restart(&mut world, &hosts[..2], lines, &[]);
        assert_password(&mut world, &hosts[..2], password);
    }
}

#[test]
fn settings_outlast_a_holder_that_is_down_or_rejects_the_login() {
    for is_down in [false, true] {
        let mut world = with_shared_password();
        let hosts = world.hosts();
        if is_down {
            world.kill(hosts[2]);
            restart(&mut world, &hosts[..2], "", &[".settings", ".cluster-id"]);
        } else {
            restart(
                &mut world,
                &hosts[..1],
                "\ncluster-name mistyped\n",
                &[".settings"],
            );
        }
        world.advance_ms(10_000);
        assert!(
            text(&mut world, hosts[0], &["PING"]).starts_with("-LOADING"),
            "{}",
            world.log()
        );
    }
}

#[test]
fn nodes_that_have_only_lost_their_settings_stay_closed() {
    let mut world = with_shared_password();
    let hosts = world.hosts();
    restart(&mut world, &hosts, "", &[".settings"]);
    world.advance_ms(20_000);
    assert!(text(&mut world, hosts[0], &["PING"]).starts_with("-LOADING"));
    restart(&mut world, &hosts[..1], OFF, &[]);
    wait_for(&mut world, "doctor's remedy", |it| {
        text(it, hosts[1], &["PING"]) == "PONG"
    });
}

#[test]
fn last_voter_can_be_removed_only_after_restarts_without_cluster_managed() {
    let mut world = founded(1, 3, 3, "appendonly yes\nappendfsync always\n");
    let hosts = world.hosts();
    let owner = world.owner_of(b"k").unwrap();
    assert_eq!(text(&mut world, owner, &["SET", "k", "v"]), "OK");
    let ids = Vec::from_iter(hosts.iter().map(|it| world.id_of(*it).unwrap()));
    let remove = |world: &mut World, index: usize| {
        text(
            world,
            hosts[0],
            &["CLUSTER", "DELVOTER", ids[index].as_str()],
        )
    };
    for index in [2, 1] {
        wait_for(&mut world, "a removal", |it| remove(it, index) == "OK");
    }
    let refusal = remove(&mut world, 0);
    assert!(refusal.contains("without cluster-managed"), "{refusal}");

    for host in &hosts {
        world.crash(*host, Loss::Nothing);
        let lines = "\ncluster-managed no\ncluster-autopilot no\ncluster-founders \"\"\n";
        world.append_conf(*host, lines);
        world.restart(*host).unwrap();
        wait_for(&mut world, "a healthy cluster", |it| it.is_fully_healthy());
    }
    wait_for(&mut world, "the last removal", |it| remove(it, 0) == "OK");
    // Earlier releases cannot read a record that has, or has just had, registers.
    wait_for(&mut world, "the earlier format", |world| {
        hosts.iter().all(|host| {
            let agreement = world.control(*host).unwrap().voters().unwrap().agreement();
            agreement.record().is_none_or(|it| !it.uses_registers())
        })
    });
    let owner = world.owner_of(b"k").unwrap();
    assert_eq!(text(&mut world, owner, &["GET", "k"]), "v");

    // New voters name no document, so the cluster can be converted again.
    world.add_voters(&hosts).unwrap();
    for host in &hosts {
        world.crash(*host, Loss::Nothing);
        world.lose_files(*host, |it| {
            it.ends_with(".settings") || it.ends_with(".cluster-id")
        });
        world.append_conf(*host, "\ncluster-managed yes\n");
        world.restart(*host).unwrap();
        wait_for(&mut world, "a serving node", |it| {
            it.is_fully_healthy() && text(it, *host, &["PING"]) == "PONG"
        });
    }
    wait_for(&mut world, "a shared edit", |it| {
        text(it, hosts[0], &["CLUSTER", "CONFIG-SET", "hz", "11"]) == "OK"
    });
}
