//! What a lagging replica costs its primary: the spool, the rate of writes, and who waits.

use shoal_core::ClientId;

use crate::support::net::Net;
use crate::support::{Rig, encode, info_field, whole_cluster};

const MB: u64 = 1 << 20;
const OK: &str = "+OK\r\n";
const COMMON: &str = "save \"\"\nrdbcompression no\nrepl-diskless-sync-delay 0\n\
                      repl-backlog-size 16kb\nenable-debug-command yes\n";
const CACHE: &str = "maxmemory-rss 20mb\nmaxmemory-policy allkeys-lru\n";
const SMALL_BUFFER: &str = "client-output-buffer-limit replica 1mb 0 0\n";
const CANNOT_SPOOL: &str = "Cannot spool the replication stream";

fn set(key: usize, len: usize) -> String {
    format!("SET k{key} {}", format!("{key:010}").repeat(len / 10))
}

/// A primary with one writer, and a replica that reads at a given speed.
struct Link {
    rig: Rig,
    admin: ClientId,
    writer: ClientId,
    replica: ClientId,
    is_waiting: bool,
    pool_peak: u64,
}

impl Link {
    /// Stores `keys` values of 10 KB, and begins a full resync.
    fn new(mut rig: Rig, keys: usize) -> Self {
        let [admin, writer, replica] = [(); 3].map(|()| rig.client());
        (0..keys).for_each(|key| rig.expect(admin, &set(key, 10_000), OK));
        let mut link = Self {
            rig,
            admin,
            writer,
            replica,
            is_waiting: false,
            pool_peak: 0,
        };
        link.reconnect();
        link
    }

    fn standalone(text: &str, keys: usize) -> Self {
        Self::new(Rig::standalone(&format!("{COMMON}{text}")), keys)
    }

    fn reconnect(&mut self) {
        self.rig.disconnect(self.replica);
        self.rig.advance_ms(200);
        self.replica = self.rig.client();
        self.rig.expect(self.replica, "REPLCONF capa eof", OK);
        self.rig.write(self.replica, &encode("PSYNC ? -1"));
    }

    /// Offers 100 writes of `len` bytes per second, while the replica reads `speed` bytes per second.
    /// Returns the completed writes of each second.
    fn run(&mut self, seconds: usize, len: usize, speed: usize) -> Vec<usize> {
        let (mut counts, rig) = (vec![0; seconds], &mut self.rig);
        for step in 0..seconds * 100 {
            if !self.is_waiting {
                rig.write(self.writer, &encode(&set(0, len)));
            }
            rig.advance_ms(10);
            self.is_waiting = rig.read(self.writer) != OK;
            counts[step / 100] += usize::from(!self.is_waiting);
            let mut room = speed / 100;
            while let len @ 1.. = rig.plane.output(self.replica).len().min(room) {
                rig.plane.output_written(self.replica, len);
                room -= len;
            }
            if room > 0 && !rig.closed.contains(&self.replica) && rig.logged("with success") {
                rig.write(self.replica, &encode("REPLCONF ACK 1"));
            }
            if step % 20 == 0 {
                let info = rig.ask(self.admin, "INFO memory");
                let held = info_field(&info, "mem_total_replication_buffers").expect("a field");
                self.pool_peak = self.pool_peak.max(held.parse().expect("a number"));
            }
        }
        counts
    }

    fn is_online(&mut self) -> bool {
        self.rig
            .ask(self.admin, "INFO replication")
            .contains("state=online")
    }

    fn is_spooling(&mut self) -> bool {
        self.rig
            .ask(self.admin, "INFO replication")
            .contains("repl_spool_size")
    }
}

