//! Keeps a copy of a whole cluster through failovers and rebalances. Each line of the standard
//! input is a read command for the copy, such as `GET k`. `DBSIZE` has a reply per shard.
//!
//! The streams of two shards are not ordered: the source's deletion of a moved key can arrive after
//! the target's next write to it. Each shard therefore has its own store. A read goes to the owner
//! of the slot, and fails with `TRYAGAIN` until that store has the slot's keys. A moving key can
//! be missing for a moment if its source does not announce the move, as with Valkey and `MIGRATE`.
#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a program that prints"
)]

mod data;
mod query;
mod shard;

use std::io;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use shoal_commands::CommandFlags;
use shoal_resp::{Args, Frame};
use shoal_slots::SlotMap;

use data::EXTENSIONS;
use query::fetch_slots;
use shard::Shard;

type Result<T, E = Box<dyn std::error::Error>> = std::result::Result<T, E>;

const REFRESH_INTERVAL: Duration = Duration::from_millis(200);

fn main() -> Result<()> {
    let Some(seed) = std::env::args().nth(1) else {
        println!("usage: cluster_capture <host:port>");
        return Ok(());
    };
    let mut map = fetch_slots(&seed.parse()?)?;
    let (sender, lines) = mpsc::sync_channel(1);
    let stdin = || io::stdin().lines().map_while(io::Result::ok);
    std::thread::spawn(move || stdin().try_for_each(|line| sender.send(line)));

    let (mut shards, start) = (Vec::new(), Instant::now());
    let now = || shoal_capture::Instant::ORIGIN + start.elapsed();
    loop {
        shards = match_shards(shards, &map);
        for shard in &mut shards {
            if let Err(error) = shard.refresh(now()) {
                eprintln!("{}: {error}", shard.nodes[0]);
            }
        }
        let deadline = Instant::now() + REFRESH_INTERVAL;
        while Instant::now() < deadline {
            let mut is_idle = true;
            for shard in &mut shards {
                is_idle &= !shard.poll(now())?;
            }
            match lines.recv_timeout(Duration::from_millis(is_idle.into())) {
                Ok(line) => match read(&mut shards, &map, &line) {
                    Ok(reply) => println!("{reply:?}"),
                    Err(error) => println!("{error}"),
                },
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
            }
        }
        let mut nodes = shards.iter().flat_map(|shard| &shard.nodes);
        map = nodes.find_map(|node| fetch_slots(node).ok()).unwrap_or(map);
    }
}

/// Returns a shard for each primary. A promoted replica inherits the store and position of its
/// shard. If no earlier map has listed the replica, its shard starts again from a snapshot.
fn match_shards(mut old: Vec<Shard>, map: &SlotMap) -> Vec<Shard> {
    let mut shards: Vec<Shard> = Vec::new();
    for (range, primary) in map.ranges() {
        if shards.iter().all(|shard| shard.nodes[0] != *primary) {
            let index = old.iter().position(|shard| shard.nodes.contains(primary));
            let mut shard = index.map_or_else(Shard::default, |index| old.swap_remove(index));
            shard.set_nodes(primary, map.replicas(*range.start()));
            shards.push(shard);
        }
    }
    shards
}

/// Executes a read command in database 0 of the copy.
fn read(shards: &mut [Shard], map: &SlotMap, line: &str) -> Result<Frame> {
    let words: Vec<&[u8]> = line.split_whitespace().map(str::as_bytes).collect();
    let args = Args::from_slices(&words);
    let command = (EXTENSIONS.commands())
        .find(args)
        .filter(|it| it.flags.contains(CommandFlags::READONLY));
    let command = command.ok_or("ERR not a read command")?;
    let unsharded = shards.first().map(|it| it.unsharded).unwrap_or_default();
    let mut slots = command
        .keys(args)
        .map(|it| unsharded.slot_of_key(0, it.key));
    let Some(slot) = slots.next() else {
        let replies = shards.iter_mut().map(|shard| shard.data.call(0, &words));
        return Ok(Frame::array(replies.collect::<Result<Vec<_>, _>>()?));
    };
    if slots.any(|other| other != slot) {
        return Err("CROSSSLOT the keys are in different slots".into());
    }
    let owner = shards
        .iter_mut()
        .find(|it| it.nodes.first() == map.primary(slot));
    let owner = owner.filter(|shard| shard.unsharded == unsharded && shard.complete.contains(slot));
    let owner = owner.ok_or("TRYAGAIN the copy lacks this slot")?;
    Ok(owner.data.call(0, &words)?)
}
