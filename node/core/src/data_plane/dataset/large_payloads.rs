//! Incremental `RESTORE` of large values and `DUMP` of long strings.
//!
//! The payload is decoded or encoded in steps while its client waits, so that other clients are not
//! stalled. The command then runs with the prepared result.

use core::time::Duration;

use shoal_keyspace::command::{Attributes, CommandSpec, attributes};
use shoal_keyspace::{IncrementalDump, IncrementalRestore, Keyspace};
use shoal_resp::Args;
use shoal_slots::{Instant, Now};

use crate::data_plane::base::{ClientId, is_word};

/// The size in bytes from which `RESTORE` decodes a payload, and `DUMP` encodes a string,
/// incrementally.
pub(crate) const LARGE: usize = 1024 * 1024;
/// The minimum interval between two steps of an incremental `DUMP` or `RESTORE`, measured from
/// start to start. Other clients run in between.
const STEP_INTERVAL: Duration = Duration::from_micros(100);
/// How long an encoded or decoded payload is kept for its `DUMP` or `RESTORE` command to use.
const RESULT_TTL: Duration = Duration::from_secs(1);

/// A payload that is being encoded or decoded for a client.
#[derive(Debug)]
struct Job {
    client: ClientId,
    work: Work,
    stage: Stage,
}

#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "the payloads are far larger than either variant"
)]
enum Work {
    Restore(IncrementalRestore),
    Dump(IncrementalDump),
}

impl Work {
    /// Returns whether the value of a `RESTORE` or `DUMP` is large enough to be processed
    /// incrementally.
    fn is_large(
        spec: &CommandSpec,
        db: usize,
        args: Args<'_>,
        keyspace: &Keyspace,
        now: Now,
    ) -> bool {
        let len = if attributes(spec).contains(Attributes::RETURNS_PAYLOAD) {
            let key = args.get(1);
            key.and_then(|key| keyspace.long_string_len(db, key, now.unix()))
        } else {
            args.get(3).map(<[u8]>::len)
        };
        len.is_some_and(|len| len >= LARGE)
    }

    /// Starts an incremental `DUMP` or `RESTORE`. Returns `None` if the command is going to fail,
    /// for example because `RESTORE` lacks `REPLACE` and the key exists.
    fn begin(
        spec: &CommandSpec,
        db: usize,
        args: Args<'_>,
        keyspace: &mut Keyspace,
        now: Now,
    ) -> Option<Self> {
        let key = args.get(1)?;
        if attributes(spec).contains(Attributes::RETURNS_PAYLOAD) {
            return keyspace.begin_dump(db, key, now.unix()).map(Self::Dump);
        }
        let mut options = args.iter().skip(4);
        if keyspace.contains(db, key, now.unix())
            && !options.any(|option| is_word(option, "REPLACE"))
        {
            return None;
        }
        keyspace.begin_restore(args.get(3)?).map(Self::Restore)
    }

    /// Encodes or decodes the next part of the value. Returns `true` if more remains.
    fn step(&mut self, keyspace: &Keyspace) -> bool {
        match self {
            Self::Restore(unpacking) => keyspace.advance_restore(unpacking),
            Self::Dump(packing) => packing.advance(),
        }
    }

    fn offer(self, keyspace: &mut Keyspace) {
        match self {
            Self::Restore(unpacking) => keyspace.set_prepared_restore(Some(unpacking)),
            Self::Dump(packing) => keyspace.set_prepared_dump(Some(packing)),
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    /// The value is still being encoded or decoded. The next part is processed at this time.
    Working(Instant),
    /// Encoding or decoding is complete, and the `DUMP` or `RESTORE` command can be retried. The
    /// `Instant` is the time at which an unused result is dropped. A result stays unused if the
    /// retry is rejected or postponed, for example.
    Ready(Instant),
}

/// The incremental `DUMP` or `RESTORE` in progress, if any. Only one runs at a time.
#[derive(Debug, Default)]
pub(crate) struct LargePayloads(Option<Box<Job>>);

impl LargePayloads {
    /// Returns whether a `RESTORE` or `DUMP` must be postponed because its value is large.
    ///
    /// The first call starts to encode or decode the value in steps, unless another large value is
    /// in progress. Once the result is ready, a call for the retried command passes it to the
    /// keyspace and returns `false`.
    pub(crate) fn holds_back(
        &mut self,
        client: ClientId,
        db: usize,
        spec: &CommandSpec,
        args: Args<'_>,
        keyspace: &mut Keyspace,
        now: Now,
    ) -> bool {
        let is_ready =
            |job: &mut Box<Job>| job.client == client && matches!(job.stage, Stage::Ready(_));
        if let Some(job) = self.0.take_if(is_ready) {
            job.work.offer(keyspace);
            return false;
        }
        if !Work::is_large(spec, db, args, keyspace, now) {
            return false;
        }
        if self.0.is_none() {
            self.0 = Work::begin(spec, db, args, keyspace, now).map(|work| {
                Box::new(Job {
                    client,
                    work,
                    stage: Stage::Working(now.instant),
                })
            });
        }
        self.0.is_some()
    }

    /// Returns the time at which to call `advance`, if an incremental `DUMP` or `RESTORE` exists.
    pub(crate) fn due(&self) -> Option<Instant> {
        let (Stage::Working(due) | Stage::Ready(due)) = self.0.as_ref()?.stage;
        Some(due)
    }

    /// Runs the next step of the incremental `DUMP` or `RESTORE`, if it is due.
    ///
    /// Returns `true` if the caller must retry the postponed `DUMP` and `RESTORE` commands. That is
    /// the case when the result is ready, or was dropped because it stayed unused.
    pub(crate) fn advance(&mut self, keyspace: &mut Keyspace, now: Instant) -> bool {
        let Some(job) = self.0.as_mut() else {
            return false;
        };
        match job.stage {
            Stage::Working(due) | Stage::Ready(due) if due > now => false,
            Stage::Ready(_) => self.forget(None, keyspace),
            Stage::Working(_) => {
                let more = job.work.step(keyspace);
                job.stage = if more {
                    Stage::Working(now + STEP_INTERVAL)
                } else {
                    Stage::Ready(now + RESULT_TTL)
                };
                !more
            }
        }
    }

    /// Cancels the incremental `DUMP` or `RESTORE` if it belongs to `client`, which has
    /// disconnected. `None` matches any client, and is used when the dataset is replaced, for
    /// example.
    ///
    /// Returns `true` if work was canceled. The caller must then retry the postponed commands.
    pub(crate) fn forget(&mut self, client: Option<ClientId>, keyspace: &mut Keyspace) -> bool {
        let job = self
            .0
            .take_if(|job| client.is_none_or(|client| client == job.client));
        let Some(job) = job else {
            return false;
        };
        // The partly encoded or decoded value may be large, so free it lazily. Only the keyspace
        // can do that, so pass the value to the keyspace and discard it there.
        job.work.offer(keyspace);
        Self::discard_unused_results(keyspace);
        true
    }

    /// Drops the payload that the keyspace holds ready for a large `RESTORE` or `DUMP`, if any.
    /// Such a payload is left over when its command is rejected.
    pub(crate) fn discard_unused_results(keyspace: &mut Keyspace) {
        keyspace.set_prepared_restore(None);
        keyspace.set_prepared_dump(None);
    }
}
