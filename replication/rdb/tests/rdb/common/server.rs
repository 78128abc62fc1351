//! A real redis-server for compatibility tests.

use std::process::Command;

use shoal_rdb::{Writer, WriterConfig};
use shoal_testkit::{Client, Server, text_of, tool};

/// Starts a server that loads `file`.
pub(crate) fn start(file: &[u8]) -> (Server, Client) {
    let mut command = Command::new(tool("redis-server"));
    command.args(["--save", "", "--enable-debug-command", "yes"]);
    command.args(["--sanitize-dump-payload", "yes"]);
    let mut server = Server::launch(command, &[("dump.rdb", file)]);
    server.wait_until_ready();
    let client = server.client();
    (server, client)
}

/// Like [`start`], with a file that has no keys.
pub(crate) fn start_empty() -> (Server, Client) {
    start(&Writer::new(WriterConfig::default()).finish())
}

/// Runs SAVE and returns the RDB file.
pub(crate) fn saved(server: &Server) -> Vec<u8> {
    server.client().ok(&["SAVE"]);
    std::fs::read(server.file("dump.rdb")).unwrap()
}

/// Runs RESTORE and returns its reply.
pub(crate) fn restore(client: &mut Client, key: &str, payload: &[u8]) -> String {
    text_of(&client.ask_bytes(&[b"RESTORE", key.as_bytes(), b"0", payload]))
}
