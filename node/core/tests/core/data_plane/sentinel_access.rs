//! The users of the Sentinel port, and its separation from the data port.

use shoal_core::{ClientId, PeerInfo};

use crate::support::{Rig, whole_cluster};

const CONF: &str = "sentinel-port 26300\nprotected-mode no\n";
const USERS: &str = "user default off\n\
    user admin on >root +@all &*\n\
    user app on >secret &+switch-master +subscribe +acl|whoami +sentinel|masters\n";

fn connect(rig: &mut Rig) -> ClientId {
    let connected = rig.plane.connect_sentinel(rig.now, PeerInfo::default());
    connected.expect("accepted")
}

fn log_in(rig: &mut Rig, credentials: &str) -> ClientId {
    let client = connect(rig);
    rig.expect(client, &format!("AUTH {credentials}"), "+OK\r\n");
    client
}

fn without_users() -> Rig {
    Rig::cluster(whole_cluster(), CONF)
}

fn with_users() -> Rig {
    let mut rig = Rig::cluster(whole_cluster(), &format!("{CONF}sentinel-aclfile /s.acl\n"));
    let loaded = rig.plane.load_sentinel_acl_users(|_| Ok(USERS.into()));
    assert_eq!(loaded, Ok(()));
    rig
}

#[test]
fn sentinel_user_is_limited_to_its_commands_and_channels() {
    let mut rig = with_users();
    let (anonymous, app) = (connect(&mut rig), log_in(&mut rig, "app secret"));
    rig.expect_prefix(anonymous, "SENTINEL MASTERS", "-NOAUTH");
    rig.expect(app, "ACL WHOAMI", "$3\r\napp\r\n");
    rig.expect_contains(app, "SENTINEL MASTERS", "mymaster");
    let expected = "-NOPERM User app has no permissions to run the 'sentinel|failover' command\r\n";
    rig.expect(app, "SENTINEL FAILOVER mymaster", expected);
    for command in ["INFO", "ACL LIST", "SUBSCRIBE +sdown"] {
        rig.expect_prefix(app, command, "-NOPERM");
    }
    assert!(rig.ask(app, "SUBSCRIBE +switch-master").ends_with(":1\r\n"));
    let (admin, data) = (log_in(&mut rig, "admin root"), rig.client());
    rig.expect_contains(admin, "ACL LOG", "sentinel|failover");
    assert_eq!(rig.info(admin, "acl_access_denied_cmd"), "3");
    rig.expect(data, "ACL LOG", "*0\r\n");
}

#[test]
fn last_rule_that_covers_a_sentinel_subcommand_decides() {
    let mut rig = without_users();
    let admin = connect(&mut rig);
    for (rules, is_allowed) in [
        ("+@all", true),
        ("+get", false),
        ("+SENTINEL", true),
        ("+@admin", true),
        ("+@all ~* &* -sentinel", false),
        ("+@all ~* &* -sentinel|myid -get +get", false),
        ("+@all -@dangerous", false),
        ("+@all -@dangerous +sentinel|myid", true),
        ("+sentinel|myid -sentinel", false),
        ("+sentinel -sentinel|masters", true),
        ("+sentinel -@all", false),
        ("(+sentinel|myid)", true),
    ] {
        let set = format!("ACL SETUSER u reset on nopass {rules}");
        assert_eq!(rig.ask(admin, &set), "+OK\r\n", "{rules}");
        let client = log_in(&mut rig, "u x");
        let reply = rig.ask(client, "SENTINEL MYID");
        assert_eq!(!reply.starts_with("-NOPERM"), is_allowed, "{rules}");
        let dry_run = rig.ask(admin, "ACL DRYRUN u SENTINEL MYID");
        assert_eq!(dry_run == "+OK\r\n", is_allowed, "{rules}");
    }
    rig.expect_prefix(admin, "ACL SETUSER u +sentinel|foo", "-ERR");
    let data = rig.client();
    rig.expect_prefix(data, "ACL SETUSER u +sentinel", "-ERR");
}

/// `ACL SAVE` writes the same rules, so an omitted one would grant commands after a restart.
#[test]
fn acl_list_as_of_7_0_keeps_a_category_that_denies_only_sentinel_subcommands() {
    let mut rig = Rig::cluster(whole_cluster(), &format!("{CONF}encoding-version 7.0\n"));
    let (admin, rules) = (connect(&mut rig), "+sentinel -@dangerous +sentinel|masters");
    rig.expect(admin, &format!("ACL SETUSER u {rules}"), "+OK\r\n");
    rig.expect_contains(admin, "ACL LIST", rules);
}

#[test]
fn users_with_the_same_name_on_both_ports_are_unrelated() {
    let mut rig = with_users();
    let (admin, app) = (
        log_in(&mut rig, "admin root"),
        log_in(&mut rig, "app secret"),
    );
    let (data_admin, data_app) = (rig.client(), rig.client());
    rig.expect_prefix(data_app, "AUTH app secret", "-WRONGPASS");
    for (deleter, survivor) in [(data_admin, app), (admin, data_app)] {
        rig.ask(data_admin, "ACL SETUSER app on >other +@all");
        if survivor == data_app {
            rig.expect(data_app, "AUTH app other", "+OK\r\n");
        }
        rig.expect(deleter, "ACL DELUSER app", ":1\r\n");
        assert!(!rig.closed.contains(&survivor));
    }
    assert!(rig.closed.contains(&app));
}

#[test]
fn sentinel_port_is_closed_until_a_valid_acl_file_is_loaded() {
    let mut rig = Rig::cluster(whole_cluster(), &format!("{CONF}sentinel-aclfile /s.acl\n"));
    let invalid = rig
        .plane
        .load_sentinel_acl_users(|_| Ok("user a +foo".into()));
    assert!(invalid.is_err_and(|it| it.contains("/s.acl:1")));
    let client = connect(&mut rig);
    rig.expect_prefix(client, "PING", "-NOAUTH");
}

