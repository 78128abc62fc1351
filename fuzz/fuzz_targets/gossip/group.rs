//! Fuzzes a group of processes that elect a leader, from its founding on.
//!
//! No token has two leaders, tokens are committed in ascending order, and the group has one leader
//! once the faults end. The simulator and its rules are those of the tests of `shoal-group`. Unless
//! the input contains `W`, the wall clocks are stopped, and the group must be founded only once.
//!
//! The input is a script (`shared/script.rs`). The group has five processes if the input starts with
//! `5`, and otherwise three. For example, `T9 k0 T9` kills process 0 of a running group.
//!
//! | Step | Effect |
//! | --- | --- |
//! | `tN`, `TN` | Waits N + 1 times 1 ms, or 250 ms |
//! | `kA`, `KA` | Kills A at once, or at its next save |
//! | `sA` | Starts A from its disk, or thaws it |
//! | `fA` | Freezes A |
//! | `wA` | Restarts A without its disk, provided that all others have become voters |
//! | `WA` | Restarts A without its disk in any case |
//! | `iA`, `cAB`, `h` | Isolates A, blocks the traffic from A to B, or ends all partitions |
//! | `lN` | Sets the greatest latency to 2^N ms |
//! | `gAN…` | Passes the next 16 bytes to A, on its Nth connection |
//! | `dAHLM` | Starts a process from A's state, with the byte at 256 H + L XORed with M, and drops it |
#![no_main]

#[allow(dead_code, reason = "other targets use the rest")]
#[path = "../shared/script.rs"]
mod script;
#[allow(dead_code, reason = "the tests use the rest")]
#[path = "../../../gossip/group/tests/group/world/mod.rs"]
mod world;

use std::time::Duration;

use libfuzzer_sys::fuzz_target;
use shoal_group::{Group, Instant};
use shoal_simnet::HostId;

use script::Script;
use world::{Clocks, TIMEOUT, World};

/// The time after which `T` has no effect, which bounds the run time of an input.
const LAST_WAIT: Instant = Instant::from_micros(40_000_000);

fn step(world: &mut World, letter: u8, script: &mut Script<'_>) -> bool {
    let size = world.hosts.len();
    match letter {
        b't' => world.run(Duration::from_millis(script.digit() as u64 + 1)),
        b'T' => {
            let duration = TIMEOUT / 4 * (script.digit() as u32 + 1);
            if world.clock().instant < LAST_WAIT {
                world.run(duration);
            }
        }
        b'k' => world.crash(script.index(size)),
        b'K' => world.hosts[script.index(size)].fails_at_save = true,
        b's' => {
            let host = script.index(size);
            world.start(host);
            world.thaw(host);
        }
        b'f' => world.freeze(script.index(size)),
        b'w' | b'W' => {
            let host = script.index(size);
            if letter == b'W' || world.may_wipe(host) {
                world.wipe(host);
                world.start(host);
            }
        }
        b'i' => world.isolate(script.index(size)),
        b'c' => {
            let [from, to] = [(); 2].map(|()| HostId(script.index(size) as u32));
            world.network.cut(from, to);
        }
        b'h' => world.network.heal(),
        b'l' => world.network.faults_mut().delay_max = Duration::from_millis(1 << script.digit()),
        b'g' => {
            let host = script.index(size);
            let connection = script.digit();
            let bytes = [(); 16].map(|()| script.byte().wrapping_add(b'0'));
            world.inject(host, connection, &bytes);
        }
        b'd' => start_from_damaged_state(world, script),
        _ => return false,
    }
    true
}

/// Checks that a damaged state is refused, or yields a process that saves a readable state.
fn start_from_damaged_state(world: &World, script: &mut Script<'_>) {
    let host = &world.hosts[script.index(world.hosts.len())];
    let Some(mut state) = host.disk.as_deref().map(Vec::from) else {
        return;
    };
    let offset = usize::from(u16::from_be_bytes([script.byte(), script.byte()])) % state.len();
    state[offset] ^= script.byte();
    let mut now = world.clock();
    let Ok(mut group) = Group::new(host.config.clone(), Some(&state), 1, now) else {
        return;
    };
    for _ in 0..20 {
        now.instant = group.poll_timeout();
        group.handle_timeout(now);
        while let Some(output) = group.poll_output() {
            if let shoal_group::Output::Save(saved) = output {
                let restarted = Group::new(host.config.clone(), Some(&saved), 2, now);
                assert_eq!(restarted.map(|group| group.myself()), Ok(group.myself()));
            }
        }
    }
}

fuzz_target!(|data: &[u8]| {
    let size = if data.starts_with(b"5") { 5 } else { 3 };
    let clocks = match data.contains(&b'W') {
        true => Clocks::Correct,
        false => Clocks::Stopped,
    };
    let mut world = World::new(size, clocks, 1);
    (0..size).for_each(|host| world.start(host));
    Script::run(data, |letter, script| step(&mut world, letter, script));
    world.recover();
    assert!(clocks == Clocks::Correct || world.history.losses == 0);
});
