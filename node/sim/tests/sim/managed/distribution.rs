//! The commit and the spread of the shared settings, and the refusal of clients without them.

use core::time::Duration;

use shoal_sim::{Connection, DiskFault, HostId, Loss, World};

use super::login::log_in;
use super::{
    SECRET, await_founded, cluster, field, founded, options, text, text_on, unfounded, wait_for,
};

const FILE: &str = "nodes.conf.settings";
const LIBRARY: &str = "#!lua name=lib\nredis.register_function('seven', function() return 7 end)";

/// Returns four nodes in two shards that have applied their first document.
fn shared(seed: u64) -> World {
    let mut world = cluster(seed, 4, 2, "");
    await_version(&mut world, 1);
    world
}

fn version(world: &mut World, host: HostId) -> u64 {
    let version = field(world, host, "cluster_settings_version");
    version.map_or(0, |it| it.parse().expect("a number"))
}

fn await_version(world: &mut World, expected: u64) {
    wait_for(world, "the version of the settings", |world| {
        let mut hosts = world.hosts().into_iter();
        hosts.all(|it| !world.is_running(it) || version(world, it) == expected)
    });
}

fn set_user(world: &mut World, host: HostId, rules: &str) -> String {
    let command = ["ACL", "SETUSER"].into_iter().chain(rules.split(' '));
    text(world, host, &Vec::from_iter(command))
}

/// Sends a command as `shoal-node`, whose edits are local until the settings are shared.
fn as_node(world: &mut World, host: HostId, command: &str) -> String {
    let connection = log_in(world, host, SECRET);
    text_on(world, connection, &Vec::from_iter(command.split(' ')))
}

fn accepts(world: &mut World, host: HostId, user: &str, password: &str) -> bool {
    text(world, host, &["AUTH", user, password]) == "OK"
}

fn is_refusing(world: &mut World, host: HostId) -> bool {
    let reply = world.command(host, &["ACL", "WHOAMI"]);
    reply.is_none_or(|it| it.starts_with(b"-LOADING"))
}

/// Advances time in small steps, so that the caller's next command is the node's first.
fn await_open(world: &mut World, host: HostId) {
    for _ in 0..20_000 {
        if !is_refusing(world, host) {
            return;
        }
        run(world, 1);
    }
    panic!("{:?}", field(world, host, "cluster_refusing_clients"));
}

fn run(world: &mut World, millis: u64) {
    let time = Duration::from_millis(millis);
    world.run_for(time).expect("the invariants hold");
}

/// Sends a command to each host at the same instant, and returns the raw replies.
fn send_to_all(world: &mut World, hosts: &[HostId], command: &[&str]) -> Vec<String> {
    let connect = |host: &HostId| world.connect(*host).expect("a running node");
    let connections = Vec::from_iter(hosts.iter().map(connect));
    let mut replies = Vec::from_iter(connections.iter().map(|it| world.request(*it, command)));
    wait_for(world, "all replies", |world| {
        for (connection, reply) in connections.iter().zip(&mut replies) {
            reply.extend(world.receive(*connection));
        }
        replies.iter().all(|it| !it.is_empty())
    });
    let text = |reply: &Vec<u8>| String::from_utf8_lossy(reply).into_owned();
    replies.iter().map(text).collect()
}

#[test]
fn edit_is_in_force_on_every_node_when_it_is_acknowledged() {
    let mut world = shared(1);
    let hosts = world.hosts();
    assert_eq!(set_user(&mut world, hosts[3], "app on >old +@all"), "OK");
    let sessions = Vec::from_iter(hosts.iter().map(|it| world.connect(*it).unwrap()));
    for session in &sessions {
        assert_eq!(text_on(&mut world, *session, &["AUTH", "app", "old"]), "OK");
    }
    assert_eq!(set_user(&mut world, hosts[0], "app >new"), "OK");
    for session in &sessions {
        assert_eq!(text_on(&mut world, *session, &["AUTH", "app", "new"]), "OK");
    }
    assert_eq!(set_user(&mut world, hosts[0], "app <old"), "OK");
    let share = ["CLUSTER", "CONFIG-SET", "maxmemory-samples", "9"];
    assert_eq!(text(&mut world, hosts[1], &share), "OK");
    let load = ["FUNCTION", "LOAD", LIBRARY];
    assert_eq!(text(&mut world, hosts[2], &load), "lib");
    for (host, session) in hosts.iter().zip(sessions) {
        if field(&mut world, *host, "cluster_libraries_version").is_some() {
            assert_eq!(text(&mut world, *host, &["FCALL", "seven", "0"]), "7");
        }
        assert_eq!(text_on(&mut world, session, &["ACL", "WHOAMI"]), "app");
        assert!(accepts(&mut world, *host, "app", "new"));
        assert!(!accepts(&mut world, *host, "app", "old"));
        let option = text(&mut world, *host, &["CONFIG", "GET", "maxmemory-samples"]);
        assert_eq!(option, "maxmemory-samples 9");
        assert_eq!(version(&mut world, *host), 6);
    }
}

#[test]
fn restarted_node_has_the_edits_that_it_missed_before_its_first_client() {
    let mut world = shared(2);
    let hosts = world.hosts();
    assert_eq!(set_user(&mut world, hosts[0], "app on >old"), "OK");
    world.crash(hosts[2], Loss::Unsynced);
    world.crash(hosts[3], Loss::Unsynced);
    assert_eq!(set_user(&mut world, hosts[0], "app <old >new"), "OK");
    assert_eq!(set_user(&mut world, hosts[1], "default resetpass"), "OK");
    for host in &hosts[2..] {
        world.restart(*host).unwrap();
        let early = world.connect(*host).unwrap();
        await_open(&mut world, *host);
        assert!(!world.is_connected(early));
        assert!(text(&mut world, *host, &["GET", "key"]).starts_with("-NOAUTH"));
        assert!(!accepts(&mut world, *host, "app", "old"));
        assert!(accepts(&mut world, *host, "app", "new"));
    }
}

