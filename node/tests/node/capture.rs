//! Change capture against Shoal and each Redis and Valkey version. A second server of the same
//! program applies the captured changes, and must end up with the same data.

mod migration;
#[cfg(feature = "json")]
mod modules;

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::time::{Duration, Instant};

use shoal_capture::{
    Bytes, Capture, CaptureError, Change, Config, Credentials, Position, Stream, StreamId, Value,
};

use crate::harness::dataset::{change, change_field_ttls, contents, fill, fill_field_ttls};
use crate::harness::{
    Client, Server, WAIT_TIMEOUT, shoal, uninterrupted, wait_for_long, with_each_peer,
};

fn start(program: &Path) -> Server {
    start_with(program, &[])
}

fn start_with(program: &Path, options: &[&str]) -> Server {
    // The tests send no acknowledgments while they compare data, which is slow on a busy machine.
    let debug = ["--enable-debug-command", "yes", "--repl-timeout", "600"];
    let sync = ["--save", "", "--repl-diskless-sync-delay", "0"];
    Server::start_program(program, &[&debug[..], &sync, options].concat())
}

/// A capture and its connection.
struct Follower {
    capture: Capture,
    socket: TcpStream,
    start: Instant,
}

impl Follower {
    fn new(server: &Server, config: Config, position: Option<Position>) -> Self {
        let socket = TcpStream::connect(("127.0.0.1", server.port)).unwrap();
        let poll = Duration::from_millis(20);
        socket.set_read_timeout(Some(poll)).unwrap();
        Self {
            capture: Capture::new(config, position, shoal_capture::Instant::ORIGIN),
            socket,
            start: Instant::now(),
        }
    }

    /// Returns the next change, or `None` after one read from the connection.
    fn poll(&mut self) -> Result<Option<Change>, CaptureError> {
        let now = shoal_capture::Instant::ORIGIN + self.start.elapsed();
        if let Some(change) = self.capture.poll_change(now)? {
            return Ok(Some(change));
        }
        while let Some(bytes) = self.capture.poll_transmit() {
            self.socket.write_all(&bytes).unwrap();
        }
        let mut buffer = [0; 16 * 1024];
        match uninterrupted(|| self.socket.read(&mut buffer)) {
            Ok(0) => panic!("the server closed the connection"),
            Ok(len) => self.capture.handle_bytes(now, &buffer[..len]),
            Err(error) => assert_eq!(error.kind(), ErrorKind::WouldBlock),
        }
        self.capture.handle_timeout(now);
        Ok(None)
    }

    fn next(&mut self) -> Result<Change, CaptureError> {
        let deadline = Instant::now() + 10 * WAIT_TIMEOUT;
        loop {
            if let Some(change) = self.poll()? {
                return Ok(change);
            }
            assert!(Instant::now() < deadline, "still waiting for a change");
        }
    }

    /// Returns the changes of a full resync, and the position after them.
    fn snapshot(&mut self) -> (Vec<Change>, Position) {
        assert_eq!(self.next(), Ok(Change::FullResync));
        let mut changes = Vec::new();
        loop {
            match self.next().unwrap() {
                Change::SnapshotEnd { position } => return (changes, position),
                change => changes.push(change),
            }
        }
    }

    /// Returns the commands of the next transaction as text, and the position after it.
    fn transaction(&mut self) -> (String, Position) {
        let Change::Transaction { commands, position } = self.next().unwrap() else {
            panic!("expected a transaction");
        };
        let lines = commands.iter().map(|command| {
            let line = command.args.join(&b' ');
            format!("[{}] {}", command.db, line.escape_ascii())
        });
        (lines.collect::<Vec<_>>().join("; "), position)
    }
}

/// Sends a command and asserts that it succeeds.
fn send(client: &mut Client, args: &[&[u8]]) {
    let reply = client.ask_bytes(args);
    assert!(reply.as_error().is_none(), "{args:?}: {reply:?}");
}

fn run(client: &mut Client, lines: &[&str]) {
    for line in lines {
        let args: Vec<_> = line.split(' ').map(str::as_bytes).collect();
        send(client, &args);
    }
}

