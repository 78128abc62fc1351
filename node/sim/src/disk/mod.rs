//! A disk with nodes.conf, and with whatever files the data plane makes. What was written is not yet on it; what was
//! synced is.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use rand_core::Rng;
use shoal_core::{DiskAnswer, DiskOperation, DiskRequest, Generation, Lane, MemoryDisk};
use shoal_gossip::nodes_conf::NodesConfText;
use shoal_slots::Instant;

mod fault;
mod strip_multi;

use crate::world::Sabotage;
pub use fault::DiskFault;

/// What a crash takes with it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Loss {
    /// Nothing that was written: the process ended, and the machine goes on. What waited for another thread was not
    /// written yet.
    Nothing,
    /// Writes that were not synced are gone.
    Unsynced,
    /// Of what was not synced, the beginning may be there: files end in the middle of what was written last.
    Torn,
}

#[derive(Debug)]
struct Write {
    done: Instant,
    generation: Generation,
    text: Arc<NodesConfText>,
    fsync: bool,
}

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Disk {
    /// On the platter.
    durable: Option<Arc<NodesConfText>>,
    /// In the cache: what a reader sees now.
    visible: Option<Arc<NodesConfText>>,
    /// On their way, in order.
    writes: VecDeque<Write>,
    /// All other files.
    files: MemoryDisk,
    /// What the data plane asked for; each lane keeps its order.
    requests: BTreeMap<Lane, VecDeque<Asked>>,
    fault: Option<DiskFault>,
    sabotage: Sabotage,
    /// No queued operation completes while this is set.
    pub(crate) is_suspended: bool,
}

/// An operation that is under way.
#[derive(Debug)]
struct Asked {
    done: Instant,
    takes: Duration,
    request: DiskRequest,
}

/// A sync takes so many times as long as anything else.
const SYNC_FACTOR: u32 = 10;

/// Something that the disk has done.
#[derive(Debug, Eq, PartialEq)]
pub(crate) enum Done {
    /// nodes.conf is replaced.
    Saved(Generation),
    /// It stays as it was.
    NotSaved(Generation),
    /// An operation of the data plane is done, or failed.
    Answer(DiskAnswer),
}

impl Disk {
    /// Starts to replace the file.
    pub(crate) fn write(
        &mut self,
        done: Instant,
        generation: Generation,
        text: NodesConfText,
        fsync: bool,
    ) {
        let done = self.writes.back().map_or(done, |last| last.done.max(done));
        self.writes.push_back(Write {
            done,
            generation,
            text: text.into(),
            fsync,
        });
    }

    /// Starts an operation of the data plane; `delay` is what a sync takes.
    pub(crate) fn ask(&mut self, now: Instant, delay: Duration, request: DiskRequest) {
        let takes = takes(&request, delay);
        // A file is closed when all that was asked for before is done; everything else waits for its own lane only.
        let closes = matches!(request.operation, DiskOperation::Close { .. });
        let before = self.requests.iter();
        let before = before.filter(|(lane, _)| closes || **lane == request.lane);
        let before = before.filter_map(|(_, waiting)| waiting.back());
        let begins = before.map(|asked| asked.done).max().unwrap_or(now).max(now);
        let lane = self.requests.entry(request.lane).or_default();
        lane.push_back(Asked {
            done: begins + takes,
            takes,
            request,
        });
    }

    /// When something is done next.
    pub(crate) fn next_done(&self) -> Option<Instant> {
        let write = self.writes.front().map(|write| write.done);
        let requests = self.requests.values().filter_map(VecDeque::front);
        let next = requests.map(|asked| asked.done).chain(write).min();
        next.filter(|_| !self.is_suspended)
    }

    /// When all is done that was asked for.
    pub(crate) fn busy_until(&self) -> Option<Instant> {
        let requests = self.requests.values().filter_map(VecDeque::back);
        requests.map(|asked| asked.done).max()
    }

    /// Something that is done by now.
    pub(crate) fn poll(&mut self, now: Instant) -> Option<Done> {
        if self.is_suspended {
            return None;
        }
        if let Some(saved) = self.poll_write(now) {
            return Some(saved);
        }
        let ready = |lane: &mut VecDeque<Asked>| lane.pop_front_if(|asked| asked.done <= now);
        let asked = self.requests.values_mut().find_map(ready)?;
        self.forget_idle_lanes();
        Some(Done::Answer(self.carry_out(asked.request, asked.takes)))
    }

    /// The data plane's files are there at once: a process that starts reads them before anything happens.
    pub(crate) fn answer_now(&mut self) -> Option<DiskAnswer> {
        let asked = self.requests.values_mut().find_map(VecDeque::pop_front)?;
        self.forget_idle_lanes();
        Some(self.carry_out(asked.request, asked.takes))
    }

    /// Every turn of a node asks when its disk is done next, and an idle disk should say so without a search.
    fn forget_idle_lanes(&mut self) {
        if self.requests.values().all(VecDeque::is_empty) {
            self.requests.clear();
        }
    }

    /// From now on the disk does something wrong.
    pub(crate) const fn sabotage(&mut self, sabotage: Sabotage) {
        self.sabotage = sabotage;
        if matches!(sabotage, Sabotage::LieAboutSyncs) {
            self.files.lie_about_syncs();
        }
    }