#[test]
#[ignore = "slow"]
fn forgotten_node_accepts_no_revoked_password_until_it_is_met_again() {
    let mut world = shared(2);
    let (member, host) = (HostId(0), HostId(3));
    assert_eq!(set_user(&mut world, member, "app on >old"), "OK");
    // Without keys, the node would reset itself and join as a new node.
    for key in ["a", "b"] {
        let owner = world.owner_of(key.as_bytes()).unwrap();
        assert_eq!(text(&mut world, owner, &["SET", key, "1"]), "OK");
    }
    run(&mut world, 100);
    assert_eq!(text(&mut world, host, &["SAVE"]), "OK");
    let id = world.id_of(host).unwrap();
    world.crash(host, Loss::Nothing);
    wait_for(&mut world, "the removal", |it| it.forget_node(id).unwrap());
    assert_eq!(set_user(&mut world, member, "app <old >new"), "OK");
    world.restart(host).unwrap();
    // Until the members have taken the node off their blacklists.
    for _ in 0..130 {
        assert!(is_refusing(&mut world, host));
        run(&mut world, 500);
    }
    let refusal = field(&mut world, host, "cluster_refusing_clients").unwrap();
    assert!(refusal.contains("the voters do not know it"), "{refusal}");

    let meet = ["CLUSTER", "MEET", "10.0.0.4", "7000"];
    assert_eq!(text(&mut world, member, &meet), "OK");
    await_open(&mut world, host);
    assert!(!accepts(&mut world, host, "app", "old"));
    assert!(accepts(&mut world, host, "app", "new"));
}

#[test]
fn command_sent_to_all_nodes_is_committed_once_and_gets_equal_replies() {
    let mut world = shared(3);
    let hosts = world.hosts();
    let commands: [(&[&str], &str); 4] = [
        (&["ACL", "SETUSER", "app", "on", ">secret"], "+OK\r\n"),
        (&["ACL", "DELUSER", "app"], ":1\r\n"),
        (&["FUNCTION", "LOAD", LIBRARY], "$3\r\nlib\r\n"),
        (&["FUNCTION", "DELETE", "lib"], "+OK\r\n"),
    ];
    for (expected, (command, reply)) in (2..).zip(commands) {
        assert_eq!(send_to_all(&mut world, &hosts[..3], command), [reply; 3]);
        assert_eq!(send_to_all(&mut world, &hosts[3..], command), [reply]);
        assert_eq!(version(&mut world, hosts[0]), expected);
    }
    for reply in send_to_all(&mut world, &hosts, &["FUNCTION", "DELETE", "lib"]) {
        assert!(reply.starts_with("-ERR Library not found"), "{reply}");
    }
}

#[test]
fn members_that_differ_get_no_document_until_they_agree() {
    let mut world = World::preconfigured(4, options(4, ""), 2).unwrap();
    world.enable_traces();
    wait_for(&mut world, "a cluster", |world| world.is_fully_healthy());
    let hosts = world.hosts();
    assert_eq!(
        as_node(&mut world, hosts[3], "ACL SETUSER app on >secret"),
        "OK"
    );
    let sessions = Vec::from_iter(hosts.iter().map(|it| world.connect(*it).unwrap()));
    world.add_voters(&hosts[..3]).unwrap();
    run(&mut world, 5000);
    let lowest = *hosts[..3]
        .iter()
        .min_by_key(|it| world.id_of(**it))
        .unwrap();
    let reason = field(&mut world, lowest, "cluster_settings_pending").unwrap();
    let differing = world.id_of(hosts[3]).unwrap();
    assert!(reason.contains(&format!("{differing} differ")), "{reason}");
    let log = &world.trace(lowest).unwrap().log;
    assert_eq!(log.iter().filter(|it| it.contains(&reason)).count(), 1);

    let refusal = set_user(&mut world, lowest, "app on >secret");
    assert!(refusal.contains("nothing was changed") && refusal.contains(&reason));

    for host in &hosts[..3] {
        assert_eq!(
            as_node(&mut world, *host, "ACL SETUSER app on >secret"),
            "OK"
        );
    }
    await_version(&mut world, 1);
    assert_eq!(field(&mut world, lowest, "cluster_settings_pending"), None);
    assert!(sessions.iter().all(|it| world.is_connected(*it)));
}

#[test]
fn edit_before_the_first_document_fails_without_voters_and_waits_with_them() {
    let mut world = World::preconfigured(4, options(4, ""), 2).unwrap();
    wait_for(&mut world, "a cluster", |world| world.is_fully_healthy());
    let hosts = world.hosts();
    for edit in [
        &["ACL", "SETUSER", "app"][..],
        &["ACL", "DELUSER", "app"],
        &["FUNCTION", "LOAD", LIBRARY],
        &["CLUSTER", "CONFIG-SET", "requirepass", "secret"],
    ] {
        assert!(text(&mut world, hosts[0], edit).contains("the cluster has no voters"));
    }
    let password = ["CONFIG", "SET", "requirepass", "secret"];
    assert!(text(&mut world, hosts[0], &password).contains("cluster-wide"));

    world.add_voters(&hosts[..3]).unwrap();
    assert_eq!(version(&mut world, hosts[3]), 0);
    assert_eq!(set_user(&mut world, hosts[3], "app on >secret"), "OK");
    assert!(
        hosts
            .iter()
            .all(|it| accepts(&mut world, *it, "app", "secret"))
    );
}

