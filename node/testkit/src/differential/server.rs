//! Starts and drives the server process that the tests compare against.

use std::io::Write;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;

use shoal_resp::Frame;

use super::family::{LISTPACK_ENTRIES, LISTPACK_VALUE};
use crate::{Connection, Server, find_program, output_text, request, run, tool};

/// Returns the name or path of the default server executable.
fn program() -> String {
    std::env::var("SHOAL_REDIS_SERVER").unwrap_or_else(|_| "redis-server".to_owned())
}

/// Returns whether the default server reports version 7.0.
pub fn is_of_7_0() -> bool {
    let about = |path: PathBuf| output_text(&run(&path, &["--version"]));
    find_program(&program()).is_some_and(|path| about(path).contains("v=7.0."))
}

/// A Redis or Valkey server, and a connection to it over a Unix socket, which is faster than TCP.
#[derive(Debug)]
pub struct Redis {
    /// The process and its files.
    pub server: Server,
    connection: Connection<UnixStream>,
}

impl Redis {
    /// Starts the default server with low encoding limits and `options`.
    pub fn start(options: &[(&str, &str)]) -> Self {
        Self::start_program(&tool(&program()), is_of_7_0(), options)
    }

    /// Like `start`, but runs `program`. `of_7_0` omits the options that Redis 7.0 lacks.
    pub fn start_program(program: &Path, of_7_0: bool, options: &[(&str, &str)]) -> Self {
        let (entries, value) = (LISTPACK_ENTRIES.to_string(), LISTPACK_VALUE.to_string());
        let mut command = Command::new(program);
        command.args(["--save", "", "--appendonly", "no", "--unixsocket", "socket"]);
        command.args(["--enable-debug-command", "yes"]);
        command.args(["--set-max-intset-entries", &entries]);
        for kind in ["hash", "zset"].iter().chain((!of_7_0).then_some(&"set")) {
            command.args([&format!("--{kind}-max-listpack-entries"), &entries]);
            command.args([&format!("--{kind}-max-listpack-value"), &value]);
        }
        for (name, value) in options {
            command.arg(format!("--{name}")).arg(value);
        }
        let mut server = Server::launch(command, &[]);
        server.wait_until_ready();
        let connection = connect(&server);
        Self { server, connection }
    }

    /// Opens another connection to the server.
    pub fn connect(&self) -> Connection<UnixStream> {
        connect(&self.server)
    }

    /// Pipelines `commands`, waits for `replies` replies, and returns the errors among them.
    pub fn feed(&mut self, commands: &[u8], replies: usize) -> Vec<Frame> {
        let mut stream = self.connection.stream().try_clone().unwrap();
        std::thread::scope(|scope| {
            scope.spawn(move || stream.write_all(commands).unwrap());
            let replies = (0..replies).map(|_| self.connection.receive().unwrap());
            replies.filter(|reply| reply.as_error().is_some()).collect()
        })
    }

    /// Sends a command and returns the bytes of its reply.
    pub fn call(&mut self, args: &[&[u8]]) -> Vec<u8> {
        self.connection.send(&request(args)).unwrap();
        let (_, reply) = self.connection.receive_with_bytes().unwrap();
        let has_more = self.connection.has_input();
        assert!(!has_more, "two replies: {}", reply.escape_ascii());
        reply
    }
}

fn connect(server: &Server) -> Connection<UnixStream> {
    Connection::over(UnixStream::connect(server.file("socket")).unwrap())
}
