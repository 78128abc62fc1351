//! Runs real server processes for tests, each on a free port and in its own directory. Waits have
//! deadlines, and processes are killed on drop.
//!
//! A test that needs a missing tool prints a notice and passes, or fails if `SHOAL_REQUIRE_REAL=1`.
#![allow(dead_code, reason = "every test file uses another part")]
#![allow(clippy::print_stderr, reason = "reports skipped tests")]

pub(crate) mod cli;
pub(crate) mod cluster;
pub(crate) mod dataset;
pub(crate) mod faults;
pub(crate) mod javascript;
pub(crate) mod load;
pub(crate) mod netns;
pub(crate) mod peers;

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use bytes::BytesMut;
use shoal_observer::Info;
use shoal_resp::{Decoder, Frame, Limits, write_command};
use tempfile::TempDir;

/// Default timeout for conditions and replies, long enough for a slow machine.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// Interval between checks of a condition.
const POLL: Duration = Duration::from_millis(10);

/// The result of polling a condition: a `bool`, or an `Option` with the awaited value.
pub(crate) trait Polled<T> {
    fn ready(self) -> Option<T>;
}

impl Polled<()> for bool {
    fn ready(self) -> Option<()> {
        self.then_some(())
    }
}

impl<T> Polled<T> for Option<T> {
    fn ready(self) -> Self {
        self
    }
}

/// Waits until a condition is true or returns a value.
pub(crate) fn wait_for<T, P: Polled<T>>(what: &str, condition: impl FnMut() -> P) -> T {
    wait_up_to(WAIT_TIMEOUT, what, condition)
}

/// Like [`wait_for`], with a timeout long enough to transfer a whole dataset.
pub(crate) fn wait_for_long<T, P: Polled<T>>(what: &str, condition: impl FnMut() -> P) -> T {
    wait_up_to(WAIT_TIMEOUT * 10, what, condition)
}

fn wait_up_to<T, P: Polled<T>>(limit: Duration, what: &str, mut poll: impl FnMut() -> P) -> T {
    let deadline = Instant::now() + limit;
    loop {
        if let Some(value) = poll().ready() {
            return value;
        }
        assert!(Instant::now() < deadline, "still waiting for: {what}");
        std::thread::sleep(POLL);
    }
}

/// Returns a free port whose cluster bus port is also free.
pub(crate) fn free_port() -> u16 {
    free_ports(1)
}

/// Returns the first of `count` consecutive free ports whose cluster bus ports are also free.
///
/// Each call in a process gets different ports, all below the ephemeral range (32768 and up). Ports
/// are probed by connecting, because a listening socket would be inherited by any child that
/// another thread forks, and stay open until that child calls `exec`.
pub(crate) fn free_ports(count: u16) -> u16 {
    static NEXT_OFFSET: AtomicU16 = AtomicU16::new(0);
    const PORTS: u16 = 10_000;
    let started_at = u16::try_from(std::process::id() % u32::from(PORTS)).unwrap();
    let free = |port: u16| TcpStream::connect(("127.0.0.1", port)).is_err();
    wait_for("free ports", || {
        let offset = started_at.wrapping_add(NEXT_OFFSET.fetch_add(count, Ordering::Relaxed));
        // The modulus must not depend on `count`, or calls would overlap after the offset wraps.
        let first = 10_000 + offset % PORTS;
        let mut ports = first..first + count;
        ports
            .all(|port| port < 10_000 + PORTS && free(port) && free(port + 10_000))
            .then_some(first)
    })
}

/// Finds a program on `PATH`. If it is missing, calls [`skip`] and returns `None`.
pub(crate) fn tool(name: &str) -> Option<PathBuf> {
    let found = tool_on_path(name);
    if found.is_none() {
        skip(name);
    }
    found
}

fn tool_on_path(name: &str) -> Option<PathBuf> {
    let paths = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&paths)
        .map(|directory| directory.join(name))
        .find(|path| path.is_file())
}

