//! Per-slot usage for `CLUSTER SLOT-STATS`, as in Valkey 8.
//!
//! Each command is charged to the slot of its keys. The charge consists of its duration and the
//! bytes of its request, reply and replication output.
//!
//! With `cluster-slot-stats-enabled`, every command takes the slow execution path and is timed
//! individually. Without it there is no overhead, because the option is one bit in a set of flags
//! that every command checks anyway.

pub(crate) mod command;

use shoal_keyspace::command::CommandSpec;
use shoal_slots::{ClusterView, SLOT_COUNT, Slot};

use crate::data_plane::base::Request;
use crate::data_plane::clients::transactions::Transaction;

pub(crate) use command::slot_stats;

/// The size of a `MULTI` request in bytes. It is added to a slot's input bytes only at `EXEC`, when
/// the transaction's slot is known.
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
    /// The usage of each slot, indexed by slot number. Empty if statistics are disabled.
    by_slot: Vec<Usage>,
    /// The slot of the command that is being executed.
    current_slot: Option<Slot>,
}

/// The measurements taken at the start of a command, for computing its network traffic when it
/// ends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CommandStart {
    bytes_in: u64,
    /// The size of the client's output buffer before the command, in bytes. Subtracting this from
    /// the size after the command gives the size of the reply.
    unsent: u64,
}

impl SlotStats {
    /// Clears all usage, for `CONFIG RESETSTAT`.
    pub(crate) fn reset(&mut self) {
        self.by_slot.fill(Usage::default());
    }

    /// Applies `cluster-slot-stats-enabled`.
    pub(crate) fn set_enabled(&mut self, on: bool) {
        if on {
            self.by_slot
                .resize(usize::from(SLOT_COUNT), Usage::default());
        } else {
            *self = Self::default();
        }
    }

    pub(crate) const fn is_on(&self) -> bool {
        !self.by_slot.is_empty()
    }

    fn usage(&self, slot: Slot) -> Usage {
        let total = self.by_slot.get(slot.index());
        total.copied().unwrap_or_default()
    }

    fn add(&mut self, slot: Option<Slot>, more: Usage) {
        let total = slot.and_then(|slot| self.by_slot.get_mut(slot.index()));
        if let Some(total) = total {
            total.cpu_micros += more.cpu_micros;
            total.bytes_in += more.bytes_in;
            total.bytes_out += more.bytes_out;
        }
    }

    /// Starts measuring a command. `unsent` is the client's pending output in bytes.
    pub(crate) fn begin(
        &mut self,
        slot: Option<Slot>,
        request: Request<'_>,
        unsent: usize,
    ) -> CommandStart {
        self.current_slot = slot;
        CommandStart {
            bytes_in: request_len(request),
            unsent: unsent as u64,
        }
    }

    /// Adds a finished command's CPU time and traffic to its slot. `unsent` is the client's pending
    /// output in bytes, including the reply.
    pub(crate) fn end(
        &mut self,
        spec: &CommandSpec,
        begun: CommandStart,
        nanos: u64,
        unsent: usize,
    ) {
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

    /// Cancels the measurement of a command that blocked. It is measured when it runs again.
    pub(crate) const fn cancel(&mut self) {
        self.current_slot = None;
    }

    /// Adds the request size of a command that was queued in `MULTI` to the input bytes of `slot`.
    pub(crate) fn count_queued(&mut self, slot: Option<Slot>, request: Request<'_>) {
        let usage = Usage {
            bytes_in: request_len(request),
            ..Usage::default()
        };
        self.add(slot, usage);
    }

    /// Sets the slot that is charged for the CPU time and traffic of the script that just ran. Pass
    /// `None` to charge no slot, as for a cross-slot script.
    pub(crate) const fn count_script_for(&mut self, slot: Option<Slot>) {
        self.current_slot = slot;
    }

    /// Adds `len` bytes that were sent to replicas or subscribers to the output bytes of `slot`.
    /// With `None`, uses the slot of the current command.
    pub(crate) fn count_sent(&mut self, slot: Option<Slot>, len: u64) {
        let slot = slot.or(self.current_slot);
        let usage = Usage {
            bytes_out: len,
            ..Usage::default()
        };
        self.add(slot, usage);
    }

    /// Charges `slot` for a command replicated from the primary, which was `len` bytes long and
    /// took `nanos` to apply.
    pub(crate) fn count_applied(&mut self, slot: Option<Slot>, len: usize, nanos: u64) {
        let usage = Usage {
            cpu_micros: nanos.div_ceil(1000),
            bytes_in: len as u64,
            bytes_out: 0,
        };
        self.add(slot, usage);
    }

    /// Clears the usage of slots that this node's shard no longer owns.
    pub(crate) fn clear_lost_slots(&mut self, view: &ClusterView) {
        for (slot, total) in Slot::all().zip(&mut self.by_slot) {
            if !view.is_mine(slot) && !view.is_owned_by_my_primary(slot) {
                *total = Usage::default();
            }
        }
    }
}

/// Returns a request's size in bytes. For a request in the inline (plain text) protocol, estimates
/// it from the arguments.
fn request_len(request: Request<'_>) -> u64 {
    let len = match request.raw {
        Some(raw) => raw.len(),
        None => request.args.iter().map(|arg| arg.len() + 1).sum::<usize>() + 1,
    };
    len as u64
}
