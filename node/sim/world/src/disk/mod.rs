//! A simulated disk that holds nodes.conf and the data plane's files. Only synced data is durable.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use rand_core::Rng;
use shoal_core::{
    DiskAnswer, DiskOperation, DiskRequest, DiskTicket, Generation, Lane, MemoryDisk,
};
use shoal_gossip::nodes_conf::NodesConfText;
use shoal_slots::Instant;

mod fault;
mod strip_multi;

use crate::bug::InjectedBug;
pub use fault::DiskFault;
pub(crate) use fault::is_injected;

/// The ticket of all disk operations of the manager.
pub(crate) const MANAGER_TICKET: DiskTicket = DiskTicket(u64::MAX);

/// The kind of a crash, which determines how much written data is lost.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Loss {
    /// A process crash: all completed writes survive. Writes queued for another thread may be lost.
    Nothing,
    /// A power failure: all unsynced writes are lost.
    Unsynced,
    /// A power failure that keeps a random prefix of the unsynced data in each file.
    Torn,
}

#[derive(Debug)]
struct Write {
    done: Instant,
    generation: Generation,
    text: Arc<NodesConfText>,
    fsync: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Disk {
    /// The last synced nodes.conf.
    durable: Option<Arc<NodesConfText>>,
    /// The nodes.conf in the page cache, which readers see.
    visible: Option<Arc<NodesConfText>>,
    /// The pending writes of nodes.conf, in order.
    writes: VecDeque<Write>,
    /// The data plane's files, which are all files except nodes.conf.
    files: MemoryDisk,
    /// The data plane's pending disk operations, with one FIFO queue per [`Lane`].
    requests: BTreeMap<Lane, VecDeque<PendingRequest>>,
    fault: Option<DiskFault>,
    /// Saves of nodes.conf fail while this is set, even without a `fault`.
    pub(crate) refuses_nodes_conf: bool,
    bug: InjectedBug,
    /// No queued operation completes while this is set.
    pub(crate) is_suspended: bool,
    /// The least time that a sync takes on this disk.
    pub(crate) delay: Duration,
    /// The number of saves of nodes.conf, and of writes and renames of other files.
    pub(crate) changes: u64,
    /// The number of operations that have removed, replaced or shortened a file, including crashes.
    pub(crate) replacements: u64,
    /// The number of syncs of files other than nodes.conf.
    pub(crate) syncs: u64,
    /// The limit for the total size of the files. nodes.conf and the files of the manager always
    /// fit, because a node reserves space for them.
    pub(crate) capacity: Option<usize>,
}

#[derive(Debug)]
struct PendingRequest {
    done: Instant,
    takes: Duration,
    request: DiskRequest,
}

/// How many times longer an fsync or a rename takes than any other disk operation.
const SYNC_FACTOR: u32 = 10;

#[derive(Debug, Eq, PartialEq)]
pub(crate) enum Done {
    /// nodes.conf was replaced.
    Saved(Generation),
    /// Saving nodes.conf failed, and the file is unchanged.
    NotSaved(Generation),
    /// An operation of the data plane succeeded or failed.
    Answer(DiskAnswer),
}

impl Disk {
    /// Queues a save of nodes.conf. The save completes at the time `done`, or later if earlier
    /// saves are still pending then.
    pub(crate) fn write(
        &mut self,
        done: Instant,
        generation: Generation,
        text: NodesConfText,
        fsync: bool,
    ) {
        self.changes += 1;
        let done = self.writes.back().map_or(done, |last| last.done.max(done));
        self.writes.push_back(Write {
            done,
            generation,
            text: text.into(),
            fsync,
        });
    }