/// Reports a test as skipped because `name` is missing. Panics if `SHOAL_REQUIRE_REAL=1`.
pub(crate) fn skip(name: &str) {
    assert!(
        std::env::var("SHOAL_REQUIRE_REAL").as_deref() != Ok("1"),
        "{name} is required and not installed"
    );
    eprintln!("skipped: {name} is not installed");
}

/// Returns the path of Python if it can import `modules`. Otherwise calls [`skip`].
pub(crate) fn python(modules: &str) -> Option<PathBuf> {
    let python = tool("python3")?;
    let import = run(&python, &["-c", &format!("import {modules}")]);
    if !import.status.success() {
        skip(modules);
        return None;
    }
    Some(python)
}

pub(crate) fn shoal() -> PathBuf {
    env!("CARGO_BIN_EXE_shoal").into()
}

/// Returns the options that enable I/O threads if `SHOAL_IO_THREADS` is set and `program` is Shoal.
fn thread_options(program: &Path) -> Vec<String> {
    let count = std::env::var("SHOAL_IO_THREADS").ok();
    let options = count.filter(|_| program == shoal()).map(|count| {
        ["--io-threads", &count, "--io-threads-always-active", "yes"].map(str::to_owned)
    });
    options.into_iter().flatten().collect()
}

/// Runs a program to completion.
pub(crate) fn run(program: &Path, args: &[&str]) -> Output {
    Command::new(program)
        .args(args)
        .stdin(Stdio::null())
        .output()
        .unwrap()
}

/// The options of every cluster node that is started from the command line.
pub(crate) const NODE_OPTIONS: [&str; 4] =
    ["--cluster-enabled", "yes", "--cluster-node-timeout", "1000"];

/// A Shoal, Redis or Valkey server process.
pub(crate) struct Server {
    pub(crate) port: u16,
    pub(crate) home: TempDir,
    child: Child,
    program: PathBuf,
    args: Vec<String>,
}

impl Server {
    /// Starts Shoal on a free port.
    pub(crate) fn start(args: &[&str]) -> Self {
        Self::start_program(&shoal(), args)
    }

    /// Starts Shoal in cluster mode.
    pub(crate) fn start_node(args: &[&str]) -> Self {
        Self::start(&[&NODE_OPTIONS, args].concat())
    }

    /// Starts a server and waits until it accepts commands.
    pub(crate) fn start_program(program: &Path, args: &[&str]) -> Self {
        let mut server = Self::start_without_waiting(program, args);
        server.wait_until_ready();
        server
    }

    /// Starts a server in a copy of the directory `files`, and waits until it accepts commands.
    pub(crate) fn start_on(program: &Path, args: &[&str], files: &Path) -> Self {
        let mut server = Self::start_on_without_waiting(program, args, files);
        server.wait_until_ready();
        server
    }

    pub(crate) fn start_on_without_waiting(program: &Path, args: &[&str], files: &Path) -> Self {
        let home = tempfile::tempdir().unwrap();
        let copied = Command::new("cp")
            .arg("-r")
            .arg(files.join("."))
            .arg(home.path())
            .status();
        assert!(copied.unwrap().success());
        let _ = std::fs::remove_file(home.path().join("log.txt"));
        Self::start_in(program, args, home)
    }

    pub(crate) fn start_without_waiting(program: &Path, args: &[&str]) -> Self {
        Self::start_in(program, args, tempfile::tempdir().unwrap())
    }

    fn start_in(program: &Path, args: &[&str], home: TempDir) -> Self {
        let port = free_port();
        let mut all: Vec<String> = args.iter().map(ToString::to_string).collect();
        if !args.contains(&"--io-threads") {
            all.extend(thread_options(program));
        }
        for (name, value) in [
            ("--port", port.to_string()),
            ("--logfile", "log.txt".into()),
            ("--bind", "127.0.0.1".into()),
        ] {
            all.extend([name.to_owned(), value]);
        }
        let child = spawn(Command::new(program), &all, home.path());
        Self {
            port,
            home,
            child,
            program: program.into(),
            args: all,
        }
    }

