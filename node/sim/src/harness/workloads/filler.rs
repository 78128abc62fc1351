//! Keeps the memory of one shard full, as it is in a cache.

use std::collections::VecDeque;

use shoal_simworld::{Draw, Session, SimError};

use super::client::{Client, Progress};
use super::crowd::Crowd;
use super::{Workload, split};
use crate::harness::cluster::{Cluster, TAGS};

const VALUE_LEN: u64 = 40_000;
/// The bytes by which one write and the growth of a table can take the keys beyond their limit.
const SLACK: u64 = 3 * VALUE_LEN;

/// Adds keys with TTLs, and deletes old ones after a refusal. Another client never reads its replies.
///
/// A node must not let its keys grow beyond their limit, and must accept writes far below it.
pub(crate) struct Filler {
    tag: &'static str,
    client: Client,
    keys: VecDeque<String>,
    written: u32,
    /// Whether the last write was refused.
    is_full: bool,
    /// The number of consecutive refusals by a node that had room, or could evict any key.
    needless_refusals: u32,
    stalled_reader: Option<Session>,
    crowd: Crowd,
}

impl Filler {
    pub(crate) fn new(draw: &mut Draw) -> Self {
        let tag = draw.pick(&TAGS);
        Self {
            tag,
            client: Client::new(tag, draw.pick(&[60, 200])),
            keys: VecDeque::new(),
            written: 0,
            is_full: false,
            needless_refusals: 0,
            stalled_reader: None,
            crowd: Crowd::default(),
        }
    }

    fn write(&mut self, cluster: &mut Cluster) -> Result<(), SimError> {
        self.written += 1;
        let (key, host) = (
            format!("filler{}{{{}}}", self.written, self.tag),
            self.client.host,
        );
        let before = cluster.memory.usage(&cluster.world, host);
        let commands = [
            format!("SETRANGE {key} {VALUE_LEN} x"),
            format!("EXPIRE {key} 3600"),
        ];
        self.client
            .call(&mut cluster.world, &commands.map(|it| split(&it)));
        self.keys.push_back(key);
        if let Some(((before, _), (used, limit))) =
            before.zip(cluster.memory.usage(&cluster.world, host))
        {
            ensure!(
                used < before + VALUE_LEN || used <= limit + SLACK,
                "{host} lets its keys grow from {before} to {used} of {limit} bytes: {:?}",
                cluster.world.inspect(host, &["INFO", "memory", "clients"])
            );
        }
        Ok(())
    }

    fn handle_refusal(&mut self, cluster: &mut Cluster) -> Result<(), SimError> {
        cluster.count("memory: write refused");
        let host = self.client.host;
        let usage = cluster.memory.usage(&cluster.world, host);
        let has_room = usage.is_some_and(|(used, limit)| used < limit / 2);
        // `maxmemory` also counts buffers and statistics, which can outweigh the keys of a run.
        let is_needless = cluster.memory.uses_budget
            && (has_room || cluster.setup.evicts)
            && cluster.is_undisturbed()
            && self.stalled_reader.is_none();
        self.needless_refusals = (self.needless_refusals + 1) * u32::from(is_needless);
        self.is_full = true;
        ensure!(
            self.needless_refusals < 20,
            "{host} keeps refusing writes with {usage:?} bytes"
        );
        Ok(())
    }

    fn toggle_reader(&mut self, cluster: &mut Cluster) {
        if let Some(reader) = self.stalled_reader.take() {
            if reader.is_alive(&cluster.world) && !reader.is_open(&cluster.world) {
                cluster.count("memory: stalled reader closed");
            }
            reader.disconnect(&mut cluster.world);
        } else if let Some(key) = self.keys.back().filter(|_| cluster.memory.uses_budget) {
            let read: &[&str] = &["GETRANGE", key, "0", "9999"];
            self.stalled_reader = Session::open(&mut cluster.world, self.client.host, &[read; 150]);
        }
    }
}

impl Workload for Filler {
    fn step(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        self.crowd.step(cluster, draw)?;
        match self.client.poll(cluster, draw)? {
            Progress::Ready if core::mem::take(&mut self.is_full) && draw.one_in(3) => {
                let count = self.keys.len().min(draw.pick(&[1, 3, 12]));
                let verb = draw.pick(&["DEL", "UNLINK"]);
                let deletions = self
                    .keys
                    .drain(..count)
                    .map(|key| split(&format!("{verb} {key}")));
                self.client
                    .call(&mut cluster.world, &Vec::from_iter(deletions));
            }
            Progress::Ready if draw.one_in(50) => self.toggle_reader(cluster),
            Progress::Ready if cluster.memory.uses_budget && draw.one_in(25) => {
                self.crowd.start(cluster, draw, self.client.host, self.tag)
            }
            Progress::Ready => self.write(cluster)?,
            Progress::Refused if self.client.is_out_of_memory => {
                self.keys.pop_back();
                self.handle_refusal(cluster)?;
            }
            Progress::Replied(replies) if replies[0].as_integer() > Some(1) => {
                self.needless_refusals = 0
            }
            _ => {}
        }
        Ok(())
    }

    fn stop(&mut self, cluster: &mut Cluster) {
        self.client.disconnect(&mut cluster.world);
        self.crowd.stop(cluster);
        if self.stalled_reader.is_some() {
            self.toggle_reader(cluster);
        }
    }
}
