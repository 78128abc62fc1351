//! Per-slot usage for `CLUSTER SLOT-STATS` (`cluster-slot-stats-enabled`), as in Valkey 8.
//!
//! When enabled, every command takes the slow path and is timed individually. Its duration and the
//! bytes of its request, reply and replication output are charged to the slot of its keys. When
//! disabled it costs nothing, because its flag is among those that every command already checks.

mod command;

use shoal_keyspace::command::CommandSpec;
use shoal_slots::{ClusterView, SLOT_COUNT, Slot};

use crate::data_plane::clients::transactions::Transaction;
use crate::data_plane::execution::Request;
pub(crate) use command::slot_stats;

/// The size of a `MULTI` request in bytes. It is charged at `EXEC`, when the slot is known.
const MULTI_LEN: u64 = 15;

/// The accumulated usage of one slot.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct Usage {
    cpu_micros: u64,
    bytes_in: u64,
    bytes_out: u64,
}

/// The usage of all slots.
#[derive(Debug, Default)]
pub(crate) struct SlotStats {
    /// Indexed by slot, or empty if statistics are disabled.
    accounts: Vec<Usage>,
    /// The slot of the command that is being executed.
    current_slot: Option<Slot>,
}

/// The state captured at the start of a command.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Counted {
    bytes_in: u64,
    /// Bytes of earlier replies that were still pending.
    unsent: u64,
}

impl SlotStats {
    /// Clears all usage, for `CONFIG RESETSTAT`.
    pub(crate) fn reset(&mut self) {
        self.accounts.fill(Usage::default());
    }

    /// Applies `cluster-slot-stats-enabled`.
    pub(crate) fn switch(&mut self, on: bool) {
        if on {
            self.accounts
                .resize(usize::from(SLOT_COUNT), Usage::default());
        } else {
            *self = Self::default();
        }
    }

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

    /// Starts measuring a command. `unsent` is the client's pending output in bytes.
    pub(crate) fn begin(
        &mut self,
        slot: Option<Slot>,
        request: Request<'_>,
        unsent: usize,
    ) -> Counted {
        self.current_slot = slot;
        Counted {
            bytes_in: request_len(request),
            unsent: unsent as u64,
        }
    }

    /// Charges a finished command. `unsent` is the client's pending output, including the reply.
    pub(crate) fn end(&mut self, spec: &CommandSpec, begun: Counted, nanos: u64, unsent: usize) {
        let slot = self.current_slot.take();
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

    /// Cancels the measurement of a command that blocked. It is charged when it runs again.
    pub(crate) const fn cancel(&mut self) {
        self.current_slot = None;
    }

    /// Charges the request bytes of a command that was queued in a transaction.
    pub(crate) fn count_queued(&mut self, slot: Option<Slot>, request: Request<'_>) {
        let usage = Usage {
            bytes_in: request_len(request),
            ..Usage::default()
        };
        self.add(slot, usage);
    }

    /// Sets the slot to charge for a finished script. `None` is for cross-slot scripts.
    pub(crate) const fn count_script_for(&mut self, slot: Option<Slot>) {
        self.current_slot = slot;
    }

    /// Charges `len` bytes sent to other connections to `slot`, or to the current command's slot.
    pub(crate) fn count_sent(&mut self, slot: Option<Slot>, len: u64) {
        let slot = slot.or(self.current_slot);
        let usage = Usage {
            bytes_out: len,
            ..Usage::default()
        };
        self.add(slot, usage);
    }

    /// Charges a command from the replication stream.
    pub(crate) fn count_applied(&mut self, slot: Option<Slot>, len: usize, nanos: u64) {
        let usage = Usage {
            cpu_micros: nanos.div_ceil(1000),
            bytes_in: len as u64,
            bytes_out: 0,
        };
        self.add(slot, usage);
    }

    /// Clears the usage of slots that this node's shard no longer owns.
    pub(crate) fn forget_lost(&mut self, view: &ClusterView) {
        for (slot, account) in Slot::all().zip(&mut self.accounts) {
            if !view.is_mine(slot) && !view.is_my_primarys(slot) {
                *account = Usage::default();
            }
        }
    }
}

/// Returns a request's size in bytes. For an inline command, estimates it from the arguments.
fn request_len(request: Request<'_>) -> u64 {
    let len = match request.raw {
        Some(raw) => raw.len(),
        None => request.args.iter().map(|arg| arg.len() + 1).sum::<usize>() + 1,
    };
    len as u64
}
