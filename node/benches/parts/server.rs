//! A server under test: started, configured, accounted for.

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

/// How long a server may take for anything.
const PATIENCE: Duration = Duration::from_secs(120);

/// A running server; killed and cleaned up when dropped.
pub(crate) struct Server {
    program: Program,
    options: Vec<String>,
    child: Child,
    port: u16,
    dir: PathBuf,
}

impl Server {
    /// Starts a cluster of one node without files, and waits until it serves all slots.
    pub(crate) fn start(program: Program, options: &[&str]) -> Result<Self, Box<dyn Error>> {
        let options = [&["--cluster-enabled", "yes", "--save", ""], options].concat();
        let server = Self::start_alone(program, &options)?;
        server.wait_until("PONG", |admin| answers(admin, &["PING"], "PONG"))?;
        server
            .connect()?
            .ask(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"])?;
        server.wait_until("a cluster that is up", |admin| {
            answers(admin, &["CLUSTER", "INFO"], "cluster_state:ok")
        })?;
        Ok(server)
    }

    /// Starts the program with these options, and waits for nothing.
    pub(crate) fn start_alone(program: Program, options: &[&str]) -> Result<Self, Box<dyn Error>> {
        let port = free_port()?;
        let dir =
            std::env::temp_dir().join(format!("shoal-side-by-side-{}-{port}", std::process::id()));
        fs::create_dir_all(&dir)?;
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

    /// Ends it in good order. What it wrote stays.
    pub(crate) fn shut_down(&mut self, how: &[&str]) -> Result<(), Box<dyn Error>> {
        let words: Vec<&str> = ["SHUTDOWN"].iter().chain(how).copied().collect();
        // The answer is the end of the connection.
        let _ = self.connect()?.ask(&words);
        self.child.wait()?;
        Ok(())
    }

    /// Ends it without a word.
    pub(crate) fn kill(&mut self) -> io::Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    /// Its name in the cluster.
    pub(crate) fn node_id(&self) -> Result<String, Box<dyn Error>> {
        match self.connect()?.ask(&["CLUSTER", "MYID"])? {
            Frame::Bulk(id) => Ok(String::from_utf8_lossy(&id).into_owned()),
            other => Err(format!("CLUSTER MYID: {other:?}").into()),
        }
    }

    /// Starts it again, with the files that it wrote.
    pub(crate) fn start_again(&mut self) -> io::Result<()> {
        self.child = spawn(self.program, self.port, &self.dir, &self.options)?;
        Ok(())
    }

    /// The client port.
    pub(crate) const fn port(&self) -> u16 {
        self.port
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// A connection to it.
    pub(crate) fn connect(&self) -> io::Result<Connection> {
        Connection::open(self.port)
    }

    /// CPU time of all threads since the start, in nanoseconds.
    pub(crate) fn cpu_nanos(&self) -> io::Result<u64> {
        process::cpu_nanos(self.child.id())
    }

    /// CPU time of the process and of the children that it waited for, in seconds.
    pub(crate) fn cpu_seconds(&self) -> io::Result<f64> {
        process::cpu_seconds_of_family(self.child.id())
    }

    /// The resident set, in bytes.
    pub(crate) fn resident_bytes(&self) -> io::Result<u64> {
        process::resident_bytes(self.child.id())
    }

    /// The largest that the resident set ever was, in bytes.
    pub(crate) fn peak_bytes(&self) -> io::Result<u64> {
        process::peak_bytes(self.child.id())
    }

    /// The memory of the process and its children, what they share counted once, in bytes.
    pub(crate) fn family_bytes(&self) -> io::Result<u64> {
        process::family_bytes(self.child.id())
    }

    /// Waits until it has so many keys.
    pub(crate) fn wait_for_keys(&self, keys: u32) -> Result<(), Box<dyn Error>> {
        self.wait_until("all keys", |admin| {
            Ok(admin.ask(&["DBSIZE"])? == Frame::Integer(keys.into()))
        })
    }

    /// Asks again and again, on one connection for as long as it lasts.
    pub(crate) fn wait_until(
        &self,
        what: &str,
        mut is_so: impl FnMut(&mut Connection) -> io::Result<bool>,
    ) -> Result<(), Box<dyn Error>> {
        const BETWEEN: Duration = Duration::from_millis(1);
        let deadline = Instant::now() + PATIENCE;
        let mut admin = None;
        while Instant::now() < deadline {
            admin = admin.or_else(|| self.connect().ok());
            match admin.as_mut().map(&mut is_so) {
                Some(Ok(true)) => return Ok(()),
                Some(Ok(false)) => {}
                Some(Err(_)) | None => admin = None,
            }
            std::thread::sleep(BETWEEN);
        }
        Err(format!(
            "{:?} on port {}: no sign of {what}",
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
        .args(["--port", &port.to_string(), "--bind", "127.0.0.1", "--dir"])
        .arg(dir)
        .args(options)
        .stdout(Stdio::null())
        .spawn()
}

/// Whether the reply to a command contains a text.
fn answers(admin: &mut Connection, words: &[&str], wanted: &str) -> io::Result<bool> {
    Ok(format!("{:?}", admin.ask(words)?).contains(wanted))
}

/// A client port that is free and whose bus port (10000 above) is free too. Each is given once, since servers take their
/// ports some time later. Both lie below those that the system gives to connections, which could take them meanwhile.
fn free_port() -> io::Result<u16> {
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