#[test]
fn resync_of_a_full_node_costs_neither_writes_nor_keys() {
    for text in [CACHE, "maxmemory-rss 20mb\n"] {
        let mut link = Link::standalone(text, 1200);
        assert_eq!(link.run(10, 3000, 1_000_000), [100; 10]);
        assert!(link.is_spooling());
        assert_eq!(link.rig.disk.names().count(), 0);
        assert_eq!(link.run(10, 3000, 1_000_000), [100; 10]);
        assert!(link.is_online() && !link.is_spooling());
        assert!(link.pool_peak < MB, "{}", link.pool_peak);
        link.rig.expect(link.admin, "DBSIZE", ":1200\r\n");
    }
}

#[test]
fn replicas_at_different_offsets_get_every_byte_from_the_spool() {
    let mut net = Net::start(3, &format!("{COMMON}maxmemory-rss 8mb\n"));
    net.replicate(1, 0);
    net.replicate(2, 0);
    let mut largest = 0;
    // One replica always lags, so the spool must free its oldest files while it stays open.
    for step in 0..2400 {
        net.hold(1, step % 500 != 0);
        net.hold(2, step % 500 != 250);
        net.expect(0, &set(step % 100, 9000 + step), OK);
        net.ask(0, &format!("APPEND order {step}"));
        if step % 250 == 0 {
            net.advance_ms(500);
            let info = net.ask(0, "INFO replication");
            let size = info_field(&info, "repl_spool_size").map_or(0, |it| it.parse().unwrap());
            largest = largest.max(size);
        }
    }
    assert!((MB..8 * MB).contains(&largest), "{largest}");
    (1..3).for_each(|n| net.hold(n, false));
    net.advance_ms(1000);
    let digest = net.ask(0, "DEBUG DIGEST");
    (1..3).for_each(|n| net.expect(n, "DEBUG DIGEST", &digest));
    assert_eq!(net.info(0, "sync_full"), "2");
    assert_eq!(net.info(0, "sync_partial_ok"), "0");
}

#[test]
fn transaction_larger_than_the_pool_does_not_disconnect_a_replica() {
    let mut net = Net::replicated(&format!("{COMMON}{CACHE}"));
    (0..1200).for_each(|key| net.expect(0, &set(key, 10_000), OK));
    net.advance_ms(200);
    let mut commands = vec!["MULTI".to_owned()];
    commands.extend((0..250).map(|_| set(0, 10_000)));
    commands.push("EXEC".into());
    let mut reply = String::new();
    for command in commands {
        reply = net.ask(0, &command);
        net.advance_ms(20);
    }
    net.advance_ms(1000);
    assert!((reply + &net.read(0)).contains("*250\r\n"));
    assert_eq!(net.info(0, "sync_full"), "1");
}

#[test]
fn full_disk_limits_a_resync_to_memory() {
    let mut link = Link::standalone(CACHE, 1200);
    link.rig.disk_is_full = true;
    let counts = link.run(16, 3000, 1_000_000);
    assert!(counts.iter().all(|it| *it > 0), "{counts:?}");
    assert!(link.is_online() && link.pool_peak < 2 * MB);
    assert_eq!(link.rig.count_logged(CANNOT_SPOOL), 1);
}

#[test]
fn failing_disk_ends_the_spool_and_its_replica_but_not_the_writes() {
    for stalls in [false, true] {
        let mut link = Link::standalone(CACHE, 1200);
        link.run(4, 5000, 500_000);
        assert!(link.is_spooling());
        (link.rig.disk_stalls, link.rig.disk_is_full) = (stalls, !stalls);
        assert_eq!(link.run(6, 10_000, 500_000)[5], 100);
        assert!(link.rig.logged(CANNOT_SPOOL) && link.rig.closed.contains(&link.replica));
        assert!(!link.is_spooling() && link.pool_peak < 2 * MB);
    }
}

#[test]
fn stop_of_the_primary_is_not_taken_for_a_stalled_disk() {
    let mut link = Link::standalone(CACHE, 1200);
    link.run(4, 5000, 500_000);
    link.rig.disk_stalls = true;
    link.run(2, 10_000, 500_000);
    assert!(link.is_waiting);
    link.rig.now.instant += core::time::Duration::from_secs(5);
    assert!(link.is_spooling());
    link.rig.resume_disk();
    assert!(!link.rig.logged(CANNOT_SPOOL));
}