    /// Queues an operation of the data plane. `delay` is the duration of a sync.
    pub(crate) fn submit(&mut self, now: Instant, delay: Duration, request: DiskRequest) {
        let takes = takes(&request, delay);
        // A close operation starts after the pending operations of all queues. Any other operation
        // starts after the pending operations of its own queue.
        let closes = matches!(request.operation, DiskOperation::Close { .. });
        let before = self.requests.iter();
        let before = before.filter(|(lane, _)| closes || **lane == request.lane);
        let before = before.filter_map(|(_, waiting)| waiting.back());
        let begins = before
            .map(|pending| pending.done)
            .max()
            .unwrap_or(now)
            .max(now);
        let lane = self.requests.entry(request.lane).or_default();
        lane.push_back(PendingRequest {
            done: begins + takes,
            takes,
            request,
        });
    }

    pub(crate) fn next_done(&self) -> Option<Instant> {
        let write = self.writes.front().map(|write| write.done);
        let requests = self.requests.values().filter_map(VecDeque::front);
        let next = requests.map(|pending| pending.done).chain(write).min();
        next.filter(|_| !self.is_suspended)
    }

    /// Returns when the last queued operation or save of nodes.conf completes.
    pub(crate) fn busy_until(&self) -> Option<Instant> {
        let requests = self.requests.values().filter_map(VecDeque::back);
        let save = self.writes.back().map(|write| write.done);
        requests.map(|pending| pending.done).chain(save).max()
    }

    pub(crate) fn poll(&mut self, now: Instant) -> Option<Done> {
        if self.is_suspended {
            return None;
        }
        if let Some(saved) = self.poll_write(now) {
            return Some(saved);
        }
        let ready =
            |lane: &mut VecDeque<PendingRequest>| lane.pop_front_if(|pending| pending.done <= now);
        let pending = self.requests.values_mut().find_map(ready)?;
        self.forget_idle_lanes();
        Some(Done::Answer(self.carry_out(pending.request, pending.takes)))
    }

    /// Completes one queued disk operation immediately, ignoring its due time. Used while a node
    /// starts, so that loading its data takes no virtual time.
    pub(crate) fn answer_now(&mut self) -> Option<DiskAnswer> {
        let pending = self.requests.values_mut().find_map(VecDeque::pop_front)?;
        self.forget_idle_lanes();
        Some(self.carry_out(pending.request, pending.takes))
    }

    /// Removes the operation queues if all of them are empty. This keeps [`Self::next_done`] cheap
    /// for an idle disk, which matters because it scans the queues after every event of the node.
    fn forget_idle_lanes(&mut self) {
        if self.requests.values().all(VecDeque::is_empty) {
            self.requests.clear();
        }
    }

    pub(crate) const fn inject_bug(&mut self, bug: InjectedBug) {
        self.bug = bug;
        if matches!(bug, InjectedBug::LieAboutSyncs) {
            self.files.ignore_syncs();
        }
    }

    pub(crate) const fn set_fault(&mut self, fault: Option<DiskFault>) {
        self.fault = fault;
        self.refuses_nodes_conf &= fault.is_some();
    }

    pub(crate) const fn is_faulty(&self) -> bool {
        self.fault.is_some() || self.refuses_nodes_conf
    }

    /// Executes a disk operation immediately, without queuing it. `delay` is the simulated duration
    /// of an fsync, from which the operation's duration is derived.
    pub(crate) fn do_now(&mut self, delay: Duration, request: DiskRequest) -> DiskAnswer {
        let takes = takes(&request, delay);
        self.carry_out(request, takes)
    }

