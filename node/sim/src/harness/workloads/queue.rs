//! A job queue with one producer and competing workers that block.

use std::collections::BTreeMap;

use shoal_resp::Frame;
use shoal_simworld::{Draw, SimError};

use super::client::{Client, Progress};
use super::{Workload, number, split};
use crate::harness::cluster::Cluster;
use crate::harness::losses::Period;

/// Pushes increasing numbers to one list, from which the workers move them to another.
///
/// No job may be duplicated or reordered. A job may be lost or delivered twice only if the loss of
/// that write is excused.
pub(super) struct Queue {
    ready: String,
    taken: String,
    producer: Client,
    workers: [Client; 2],
    last_job: u64,
    acknowledged: BTreeMap<u64, Period>,
    delivered: BTreeMap<u64, Period>,
}

impl Queue {
    pub(super) fn new(tag: &str) -> Self {
        Self {
            ready: format!("ready{{{tag}}}"),
            taken: format!("taken{{{tag}}}"),
            producer: Client::new(tag, 150),
            workers: [50, 300].map(|think| Client::new(tag, think)),
            last_job: 0,
            acknowledged: BTreeMap::new(),
            delivered: BTreeMap::new(),
        }
    }
}

impl Workload for Queue {
    fn step(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        let (ready, taken) = (&self.ready, &self.taken);
        match self.producer.poll(cluster, draw)? {
            Progress::Ready => {
                self.last_job += 1;
                let push = split(&format!("RPUSH {ready} {}", self.last_job));
                self.producer.call(&mut cluster.world, &[push]);
            }
            Progress::Replied(_) => {
                _ = self
                    .acknowledged
                    .insert(self.last_job, self.producer.period(&cluster.world))
            }
            Progress::Waiting | Progress::Refused => {}
        }
        for worker in &mut self.workers {
            match worker.poll(cluster, draw)? {
                Progress::Ready => {
                    let timeout = draw.pick(&["0", "0.05"]);
                    let take = split(&format!("BLMOVE {ready} {taken} LEFT RIGHT {timeout}"));
                    worker.call(&mut cluster.world, &[take]);
                }
                Progress::Replied(replies) if !replies[0].is_null() => {
                    let job = job_in(&replies[0])?;
                    let period = worker.period(&cluster.world);
                    let is_excused = |it| cluster.losses.excuses(worker.place(), it);
                    ensure!(
                        self.delivered.insert(job, period).is_none_or(is_excused)
                            || is_excused(period),
                        "job {job} was delivered twice"
                    );
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn stop(&mut self, cluster: &mut Cluster) {
        let world = &mut cluster.world;
        self.producer.disconnect(world);
        self.workers.iter_mut().for_each(|it| it.disconnect(world));
    }

    fn verify(&mut self, cluster: &mut Cluster, _: &mut Draw) -> Result<(), SimError> {
        let taken = read(cluster, &self.taken)?;
        let all = [taken.clone(), read(cluster, &self.ready)?].concat();
        ensure!(
            all.is_sorted_by(|a, b| a < b),
            "jobs are duplicated or reordered: {all:?}"
        );
        let pushes = self.acknowledged.iter().filter(|it| !all.contains(it.0));
        let moves = self.delivered.iter().filter(|it| !taken.contains(it.0));
        let mut lost = Vec::from_iter(pushes.chain(moves));
        lost.retain(|it| !cluster.losses.excuses(self.producer.place(), *it.1));
        ensure!(lost.is_empty(), "writes of the jobs {lost:?} are lost");
        Ok(())
    }
}

fn read(cluster: &mut Cluster, key: &str) -> Result<Vec<u64>, SimError> {
    let reply = cluster.ask_key(&format!("LRANGE {key} 0 -1"))?;
    reply.as_items().into_iter().flatten().map(job_in).collect()
}

fn job_in(reply: &Frame) -> Result<u64, SimError> {
    let job = number(reply);
    job.ok_or_else(|| SimError::Wrong(format!("the queue has returned {reply:?} as a job")))
}
