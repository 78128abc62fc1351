//! A direct and a relayed client get what one server gives.

use core::time::Duration;

use shoal_core::shoal_relay::{ClientFlags, ClientState, Frame, VERSION};
use shoal_sim::{Connection, HostId, World};

use super::super::login::log_in;
use super::super::{SECRET, unfounded};
use super::{
    CLOSED, CONF, Client, SYNCHRONOUS, cluster, encode, fail_over, roles, settle, text, wait_for,
};

#[test]
fn every_node_presents_the_primary_as_a_standalone_server() {
    let mut world = cluster(1, "");
    let world = &mut world;
    for (host, path) in roles(world).into_iter().zip(["direct", "relayed"]) {
        let mut client = Client::prepare(world, host, &["CLIENT SETNAME app", "FLUSHALL"]);
        let info = client.ask(world, "INFO");
        for field in ["redis_mode:standalone", "role:master", "cluster_enabled:0"] {
            assert!(info.contains(field), "{field}");
        }
        assert!(info.contains(&format!("proxy_path:{path}")), "{info}");
        assert!(info.contains("connected_clients:1\r"), "{info}");
        let list = client.ask(world, "CLIENT LIST");
        assert_eq!(list.trim().lines().count(), 1, "{list}");
        assert!(list.contains("addr=127.0.0.9:50000 ") && list.contains(" name=app "));
        client.expect(
            world,
            &[
                ("SET a 1", "OK"),
                ("MOVE a 3", "1"),
                ("MULTI", "OK"),
                ("SELECT 3", "QUEUED"),
                ("COPY a b DB 4", "QUEUED"),
                ("EVAL return(redis.call('MOVE','a',5)) 0", "QUEUED"),
                ("SELECT 4", "QUEUED"),
                ("INCR b", "QUEUED"),
                ("EXEC", "OK 1 1 OK 2"),
                (
                    "CLUSTER INFO",
                    "-ERR This instance has cluster support disabled",
                ),
            ],
        );
        for command in [
            "SHUTDOWN",
            "REPLICAOF NO ONE",
            "FAILOVER",
            "CLIENT ORDERED ON",
        ] {
            let reply = client.ask(world, command);
            assert!(reply.contains("is not available on proxy-port"), "{reply}");
        }
        assert_eq!(client.ask(world, "QUIT"), "OK");
        assert_eq!(client.next(world), CLOSED);
    }
}

#[test]
fn client_that_connects_during_the_founding_waits_for_the_server() {
    let mut world = unfounded(8, 3, 3, CONF);
    let (hosts, world) = (world.hosts(), &mut world);
    for host in &hosts {
        world.restart(*host).unwrap();
    }
    let mut clients = Vec::from_iter(hosts.iter().map(|host| Client::connect(world, *host)));
    for (count, client) in (1..).zip(&mut clients) {
        // A founding can take longer than a client waits.
        while client.ask(world, "INCR a") != count.to_string() {
            assert!(world.take_departure(client.connection).is_none());
            *client = Client::connect(world, hosts[count - 1]);
        }
    }
}

#[test]
fn options_and_users_apply_to_all_nodes() {
    let mut world = cluster(2, "");
    let (hosts, world) = (roles(&world), &mut world);
    let edits = [
        "CONFIG SET maxmemory-samples 7",
        "ACL SETUSER app on >pw +get ~*",
    ];
    let mut admin = Client::prepare(world, hosts[1], &edits);
    for host in hosts {
        wait_for(world, "the option", |world| {
            text(world, host, &["CONFIG", "GET", "maxmemory-samples"]).ends_with('7')
        });
    }
    admin.expect(world, &[("CONFIG SET appendonly yes", "OK")]);
    assert!(
        admin
            .ask(world, "CONFIG SET appendonly no")
            .contains("cannot be shared")
    );
    let mut app = Client::prepare(world, hosts[2], &["AUTH app pw", "GET a"]);
    assert!(app.ask(world, "SET a 1").starts_with("-NOPERM"));
    assert!(admin.ask(world, "ACL LOG").contains("addr=127.0.0.9:50000"));
    admin.expect(world, &[("ACL DELUSER app", "1")]);
    assert_eq!(app.next(world), CLOSED);
}

