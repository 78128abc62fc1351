//! The history of one list that [`Appender`](super::appender::Appender)s share.

use core::time::Duration;

use shoal_resp::Frame;
use shoal_simnet::HostId;
use shoal_slots::Slot;

use super::write::number;
use crate::linearizability::LogHistory;

#[doc(hidden)]
pub struct List {
    pub key: String,
    /// A node to which the readers stay connected, and which the writers avoid. A replaced primary
    /// with a read lease then has no uncommitted write that would stop its replies.
    pub deposed: Option<HostId>,
    history: LogHistory,
    last_entry: u64,
    /// Each acknowledged entry, with the length of the list that its reply reported, and the times
    /// of its request and its reply.
    acknowledged: Vec<(u64, usize, [Duration; 2])>,
    /// The number of reads that were allowed to be stale.
    pub stale_reads: u64,
    /// The first reply of an unexpected type.
    malformed: Option<Frame>,
}

impl List {
    pub fn new(key: String) -> Self {
        Self {
            key,
            deposed: None,
            history: LogHistory::default(),
            last_entry: 0,
            acknowledged: Vec::new(),
            stale_reads: 0,
            malformed: None,
        }
    }

    pub fn slot(&self) -> Slot {
        Slot::of_key(self.key.as_bytes())
    }

    pub const fn acknowledged(&self) -> u64 {
        self.acknowledged.len() as u64
    }

    pub(super) const fn next_entry(&mut self) -> u64 {
        self.last_entry += 1;
        self.last_entry
    }

    /// Records an append whose reply was `length`.
    pub(super) fn append(
        &mut self,
        entry: u64,
        length: &Frame,
        sent: Duration,
        answered: Duration,
    ) {
        match length.as_integer().and_then(|it| it.try_into().ok()) {
            Some(length @ 1..) => self.acknowledged.push((entry, length, [sent, answered])),
            _ => self.reject(length),
        }
        self.history.append(entry, sent, Some(answered));
    }

    pub(super) fn append_unknown(&mut self, entry: u64, sent: Duration) {
        self.history.append(entry, sent, None);
    }

    /// Records the reply to `LRANGE key 0 -1`.
    pub(crate) fn read(&mut self, reply: &Frame, sent: Duration, answered: Duration) {
        match reply.as_items() {
            Some(items) => {
                let entries = items.iter().map(number).collect();
                self.history.read(entries, sent, answered);
            }
            None => self.reject(reply),
        }
    }

    /// Records a read that may miss recent entries, but whose entries must never be lost. It is
    /// equivalent to a linearizable read that was sent at the start of the run.
    pub(super) fn read_stale(&mut self, reply: &Frame, answered: Duration) {
        self.stale_reads += 1;
        self.read(reply, Duration::ZERO, answered);
    }

    pub(super) fn reject(&mut self, reply: &Frame) {
        self.malformed.get_or_insert_with(|| reply.clone());
    }

    /// Returns the acknowledged entries that `reply`, the complete list, does not have at the index
    /// that their append reported. Each comes with the times of its request and its reply.
    pub(crate) fn lost(&self, reply: &Frame) -> impl Iterator<Item = (u64, [Duration; 2])> {
        let items = reply.as_items().unwrap_or_default();
        self.acknowledged
            .iter()
            .filter_map(|&(entry, length, times)| {
                (items.get(length - 1).map(number) != Some(entry)).then_some((entry, times))
            })
    }

    /// Checks that no client has received an unexpected reply.
    pub fn check_replies(&self) -> Result<(), String> {
        match &self.malformed {
            Some(reply) => Err(format!("unexpected reply for {}: {reply:?}", self.key)),
            None => Ok(()),
        }
    }

    /// Checks the replies, and that the history is linearizable.
    pub fn check(&self) -> Result<(), String> {
        let key = &self.key;
        self.check_replies()?;
        let result = self.history.check();
        result.map_err(|anomaly| format!("the history of {key} is not linearizable: {anomaly}"))
    }
}
