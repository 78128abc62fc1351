//! Rules 4, 6 and 7: the nodes decide what a client may do.

use crate::harness::{Fault, State};
use crate::on_both;

const REMOTE: &str = "192.0.2.1:50000";

#[test]
fn commands_about_the_connection_need_the_permission_of_a_node() {
    on_both(|mut net| {
        let client = net.client();
        for command in ["PING", "ECHO x", "CLIENT ID", "CLIENT SETNAME", "ROLE"] {
            for node in &mut net.cluster.nodes {
                node.always(command, Fault::reject("NOPERM"));
            }
        }
        assert_eq!(
            net.call(client, "PING; ECHO x; CLIENT ID; CLIENT SETNAME n; ROLE"),
            ["-NOPERM"; 5].join("; ")
        );
        assert_eq!(net.call(client, "CLIENT GETNAME"), "nil");
    });
}

#[test]
fn link_that_refuses_a_setting_carries_no_command() {
    on_both(|mut net| {
        let client = net.connect();
        net.cluster.nodes[2].always("CLIENT SYNC", Fault::reject("NOPERM"));
        assert_eq!(net.call(client, "CLIENT SYNC-REPLICATION ON"), "OK");
        assert_eq!(net.call(client, "SET a 1; SET c 2"), "OK; -NOPERM; closed");
        assert_eq!(net.cluster.executed, ["0: SET a 1"]);
    });
}

#[test]
fn refused_setting_leaves_the_profile_unchanged() {
    on_both(|mut net| {
        net.cluster.passwords.insert("alice", "1");
        let client = net.connect();
        assert_eq!(
            net.call(
                client,
                "AUTH alice 1; AUTH bob 2; HELLO 3 AUTH bob 2; GET c"
            ),
            "OK; -WRONGPASS; -WRONGPASS; c"
        );
        assert_eq!(net.cluster.executed, ["2: alice: GET c"]);
    });
}

#[test]
fn commands_run_as_the_user_of_their_client() {
    on_both(|mut net| {
        (net.cluster.passwords).extend([("default", "0"), ("alice", "1"), ("bob", "2")]);
        let [one, other, stranger] = [(); 3].map(|()| net.connect());
        assert_eq!(net.call(one, "AUTH alice 1; GET a"), "OK; a");
        assert_eq!(net.call(other, "AUTH bob 2; GET a"), "OK; a");
        assert_eq!(net.call(stranger, "GET a; PING"), "-NOAUTH; -NOAUTH");
        assert_eq!(net.call(one, "RESET; GET a"), "RESET; -NOAUTH");
        assert_eq!(net.cluster.executed, ["0: alice: GET a", "0: bob: GET a"]);
    });
}

#[test]
fn private_link_changes_its_user_with_the_client() {
    on_both(|mut net| {
        net.cluster.passwords.extend([("alice", "1"), ("bob", "2")]);
        net.cluster.nodes[0].always("BLPOP", Fault::Reply("*-1\r\n"));
        let client = net.connect();
        assert_eq!(
            net.call(client, "AUTH alice 1; BLPOP a 1; AUTH bob 2; BLPOP a 2"),
            "OK; nil; OK; nil"
        );
        assert_eq!(
            net.cluster.executed,
            ["0: alice: BLPOP a 1", "0: bob: BLPOP a 2"]
        );
    });
}

/// A node takes turns between links, so one user's heavy pipeline does not delay another user.
#[test]
fn busy_link_delays_only_the_clients_of_the_same_user() {
    on_both(|mut net| {
        net.cluster.passwords.insert("batch", "same");
        net.cluster.passwords.insert("web", "same");
        let [job, other_job, web] = ["batch", "batch", "web"].map(|user| {
            let client = net.connect();
            assert_eq!(
                net.call(client, &format!("AUTH {user} same; GET a")),
                "OK; a"
            );
            client
        });
        assert_eq!(net.call(job, "HGET a slow"), "slow");
        net.link(|it| it.last == "HGET a slow").is_blocked = true;
        assert_eq!(net.call(other_job, "GET a"), "");
        assert_eq!(net.call(web, "GET a"), "a");
    });
}

#[test]
fn former_password_is_refused_although_a_shared_link_has_used_it() {
    on_both(|mut net| {
        net.cluster.passwords.insert("alice", "old");
        let early = net.connect();
        assert_eq!(net.call(early, "AUTH alice old; MGET a b c"), "OK; [a b c]");
        net.cluster.passwords.insert("alice", "new");
        let late = net.connect();
        assert_eq!(net.call(late, "AUTH alice old"), "-WRONGPASS");
        assert_eq!(net.call(early, "MGET a b c"), "[a b c]");
    });
}