#[test]
fn transaction_edits_the_shared_settings_after_its_last_access_to_data() {
    for lines in ["", super::SYNCHRONOUS] {
        let mut world = cluster(2, lines);
        let (hosts, world) = (roles(&world), &mut world);
        for (count, host) in (1..).zip(hosts) {
            let set = format!("CONFIG SET maxmemory-samples {count}");
            let user = format!("ACL SETUSER user{count}");
            let queued = [
                "MULTI",
                "INCR a",
                &set,
                &user,
                "CONFIG GET maxmemory-samples",
            ];
            let mut client = Client::prepare(world, host, &queued);
            let replies = format!("{count} OK OK maxmemory-samples {count}");
            client.expect(world, &[("EXEC", &replies)]);
            for host in hosts {
                assert!(text(world, host, &["ACL", "USERS"]).contains(&format!("user{count}")));
            }

            for queued in [
                ["MULTI", "INCR a", "ACL SETUSER no", "INCR a"],
                ["MULTI", "PING", "ACL SETUSER no", "INCR a"],
            ] {
                let reply = Client::prepare(world, host, &queued).ask(world, "EXEC");
                assert!(reply.starts_with("-EXECABORT") && reply.contains("must follow all"));
            }
            client.expect(world, &[("GET a", &count.to_string())]);
            assert!(
                client
                    .ask(world, "CONFIG SET daemonize yes")
                    .contains("immutable")
            );
        }
    }
}

#[test]
fn maxmemory_that_a_transaction_sets_evicts_only_after_it() {
    let mut world = cluster(2, "maxmemory-policy allkeys-random\n");
    let (hosts, world) = (roles(&world), &mut world);
    let queued = [
        "MULTI",
        "SET a 1",
        "CONFIG SET maxmemory 1",
        "CLIENT PAUSE 60000 WRITE",
    ];
    let mut client = Client::prepare(world, hosts[1], &queued);
    client.expect(world, &[("EXEC", "OK OK OK"), ("DBSIZE", "1")]);
    client.expect(world, &[("CLIENT UNPAUSE", "OK"), ("DBSIZE", "0")]);
}

#[test]
fn harmless_local_options_apply_to_the_primary_alone() {
    let mut world = cluster(2, "");
    let (hosts, world) = (roles(&world), &mut world);
    let set = "CONFIG SET import-mode yes rdb-version-check relaxed availability-zone a";
    let mut client = Client::prepare(world, hosts[1], &[set, "CLIENT IMPORT-SOURCE ON"]);
    let values = hosts.map(|host| text(world, host, &["CONFIG", "GET", "import-mode"]));
    assert_eq!(values.map(|it| it.ends_with("yes")), [true, false, false]);
    client.expect(world, &[("RESET", "RESET")]);
    assert!(client.ask(world, "CLIENT INFO").contains(" flags=N "));
    let mixed = client.ask(world, "CONFIG SET import-mode no appendonly no");
    assert!(mixed.contains("cannot be shared"), "{mixed}");

    // A primary that is only cut off for a while keeps them.
    let operator = world.connect(hosts[0]).unwrap();
    hosts[1..].iter().for_each(|it| world.suspend_process(*it));
    world.run_for(Duration::from_secs(30)).unwrap();
    assert!(
        crate::managed::text_on(world, operator, &["CONFIG", "GET", "import-mode"])
            .ends_with("yes")
    );
    for replica in &hosts[1..] {
        world.resume_process(*replica).unwrap();
    }
    settle(world);

    for (name, value) in [("availability-zone", "b"), ("rdb-version-check", "relaxed")] {
        assert_eq!(text(world, hosts[0], &["CONFIG", "SET", name, value]), "OK");
    }
    text(world, hosts[1], &["CLUSTER", "FAILOVER"]);
    wait_for(world, "the former primary to undo the options", |world| {
        text(world, hosts[0], &["CONFIG", "GET", "import-mode"]).ends_with("no")
    });
    assert!(text(world, hosts[0], &["CONFIG", "GET", "availability-zone"]).ends_with('b'));
    assert!(text(world, hosts[0], &["CONFIG", "GET", "rdb-version-check"]).ends_with("relaxed"));
}

