//! A running `shoal import --follow`, a workload for its source, and a comparison of the results.

use std::collections::BTreeMap;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{self};
use std::time::Duration;

use shoal_rdb::{Limits, Value, dump};
use tempfile::NamedTempFile;

use crate::harness::cluster::wait_long;
use crate::harness::{Client, Process, Worker, request, shoal_command, text_of};

const MANUAL: &str = include_str!("../../../docs/import.md");

pub(crate) struct Follower {
    child: Process,
    output: NamedTempFile,
}

impl Follower {
    pub(crate) fn start(source: u16, target: u16, options: &[&str]) -> Self {
        let [source, target] = [source, target].map(|port| port.to_string());
        Self::spawn(&[&["import", &source, &target, "--follow"], options].concat())
    }

    /// Like [`Self::start`], and waits until the import is ready for the cut-over.
    pub(crate) fn start_until_ready(source: u16, target: u16, options: &[&str]) -> Self {
        let mut follower = Self::start(source, target, options);
        follower.wait_until_ready();
        follower
    }

    /// Runs the command of a section of the manual, with the given ports in place of its addresses.
    pub(super) fn start_example(heading: &str, source: u16, target: u16) -> Self {
        let (_, section) = MANUAL.split_once(&format!("## {heading}\n")).unwrap();
        let example = section.lines().find(|line| line.starts_with("shoal "));
        let example = (example.unwrap())
            .replace("10.0.0.1:6379", &format!("127.0.0.1:{source}"))
            .replace("10.0.0.1:26379", &format!("127.0.0.1:{source}"))
            .replace("10.0.1.1:7000", &format!("127.0.0.1:{target}"));
        Self::spawn(&Vec::from_iter(example.split(' ').skip(1)))
    }

    pub(crate) fn spawn(args: &[&str]) -> Self {
        let output = NamedTempFile::new().unwrap();
        let file = || output.as_file().try_clone().unwrap();
        let mut command = shoal_command(args);
        command.env("XDG_STATE_HOME", env!("CARGO_TARGET_TMPDIR"));
        command.stdin(Stdio::piped()).stdout(file()).stderr(file());
        let child = Process::spawn(&mut command);
        Self { child, output }
    }

    pub(super) fn output(&self) -> String {
        std::fs::read_to_string(self.output.path()).unwrap()
    }

    /// Waits until `text` appears in the output.
    #[track_caller]
    pub(crate) fn wait_for(&mut self, text: &str) {
        wait_long(text, || {
            let has_exited = self.child.try_wait().unwrap().is_some();
            let is_found = self.output().contains(text);
            assert!(is_found || !has_exited, "no {text:?} in the output");
            is_found
        });
    }

    #[track_caller]
    pub(crate) fn wait_until_ready(&mut self) {
        self.wait_for("Ready for the cut-over");
    }

    pub(super) fn signal(&self, signal: &str) {
        self.child.signal(signal);
    }

    pub(super) fn press_enter(&mut self) {
        self.child.enter("");
    }

    /// Waits for the exit with `code`, and returns the output.
    #[track_caller]
    pub(crate) fn expect_exit(&mut self, code: i32) -> String {
        let status = wait_long("the import to exit", || self.child.try_wait().unwrap());
        assert_eq!(status.code(), Some(code));
        self.output()
    }

    /// Requests the cut-over, which must succeed. No key may have failed the verification.
    #[track_caller]
    pub(crate) fn cut_over(&mut self) -> String {
        self.press_enter();
        let output = self.expect_exit(0);
        assert!(output.contains("Clients may switch") && !output.contains("differed"));
        output
    }
}

impl Drop for Follower {
    #[allow(clippy::print_stderr, reason = "explains a failed test")]
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("output of the import:\n{}", self.output());
        }
    }
}

/// Commands for any source. `T` is replaced with a hash tag and `N` with a number, which both
/// change from round to round.
pub(super) const WITHIN_SLOTS: &[&str] = &[
    "INCR T:counter",
    "SET T:key:N N",
    "SET T:session N PX 20",
    "APPEND T:session x",
    "SET T:lease:N x PX 30",
    "PERSIST T:lease:N",
    "SET T:gone:N x",
    "DEL T:gone:N T:missing",
    "MULTI",
    "RPUSH T:queue N a",
    "LMOVE T:queue T:done LEFT RIGHT",
    "HINCRBY T:hash field 1",
    "EXPIRE T:hash 100000",
    "EXEC",
    "EVAL redis.call('SADD',KEYS[1],ARGV[1],'x');redis.call('SPOP',KEYS[1]) 1 T:set N",
    "XADD T:stream MAXLEN ~ 20 * field N",
    "XGROUP CREATE T:stream group 0",
    "XREADGROUP GROUP group consumer COUNT 1 STREAMS T:stream >",
    "ZINCRBY T:scores 1.5 member",
    "HSETEX T:timed EX 100000 FIELDS 1 N x",
    "HSETEX T:timed PX 20 FIELDS 1 brief x",
];

