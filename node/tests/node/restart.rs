//! `DEBUG RESTART` and `DEBUG CRASH-AND-RECOVER`, which re-execute the server in the same process.

use std::fs::hard_link;

use shoal_observer::Info;

use crate::harness::{Client, Server, shoal, wait_for};

const DEBUG: [&str; 2] = ["--enable-debug-command", "yes"];

/// Sends a restart command, which has no reply, and waits for a new run ID with the same PID.
fn restart(server: &Server, args: &[&str]) -> Client {
    let mut client = server.client();
    let before = client.info("run_id");
    client.send(format!("{}\r\n", args.join(" ")).as_bytes());
    assert!(
        client.try_receive().is_none(),
        "the connection should close"
    );
    wait_for("the process to restart", || {
        let mut client = Client::try_connect(server.port)?;
        // The old instance may still accept the connection and then close it.
        client.try_send(b"INFO server\r\n").then_some(())?;
        let info = Info::from(&client.try_receive()?);
        assert_eq!(info.number("process_id"), Some(server.pid()));
        (info.get("run_id")? != before).then_some(client)
    })
}

#[test]
fn restart_keeps_command_line_options() {
    let server = Server::start(&[&DEBUG[..], &["--maxclients", "77"]].concat());
    for args in [
        &["DEBUG", "RESTART"][..],
        &["DEBUG", "CRASH-AND-RECOVER", "10"],
    ] {
        let mut client = restart(&server, args);
        let option = client.text(&["CONFIG", "GET", "maxclients"]);
        assert_eq!(option, "maxclients 77");
    }
    assert!(server.log().contains("bye bye"));
}

#[test]
fn restart_works_after_binary_is_replaced_or_removed() {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let [binary, upgrade] = ["server", "upgrade"].map(|name| directory.path().join(name));
    hard_link(shoal(), &binary).unwrap();
    hard_link(shoal(), &upgrade).unwrap();
    let server = Server::start_program(&binary, &DEBUG);
    std::fs::rename(upgrade, &binary).unwrap();
    let mut client = restart(&server, &["DEBUG", "RESTART"]);
    let executable = format!("executable:{}\r\n", binary.display());
    assert!(client.text(&["INFO", "server"]).contains(&executable));
    std::fs::remove_file(binary).unwrap();
    restart(&server, &["DEBUG", "RESTART"]);
}

#[test]
fn restart_keeps_cluster_node_id() {
    let server = Server::start_node(&DEBUG);
    let id = server.client().text(&["CLUSTER", "MYID"]);
    for args in [&["DEBUG", "RESTART"][..], &["DEBUG", "CRASH-AND-RECOVER"]] {
        let mut client = restart(&server, args);
        assert_eq!(client.text(&["CLUSTER", "MYID"]), id);
    }
}

#[test]
fn restart_rejects_non_integer_delay() {
    let server = Server::start(&DEBUG);
    let mut client = server.client();
    for name in ["RESTART", "CRASH-AND-RECOVER"] {
        let answer = client.text(&["DEBUG", name, "soon"]);
        assert_eq!(answer, "-ERR value is not an integer or out of range");
    }
}