#[test]
fn users_and_functions_show_nothing_of_the_cluster() {
    let mut world = cluster(2, "");
    let (hosts, world) = (roles(&world), &mut world);
    let mut client = Client::connect(world, hosts[1]);
    let user = client.ask(world, "ACL GETUSER default");
    assert!(
        user.contains("channels") && !user.contains("databases"),
        "{user}"
    );

    let library = "#!lua name=lib\nredis.register_function('f', function() return 1 end)";
    assert_eq!(text(world, hosts[0], &["FUNCTION", "LOAD", library]), "lib");
    client.expect(world, &[("FCALL f 0", "1"), ("FUNCTION FLUSH", "OK")]);
    assert!(
        client
            .ask(world, "INFO memory")
            .contains("used_memory_vm_functions:0\r")
    );
}

#[test]
fn transaction_with_edits_finishes_after_its_client_has_left() {
    let mut world = cluster(2, "");
    let (hosts, world) = (roles(&world), &mut world);
    for (index, host) in hosts.into_iter().enumerate() {
        let last = format!("ACL SETUSER last{index}");
        let client = Client::prepare(world, host, &["MULTI", "ACL SETUSER first on", &last]);
        client.send(world, "EXEC");
        world.disconnect(client.connection);
        wait_for(world, "the last edit", |world| {
            text(world, host, &["ACL", "USERS"]).contains(&format!("last{index}"))
        });
    }
}

#[test]
fn direct_and_relayed_clients_are_closed_when_their_password_is_removed() {
    let mut world = cluster(2, "");
    let (hosts, world) = (roles(&world), &mut world);
    let grant = "ACL SETUSER app on >old >new +@all ~*";
    let mut admin = Client::prepare(world, hosts[1], &[grant]);
    let mut log_in = |command| hosts.map(|host| Client::prepare(world, host, &[command]));
    let (revoked, valid) = (log_in("AUTH app old"), log_in("AUTH app new"));
    fail_over(world, hosts[1]);
    admin.expect(world, &[("ACL SETUSER app <old", "OK")]);
    for (mut revoked, mut valid) in revoked.into_iter().zip(valid) {
        assert_eq!(revoked.next(world), CLOSED);
        valid.expect(world, &[("ACL WHOAMI", "app")]);
    }
}

#[test]
fn client_whose_primary_has_missed_its_revocation_is_closed_by_the_next() {
    let mut world = cluster(2, "");
    let (hosts, world) = (roles(&world), &mut world);
    let login = ["ACL SETUSER app on >old +@all ~*", "AUTH app old", "PING"];
    let mut client = Client::prepare(world, hosts[1], &login);
    world.suspend_process(hosts[0]);
    let revocation = ["ACL", "SETUSER", "app", "resetpass", ">new"];
    assert_eq!(text(world, hosts[2], &revocation), "OK");
    assert_eq!(client.ask(world, "GET a"), CLOSED);
}

#[test]
fn handover_keeps_the_transaction_of_a_readonly_client() {
    let mut world = cluster(2, "");
    let (hosts, world) = (roles(&world), &mut world);
    let mut client = Client::prepare(world, hosts[2], &["READONLY", "MULTI", "SELECT 1"]);
    text(world, hosts[1], &["CLUSTER", "FAILOVER"]);
    wait_for(world, "the failover", |world| roles(world)[0] == hosts[1]);
    client.expect(world, &[("INCR a", "QUEUED"), ("EXEC", "OK 1")]);
    // The client stays until its write has all copies.
    world.run_for(Duration::from_secs(5)).unwrap();
    client.send(world, "GET a");
    wait_for(world, "the move", |it| !it.is_connected(client.connection));
    assert!(world.take_departure(client.connection).is_some());
}