/// Further commands for a standalone source, in the format of [`WITHIN_SLOTS`].
pub(super) const ACROSS_SLOTS: &[&str] = &[
    "MSET a:N 1 b:N 2 c:N 3",
    "UNLINK a:N b:N",
    "INCR hot",
    "COPY hot T:copy REPLACE",
    "RENAME hot hotter",
    "INCR hotter",
    "RENAME hotter hot",
    "RPOPLPUSH T:queue jobs",
    "LTRIM jobs 0 99",
    "SUNIONSTORE union T:set numbers:few",
    "MOVE c:N 3",
    "SELECT 3",
    "INCR T:counter",
    "SELECT 0",
];

/// A thread that sends rounds of commands to all given nodes. Ignores errors such as MOVED.
pub(super) struct Writer {
    rounds: Arc<AtomicU64>,
    _worker: Worker,
}

impl Writer {
    /// The pause between two rounds, which leaves CPU time for other tests.
    pub(super) const PAUSE: Duration = Duration::from_millis(5);

    pub(super) fn start(ports: Vec<u16>, commands: Vec<&'static str>) -> Self {
        let rounds = Arc::<AtomicU64>::default();
        let shared = rounds.clone();
        let _worker = Worker::start(move |is_running| {
            let mut clients = Vec::from_iter(ports.into_iter().filter_map(Client::try_connect));
            while is_running() {
                let round = shared.fetch_add(1, Ordering::Relaxed);
                let encode = |command: &&str| {
                    let args = command.split(' ').map(|arg| Self::expand(arg, round));
                    request(&Vec::from_iter(args))
                };
                let bytes = Vec::from_iter(commands.iter().flat_map(encode));
                clients.retain_mut(|client| {
                    client.try_send(&bytes)
                        && commands.iter().all(|_| client.try_receive().is_some())
                });
                thread::sleep(Self::PAUSE);
            }
        });
        Self { rounds, _worker }
    }

    fn expand(arg: &str, round: u64) -> String {
        let parts = arg.split(':').map(|part| match part {
            "T" => format!("{{{}}}", round % 23),
            "N" => (round % 230).to_string(),
            other => other.to_owned(),
        });
        Vec::from_iter(parts).join(":")
    }

    /// Waits until 100 more rounds have been sent.
    pub(super) fn wait_for_more_writes(&self) {
        let goal = self.rounds.load(Ordering::Relaxed) + 100;
        wait_long("writes", || self.rounds.load(Ordering::Relaxed) >= goal);
    }
}

/// The expiry time and the value of each key, by database and name.
type Contents = BTreeMap<(&'static str, String), (String, Value)>;

fn contents(primaries: &[u16]) -> Contents {
    let mut all = Contents::new();
    for (&port, db) in primaries.iter().flat_map(|it| [(it, "0"), (it, "3")]) {
        let mut client = Client::try_connect(port).unwrap();
        if client.text(&["SELECT", db]) != "OK" {
            continue;
        }
        let keys = client.ask(&["KEYS", "*"]);
        let keys = Vec::from_iter(keys.as_items().unwrap().iter().map(text_of));
        let read = |key: &String| ["PEXPIRETIME", "DUMP"].map(|name| request(&[name, key]));
        client.send(&Vec::from_iter(keys.iter().flat_map(read)).concat());
        for key in keys {
            let expiry = text_of(&client.receive());
            if let Some(payload) = client.receive().as_bytes() {
                let mut parts = dump::Parts::new(payload, &Limits::default()).unwrap();
                parts.keep_module_values();
                let parts = std::iter::from_fn(|| parts.next().unwrap());
                let value = parts.reduce(Value::joined).unwrap();
                all.insert((db, key), (expiry, value));
            }
        }
    }
    all
}

/// Asserts that two sets of primaries have the same data, and at least `keys_min` keys.
#[track_caller]
pub(super) fn assert_identical(source: &[u16], target: &[u16], keys_min: usize) {
    let (source, mut target) = (contents(source), contents(target));
    assert!(source.len() >= keys_min, "{}", source.len());
    for (key, (expiry, value)) in source {
        let found = target.remove(&key);
        let (found_expiry, found) = found.unwrap_or_else(|| panic!("{key:?} is missing"));
        assert_eq!(expiry, found_expiry, "{key:?}");
        assert!(
            value.has_same_content(&found),
            "{key:?}: {value:?} {found:?}"
        );
    }
    assert_eq!(target.keys().next(), None);
}
