//! A connection that is never idle, like that of a multiplexing client under load.

use core::time::Duration;
use std::collections::VecDeque;

use shoal_resp::Frame;
use shoal_simworld::{Draw, SimError};

use super::client::{Client, Progress, is_out_of_memory, is_refusal};
use super::{Workload, split};
use crate::harness::cluster::Cluster;

const BATCHES: u32 = 250;
const VALUE_LEN: usize = 8000;
/// The number of commands without a reply at which the client waits. One in three returns the value.
const WINDOW: usize = 24;
/// The limit for the connection's memory: several times the replies that can be outstanding.
const MEMORY_MAX: usize = 3 * WINDOW * VALUE_LEN;

/// Increments a counter and reads a large value at every tick, and checks the connection's memory.
pub(super) struct Pipeline {
    tag: &'static str,
    client: Client,
    batches_left: u32,
    /// The time of each command without a reply.
    outstanding: VecDeque<Duration>,
    counter: i64,
    /// The time of the command that has returned `counter`.
    counted: Duration,
    /// Whether `counter` was returned on the current connection.
    is_counter_current: bool,
}

impl Pipeline {
    pub(super) fn new(tag: &'static str) -> Self {
        Self {
            tag,
            client: Client::new(tag, 0),
            batches_left: BATCHES,
            outstanding: VecDeque::new(),
            counted: Duration::ZERO,
            counter: 0,
            is_counter_current: false,
        }
    }

    fn check(&mut self, reply: &Frame, sent: Duration, cluster: &Cluster) -> Result<(), SimError> {
        let (host, last) = (self.client.host, self.counter);
        if let Frame::Integer(counter) = *reply {
            let (place, since) = (
                self.client.place(),
                core::mem::replace(&mut self.counted, sent),
            );
            let is_valid = if self.is_counter_current {
                counter == last + 1 || cluster.losses.may_have_evicted(place, since)
            } else {
                counter > last
                    || cluster
                        .losses
                        .excuses(place, [since, cluster.world.elapsed()])
            };
            ensure!(
                is_valid,
                "{host} has incremented the counter from {last} to {counter}"
            );
            (self.counter, self.is_counter_current) = (counter, true);
        } else if let Some(line) = reply.as_bytes().filter(|it| it.starts_with(b"id=")) {
            let line = String::from_utf8_lossy(line);
            let mut fields = line.split(' ');
            let memory = fields.find_map(|it| it.strip_prefix("tot-mem=")?.parse().ok());
            let is_bounded = memory.is_some_and(|it: usize| it <= MEMORY_MAX);
            ensure!(
                is_bounded,
                "the memory of a busy connection to {host} grows: {line}"
            );
        }
        Ok(())
    }
}

impl Workload for Pipeline {
    fn step(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        if self.batches_left == 0 || !matches!(self.client.poll(cluster, draw)?, Progress::Ready) {
            return Ok(());
        }
        let tag = self.tag;
        if self.client.is_new() {
            (self.outstanding, self.is_counter_current) = (VecDeque::new(), false);
            let create = split(&format!("SETRANGE page{{{tag}}} {VALUE_LEN} x"));
            self.client.call(&mut cluster.world, &[create]);
            return Ok(());
        }
        for reply in self.client.take_frames() {
            if is_refusal(&reply) || cluster.memory.may_overflow && is_out_of_memory(&reply) {
                self.client.disconnect(&mut cluster.world);
                return Ok(());
            }
            let Some(sent) = self.outstanding.pop_front() else {
                return Err(SimError::Wrong(format!(
                    "{reply:?} is the reply to no command"
                )));
            };
            self.check(&reply, sent, cluster)?;
        }
        if self.outstanding.len() < WINDOW {
            let batch = format!("INCR counter{{{tag}}}; GET page{{{tag}}}; CLIENT INFO");
            let batch = Vec::from_iter(batch.split("; ").map(split));
            self.client.send(&mut cluster.world, &batch);
            self.outstanding
                .extend(batch.iter().map(|_| cluster.world.elapsed()));
            self.batches_left -= 1;
        }
        Ok(())
    }

    fn stop(&mut self, cluster: &mut Cluster) {
        self.client.disconnect(&mut cluster.world);
    }
}