#[test]
fn values_of_the_file_that_are_not_in_force_are_named_without_their_secrets() {
    let mut world = cluster(4, 4, 2, "maxmemory 100mb\nhz 11\nuser app on >first");
    await_version(&mut world, 1);
    let host = world.hosts()[0];
    let overridden = |world: &mut World| {
        let info = shoal_observer::Info::new(text(world, host, &["INFO", "server"]));
        let fields = ["settings_overridden", "settings_ignored_login"];
        fields.map(|name| info.get(name).unwrap_or_default().to_owned())
    };
    assert_eq!(overridden(&mut world), ["", ""]);
    let options = "CLUSTER CONFIG-SET maxmemory 700mb hz 11 maxmemory-samples 9";
    assert_eq!(as_node(&mut world, host, options), "OK");
    assert_eq!(set_user(&mut world, host, "app >second"), "OK");
    assert_eq!(overridden(&mut world), ["maxmemory, user app", "0"]);

    world.crash(host, Loss::Nothing);
    world.append_conf(host, "\nrequirepass rotated\n");
    world.restart(host).unwrap();
    await_open(&mut world, host);
    assert_eq!(
        overridden(&mut world),
        ["maxmemory, user app, requirepass", "1"]
    );
    let log = world.log().to_string();
    assert!(log.contains("override 'requirepass'") && !log.contains("rotated"));
}

/// Returns four nodes that have agreed to their first document, and have not committed it yet.
fn agreed() -> World {
    let mut world = World::preconfigured(5, options(4, ""), 2).unwrap();
    wait_for(&mut world, "a cluster", |world| world.is_fully_healthy());
    let hosts = world.hosts();
    assert_eq!(as_node(&mut world, hosts[3], "ACL SETUSER delay"), "OK");
    world.add_voters(&hosts[..3]).unwrap();
    run(&mut world, 500);
    assert_eq!(as_node(&mut world, hosts[3], "ACL DELUSER delay"), "1");
    // A staged document shows that the survey has ended.
    let is_staged = |world: &World| {
        world
            .files(hosts[0])
            .iter()
            .any(|it| it.0.starts_with(FILE))
    };
    while !is_staged(&world) {
        assert!(world.elapsed().as_secs() < 60);
        run(&mut world, 1);
    }
    world
}

fn add_local_user(world: &mut World, host: HostId, user: &str) {
    let connection = log_in(world, host, SECRET);
    let reply = world.request(connection, &["ACL", "SETUSER", user, "on", ">secret"]);
    assert_eq!(reply, b"+OK\r\n", "a local edit replies at once");
}

fn await_users(world: &mut World, users: [&str; 2]) {
    wait_for(world, "both users on all nodes", |world| {
        let mut hosts = world.hosts().into_iter();
        hosts.all(|host| users.iter().all(|it| accepts(world, host, it, "secret")))
    });
}

#[test]
fn local_edits_that_race_with_the_first_document_are_kept() {
    let mut world = agreed();
    add_local_user(&mut world, HostId(2), "one");
    add_local_user(&mut world, HostId(3), "other");
    await_users(&mut world, ["one", "other"]);
}

#[test]
fn local_edit_is_kept_by_a_node_that_skips_the_first_document() {
    let mut world = agreed();
    add_local_user(&mut world, HostId(3), "local");
    world.suspend_process(HostId(3));
    run(&mut world, 5000);
    assert_eq!(set_user(&mut world, HostId(0), "shared on >secret"), "OK");
    world.resume_process(HostId(3)).unwrap();
    await_users(&mut world, ["local", "shared"]);
}

#[test]
fn founders_have_the_first_document_within_half_a_second_of_their_record() {
    let mut world = unfounded(12, 6, 6, "");
    let hosts = world.hosts();
    hosts.iter().for_each(|it| world.restart(*it).unwrap());
    let has_voters = |world: &World| {
        let gossip = world.gossip(hosts[0]);
        gossip.is_some_and(|it| it.authority().voters().is_some())
    };
    world
        .run_until(Duration::from_secs(30), has_voters)
        .unwrap();
    run(&mut world, 500);
    assert!(hosts[..3].iter().all(|it| version(&mut world, *it) == 1));
}

#[test]
fn lone_node_that_is_met_refuses_clients_until_it_has_the_document() {
    let mut world = founded(16, 4, 3, "");
    let hosts = world.hosts();
    assert_eq!(set_user(&mut world, hosts[0], "app on >secret"), "OK");
    world.append_conf(hosts[3], "cluster-seeds \"\"\ncluster-founders \"\"\n");
    world.restart(hosts[3]).unwrap();
    await_open(&mut world, hosts[3]);
    let session = world.connect(hosts[3]).unwrap();
    let meet = ["CLUSTER", "MEET", &hosts[3].ip().to_string(), "7000"];
    assert_eq!(text(&mut world, hosts[0], &meet), "OK");
    let is_closed = |world: &World| !world.is_connected(session);
    world.run_until(Duration::from_secs(30), is_closed).unwrap();
    await_open(&mut world, hosts[3]);
    assert!(accepts(&mut world, hosts[3], "app", "secret"));
}

