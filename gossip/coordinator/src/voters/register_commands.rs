//! The coordinator's methods for the registers of the cluster record.

use rand_core::Rng;
use shoal_record::{Phase, Position, Record, Register, Write, WriteError};
use shoal_slots::Now;

use super::request::{RequestError, RequestId};
use super::{REQUEST_TIMEOUT, founding};
use crate::coordinator::Coordinator;

impl Coordinator {
    /// Returns a register from this node's committed record, which may be outdated. Returns `None`
    /// unless voter mode is on.
    #[must_use]
    pub fn register(&self, name: &str) -> Option<Register> {
        self.enabled_record().map(|record| record.register(name))
    }

    /// Sets the register `name` to `value`, or removes it for `None`, provided that it still has
    /// `version`. [`VoterEvent::Written`](crate::VoterEvent::Written) reports the outcome within
    /// five seconds.
    ///
    /// The write waits while this node proposes a promotion or a change of its sync set. If it ends
    /// with [`Outcome::Unknown`](shoal_record::Outcome::Unknown), it may still apply for as long as
    /// the register has `version`.
    ///
    /// # Errors
    /// Returns an error if voter mode is off, if [`Write::new`] fails, or if too many writes are
    /// pending. The first register also requires that every member has announced support for
    /// registers. After an error, the write has no effect.
    pub fn compare_and_set(
        &mut self,
        now: Now,
        name: &str,
        version: Position,
        value: Option<&[u8]>,
    ) -> Result<RequestId, RequestError> {
        self.now = now;
        let voters = self.voters.as_mut().ok_or(RequestError::NotSupported)?;
        let agreement = &voters.agreement;
        let record = agreement.record().filter(|_| agreement.is_bound());
        let record = record.ok_or(WriteError::NotEnabled)?;
        let write = Write::new(record, name, version, value, voters.rng.next_u64())?;
        founding::check_register_support(&self.gossip, record)?;
        if voters.writer.is_full() {
            return Err(WriteError::Busy.into());
        }
        let id = voters.proposer.next_id();
        voters.writer.push(id, write, now.instant + REQUEST_TIMEOUT);
        Ok(id)
    }

    fn enabled_record(&self) -> Option<&Record> {
        let agreement = &self.voters()?.agreement;
        let record = agreement.record()?;
        (agreement.is_bound() && record.phase() == Phase::Enabled).then_some(record)
    }
}
