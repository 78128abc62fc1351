//! A real redis-server for compatibility tests. If none is installed, tests are skipped with a
//! message, or fail if `SHOAL_REQUIRE_REAL=1`.
#![allow(clippy::print_stderr)]

use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::{env, fs};

/// A server that listens on a Unix socket in a temporary directory. Both are removed on drop.
pub(crate) struct Server {
    child: Child,
    dir: PathBuf,
}

impl Server {
    /// Starts a server that loads `file`. Returns `None` if redis-server is not installed.
    pub(crate) fn start(name: &str, file: &[u8]) -> Option<Self> {
        let found = Command::new("redis-server")
            .arg("--version")
            .output()
            .is_ok_and(|out| out.status.success());
        if !found {
            assert!(
                env::var_os("SHOAL_REQUIRE_REAL").is_none(),
                "SHOAL_REQUIRE_REAL is set, but redis-server is not installed"
            );
            eprintln!("skipped: no redis-server");
            return None;
        }
        let dir = env::temp_dir().join(format!("shoal-rdb-{name}-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        fs::write(dir.join("dump.rdb"), file).unwrap();
        let child = Command::new("redis-server")
            .args([
                "--port",
                "0",
                "--unixsocket",
                "socket",
                "--save",
                "",
                "--enable-debug-command",
                "yes",
                "--sanitize-dump-payload",
                "yes",
                "--logfile",
                "log",
                "--dir",
            ])
            .arg(&dir)
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        let mut server = Self { child, dir };
        while server.cli(&["PING"], b"") != b"PONG\n" {
            let died = server.child.try_wait().unwrap();
            assert!(
                died.is_none(),
                "{}",
                fs::read_to_string(server.dir.join("log")).unwrap_or_default()
            );
        }
        Some(server)
    }

    /// Runs redis-cli and returns its output. A nonempty `last` is passed as the last argument.
    pub(crate) fn cli(&self, args: &[&str], last: &[u8]) -> Vec<u8> {
        let mut command = Command::new("redis-cli");
        command.arg("-s").arg(self.dir.join("socket"));
        if !last.is_empty() {
            command.arg("-x");
        }
        let command = command
            .args(args)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        let mut child = command.spawn().unwrap();
        child.stdin.take().unwrap().write_all(last).unwrap();
        child.wait_with_output().unwrap().stdout
    }

    pub(crate) fn text(&self, args: &[&str]) -> String {
        String::from_utf8(self.cli(args, b""))
            .unwrap()
            .trim_end()
            .to_owned()
    }

    /// Runs SAVE and returns the RDB file.
    pub(crate) fn saved(&self) -> Vec<u8> {
        assert_eq!(self.text(&["SAVE"]), "OK");
        fs::read(self.dir.join("dump.rdb")).unwrap()
    }

    pub(crate) fn dump(&self, key: &str) -> Vec<u8> {
        let mut payload = self.cli(&["DUMP", key], b"");
        assert_eq!(
            payload.pop(),
            Some(b'\n'),
            "redis-cli output must end with a newline"
        );
        payload
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = fs::remove_dir_all(&self.dir);
    }
}
