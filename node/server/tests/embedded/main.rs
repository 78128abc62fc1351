//! Nodes that run inside the test process.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test may fail")]

mod local_client;
#[cfg(not(any(feature = "metrics", feature = "scripting", feature = "tls")))]
mod without_features;

use std::alloc::{GlobalAlloc, Layout, System};
use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use shoal_server::{Builder, Exit, LocalClient, Server, StartErrorKind};
use shoal_testkit::{Client, text_of, wait_for_long};
use tempfile::TempDir;

#[test]
fn three_embedded_nodes_form_cluster_and_reply_with_moved() {
    let test = Test::new();
    let nodes = ["a", "b", "c"].map(|name| test.start(name, "cluster-enabled yes"));
    for (node, slots) in nodes.iter().zip(["0 5000", "5001 10000", "10001 16383"]) {
        ok(node, &format!("CLUSTER ADDSLOTSRANGE {slots}"));
    }
    for node in &nodes[1..] {
        meet(node, &nodes[0]);
    }
    for node in &nodes {
        wait_for_long("the cluster", || {
            send(node, "CLUSTER INFO").contains("cluster_state:ok")
        });
    }
    let moved = format!("-MOVED 12182 127.0.0.1:{}", port(&nodes[2]));
    assert_eq!(send(&nodes[0], "SET foo bar"), moved);
    ok(&nodes[2], "SET foo bar");
    assert_eq!(send(&nodes[2], "GET foo"), "bar");
}

#[test]
fn nodes_in_one_process_have_separate_directories_and_logs() {
    let test = Test::new();
    let cwd = std::env::current_dir().unwrap();
    fs::create_dir_all(test.path("a/next")).unwrap();
    fs::write(test.path("a/users.acl"), "user alice on nopass").unwrap();
    fs::write(test.path("a/1.conf"), "aclfile users.acl\npidfile pid").unwrap();
    let a = test.start(
        "a",
        "include *.conf\nunixsocket socket\ncluster-enabled yes",
    );
    let b = test.start("b", "");
    assert_eq!(a.addresses().unix, Some(test.path("a/socket")));
    assert!(test.path("a/pid").exists() && test.path("a/nodes.conf").exists());
    ok(&a, "AUTH alice any");

    ok(&a, "CONFIG SET loglevel nothing");
    ok(&a, "DEBUG LOG first");
    ok(&b, "DEBUG LOG second");
    assert!(!test.log("a").contains("DEBUG LOG"));
    assert!(test.log("b").contains("DEBUG LOG: second"));

    assert!(send(&a, "CONFIG SET dir users.acl").contains("Not a directory"));
    for command in ["CONFIG SET dir next", "SAVE", "CLUSTER SAVECONFIG"] {
        ok(&a, command);
    }
    assert!(test.path("a/next/dump.rdb").exists() && test.path("a/next/nodes.conf").exists());
    ok(&b, "SAVE");
    assert!(test.path("b/dump.rdb").exists());
    assert_eq!(std::env::current_dir().unwrap(), cwd);
}

#[test]
#[cfg(target_os = "linux")]
fn embedded_node_does_not_change_the_signal_handlers_limits_or_title_of_its_process() {
    let test = Test::new();
    let state = || {
        let read = |file| fs::read_to_string(format!("/proc/self/{file}")).unwrap();
        let status = read("status");
        let is_setting = |line: &&str| line.starts_with("SigCgt") || line.starts_with("THP");
        let settings: String = status.lines().filter(is_setting).collect();
        (settings, ["cmdline", "limits", "oom_score_adj"].map(read))
    };
    let before = state();
    let options = "maxclients 10000000\noom-score-adj yes\noom-score-adj-values 9 9 9";
    let _node = test.start("a", options);
    assert_eq!(state(), before);
}

#[test]
fn config_rewrite_updates_the_file_that_the_embedded_node_was_configured_from() {
    let test = Test::new();
    let (dir, file) = (test.path(""), test.path("redis.conf"));
    fs::write(&file, format!("dir {dir:?}\nbind 127.0.0.1\nlogfile log")).unwrap();
    let builder = Builder::from_file(&file).unwrap();
    let node = builder.ephemeral_ports(true).start().unwrap();
    ok(&node, "CONFIG REWRITE");
    let text = fs::read_to_string(file).unwrap();
    assert!(text.contains(&format!("port {}", port(&node))), "{text}");
}

