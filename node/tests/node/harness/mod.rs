//! Real processes for tests: started on free ports in directories of their own, waited for with deadlines,
//! and killed by handle whatever happens.
//!
//! Tests that need a tool which is not installed say so and pass; with `SHOAL_REQUIRE_REAL=1` they fail.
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

/// How long a condition may take to come true; generous, since machines are slow at times.
pub(crate) const PATIENCE: Duration = Duration::from_secs(20);
/// How often it is looked at.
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
    wait_up_to(PATIENCE, what, condition)
}

/// As [`wait_for`], for what moves a whole dataset.
pub(crate) fn wait_for_long<T, P: Polled<T>>(what: &str, condition: impl FnMut() -> P) -> T {
    wait_up_to(PATIENCE * 10, what, condition)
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

/// A port that is free now, and whose bus port is too.
pub(crate) fn free_port() -> u16 {
    free_ports(1)
}

/// The first of some ports in a row that are free now, with their bus ports.
///
/// No two calls of a process get the same, and neither they nor their bus ports are among those that the system gives
/// to outgoing connections (from 32,768 on). It connects instead of listening: a socket that listens, even for an
/// instant, lives on in any process that another thread starts in that instant, until that process runs its program.
pub(crate) fn free_ports(count: u16) -> u16 {
    static TAKEN: AtomicU16 = AtomicU16::new(0);
    const PORTS: u16 = 10_000;
    let started_at = u16::try_from(std::process::id() % u32::from(PORTS)).unwrap();
    let free = |port: u16| TcpStream::connect(("127.0.0.1", port)).is_err();
    wait_for("free ports", || {
        let offset = started_at.wrapping_add(TAKEN.fetch_add(count, Ordering::Relaxed));
        let first = 10_000 + offset % (PORTS - count);
        let mut row = first..first + count;
        row.all(|port| free(port) && free(port + 10_000))
            .then_some(first)
    })
}

/// Where a program is, or `None` after saying that the test is skipped.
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

/// Says that a test is skipped because something is not installed; with `SHOAL_REQUIRE_REAL=1` it fails instead.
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

/// Our binary.
pub(crate) fn shoal() -> PathBuf {
    env!("CARGO_BIN_EXE_shoal").into()
}

/// The options with which all tests can be run on I/O threads, if `SHOAL_IO_THREADS` asks for that.
fn thread_options(program: &Path) -> Vec<String> {
    let count = std::env::var("SHOAL_IO_THREADS").ok();
    let options = count.filter(|_| program == shoal()).map(|count| {
        ["--io-threads", &count, "--io-threads-always-active", "yes"].map(str::to_owned)
    });
    options.into_iter().flatten().collect()
}

/// Runs a program to its end.
pub(crate) fn run(program: &Path, words: &[&str]) -> Output {
    Command::new(program)
        .args(words)
        .stdin(Stdio::null())
        .output()
        .unwrap()
}

/// The options of every cluster node that is started from the command line.
pub(crate) const NODE_OPTIONS: [&str; 4] =
    ["--cluster-enabled", "yes", "--cluster-node-timeout", "1000"];

/// A running server, ours or the real one.
pub(crate) struct Server {
    pub(crate) port: u16,
    pub(crate) home: TempDir,
    child: Child,
    program: PathBuf,
    words: Vec<String>,
}

impl Server {
    /// Starts our binary on a free port.
    pub(crate) fn start(words: &[&str]) -> Self {
        Self::start_program(&shoal(), words)
    }

    /// Starts a node of a cluster.
    pub(crate) fn start_node(words: &[&str]) -> Self {
        Self::start(&[&NODE_OPTIONS, words].concat())
    }

    /// Starts a server and waits until it accepts commands.
    pub(crate) fn start_program(program: &Path, words: &[&str]) -> Self {
        let mut server = Self::start_silently(program, words);
        server.wait_until_ready();
        server
    }

    /// Starts a server on a copy of another one's files, and waits until it accepts commands.
    pub(crate) fn start_on(program: &Path, words: &[&str], files: &Path) -> Self {
        let mut server = Self::start_silently_on(program, words, files);
        server.wait_until_ready();
        server
    }

    /// As [`Self::start_on`], without waiting.
    pub(crate) fn start_silently_on(program: &Path, words: &[&str], files: &Path) -> Self {
        let home = tempfile::tempdir().unwrap();
        let copied = Command::new("cp")
            .arg("-r")
            .arg(files.join("."))
            .arg(home.path())
            .status();
        assert!(copied.unwrap().success());
        let _ = std::fs::remove_file(home.path().join("log.txt"));
        Self::start_in(program, words, home)
    }

    /// Starts a server without waiting for it.
    pub(crate) fn start_silently(program: &Path, words: &[&str]) -> Self {
        Self::start_in(program, words, tempfile::tempdir().unwrap())
    }

    fn start_in(program: &Path, words: &[&str], home: TempDir) -> Self {
        let port = free_port();
        let mut all: Vec<String> = words.iter().map(ToString::to_string).collect();
        if !words.contains(&"--io-threads") {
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
            words: all,
        }
    }

    /// Waits until the server answers PING, and has loaded what it found on its disk.
    pub(crate) fn wait_until_ready(&mut self) {
        wait_for_long("the server to answer", || {
            if let Some(status) = self.child.try_wait().unwrap() {
                panic!("it ended with {status}: {}", self.log());
            }
            let answer = Client::try_connect(self.port)?.try_ask(&["PING"])?;
            (!text_of(&answer).starts_with("-LOADING")).then_some(())
        });
    }

    /// Starts the server again after it ended, with the same words and files.
    pub(crate) fn restart(&mut self) {
        self.restart_silently();
        self.wait_until_ready();
    }

    /// As [`Self::restart`], without waiting.
    pub(crate) fn restart_silently(&mut self) {
        self.child = spawn(Command::new(&self.program), &self.words, self.home.path());
    }

    /// Returns the path of a file in the server's directory.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// Waits until the log contains `text`.
    pub(crate) fn wait_for_log(&self, text: &str) {
        wait_for(text, || self.log().contains(text));
    }

    /// What it logged.
    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(self.file("log.txt")).unwrap_or_default()
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    pub(crate) fn client(&self) -> Client {
        Client::try_connect(self.port).expect("the server accepts")
    }

    /// Sends a signal to the process.
    pub(crate) fn signal(&self, signal: &str) {
        send_signal(self.pid(), &format!("-{signal}"));
    }

    /// Ends it at once.
    pub(crate) fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// Sends SIGTERM, and expects a successful exit.
    pub(crate) fn terminate(&mut self) {
        self.signal("TERM");
        assert!(self.wait_for_end().success());
    }

    /// Waits until the process has ended.
    pub(crate) fn wait_for_end(&mut self) -> ExitStatus {
        wait_for("the process to end", || self.child.try_wait().unwrap())
    }
}

fn spawn(mut command: Command, words: &[String], home: &Path) -> Child {
    command
        .args(words)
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

/// A client that asks and waits.
pub(crate) struct Client {
    stream: TcpStream,
    decoder: Decoder,
    input: BytesMut,
}

impl Client {
    pub(crate) fn try_connect(port: u16) -> Option<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port)).ok()?;
        stream.set_read_timeout(Some(PATIENCE)).ok()?;
        Some(Self::over(stream))
    }

    /// A client on a connection that was made elsewhere.
    pub(crate) fn over(stream: TcpStream) -> Self {
        Self {
            stream,
            decoder: Decoder::new(Limits::default()),
            input: BytesMut::new(),
        }
    }

    /// Sends bytes as they are.
    pub(crate) fn send(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).unwrap();
    }

    /// As [`Self::send`]; false if the connection has ended.
    pub(crate) fn try_send(&mut self, bytes: &[u8]) -> bool {
        self.stream.write_all(bytes).is_ok()
    }

    /// Replies may take as long as it takes to move a whole dataset.
    pub(crate) fn patient(self) -> Self {
        self.stream.set_read_timeout(Some(PATIENCE * 10)).unwrap();
        self
    }

    /// Asks for a number; what is not there is zero.
    pub(crate) fn number(&mut self, words: &[&str]) -> u64 {
        self.text(words).parse().unwrap_or(0)
    }

    /// Reads one reply; `None` if the connection ends first.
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

    /// Reads one reply.
    pub(crate) fn receive(&mut self) -> Frame {
        self.try_receive().expect("a reply")
    }

    fn try_ask(&mut self, words: &[&str]) -> Option<Frame> {
        self.stream.write_all(&request(words)).ok()?;
        self.try_receive()
    }

    /// Sends a command and reads its reply.
    pub(crate) fn ask(&mut self, words: &[&str]) -> Frame {
        self.try_ask(words)
            .unwrap_or_else(|| panic!("a reply to {words:?}"))
    }

    /// As [`Self::ask`], for texts, numbers and errors (with their dash).
    pub(crate) fn text(&mut self, words: &[&str]) -> String {
        text_of(&self.ask(words))
    }

    /// Sends a command that must be answered with `OK`.
    #[track_caller]
    pub(crate) fn ok(&mut self, words: &[&str]) {
        assert_eq!(self.text(words), "OK");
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

    /// Repeats a command until its reply is `expected`.
    pub(crate) fn wait_for_reply(&mut self, words: &[&str], expected: &str) {
        self.wait_until(words, |reply| reply == expected);
    }

    /// Repeats a command until its reply contains `part`, and returns that reply.
    pub(crate) fn wait_for_text(&mut self, words: &[&str], part: &str) -> String {
        self.wait_until(words, |reply| reply.contains(part))
    }

    /// Waits until a command's answer fits.
    pub(crate) fn wait_until(&mut self, words: &[&str], fits: impl Fn(&str) -> bool) -> String {
        let what = words.join(" ");
        let mut last = String::new();
        let deadline = Instant::now() + PATIENCE;
        while Instant::now() < deadline {
            last = self.text(words);
            if fits(&last) {
                return last;
            }
            std::thread::sleep(POLL);
        }
        panic!("{what} does not give what it should; last: {last}");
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
pub(crate) fn request(words: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let words: Vec<&[u8]> = words.iter().map(AsRef::as_ref).collect();
    let mut request = Vec::new();
    write_command(&mut request, &words);
    request
}

/// A reply as text: bulks and simple strings as they are, errors with a dash, arrays with blanks.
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

/// Runs redis-cli; `None` if it is not installed.
pub(crate) fn redis_cli(port: u16, words: &[&str]) -> Option<String> {
    let cli = tool("redis-cli")?;
    let output = run(&cli, &[&["-p", &port.to_string()], words].concat());
    Some(output_text(&output).trim_end().to_owned())
}
