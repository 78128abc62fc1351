//! The audit log.

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};
use shoal_observer::Info;

use crate::harness::cluster::wait_long;
use crate::harness::{
    Client, Process, Server, expect_failure, expect_success, free_port, json_lines, mode_of,
    request, run_shoal, shoal_command, words,
};
use crate::managed::{founded, serving_node};
use crate::proxy::{Place, Proxied, ProxyProcess};

const FILE: &str = "audit.log";

/// Returns a client and its address.
fn connect(port: u16) -> (Client, String) {
    let stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    let address = stream.local_addr().unwrap().to_string();
    (Client::over(stream).long_timeout(), address)
}

/// Returns the complete lines of a log.
fn lines(path: &Path) -> Vec<Value> {
    let text = fs::read_to_string(path).unwrap_or_default();
    json_lines(text.rsplit_once('\n').unwrap_or_default().0)
}

/// Returns the event, user, command, result, names and origin of a line.
fn describe(line: &Value) -> String {
    let fields = ["event", "user", "command", "result", "names", "origin"].iter();
    let texts = fields.filter_map(|it| line.get(it)).map(Value::to_string);
    Vec::from_iter(texts).join(" ").replace('"', "")
}

/// Waits until the lines of `client` are `expected`.
#[track_caller]
fn expect_lines(path: &Path, client: &str, expected: &[&str]) {
    let found = wait_long("the lines of a client", || {
        let own = lines(path).into_iter().filter(|it| it["client"] == client);
        let own = Vec::from_iter(own.map(|it| describe(&it)));
        (own.len() >= expected.len()).then_some(own)
    });
    assert_eq!(found, expected);
    assert!(!fs::read_to_string(path).unwrap().contains("SECRET"));
}

#[test]
fn logins_denials_and_selected_commands_are_recorded_without_secrets_or_values() {
    let rules = "+@admin +@dangerous user:app +@write";
    let mut server = Server::start(&["--audit-log", FILE, "--audit-commands", rules]);
    let (mut client, address) = connect(server.port);
    for request in [
        "SET key SECRET",
        "ACL SETUSER app on >SECRET ~app:* +@all",
        "CONFIG SET masterauth SECRET",
        "CONFIG SET SECRET masterauth",
        "EVAL redis.call('flushall') 0",
        "SAVE",
        "AUTH SECRET app",
        "AUTH app WRONG-SECRET",
        "HELLO 2 AUTH app SECRET",
        "GET app:1",
        "MULTI",
        "SET app:1 SECRET",
        "INCR app:1",
        "EXEC",
        "GET \"\nkey",
    ] {
        client.ask(&words(request));
    }
    client.send(&request(&["SHUTDOWN", "NOSAVE"]));
    server.wait_for_exit();
    let expected = [
        "command default acl|setuser ok [app]",
        "command default config|set ok [masterauth]",
        "command default config|set ERR",
        "command default flushall ok script",
        "command default save ok",
        "login-failed null auth WRONGPASS",
        "login-failed app auth WRONGPASS",
        "login app auth ok",
        "command app set ok [app:1]",
        "command app incr ERR [app:1]",
        "denied app get NOPERM [\\\\nkey]",
        "command app shutdown started",
    ];
    expect_lines(&server.file(FILE), &address, &expected);
    let line = &lines(&server.file(FILE))[0];
    assert!(
        line["node"]
            .as_str()
            .unwrap()
            .ends_with(&format!(":{}", server.port))
    );
    assert!(line["time"].as_u64().unwrap() > 1_700_000_000_000);
}