#[test]
fn waiting_transaction_leaves_the_earlier_maxmemory_in_force() {
    let mut world = cluster(2, "maxmemory 100mb\n");
    let (hosts, world) = (roles(&world), &mut world);
    let queued = ["MULTI", "CONFIG SET maxmemory-samples 7"];
    let editor = Client::prepare(world, hosts[0], &queued);
    let mut writer = Client::prepare(world, hosts[0], &["CONFIG SET maxmemory 1"]);
    editor.send(world, "EXEC");
    assert!(writer.ask(world, "SET a 1").starts_with("-OOM"));
}

#[test]
fn client_that_has_left_is_not_listed() {
    let mut world = cluster(2, "");
    let (hosts, world) = (roles(&world), &mut world);
    let mut observer = Client::prepare(world, hosts[1], &["PING"]);
    let leaving = Client::prepare(world, hosts[1], &["CLIENT SETNAME leaving"]);
    world.disconnect(leaving.connection);
    assert!(!observer.ask(world, "CLIENT LIST").contains("leaving"));
}

/// Opens a link to `host`, on which the test itself acts as the entry.
fn open_link(world: &mut World, host: HostId) -> Connection {
    let link = log_in(world, host, SECRET);
    let (version, entry) = (VERSION.to_string(), "e".repeat(40));
    let greeting = ["CLIENT", "PROXY", "RELAY", &version, &entry];
    assert!(world.request(link, &greeting).starts_with(b"+OK"));
    link
}

fn attach(world: &mut World, link: Connection, client: u64) {
    let mut state = ClientState::default();
    (state.flags, state.address) = (ClientFlags::NEW, "127.0.0.9:50000".into());
    let (state, mut frames) = (&state.encode(), Vec::new());
    Frame::Attach { client, state }.write(&mut frames);
    world.send(link, &frames);
}

fn connected_clients(world: &mut World, host: HostId) -> usize {
    text(world, host, &["CLIENT", "LIST"]).lines().count()
}

#[test]
fn half_closed_guests_that_wait_for_a_commit_leave_connections_free() {
    let mut world = cluster(2, &format!("{SYNCHRONOUS}maxclients 60\n"));
    let (hosts, world) = (roles(&world), &mut world);
    let link = open_link(world, hosts[0]);
    hosts[1..].iter().for_each(|it| world.suspend_process(*it));
    for client in 1..=100 {
        attach(world, link, client);
        let (bytes, mut frames) = (&encode("INCR n"), Vec::new());
        Frame::Input { client, bytes }.write(&mut frames);
        Frame::EndOfInput { client }.write(&mut frames);
        world.send(link, &frames);
    }
    assert!((20..45).contains(&connected_clients(world, hosts[0])));
}

#[test]
fn burst_of_closed_relayed_clients_loses_no_write() {
    let mut world = cluster(2, "maxclients 60\n");
    let (hosts, world) = (roles(&world), &mut world);
    let clients = Vec::from_iter((0..40).map(|_| Client::prepare(world, hosts[1], &["PING"])));
    for client in clients {
        // The pipeline exceeds the input that an entry may send without credit.
        world.send(client.connection, &encode("INCR n").repeat(1000));
        world.disconnect(client.connection);
    }
    wait_for(world, "all writes", |world| {
        text(world, hosts[0], &["GET", "n"]) == "40000"
    });
}

#[test]
fn reply_that_needs_no_commit_is_relayed_although_another_frame_follows_its_request() {
    let mut world = cluster(2, SYNCHRONOUS);
    let (hosts, world) = (roles(&world), &mut world);
    // The simulated network never merges two writes, so a real entry would not do.
    let link = open_link(world, hosts[0]);
    let (client, bytes, mut frames) = (1, &encode("PING"), Vec::new());
    attach(world, link, client);
    Frame::Input { client, bytes }.write(&mut frames);
    Frame::Credit { client, len: 0 }.write(&mut frames);
    world.send(link, &frames);
    world.run_for(Duration::from_millis(100)).unwrap();
    let output = world.receive(link);
    assert!(String::from_utf8_lossy(&output).contains("+PONG"));
}

