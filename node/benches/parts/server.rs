//! The lifecycle and resource usage of a server under test.

use std::error::Error;
use std::fs;
use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use shoal_resp::Frame;

use super::connection::Connection;
use super::process;
use super::program::Program;

const TIMEOUT: Duration = Duration::from_secs(120);
/// The name of the optional configuration file in a server's directory.
const CONF_FILE: &str = "server.conf";

/// A running server; killed and cleaned up when dropped.
pub(crate) struct Server {
    program: Program,
    options: Vec<String>,
    child: Child,
    port: u16,
    dir: PathBuf,
}

impl Server {
    /// Starts a single-node cluster without persistence, and waits until it serves all slots.
    pub(crate) fn start(program: Program, options: &[&str]) -> Result<Self, Box<dyn Error>> {
        let options = [&["--cluster-enabled", "yes", "--save", ""], options].concat();
        let server = Self::start_alone(program, &options)?;
        server.wait_until("PONG", |admin| reply_contains(admin, &["PING"], "PONG"))?;
        server
            .connect()?
            .ask(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"])?;
        server.wait_until("cluster_state:ok", |admin| {
            reply_contains(admin, &["CLUSTER", "INFO"], "cluster_state:ok")
        })?;
        Ok(server)
    }

    /// Starts the program with `options`, without waiting for it to be ready.
    pub(crate) fn start_alone(program: Program, options: &[&str]) -> Result<Self, Box<dyn Error>> {
        Self::start_with(program, None, options)
    }

    /// Starts the program as a Sentinel whose configuration file contains `conf`.
    pub(crate) fn start_sentinel(program: Program, conf: &str) -> Result<Self, Box<dyn Error>> {
        Self::start_with(program, Some(conf), &["--sentinel"])
    }

    fn start_with(
        program: Program,
        conf: Option<&str>,
        options: &[&str],
    ) -> Result<Self, Box<dyn Error>> {
        let port = free_port()?;
        let dir =
            std::env::temp_dir().join(format!("shoal-side-by-side-{}-{port}", std::process::id()));
        fs::create_dir_all(&dir)?;
        if let Some(conf) = conf {
            fs::write(dir.join(CONF_FILE), conf)?;
        }
        let options: Vec<String> = options.iter().map(|&word| word.to_owned()).collect();
        let child = spawn(program, port, &dir, &options)?;
        Ok(Self {
            program,
            options,
            child,
            port,
            dir,
        })
    }

    /// Sends `SHUTDOWN` with the arguments `how`, and waits for the exit. Keeps the data files.
    pub(crate) fn shut_down(&mut self, how: &[&str]) -> Result<(), Box<dyn Error>> {
        let args: Vec<&str> = ["SHUTDOWN"].iter().chain(how).copied().collect();
        // The server closes the connection instead of replying.
        let _ = self.connect()?.ask(&args);
        self.child.wait()?;
        Ok(())
    }

    pub(crate) fn kill(&mut self) -> io::Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    pub(crate) fn node_id(&self) -> Result<String, Box<dyn Error>> {
        match self.connect()?.ask(&["CLUSTER", "MYID"])? {
            Frame::Bulk(id) => Ok(String::from_utf8_lossy(&id).into_owned()),
            other => Err(format!("CLUSTER MYID: {other:?}").into()),
        }
    }

    /// Restarts the server with its existing data files.
    pub(crate) fn restart(&mut self) -> io::Result<()> {
        self.child = spawn(self.program, self.port, &self.dir, &self.options)?;
        Ok(())
    }

    pub(crate) const fn port(&self) -> u16 {
        self.port
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    pub(crate) fn connect(&self) -> io::Result<Connection> {
        Connection::open(self.port)
    }

    /// Returns the total CPU time of all live threads, in nanoseconds.
    pub(crate) fn cpu_nanos(&self) -> io::Result<u64> {
        process::cpu_nanos(self.child.id())
    }

    /// Returns the CPU time of the process and its reaped children, in seconds.
    pub(crate) fn cpu_seconds(&self) -> io::Result<f64> {
        process::cpu_seconds_of_family(self.child.id())
    }

    /// Returns the resident set size (RSS), in bytes.
    pub(crate) fn resident_bytes(&self) -> io::Result<u64> {
        process::resident_bytes(self.child.id())
    }

    /// Returns the peak RSS, in bytes.
    pub(crate) fn peak_bytes(&self) -> io::Result<u64> {
        process::peak_bytes(self.child.id())
    }

    /// Returns the memory of the process and its children in bytes, counting shared pages once.
    pub(crate) fn family_bytes(&self) -> io::Result<u64> {
        process::family_bytes(self.child.id())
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
        let deadline = Instant::now() + TIMEOUT;
        let mut admin = None;
        while Instant::now() < deadline {
            admin = admin.or_else(|| self.connect().ok());
            match admin.as_mut().map(&mut condition) {
                Some(Ok(true)) => return Ok(()),
                Some(Ok(false)) => {}
                Some(Err(_)) | None => admin = None,
            }
            std::thread::sleep(INTERVAL);
        }
        Err(format!(
            "{:?} on port {}: timed out waiting for {what}",
            self.program, self.port
        )
        .into())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = fs::remove_dir_all(&self.dir);
    }
}

fn spawn(program: Program, port: u16, dir: &PathBuf, options: &[String]) -> io::Result<Child> {
    program
        .command()
        .args(Some(dir.join(CONF_FILE)).filter(|path| path.exists()))
        .args(["--port", &port.to_string(), "--bind", "127.0.0.1", "--dir"])
        .arg(dir)
        .args(options)
        .stdout(Stdio::null())
        .spawn()
}

/// Sends a command, and returns whether its reply contains `wanted`.
fn reply_contains(admin: &mut Connection, args: &[&str], wanted: &str) -> io::Result<bool> {
    Ok(format!("{:?}", admin.ask(args)?).contains(wanted))
}

/// Returns a free client port whose bus port (10000 higher) is also free.
///
/// No port is returned twice, because servers bind only later. Both ports are below the ephemeral
/// range, so that outgoing connections cannot take them in the meantime.
pub(crate) fn free_port() -> io::Result<u16> {
    static GIVEN: AtomicU16 = AtomicU16::new(0);
    let first = 11_000 + (std::process::id() % 5000) as u16;
    loop {
        let port = first + GIVEN.fetch_add(1, Ordering::Relaxed);
        if port >= 21_000 {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        let client = TcpListener::bind((Ipv4Addr::LOCALHOST, port));
        let bus = TcpListener::bind((Ipv4Addr::LOCALHOST, port + 10_000));
        if client.is_ok() && bus.is_ok() {
            return Ok(port);
        }
    }
}
