//! No change to a large value makes a running snapshot serialize that value in one step.

use shoal_core::ClientId;

use crate::support::Rig;
use crate::support::files::digest;
use crate::support::net::Net;

const OPTIONS: &str = "enable-debug-command yes\nsave \"\"\nrdbcompression no";
/// Far less than the 5 MB of a large value.
const STEP_MAX: usize = 1 << 20;

/// Returns commands that create the hash `large`.
fn large_hash() -> impl Iterator<Item = String> {
    (0..50).map(|batch| {
        let pairs = (0..1000).map(|n| format!(" {batch}:{n} {}", "x".repeat(100)));
        format!("HSET large{}", pairs.collect::<String>())
    })
}

/// Returns the number of snapshot bytes that are serialized and not written to the disk.
fn serialized(rig: &Rig) -> usize {
    let queued = rig
        .disk_queue
        .iter()
        .map(|request| match &request.operation {
            shoal_core::DiskOperation::Write { bytes, .. } => bytes.len(),
            _ => 0,
        });
    let keyspace = rig.plane.keyspace();
    queued.sum::<usize>() + keyspace.snapshot_memory() - keyspace.snapshot_flushed_memory()
}

/// A server whose snapshot has written a part of the value `large`, if any.
struct Saving {
    rig: Rig,
    client: ClientId,
    digest: String,
}

impl Saving {
    fn start(commands: impl Iterator<Item = String>, steps: usize) -> Self {
        let (mut rig, [client]) = Rig::standalone(OPTIONS).with_clients();
        commands.for_each(|command| drop(rig.ask(client, &command)));
        let digest = digest(&mut rig);
        rig.ask(client, "BGSAVE");
        rig.disk_stalls = true;
        let mut saving = Self {
            rig,
            client,
            digest,
        };
        (0..steps).for_each(|_| saving.step());
        saving
    }

    /// Fires the timers once, and checks that they serialize little.
    fn step(&mut self) {
        let before = serialized(&self.rig);
        self.rig.plane.handle_timeout(self.rig.now);
        self.rig.drain();
        assert!(serialized(&self.rig) < before + STEP_MAX);
    }

    /// Sends a command, and checks that it serializes little.
    fn call(&mut self, args: &[&str]) -> String {
        let before = serialized(&self.rig);
        let args: Vec<_> = args.iter().map(|arg| arg.as_bytes()).collect();
        let reply = self.rig.call(self.client, &args);
        assert!(serialized(&self.rig) < before + STEP_MAX, "{reply}");
        reply
    }

    fn pass_time(&mut self, millis: u64) {
        self.rig.now.instant += core::time::Duration::from_millis(millis);
        self.rig.now.unix_micros += millis * 1000;
    }

    /// Completes the snapshot, checks its contents, and returns the replies that were delayed.
    fn finish(mut self) -> String {
        self.rig.resume_disk();
        assert_eq!(self.rig.plane.keyspace().snapshot_memory(), 0);
        let mut restarted = Rig::boot(OPTIONS, self.rig.disk.clone());
        assert_eq!(digest(&mut restarted), self.digest);
        self.rig.read(self.client)
    }
}

/// Runs `test` for a hash and a string with a TTL, each before and while the value is being saved.
fn for_each_large_value(test: impl Fn(Saving)) {
    for steps in [0, 3] {
        let expire = ["PEXPIRE large 500".to_owned()];
        test(Saving::start(large_hash().chain(expire.clone()), steps));
        let string = ["SETRANGE large 5000000 x".to_owned()];
        test(Saving::start(string.into_iter().chain(expire), steps));
    }
}

#[test]
fn lazily_expired_large_value_is_saved_in_steps() {
    for_each_large_value(|mut saving| {
        saving.pass_time(600);
        assert_eq!(saving.call(&["EXISTS", "large"]), ":0\r\n");
        assert_eq!(saving.call(&["SET", "large", "new"]), "+OK\r\n");
        saving.finish();
    });
}

#[test]
fn actively_expired_large_value_is_saved_in_steps() {
    for_each_large_value(|mut saving| {
        saving.pass_time(600);
        saving.step();
        assert_eq!(saving.call(&["DBSIZE"]), ":0\r\n");
        saving.finish();
    });
}

#[test]
fn evicted_large_value_is_saved_in_steps() {
    for_each_large_value(|mut saving| {
        saving.call(&[
            "CONFIG",
            "SET",
            "maxmemory-policy",
            "allkeys-random",
            "maxmemory",
            "3mb",
        ]);
        saving.step();
        assert_eq!(saving.call(&["DBSIZE"]), ":0\r\n");
        saving.finish();
    });
}