#[test]
fn concurrent_config_sets_of_an_option_that_cannot_be_applied_all_fail() {
    let test = Test::new();
    let node = test.start("a", "");
    let [mut sleeper, mut first, mut second, mut third] = [(); 4].map(|()| connect(&node));
    // The node has no certificate, or was built without TLS.
    let set = ["CONFIG", "SET", "tls-replication", "yes"];
    assert_eq!(call(&mut third, "MULTI"), "OK");
    assert_eq!(text_of(&third.call(set).unwrap()), "QUEUED");
    // The commands that arrive during the sleep run in one batch.
    sleeper.send(["DEBUG", "SLEEP", "0.1"]).unwrap();
    first.send(set).unwrap();
    second.send(set).unwrap();
    third.send(["EXEC"]).unwrap();
    for mut client in [first, second, third] {
        let reply = text_of(&client.receive().unwrap());
        assert!(reply.starts_with("-ERR CONFIG SET failed"), "{reply}");
    }
    let value = send(&node, "CONFIG GET tls-replication");
    assert_eq!(value, "tls-replication no");
}

#[test]
fn config_rewrite_during_a_failing_config_set_saves_the_old_value() {
    let test = Test::new();
    let (dir, file) = (test.path(""), test.path("redis.conf"));
    let text = format!("dir {dir:?}\nport 0\nlogfile log\nenable-debug-command yes");
    fs::write(&file, text).unwrap();
    let builder = Builder::from_file(&file).unwrap();
    let node = builder.require_listener(false).start().unwrap();
    let [mut sleeper, mut setter, mut rewriter] = [(); 3].map(|()| connect(&node));
    sleeper.send(["DEBUG", "SLEEP", "0.1"]).unwrap();
    let set = ["CONFIG", "SET", "tls-replication", "yes"];
    setter.send(set).unwrap();
    assert_eq!(call(&mut rewriter, "CONFIG REWRITE"), "OK");
    assert!(text_of(&setter.receive().unwrap()).starts_with("-ERR"));
    let text = fs::read_to_string(file).unwrap();
    assert!(!text.contains("tls-replication yes"), "{text}");
}

#[test]
fn failed_config_set_is_rolled_back_even_if_the_next_one_fails_too() {
    let test = Test::new();
    let node = test.start("a", "");
    fs::create_dir(test.path("a/next")).unwrap();
    let holder = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let busy = holder.local_addr().unwrap().port();
    let mut client = connect(&node);
    // Both commands arrive during the sleep, so the second runs before the rollback of the first.
    let first = format!("CONFIG SET dir next loglevel nothing port {busy}");
    for command in ["DEBUG SLEEP 0.1", &first, "CONFIG SET dir missing"] {
        client.send(Vec::from_iter(command.split(' '))).unwrap();
    }
    for expected in ["OK", "-ERR CONFIG SET failed", "-ERR CONFIG SET failed"] {
        let reply = text_of(&client.receive().unwrap());
        assert!(reply.starts_with(expected), "{reply}");
    }
    ok(&node, "DEBUG LOG marker");
    assert!(test.log("a").contains("DEBUG LOG: marker"));
}

#[test]
fn maxmemory_ignores_memory_of_other_nodes_in_same_process() {
    let test = Test::new();
    let (small, large) = (test.start("a", "maxmemory 4mb"), test.start("b", ""));
    ok(&large, "DEBUG POPULATE 100 key 100000");
    ok(&small, "SET key value");
    ok(&small, "DEBUG POPULATE 100 key 100000");
    assert!(send(&small, "SET key value").starts_with("-OOM"));
}

#[test]
fn restart_reuses_ports_and_loads_saved_data() {
    let test = Test::new();
    let node = test.start("a", "");
    ok(&node, "SET key saved");
    assert_eq!(node.shutdown().unwrap(), Exit::Shutdown);
    let second = Server::start(node.config().clone()).unwrap();
    assert_eq!(second.addresses(), node.addresses());
    wait_for_long("a write", || send(&second, "SET key lost") == "OK");
    assert_eq!(second.kill(), Exit::Killed);
    let third = Server::start(node.config().clone()).unwrap();
    wait_for_long("the saved key", || send(&third, "GET key") == "saved");
}

#[test]
fn failed_shutdown_leaves_node_running() {
    let test = Test::new();
    let node = test.start("a", "");
    fs::remove_dir_all(test.path("a")).unwrap();
    node.shutdown().unwrap_err();
    assert_eq!(send(&node, "PING"), "PONG");
}