    /// Something goes wrong from now on, or nothing any more.
    pub(crate) const fn set_fault(&mut self, fault: Option<DiskFault>) {
        self.fault = fault;
    }

    /// Whether something goes wrong.
    pub(crate) const fn is_faulty(&self) -> bool {
        self.fault.is_some()
    }

    /// Does something at once that usually waits for nothing; `delay` is what a sync takes.
    pub(crate) fn do_now(&mut self, delay: Duration, request: DiskRequest) -> DiskAnswer {
        let takes = takes(&request, delay);
        self.carry_out(request, takes)
    }

    fn carry_out(&mut self, request: DiskRequest, took: Duration) -> DiskAnswer {
        let operation = match self.sabotage {
            Sabotage::LogWithoutTransactions => {
                strip_multi::without_transactions(request.operation)
            }
            _ => request.operation,
        };
        let result = match &mut self.fault {
            Some(fault) => fault.carry_out(&mut self.files, operation),
            None => self.files.carry_out(operation),
        };
        DiskAnswer {
            ticket: request.ticket,
            result,
            took,
        }
    }

    fn poll_write(&mut self, now: Instant) -> Option<Done> {
        let write = self.writes.pop_front_if(|write| write.done <= now)?;
        if self.is_faulty() {
            return Some(Done::NotSaved(write.generation));
        }
        if write.fsync {
            self.durable = Some(write.text.clone());
        }
        self.visible = Some(write.text);
        Some(Done::Saved(write.generation))
    }

    /// What is certain to be there after a crash.
    pub(crate) fn durable(&self) -> Option<&NodesConfText> {
        self.durable.as_deref()
    }

    /// The process ends, or the machine loses power: what is on the disk afterwards.
    pub(crate) fn crash(&mut self, loss: Loss, rng: &mut impl Rng) {
        let mut below = |n: usize| usize::try_from(rng.next_u64()).unwrap_or(0) % n.max(1);
        if self.is_faulty() {
            self.writes.clear();
        }
        let nodes_conf_arrives = match loss {
            Loss::Nothing => true,
            Loss::Unsynced => false,
            Loss::Torn => below(2) == 0,
        };
        self.crash_nodes_conf(nodes_conf_arrives);
        // No process hears of the answers any more.
        for mut lane in core::mem::take(&mut self.requests).into_values() {
            let done = match loss {
                Loss::Unsynced => 0,
                Loss::Nothing | Loss::Torn => below(lane.len() + 1),
            };
            for asked in lane.drain(..done) {
                self.carry_out(asked.request, asked.takes);
            }
        }
        match loss {
            Loss::Nothing => self.files.close_all(),
            Loss::Unsynced => self.files.crash(),
            Loss::Torn => self.files.crash_keeping(|unsynced| below(unsynced + 1)),
        }
    }

    /// The file is replaced whole or not at all.
    fn crash_nodes_conf(&mut self, arrives: bool) {
        let last = self.writes.drain(..).next_back().map(|write| write.text);
        let unsynced = last.or_else(|| self.visible.take());
        if arrives && unsynced.is_some() {
            self.durable = unsynced;
        }
        self.visible.clone_from(&self.durable);
    }

    /// The file is there from the beginning.
    pub(crate) fn put(&mut self, nodes_conf: String) {
        self.durable = Some(Arc::new(nodes_conf.into()));
        self.visible.clone_from(&self.durable);
    }

    /// What a starting process reads.
    pub(crate) fn read(&self) -> Option<String> {
        self.visible.as_deref().map(NodesConfText::concat)
    }
}

/// How long the disk is busy with something, if a sync takes that long.
fn takes(request: &DiskRequest, delay: Duration) -> Duration {
    match request.operation {
        DiskOperation::Sync { .. } | DiskOperation::Rename { .. } => delay,
        _ => delay / SYNC_FACTOR,
    }
}

#[cfg(test)]
mod tests {
    use rand_pcg::Pcg64Mcg;

    use super::*;

    #[test]
    fn a_crash_takes_what_was_not_synced() {
        let (mut disk, now) = (Disk::default(), Instant::ORIGIN);
        disk.write(now, Generation(1), String::from("synced").into(), true);
        disk.write(now, Generation(2), String::from("cached").into(), false);
        assert_eq!(disk.poll_write(now), Some(Done::Saved(Generation(1))));
        assert_eq!(disk.poll_write(now), Some(Done::Saved(Generation(2))));
        assert_eq!(disk.read().as_deref(), Some("cached"));
        disk.crash(Loss::Unsynced, &mut Pcg64Mcg::new(1));
        assert_eq!(disk.read().as_deref(), Some("synced"));
    }

    #[test]
    fn a_kind_crash_takes_nothing() {
        let (mut disk, now) = (Disk::default(), Instant::ORIGIN);
        disk.write(now, Generation(1), String::from("on its way").into(), true);
        disk.crash(Loss::Nothing, &mut Pcg64Mcg::new(1));
        assert_eq!(disk.read().as_deref(), Some("on its way"));
    }
}