#[test]
fn joining_node_has_the_users_and_libraries_before_its_first_client() {
    let mut world = founded(6, 4, 3, "");
    let hosts = world.hosts();
    let load = ["FUNCTION", "LOAD", LIBRARY];
    assert_eq!(text(&mut world, hosts[1], &load), "lib");
    assert_eq!(set_user(&mut world, hosts[1], "default >secret"), "OK");
    world.restart(hosts[3]).unwrap();
    await_open(&mut world, hosts[3]);
    let session = world.connect(hosts[3]).unwrap();
    assert!(text_on(&mut world, session, &["PING"]).starts_with("-NOAUTH"));
    assert_eq!(text_on(&mut world, session, &["AUTH", "secret"]), "OK");
    assert!(text_on(&mut world, session, &["FUNCTION", "LIST"]).contains("seven"));
}

#[test]
#[ignore = "slow"]
fn libraries_reach_all_nodes_with_synchronous_replication_and_a_spare_primary() {
    let mut world = founded(7, 4, 3, "sync-replication yes");
    let hosts = world.hosts();
    world.restart(hosts[3]).unwrap();
    await_founded(&mut world);
    let load = ["FUNCTION", "LOAD", LIBRARY];
    assert_eq!(text(&mut world, hosts[1], &load), "lib");
    for host in hosts {
        assert!(text(&mut world, host, &["FUNCTION", "LIST"]).contains("seven"));
    }
}

#[test]
#[ignore = "slow"]
fn promoted_replica_applies_the_libraries_that_its_primary_missed() {
    let mut world = shared(8);
    let primary = world.owner_of(b"key").unwrap();
    let other = world.hosts().into_iter().find(|it| *it != primary).unwrap();
    assert_eq!(
        text(&mut world, primary, &["CLIENT", "PAUSE", "60000", "WRITE"]),
        "OK"
    );
    let reply = text(&mut world, other, &["FUNCTION", "LOAD", LIBRARY]);
    let laggard = world.id_of(primary).unwrap();
    assert!(reply.contains("is committed"), "{reply}");
    assert!(
        reply.contains(&format!("in force on {laggard}.")),
        "{reply}"
    );
    assert_eq!(set_user(&mut world, other, "app"), "OK");
    world.crash(primary, Loss::Nothing);
    wait_for(&mut world, "the library on the new primary", |world| {
        let owner = world.owner_of(b"key").filter(|it| *it != primary);
        owner.is_some_and(|it| text(world, it, &["FCALL", "seven", "0"]) == "7")
    });
}

#[test]
#[ignore = "slow"]
fn node_without_voters_refuses_edits_and_starts_only_with_a_stored_document() {
    let mut world = shared(9);
    let hosts = world.hosts();
    assert_eq!(set_user(&mut world, hosts[0], "app on >secret"), "OK");
    (hosts[..2].iter()).for_each(|it| world.crash(*it, Loss::Unsynced));
    let reply = set_user(&mut world, hosts[3], "other");
    assert!(reply.starts_with("-CLUSTERDOWN"), "{reply}");

    (hosts[2..].iter()).for_each(|it| world.crash(*it, Loss::Unsynced));
    world.remove_file(hosts[3], FILE);
    world.restart(hosts[3]).unwrap();
    run(&mut world, 6000);
    assert!(is_refusing(&mut world, hosts[3]));
    world.restart(hosts[2]).unwrap();
    run(&mut world, 1500);
    for host in &hosts[2..] {
        wait_for(&mut world, "the stored document", |world| {
            (world.manager_field(*host, "cluster_refusing_clients")).is_none()
        });
        assert!(as_node(&mut world, *host, "ACL USERS").contains("app"));
        assert!(!accepts(&mut world, *host, "app", "secret"));
    }
}

#[test]
fn nodes_that_all_restart_together_open_with_their_users() {
    let mut world = shared(10);
    let hosts = world.hosts();
    assert_eq!(set_user(&mut world, hosts[0], "app on >secret"), "OK");
    hosts.iter().for_each(|it| world.lose_power(*it));
    hosts.iter().for_each(|it| world.restart(*it).unwrap());
    run(&mut world, 1000);
    for host in hosts {
        assert!(!is_refusing(&mut world, host) && accepts(&mut world, host, "app", "secret"));
    }
}

#[test]
fn damaged_file_is_fetched_again() {
    let mut world = shared(11);
    let host = world.hosts()[3];
    assert_eq!(set_user(&mut world, host, "app on >secret"), "OK");
    world.crash(host, Loss::Nothing);
    world.truncate_file(host, FILE, 60);
    world.restart(host).unwrap();
    run(&mut world, 1000);
    await_open(&mut world, host);
    assert!(accepts(&mut world, host, "app", "secret"));
}

#[test]
fn documents_outlast_resetvoters_and_are_published_again() {
    let mut world = shared(13);
    let hosts = world.hosts();
    assert_eq!(set_user(&mut world, hosts[0], "app on >secret"), "OK");
    for host in &hosts {
        assert_eq!(text(&mut world, *host, &["CLUSTER", "RESETVOTERS"]), "OK");
    }
    world.crash(hosts[3], Loss::Unsynced);
    world.restart(hosts[3]).unwrap();
    await_open(&mut world, hosts[3]);
    assert!(accepts(&mut world, hosts[3], "app", "secret"));
    assert!(set_user(&mut world, hosts[3], "app off").contains("without voters"));
    wait_for(&mut world, "the node's return", |it| it.is_fully_healthy());
    world.add_voters(&hosts[1..]).unwrap();
    await_version(&mut world, 3);
    assert!(accepts(&mut world, hosts[0], "app", "secret"));
    assert_eq!(set_user(&mut world, hosts[3], "app off"), "OK");
}