#[tokio::test]
async fn wait_async_returns_exit_reason_for_shutdown_restart_and_panic() {
    let test = Test::new();
    for (command, exit) in [
        ("SHUTDOWN", Exit::Shutdown),
        ("DEBUG RESTART 5", Exit::Restart(Duration::from_millis(5))),
        ("DEBUG CRASH-AND-RECOVER", Exit::Restart(Duration::ZERO)),
        (
            "DEBUG PANIC",
            Exit::Crashed("Crash requested by DEBUG PANIC".into()),
        ),
    ] {
        let node = test.builder("a", "").start_async().await.unwrap();
        assert_eq!(send(&node, command), "");
        assert_eq!(node.wait_async().await, exit);
    }
    assert_eq!(test.start("a", "").shutdown().unwrap(), Exit::Shutdown);
}

#[test]
fn fatal_error_on_control_thread_stops_node() {
    let test = Test::new();
    let node = test.start("a", "cluster-enabled yes");
    ok(&node, "CLUSTER SAVECONFIG");
    fs::remove_dir_all(test.path("a")).unwrap();
    send(&node, "CLUSTER ADDSLOTS 1");
    assert!(matches!(node.wait(), Exit::Failed(_)));
}

#[test]
fn failed_start_returns_typed_error() {
    let test = Test::new();
    let kind = |options| test.builder("a", options).start().unwrap_err().kind();
    assert_eq!(kind("port 0"), StartErrorKind::Config);
    fs::write(test.path("a/nodes.conf"), "corrupt").unwrap();
    assert_eq!(kind("cluster-enabled yes"), StartErrorKind::NodesFile);
    fs::write(test.path("a/dump.rdb"), "corrupt").unwrap();
    assert_eq!(kind(""), StartErrorKind::Exited);
}

#[test]
#[cfg(feature = "tls")]
fn missing_certificate_fails_the_start_with_its_path() {
    use std::error::Error;

    let test = Test::new();
    let tls = test.builder("a", "tls-port 1\ntls-cert-file crt\ntls-key-file key");
    let error = tls.start().unwrap_err();
    assert_eq!(error.kind(), StartErrorKind::Tls);
    let reason = error.source().unwrap().to_string();
    assert!(
        reason.contains(test.path("a/crt").to_str().unwrap()),
        "{reason}"
    );
}

#[test]
#[cfg(all(feature = "metrics", feature = "scripting"))]
fn dropped_server_and_failed_start_release_threads_descriptors_and_memory() {
    use std::error::Error;
    use std::io;
    use std::net::{TcpListener, TcpStream};

    let test = Test::new();
    let options =
        "cluster-enabled yes\nappendonly yes\nio-threads 3\nmetrics-port 1\nunixsocket socket";
    let usage = || (node_threads(), fs::read_dir("/dev/fd").unwrap().count());
    // Start and drop one node before taking the baseline, because tokio's first runtime opens a
    // signal pipe that is never closed.
    drop(test.start("b", ""));
    let (descriptors, memory) = (usage().1, ALLOCATED.load(Ordering::Relaxed));

    let node = test.start("a", options);
    ok(&node, "CLUSTER ADDSLOTSRANGE 0 16383");
    wait_for_long("a large write", || {
        send(&node, "SETRANGE key 4000000 x") == "4000001"
    });
    assert_eq!(send(&node, "EVAL return(1) 0"), "1");
    let idle = TcpStream::connect(node.addresses().client[0]).unwrap();
    assert!(node_threads() > 5 || !cfg!(target_os = "linux"));
    let (config, metrics) = (node.config().clone(), node.addresses().metrics[0]);
    drop((node, idle));

    // Occupy the metrics port. It is bound last, so the start fails when all other threads are
    // already running.
    let occupant = TcpListener::bind(metrics).unwrap();
    let error = Server::start(config.clone()).unwrap_err();
    let source: &io::Error = error.source().unwrap().downcast_ref().unwrap();
    assert_eq!(error.kind(), StartErrorKind::Listen);
    assert_eq!(source.kind(), io::ErrorKind::AddrInUse);
    drop(occupant);

    assert_eq!(usage().1, descriptors);
    // Poll, because `/proc` may still list a thread briefly after it has been joined.
    wait_for_long("the threads to end", || node_threads() == 0);
    assert!(ALLOCATED.load(Ordering::Relaxed) < memory + 200_000);
    assert!(!test.path("a/socket").exists());
    Server::start(config).unwrap().shutdown().unwrap();
}

