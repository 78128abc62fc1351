//! One fault at a time in a simulated group. The wall clocks are stopped unless a test needs them.

use std::time::Duration;

use shoal_group::{Event, Member};
use shoal_simnet::HostId;

use crate::world::{Clocks, TIMEOUT, World, address};

/// Returns a group of three, its leader, and the two other hosts.
fn group_of_three() -> (World, usize, [usize; 2]) {
    let mut world = World::new(3, Clocks::Stopped, 1);
    let leader = world.recover();
    (world, leader, [(leader + 1) % 3, (leader + 2) % 3])
}

fn member(world: &World, host: usize) -> Member {
    world.group(host).unwrap().myself()
}

fn has_event(world: &World, host: usize, event: &Event) -> bool {
    world.hosts[host].events.contains(event)
}

fn replace(world: &mut World, host: usize) {
    world.wipe(host);
    world.start(host);
    world.wait_for("a new voter", |world| world.hosts[host].has_voted);
}

#[test]
fn groups_of_every_size_found_themselves_and_elect_once() {
    for size in [1, 2, 3, 4, 15] {
        let world = World::settled(size, Clocks::Stopped, 1);
        assert_eq!(world.history.elected.len(), 1, "{size}");
        for host in 1..size {
            assert!(has_event(&world, 0, &Event::MemberUp(member(&world, host))));
        }
    }
}

#[test]
fn founding_waits_for_every_address() {
    let mut world = World::new(3, Clocks::Stopped, 1);
    (0..2).for_each(|host| world.start(host));
    world.run(20 * TIMEOUT);
    let up = Event::MemberUp(member(&world, 1));
    assert_eq!(world.hosts[0].events, [up, Event::Unreachable(address(2))]);
    world.recover();
}

#[test]
fn idle_group_saves_nothing_and_has_no_events_even_with_a_member_down() {
    let (mut world, _, [follower, _]) = group_of_three();
    let activity = |world: &World| {
        let hosts = world.hosts.iter();
        Vec::from_iter(hosts.map(|host| (host.saves, host.events.len())))
    };
    for _ in 0..2 {
        let before = activity(&world);
        world.run(20 * TIMEOUT);
        assert_eq!(activity(&world), before);
        world.crash(follower);
        world.run(4 * TIMEOUT);
    }
    assert_eq!(world.history.elected.len(), 1);
}

#[test]
fn crashed_leader_is_replaced_within_three_timeouts_and_returns_as_a_follower() {
    let (mut world, old, others) = group_of_three();
    let old_member = member(&world, old);
    world.crash(old);
    world.run(3 * TIMEOUT);
    assert_eq!(world.history.elected.len(), 2);
    let new = world.settle(&others);
    assert!(has_event(&world, new, &Event::MemberDown(old_member)));
    assert_eq!(world.recover(), new);
    assert_eq!(member(&world, old), old_member);
    assert_eq!(world.history.elected.len(), 2);
}

#[test]
fn restarted_leader_takes_a_new_token() {
    let (mut world, leader, _) = group_of_three();
    let token = world.token(leader).unwrap();
    world.crash(leader);
    assert_eq!(world.recover(), leader);
    assert_eq!(world.token(leader), Some(token + 1));
}

#[test]
fn restart_of_all_processes_with_their_disks_continues_the_tokens() {
    let (mut world, old, _) = group_of_three();
    let token = world.token(old).unwrap();
    (0..3).for_each(|host| world.crash(host));
    let new = world.recover();
    assert_eq!(world.token(new), Some(token + 1));
}

#[test]
fn frozen_leader_resigns_at_its_first_input_even_without_a_network() {
    let (mut world, old, others) = group_of_three();
    let token = world.token(old).unwrap();
    world.freeze(old);
    world.isolate(old);
    let new = world.settle(&others);
    world.hosts[old].events.clear();
    world.thaw(old);
    world.run(TIMEOUT / 1000);
    assert_eq!(world.hosts[old].events[0], Event::LeadershipLost(token));
    assert_eq!(world.recover(), new);
}