    /// Waits until the server answers PING and has finished loading its data.
    pub(crate) fn wait_until_ready(&mut self) {
        wait_for_long("the server to answer", || {
            if let Some(status) = self.child.try_wait().unwrap() {
                panic!("the server exited with {status}: {}", self.log());
            }
            let answer = Client::try_connect(self.port)?.try_ask(&["PING"])?;
            (!text_of(&answer).starts_with("-LOADING")).then_some(())
        });
    }

    /// Restarts the server after it has exited, with the same arguments and files.
    pub(crate) fn restart(&mut self) {
        self.restart_without_waiting();
        self.wait_until_ready();
    }

    pub(crate) fn restart_without_waiting(&mut self) {
        self.child = spawn(Command::new(&self.program), &self.args, self.home.path());
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    pub(crate) fn wait_for_log(&self, text: &str) {
        wait_for(text, || self.log().contains(text));
    }

    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(self.file("log.txt")).unwrap_or_default()
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    pub(crate) fn client(&self) -> Client {
        Client::try_connect(self.port).expect("the server should accept connections")
    }

    pub(crate) fn signal(&self, signal: &str) {
        send_signal(self.pid(), &format!("-{signal}"));
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub(crate) fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// Sends SIGTERM, and expects a successful exit.
    pub(crate) fn terminate(&mut self) {
        self.signal("TERM");
        assert!(self.wait_for_exit().success());
    }

    pub(crate) fn wait_for_exit(&mut self) -> ExitStatus {
        wait_for("the process to exit", || self.child.try_wait().unwrap())
    }
}

fn spawn(mut command: Command, args: &[String], home: &Path) -> Child {
    command
        .args(args)
        .current_dir(home)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap()
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            eprintln!("log of the server on port {}:\n{}", self.port, self.log());
        }
    }
}

/// A blocking RESP client.
pub(crate) struct Client {
    stream: TcpStream,
    decoder: Decoder,
    input: BytesMut,
}

