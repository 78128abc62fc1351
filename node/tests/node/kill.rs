//! Repeated `kill -9` during each kind of disk write. After a restart, every durable write must be
//! present and every transaction complete.
//!
//! `SHOAL_KILL_RUNS` sets the total number of kills across these tests (10 in the quick tier, and
//! 100 in the full tier).

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use shoal_observer::Info;

use crate::harness::{Client, Server, Worker, request, wait_for};

const WRITERS: usize = 4;

/// Returns `percent` percent of the total number of kills, rounded up.
fn rounds(percent: u64) -> u64 {
    let runs = std::env::var("SHOAL_KILL_RUNS").ok();
    let runs: u64 = runs
        .and_then(|runs| runs.parse().ok())
        .unwrap_or(shoal_testkit::by_tier(10, 100));
    (runs * percent).div_ceil(100)
}

/// One writer's acknowledged counter values with their times, and the highest value it requested.
#[derive(Clone, Debug, Default)]
struct Count {
    acknowledged: Vec<(Instant, u64)>,
    sent: u64,
}

impl Count {
    /// Returns the last value acknowledged at or before `time`.
    fn acknowledged_by(&self, time: Instant) -> u64 {
        let earlier = self.acknowledged.iter().rev().find(|(at, _)| *at <= time);
        earlier.map_or(0, |(_, number)| *number)
    }
}

/// Threads that each increment two keys in one transaction until the server exits.
struct Writers {
    counts: Arc<Mutex<Vec<Count>>>,
    threads: Vec<Worker>,
}

impl Writers {
    fn start(server: &Server, counts: &Arc<Mutex<Vec<Count>>>) -> Self {
        let start = |writer| {
            let (counts, port) = (counts.clone(), server.port);
            Worker::start(move |is_running| count_up(port, writer, &counts, is_running))
        };
        Self {
            counts: counts.clone(),
            threads: (0..WRITERS).map(start).collect(),
        }
    }

    /// Returns the number of acknowledged writes.
    fn progress(&self) -> usize {
        let counts = self.counts.lock().unwrap();
        counts.iter().map(|count| count.acknowledged.len()).sum()
    }

    fn wait_for(&self, more: usize) {
        let goal = self.progress() + more;
        wait_for("writes", || self.progress() >= goal);
    }
}

fn count_up(port: u16, writer: usize, counts: &Mutex<Vec<Count>>, is_running: &dyn Fn() -> bool) {
    let Some(mut client) = Client::try_connect(port) else {
        return;
    };
    let (one, other) = (format!("one:{writer}"), format!("other:{writer}"));
    let commands = [
        &["MULTI"][..],
        &["INCR", &one],
        &["INCR", &other],
        &["EXEC"],
    ];
    let request = commands.map(request).concat();
    while is_running() {
        counts.lock().unwrap()[writer].sent += 1;
        if !client.try_send(&request) {
            return;
        }
        let replies: Vec<_> = commands
            .iter()
            .map_while(|_| client.try_receive())
            .collect();
        let Some(executed) = replies.get(3) else {
            return;
        };
        let number = executed.as_items().and_then(|items| items[0].as_integer());
        let number = number.unwrap_or_else(|| panic!("{executed:?}"));
        let mut counts = counts.lock().unwrap();
        let number = number.try_into().unwrap();
        counts[writer].acknowledged.push((Instant::now(), number));
    }
}

/// Kills the server under load and restarts it. Returns the time of the kill.
fn kill(server: &mut Server, writers: Writers) -> Instant {
    let killed = Instant::now();
    server.kill();
    writers.threads.into_iter().for_each(Worker::stop);
    server.restart();
    killed
}

/// Checks that every transaction is atomic, and that no write acknowledged by `until` is lost.
fn check(server: &Server, counts: &Mutex<Vec<Count>>, until: Instant, what: &str) {
    let mut client = server.client();
    for (writer, count) in counts.lock().unwrap().iter_mut().enumerate() {
        let one = client.number(&["GET", &format!("one:{writer}")]);
        let other = client.number(&["GET", &format!("other:{writer}")]);
        assert_eq!(one, other, "{what}: a transaction was applied partially");
        let least = count.acknowledged_by(until);
        assert!(
            (least..=count.sent).contains(&one),
            "{what}: {one}, not {least}..={}",
            count.sent
        );
        *count = Count {
            acknowledged: vec![(Instant::now(), one)],
            sent: one,
        };
    }
}

fn counts() -> Arc<Mutex<Vec<Count>>> {
    Arc::new(Mutex::new(vec![Count::default(); WRITERS]))
}

fn start_with_aof(fsync: &str) -> Server {
    Server::start(&["--appendonly", "yes", "--save", "", "--appendfsync", fsync])
}

#[test]
fn kill_with_appendfsync_always_loses_no_acknowledged_write() {
    let (mut server, counts) = (start_with_aof("always"), counts());
    for round in 0..rounds(30) {
        let writers = Writers::start(&server, &counts);
        // Vary the moment of the kill.
        writers.wait_for(10 + (round * 7 % 40) as usize);
        let killed = kill(&mut server, writers);
        check(&server, &counts, killed, &format!("round {round}"));
    }
}

