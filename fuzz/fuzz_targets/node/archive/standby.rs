//! Runs an archiver and the follower of a standby, while both clusters and the store have faults.
//!
//! Once the faults end, the standby must have exactly the data of the source, and keep it in a
//! promotion. A restore of each checkpoint must yield the data that the source had at that time.
//!
//! The first three digits select the source, the standby and the archiver's options. The steps are:
//!
//! | Step | Meaning |
//! | --- | --- |
//! | `w` command key | The source executes one of [`WRITES`]. |
//! | `t` n | n + 1 times 200 ms pass. |
//! | `c` | Take a checkpoint, which waits until the archive has all writes. |
//! | `a`, `f` | Kill the archiver or the follower, and start another. |
//! | `n` | The archiver takes new snapshots. |
//! | `s` n | The store works (0), delays and loses requests (1), or is down (2). |
//! | `m` key node, `M` key node | Migrate a key's slot in the source or in the standby. |
//! | `p` node, `P` node | Fail over to a replica of the source or of the standby. |

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_archive::{Error, StandbyConfig, Task, UnixMillis};
use shoal_sim::{ArchiveProcess, HostId, Slot, World};

use super::rig::{FIRST, Rig, STANDBY, contents, node, start, try_on};
use super::script::Script;

/// The numbers of nodes and of shards. A standalone source needs a standalone standby.
const TOPOLOGIES: [(u32, u16); 5] = [(1, 1), (2, 1), (2, 2), (4, 2), (1, 0)];
/// The hash tags of the keys. With two shards, each has some of them.
const TAGS: [&str; 4] = ["a", "b", "c", "d"];
/// Most commands are not idempotent, so that a repeated write changes the result.
const WRITES: [&str; 10] = [
    "INCR {#}n",
    "RPUSH {#}l a-value-that-is-longer-than-a-piece",
    "LPOP {#}l",
    "DEL {#}n",
    "RENAME {#}n {#}old",
    "MULTI; INCR {#}n; HINCRBY {#}h f 1; EXEC",
    "SELECT 1; APPEND {#}s x",
    "XADD {#}x * f v",
    "EXPIRE {#}l 100000",
    "FLUSHDB",
];
/// Bounds the run time, because each checkpoint costs a restore.
const CHECKPOINTS_MAX: usize = 2;
const TIME_MAX: Duration = Duration::from_secs(40);

struct Run {
    rig: Rig,
    has_faults: bool,
    is_store_down: bool,
    checkpoints: Vec<(UnixMillis, BTreeMap<String, [u8; 20]>)>,
}

pub(super) fn run(input: &[u8]) {
    let Some((header, steps)) = input.split_first_chunk::<3>() else {
        return;
    };
    let [source, standby, options] = header.map(|it| usize::from(it.wrapping_sub(b'0')));
    let (source, standby) = match TOPOLOGIES[source % 5] {
        source @ (_, 0) => (source, source),
        source => (source, TOPOLOGIES[standby % 4]),
    };
    let mut rig = Rig::idle(
        start(source.0, source.1, ""),
        start(standby.0, standby.1, STANDBY),
    );
    if options & 1 != 0 {
        (rig.config.segment_len, rig.config.piece_len) = (200, 32);
    }
    if options & 2 != 0 {
        rig.config.snapshot_interval = Duration::from_secs(3);
    }
    rig.start_archiver();
    rig.checkpoint();
    let mut run = Run {
        rig,
        has_faults: false,
        is_store_down: false,
        checkpoints: Vec::new(),
    };
    run.start_follower();
    Script::run(steps, |letter, script| {
        run.rig.source.elapsed() > TIME_MAX || run.step(letter, script)
    });
    run.finish();
}

impl Run {
    fn step(&mut self, letter: u8, script: &mut Script<'_>) -> bool {
        let rig = &mut self.rig;
        match letter {
            b'w' => {
                let (command, tag) = (WRITES[script.digit()], TAGS[script.index(4)]);
                let owner = rig.source.owner_of(tag.as_bytes()).unwrap_or(FIRST);
                try_on(&mut rig.source, owner, &command.replace('#', tag));
            }
            b't' => self.wait(200 * (script.digit() as u64 + 1)),
            b'c' if self.checkpoints.len() < CHECKPOINTS_MAX => {
                self.settle();
                let time = self.rig.checkpoint();
                (self.checkpoints).push((time, contents(&mut self.rig.source)));
            }
            b'a' => {
                rig.kill_archiver();
                rig.start_archiver();
            }
            b'f' => {
                rig.kill_writer();
                self.start_follower();
            }
            b'n' => rig.archivers[0].task.request_snapshots(),
            b's' => {
                let state = script.index(3);
                (self.has_faults, self.is_store_down) = (state == 1, state == 2);
            }
            b'm' => migrate(&mut rig.source, script),
            b'M' => migrate(&mut rig.target, script),
            b'p' => fail_over(&mut rig.source, script),
            b'P' => fail_over(&mut rig.target, script),
            _ => return false,
        }
        true
    }

    fn start_follower(&mut self) {
        // A script can delete most keys while no archiver runs, which looks like a loss.
        let mut config = StandbyConfig::new(node());
        config.accepts_loss = true;
        self.rig.spawn(|seed| Task::follow(config, seed));
    }

    /// Advances time, and then restarts the processes that have exited, as a supervisor would.
    fn wait(&mut self, millis: u64) {
        for process in self.rig.archivers.iter_mut().chain(&mut self.rig.writers) {
            (process.has_faults, process.is_store_down) = (self.has_faults, self.is_store_down);
        }
        self.rig.run(millis);
        if has_exited(&self.rig.archivers[0]) {
            self.rig.kill_archiver();
            self.rig.start_archiver();
        }
        if has_exited(&self.rig.writers[0]) {
            self.rig.kill_writer();
            self.start_follower();
        }
    }

    /// Repairs the store, and lets migrations and failovers end.
    fn settle(&mut self) {
        (self.has_faults, self.is_store_down) = (false, false);
        self.wait(1000);
        self.wait(1000);
    }

    fn finish(mut self) {
        self.settle();
        let rig = &mut self.rig;
        rig.assert_standby_catches_up();
        rig.kill_writer();
        rig.spawn(|seed| Task::promote(StandbyConfig::new(node()), seed));
        rig.join().unwrap();
        assert_eq!(contents(&mut rig.target), contents(&mut rig.source));
        for (time, expected) in self.checkpoints {
            rig.restore(time).unwrap();
            assert_eq!(contents(&mut rig.target), expected, "at {time:?}");
        }
    }
}

/// Returns whether a process has exited, which only an outage may cause.
fn has_exited(process: &ArchiveProcess) -> bool {
    match &process.result {
        None => false,
        Some(Err(Error::Store(_) | Error::Unavailable(..))) => true,
        Some(other) => panic!("a process has exited with {other:?}"),
    }
}

fn migrate(world: &mut World, script: &mut Script<'_>) {
    let tag = TAGS[script.index(4)].as_bytes();
    let to = HostId(script.index(world.hosts().len()) as u32);
    if let Some((from, id)) = world.owner_of(tag).zip(world.id_of(to)) {
        let slot = Slot::of_key(tag);
        let command = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {id}");
        try_on(world, from, &command);
    }
}

fn fail_over(world: &mut World, script: &mut Script<'_>) {
    let host = HostId(script.index(world.hosts().len()) as u32);
    try_on(world, host, "CLUSTER FAILOVER");
}
