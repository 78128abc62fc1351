//! `RESTORE` of large values and `DUMP` of long strings. To unpack a million elements takes as long as a thousand commands: it is
//! done in steps, while the client that wants it waits and others go on. Then the command runs, and finds its work done.

use core::time::Duration;

use shoal_keyspace::command::{Attributes, CommandSpec, attributes};
use shoal_keyspace::{Keyspace, Packing, Unpacking};
use shoal_resp::Args;
use shoal_slots::{Instant, Now};

use crate::data_plane::ClientId;
use crate::data_plane::execution::call::is_word;

/// A payload or a string as long as this, in bytes, is worked through in steps.
pub(crate) const LARGE: usize = 1024 * 1024;
/// How far the beginnings of two steps are apart at least. Other clients have a turn in between.
const BETWEEN: Duration = Duration::from_micros(100);
/// How long finished work is kept for its client.
const KEPT: Duration = Duration::from_secs(1);

/// A payload on its way.
#[derive(Debug)]
struct Job {
    client: ClientId,
    work: Work,
    stage: Stage,
}

#[derive(Debug)]
enum Work {
    Restore(Unpacking),
    Dump(Packing),
}

impl Work {
    /// Returns whether the payload of a `RESTORE` or `DUMP` is processed in steps.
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

    /// `None` if the command will be refused.
    fn begin(
        spec: &CommandSpec,
        db: usize,
        args: Args<'_>,
        keyspace: &mut Keyspace,
        now: Now,
    ) -> Option<Self> {
        let key = args.get(1)?;
        if attributes(spec).contains(Attributes::RETURNS_PAYLOAD) {
            return keyspace.begin_packing(db, key, now.unix()).map(Self::Dump);
        }
        let mut options = args.iter().skip(4);
        if keyspace.contains(db, key, now.unix())
            && !options.any(|option| is_word(option, "REPLACE"))
        {
            return None;
        }
        keyspace.begin_unpacking(args.get(3)?).map(Self::Restore)
    }

    /// Returns whether more is left.
    fn go_on(&mut self, keyspace: &Keyspace) -> bool {
        match self {
            Self::Restore(unpacking) => keyspace.unpack_some(unpacking),
            Self::Dump(packing) => packing.go_on(),
        }
    }

    fn offer(self, keyspace: &mut Keyspace) {
        match self {
            Self::Restore(unpacking) => keyspace.offer_unpacked(Some(unpacking)),
            Self::Dump(packing) => keyspace.offer_packed(Some(packing)),
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    /// It goes on at this time.
    Working(Instant),
    /// Its client may come for it until then. One that is held back for longer, or may not do it any more, does not.
    Ready(Instant),
}

/// The large payload that is being made or unpacked, if there is one.
#[derive(Debug, Default)]
pub(crate) struct LargePayloads(Option<Box<Job>>);

impl LargePayloads {
    /// Whether a command has to wait until its payload is done, or another one. If this one is, the keyspace gets it.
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

    /// When the payload at hand goes on.
    pub(crate) fn due(&self) -> Option<Instant> {
        let (Stage::Working(due) | Stage::Ready(due)) = self.0.as_ref()?.stage;
        Some(due)
    }

    /// Does a step, if it is time. Returns whether held commands may go on.
    pub(crate) fn advance(&mut self, keyspace: &mut Keyspace, now: Instant) -> bool {
        let Some(job) = self.0.as_mut() else {
            return false;
        };
        match job.stage {
            Stage::Working(due) | Stage::Ready(due) if due > now => false,
            Stage::Ready(_) => self.forget(None, keyspace),
            Stage::Working(_) => {
                let more = job.work.go_on(keyspace);
                job.stage = match more {
                    true => Stage::Working(now + BETWEEN),
                    false => Stage::Ready(now + KEPT),
                };
                !more
            }
        }
    }

    /// Forgets what was done for a client, or for any with `None`: the client is gone, or the data is another. Returns
    /// whether held commands may go on.
    pub(crate) fn forget(&mut self, client: Option<ClientId>, keyspace: &mut Keyspace) -> bool {
        let job = self
            .0
            .take_if(|job| client.is_none_or(|client| client == job.client));
        let Some(job) = job else {
            return false;
        };
        // The keyspace has large values freed elsewhere.
        job.work.offer(keyspace);
        Self::end_offers(keyspace);
        true
    }

    /// A command that was refused has not taken its payload.
    pub(crate) fn end_offers(keyspace: &mut Keyspace) {
        keyspace.offer_unpacked(None);
        keyspace.offer_packed(None);
    }
}