    fn carry_out(&mut self, request: DiskRequest, took: Duration) -> DiskAnswer {
        let operation = match self.bug {
            InjectedBug::LogWithoutTransactions => {
                strip_multi::without_transactions(request.operation)
            }
            _ => request.operation,
        };
        self.changes += u64::from(matches!(
            operation,
            DiskOperation::Write { .. } | DiskOperation::Rename { .. }
        ));
        self.replacements += u64::from(matches!(
            operation,
            DiskOperation::Rename { .. }
                | DiskOperation::Remove { .. }
                | DiskOperation::Discard { .. }
                | DiskOperation::Truncate { .. }
                | DiskOperation::SetLen { .. }
        ));
        self.syncs += u64::from(matches!(operation, DiskOperation::Sync { .. }));
        let used = || self.files().iter().map(|(_, len)| len).sum();
        let capacity = self.capacity.filter(|_| request.ticket != MANAGER_TICKET);
        let mut full = capacity.map(|it| DiskFault::Full {
            room: it.saturating_sub(used()),
        });
        let result = match self.fault.as_mut().or(full.as_mut()) {
            Some(fault) => fault.carry_out(&mut self.files, operation),
            None => self.files.execute(operation),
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

    pub(crate) fn durable(&self) -> Option<&NodesConfText> {
        self.durable.as_deref()
    }

    pub(crate) fn crash(&mut self, loss: Loss, rng: &mut impl Rng) {
        let mut below = |n: usize| usize::try_from(rng.next_u64()).unwrap_or(0) % n.max(1);
        self.replacements += 1;
        if self.is_faulty() {
            self.writes.clear();
        }
        let nodes_conf_arrives = match loss {
            Loss::Nothing => true,
            Loss::Unsynced => false,
            Loss::Torn => below(2) == 0,
        };
        self.crash_nodes_conf(nodes_conf_arrives);
        // Some queued operations may still execute before the crash. Execute a random prefix of
        // each queue, and discard the results.
        for mut lane in core::mem::take(&mut self.requests).into_values() {
            let done = match loss {
                Loss::Unsynced => 0,
                Loss::Nothing | Loss::Torn => below(lane.len() + 1),
            };
            for pending in lane.drain(..done) {
                self.carry_out(pending.request, pending.takes);
            }
        }
        match loss {
            Loss::Nothing => self.files.close_all(),
            Loss::Unsynced => self.files.crash(),
            Loss::Torn => self.files.crash_keeping(|unsynced| below(unsynced + 1)),
        }
    }

    /// Simulates the effect of a crash on nodes.conf.
    ///
    /// The latest unsynced version of the file survives if `arrives` is `true`, and is lost if it
    /// is `false`. Only [`Self::tear_nodes_conf`] leaves a partial file.
    fn crash_nodes_conf(&mut self, arrives: bool) {
        let last = self.writes.drain(..).next_back().map(|write| write.text);
        let unsynced = last.or_else(|| self.visible.take());
        if arrives && unsynced.is_some() {
            self.durable = unsynced;
        }
        self.visible.clone_from(&self.durable);
    }

    /// Simulates a power failure in which the rename of an unsynced nodes.conf can reach the disk
    /// before its data. Returns the remaining length if the file was cut.
    pub(crate) fn tear_nodes_conf(&mut self, rng: &mut impl Rng) -> Option<usize> {
        let mut below = |n: usize| rng.next_u32() as usize % n.max(1);
        self.writes.truncate(below(self.writes.len() + 1));
        while let Some(write) = self.writes.front() {
            self.poll_write(write.done);
        }
        if self.visible.as_ref().map(Arc::as_ptr) == self.durable.as_ref().map(Arc::as_ptr) {
            return None;
        }
        let text = self.read()?;
        let len = match below(3) {
            0 => return None,
            1 => 0,
            _ => below(text.len()),
        };
        self.put(text.get(..len)?.to_owned());
        Some(len)
    }

    pub(crate) fn remove_nodes_conf(&mut self) {
        (self.durable, self.visible) = (None, None);
    }

    /// Returns the path and length of each of the data plane's files.
    pub(crate) fn files(&self) -> Vec<(String, usize)> {
        let len = |path| self.files.file(path).map_or(0, <[u8]>::len);
        let paths = self.files.names();
        paths.map(|path| (path.to_owned(), len(path))).collect()
    }

    pub(crate) fn file(&self, path: &str) -> Option<&[u8]> {
        self.files.file(path)
    }

    /// Returns the part of a file that survives every kind of crash.
    pub(crate) fn durable_file(&self, path: &str) -> Option<&[u8]> {
        self.files.file(path).and(self.files.durable_file(path))
    }

    pub(crate) fn put_file(&mut self, path: &str, bytes: &[u8]) {
        self.replacements += 1;
        self.files.put(path, bytes);
    }

    /// Deletes a file, and syncs the disk so that a power failure cannot bring the file back.
    pub(crate) fn remove(&mut self, path: &str) {
        self.replacements += 1;
        let old = core::mem::take(&mut self.files);
        for name in old.names().filter(|name| *name != path) {
            self.files.put(name, old.file(name).unwrap_or_default());
        }
        self.inject_bug(self.bug);
    }

    /// Renames a file or a directory durably, if it exists. Never replaces another.
    pub(crate) fn rename_new(&mut self, from: &str, to: &str) -> Result<(), String> {
        let [old, taken] = [from, to].map(|path| {
            let rests = self.files.names().filter_map(|it| it.strip_prefix(path));
            Vec::from_iter(
                rests
                    .filter(|it| it.is_empty() || it.starts_with('/'))
                    .map(String::from),
            )
        });
        let nodes_conf = self.read().filter(|_| from == "nodes.conf");
        if self.fault == Some(DiskFault::Broken) || self.is_suspended {
            return Err("Input/output error".into());
        }
        if !taken.is_empty() && (nodes_conf.is_some() || !old.is_empty()) {
            return Err("File exists".into());
        }
        if let Some(text) = nodes_conf {
            self.files.put(to, text.as_bytes());
            self.remove_nodes_conf();
        }
        self.replacements += 1;
        for rest in old {
            let [from, to] = [from, to].map(|path| format!("{path}{rest}"));
            let _ = self.files.execute(DiskOperation::Rename { from, to });
        }
        Ok(())
    }

    /// Shortens a file durably. A missing file is ignored.
    pub(crate) fn truncate(&mut self, path: &str, len: usize) {
        self.replacements += 1;
        let (path, len) = (path.to_owned(), len as u64);
        let _ = self.files.execute(DiskOperation::Truncate { path, len });
    }

    /// Installs a durable nodes.conf immediately.
    pub(crate) fn put(&mut self, nodes_conf: String) {
        self.durable = Some(Arc::new(nodes_conf.into()));
        self.visible.clone_from(&self.durable);
    }

    pub(crate) fn read(&self) -> Option<String> {
        self.visible.as_deref().map(NodesConfText::concat)
    }
}

/// Returns how long a disk operation takes, where `delay` is the duration of an fsync.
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
    fn power_failure_loses_unsynced_nodes_conf() {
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
    fn power_failure_tears_nodes_conf_only_if_it_was_saved_without_fsync() {
        let outcomes = |fsync| {
            let mut rng = Pcg64Mcg::new(1);
            let outcome = |_| {
                let mut disk = Disk::default();
                disk.put("old".to_owned());
                disk.write(
                    Instant::ORIGIN,
                    Generation(1),
                    String::from("new").into(),
                    fsync,
                );
                disk.tear_nodes_conf(&mut rng);
                disk.crash(Loss::Torn, &mut rng);
                disk.read().unwrap()
            };
            Vec::from_iter(
                (0..200)
                    .map(outcome)
                    .collect::<std::collections::BTreeSet<_>>(),
            )
        };
        assert_eq!(outcomes(true), ["new", "old"]);
        assert_eq!(outcomes(false), ["", "n", "ne", "new", "old"]);
    }

    #[test]
    fn nodes_conf_write_in_progress_survives_a_process_crash() {
        let (mut disk, now) = (Disk::default(), Instant::ORIGIN);
        disk.write(now, Generation(1), String::from("on its way").into(), true);
        disk.crash(Loss::Nothing, &mut Pcg64Mcg::new(1));
        assert_eq!(disk.read().as_deref(), Some("on its way"));
    }
}