#[test]
fn flushed_large_value_is_saved_in_steps() {
    for_each_large_value(|mut saving| {
        assert_eq!(saving.call(&["FLUSHDB", "ASYNC"]), "+OK\r\n");
        saving.finish();
    });
}

#[test]
fn write_that_waits_for_a_large_value_runs_once_the_value_has_expired() {
    for_each_large_value(|mut saving| {
        assert_eq!(saving.call(&["DEL", "large"]), "");
        saving.pass_time(600);
        (0..2).for_each(|_| saving.step());
        assert_eq!(saving.rig.read(saving.client), ":0\r\n");
        saving.finish();
    });
}

#[test]
fn value_for_which_a_write_has_waited_a_second_is_saved_in_steps_despite_a_stalled_disk() {
    let mut saving = Saving::start(large_hash(), 0);
    assert_eq!(saving.call(&["HSET", "large", "0:0", "new"]), "");
    saving.pass_time(1100);
    let answered = (0..10_000).any(|_| {
        saving.step();
        saving.rig.read(saving.client) == ":0\r\n"
    });
    assert!(answered);
    saving.finish();
}

#[test]
fn expired_fields_of_a_large_hash_are_removed_after_it_is_saved() {
    let expire = ["HPEXPIRE large 500 FIELDS 1 0:0".to_owned()];
    let mut saving = Saving::start(large_hash().chain(expire), 0);
    saving.pass_time(600);
    saving.step();
    assert_eq!(saving.call(&["HEXISTS", "large", "0:0"]), ":0\r\n");
    saving.rig.resume_disk();
    saving.rig.advance_ms(300);
    assert_eq!(saving.rig.stat(saving.client, "expired_fields"), 1);
    saving.finish();
}

#[test]
fn script_that_modifies_an_undeclared_large_value_is_restarted_after_the_value_is_saved() {
    for script in [
        "redis.call('hset', 'large', 'n', 0) return redis.call('incr', 'runs')",
        "redis.call('select', 0) redis.call('hlen', 'large') redis.call('del', 'large') \
         return redis.call('incr', 'runs')",
        "while not pcall(redis.call, 'hset', 'large', 'n', 0) do redis.pcall('incr', 'runs') end \
         return redis.call('incr', 'runs')",
    ] {
        let mut saving = Saving::start(large_hash(), 0);
        assert_eq!(saving.call(&["EVAL", script, "0"]), "");
        let other = saving.rig.client();
        assert_eq!(saving.rig.ask(other, "SET other 1"), "+OK\r\n");
        assert_eq!(saving.rig.stat(other, "total_error_replies"), 0);
        assert_eq!(saving.finish(), ":1\r\n", "{script}");
    }
}

#[test]
fn script_that_has_written_is_not_restarted() {
    let script = "redis.call('incr', 'runs') redis.call('hset', 'large', 'n', 0) \
                  return redis.call('get', 'runs')";
    let mut saving = Saving::start(large_hash(), 0);
    let reply = saving
        .rig
        .call(saving.client, &[b"EVAL", script.as_bytes(), b"0"]);
    assert_eq!(reply, "$1\r\n1\r\n");
    saving.finish();
}

#[test]
fn replica_postpones_a_write_or_a_whole_transaction_until_the_large_value_is_saved() {
    let write = "HSET large 0:0 new";
    let transaction = [
        "SELECT 1",
        "MULTI",
        "SET first 1",
        "SELECT 0",
        write,
        "EXEC",
    ];
    for commands in [&[write][..], &transaction] {
        let mut net = Net::start(2, OPTIONS);
        net.max_read_len = 1 << 20;
        large_hash().for_each(|command| drop(net.ask(0, &command)));
        net.replicate(1, 0);
        let before = digest(&mut net.rigs[1]);
        net.rigs[1].disk_stalls = true;
        net.ask_locally(1, "BGSAVE");
        commands
            .iter()
            .for_each(|command| drop(net.ask(0, command)));
        assert_eq!(digest(&mut net.rigs[1]), before);
        net.rigs[1].resume_disk();
        net.advance_ms(200);
        assert_eq!(digest(&mut net.rigs[1]), digest(&mut net.rigs[0]));
        let mut restarted = Rig::boot(OPTIONS, net.rigs[1].disk.clone());
        assert_eq!(digest(&mut restarted), before);
    }
}