#[test]
fn new_password_of_the_default_user_applies_to_new_clients() {
    on_both(|mut net| {
        let early = net.client();
        net.cluster.passwords.insert("default", "1");
        let late = net.connect();
        assert_eq!(net.call(late, "GET a; AUTH 1; GET a"), "-NOAUTH; OK; a");
        assert_eq!(net.call(early, "GET a"), "a");
    });
}

#[test]
fn login_that_only_one_node_refuses_closes_the_client() {
    on_both(|mut net| {
        net.client();
        net.cluster.nodes[1].always("AUTH", Fault::reject("WRONGPASS"));
        let late = net.connect();
        assert_eq!(net.call(late, "GET a; SET b 1"), "a; -WRONGPASS; closed");
        assert_eq!(net.cluster.executed, ["0: GET a"]);
    });
}

#[test]
fn login_does_not_rely_on_a_check_that_began_before_it() {
    on_both(|mut net| {
        let first = net.connect();
        assert_eq!(net.call(first, "MGET a b c"), "[a b c]");
        let early = net.connect();
        assert_eq!(net.call(early, "GET a"), "a");
        net.cluster.nodes[1].state = State::Frozen;
        assert_eq!(net.call(early, "GET b"), "");
        let late = net.connect();
        assert_eq!(net.call(late, "GET b"), "");
        net.cluster.nodes[1].once("AUTH", Fault::Reply("+OK\r\n"));
        net.cluster.nodes[1].once("AUTH", Fault::reject("WRONGPASS"));
        net.cluster.nodes[1].state = State::Up;
        assert_eq!(net.wait(early, 0), "b");
        assert_eq!(net.wait(late, 0), "-WRONGPASS; closed");
    });
}

#[test]
fn client_without_a_login_cannot_send_a_large_request() {
    on_both(|mut net| {
        let large = format!("SET a {}", "x".repeat(100_000));
        let client = net.connect();
        assert_eq!(net.call(client, &large), "OK");
        net.cluster.passwords.insert("default", "1");
        let client = net.connect();
        assert_eq!(net.call(client, &large), "-ERR; closed");
    });
}

#[test]
fn transaction_of_a_user_without_multi_executes_nothing() {
    on_both(|mut net| {
        let client = net.client();
        net.cluster.nodes[0].always("MULTI", Fault::reject("NOPERM"));
        assert_eq!(
            net.call(client, "MULTI; SET a 1; EXEC"),
            "OK; QUEUED; -EXECABORT"
        );
        assert_eq!(net.cluster.executed, [""; 0]);
    });
}

#[test]
fn remote_client_in_protected_mode_is_refused_without_a_password() {
    for commands in ["SET a 1", "AUTH default x; SET a 1", "RESET; SET a 1"] {
        on_both(|mut net| {
            let client = net.connect_from(REMOTE);
            assert_eq!(net.call(client, commands), "-DENIED; closed");
            assert_eq!(net.cluster.executed, [""; 0]);
        });
    }
}

#[test]
fn remote_client_is_accepted_with_a_password_or_without_protected_mode() {
    on_both(|mut net| {
        net.cluster.passwords.insert("default", "1");
        let client = net.connect_from(REMOTE);
        assert_eq!(net.call(client, "GET a; AUTH 1; GET a"), "-NOAUTH; OK; a");

        net.cluster.passwords.clear();
        let mut config = net.proxy.config().clone();
        config.protected_mode = false;
        net.proxy.set_config(config);
        let client = net.connect_from(REMOTE);
        assert_eq!(net.call(client, "GET a"), "a");
    });
}

#[test]
fn remote_client_cannot_use_a_node_without_a_password() {
    for login in ["AUTH default 1", "AUTH alice 2"] {
        for command in ["SET b 1", "BLPOP b 1", "SSUBSCRIBE b", "EVAL x 1 b"] {
            on_both(|mut net| {
                net.cluster
                    .passwords
                    .extend([("default", "1"), ("alice", "2")]);
                net.cluster.nodes[1].is_open = true;
                // The third client asks node 0 first, and finds shared links that a local one uses.
                let [local, _] = [(); 2].map(|()| net.connect());
                assert_eq!(net.call(local, &format!("{login}; GET b")), "OK; b");
                let remote = net.connect_from(REMOTE);
                assert_eq!(net.call(remote, &format!("{login}; GET a")), "OK; a");
                net.cluster.executed.clear();
                assert!(net.call(remote, command).ends_with("closed"), "{command}");
                assert_eq!(net.cluster.executed, [""; 0]);
                assert_eq!(net.call(local, "GET b"), "b");
            });
        }
    }
}