#[test]
fn shrinking_pool_does_not_disconnect_a_replica() {
    for is_full in [false, true] {
        let mut link = Link::standalone(CACHE, 600);
        link.rig.disk_is_full = is_full;
        link.run(4, 10_000, 1_000_000);
        link.rig
            .expect(link.admin, "DEBUG POPULATE 550 burst 10000", OK);
        link.run(10, 1000, 1_000_000);
        assert!(link.is_online());
    }
}

#[test]
fn resync_spreads_its_buffer_over_the_remaining_time() {
    for text in ["", "repl-diskless-sync no\n"] {
        let mut link = Link::standalone(&format!("{SMALL_BUFFER}{text}"), 2000);
        let counts = link.run(19, 1000, 1_000_000);
        assert!(
            counts[4..].iter().all(|it| (8..50).contains(it)),
            "{counts:?}"
        );
        assert_eq!(link.run(4, 1000, 1_000_000)[3], 100);
        assert!(link.is_online());
    }
}

#[test]
fn resync_that_is_too_slow_to_finish_does_not_slow_writes() {
    let mut link = Link::standalone(SMALL_BUFFER, 2000);
    assert_eq!(link.run(12, 1000, 10_000), [100; 12]);
    assert!(link.rig.logged("too slow to end") && link.rig.closed.contains(&link.replica));
}

#[test]
fn replica_that_fails_after_slowing_writes_is_not_awaited_for_a_while() {
    let mut link = Link::standalone(SMALL_BUFFER, 1200);
    let mut is_awaited_after = |seconds: u64| {
        link.rig.disconnect(link.replica);
        link.replica = link.rig.client();
        link.rig.advance_ms(seconds * 1000);
        link.reconnect();
        link.run(9, 1000, 1_000_000) != [100; 9]
    };
    let attempts = [0, 0, 0, 60, 70, 70].map(&mut is_awaited_after);
    assert_eq!(attempts, [true, false, false, true, false, true]);
}

#[test]
fn commands_that_only_read_overtake_waiting_writes() {
    let text = format!("{COMMON}{SMALL_BUFFER}");
    for (rig, uses_bus) in [
        (Rig::standalone(&text), false),
        (Rig::cluster(whole_cluster(), &text), true),
    ] {
        let Link {
            mut rig,
            admin,
            writer,
            replica,
            ..
        } = Link::new(rig, 1);
        rig.advance_ms(10);
        rig.read(replica);
        rig.ask(replica, "REPLCONF ACK 1");
        rig.expect(admin, "PFADD h a", ":1\r\n");
        assert!((0..100).any(|_| rig.ask(writer, &set(0, 10_000)).is_empty()));
        rig.expect(admin, "PFCOUNT h", ":1\r\n");
        let read = "EVAL redis.call('time');return(redis.call('exists',KEYS[1])) 1 n";
        rig.expect(admin, read, ":0\r\n");
        let scripts = [
            "redis.call('time') redis.pcall('incr', KEYS[1])",
            "for i = 1, 3e6 do end redis.call('incr', KEYS[1])",
        ];
        for script in scripts {
            let client = rig.client();
            assert_eq!(
                rig.call(client, &[b"EVAL", script.as_bytes(), b"1", b"n"]),
                ""
            );
        }
        rig.advance_ms(100);
        rig.expect(admin, read, ":0\r\n");
        let (publisher, message) = (rig.client(), format!("PUBLISH c {}", "m".repeat(1000)));
        rig.expect(publisher, &message, ":0\r\n");
        assert_eq!(rig.ask(publisher, &message) == ":0\r\n", uses_bus);
        rig.expect(admin, "CLIENT PAUSE 100 WRITE", OK);
        let paused = rig.client();
        rig.block(paused, "PFCOUNT h");
        rig.advance_ms(5000);
        rig.expect(admin, "GET n", "$1\r\n2\r\n");
    }
}