#[test]
fn isolated_leader_resigns_within_two_timeouts() {
    let (mut world, old, others) = group_of_three();
    let token = world.token(old).unwrap();
    world.isolate(old);
    world.run(2 * TIMEOUT);
    assert!(has_event(&world, old, &Event::LeadershipLost(token)));
    let new = world.settle(&others);
    assert_eq!(world.group(old).unwrap().leader(), None);
    assert_eq!(world.recover(), new);
}

#[test]
fn leader_stays_while_only_one_follower_cannot_reach_it() {
    let (mut world, leader, [follower, _]) = group_of_three();
    let cut_off = HostId(follower as u32);
    world.network.isolate(HostId(leader as u32), [cut_off]);
    world.run(20 * TIMEOUT);
    assert_eq!(world.recover(), leader);
    assert_eq!(world.history.elected.len(), 1);
}

#[test]
fn replacing_all_processes_one_by_one_keeps_the_group_and_its_state_small() {
    let (mut world, ..) = group_of_three();
    for host in (0..3).cycle().take(12) {
        replace(&mut world, host);
    }
    world.recover();
    world.run(4 * TIMEOUT);
    assert_eq!(world.history.losses, 0);
    for host in &world.hosts {
        let state = str::from_utf8(host.disk.as_ref().unwrap()).unwrap();
        assert_eq!(state.matches("master").count(), 3, "{state}");
    }
}

#[test]
fn voter_that_is_lost_before_the_first_election_is_replaced() {
    let mut world = World::new(3, Clocks::Stopped, 1);
    (0..3).for_each(|host| world.start(host));
    world.wait_for("the founding", |world| world.may_wipe(2));
    assert_eq!(world.history.last_token(), None);
    world.wipe(2);
    (0..2).for_each(|host| world.crash(host));
    world.recover();
    assert_eq!(world.history.losses, 0);
}

#[test]
fn two_empty_processes_found_no_second_group_while_the_third_is_away() {
    let (mut world, leader, others) = group_of_three();
    let token = world.token(leader).unwrap();
    world.isolate(leader);
    for host in others {
        world.wipe(host);
        world.start(host);
    }
    world.run(30 * TIMEOUT);
    assert_eq!((world.history.elected.len(), world.history.losses), (1, 0));

    // The survivor supplies the last token, because the clocks are stopped.
    let new = world.recover();
    assert!(has_event(&world, leader, &Event::MajorityLost));
    assert_eq!(world.token(new), Some(token + 1));
}

#[test]
fn group_of_four_recovers_from_two_lost_disks_at_every_step_of_a_replacement() {
    // The second loss hits the leader or a follower.
    for distance in [0, 2] {
        for step in 1.. {
            let mut world = World::new(4, Clocks::Correct, 1);
            let leader = world.recover();
            let newcomer = (leader + 1) % 4;
            let saves = world.hosts[leader].saves + step;
            world.wipe(newcomer);
            world.start(newcomer);
            let is_due = |world: &World| {
                world.hosts[leader].saves >= saves || world.hosts[newcomer].has_voted
            };
            // The interval is shorter than the network's latency, so no round trip is skipped.
            world.poll_until("the next save", Duration::from_micros(20), is_due);
            let was_complete = world.hosts[newcomer].has_voted;
            world.wipe(newcomer);
            world.wipe((leader + distance) % 4);
            world.recover();
            if was_complete {
                break;
            }
        }
    }
}

#[test]
fn partition_at_any_step_of_a_replacement_causes_no_new_founding() {
    for size in [3, 4] {
        for step in 1.. {
            let mut world = World::new(size, Clocks::Stopped, 1);
            let leader = world.recover();
            let newcomer = (leader + 1) % size;
            let saves = world.hosts[leader].saves + step;
            world.wipe(newcomer);
            world.start(newcomer);
            let is_due = |world: &World| {
                world.hosts[leader].saves >= saves || world.hosts[newcomer].has_voted
            };
            world.poll_until("the next save", Duration::from_micros(20), is_due);
            let was_complete = world.hosts[newcomer].has_voted;
            (0..size).for_each(|host| world.isolate(host));
            world.run(20 * TIMEOUT);
            world.recover();
            assert_eq!(world.history.losses, 0, "size {size}, step {step}");
            if was_complete {
                break;
            }
        }
    }
}

