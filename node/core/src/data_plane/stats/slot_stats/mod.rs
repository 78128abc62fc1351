//! What each slot costs: `CLUSTER SLOT-STATS` and `cluster-slot-stats-enabled`, as in Valkey 8.
//!
//! While it is switched on, every command takes the careful way and is timed by itself; its time, and the bytes of its
//! request, of its reply and of what it puts into the stream, go to the account of the slot of its keys. While it is off
//! nothing of this runs, and the bit that says so stands among others that each command looks at anyway.

mod command;

use shoal_keyspace::command::CommandSpec;
use shoal_slots::{ClusterView, SLOT_COUNT, Slot};

use crate::data_plane::clients::transactions::Transaction;
use crate::data_plane::execution::Request;
pub(crate) use command::slot_stats;

/// How long `MULTI` is as a request. It counts with the `EXEC` that tells for which slot it was.
const MULTI_LEN: u64 = 15;

/// The account of one slot.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct Usage {
    cpu_micros: u64,
    bytes_in: u64,
    bytes_out: u64,
}

/// All accounts, and whose turn it is.
#[derive(Debug, Default)]
pub(crate) struct SlotStats {
    /// By slot; empty while no operator wants to know.
    accounts: Vec<Usage>,
    /// The slot of the command that is being executed.
    at_work: Option<Slot>,
}

/// A command that is being counted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Counted {
    bytes_in: u64,
    /// What its client had not taken of earlier replies.
    unsent: u64,
}

impl SlotStats {
    /// Begins anew (`CONFIG RESETSTAT`).
    pub(crate) fn reset(&mut self) {
        self.accounts.fill(Usage::default());
    }

    /// `cluster-slot-stats-enabled` may have changed.
    pub(crate) fn switch(&mut self, on: bool) {
        match on {
            true => self
                .accounts
                .resize(usize::from(SLOT_COUNT), Usage::default()),
            false => *self = Self::default(),
        }
    }

    /// Whether it is counted at all.
    pub(crate) const fn is_on(&self) -> bool {
        !self.accounts.is_empty()
    }

    fn usage(&self, slot: Slot) -> Usage {
        let account = self.accounts.get(slot.index());
        account.copied().unwrap_or_default()
    }

    fn add(&mut self, slot: Option<Slot>, more: Usage) {
        let account = slot.and_then(|slot| self.accounts.get_mut(slot.index()));
        if let Some(account) = account {
            account.cpu_micros += more.cpu_micros;
            account.bytes_in += more.bytes_in;
            account.bytes_out += more.bytes_out;
        }
    }

    /// A command is about to be executed for this slot, whose client has not taken `unsent` bytes of earlier replies.
    pub(crate) fn begin(
        &mut self,
        slot: Option<Slot>,
        request: Request<'_>,
        unsent: usize,
    ) -> Counted {
        self.at_work = slot;
        Counted {
            bytes_in: request_len(request),
            unsent: unsent as u64,
        }
    }

    /// It was executed, took so long and left so much output.
    pub(crate) fn end(&mut self, spec: &CommandSpec, begun: Counted, nanos: u64, unsent: usize) {
        let slot = self.at_work.take();
        let multi = if Transaction::is_exec(spec) {
            MULTI_LEN
        } else {
            0
        };
        let usage = Usage {
            cpu_micros: nanos / 1000,
            bytes_in: begun.bytes_in + multi,
            bytes_out: (unsent as u64).saturating_sub(begun.unsent),
        };
        self.add(slot, usage);
    }

    /// It waits for something: it counts when it is executed again.
    pub(crate) const fn put_off(&mut self) {
        self.at_work = None;
    }

    /// A transaction keeps a command: only its way here has cost something yet.
    pub(crate) fn count_queued(&mut self, slot: Option<Slot>, request: Request<'_>) {
        let usage = Usage {
            bytes_in: request_len(request),
            ..Usage::default()
        };
        self.add(slot, usage);
    }

    /// A script has ended. One that may use keys of several slots belongs to none.
    pub(crate) const fn count_script_for(&mut self, slot: Option<Slot>) {
        self.at_work = slot;
    }

    /// So much was sent to one or several others for this slot, or for that of the command at work.
    pub(crate) fn count_sent(&mut self, slot: Option<Slot>, len: u64) {
        let slot = slot.or(self.at_work);
        let usage = Usage {
            bytes_out: len,
            ..Usage::default()
        };
        self.add(slot, usage);
    }

    /// A command of our primary was applied.
    pub(crate) fn count_applied(&mut self, slot: Option<Slot>, len: usize, nanos: u64) {
        let usage = Usage {
            cpu_micros: nanos.div_ceil(1000),
            bytes_in: len as u64,
            bytes_out: 0,
        };
        self.add(slot, usage);
    }

    /// Slots that this node's shard has lost begin anew, should they come back.
    pub(crate) fn forget_lost(&mut self, view: &ClusterView) {
        for (slot, account) in Slot::all().zip(&mut self.accounts) {
            if !view.is_mine(slot) && !view.is_my_primarys(slot) {
                *account = Usage::default();
            }
        }
    }
}

/// How long a request was on its way. An inline one is known by its words only.
fn request_len(request: Request<'_>) -> u64 {
    let len = match request.raw {
        Some(raw) => raw.len(),
        None => {
            request
                .args
                .iter()
                .map(|word| word.len() + 1)
                .sum::<usize>()
                + 1
        }
    };
    len as u64
}
