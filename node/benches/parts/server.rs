//! The lifecycle and resource usage of a server under test.

use std::error::Error;
use std::io;
use std::process::Command;
use std::time::Duration;

use shoal_resp::Frame;
use shoal_testkit::{Connection, poll_until};

use super::program::Program;
use super::{cpu_time, process};

const TIMEOUT: Duration = Duration::from_secs(120);

/// A running server; killed and cleaned up when dropped.
pub(crate) struct Server {
    program: Program,
    server: shoal_testkit::Server,
}

impl Drop for Server {
    fn drop(&mut self) {
        super::save_profile(&mut self.server);
    }
}

impl Server {
    /// Starts a single-node cluster without persistence, and waits until it serves all slots.
    pub(crate) fn start(program: Program, options: &[&str]) -> Result<Self, Box<dyn Error>> {
        let options = [&["--cluster-enabled", "yes", "--save", ""], options].concat();
        let server = Self::start_alone(program, &options);
        server.wait_until("PONG", |admin| reply_contains(admin, &["PING"], "PONG"))?;
        server
            .connect()?
            .ask(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"])?;
        server.wait_until("cluster_state:ok", |admin| {
            reply_contains(admin, &["CLUSTER", "INFO"], "cluster_state:ok")
        })?;
        Ok(server)
    }

    /// Starts a standalone server without persistence, and waits until it answers.
    pub(crate) fn start_standalone(
        program: Program,
        options: &[&str],
    ) -> Result<Self, Box<dyn Error>> {
        let server = Self::start_alone(program, &[&["--save", ""], options].concat());
        server.wait_for_keys(0)?;
        Ok(server)
    }

    /// Starts the program with `options`, without waiting for it to be ready.
    pub(crate) fn start_alone(program: Program, options: &[&str]) -> Self {
        Self::start_with(program, options, &[])
    }

    /// Like [`Self::start_alone`], on a port that other servers must know in advance.
    pub(crate) fn start_on(program: Program, port: u16, options: &[&str]) -> Self {
        Self::start_command(program, program.command(), port, options)
    }

    /// Like [`Self::start_on`], with another `command` that runs the program.
    pub(crate) fn start_command(
        program: Program,
        mut command: Command,
        port: u16,
        options: &[&str],
    ) -> Self {
        let home = tempfile::tempdir();
        command.args(options).args(["--port", &port.to_string()]);
        command.args(["--logfile", "log.txt", "--bind", "127.0.0.1"]);
        let server = shoal_testkit::Server::spawn(command, port, home.expect("a directory"));
        Self { program, server }
    }

    /// Starts three Sentinels for the primary on `port`, and waits until they know each other and two
    /// replicas. They suspect a server after `timeout` milliseconds.
    pub(crate) fn start_sentinels(
        program: Program,
        port: u16,
        timeout: &str,
    ) -> Result<Vec<Self>, Box<dyn Error>> {
        // After a split vote, Sentinel waits for twice `failover-timeout`, by default six minutes.
        let conf = format!(
            "sentinel monitor mymaster 127.0.0.1 {port} 2\n\
             sentinel down-after-milliseconds mymaster {timeout}\n\
             sentinel failover-timeout mymaster 5000\n"
        );
        let files = [("sentinel.conf", conf.as_bytes())];
        let start = |_| Self::start_with(program, &["sentinel.conf", "--sentinel"], &files);
        let sentinels = Vec::from_iter((0..3).map(start));
        for sentinel in &sentinels {
            sentinel.wait_until("the replicas and the other Sentinels", |admin| {
                let master = admin.info("sentinel", "master0")?;
                Ok(master.ends_with("slaves=2,sentinels=3"))
            })?;
        }
        Ok(sentinels)
    }

    fn start_with(program: Program, args: &[&str], files: &[(&str, &[u8])]) -> Self {
        let mut command = program.command();
        command.args(args);
        let server = shoal_testkit::Server::launch(command, files);
        Self { program, server }
    }

    /// Sends `SHUTDOWN` with the arguments `how`, and waits for the exit. Keeps the data files.
    pub(crate) fn shut_down(&mut self, how: &[&str]) -> Result<(), Box<dyn Error>> {
        let args: Vec<&str> = ["SHUTDOWN"].iter().chain(how).copied().collect();
        // The server closes the connection instead of replying.
        let _ = self.connect()?.ask(&args);
        self.server.process.wait()?;
        Ok(())
    }

    pub(crate) fn kill(&mut self) {
        self.server.kill();
    }

    pub(crate) fn node_id(&self) -> Result<String, Box<dyn Error>> {
        match self.connect()?.ask(&["CLUSTER", "MYID"])? {
            Frame::Bulk(id) => Ok(String::from_utf8_lossy(&id).into_owned()),
            other => Err(format!("CLUSTER MYID: {other:?}").into()),
        }
    }

    /// Restarts the server with its existing data files, without waiting for it to be ready.
    pub(crate) fn restart(&mut self) {
        self.server.restart_without_waiting();
    }

    pub(crate) const fn port(&self) -> u16 {
        self.server.port
    }

    pub(crate) fn pid(&self) -> u32 {
        self.server.pid()
    }

    pub(crate) fn connect(&self) -> io::Result<Connection> {
        Connection::open(self.port())
    }

    /// Returns the total CPU time of all threads, in nanoseconds.
    pub(crate) fn cpu_nanos(&self) -> io::Result<u64> {
        cpu_time::nanos(self.pid())
    }

    /// Returns the CPU time of the process and its reaped children, in seconds.
    pub(crate) fn cpu_seconds(&self) -> io::Result<f64> {
        process::cpu_seconds_of_family(self.pid())
    }

    /// Returns the resident set size (RSS), in bytes.
    pub(crate) fn resident_bytes(&self) -> io::Result<u64> {
        process::resident_bytes(self.pid())
    }

    /// Returns the peak RSS, in bytes.
    pub(crate) fn peak_bytes(&self) -> io::Result<u64> {
        process::peak_bytes(self.pid())
    }

    /// Returns the memory of the process and its children in bytes, counting shared pages once.
    pub(crate) fn family_bytes(&self) -> io::Result<u64> {
        process::family_bytes(self.pid())
    }

    pub(crate) fn wait_for_keys(&self, keys: u32) -> Result<(), Box<dyn Error>> {
        self.wait_until("all keys", |admin| {
            Ok(admin.ask(&["DBSIZE"])? == Frame::Integer(keys.into()))
        })
    }

    /// Polls `condition` until it holds, reconnecting after errors. Fails after [`TIMEOUT`].
    pub(crate) fn wait_until(
        &self,
        what: &str,
        mut condition: impl FnMut(&mut Connection) -> io::Result<bool>,
    ) -> Result<(), Box<dyn Error>> {
        const INTERVAL: Duration = Duration::from_millis(1);
        let mut admin = None;
        let held = poll_until(TIMEOUT, INTERVAL, || {
            let mut connection = admin.take().or_else(|| self.connect().ok())?;
            let holds = condition(&mut connection).ok()?;
            admin = Some(connection);
            holds.then_some(())
        });
        let (program, port) = (self.program, self.port());
        held.ok_or_else(|| {
            format!("{program:?} on port {port}: timed out waiting for {what}").into()
        })
    }
}

/// Sends a command, and returns whether its reply contains `wanted`.
fn reply_contains(admin: &mut Connection, args: &[&str], wanted: &str) -> io::Result<bool> {
    Ok(format!("{:?}", admin.ask(args)?).contains(wanted))
}