/// A test fixture with a temporary directory. It also holds a lock that runs the tests one at a
/// time, because one test measures the threads, descriptors and memory of the whole process.
struct Test {
    root: TempDir,
    _serial: MutexGuard<'static, ()>,
}

impl Test {
    fn new() -> Self {
        static SERIAL: Mutex<()> = Mutex::new(());
        Self {
            _serial: SERIAL.lock().unwrap_or_else(PoisonError::into_inner),
            root: tempfile::tempdir().unwrap(),
        }
    }

    fn path(&self, path: &str) -> PathBuf {
        self.root.path().canonicalize().unwrap().join(path)
    }

    fn log(&self, name: &str) -> String {
        fs::read_to_string(self.path(name).join("node.log")).unwrap()
    }

    fn builder(&self, name: &str, options: &str) -> Builder {
        let dir = self.path(name);
        fs::create_dir_all(&dir).unwrap();
        let text = format!(
            "dir {dir:?}\nbind 127.0.0.1\nlogfile node.log\nenable-debug-command yes\n\
             enable-protected-configs yes\n{options}"
        );
        Builder::parse(text).unwrap().ephemeral_ports(true)
    }

    fn start(&self, name: &str, options: &str) -> Server {
        self.builder(name, options).start().unwrap()
    }
}

fn port(node: &Server) -> u16 {
    node.addresses().client[0].port()
}

/// Sends an inline command. Returns the reply as text, or "" after a disconnect.
fn send(node: &Server, command: &str) -> String {
    let mut client = Client::try_connect(port(node)).unwrap().long_timeout();
    client.send(format!("{command}\r\n").as_bytes());
    client
        .try_receive()
        .as_ref()
        .map(text_of)
        .unwrap_or_default()
}

#[track_caller]
fn ok(node: &Server, command: &str) {
    assert_eq!(send(node, command), "OK", "{command}");
}

/// Introduces two cluster nodes, and waits until each knows the other.
fn meet(node: &Server, other: &Server) {
    let (port, bus) = (port(other), other.addresses().bus[0].port());
    ok(node, &format!("CLUSTER MEET 127.0.0.1 {port} {bus}"));
    for (node, other) in [(node, other), (other, node)] {
        wait_for_text(
            &mut connect(node),
            "CLUSTER NODES",
            &send(other, "CLUSTER MYID"),
        );
    }
}

/// Connects without a socket. A missing reply fails the test instead of hanging it.
fn connect(node: &Server) -> LocalClient {
    let mut client = node.connect().unwrap();
    client.set_timeout(Some(Duration::from_secs(120)));
    client
}

/// Calls a command whose arguments are separated by spaces. Returns the reply as text.
#[track_caller]
fn call(client: &mut LocalClient, command: &str) -> String {
    text_of(&client.call(command.split(' ')).unwrap())
}

/// Repeats a command until its reply contains `part`.
fn wait_for_text(client: &mut LocalClient, command: &str, part: &str) {
    let what = format!("{part:?} in the reply to {command}");
    wait_for_long(&what, || call(client, command).contains(part));
}

/// Counts the threads of all nodes. Only Linux lists them.
#[cfg(all(feature = "metrics", feature = "scripting"))]
fn node_threads() -> usize {
    let tasks = fs::read_dir("/proc/self/task")
        .into_iter()
        .flatten()
        .flatten();
    let names = tasks.flat_map(|task| fs::read_to_string(task.path().join("comm")));
    let prefixes = ["shoal-", "lazyfree", "tokio-"];
    names
        .filter(|name| prefixes.iter().any(|prefix| name.starts_with(prefix)))
        .count()
}

static ALLOCATED: AtomicUsize = AtomicUsize::new(0);

#[global_allocator]
static ALLOCATOR: Counting = Counting;

struct Counting;

// SAFETY: both methods forward their arguments unchanged to `System`.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATED.fetch_add(layout.size(), Ordering::Relaxed);
        // SAFETY: the caller upholds the contract of `alloc`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        ALLOCATED.fetch_sub(layout.size(), Ordering::Relaxed);
        // SAFETY: `pointer` came from `System.alloc` with this layout.
        unsafe { System.dealloc(pointer, layout) }
    }
}