fn apply(mirror: &mut Client, change: Change) {
    match change {
        Change::Key {
            db,
            key,
            value,
            expire_at,
        } => {
            run(mirror, &[&format!("SELECT {db}")]);
            write_value(mirror, &key, value);
            if let Some(time) = expire_at {
                send(mirror, &[b"PEXPIREAT", &key, time.0.to_string().as_bytes()]);
            }
        }
        Change::Transaction { commands, .. } => {
            for command in commands {
                run(mirror, &[&format!("SELECT {}", command.db)]);
                let args: Vec<&[u8]> = command.args.iter().map(AsRef::as_ref).collect();
                send(mirror, &args);
            }
        }
        other => panic!("unexpected change: {other:?}"),
    }
}

fn write_value(mirror: &mut Client, key: &[u8], value: Value) {
    let mut write = |name: &str, rest: Vec<Bytes>| {
        let mut args = vec![name.as_bytes(), key];
        args.extend(rest.iter().map(|arg| &arg[..]));
        send(mirror, &args);
    };
    let id = |id: StreamId| Bytes::from(format!("{}-{}", id.ms, id.seq));
    match value {
        Value::String(text) => write("SET", vec![text]),
        Value::List(elements) => write("RPUSH", elements),
        Value::Set(members) => write("SADD", members),
        Value::SortedSet(members) => {
            let args = |(member, score): (Bytes, f64)| [score.to_string().into(), member];
            write("ZADD", members.into_iter().flat_map(args).collect());
        }
        Value::Hash(fields) => {
            let pairs = fields.iter().flat_map(|it| [&it.field, &it.value]);
            write("HSET", pairs.cloned().collect());
            for field in fields {
                if let Some(time) = field.expire_at {
                    let time = time.to_string().into();
                    let args = vec![time, "FIELDS".into(), "1".into(), field.field];
                    write("HPEXPIREAT", args);
                }
            }
        }
        Value::Stream(stream) => {
            let Stream {
                entries, last_id, ..
            } = *stream;
            if entries.is_empty() {
                let trimmed = ["MAXLEN".into(), "0".into(), id(last_id)];
                write("XADD", [&trimmed[..], &["f".into(), "v".into()]].concat());
            }
            for entry in entries {
                let fields = entry.fields.into_iter().flat_map(<[Bytes; 2]>::from);
                write("XADD", [id(entry.id)].into_iter().chain(fields).collect());
            }
            for group in stream.groups {
                let last = id(group.last_id);
                send(mirror, &[b"XGROUP", b"CREATE", key, &group.name, &last]);
            }
        }
        other => panic!("unexpected value: {other:?}"),
    }
}

fn check_dataset_is_reproduced(program: &Path) {
    let (source, target) = (start(program), start(program));
    let mut client = source.client().long_timeout();
    let mut mirror = target.client().long_timeout();
    fill(&mut client);
    fill_field_ttls(&mut client);
    // A stream of more than 64 KiB, which the RDB reader returns in several parts.
    for n in 0..300 {
        let text: String = (0..100).map(|i| (n * 7919 + i * i).to_string()).collect();
        run(&mut client, &[&format!("XADD long * text {text}")]);
    }

    let mut follower = Follower::new(&source, Config::default(), None);
    for key in follower.snapshot().0 {
        apply(&mut mirror, key);
    }
    assert_eq!(contents(&mut mirror), contents(&mut client));

    change(&mut client, "stream");
    change_field_ttls(&mut client, "stream");
    wait_for_long("the same data", || {
        // The second call returns the first change of the read that the first call made.
        while let Some(change) = follower
            .poll()
            .unwrap()
            .or_else(|| follower.poll().unwrap())
        {
            apply(&mut mirror, change);
        }
        contents(&mut mirror) == contents(&mut client)
    });
}