#[test]
fn anonymous_sentinel_client_cannot_administer_a_node_whose_data_has_a_password() {
    let conf = format!("{CONF}requirepass data\nsentinel-aclfile /empty.acl\n");
    let mut rig = Rig::cluster(whole_cluster(), &conf);
    assert_eq!(
        rig.plane.load_sentinel_acl_users(|_| Ok(Vec::new())),
        Ok(())
    );
    let client = connect(&mut rig);
    for command in [
        "SENTINEL FAILOVER mymaster",
        "ACL SETUSER u on >p +@all",
        "ACL LIST",
        "CLIENT LIST",
        "CLIENT KILL TYPE normal",
    ] {
        rig.expect_prefix(client, command, "-NOPERM");
    }
    rig.expect(client, "CLIENT NO-EVICT ON", "+OK\r\n");
}

#[test]
fn sentinel_client_neither_sees_nor_affects_the_clients_of_the_data_port() {
    let mut rig = without_users();
    let (client, other, data) = (connect(&mut rig), connect(&mut rig), rig.client());
    rig.ask(data, "CLIENT SETNAME worker");
    let id = rig.ask(data, "CLIENT ID");
    let id = id.trim_matches([':', '\r', '\n']);
    rig.block(data, "BLPOP list 0");
    let list = rig.ask(client, "CLIENT LIST");
    assert!(
        list.matches("addr=").count() == 4 && !list.contains("worker"),
        "{list}"
    );
    assert_eq!(rig.info(client, "connected_clients"), "2");
    assert_eq!(rig.info(client, "blocked_clients"), "0");
    assert_eq!(rig.info(client, "total_connections_received"), "2");
    rig.expect(client, &format!("CLIENT UNBLOCK {id}"), ":0\r\n");
    let redirect = format!("CLIENT TRACKING ON REDIRECT {id}");
    rig.expect_contains(client, &redirect, "does not exist");
    rig.expect(client, "CLIENT KILL TYPE normal", ":1\r\n");
    assert!(rig.closed.contains(&other) && !rig.closed.contains(&data));
}

#[test]
fn tracking_on_the_sentinel_port_reveals_no_keys() {
    let mut rig = without_users();
    let (client, data) = (connect(&mut rig), rig.client());
    rig.ask(client, "HELLO 3");
    rig.expect(client, "CLIENT TRACKING ON BCAST", "+OK\r\n");
    rig.expect_contains(client, "CLIENT TRACKINGINFO", "bcast");
    rig.ask(data, "SET secret 1");
    rig.ask(data, "FLUSHALL");
    rig.advance_ms(200);
    rig.expect_output(client, "");
}

#[test]
fn client_reply_skip_on_the_sentinel_port_skips_one_reply() {
    let mut rig = without_users();
    let client = connect(&mut rig);
    let replies = ["CLIENT REPLY SKIP", "PING", "PING"].map(|it| rig.ask(client, it));
    assert_eq!(replies, ["", "", "+PONG\r\n"]);
}

#[test]
fn sentinel_commands_without_an_equivalent_are_refused_with_a_reason() {
    let mut rig = without_users();
    let client = connect(&mut rig);
    for command in [
        "CLIENT PAUSE 10",
        "CLIENT UNPAUSE",
        "PUBLISH __sentinel__:hello x",
        "SHUTDOWN",
        "SENTINEL CONFIG SET loglevel debug",
        "SENTINEL DEBUG",
        "SENTINEL INFO-CACHE mymaster",
        "SENTINEL MONITOR other 127.0.0.1 1 1",
        "SENTINEL REMOVE mymaster",
        "SENTINEL SET mymaster quorum 1",
        "SENTINEL SIMULATE-FAILURE help",
    ] {
        rig.expect_contains(client, command, "supported on the Sentinel port. ");
    }
    rig.expect_contains(client, "ACL SAVE", "sentinel-aclfile");
}

#[test]
fn port_without_users_of_its_own_follows_the_password_of_the_data_port() {
    let mut rig = Rig::cluster(whole_cluster(), &format!("{CONF}requirepass old\n"));
    let (data, early) = (rig.client(), connect(&mut rig));
    rig.expect_prefix(early, "SENTINEL MYID", "-NOAUTH");
    rig.expect(early, "AUTH old", "+OK\r\n");
    rig.expect_prefix(early, "CLIENT LIST", "$");
    rig.ask_all(data, &["AUTH old", "ACL SETUSER default resetpass >new"]);
    rig.ask(early, "ACL SETUSER late on nopass +@all");
    assert!(rig.closed.contains(&early));
    let late = connect(&mut rig);
    rig.expect_prefix(late, "AUTH old", "-WRONGPASS");
    rig.expect_prefix(late, "AUTH late any", "-WRONGPASS");
    rig.expect(late, "AUTH new", "+OK\r\n");
    rig.ask(data, "ACL SETUSER default -cluster");
    rig.expect_prefix(late, "SENTINEL FAILOVER mymaster", "-NOPERM");
}

#[test]
fn revoking_the_inherited_password_closes_an_idle_subscriber() {
    let mut rig = Rig::cluster(whole_cluster(), &format!("{CONF}requirepass old\n"));
    let (data, subscriber) = (rig.client(), log_in(&mut rig, "old"));
    rig.ask(subscriber, "SUBSCRIBE +switch-master");
    rig.ask_all(data, &["AUTH old", "CONFIG SET requirepass new"]);
    rig.advance_ms(200);
    assert!(rig.closed.contains(&subscriber));
}