#[test]
fn info_sharding_counts_what_a_second_shard_would_take_away() {
    let mut world = cluster(3, "");
    let (hosts, world) = (roles(&world), &mut world);
    let commands = ["SET a 1", "MOVE a 1", "SLOWLOG LEN", "CLIENT TRACKING ON"];
    let mut client = Client::prepare(world, hosts[1], &commands);
    client.expect(
        world,
        &[("MULTI", "OK"), ("SCRIPT FLUSH", "QUEUED"), ("EXEC", "OK")],
    );
    let info = client.ask(world, "INFO sharding");
    for line in ["db0_commands:count=1,", "db0_server_commands:count=3,"] {
        assert!(info.contains(line), "{info}");
    }
}

#[test]
fn relayed_client_that_never_reads_is_bounded_and_delays_no_other() {
    const VALUE_LEN: usize = 100_000;
    let mut world = cluster(4, "");
    let (entry, world) = (roles(&world)[1], &mut world);
    let set = format!("SET big {}", "x".repeat(VALUE_LEN));
    let mut stalled = Client::prepare(world, entry, &[&set, "CLIENT SETNAME stalled"]);
    world.send(stalled.connection, &encode("GET big").repeat(100));
    world.run_for(Duration::from_secs(1)).unwrap();
    Client::connect(world, entry).expect(world, &[("INCR other", "1")]);
    let id = world.client_id(stalled.connection).unwrap();
    let buffered = world.data(entry).unwrap().output(id).len();
    assert!((1..=320 * 1024).contains(&buffered), "{buffered}");
    for _ in 0..100 {
        assert_eq!(stalled.next(world).len(), VALUE_LEN);
    }
}

#[test]
fn stopping_node_delivers_a_popped_element_and_ends_other_waits() {
    for place in 0..2 {
        let mut world = cluster(5, "");
        let (hosts, world) = (roles(&world), &mut world);
        let [mut served, mut waiting] = [(); 2].map(|()| Client::connect(world, hosts[place]));
        served.send(world, "BLPOP jobs 0");
        waiting.send(world, "BLPOP other 0");
        world.run_for(Duration::from_millis(200)).unwrap();
        text(world, hosts[0], &["RPUSH", "jobs", "first", "second"]);
        served.send(world, "BLPOP none 0");
        world.dismiss_proxy_port(hosts[place]);
        assert_eq!(served.next(world), "jobs first");
        for client in [&mut served, &mut waiting] {
            assert_eq!([client.next(world), client.next(world)], ["(nil)", CLOSED]);
        }
    }
}

#[test]
fn readonly_gives_the_client_to_the_proxy_with_its_login_before_it_uses_data() {
    let mut world = cluster(6, "");
    let (hosts, world) = (roles(&world), &mut world);
    Client::prepare(world, hosts[0], &["ACL SETUSER app on >pw +@all ~*"]);
    for host in &hosts[..2] {
        let mut client = Client::prepare(world, *host, &["AUTH app pw", "SELECT 2"]);
        client.expect(world, &[("READONLY", "OK"), ("WATCH a", "OK")]);
        client.expect(world, &[("GET a", "(nil)"), ("UNWATCH", "OK")]);
        let listed = client.ask(world, "CLIENT LIST FLAGS r");
        assert_eq!(listed.matches("flags=r").count(), 1, "{listed}");
        world.send(
            client.connection,
            &[encode("PING"), encode("GET a")].concat(),
        );
        wait_for(world, "the move", |it| !it.is_connected(client.connection));
        let departure = world.take_departure(client.connection).unwrap();
        client.input.extend(world.receive(client.connection));
        client.input.extend(departure.output);
        assert_eq!(client.input, "+PONG\r\n");
        let state = departure.state;
        assert!(state.flags.contains(ClientFlags::READONLY));
        assert_eq!((state.password, state.database), (Some(b"pw".into()), 2));
        assert_eq!(departure.input, encode("GET a"));
    }
}

#[test]
fn maxclients_of_the_primary_counts_relayed_clients() {
    let mut world = cluster(7, "maxclients 20\n");
    let (hosts, world) = (roles(&world), &mut world);
    let replies = (0..20).map(|it| Client::connect(world, hosts[1 + it % 2]).ask(world, "PING"));
    let replies = Vec::from_iter(replies);
    assert_eq!(replies[0], "PONG");
    assert_eq!(replies[19], "-ERR max number of clients reached");
}
