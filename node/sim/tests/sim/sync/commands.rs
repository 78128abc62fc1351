//! The options, the commands and the `INFO` fields.

use super::*;

const TURN_ON: &str = "CLUSTER CONFIG-SET sync-replication yes";

#[test]
fn mode_without_voters_has_no_effect() {
    let mut world = plain_cluster(3, 1, "sync-replication yes\n");
    world.reboot(B);
    assert!(world.logged(B, "sync-replication has no effect"));
    assert_eq!(world.cmd(A, "SET key 1"), OK);
    assert!(!world.cmd(A, "INFO replication").contains("\nsync_"));
    fails(&mut world, A, TURN_ON, "voters");
}

#[test]
fn configuration_of_the_founding_node_seeds_the_record() {
    let mut world = plain_cluster(3, 1, "");
    world.reboot_with(B, "sync-replication optin\nmin-sync-replicas 2\n");
    world.wait_for(20_000, World::is_fully_healthy);
    world.add_voters(&[B, A, C]).unwrap();
    await_field(&mut world, A, "sync_state", "ok");
    for host in [A, B, C] {
        assert_eq!(field(&mut world, host, "sync_replication"), "optin");
        assert_eq!(field(&mut world, host, "sync_min_replicas"), "2");
        let mode = world.cmd(host, "CONFIG GET sync-replication");
        assert!(mode.ends_with(&bulk("optin")), "{mode}");
        let minimum = world.cmd(host, "CONFIG GET min-sync-replicas");
        assert!(minimum.ends_with(&bulk("2")), "{minimum}");
    }
}

#[test]
fn config_set_refuses_only_the_cluster_wide_options() {
    let mut world = shard("");
    fails(
        &mut world,
        A,
        "CONFIG SET sync-replication no",
        "sync-replication",
    );
    fails(
        &mut world,
        A,
        "CONFIG SET min-sync-replicas 0",
        "min-sync-replicas",
    );
    ok(
        &mut world,
        A,
        "CONFIG SET sync-eligible no sync-replica-timeout 200",
    );
    assert_eq!(field(&mut world, A, "sync_replication"), "yes");
}

#[test]
fn cluster_config_set_on_a_replica_changes_all_nodes() {
    let mut world = shard("");
    ok(&mut world, C, "CLUSTER CONFIG-SET min-sync-replicas 2");
    for host in [A, B, C] {
        await_field(&mut world, host, "sync_min_replicas", "2");
    }
}

#[test]
fn cluster_config_set_rejects_invalid_arguments() {
    let mut world = shard("");
    for arguments in [
        "sync-replication maybe",
        "min-sync-replicas 16",
        "min-sync-replicas -1",
        "maxmemory 1",
        "sync-replication",
    ] {
        fails(
            &mut world,
            A,
            &format!("CLUSTER CONFIG-SET {arguments}"),
            "ERR",
        );
    }
    assert_eq!(field(&mut world, A, "sync_min_replicas"), "1");
}

#[test]
fn cluster_config_set_without_a_majority_fails() {
    let mut world = shard("");
    world.isolate(C);
    fails(&mut world, C, "CLUSTER CONFIG-SET sync-replication no", "");
    assert_eq!(field(&mut world, C, "sync_replication"), "yes");
}

#[test]
fn turning_the_mode_on_fails_if_a_member_may_lack_support() {
    let mut world = plain_cluster(4, 1, "");
    world.add_voters(&[A, B, C]).unwrap();
    let unseen = id(&world, D);
    // After its restart, B does not know whether D supports the mode.
    world.kill(D);
    world.reboot(B);
    world.advance_ms(5000);
    fails(&mut world, B, TURN_ON, &unseen);
    world.restart(D).unwrap();
    until(&mut world, |world| call(world, B, TURN_ON) == OK);
}

#[test]
fn last_voter_cannot_be_removed_while_the_mode_is_on() {
    let mut world = shard("");
    let remove = [A, B, C].map(|host| format!("CLUSTER DELVOTER {}", id(&world, host)));
    ok(&mut world, A, &remove[2]);
    ok(&mut world, A, &remove[1]);
    fails(&mut world, A, &remove[0], "sync-replication");
    ok(&mut world, A, "CLUSTER CONFIG-SET sync-replication no");
    ok(&mut world, A, &remove[0]);
}

#[test]
fn client_cannot_opt_in_while_the_mode_is_off() {
    let mut world = plain_cluster(3, 1, "");
    fails(
        &mut world,
        A,
        "CLIENT SYNC-REPLICATION ON",
        "sync-replication",
    );
    fails(&mut world, A, "CLIENT SYNC-REPLICATION MAYBE", "ERR");
    ok(&mut world, A, "CLIENT SYNC-REPLICATION OFF");
}

#[test]
fn optin_holds_only_the_replies_of_connections_that_ask() {
    let mut world = plain_cluster(3, 1, "");
    enable(&mut world, SyncMode::OptIn);
    world.suspend_data_plane(B);
    assert_eq!(world.cmd(A, "SET key 1"), OK);
    let client = world.client(A);
    assert_eq!(world.ask(client, "CLIENT SYNC-REPLICATION ON"), OK);
    assert_eq!(world.ask(client, "GET key"), "");
    assert_waits_for(&mut world, B, client, &bulk("1"));
}

