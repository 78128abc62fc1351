//! The data that scripts have added to a full node.
//!
//! After its first write, a script is exempt from `OOM`, so that it does not fail halfway. A script
//! that begins with a deletion could thus grow the dataset forever. Its next command cannot tell it
//! from a consumer of a queue, which pops a job and then records it, but its past runs can.

use crate::data_plane::dataset::command_room::GROWTH_MIN;

/// The number of scripts with an account of their own. Further ones share an account per command.
const NAMED_MAX: usize = 32;
/// The bytes that a script may always owe.
const DEBT_MIN: u64 = 32 * 1024;

/// A script's SHA1 or a function's name, and its first write command. The command separates the
/// operations of a script that has several.
type Debtor = (Vec<u8>, &'static str);

/// The bytes beyond the data limit for which each script is responsible.
#[derive(Debug, Default)]
pub(super) struct Overdraft {
    debts: Vec<(Debtor, u64)>,
    /// The running script if it has started on a full node, and the size of the keyspace then.
    running: Option<(Debtor, u64)>,
}

impl Overdraft {
    /// Starts a run on a `keyspace` that exceeds the data limit by `overshoot` bytes.
    ///
    /// Freed memory repays the smallest debts first. A script that takes a job is thus credited when
    /// another completes it, even while a producer is in debt.
    pub(super) fn begin(&mut self, name: &[u8], keyspace: u64, overshoot: u64) {
        self.debts
            .sort_by_key(|(_, debt)| core::cmp::Reverse(*debt));
        let mut unpaid = overshoot;
        self.debts.retain_mut(|(_, debt)| {
            *debt = unpaid.min(*debt);
            unpaid -= *debt;
            *debt > 0
        });
        self.running = Some(((name.to_vec(), ""), keyspace));
    }

    /// Returns whether the running script may begin to write with `command`. It must leave most of
    /// the remaining `room` to other scripts.
    pub(super) fn admits(&mut self, command: &'static str, room: u64) -> bool {
        let Some((debtor, _)) = &mut self.running else {
            return true;
        };
        debtor.1 = command;
        let debt_of = |debtor: &Debtor| self.debts.iter().find(|(it, _)| it == debtor);
        // Otherwise each of many different scripts could add the data of one run.
        let is_shared = self.debts.len() >= NAMED_MAX || room <= GROWTH_MIN;
        if is_shared && debt_of(debtor).is_none() {
            debtor.0.clear();
        }
        debt_of(debtor).is_none_or(|(_, debt)| *debt <= DEBT_MIN.max(room / 4))
    }

    /// Charges the running script for the growth of the keyspace.
    pub(super) fn end(&mut self, keyspace: impl FnOnce() -> u64) {
        let Some((debtor, before)) = self.running.take() else {
            return;
        };
        let after = keyspace();
        match self.debts.iter_mut().find(|(it, _)| *it == debtor) {
            Some((_, debt)) => *debt = (*debt + after).saturating_sub(before),
            None if after > before => self.debts.push((debtor, after - before)),
            None => {}
        }
    }
}
