//! The ACL users and the options in a backup.

use tempfile::TempDir;

use super::*;
use crate::harness::{Server, mode_of, path_of, words};

/// Sends the commands `configure` to a standalone server with one key, and backs it up as `login`.
fn back_up(login: &str, configure: &[&str]) -> TempDir {
    let source = Server::start(&["--repl-diskless-sync-delay", "0"]);
    let (mut client, dir) = (source.client(), tempfile::tempdir().unwrap());
    client.ok(&["SET", "b", "saved"]);
    for line in configure {
        client.ok(&words(line));
    }
    let url = format!("redis://{login}@127.0.0.1:{}", source.port);
    execute(&["backup", &url, path_of(&dir)]);
    dir
}

/// Asserts that `replica` can log in to `primary` again.
fn assert_replicates(primary: &Node, replica: &Node, auth: &[&str]) {
    let [mut primary, mut replica] = [primary.client(), replica.client()];
    primary.ok(auth);
    replica.ok(auth);
    primary.ask(&["CLIENT", "KILL", "TYPE", "replica"]);
    primary.ok(&["SET", "b", "later"]);
    replica.ok(&["READONLY"]);
    replica.wait_for_reply(&["GET", "b"], "later");
}

#[test]
fn backup_has_no_secret_option_and_only_private_files() {
    let configure = [
        "CONFIG SET primaryauth marked-1 tls-key-file-pass marked-2",
        "CONFIG SET cluster-auth-secret marked-3-0123456789abcdef0123456789abcdef",
        "CONFIG SET requirepass marked-4",
    ];
    let dir = back_up("marked-4", &configure);
    for entry in dir.path().read_dir().unwrap() {
        let path = entry.unwrap().path();
        let content = std::fs::read(&path).unwrap();
        assert!(
            !String::from_utf8_lossy(&content).contains("marked"),
            "{path:?}"
        );
        assert_eq!(mode_of(&path) & 0o077, 0, "{path:?}");
    }
}

#[test]
fn restore_applies_users_and_options_to_every_node_only_on_request() {
    let configure = [
        "ACL SETUSER app on >app-secret ~* +get",
        "CONFIG SET hz 20 replica-priority 7 requirepass db-secret",
    ];
    let dir = back_up("db-secret", &configure);
    for name in ["backup-users.acl", "backup-options.conf"] {
        assert_eq!(mode_of(&dir.path().join(name)) & 0o777, 0o600);
    }
    let mut nodes = Cluster::form(start(&shoal(), 2)).nodes;
    let member = nodes[0].address();
    let without_password = ["restore", path_of(&dir), &member, "--users", "--yes"];
    assert_fails(&without_password, "Set REDISCLI_AUTH");
    let restore = ["restore", path_of(&dir), &member, "--pass", "db-secret"];
    let output = execute(&restore);
    assert_contains!(output, "has ACL users that the target lacks: app");
    assert_contains!(output, "The target needs no password");
    assert_eq!(nodes[0].text(&["ACL", "USERS"]), "default");

    let settings = [
        &restore[..],
        &["--users", "--options", "--save", "--skip-data"],
    ]
    .concat();
    nodes[1].kill();
    assert_fails(&[&settings[..], &["--yes"]].concat(), "Nothing was changed");
    nodes[1].restart();
    let output = execute(&settings);
    assert!(!output.contains("-secret"), "{output}");
    // The same command still logs in, as it must after an interruption.
    assert!(!execute(&settings).contains("Set "));
    nodes[1].kill();
    nodes[1].restart();
    for node in &nodes {
        let mut client = node.client();
        assert_contains!(client.text(&["DBSIZE"]), "NOAUTH");
        client.ok(&["AUTH", "db-secret"]);
        assert_eq!(client.text(&["CONFIG", "GET", "hz"]), "hz 20");
        assert_contains!(client.text(&["CONFIG", "GET", "replica-priority"]), " 100");
        client.ok(&["AUTH", "app", "app-secret"]);
    }
    assert_replicates(&nodes[0], &nodes[1], &["AUTH", "db-secret"]);

    std::fs::write(
        dir.path().join("backup-users.acl"),
        "user evil on nopass +@all\n",
    )
    .unwrap();
    assert_fails(&settings, "the file is damaged");
}

#[test]
fn restore_that_disables_the_default_user_switches_the_replicas_first() {
    let configure = [
        "ACL SETUSER admin on >a ~* &* +@all",
        "ACL SETUSER copy on >c +psync +replconf +ping",
        "CONFIG SET masteruser copy masterauth c",
        "ACL SETUSER default off -@all",
    ];
    let dir = back_up("admin:a", &configure);
    let nodes = Cluster::form(start(&shoal(), 2)).nodes;
    let (dir, member) = (path_of(&dir), nodes[0].address());
    assert_fails(
        &["restore", dir, &member, "--users", "--yes"],
        "Set REDISCLI_AUTH",
    );
    execute(&["restore", dir, &member, "--users", "--save", "--pass", "a"]);
    assert_contains!(nodes[1].text(&["DBSIZE"]), "NOAUTH");
    assert_replicates(&nodes[0], &nodes[1], &["AUTH", "admin", "a"]);
}

#[test]
fn restore_does_not_apply_a_memory_limit_that_would_evict_keys() {
    let dir = back_up(
        "",
        &["CONFIG SET maxmemory 30mb maxmemory-policy allkeys-lru"],
    );
    let target = Server::start(&[]);
    let mut client = target.client();
    client.ask(&["SETRANGE", "large", "40000000", "x"]);
    let (dir, port) = (path_of(&dir), target.port.to_string());
    assert_fails(
        &["restore", dir, &port, "--options", "--keep", "--yes"],
        "maxmemory is not set",
    );
    assert_eq!(client.text(&["DBSIZE"]), "2");
}

#[test]
#[ignore = "slow"]
fn restore_names_the_hidden_options_of_the_backup_that_need_a_restart() {
    let hidden = ["cluster-databases 4", "lua-enable-insecure-api yes"];
    let source = Node::start(shoal(), &[&CONF[..], &hidden].concat());
    let (target, dir) = (Node::start(shoal(), &CONF), tempfile::tempdir().unwrap());
    for node in [&source, &target] {
        create(std::slice::from_ref(node));
    }
    let dir = path_of(&dir);
    execute(&["backup", &source.address(), dir]);
    assert_contains!(
        execute(&["restore", dir, &target.address(), "--options"]),
        "they need a restart: cluster-databases, lua-enable-insecure-api"
    );
}