#[test]
fn kill_during_aof_rewrite_loses_no_acknowledged_write() {
    let (mut server, counts) = (start_with_aof("always"), counts());
    let directory = server.file("appendonlydir");
    for round in 0..rounds(25) {
        let writers = Writers::start(&server, &counts);
        writers.wait_for(5);
        let before = files_in(&directory);
        server.client().text(&["BGREWRITEAOF"]);
        match round % 3 {
            // Kill immediately, during the rewrite, or as soon as the directory changes.
            0 => {}
            1 => writers.wait_for(1 + (round % 11) as usize),
            _ => wait_for("the AOF directory to change", || {
                files_in(&directory) != before
            }),
        }
        let killed = kill(&mut server, writers);
        check(&server, &counts, killed, &format!("round {round}"));
    }
}

fn files_in(directory: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(directory).unwrap();
    let mut names: Vec<String> = entries
        .filter_map(|entry| Some(entry.ok()?.file_name().to_string_lossy().into_owned()))
        .collect();
    names.sort();
    names
}

#[test]
fn kill_with_appendfsync_everysec_loses_at_most_one_second() {
    let (mut server, counts) = (start_with_aof("everysec"), counts());
    for round in 0..rounds(10) {
        let writers = Writers::start(&server, &counts);
        let enough = Duration::from_millis(1100 + round * 37 % 400);
        let written = wait_for_recent_aof_flush(&server, enough);
        assert!(writers.progress() > 0, "no write was acknowledged");
        kill(&mut server, writers);
        check(&server, &counts, written, &format!("round {round}"));
    }
}

/// Waits at least `enough`, and then until the AOF buffer is empty. Returns a time within the last
/// second by which all writes had reached the kernel. As in Redis, a slow fsync can delay writes
/// for more than a second.
fn wait_for_recent_aof_flush(server: &Server, enough: Duration) -> Instant {
    let (mut client, begun) = (server.client(), Instant::now());
    wait_for("the AOF buffer to be empty", || {
        let asked = Instant::now();
        let info = client.text(&["INFO", "persistence"]);
        let keeps_up = info.contains("aof_buffer_length:0\r");
        let recently = asked.elapsed() < Duration::from_secs(1);
        (keeps_up && recently && begun.elapsed() > enough).then_some(asked)
    })
}

#[test]
fn kill_during_bgsave_under_load_keeps_previous_snapshot() {
    let (mut server, counts) = (
        Server::start(&["--save", "", "--enable-debug-command", "yes"]),
        counts(),
    );
    let mut client = server.client();
    client.text(&["DEBUG", "POPULATE", "2000", "bulk", "100"]);
    for n in 0..2000 {
        client.text(&["SET", &format!("bulk:{n}"), "value"]);
    }
    client.ok(&["SAVE"]);
    let mut saved = Instant::now();
    for round in 0..rounds(20) {
        let writers = Writers::start(&server, &counts);
        writers.wait_for(5);
        let mut client = server.client();
        let finished = round % 4 == 3;
        if finished {
            // Let this snapshot finish, so that later rounds, which are killed during a save,
            // restart from it.
            let begun = Instant::now();
            client.text(&["BGSAVE"]);
            client.wait_for_text(&["INFO", "persistence"], "rdb_bgsave_in_progress:0");
            saved = begun;
        } else {
            client.text(&["CONFIG", "SET", "rdb-key-save-delay", "100"]);
            client.text(&["BGSAVE"]);
            writers.wait_for(1 + (round % 7) as usize);
        }
        kill(&mut server, writers);
        check(&server, &counts, saved, &format!("round {round}"));
        saved = Instant::now();
        let keys = server.client().number(&["DBSIZE"]);
        assert!(keys >= 2000, "round {round}: {keys} keys");
    }
}

#[test]
fn kill_during_nodes_conf_update_keeps_id_and_acknowledged_slots() {
    let mut server = Server::start_node(&["--save", ""]);
    let mut client = server.client();
    let id = client.text(&["CLUSTER", "MYID"]);
    let mut slots = 0;
    for round in 0..rounds(15) {
        let (acknowledged, sent) = add_slots(&mut server, slots, 5 + round * 3 % 17);
        server.restart();
        let mut client = server.client();
        assert_eq!(client.text(&["CLUSTER", "MYID"]), id, "round {round}");
        let info = Info::from(&client.ask(&["CLUSTER", "INFO"]));
        slots = info.number("cluster_slots_assigned").unwrap();
        assert!(
            (acknowledged..=sent).contains(&slots),
            "round {round}: {slots}, not {acknowledged}..={sent}"
        );
    }
}

/// Assigns slots one at a time and kills the server meanwhile. Returns the numbers of slots
/// acknowledged and requested.
fn add_slots(server: &mut Server, from: u64, until_killed: u64) -> (u64, u64) {
    let mut client = server.client();
    let reached = Arc::new(Mutex::new((from, from)));
    let shared = reached.clone();
    let thread = std::thread::spawn(move || {
        for slot in from..16384 {
            shared.lock().unwrap().1 = slot + 1;
            let request = request(&["CLUSTER", "ADDSLOTS", &slot.to_string()]);
            if !client.try_send(&request) || client.try_receive().is_none() {
                return;
            }
            shared.lock().unwrap().0 = slot + 1;
        }
    });
    wait_for("slots", || reached.lock().unwrap().0 >= from + until_killed);
    server.kill();
    thread.join().unwrap();
    *reached.lock().unwrap()
}