#[test]
#[ignore = "slow"]
fn idle_cluster_needs_no_disk() {
    let mut world = shared(14);
    let hosts = world.hosts();
    assert_eq!(set_user(&mut world, hosts[0], "app"), "OK");
    run(&mut world, 1000);
    // Any save would fail, and be logged or stop the node.
    world.enable_traces();
    for host in &hosts {
        world.set_disk_fault(*host, Some(DiskFault::Broken));
        world.fail_nodes_conf_saves(*host, true);
    }
    run(&mut world, 30_000);
    for host in hosts {
        assert!(world.is_running(host));
        let log = &world.trace(host).unwrap().log;
        assert!(
            log.iter().all(|it| !it.to_lowercase().contains("sav")),
            "{log:?}"
        );
        assert_eq!(field(&mut world, host, "cluster_settings_error"), None);
    }
}

#[test]
#[ignore = "slow"]
fn burst_of_different_edits_loses_none_and_overflows_with_tryagain() {
    let mut world = shared(15);
    let hosts = world.hosts();
    let targets = hosts.iter().cycle().take(12).chain([&hosts[0]; 70]);
    let mut sessions = Vec::new();
    for (index, host) in targets.enumerate() {
        let (session, user) = (world.connect(*host).unwrap(), format!("user-{index}"));
        let reply = world.request(session, &["ACL", "SETUSER", &user]);
        sessions.push((session, user, reply));
    }
    run(&mut world, 12_000);
    let users = text(&mut world, hosts[3], &["ACL", "USERS"]);
    let mut refused = 0;
    for (session, user, mut reply) in sessions {
        reply.extend(world.receive(session));
        let exists = users.split(' ').any(|it| it == user);
        let expected: &[u8] = if exists { b"+OK" } else { b"-TRYAGAIN" };
        assert!(reply.starts_with(expected), "{}", reply.escape_ascii());
        refused += usize::from(!exists);
    }
    assert_eq!(refused, 3 + 70 - 65);
}

#[test]
fn selector_sent_to_all_nodes_is_added_once() {
    let mut world = shared(17);
    let hosts = world.hosts();
    let add = ["ACL", "SETUSER", "app", ">old", "(~a +get)", "(~b +get)"];
    assert_eq!(send_to_all(&mut world, &hosts, &add), ["+OK\r\n"; 4]);
    for host in &hosts {
        assert_eq!(set_user(&mut world, *host, "app (~c +get)"), "OK");
    }
    for host in &hosts {
        assert_eq!(set_user(&mut world, *host, "app <old"), "OK");
    }
    let users = text(&mut world, hosts[0], &["ACL", "LIST"]);
    let counts = ["(~a ", "(~b ", "(~c "].map(|it| users.matches(it).count());
    assert_eq!(counts, [1; 3], "{users}");
    assert_eq!(version(&mut world, hosts[0]), 4);
}

#[test]
fn config_get_shows_no_requirepass_that_has_been_replaced() {
    let mut world = World::preconfigured(18, options(3, ""), 1).unwrap();
    wait_for(&mut world, "a cluster", |world| world.is_fully_healthy());
    let hosts = world.hosts();
    let session = log_in(&mut world, hosts[0], SECRET);
    let ask = |world: &mut World, command: &str| {
        text_on(world, session, &Vec::from_iter(command.split(' ')))
    };
    assert_eq!(ask(&mut world, "CONFIG SET requirepass old"), "OK");
    let reopen = "ACL SETUSER default nopass";
    assert_eq!(ask(&mut world, reopen), "OK");
    world.add_voters(&hosts).unwrap();
    await_version(&mut world, 1);
    for (password, shown) in [("old", "requirepass old"), ("new", "requirepass")] {
        let set = format!("CLUSTER CONFIG-SET requirepass {password}");
        assert_eq!(ask(&mut world, &set), "OK");
        assert_eq!(ask(&mut world, "CONFIG GET requirepass").trim_end(), shown);
    }
}

#[test]
fn waiting_edit_of_a_revoked_user_changes_nothing() {
    let mut world = shared(19);
    let host = world.hosts()[0];
    for revocation in [
        ["DELUSER", "app", "app"],
        ["SETUSER", "app", "-acl"],
        ["SETUSER", "app", "off"],
        ["SETUSER", "app", "<secret"],
    ] {
        assert_eq!(set_user(&mut world, host, "app on >secret +@all"), "OK");
        let [admin, app] = [(); 2].map(|()| world.connect(host).unwrap());
        assert_eq!(text_on(&mut world, app, &["AUTH", "app", "secret"]), "OK");
        world.request(admin, &[&["ACL"], &revocation[..]].concat());
        let reply = text_on(
            &mut world,
            app,
            &["ACL", "SETUSER", "app", "on", ">other", "+@all"],
        );
        assert!(reply.starts_with("-NOPERM"), "{reply}");
        assert!(!accepts(&mut world, host, "app", "other"));
    }
}

#[test]
fn library_is_deleted_from_a_primary_above_maxmemory() {
    let mut world = shared(20);
    let primary = world.owner_of(b"key").unwrap();
    assert_eq!(
        text(&mut world, primary, &["FUNCTION", "LOAD", LIBRARY]),
        "lib"
    );
    assert_eq!(text(&mut world, primary, &["SET", "key", "1"]), "OK");
    assert_eq!(
        text(&mut world, primary, &["CONFIG", "SET", "maxmemory", "1"]),
        "OK"
    );
    assert!(text(&mut world, primary, &["SET", "key", "2"]).starts_with("-OOM"));
    assert_eq!(
        text(&mut world, primary, &["FUNCTION", "DELETE", "lib"]),
        "OK"
    );
    assert!(!text(&mut world, primary, &["FUNCTION", "LIST"]).contains("seven"));
}

