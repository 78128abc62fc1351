//! `DEBUG RESTART` and `DEBUG CRASH-AND-RECOVER`: the same process begins anew.

use std::fs::hard_link;

use shoal_observer::Info;

use crate::harness::{Client, Server, shoal, wait_for};

const DEBUG: [&str; 2] = ["--enable-debug-command", "yes"];

/// Sends the command, which has no reply, and waits for another life of the same process.
fn begin_anew(server: &Server, words: &[&str]) -> Client {
    let mut client = server.client();
    let before = client.info("run_id");
    client.send(format!("{}\r\n", words.join(" ")).as_bytes());
    assert!(client.try_receive().is_none(), "the connection ends");
    wait_for("the process to begin anew", || {
        let mut client = Client::try_connect(server.port)?;
        // The process may still be ending, and its connections with it.
        client.try_send(b"INFO server\r\n").then_some(())?;
        let info = Info::from(&client.try_receive()?);
        assert_eq!(info.number("process_id"), Some(server.pid()));
        (info.get("run_id")? != before).then_some(client)
    })
}

#[test]
fn a_server_starts_again_with_its_command_line() {
    let server = Server::start(&[&DEBUG[..], &["--maxclients", "77"]].concat());
    for words in [
        &["DEBUG", "RESTART"][..],
        &["DEBUG", "CRASH-AND-RECOVER", "10"],
    ] {
        let mut client = begin_anew(&server, words);
        let option = client.text(&["CONFIG", "GET", "maxclients"]);
        assert_eq!(option, "maxclients 77");
    }
    assert!(server.log().contains("bye bye"));
}

#[test]
fn a_binary_that_was_replaced_or_removed_starts_again() {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let [binary, upgrade] = ["server", "upgrade"].map(|name| directory.path().join(name));
    hard_link(shoal(), &binary).unwrap();
    hard_link(shoal(), &upgrade).unwrap();
    let server = Server::start_program(&binary, &DEBUG);
    std::fs::rename(upgrade, &binary).unwrap();
    let mut client = begin_anew(&server, &["DEBUG", "RESTART"]);
    let executable = format!("executable:{}\r\n", binary.display());
    assert!(client.text(&["INFO", "server"]).contains(&executable));
    std::fs::remove_file(binary).unwrap();
    begin_anew(&server, &["DEBUG", "RESTART"]);
}

#[test]
fn a_node_of_a_cluster_keeps_its_name() {
    let server = Server::start_node(&DEBUG);
    let id = server.client().text(&["CLUSTER", "MYID"]);
    for words in [&["DEBUG", "RESTART"][..], &["DEBUG", "CRASH-AND-RECOVER"]] {
        let mut client = begin_anew(&server, words);
        assert_eq!(client.text(&["CLUSTER", "MYID"]), id);
    }
}

#[test]
fn wrong_pauses_are_refused() {
    let server = Server::start(&DEBUG);
    let mut client = server.client();
    for name in ["RESTART", "CRASH-AND-RECOVER"] {
        let answer = client.text(&["DEBUG", name, "soon"]);
        assert_eq!(answer, "-ERR value is not an integer or out of range");
    }
}