#[test]
fn removed_password_stops_new_remote_clients_and_new_links() {
    on_both(|mut net| {
        net.cluster.passwords.insert("default", "1");
        let [_, early] = [(); 2].map(|()| net.connect_from(REMOTE));
        assert_eq!(net.call(early, "AUTH default 1; GET b"), "OK; b");
        net.cluster.nodes[1].is_open = true;
        assert_eq!(net.call(early, "GET b"), "b");
        let late = net.connect_from(REMOTE);
        let replies = net.call(late, "AUTH default 1; GET b");
        assert_eq!(replies, "OK; -DENIED; closed");
        net.restart(1);
        assert_eq!(net.call(early, "GET b"), "-DENIED; closed");
    });
}

#[test]
fn refused_remote_client_does_not_make_a_node_count_as_down() {
    on_both(|mut net| {
        let remote = net.connect_from(REMOTE);
        // The link that was opened for the client reaches its connect timeout without a handshake.
        assert_eq!(net.wait(remote, 5000), "-DENIED; closed");
        let local = net.connect();
        assert_eq!(net.call(local, "MGET a b c"), "[a b c]");
    });
}

#[test]
fn screening_of_remote_clients_needs_no_failed_login_and_no_new_link() {
    on_both(|mut net| {
        net.cluster.passwords.insert("default", "1");
        let mut links = Vec::new();
        for _ in 0..6 {
            let client = net.connect_from(REMOTE);
            assert_eq!(net.call(client, "AUTH 1; MGET a b c"), "OK; [a b c]");
            links.push(net.proxy.stats().links);
        }
        // On other servers, a login has a link apart from the reads, to any of the three nodes.
        let most = if net.cluster.knows_ordered { 6 } else { 9 };
        assert!(links.iter().all(|it| *it <= most), "{links:?}");
        assert_eq!(net.cluster.count_received("AUTH default"), 0);
    });
}

#[test]
fn user_of_the_proxys_certificate_is_never_that_of_a_client() {
    on_both(|mut net| {
        net.cluster.certificate_user = Some("admin");
        let (local, remote) = (net.connect(), net.connect_from(REMOTE));
        assert_eq!(net.call(local, "GET a"), "a");
        assert_eq!(net.wait(remote, 0), "-DENIED; closed");
        net.cluster
            .passwords
            .extend([("default", "1"), ("alice", "2")]);
        for client in [net.connect(), net.connect_from(REMOTE)] {
            let replies = net.call(client, "GET b; AUTH alice 2; GET c");
            assert_eq!(replies, "-NOAUTH; OK; c");
        }
        assert_eq!(
            net.cluster.executed.join(", "),
            "0: GET a, 2: alice: GET c, 2: alice: GET c"
        );
    });
}

#[test]
fn commands_that_a_local_link_would_allow_are_never_forwarded() {
    for command in ["DEBUG SLEEP 0", "MODULE LOAD x", "CONFIG SET dir x"] {
        on_both(|mut net| {
            let client = net.client();
            assert_eq!(
                net.call(client, &format!("{command}; MULTI; {command}; EXEC")),
                "-ERR; OK; -ERR; -EXECABORT"
            );
            assert_eq!(net.cluster.received, [""; 0]);
        });
    }
}

#[test]
fn private_link_checks_transactions_again_for_a_new_user() {
    on_both(|mut net| {
        net.cluster.passwords.insert("bob", "2");
        let client = net.connect();
        let transaction = "MULTI; SET a 1; EXEC";
        assert_eq!(net.call(client, "WAIT 0 1"), "0");
        assert_eq!(net.call(client, transaction), "OK; QUEUED; [OK]");
        assert_eq!(net.call(client, "AUTH bob 2"), "OK");
        net.cluster.nodes[0].always("MULTI", Fault::reject("NOPERM"));
        assert_eq!(net.call(client, transaction), "OK; QUEUED; -EXECABORT");
        assert_eq!(net.cluster.count_received("SET"), 1);
    });
}

#[test]
fn wait_needs_the_permission_of_the_current_user() {
    for (change, reply) in [("AUTH bob 2", "OK"), ("RESET", "RESET")] {
        on_both(|mut net| {
            net.cluster.passwords.extend([("alice", "1"), ("bob", "2")]);
            let client = net.connect();
            assert_eq!(net.call(client, "AUTH alice 1; SET a 1"), "OK; OK");
            assert_eq!(net.call(client, change), reply);
            assert_eq!(net.call(client, "WAIT 2 0"), "2");
            // The write's link is still logged in as alice, who may wait.
            net.cluster.nodes[0].always("WAIT 2", Fault::Reply(":2\r\n"));
            for node in &mut net.cluster.nodes {
                node.always("WAIT", Fault::reject("NOPERM"));
            }
            assert_eq!(net.call(client, "WAIT 2 0"), "-NOPERM");
        });
    }
}