#[test]
#[ignore = "slow"]
fn libraries_that_waited_for_a_pause_do_not_replace_newer_ones() {
    let mut world = shared(21);
    let primary = world.owner_of(b"key").unwrap();
    let pause = ["CLIENT", "PAUSE", "60000", "WRITE"];
    assert_eq!(text(&mut world, primary, &pause), "OK");
    let reply = text(&mut world, primary, &["FUNCTION", "LOAD", LIBRARY]);
    assert!(reply.contains("is committed"), "{reply}");
    run(&mut world, 2000);
    assert_eq!(
        text(&mut world, primary, &["FUNCTION", "DELETE", "lib"]),
        "OK"
    );
    assert_eq!(text(&mut world, primary, &["CLIENT", "UNPAUSE"]), "OK");
    run(&mut world, 1000);
    for host in world.hosts() {
        assert!(!text(&mut world, host, &["FUNCTION", "LIST"]).contains("seven"));
    }
}

#[test]
fn library_that_times_out_runs_once_despite_recent_edits() {
    let mut world = shared(23);
    let hosts = world.hosts();
    assert_eq!(set_user(&mut world, hosts[1], "app on"), "OK");
    world.enable_traces();
    // Each named registration makes a check due, so this is quick in real time.
    let slow = "#!lua name=slow
        redis.log(redis.LOG_WARNING, 'the library runs')
        local function idle() end
        for i = 1, 2e4 do redis.register_function{function_name = 'f' .. i, callback = idle} end";
    let reply = text(&mut world, hosts[0], &["FUNCTION", "LOAD", slow]);
    assert!(reply.contains("FUNCTION LOAD timeout"), "{reply}");
    let log = world.trace(hosts[0]).unwrap().log.iter();
    assert_eq!(log.filter(|line| line.contains("library runs")).count(), 1);
    assert_eq!(
        text(&mut world, hosts[0], &["FUNCTION", "LOAD", LIBRARY]),
        "lib"
    );
}

#[test]
fn node_that_missed_the_deletion_of_a_recreated_user_closes_its_clients() {
    let mut world = shared(22);
    let hosts = world.hosts();
    let [app, other] = ["app", "other"].map(|user| {
        let rules = format!("{user} on >old +@all");
        assert_eq!(set_user(&mut world, hosts[0], &rules), "OK");
        let session = world.connect(hosts[3]).unwrap();
        assert_eq!(text_on(&mut world, session, &["AUTH", user, "old"]), "OK");
        session
    });
    world.suspend_process(hosts[3]);
    run(&mut world, 5000);
    assert_eq!(text(&mut world, hosts[0], &["ACL", "DELUSER", "app"]), "1");
    assert_eq!(set_user(&mut world, hosts[0], "app on >new +@all"), "OK");
    assert_eq!(set_user(&mut world, hosts[0], "other >new"), "OK");
    world.resume_process(hosts[3]).unwrap();
    await_version(&mut world, 6);
    assert!(!world.is_connected(app));
    assert_eq!(text_on(&mut world, other, &["ACL", "WHOAMI"]), "other");
}

#[test]
fn restarted_node_keeps_no_option_that_was_unset_while_it_was_down() {
    let mut world = shared(23);
    let hosts = world.hosts();
    let share = |size| ["CLUSTER", "CONFIG-SET", "maxmemory", size];
    assert_eq!(text(&mut world, hosts[0], &share("100mb")), "OK");
    world.crash(hosts[3], Loss::Nothing);
    assert_eq!(text(&mut world, hosts[0], &share("10gb")), "OK");
    let unset = ["CLUSTER", "CONFIG-UNSET", "maxmemory"];
    assert_eq!(text(&mut world, hosts[0], &unset), "OK");
    world.append_conf(hosts[3], "maxmemory 5000000000\n");
    world.restart(hosts[3]).unwrap();
    await_open(&mut world, hosts[3]);
    let option = text(&mut world, hosts[3], &["CONFIG", "GET", "maxmemory"]);
    assert_eq!(option, "maxmemory 5000000000");
}

#[test]
fn edits_commit_in_protected_mode_without_a_password() {
    let mut world = shared(24);
    let hosts = world.hosts();
    let sessions = Vec::from_iter(hosts.iter().map(|it| world.connect(*it).unwrap()));
    let protect = ["CLUSTER", "CONFIG-SET", "protected-mode", "yes"];
    assert_eq!(text_on(&mut world, sessions[0], &protect), "OK");
    for session in &sessions {
        let kill = ["CLIENT", "KILL", "USER", "shoal-node"];
        assert_ne!(text_on(&mut world, *session, &kill), "0");
    }
    run(&mut world, 100);
    let set = ["ACL", "SETUSER", "default", ">secret"];
    assert_eq!(text_on(&mut world, sessions[3], &set), "OK");
    assert!((hosts.iter()).all(|it| accepts(&mut world, *it, "default", "secret")));
}