impl Client {
    pub(crate) fn try_connect(port: u16) -> Option<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port)).ok()?;
        stream.set_read_timeout(Some(WAIT_TIMEOUT)).ok()?;
        Some(Self::over(stream))
    }

    /// Wraps an existing connection.
    pub(crate) fn over(stream: TcpStream) -> Self {
        Self {
            stream,
            decoder: Decoder::new(Limits::default()),
            input: BytesMut::new(),
        }
    }

    pub(crate) fn send(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).unwrap();
    }

    /// Like [`Self::send`], but returns `false` if the connection is closed.
    pub(crate) fn try_send(&mut self, bytes: &[u8]) -> bool {
        self.stream.write_all(bytes).is_ok()
    }

    /// Extends the read timeout, for commands that process a whole dataset.
    pub(crate) fn long_timeout(self) -> Self {
        self.stream
            .set_read_timeout(Some(WAIT_TIMEOUT * 10))
            .unwrap();
        self
    }

    /// Sends a command and returns its reply as a number, or 0 if the reply is not one.
    pub(crate) fn number(&mut self, args: &[&str]) -> u64 {
        self.text(args).parse().unwrap_or(0)
    }

    /// Reads one reply. Returns `None` if the connection closes or times out first.
    pub(crate) fn try_receive(&mut self) -> Option<Frame> {
        let mut chunk = [0; 4096];
        loop {
            if let Some(frame) = self.decoder.decode(&mut self.input).ok()? {
                return Some(frame);
            }
            match self.stream.read(&mut chunk) {
                Ok(n) if n > 0 => self.input.extend_from_slice(&chunk[..n]),
                _ => return None,
            }
        }
    }

    pub(crate) fn receive(&mut self) -> Frame {
        self.try_receive().expect("a reply")
    }

    /// Sends a command and reads its reply. Returns `None` if the connection closes or times out.
    fn try_ask(&mut self, args: &[&str]) -> Option<Frame> {
        self.stream.write_all(&request(args)).ok()?;
        self.try_receive()
    }

    /// Sends a command and reads its reply.
    pub(crate) fn ask(&mut self, args: &[&str]) -> Frame {
        self.try_ask(args)
            .unwrap_or_else(|| panic!("a reply to {args:?}"))
    }

    /// Sends a command and returns its reply, formatted by [`text_of`].
    pub(crate) fn text(&mut self, args: &[&str]) -> String {
        text_of(&self.ask(args))
    }

    /// Like [`Self::text`], but returns `None` if the connection closes or times out.
    pub(crate) fn try_text(&mut self, args: &[&str]) -> Option<String> {
        self.try_ask(args).as_ref().map(text_of)
    }

    /// Sends a command that must be answered with `OK`.
    #[track_caller]
    pub(crate) fn ok(&mut self, args: &[&str]) {
        assert_eq!(self.text(args), "OK");
    }

    /// Returns a field of `INFO`, or `""` if it is missing.
    pub(crate) fn info(&mut self, name: &str) -> String {
        let info = Info::from(&self.ask(&["INFO"]));
        info.get(name).unwrap_or_default().to_owned()
    }

    /// Returns a numeric field of `INFO`. Panics if it is missing.
    pub(crate) fn info_number(&mut self, name: &str) -> u64 {
        self.info(name).parse().expect(name)
    }

    pub(crate) fn wait_for_reply(&mut self, args: &[&str], expected: &str) {
        self.wait_until(args, |reply| reply == expected);
    }

    /// Repeats a command until its reply contains `part`, and returns that reply.
    pub(crate) fn wait_for_text(&mut self, args: &[&str], part: &str) -> String {
        self.wait_until(args, |reply| reply.contains(part))
    }

    /// Repeats a command until `accept` returns `true` for its reply, and returns that reply.
    pub(crate) fn wait_until(&mut self, args: &[&str], accept: impl Fn(&str) -> bool) -> String {
        let what = args.join(" ");
        let mut last = String::new();
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while Instant::now() < deadline {
            last = self.text(args);
            if accept(&last) {
                return last;
            }
            std::thread::sleep(POLL);
        }
        panic!("{what} never returned the expected reply; last: {last}");
    }
}

/// Returns the standard output of a process, followed by its standard error.
pub(crate) fn output_text(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

/// Sends a signal such as `-TERM` to a process.
pub(crate) fn send_signal(pid: u32, signal: &str) {
    let output = run(Path::new("kill"), &[signal, &pid.to_string()]);
    assert!(output.status.success(), "{}", output_text(&output));
}

/// Encodes one command.
pub(crate) fn request(args: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let args: Vec<&[u8]> = args.iter().map(AsRef::as_ref).collect();
    let mut request = Vec::new();
    write_command(&mut request, &args);
    request
}

/// Formats a reply as text. Errors start with `-`, and array elements are separated by spaces.
pub(crate) fn text_of(frame: &Frame) -> String {
    if let Some(error) = frame.as_error() {
        return format!("-{}", String::from_utf8_lossy(error));
    }
    if let Some(bytes) = frame.as_bytes() {
        return String::from_utf8_lossy(bytes).into_owned();
    }
    if let Some(number) = frame.as_integer() {
        return number.to_string();
    }
    if let Some(items) = frame.as_items() {
        return items.iter().map(text_of).collect::<Vec<_>>().join(" ");
    }
    "(nil)".into()
}

/// Runs redis-cli and returns its output, or `None` if it is not installed.
pub(crate) fn redis_cli(port: u16, args: &[&str]) -> Option<String> {
    let cli = tool("redis-cli")?;
    let output = run(&cli, &[&["-p", &port.to_string()], args].concat());
    Some(output_text(&output).trim_end().to_owned())
}