#[test]
fn neither_a_replica_nor_a_script_can_hide_a_command() {
    let rules = "+@admin +function +eval";
    let server = Server::start(&["--audit-log", FILE, "--audit-commands", rules]);
    // On a busy machine, any script can outlast its first time slice. It is then recorded as started.
    let (mut client, address) = wait_long("a script that ends at once", || {
        let (mut client, address) = connect(server.port);
        client.ask(&["EVAL", "return redis.error_reply('NOPERM made up')", "0"]);
        let is_own = |line: &Value| line["client"] == address;
        let line = wait_long("its line", || {
            lines(&server.file(FILE)).into_iter().find(is_own)
        });
        (line["result"] != "started").then_some((client, address))
    });
    client.ok(&["FUNCTION", "FLUSH"]);
    let sent = ["PSYNC ? -1", "REPLCONF ACK 0", "CLUSTER LOCK RELEASE"];
    client.send(&sent.map(|it| request(&words(it))).concat());
    let expected = [
        "command default eval NOPERM",
        "command default function|flush ok",
        "command default psync ok",
        "command default cluster|lock ERR",
    ];
    expect_lines(&server.file(FILE), &address, &expected);
}

#[test]
fn requests_that_suspend_an_option_are_recorded_and_denied_like_config_set() {
    let options = "--audit-log audit.log --audit-commands +config|set --standby yes";
    let server = Server::start(&words(options));
    server.ok(&words("ACL SETUSER app on >SECRET +client +bgsave"));
    let (mut client, address) = connect(server.port);
    for request in [
        "CLIENT IMPORT-SOURCE ON",
        "CLIENT IMPORT-SOURCE OFF",
        "BGSAVE RESUME",
        "AUTH app SECRET",
        "CLIENT IMPORT-SOURCE ON",
        "BGSAVE CANCEL",
        "BGSAVE PAUSE",
    ] {
        client.ask(&words(request));
    }
    let expected = [
        "command default client|import-source ok [ON]",
        "command default bgsave ok [RESUME]",
        "login app auth ok",
        "denied app client|import-source NOPERM",
        "denied app bgsave NOPERM",
    ];
    expect_lines(&server.file(FILE), &address, &expected);
}