#[test]
fn group_that_has_lost_all_disks_takes_its_next_token_from_the_clock() {
    let mut world = World::settled(3, Clocks::Correct, 1);
    (0..3).for_each(|host| world.wipe(host));
    let before = world.clock().unix_micros;
    let leader = world.recover();
    assert!((before..world.clock().unix_micros).contains(&world.token(leader).unwrap()));
    assert_eq!(world.history.elected.len(), 2);
}

#[test]
fn survivor_rejoins_if_the_lost_disks_return_after_it_has_given_up() {
    let (mut world, survivor, others) = group_of_three();
    let disks = others.map(|host| world.hosts[host].disk.clone());
    for host in others {
        world.wipe(host);
        world.start(host);
    }
    world.wait_for("the loss", |world| !world.hosts[survivor].has_voted);
    for (host, disk) in others.into_iter().zip(disks) {
        world.wipe(host);
        world.hosts[host].disk = disk;
    }
    let leader = world.recover();
    world.crash(leader);
    world.settle(&[(leader + 1) % 3, (leader + 2) % 3]);
}

/// Returns a group of three in which host 3 has replaced host 2, by the steps of the README.
fn moved_group() -> World {
    let (mut world, ..) = group_of_three();
    let members = [0, 1, 3];
    world.crash(2);
    world.add_host(members);
    world.start(3);
    for host in [0, 1] {
        world.crash(host);
        world.hosts[host].config.members = members.map(address).into();
        world.start(host);
        world.wait_for("the restarted voter", |world| {
            has_event(world, host, &Event::BecameVoter)
        });
    }
    world.settle(&members);
    world
}

#[test]
fn member_moves_to_a_new_address_by_a_rolling_restart() {
    let mut world = moved_group();
    world.crash(0);
    world.settle(&[1, 3]);
    assert_eq!(world.history.losses, 0);
}

#[test]
fn removed_process_that_restarts_with_its_old_state_does_not_become_a_voter() {
    let mut world = moved_group();
    world.start(2);
    world.run(10 * TIMEOUT);
    assert!(has_event(&world, 2, &Event::MemberUp(member(&world, 0))));
    assert!(!has_event(&world, 2, &Event::BecameVoter));
}

#[test]
fn restarted_process_becomes_a_voter_once_it_reaches_a_majority() {
    let (mut world, _, [follower, _]) = group_of_three();
    world.crash(follower);
    world.isolate(follower);
    world.start(follower);
    world.run(4 * TIMEOUT);
    assert!(!has_event(&world, follower, &Event::BecameVoter));
    world.recover();
    assert!(has_event(&world, follower, &Event::BecameVoter));
}

#[test]
fn process_with_another_name_or_secret_stays_outside() {
    for (name, secret) in [("other", Some("a")), ("group", Some("b")), ("group", None)] {
        let mut world = World::new(3, Clocks::Stopped, 1);
        for host in &mut world.hosts {
            host.config.secret = Some("a".into());
        }
        world.recover();
        world.wipe(2);
        world.hosts[2].config.name = name.into();
        world.hosts[2].config.secret = secret.map(Vec::from);
        world.start(2);
        world.run(10 * TIMEOUT);
        world.settle(&[0, 1]);
        assert!(has_event(&world, 0, &Event::Unreachable(address(2))));
        assert!(!has_event(&world, 0, &Event::MemberUp(member(&world, 2))));
        assert!(!world.hosts[2].has_voted);
    }
}

#[test]
fn garbage_on_every_connection_does_not_change_the_leader() {
    let (mut world, leader, _) = group_of_three();
    for index in 0..4 {
        world.inject(leader, index, b"GET / HTTP/1.1\r\n\r\n");
        world.run(TIMEOUT / 2);
    }
    assert_eq!(world.recover(), leader);
    assert_eq!(world.history.elected.len(), 1);
}