#[test]
fn snapshot_and_transactions_reproduce_the_dataset() {
    check_dataset_is_reproduced(&shoal());
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn snapshot_and_transactions_of_redis_and_valkey_reproduce_the_dataset() {
    with_each_peer(check_dataset_is_reproduced);
}

/// Returns the number of replicas that the server counts while a default capture follows it.
fn replicas_with_capture(program: &Path) -> String {
    let server = start(program);
    let mut follower = Follower::new(&server, Config::default(), None);
    let mut client = server.client();
    follower.snapshot();
    client.ok(&["SET", "k", "1"]);
    assert_eq!(follower.transaction().0, "[0] SET k 1");
    let info = shoal_observer::Info::from(&client.ask(&["INFO", "replication"]));
    info.get("connected_slaves").unwrap().into()
}

#[test]
fn default_capture_is_no_replica_for_shoal() {
    assert_eq!(replicas_with_capture(&shoal()), "0");
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn default_capture_is_a_replica_for_redis_and_valkey() {
    with_each_peer(|program| assert_eq!(replicas_with_capture(program), "1"));
}

fn check_saved_position_resumes(program: &Path) {
    let server = start(program);
    let mut client = server.client();
    // The other tests receive diskless snapshots.
    client.ok(&["CONFIG", "SET", "repl-diskless-sync", "no"]);
    let mut follower = Follower::new(&server, Config::default(), None);
    assert_eq!(follower.snapshot().0, []);
    run(&mut client, &["SELECT 3"]);
    run(&mut client, &["MULTI", "SET a 1", "SET b 1", "EXEC"]);
    run(&mut client, &["MULTI", "SET a 2", "SET b 2", "EXEC"]);
    let (first, saved) = follower.transaction();
    assert_eq!(first, "[3] SET a 1; [3] SET b 1");
    drop(follower);

    let position = saved.to_string().parse().unwrap();
    let mut follower = Follower::new(&server, Config::default(), Some(position));
    assert_eq!(follower.next(), Ok(Change::Resumed { position }));
    assert_eq!(follower.transaction().0, "[3] SET a 2; [3] SET b 2");

    client.text(&["DEBUG", "CHANGE-REPL-ID"]);
    let mut follower = Follower::new(&server, Config::default(), Some(position));
    assert_eq!(follower.snapshot().0.len(), 2);
}

#[test]
fn saved_position_resumes_after_its_transaction_until_the_history_changes() {
    check_saved_position_resumes(&shoal());
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn saved_position_resumes_on_redis_and_valkey_until_the_history_changes() {
    with_each_peer(check_saved_position_resumes);
}

fn check_resume_after_promotion(program: &Path) {
    let (primary, replica) = (start(program), start(program));
    let (mut client, mut promoted) = (primary.client(), replica.client());
    promoted.ok(&["REPLICAOF", "127.0.0.1", &primary.port.to_string()]);
    promoted.wait_for_text(&["INFO", "replication"], "master_link_status:up");
    let (_, saved) = Follower::new(&primary, Config::default(), None).snapshot();
    client.ok(&["SET", "k", "old"]);
    promoted.wait_for_reply(&["GET", "k"], "old");
    promoted.ok(&["REPLICAOF", "NO", "ONE"]);

    let mut follower = Follower::new(&replica, Config::default(), Some(saved));
    let Ok(Change::Resumed { position }) = follower.next() else {
        panic!("expected a partial resync");
    };
    assert!(position.replid != saved.replid && position.offset == saved.offset);
    assert_eq!(follower.transaction().0, "[0] SET k old");
}

#[test]
fn position_from_the_old_primary_resumes_on_the_promoted_replica() {
    check_resume_after_promotion(&shoal());
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn position_from_the_old_primary_resumes_on_a_promoted_redis_or_valkey_replica() {
    with_each_peer(check_resume_after_promotion);
}

fn check_credentials_and_wait(program: &Path) {
    let server = start(program);
    let mut client = server.client();
    let user = "ACL SETUSER capture on >secret +ping +replconf +psync";
    run(&mut client, &[user, "CONFIG SET requirepass other"]);
    run(&mut client, &["AUTH other"]);
    let with_password = |password: &str| {
        let mut config = Config::default();
        config.passive = false;
        config.credentials = Some(Credentials {
            user: Some("capture".into()),
            password: password.into(),
        });
        config
    };
    for (config, code) in [
        (Config::default(), "NOAUTH"),
        (with_password("wrong"), "WRONGPASS"),
    ] {
        let error = Follower::new(&server, config, None).next().unwrap_err();
        assert!(matches!(error, CaptureError::Refused(_)), "{error:?}");
        assert_contains!(error.to_string(), code);
    }

    let mut follower = Follower::new(&server, with_password("secret"), None);
    follower.snapshot();
    client.ok(&["SET", "k", "v"]);
    assert_eq!(follower.transaction().0, "[0] SET k v");
    let wait = std::thread::spawn(move || client.long_timeout().text(&["WAIT", "1", "0"]));
    wait_for_long("the reply to WAIT", || {
        assert_eq!(follower.poll(), Ok(None));
        wait.is_finished()
    });
    assert_eq!(wait.join().unwrap(), "1");
}

#[test]
fn capture_needs_credentials_and_counts_for_wait_unless_it_is_passive() {
    check_credentials_and_wait(&shoal());
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn capture_of_redis_and_valkey_needs_credentials_and_counts_as_a_replica_for_wait() {
    with_each_peer(check_credentials_and_wait);
}