#[test]
fn lines_of_a_node_a_script_and_the_proxy_have_the_database() {
    let port = free_port();
    let options = format!("--audit-log {FILE} --cluster-databases 3 --proxy-port {port}");
    let server = Server::start_node(&words(&options));
    server.ok(&words("CLUSTER ADDSLOTSRANGE 0 16383"));
    // A proxy closes its clients if the cluster stays down for two node timeouts.
    server.client().wait_for_reply(&["EXISTS", "a"], "0");
    let (mut client, _) = connect(port);
    client.wait_for_reply(&["EXISTS", "a"], "0");
    client.ok(&["SELECT", "1"]);
    client.ok(&["FLUSHDB"]);
    server.ok(&[
        "EVAL",
        "redis.call('select', 2) return redis.call('flushdb')",
        "0",
    ]);
    let mut found = wait_long("three lines", || {
        let all = lines(&server.file(FILE))
            .into_iter()
            .filter(|it| it["command"] == "flushdb");
        let found = Vec::from_iter(all.map(|it| format!("{} {}", it["db"], it["origin"])));
        (found.len() >= 3).then_some(found)
    });
    found.sort();
    assert_eq!(found, [r#"1 "proxy""#, "1 null", r#"2 "script""#]);
}

#[test]
fn sentinel_port_records_its_privileged_commands() {
    let port = free_port();
    let server = Server::start_node(&["--audit-log", FILE, "--sentinel-port", &port.to_string()]);
    let (mut client, address) = connect(port);
    for request in [
        "PING",
        "ACL SETUSER watcher on >SECRET",
        "CLIENT KILL ID x",
        "AUTH watcher SECRET",
        "PING",
    ] {
        client.ask(&words(request));
    }
    let expected = [
        "command default acl|setuser ok [watcher] sentinel-port",
        "command default client|kill ERR sentinel-port",
        "login watcher auth ok sentinel-port",
        "denied watcher ping NOPERM sentinel-port",
    ];
    expect_lines(&server.file(FILE), &address, &expected);
}

#[test]
fn password_in_place_of_a_shared_user_is_omitted() {
    let nodes = founded(3, &["audit-log audit.log"]);
    let (mut client, address) = connect(nodes[0].port);
    client.ok(&words("ACL SETUSER >SECRET"));
    let edit = "command default acl|setuser ok";
    expect_lines(&nodes[0].file(FILE), &address, &[edit]);
}

#[test]
fn credentials_after_the_keys_of_migrate_are_omitted() {
    let server = Server::start(&["--audit-log", FILE]);
    let (mut client, address) = connect(server.port);
    let migrate = ["MIGRATE", "127.0.0.1", &server.port.to_string(), ""];
    client.ask(&[&migrate[..], &words("0 1 KEYS none AUTH SECRET")].concat());
    let expected = ["command default migrate ok [none]"];
    expect_lines(&server.file(FILE), &address, &expected);
}

#[test]
fn node_login_with_a_wrong_secret_is_a_failed_login() {
    let node = serving_node(&["audit-log audit.log"]);
    let (mut client, address) = connect(node.port);
    client.ask(&words("CLUSTER IDENTIFY orders 127.0.0.1 1 SECRET"));
    let expected = ["login-failed shoal-node auth WRONGPASS"];
    expect_lines(&node.file(FILE), &address, &expected);
}

#[test]
fn log_is_private_and_follows_a_rotation() {
    let server = Server::start(&["--audit-log", FILE]);
    let (path, (mut client, address)) = (server.file(FILE), connect(server.port));
    for creates_file in [false, true, false] {
        client.ok(&["FLUSHALL"]);
        expect_lines(&path, &address, &["command default flushall ok"]);
        assert_eq!(mode_of(&path) & 0o777, 0o600);
        fs::rename(&path, server.file("audit.log.1")).unwrap();
        if creates_file {
            fs::write(&path, "").unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).unwrap();
        }
    }
}

#[test]
fn standard_output_can_be_the_log() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let path = dir.path().join("stdout");
    let args = format!("--port {port} --audit-log stdout --logfile log.txt");
    let mut command = shoal_command(&words(&args));
    let output = fs::File::create(&path).unwrap();
    let _process = Process::spawn(command.current_dir(&dir).stdout(output));
    wait_long("the server", || Client::try_connect(port));
    let (mut client, address) = connect(port);
    client.wait_for_reply(&["DBSIZE"], "0");
    client.ok(&["FLUSHDB"]);
    expect_lines(&path, &address, &["command default flushdb ok"]);
}

#[test]
fn invalid_options_stop_the_start_and_neither_can_be_changed_later() {
    let start = |args: &str| run_shoal(&words(&format!("--port 0 --unixsocket /none/s {args}")));
    expect_failure(
        start("--audit-log /none/audit.log"),
        "Can't open the audit log",
    );
    let dir = tempfile::tempdir().unwrap();
    let args = format!(
        "--port {} --dir {} --audit-log {FILE} --audit-commands @admin",
        free_port(),
        dir.path().display()
    );
    expect_failure(run_shoal(&words(&args)), "Invalid audit-commands: '@admin'");
    let server = Server::start(&["--audit-log", FILE]);
    for option in ["audit-log", "audit-commands"] {
        assert_contains!(server.text(&["CONFIG", "SET", option, ""]), "immutable");
    }
}