#[test]
#[ignore = "slow"]
fn running_node_that_missed_an_option_and_its_removal_gets_its_last_value() {
    let mut world = shared(25);
    let (editor, host) = (HostId(0), HostId(3));
    let run_on = |world: &mut World, host, command: &str| {
        text(world, host, &Vec::from_iter(command.split(' ')))
    };
    for version in [3, 8] {
        world.suspend_process(host);
        run(&mut world, 5000);
        for command in [
            "CLUSTER CONFIG-SET timeout 700",
            "CLUSTER CONFIG-UNSET timeout",
        ] {
            assert_eq!(run_on(&mut world, editor, command), "OK");
        }
        world.resume_process(host).unwrap();
        await_version(&mut world, version);
        assert_eq!(
            run_on(&mut world, host, "CONFIG GET timeout"),
            "timeout 700"
        );

        // The option is local again, whichever later versions the node skips.
        assert_eq!(run_on(&mut world, host, "CONFIG SET timeout 900"), "OK");
        world.suspend_process(host);
        run(&mut world, 5000);
        for user in 0..3 {
            assert_eq!(
                set_user(&mut world, editor, &format!("u{version}{user}")),
                "OK"
            );
        }
        world.resume_process(host).unwrap();
        await_version(&mut world, version + 3);
        assert_eq!(
            run_on(&mut world, host, "CONFIG GET timeout"),
            "timeout 900"
        );
    }
}

/// Returns a cluster whose last node is cut off, and is flagged as failing but still admits logins.
fn with_cut_off_node(seed: u64) -> (World, HostId) {
    let mut world = shared(seed);
    let hosts = world.hosts();
    assert_eq!(set_user(&mut world, hosts[0], "app on >old +@all"), "OK");
    assert_eq!(set_user(&mut world, hosts[0], "other on >old +@all"), "OK");
    let (id, others) = (world.id_of(hosts[3]).unwrap(), hosts[..3].to_vec());
    world.network_mut().isolate(hosts[3], others.clone());
    let is_failed =
        |world: &World, host| world.gossip(host).unwrap().node(&id).unwrap().is_failed();
    while !is_failed(&world, others[0]) || world.gossip(hosts[3]).unwrap().reaches_majority() {
        run(&mut world, 10);
    }
    (world, hosts[3])
}

fn refuses_logins(world: &World, host: HostId) -> bool {
    (world.manager_field(host, "cluster_refusing_logins")).is_some()
}

#[test]
fn node_without_a_majority_admits_only_the_node_login_until_it_has_caught_up() {
    let (mut world, lone) = with_cut_off_node(31);
    let (first, earlier) = (world.hosts()[0], world.connect(lone).unwrap());
    assert_eq!(set_user(&mut world, first, "app resetpass >new"), "OK");
    wait_for(&mut world, "the expiry", |world| {
        refuses_logins(world, lone)
    });
    for command in [&["AUTH", "app", "old"][..], &["PING"], &["HELLO", "3"]] {
        let reply = text(&mut world, lone, command);
        assert!(reply.contains("cannot confirm its users"), "{reply}");
    }
    assert_eq!(text_on(&mut world, earlier, &["PING"]), "PONG");
    assert_eq!(text_on(&mut world, earlier, &["RESET"]), "RESET");
    assert!(text_on(&mut world, earlier, &["PING"]).contains("LOADING"));
    assert_eq!(as_node(&mut world, lone, "PING"), "PONG");
    let probe = world.connect_internal(lone).unwrap();
    assert_eq!(text_on(&mut world, probe, &["PING"]), "PONG");

    world.network_mut().heal();
    while !accepts(&mut world, lone, "app", "new") {
        assert!(!accepts(&mut world, lone, "app", "old"));
        run(&mut world, 5);
    }
    wait_for(&mut world, "the end", |world| !refuses_logins(world, lone));
    assert_eq!(text(&mut world, lone, &["PING"]), "PONG");
}

#[test]
fn node_that_learns_of_a_revocation_late_closes_the_clients_of_that_user() {
    for (user, password) in [("app", "old"), ("default", "any")] {
        let (mut world, lone) = with_cut_off_node(32);
        let (first, rules) = (world.hosts()[0], format!("{user} resetpass >new"));
        assert_eq!(set_user(&mut world, first, &rules), "OK");
        let [revoked, valid] = [(user, password), ("other", "old")].map(|(user, password)| {
            let session = world.connect(lone).unwrap();
            assert_eq!(
                text_on(&mut world, session, &["AUTH", user, password]),
                "OK"
            );
            session
        });
        world.network_mut().heal();
        wait_for(&mut world, "the close", |world| {
            !world.is_connected(revoked)
        });
        assert_eq!(text_on(&mut world, valid, &["ACL", "WHOAMI"]), "other");
    }
}

/// Connects to `host`, and sends `commands`, none of which may fail.
fn prepare(world: &mut World, host: HostId, commands: &[&str]) -> Connection {
    let connection = world.connect(host).unwrap();
    for command in commands {
        let reply = text_on(world, connection, &Vec::from_iter(command.split(' ')));
        assert!(!reply.starts_with('-'), "{command}: {reply}");
    }
    connection
}

fn await_failure(world: &mut World, host: HostId) {
    let (first, id) = (world.hosts()[0], world.id_of(host).unwrap());
    wait_for(world, "the failure", |world| {
        world.gossip(first).unwrap().node(&id).unwrap().is_failed()
    });
}