#[test]
fn reset_makes_a_connection_follow_the_mode_again() {
    let mut world = shard("");
    let client = opted_out(&mut world, A);
    assert_eq!(world.call(client, "RESET"), "+RESET\r\n");
    world.suspend_data_plane(B);
    assert_eq!(world.ask(client, "SET key 1"), "");
    assert_silent(&mut world, client);
}

#[test]
fn wait_reports_zero_until_the_write_is_committed() {
    let mut world = shard("");
    let client = opted_out(&mut world, A);
    world.suspend_data_plane(B);
    assert_eq!(world.ask(client, "SET key 1"), OK);
    // C has the write, but B could still be promoted without it.
    assert_eq!(world.call(client, "WAIT 1 100"), ":0\r\n");
    assert_eq!(world.ask(client, "WAIT 1 0"), "");
    assert_waits_for(&mut world, B, client, ":2\r\n");
}

#[test]
fn info_describes_the_sync_set() {
    let mut world = shard("");
    ok(&mut world, A, "SET key 1");
    for (name, on_primary, on_replica) in [
        ("sync_replication", "yes", "yes"),
        ("sync_state", "ok", "member"),
        ("sync_min_replicas", "1", "1"),
        ("sync_set_size", "3", "3"),
        ("sync_replicas", "2", "0"),
        ("sync_held_clients", "0", "0"),
        ("sync_commit_lag_ms", "0", "0"),
        ("sync_refused_commands", "0", "0"),
        ("sync_closed_clients", "0", "0"),
        ("sync_survives_crash", "0", "0"),
    ] {
        assert_eq!(field(&mut world, A, name), on_primary, "{name}");
        assert_eq!(field(&mut world, B, name), on_replica, "{name}");
    }
    assert_eq!(members(&mut world, B), [A, B, C]);
    assert_eq!(
        field(&mut world, A, "sync_epoch"),
        field(&mut world, B, "sync_epoch")
    );
    let incarnations = [A, B].map(|host| field(&mut world, host, "sync_incarnation"));
    assert_ne!(incarnations[0], incarnations[1]);
    assert!(u64::from_str_radix(&incarnations[0], 16).is_ok());
}

#[test]
fn info_reports_the_commit_lag() {
    let mut world = shard("");
    let number = |world: &mut World, name| field(world, A, name).parse::<u64>().unwrap();
    let before = number(&mut world, "sync_commit_offset");
    world.suspend_data_plane(B);
    held(&mut world, A, "SET key 1");
    held(&mut world, A, "GET key");
    assert_eq!(number(&mut world, "sync_held_clients"), 2);
    assert_eq!(number(&mut world, "sync_commit_lag_ms"), 100);
    assert!(number(&mut world, "sync_commit_lag_bytes") > 0);
    resume(&mut world, B);
    assert!(number(&mut world, "sync_commit_offset") > before);
    for name in [
        "sync_held_clients",
        "sync_commit_lag_ms",
        "sync_commit_lag_bytes",
    ] {
        assert_eq!(number(&mut world, name), 0, "{name}");
    }
}

#[test]
fn turning_the_mode_off_releases_held_replies() {
    let mut world = pair("");
    world.suspend_data_plane(B);
    let client = held(&mut world, A, "SET key 1");
    ok(&mut world, A, "CLUSTER CONFIG-SET sync-replication no");
    world.advance_ms(50);
    assert_eq!(world.read(client), OK);
    assert_eq!(world.ask(client, "SET key 2"), OK);
    assert!(!world.cmd(A, "INFO replication").contains("\nsync_"));
}

#[test]
fn changing_the_mode_under_load_fails_no_command() {
    let mut world = plain_cluster(3, 1, "");
    world.add_voters(&[A, B, C]).unwrap();
    let (client, admin) = (world.client(A), world.client(B));
    let (mut sent, mut replies) = (0, String::new());
    for mode in ["yes", "no", "optin", "yes", "optin", "no", "yes"] {
        let mut reply = world.ask(
            admin,
            &format!("CLUSTER CONFIG-SET sync-replication {mode}"),
        );
        for _ in 0..250 {
            replies += &world.ask(client, "INCR counter");
            sent += 1;
            world.advance_ms(2);
        }
        reply += &world.read(admin);
        assert_eq!(reply, OK, "{mode}");
    }
    world.advance_ms(100);
    replies += &world.read(client);
    let expected: Vec<String> = (1..=sent).map(|number| format!(":{number}")).collect();
    assert_eq!(replies.lines().collect::<Vec<_>>(), expected);
    assert_eq!(members(&mut world, A), [A, B, C]);
}

#[test]
fn sync_set_starts_empty_when_the_mode_is_turned_on_again() {
    let mut world = pair("");
    world.set_sync_replication(SyncMode::No).unwrap();
    world.suspend_data_plane(B);
    assert_eq!(world.cmd(A, "SET key 1"), OK);
    ok(&mut world, A, TURN_ON);
    await_field(&mut world, A, "sync_state", "starting");
    assert!(!members(&mut world, A).contains(&B));
    let client = held(&mut world, A, "GET key");
    resume(&mut world, B);
    await_field(&mut world, A, "sync_state", "ok");
    world.advance_ms(50);
    assert_eq!(world.read(client), bulk("1"));
}