#[test]
fn stalled_log_blocks_nothing_and_every_line_is_written_or_counted() {
    const COMMANDS: u64 = 100_000;
    let dir = tempfile::tempdir().unwrap();
    let pipe = dir.path().join("pipe");
    assert!(
        Command::new("mkfifo")
            .arg(&pipe)
            .status()
            .unwrap()
            .success()
    );
    // A reader that also writes keeps the pipe open between two batches.
    let reader = fs::File::options()
        .read(true)
        .write(true)
        .open(&pipe)
        .unwrap();
    let pipe = pipe.to_str().unwrap();
    let server = Server::start(&["--audit-log", pipe, "--audit-commands", "+@write"]);
    let mut client = server.client();
    for _ in 0..COMMANDS / 1000 {
        client.send(&request(&["SET", "key", "value"]).repeat(1000));
        (0..1000).for_each(|_| drop(client.receive()));
    }
    server.wait_for_log("The audit log has lost");
    let (mut written, mut lost) = (0, 0);
    let mut lines = BufReader::new(reader).lines();
    while written + lost < COMMANDS {
        let line: Value = lines.next().unwrap().unwrap().parse().unwrap();
        match line["count"].as_u64() {
            Some(count) => lost += count,
            None => written += 1,
        }
    }
    assert!(lost > 0 && written + lost == COMMANDS);
    client.wait_for_text(&["INFO", "stats"], &format!("audit_lines_lost:{lost}\r\n"));
}

#[test]
fn full_disk_loses_lines_and_says_so() {
    let server = Server::start(&["--audit-log", "/dev/full", "--audit-commands", "+flushall"]);
    server.ok(&["FLUSHALL"]);
    server.wait_for_log("The audit log has lost 1 lines so far: No space left on device");
    server.wait_for_text(&["INFO", "stats"], "audit_lines_lost:1\r\n");
}

#[test]
fn proxy_records_the_address_of_its_client() {
    let proxied = Proxied::start(Place::Node, &["audit-log audit.log"]);
    let nodes = &proxied.cluster.nodes;
    for node in nodes {
        node.ok(&words("ACL SETUSER app on >SECRET ~{a}* +@all -flushdb"));
    }
    let dir = tempfile::tempdir().unwrap();
    let own_log = dir.path().join(FILE);
    let process = ProxyProcess::start(
        &nodes[0].address(),
        &[
            "--audit-log",
            own_log.to_str().unwrap(),
            crate::proxy::SPLIT_ARG,
        ],
    );
    for (port, path) in [(proxied.port, nodes[5].file(FILE)), (process.port, own_log)] {
        let (mut client, address) = connect(port);
        client.wait_for_reply(&["EXISTS", "a", "b", "c"], "0");
        for request in [
            "AUTH SECRET app",
            "AUTH app SECRET",
            "AUTH app WRONG",
            "FLUSHALL",
            "FLUSHDB",
        ] {
            client.ask(&words(request));
        }
        let pipeline = ["GET {a}1", "GET b", "SORT {a}1", "RESTORE {a}1 0 SECRET"];
        client.send(&pipeline.map(|it| request(&words(it))).concat());
        pipeline.iter().for_each(|_| drop(client.receive()));
        for request in ["MULTI", "GET b", "EXEC"] {
            client.ask(&words(request));
        }
        let expected = [
            "login-failed null auth WRONGPASS proxy",
            "login app auth ok proxy",
            "login-failed app auth WRONGPASS proxy",
            "command app flushall ok proxy",
            "denied app flushdb NOPERM proxy",
            "command app sort ok [{a}1] proxy",
            "command app restore ERR [{a}1] proxy",
            "denied app get NOPERM [b] proxy",
            "denied app exec NOPERM proxy",
        ];
        expect_lines(&path, &address, &expected);
    }
}

#[test]
fn proxy_records_the_denials_of_split_and_abandoned_commands() {
    let options = [
        "audit-log audit.log",
        "proxy-transactions split",
        "proxy-order slot",
    ];
    let proxied = Proxied::start(Place::Node, &options);
    let nodes = &proxied.cluster.nodes;
    for node in nodes {
        node.ok(&words("ACL SETUSER app on >SECRET ~a ~{b}done +@all"));
    }
    let [(mut client, address), (mut other, _)] = [proxied.port; 2].map(connect);
    for client in [&mut client, &mut other] {
        client.ok(&words("AUTH app SECRET"));
    }
    for request in ["MSET a 1 b 1", "MULTI", "SET a 1", "SET b 1", "EXEC"] {
        client.ask(&words(request));
    }
    let owner = nodes.iter().find(|it| it.text(&["GET", "a"]) == "1");
    owner.unwrap().ok(&words("CLIENT PAUSE 600000 WRITE"));
    let pipeline = ["SET a 2", "SORT b", "SET {b}done 1"];
    client.send(&pipeline.map(|it| request(&words(it))).concat());
    // Both clients share a link, so the proxy has received the denial before this reply.
    other.wait_for_reply(&["GET", "{b}done"], "1");
    other.ok(&["CLIENT", "KILL", &address]);
    let expected = [
        "login app auth ok proxy",
        "denied app mset NOPERM proxy",
        "denied app exec NOPERM proxy",
        "denied app sort NOPERM [b] proxy",
    ];
    expect_lines(&nodes[5].file(FILE), &address, &expected);
}