#[test]
fn revocation_closes_exactly_the_clients_that_could_not_log_in_again() {
    let mut world = shared(35);
    let hosts = world.hosts();
    let rules = "app on >old >new +@all";
    assert_eq!(set_user(&mut world, hosts[0], rules), "OK");
    let mut open = |commands| {
        Vec::from_iter(
            hosts
                .iter()
                .map(|host| prepare(&mut world, *host, commands)),
        )
    };
    let mut remaining = vec![
        ("app <old", open(&["AUTH app old"][..])),
        ("app -monitor", open(&["AUTH app new", "MONITOR"])),
        ("app off", open(&["AUTH app old", "AUTH app new"])),
        ("default >secret", open(&["PING"])),
    ];
    while !remaining.is_empty() {
        let (rules, revoked) = remaining.remove(0);
        assert_eq!(set_user(&mut world, hosts[1], rules), "OK");
        assert!(
            revoked.iter().all(|client| !world.is_connected(*client)),
            "{rules}"
        );
        let mut others = remaining.iter().flat_map(|(_, clients)| clients);
        assert!(others.all(|client| world.is_connected(*client)), "{rules}");
    }
}

#[test]
fn thawed_node_serves_no_login_that_was_revoked_during_its_freeze() {
    for freeze in [World::suspend_process, World::suspend_data_plane] {
        let mut world = shared(34);
        let (first, frozen) = (world.hosts()[0], world.hosts()[3]);
        let rules = "app on >old >kept ~* &* +@all";
        assert_eq!(set_user(&mut world, first, rules), "OK");
        let requests = [
            (&[][..], "AUTH app old\r\n"),
            (&["AUTH app old"], "DBSIZE\r\n"),
            (&["AUTH app old"], "ACL SETUSER late on >pw +@all\r\n"),
            (&["AUTH app old", "SUBSCRIBE news"], ""),
            (&["AUTH app old", "MONITOR"], ""),
        ];
        let revoked =
            requests.map(|(setup, request)| (prepare(&mut world, frozen, setup), request));
        let reader = prepare(&mut world, frozen, &["AUTH app kept"]);
        let subscriber = prepare(&mut world, frozen, &["AUTH app kept", "SUBSCRIBE news"]);
        freeze(&mut world, frozen);
        assert_eq!(set_user(&mut world, first, "app <old >new"), "OK");
        text(&mut world, first, &["PUBLISH", "news", "secret"]);
        let newcomer = world.connect(frozen).unwrap();
        let valid = [(reader, "PING\r\n"), (newcomer, "AUTH app new\r\n")];
        for (client, request) in revoked.iter().chain(&valid) {
            world.send(*client, request.as_bytes());
        }
        world.resume_process(frozen).unwrap();
        run(&mut world, 2000);

        assert!(world.receive(revoked[0].0).starts_with(b"-WRONGPASS"));
        for (client, request) in &revoked[1..] {
            assert_eq!(world.receive(*client), b"", "{request}");
            assert!(!world.is_connected(*client), "{request}");
        }
        assert!(!accepts(&mut world, first, "late", "pw"));
        assert_eq!(world.receive(reader), b"+PONG\r\n");
        assert_eq!(world.receive(newcomer), b"+OK\r\n");
        assert!(world.is_connected(subscriber));
    }
}

#[test]
fn thawed_node_without_a_majority_closes_its_clients() {
    let mut world = shared(36);
    let (hosts, frozen) = (world.hosts(), world.hosts()[3]);
    assert_eq!(set_user(&mut world, hosts[0], "app on >old +@all"), "OK");
    let [busy, idle] = [(); 2].map(|()| prepare(&mut world, frozen, &["AUTH app old"]));
    world.suspend_process(frozen);
    await_failure(&mut world, frozen);
    assert_eq!(set_user(&mut world, hosts[0], "app off"), "OK");
    world.network_mut().isolate(frozen, hosts[..3].to_vec());
    world.resume_process(frozen).unwrap();
    let reply = text_on(&mut world, busy, &["ACL", "LIST"]);
    assert!(reply.contains("cannot confirm its users"), "{reply}");
    assert!(!world.is_connected(busy) && !world.is_connected(idle));
    assert_eq!(as_node(&mut world, frozen, "PING"), "PONG");
}

#[test]
fn node_that_was_cut_off_serves_no_data_to_a_revoked_login() {
    let mut world = cluster(37, 4, 2, "cluster-allow-reads-when-down no\n");
    await_version(&mut world, 1);
    let (hosts, lone) = (world.hosts(), world.hosts()[3]);
    assert_eq!(set_user(&mut world, hosts[0], "app on >old ~* +@all"), "OK");
    let client = prepare(&mut world, lone, &["AUTH app old", "READONLY"]);
    world.network_mut().isolate(lone, hosts[..3].to_vec());
    await_failure(&mut world, lone);
    assert_eq!(set_user(&mut world, hosts[0], "app off"), "OK");
    wait_for(&mut world, "the expiry", |world| {
        refuses_logins(world, lone)
    });
    world.network_mut().heal();
    while world.is_connected(client) {
        world.send(client, b"GET a\r\nGET b\r\n");
        let replies = String::from_utf8(world.receive(client)).unwrap();
        assert!(!replies.contains('$'), "{replies}");
        world.run_for(Duration::from_micros(200)).unwrap();
    }
}

#[test]
fn node_that_starts_without_a_majority_accepts_no_stored_password() {
    let (mut world, lone) = with_cut_off_node(33);
    world.crash(lone, Loss::Nothing);
    world.restart(lone).unwrap();
    for _ in 0..400 {
        run(&mut world, 25);
        assert!(!accepts(&mut world, lone, "app", "old"));
    }
    world.network_mut().heal();
    wait_for(&mut world, "a login", |world| {
        accepts(world, lone, "app", "old")
    });
}