#[test]
#[ignore = "slow"]
fn edit_that_waits_in_the_proxy_in_vain_is_an_error_and_causes_few_queries() {
    let nodes = [(); 2].map(|()| serving_node(&[]));
    let create = format!(
        "create {} {} --replicas 0",
        nodes[0].address(),
        nodes[1].address()
    );
    expect_success(run_shoal(&words(&create)));
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(FILE);
    let proxy = ProxyProcess::start(
        &nodes[0].address(),
        &["--audit-log", path.to_str().unwrap()],
    );
    let (mut client, address) = connect(proxy.port);
    client.wait_for_reply(&["DBSIZE"], "0");
    assert_contains!(client.text(&["FUNCTION", "FLUSH"]), "nothing was changed");
    expect_lines(
        &path,
        &address,
        &["command default function|flush ERR proxy"],
    );
    for node in &nodes {
        let stats = node.info_field(&["INFO", "commandstats"], "cmdstat_cluster|shards");
        let calls = stats.and_then(|it| Info::subfield(&it, "calls")?.parse().ok());
        assert!(calls < Some(1000), "{calls:?}");
    }
}

#[test]
fn autopilot_and_shared_settings_name_their_origin_and_polls_are_omitted() {
    let nodes = founded(4, &["audit-log audit.log", "cluster-autopilot yes"]);
    let (mut client, address) = connect(nodes[0].port);
    client.ok(&words("ACL SETUSER app on >SECRET"));
    let edit = "command default acl|setuser ok [app]";
    expect_lines(&nodes[0].file(FILE), &address, &[edit]);
    let mut all = Vec::new();
    for node in &nodes {
        let applied = "settings null null ok [user app] shared settings, version 2";
        all.extend(wait_long("the edit in each log", || {
            let lines = lines(&node.file(FILE));
            lines
                .iter()
                .any(|it| describe(it) == applied)
                .then_some(lines)
        }));
    }
    all.retain(|it| it["user"] == "shoal-node" && it["event"] == "command");
    let is_action = |it: &Value| it["command"] == "cluster|replicate";
    let action = all.iter().find(|it| is_action(it)).unwrap();
    assert_eq!(action["origin"], json!("autopilot"));
    let polls = [
        "info",
        "config|get",
        "cluster|manager",
        "cluster|getslotmigrations",
    ];
    assert!(
        all.iter()
            .all(|it| polls.iter().all(|poll| it["command"] != *poll))
    );
}

#[test]
#[ignore = "slow"]
fn warning_names_the_write_error_even_after_a_later_write_has_succeeded() {
    let server = Server::start(&["--audit-log", FILE, "--audit-commands", "+set"]);
    let path = server.file(FILE);
    fs::remove_file(&path).unwrap();
    fs::create_dir(&path).unwrap();
    server.ok(&["SET", "a", "1"]);
    server.wait_for_log("lost 1 lines");
    server.ok(&["SET", "a", "2"]);
    server.wait_for_text(&["INFO"], "audit_lines_lost:2");
    fs::remove_dir(&path).unwrap();
    wait_long("the next warning", || server.log().contains("lost 2 lines"));
    assert!(!server.log().contains("too slowly"));
}
